//! Reads the state folder of a stopped program, so that its actors can move to a cluster.

use super::{
    creations::StoredCreation,
    file::{CREATION, STATE},
    folder::StateFolder,
    journal,
    page_files::pages_of,
};
use crate::error::{Error, Result};
use odeon_cluster::table::Pages;
use odeon_protocol::{
    Direct,
    directory::Declaration,
    workflow::{UnixMillis, due_of, is_placeholder},
};
use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The state folder in a data directory.
pub(crate) const STATES: &str = "states";

/// The state folder of a program that is not running. It stays locked until this value is dropped.
pub struct StoppedFolder {
    folder: Option<StateFolder>,
    /// The durable actors, in the order of their names.
    pub actors: Vec<StoredActor>,
}

/// A durable actor in a [`StoppedFolder`].
pub struct StoredActor {
    /// Has the actor's name and type, and reads its state and its tables.
    pub pages: Pages,
    /// Is `false` if the actor was created and has never saved.
    pub has_state: bool,
    /// When it has to run for a reminder, a delivery or a task.
    pub due: Option<UnixMillis>,
    /// How it was created, unless its key started it. The default policy stands for that of its type.
    pub declaration: Option<Declaration>,
}

impl StoppedFolder {
    /// Returns the folder with stored actors that is `path` itself or the state folder of that data directory.
    #[must_use]
    pub fn find(path: &Path) -> Option<PathBuf> {
        let is_stored_actor = |file: PathBuf| {
            file.is_file()
                && (file.extension().is_some_and(|extension| extension == STATE || extension == CREATION)
                    || journal::FILES.iter().any(|name| file.ends_with(name)))
        };
        let has_actors = |folder: &PathBuf| {
            fs::read_dir(folder).into_iter().flatten().flatten().any(|entry| is_stored_actor(entry.path()))
        };
        [path.join(STATES), path.to_owned()].into_iter().find(has_actors)
    }

    /// Opens the folder as its program would, which recovers the journal after a crash.
    ///
    /// # Errors
    ///
    /// Fails if a program is using the folder, a file cannot be used, or the type of an actor is unknown.
    pub fn open(path: &Path) -> Result<Self> {
        let mut due_times = BTreeMap::new();
        let work_of = |state: &[u8]| due_of(state).filter(|_| !is_placeholder(state));
        let (folder, scan) =
            StateFolder::open(path, |file| _ = due_times.insert(file.name.clone(), work_of(&file.state.0)))?;
        let states = folder.states.clone();
        let mut stopped = Self { folder: Some(folder), actors: Vec::new() };
        if let Some(refusal) = scan.first_error {
            return Err(Error::other(refusal.text));
        }
        let mut creations = scan.creations.by_name;
        let mut names = Vec::from_iter(due_times.keys().chain(creations.keys()).cloned());
        names.sort_unstable();
        names.dedup();
        for name in names {
            let creation = creations.remove(&name);
            let type_name = type_of(&name, creation.as_ref())?;
            stopped.actors.push(StoredActor {
                pages: pages_of(&states, &name, &type_name),
                has_state: due_times.contains_key(&name),
                due: due_times.get(&name).copied().flatten(),
                declaration: creation.map(declaration_of),
            });
        }
        Ok(stopped)
    }
}

fn type_of(name: &str, creation: Option<&StoredCreation>) -> Result<Arc<str>> {
    let by_key = || name.split_once('/').map(|(type_name, _)| type_name.into());
    creation.map(|creation| creation.type_name.clone()).or_else(by_key).ok_or_else(|| {
        Error::other(format!(
            "the folder does not have the type of the actor {name}. Run its program once more, and let it create that actor"
        ))
    })
}

fn declaration_of(StoredCreation { type_name, args, codec, policy }: StoredCreation) -> Declaration {
    let policy = policy.unwrap_or_default();
    Declaration { type_name, args: args.to_vec(), codec, policy, on: None, parent: Direct::NONE }
}

impl Drop for StoppedFolder {
    fn drop(&mut self) {
        self.folder.take().into_iter().for_each(StateFolder::close);
    }
}

impl fmt::Debug for StoppedFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoppedFolder").field("actors", &self.actors).finish_non_exhaustive()
    }
}

impl fmt::Debug for StoredActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pages.owner)
    }
}

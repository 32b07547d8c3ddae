//! The pages of tables in a state folder: `ACTOR.tables/TABLE/PAGE.SIDE`, beside `ACTOR.state`.
//!
//! A file holds only the page, because its pointer has its hash. It is written in place, because no root uses that slot meanwhile.

use super::{
    file::{StateFile, begin_sync, path_of},
    folder::{refusal, remove, sync_folder},
    group_commit::{GroupCommit, StateReader},
};
use odeon_cluster::table::Pages;
use odeon_protocol::{
    erase::boxed,
    state::StateBytes,
    table::{PageAction, PageReply, PageRequest, PageWrite, StoredTable},
};
use std::{
    collections::HashSet,
    fs::{self, DirBuilder, File},
    future::ready,
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The extension of the folder with an actor's tables.
pub(super) const TABLES: &str = "tables";

/// The folders of the actors that have pages. It saves other actors a system call for each save.
#[derive(Default)]
pub(super) struct PageFolders(pub(super) HashSet<PathBuf>);

impl PageFolders {
    pub(super) fn answer(&mut self, states: &StateReader, PageRequest { owner, action }: PageRequest) -> PageReply {
        let state = path_of(&states.folder, &owner);
        let tables = state.with_extension(TABLES);
        let answered = match action {
            PageAction::Read(table, pointers) => {
                pointers.iter().map(|pointer| read(&tables.join(format!("{table}/{}", pointer.slot)))).collect()
            }
            PageAction::Write { table, pages, .. } => {
                self.0.insert(tables.clone());
                write(&tables.join(table.to_string()), &pages).map(|()| Vec::new())
            }
            PageAction::ReadState => Ok(vec![Some(states.read(&owner).map_err(|error| error.at(&state))?.state)]),
        };
        answered.map_err(|error| refusal(&tables, &error))
    }

    /// Removes the tables that an actor's committed state does not name. The next save tries again if that fails.
    pub(super) fn sweep(&mut self, group: &GroupCommit, owner: &Arc<str>, state: Option<&StateFile>) -> io::Result<()> {
        let tables = path_of(&group.states.folder, owner).with_extension(TABLES);
        if !self.0.contains(&tables) {
            return Ok(());
        }
        let Some(live) = state.map_or(Some(Vec::new()), |file| StoredTable::ids(&file.state.0)) else { return Ok(()) };
        for entry in fs::read_dir(&tables)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() && !live.iter().any(|id| entry.file_name() == *id.to_string()) {
                group.write_file(owner)?;
                fs::remove_dir_all(entry.path())?;
            }
        }
        if live.is_empty() {
            self.0.remove(&tables);
            fs::remove_dir(tables)?;
        }
        Ok(())
    }
}

/// Returns a reader for an actor's state and tables, which reads the files on the calling thread.
pub(super) fn pages_of(states: &StateReader, owner: &Arc<str>, type_name: &str) -> Pages {
    let states = states.clone();
    let send = Box::new(move |request| boxed(ready(PageFolders::default().answer(&states, request))));
    Pages { owner: owner.clone(), type_name: type_name.into(), send }
}

fn read(path: &Path) -> io::Result<Option<StateBytes>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(bytes?.into())),
    }
}

fn write(table: &Path, pages: &[PageWrite]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(table)?;
    let mut written = Vec::new();
    for (slot, page) in pages {
        let path = table.join(slot.to_string());
        match page {
            Some(page) => written.push(File::create(path).and_then(|mut file| file.write_all(&page.0).map(|()| file))?),
            None => remove(&path)?,
        }
    }
    written.iter().for_each(begin_sync);
    written.iter().try_for_each(File::sync_data)?;
    // The table's folder and the actor's may be new.
    table.ancestors().take(3).try_for_each(sync_folder)
}

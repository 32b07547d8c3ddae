//! How durable actors were created. A cluster keeps this in its name directory.
//!
//! An actor that was started by its key has no entry, because its name already gives its type and its arguments.

use super::file::{FileError, StateFile, path_of};
use odeon_protocol::{
    control::{Policy, Refusal, WireCodec},
    state::SaveId,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The contents of a `.creation` file, as postcard. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::local) struct StoredCreation {
    pub(in crate::local) type_name: Arc<str>,
    pub(in crate::local) args: Arc<[u8]>,
    pub(in crate::local) codec: WireCodec,
    /// `None` stands for the policy that the type declares.
    pub(in crate::local) policy: Option<Policy>,
}

impl StoredCreation {
    pub(super) fn of_file(file: &StateFile) -> Result<Self, FileError> {
        postcard::from_bytes(&file.state.0).map_err(|_| FileError::Damaged)
    }

    pub(super) fn to_file(&self, name: Arc<str>) -> Result<StateFile, postcard::Error> {
        Ok(StateFile { name, id: SaveId::default(), state: postcard::to_stdvec(self)?.into() })
    }
}

#[derive(Default)]
pub(super) struct Creations {
    pub(super) by_name: BTreeMap<Arc<str>, StoredCreation>,
    /// The key is the name of the actor's state file, because a damaged file may not show the actor's name.
    pub(super) unreadable: HashMap<PathBuf, Refusal>,
}

impl Creations {
    pub(super) fn get(&self, name: &str) -> Result<Option<&StoredCreation>, Refusal> {
        match self.by_name.get(name) {
            None if !self.unreadable.is_empty() => {
                self.unreadable.get(&path_of(Path::new(""), name)).cloned().map_or(Ok(None), Err)
            }
            found => Ok(found),
        }
    }

    /// Sets or removes a name's creation, and returns the previous one.
    pub(super) fn set(&mut self, name: &Arc<str>, creation: Option<StoredCreation>) -> Option<StoredCreation> {
        if !self.unreadable.is_empty() {
            self.unreadable.remove(&path_of(Path::new(""), name));
        }
        match creation {
            Some(creation) => self.by_name.insert(name.clone(), creation),
            None => self.by_name.remove(name),
        }
    }

    pub(super) fn names_from(&self, start: Bound<&str>) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.range::<str, _>((start, Bound::Unbounded)).map(|(name, _)| name)
    }
}

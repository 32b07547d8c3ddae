//! The requests with which workers and operators reach the tables of an actor.

use super::{PageName, PagePointer, Slot, TableId};
use crate::{
    control::Refusal,
    state::{SaveId, StateBytes},
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The new contents of a slot. `None` deletes it.
pub type PageWrite = (Slot, Option<StateBytes>);
/// The contents of the records that were read, in the order of the request. It is empty after a write.
pub type PageReply = Result<Vec<Option<StateBytes>>, Refusal>;

/// A request about the tables of one actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    /// The global name of the actor.
    pub owner: Arc<str>,
    /// What to do.
    pub action: PageAction,
}

/// See [`PageRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageAction {
    /// Reads pages. One is missing or outdated in the reply only if a quorum lacks it.
    Read(TableId, Vec<PagePointer>),
    /// Commits pages.
    Write {
        /// Their table.
        table: TableId,
        /// The id of all their saves.
        id: SaveId,
        /// The actor's type, under which metrics count the bytes.
        type_name: Arc<str>,
        /// The pages.
        pages: Vec<PageWrite>,
    },
    /// Reads the actor's latest state, which has the roots.
    ReadState,
}

impl PageRequest {
    /// Returns the names of the records that the request reads or writes.
    #[must_use]
    pub fn names(&self) -> Vec<Arc<str>> {
        let name = |table, slot| PageName { owner: &self.owner, table, slot }.to_string().into();
        match &self.action {
            PageAction::Read(table, pointers) => pointers.iter().map(|pointer| name(*table, pointer.slot)).collect(),
            PageAction::Write { table, pages, .. } => pages.iter().map(|(slot, _)| name(*table, *slot)).collect(),
            PageAction::ReadState => vec![self.owner.clone()],
        }
    }
}

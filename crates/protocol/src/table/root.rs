//! The part of a table that is saved with its actor's state.

use super::{FORMAT, Key, PagePointer, Row, TableId, Unreadable, decode, page::COUNT_MAX, row::StoredRows};
use crate::{
    control::encode,
    limits::{TABLE_KEY_BYTES_MAX, TABLE_ROW_BYTES_MAX},
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Describes the pages of a table. Only a flush changes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    /// The table.
    pub id: TableId,
    /// The top page, unless the tree has no rows.
    pub top: Option<PagePointer>,
    /// The number of the next new page. A number is never reused.
    pub next_page: u64,
    /// The pages that the last flush has removed from the tree. The next flush deletes them.
    pub dead: Vec<u64>,
    /// The number of rows for the [hash of each schema](super::RowShape::hash). It shows which schemas are in use without reading a page.
    pub shapes: BTreeMap<u64, u64>,
}

impl Tree {
    /// Creates a tree without pages.
    #[must_use]
    pub const fn new(id: TableId) -> Self {
        Self { id, top: None, next_page: 0, dead: Vec::new(), shapes: BTreeMap::new() }
    }
}

/// Why a row was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// Its key has this size.
    #[error("a key has {0} bytes, but the limit is {TABLE_KEY_BYTES_MAX}. Use a shorter key, such as a hash")]
    Key(usize),
    /// Its value has this size.
    #[error("the row {0} has {1} bytes, but the limit is {TABLE_ROW_BYTES_MAX}. Split it into several rows")]
    Row(Key, usize),
}

/// A tree, and the changes that have not been flushed to it. The default is an empty table, so assigning it clears a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRoot {
    /// It is `None` until the buffer is large enough to be flushed.
    pub tree: Option<Tree>,
    buffer: BTreeMap<Key, Option<Row>>,
    buffered_bytes: usize,
}

impl TableRoot {
    /// Adds or replaces a row.
    ///
    /// # Errors
    /// Refuses a row that is too large, and leaves the table unchanged.
    pub fn insert(&mut self, key: Key, row: Row) -> Result<(), TooLarge> {
        if key.size() > TABLE_KEY_BYTES_MAX {
            return Err(TooLarge::Key(key.size()));
        }
        if row.value.len() > TABLE_ROW_BYTES_MAX {
            return Err(TooLarge::Row(key, row.value.len()));
        }
        self.set(key, Some(row));
        Ok(())
    }

    /// Removes a row, if it exists.
    pub fn remove(&mut self, key: Key) {
        // Even an empty tree needs the removal, because a running flush may be adding the row to it.
        if self.tree.is_some() && key.size() <= TABLE_KEY_BYTES_MAX { self.set(key, None) } else { self.unbuffer(&key) }
    }

    fn set(&mut self, key: Key, row: Option<Row>) {
        self.unbuffer(&key);
        self.buffered_bytes += Row::stored_size(&key, row.as_ref());
        self.buffer.insert(key, row);
    }

    /// Drops the buffered change of a key, so that the tree decides again whether the row exists.
    pub fn unbuffer(&mut self, key: &Key) {
        self.buffered_bytes -= self.buffer.remove(key).map_or(0, |row| Row::stored_size(key, row.as_ref()));
    }

    /// Returns the changes that override the tree. `None` is a removal.
    #[must_use]
    pub const fn buffer(&self) -> &BTreeMap<Key, Option<Row>> {
        &self.buffer
    }

    /// Returns roughly the stored size of the buffer.
    #[must_use]
    pub const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns the id of the table, if it has one yet.
    #[must_use]
    pub fn id(&self) -> Option<TableId> {
        self.tree.as_ref().map(|tree| tree.id)
    }

    /// Serializes the root.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(&(FORMAT, &self.tree, StoredRows::new(self.buffer.iter().map(|(key, row)| (key, row.as_ref())))))
    }

    /// Deserializes a root.
    ///
    /// # Errors
    /// Fails if the bytes are malformed, or if a later release wrote them.
    pub fn decode(bytes: &Bytes) -> Result<Self, Unreadable> {
        let (tree, rows): (Option<Tree>, StoredRows<'_>) = decode(bytes)?;
        if !tree.iter().all(|tree| tree.next_page < COUNT_MAX && tree.top.iter().all(PagePointer::is_plausible)) {
            return Err(Unreadable::Malformed);
        }
        let mut root = Self { tree, ..Self::default() };
        rows.unpack(bytes)?.into_iter().for_each(|(key, row)| root.set(key, row));
        Ok(root)
    }
}

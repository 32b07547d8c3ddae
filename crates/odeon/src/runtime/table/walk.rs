//! Reads a table while it changes. Python allows that, whereas a Rust reader borrows its table.

use super::{RawRange, RawRow, RawTable, raw::changes_too_fast};
use crate::error::Result;
use odeon_cluster::table::{Key, KeyRange, Row, TableRoot};
use odeon_protocol::limits::TABLE_READ_ATTEMPTS;
use std::sync::Arc;

/// Reads the rows that a range had when the walk began, so that it ends even if rows are inserted ahead of it.
///
/// Unless [`Self::is_current`] holds, the caller has to get each row again before it uses that row.
#[derive(Clone, Debug)]
pub struct RawWalk {
    rest: RawRange,
    root: Arc<TableRoot>,
}

impl RawWalk {
    /// Begins a walk.
    #[must_use]
    pub fn new(range: RawRange) -> Self {
        Self { root: range.table.root(), rest: range }
    }

    /// Returns whether the table is still the one from which the last batch was read.
    #[must_use]
    pub fn is_current(&self) -> bool {
        Arc::ptr_eq(&self.root, &self.rest.table.root())
    }

    /// Returns the next rows, and none at the end.
    pub async fn next_batch(&mut self) -> Result<Vec<RawRow>> {
        let (rows, root) = self.rest.next_batch_from(Some(self.root.clone())).await?;
        if !Arc::ptr_eq(&root, &self.root) {
            // Flushes have replaced the pages, so the walk continues with newer rows. It must not follow those that are appended later.
            self.root = root;
            self.stop_at_last_row().await?;
        }
        Ok(rows)
    }

    async fn stop_at_last_row(&mut self) -> Result {
        let mut from_end = RawRange { is_reversed: !self.rest.is_reversed, limit: 1, ..self.rest.clone() };
        match from_end.next_batch().await?.pop() {
            Some((last, _)) if self.rest.is_reversed => self.rest.keys.start = last,
            Some((last, _)) => self.rest.keys.end = KeyRange::new(..=last).end,
            None => self.rest.limit = 0,
        }
        Ok(())
    }
}

impl RawRange {
    /// Returns all rows as they are when it returns, even if the table changes while it waits for a page.
    pub async fn all_current(mut self) -> Result<Vec<RawRow>> {
        let mut seen = self.table.root();
        let mut rows = Vec::new();
        for _ in 0..TABLE_READ_ATTEMPTS {
            rows.extend(self.all().await?);
            let count = rows.len();
            rows = self.table.refresh(rows, &mut seen).await?;
            if rows.len() == count || self.limit > 0 {
                return Ok(rows);
            }
            // The next rows take the places of the removed ones.
            self.limit = count - rows.len();
        }
        Err(changes_too_fast())
    }
}

impl RawTable {
    /// Returns a row as it is when this returns.
    pub(crate) async fn get_current(&self, key: &Key) -> Result<Option<Row>> {
        for _ in 0..TABLE_READ_ATTEMPTS {
            let seen = self.root();
            let row = self.get(key).await?;
            let now = self.root();
            if is_only_buffered(&seen, &now, key) {
                return Ok(now.buffer().get(key).map_or(row, Clone::clone));
            }
        }
        Err(changes_too_fast())
    }

    /// Applies the changes that have been made since the root `seen` to these rows.
    async fn refresh(&self, mut rows: Vec<RawRow>, seen: &mut Arc<TableRoot>) -> Result<Vec<RawRow>> {
        for _ in 0..TABLE_READ_ATTEMPTS {
            let before = std::mem::replace(seen, self.root());
            if Arc::ptr_eq(&before, seen) {
                return Ok(rows);
            }
            let mut current = Vec::with_capacity(rows.len());
            for (key, row) in rows {
                let row = match is_only_buffered(&before, seen, &key) {
                    true => seen.buffer().get(&key).map_or(Some(row), Clone::clone),
                    false => self.get(&key).await?,
                };
                current.extend(row.map(|row| (key, row)));
            }
            rows = current;
        }
        Err(changes_too_fast())
    }
}

/// Returns whether the later root's buffer shows every change that a row has had since the earlier root.
fn is_only_buffered(earlier: &TableRoot, later: &TableRoot, key: &Key) -> bool {
    later.buffer().contains_key(key) || (earlier.tree == later.tree && !earlier.buffer().contains_key(key))
}

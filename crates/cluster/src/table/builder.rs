//! Fills a table that no state names yet, as an import does.

use super::{Flush, Key, PageSink, Row, TableError, TableId, TableRoot, Tree};
use odeon_protocol::{limits::TABLE_BUFFERS_BYTES, planted::scaled, state::SaveId};

/// Writes rows to a new table in bounded memory. Its flushes wait for no root, because the table has no readers.
#[derive(Debug)]
pub struct TableBuilder {
    root: TableRoot,
    last_id: SaveId,
}

impl TableBuilder {
    /// Begins a table. The id needs a newly reserved epoch, whose first save has the finished root. Until then, a sweep skips the table.
    #[must_use]
    pub fn new(id: TableId) -> Self {
        let mut root = TableRoot::default();
        root.tree = Some(Tree::new(id));
        Self { root, last_id: SaveId { epoch: id.epoch, number: 0 } }
    }

    /// Adds a row. Ascending keys need the fewest writes.
    ///
    /// # Errors
    /// Fails if the row is too large or the store fails. The row is then not added, and the call may be repeated.
    pub async fn insert(&mut self, store: &impl PageSink, key: Key, row: Row) -> Result<(), TableError> {
        self.flush_down_to(store, scaled(TABLE_BUFFERS_BYTES)).await?;
        Ok(self.root.insert(key, row)?)
    }

    /// Commits the remaining pages, and returns the root to save.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn finish(mut self, store: &impl PageSink) -> Result<TableRoot, TableError> {
        self.flush_down_to(store, 0).await?;
        Ok(self.root)
    }

    async fn flush_down_to(&mut self, store: &impl PageSink, bytes: usize) -> Result<(), TableError> {
        while self.root.buffered_bytes() > bytes {
            self.last_id.number += 1;
            let flush = Flush::new(&self.root, self.last_id).expect("the table has had an id from the start");
            flush.run(store).await.install(&mut self.root)?;
        }
        Ok(())
    }
}

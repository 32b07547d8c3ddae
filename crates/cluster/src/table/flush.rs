//! Moves buffered changes into the pages of a table.

use super::{Change, PageSink, Slot, TableError, TableId, TableRoot, Tree, paths::Paths, rewrite};
use odeon_protocol::{
    planted::{self, Fault},
    state::SaveId,
};

/// One attempt to flush a table. It owns its data, so handlers continue while it runs.
#[derive(Debug)]
pub struct Flush {
    id: SaveId,
    tree: Tree,
    changes: Vec<Change>,
}

/// The result of a [`Flush`], for [`Flusher::finish`](super::Flusher::finish).
#[derive(Debug)]
pub struct FlushOutcome {
    /// After a success, it has the new tree, and the changes that this tree contains.
    flush: Flush,
    result: Result<(), TableError>,
}

impl Flush {
    /// Copies the buffer. Returns `None` if the table has no id yet.
    pub(super) fn new(root: &TableRoot, id: SaveId) -> Option<Self> {
        let changes = root.buffer().iter().map(|(key, row)| (key.clone(), row.clone()));
        Some(Self { id, tree: root.tree.clone()?, changes: changes.collect() })
    }

    /// Does the same for a flush that only deletes the dead pages.
    pub(super) fn without_changes(root: &TableRoot, id: SaveId) -> Option<Self> {
        Some(Self { id, tree: root.tree.clone()?, changes: Vec::new() })
    }

    /// Writes the changed pages, and deletes the dead ones. Changes that would need too many pages are left for the next flush.
    pub async fn run(mut self, store: &impl PageSink) -> FlushOutcome {
        FlushOutcome { result: self.write(store).await, flush: self }
    }

    async fn write(&mut self, store: &impl PageSink) -> Result<(), TableError> {
        let keys = Vec::from_iter(self.changes.iter().map(|(key, _)| key));
        let paths = Paths::read(store, &self.tree, &keys).await?;
        self.changes.truncate(paths.covered);
        let mut writes = Vec::from_iter(
            self.tree.dead.drain(..).map(Slot::first).flat_map(|slot| [(slot, None), (slot.other(), None)]),
        );
        writes.extend(rewrite::apply(&mut self.tree, &paths, &self.changes));
        drop(paths);
        let committed = store.write(self.tree.id, self.id, writes);
        if !planted::is(Fault::RootBeforePages) {
            committed.await?;
        }
        Ok(())
    }
}

impl FlushOutcome {
    /// Returns why the flush has failed, if it has.
    #[must_use]
    pub fn error(&self) -> Option<&TableError> {
        self.result.as_ref().err()
    }

    pub(super) const fn table(&self) -> TableId {
        self.flush.tree.id
    }

    /// Gives the new tree to the flushed table (TB-4), or returns why there is none.
    pub(super) fn install(self, root: &mut TableRoot) -> Result<(), TableError> {
        self.result?;
        root.tree = Some(self.flush.tree);
        for (key, row) in &self.flush.changes {
            if root.buffer().get(key) == Some(row) || planted::is(Fault::FlushDropsByKey) {
                root.unbuffer(key);
            }
        }
        Ok(())
    }
}

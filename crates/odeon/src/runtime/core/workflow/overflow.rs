//! Loads, saves and flushes the table with the deliveries and receipts that do not fit into the record.

use super::{Workflow, WorkflowState};
use crate::{
    error::{Error, Result},
    runtime::{
        core::cell::Head,
        table::{ActorPages, ActorTables, RawTable},
    },
};
use odeon_cluster::{
    table::{Cursor, Flusher, KeyRange, Order, StoredTable, TableRoot},
    workflow::{
        Overflow, append_overflow,
        overflow::{OverflowReader, OverflowWriter},
    },
};
use odeon_protocol::{Reason, control::Refusal, limits::OVERFLOW_ROOT_BYTES_MAX};

/// An instance keeps it even when it is empty again, because its flusher must not repeat an id (TB-3).
pub(super) struct OverflowTable {
    writer: OverflowWriter,
    table: [RawTable; 1],
    flushes: ActorTables,
}

impl OverflowTable {
    pub(super) fn new(head: &Head, writer: OverflowWriter, loaded: TableRoot) -> Box<Self> {
        let epoch = head.identity.as_ref().map_or(0, |identity| identity.epoch);
        let flusher = Flusher::of_overflow(epoch, head.saves.as_ref().map_or(0, |saves| saves.reactivations()));
        let table = [RawTable::default()];
        table[0].with_root(|root| *root = loaded);
        Box::new(Self { writer, flushes: ActorTables::new(flusher, &table), table })
    }

    fn buffered_bytes(&self) -> usize {
        self.table[0].with_root(|root| root.buffered_bytes())
    }
}

/// Reads the table of a saved state. An actor does not start without all its pages, because it would lose or repeat deliveries.
pub(super) async fn read(head: &Head, saved: &[u8], expected: Overflow) -> Result<(OverflowReader, Option<TableRoot>)> {
    let failed = |reason, why: &str| {
        Error::new(reason, format!("its stored deliveries and receipts cannot be read: {why}. Run `odeon state check`"))
    };
    let table = StoredTable::overflow(saved).transpose();
    let table = table.map_err(|why| failed(Reason::Decode, &format!("their table {why}")))?;
    let root = table.map(|table| table.root).unwrap_or_default();
    let pages = ActorPages::of(head);
    let mut cursor = Cursor::new(&root, KeyRange::default(), Order::Ascending);
    let mut reader = OverflowReader::default();
    while let Some(rows) =
        cursor.next_rows(&pages).await.map_err(Refusal::from).map_err(|why| failed(why.reason, &why.text))?
    {
        reader.extend(&rows);
    }
    let found = reader.found();
    if found != expected {
        let deliveries = expected.deliveries.saturating_sub(found.deliveries);
        let receipts = expected.receipts.saturating_sub(found.receipts);
        tracing::error!(actor = %head.label(), deliveries, receipts, "an actor was imported without some of its deliveries or receipts");
    }
    Ok((reader, Some(root)))
}

impl WorkflowState {
    /// Brings the table up to date, and adds it to a state that is being saved.
    pub(super) fn append_overflow(&mut self, head: &Head, state: &mut Vec<u8>) {
        let is_used = !self.record.overflow.is_empty();
        if is_used && self.overflow.is_none() {
            self.overflow = Some(OverflowTable::new(head, OverflowWriter::default(), TableRoot::default()));
        }
        let Some(OverflowTable { writer, table: [table], .. }) = self.overflow.as_deref_mut() else {
            return OverflowWriter::forget_changes(&mut self.outbox, &mut self.receipts);
        };
        table.with_root(|root| {
            writer.write(root, &mut self.outbox, &mut self.receipts);
            if is_used {
                append_overflow(state, root);
            }
        });
    }

    /// Returns how much of the overflow is not in pages.
    pub(super) fn unflushed_bytes(&self) -> usize {
        if self.record.overflow.is_empty() {
            return 0;
        }
        let buffered = self.overflow.as_deref().map_or(0, OverflowTable::buffered_bytes);
        buffered + OverflowWriter::pending_bytes(&self.outbox, &self.receipts)
    }
}

impl Workflow<'_> {
    /// Installs a finished flush or starts the next one.
    pub(super) fn flush_overflow(&mut self) {
        let Some(overflow) = self.state.overflow.as_deref_mut() else { return };
        // Otherwise a flush would let a handler take effect that has already failed as too large.
        if overflow.buffered_bytes() <= OVERFLOW_ROOT_BYTES_MAX {
            overflow.flushes.poll(self.cell, self.saves, &overflow.table);
        }
    }

    /// Refuses a message while more than `limit` bytes of the overflow are not in pages.
    pub(super) fn check_overflow_room(&self, limit: usize) -> Result {
        if self.state.unflushed_bytes() <= limit {
            return Ok(());
        }
        self.state.overflow.iter().try_for_each(|overflow| overflow.flushes.check_room())?;
        Err(Error::Full(format!("{} is still storing its deliveries and receipts", self.head.label())))
    }
}

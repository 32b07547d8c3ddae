//! Loads, saves and flushes the table of a large record. [`odeon_cluster::workflow::overflow`] describes it.

use super::{FLUSHING, HAS_STORED_KEYS, NEAR_QUOTA, Workflow, WorkflowState, stored_keys::KeyReads};
use crate::{
    error::{Error, Result},
    runtime::{
        core::{cell::Head, saves::ActorSaves},
        table::{ActorPages, ActorTables, RawTable},
    },
};
use odeon_cluster::{
    table::{Cursor, Flusher, Order, StoredTable, TableRoot},
    workflow::{
        append_overflow,
        overflow::{OverflowReader, OverflowWriter, keys},
    },
};
use odeon_protocol::{
    Reason, Time,
    control::Refusal,
    limits::{OVERFLOW_BUFFER_BYTES, OVERFLOW_ROOT_BYTES_MAX, TABLE_PAGES_PER_REQUEST, WORKFLOW_BYTES_MAX},
};

/// An instance keeps it even when it is empty again, because its flusher must not repeat an id (TB-3).
pub(super) struct OverflowTable {
    writer: OverflowWriter,
    pub(super) table: RawTable,
    flushes: ActorTables,
    pub(super) key_reads: KeyReads,
}

impl OverflowTable {
    pub(super) fn new(head: &Head, writer: OverflowWriter, loaded: TableRoot) -> Box<Self> {
        let epoch = head.identity.as_ref().map_or(0, |identity| identity.epoch);
        let flusher = Flusher::of_overflow(epoch, head.saves.as_ref().map_or(0, |saves| saves.reactivations()));
        let table = RawTable::default();
        table.with_root(|root| *root = loaded);
        let flushes = ActorTables::new(flusher, std::slice::from_ref(&table));
        Box::new(Self { writer, table, flushes, key_reads: KeyReads::default() })
    }
}

/// Reads the table of a saved state. An actor does not start without all these pages, because it would lose or repeat work.
pub(super) async fn read(head: &Head, saved: &[u8]) -> Result<(OverflowReader, Option<TableRoot>)> {
    let failed = |reason, why: &str| {
        let text = format!(
            "its stored reminders, tasks, deliveries and receipts cannot be read: {why}. Run `odeon state check`"
        );
        Error::new(reason, text)
    };
    let table = StoredTable::overflow(saved).transpose();
    let table = table.map_err(|why| failed(Reason::Decode, &format!("their table {why}")))?;
    let root = table.map(|table| table.root).unwrap_or_default();
    let pages = ActorPages::of(head);
    let mut reader = OverflowReader::default();
    for range in OverflowReader::ranges() {
        let mut cursor = Cursor::new(&root, range, Order::Ascending);
        for leaf in 0.. {
            let rows = cursor.next_rows(&pages).await.map_err(Refusal::from);
            let Some(rows) = rows.map_err(|why| failed(why.reason, &why.text))? else { break };
            reader.extend(&rows);
            if leaf % (TABLE_PAGES_PER_REQUEST / 2) == 0 {
                cursor.read_ahead(&pages).await;
            }
        }
    }
    Ok((reader, Some(root)))
}

impl WorkflowState {
    /// Brings the rows up to date, if the record has a table or needs one.
    pub(super) fn write_rows(&mut self, head: &Head, saves: &ActorSaves) {
        let record = &mut self.record;
        if !record.overflow.has_table && !self.overflow_policy.needs_table(record, saves.existence.is_confirmed()) {
            return;
        }
        let new = || OverflowTable::new(head, OverflowWriter::default(), TableRoot::default());
        let OverflowTable { writer, table, key_reads, .. } = &mut **self.overflow.get_or_insert_with(new);
        let has_new_keys = table.with_root(|root| {
            writer.write_entries(root, record);
            keys::write_finished(root, record)
        });
        if has_new_keys {
            key_reads.forget_lookup();
        }
        saves.workflow.set(HAS_STORED_KEYS, record.keys.count > 0);
        // One handler without a transaction cannot add more than fits into a save.
        let bytes = record.reminders.bytes() + record.tasks.bytes();
        saves.workflow.set(NEAR_QUOTA, bytes + OVERFLOW_ROOT_BYTES_MAX > WORKFLOW_BYTES_MAX);
    }

    /// Adds the table and the record to a state that is being saved.
    pub(super) fn append_to(&mut self, head: &Head, saves: &ActorSaves, state: &mut Vec<u8>) {
        self.write_rows(head, saves);
        let record = &mut self.record;
        match self.overflow.as_deref_mut().filter(|_| record.overflow.has_table) {
            None => self.overflow_policy.note_save(record),
            Some(OverflowTable { writer, table, key_reads, .. }) => table.with_root(|root| {
                writer.write_backlog(root, &mut self.outbox);
                let now = Time::from_nanos(head.system.clock.monotonic());
                if self.overflow_policy.drops_table(record, root.id().is_some(), now) {
                    writer.drop_table(root, record);
                    *key_reads = KeyReads::default();
                } else {
                    append_overflow(state, root);
                }
            }),
        }
        record.append_to(state);
    }

    /// Empties the table of a record that has been emptied.
    pub(super) fn discard_table(&mut self) {
        if let Some(OverflowTable { writer, table, key_reads, .. }) = self.overflow.as_deref_mut() {
            table.with_root(|root| writer.drop_table(root, &mut self.record));
            *key_reads = KeyReads::default();
        }
    }

    /// Returns how much of the table is not in pages.
    pub(super) fn unflushed_bytes(&self) -> usize {
        let Some(overflow) = self.overflow.as_deref().filter(|_| self.record.overflow.has_table) else { return 0 };
        overflow.table.buffered_bytes() + OverflowWriter::pending_bytes(&self.outbox)
    }

    /// Returns whether the table has room for the changes of work that no message asks for.
    pub(super) fn has_room_for_rows(&self) -> bool {
        self.unflushed_bytes() <= OVERFLOW_BUFFER_BYTES
    }
}

impl Workflow<'_> {
    /// Installs a finished flush or starts the next one.
    pub(super) fn flush_overflow(&mut self) {
        self.state.write_rows(self.head, self.saves);
        let Some(OverflowTable { table, flushes, .. }) = self.state.overflow.as_deref_mut() else { return };
        // Otherwise a flush would let a handler take effect that has already failed as too large.
        let holds_messages = table.buffered_bytes() <= OVERFLOW_ROOT_BYTES_MAX
            && flushes.poll(self.cell, self.saves, std::slice::from_ref(table)).holds_messages;
        self.saves.workflow.set(FLUSHING, holds_messages);
    }

    /// Refuses a message while more than `limit` bytes of the table are not in pages.
    pub(super) fn check_overflow_room(&self, limit: usize) -> Result {
        if self.state.unflushed_bytes() <= limit {
            return Ok(());
        }
        self.state.overflow.iter().try_for_each(|overflow| overflow.flushes.check_room())?;
        Err(Error::Full(format!("{} is still storing its reminders, tasks and deliveries", self.head.label())))
    }
}

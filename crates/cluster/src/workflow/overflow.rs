//! Keeps a table equal to the backlog of an outbox and to the receipts that have left their record.
//!
//! An instance reads the whole table when it starts, and afterwards only writes to it. No decision about a delivery therefore waits for a
//! page. The table's root is saved together with the record, so an entry moves between the two in one commit.

use super::{
    Delivery, DeliveryBatch, DeliveryId, Overflow, OverflowKey, WORKFLOW_FIELD, WorkflowRecord,
    outbox::{Backlog, Outbox},
    overflow_row,
    receipts::{ReceiptMap, Receipts},
};
use crate::table::{Key, KeyRange, Pages, Row, StoredTable, TableError, TableRoot, TableWalk};
use odeon_protocol::{
    Time,
    control::{Refusal, decode, encode},
    limits::TABLE_ROW_BYTES_MAX,
    planted::scaled,
    shape::without_field,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

#[derive(Clone, Copy, Debug)]
struct StoredBatch {
    /// A bit for each delivery that still waits.
    waiting: u128,
    parts: u64,
}

/// Writes the changes of one instance to its table.
#[derive(Debug, Default)]
pub struct OverflowWriter {
    /// The batches in the table, by their first ids.
    batches: BTreeMap<DeliveryId, StoredBatch>,
}

impl OverflowWriter {
    /// Returns roughly by how much [`Self::write`] would enlarge the root.
    #[must_use]
    pub fn pending_bytes(outbox: &Outbox, receipts: &Receipts) -> usize {
        let receipt = receipts.changed.first().map_or(0, |(sender, _)| sender.len() + size_of::<DeliveryId>());
        outbox.backlog.added.map_or(0, |(_, bytes)| bytes) + receipts.changed.len() * receipt
    }

    /// Applies the changes since the previous call. It has to precede each serialization of the root.
    pub fn write(&mut self, root: &mut TableRoot, outbox: &mut Outbox, receipts: &mut Receipts) {
        let backlog = &mut outbox.backlog;
        if backlog.deliveries.is_empty() && receipts.overflow.is_empty() {
            (*self, *root) = Default::default();
            return Self::forget_changes(outbox, receipts);
        }
        let taken = mem::take(&mut backlog.taken);
        let added = backlog.added.take();
        for key in mem::take(&mut receipts.changed) {
            let receipt = receipts.overflow.get(&key).map(encode);
            set(root, &OverflowKey::Receipt(key.0, key.1), receipt);
        }
        // A delivery may have left before it was ever stored.
        let stored = taken.into_iter().filter(|id| added.is_none_or(|(first, _)| *id < first));
        let touched = BTreeSet::from_iter(stored.filter_map(|id| self.take(id)));
        touched.into_iter().for_each(|first| self.write_heading(root, first));
        if let Some((first, _)) = added {
            self.write_batches(root, backlog.deliveries.range(first..));
        }
    }

    /// Replaces [`Self::write`] while the overflow is empty and has no table.
    pub fn forget_changes(outbox: &mut Outbox, receipts: &mut Receipts) {
        (outbox.backlog.taken, outbox.backlog.added, receipts.changed) = Default::default();
    }

    /// Removes a delivery from its batch, and returns the first id of that batch.
    fn take(&mut self, id: DeliveryId) -> Option<DeliveryId> {
        let (first, batch) = self.batches.range_mut(..=id).next_back()?;
        batch.waiting &= !(1 << (id.number - first.number));
        Some(*first)
    }

    /// Writes the first row of a batch, or removes all its rows if none of its deliveries waits.
    fn write_heading(&mut self, root: &mut TableRoot, first: DeliveryId) {
        let StoredBatch { waiting, parts } = self.batches[&first];
        if waiting != 0 {
            return set(root, &OverflowKey::Batch(first, 0), Some(encode(&(waiting, parts))));
        }
        self.batches.remove(&first);
        (0..=parts).for_each(|part| set(root, &OverflowKey::Batch(first, part), None));
    }

    fn write_batches<'a>(&mut self, root: &mut TableRoot, added: impl Iterator<Item = (&'a DeliveryId, &'a Delivery)>) {
        let mut added = added.filter_map(|(id, of)| Some((*id, of, of.message.as_ref()?))).peekable();
        while let Some(&(first, ..)) = added.peek() {
            let mut batch = DeliveryBatch::default();
            while let Some((_, delivery, message)) =
                added.next_if(|(id, ..)| id.number == first.number + batch.count && !batch.is_full())
            {
                batch.push(&delivery.to, delivery.is_to_durable, message);
            }
            let parts = batch.bytes.chunks(scaled(TABLE_ROW_BYTES_MAX));
            let waiting = u128::MAX >> (DeliveryBatch::COUNT_MAX - batch.count);
            self.batches.insert(first, StoredBatch { waiting, parts: parts.len() as u64 });
            self.write_heading(root, first);
            parts.zip(1..).for_each(|(bytes, part)| set(root, &OverflowKey::Batch(first, part), Some(bytes.into())));
        }
    }
}

fn set(root: &mut TableRoot, key: &OverflowKey, value: Option<Vec<u8>>) {
    match value {
        // Names, error texts and parts are all within the limits of a row.
        Some(value) => drop(root.insert(key.encode(), overflow_row(value))),
        None => root.remove(key.encode()),
    }
}

/// Collects the entries of a table. It leaves out a batch that lacks a row, so the caller has to compare the [counts](Self::found).
#[derive(Debug, Default)]
pub struct OverflowReader {
    deliveries: BTreeMap<DeliveryId, Delivery>,
    receipts: ReceiptMap,
    writer: OverflowWriter,
    /// The batch that is being read, and its parts so far.
    open: Option<(DeliveryId, StoredBatch, Vec<Vec<u8>>)>,
}

impl OverflowReader {
    /// Takes the next rows, in the order of their keys.
    pub fn extend(&mut self, rows: &[(Key, Row)]) {
        rows.iter().for_each(|(key, row)| _ = self.push(key, &row.value));
    }

    fn push(&mut self, key: &Key, value: &[u8]) -> Option<()> {
        match OverflowKey::decode(key)? {
            OverflowKey::Receipt(sender, id) => drop(self.receipts.insert((sender, id), decode(value).ok()?)),
            OverflowKey::Batch(first, 0) => {
                let (waiting, parts) = decode(value).ok()?;
                self.deliveries.range(first..).next().is_none().then_some(())?;
                self.open = Some((first, StoredBatch { waiting, parts }, Vec::new()));
            }
            OverflowKey::Batch(first, _) => {
                self.open.as_mut().filter(|(open, ..)| *open == first)?.2.push(value.into());
                let (_, batch, parts) = self.open.take_if(|(_, batch, parts)| parts.len() as u64 == batch.parts)?;
                let all = DeliveryBatch::decode(&parts.concat())?.into_iter().zip(first.number..=u64::MAX);
                let waiting = all.filter(|(_, number)| batch.waiting >> (number - first.number) & 1 == 1);
                self.deliveries.extend(waiting.map(|(delivery, number)| (DeliveryId { number, ..first }, delivery)));
                self.writer.batches.insert(first, batch);
            }
        }
        Some(())
    }

    /// Returns how many entries it has read.
    #[must_use]
    pub fn found(&self) -> Overflow {
        Overflow { deliveries: self.deliveries.len(), receipts: self.receipts.len() }
    }

    /// Continues with a record that an earlier instance has saved, and with the entries of its table.
    pub fn load(self, record: &mut WorkflowRecord, now: Time) -> (Outbox, Receipts, OverflowWriter) {
        record.overflow = self.found();
        let mut outbox = Outbox::load(record, now);
        outbox.backlog = Backlog::load(self.deliveries);
        (outbox, Receipts::load(record, self.receipts), self.writer)
    }
}

/// Returns a copy of a stored state whose outbox includes its backlog, for the review of a build. Returns `None` if it has no backlog.
///
/// # Errors
/// Fails if the store fails.
pub async fn with_backlog(pages: &Pages, state: &[u8]) -> Result<Option<Vec<u8>>, Refusal> {
    let Some(Ok(table)) = StoredTable::overflow(state) else { return Ok(None) };
    let record = WorkflowRecord::of_state(state).ok().flatten();
    let Some(mut record) = record.filter(|record| record.overflow.deliveries > 0) else { return Ok(None) };
    let mut walk = TableWalk::new(pages, &table, KeyRange::default());
    let mut reader = OverflowReader::default();
    // The receipts follow the batches.
    while reader.receipts.is_empty() {
        match walk.next_rows().await {
            Ok(rows) if rows.is_empty() => break,
            Err(TableError::Damaged(damage)) => reader.extend(&walk.skip(&damage)),
            rows => reader.extend(&rows?),
        }
    }
    record.outbox.append(&mut reader.deliveries);
    let mut copy = without_field(state, WORKFLOW_FIELD);
    record.append_to(&mut copy);
    Ok(Some(copy))
}

//! Keeps a table equal to the entries of its record, and to the backlog of its outbox.

use super::{parts, set};
use crate::{
    table::TableRoot,
    workflow::{Delivery, DeliveryBatch, DeliveryId, KeyedId, KeyedKind, OverflowKey, WorkflowRecord, outbox::Outbox},
};
use odeon_protocol::{control::encode, limits::TABLE_ROW_BYTES_MAX, planted::scaled};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredBatch {
    /// A bit for each delivery that still waits.
    pub(super) waiting: u128,
    pub(super) parts: u64,
}

/// Writes the changes of one instance to its table.
#[derive(Debug, Default)]
pub struct OverflowWriter {
    /// The batches in the table, by their first ids.
    pub(super) batches: BTreeMap<DeliveryId, StoredBatch>,
    /// The reminders and tasks that have more than one row, and how many.
    pub(super) large: BTreeMap<KeyedId, u64>,
}

impl OverflowWriter {
    /// Writes the reminders, tasks and receipts that have changed since the previous call. The first call gives the record its table.
    pub fn write_entries(&mut self, root: &mut TableRoot, record: &mut WorkflowRecord) {
        record.overflow.has_table = true;
        for key in record.reminders.take_changed() {
            self.write_keyed(root, KeyedKind::Reminder, &key, record.reminders.get(&key));
        }
        for key in record.tasks.take_changed() {
            self.write_keyed(root, KeyedKind::Task, &key, record.tasks.get(&key));
        }
        for key in record.receipts.take_changed() {
            let receipt = record.receipts.get(&key).map(encode);
            set(root, &OverflowKey::Receipt(key.0, key.1), receipt);
        }
    }

    fn write_keyed(&mut self, root: &mut TableRoot, kind: KeyedKind, key: &str, entry: Option<&impl Serialize>) {
        let (id, rest) = kind.id(key);
        let before = self.large.remove(&id).unwrap_or(1);
        let after = entry.map_or(0, |entry| parts::write(root, &id, &encode(&(rest, entry))));
        parts::remove(root, &id, after..before);
        if after > 1 {
            self.large.insert(id, after);
        }
    }

    /// Empties the table of a record that has no backlog and no stored keys. Its other entries are then saved in the record again.
    pub fn drop_table(&mut self, root: &mut TableRoot, record: &mut WorkflowRecord) {
        *self = Self::default();
        *root = TableRoot::default();
        record.overflow.has_table = false;
        record.keys.fingerprints.clear();
        record.reminders.mark_as_unstored();
        record.tasks.mark_as_unstored();
        record.receipts.mark_as_unstored();
    }

    /// Returns roughly by how much [`Self::write_backlog`] would enlarge the root.
    #[must_use]
    pub fn pending_bytes(outbox: &Outbox) -> usize {
        outbox.backlog.added.map_or(0, |(_, bytes)| bytes)
    }

    /// Writes the changes of the backlog since the previous call. Call it once for each save, so that the batches become large.
    pub fn write_backlog(&mut self, root: &mut TableRoot, outbox: &mut Outbox) {
        let backlog = &mut outbox.backlog;
        let taken = mem::take(&mut backlog.taken);
        let added = backlog.added.take();
        // A delivery may have left before it was ever stored.
        let stored = taken.into_iter().filter(|id| added.is_none_or(|(first, _)| *id < first));
        let touched = BTreeSet::from_iter(stored.filter_map(|id| self.take(id)));
        touched.into_iter().for_each(|first| self.write_heading(root, first));
        if let Some((first, _)) = added {
            self.write_batches(root, backlog.deliveries.range(first..));
        }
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

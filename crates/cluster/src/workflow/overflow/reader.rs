//! Collects the entries in the rows of a table.

use super::{OverflowWriter, parts::OpenEntry, writer::StoredBatch};
use crate::{
    table::{Key, KeyRange, Row},
    workflow::{
        Delivery, DeliveryBatch, DeliveryId, Entries, Entry, KeyedKind, Overflow, OverflowKey, Receipt, Reminder,
        StoredTask, WorkflowRecord,
        outbox::{Backlog, Outbox},
    },
};
use odeon_protocol::{Time, control::decode};
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, mem, sync::Arc};

/// It leaves out an entry or a batch that lacks a row, and ignores idempotency keys.
#[derive(Debug, Default)]
pub struct OverflowReader {
    pub(super) deliveries: BTreeMap<DeliveryId, Delivery>,
    pub(super) reminders: Entries<Reminder>,
    pub(super) tasks: Entries<StoredTask>,
    receipts: Entries<Receipt>,
    /// The key of the reminder or task that was read last.
    pub(super) last_key: Option<Arc<str>>,
    writer: OverflowWriter,
    /// The batch that is being read, and its parts so far.
    open_batch: Option<(DeliveryId, StoredBatch, Vec<Vec<u8>>)>,
    open_entry: Option<OpenEntry>,
}

/// The entries that a record counts, but that its table lacks. Only an import that has accepted a loss causes that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Missing {
    pub deliveries: usize,
    pub receipts: usize,
    pub reminders: usize,
    pub tasks: usize,
}

impl OverflowReader {
    /// Returns the rows that an instance needs when it starts, which are all but the idempotency keys.
    #[must_use]
    pub fn ranges() -> [KeyRange; 2] {
        let KeyRange { start, end } = KeyedKind::Reply.rows();
        [KeyRange::new(..start), KeyRange::new(end.unwrap_or_default()..)]
    }

    /// Takes the next rows, in the order of their keys.
    pub fn extend(&mut self, rows: &[(Key, Row)]) {
        rows.iter().for_each(|(key, row)| _ = self.push(key, &row.value));
    }

    fn push(&mut self, key: &Key, value: &[u8]) -> Option<()> {
        match OverflowKey::decode(key)? {
            OverflowKey::Receipt(sender, id) => self.receipts.insert((sender, id), decode(value).ok()?),
            OverflowKey::Batch(first, 0) => {
                let (waiting, parts) = decode(value).ok()?;
                self.deliveries.range(first..).next().is_none().then_some(())?;
                self.open_batch = Some((first, StoredBatch { waiting, parts }, Vec::new()));
            }
            OverflowKey::Batch(first, _) => self.push_batch_part(first, value)?,
            OverflowKey::Keyed(id, 0) => self.open_entry = OpenEntry::new(id, value),
            OverflowKey::Keyed(id, part) => {
                self.open_entry.as_mut().filter(|open| open.id == id && open.next_part() == Some(part))?.push(value);
            }
        }
        let entry = self.open_entry.take_if(|open| open.next_part().is_none())?;
        self.last_key = match entry.id.kind {
            KeyedKind::Reminder => Some(insert(&mut self.reminders, &entry)?),
            KeyedKind::Task => Some(insert(&mut self.tasks, &entry)?),
            KeyedKind::Reply => return None,
        };
        if entry.count > 1 {
            self.writer.large.insert(entry.id, entry.count);
        }
        Some(())
    }

    fn push_batch_part(&mut self, first: DeliveryId, value: &[u8]) -> Option<()> {
        self.open_batch.as_mut().filter(|(open, ..)| *open == first)?.2.push(value.into());
        let (_, batch, parts) = self.open_batch.take_if(|(_, batch, parts)| parts.len() as u64 == batch.parts)?;
        let all = DeliveryBatch::decode(&parts.concat())?.into_iter().zip(first.number..=u64::MAX);
        let waiting = all.filter(|(_, number)| batch.waiting >> (number - first.number) & 1 == 1);
        self.deliveries.extend(waiting.map(|(delivery, number)| (DeliveryId { number, ..first }, delivery)));
        self.writer.batches.insert(first, batch);
        Some(())
    }

    /// Completes a record that an earlier instance has saved with the entries of its table.
    pub fn load(self, record: &mut WorkflowRecord, now: Time) -> (Outbox, OverflowWriter, Missing) {
        let mut missing = Missing::default();
        if record.overflow.has_table {
            let [receipts, reminders, tasks] = [record.receipt_count(), record.reminder_count(), record.task_count()];
            let are_samples = mem::take(&mut record.has_only_samples);
            complete(&mut record.receipts, self.receipts, are_samples);
            complete(&mut record.reminders, self.reminders, are_samples);
            complete(&mut record.tasks, self.tasks, are_samples);
            missing = Missing {
                deliveries: record.overflow.deliveries.saturating_sub(self.deliveries.len()),
                receipts: receipts.saturating_sub(record.receipts.len()),
                reminders: reminders.saturating_sub(record.reminders.len()),
                tasks: tasks.saturating_sub(record.tasks.len()),
            };
            record.overflow = Overflow { has_table: true, deliveries: self.deliveries.len(), ..Overflow::default() };
        }
        let mut outbox = Outbox::load(record, now);
        outbox.backlog = Backlog::load(self.deliveries);
        (outbox, self.writer, missing)
    }
}

/// Adds a reminder or a task, and returns its key.
fn insert<V: Entry<Key = Arc<str>> + DeserializeOwned>(all: &mut Entries<V>, entry: &OpenEntry) -> Option<Arc<str>> {
    let (rest, value): (&str, V) = decode(&entry.bytes).ok()?;
    let key = Arc::<str>::from([&entry.id.start, rest].concat());
    all.insert(key.clone(), value);
    Some(key)
}

/// Replaces a record's entries with those of its table. Unless they are samples, the record's own are kept, and count as changed.
fn complete<V: Entry + Clone>(own: &mut Entries<V>, mut rows: Entries<V>, are_samples: bool) {
    rows.mark_as_stored();
    if !are_samples {
        rows.extend(own.iter().map(|(key, value)| (key.clone(), value.clone())));
    }
    *own = rows;
}

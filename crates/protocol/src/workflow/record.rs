//! The workflow data of one actor, and its place in a saved state.
//!
//! It is the value of the reserved field [`WORKFLOW_FIELD`]. A state without workflow data does not have the field.
//!
//! ```text
//! due: u64, little-endian     when the actor has work to do, or u64::MAX. Stores index it without decoding the rest
//! version: u8                 4, or 5 for a placeholder
//! the record, as postcard     first its other fields, and then its reminders, tasks and receipts
//! ```

use super::{
    CancelledDeletion, Entries, KeyTotals, Overflow, Receipt, RejectedDelivery, Reminder, SentMessage, StoredReply,
    StoredTask, UnixMillis, migrate, placeholder, samples::StoredEntries,
};
use crate::{
    Address,
    control::{DecodeError, decode},
    shape::{Plain, SavedField, SavedStateError, append_field, value_of_field},
    state::StateBytes,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt, mem,
    str::FromStr,
    sync::Arc,
};

/// The name of the reserved field. No Rust field can have it.
pub const WORKFLOW_FIELD: &str = "#workflow";

const VERSION: u8 = 4;
const NEVER: UnixMillis = UnixMillis::MAX;
/// Stored error texts are cut to this length, because every save writes them again.
const ERROR_BYTES_MAX: usize = 400;
/// Only this many deliveries keep their error texts.
const ERRORS_MAX: usize = 256;

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRecord {
    /// The reminders, by their keys.
    #[serde(skip)]
    pub reminders: Entries<Reminder>,
    /// The tasks, by their keys.
    #[serde(skip)]
    pub tasks: Entries<StoredTask>,
    /// The deliveries that this actor has received and that their senders may still repeat, by sender and id.
    #[serde(skip)]
    pub receipts: Entries<Receipt>,
    /// Whether those three are only samples without the bodies of their messages, because the record was read without its table.
    #[serde(skip)]
    pub has_only_samples: bool,
    /// Counts the entries that are only in the table.
    #[serde(skip)]
    pub overflow: Overflow,
    /// The deliveries that this actor has made and that are not finished, oldest first.
    pub outbox: BTreeMap<DeliveryId, Delivery>,
    /// The replies to asks with an idempotency key that are not in the table, oldest first.
    pub replies: VecDeque<StoredReply>,
    /// Describes the other idempotency keys.
    pub keys: KeyTotals,
    /// Set if the actor's type has `expire`.
    pub expiry: Option<Expiry>,
    /// Whether the actor is deleted as soon as it has no outbox, receipts or tasks.
    pub is_deleting: bool,
    /// When a dormant actor is woken to continue with its outbox or its deletion.
    pub resume_at: UnixMillis,
    /// The schemas of the stored values by fingerprint, so that another build can read the values.
    pub shapes: BTreeMap<u64, StateBytes>,
    /// Added to an instance's epoch in the ids of its deliveries. It keeps them increasing after the state has moved to another cluster,
    /// whose epochs may be lower.
    pub epoch_offset: u64,
    /// When the deletion began, or 0 if there is none or the time is unknown.
    pub deleting_since: UnixMillis,
    /// The deliveries that were rejected, and that no `returned` hook has taken.
    pub rejected: BTreeMap<DeliveryId, RejectedDelivery>,
    /// Set from the cancellation of a deletion until the next deletion begins.
    pub cancelled_deletion: Option<CancelledDeletion>,
    /// When the actor next reports that it [needs an operator](Self::needs_operator).
    pub report_at: UnixMillis,
}

/// A serialized message or reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredValue {
    /// The fingerprint of its type, or 0 if the value is JSON.
    pub fingerprint: u64,
    /// The value.
    pub bytes: StateBytes,
}

/// A message that waits to be handled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMessage {
    /// Its name, for people.
    pub name: Arc<str>,
    /// Its type id.
    pub type_id: u64,
    /// Its fields.
    pub value: StoredValue,
}

impl StoredMessage {
    /// Returns roughly its stored size.
    #[must_use]
    pub fn size(&self) -> usize {
        2 * size_of::<u64>() + self.name.len() + self.value.bytes.0.len()
    }
}

/// Identifies a delivery among those of its sender's name, also after the sender was deleted and created again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeliveryId {
    /// The epoch of the instance that made the delivery, plus [`WorkflowRecord::epoch_offset`].
    pub epoch: u64,
    /// Counts the deliveries of that instance.
    pub number: u64,
}

impl fmt::Display for DeliveryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.number)
    }
}

/// A string is not a [`DeliveryId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the id of a delivery looks like 12-3. See `odeon deliveries`")]
pub struct InvalidDeliveryId;

impl FromStr for DeliveryId {
    type Err = InvalidDeliveryId;

    fn from_str(text: &str) -> Result<Self, InvalidDeliveryId> {
        let parts = text.split_once('-').and_then(|(epoch, number)| epoch.parse().ok().zip(number.parse().ok()));
        parts.map(|(epoch, number)| Self { epoch, number }).ok_or(InvalidDeliveryId)
    }
}

/// An entry of the outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The receiver.
    pub to: Address,
    /// Whether the receiver was durable in the build that made the delivery.
    pub is_to_durable: bool,
    /// The message. It is `None` once the receiver has answered, and only its receipt has to be released.
    pub message: Option<StoredMessage>,
    /// Whether some attempt has an unknown outcome, so that it may still arrive.
    pub is_in_doubt: bool,
    /// How many attempts have failed in a row.
    pub failures: u32,
    /// The last failure.
    pub error: Option<String>,
    /// When it was made, or 0 if that is unknown.
    pub made_at: UnixMillis,
    /// How many attempts have had no outcome since it became a suspect, for example because their handler has crashed its process.
    pub unfinished_attempts: u8,
    /// Whether `error` comes from the sender's `returned` hook, and not from an attempt.
    pub has_hook_failed: bool,
}

impl Delivery {
    /// Creates a delivery that has not been attempted.
    #[must_use]
    pub const fn new(to: Address, is_to_durable: bool, message: StoredMessage, made_at: UnixMillis) -> Self {
        Self {
            to,
            is_to_durable,
            message: Some(message),
            is_in_doubt: false,
            failures: 0,
            error: None,
            made_at,
            unfinished_attempts: 0,
            has_hook_failed: false,
        }
    }

    /// Returns the global name or the address of the receiver.
    #[must_use]
    pub fn receiver(&self) -> String {
        Self::name_of(&self.to)
    }

    pub(super) fn name_of(receiver: &Address) -> String {
        receiver.name().map_or_else(|| receiver.to_string(), ToString::to_string)
    }
}

/// The data for `expire`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    /// No message was handled after this time. It is set a little ahead, so that not every message causes a save.
    pub used_until: UnixMillis,
    /// When the actor is deleted.
    pub at: UnixMillis,
}

impl WorkflowRecord {
    /// Returns whether there is nothing to save.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_entries = !self.reminders.is_empty() || !self.replies.is_empty() || self.overflow.has_table;
        let has_entries = has_entries || self.has_unfinished_work();
        !has_entries && !self.needs_operator() && self.expiry.is_none() && !self.is_deleting && self.epoch_offset == 0
    }

    /// Returns whether deleting the record could lose a delivery or a task, or let a delivery run twice.
    #[must_use]
    pub fn has_unfinished_work(&self) -> bool {
        self.is_delivering() || !self.rejected.is_empty() || self.receipt_count() > 0 || self.task_count() > 0
    }

    /// Returns the number of the reminders, including those that are only in the table.
    #[must_use]
    pub fn reminder_count(&self) -> usize {
        self.reminders.len().saturating_add(self.overflow.reminders)
    }

    /// Does the same for the tasks.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.tasks.len().saturating_add(self.overflow.tasks)
    }

    /// Does the same for the receipts.
    #[must_use]
    pub fn receipt_count(&self) -> usize {
        self.receipts.len().saturating_add(self.overflow.receipts)
    }

    /// Does the same for the idempotency keys.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.replies.len().saturating_add(self.keys.count)
    }

    /// Returns the size that the reminders, the tasks, the receipts and [`Self::replies`] have in a record without a table.
    #[must_use]
    pub fn entry_bytes(&self) -> usize {
        let replies: usize = self.replies.iter().map(StoredReply::size).sum();
        self.reminders.bytes() + self.tasks.bytes() + self.receipts.bytes() + replies
    }

    /// Exchanges the reminders, the tasks and the receipts of two records.
    pub const fn swap_entries(&mut self, other: &mut Self) {
        mem::swap(&mut self.reminders, &mut other.reminders);
        mem::swap(&mut self.tasks, &mut other.tasks);
        mem::swap(&mut self.receipts, &mut other.receipts);
    }

    /// Returns the fingerprints of all stored replies.
    #[must_use]
    pub fn reply_fingerprints(&self) -> BTreeSet<u64> {
        let own = self.replies.iter().filter_map(StoredReply::value).map(|value| value.fingerprint);
        own.chain(self.keys.fingerprints.keys().copied()).collect()
    }

    /// Returns whether the actor has a problem that does not end by itself.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        !self.rejected.is_empty() || self.cancelled_deletion.is_some()
    }

    /// Returns whether some delivery of this actor is not finished.
    #[must_use]
    pub fn is_delivering(&self) -> bool {
        !self.outbox.is_empty() || self.overflow.deliveries > 0
    }

    /// Returns the number of the deliveries that have no outcome yet.
    #[must_use]
    pub fn open_deliveries(&self) -> usize {
        let own = self.outbox.values().filter(|delivery| delivery.message.is_some());
        own.count().saturating_add(self.overflow.deliveries)
    }

    /// Returns the messages that the record's own actor has to read: those of its reminders, and the inputs and results of its tasks.
    pub fn own_messages(&self) -> impl Iterator<Item = &StoredMessage> {
        let results = self.tasks.values().filter_map(|task| Some(&task.result()?.message));
        let inputs = self.tasks.values().map(|task| &task.input);
        self.reminders.values().map(|reminder| &reminder.message).chain(inputs).chain(results)
    }

    /// Returns the messages that other actors may still have to read, each with the name of its receiver.
    pub fn sent_messages(&self) -> impl Iterator<Item = (String, &StoredMessage)> {
        let open = self.outbox.values().filter_map(|delivery| Some((delivery.receiver(), delivery.message.as_ref()?)));
        open.chain(self.rejected.values().map(|rejected| (rejected.receiver(), &rejected.message)))
    }

    /// Returns the schema of one of the record's messages.
    #[must_use]
    pub fn shape_of(&self, message: &StoredMessage) -> Option<&StateBytes> {
        let mut results = self.tasks.index().with_result.iter().filter_map(|key| self.tasks[key].result());
        let has_schema = |result: &&SentMessage| result.message.value.fingerprint == message.value.fingerprint;
        let of_result = || results.find(has_schema).map(|result| &result.shape);
        self.shapes.get(&message.value.fingerprint).or_else(of_result)
    }

    /// Returns when the actor has to run, even if it receives no message.
    #[must_use]
    pub fn due(&self) -> Option<UnixMillis> {
        if self.is_deleting {
            return Some(self.resume_at);
        }
        let reminder = self.reminders.index().by_attempt.first().map(|(at, _)| *at);
        let outbox = self.is_delivering().then_some(self.resume_at);
        let report = self.needs_operator().then_some(self.report_at);
        [reminder, outbox, report, self.tasks.due(), self.expires_at()].into_iter().flatten().min()
    }

    /// Returns when the actor expires. It does not expire while it has a task, a rejected delivery, or a reminder that fires only once.
    #[must_use]
    pub fn expires_at(&self) -> Option<UnixMillis> {
        let has_single_reminder = self.reminders.index().single > 0 || self.overflow.single_reminders > 0;
        let has_work = has_single_reminder || self.task_count() > 0 || !self.rejected.is_empty();
        self.expiry.filter(|_| !has_work).map(|expiry| expiry.at)
    }

    /// Returns a stored beginning, or the time of the next attempt if the beginning is unknown.
    #[must_use]
    pub const fn since(&self, stored: UnixMillis) -> UnixMillis {
        if stored == 0 { self.resume_at } else { stored }
    }

    /// Cuts an error text to the length that is stored.
    #[must_use]
    pub fn shorten(text: &str) -> String {
        text[..text.floor_char_boundary(ERROR_BYTES_MAX)].to_owned()
    }

    /// Appends the record to a saved state, unless it is empty. It first drops the schemas that no value needs any more.
    pub fn append_to(&mut self, state: &mut Vec<u8>) {
        self.drop_unused();
        if !self.is_empty() {
            append_serialized(state, &self.encode(self.due(), VERSION));
        }
    }

    pub(super) fn drop_unused(&mut self) {
        let Self { reminders, outbox, replies, keys, shapes, tasks, overflow, rejected, .. } = self;
        shapes.retain(|fingerprint, _| {
            let outbox = outbox.values().filter_map(|delivery| Some(&delivery.message.as_ref()?.value));
            let outbox = outbox.chain(rejected.values().map(|rejected| &rejected.message.value));
            let mut values = outbox.chain(replies.iter().filter_map(StoredReply::value));
            overflow.deliveries > 0
                || reminders.index().fingerprints.contains_key(fingerprint)
                || tasks.index().fingerprints.contains_key(fingerprint)
                || keys.fingerprints.contains_key(fingerprint)
                || values.any(|value| value.fingerprint == *fingerprint)
        });
        let errors = outbox.values_mut().map(|delivery| &mut delivery.error).filter(|error| error.is_some());
        errors.skip(ERRORS_MAX).for_each(|error| *error = None);
    }

    pub(super) fn encode(&self, due: Option<UnixMillis>, version: u8) -> Vec<u8> {
        let mut value = Vec::with_capacity(256);
        value.extend(due.unwrap_or(NEVER).to_le_bytes());
        value.push(version);
        // Serializing these types into memory cannot fail.
        postcard::to_extend(&(self, StoredEntries::of(self)), value).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (record, StoredEntries { reminders, tasks, receipts, overflow }) = decode(bytes)?;
        Ok(Self {
            reminders: reminders.into_owned(),
            tasks: tasks.into_owned(),
            receipts: receipts.into_owned(),
            has_only_samples: overflow.has_table,
            overflow,
            ..record
        })
    }

    /// Reads the record of a saved state. Returns `None` if the state has none.
    ///
    /// # Errors
    /// Fails if the record is damaged, or if a later release wrote it.
    pub fn of_state(state: &[u8]) -> Result<Option<Self>, SavedStateError> {
        let Some(value) = value_of_field(state, WORKFLOW_FIELD) else { return Ok(None) };
        let damaged = SavedStateError::Damaged("unreadable in its reminders and deliveries");
        let record = match value.get(size_of::<UnixMillis>()..).ok_or(damaged)? {
            [VERSION | placeholder::VERSION, record @ ..] => Self::decode(record),
            [migrate::VERSION | migrate::PLACEHOLDER_VERSION, record @ ..] => migrate::read(record),
            [migrate::OVERFLOW_VERSION, record @ ..] => migrate::read_with_overflow(record),
            [later, ..] => return Err(SavedStateError::Format(*later)),
            [] => return Err(damaged),
        };
        record.map(Some).map_err(|_| damaged)
    }
}

/// Appends a record that is already serialized, such as the value of another state's [`WORKFLOW_FIELD`].
pub fn append_serialized(state: &mut Vec<u8>, record: &[u8]) {
    let field = SavedField { name: WORKFLOW_FIELD.into(), shape: vec![Plain::Unit as u8], ..SavedField::default() };
    append_field(state, &field, record);
}

/// Returns the time under which a store indexes a saved state. See [`WorkflowRecord::due`].
#[must_use]
pub fn due_of(state: &[u8]) -> Option<UnixMillis> {
    let due = UnixMillis::from_le_bytes(*value_of_field(state, WORKFLOW_FIELD)?.first_chunk()?);
    (due != NEVER).then_some(due)
}

#[cfg(test)]
pub(super) mod tests;

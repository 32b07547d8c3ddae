//! The workflow data of one actor, and its place in a saved state.
//!
//! It is the value of the reserved field [`WORKFLOW_FIELD`]. A state without workflow data does not have the field.
//!
//! ```text
//! due: u64, little-endian     when the actor has work to do, or u64::MAX. Stores index it without decoding the rest
//! version: u8 = 1, 2 or 3
//! the record, as postcard
//! in version 2: the counts of its overflow
//! ```
//!
//! Only a record with an [`Overflow`] has version 2. Version 3 marks a placeholder.

use super::{CancelledDeletion, Overflow, RejectedDelivery, StoredTask, UnixMillis, additions, placeholder, wrapping};
use crate::{
    Address, Reason,
    control::{decode, encode},
    shape::{Plain, SavedField, SavedStateError, append_field, value_of_field},
    state::StateBytes,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    str::FromStr,
    sync::Arc,
};

/// The name of the reserved field. No Rust field can have it.
pub const WORKFLOW_FIELD: &str = "#workflow";

const VERSION: u8 = 1;
const OVERFLOW_VERSION: u8 = 2;
const NEVER: UnixMillis = UnixMillis::MAX;
/// Stored error texts are cut to this length, because every save writes them again.
const ERROR_BYTES_MAX: usize = 400;
/// Only this many deliveries, and as many reminders, keep their error texts.
const ERRORS_MAX: usize = 256;

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRecord {
    /// The reminders, by their keys.
    pub reminders: BTreeMap<Arc<str>, Reminder>,
    /// The deliveries that this actor has made and that are not finished, oldest first.
    pub outbox: BTreeMap<DeliveryId, Delivery>,
    /// The deliveries that this actor has received and that their senders may still repeat, by sender and id.
    pub receipts: BTreeMap<(Arc<str>, DeliveryId), Receipt>,
    /// The replies to asks with an idempotency key, oldest first.
    pub replies: VecDeque<StoredReply>,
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
    #[serde(skip)]
    pub deleting_since: UnixMillis,
    /// Until this time, some receipt also stands for earlier deliveries. It is 0 if none does.
    #[serde(skip)]
    pub merged_until: UnixMillis,
    /// The tasks, by their keys.
    #[serde(skip)]
    pub tasks: BTreeMap<Arc<str>, StoredTask>,
    /// The further deliveries and receipts that are stored in a table.
    #[serde(skip)]
    pub overflow: Overflow,
    /// The deliveries that were rejected, and that no `returned` hook has taken.
    #[serde(skip)]
    pub rejected: BTreeMap<DeliveryId, RejectedDelivery>,
    /// Set from the cancellation of a deletion until the next deletion begins.
    #[serde(skip)]
    pub cancelled_deletion: Option<CancelledDeletion>,
    /// When the actor next reports that it [needs an operator](Self::needs_operator).
    #[serde(skip)]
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

/// A message that an actor sends to itself at some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminder {
    /// The message.
    pub message: StoredMessage,
    /// When it is due according to its schedule.
    pub due: UnixMillis,
    /// Its period in milliseconds, or 0 if it has none.
    pub period: u64,
    /// How often its handler has failed in a row.
    pub failures: u32,
    /// The time of the next attempt after a failure, or 0. It is 1 during a late attempt.
    pub retry_at: UnixMillis,
    /// The last failure.
    pub error: Option<String>,
    /// Its calendar schedule, if it has one.
    #[serde(skip)]
    pub cron: Option<Arc<CronSchedule>>,
}

/// The times at which a cron reminder fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronSchedule {
    /// For example `0 9 * * *`.
    pub expression: String,
    /// For example `Europe/Berlin`.
    pub zone: String,
}

impl Reminder {
    /// Creates a reminder that has not failed.
    #[must_use]
    pub const fn new(message: StoredMessage, due: UnixMillis, period: u64) -> Self {
        Self { message, due, period, failures: 0, retry_at: 0, error: None, cron: None }
    }

    /// Returns when its handler runs next.
    #[must_use]
    pub fn next_attempt(&self) -> UnixMillis {
        // A retry is earlier than `due` if the clock was set back.
        if self.retry_at > 1 { self.retry_at } else { self.due }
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
    #[serde(skip)]
    pub made_at: UnixMillis,
    /// How many attempts have had no outcome since it became a suspect, for example because their handler has crashed its process.
    #[serde(skip)]
    pub unfinished_attempts: u8,
    /// Whether `error` comes from the sender's `returned` hook, and not from an attempt.
    #[serde(skip)]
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

/// The receiver's record of a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Why the delivery was rejected, if it was.
    pub rejection: Option<Rejection>,
    /// Set if the sender has released the receipt, but a late attempt may still arrive until then.
    pub expires_at: Option<UnixMillis>,
}

/// Why a delivery is returned to its sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The reason.
    pub reason: Reason,
    /// The cause, for people.
    pub text: String,
    /// Whether the delivery may have changed the receiver.
    pub may_have_run: bool,
}

impl Rejection {
    /// Creates a rejection with a text of limited length.
    #[must_use]
    pub fn new(reason: Reason, text: &str, may_have_run: bool) -> Self {
        Self { reason, text: WorkflowRecord::shorten(text), may_have_run }
    }
}

/// The outcome of an ask with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReply {
    /// The key.
    pub key: Arc<str>,
    /// A hash of the message's type and body.
    pub message_hash: u64,
    /// When the message was handled.
    pub at: UnixMillis,
    /// The reply or the error. It is `None` while the reply is deferred.
    pub outcome: Option<Result<StoredValue, String>>,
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
        let has_entries = !self.reminders.is_empty() || self.has_unfinished_work() || !self.replies.is_empty();
        !has_entries && !self.needs_operator() && self.expiry.is_none() && !self.is_deleting && self.epoch_offset == 0
    }

    /// Returns whether deleting the record could lose a delivery or a task, or let a delivery run twice.
    #[must_use]
    pub fn has_unfinished_work(&self) -> bool {
        let has_deliveries = !self.outbox.is_empty() || !self.rejected.is_empty();
        has_deliveries || !self.receipts.is_empty() || !self.tasks.is_empty() || !self.overflow.is_empty()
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
        let mut results = self.tasks.values().filter_map(StoredTask::result);
        let of_result = || results.find(|result| result.message == *message).map(|result| &result.shape);
        self.shapes.get(&message.value.fingerprint).or_else(of_result)
    }

    /// Returns when the actor has to run, even if it receives no message.
    #[must_use]
    pub fn due(&self) -> Option<UnixMillis> {
        if self.is_deleting {
            return Some(self.resume_at);
        }
        let reminders = self.reminders.values().map(Reminder::next_attempt);
        let outbox = self.is_delivering().then_some(self.resume_at);
        let report = self.needs_operator().then_some(self.report_at);
        let tasks = self.tasks.values().map(StoredTask::due);
        reminders.chain(outbox).chain(report).chain(tasks).chain(self.expires_at()).min()
    }

    /// Returns when the actor expires. It does not expire while it has a task, a rejected delivery, or a reminder that fires only once.
    #[must_use]
    pub fn expires_at(&self) -> Option<UnixMillis> {
        let repeats = |reminder: &Reminder| reminder.period > 0 || reminder.cron.is_some();
        let has_work = !self.tasks.is_empty() || !self.rejected.is_empty();
        self.expiry.filter(|_| !has_work && self.reminders.values().all(repeats)).map(|expiry| expiry.at)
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
            let version = if self.overflow.is_empty() { VERSION } else { OVERFLOW_VERSION };
            append_serialized(state, &self.encode(self.due(), version));
        }
    }

    pub(super) fn drop_unused(&mut self) {
        let Self { reminders, outbox, replies, shapes, tasks, overflow, rejected, .. } = self;
        shapes.retain(|fingerprint, _| {
            let reminders = reminders.values().map(|reminder| &reminder.message.value);
            let outbox = outbox.values().filter_map(|delivery| Some(&delivery.message.as_ref()?.value));
            let outbox = outbox.chain(rejected.values().map(|rejected| &rejected.message.value));
            let replies = replies.iter().filter_map(|reply| reply.outcome.as_ref()?.as_ref().ok());
            let inputs = tasks.values().map(|task| &task.input.value);
            reminders.chain(inputs).chain(outbox).chain(replies).any(|value| value.fingerprint == *fingerprint)
                || overflow.deliveries > 0 && *fingerprint != additions::FINGERPRINT
        });
        drop_excess(outbox.values_mut().map(|delivery| &mut delivery.error));
        drop_excess(reminders.values_mut().map(|reminder| &mut reminder.error));
    }

    pub(super) fn encode(&mut self, due: Option<UnixMillis>, version: u8) -> Vec<u8> {
        additions::store(self);
        let mut value = Vec::with_capacity(256);
        value.extend(due.unwrap_or(NEVER).to_le_bytes());
        value.push(version);
        let own_reminders = wrapping::wrap(self).map(|stored| std::mem::replace(&mut self.reminders, stored));
        // Serializing these types into memory cannot fail.
        let mut value = postcard::to_extend(&*self, value).unwrap_or_default();
        if !self.overflow.is_empty() {
            value.extend(encode(&self.overflow));
        }
        own_reminders.into_iter().for_each(|own| self.reminders = own);
        value
    }

    /// Reads the record of a saved state. Returns `None` if the state has none.
    ///
    /// # Errors
    /// Fails if the record is damaged, or if a later release wrote it.
    pub fn of_state(state: &[u8]) -> Result<Option<Self>, SavedStateError> {
        let Some(value) = value_of_field(state, WORKFLOW_FIELD) else { return Ok(None) };
        let damaged = SavedStateError::Damaged("unreadable in its reminders and deliveries");
        let record = match value.get(size_of::<UnixMillis>()..).ok_or(damaged)? {
            [VERSION | placeholder::VERSION, record @ ..] => decode(record),
            [OVERFLOW_VERSION, record @ ..] => decode(record).map(|(record, overflow)| Self { overflow, ..record }),
            [later, ..] => return Err(SavedStateError::Format(*later)),
            [] => return Err(damaged),
        };
        record.map(additions::restore).and_then(wrapping::unwrap).map(Some).map_err(|_| damaged)
    }
}

fn drop_excess<'a>(errors: impl Iterator<Item = &'a mut Option<String>>) {
    errors.filter(|error| error.is_some()).skip(ERRORS_MAX).for_each(|error| *error = None);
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
mod tests;

//! The reminders, deliveries and idempotency keys of durable actors, as last saved.

use super::TaskRow;
use crate::{
    limits::WORK_STUCK,
    workflow::{Reminder, UnixMillis, WorkflowRecord},
};
use serde::{Deserialize, Serialize};

/// `inspect` lists at most this many reminders, and as many deliveries and tasks.
const LISTED_MAX: usize = 50;
/// The retries of a delivery take about [`WORK_STUCK`] to fail this often.
const STUCK_FAILURES: u32 = 11;

/// One reminder.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReminderRow {
    /// The global name of its actor.
    pub name: String,
    /// The key that the actor has given it.
    pub key: String,
    /// The name of its message.
    pub message: String,
    /// When it is due, in milliseconds since 1970.
    pub due: UnixMillis,
    /// Its period, if it repeats.
    pub every_ms: Option<u64>,
    /// Its cron expression, if it has one.
    pub cron: Option<String>,
    /// The time zone of that expression.
    pub zone: Option<String>,
    /// How often its handler has failed in a row.
    pub failures: u32,
    /// The last failure.
    pub error: Option<String>,
    /// When it is retried after that failure.
    pub retry_at: Option<UnixMillis>,
}

/// A delivery that its receiver has not answered yet, or that was rejected and that no `returned` hook has taken.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeliveryRow {
    /// Identifies it among the deliveries of its sender.
    pub id: String,
    /// The global name of the sender.
    pub sender: String,
    /// The global name or the address of the receiver.
    pub receiver: String,
    /// The same as `receiver`.
    pub to: String,
    /// The time since it was made. It is unknown if that time was not saved with it.
    pub age_ms: Option<u64>,
    /// The name of its message.
    pub message: String,
    /// How many attempts have failed in a row.
    pub failures: u32,
    /// The last failure.
    pub error: Option<String>,
    /// Whether it was rejected, and waits for an operator. Its age then counts from the rejection.
    pub rejected: bool,
    /// How many further deliveries wait in its sender's backlog. They are not listed.
    pub backlog: usize,
}

/// The workflow of one actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WorkflowDetail {
    /// Its first reminders, the next one first.
    pub reminders: Vec<ReminderRow>,
    /// The number of its reminders.
    pub reminder_count: usize,
    /// Its first deliveries that are rejected or not answered.
    pub deliveries: Vec<DeliveryRow>,
    /// The number of those deliveries.
    pub delivery_count: usize,
    /// Its first tasks, the oldest first.
    pub tasks: Vec<TaskRow>,
    /// The number of its tasks.
    pub task_count: usize,
    /// The number of received deliveries whose repeats it would recognize.
    pub receipts: usize,
    /// The number of idempotency keys that it has stored.
    pub idempotency_keys: usize,
    /// When it is deleted unless it receives a message, in milliseconds since 1970.
    pub expires: Option<UnixMillis>,
    /// Whether it waits for its deliveries in order to be deleted.
    pub deleting: bool,
    /// Why its deletion was cancelled, if it was.
    pub deletion_cancelled: Option<String>,
}

impl ReminderRow {
    /// Lists the reminders of an actor, the next one first.
    #[must_use]
    pub fn all(name: &str, record: &WorkflowRecord) -> Vec<Self> {
        let row = |(key, reminder): (&std::sync::Arc<str>, &Reminder)| Self {
            name: name.to_owned(),
            key: key.to_string(),
            message: reminder.message.name.to_string(),
            due: reminder.due,
            every_ms: (reminder.period > 0).then_some(reminder.period),
            cron: reminder.cron.as_ref().map(|cron| cron.expression.clone()),
            zone: reminder.cron.as_ref().map(|cron| cron.zone.clone()),
            failures: reminder.failures,
            error: reminder.error.clone(),
            retry_at: (reminder.failures > 0).then_some(reminder.retry_at),
        };
        let mut rows: Vec<_> = record.reminders.iter().map(row).collect();
        rows.sort_by_key(|row| row.due);
        rows
    }
}

impl DeliveryRow {
    /// Lists the rejected deliveries of an actor, and then the unanswered ones, each the oldest first.
    pub fn all(name: &str, record: &WorkflowRecord, now: UnixMillis) -> impl Iterator<Item = Self> {
        let rejected = record.rejected.iter().map(move |(id, rejected)| Self {
            message: rejected.message.name.to_string(),
            id: id.to_string(),
            sender: name.to_owned(),
            receiver: rejected.receiver(),
            to: rejected.receiver(),
            age_ms: Some(now.saturating_sub(rejected.at)),
            failures: 1,
            error: Some(rejected.rejection.text.clone()),
            rejected: true,
            backlog: record.overflow.deliveries,
        });
        rejected.chain(record.outbox.iter().filter_map(move |(id, delivery)| {
            Some(Self {
                message: delivery.message.as_ref()?.name.to_string(),
                id: id.to_string(),
                sender: name.to_owned(),
                receiver: delivery.receiver(),
                to: delivery.receiver(),
                age_ms: (delivery.made_at > 0).then(|| now.saturating_sub(delivery.made_at)),
                failures: delivery.failures,
                error: delivery.error.clone(),
                rejected: false,
                backlog: record.overflow.deliveries,
            })
        }))
    }

    /// Returns whether it is rejected, or old enough to be a problem.
    #[must_use]
    pub fn is_stuck(&self) -> bool {
        self.rejected
            || self.age_ms.map_or(self.failures >= STUCK_FAILURES, |age| u128::from(age) >= WORK_STUCK.as_millis())
    }
}

impl WorkflowDetail {
    /// Describes the record of the actor with this name.
    #[must_use]
    pub fn new(name: &str, record: &WorkflowRecord, now: UnixMillis) -> Self {
        Self {
            reminders: ReminderRow::all(name, record).into_iter().take(LISTED_MAX).collect(),
            reminder_count: record.reminder_count(),
            deliveries: DeliveryRow::all(name, record, now).take(LISTED_MAX).collect(),
            delivery_count: record.open_deliveries() + record.rejected.len(),
            tasks: TaskRow::all(name, record, now).into_iter().take(LISTED_MAX).collect(),
            task_count: record.task_count(),
            receipts: record.receipt_count(),
            idempotency_keys: record.key_count(),
            expires: record.expires_at(),
            deleting: record.is_deleting,
            deletion_cancelled: record.cancelled_deletion.as_ref().map(|cancelled| cancelled.cause.to_string()),
        }
    }
}

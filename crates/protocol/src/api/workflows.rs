//! The reminders, deliveries and idempotency keys of durable actors, as last saved.

use crate::workflow::{Delivery, Reminder, UnixMillis, WorkflowRecord};
use serde::{Deserialize, Serialize};

/// `inspect` lists at most this many reminders and this many deliveries.
const LISTED_MAX: usize = 50;

/// One reminder.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
    /// How often its handler has failed in a row.
    pub failures: u32,
    /// The last failure.
    pub error: Option<String>,
    /// When it is retried after that failure.
    pub retry_at: Option<UnixMillis>,
}

/// A delivery that its receiver has not answered yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryRow {
    /// The global name or the address of the receiver.
    pub to: String,
    /// The name of its message.
    pub message: String,
    /// How many attempts have failed in a row.
    pub failures: u32,
    /// The last failure.
    pub error: Option<String>,
}

/// The workflow of one actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkflowDetail {
    /// Its first reminders, the next one first.
    pub reminders: Vec<ReminderRow>,
    /// The number of its reminders.
    pub reminder_count: usize,
    /// Its first deliveries that are not answered, the oldest first.
    pub deliveries: Vec<DeliveryRow>,
    /// The number of those deliveries.
    pub delivery_count: usize,
    /// The number of received deliveries whose repeats it would recognize.
    pub receipts: usize,
    /// The number of idempotency keys that it has stored.
    pub idempotency_keys: usize,
    /// When it is deleted unless it receives a message, in milliseconds since 1970.
    pub expires: Option<UnixMillis>,
    /// Whether it waits for its deliveries in order to be deleted.
    pub deleting: bool,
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
            failures: reminder.failures,
            error: reminder.error.clone(),
            retry_at: (reminder.failures > 0).then_some(reminder.retry_at),
        };
        let mut rows: Vec<_> = record.reminders.iter().map(row).collect();
        rows.sort_by_key(|row| row.due);
        rows
    }
}

impl WorkflowDetail {
    /// Describes the record of the actor with this name.
    #[must_use]
    pub fn new(name: &str, record: &WorkflowRecord) -> Self {
        let row = |delivery: &Delivery| {
            Some(DeliveryRow {
                to: delivery.to.name().map_or_else(|| delivery.to.to_string(), ToString::to_string),
                message: delivery.message.as_ref()?.name.to_string(),
                failures: delivery.failures,
                error: delivery.error.clone(),
            })
        };
        Self {
            reminders: ReminderRow::all(name, record).into_iter().take(LISTED_MAX).collect(),
            reminder_count: record.reminders.len(),
            deliveries: record.outbox.values().filter_map(row).take(LISTED_MAX).collect(),
            delivery_count: record.outbox.values().filter(|delivery| delivery.message.is_some()).count(),
            receipts: record.receipts.len(),
            idempotency_keys: record.replies.len(),
            expires: record.expires_at(),
            deleting: record.is_deleting,
        }
    }
}

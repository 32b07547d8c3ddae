//! The stored form of a reminder.

use super::{Entry, IndexChange, StoredMessage, UnixMillis};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The size of a stored reminder without its key, its message and its texts, roughly.
const REMINDER_BYTES: usize = 30;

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
    pub const fn next_attempt(&self) -> UnixMillis {
        // A retry is earlier than `due` if the clock was set back.
        if self.retry_at > 1 { self.retry_at } else { self.due }
    }

    /// Returns the size of a new reminder with this key and this message.
    #[must_use]
    pub fn size_of(key: &str, message: &StoredMessage) -> usize {
        REMINDER_BYTES + key.len() + message.size()
    }
}

/// The orders and totals of an actor's reminders.
#[derive(Clone, Debug, Default)]
pub struct ReminderIndex {
    /// All of them, by their next attempts.
    pub by_attempt: BTreeSet<(UnixMillis, Arc<str>)>,
    /// Those that have a `retry_at`, by that.
    pub by_retry: BTreeSet<(UnixMillis, Arc<str>)>,
    /// Those that have failed, by their due times.
    pub failing: BTreeSet<(UnixMillis, Arc<str>)>,
    /// The number of those that fire only once.
    pub single: usize,
    /// How many have each schema.
    pub fingerprints: BTreeMap<u64, usize>,
}

impl Entry for Reminder {
    type Key = Arc<str>;
    type Index = ReminderIndex;

    fn size(&self, key: &Arc<str>) -> usize {
        let cron = self.cron.as_ref().map_or(0, |cron| cron.expression.len() + cron.zone.len());
        Self::size_of(key, &self.message) + cron + self.error.as_ref().map_or(0, String::len)
    }

    fn update_index(&self, key: &Arc<str>, index: &mut ReminderIndex, change: IndexChange) {
        change.in_set(&mut index.by_attempt, (self.next_attempt(), key.clone()));
        if self.retry_at > 0 {
            change.in_set(&mut index.by_retry, (self.retry_at, key.clone()));
        }
        if self.failures > 0 {
            change.in_set(&mut index.failing, (self.due, key.clone()));
        }
        change.in_total(&mut index.single, usize::from(self.period == 0 && self.cron.is_none()));
        change.in_counts(&mut index.fingerprints, self.message.value.fingerprint);
    }
}

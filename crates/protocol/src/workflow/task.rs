//! The stored form of a durable task.

use super::{SentMessage, StoredMessage, UnixMillis};
use crate::appended::added;
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// The due time of an actor with an active task. Such an actor is not overdue, but it has to be woken whenever it is not running.
pub const MUST_RUN: UnixMillis = 1;

/// Returns the type id of a task, given that of its input. They differ, because an actor may also have a handler for that message.
#[must_use]
pub const fn task_type_id(message: u64) -> u64 {
    !message
}

/// Identifies a task in all of its attempts. It is random, so that neither a restored nor another cluster repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskId(pub u128);

/// Formats the id as a UUID of version 4, because some services accept no other idempotency keys.
impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
    }
}

/// A task whose outcome its actor has not handled yet. Fields may be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredTask {
    /// Its id.
    pub id: TaskId,
    /// Its argument, under the [`task_type_id`].
    pub input: StoredMessage,
    /// When a handler has asked for it.
    pub made_at: UnixMillis,
    /// When it continues. It is `None` while the task is *active*, which means that an attempt or the outcome's handler may have begun.
    pub retry_at: Option<UnixMillis>,
    /// The number of its latest attempt.
    pub attempts: u32,
    /// How many attempts have returned an error, panicked or timed out.
    pub failures: u32,
    /// How often it has been postponed after any error. This determines the backoff.
    pub delays: u32,
    /// How many instances in a row have crashed while it was active.
    pub crashes: u32,
    /// Whether an attempt that has not succeeded may have had an effect.
    pub may_have_run: bool,
    /// The last error.
    pub error: Option<String>,
    /// Its outcome. A result is stored only if the actor could not handle it at once.
    pub outcome: Option<TaskOutcome>,
    /// How many of its attempts in a row have ended together with their process.
    #[serde(deserialize_with = "added")]
    pub worker_crashes: u32,
    /// How many calls of `run_task` have started nothing, because this task had their key.
    #[serde(deserialize_with = "added")]
    pub skipped_runs: u64,
    /// The key that was passed to `run_task`, if the task has moved to another one to make room for a later run.
    #[serde(deserialize_with = "added")]
    pub former_key: Option<Arc<str>>,
}

/// How a task has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskOutcome {
    /// It has returned this message.
    Returned(SentMessage),
    /// It is not retried any more. This was its last error.
    Failed(String),
}

impl StoredTask {
    /// Creates a task whose first attempt begins after the commit.
    #[must_use]
    pub const fn new(id: TaskId, input: StoredMessage, made_at: UnixMillis) -> Self {
        Self {
            id,
            input,
            made_at,
            retry_at: None,
            attempts: 1,
            failures: 0,
            delays: 0,
            crashes: 0,
            may_have_run: false,
            error: None,
            outcome: None,
            worker_crashes: 0,
            skipped_runs: 0,
            former_key: None,
        }
    }

    /// Returns whether it gets no further attempt, and has no result.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        matches!(self.outcome, Some(TaskOutcome::Failed(_)))
    }

    /// Returns when its actor has to run.
    #[must_use]
    pub fn due(&self) -> UnixMillis {
        self.retry_at.unwrap_or(MUST_RUN)
    }

    /// Returns the stored result.
    #[must_use]
    pub const fn result(&self) -> Option<&SentMessage> {
        if let Some(TaskOutcome::Returned(result)) = &self.outcome { Some(result) } else { None }
    }
}

//! The tasks of durable actors, as last saved.

use crate::workflow::{TaskOutcome, UnixMillis, WorkflowRecord};
use serde::{Deserialize, Serialize};

/// A task whose outcome its actor has not handled yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TaskRow {
    /// The global name of its actor.
    pub name: String,
    /// The key that the actor has given it. A failed task gets a suffix when a later one takes that key.
    pub key: String,
    /// The id that all of its attempts have.
    pub id: String,
    /// The name of its input.
    pub message: String,
    /// How far it has come.
    pub status: TaskStatus,
    /// The time since a handler has asked for it.
    pub age_ms: u64,
    /// The number of its attempts, including an active one.
    pub attempts: u32,
    /// The last error of an attempt, or of the handler for its outcome.
    pub error: Option<String>,
    /// When it continues after that error, in milliseconds since 1970.
    pub retry_at: Option<UnixMillis>,
    /// How many calls of `run_task` have started nothing, because this task had their key.
    pub skipped_runs: u64,
}

/// How far a task has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TaskStatus {
    /// An attempt is running, or is queued behind the limit of concurrent attempts.
    #[default]
    Active,
    /// It waits for its next attempt.
    Waiting,
    /// It has a result, which the actor has not handled.
    Succeeded,
    /// It gets no further attempt, and the actor has not handled that.
    Failed,
}

impl TaskStatus {
    /// Returns the word that commands show.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Waiting => "waiting",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }
}

impl TaskRow {
    /// Lists the tasks of an actor, the oldest first.
    #[must_use]
    pub fn all(name: &str, record: &WorkflowRecord, now: UnixMillis) -> Vec<Self> {
        let mut rows = Vec::from_iter(record.tasks.iter().map(|(key, task)| Self {
            name: name.to_owned(),
            key: key.to_string(),
            id: task.id.to_string(),
            message: task.input.name.to_string(),
            status: match (&task.outcome, task.retry_at) {
                (None, None) => TaskStatus::Active,
                (None, Some(_)) if task.is_queued() => TaskStatus::Active,
                (None, Some(_)) => TaskStatus::Waiting,
                (Some(TaskOutcome::Returned(_)), _) => TaskStatus::Succeeded,
                (Some(TaskOutcome::Failed(_)), _) => TaskStatus::Failed,
            },
            age_ms: now.saturating_sub(task.made_at),
            attempts: task.attempts,
            error: task.error.clone(),
            retry_at: task.retry_at.filter(|_| !task.has_failed() && !task.is_queued()),
            skipped_runs: task.skipped_runs,
        }));
        rows.sort_by_key(|row| std::cmp::Reverse(row.age_ms));
        rows
    }
}

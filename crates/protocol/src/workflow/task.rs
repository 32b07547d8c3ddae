//! The stored form of a durable task.

use super::{Entries, Entry, IndexChange, SentMessage, StoredMessage, UnixMillis};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

/// The size of a stored task without its key, its messages and its texts, roughly.
const TASK_BYTES: usize = 70;
/// A task that has been delayed or interrupted less often is not stuck, because calls to other services fail now and then.
const STUCK_DELAYS: u32 = 3;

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

/// A task whose outcome its actor has not handled yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredTask {
    /// Its id.
    pub id: TaskId,
    /// Its argument, under the [`task_type_id`].
    pub input: StoredMessage,
    /// When a handler has asked for it.
    pub made_at: UnixMillis,
    /// Its position among the actor's tasks, in the order in which they were added.
    pub number: u64,
    /// When it continues. It is `None` while the task is *active*, which means that an attempt or the outcome's handler may have begun.
    pub retry_at: Option<UnixMillis>,
    /// The number of its latest attempt.
    pub attempts: u32,
    /// How many attempts have returned an error, panicked or timed out.
    pub failures: u32,
    /// How often it has been postponed after any error, or since it has failed. This determines the backoff.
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
    pub worker_crashes: u32,
    /// How many calls of `run_task` have started nothing, because this task had their key.
    pub skipped_runs: u64,
    /// The key that was passed to `run_task`, if the task has moved to another one to make room for a later run.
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
            number: 0,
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

    /// Ends its attempts. Its later delays and crashes are those of the handler for this failure.
    pub fn fail(&mut self, error: String) {
        self.error = Some(error.clone());
        self.outcome = Some(TaskOutcome::Failed(error));
        self.delays = 0;
        self.crashes = 0;
    }

    /// Returns whether it gets no further attempt, and has no result.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        matches!(self.outcome, Some(TaskOutcome::Failed(_)))
    }

    /// Returns whether its first attempt waits only for earlier tasks of its function.
    #[must_use]
    pub const fn is_queued(&self) -> bool {
        let is_untried = self.attempts == 0 && self.worker_crashes == 0 && self.error.is_none();
        is_untried && self.retry_at.is_some() && self.outcome.is_none()
    }

    /// Returns whether it has been delayed or interrupted so often that an operator should know.
    #[must_use]
    pub fn is_stuck(&self) -> bool {
        let before_failure = if self.has_failed() { self.failures.saturating_sub(1) } else { 0 };
        self.delays.saturating_add(before_failure).max(self.crashes) >= STUCK_DELAYS
    }

    /// Returns the size of a new task with this key and this input.
    #[must_use]
    pub fn size_of(key: &str, input: &StoredMessage) -> usize {
        TASK_BYTES + key.len() + input.size()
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

/// The orders and totals of an actor's tasks.
#[derive(Clone, Debug, Default)]
pub struct TaskIndex {
    /// The tasks of each function, by the type id of their inputs.
    pub functions: BTreeMap<u64, FunctionIndex>,
    /// The active tasks, by their numbers.
    pub active: BTreeSet<(u64, Arc<str>)>,
    /// Their size.
    pub active_bytes: usize,
    /// The stuck tasks by their age. Those with a result come last.
    pub stuck: BTreeSet<(bool, UnixMillis, Arc<str>)>,
    /// The tasks that have a stored result.
    pub with_result: BTreeSet<Arc<str>>,
    /// The size of those results.
    pub result_bytes: usize,
    /// The number of the tasks that have failed.
    pub failed: usize,
    /// How many inputs have each schema.
    pub fingerprints: BTreeMap<u64, usize>,
    /// No task has a higher number.
    pub last_number: u64,
}

/// The tasks of one function.
#[derive(Clone, Debug, Default)]
pub struct FunctionIndex {
    /// How many are active.
    pub active: usize,
    /// Those that are [queued](StoredTask::is_queued), by their numbers.
    pub queued: BTreeSet<(u64, Arc<str>)>,
    /// The others, by the times at which they continue.
    pub retries: BTreeSet<(UnixMillis, Arc<str>)>,
}

impl Entry for StoredTask {
    type Key = Arc<str>;
    type Index = TaskIndex;

    fn size(&self, key: &Arc<str>) -> usize {
        let outcome = match &self.outcome {
            None => 0,
            Some(TaskOutcome::Returned(result)) => result.size(),
            Some(TaskOutcome::Failed(error)) => error.len(),
        };
        let texts = self.error.as_ref().map_or(0, String::len) + self.former_key.as_ref().map_or(0, |key| key.len());
        Self::size_of(key, &self.input) + outcome + texts
    }

    fn update_index(&self, key: &Arc<str>, index: &mut TaskIndex, change: IndexChange) {
        let function = index.functions.entry(self.input.type_id).or_default();
        match self.retry_at {
            Some(_) if self.is_queued() => change.in_set(&mut function.queued, (self.number, key.clone())),
            Some(at) => change.in_set(&mut function.retries, (at, key.clone())),
            None => {
                change.in_total(&mut function.active, 1);
                change.in_total(&mut index.active_bytes, self.size(key));
                change.in_set(&mut index.active, (self.number, key.clone()));
            }
        }
        if self.is_stuck() {
            change.in_set(&mut index.stuck, (self.result().is_some(), self.made_at, key.clone()));
        }
        if let Some(result) = self.result() {
            change.in_set(&mut index.with_result, key.clone());
            change.in_total(&mut index.result_bytes, result.size());
        }
        change.in_total(&mut index.failed, self.has_failed().into());
        change.in_counts(&mut index.fingerprints, self.input.value.fingerprint);
        index.last_number = index.last_number.max(self.number);
    }
}

impl Entries<StoredTask> {
    /// Returns when the actor has to run for its tasks.
    #[must_use]
    pub fn due(&self) -> Option<UnixMillis> {
        let index = self.index();
        let next = index.functions.values().flat_map(|of| of.retries.first().into_iter().chain(of.queued.first()));
        index.active.first().into_iter().chain(next).map(|(_, key)| self[key].due()).min()
    }
}

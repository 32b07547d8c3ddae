//! Decides when the tasks of one actor start, are retried and end (WF-9, WF-10).
//!
//! ```text
//!              commit            result, or last failure          handler returns
//!   active ──────────▶ running ──────────────────────────▶ ready ────────────────▶ removed
//!     ▲                   │ error, timeout, stop, crash      │ handler fails, stop
//!     └──── waiting ◀─────┴──────────────────────────────────┘
//! ```
//!
//! A task that becomes active with a stored outcome is ready after the commit, without another attempt. A new task is *queued* instead of
//! active while its function has enough active ones.

mod keys;
mod queue;
pub mod suspects;
#[cfg(test)]
mod tests;

pub use keys::{Added, is_key_free};
pub use queue::{Concurrency, next_start};

use super::{SentMessage, StoredTask, TaskOutcome, UnixMillis, WorkflowRecord, after, backoff, crashes};
use odeon_protocol::limits::{TASK_RESULT_BYTES_MAX, TASKS_BYTES};
use std::{collections::VecDeque, sync::Arc, time::Duration};

const RETRY_DELAY: Duration = Duration::from_secs(1);
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// This many crashes in a row usually have another cause than the task, so they do not delay it.
const EXCUSED_CRASHES: u32 = 2;

/// The result of an attempt. A task that returns `()` has no message.
pub type AttemptResult = Result<Option<SentMessage>, AttemptError>;

/// Why an attempt has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptError {
    /// The cause, for people.
    pub text: String,
    /// What follows from it.
    pub kind: ErrorKind,
    /// Whether the attempt may have had an effect.
    pub may_have_run: bool,
}

/// What follows from an [`AttemptError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The task is retried while it has attempts left.
    Temporary,
    /// The task fails.
    Permanent,
    /// This build cannot run the task. It waits for one that can, and uses none of its attempts.
    Unsupported,
}

impl AttemptError {
    /// Creates an error. Only a temporary one counts as `may_have_run`.
    #[must_use]
    pub fn new(kind: ErrorKind, text: &str) -> Self {
        Self { text: WorkflowRecord::shorten(text), kind, may_have_run: kind == ErrorKind::Temporary }
    }

    /// Creates the error for a result that cannot be stored. Another attempt would only repeat the task's effect.
    #[must_use]
    pub fn unusable_result(why: &str) -> Self {
        Self {
            may_have_run: true,
            ..Self::new(ErrorKind::Permanent, &format!("the task has run, but its result cannot be used: {why}"))
        }
    }
}

/// Refuses a result that is too large to be stored.
///
/// # Errors
/// Returns an error with the size and the limit.
pub fn check_size(result: Option<SentMessage>) -> AttemptResult {
    match result.as_ref().map_or(0, SentMessage::size) {
        ..=TASK_RESULT_BYTES_MAX => Ok(result),
        size => Err(AttemptError::unusable_result(&format!(
            "it has {size} bytes, and the limit is {TASK_RESULT_BYTES_MAX}. Store large data elsewhere, and return its location"
        ))),
    }
}

/// A task that was removed from the record, because the handler for its outcome is about to run.
#[derive(Clone, Debug)]
pub struct EndedTask {
    /// Its key.
    pub key: Arc<str>,
    /// The task.
    pub task: StoredTask,
    /// Its outcome.
    pub outcome: TaskOutcome,
}

/// What one instance knows about its tasks in addition to the record. The caller keeps the running attempts.
#[derive(Debug, Default)]
pub struct Tasks {
    /// The active tasks that wait for the commit of a version, in the order of those versions.
    uncommitted: VecDeque<(u64, Arc<str>)>,
    /// The outcomes that wait for their handlers.
    ready: VecDeque<(Arc<str>, TaskOutcome)>,
}

impl Tasks {
    /// Removes a task with its outcome. The caller has to drop its attempt.
    pub fn remove(&mut self, record: &mut WorkflowRecord, key: &str) -> Option<StoredTask> {
        self.uncommitted.retain(|(_, other)| **other != *key);
        self.ready.retain(|(other, _)| **other != *key);
        record.tasks.remove(key)
    }

    /// Makes a task without a running attempt continue now. A failure that its handler has not taken yet is dropped.
    ///
    /// The task may be active already, because the request has woken its actor.
    pub fn retry(&mut self, record: &mut WorkflowRecord, key: &str, now: UnixMillis) {
        let is_stalled = |task: &StoredTask| task.retry_at.is_some() || task.has_failed();
        if record.tasks.get(key).is_some_and(is_stalled)
            && let Some(mut task) = self.remove(record, key)
        {
            task.outcome.take_if(|outcome| matches!(outcome, TaskOutcome::Failed(_)));
            record.tasks.insert(key.into(), StoredTask { retry_at: Some(now), ..task });
        }
    }

    /// Returns the key of the next task whose attempt has to begin.
    pub fn next_attempt(&mut self, record: &WorkflowRecord, committed: u64) -> Option<Arc<str>> {
        loop {
            let (_, key) = self.uncommitted.pop_front_if(|(version, _)| *version <= committed)?;
            match record.tasks.get(&key).and_then(|task| task.outcome.clone()) {
                Some(outcome) => self.ready.push_back((key, outcome)),
                None => return Some(key),
            }
        }
    }

    /// Takes the result of an attempt. `limit` is the number of attempts that may fail.
    pub fn attempted(
        &mut self,
        record: &mut WorkflowRecord,
        key: Arc<str>,
        result: AttemptResult,
        limit: u32,
        now: UnixMillis,
    ) {
        let outcome = match result {
            Ok(None) => return drop(record.tasks.remove(&key)),
            Ok(Some(message)) => {
                // The row of a task that has never crashed stays as it is until the handler removes it.
                if record.tasks.get(&key).is_some_and(|task| task.worker_crashes > 0) {
                    record.tasks.update(&key, |task| task.worker_crashes = 0);
                }
                record.tasks.contains_key(&key).then_some(TaskOutcome::Returned(message))
            }
            Err(error) => record.tasks.update(&key, |task| fail_attempt(task, error, limit, now)).flatten(),
        };
        self.ready.extend(outcome.map(|outcome| (key, outcome)));
    }

    /// Returns whether some task waits for a commit.
    #[must_use]
    pub fn awaits_commit(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    /// Returns whether some outcome waits for its handler.
    #[must_use]
    pub fn has_outcome(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the oldest outcome.
    #[must_use]
    pub fn next_outcome(&self) -> Option<&TaskOutcome> {
        self.ready.front().map(|(_, outcome)| outcome)
    }

    /// Removes the task with the oldest outcome, so that its removal and the changes of its handler are in one save.
    pub fn take_outcome(&mut self, record: &mut WorkflowRecord) -> Option<EndedTask> {
        let (key, outcome) = self.ready.pop_front()?;
        Some(EndedTask { task: record.tasks.remove(&key)?, key, outcome })
    }

    /// Leaves the active tasks to the next instance, which continues them at once. `has_begun` tells whose attempts are cut off.
    pub fn stop(&mut self, record: &mut WorkflowRecord, has_begun: impl Fn(&str) -> bool, now: UnixMillis) {
        self.uncommitted.clear();
        while let Some(mut ended) = self.take_outcome(record) {
            ended.task.retry_at = Some(now);
            keep(record, ended);
        }
        update_active(record, |key, task| {
            task.retry_at = Some(now);
            if has_begun(key) {
                task.may_have_run = true;
            } else if task.outcome.is_none() {
                task.attempts = task.attempts.saturating_sub(1);
            }
        });
    }
}

/// Counts an attempt without a result. Returns the outcome if the task gets no further one.
fn fail_attempt(task: &mut StoredTask, error: AttemptError, limit: u32, now: UnixMillis) -> Option<TaskOutcome> {
    let AttemptError { text, kind, may_have_run } = error;
    task.worker_crashes = 0;
    task.may_have_run |= may_have_run;
    match kind {
        ErrorKind::Unsupported => task.attempts = task.attempts.saturating_sub(1),
        ErrorKind::Temporary | ErrorKind::Permanent => task.failures = task.failures.saturating_add(1),
    }
    if kind == ErrorKind::Unsupported || kind == ErrorKind::Temporary && task.failures < limit {
        postpone(task, &text, now);
        return None;
    }
    task.fail(text);
    task.outcome.clone()
}

/// Returns a task that an operator has cancelled, unless its failure could not be handled before and is therefore dropped.
///
/// A failure that only waits for its turn stays, so that a repeated request does not take it from its handler. `is_withdrawn` tells that
/// an active attempt has not begun.
#[must_use]
pub fn cancel(mut task: StoredTask, is_withdrawn: bool, now: UnixMillis) -> Option<StoredTask> {
    if !task.has_failed() {
        task.may_have_run |= task.retry_at.is_none() && !is_withdrawn;
        task.fail("an operator has cancelled the task".to_owned());
    }
    let is_unhandled = task.delays > 0 || task.crashes > EXCUSED_CRASHES;
    (!is_unhandled).then_some(StoredTask { retry_at: Some(now), ..task })
}

/// Changes each active task.
pub fn update_active(record: &mut WorkflowRecord, mut change: impl FnMut(&str, &mut StoredTask)) {
    for (_, key) in record.tasks.index().active.clone() {
        record.tasks.update(&key, |task| change(&key, task));
    }
}

/// Prepares a loaded record. Its active tasks were interrupted by a crash, which one of them may have caused (WF-8).
pub fn load(record: &mut WorkflowRecord, now: UnixMillis) {
    update_active(record, |_, task| {
        task.may_have_run |= task.outcome.is_none();
        task.crashes = task.crashes.saturating_add(1);
        task.retry_at = Some(now);
        if task.crashes > EXCUSED_CRASHES {
            let delay = crashes::delay(task.crashes - EXCUSED_CRASHES, RETRY_DELAY_MAX, task.id.0.to_le_bytes());
            task.retry_at = Some(after(now, delay));
            task.error = Some(format!(
                "the actor has crashed {} times during this task. The cause may be the task, or other code in its worker",
                task.crashes
            ));
        }
    });
}

/// Puts back a task whose outcome could not be handled, so that its handler is retried after a delay.
pub fn put_back(record: &mut WorkflowRecord, mut ended: EndedTask, error: &str, now: UnixMillis) {
    let error = match &ended.outcome {
        TaskOutcome::Returned(result) => format!("its result {} was not handled: {error}", result.message.name),
        TaskOutcome::Failed(cause) => format!("{cause}. This failure was not handled: {error}"),
    };
    postpone(&mut ended.task, &error, now);
    // A handler that saves by itself may have given the key to another task.
    if record.tasks.get(&ended.key).is_none_or(|other| other.id == ended.task.id) {
        record.tasks.remove(&ended.key);
        keep(record, ended);
    }
}

/// Stores a task with its outcome. If there is no room for its result, the task gets another attempt instead.
fn keep(record: &mut WorkflowRecord, EndedTask { key, task, outcome }: EndedTask) {
    let mut task = StoredTask { outcome: Some(outcome), ..task };
    if let Some(size) = task.result().map(SentMessage::size) {
        let stored = record.tasks.index().result_bytes;
        if task.outcome.take_if(|_| stored + size > TASK_RESULT_BYTES_MAX).is_some() {
            let cause = task.error.map(|error| format!(": {error}")).unwrap_or_default();
            task.error = Some(WorkflowRecord::shorten(&format!(
                "it runs again, because the actor has no room to save its result{cause}"
            )));
        }
        task.may_have_run = true;
    }
    record.tasks.insert(key, task);
}

/// The delay is up to a quarter shorter, depending on the id, so that the tasks that have failed together are not retried together.
fn postpone(task: &mut StoredTask, error: &str, now: UnixMillis) {
    task.delays = task.delays.saturating_add(1);
    task.crashes = 0;
    let delay = backoff(RETRY_DELAY, task.delays, RETRY_DELAY_MAX);
    task.retry_at = Some(after(now, delay - delay * u32::from(task.id.0 as u8) / 1024));
    task.error = Some(WorkflowRecord::shorten(error));
}

/// Returns whether the actor has to keep running for some task.
#[must_use]
pub fn is_any_active(record: &WorkflowRecord) -> bool {
    !record.tasks.index().active.is_empty()
}

/// Returns whether the actor has to refuse the messages that add tasks.
#[must_use]
pub const fn is_full(record: &WorkflowRecord) -> bool {
    record.tasks.bytes() >= TASKS_BYTES
}

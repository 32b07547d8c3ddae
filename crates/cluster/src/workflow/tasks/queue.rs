//! Decides which of an actor's tasks are active.
//!
//! A stop or a crash changes every active task, and each has a future in memory. So only a little more than can run are active, and the
//! others wait without any cost. Each function has its own room, so that a slow one does not delay the others.

use super::{Tasks, suspects};
use crate::workflow::{FunctionIndex, StoredTask, UnixMillis, WorkflowRecord};
use odeon_protocol::{
    limits::{ACTIVE_TASKS_BYTES, TASKS_AHEAD},
    planted::scaled,
};
use std::sync::Arc;

/// Returns the `concurrency` of the function whose input has this type id.
pub type Concurrency<'a> = &'a dyn Fn(u64) -> usize;

/// Returns the functions that have room for another active task.
fn with_room<'a>(record: &'a WorkflowRecord, concurrency: Concurrency<'_>) -> impl Iterator<Item = &'a FunctionIndex> {
    let functions = record.tasks.index().functions.iter();
    functions.filter(move |(id, of)| has_room(record, **id, of, concurrency)).map(|(_, function)| function)
}

fn has_room(record: &WorkflowRecord, type_id: u64, function: &FunctionIndex, concurrency: Concurrency<'_>) -> bool {
    record.tasks.index().active_bytes < ACTIVE_TASKS_BYTES
        && function.active < concurrency(type_id).saturating_add(scaled(TASKS_AHEAD))
}

/// Returns whether a new task has to be queued.
pub(super) fn must_queue(record: &WorkflowRecord, type_id: u64, concurrency: Concurrency<'_>) -> bool {
    let none = FunctionIndex::default();
    let function = record.tasks.index().functions.get(&type_id).unwrap_or(&none);
    !function.queued.is_empty() || !has_room(record, type_id, function, concurrency)
}

/// Returns when [`Tasks::activate_due`] has work next, unless that depends on the end of an active task.
#[must_use]
pub fn next_start(record: &WorkflowRecord, concurrency: Concurrency<'_>) -> Option<UnixMillis> {
    let next = |of: &FunctionIndex| of.queued.first().map(|_| 0).or(of.retries.first().map(|(at, _)| *at));
    with_room(record, concurrency).filter_map(next).min()
}

/// Returns the oldest task that may become active. In each function, the retries come before the queued tasks.
fn next_due(record: &WorkflowRecord, concurrency: Concurrency<'_>, now: UnixMillis) -> Option<Arc<str>> {
    let next = with_room(record, concurrency)
        .filter_map(|of| of.retries.first().filter(|(at, _)| *at <= now).or(of.queued.first()));
    next.map(|(_, key)| key).min_by_key(|key| record.tasks[*key].number).cloned()
}

impl Tasks {
    /// Activates the waiting tasks that are due and have room. They continue once `version` is committed. Returns whether there were any.
    ///
    /// `finds_places` is called for a task that is a [suspect](suspects). That task waits a little longer if it returns `false`.
    pub fn activate_due(
        &mut self,
        record: &mut WorkflowRecord,
        concurrency: Concurrency<'_>,
        mut finds_places: impl FnMut(&Arc<str>, &StoredTask) -> bool,
        version: u64,
        now: UnixMillis,
    ) -> bool {
        let before = self.uncommitted.len();
        while let Some(key) = next_due(record, concurrency, now) {
            record.tasks.update(&key, |task| {
                if task.worker_crashes > 0 && !finds_places(&key, task) {
                    return suspects::wait(task, now);
                }
                task.retry_at = None;
                task.attempts = task.attempts.saturating_add(task.outcome.is_none().into());
                self.uncommitted.push_back((version, key.clone()));
            });
        }
        self.uncommitted.len() > before
    }
}

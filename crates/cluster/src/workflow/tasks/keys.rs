//! Decides what `run_task` does if its key is in use.
//!
//! An unfinished task keeps its key, and counts the runs that it has prevented. A failed task moves to a key of its own, where it is still
//! listed, reported, retried and handled.

use super::{Concurrency, Tasks, is_full, queue::must_queue};
use crate::workflow::{StoredTask, WorkflowRecord};
use odeon_protocol::{
    limits::FAILED_RUNS_PER_KEY,
    planted::{self, Fault},
};
use std::sync::Arc;

/// The outcome of [`Tasks::add`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// The key was not in use.
    New,
    /// A failed task has given up the key.
    AfterFailure,
    /// An unfinished task has the key, and has now prevented this many runs.
    Skipped(u64),
}

/// Returns whether [`Tasks::add`] would add a task with this key.
#[must_use]
pub fn is_key_free(record: &WorkflowRecord, key: &str) -> bool {
    record.tasks.get(key).is_none_or(StoredTask::has_failed)
}

impl Tasks {
    /// Adds a task that `version` contains, unless an unfinished one has its key.
    pub fn add(
        &mut self,
        record: &mut WorkflowRecord,
        key: Arc<str>,
        task: StoredTask,
        concurrency: Concurrency<'_>,
        version: u64,
    ) -> Added {
        let added = match record.tasks.get(&key) {
            None => Added::New,
            Some(earlier) if earlier.has_failed() => Added::AfterFailure,
            Some(earlier) => {
                let skipped = earlier.skipped_runs.saturating_add(1);
                record.tasks.update(&key, |earlier| earlier.skipped_runs = skipped);
                return Added::Skipped(skipped);
            }
        };
        self.set_aside(record, &key);
        let task = StoredTask { number: record.tasks.index().last_number + 1, ..task };
        if must_queue(record, task.input.type_id, concurrency) {
            record.tasks.insert(key, StoredTask { retry_at: Some(task.made_at), attempts: 0, ..task });
        } else {
            record.tasks.insert(key.clone(), task);
            self.uncommitted.push_back((if planted::is(Fault::TaskBeforeSave) { 0 } else { version }, key));
        }
        added
    }

    /// Frees a key by moving its task, which must have no running attempt.
    pub fn set_aside(&mut self, record: &mut WorkflowRecord, key: &Arc<str>) {
        let Some(mut task) = record.tasks.remove(key) else { return };
        let mut new_key = format!("{key}#{:08x}", task.id.0 >> 96);
        while record.tasks.contains_key(&*new_key) {
            new_key.push('#');
        }
        let new_key = Arc::<str>::from(new_key);
        let queued = self.uncommitted.iter_mut().map(|(_, key)| key).chain(self.ready.iter_mut().map(|(key, _)| key));
        queued.filter(|other| *other == key).for_each(|other| *other = new_key.clone());
        task.former_key.get_or_insert_with(|| key.clone());
        record.tasks.insert(new_key, task);
    }

    /// Returns the keys of the failed tasks that once had this key, the oldest first.
    #[must_use]
    pub fn earlier_failures(record: &WorkflowRecord, key: &str) -> Vec<Arc<str>> {
        let prefix = Arc::<str>::from(format!("{key}#"));
        let moved = record.tasks.range(prefix.clone()..).take_while(|(other, _)| other.starts_with(&*prefix));
        let mut failed =
            Vec::from_iter(moved.filter(|(_, task)| task.has_failed() && task.former_key.as_deref() == Some(key)));
        failed.sort_by_key(|(_, task)| task.made_at);
        failed.into_iter().map(|(key, _)| key.clone()).collect()
    }

    /// Removes the failures of a key that would eventually leave no room for its runs, and returns them. The first failure stays, because
    /// it shows since when the runs have been failing.
    pub fn remove_excess_failures(&mut self, record: &mut WorkflowRecord, key: &str) -> Vec<StoredTask> {
        let failed = Self::earlier_failures(record, key);
        let mut removed = Vec::new();
        for key in failed.iter().skip(1) {
            if failed.len() - removed.len() > FAILED_RUNS_PER_KEY || is_full(record) {
                removed.extend(self.remove(record, key));
            }
        }
        removed
    }
}

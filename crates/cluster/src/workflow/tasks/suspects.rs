//! Finds the task that crashes its worker, and counts those crashes as its attempts (WF-13).
//!
//! A crash interrupts all tasks of a process, including those that are only queued, and does not show which one was the cause. So each
//! process has [`PLACES`] for the tasks that were interrupted repeatedly, and a task needs more of them after each crash:
//!
//! | crashes in a row | a task with `attempts` needs | any other task needs |
//! |---|---|---|
//! | 0 or 1 | no place | no place |
//! | 2 | one place | no place |
//! | 3 or more | all places | one place |
//!
//! A task that waits for its places is not active, so further crashes do not concern it.

use super::EXCUSED_CRASHES;
use crate::workflow::{StoredTask, UnixMillis, after};
use std::time::Duration;

/// The number of places in a process.
pub const PLACES: u32 = 256;
/// A task that finds too few places tries again after about this long.
const WAIT: Duration = Duration::from_secs(1);
/// After this many crashes in a row, a task with `attempts` runs alone.
const ALONE_AFTER: u32 = EXCUSED_CRASHES + 1;

/// Returns the number of places that a task's next attempt needs. `limit` is the number of attempts that may fail.
#[must_use]
pub const fn places(task: &StoredTask, limit: u32) -> u32 {
    match task.worker_crashes {
        _ if task.outcome.is_some() => 0,
        ALONE_AFTER.. if limit < u32::MAX => PLACES,
        ALONE_AFTER.. => 1,
        EXCUSED_CRASHES if limit < u32::MAX => 1,
        _ => 0,
    }
}

/// Delays a task that has found too few places. The delay depends on the id, so that free places are noticed soon.
pub fn wait(task: &mut StoredTask, now: UnixMillis) {
    task.retry_at = Some(after(now, WAIT - WAIT * u32::from(task.id.0 as u8) / 512));
}

/// Records that the process has ended while a task was active. Call it before [`load`](super::load).
pub fn note_crash(task: &mut StoredTask, limit: u32, now: UnixMillis) {
    if task.outcome.is_some() {
        return;
    }
    let was_alone = places(task, limit) == PLACES;
    // The first crash of a task that runs alone shows that it has caused the earlier ones too.
    let caused = if task.worker_crashes == ALONE_AFTER { ALONE_AFTER + 1 } else { 1 };
    task.worker_crashes = task.worker_crashes.saturating_add(1);
    if !was_alone {
        return;
    }
    task.failures = task.failures.saturating_add(caused);
    if task.failures >= limit {
        task.fail(format!("the worker has crashed during {} attempts in a row", task.worker_crashes));
        task.may_have_run = true;
        task.retry_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::{TaskId, tests::message};

    /// Returns the places of each attempt of a task that always crashes, for at most 8 attempts.
    fn attempts(limit: u32) -> Vec<u32> {
        let mut task = StoredTask::new(TaskId(0), message(1), 0);
        let attempt = || {
            let places = (!task.has_failed()).then(|| places(&task, limit));
            note_crash(&mut task, limit, 0);
            places
        };
        std::iter::from_fn(attempt).take(8).collect()
    }

    #[test]
    fn a_task_fails_only_after_a_crash_while_it_ran_alone_and_then_all_its_crashes_count() {
        assert_eq!(attempts(1), [0, 0, 1, PLACES]);
        assert_eq!(attempts(4), [0, 0, 1, PLACES]);
        assert_eq!(attempts(6), [0, 0, 1, PLACES, PLACES, PLACES]);
    }

    #[test]
    fn a_task_without_a_limit_never_fails_but_stays_away_from_one_that_runs_alone() {
        assert_eq!(attempts(u32::MAX), [0, 0, 0, 1, 1, 1, 1, 1]);
    }
}

//! Keeps retries going after the clock was set back.
//!
//! A retry is stored as a time of day, and has a longest delay. One that is further ahead was therefore set by a later clock. Reminders
//! that have not fired keep their times, because users have chosen those.

use super::{UnixMillis, WorkflowRecord, after, due_of, reminders, take_for_one_save, tasks};
use odeon_protocol::limits::CLOCK_SKEW_MAX;
use std::{sync::Arc, time::Duration};

/// No retry is stored further ahead than this.
pub const RETRY_AHEAD_MAX: Duration = reminders::RETRY_DELAY_MAX;
/// An actor with unfinished deliveries is due within this time.
const RESUME_AHEAD_MAX: Duration = Duration::from_secs(30);

/// Makes some of the retries due that a later clock has set. Returns whether there were any.
pub fn advance_retries(record: &mut WorkflowRecord, now: UnixMillis) -> bool {
    let is_ahead = |time: UnixMillis, longest: Duration| time > after(now, longest + CLOCK_SKEW_MAX);
    let all = &record.tasks;
    let is_task_ahead = |key: &&Arc<str>| is_ahead(all[*key].due(), tasks::RETRY_DELAY_MAX);
    let task_keys = all.index().functions.values().flat_map(|function| {
        let retries = function.retries.iter().rev().map(|(_, key)| key).take_while(is_task_ahead);
        retries.chain(function.queued.first().map(|(_, key)| key).filter(is_task_ahead))
    });
    let task_keys = take_for_one_save(all, task_keys);
    task_keys.iter().for_each(|key| _ = record.tasks.update(key, |task| task.retry_at = Some(now)));
    let retries = record.reminders.index().by_retry.iter().rev();
    let reminder_keys = retries.take_while(|(at, _)| is_ahead(*at, reminders::RETRY_DELAY_MAX)).map(|(_, key)| key);
    let reminder_keys = take_for_one_save(&record.reminders, reminder_keys);
    reminder_keys.iter().for_each(|key| _ = record.reminders.update(key, |reminder| reminder.retry_at = now));
    let resumes = (record.is_delivering() || record.is_deleting) && is_ahead(record.resume_at, RESUME_AHEAD_MAX);
    if resumes {
        record.resume_at = now;
    }
    resumes || !task_keys.is_empty() || !reminder_keys.is_empty()
}

/// Returns when the actor of a stored state has to run, with its retries advanced.
#[must_use]
pub fn due_at(state: &[u8], now: UnixMillis) -> Option<UnixMillis> {
    let due = due_of(state)?;
    let has_advanced =
        || WorkflowRecord::of_state(state).ok().flatten().is_some_and(|mut record| advance_retries(&mut record, now));
    Some(if due > after(now, CLOCK_SKEW_MAX) && has_advanced() { now } else { due })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::tests::message;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn a_failed_reminder_is_retried_after_a_setback_and_the_others_keep_their_times() {
        let mut record = WorkflowRecord::default();
        reminders::set(&mut record, "later".into(), message(1), 11 * HOUR, 0, false);
        reminders::set(&mut record, "failing".into(), message(1), 10 * HOUR, 24 * HOUR, false);
        let (key, reminder) = reminders::take_due(&mut record, 10 * HOUR).unwrap();
        reminders::fail(&mut record, key, reminder, "no", 10 * HOUR);
        assert!(!advance_retries(&mut record, 10 * HOUR - 60_000), "the clocks of hosts may differ by this much");

        assert!(advance_retries(&mut record, 8 * HOUR));
        assert_eq!(&*reminders::take_due(&mut record, 8 * HOUR).unwrap().0, "failing");
        assert_eq!(["failing", "later"].map(|key| record.reminders[key].next_attempt()), [34 * HOUR, 11 * HOUR]);
        assert!(!advance_retries(&mut record, 8 * HOUR));
    }
}

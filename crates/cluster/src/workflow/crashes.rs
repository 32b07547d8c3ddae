//! Keeps work that crashes its process from doing so in a tight loop (WF-8).
//!
//! A handler that aborts or runs out of memory leaves no error, so the next instance would run it again at once. Late work therefore
//! commits a note before each attempt, and the outcome removes it. An instance that loads such a note backs off and reports the work.
//! Work that is on time costs no additional save.
//!
//! This module has the rules for reminders. Those for deliveries are in `outbox::suspects`.

use super::{Reminder, UnixMillis, WorkflowRecord, after, backoff, millis, reminders};
use odeon_protocol::hash::fnv1a_from;
use std::{sync::Arc, time::Duration};

/// Work is late after this long. It is more than a failover takes.
const LATE_AFTER: Duration = Duration::from_secs(6);
/// Even half of it lets a worker run for long enough that its agent resets the backoff of its restarts.
const DELAY: Duration = Duration::from_secs(5);
/// The `retry_at` of a reminder whose attempt has begun. As a time it is in the past, so the reminder stays due.
const ATTEMPT_BEGUN: UnixMillis = 1;

pub(super) fn is_late(since: UnixMillis, now: UnixMillis) -> bool {
    after(since, LATE_AFTER) <= now
}

/// Returns the delay after some attempts without an outcome. It varies with `seed` by up to a half, because other work that has ended in
/// the same crash would otherwise always be retried together with the cause.
pub(super) fn delay(attempts: u32, longest: Duration, seed: impl IntoIterator<Item = u8>) -> Duration {
    let hash = fnv1a_from(attempts.into(), &Vec::from_iter(seed.into_iter().chain(attempts.to_le_bytes())));
    let delay = millis(backoff(DELAY, attempts, longest));
    Duration::from_millis(delay - hash % (delay / 2 + 1))
}

/// Notes the attempt of the next reminder if it is late, and returns its key. The attempt has to wait for the commit of that note.
pub fn announce_reminder(record: &mut WorkflowRecord, now: UnixMillis) -> Option<Arc<str>> {
    let (key, reminder) = record.reminders.iter_mut().min_by_key(|(_, reminder)| reminder.next_attempt())?;
    (reminder.next_attempt() <= now && is_late(reminder.due, now) && reminder.retry_at != ATTEMPT_BEGUN).then(|| {
        reminder.retry_at = ATTEMPT_BEGUN;
        key.clone()
    })
}

/// Removes the notes when the actor stops between two messages, because their attempts have not begun.
pub fn withdraw_reminders(record: &mut WorkflowRecord) {
    let announced = record.reminders.values_mut().filter(|reminder| reminder.retry_at == ATTEMPT_BEGUN);
    announced.for_each(|reminder| reminder.retry_at = 0);
}

/// Counts a failure for each reminder whose attempt an earlier instance has not finished. Returns whether there was any.
pub fn fail_unfinished_reminders(record: &mut WorkflowRecord, actor: &str, now: UnixMillis) -> bool {
    let mut has_any = false;
    for (key, reminder) in record.reminders.iter_mut().filter(|(_, reminder)| reminder.retry_at == ATTEMPT_BEGUN) {
        let Reminder { failures, retry_at, error, .. } = reminder;
        *failures = failures.saturating_add(1);
        let seed = actor.bytes().chain(key.bytes());
        // One interruption is usually an unrelated crash, and a delay would let later reminders overtake this one.
        *retry_at = if *failures == 1 { 0 } else { after(now, delay(*failures - 1, reminders::RETRY_DELAY_MAX, seed)) };
        *error = Some(
            "the actor has ended during the attempt. If that recurs, the handler may be crashing its worker".to_owned(),
        );
        has_any = true;
    }
    has_any
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::tests::message;
    use std::collections::BTreeSet;

    fn due_at(due: UnixMillis) -> WorkflowRecord {
        let mut record = WorkflowRecord::default();
        reminders::set(&mut record, "r".into(), message(1), due, 3_600_000, false);
        record
    }

    #[test]
    fn only_a_late_reminder_is_announced_and_its_outcome_removes_the_note() {
        let mut record = due_at(100);
        let late = after(100, LATE_AFTER);
        assert_eq!(
            [late - 1, late, late].map(|now| announce_reminder(&mut record, now)),
            [None, Some("r".into()), None]
        );
        assert!(reminders::take_due(&mut record, late).is_some());
        assert!(!fail_unfinished_reminders(&mut record, "t/a", late));
        assert_eq!(record, due_at(3_600_100));
    }

    #[test]
    fn a_stop_before_the_attempt_is_not_a_failure() {
        let mut record = due_at(0);
        let now = after(0, LATE_AFTER);
        assert!(announce_reminder(&mut record, now).is_some());
        withdraw_reminders(&mut record);
        assert!(!fail_unfinished_reminders(&mut record, "t/a", now));
        assert_eq!(record, due_at(0));
    }

    #[test]
    fn a_reminder_that_always_crashes_backs_off() {
        let mut record = due_at(0);
        let mut now = after(0, LATE_AFTER);
        assert!(announce_reminder(&mut record, now).is_some() && fail_unfinished_reminders(&mut record, "t/a", now));
        assert_eq!(reminders::next(&record), Some(0), "it keeps its place after one interruption");
        for longest in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
            assert!(
                announce_reminder(&mut record, now).is_some() && fail_unfinished_reminders(&mut record, "t/a", now)
            );
            assert_eq!(announce_reminder(&mut record, now), None);
            let retry = reminders::next(&record).unwrap();
            assert!((longest * 500..=longest * 1000).contains(&(retry - now)), "{longest} s: {}", retry - now);
            now = retry;
        }
    }

    #[test]
    fn the_victims_of_one_crash_are_retried_at_different_times() {
        let retry = |actor| delay(4, Duration::MAX, format!("t/{actor}").bytes()).as_millis() / 100;
        assert!(BTreeSet::from_iter((0..20).map(retry)).len() >= 10);
    }
}

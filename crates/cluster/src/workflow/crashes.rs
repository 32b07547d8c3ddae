//! Keeps work that crashes its process from doing so in a tight loop (WF-8).
//!
//! A handler that aborts or runs out of memory leaves no error, so the next instance would run it again at once. Late work therefore
//! commits a note before each attempt, and the outcome removes it. An instance that loads such a note backs off and reports the work.
//! Work that is on time costs no additional save, and a backlog shares one save among many notes.
//!
//! This module has the rules for reminders. Those for deliveries are in `outbox::suspects`.

use super::{Reminder, UnixMillis, WorkflowRecord, after, backoff, millis, reminders, take_for_one_save};
use odeon_protocol::hash::fnv1a_from;
use std::{sync::Arc, time::Duration};

/// Work is late after this long. It is more than a failover takes.
const LATE_AFTER: Duration = Duration::from_secs(6);
/// Even half of it lets a worker run for long enough that its agent resets the backoff of its restarts.
const DELAY: Duration = Duration::from_secs(5);
/// This many late reminders share one note. After a crash, each of them needs a save of its own.
const ANNOUNCED_MAX: usize = 512;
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

/// Notes the attempts of the next reminders if they are late, and returns their keys. The attempts have to wait for the commit of that.
///
/// A reminder that has failed is announced alone, so that a further crash counts only against its cause.
pub fn announce_reminders(record: &mut WorkflowRecord, now: UnixMillis) -> Vec<Arc<str>> {
    let all = &record.reminders;
    let due = all.index().by_attempt.iter().take_while(|(at, _)| *at <= now).map(|(_, key)| key);
    let mut late = due.take_while(|key| is_late(all[*key].due, now) && all[*key].retry_at != ATTEMPT_BEGUN).peekable();
    let keys = match late.next_if(|key| all[*key].failures > 0) {
        Some(key) => vec![key.clone()],
        None => take_for_one_save(all, late.take_while(|key| all[*key].failures == 0).take(ANNOUNCED_MAX)),
    };
    keys.iter().for_each(|key| _ = record.reminders.update(key, |reminder| reminder.retry_at = ATTEMPT_BEGUN));
    keys
}

fn announced(record: &WorkflowRecord) -> Vec<Arc<str>> {
    let retries = record.reminders.index().by_retry.iter();
    retries.take_while(|(at, _)| *at == ATTEMPT_BEGUN).map(|(_, key)| key.clone()).collect()
}

/// Removes the notes when the actor stops between two messages, because their attempts have not begun.
pub fn withdraw_reminders(record: &mut WorkflowRecord) {
    announced(record).iter().for_each(|key| _ = record.reminders.update(key, |reminder| reminder.retry_at = 0));
}

/// Counts a failure for each reminder whose attempt an earlier instance has not finished. Returns whether there was any.
pub fn fail_unfinished_reminders(record: &mut WorkflowRecord, actor: &str, now: UnixMillis) -> bool {
    let keys = announced(record);
    for key in &keys {
        record.reminders.update(key, |reminder| fail_unfinished(reminder, actor.bytes().chain(key.bytes()), now));
    }
    !keys.is_empty()
}

fn fail_unfinished(
    Reminder { failures, retry_at, error, .. }: &mut Reminder,
    seed: impl Iterator<Item = u8>,
    now: UnixMillis,
) {
    *failures = failures.saturating_add(1);
    // One interruption is usually an unrelated crash, and a delay would let later reminders overtake this one.
    *retry_at = if *failures == 1 { 0 } else { after(now, delay(*failures - 1, reminders::RETRY_DELAY_MAX, seed)) };
    *error = Some(
        "the actor has ended during the attempt. If that recurs, the handler may be crashing its worker".to_owned(),
    );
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

    fn announce_reminder(record: &mut WorkflowRecord, now: UnixMillis) -> Option<Arc<str>> {
        announce_reminders(record, now).pop()
    }

    #[test]
    fn a_backlog_shares_its_notes_until_a_crash_and_then_only_the_cause_backs_off() {
        let mut record = WorkflowRecord::default();
        (0..1100).for_each(|due| reminders::set(&mut record, due.to_string().into(), message(1), due, 0, false));
        let now = after(1100, LATE_AFTER);
        let mut notes = Vec::new();
        while reminders::first_due(&record, now).is_some() {
            notes.extend(Some(announce_reminders(&mut record, now).len()).filter(|count| *count > 0));
            if reminders::first_due(&record, now).is_some_and(|key| &**key == "1021") {
                fail_unfinished_reminders(&mut record, "t/a", now);
            } else {
                reminders::take_due(&mut record, now);
            }
        }
        assert_eq!(notes, [512, 512, 1, 1, 1, 76]);
        assert_eq!((record.reminders.len(), record.reminders["1021"].failures), (1, 2));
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

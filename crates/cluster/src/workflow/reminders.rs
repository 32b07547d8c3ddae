//! Decides when reminders fire and are retried (WF-5), and when an unused actor expires.

use super::{CronSchedule, Expiry, LATEST, Reminder, StoredMessage, UnixMillis, WorkflowRecord, after, backoff};
use std::{sync::Arc, time::Duration};

const RETRY_DELAY: Duration = Duration::from_secs(1);
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
/// An actor expires up to this fraction of its `expire` late. In return, only one message in that time causes a save.
const EXPIRY_SLACK_SHARE: u32 = 100;

/// Sets a reminder, or replaces the one with that key. `period` is 0 for one that fires once.
///
/// An existing reminder keeps its due time if the period is the same and either `is_starting` is set or the reminder repeats. Otherwise a
/// `started` hook that sets a reminder would postpone it whenever the actor is woken, so it would never fire.
pub fn set(
    record: &mut WorkflowRecord,
    key: Arc<str>,
    message: StoredMessage,
    due: UnixMillis,
    period: u64,
    is_starting: bool,
) {
    let keeps_its_time = |old: &Reminder| old.period == period && old.cron.is_none() && (is_starting || period > 0);
    put(record, key, Reminder::new(message, due.min(LATEST), period), keeps_its_time);
}

fn put(record: &mut WorkflowRecord, key: Arc<str>, new: Reminder, keeps_its_time: impl FnOnce(&Reminder) -> bool) {
    let reminder = match record.reminders.get(&key).filter(|old| keeps_its_time(old)) {
        Some(old) if old.message == new.message => return,
        Some(old) => Reminder { message: new.message, ..old.clone() },
        None => new,
    };
    record.reminders.insert(key, reminder);
}

/// Sets a cron reminder. An existing one keeps its due time if it has the same schedule, so that an overdue one still fires.
pub fn set_cron(
    record: &mut WorkflowRecord,
    key: Arc<str>,
    message: StoredMessage,
    due: UnixMillis,
    cron: Arc<CronSchedule>,
) {
    let new = Reminder { cron: Some(cron.clone()), ..Reminder::new(message, due, 0) };
    put(record, key, new, |old| old.cron.as_ref() == Some(&cron));
}

/// Returns when the next reminder fires.
#[must_use]
pub fn next(record: &WorkflowRecord) -> Option<UnixMillis> {
    record.reminders.index().by_attempt.first().map(|(at, _)| *at)
}

/// Returns the key of the earliest reminder that is due.
#[must_use]
pub fn first_due(record: &WorkflowRecord, now: UnixMillis) -> Option<&Arc<str>> {
    record.reminders.index().by_attempt.first().filter(|(at, _)| *at <= now).map(|(_, key)| key)
}

/// Takes the earliest reminder that is due. One with a period stays, with the first due time of its schedule that is in the future.
/// The caller sets a cron reminder again, because that needs the time zone database.
pub fn take_due(record: &mut WorkflowRecord, now: UnixMillis) -> Option<(Arc<str>, Reminder)> {
    let key = first_due(record, now)?.clone();
    let reminder = record.reminders.remove(&key)?;
    if let Some(missed) = now.saturating_sub(reminder.due).checked_div(reminder.period) {
        let due = reminder.due.saturating_add((missed + 1).saturating_mul(reminder.period));
        set(record, key.clone(), reminder.message.clone(), due, reminder.period, false);
    }
    Some((key, reminder))
}

/// Puts back a reminder whose handler has failed, so that it is retried after a delay.
pub fn fail(record: &mut WorkflowRecord, key: Arc<str>, reminder: Reminder, error: &str, now: UnixMillis) {
    let failures = reminder.failures.saturating_add(1);
    let retry_at = after(now, backoff(RETRY_DELAY, failures, RETRY_DELAY_MAX));
    record
        .reminders
        .insert(key, Reminder { failures, retry_at, error: Some(WorkflowRecord::shorten(error)), ..reminder });
}

/// Records that the actor is in use. Returns whether the record has changed.
pub fn note_use(record: &mut WorkflowRecord, expire: Duration, now: UnixMillis) -> bool {
    if record.expiry.is_some_and(|expiry| now <= expiry.used_until) {
        return false;
    }
    let used_until = after(now, expire / EXPIRY_SLACK_SHARE);
    record.expiry = Some(Expiry { used_until, at: after(used_until, expire) });
    true
}

/// Applies the `expire` of the running build to a record that another build may have saved.
pub fn apply_expiry(record: &mut WorkflowRecord, expire: Option<Duration>, now: UnixMillis) {
    match (expire, &mut record.expiry) {
        (None, expiry) => *expiry = None,
        (Some(expire), Some(expiry)) => expiry.at = after(expiry.used_until, expire),
        (Some(expire), None) => _ = note_use(record, expire, now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::tests::message;

    fn with(due: UnixMillis, period: u64) -> WorkflowRecord {
        let mut record = WorkflowRecord::default();
        set(&mut record, "r".into(), message(1), due, period, false);
        record
    }

    #[test]
    fn a_reminder_fires_once_and_never_early() {
        let mut record = with(100, 0);
        assert_eq!(take_due(&mut record, 99), None);
        assert!(take_due(&mut record, 100).is_some());
        assert!(record.is_empty());
    }

    #[test]
    fn missed_periods_fire_once_and_the_schedule_does_not_drift() {
        let mut record = with(100, 10);
        assert!(take_due(&mut record, 157).is_some());
        assert_eq!((take_due(&mut record, 157), next(&record)), (None, Some(160)));
    }

    #[test]
    fn setting_a_reminder_again_postpones_it_only_if_that_is_meant() {
        for (period, again, is_starting, expected) in
            [(0, 0, false, 500), (0, 0, true, 100), (10, 10, false, 100), (10, 10, true, 100), (10, 20, true, 500)]
        {
            let mut record = with(100, period);
            set(&mut record, "r".into(), message(2), 500, again, is_starting);
            assert_eq!((next(&record), &record.reminders["r"].message), (Some(expected), &message(2)));
        }
    }

    #[test]
    fn a_failing_reminder_is_retried_with_backoff_and_then_returns_to_its_schedule() {
        let mut record = with(0, 3_600_000);
        let mut now = 0;
        let mut delays = Vec::new();
        for _ in 0..12 {
            let (key, reminder) = take_due(&mut record, now).unwrap();
            fail(&mut record, key, reminder, "no", now);
            let retry = next(&record).unwrap();
            delays.push((retry - std::mem::replace(&mut now, retry)) / 1000);
        }
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
        assert_eq!(take_due(&mut record, now).unwrap().1.failures, 12);
        assert_eq!((next(&record), record.reminders["r"].failures), (Some(3_600_000), 0));
    }

    #[test]
    fn an_actor_never_expires_early_and_few_messages_change_its_record() {
        let mut record = WorkflowRecord::default();
        let expire = Duration::from_secs(100);
        let mut changes = 0;
        for now in (0..10_000).step_by(10) {
            changes += u32::from(note_use(&mut record, expire, now));
            assert!((now + 100_000..=now + 101_000).contains(&record.due().unwrap()));
        }
        assert_eq!(changes, 10);
        let used_until = record.expiry.unwrap().used_until;
        apply_expiry(&mut record, Some(2 * expire), 50_000);
        assert_eq!(record.due(), Some(used_until + 200_000));
        apply_expiry(&mut record, None, 50_000);
        assert!(record.is_empty());
    }
}

//! Finds the accepted work in a saved state that does not finish.

use super::{many, quoted};
use crate::workflow::{
    CancellationCause, Delivery, StoredTask, UnixMillis, WorkflowRecord, after, outbox, size_of_fields,
};
use odeon_protocol::{
    api::{Problem, ProblemKind},
    limits::{STATE_BYTES_LARGE, STATE_BYTES_MAX, WORK_STUCK},
};

/// Returns the problems of an actor, at most one of each kind. `wake_error` tells why the actor does not run, if it does not.
#[must_use]
pub fn of_state(name: &str, state: &[u8], wake_error: Option<&str>, now: UnixMillis) -> Vec<Problem> {
    let record = WorkflowRecord::of_state(state).ok().flatten().unwrap_or_default();
    let wake_error = wake_error.map(|error| format!("the actor cannot run: {error}"));
    let work = [delivery, reminder, task, deletion].map(|find| find(name, &record, wake_error.as_deref()));
    let stuck = work.into_iter().flatten().filter(|problem| after(problem.since, WORK_STUCK) <= now);
    let unresolved = [rejected(name, &record), cancelled_deletion(name, &record)];
    stuck.chain(unresolved.into_iter().flatten()).chain(large(name, size_of_fields(state))).collect()
}

fn delivery(name: &str, record: &WorkflowRecord, wake_error: Option<&str>) -> Option<Problem> {
    let mut open = record.outbox.iter().filter_map(|(id, delivery)| Some((id, delivery, delivery.message.as_ref()?)));
    let Some((id, delivery @ Delivery { error, .. }, message)) = open.next() else {
        return backlog(name, record, wake_error);
    };
    let (status, why) = match wake_error.or(error.as_deref()) {
        Some(error) => ("stuck", error),
        None => ("late", "no outcome is saved yet. One of the two is slow, is busy or restarts"),
    };
    let message = &message.name;
    let to = delivery.receiver();
    let others = and_more(record.open_deliveries() - 1);
    let cause = format!("the delivery of {message} from {name} to {to} is {status}{others}: {why}");
    let remedy = if delivery.has_hook_failed && wake_error.is_none() {
        let actor = quoted(name);
        format!("It is retried without a time limit. Read `odeon logs --actor {actor}`, and deploy a fix for the hook")
    } else {
        remedy(name, "deliveries return", &id.to_string(), wake_error.is_none())
    };
    Some(Problem::new(ProblemKind::StuckDelivery, name, cause, remedy).since(record.since(delivery.made_at)))
}

fn rejected(name: &str, record: &WorkflowRecord) -> Option<Problem> {
    let (id, rejected) = record.rejected.first_key_value()?;
    let cause = format!(
        "the delivery of {} from {name} to {} was rejected{}, and no `returned` hook has taken it: {}",
        rejected.message.name,
        rejected.receiver(),
        and_more(record.rejected.len() - 1),
        rejected.rejection.text
    );
    let effect = if rejected.rejection.may_have_run { "It may have changed the receiver. " } else { "" };
    let remedy = format!(
        "{effect}Send it again with `odeon deliveries retry {0} {id}`, drop it with `odeon deliveries discard {0} {id}`, or deploy a \
         `returned` hook that takes it",
        quoted(name)
    );
    Some(Problem::new(ProblemKind::RejectedDelivery, name, cause, remedy).since(rejected.at))
}

fn cancelled_deletion(name: &str, record: &WorkflowRecord) -> Option<Problem> {
    let cancelled = record.cancelled_deletion.as_ref()?;
    let cause = format!("the deletion of {name} was cancelled, because {}", cancelled.cause);
    let first = match cancelled.cause {
        CancellationCause::Rejected if !record.rejected.is_empty() => ", and retry or discard its rejected deliveries",
        CancellationCause::FailedTask if record.task_count() > 0 => ", and retry or cancel its failed tasks",
        _ => "",
    };
    let remedy = format!(
        "It may hold something of value, so see `odeon inspect {0}`{first}. Then run `odeon delete {0}`, or keep it with \
         `odeon delete --dismiss {0}`",
        quoted(name)
    );
    Some(Problem::new(ProblemKind::CancelledDeletion, name, cause, remedy).since(cancelled.at))
}

/// Returns the problem of deliveries that are all still in the backlog.
fn backlog(name: &str, record: &WorkflowRecord, wake_error: Option<&str>) -> Option<Problem> {
    let count @ 1.. = record.overflow.deliveries else { return None };
    let why = wake_error.unwrap_or("the actor is busy, or its pages cannot be written");
    let cause = format!("the deliveries of {name} are stuck ({count} in total): {why}");
    let remedy = format!("They are retried without a time limit. Read `odeon logs --actor {}`", quoted(name));
    Some(Problem::new(ProblemKind::StuckDelivery, name, cause, remedy).since(record.resume_at))
}

fn reminder(name: &str, record: &WorkflowRecord, wake_error: Option<&str>) -> Option<Problem> {
    let (key, reminder) = record.reminders.iter().min_by_key(|(_, of)| of.due).filter(|_| !record.is_deleting)?;
    let failed = reminder
        .error
        .as_ref()
        .map(|error| format!("it has failed {}: {error}", many(reminder.failures as usize, "time")));
    let (why, remedy) = match wake_error.or(failed.as_deref()) {
        None if outbox::is_overfull(record) => (
            "it waits for room in the actor's outbox",
            "It fires once the actor's deliveries have drained. See `odeon deliveries --stuck`".to_owned(),
        ),
        why => (
            why.unwrap_or("its handler has not finished, or the actor is busy"),
            remedy(name, "reminders cancel", key, wake_error.is_none()),
        ),
    };
    let failing = record.reminders.iter().filter(|(other, of)| *other != key && of.failures > 0);
    let others = and_more(failing.count().saturating_add(record.overflow.failing_reminders));
    let cause = format!("the reminder {key:?} of {name} is overdue{others}: {why}");
    Some(Problem::new(ProblemKind::StuckReminder, name, cause, remedy).since(reminder.due))
}

fn task(name: &str, record: &WorkflowRecord, wake_error: Option<&str>) -> Option<Problem> {
    let is_stuck = |task: &StoredTask| wake_error.is_some() || task.is_stuck();
    let stuck = record.tasks.iter().filter(|(_, task)| is_stuck(task));
    let (key, task) = stuck.clone().min_by_key(|(_, task)| (task.result().is_some(), task.made_at))?;
    let attempts = many(task.attempts as usize, "attempt");
    let in_table = if wake_error.is_some() { record.overflow.tasks } else { record.overflow.stuck_tasks };
    let others = and_more(in_table.saturating_add(stuck.count() - 1));
    let why = wake_error.or(task.error.as_deref())?;
    let status = if task.has_failed() { "has failed" } else { "is stuck" };
    let skipped = match task.skipped_runs {
        0 => String::new(),
        count => format!(", and has prevented {}", many(count as usize, "later run")),
    };
    let cause = format!("the task {key:?} of {name}{others} {status} after {attempts}{skipped}: {why}");
    // Cancelling a task that has succeeded would discard its result.
    let remedy = if task.result().is_some() && wake_error.is_none() {
        format!(
            "Its result is saved. Read `odeon logs --actor {}`, and deploy a fix. The handler is retried every minute",
            quoted(name)
        )
    } else {
        next_step(name, "tasks cancel", key, wake_error.is_none())
    };
    Some(Problem::new(ProblemKind::StuckTask, name, cause, remedy).since(task.made_at))
}

fn deletion(name: &str, record: &WorkflowRecord, wake_error: Option<&str>) -> Option<Problem> {
    let since = if record.is_deleting { record.since(record.deleting_since) } else { record.expires_at()? };
    let unreleased = record.receipts.iter().find(|(_, receipt)| receipt.expires_at.is_none());
    let why = match (wake_error, record.outbox.values().next(), unreleased) {
        (Some(error), ..) => error.to_owned(),
        (_, Some(delivery), _) => format!("it waits for its delivery to {}", delivery.receiver()),
        _ if !record.is_deleting => "it has expired, but has not run since".to_owned(),
        _ if record.task_count() > 0 => format!("it waits for {}", many(record.task_count(), "task")),
        (.., Some(((sender, _), _))) => format!("it waits for {sender} to finish a delivery"),
        _ if record.overflow.deliveries > 0 || record.overflow.receipts > 0 => {
            "it waits for many deliveries to finish".to_owned()
        }
        _ => "a restart has interrupted a delivery to it, so it waits for two minutes".to_owned(),
    };
    let remedy =
        format!("See `odeon inspect {0}`. `odeon delete --force {0}` discards its deliveries and tasks", quoted(name));
    let cause = format!("the deletion of {name} has not finished: {why}");
    Some(Problem::new(ProblemKind::StuckDeletion, name, cause, remedy).since(since))
}

fn large(name: &str, bytes: usize) -> Option<Problem> {
    let cause = format!(
        "the state of {name} is large: it has {} KiB, and the limit is {} KiB",
        bytes >> 10,
        STATE_BYTES_MAX >> 10
    );
    let remedy = "Store less in it, keep its rows in a table, or split it across several actors";
    (bytes >= STATE_BYTES_LARGE).then(|| Problem::new(ProblemKind::LargeState, name, cause, remedy))
}

fn remedy(name: &str, command: &str, item: &str, can_run: bool) -> String {
    format!("It is retried without a time limit. {}", next_step(name, command, item, can_run))
}

/// Returns what an operator can do about stuck work. The command that gives it up needs an actor that can run.
fn next_step(name: &str, command: &str, item: &str, can_run: bool) -> String {
    let actor = quoted(name);
    let item = quoted(item);
    let separator = if item.trim_start_matches('\'').starts_with('-') { " --" } else { "" };
    match can_run {
        true => format!("See `odeon inspect {actor}`, or give up with `odeon {command} {actor}{separator} {item}`"),
        false => format!("Check that a host can run it, and read `odeon logs --actor {actor}` if it fails to start"),
    }
}

fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" (and {count} more)") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::{DeliveryId, SentMessage, StoredMessage, StoredValue, TaskOutcome, millis, reminders};
    use odeon_protocol::{Address, shape::begin_state, workflow::TaskId};

    #[test]
    fn work_is_reported_with_its_age_and_cause_once_it_is_old_enough() {
        let value = StoredValue { fingerprint: 1, bytes: vec![0].into() };
        let mut record = WorkflowRecord::default();
        let message = StoredMessage { name: "Pay".into(), type_id: 1, value };
        let delivery = Delivery::new(Address::named("t/b", true), true, message.clone(), 1000);
        record.outbox.insert(DeliveryId { epoch: 2, number: 3 }, Delivery { error: Some("full".into()), ..delivery });
        reminders::set(&mut record, "it's".into(), message, 2000, 0, false);
        let mut state = Vec::new();
        begin_state(&mut state);
        record.append_to(&mut state);
        let found = |wake_error, now| of_state("t/a", &state, wake_error, now + millis(WORK_STUCK));
        assert_eq!([999, 1000, 2000].map(|now| found(None, now).len()), [0, 1, 2]);
        let [delivery, reminder] = &found(None, 2000)[..] else { panic!() };
        assert_eq!((delivery.since, &*delivery.cause), (1000, "the delivery of Pay from t/a to t/b is stuck: full"));
        assert!(delivery.remedy.ends_with("return t/a 2-3`") && reminder.remedy.ends_with(r"t/a 'it'\''s'`"));
        assert!(found(Some("no host"), 2000).iter().all(|problem| problem.cause.ends_with("cannot run: no host")));
    }

    #[test]
    fn cancelling_is_not_advised_for_a_reminder_that_waits_for_the_outbox() {
        let value = StoredValue { fingerprint: 1, bytes: vec![0].into() };
        let mut record = WorkflowRecord::default();
        reminders::set(&mut record, "k".into(), StoredMessage { name: "Tick".into(), type_id: 1, value }, 1, 0, false);
        let advises_cancelling = |backlog| {
            record.overflow.deliveries = backlog;
            reminder("t/a", &record, None).unwrap().remedy.contains("reminders cancel")
        };
        assert_eq!([1023, 1024].map(advises_cancelling), [true, false]);
    }

    #[test]
    fn cancelling_is_not_advised_for_a_task_that_has_succeeded() {
        let value = StoredValue { fingerprint: 1, bytes: vec![0].into() };
        let message = StoredMessage { name: "Charge".into(), type_id: 1, value };
        let advises_cancelling = |outcome| {
            let mut record = WorkflowRecord::default();
            let new = StoredTask::new(TaskId(1), message.clone(), 0);
            record.tasks.insert("k".into(), StoredTask { delays: 3, error: Some("no".into()), outcome, ..new });
            task("t/a", &record, None).unwrap().remedy.contains("tasks cancel")
        };
        let result = TaskOutcome::Returned(SentMessage { message: message.clone(), shape: Vec::new().into() });
        assert_eq!([None, Some(result)].map(advises_cancelling), [true, false]);
    }

    #[test]
    fn a_remedy_offers_only_a_command_that_works_as_typed() {
        assert!(remedy("t/a", "reminders cancel", "-1", true).ends_with("`odeon reminders cancel t/a -- -1`"));
        assert!(!remedy("t/a", "reminders cancel", "tick", false).contains("cancel"));
    }
}

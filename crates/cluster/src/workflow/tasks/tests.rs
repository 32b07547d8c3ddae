use super::*;
use crate::workflow::{MUST_RUN, TaskId, tests::message};
use odeon_protocol::limits::TASKS_AHEAD;

/// Returns tasks with these keys, which version 1 contains.
fn with(keys: &[&str]) -> (Tasks, WorkflowRecord) {
    let (mut tasks, mut record) = <(Tasks, WorkflowRecord)>::default();
    keys.iter().for_each(|key| {
        _ = tasks.add(&mut record, (*key).into(), StoredTask::new(TaskId(0), message(1), 0), &|_| 1, 1)
    });
    (tasks, record)
}

fn activate(tasks: &mut Tasks, record: &mut WorkflowRecord, now: UnixMillis, version: u64) {
    tasks.activate_due(record, &|_| 1, |_, _| true, version, now);
}

fn next_retry(record: &WorkflowRecord) -> Option<UnixMillis> {
    next_start(record, &|_| 1)
}

fn result(bytes: usize) -> AttemptResult {
    let mut message = message(2);
    message.value.bytes = vec![0; bytes].into();
    check_size(Some(SentMessage { message, shape: Vec::new().into() }))
}

/// Lets the next attempt end, at the earliest time. Returns the seconds until the task continues.
fn attempt((tasks, record): &mut (Tasks, WorkflowRecord), result: AttemptResult, limit: u32) -> Option<u64> {
    let now = next_retry(record).unwrap_or(0);
    activate(tasks, record, now, 1);
    let key = tasks.next_attempt(record, 1).unwrap();
    tasks.attempted(record, key, result, limit, now);
    next_retry(record).map(|retry| (retry - now) / 1000)
}

#[test]
fn a_task_begins_once_and_only_after_its_commit() {
    let (mut tasks, mut record) = with(&["a", "a", "cancelled"]);
    tasks.remove(&mut record, "cancelled");
    assert_eq!([0, 1, 1].map(|committed| tasks.next_attempt(&record, committed)), [None, Some("a".into()), None]);
    assert_eq!(record.due(), Some(MUST_RUN));
}

#[test]
fn errors_are_retried_with_backoff_until_the_limit() {
    let mut actor = with(&["a"]);
    let delays = std::iter::from_fn(|| attempt(&mut actor, Err(AttemptError::new(ErrorKind::Temporary, "no")), 9));
    assert_eq!(Vec::from_iter(delays), [1, 2, 4, 8, 16, 32, 60, 60]);
    let ended = actor.0.take_outcome(&mut actor.1).unwrap();
    assert_eq!((ended.task.attempts, ended.outcome), (9, TaskOutcome::Failed("no".into())));
    assert!(actor.1.is_empty());
}

#[test]
fn a_build_that_cannot_run_a_task_uses_none_of_its_attempts() {
    let mut actor = with(&["a"]);
    let kinds = [ErrorKind::Unsupported, ErrorKind::Unsupported, ErrorKind::Permanent];
    assert_eq!(kinds.map(|kind| attempt(&mut actor, Err(AttemptError::new(kind, "no")), 2)), [Some(1), Some(2), None]);
    assert_eq!((actor.1.tasks["a"].attempts, actor.1.tasks["a"].may_have_run), (1, false));
}

#[test]
fn unhandled_results_are_stored_while_there_is_room() {
    let mut actor = with(&["a", "b"]);
    (0..2).for_each(|_| _ = attempt(&mut actor, result(TASK_RESULT_BYTES_MAX), 1));
    let (mut tasks, mut record) = actor;
    while let Some(ended) = tasks.take_outcome(&mut record) {
        put_back(&mut record, ended, "no", 0);
    }
    activate(&mut tasks, &mut record, 1000, 2);
    assert_eq!(tasks.next_attempt(&record, 2), Some("b".into()));
    assert_eq!(&*tasks.take_outcome(&mut record).unwrap().key, "a");
    assert!(result(TASK_RESULT_BYTES_MAX + 1).is_err_and(|error| error.may_have_run));
}

#[test]
fn a_stop_keeps_results_and_does_not_count_as_a_crash() {
    let mut actor = with(&["done", "running", "queued"]);
    attempt(&mut actor, result(1), 1);
    let (mut tasks, mut record) = actor;
    tasks.stop(&mut record, |key| key == "running", 5);
    load(&mut record, 6);
    let facts =
        |key| record.tasks.get(key).map(|task| (task.attempts, task.may_have_run, task.outcome.is_some())).unwrap();
    assert_eq!(["done", "running", "queued"].map(facts), [(1, true, true), (1, true, false), (0, false, false)]);
    assert!(record.tasks.values().all(|task| (task.crashes, task.retry_at) == (0, Some(5))));
}

#[test]
fn a_cancellation_drops_a_failure_only_if_its_handler_has_failed() {
    let mut actor = with(&["a"]);
    while attempt(&mut actor, Err(AttemptError::new(ErrorKind::Temporary, "no")), 4).is_some() {}
    let (mut tasks, mut record) = actor;
    tasks.stop(&mut record, |_| false, 5);
    let waiting = cancel(record.tasks["a"].clone(), false, 6).unwrap();
    assert_eq!((waiting.error.as_deref(), waiting.retry_at, waiting.is_stuck()), (Some("no"), Some(6), true));

    activate(&mut tasks, &mut record, 6, 1);
    let crashed = |crashes| {
        let task = StoredTask { crashes, ..record.tasks["a"].clone() };
        cancel(task, false, 7).is_some()
    };
    assert_eq!([1, 2, 3].map(crashed), [true, true, false]);

    assert_eq!(tasks.next_attempt(&record, 1), None);
    let ended = tasks.take_outcome(&mut record).unwrap();
    put_back(&mut record, ended, "no handler", 7);
    assert_eq!(cancel(record.tasks["a"].clone(), false, 8), None);
}

#[test]
fn a_cancelled_task_may_have_run_unless_its_attempt_was_withdrawn_and_a_repetition_changes_nothing() {
    for is_withdrawn in [false, true] {
        let task = StoredTask { delays: 5, crashes: 5, ..StoredTask::new(TaskId(0), message(1), 0) };
        let cancelled = cancel(task, is_withdrawn, 1).unwrap();
        assert_eq!((cancelled.has_failed(), cancelled.may_have_run), (true, !is_withdrawn));
        assert_eq!(cancel(cancelled.clone(), false, 1), Some(cancelled));
    }
}

#[test]
fn a_task_that_keeps_crashing_its_worker_backs_off() {
    let (_, mut record) = with(&["a"]);
    for longest in [0, 0, 5, 10, 20, 40, 60, 60] {
        load(&mut record, 0);
        let retry = next_retry(&record).unwrap();
        assert!((longest * 500..=longest * 1000).contains(&retry), "{longest} s: {retry}");
        activate(&mut Tasks::default(), &mut record, retry, 1);
    }
    assert!(record.tasks["a"].may_have_run && record.tasks["a"].failures == 0);
}

#[test]
fn an_unfinished_task_counts_the_runs_that_it_prevents() {
    let (mut tasks, mut record) = with(&["a", "a"]);
    assert!(!is_key_free(&record, "a"));
    assert_eq!(
        tasks.add(&mut record, "a".into(), StoredTask::new(TaskId(1), message(1), 0), &|_| 1, 1),
        Added::Skipped(2)
    );
    assert_eq!(record.tasks["a"].id, TaskId(0));
}

#[test]
fn failed_tasks_give_up_their_key_and_the_first_and_the_latest_ones_stay() {
    let mut actor = with(&["a"]);
    for run in 1..=14 {
        attempt(&mut actor, Err(AttemptError::new(ErrorKind::Permanent, "no")), 1);
        let (tasks, record) = &mut actor;
        assert!(is_key_free(record, "a"));
        let task = StoredTask::new(TaskId(0), message(1), run);
        assert_eq!(tasks.add(record, "a".into(), task, &|_| 1, 1), Added::AfterFailure);
        assert_eq!(tasks.remove_excess_failures(record, "a").len(), usize::from(run > 10));
    }
    let (mut tasks, mut record) = actor;
    let ended = Vec::from_iter(std::iter::from_fn(|| tasks.take_outcome(&mut record)));
    assert_eq!(Vec::from_iter(ended.iter().map(|ended| ended.task.made_at)), [0, 5, 6, 7, 8, 9, 10, 11, 12, 13]);
    assert!(ended.iter().all(|ended| ended.task.former_key.as_deref() == Some("a")));
    assert_eq!(record.tasks["a"].made_at, 14);
}

#[test]
fn many_tasks_begin_in_their_order_through_a_stop_and_a_crash_concerns_only_the_active_ones() {
    let keys = Vec::from_iter((0..1000).map(|number| number.to_string()));
    let (mut tasks, mut record) = with(&Vec::from_iter(keys.iter().map(String::as_str)));
    assert_eq!((record.tasks.index().active.len(), next_retry(&record)), (1 + TASKS_AHEAD, None));
    let mut crashed = record.clone();
    load(&mut crashed, 0);
    assert_eq!(crashed.tasks.values().filter(|task| task.may_have_run).count(), 1 + TASKS_AHEAD);
    tasks.stop(&mut record, |_| false, 5);
    for key in keys {
        activate(&mut tasks, &mut record, 5, 1);
        assert_eq!(tasks.next_attempt(&record, 1).as_deref(), Some(&*key));
        assert_eq!(record.tasks[&*key].attempts, 1);
        tasks.attempted(&mut record, key.into(), Ok(None), 1, 5);
    }
    assert!(record.is_empty());
}

#[test]
fn the_queue_of_one_function_does_not_delay_another() {
    let keys = Vec::from_iter((0..1000).map(|number| number.to_string()));
    let (mut tasks, mut record) = with(&Vec::from_iter(keys.iter().map(String::as_str)));
    tasks.add(&mut record, "other".into(), StoredTask::new(TaskId(0), message(2), 0), &|_| 1, 1);
    assert!(record.tasks["999"].is_queued() && record.tasks["other"].retry_at.is_none());
}

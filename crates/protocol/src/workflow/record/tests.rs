use super::*;
use crate::{
    shape::{begin_state, read_fields},
    state::{hex, unhex},
    workflow::{CancellationCause, MUST_RUN, TaskId, TaskOutcome},
};

fn full() -> WorkflowRecord {
    let value = |fingerprint| StoredValue { fingerprint, bytes: vec![7].into() };
    let message = |fingerprint| StoredMessage { name: "m".into(), type_id: 3, value: value(fingerprint) };
    let id = DeliveryId { epoch: 2, number: 1 };
    let error = Some("no".to_owned());
    let reminder = Reminder { failures: 1, retry_at: 60, error, ..Reminder::new(message(1), 50, 9) };
    let delivery = Delivery::new(Address::named("t/b", true), true, message(2), 0);
    let receipt = Receipt { rejection: Some(Rejection::new(Reason::Failed, "no", false)), expires_at: Some(8) };
    WorkflowRecord {
        reminders: [("r".into(), reminder)].into(),
        outbox: [(id, delivery)].into(),
        receipts: [(("t/c".into(), id), receipt)].into(),
        replies: [StoredReply { key: "k".into(), message_hash: 4, at: 5, outcome: Some(Ok(value(3))) }].into(),
        expiry: Some(Expiry { used_until: 6, at: 90 }),
        is_deleting: false,
        resume_at: 70,
        shapes: [1, 2, 3].map(|fingerprint| (fingerprint, vec![2].into())).into(),
        epoch_offset: 9,
        ..WorkflowRecord::default()
    }
}

fn saved(mut record: WorkflowRecord) -> Vec<u8> {
    let mut state = Vec::new();
    begin_state(&mut state);
    append_field(&mut state, &SavedField { name: "a".into(), ..SavedField::default() }, &[1]);
    record.append_to(&mut state);
    state
}

/// Stored data has to open in every later release, so these bytes must never change.
#[test]
fn the_format_is_pinned() {
    const STATE: &str = "0101000000610000000001000000010900000023776f726b666c6f7701000000005b0000003c00000000000000\
        01010172016d030101073209013c01026e6f0102010103742f6201000000000101016d03020107000000010374\
        2f630201010b026e6f00010801016b0405010003010701065a00460301010202010203010209";
    assert_eq!(hex(&saved(full())), STATE);
    assert_eq!(WorkflowRecord::of_state(&unhex(STATE).unwrap()), Ok(Some(full())));
}

#[test]
fn the_record_is_not_one_of_the_states_fields_and_an_empty_one_is_not_written() {
    assert_eq!(read_fields(&saved(full())), read_fields(&saved(WorkflowRecord::default())));
    let emptied = WorkflowRecord { shapes: full().shapes, resume_at: 5, ..WorkflowRecord::default() };
    assert_eq!(WorkflowRecord::of_state(&saved(emptied)), Ok(None));
}

#[test]
fn the_due_time_is_the_earliest_work_and_unused_schemas_are_dropped() {
    let mut record = full();
    assert_eq!(due_of(&saved(record.clone())), Some(60), "the retry of the reminder");
    record.reminders.clear();
    assert_eq!(due_of(&saved(record.clone())), Some(70));
    record.outbox.clear();
    assert_eq!(due_of(&saved(record.clone())), Some(90));
    record.expiry = None;
    let state = saved(record);
    assert_eq!(due_of(&state), None);
    assert_eq!(Vec::from_iter(WorkflowRecord::of_state(&state).unwrap().unwrap().shapes.into_keys()), [3]);
}

#[test]
fn the_additions_are_stored_within_version_1() {
    let mut record = WorkflowRecord { deleting_since: 77, merged_until: 88, ..full() };
    let first = record.outbox.values().next().unwrap().clone();
    for (number, made_at, unfinished_attempts) in [(2, 1 << 41, 0), (3, 5, 7), (4, 0, 0)] {
        let delivery = Delivery { made_at, unfinished_attempts, has_hook_failed: number == 4, ..first.clone() };
        record.outbox.insert(DeliveryId { epoch: 2, number }, delivery);
    }
    let state = saved(record.clone());
    assert_eq!(value_of_field(&state, WORKFLOW_FIELD).unwrap()[8], 1);
    assert_eq!(WorkflowRecord::of_state(&state), Ok(Some(record)));
}

#[test]
fn a_rejected_delivery_and_a_cancelled_deletion_are_stored_and_keep_the_actor_in_the_due_index() {
    let (id, delivery) = full().outbox.pop_first().unwrap();
    let rejected = RejectedDelivery {
        to: delivery.to,
        is_to_durable: true,
        message: delivery.message.unwrap(),
        rejection: Rejection::new(Reason::Failed, "no", false),
        at: 4,
        was_offered: true,
    };
    let cancelled_deletion = Some(CancelledDeletion { cause: CancellationCause::Returned, at: 5 });
    let empty = WorkflowRecord { report_at: 9, ..WorkflowRecord::default() };
    let shapes = [(2, vec![2].into())].into();
    for record in [
        WorkflowRecord { rejected: [(id, rejected)].into(), shapes, ..empty.clone() },
        WorkflowRecord { cancelled_deletion, ..empty },
    ] {
        let state = saved(record.clone());
        assert_eq!(due_of(&state), Some(9));
        assert_eq!(WorkflowRecord::of_state(&state), Ok(Some(record)));
    }
}

#[test]
fn a_record_with_only_an_overflow_has_version_2_is_due_and_keeps_its_schemas() {
    let overflow = Overflow { deliveries: 5, receipts: 6 };
    let record = WorkflowRecord { overflow, resume_at: 7, shapes: full().shapes, ..WorkflowRecord::default() };
    let state = saved(record.clone());
    assert!(matches!(value_of_field(&state, WORKFLOW_FIELD).unwrap()[8..], [2, .., 5, 6]));
    assert_eq!((due_of(&state), WorkflowRecord::of_state(&state)), (Some(7), Ok(Some(record))));
}

fn with_task_and_cron() -> WorkflowRecord {
    let message = |fingerprint| StoredMessage {
        name: "m".into(),
        type_id: 3,
        value: StoredValue { fingerprint, bytes: vec![7].into() },
    };
    let cron = Some(Arc::new(CronSchedule { expression: "@daily".into(), zone: "UTC".into() }));
    let outcome = Some(TaskOutcome::Failed("no".into()));
    let task = StoredTask { failures: 2, delays: 3, crashes: 4, outcome, ..StoredTask::new(TaskId(9), message(2), 8) };
    WorkflowRecord {
        // The key is the one that the task's wrapper would get.
        reminders: [("#k".into(), Reminder { cron, ..Reminder::new(message(1), 50, 0) })].into(),
        tasks: [("k".into(), task)].into(),
        shapes: [1, 2].map(|fingerprint| (fingerprint, vec![2].into())).into(),
        ..WorkflowRecord::default()
    }
}

#[test]
fn the_format_of_tasks_and_cron_reminders_is_pinned() {
    let stored = wrapping::wrap(&with_task_and_cron()).unwrap();
    let parts = |key: &str| (&*stored[key].message.name, hex(&stored[key].message.value.bytes.0));
    assert_eq!(parts("#k"), ("odeon:cron", "016d0301010706406461696c7903555443".to_owned()));
    assert_eq!(parts("##k"), ("odeon:task", format!("{TASK_OF_0_1_3}000000")));
}

const TASK_OF_0_1_3: &str = "016b09016d0302010708000102030400000101026e6f";

#[test]
fn a_task_without_the_appended_fields_is_read() {
    let mut stored = wrapping::wrap(&with_task_and_cron()).unwrap();
    stored.get_mut("##k").unwrap().message.value.bytes = unhex(TASK_OF_0_1_3).unwrap().into();
    let record = wrapping::unwrap(WorkflowRecord { reminders: stored, ..WorkflowRecord::default() });
    assert_eq!(record.unwrap().tasks, with_task_and_cron().tasks);
}

#[test]
fn tasks_and_cron_reminders_survive_a_save_by_a_worker_that_does_not_know_them() {
    let state = saved(with_task_and_cron());
    assert_eq!(due_of(&state), Some(MUST_RUN));
    let as_seen: WorkflowRecord = decode(&value_of_field(&state, WORKFLOW_FIELD).unwrap()[9..]).unwrap();
    assert_eq!((as_seen.reminders.len(), as_seen.tasks.len()), (2, 0));
    assert_eq!(WorkflowRecord::of_state(&saved(as_seen)), Ok(Some(with_task_and_cron())));
}

#[test]
fn a_damaged_or_newer_record_is_refused() {
    let state = saved(full());
    let version = state.len() - value_of_field(&state, WORKFLOW_FIELD).unwrap().len() + 8;
    let altered = |index: usize, byte| {
        let mut state = state.clone();
        state[index] = byte;
        WorkflowRecord::of_state(&state)
    };
    assert_eq!(altered(version, 4), Err(SavedStateError::Format(4)));
    assert!(matches!(altered(version + 1, 100), Err(SavedStateError::Damaged(_))));
}

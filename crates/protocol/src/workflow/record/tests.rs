use super::*;
use crate::{
    Reason,
    shape::{begin_state, read_fields},
    state::{hex, unhex},
    workflow::{CancellationCause, CronSchedule, MUST_RUN, Rejection, TaskId, TaskOutcome},
};

pub(in crate::workflow) fn full() -> WorkflowRecord {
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
    const STATE: &str = "0101000000610000000001000000010900000023776f726b666c6f770100000000700000003c00000000000000040102\
        010103742f6201000000000101016d0302010700000000000001016b040501000301070000000001065a004603010102\
        0201020301020900000000010172016d030101073209013c01026e6f00000103742f630201010b026e6f000108000000\
        0000000000";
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
    record.reminders = Entries::default();
    assert_eq!(due_of(&saved(record.clone())), Some(70));
    record.outbox.clear();
    assert_eq!(due_of(&saved(record.clone())), Some(90));
    record.expiry = None;
    let state = saved(record);
    assert_eq!(due_of(&state), None);
    assert_eq!(Vec::from_iter(WorkflowRecord::of_state(&state).unwrap().unwrap().shapes.into_keys()), [3]);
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
fn a_record_with_only_a_backlog_is_due_and_keeps_its_schemas() {
    let overflow = Overflow { has_table: true, deliveries: 5, ..Overflow::default() };
    let record = WorkflowRecord { overflow, resume_at: 7, shapes: full().shapes, ..WorkflowRecord::default() };
    let state = saved(record.clone());
    assert_eq!(due_of(&state), Some(7));
    assert_eq!(WorkflowRecord::of_state(&state), Ok(Some(WorkflowRecord { has_only_samples: true, ..record })));
}

#[test]
fn a_record_with_a_table_stays_small_and_still_tells_its_counts_and_times() {
    let mut record = WorkflowRecord { overflow: Overflow { has_table: true, ..Overflow::default() }, ..full() };
    let mut message = record.reminders["r"].message.clone();
    message.value.bytes = vec![0; 5000].into();
    for number in 1..=1000 {
        let key = Arc::<str>::from(number.to_string());
        let period = u64::from(number < 1000);
        record.reminders.insert(key.clone(), Reminder::new(message.clone(), 100 + number, period));
        let task = StoredTask::new(TaskId(0), message.clone(), number);
        record.tasks.insert(key, StoredTask { retry_at: Some(number + 20), delays: 3, ..task });
    }
    let state = saved(record.clone());
    assert!(state.len() < 400, "{}", state.len());
    let mut read = WorkflowRecord::of_state(&state).unwrap().unwrap();
    assert_eq!((read.reminder_count(), read.task_count(), read.receipt_count()), (1001, 1000, 1));
    assert_eq!(read.tasks.index().stuck.len() + read.overflow.stuck_tasks, 1000);
    assert_eq!((due_of(&state), read.due()), (Some(21), Some(21)));
    assert_eq!(read.reminders["r"].error.as_deref(), Some("no"));
    (read.tasks, read.overflow.tasks) = Default::default();
    assert_eq!(read.expires_at(), None, "one of the other reminders fires only once");
}

pub(in crate::workflow) fn with_task_and_cron() -> WorkflowRecord {
    let message = |fingerprint| StoredMessage {
        name: "m".into(),
        type_id: 3,
        value: StoredValue { fingerprint, bytes: vec![7].into() },
    };
    let cron = Some(Arc::new(CronSchedule { expression: "@daily".into(), zone: "UTC".into() }));
    let outcome = Some(TaskOutcome::Failed("no".into()));
    let task = StoredTask { failures: 2, delays: 3, crashes: 4, outcome, ..StoredTask::new(TaskId(9), message(2), 8) };
    WorkflowRecord {
        reminders: [("#k".into(), Reminder { cron, ..Reminder::new(message(1), 50, 0) })].into(),
        tasks: [("k".into(), task)].into(),
        shapes: [1, 2].map(|fingerprint| (fingerprint, vec![2].into())).into(),
        ..WorkflowRecord::default()
    }
}

#[test]
fn the_format_of_tasks_and_cron_reminders_is_pinned() {
    const STATE: &str = "0101000000610000000001000000010900000023776f726b666c6f7701000000005d0000000100000000000000040000\
        000000000000000201010202010200000000000102236b016d0301010732000000000106406461696c79035554430101\
        6b09016d030201070800000102030400000101026e6f000000000000000000000000";
    assert_eq!(hex(&saved(with_task_and_cron())), STATE);
    let state = unhex(STATE).unwrap();
    assert_eq!((due_of(&state), WorkflowRecord::of_state(&state)), (Some(MUST_RUN), Ok(Some(with_task_and_cron()))));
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
    assert_eq!(altered(version, 6), Err(SavedStateError::Format(6)));
    assert!(matches!(altered(version + 1, 100), Err(SavedStateError::Damaged(_))));
}

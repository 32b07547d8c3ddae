//! Reads the records of releases before 0.2.0, which have the versions 1 to 3.
//!
//! They stored a task or a cron reminder as a reminder with a reserved message. Their further fields are an entry of the schemas that no value
//! refers to. In version 2, the counts of the table's deliveries and receipts follow. That table has the same rows as today.

use super::{
    CancelledDeletion, CronSchedule, Delivery, DeliveryId, Entries, Expiry, Overflow, Receipt, RejectedDelivery,
    Reminder, StoredMessage, StoredReply, StoredTask, TaskId, TaskOutcome, UnixMillis, WorkflowRecord,
};
use crate::{
    Address,
    appended::{added, decode_known},
    control::{DecodeError, decode},
    state::StateBytes,
};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

pub(super) const VERSION: u8 = 1;
pub(super) const OVERFLOW_VERSION: u8 = 2;
pub(super) const PLACEHOLDER_VERSION: u8 = 3;

const TASK_MESSAGE: &str = "odeon:task";
const CRON_MESSAGE: &str = "odeon:cron";
const ADDITIONS_FINGERPRINT: u64 = u64::MAX;

#[derive(Deserialize)]
struct OldRecord {
    reminders: BTreeMap<Arc<str>, OldReminder>,
    outbox: BTreeMap<DeliveryId, OldDelivery>,
    receipts: Entries<Receipt>,
    replies: VecDeque<StoredReply>,
    expiry: Option<Expiry>,
    is_deleting: bool,
    resume_at: UnixMillis,
    shapes: BTreeMap<u64, StateBytes>,
    epoch_offset: u64,
}

#[derive(Deserialize)]
struct OldReminder {
    message: StoredMessage,
    due: UnixMillis,
    period: u64,
    failures: u32,
    retry_at: UnixMillis,
    error: Option<String>,
}

#[derive(Deserialize)]
struct OldDelivery {
    to: Address,
    is_to_durable: bool,
    message: Option<StoredMessage>,
    is_in_doubt: bool,
    failures: u32,
    error: Option<String>,
}

#[derive(Deserialize)]
struct OldTask {
    id: TaskId,
    input: StoredMessage,
    made_at: UnixMillis,
    retry_at: Option<UnixMillis>,
    attempts: u32,
    failures: u32,
    delays: u32,
    crashes: u32,
    may_have_run: bool,
    error: Option<String>,
    outcome: Option<TaskOutcome>,
    #[serde(deserialize_with = "added")]
    worker_crashes: u32,
    #[serde(deserialize_with = "added")]
    skipped_runs: u64,
    #[serde(deserialize_with = "added")]
    former_key: Option<Arc<str>>,
}

#[derive(Deserialize)]
struct Additions {
    deleting_since: UnixMillis,
    /// For each delivery, the milliseconds since the previous one.
    deliveries: Vec<i64>,
    #[serde(deserialize_with = "added")]
    _merged_until: UnixMillis,
    #[serde(deserialize_with = "added")]
    unfinished_attempts: Vec<(DeliveryId, u8)>,
    #[serde(deserialize_with = "added")]
    failed_hooks: Vec<DeliveryId>,
    #[serde(deserialize_with = "added")]
    rejected: BTreeMap<DeliveryId, RejectedDelivery>,
    #[serde(deserialize_with = "added")]
    cancelled_deletion: Option<CancelledDeletion>,
    #[serde(deserialize_with = "added")]
    report_at: UnixMillis,
}

/// Reads a record of version 1 or 3.
pub(super) fn read(bytes: &[u8]) -> Result<WorkflowRecord, DecodeError> {
    convert(decode(bytes)?)
}

/// Reads a record of version 2.
pub(super) fn read_with_overflow(bytes: &[u8]) -> Result<WorkflowRecord, DecodeError> {
    let (old, deliveries, receipts) = decode(bytes)?;
    let overflow = Overflow { has_table: true, deliveries, receipts, ..Overflow::default() };
    Ok(WorkflowRecord { overflow, ..convert(old)? })
}

fn convert(old: OldRecord) -> Result<WorkflowRecord, DecodeError> {
    let OldRecord { reminders, outbox, receipts, replies, expiry, is_deleting, resume_at, shapes, epoch_offset } = old;
    let mut record = WorkflowRecord {
        outbox: outbox.into_iter().map(|(id, delivery)| (id, delivery.into())).collect(),
        receipts,
        replies,
        expiry,
        is_deleting,
        resume_at,
        shapes,
        epoch_offset,
        ..WorkflowRecord::default()
    };
    for (key, reminder) in reminders {
        add_reminder(&mut record, key, reminder)?;
    }
    let additions = record.shapes.remove(&ADDITIONS_FINGERPRINT);
    if let Some(additions) = additions.and_then(|bytes| decode_known(&bytes.0).ok()) {
        add(&mut record, additions);
    }
    Ok(record)
}

fn add_reminder(record: &mut WorkflowRecord, key: Arc<str>, old: OldReminder) -> Result<(), DecodeError> {
    let OldReminder { message, due, period, failures, retry_at, error } = old;
    let (message, cron) = match &*message.name {
        TASK_MESSAGE => {
            let (key, task): (Arc<str>, OldTask) = decode_known(&message.value.bytes.0)?;
            record.tasks.insert(key, task.into());
            return Ok(());
        }
        CRON_MESSAGE => {
            let (message, cron): (StoredMessage, Arc<CronSchedule>) = decode_known(&message.value.bytes.0)?;
            (message, Some(cron))
        }
        _ => (message, None),
    };
    record.reminders.insert(key, Reminder { message, due, period, failures, retry_at, error, cron });
    Ok(())
}

fn add(record: &mut WorkflowRecord, additions: Additions) {
    let mut time: UnixMillis = 0;
    for (delivery, difference) in record.outbox.values_mut().zip(additions.deliveries) {
        time = time.wrapping_add_signed(difference);
        delivery.made_at = time;
    }
    for (id, count) in additions.unfinished_attempts {
        record.outbox.entry(id).and_modify(|delivery| delivery.unfinished_attempts = count);
    }
    for id in additions.failed_hooks {
        record.outbox.entry(id).and_modify(|delivery| delivery.has_hook_failed = true);
    }
    record.deleting_since = additions.deleting_since;
    record.rejected = additions.rejected;
    record.cancelled_deletion = additions.cancelled_deletion;
    record.report_at = additions.report_at;
}

impl From<OldDelivery> for Delivery {
    fn from(OldDelivery { to, is_to_durable, message, is_in_doubt, failures, error }: OldDelivery) -> Self {
        Self {
            to,
            is_to_durable,
            message,
            is_in_doubt,
            failures,
            error,
            made_at: 0,
            unfinished_attempts: 0,
            has_hook_failed: false,
        }
    }
}

impl From<OldTask> for StoredTask {
    fn from(old: OldTask) -> Self {
        Self {
            retry_at: old.retry_at,
            attempts: old.attempts,
            failures: old.failures,
            delays: old.delays,
            crashes: old.crashes,
            may_have_run: old.may_have_run,
            error: old.error,
            outcome: old.outcome,
            worker_crashes: old.worker_crashes,
            skipped_runs: old.skipped_runs,
            former_key: old.former_key,
            ..Self::new(old.id, old.input, old.made_at)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        control::encode,
        state::unhex,
        workflow::{
            CancellationCause, StoredValue,
            record::tests::{full, with_task_and_cron},
        },
    };

    /// The record [`full`] as release 0.1.3 has stored it, without its due time and its version.
    const FULL: &str = "010172016d030101073209013c01026e6f0102010103742f6201000000000101016d03020107000000010374\
        2f630201010b026e6f00010801016b0405010003010701065a00460301010202010203010209";

    #[test]
    fn a_record_is_read_with_and_without_a_table() {
        let mut bytes = unhex(FULL).unwrap();
        assert_eq!(read(&bytes), Ok(full()));
        bytes.extend([5, 6]);
        let overflow = Overflow { has_table: true, deliveries: 5, receipts: 6, ..Overflow::default() };
        assert_eq!(read_with_overflow(&bytes), Ok(WorkflowRecord { overflow, ..full() }));
    }

    #[test]
    fn tasks_and_cron_reminders_are_unwrapped() {
        let mut record = WorkflowRecord::default();
        for (key, name, hex) in [
            ("#k", CRON_MESSAGE, "016d0301010706406461696c7903555443"),
            ("##k", TASK_MESSAGE, "016b09016d0302010708000102030400000101026e6f"),
        ] {
            let value = StoredValue { fingerprint: 0, bytes: unhex(hex).unwrap().into() };
            let message = StoredMessage { name: name.into(), type_id: 0, value };
            let old = OldReminder { message, due: 50, period: 0, failures: 0, retry_at: 0, error: None };
            add_reminder(&mut record, key.into(), old).unwrap();
        }
        assert_eq!(record, WorkflowRecord { shapes: BTreeMap::new(), ..with_task_and_cron() });
    }

    #[test]
    fn the_additions_move_to_their_fields() {
        let id = DeliveryId { epoch: 2, number: 1 };
        let cancelled = Some(CancelledDeletion { cause: CancellationCause::Returned, at: 5 });
        let no_rejected = 0_u8;
        let entry =
            encode(&(77_u64, vec![1_i64 << 41], 0_u64, vec![(id, 7_u8)], vec![id], no_rejected, &cancelled, 9_u64));
        let mut old: OldRecord = decode(&unhex(FULL).unwrap()).unwrap();
        old.shapes.insert(ADDITIONS_FINGERPRINT, entry.into());
        let mut expected = WorkflowRecord { deleting_since: 77, cancelled_deletion: cancelled, report_at: 9, ..full() };
        let delivery = expected.outbox[&id].clone();
        expected
            .outbox
            .insert(id, Delivery { made_at: 1 << 41, unfinished_attempts: 7, has_hook_failed: true, ..delivery });
        assert_eq!(convert(old), Ok(expected));
    }
}

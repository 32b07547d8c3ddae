//! Stores when the deliveries and the deletion of a record began.
//!
//! The times are an entry of [`WorkflowRecord::shapes`] that no value refers to. A worker of release 0.1.2 therefore reads the record, and
//! drops the times with its next save, so they never describe another outbox. Fields may be appended.

use super::{UnixMillis, WorkflowRecord};
use crate::{control::encode, level::decode_known};
use serde::{Deserialize, Serialize};

const FINGERPRINT: u64 = u64::MAX;

#[derive(Serialize, Deserialize)]
struct Ages {
    deleting_since: UnixMillis,
    /// For each delivery, the milliseconds since the previous one.
    deliveries: Vec<i64>,
}

/// Adds the entry, unless no time is known.
pub(super) fn store(record: &mut WorkflowRecord) {
    let (times, mut previous) = (record.outbox.values().map(|delivery| delivery.made_at), 0);
    if record.deleting_since == 0 && times.clone().all(|time| time == 0) {
        return;
    }
    let deliveries = times.map(|time| time.wrapping_sub(std::mem::replace(&mut previous, time)).cast_signed());
    let ages = Ages { deleting_since: record.deleting_since, deliveries: deliveries.collect() };
    record.shapes.insert(FINGERPRINT, encode(&ages).into());
}

/// Moves the times from the entry to their fields.
pub(super) fn restore(mut record: WorkflowRecord) -> WorkflowRecord {
    if let Some(ages) = record.shapes.remove(&FINGERPRINT).and_then(|bytes| decode_known::<Ages>(&bytes.0).ok()) {
        let mut time: UnixMillis = 0;
        for (delivery, difference) in record.outbox.values_mut().zip(ages.deliveries) {
            time = time.wrapping_add_signed(difference);
            delivery.made_at = time;
        }
        record.deleting_since = ages.deleting_since;
    }
    record
}

//! Stores the parts of a record that are not among its serialized fields, such as the times at which its deliveries began.
//!
//! They are an entry of [`WorkflowRecord::shapes`] that no value refers to. Every save writes that entry again, so it never describes
//! another outbox. Fields may be appended.

use super::{CancelledDeletion, DeliveryId, RejectedDelivery, UnixMillis, WorkflowRecord};
use crate::{
    appended::{added, decode_known},
    control::encode,
};
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, collections::BTreeMap};

pub(super) const FINGERPRINT: u64 = u64::MAX;

#[derive(Serialize, Deserialize)]
struct Additions<'a> {
    deleting_since: UnixMillis,
    /// For each delivery, the milliseconds since the previous one.
    deliveries: Vec<i64>,
    #[serde(deserialize_with = "added")]
    merged_until: UnixMillis,
    /// The counts that are not 0.
    #[serde(deserialize_with = "added")]
    unfinished_attempts: Vec<(DeliveryId, u8)>,
    #[serde(deserialize_with = "added")]
    failed_hooks: Vec<DeliveryId>,
    #[serde(deserialize_with = "added")]
    rejected: Cow<'a, BTreeMap<DeliveryId, RejectedDelivery>>,
    #[serde(deserialize_with = "added")]
    cancelled_deletion: Option<CancelledDeletion>,
    #[serde(deserialize_with = "added")]
    report_at: UnixMillis,
}

/// Adds the entry, unless it would be empty.
pub(super) fn store(record: &mut WorkflowRecord) {
    let WorkflowRecord { deleting_since, merged_until, ref outbox, .. } = *record;
    let times = outbox.values().map(|delivery| delivery.made_at);
    let mut previous = 0;
    let counts = outbox.iter().map(|(id, delivery)| (*id, delivery.unfinished_attempts));
    let unfinished_attempts = Vec::from_iter(counts.filter(|(_, count)| *count > 0));
    let failed_hooks = Vec::from_iter(outbox.iter().filter(|(_, of)| of.has_hook_failed).map(|(id, _)| *id));
    let has_failures = !unfinished_attempts.is_empty() || !failed_hooks.is_empty() || record.needs_operator();
    if (deleting_since, merged_until) == (0, 0) && !has_failures && times.clone().all(|time| time == 0) {
        return;
    }
    let deliveries = times.map(|time| time.wrapping_sub(std::mem::replace(&mut previous, time)).cast_signed());
    let entry = encode(&Additions {
        deleting_since,
        deliveries: deliveries.collect(),
        merged_until,
        unfinished_attempts,
        failed_hooks,
        rejected: Cow::Borrowed(&record.rejected),
        cancelled_deletion: record.cancelled_deletion.clone(),
        report_at: if record.needs_operator() { record.report_at } else { 0 },
    });
    record.shapes.insert(FINGERPRINT, entry.into());
}

/// Moves the values from the entry to their fields.
pub(super) fn restore(mut record: WorkflowRecord) -> WorkflowRecord {
    let entry = record.shapes.remove(&FINGERPRINT);
    let Some(additions) = entry.and_then(|bytes| decode_known::<Additions<'_>>(&bytes.0).ok()) else { return record };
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
    record.merged_until = additions.merged_until;
    record.rejected = additions.rejected.into_owned();
    record.cancelled_deletion = additions.cancelled_deletion;
    record.report_at = additions.report_at;
    record
}

//! Decides whether a delivery that arrives is new, and when its receipt is dropped (WF-2, WF-3, WF-4).
//!
//! A released receipt that lingers is also a *mark*, because it refuses the earlier deliveries of its sender. So one for each sender is
//! enough, however many deliveries were in doubt.

use super::{DeliveryId, Receipt, ReceiptKey, Rejection, UnixMillis, WorkflowRecord, after, take_for_one_save};
use odeon_protocol::{
    limits::{DELIVERY_LINGERS, RECEIPTS_BYTES_MAX},
    planted::{self, Fault, scaled},
};
use std::sync::Arc;

/// Receipts are merged into marks only when there are more than this.
const UNMERGED_MAX: usize = 256;

/// The receiver's decision about an attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// The handler has to run.
    New,
    /// The delivery has already taken effect, or was rejected.
    Repeat(Option<Rejection>),
    /// The delivery before it has not arrived, or a later one has already finished.
    OutOfOrder,
    /// There is no room for another receipt.
    Full,
}

/// Decides about an attempt.
#[must_use]
pub fn admit(record: &WorkflowRecord, sender: &Arc<str>, id: DeliveryId, previous: Option<DeliveryId>) -> Admission {
    let all = &record.receipts;
    // The limit is scaled twice, so that a simulation reaches it with a few hundred receipts.
    let is_full = all.bytes() >= scaled(scaled(RECEIPTS_BYTES_MAX));
    if let Some(receipt) = all.get(&(sender.clone(), id)) {
        Admission::Repeat(receipt.rejection.clone())
    } else if previous.is_some_and(|previous| !all.contains_key(&(sender.clone(), previous)))
        || marks(record, sender, id).next().is_some()
    {
        Admission::OutOfOrder
    } else if is_full {
        Admission::Full
    } else {
        Admission::New
    }
}

/// Records the outcome of a delivery.
pub fn note(record: &mut WorkflowRecord, key: ReceiptKey, rejection: Option<Rejection>) {
    record.receipts.insert(key, Receipt { rejection, expires_at: None });
}

/// Drops the receipts that their sender has released, or lets them expire if an attempt may still arrive.
pub fn release(record: &mut WorkflowRecord, sender: &Arc<str>, deliveries: &[(DeliveryId, bool)], now: UnixMillis) {
    let expires_at = after(now, DELIVERY_LINGERS);
    let mut has_new_marks = false;
    for (id, is_in_doubt) in deliveries {
        let key = (sender.clone(), *id);
        if *is_in_doubt {
            has_new_marks |= record.receipts.update(&key, |of| *of.expires_at.get_or_insert(expires_at)).is_some();
        } else {
            record.receipts.remove(&key);
        }
    }
    if has_new_marks && record.receipts.len() > scaled(UNMERGED_MAX) && !planted::is(Fault::EveryReceiptLingers) {
        let mut keys = Vec::from_iter(marks(record, sender, DeliveryId { epoch: 0, number: 0 }).cloned());
        keys.pop().and_then(|last| record.receipts.update(&last, |last| last.expires_at = Some(expires_at)));
        keys.iter().for_each(|key| drop(record.receipts.remove(key)));
    }
}

/// Drops some of the receipts that have expired, and returns whether there were any.
pub fn expire(record: &mut WorkflowRecord, now: UnixMillis) -> bool {
    let expired = record.receipts.index().iter().take_while(|(at, _)| *at <= now).map(|(_, key)| key);
    let expired = take_for_one_save(&record.receipts, expired);
    expired.iter().for_each(|key| drop(record.receipts.remove(key)));
    !expired.is_empty()
}

/// Returns when [`expire`] has work next.
#[must_use]
pub fn next_expiry(record: &WorkflowRecord) -> Option<UnixMillis> {
    record.receipts.index().first().map(|(at, _)| *at)
}

/// Returns the released receipts of a sender from an id on.
fn marks<'a>(
    record: &'a WorkflowRecord,
    sender: &'a Arc<str>,
    from: DeliveryId,
) -> impl Iterator<Item = &'a ReceiptKey> {
    let own = record.receipts.range((sender.clone(), from)..).take_while(move |((of, _), _)| of == sender);
    own.filter(|(_, receipt)| receipt.expires_at.is_some()).map(|(key, _)| key)
}

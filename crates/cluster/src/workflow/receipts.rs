//! Decides whether a delivery that arrives is new, and when its receipt is dropped (WF-2, WF-3, WF-4).

use super::{DeliveryId, Receipt, Rejection, UnixMillis, WorkflowRecord, after};
use odeon_protocol::limits::{DELIVERY_LINGERS, RECEIPTS_BYTES_MAX, RECEIPTS_MAX};
use std::sync::Arc;

/// The size of a receipt without its texts, roughly.
const RECEIPT_BYTES: usize = 20;
/// Fewer receipts than this are below the size limit, whatever their texts.
const FEW: usize = 256;

/// The receiver's decision about an attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// The handler has to run.
    New,
    /// The delivery has already taken effect, or was rejected.
    Repeat(Option<Rejection>),
    /// The delivery before it has not arrived.
    OutOfOrder,
    /// There is no room for another receipt.
    Full,
}

/// Decides about an attempt. It changes nothing.
#[must_use]
pub fn admit(record: &WorkflowRecord, sender: &Arc<str>, id: DeliveryId, previous: Option<DeliveryId>) -> Admission {
    let receipts = &record.receipts;
    let bytes = |((sender, _), receipt): (&(Arc<str>, DeliveryId), &Receipt)| {
        RECEIPT_BYTES + sender.len() + receipt.rejection.as_ref().map_or(0, |rejection| rejection.text.len())
    };
    if let Some(receipt) = receipts.get(&(sender.clone(), id)) {
        Admission::Repeat(receipt.rejection.clone())
    } else if previous.is_some_and(|previous| !receipts.contains_key(&(sender.clone(), previous))) {
        Admission::OutOfOrder
    } else if receipts.len() >= RECEIPTS_MAX
        || receipts.len() >= FEW && receipts.iter().map(bytes).sum::<usize>() >= RECEIPTS_BYTES_MAX
    {
        Admission::Full
    } else {
        Admission::New
    }
}

/// Records the outcome of a delivery.
pub fn note(record: &mut WorkflowRecord, sender: Arc<str>, id: DeliveryId, rejection: Option<Rejection>) {
    record.receipts.insert((sender, id), Receipt { rejection, expires_at: None });
}

/// Drops the receipts that their sender has released, or lets them expire if an attempt may still arrive.
pub fn release(record: &mut WorkflowRecord, sender: &Arc<str>, deliveries: &[(DeliveryId, bool)], now: UnixMillis) {
    for (id, is_in_doubt) in deliveries {
        let key = (sender.clone(), *id);
        match record.receipts.get_mut(&key) {
            Some(receipt) if *is_in_doubt => _ = receipt.expires_at.get_or_insert(after(now, DELIVERY_LINGERS)),
            _ => drop(record.receipts.remove(&key)),
        }
    }
}

/// Drops the receipts that have expired. Returns when the next one expires.
pub fn expire(record: &mut WorkflowRecord, now: UnixMillis) -> Option<UnixMillis> {
    record.receipts.retain(|_, receipt| receipt.expires_at.is_none_or(|at| at > now));
    record.receipts.values().filter_map(|receipt| receipt.expires_at).min()
}

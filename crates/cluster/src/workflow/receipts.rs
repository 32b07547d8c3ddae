//! Decides whether a delivery that arrives is new, and when its receipt is dropped (WF-2, WF-3, WF-4).
//!
//! A released receipt that lingers is also a *mark*, because it refuses the earlier deliveries of its sender. So one for each sender is
//! enough, however many deliveries were in doubt.

use super::{DeliveryId, Receipt, Rejection, UnixMillis, WorkflowRecord, after};
use odeon_protocol::{
    limits::{DELIVERY_LINGERS, RECEIPTS_BYTES_MAX},
    planted::{self, Fault, scaled},
};
use std::sync::Arc;

/// The size of a receipt without its texts, roughly.
const RECEIPT_BYTES: usize = 20;
/// Up to this many receipts are not merged into marks, because workers of release 0.1.2 do not know marks.
const UNMERGED_MAX: usize = 256;
/// The minimum time between two scans for expired receipts.
const SCAN_INTERVAL_MILLIS: u64 = 1000;

type Key = (Arc<str>, DeliveryId);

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

/// The totals of a record's receipts, which spare each delivery a scan of all of them.
#[derive(Debug, Default)]
pub struct Receipts {
    bytes: usize,
    next_expiry: Option<UnixMillis>,
}

impl Receipts {
    /// Continues with the receipts that an earlier instance has saved.
    #[must_use]
    pub fn load(record: &WorkflowRecord) -> Self {
        Self {
            bytes: record.receipts.iter().map(|((sender, _), receipt)| size(sender, receipt)).sum(),
            next_expiry: record.receipts.values().filter_map(|receipt| receipt.expires_at).min(),
        }
    }

    /// Decides about an attempt. It changes nothing.
    #[must_use]
    pub fn admit(
        &self,
        record: &WorkflowRecord,
        sender: &Arc<str>,
        id: DeliveryId,
        previous: Option<DeliveryId>,
    ) -> Admission {
        if let Some(receipt) = record.receipts.get(&(sender.clone(), id)) {
            Admission::Repeat(receipt.rejection.clone())
        } else if previous.is_some_and(|previous| !record.receipts.contains_key(&(sender.clone(), previous)))
            || marks(record, sender, id).next().is_some()
        {
            Admission::OutOfOrder
        } else if self.bytes >= scaled(RECEIPTS_BYTES_MAX) {
            Admission::Full
        } else {
            Admission::New
        }
    }

    /// Records the outcome of a delivery.
    pub fn note(&mut self, record: &mut WorkflowRecord, (sender, id): Key, rejection: Option<Rejection>) {
        let receipt = Receipt { rejection, expires_at: None };
        self.bytes += size(&sender, &receipt);
        self.bytes -= record.receipts.insert((sender.clone(), id), receipt).map_or(0, |old| size(&sender, &old));
    }

    /// Drops the receipts that their sender has released, or lets them expire if an attempt may still arrive.
    pub fn release(
        &mut self,
        record: &mut WorkflowRecord,
        sender: &Arc<str>,
        deliveries: &[(DeliveryId, bool)],
        now: UnixMillis,
    ) {
        let (expires_at, mut has_new_marks) = (after(now, DELIVERY_LINGERS), false);
        for (id, is_in_doubt) in deliveries {
            let key = (sender.clone(), *id);
            match record.receipts.get_mut(&key) {
                Some(receipt) if *is_in_doubt => {
                    receipt.expires_at.get_or_insert(expires_at);
                    self.next_expiry.get_or_insert(expires_at);
                    has_new_marks = true;
                }
                _ => self.remove(record, &key),
            }
        }
        if has_new_marks && record.receipts.len() > scaled(UNMERGED_MAX) && !planted::is(Fault::EveryReceiptLingers) {
            let mut keys = Vec::from_iter(marks(record, sender, DeliveryId { epoch: 0, number: 0 }).cloned());
            if let Some(last) = keys.pop().and_then(|key| record.receipts.get_mut(&key)) {
                last.expires_at = Some(expires_at);
            }
            if !keys.is_empty() {
                record.merged_until = expires_at;
            }
            keys.iter().for_each(|key| self.remove(record, key));
        }
    }

    fn remove(&mut self, record: &mut WorkflowRecord, key: &Key) {
        self.bytes -= record.receipts.remove(key).map_or(0, |receipt| size(&key.0, &receipt));
    }

    /// Drops the receipts that have expired, and returns whether there were any.
    pub fn expire(&mut self, record: &mut WorkflowRecord, now: UnixMillis) -> bool {
        let before = record.receipts.len();
        if self.next_expiry.is_some_and(|at| at <= now) {
            record.receipts.retain(|_, receipt| receipt.expires_at.is_none_or(|at| at > now));
            if record.merged_until <= now {
                record.merged_until = 0;
            }
            *self = Self::load(record);
            self.next_expiry = self.next_expiry.map(|at| at.max(now + SCAN_INTERVAL_MILLIS));
        }
        record.receipts.len() < before
    }

    /// Returns when [`Self::expire`] has work next.
    #[must_use]
    pub const fn next_expiry(&self) -> Option<UnixMillis> {
        self.next_expiry
    }
}

/// Returns the released receipts of a sender from an id on.
fn marks<'a>(record: &'a WorkflowRecord, sender: &'a Arc<str>, from: DeliveryId) -> impl Iterator<Item = &'a Key> {
    let own = record.receipts.range((sender.clone(), from)..).take_while(move |((of, _), _)| of == sender);
    own.filter(|(_, receipt)| receipt.expires_at.is_some()).map(|(key, _)| key)
}

fn size(sender: &str, receipt: &Receipt) -> usize {
    RECEIPT_BYTES + sender.len() + receipt.rejection.as_ref().map_or(0, |rejection| rejection.text.len())
}

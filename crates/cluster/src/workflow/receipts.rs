//! Decides whether a delivery that arrives is new, and when its receipt is dropped (WF-2, WF-3, WF-4).
//!
//! A released receipt that lingers is also a *mark*, because it refuses the earlier deliveries of its sender. So one for each sender is
//! enough, however many deliveries were in doubt.
//!
//! When the receipts outgrow the record, all of them move to the [overflow](super::overflow), where a save writes only the changed ones.

use super::{DeliveryId, Receipt, Rejection, UnixMillis, WorkflowRecord, after};
use odeon_protocol::{
    limits::{DELIVERY_LINGERS, RECEIPTS_BYTES, RECEIPTS_BYTES_MAX},
    planted::{self, Fault, scaled},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

/// The size of a receipt without its texts, roughly.
const RECEIPT_BYTES: usize = 20;
/// Receipts are merged into marks only when there are more than this.
const UNMERGED_MAX: usize = 256;
/// The minimum time between two scans for expired receipts.
const SCAN_INTERVAL_MILLIS: u64 = 1000;
/// One scan removes this much from the overflow, because each removal takes room in the next save.
const SCAN_BYTES: usize = RECEIPTS_BYTES / 4;
/// The receipts return to the record below this size.
const RETURN_BYTES: usize = RECEIPTS_BYTES / 4;

type Key = (Arc<str>, DeliveryId);
pub(super) type ReceiptMap = BTreeMap<Key, Receipt>;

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

/// What one instance knows about its receipts beyond the saved record.
#[derive(Debug, Default)]
pub struct Receipts {
    bytes: usize,
    next_expiry: Option<UnixMillis>,
    pub(super) overflow: ReceiptMap,
    /// The keys that have changed in the overflow since it was last stored.
    pub(super) changed: BTreeSet<Key>,
}

impl Receipts {
    /// Continues with the receipts that an earlier instance has saved.
    pub(super) fn load(record: &WorkflowRecord, overflow: ReceiptMap) -> Self {
        let loaded = Self { overflow, ..Self::default() };
        let all = loaded.all(record);
        let bytes = all.iter().map(|((sender, _), receipt)| size(sender, receipt)).sum();
        Self { bytes, next_expiry: first_expiry(all), ..loaded }
    }

    const fn all<'a>(&'a self, record: &'a WorkflowRecord) -> &'a ReceiptMap {
        if record.overflow.receipts == 0 { &record.receipts } else { &self.overflow }
    }

    /// Returns the receipts for a change of this one. [`Self::relocate`] has to follow.
    fn change<'a>(&'a mut self, record: &'a mut WorkflowRecord, key: &Key) -> &'a mut ReceiptMap {
        if record.overflow.receipts == 0 {
            return &mut record.receipts;
        }
        self.changed.insert(key.clone());
        &mut self.overflow
    }

    /// Moves all receipts to the overflow or back, if their size calls for it.
    fn relocate(&mut self, record: &mut WorkflowRecord) {
        let has_to_move = match record.overflow.receipts {
            0 => self.bytes >= limit(RECEIPTS_BYTES),
            _ => self.bytes < limit(RETURN_BYTES),
        };
        if has_to_move {
            mem::swap(&mut record.receipts, &mut self.overflow);
            self.changed.extend(record.receipts.keys().chain(self.overflow.keys()).cloned());
        }
        record.overflow.receipts = self.overflow.len();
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
        let all = self.all(record);
        if let Some(receipt) = all.get(&(sender.clone(), id)) {
            Admission::Repeat(receipt.rejection.clone())
        } else if previous.is_some_and(|previous| !all.contains_key(&(sender.clone(), previous)))
            || marks(all, sender, id).next().is_some()
        {
            Admission::OutOfOrder
        } else if self.bytes >= limit(RECEIPTS_BYTES_MAX) {
            Admission::Full
        } else {
            Admission::New
        }
    }

    /// Records the outcome of a delivery.
    pub fn note(&mut self, record: &mut WorkflowRecord, (sender, id): Key, rejection: Option<Rejection>) {
        let receipt = Receipt { rejection, expires_at: None };
        self.bytes += size(&sender, &receipt);
        let key = (sender.clone(), id);
        self.bytes -= self.change(record, &key).insert(key, receipt).map_or(0, |old| size(&sender, &old));
        self.relocate(record);
    }

    /// Drops the receipts that their sender has released, or lets them expire if an attempt may still arrive.
    pub fn release(
        &mut self,
        record: &mut WorkflowRecord,
        sender: &Arc<str>,
        deliveries: &[(DeliveryId, bool)],
        now: UnixMillis,
    ) {
        let expires_at = after(now, DELIVERY_LINGERS);
        let mut has_new_marks = false;
        for (id, is_in_doubt) in deliveries {
            let key = (sender.clone(), *id);
            match self.change(record, &key).get_mut(&key) {
                Some(receipt) if *is_in_doubt => {
                    receipt.expires_at.get_or_insert(expires_at);
                    self.next_expiry.get_or_insert(expires_at);
                    has_new_marks = true;
                }
                _ => self.remove(record, &key),
            }
        }
        if has_new_marks && self.all(record).len() > scaled(UNMERGED_MAX) && !planted::is(Fault::EveryReceiptLingers) {
            let mut keys = Vec::from_iter(marks(self.all(record), sender, DeliveryId { epoch: 0, number: 0 }).cloned());
            if let Some(key) = keys.pop()
                && let Some(last) = self.change(record, &key).get_mut(&key)
            {
                last.expires_at = Some(expires_at);
            }
            if !keys.is_empty() {
                record.merged_until = expires_at;
            }
            keys.iter().for_each(|key| self.remove(record, key));
        }
        self.relocate(record);
    }

    fn remove(&mut self, record: &mut WorkflowRecord, key: &Key) {
        self.bytes -= self.change(record, key).remove(key).map_or(0, |receipt| size(&key.0, &receipt));
    }

    /// Drops the receipts that have expired, and returns whether there were any.
    pub fn expire(&mut self, record: &mut WorkflowRecord, now: UnixMillis) -> bool {
        if self.next_expiry.is_none_or(|at| at > now) {
            return false;
        }
        let rest = if record.overflow.receipts == 0 { 0 } else { self.bytes.saturating_sub(SCAN_BYTES) };
        let expired = self.all(record).iter().filter(|(_, receipt)| receipt.expires_at.is_some_and(|at| at <= now));
        let expired = Vec::from_iter(expired.map(|(key, _)| key.clone()));
        for key in &expired {
            if self.bytes > rest {
                self.remove(record, key);
            }
        }
        if record.merged_until <= now {
            record.merged_until = 0;
        }
        self.next_expiry = first_expiry(self.all(record)).map(|at| at.max(now + SCAN_INTERVAL_MILLIS));
        self.relocate(record);
        !expired.is_empty()
    }

    /// Returns when [`Self::expire`] has work next.
    #[must_use]
    pub const fn next_expiry(&self) -> Option<UnixMillis> {
        self.next_expiry
    }
}

/// Returns the released receipts of a sender from an id on.
fn marks<'a>(all: &'a ReceiptMap, sender: &'a Arc<str>, from: DeliveryId) -> impl Iterator<Item = &'a Key> {
    let own = all.range((sender.clone(), from)..).take_while(move |((of, _), _)| of == sender);
    own.filter(|(_, receipt)| receipt.expires_at.is_some()).map(|(key, _)| key)
}

/// Scales a limit twice, so that a simulation reaches it with a few hundred receipts.
fn limit(bytes: usize) -> usize {
    scaled(scaled(bytes))
}

fn first_expiry(all: &ReceiptMap) -> Option<UnixMillis> {
    all.values().filter_map(|receipt| receipt.expires_at).min()
}

fn size(sender: &str, receipt: &Receipt) -> usize {
    RECEIPT_BYTES + sender.len() + receipt.rejection.as_ref().map_or(0, |rejection| rejection.text.len())
}

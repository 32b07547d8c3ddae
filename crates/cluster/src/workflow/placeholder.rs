//! Decides what is stored for an actor whose messages were all refused or undone, and for how long (WF-14).

use super::{Receipt, UnixMillis, WorkflowRecord, after, replies::is_live};
use std::time::Duration;

/// An actor deletes an empty placeholder at once. It is woken for that after this long, in case it has crashed before.
const EMPTY_KEPT: Duration = Duration::from_secs(3);

/// The idempotency keys and the receipts that still have to be kept.
#[derive(Debug)]
pub struct Placeholder {
    record: WorkflowRecord,
    now: UnixMillis,
}

impl Placeholder {
    /// Takes the keys and the receipts of a record. Returns `None` if it has other work, or a table.
    #[must_use]
    pub fn of(whole: &WorkflowRecord, now: UnixMillis) -> Option<Self> {
        if whole.is_delivering() || whole.needs_operator() || !whole.tasks.is_empty() || whole.overflow.has_table {
            return None;
        }
        let is_needed = |receipt: &Receipt| receipt.expires_at.is_none_or(|end| now < end);
        let receipts = whole.receipts.iter().filter(|(_, receipt)| is_needed(receipt));
        let record = WorkflowRecord {
            receipts: receipts.map(|(key, receipt)| (key.clone(), receipt.clone())).collect(),
            replies: whole.replies.iter().filter(|reply| is_live(whole, reply.at, now)).cloned().collect(),
            keys: whole.keys.clone(),
            shapes: whole.shapes.clone(),
            ..WorkflowRecord::default()
        };
        Some(Self { record, now })
    }

    /// Returns whether nothing has to be kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.record.receipts.is_empty() && self.record.replies.is_empty()
    }

    /// Returns whether some sender has yet to release its receipt.
    #[must_use]
    pub fn awaits_release(&self) -> bool {
        self.record.receipts.values().any(|receipt| receipt.expires_at.is_none())
    }

    /// Returns when the last entry ends. A release wakes the actor by itself.
    fn end(&self) -> Option<UnixMillis> {
        let receipts = self.record.receipts.values().filter_map(|receipt| receipt.expires_at);
        let keys = self.record.replies.iter().map(|reply| after(reply.at, self.record.keys.kept()));
        let end = receipts.chain(keys).max().unwrap_or_else(|| after(self.now, EMPTY_KEPT));
        (!self.awaits_release()).then_some(end)
    }

    /// Returns the bytes to store.
    #[must_use]
    pub fn into_state(self) -> Vec<u8> {
        let end = self.end();
        self.record.into_placeholder(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::{DeliveryId, Expiry, Overflow, due_of, millis, replies};
    use odeon_protocol::limits::IDEMPOTENCY_KEPT;

    fn with_receipt(expires_at: Option<UnixMillis>) -> WorkflowRecord {
        let key = ("t/sender".into(), DeliveryId { epoch: 1, number: 1 });
        let receipts = [(key, Receipt { rejection: None, expires_at })].into();
        WorkflowRecord { receipts, ..WorkflowRecord::default() }
    }

    fn due(record: &WorkflowRecord, now: UnixMillis) -> Option<UnixMillis> {
        due_of(&Placeholder::of(record, now).unwrap().into_state())
    }

    #[test]
    fn a_placeholder_ends_with_its_last_key_or_receipt() {
        let mut record = with_receipt(Some(50));
        record.expiry = Some(Expiry { used_until: 1, at: 2 });
        assert_eq!(due(&record, 10), Some(50));
        replies::begin(&mut record, "k".into(), 0, 10);
        let end = 10 + millis(IDEMPOTENCY_KEPT);
        assert_eq!(due(&record, 10), Some(end));
        assert!(!Placeholder::of(&record, end - 1).unwrap().is_empty());
        assert!(Placeholder::of(&record, end).unwrap().is_empty());
        assert_eq!(due(&record, end), Some(after(end, EMPTY_KEPT)));
    }

    #[test]
    fn a_receipt_is_kept_until_it_is_released() {
        assert_eq!(due(&with_receipt(None), UnixMillis::MAX), None);
        let overflow = Overflow { has_table: true, ..Overflow::default() };
        assert!(Placeholder::of(&WorkflowRecord { overflow, ..WorkflowRecord::default() }, 0).is_none());
    }
}

//! The stored form of a receipt.

use super::{DeliveryId, Entry, IndexChange, UnixMillis, WorkflowRecord};
use crate::Reason;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::Arc};

/// The size of a receipt without its texts, roughly.
const RECEIPT_BYTES: usize = 20;

/// The sender and the id of a delivery.
pub type ReceiptKey = (Arc<str>, DeliveryId);

/// The receiver's record of a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Why the delivery was rejected, if it was.
    pub rejection: Option<Rejection>,
    /// Set if the sender has released the receipt, but a late attempt may still arrive until then.
    pub expires_at: Option<UnixMillis>,
}

/// Why a delivery is returned to its sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The reason.
    pub reason: Reason,
    /// The cause, for people.
    pub text: String,
    /// Whether the delivery may have changed the receiver.
    pub may_have_run: bool,
}

impl Rejection {
    /// Creates a rejection with a text of limited length.
    #[must_use]
    pub fn new(reason: Reason, text: &str, may_have_run: bool) -> Self {
        Self { reason, text: WorkflowRecord::shorten(text), may_have_run }
    }
}

impl Entry for Receipt {
    type Key = ReceiptKey;
    /// The released receipts, by the times at which they expire.
    type Index = BTreeSet<(UnixMillis, ReceiptKey)>;

    fn size(&self, (sender, _): &ReceiptKey) -> usize {
        RECEIPT_BYTES + sender.len() + self.rejection.as_ref().map_or(0, |rejection| rejection.text.len())
    }

    fn update_index(&self, key: &ReceiptKey, index: &mut Self::Index, change: IndexChange) {
        if let Some(expires_at) = self.expires_at {
            change.in_set(index, (expires_at, key.clone()));
        }
    }
}

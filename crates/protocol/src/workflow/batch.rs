//! The stored form of consecutive deliveries that have not been sent.
//!
//! A delivery consists of its heading and its body. Each is stored as the lengths of the prefix and the suffix that it shares with that of the
//! previous delivery, and the bytes in between. A broadcast therefore takes about ten bytes for each receiver, however large its message is.

use super::{Delivery, StoredMessage, StoredValue};
use crate::{
    Address,
    control::{decode, encode},
    state::StateBytes,
};

/// A batch takes no more deliveries at this size, because it stays in the store until its last one is sent.
const BYTES: usize = 32 << 10;

/// See the module documentation.
#[derive(Debug, Default)]
pub struct DeliveryBatch {
    /// The stored form.
    pub bytes: Vec<u8>,
    /// The number of deliveries.
    pub count: u64,
    heading: Vec<u8>,
    body: StateBytes,
}

impl DeliveryBatch {
    /// The maximum number of deliveries.
    pub const COUNT_MAX: u64 = u128::BITS as u64;

    /// Returns whether the next delivery has to begin another batch.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.count == Self::COUNT_MAX || self.bytes.len() >= BYTES + self.body.0.len()
    }

    /// Appends a delivery.
    pub fn push(&mut self, to: &Address, is_to_durable: bool, StoredMessage { name, type_id, value }: &StoredMessage) {
        let heading = encode(&(name, type_id, value.fingerprint, is_to_durable, to));
        append_difference(&mut self.bytes, &self.heading, &heading);
        append_difference(&mut self.bytes, &self.body.0, &value.bytes.0);
        self.heading = heading;
        self.body = value.bytes.clone();
        self.count += 1;
    }

    /// Returns the deliveries of a batch, or `None` if it is malformed.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Vec<Delivery>> {
        let mut deliveries = Vec::new();
        let mut heading = StateBytes::default();
        let mut body = StateBytes::default();
        while !bytes.is_empty() && (deliveries.len() as u64) < Self::COUNT_MAX {
            heading = take_difference(&mut bytes, heading)?;
            body = take_difference(&mut bytes, body)?;
            let (name, type_id, fingerprint, is_to_durable, to) = decode(&heading.0).ok()?;
            let message = StoredMessage { name, type_id, value: StoredValue { fingerprint, bytes: body.clone() } };
            deliveries.push(Delivery::new(to, is_to_durable, message, 0));
        }
        bytes.is_empty().then_some(deliveries)
    }
}

fn append_difference(out: &mut Vec<u8>, old: &[u8], new: &[u8]) {
    let is_same = |(old, new): &(&u8, &u8)| old == new;
    let prefix = if old == new { new.len() } else { old.iter().zip(new).take_while(is_same).count() };
    let suffix = old[prefix..].iter().rev().zip(new[prefix..].iter().rev()).take_while(is_same).count();
    let middle = &new[prefix..new.len() - suffix];
    out.extend(encode(&(prefix, suffix, middle.len())));
    out.extend(middle);
}

fn take_difference(rest: &mut &[u8], old: StateBytes) -> Option<StateBytes> {
    let ((prefix, suffix, middle), after) = postcard::take_from_bytes::<(usize, usize, &[u8])>(rest).ok()?;
    *rest = after;
    let (start, others) = old.0.split_at_checked(prefix)?;
    let end = &others[others.len().checked_sub(suffix)?..];
    Some(if others.is_empty() && middle.is_empty() { old } else { [start, middle, end].concat().into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::hex;
    use proptest::{collection::vec, prelude::*};

    fn stored(entries: impl IntoIterator<Item = (String, Vec<u8>)>) -> Vec<u8> {
        let mut batch = DeliveryBatch::default();
        let mut all = Vec::new();
        for (to, body) in entries {
            let value = StoredValue { fingerprint: 4, bytes: body.into() };
            let to = Address::named(to, true);
            let message = StoredMessage { name: "m".into(), type_id: 3, value };
            assert!(!batch.is_full());
            batch.push(&to, true, &message);
            all.push(Delivery::new(to, true, message, 0));
        }
        assert_eq!(DeliveryBatch::decode(&batch.bytes), Some(all));
        batch.bytes
    }

    proptest! {
        #[test]
        fn a_batch_is_read_back_and_a_truncated_one_is_refused(entries in vec(("[ab]{1,4}", vec(0_u8..2, 0..5)), 1..20)) {
            let bytes = stored(entries);
            prop_assert_eq!(DeliveryBatch::decode(&bytes[..bytes.len() - 1]), None);
        }
    }

    #[test]
    fn a_broadcast_stores_its_message_once() {
        assert!(stored((1000..1128).map(|key| (format!("app.user/{key}"), vec![7; 100_000]))).len() < 101_500);
    }

    #[test]
    fn the_format_is_pinned() {
        let bytes = stored([("t/a".into(), vec![1, 2, 3]), ("t/b".into(), vec![1, 9, 3])]);
        assert_eq!(hex(&bytes), "00000f016d0304010103742f6101000000000000030102030905016201010109");
    }
}

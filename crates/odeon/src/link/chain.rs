//! Encodes the actors that wait for an ask as the bytes of [`Extension::Chain`](odeon_protocol::frame::Extension::Chain).
//!
//! The asker comes first. The receiver uses the chain to detect ask cycles.

use crate::runtime::core::reply::{AskFacts, Chain};
use odeon_protocol::{Boot, Direct, NodeId, Serial};
use std::sync::Arc;

/// The number of addresses that fit into the extension.
const CHAIN_MAX: usize = 41;
const PLACE_BYTES: usize = 24;

/// An encoded chain that is about to be sent.
pub(super) enum WrittenChain {
    Nobody,
    /// Only the asker is waiting. This is by far the most common case, and it needs no allocation.
    Asker([[u8; 8]; 3]),
    Several(Vec<[u8; 8]>),
}

impl WrittenChain {
    #[inline]
    pub(super) fn of(facts: &AskFacts) -> Self {
        let words = |place: Direct| [place.node.0, place.boot.0, place.serial.0].map(u64::to_le_bytes);
        match facts.chain {
            None => facts.asker.some().map_or(Self::Nobody, |asker| Self::Asker(words(asker))),
            Some(_) => Self::Several(facts.waiting().take(CHAIN_MAX).flat_map(words).collect()),
        }
    }

    pub(super) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Nobody => None,
            Self::Asker(words) => Some(words.as_flattened()),
            Self::Several(words) => Some(words.as_flattened()),
        }
    }
}

/// Decodes a chain into the asker and the actors that wait for the asker.
#[inline]
pub(super) fn read(bytes: &[u8]) -> (Direct, Option<Arc<Chain>>) {
    let Some((asker, others)) = bytes.as_chunks().0.split_first() else { return (Direct::NONE, None) };
    let others = others.iter().rev().fold(None, |up, place| Some(Chain::link(read_place(place), up)));
    (read_place(asker), others)
}

fn read_place(bytes: &[u8; PLACE_BYTES]) -> Direct {
    let number = |word: usize| u64::from_le_bytes(bytes.as_chunks().0[word]);
    Direct { node: NodeId(number(0)), boot: Boot(number(1)), serial: Serial(number(2)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_round_trips_in_order_up_to_its_limit() {
        for length in [0, 1, 2, 3, CHAIN_MAX + 5] {
            let place = |number| Direct { node: NodeId(1), boot: Boot(2), serial: Serial(number as u64 + 3) };
            let chain = (1..length).rev().fold(None, |up, number| Some(Chain::link(place(number), up)));
            let asker = if length == 0 { Direct::NONE } else { place(0) };
            let sent = AskFacts { asker, deadline: 0, chain, message: "" };
            let (asker, chain) = read(WrittenChain::of(&sent).bytes().unwrap_or_default());
            let read: Vec<_> = AskFacts { asker, chain, ..sent }.waiting().collect();
            assert_eq!(read, (0..length.min(CHAIN_MAX)).map(place).collect::<Vec<_>>());
        }
    }
}

//! Detects that a message was overtaken by another lane of its flow, after its name has moved twice.
//!
//! Sequence numbers order the messages of one lane, but not the lanes. All lanes do leave an address in one order. If the messages from
//! one address first went to B and now go to C, then B was *skipped*, and whatever still comes back from B has been overtaken.

use super::{MessageKey, RecentlyUsed};
use odeon_protocol::{
    Direct, Time,
    frame::{FLOW_ORDER_BITS, Header},
    limits::FLOW_FIRST_WINDOW,
};

/// A sender, the ordering id of its lanes, and an address of the receiver.
type Stop = (Direct, u32, Direct);

const fn stop(sender: Direct, flow: u32, place: Direct) -> Stop {
    (sender, flow & ((1 << FLOW_ORDER_BITS) - 1), place)
}

/// The addresses that lanes have skipped.
#[derive(Debug, Default)]
pub(crate) struct SkippedPlaces {
    /// Where the latest message from each address went.
    next: RecentlyUsed<Stop, Option<Direct>>,
    /// The first lane that has skipped each address.
    skipped_by: RecentlyUsed<Stop, Option<u32>>,
}

impl SkippedPlaces {
    /// Records that a message which was at `was` is sent to `place`. A new message was at `Direct::NONE`.
    pub(crate) fn sent_on(&mut self, message: &Header, was: Direct, place: Direct, now: Time) {
        let from = stop(message.from, message.flow, was);
        // Most new messages belong to short flows, which need no entry, because a second lane opens only when the first is full.
        let may_have_lanes = message.flow >> FLOW_ORDER_BITS > 0 || message.sequence >= FLOW_FIRST_WINDOW - 1;
        if message.flow == 0 || was.is_none() && !may_have_lanes && self.next.get(&from).is_none() {
            return;
        }
        if let Some(skipped) = self.next.of(from, now).replace(place).filter(|before| *before != place) {
            self.skipped_by.of(stop(message.from, message.flow, skipped), now).get_or_insert(message.flow);
        }
    }

    /// Returns whether another lane has overtaken a message that comes back from `place`.
    pub(crate) fn is_overtaken(&self, message: MessageKey, place: Direct) -> bool {
        let lane = self.skipped_by.get(&stop(message.sender, message.flow, place)).copied().flatten();
        lane.is_some_and(|lane| lane != message.flow)
    }

    /// Removes expired entries.
    pub(crate) fn tick(&mut self, now: Time) {
        self.next.tick(now);
        self.skipped_by.tick(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial, frame::Kind};

    const FIRST: u32 = 5;
    const SECOND: u32 = FIRST | 1 << FLOW_ORDER_BITS;

    #[test]
    fn only_a_message_from_an_address_that_another_lane_has_skipped_is_overtaken() {
        let [sender, a, b, c] =
            [1, 2, 3, 4].map(|node| Direct { node: NodeId(node), boot: Boot(1), serial: Serial(1) });
        let header = |flow| Header { from: sender, flow, ..Header::new(Kind::Tell) };
        let key = |flow| MessageKey { sender, flow, sequence: 0 };
        let mut places = SkippedPlaces::default();
        places.sent_on(&header(FIRST), a, b, Time::ZERO);
        places.sent_on(&header(FIRST), b, c, Time::ZERO);
        assert!(!places.is_overtaken(key(SECOND), a) && !places.is_overtaken(key(SECOND), b));
        places.sent_on(&header(SECOND), a, c, Time::ZERO);
        assert!(places.is_overtaken(key(FIRST), b));
        assert!(!places.is_overtaken(key(FIRST), a) && !places.is_overtaken(key(FIRST + 1), b));
    }
}

//! Detects that a message was overtaken by another lane of its flow, after its name has moved twice.
//!
//! Sequence numbers order the messages of one lane, but not the lanes. All lanes do leave an address in one order, so earlier messages
//! are at later addresses. If messages have gone from A to B, and one now goes from A or from its sender to C, then B was *skipped*.
//! Whatever still comes back from B has been overtaken.

use super::{MessageKey, RecentlyUsed};
use odeon_protocol::{
    Direct, Time,
    frame::{FLOW_ORDER_BITS, FLOW_ORDER_MASK, Header, flow_bit},
    limits::FLOW_FIRST_WINDOW,
};

/// The number of addresses that a trail keeps. An address that is not listed counts as older than the listed ones.
const TRAIL_MAX: usize = 16;

/// A sender and the ordering id of its lanes.
type Lanes = (Direct, u32);

const fn lanes_of(sender: Direct, flow: u32) -> Lanes {
    (sender, flow & FLOW_ORDER_MASK)
}

/// The addresses that may have messages of some lanes, oldest first. One is listed twice if it got messages again that it had returned.
#[derive(Debug, Default)]
struct Trail(Vec<Direct>);

impl Trail {
    /// Records that a message goes from `was` to `place`, and returns the addresses that it skips.
    fn pass(&mut self, was: Direct, place: Direct) -> impl Iterator<Item = Direct> {
        self.0.drain(..self.0.len().saturating_sub(TRAIL_MAX));
        if !was.is_none() && !self.0.contains(&was) {
            self.0.insert(0, was);
        }
        let ahead = self.0.iter().position(|known| *known == was).map_or(0, |left| left + 1);
        if !self.0[ahead..].contains(&place) {
            self.0.push(place);
        }
        self.0[ahead..].iter().copied().filter(move |known| *known != place)
    }
}

/// The addresses that lanes have skipped.
#[derive(Debug, Default)]
pub(crate) struct SkippedPlaces {
    trails: RecentlyUsed<Lanes, Trail>,
    /// The lanes that have skipped each address, as a bit for each lane.
    skipped_by: RecentlyUsed<(Lanes, Direct), u64>,
}

impl SkippedPlaces {
    /// Records that a message which was at `was` is sent to `place`. A new message was at `Direct::NONE`.
    pub(crate) fn sent_on(&mut self, message: &Header, was: Direct, place: Direct, now: Time) {
        let lanes = lanes_of(message.from, message.flow);
        // Most new messages belong to short flows, which need no entry, because a second lane opens only when the first is full.
        let may_have_lanes = message.flow >> FLOW_ORDER_BITS > 0 || message.sequence >= FLOW_FIRST_WINDOW - 1;
        if message.flow == 0 || was.is_none() && !may_have_lanes && self.trails.get(&lanes).is_none() {
            return;
        }
        for skipped in self.trails.of(lanes, now).pass(was, place) {
            *self.skipped_by.of((lanes, skipped), now) |= flow_bit(message.flow);
        }
    }

    /// Returns whether another lane has overtaken a message that comes back from `place`.
    pub(crate) fn is_overtaken(&self, message: MessageKey, place: Direct) -> bool {
        let skippers = self.skipped_by.get(&(lanes_of(message.sender, message.flow), place));
        skippers.is_some_and(|skippers| skippers & !flow_bit(message.flow) != 0)
    }

    /// Removes expired entries.
    pub(crate) fn tick(&mut self, now: Time) {
        self.trails.tick(now);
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

//! Preserves message order after a name has moved away from this host.
//!
//! A message that another agent sent to the name's old address is bounced: it goes back to that agent, which resends it to the new address.
//! Later messages of the same flow to the old address must be bounced too, or they could overtake it.
//!
//! - **BO-1.** At most [`BOUNCED_KEPT`] flows are remembered. The oldest are evicted first.

use odeon_protocol::{Direct, fast_hash::FastHash, frame::Header, limits::BOUNCED_KEPT};
use std::collections::{HashSet, VecDeque};

/// The sender, the flow and the address that the messages were sent to.
type BouncedWay = (Direct, u32, Direct);

/// The flows whose messages to an outdated address have been bounced.
#[derive(Debug, Default)]
pub(super) struct Bounced {
    ways: HashSet<BouncedWay, FastHash>,
    oldest: VecDeque<BouncedWay>,
}

impl Bounced {
    /// Records that a message to `place` is bounced to its sender's agent.
    pub(super) fn add(&mut self, message: &Header, place: Direct) {
        let way = (message.from, message.flow, place);
        if message.flow == 0 || place.is_none() || !self.ways.insert(way) {
            return;
        }
        self.oldest.push_back(way);
        if self.oldest.len() > BOUNCED_KEPT
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.ways.remove(&oldest);
        }
    }

    /// Returns whether an earlier message of this sender and flow to `place` was bounced.
    pub(super) fn has(&self, sender: Direct, flow: u32, place: Direct) -> bool {
        !self.ways.is_empty() && self.ways.contains(&(sender, flow, place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial, frame::Kind};

    #[test]
    fn a_full_table_evicts_the_oldest_flow_for_a_new_one() {
        let [from, place] = [1, 2].map(|node| Direct { node: NodeId(node), boot: Boot(1), serial: Serial(1) });
        let mut bounced = Bounced::default();
        let newest = BOUNCED_KEPT as u32 + 1;
        (1..=newest).for_each(|flow| bounced.add(&Header { from, flow, ..Header::new(Kind::Tell) }, place));
        assert_eq!([1, 2, newest].map(|flow| bounced.has(from, flow, place)), [false, true, true]);
        assert_eq!((bounced.ways.len(), bounced.oldest.len()), (BOUNCED_KEPT, BOUNCED_KEPT));
    }
}

//! Tracks the outstanding messages of each troupe member.
//!
//! Senders know only the troupe, not the member that got a message. When a member is lost, this agent therefore tells them which of their
//! messages were lost with it.
//!
//! - **HA-1.** A message is tracked from when it is sent to the member until it is reported as settled or is returned.
//! - **HA-2.** The outstanding sequence numbers of a flow span at most [`Ring::BITS`], because the flow's window bounds them.

use odeon_protocol::{Direct, fast_hash::FastHash, frame::Header, ring::Ring};
use std::collections::HashMap;

/// A sender and the number that it gave to one of its flows.
pub(super) type NumberedFlow = (Direct, u32);

/// The sequence numbers of one flow that are outstanding at one member.
#[derive(Debug)]
struct MemberNumbers {
    /// The troupe that the messages were sent to.
    troupe: Direct,
    latest: u32,
    open: Ring,
}

impl MemberNumbers {
    fn add(&mut self, number: u32) {
        self.open.make_room(self.latest, number);
        if self.open.is_empty() || number.wrapping_sub(self.latest) < u32::MAX / 2 {
            self.latest = number;
        }
        self.open.set(number);
    }

    /// Removes a sequence number, and returns whether it was outstanding.
    fn remove(&mut self, number: u32) -> bool {
        let was_there = self.latest.wrapping_sub(number) < self.open.bits() && self.open.has(number);
        if was_there {
            self.open.clear(number);
        }
        was_there
    }
}

/// The outstanding messages, by member and flow.
#[derive(Debug, Default)]
pub(super) struct HandedMessages {
    members: HashMap<Direct, HashMap<NumberedFlow, MemberNumbers, FastHash>, FastHash>,
}

impl HandedMessages {
    /// Records that a message for `troupe` is sent to `member`.
    pub(super) fn add(&mut self, troupe: Direct, member: Direct, message: &Header) {
        if message.flow != 0 {
            let flows = self.members.entry(member).or_default();
            let begin = || MemberNumbers { troupe, latest: message.sequence, open: Ring::default() };
            flows.entry((message.from, message.flow)).or_insert_with(begin).add(message.sequence);
        }
    }

    /// Removes `count` messages of a flow, starting at `first`, that the member has settled or returned. Returns how many were tracked.
    pub(super) fn remove(&mut self, member: Direct, flow: NumberedFlow, first: u32, count: u32) -> u32 {
        let Some(flows) = self.members.get_mut(&member) else { return 0 };
        let Some(numbers) = flows.get_mut(&flow) else { return 0 };
        let had = (0..count.min(Ring::BITS)).filter(|offset| numbers.remove(first.wrapping_add(*offset))).count();
        if numbers.open.is_empty() {
            self.forget(member, flow);
        }
        had as u32
    }

    /// Removes a returned message whose member is not known. Returns the member that had it.
    pub(super) fn remove_from_any(&mut self, flow: NumberedFlow, number: u32) -> Option<Direct> {
        let has_it = |flows: &HashMap<NumberedFlow, MemberNumbers, FastHash>| {
            flows.get(&flow).is_some_and(|has| has.open.has(number))
        };
        let member = self.members.iter().find_map(|(member, flows)| has_it(flows).then_some(*member))?;
        (self.remove(member, flow, number, 1) > 0).then_some(member)
    }

    fn forget(&mut self, member: Direct, flow: NumberedFlow) -> Option<MemberNumbers> {
        let flows = self.members.get_mut(&member)?;
        let numbers = flows.remove(&flow);
        if flows.is_empty() {
            self.members.remove(&member);
        }
        numbers
    }

    /// Returns the member, troupe and flow of every flow with outstanding messages at a member that matches `fits`.
    pub(super) fn flows(&self, fits: impl Fn(Direct) -> bool) -> Vec<(Direct, Direct, NumberedFlow)> {
        let members = self.members.iter().filter(|(member, _)| fits(**member));
        let of = |(member, flows): (&Direct, &HashMap<NumberedFlow, MemberNumbers, FastHash>)| {
            let member = *member;
            flows.iter().map(move |(flow, numbers)| (member, numbers.troupe, *flow)).collect::<Vec<_>>()
        };
        let mut all: Vec<_> = members.flat_map(of).collect();
        all.sort_unstable();
        all
    }

    /// Removes the outstanding messages of a flow at a lost member, and returns their sequence numbers as ranges.
    pub(super) fn take(&mut self, member: Direct, flow: NumberedFlow) -> Vec<(u32, u32)> {
        self.forget(member, flow).map(|numbers| numbers.open.ranges(numbers.latest)).unwrap_or_default()
    }

    /// Removes the messages of senders that are gone. Returns how many each member had.
    pub(super) fn forget_senders(&mut self, fits: impl Fn(Direct) -> bool) -> Vec<(Direct, u32)> {
        let mut had = Vec::new();
        self.members.retain(|member, flows| {
            let theirs = flows.extract_if(|(from, _), _| fits(*from)).map(|(_, numbers)| numbers.open.count()).sum();
            had.push((*member, theirs));
            !flows.is_empty()
        });
        had
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial, frame::Kind};

    fn at(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
    }

    fn message(sequence: u32) -> Header {
        Header { from: at(1), flow: 5, sequence, ..Header::new(Kind::Tell) }
    }

    #[test]
    fn outstanding_messages_are_reported_with_their_sequence_numbers() {
        let mut handed = HandedMessages::default();
        for number in u32::MAX - 2..=u32::MAX {
            handed.add(at(4), at(9), &message(number));
        }
        handed.add(at(4), at(9), &message(0));
        handed.add(at(4), at(8), &message(1));
        assert_eq!([(); 2].map(|()| handed.remove(at(9), (at(1), 5), u32::MAX - 1, 1)), [1, 0]);
        assert_eq!(handed.flows(|member| member == at(9)), [(at(9), at(4), (at(1), 5))]);
        assert_eq!(handed.take(at(9), (at(1), 5)), [(u32::MAX - 2, 1), (u32::MAX, 2)]);
        handed.remove(at(8), (at(1), 5), 1, 1);
        assert!(handed.members.is_empty());
    }

    #[test]
    fn a_message_returned_by_an_unknown_member_is_not_reported_as_lost() {
        let mut handed = HandedMessages::default();
        handed.add(at(4), at(8), &message(3));
        handed.add(at(4), at(9), &message(4));
        assert_eq!([(); 2].map(|()| handed.remove_from_any((at(1), 5), 4)), [Some(at(9)), None]);
        assert_eq!(handed.flows(|_| true), [(at(8), at(4), (at(1), 5))]);
    }

    #[test]
    fn the_messages_of_a_removed_sender_are_not_reported() {
        let mut handed = HandedMessages::default();
        handed.add(at(4), at(9), &message(3));
        assert_eq!(handed.forget_senders(|from| from == at(1)), [(at(9), 1)]);
        assert!(handed.flows(|_| true).is_empty());
    }
}

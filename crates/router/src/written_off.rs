//! Detects messages that reappear late, so that they are not reported twice or handled out of order. There are three cases:
//!
//! - **Written off.** Another agent was unreachable, so the message was returned with `may_have_run`, or the ask failed. If that agent
//!   later returns or forwards the message, it is dropped, because the sender already has an outcome.
//! - **Overtaken.** A message comes back for rerouting, but later messages of its flow have already gone to the new address. It is returned
//!   to its sender, because it would be handled out of order.
//! - **Replaced.** A message came back and was retransmitted to another address. The original stays queued for the other agent until that
//!   agent acknowledges it. If that agent is lost, the original must not be returned with `may_have_run`.
//!
//! The following invariants hold:
//!
//! - **W-1.** Entries outlive the sender's process, because its messages may still be handled.
//! - **W-2.** An entry is kept for [`COMES_BACK_FOR`], even if the incarnation that had the message dies, because the next incarnation may
//!   return it. At most [`WRITTEN_OFF_KEPT`] entries of each kind are kept (written-off messages, retransmitted messages and flows). The
//!   oldest are evicted first.
//! - **W-3.** A flow has no entry while all its messages have gone to one address, because none of them can have overtaken another.
//!   The first messages to a new actor therefore leave nothing behind.

mod skipped;

use super::handed::NumberedFlow;
use odeon_protocol::{
    Direct, Time,
    fast_hash::FastHash,
    frame::{Header, flags},
    limits::{COMES_BACK_FOR, WRITTEN_OFF_KEPT},
    ring::Ring,
};
use skipped::SkippedPlaces;
use std::{
    collections::{HashMap, VecDeque},
    hash::Hash,
};

/// Identifies a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MessageKey {
    pub(crate) sender: Direct,
    pub(crate) flow: u32,
    pub(crate) sequence: u32,
}

/// Returns the key of a message. The key is not unique for messages outside a flow (flow 0).
pub(super) const fn message_of(header: &Header) -> MessageKey {
    MessageKey { sender: header.from, flow: header.flow, sequence: header.sequence }
}

/// Returns the key of the original message, given the header of its returned frame.
pub(super) const fn message_back(returned: &Header) -> MessageKey {
    MessageKey { sender: returned.to, flow: returned.flow, sequence: returned.sequence }
}

/// The latest destinations of a flow whose messages were routed by name.
#[derive(Clone, Copy, Debug, Default)]
struct SentOn {
    /// The destination and sequence number of the latest message.
    message: Option<(Direct, u32)>,
    /// The address that has bounced every message that went anywhere else.
    bounced_by: Option<Direct>,
    /// The destination and sequence number of the latest fence that was routed by name.
    fence: Option<(Direct, u32)>,
}

impl SentOn {
    fn overtakes(&self, number: u32, place: Direct) -> bool {
        let is_elsewhere = |to: Direct| to != place && !(to.node == place.node && to.boot < place.boot);
        let overtakes = |(to, later): (Direct, u32)| is_elsewhere(to) && is_before(number, later);
        self.message.is_some_and(overtakes) || self.fence.is_some_and(overtakes)
    }
}

/// A table that forgets entries which were not used for [`COMES_BACK_FOR`].
#[derive(Debug)]
struct RecentlyUsed<K, V> {
    /// A forgotten value becomes `None` instead of being removed, because its key is still in `oldest`.
    all: HashMap<K, (Time, Option<V>), FastHash>,
    oldest: VecDeque<(Time, K)>,
}

impl<K, V> Default for RecentlyUsed<K, V> {
    fn default() -> Self {
        Self { all: HashMap::default(), oldest: VecDeque::new() }
    }
}

impl<K: Copy + Eq + Hash, V: Default> RecentlyUsed<K, V> {
    /// Returns the entry for `key`, creating it if necessary, and marks it as used.
    fn of(&mut self, key: K, now: Time) -> &mut V {
        if !self.all.contains_key(&key) {
            self.oldest.push_back((now, key));
            if self.oldest.len() > WRITTEN_OFF_KEPT
                && let Some((_, oldest)) = self.oldest.pop_front()
            {
                self.all.remove(&oldest);
            }
        }
        let (at, known) = self.all.entry(key).or_default();
        *at = now;
        known.get_or_insert_default()
    }

    fn forget(&mut self, key: &K) {
        if !self.all.is_empty()
            && let Some((_, known)) = self.all.get_mut(key)
        {
            *known = None;
        }
    }

    fn get(&self, key: &K) -> Option<&V> {
        if self.all.is_empty() { None } else { self.all.get(key).and_then(|(_, known)| known.as_ref()) }
    }

    fn tick(&mut self, now: Time) {
        while let Some((_, key)) = self.oldest.pop_front_if(|(at, _)| is_old(*at, now)) {
            let used = self.all.get(&key).map(|(at, _)| *at).filter(|at| !is_old(*at, now));
            match used {
                Some(at) => self.oldest.push_back((at, key)),
                None => drop(self.all.remove(&key)),
            }
        }
        if self.all.is_empty() {
            self.all.shrink_to(64);
        }
    }
}

/// The records that identify written-off, overtaken and replaced messages.
#[derive(Debug, Default)]
pub(super) struct WrittenOff {
    given_back: RecentlyUsed<MessageKey, ()>,
    /// The messages that came back for rerouting, each with the number of times that it did.
    came_back: RecentlyUsed<MessageKey, u32>,
    sent_on: RecentlyUsed<NumberedFlow, SentOn>,
    /// The last message that needed no entry (W-3), and its destination.
    unrecorded: Option<(MessageKey, Direct)>,
    pub(super) skipped: SkippedPlaces,
}

impl WrittenOff {
    /// Records a message that was returned to its sender with `may_have_run`.
    pub(super) fn add(&mut self, message: MessageKey, now: Time) {
        if message.flow != 0 {
            self.given_back.of(message, now);
        }
    }

    /// Returns whether this returned message has already been written off.
    pub(super) fn has(&self, returned: &Header) -> bool {
        self.given_back.get(&message_back(returned)).is_some()
    }

    /// Records a message that came back for rerouting. Returns the number of the new retransmission.
    pub(super) fn came_back(&mut self, returned: &Header, now: Time) -> u8 {
        if returned.flow == 0 {
            return 0;
        }
        let returns = self.came_back.of(message_back(returned), now);
        *returns = returns.wrapping_add(1);
        copy_after(*returns)
    }

    /// Returns how often a message has come back for rerouting.
    pub(super) fn returns(&self, message: MessageKey) -> u32 {
        self.came_back.get(&message).copied().unwrap_or(0)
    }

    /// Returns whether this transmission of the message came back and was replaced by a later one.
    pub(super) fn has_come_back(&self, message: &Header) -> bool {
        self.came_back
            .get(&message_of(message))
            .is_some_and(|returns| message.copy() != u16::from(copy_after(*returns)))
    }

    /// Like [`Self::sent_on`], for a message that has not been sent to any address before.
    pub(super) fn first_sent_on(&mut self, message: &Header, place: Direct, now: Time) {
        let previous = MessageKey { sequence: message.sequence.wrapping_sub(1), ..message_of(message) };
        let has_one_destination = message.has(flags::OPENS) || self.unrecorded == Some((previous, place));
        if has_one_destination && self.sent_on.get(&(message.from, message.flow)).is_none() {
            self.unrecorded = Some((message_of(message), place));
        } else {
            self.sent_on(message, place, now);
        }
    }

    /// Records that a message which is routed by name is sent to `place`.
    pub(super) fn sent_on(&mut self, message: &Header, place: Direct, now: Time) {
        if message.flow == 0 {
            return;
        }
        let flow = self.sent_on.of((message.from, message.flow), now);
        let number = message.sequence;
        flow.bounced_by = None;
        // Messages to one address stay in order, so keep the highest sequence number.
        if !flow.message.is_some_and(|(to, latest)| to == place && is_before(number, latest)) {
            flow.message = Some((place, number));
        }
    }

    /// Like [`Self::sent_on`], for a message that the agent of the address `was` has bounced.
    pub(super) fn bounced_on(&mut self, message: &Header, was: Direct, place: Direct, now: Time) {
        if message.flow == 0 {
            return;
        }
        let key = (message.from, message.flow);
        let before = *self.sent_on.of(key, now);
        self.sent_on(message, place, now);
        if before.bounced_by == Some(was) || before.message.is_none_or(|(to, _)| to == was) {
            self.sent_on.of(key, now).bounced_by = Some(was);
        }
    }

    /// Records the destination of a fence that was routed by name. A fence that came back updates the entry only if it is the recorded one.
    pub(super) fn fence(&mut self, fence: &Header, place: Direct, is_first: bool, now: Time) {
        let key = (fence.from, fence.flow);
        let number = fence.sequence;
        let is_known =
            || self.sent_on.get(&key).is_some_and(|flow| flow.fence.is_some_and(|(_, known)| known == number));
        if fence.flow != 0 && (is_first || is_known()) {
            self.sent_on.of(key, now).fence = Some((place, number));
        }
    }

    /// Returns whether a later message of the same flow went to an address other than `place`, the original destination of this message.
    ///
    /// An earlier incarnation of the agent at `place` counts as the same address, because the current incarnation returns its messages.
    pub(super) fn is_overtaken(&self, key: MessageKey, place: Direct) -> bool {
        self.sent_on.get(&(key.sender, key.flow)).is_some_and(|flow| flow.overtakes(key.sequence, place))
    }

    /// Like [`Self::is_overtaken`], for a message that the agent of `place` has bounced without passing it to a worker.
    ///
    /// An agent bounces such messages in the order in which they were sent, so those that it bounced earlier have not overtaken this one.
    /// They can have higher numbers, because threads that share a flow number a message before they queue it.
    pub(super) fn is_overtaken_since_bounce(&self, key: MessageKey, place: Direct) -> bool {
        self.sent_on.get(&(key.sender, key.flow)).is_some_and(|flow| {
            let message = flow.message.filter(|_| flow.bounced_by != Some(place));
            SentOn { message, ..*flow }.overtakes(key.sequence, place)
        })
    }

    /// Returns the destination of a message, if it is the latest one of its flow that was routed by name.
    pub(super) fn destination(&self, key: MessageKey) -> Option<Direct> {
        let (place, latest) = self.sent_on.get(&(key.sender, key.flow))?.message?;
        (latest == key.sequence).then_some(place)
    }

    /// Forgets any earlier message or flow with the same numbers as this new message, because processes reuse numbers.
    pub(super) fn begins(&mut self, message: &Header) {
        if message.flow == 0 {
            return;
        }
        self.given_back.forget(&message_of(message));
        self.came_back.forget(&message_of(message));
        if message.has(flags::OPENS) {
            self.sent_on.forget(&(message.from, message.flow));
            self.unrecorded.take_if(|(key, _)| key.sender == message.from && key.flow == message.flow);
        }
    }

    /// Removes expired entries.
    pub(super) fn tick(&mut self, now: Time) {
        self.given_back.tick(now);
        self.came_back.tick(now);
        self.sent_on.tick(now);
        self.skipped.tick(now);
    }
}

/// Returns the number of a message's transmission, for which a header has four bits.
const fn copy_after(returns: u32) -> u8 {
    (returns % 16) as u8
}

fn is_old(at: Time, now: Time) -> bool {
    now.since(at) >= COMES_BACK_FOR
}

/// Returns whether the sequence number `one` precedes `other`, allowing for wraparound.
const fn is_before(one: u32, other: u32) -> bool {
    one != other && other.wrapping_sub(one) <= Ring::BITS
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial, frame::Kind};

    fn at(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(2), serial: Serial(serial) }
    }

    fn sent(sequence: u32) -> Header {
        Header { from: at(1), flow: 3, sequence, ..Header::new(Kind::Tell) }
    }

    fn back(sequence: u32, from: u64) -> Header {
        Header { from: at(from), to: at(1), flow: 3, sequence, ..Header::new(Kind::Returned) }
    }

    fn is_overtaken(all: &WrittenOff, number: u32, place: u64) -> bool {
        all.is_overtaken(message_of(&sent(number)), at(place))
    }

    #[test]
    fn written_off_messages_are_remembered_until_they_expire() {
        let mut all = WrittenOff::default();
        all.add(message_of(&sent(4)), Time::ZERO);
        assert!(all.has(&back(4, 2)) && !all.has(&back(5, 2)));
        all.tick(Time::ZERO);
        assert!(all.has(&back(4, 2)));
        all.tick(Time::ZERO + COMES_BACK_FOR);
        assert!(!all.has(&back(4, 2)) && all.given_back.oldest.is_empty());
    }

    #[test]
    fn a_flow_that_reuses_a_number_inherits_nothing() {
        let mut all = WrittenOff::default();
        let first = Header { flags: flags::OPENS, ..sent(0) };
        all.add(message_of(&first), Time::ZERO);
        all.came_back(&back(0, 2), Time::ZERO);
        all.sent_on(&sent(3), at(9), Time::ZERO);
        assert!(all.has(&back(0, 2)) && all.has_come_back(&first) && is_overtaken(&all, 0, 2));
        all.begins(&first);
        assert!(!all.has(&back(0, 2)) && !all.has_come_back(&first) && !is_overtaken(&all, 0, 2));
    }

    #[test]
    fn a_returned_message_is_overtaken_if_a_later_one_went_to_another_address() {
        let mut all = WrittenOff::default();
        (1..=2).for_each(|sequence| all.sent_on(&sent(sequence), at(8), Time::ZERO));
        assert!(is_overtaken(&all, 1, 7) && is_overtaken(&all, u32::MAX, 7));
        assert!(!is_overtaken(&all, 2, 7) && !is_overtaken(&all, 3, 7), "neither the last message nor later ones");
        assert!(!is_overtaken(&all, 1, 8), "messages to one address stay in order");
        assert!(!all.is_overtaken(MessageKey { sender: at(1), flow: 4, sequence: 1 }, at(7)));
        all.sent_on(&sent(1), at(9), Time::ZERO);
        assert!(!is_overtaken(&all, 2, 8) && is_overtaken(&all, 0, 8));
    }

    #[test]
    fn a_flow_is_recorded_only_once_its_messages_have_two_destinations() {
        let mut all = WrittenOff::default();
        all.first_sent_on(&Header { flags: flags::OPENS, ..sent(0) }, at(8), Time::ZERO);
        (1..=2).for_each(|sequence| all.first_sent_on(&sent(sequence), at(8), Time::ZERO));
        assert!(all.sent_on.all.is_empty());
        all.first_sent_on(&sent(3), at(9), Time::ZERO);
        assert!(is_overtaken(&all, 2, 8));
    }

    #[test]
    fn a_flow_is_recorded_if_the_destination_of_an_earlier_message_is_unknown() {
        let mut all = WrittenOff::default();
        all.first_sent_on(&Header { flags: flags::OPENS, ..sent(0) }, at(8), Time::ZERO);
        all.first_sent_on(&sent(2), at(8), Time::ZERO);
        assert!(is_overtaken(&all, 1, 7));
    }

    #[test]
    fn a_fence_counts_until_it_expires_although_earlier_ones_are_resent_after_it() {
        let mut all = WrittenOff::default();
        all.sent_on(&sent(1), at(8), Time::ZERO);
        all.fence(&sent(6), at(8), true, Time::ZERO);
        // Both messages come back and are rerouted to another address.
        assert!(!is_overtaken(&all, 1, 8));
        all.sent_on(&sent(1), at(9), Time::ZERO);
        all.fence(&sent(6), at(9), false, Time::ZERO);
        assert!(is_overtaken(&all, 2, 7) && !is_overtaken(&all, 1, 9));
        all.fence(&sent(5), at(7), false, Time::ZERO + COMES_BACK_FOR / 2);
        assert!(is_overtaken(&all, 2, 7), "a fence that was addressed directly changes nothing");
        all.fence(&sent(6), at(9), false, Time::ZERO + COMES_BACK_FOR / 2);
        all.tick(Time::ZERO + COMES_BACK_FOR);
        assert!(is_overtaken(&all, 2, 7), "using the entry has extended its lifetime");
        all.tick(Time::ZERO + 2 * COMES_BACK_FOR);
        assert!(!is_overtaken(&all, 2, 7) && all.sent_on.oldest.is_empty());
    }

    #[test]
    fn a_full_table_evicts_the_oldest_entry_for_a_new_one() {
        let mut table = RecentlyUsed::<u32, ()>::default();
        table.of(1, Time::ZERO);
        table.of(2, Time::ZERO);
        // Padding the queue is much faster than a million insertions.
        table.oldest.resize(WRITTEN_OFF_KEPT, (Time::ZERO, 0));
        table.of(3, Time::ZERO);
        assert_eq!([1, 2, 3].map(|key| table.get(&key).is_some()), [false, true, true]);
        assert_eq!(table.oldest.len(), WRITTEN_OFF_KEPT);
    }
}

//! Tracks who listens for dead letters, and what each listener has missed. It does no I/O.

use odeon_protocol::{DeadLetter, NodeId, WorkerId, limits::DEAD_LETTERS_KEPT};
use std::collections::{BTreeMap, BTreeSet};

/// The listeners, and the dead letters that are queued for other hosts.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    /// The local listeners, each with the number of letters that it missed since the last one.
    pub(super) local: BTreeMap<WorkerId, u64>,
    /// The other hosts that have listeners.
    remote: BTreeMap<NodeId, OutgoingLetters>,
}

/// The dead letters that are queued for another host.
#[derive(Debug, Default)]
struct OutgoingLetters {
    waiting: Vec<DeadLetter>,
    missed: u64,
    /// Whether a request is in flight. New letters wait for its reply.
    busy: bool,
}

impl OutgoingLetters {
    fn push(&mut self, letter: &DeadLetter) -> u64 {
        if self.waiting.len() == DEAD_LETTERS_KEPT {
            self.missed = self.missed.saturating_add(letter.stands_for());
            return u64::from(letter.count);
        }
        let missed = std::mem::take(&mut self.missed).saturating_add(letter.missed);
        self.waiting.push(DeadLetter { missed, ..letter.clone() });
        0
    }
}

impl Listeners {
    pub(super) fn has_remote(&self) -> bool {
        !self.remote.is_empty()
    }

    /// Sets the other hosts that have listeners, and drops the queues of all others.
    pub(super) fn set_remote(&mut self, listening: BTreeSet<NodeId>) {
        self.remote.retain(|node, _| listening.contains(node));
        for node in listening {
            self.remote.entry(node).or_default();
        }
    }

    /// Queues a letter for the other hosts. Returns the number of letters for which there was no room.
    pub(super) fn queue(&mut self, letter: &DeadLetter) -> u64 {
        self.remote.values_mut().map(|outgoing| outgoing.push(letter)).sum()
    }

    /// Takes the queued letters of each host that has no request in flight.
    pub(super) fn begin_requests(&mut self) -> Vec<(NodeId, Vec<DeadLetter>)> {
        let due = self.remote.iter_mut().filter(|(_, outgoing)| !outgoing.busy && !outgoing.waiting.is_empty());
        let begin = |(node, outgoing): (&NodeId, &mut OutgoingLetters)| {
            outgoing.busy = true;
            (*node, std::mem::take(&mut outgoing.waiting))
        };
        due.map(begin).collect()
    }

    /// Ends the request to a host, of whose letters `lost` have not arrived.
    pub(super) fn end_request(&mut self, node: NodeId, lost: u64) {
        if let Some(outgoing) = self.remote.get_mut(&node) {
            outgoing.busy = false;
            outgoing.missed = outgoing.missed.saturating_add(lost);
        }
    }

    /// Offers a letter to each local listener with `send`, which returns whether there was room. Returns the number of letters that
    /// were missed.
    pub(super) fn offer(&mut self, letter: &DeadLetter, mut send: impl FnMut(WorkerId, DeadLetter) -> bool) -> u64 {
        let mut left_out = 0;
        for (process, before) in &mut self.local {
            let missed = std::mem::take(before).saturating_add(letter.missed);
            if !send(*process, DeadLetter { missed, ..letter.clone() }) {
                *before = missed.saturating_add(u64::from(letter.count));
                left_out += u64::from(letter.count);
            }
        }
        left_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Frame, Header, Kind};

    fn letter() -> DeadLetter {
        DeadLetter::of_frame(&Frame::new(Header::new(Kind::Returned), &[], b"body"), "h1")
    }

    #[test]
    fn a_host_gets_one_request_at_a_time_and_learns_of_a_lost_one() {
        let mut listeners = Listeners::default();
        let host = NodeId(2);
        listeners.set_remote([host].into());
        listeners.queue(&letter());
        assert_eq!(listeners.begin_requests(), [(host, vec![letter()])]);
        listeners.queue(&letter());
        assert_eq!(listeners.begin_requests(), []);
        listeners.end_request(host, 1);
        listeners.queue(&letter());
        assert_eq!(listeners.begin_requests(), [(host, vec![letter(), DeadLetter { missed: 1, ..letter() }])]);
    }

    #[test]
    fn a_slow_listener_learns_what_it_missed_and_delays_no_other() {
        let slow = WorkerId(1);
        let fast = WorkerId(2);
        let mut listeners = Listeners { local: [(slow, 0), (fast, 0)].into(), ..Listeners::default() };
        assert_eq!(listeners.offer(&letter(), |process, _| process == fast), 1);
        let mut received = Vec::new();
        let left_out = listeners.offer(&letter(), |process, letter| {
            received.push((process, letter.missed));
            true
        });
        assert_eq!((left_out, received), (0, vec![(slow, 1), (fast, 0)]));
    }

    #[test]
    fn letters_beyond_a_full_queue_are_counted_in_the_next_one() {
        let letter = DeadLetter { missed: 2, ..letter() };
        let mut outgoing = OutgoingLetters::default();
        let left_out: u64 = (0..DEAD_LETTERS_KEPT + 3).map(|_| outgoing.push(&letter)).sum();
        assert_eq!((outgoing.waiting.len(), left_out, outgoing.missed), (DEAD_LETTERS_KEPT, 3, 9));
        outgoing.waiting.clear();
        assert_eq!(outgoing.push(&letter), 0);
        assert_eq!((outgoing.waiting[0].missed, outgoing.missed), (11, 0));
    }
}

//! Publishes dead letters (returned messages) to listeners on this host and on other hosts.
//!
//! ```text
//! router, processes ──▶ deliver ──┬──▶ listening processes of this host
//!                                 └──▶ hosts where somebody listens ──▶ their listening processes
//! ```
//!
//! - **L-1.** Each host announces whether it has listeners, in the same way as it announces its capabilities.
//! - **L-2.** While no host has a listener, no dead letters are sent or stored.
//! - **L-3.** Each dead letter carries the number of letters that were skipped for that listener since the previous one.

use super::{CALL_WAIT, Controller};
use crate::observe::letters::RecentLetters;
use odeon_cluster::Liveness;
use odeon_protocol::{
    DeadLetter, NodeId, WorkerId,
    api::DeadLetterRow,
    control::FromAgent,
    frame::Frame,
    limits::DEAD_LETTERS_KEPT,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::clock::now;
use std::collections::{BTreeMap, BTreeSet};

/// The listeners, and the dead letters that are queued for other hosts.
#[derive(Debug, Default)]
pub(super) struct LetterForwarding {
    /// The local listeners, each with the number of letters that it missed since the last one.
    here: BTreeMap<WorkerId, u64>,
    /// The other hosts that have listeners.
    there: BTreeMap<NodeId, OutgoingLetters>,
    /// Whether all processes have been notified that there is a listener.
    wanted: bool,
    /// Whether the other hosts have been notified that this host has a listener.
    hears: bool,
    recent: RecentLetters,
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

impl Controller {
    /// Subscribes a process to dead letters, or unsubscribes it.
    pub(super) fn on_listen(&mut self, process: WorkerId, listen: bool) {
        if listen {
            self.letters.here.entry(process).or_default();
        } else if self.letters.here.remove(&process).is_none() {
            return;
        }
        self.want_letters();
    }

    /// Returns the recorded dead letters, and keeps recording for a while.
    pub(super) fn recent_letters(&mut self) -> Vec<DeadLetterRow> {
        let letters = self.letters.recent.request(now());
        self.want_letters();
        letters
    }

    /// Asks a newly admitted process to report its dead letters if there is a listener.
    pub(super) fn tell_letters_wanted(&self, process: WorkerId) {
        if self.letters.wanted {
            self.parts.router.control(process, &FromAgent::DeadLettersWanted { wanted: true });
        }
    }

    /// Updates the set of hosts that have listeners.
    pub(super) fn look_for_listeners(&mut self) {
        let me = self.me();
        let hosts = self.parts.convention.hosts();
        let listening: BTreeSet<NodeId> = hosts
            .iter()
            .filter(|host| host.node != me && host.hears_dead_letters && host.liveness != Liveness::Down)
            .map(|host| host.node)
            .collect();
        self.letters.there.retain(|node, _| listening.contains(node));
        for node in listening {
            self.letters.there.entry(node).or_default();
        }
        self.want_letters();
    }

    fn want_letters(&mut self) {
        let hears = !self.letters.here.is_empty() || self.letters.recent.is_recording(now());
        if std::mem::replace(&mut self.letters.hears, hears) != hears {
            self.parts.convention.set_hears_dead_letters(hears);
        }
        let wanted = hears || !self.letters.there.is_empty();
        if std::mem::replace(&mut self.letters.wanted, wanted) != wanted {
            self.parts.router.want_letters(wanted);
        }
    }

    /// Handles a message that was returned within a local process.
    pub(super) fn on_dead_letter(&mut self, letter: DeadLetter) {
        let letter = DeadLetter { host: self.parts.config.name.clone(), ..letter.bounded() };
        self.deliver(letter);
    }

    /// Handles a message that was returned to this host over the network, or from one local process to another.
    pub(super) fn on_came_back(&mut self, frame: &Frame, missed: u64) {
        self.deliver(DeadLetter { missed, ..DeadLetter::of_frame(frame, &self.parts.config.name) });
    }

    /// Handles dead letters from another host.
    pub(super) fn letters_from_peer(&mut self, letters: Vec<DeadLetter>) {
        letters.into_iter().map(DeadLetter::bounded).for_each(|letter| self.hear(letter));
    }

    fn deliver(&mut self, letter: DeadLetter) {
        let letter = self.with_name(letter);
        let left_out: u64 = self.letters.there.values_mut().map(|outgoing| outgoing.push(&letter)).sum();
        self.parts.metrics.letters_missed.add(left_out);
        let idle: Vec<_> = self.letters.there.iter().filter(|(_, out)| !out.busy).map(|(node, _)| *node).collect();
        idle.into_iter().for_each(|node| self.send_letters(node));
        self.hear(letter);
    }

    /// Sends a dead letter to the local listeners.
    fn hear(&mut self, letter: DeadLetter) {
        let letter = self.with_name(letter);
        self.letters.recent.record(&letter, now());
        for (process, before) in &mut self.letters.here {
            let missed = std::mem::take(before).saturating_add(letter.missed);
            let message = FromAgent::DeadLetter(Box::new(DeadLetter { missed, ..letter.clone() }));
            if !self.parts.router.control_if_room(*process, &message) {
                *before = missed.saturating_add(u64::from(letter.count));
                self.parts.metrics.letters_missed.add(u64::from(letter.count));
            }
        }
    }

    /// Sends the letters that are queued for a host, one request at a time.
    fn send_letters(&mut self, node: NodeId) {
        let Some(outgoing) = self.letters.there.get_mut(&node).filter(|outgoing| !outgoing.waiting.is_empty()) else {
            return;
        };
        outgoing.busy = true;
        let letters = std::mem::take(&mut outgoing.waiting);
        let lost = letters.iter().map(DeadLetter::stands_for).fold(0, u64::saturating_add);
        let convention = self.parts.convention.clone();
        let sent = async move { convention.call(node, PeerRequest::DeadLetters(letters), CALL_WAIT).await };
        self.begin(sent, move |controller, sent| {
            let arrived = matches!(sent, Ok(PeerReply::Done));
            if let Some(outgoing) = controller.letters.there.get_mut(&node) {
                outgoing.busy = false;
                outgoing.missed = outgoing.missed.saturating_add(if arrived { 0 } else { lost });
            }
            controller.send_letters(node);
        });
    }

    /// Adds the message's name to the letter, if a local worker knows the message type.
    fn with_name(&self, letter: DeadLetter) -> DeadLetter {
        if !letter.is_unnamed() {
            return letter;
        }
        match self.types.message_name(letter.type_id) {
            Some(name) => DeadLetter { message: name.to_owned(), ..letter },
            None => letter,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Header, Kind};

    #[test]
    fn what_is_too_much_for_a_host_is_counted_in_the_next_letter() {
        let frame = Frame::new(Header::new(Kind::Returned), &[], b"body");
        let letter = DeadLetter { missed: 2, ..DeadLetter::of_frame(&frame, "h1") };
        let mut outgoing = OutgoingLetters::default();
        let left_out: u64 = (0..DEAD_LETTERS_KEPT + 3).map(|_| outgoing.push(&letter)).sum();
        assert_eq!((outgoing.waiting.len(), left_out, outgoing.missed), (DEAD_LETTERS_KEPT, 3, 9));
        outgoing.waiting.clear();
        assert_eq!(outgoing.push(&letter), 0);
        assert_eq!((outgoing.waiting[0].missed, outgoing.missed), (11, 0));
    }
}

//! Handles the loss of processes and hosts. Open asks to them fail. Undelivered messages are returned or go to the name's next holder.

use super::{HoldTurn, Router, ask_key, members::is_own_fence, name_of};
use crate::{
    RouterEvent,
    asks::{LostAsk, Towards},
    back::Why,
    written_off::message_of,
};
use bytes::BytesMut;
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, WorkerId,
    control::{FromAgent, encode},
    erase::CollectTree,
    frame::{self, Class, Header, Kind, flags, kind_of, to_of},
    limits::{HELD_BYTES, UNREAD_BYTES},
    planted::{self, Fault},
};
use odeon_transport::{frame_io::Outbox, quic::Undelivered};
use std::collections::BTreeSet;
use tracing::warn;

impl Router {
    /// Withholds further messages from a process that is about to close its link, because it could no longer return them.
    ///
    /// They are rerouted only when the link has closed, so that they cannot overtake the messages that the process still returns.
    pub(crate) fn seal(&mut self, id: WorkerId, request: u64) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        process.withheld.get_or_insert_with(|| Outbox::with_urgent_limit(HELD_BYTES, UNREAD_BYTES));
        // The bulk class keeps the confirmation behind large messages.
        let header = Header { class: Class::Bulk, ..Header::new(Kind::Control) };
        process.push_urgent(|out| _ = frame::write(out, &header, &[], &encode(&FromAgent::Sealed { request })));
    }

    /// Handles the loss of a local process. Its open asks fail, and its queued messages are held for the name's next holder or returned.
    pub(crate) fn lost(&mut self, id: WorkerId, mut unsent: Vec<BytesMut>) {
        let Some(process) = self.processes.remove(&id) else { return };
        if let Some(withheld) = &process.withheld {
            withheld.abandon();
            unsent.extend(withheld.take_unsent());
        }
        let blocks = self.table.lose(id);
        let me = self.me;
        let is_lost =
            |place: Direct| place.node == me.node && place.boot == me.boot && blocks.contains(&place.serial.block());
        self.troupes.lose(is_lost);
        self.troupes.forget_senders(is_lost);
        for frame in unsent {
            if let Ok((header, _)) = Header::read(&frame) {
                if header.kind == Kind::Ask {
                    self.ask_not_there(&ask_key(&header, &frame), message_of(&header));
                }
                self.undeliverable(&header, frame, Reason::WorkerLost, HoldTurn::First);
            }
        }
        for ask in self.asks.lose_askers(is_lost) {
            self.ask_over(&ask);
        }
        let why = Why {
            reason: Reason::WorkerLost,
            text: format!("{} exited before it replied", process.name),
            may_have_run: true,
        };
        for lost in self.asks.lose(Towards::Process(id)) {
            self.fail_lost(lost, &why);
        }
        self.members_lost(is_lost, true);
        self.told.values_mut().for_each(|(_, processes)| processes.retain(|told| *told != id));
        if !blocks.is_empty() {
            self.events.push(RouterEvent::Lost { process: id, blocks });
        }
    }

    /// Handles frames that could not be delivered to another agent.
    ///
    /// Messages that the agent may have received are returned to their senders. The others go to the name's next holder, unless a later
    /// message of their flow has already gone there. The senders must already know that the address is lost, or their new messages would
    /// overtake these.
    pub(crate) fn undelivered(&mut self, frames: Undelivered, why: &Why) {
        self.brought_back(frames, why, true);
    }

    fn brought_back(&mut self, frames: Undelivered, why: &Why, may_go_again: bool) {
        for (frames, may_have_run) in [(frames.unknown, true), (frames.unsent, false)] {
            let why = Why { may_have_run, ..why.clone() };
            for frame in frames {
                let Ok((header, _)) = Header::read(&frame) else { continue };
                if is_own_fence(&header, &frame) {
                    // This fence has no sequence number in its flow, so it must not be recorded.
                    self.give_back(&frame, &why);
                    continue;
                }
                if may_have_run && self.written_off.has_come_back(&header) {
                    continue;
                }
                if header.kind == Kind::Ask {
                    self.ask_not_there(&ask_key(&header, &frame), message_of(&header));
                }
                // A returned message that cannot reach its sender is a dead letter.
                self.note_letter(&header, &frame);
                if !is_message(&frame) {
                    continue;
                }
                if may_have_run {
                    self.written_off.add(message_of(&header), self.now);
                }
                let overtaken = frame::extensions_of(&frame).troupe().is_none()
                    && self.written_off.is_overtaken(message_of(&header), header.to);
                if may_have_run || !may_go_again || overtaken || name_of(&frame).is_none() {
                    self.give_back(&frame, &why);
                } else {
                    self.undeliverable(&header, BytesMut::from(&frame[..]), why.reason, HoldTurn::First);
                }
            }
        }
    }

    /// Handles the loss of the actors at these addresses. Takes back the messages queued for them, fails open asks, and notifies local
    /// processes so that waiting senders continue. Pass many addresses at once, because each call scans all queued frames.
    pub(crate) fn places_lost(&mut self, places: &BTreeSet<Direct>, why: &Why) {
        places.iter().for_each(|place| self.table.place_lost(*place));
        let (troupes, places): (BTreeSet<_>, BTreeSet<_>) = places.iter().partition(|place| place.serial.is_troupe());
        for troupe in troupes {
            self.troupe_missing(troupe, &Why { may_have_run: false, ..why.clone() });
        }
        if places.is_empty() {
            return;
        }
        let is_lost = |to: Direct| places.contains(&to);
        for node in places.iter().map(|place| place.node).collect_tree::<BTreeSet<_>>() {
            let back = self.peers.take_back(node, &|frame| is_message(frame) && to_of(frame).is_some_and(is_lost));
            self.undelivered(back, why);
        }
        let lost = self.asks.lose_of(is_lost);
        self.fail_elsewhere(lost, why);
        self.control_all(&FromAgent::PlacesLost { places: places.into_iter().collect(), reason: why.reason });
    }

    /// Handles the death of another agent's incarnation.
    pub(crate) fn host_dead(&mut self, node: NodeId, boot: Boot, why: &Why) {
        self.table.host_dead(node, boot);
        self.topics.forget_host(node, boot);
        // Take queued messages back before notifying the senders, so that they do not count these messages as lost.
        let back =
            self.peers.take_back(node, &|frame| is_message(frame) && to_of(frame).is_some_and(|to| to.boot <= boot));
        self.undelivered(back, why);
        self.overfull.remove(&node);
        self.troupes.set_reachable(node, true);
        let is_lost = |place: Direct| place.node == node && place.boot <= boot;
        // Fail only the asks to dead incarnations, because the next incarnation may already have others.
        let lost = self.asks.lose_of(is_lost);
        self.fail_elsewhere(lost, why);
        self.members_lost(is_lost, true);
        self.control_all(&FromAgent::Lost { node, boot, blocks: Vec::new(), reason: why.reason });
    }

    /// Returns the messages for an agent that has been unreachable for too long, and fails the asks to it.
    ///
    /// Replies and fences stay queued until the agent is reachable or declared dead, because it may still return messages that it received
    /// earlier.
    pub(crate) fn peer_unreachable(&mut self, node: NodeId, why: &Why) {
        let is_stale = |frame: &[u8]| is_message(frame) && !is_fence(frame) || kind_of(frame) == Some(Kind::Publish);
        let given_up = |frame: &[u8]| is_stale(frame) || planted::is(Fault::AnswersGivenUp);
        let back = self.peers.take_back(node, &given_up);
        self.brought_back(back, why, false);
        let lost = self.asks.lose(Towards::Peer(node));
        self.fail_elsewhere(lost, why);
    }

    /// Handles the loss of the processes of another agent that owned these blocks.
    pub(crate) fn blocks_lost(&mut self, node: NodeId, boot: Boot, blocks: Vec<u64>) {
        let is_lost =
            |place: Direct| place.node == node && place.boot == boot && blocks.contains(&place.serial.block());
        self.members_lost(is_lost, false);
        let gone: Vec<_> = self
            .table
            .names()
            .filter(|(_, known)| is_lost(known.place))
            .map(|(name, known)| (name.clone(), known.epoch))
            .collect();
        gone.iter().for_each(|(name, epoch)| self.unresolved(name, *epoch));
        self.control_all(&FromAgent::Lost { node, boot, blocks, reason: Reason::WorkerLost });
    }

    /// Fails asks that went to another agent. They are written off, so that they are dropped if that agent returns them later.
    fn fail_elsewhere(&mut self, lost: Vec<LostAsk>, why: &Why) {
        for lost in lost {
            self.written_off.add(lost.message, self.now);
            self.fail_lost(lost, &Why { may_have_run: true, ..why.clone() });
        }
    }

    /// Fails an ask that will never get a reply. If the asker sent the message itself, the message is no longer outstanding either.
    fn fail_lost(&mut self, ask: LostAsk, why: &Why) {
        let LostAsk { key, of, message } = ask;
        self.ask_over(&ask);
        if key.0 == message.sender {
            self.troupes.came_back(of, message.sender, message.flow, message.sequence);
        }
        self.fail(key, of, why);
    }

    /// Records that a reply was dropped because it could not be queued. Its asker will time out.
    pub(super) fn answer_dropped(&mut self, node: NodeId) {
        self.metrics.answers_dropped.add(1);
        if self.overfull.insert(node) {
            self.events.push(RouterEvent::AnswersDropped { node });
        }
    }

    pub(super) fn warn_peer(&mut self, peer: NodeId, why: &str) {
        self.metrics.refused.add(1);
        if self.warned.insert(peer) {
            warn!(%peer, "frame refused: {why}. Further refusals for this peer are not logged");
        }
    }

    pub(super) fn warn_disguise(&mut self, from: WorkerId, header: &Header) {
        self.metrics.refused.add(1);
        if let Some(process) = self.processes.get_mut(&from)
            && !std::mem::replace(&mut process.warned, true)
        {
            warn!(
                process = %from,
                name = process.name,
                sender = %header.from,
                "frame refused: its sender does not belong to the process"
            );
        }
    }
}

/// Returns whether a frame is a tell or an ask. This includes fences, which are ordered like messages.
fn is_message(frame: &[u8]) -> bool {
    matches!(kind_of(frame), Some(Kind::Tell | Kind::Ask))
}

fn is_fence(frame: &[u8]) -> bool {
    Header::read(frame).is_ok_and(|(header, _)| header.has(flags::FENCE))
}

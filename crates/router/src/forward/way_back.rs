//! Handles messages that are returned, that cannot be delivered, or that another agent has to reroute.

use super::{FrameOrigin, HoldTurn, Router, members::is_own_fence, mutable, name_of};
use crate::{
    asks::AskKey,
    back::{self, BOUNCES_MAX, Why},
    written_off::{message_back, message_of},
};
use bytes::BytesMut;
use odeon_protocol::{
    Direct, Reason,
    frame::{self, Frame, Header, Kind, flags, to_of},
};

impl Router {
    /// Handles a returned message. It is resent to another instance or member if that is allowed, and otherwise passed to its sender.
    pub(super) fn returned(&mut self, origin: FrameOrigin, header: &Header, bytes: BytesMut) {
        let extensions = frame::extensions_of(&bytes);
        if is_own_fence(header, &bytes) {
            let Some(troupe) = extensions.troupe() else { return };
            return self.tell_lost(header.from, troupe, header.to, header.flow);
        }
        let asker = extensions.reply_to();
        self.ask_not_there(&asker.unwrap_or((header.to, header.correlation)), message_back(header));
        if !header.has(flags::FENCE) {
            self.troupes.came_back(header.from, header.to, header.flow, header.sequence);
        }
        if matches!(origin, FrameOrigin::Peer(_)) && self.written_off.has(header) {
            // The sender was notified when the message was written off. For a forwarded ask only the asker was, so the forwarder still
            // needs it.
            if asker.is_some_and(|(asker, _)| asker != header.to) {
                self.answer(header, bytes);
            }
            return;
        }
        if !header.has(flags::FENCE) {
            let troupe = frame::extensions_of(&bytes).troupe();
            let reason = frame::extensions_of(&bytes).reason();
            if troupe.is_some() && reason == Some(Reason::Moved) {
                self.troupes.came_back_from_any(header.to, header.flow, header.sequence);
            }
        }
        let Ok(back) = Frame::read(bytes.freeze()) else { return };
        let is_bounced = back.reason().is_some_and(|(reason, _)| reason == Reason::Moved);
        let key = message_back(header);
        let is_overtaken_in_lane = match is_bounced && header.bounced() == 0 {
            true => self.written_off.is_overtaken_since_bounce(key, header.from),
            false => self.written_off.is_overtaken(key, header.from),
        };
        let overtaken = back.troupe().is_none()
            && (is_overtaken_in_lane || self.written_off.skipped.is_overtaken(key, header.from));
        tracing::trace!(
            from = %header.from, to = %header.to, header.flow, header.sequence, bounces = header.bounced(), overtaken,
            reason = ?back.reason(), "a message was returned"
        );
        if self.may_resend(origin, &back) && !overtaken {
            let mut message = back::again(&back);
            if let Some(troupe) = back.troupe() {
                self.troupes.member_gone(troupe, back.header.from);
                return self.pass_to_troupe(FrameOrigin::Agent, troupe, message);
            }
            if let Some(name) = back.to_name() {
                if self.bounced.has(header.to, header.flow, header.from) {
                    // Earlier messages of this flow to this address were bounced, so this one must follow them.
                    frame::set_to(&mut message, header.from, header.from_epoch);
                    return self.bounce(message, "the name has moved in the meantime");
                }
                let turn = if is_bounced { HoldTurn::Bounced } else { HoldTurn::First };
                return self.hold_returned(name, message, header, turn);
            }
        }
        // If the asker is not the sender, the ask was forwarded, and the asker needs a failure of its own.
        if let Some((asker, correlation)) = back.reply_to().filter(|(asker, _)| *asker != header.to) {
            let (reason, text) = back.reason().unwrap_or((Reason::NoSuchActor, ""));
            let why = Why { reason, text: text.to_owned(), may_have_run: header.has(flags::MAY_HAVE_RUN) };
            self.fail((asker, correlation), header.from, &why);
        }
        let header = *header;
        self.answer(&header, mutable(back.into_bytes()));
    }

    /// Returns whether a returned message may be resent to another instance or member.
    ///
    /// The receiver's agent decides this once. The sender's agent resends a message for a name only if the other agent reports that the
    /// name has moved.
    fn may_resend(&self, origin: FrameOrigin, back: &Frame) -> bool {
        let Some((reason, _)) = back.reason() else { return false };
        if back.header.bounced() >= BOUNCES_MAX || back.header.has(flags::MAY_HAVE_RUN) {
            return false;
        }
        // Only this incarnation's messages qualify, because an earlier incarnation may have written the message off.
        let to_local = self.is_of_this_start(back.header.to);
        match reason {
            Reason::Moved => to_local,
            Reason::ActorStopped | Reason::NoSuchActor | Reason::WorkerLost => match back.troupe() {
                Some(_) => to_local,
                None => !matches!(origin, FrameOrigin::Peer(_)),
            },
            _ => false,
        }
    }

    /// Handles a message without a receiver. It is held for the name's next instance, sent to another troupe member, or returned.
    pub(super) fn undeliverable(&mut self, header: &Header, frame: BytesMut, reason: Reason, turn: HoldTurn) {
        if !matches!(header.kind, Kind::Tell | Kind::Ask) {
            return;
        }
        let troupe = frame::extensions_of(&frame).troupe();
        if header.bounced() < BOUNCES_MAX
            && troupe.is_none()
            && let Some(name) = name_of(&frame)
        {
            let mut frame = frame;
            frame::set_to(&mut frame, Direct::NONE, 0);
            frame[8..10].copy_from_slice(&back::bounced(header.flags).to_le_bytes());
            return self.hold_for_another(&name, frame, header.to, turn);
        }
        if header.bounced() < BOUNCES_MAX
            && header.from.node == self.me.node
            && let Some(troupe) = troupe.filter(|_| !header.has(flags::FENCE))
            && let Ok(message) = back::read(&frame)
        {
            // Try another member.
            self.troupes.member_gone(troupe, header.to);
            self.troupes.came_back(header.to, header.from, header.flow, header.sequence);
            let again = message.with_header(Header { flags: back::bounced(header.flags), ..*header });
            return self.pass_to_troupe(FrameOrigin::Agent, troupe, BytesMut::from(&again.bytes()[..]));
        }
        let text = format!("odeon:{}: {reason}", header.to);
        self.give_back(&frame, &Why::not_run(reason, text));
    }

    /// Bounces another agent's message whose receiver is not on this host. A message without a name cannot be rerouted, so it is returned.
    pub(super) fn moved(&mut self, header: &Header, frame: BytesMut, text: &str) {
        let text = format!("{} is {text}", header.to);
        if name_of(&frame).is_none() {
            return self.give_back(&frame, &Why::not_run(Reason::NoSuchActor, text));
        }
        self.bounced.add(header, header.to);
        self.bounce(frame, &text);
    }

    /// Returns `place` if it belongs to this incarnation of this agent, and the agent's own address otherwise.
    fn in_this_incarnation(&self, place: Direct) -> Direct {
        if self.is_of_this_start(place) { place } else { self.me }
    }

    pub(super) fn is_of_this_start(&self, place: Direct) -> bool {
        (place.node, place.boot) == (self.me.node, self.me.boot)
    }

    /// Sends a message back to its sender's agent, which resends it to the name's current address. The returned frame's sender is an
    /// address of this incarnation, because the other agent accepts no other.
    pub(super) fn bounce(&mut self, mut frame: BytesMut, text: &str) {
        let to = self.in_this_incarnation(to_of(&frame).unwrap_or(Direct::NONE));
        frame::set_to(&mut frame, to, 0);
        self.give_back(&frame, &Why::not_run(Reason::Moved, text));
    }

    /// Returns a message to its sender. If it is a forwarded ask, the original asker also gets a failure.
    pub(super) fn give_back(&mut self, frame: &[u8], why: &Why) {
        let Ok(message) = back::read(frame) else { return };
        if !matches!(message.header.kind, Kind::Tell | Kind::Ask) || message.header.from.is_none() {
            return;
        }
        let header = &message.header;
        if header.from.node == self.me.node
            && let Some(troupe) = message.troupe().filter(|_| is_own_fence(header, frame))
        {
            return self.tell_lost(header.to, troupe, header.from, header.flow);
        }
        if !header.has(flags::FENCE) {
            self.metrics.returned.add(1);
            self.metrics.returned_for.add(why.reason);
            self.troupes.came_back(header.to, header.from, header.flow, header.sequence);
        }
        if message.header.kind == Kind::Ask && why.reason != Reason::Moved {
            let asker = back::asker(&message);
            if asker != (message.header.from, message.header.correlation) {
                self.fail(asker, message.header.to, why);
            }
        }
        if message.header.kind == Kind::Ask {
            self.ask_not_there(&back::asker(&message), message_of(&message.header));
        }
        let back = back::returned(&message, why);
        if let Ok((header, _)) = Header::read(&back) {
            self.answer(&header, back);
        }
    }

    pub(super) fn fail(&mut self, key: AskKey, of: Direct, why: &Why) {
        self.forget_ask(&key);
        let (asker, correlation) = key;
        let failure = back::failure(asker, correlation, of, why);
        if let Ok((header, _)) = Header::read(&failure) {
            self.answer(&header, failure);
        }
    }
}

//! Routes each message for a troupe (pool) to one member.
//!
//! - **TR-1.** Only the sender's agent chooses the member. An agent that receives a message for a troupe from another agent bounces
//!   it.
//! - **TR-2.** If the troupe that held a name is gone, messages for that name are routed by name again.

use super::{FrameOrigin, HoldTurn, Router, body_of, mutable};
use crate::{
    RouterEvent,
    back::{self, BOUNCES_MAX, Why},
    holds::{HeldFrame, HoldOutcome},
    table::Route,
    troupes::Pick,
};
use bytes::BytesMut;
use odeon_protocol::{
    Direct, Reason,
    frame::{Class, Extension, Frame, Header, Kind, extensions_of, flags},
};

impl Router {
    pub(super) fn pass_to_troupe(&mut self, origin: FrameOrigin, troupe: Direct, frame: BytesMut) {
        let Ok((header, _)) = Header::read(&frame) else { return };
        if header.kind == Kind::Signal {
            if let Ok(body) = body_of(frame) {
                self.events.push(RouterEvent::TroupeSignal { troupe, body });
            }
            return;
        }
        if header.has(flags::FENCE) {
            return self.return_fence(troupe, header, frame);
        }
        if matches!(origin, FrameOrigin::Peer(_)) {
            return self.bounce_to_chooser(troupe, header, frame);
        }
        if header.bounced() >= BOUNCES_MAX {
            return self.give_back(&frame, &Why::not_run(Reason::Full, "no member of the troupe accepted the message"));
        }
        match self.troupes.pick(troupe, &header, self.now) {
            Pick::Member { member, wants_more } => {
                if wants_more {
                    self.events.push(RouterEvent::TroupeBusy { troupe });
                }
                let Some(frame) = through(troupe, header, member, frame) else { return };
                let Ok((header, _)) = Header::read(&frame) else { return };
                self.deliver(origin, &header, frame);
            }
            Pick::Unknown => match self.table.route(troupe) {
                Route::Nobody(reason) => {
                    let text = format!("{}: {reason}", troupe_name(troupe));
                    self.without_troupe(troupe, &frame, &Why::not_run(reason, text));
                }
                _ => self.wait_for_members(troupe, header.bounced() > 0, frame),
            },
        }
    }

    /// Returns a fence that was sent to a troupe's name, because it could follow the messages of only one member. Instead,
    /// [`Router::members_lost`] reports the messages of lost members.
    fn return_fence(&mut self, troupe: Direct, header: Header, frame: BytesMut) {
        let Some(Ok(fence)) = through(troupe, header, troupe, frame).map(|frame| back::read(&frame)) else { return };
        let back = back::returned(&fence, &Why::not_run(Reason::Moved, "the name belongs to a troupe"));
        if let Ok((header, _)) = Header::read(&back) {
            self.answer(&header, back);
        }
    }

    fn wait_for_members(&mut self, troupe: Direct, came_back: bool, frame: BytesMut) {
        let name = troupe_name(troupe);
        let turn = if came_back { HoldTurn::First } else { HoldTurn::Last };
        match self.holds.push(&name, HeldFrame::new(frame, turn, self.now)) {
            Ok(HoldOutcome::Ask) => self.events.push(RouterEvent::TroupeMissed { troupe }),
            Ok(HoldOutcome::Asked) => {}
            Err(frame) => {
                let text = format!("{name}: too many messages are waiting for names and troupes to be resolved");
                self.give_back(&frame, &Why::not_run(Reason::Full, text));
            }
        }
    }

    /// Bounces another agent's message for a troupe, so that the sender's agent chooses the member.
    fn bounce_to_chooser(&mut self, troupe: Direct, header: Header, frame: BytesMut) {
        if let Some(frame) = through(troupe, header, troupe, frame) {
            self.bounce(frame, &format!("{} is a troupe", troupe_name(troupe)));
        }
    }

    /// Handles a message for a troupe that is gone. It is held for the next holder of its name, or returned.
    fn without_troupe(&mut self, troupe: Direct, frame: &[u8], why: &Why) {
        let Ok(message) = back::read(frame) else { return };
        let header = message.header;
        let is_message = matches!(header.kind, Kind::Tell | Kind::Ask) && !header.has(flags::FENCE);
        let Some(name) = message.to_name().filter(|_| is_message && header.bounced() < BOUNCES_MAX) else {
            return self.give_up(frame, Direct::NONE, why);
        };
        let flags = back::bounced(header.flags & !flags::TROUPE);
        let header = Header { to: Direct::NONE, to_epoch: 0, flags, ..header };
        let others = message.extensions().flatten().filter(|extension| !matches!(extension, Extension::Troupe(_)));
        let frame = Frame::new(header, &others.collect::<Vec<_>>(), &message.body());
        self.hold_for_another(name, mutable(frame.into_bytes()), troupe, HoldTurn::Last);
    }

    pub(crate) fn held_for_name(&self, name: &str) -> usize {
        self.holds.count(name)
    }

    pub(crate) fn held_for_troupe(&self, troupe: Direct) -> usize {
        self.holds.count(&troupe_name(troupe))
    }

    /// Sets the members of a troupe as reported by its keeper, and releases the messages held for it.
    pub(crate) fn troupe(&mut self, troupe: Direct, members: &[Direct], room: bool) {
        // Troupes cannot be nested.
        let members: Vec<_> = members.iter().copied().filter(|member| !member.serial.is_troupe()).collect();
        self.troupes.set(troupe, &members, room, self.now);
        if members.is_empty() {
            return;
        }
        for mut held in self.holds.release(&troupe_name(troupe)) {
            match self.age(&mut held) {
                Ok(()) => self.pass_to_troupe(FrameOrigin::Agent, troupe, held.frame),
                Err(why) => self.give_back(&held.frame, &why),
            }
        }
    }

    /// Handles members that were lost with their process or host, and reports their outstanding tells as lost.
    ///
    /// Senders are notified only after the members' agent has returned everything that it is going to return. `said` means that this has
    /// already happened.
    pub(super) fn members_lost(&mut self, fits: impl Fn(Direct) -> bool, said: bool) {
        for (member, troupe, (sender, flow)) in self.troupes.handed.flows(&fits) {
            if said || !matches!(self.table.route(member), Route::Peer(_)) {
                self.tell_lost(member, troupe, sender, flow);
                continue;
            }
            // The fence follows the messages to the member's agent, so it comes back after all messages that the agent returns.
            let fence = Header { to: member, from: sender, flow, flags: flags::FENCE, ..Header::new(Kind::Tell) };
            let fence = Header { class: Class::Urgent, ..fence };
            let fence = Frame::new(fence, &[Extension::Troupe(troupe)], &[]);
            self.deliver(FrameOrigin::Agent, &fence.header, BytesMut::from(&fence.bytes()[..]));
        }
        self.troupes.lose(fits);
    }

    /// Reports to a sender that the messages of its flow which were outstanding at a lost member are lost.
    pub(super) fn tell_lost(&mut self, member: Direct, troupe: Direct, sender: Direct, flow: u32) {
        for (first, count) in self.troupes.handed.take(member, (sender, flow)) {
            let header = Header {
                class: Class::Urgent,
                to: sender,
                from: member,
                flow,
                sequence: first,
                correlation: u64::from(count),
                flags: flags::MAY_HAVE_RUN,
                ..Header::new(Kind::Settled)
            };
            let frame = Frame::new(header, &[Extension::Troupe(troupe)], &[]);
            self.answer(&header, BytesMut::from(&frame.bytes()[..]));
        }
    }

    /// Handles an unreachable keeper. Known members continue to receive messages. If none are known, the held messages are returned.
    pub(crate) fn keeper_unreached(&mut self, troupe: Direct, why: &Why) {
        if !self.troupes.goes_on(troupe) {
            self.troupe_missing(troupe, why);
        }
    }

    /// Forgets a troupe that does not exist, and reroutes or returns the messages held for it.
    pub(crate) fn troupe_missing(&mut self, troupe: Direct, why: &Why) {
        self.troupes.remove(troupe);
        // Reroute by name only if the troupe is gone. If it merely has no members or its keeper is unreachable, it still holds the name.
        let is_gone = matches!(
            why.reason,
            Reason::NoSuchActor | Reason::ActorStopped | Reason::WorkerLost | Reason::HostLost | Reason::Fenced
        );
        for mut held in self.holds.release(&troupe_name(troupe)) {
            match self.age(&mut held) {
                Err(late) => self.give_up(&held.frame, Direct::NONE, &late),
                Ok(()) if is_gone => self.without_troupe(troupe, &held.frame, why),
                Ok(()) => self.give_up(&held.frame, Direct::NONE, why),
            }
        }
    }
}

/// Returns whether this is a fence sent by [`Router::members_lost`], in either direction. Such a fence uses no sequence number.
pub(super) fn is_own_fence(header: &Header, frame: &[u8]) -> bool {
    let said = || extensions_of(frame);
    header.has(flags::FENCE) && said().troupe().is_some() && said().to_name().is_none()
}

/// Returns the internal name under which messages for a troupe are held.
fn troupe_name(troupe: Direct) -> String {
    format!("odeon:troupe/{troupe}")
}

/// Readdresses a message to `to`, and records the troupe in an extension.
fn through(troupe: Direct, header: Header, to: Direct, frame: BytesMut) -> Option<BytesMut> {
    let message = Frame::read(frame.freeze()).ok()?;
    let header = Header { to, to_epoch: 0, flags: header.flags & !flags::TROUPE, ..header };
    let frame = if message.troupe().is_some() {
        message.with_header(header)
    } else {
        let extensions: Vec<_> = message.extensions().flatten().chain([Extension::Troupe(troupe)]).collect();
        Frame::new(header, &extensions, &message.body())
    };
    Some(mutable(frame.into_bytes()))
}

//! Routes messages for global names. Holds them while a name has no address, and sends the address to processes once it is known.

use super::{FrameOrigin, HoldTurn, Router};
use crate::{
    RouterEvent,
    back::{self, Why},
    holds::{HeldFrame, HeldSender, HoldOutcome},
    table::{NamePlace, Route},
    written_off::message_of,
};
use bytes::BytesMut;
use odeon_protocol::{
    Direct, Reason, WorkerId,
    control::FromAgent,
    frame::{self, Extension, Header, Kind, flags, to_of},
    planted::{self, Fault},
};
use std::sync::Arc;

impl Router {
    /// Holds a message until its name is resolved.
    pub(super) fn hold(&mut self, name: &str, frame: BytesMut) {
        let was = to_of(&frame).unwrap_or(Direct::NONE);
        let Some(held) = self.prepare_hold(name, frame, was, HoldTurn::Last) else { return };
        self.put_aside(name, held, false);
    }

    /// Holds a message for the next instance of its name, because the address `was` is stale.
    pub(super) fn hold_for_another(&mut self, name: &str, frame: BytesMut, was: Direct, turn: HoldTurn) {
        let Some(held) = self.prepare_hold(name, frame, was, turn) else { return };
        self.put_aside(name, held, true);
    }

    /// Like [`Self::hold_for_another`], for a message that has come back in a frame with the header `returned`.
    pub(super) fn hold_returned(&mut self, name: &str, frame: BytesMut, returned: &Header, turn: HoldTurn) {
        let Some(mut held) = self.prepare_hold(name, frame, returned.from, turn) else { return };
        if held.sender != HeldSender::Remote {
            back::set_copy(&mut held.frame, self.written_off.came_back(returned, self.now));
        }
        self.put_aside(name, held, true);
    }

    fn prepare_hold(&self, name: &str, frame: BytesMut, was: Direct, turn: HoldTurn) -> Option<HeldFrame> {
        let (header, _) = Header::read(&frame).ok()?;
        // A fence must stay behind the messages that it follows, so it counts as starting the actor if they do.
        let starts = header.has(flags::STARTS) && header.kind != Kind::Signal
            || header.has(flags::FENCE) && self.holds.starts(name);
        let sender = match self.is_of_this_start(header.from) {
            true => HeldSender::Local { earlier_returns: self.written_off.returns(message_of(&header)) },
            false => HeldSender::Remote,
        };
        Some(HeldFrame { frame, was, turn, since: self.now, starts, sender })
    }

    fn put_aside(&mut self, name: &str, held: HeldFrame, stale: bool) {
        let starts = held.starts;
        match self.holds.push(name, held) {
            Ok(HoldOutcome::Ask) => self.events.push(RouterEvent::Missed { name: name.into(), starts, stale }),
            Ok(HoldOutcome::Asked) => {}
            Err(frame) => {
                let text = format!("{name}: too many messages are waiting for names to be resolved or actors to start");
                self.give_back(&frame, &Why::not_run(Reason::Full, text));
            }
        }
    }

    /// Records the address of a name, releases its held messages in order, and sends the address to their senders.
    ///
    /// Returns the previous address if the router still had one. Messages may still be sent or be in flight to that address.
    pub(crate) fn resolved(&mut self, name: &Arc<str>, known: NamePlace) -> Option<NamePlace> {
        let former = self.table.name(name).filter(|former| former.epoch < known.epoch && former.place != known.place);
        self.table.learn(name, known);
        // A newer grant may be known by now.
        let known = self.table.name(name).unwrap_or(known);
        // If the name has moved twice, the first address can return a message before the second one returns its predecessor.
        let may_return = |predecessor, returned_by| {
            self.written_off.destination(predecessor).is_some_and(|place| place != returned_by && place != known.place)
        };
        if self.holds.postpone(name, self.now, may_return) {
            return former;
        }
        let mut senders: Vec<WorkerId> = Vec::new();
        for held in self.holds.release(name) {
            if let Some(FrameOrigin::Process(sender)) = self.release_held(name, known, held)
                && !senders.contains(&sender)
            {
                senders.push(sender);
            }
        }
        senders.into_iter().for_each(|process| self.tell_where(process, name, known));
        former
    }

    /// Delivers a held message to the name's address, or sends it back. Returns the message's origin if it was passed on for delivery.
    fn release_held(&mut self, name: &str, known: NamePlace, mut held: HeldFrame) -> Option<FrameOrigin> {
        if let Err(why) = self.age(&mut held) {
            self.give_up(&held.frame, held.was, &why);
            return None;
        }
        let (header, _) = Header::read(&held.frame).ok()?;
        let origin = self.origin_of(header.from);
        if matches!(origin, FrameOrigin::Peer(_)) && self.must_bounce(&header, held.was, known) {
            self.bounced.add(&header, held.was);
            frame::set_to(&mut held.frame, held.was, 0);
            self.bounce(held.frame, &format!("{name} is now at {}", known.place));
            return None;
        }
        self.follow(&header, held.was, held.turn, known.place);
        frame::set_to(&mut held.frame, known.place, known.epoch);
        if self.outlived_its_sender(&header, &held.frame) {
            back::clear_from_epoch(&mut held.frame);
        }
        self.deliver(origin, &Header { to: known.place, to_epoch: known.epoch, ..header }, held.frame);
        Some(origin)
    }

    /// Returns whether the instance that sent a held message has since stopped cleanly. It held its name when it sent the message, so the
    /// receiver must not refuse the message for its old epoch.
    fn outlived_its_sender(&self, header: &Header, frame: &[u8]) -> bool {
        let has_ended = |extension| matches!(extension, Extension::From(name) if self.table.name(name).is_none_or(|now| now.epoch > header.from_epoch));
        self.is_of_this_start(header.from)
            && self.names_until.is_some_and(|until| self.now < until)
            && frame::extensions_of(frame).flatten().any(has_ended)
    }

    /// Returns the origin of a sender's messages, even if the sender has exited.
    fn origin_of(&self, sender: Direct) -> FrameOrigin {
        match self.table.route(sender) {
            Route::Process(process) | Route::Held(process) => FrameOrigin::Process(process),
            Route::Peer(node) => FrameOrigin::Peer(node),
            Route::Troupe | Route::Nobody(_) if self.is_of_this_start(sender) => FrameOrigin::Agent,
            Route::Troupe | Route::Nobody(_) => FrameOrigin::Peer(sender.node),
        }
    }

    /// Returns a held message to its sender.
    pub(super) fn give_up(&mut self, frame: &[u8], was: Direct, why: &Why) {
        if let Ok((header, _)) = Header::read(frame)
            && header.has(flags::FENCE)
        {
            self.follow(&header, was, HoldTurn::Last, Direct::NONE);
        }
        self.give_back(frame, why);
    }

    /// Records the destination of a message that is routed by name, or that a fence has no destination. Earlier messages of the flow
    /// that come back after this count as overtaken.
    pub(super) fn follow(&mut self, header: &Header, was: Direct, turn: HoldTurn, place: Direct) {
        if !self.is_of_this_start(header.from) || header.has(flags::TROUPE) || header.kind == Kind::Signal {
            return;
        }
        if header.has(flags::FENCE) {
            return self.written_off.fence(header, place, was.is_none(), self.now);
        }
        self.written_off.skipped.sent_on(header, was, place, self.now);
        if was.is_none() {
            self.written_off.first_sent_on(header, place, self.now);
        } else if turn == HoldTurn::Bounced {
            self.written_off.bounced_on(header, was, place, self.now);
        } else {
            self.written_off.sent_on(header, place, self.now);
        }
    }

    /// Returns whether another agent's message must be bounced, because the name is at another address or on another host.
    fn must_bounce(&self, header: &Header, was: Direct, known: NamePlace) -> bool {
        let elsewhere = !was.is_none() && was != known.place || matches!(self.table.route(known.place), Route::Peer(_));
        elsewhere && header.kind != Kind::Signal && !planted::is(Fault::ForwardInsteadOfBounce)
    }

    /// Returns the held messages of a name that has no holder. `was_start` is set if the controller had been asked to start the actor.
    pub(crate) fn missing(&mut self, name: &str, was_start: bool, why: &Why) {
        for held in self.holds.release_for_missing(name, was_start) {
            self.give_up(&held.frame, held.was, why);
        }
    }

    /// Returns whether the first frame that waits for the name is a signal.
    pub(crate) fn signal_waits(&self, name: &str) -> bool {
        self.holds.signal_is_first(name)
    }

    /// Drops the signals at the front of a dormant name's queue, and asks the controller again if messages remain.
    pub(crate) fn drop_signals(&mut self, name: &str) {
        self.holds.drop_first_signals(name);
        if self.holds.has(name) {
            let starts = self.holds.starts(name);
            self.events.push(RouterEvent::Missed { name: name.into(), starts, stale: false });
        }
    }

    /// Forgets the grant with this epoch and notifies the processes that knew its address. New messages for the name are held.
    pub(crate) fn unresolved(&mut self, name: &Arc<str>, epoch: u64) {
        self.table.forget(name, epoch);
        if let Some((_, processes)) = self.told.remove(name) {
            let message = FromAgent::Unresolved { name: name.clone(), epoch };
            processes.iter().for_each(|process| self.control(*process, &message));
        }
    }

    /// Returns messages that have waited too long, and forgets asks whose time limit has passed.
    pub(crate) fn tick(&mut self) {
        for (name, held) in self.holds.expire(self.now) {
            let text = format!(
                "{name}: the actor was not found or started within 10 s. See `odeon names` and the agent's log"
            );
            self.give_up(&held.frame, held.was, &Why::not_run(Reason::Unreachable, text));
        }
        for name in self.holds.take_postponed() {
            let starts = self.holds.starts(&name);
            self.events.push(RouterEvent::Missed { name, starts, stale: false });
        }
        for ask in self.asks.expire(self.now) {
            self.ask_over(&ask);
        }
        let now = self.now;
        self.written_off.tick(now);
        let elapsed = now.since(self.ticked);
        self.ticked = now;
        self.processes.values_mut().for_each(|process| process.look_at_large(elapsed));
        self.weigh();
        self.metrics.asks_open.set(self.asks.len() as u64);
        self.metrics.held.set(self.holds.len() as u64);
        self.metrics.held_bytes.set(self.holds.bytes() as u64);
    }

    /// Records that a process has no use for the addresses of names.
    pub(crate) fn announce_no_names_to(&mut self, process: WorkerId) {
        self.processes.entry(process).and_modify(|process| process.caches_names = false);
    }

    /// Sends the address of a name to a process, once per epoch. Troupes are skipped, because this agent chooses a member for each message.
    pub(super) fn tell_where(&mut self, process: WorkerId, name: &str, known: NamePlace) {
        let caches_names = self.processes.get(&process).is_some_and(|process| process.caches_names);
        if known.place.serial.is_troupe() || !caches_names {
            return;
        }
        let name = Arc::<str>::from(name);
        let (epoch, told) = self.told.entry(name.clone()).or_default();
        if *epoch != known.epoch {
            *epoch = known.epoch;
            told.clear();
        }
        if !told.contains(&process) {
            told.push(process);
            let message = FromAgent::Resolved { name, place: known.place, epoch: known.epoch };
            self.control(process, &message);
        }
    }

    /// Subtracts the time that a message was held from its remaining timeout. Fails if no time is left.
    pub(super) fn age(&self, held: &mut HeldFrame) -> Result<(), Why> {
        let Ok((header, _)) = Header::read(&held.frame) else { return Ok(()) };
        if header.remaining_ms == 0 {
            return Ok(());
        }
        let waited = u32::try_from(self.now.since(held.since).as_millis()).unwrap_or(u32::MAX);
        let left = header.remaining_ms.saturating_sub(waited);
        if left == 0 {
            return Err(Why::not_run(
                Reason::Deadline,
                "the timeout expired while the name was being resolved or its actor was starting",
            ));
        }
        held.frame[12..16].copy_from_slice(&left.to_le_bytes());
        Ok(())
    }
}

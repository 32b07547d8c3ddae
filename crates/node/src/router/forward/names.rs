//! Messages for global names: they wait while the name has no place, and processes are told where it is.

use super::{FrameOrigin, HoldTurn, Router};
use crate::{
    event::ControllerEvent,
    router::{
        back::{self, Why},
        holds::{HeldFrame, HoldOutcome},
        table::{NamePlace, Route},
    },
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
    /// A message waits for a name.
    pub(super) fn hold(&mut self, name: &str, frame: BytesMut) {
        let was = to_of(&frame).unwrap_or(Direct::NONE);
        self.put_aside(name, (frame, was), (HoldTurn::Last, false));
    }

    /// A message that was sent to `was` waits for the next instance of its name: the place that was known is wrong.
    pub(super) fn hold_for_another(&mut self, name: &str, frame: BytesMut, was: Direct, turn: HoldTurn) {
        self.put_aside(name, (frame, was), (turn, true));
    }

    fn put_aside(&mut self, name: &str, (frame, was): (BytesMut, Direct), (turn, stale): (HoldTurn, bool)) {
        let Ok((header, _)) = Header::read(&frame) else { return };
        // A fence stays behind what it follows, also where that starts the actor.
        let starts = header.has(flags::STARTS) && header.kind != Kind::Signal
            || header.has(flags::FENCE) && self.holds.starts(name);
        match self.holds.push(name, (frame, was), (turn == HoldTurn::First, starts), self.now) {
            Ok(HoldOutcome::Ask) => self.events.push(ControllerEvent::Missed { name: name.into(), starts, stale }),
            Ok(HoldOutcome::Asked) => {}
            Err(frame) => {
                let text = format!("{name}: too many messages wait for names that are being found or started");
                self.give_back(&frame, &Why::not_run(Reason::Full, text));
            }
        }
    }

    /// A name is there now: what waited for it goes on, in order, and its senders learn the place. Answers the former place, if
    /// that was known until now: messages may still be sent there, or be on their way.
    pub(crate) fn resolved(&mut self, name: &Arc<str>, known: NamePlace) -> Option<NamePlace> {
        let former = self.table.name(name).filter(|former| former.epoch < known.epoch && former.place != known.place);
        self.table.learn(name, known);
        // A newer grant may be known by now.
        let known = self.table.name(name).unwrap_or(known);
        let mut senders: Vec<WorkerId> = Vec::new();
        for held in self.holds.release(name) {
            if let Some(FrameOrigin::Process(sender)) = self.go_on(name, known, held)
                && !senders.contains(&sender)
            {
                senders.push(sender);
            }
        }
        senders.into_iter().for_each(|process| self.tell_where(process, name, known));
        former
    }

    /// Sends a message that waited for its name to the name's place, or back. Answers where it came from.
    fn go_on(&mut self, name: &str, known: NamePlace, mut held: HeldFrame) -> Option<FrameOrigin> {
        if let Err(why) = self.age(&mut held) {
            self.give_up((&held.frame, held.was), &why);
            return None;
        }
        let (header, _) = Header::read(&held.frame).ok()?;
        let origin = self.origin_of(header.from);
        if matches!(origin, FrameOrigin::Peer(_)) && self.sends_back(&header, held.was, known) {
            self.bounced.add(&header, held.was);
            frame::set_to(&mut held.frame, held.was, 0);
            self.bounce(held.frame, &format!("{name} is at {} now", known.place));
            return None;
        }
        self.follow(&header, held.was, known.place);
        frame::set_to(&mut held.frame, known.place, known.epoch);
        if self.outlived_its_sender(&header, &held.frame) {
            back::clear_from_epoch(&mut held.frame);
        }
        self.deliver(origin, &Header { to: known.place, to_epoch: known.epoch, ..header }, held.frame);
        Some(origin)
    }

    /// Whether the instance that sent a waiting message has ended in order since. It held its name when it sent it, so the receiver is
    /// not to refuse the message for its epoch.
    fn outlived_its_sender(&self, header: &Header, frame: &[u8]) -> bool {
        let has_ended = |extension| matches!(extension, Extension::From(name) if self.table.name(name).is_none_or(|now| now.epoch > header.from_epoch));
        self.is_of_this_start(header.from)
            && self.names_until.is_some_and(|until| self.now < until)
            && frame::extensions_of(frame).flatten().any(has_ended)
    }

    /// Where messages of that sender come from. The sender may have ended since.
    fn origin_of(&self, sender: Direct) -> FrameOrigin {
        match self.table.route(sender) {
            Route::Process(process) | Route::Held(process) => FrameOrigin::Process(process),
            Route::Peer(node) => FrameOrigin::Peer(node),
            Route::Troupe | Route::Nobody(_) if self.is_of_this_start(sender) => FrameOrigin::Agent,
            Route::Troupe | Route::Nobody(_) => FrameOrigin::Peer(sender.node),
        }
    }

    /// Returns a message that waited for its name.
    pub(super) fn give_up(&mut self, (frame, was): (&[u8], Direct), why: &Why) {
        if let Ok((header, _)) = Header::read(frame)
            && header.has(flags::FENCE)
        {
            self.follow(&header, was, Direct::NONE);
        }
        self.give_back(frame, why);
    }

    /// Notes where a message that waited for its name goes, or that a fence has nowhere to go. Earlier messages of the flow that come
    /// back after this are overtaken.
    pub(super) fn follow(&mut self, header: &Header, was: Direct, place: Direct) {
        if !self.is_of_this_start(header.from) || header.has(flags::TROUPE) || header.kind == Kind::Signal {
            return;
        }
        if header.has(flags::FENCE) {
            self.written_off.fence(header, (place, was.is_none()), self.now);
        } else {
            self.written_off.sent_on(header, place, self.now);
        }
    }

    /// Whether another agent's message has to go back to that agent, since its receiver is not on this host.
    fn sends_back(&self, header: &Header, was: Direct, known: NamePlace) -> bool {
        let elsewhere = !was.is_none() && was != known.place || matches!(self.table.route(known.place), Route::Peer(_));
        elsewhere && header.kind != Kind::Signal && !planted::is(Fault::ForwardInsteadOfBounce)
    }

    /// Nobody holds the name: messages that waited for it go back. `was_start` if the controller had been asked to start it.
    pub(crate) fn missing(&mut self, name: &str, was_start: bool, why: &Why) {
        for held in self.holds.release_for_missing(name, was_start) {
            self.give_up((&held.frame, held.was), why);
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
            self.events.push(ControllerEvent::Missed { name: name.into(), starts, stale: false });
        }
    }

    /// The grant with that epoch is over: messages for the name wait from now on.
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
            let text =
                format!("{name}: it was not found and not started within 10 s: see `odeon names` and the agent's log");
            self.give_up((&held.frame, held.was), &Why::not_run(Reason::Unreachable, text));
        }
        for ask in self.asks.expire(self.now) {
            self.ask_over(&ask);
        }
        let now = self.now;
        self.written_off.tick(now);
        self.processes.values_mut().for_each(|process| process.look_at_large(now));
        self.weigh();
        self.metrics.asks_open.set(self.asks.len() as u64);
        self.metrics.held.set(self.holds.len() as u64);
        self.metrics.held_bytes.set(self.holds.bytes() as u64);
    }

    /// Tells a process where a name is. Not for troupes: this agent chooses the member for each message.
    pub(super) fn tell_where(&mut self, process: WorkerId, name: &Arc<str>, known: NamePlace) {
        if known.place.serial.is_troupe() {
            return;
        }
        let (epoch, told) = self.told.entry(name.clone()).or_default();
        if *epoch != known.epoch {
            *epoch = known.epoch;
            told.clear();
        }
        if !told.contains(&process) {
            told.push(process);
            let message = FromAgent::Resolved { name: name.clone(), place: known.place, epoch: known.epoch };
            self.control(process, &message);
        }
    }

    /// Subtracts the time that a message has waited from what its ask has left.
    pub(super) fn age(&self, held: &mut HeldFrame) -> Result<(), Why> {
        let Ok((header, _)) = Header::read(&held.frame) else { return Ok(()) };
        if header.remaining_ms == 0 {
            return Ok(());
        }
        let waited = u32::try_from(self.now.since(held.since).as_millis()).unwrap_or(u32::MAX);
        let left = header.remaining_ms.saturating_sub(waited);
        if left == 0 {
            return Err(Why::not_run(Reason::Deadline, "the time ran out while its name was being found or started"));
        }
        held.frame[12..16].copy_from_slice(&left.to_le_bytes());
        Ok(())
    }
}

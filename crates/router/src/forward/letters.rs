//! Reports returned messages as dead letters while any host has a listener.

use super::Router;
use crate::{RouterEvent, back};
use odeon_cluster::RateLimit;
use odeon_protocol::{
    WorkerId,
    control::{FromAgent, encode},
    frame::{self, Class, Header, Kind, flags},
    limits::DEAD_LETTERS_A_SECOND,
};

impl Router {
    /// Sets whether any host has a listener for dead letters, and notifies all local processes.
    pub(crate) fn want_letters(&mut self, wanted: bool) {
        self.letters = wanted.then(|| RateLimit::new(DEAD_LETTERS_A_SECOND));
        self.control_all(&FromAgent::DeadLettersWanted { wanted });
    }

    /// Reports a frame to the controller if it is a returned message, subject to a rate limit. Fences are not reported.
    pub(super) fn note_letter(&mut self, header: &Header, bytes: &[u8]) {
        if header.kind != Kind::Returned || header.has(flags::FENCE) {
            return;
        }
        let Some(missed) = self.letters.as_mut().and_then(|rate| rate.pass(self.now)) else { return };
        if let Ok(frame) = back::read(bytes) {
            self.events.push(RouterEvent::CameBack { frame: Box::new(frame), missed });
        }
    }

    /// Sends a control message to a process unless its queue is full. Returns whether the message was queued.
    pub(crate) fn control_if_room(&self, to: WorkerId, message: &FromAgent) -> bool {
        let Some(process) = self.processes.get(&to) else { return false };
        let write = |out: &mut bytes::BytesMut| {
            frame::write(out, &Header::new(Kind::Control), &[], &encode(message));
        };
        process.outbox.try_push(Class::Normal, write).is_ok()
    }
}

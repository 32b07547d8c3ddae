//! **CB-4.** Once a name is granted again, no message from its former holder is accepted.
//!
//! A message that the former holder's agent had not accepted by then is never handled, and such a reply never reaches the caller. Messages
//! that the agent accepted earlier remain as valid as those that were handled earlier. Messages within one process are not covered, because
//! they never reach the agent.

use crate::convention::stage::Holding;
use std::collections::BTreeSet;

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Former {
    /// The messages that holders have sent since their agents last ran.
    pub sent: Vec<FormerSent>,
    void: BTreeSet<u64>,
}

/// A message or a reply that a holder has sent.
#[derive(Clone, Copy, Debug)]
pub struct FormerSent {
    id: u64,
    host: u64,
    holding: Holding,
}

impl Former {
    /// Records that the holder of a name sends a message or a reply out of its process.
    pub fn sends(&mut self, id: u64, host: u64, holding: Holding) {
        self.sent.push(FormerSent { id, host, holding });
    }

    /// Records that a host's agent is about to accept the messages sent on that host. `newest` returns the current
    /// epoch of a name.
    pub fn taken(&mut self, host: u64, newest: impl Fn(u64) -> u64) {
        let taken = self.sent.extract_if(.., |sent| sent.host == host);
        let is_former = |sent: &FormerSent| newest(sent.holding.name) > sent.holding.epoch;
        self.void.extend(taken.filter(is_former).map(|sent| sent.id));
    }

    /// Checks that this message may be handled, or its reply accepted.
    pub fn accepted(&self, id: u64) -> Result<(), String> {
        match self.void.contains(&id) {
            true => Err(format!("message {id}, or its answer, is accepted from the former holder of a name")),
            false => Ok(()),
        }
    }
}

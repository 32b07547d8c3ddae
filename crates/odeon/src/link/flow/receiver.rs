//! The receiver's side of a flow.

use odeon_protocol::{
    Counts,
    limits::{FLOW_FIRST_WINDOW, FLOW_WINDOW},
    ring::Ring,
};
use std::mem;

/// The receiver's side of one flow.
#[derive(Debug, Default)]
pub(crate) struct FlowLedger {
    latest: u32,
    pending: Ring,
    untold: Ring,
    hurry: bool,
    /// The sender uses more than the first window.
    wide: bool,
    /// Which of the pending are fences; seldom any.
    fences: Vec<u32>,
    taken: u64,
    handled: u64,
    given_back: u64,
}

/// How a message ended at its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageEnd {
    /// Its handler has ended; its sender is to be told.
    Handled,
    /// Its sender learns so by the answer.
    Answered,
    /// Its sender learns so by its return.
    GivenBack,
}

/// A sender sent beyond its window, or one number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overrun;

/// What its sender says with a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    /// A report as soon as it has ended.
    pub(crate) hurry: bool,
    /// Its flow uses more than the first window.
    pub(crate) wide: bool,
}

/// What is to be done after a message has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndReport {
    /// Nothing: the sender knows already. Set if the flow is to be forgotten.
    None {
        /// Nothing is pending or untold.
        idle: bool,
    },
    /// Within a few milliseconds.
    Soon,
    /// At once.
    Now,
}

impl FlowLedger {
    /// A message has come.
    pub(crate) fn receive(&mut self, sequence: u32, wishes: Wishes) -> Result<(), Overrun> {
        self.put(sequence, wishes)?;
        self.taken += 1;
        Ok(())
    }

    /// A fence has come.
    pub(crate) fn receive_fence(&mut self, sequence: u32, wishes: Wishes) -> Result<(), Overrun> {
        self.put(sequence, wishes)?;
        self.fences.push(sequence);
        Ok(())
    }

    fn put(&mut self, sequence: u32, wishes: Wishes) -> Result<(), Overrun> {
        if self.is_idle() {
            self.latest = sequence;
        }
        self.pending.make_room(self.latest, sequence);
        self.untold.make_room(self.latest, sequence);
        let ahead = sequence.wrapping_sub(self.latest) < u32::MAX / 2;
        let fits = ahead || self.latest.wrapping_sub(sequence) < Ring::BITS;
        // Whatever shares its bit must be settled and told, or the sender went beyond its window.
        if !fits || self.pending.has(sequence) || self.untold.has(sequence) {
            return Err(Overrun);
        }
        if ahead {
            self.latest = sequence;
        }
        self.pending.set(sequence);
        self.hurry |= wishes.hurry;
        self.wide = wishes.wide;
        Ok(())
    }

    /// A message has ended; what had ended before has not again.
    pub(crate) fn end(&mut self, sequence: u32, ended: MessageEnd) -> EndReport {
        if self.is_pending(sequence) {
            self.pending.clear(sequence);
            self.count(sequence, ended);
            if ended == MessageEnd::Handled {
                self.untold.make_room(self.latest, sequence);
                self.untold.set(sequence);
            }
        }
        if self.untold.is_empty() {
            return EndReport::None { idle: self.pending.is_empty() };
        }
        // Enough of them that the sender never stands still, or the last that a waiting one hopes for.
        let enough = if self.wide { FLOW_WINDOW / 8 } else { FLOW_FIRST_WINDOW / 2 };
        if self.untold.count() >= enough || (self.hurry && self.pending.is_empty()) {
            return EndReport::Now;
        }
        EndReport::Soon
    }

    /// Whether it has come and not ended. One from before the last [`Ring::bits`] numbers has ended, whatever stands for
    /// the number that shares its bit: its answer may come that late.
    const fn is_pending(&self, sequence: u32) -> bool {
        self.latest.wrapping_sub(sequence) < self.pending.bits() && self.pending.has(sequence)
    }

    fn count(&mut self, sequence: u32, ended: MessageEnd) {
        if let Some(at) = self.fences.iter().position(|fence| *fence == sequence) {
            self.fences.swap_remove(at);
        } else if ended == MessageEnd::GivenBack {
            self.given_back += 1;
        } else {
            self.handled += 1;
        }
    }

    /// Takes what is to be told, as ranges of a first number and a count, the oldest first.
    pub(crate) fn take_report(&mut self) -> Vec<(u32, u32)> {
        self.hurry = false;
        mem::take(&mut self.untold).ranges(self.latest)
    }

    /// What came here, by how it ended.
    pub(crate) fn counts(&self) -> Counts {
        let waiting = u64::from(self.pending.count()) - self.fences.len() as u64;
        let Self { taken, handled, given_back, .. } = *self;
        Counts { taken, handled, given_back, waiting, ..Counts::default() }
    }

    /// Moves the counts of a flow that is idle to a sum.
    pub(crate) fn move_counts_to(&mut self, sum: &mut Counts) {
        sum.taken += mem::take(&mut self.taken);
        sum.handled += mem::take(&mut self.handled);
        sum.given_back += mem::take(&mut self.given_back);
    }

    /// Whether there is nothing to remember.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.untold.is_empty()
    }
}

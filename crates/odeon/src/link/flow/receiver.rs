//! The receiving side of a flow, which tracks pending messages and decides when to report the finished ones.

use odeon_protocol::{
    Counts,
    limits::{FLOW_FIRST_WINDOW, FLOW_WINDOW},
    ring::Ring,
};
use std::mem;

/// The receiving side of one flow.
#[derive(Debug, Default)]
pub(crate) struct FlowLedger {
    latest: u32,
    pending: Ring,
    unreported: Ring,
    hurry: bool,
    /// Whether the sender uses the wide window.
    wide: bool,
    /// The pending sequence numbers that belong to barriers. Usually empty.
    fences: Vec<u32>,
    taken: u64,
    handled: u64,
    given_back: u64,
}

/// The outcome of a message at its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageEnd {
    /// Its handler has finished, and the sender needs a settlement report.
    Handled,
    /// It was replied to. The reply also serves as the report.
    Answered,
    /// It was returned. The returned message also serves as the report.
    GivenBack,
}

/// The sender exceeded its window or used a sequence number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overrun;

/// The flow control flags that the sender set on a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    /// The sender wants a report as soon as the message is finished.
    pub(crate) hurry: bool,
    /// The flow uses the wide window.
    pub(crate) wide: bool,
}

/// When to send a report after a message is finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndReport {
    /// No report is needed, because the sender learns the outcome in another way.
    None {
        /// Whether nothing is pending or unreported, so that the flow can be removed.
        idle: bool,
    },
    /// Report within a few milliseconds.
    Soon,
    /// Immediately.
    Now,
}

impl FlowLedger {
    /// Records the arrival of a message.
    pub(crate) fn receive(&mut self, sequence: u32, wishes: Wishes) -> Result<(), Overrun> {
        self.put(sequence, wishes)?;
        self.taken += 1;
        Ok(())
    }

    /// Records the arrival of a barrier.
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
        self.unreported.make_room(self.latest, sequence);
        let ahead = sequence.wrapping_sub(self.latest) < u32::MAX / 2;
        let fits = ahead || self.latest.wrapping_sub(sequence) < Ring::BITS;
        // An earlier number with the same bit in the ring must be settled and reported. Otherwise the sender exceeded its window.
        if !fits || self.pending.has(sequence) || self.unreported.has(sequence) {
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

    /// Records the outcome of a message, unless it already has one. Returns when to send a report.
    pub(crate) fn end(&mut self, sequence: u32, ended: MessageEnd) -> EndReport {
        if self.is_pending(sequence) {
            self.pending.clear(sequence);
            self.count(sequence, ended);
            if ended == MessageEnd::Handled {
                self.unreported.make_room(self.latest, sequence);
                self.unreported.set(sequence);
            }
        }
        if self.unreported.is_empty() {
            return EndReport::None { idle: self.pending.is_empty() };
        }
        // Report in batches that are small enough to keep the sender from stalling, or when all that a waiting sender sent is done.
        let enough = if self.wide { FLOW_WINDOW / 8 } else { FLOW_FIRST_WINDOW / 2 };
        if self.unreported.count() >= enough || (self.hurry && self.pending.is_empty()) {
            return EndReport::Now;
        }
        EndReport::Soon
    }

    /// Returns whether a message has arrived and is not finished.
    ///
    /// A number that is older than the last [`Ring::bits`] numbers is always finished, even if a newer number has set the same bit. This
    /// case occurs because a reply can be sent that late.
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

    /// Takes the unreported sequence numbers as ranges of `(first, count)`, oldest first.
    pub(crate) fn take_report(&mut self) -> Vec<(u32, u32)> {
        self.hurry = false;
        mem::take(&mut self.unreported).ranges(self.latest)
    }

    /// Returns the counts of received messages by outcome.
    pub(crate) fn counts(&self) -> Counts {
        let waiting = u64::from(self.pending.count()) - self.fences.len() as u64;
        let Self { taken, handled, given_back, .. } = *self;
        Counts { taken, handled, given_back, waiting, ..Counts::default() }
    }

    /// Moves the counts of an idle flow into `sum`.
    pub(crate) fn move_counts_to(&mut self, sum: &mut Counts) {
        sum.taken += mem::take(&mut self.taken);
        sum.handled += mem::take(&mut self.handled);
        sum.given_back += mem::take(&mut self.given_back);
    }

    /// Returns whether nothing is pending or unreported.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.unreported.is_empty()
    }
}

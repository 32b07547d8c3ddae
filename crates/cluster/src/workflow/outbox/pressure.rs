//! Decides which messages an actor takes while its outbox is filling up (WF-7).

use super::Outbox;
use odeon_protocol::{
    limits::{DELIVERIES_IN_FLIGHT_MAX, OUTBOX_BYTES, OUTBOX_DELIVERIES, WORKFLOW_BYTES_MAX},
    planted::{self, Fault, scaled},
};

/// A receiver may be fuller than its sender by this much, so that a whole window of deliveries can be in flight.
const SLACK: usize = DELIVERIES_IN_FLIGHT_MAX;
/// The size of an entry without its message, roughly.
const ENTRY_BYTES: usize = 24;

/// How full an outbox is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is room.
    Low,
    /// It is half full, so receipts are released without delay.
    High,
    /// The actor takes no messages that could add deliveries, apart from deliveries and reminders.
    Full,
    /// It is twice as large as that. Reminders wait too, and so do the deliveries of senders that are less full.
    Overfull,
}

impl Outbox {
    /// Returns the number of entries, or their size in units of an ordinary delivery if that is more.
    pub(super) fn fill(&self) -> usize {
        self.progress.len().max(self.bytes / (OUTBOX_BYTES / OUTBOX_DELIVERIES))
    }

    /// Returns roughly how much of the saved state the outbox takes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes + self.progress.len() * ENTRY_BYTES
    }

    /// Returns how full the outbox is.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        match 2 * self.fill() / scaled(OUTBOX_DELIVERIES) {
            0 => Pressure::Low,
            1 => Pressure::High,
            2 | 3 => Pressure::Full,
            _ => Pressure::Overfull,
        }
    }

    /// Returns whether the actor takes a delivery. `senders_fill` is known if the sender is blocked itself.
    #[must_use]
    pub fn has_room_for_delivery(&self, senders_fill: Option<usize>) -> bool {
        let is_sender_fuller = senders_fill.is_some_and(|fill| self.fill() <= fill.saturating_add(scaled(SLACK)));
        self.pressure() < Pressure::Overfull
            || is_sender_fuller && self.size() <= WORKFLOW_BYTES_MAX && !planted::is(Fault::FullOutboxRefusesAll)
    }
}

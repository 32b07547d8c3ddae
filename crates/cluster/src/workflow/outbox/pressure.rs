//! Decides which messages an actor takes while its outbox is filling up (WF-7).

use super::{Outbox, size_of_delivery, size_of_message};
use crate::workflow::{Delivery, StoredMessage, WorkflowRecord};
use odeon_protocol::{
    limits::{DELIVERIES_IN_FLIGHT_MAX, OUTBOX_BYTES, OUTBOX_DELIVERIES, OUTBOX_DELIVERIES_MAX},
    planted::{self, Fault, scaled},
};
use std::collections::BTreeMap;

/// A receiver may be fuller than its sender by this much, so that a whole window of deliveries can be in flight.
const SLACK: usize = DELIVERIES_IN_FLIGHT_MAX;
/// The size of an entry without its message, roughly.
pub(super) const ENTRY_BYTES: usize = 24;
/// The size of an ordinary delivery's message.
const UNIT_BYTES: usize = OUTBOX_BYTES / OUTBOX_DELIVERIES;

/// Returns by how much a delivery to a receiver with this name enlarges the record, roughly.
#[must_use]
pub fn size_of_entry(receiver: &str, message: &StoredMessage) -> usize {
    ENTRY_BYTES + receiver.len() + size_of_message(message)
}

/// Returns the size of a delivery in units of an ordinary one.
pub(super) fn weight(delivery: &Delivery) -> usize {
    (size_of_delivery(delivery) / UNIT_BYTES).max(1)
}

/// How much the handlers of deliveries, reminders and outcomes have added to the outbox since it was last empty.
///
/// It lets the answers to a large fan-out in while that is still being sent. Their senders would otherwise all have to retry.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The most weight that one handler has added to a full outbox, by the type of its message.
    costs: BTreeMap<u64, usize>,
    /// The type whose handler is running, and the weight that it has added.
    running: Option<(u64, usize)>,
    /// The weight that has left the backlog and has not been replaced.
    pub(super) credit: usize,
}

/// How full an outbox is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is room.
    Low,
    /// It is half full, so receipts are released without delay.
    High,
    /// The actor takes no messages that could add deliveries, apart from deliveries and reminders.
    Full,
    /// It is twice as large as that. Reminders, the outcomes of tasks and the deliveries of senders that are less full wait too,
    /// if their handlers would enlarge the outbox.
    Overfull,
}

impl Pressure {
    fn of(fill: usize) -> Self {
        match 2 * fill / scaled(OUTBOX_DELIVERIES) {
            0 => Self::Low,
            1 => Self::High,
            2 | 3 => Self::Full,
            _ => Self::Overfull,
        }
    }
}

/// Returns whether the outbox of a saved record is [overfull](Pressure::Overfull). It cannot tell the size of the backlog's messages.
#[must_use]
pub fn is_overfull(record: &WorkflowRecord) -> bool {
    let bytes: usize = record.outbox.values().map(size_of_delivery).sum();
    let fill = (record.outbox.len() + record.overflow.deliveries).max(bytes / UNIT_BYTES);
    Pressure::of(fill) == Pressure::Overfull
}

impl Outbox {
    /// Returns the number of entries, or their size in units of an ordinary delivery if that is more.
    pub(super) fn fill(&self) -> usize {
        (self.progress.len() + self.backlog.deliveries.len()).max((self.bytes + self.backlog.bytes) / UNIT_BYTES)
    }

    /// Returns roughly how much of the record the outbox takes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes + self.progress.len() * ENTRY_BYTES
    }

    /// Returns how full the outbox is.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        Pressure::of(self.fill())
    }

    /// Returns whether the actor handles one of its reminders, or the outcome of a task.
    #[must_use]
    pub fn has_room_for_own_work(&self, message_type: u64) -> bool {
        self.pressure() < Pressure::Overfull || !self.growth.costs.contains_key(&message_type)
    }

    /// Returns whether the actor takes a delivery. `senders_fill` is known if the sender is blocked itself.
    #[must_use]
    pub fn has_room_for_delivery(&self, message_type: u64, senders_fill: Option<usize>) -> bool {
        if self.pressure() < Pressure::Overfull {
            return true;
        }
        let is_sender_fuller = senders_fill.is_some_and(|fill| self.fill() <= fill.saturating_add(scaled(SLACK)));
        let is_paid_for = self.growth.costs.get(&message_type).is_none_or(|cost| *cost <= self.growth.credit);
        (is_paid_for || is_sender_fuller && self.fill() <= scaled(OUTBOX_DELIVERIES_MAX))
            && !planted::is(Fault::FullOutboxRefusesAll)
    }

    /// Records that the handler of a delivery, reminder or outcome with this message type begins, or that it has ended.
    pub fn note_handler(&mut self, message_type: Option<u64>) {
        self.growth.running = message_type.map(|message_type| (message_type, 0));
    }

    pub(super) fn note_growth(&mut self, delivery: &Delivery) {
        let is_full = self.fill() + weight(delivery) >= scaled(OUTBOX_DELIVERIES);
        let growth = &mut self.growth;
        growth.credit = growth.credit.saturating_sub(weight(delivery));
        if let Some((message_type, added)) = growth.running.as_mut().filter(|_| is_full) {
            *added += weight(delivery);
            let cost = growth.costs.entry(*message_type).or_default();
            *cost = (*cost).max(*added);
        }
    }
}

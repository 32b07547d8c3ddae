//! The deliveries that wait behind those in the record, and the order in which they move there (WF-11).
//!
//! The record gets only as many as keep the receivers busy, so that saves and polls stay cheap however long the backlog is.

use super::{
    BLOCKED_FAILURES, Outbox,
    pressure::{ENTRY_BYTES, weight},
    progress::Progress,
    size_of_delivery,
};
use crate::workflow::{Delivery, DeliveryId, UnixMillis, WorkflowRecord};
use odeon_protocol::{
    Address,
    limits::{DELIVERIES_IN_FLIGHT_MAX, OUTBOX_DELIVERIES, OUTBOX_RECORD_BYTES},
    planted::scaled,
};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    ops::Bound,
};

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::workflow) struct Backlog {
    pub(in crate::workflow) deliveries: BTreeMap<DeliveryId, Delivery>,
    /// The deliveries that have left since the backlog was last stored.
    pub(in crate::workflow) taken: Vec<DeliveryId>,
    /// The first of those that were added since then, and the size of all of them.
    pub(in crate::workflow) added: Option<(DeliveryId, usize)>,
    /// The size of the messages.
    pub(super) bytes: usize,
    /// The deliveries up to this one have left or are parked.
    passed: Option<DeliveryId>,
    /// The deliveries that were passed over, because the record had enough for their receivers.
    parked: HashMap<Address, VecDeque<DeliveryId>>,
}

impl Backlog {
    pub(in crate::workflow) fn load(deliveries: BTreeMap<DeliveryId, Delivery>) -> Self {
        Self { bytes: deliveries.values().map(size_of_delivery).sum(), deliveries, ..Self::default() }
    }

    pub(super) fn push(&mut self, id: DeliveryId, delivery: Delivery) {
        self.bytes += size_of_delivery(&delivery);
        self.added.get_or_insert((id, 0)).1 += ENTRY_BYTES + size_of_delivery(&delivery);
        self.deliveries.insert(id, delivery);
    }

    /// Takes the oldest delivery whose receiver has room.
    fn take(&mut self, window: &Window) -> Option<(DeliveryId, Delivery)> {
        let open = self.parked.iter_mut().filter(|(to, _)| window.has_room_for(to));
        let parked = open.map(|(_, ids)| ids).min_by_key(|ids| ids.front().copied()).and_then(VecDeque::pop_front);
        self.parked.retain(|_, ids| !ids.is_empty());
        let (id, delivery) =
            parked.or_else(|| self.advance(window)).and_then(|id| self.deliveries.remove_entry(&id))?;
        self.bytes -= size_of_delivery(&delivery);
        self.taken.push(id);
        Some((id, delivery))
    }

    /// Parks deliveries until it finds one whose receiver has room.
    fn advance(&mut self, window: &Window) -> Option<DeliveryId> {
        let start = self.passed.map_or(Bound::Unbounded, Bound::Excluded);
        for (id, delivery) in self.deliveries.range((start, Bound::Unbounded)) {
            self.passed = Some(*id);
            if window.has_room_for(&delivery.to) {
                return self.passed;
            }
            self.parked.entry(delivery.to.clone()).or_default().push_back(*id);
        }
        None
    }
}

/// The weight of the deliveries in the record.
#[derive(Default)]
struct Window {
    /// For each receiver, the weight and whether its oldest delivery is stalled.
    lanes: HashMap<Address, (usize, bool)>,
    /// The stalled receivers do not count, so that they delay no others.
    total: usize,
}

impl Window {
    fn add(&mut self, delivery: &Delivery, progress: &Progress) {
        let is_stalled = is_stalled(delivery, progress);
        let (of_lane, is_stalled) = self.lanes.entry(delivery.to.clone()).or_insert((0, is_stalled));
        *of_lane += weight(delivery);
        self.total += if *is_stalled { 0 } else { weight(delivery) };
    }

    fn has_room_for(&self, receiver: &Address) -> bool {
        self.lanes.get(receiver).is_none_or(|(weight, _)| *weight < scaled(OUTBOX_DELIVERIES) / 2)
    }
}

const fn is_stalled(delivery: &Delivery, progress: &Progress) -> bool {
    delivery.failures >= BLOCKED_FAILURES || delivery.unfinished_attempts > 1 || progress.has_timed_out
}

impl Outbox {
    /// Returns whether a handler's deliveries go to the backlog, given their number and their [size](super::size_of_entry).
    #[must_use]
    pub fn overflows_with(&self, count: usize, bytes: usize) -> bool {
        // A single delivery of an actor whose outbox is just full should not need a table.
        let are_many = count > OUTBOX_DELIVERIES || self.progress.len() + count > 2 * OUTBOX_DELIVERIES;
        !self.backlog.deliveries.is_empty() || are_many || self.size() + bytes > scaled(OUTBOX_RECORD_BYTES)
    }

    /// Adds a delivery to the backlog.
    pub fn add_to_backlog(&mut self, record: &mut WorkflowRecord, delivery: Delivery, epoch: u64) {
        let id = self.register(record, &delivery, epoch);
        self.backlog.push(id, delivery);
        record.overflow.deliveries += 1;
    }

    /// Moves deliveries from the backlog to the record, as part of `version`. Returns whether there were any.
    pub fn refill(&mut self, record: &mut WorkflowRecord, version: u64, time: UnixMillis) -> bool {
        let before @ 1.. = record.overflow.deliveries else { return false };
        let entries = record.outbox.values().zip(self.progress.values());
        // It waits for room for several, because each refill has to group the whole record by receiver.
        let is_nearly_full = entries.len() > scaled(OUTBOX_DELIVERIES - DELIVERIES_IN_FLIGHT_MAX);
        if is_nearly_full && !entries.clone().any(|(delivery, of)| is_stalled(delivery, of)) {
            return false;
        }
        let mut window = Window::default();
        entries.for_each(|(delivery, of)| window.add(delivery, of));
        while window.total < scaled(OUTBOX_DELIVERIES)
            && self.size() < scaled(OUTBOX_RECORD_BYTES)
            && let Some((id, delivery)) = self.backlog.take(&window)
        {
            window.add(&delivery, &Progress::default());
            self.growth.credit += weight(&delivery);
            // Its age counts from now, because waiting for its turn does not make it stuck.
            self.insert(record, id, Delivery { made_at: time, ..delivery }, version);
            record.overflow.deliveries -= 1;
        }
        record.overflow.deliveries < before
    }
}

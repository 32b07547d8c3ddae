//! Remembers the ordering ids of closed flows whose messages may still arrive.
//!
//! A message is *in doubt* if its sender has stopped waiting for it, for example because its host was unreachable or its ask timed out.
//! It may still be in a queue, and queues keep the order only within an ordering id. The sender's next flows to that receiver therefore
//! have the same ordering id, until the receiver settles one of their messages.
//!
//! The upper bits of a flow id are its *slot*. The next flows use other slots, so that late reports are not mistaken for their own.

use super::{LANES_MAX, Lane};
use odeon_protocol::{
    fast_hash::FastHash,
    frame::{FLOW_ORDER_BITS, flow_bit},
};
use std::collections::{HashMap, VecDeque};

/// The number of pairs of a sender and a receiver that one table remembers. The oldest are evicted first.
const REMEMBERED_MAX: usize = 4096;
/// The number of flow ids that share an ordering id.
const SLOTS: u32 = LANES_MAX + 1;

/// Returns all flow ids with the ordering id of `first`. They begin with `first` and wrap around.
pub(super) fn ids_from(first: u32) -> impl Iterator<Item = u32> + Clone {
    (0..SLOTS).map(move |offset| first.wrapping_add(offset << FLOW_ORDER_BITS))
}

/// A set of flows that share an ordering id.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SlotSet(u64);

impl SlotSet {
    pub(super) const fn has(self, flow: u32) -> bool {
        self.0 & flow_bit(flow) != 0
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// What a sender remembers about one receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrderInDoubt {
    /// The id of the latest flow.
    latest: u32,
    /// The closed flows that have messages in doubt.
    pub(super) flows: SlotSet,
}

impl OrderInDoubt {
    /// Returns the id to try first for the next flow. The slots are used in turn, so that an id is reused as late as possible.
    pub(super) const fn next_id(self) -> u32 {
        self.latest.wrapping_add(1 << FLOW_ORDER_BITS)
    }
}

/// The closed flows that have messages in doubt, by the key of their lane 0. It is usually empty.
#[derive(Debug)]
pub(super) struct FlowsInDoubt<K> {
    orders: HashMap<K, OrderInDoubt, FastHash>,
    oldest: VecDeque<K>,
}

impl<K: Lane> FlowsInDoubt<K> {
    pub(super) fn new() -> Self {
        Self { orders: HashMap::default(), oldest: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.orders.is_empty()
    }

    pub(super) fn get(&self, key: &K) -> Option<OrderInDoubt> {
        self.orders.get(&key.first()).copied()
    }

    /// Records that a flow has closed with messages in doubt.
    #[cold]
    pub(super) fn add(&mut self, key: &K, flow: u32) {
        let order = self.orders.entry(key.first()).or_insert_with(|| {
            self.oldest.push_back(key.first());
            OrderInDoubt { latest: flow, flows: SlotSet::default() }
        });
        order.flows.0 |= flow_bit(flow);
        if self.oldest.len() > REMEMBERED_MAX
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.orders.remove(&oldest);
        }
    }

    /// Records the id of a new flow that follows flows in doubt.
    pub(super) fn opened(&mut self, key: &K, flow: u32) {
        if let Some(order) = self.orders.get_mut(&key.first()) {
            order.latest = flow;
        }
    }

    /// Forgets these flows, because a later message has reached their receiver.
    #[cold]
    pub(super) fn remove(&mut self, key: &K, flows: SlotSet) {
        let first = key.first();
        let Some(order) = self.orders.get_mut(&first) else { return };
        order.flows.0 &= !flows.0;
        if order.flows.is_empty() {
            self.orders.remove(&first);
            self.oldest.retain(|other| *other != first);
        }
    }
}

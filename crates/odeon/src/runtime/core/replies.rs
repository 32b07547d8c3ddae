//! The table of this system's asks whose reply comes from another process, keyed by correlation id.

use super::reply::AnySlot;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// See the module documentation.
#[derive(Default)]
pub(crate) struct Replies {
    next: AtomicU64,
    pending: Mutex<PendingReply>,
}

#[derive(Default)]
struct PendingReply {
    slots: HashMap<u64, Arc<dyn AnySlot>>,
    sweep_at: usize,
}

/// The minimum number of slots for a sweep, which removes the slots whose asker has stopped waiting.
const SWEEP_FROM: usize = 1024;

impl Replies {
    /// Stores a slot until its reply arrives. Returns the correlation id.
    pub(crate) fn keep(&self, slot: Arc<dyn AnySlot>) -> u64 {
        let correlation = self.next.fetch_add(1, Ordering::Relaxed) + 1;
        let mut over = Vec::new();
        let mut pending = self.pending.lock();
        pending.slots.insert(correlation, slot);
        if pending.slots.len() >= pending.sweep_at.max(SWEEP_FROM) {
            over.extend(pending.slots.extract_if(|_, slot| !slot.is_open()));
            pending.sweep_at = pending.slots.len() * 2;
        }
        drop(pending);
        correlation
    }

    /// Returns the slots that still wait for a reply.
    pub(crate) fn slots(&self) -> Vec<Arc<dyn AnySlot>> {
        self.pending.lock().slots.values().cloned().collect()
    }

    /// Removes and returns the slot of a reply that has arrived.
    pub(crate) fn take(&self, correlation: u64) -> Option<Arc<dyn AnySlot>> {
        self.pending.lock().slots.remove(&correlation)
    }
}

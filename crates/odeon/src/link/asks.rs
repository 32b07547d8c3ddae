//! Asks of this process whose answers come from elsewhere.

use crate::core::{reply::AnySlot, spin::SpinLock};
use odeon_protocol::{fast_hash::CountingHash, limits::ASKS_MAX};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

const SHARDS: u64 = 16;
/// Numbers from here on are of this table; those below are of rights to answer that travelled in messages.
const FIRST: u64 = 1 << 63;

/// An ask that is not answered yet. It stays after its asker has given up: the answer also settles its flow.
pub(crate) struct PendingAsk {
    pub(crate) slot: Arc<dyn AnySlot>,
    pub(crate) flow: u32,
    pub(crate) sequence: u32,
}

/// The table of pending asks.
pub(crate) struct PendingAsks {
    next: AtomicU64,
    shards: Vec<AskShard>,
}

#[derive(Default)]
#[repr(align(128))]
struct AskShard(SpinLock<HashMap<u64, PendingAsk, CountingHash>>);

impl Default for PendingAsks {
    fn default() -> Self {
        Self { next: AtomicU64::new(FIRST), shards: (0..SHARDS).map(|_| AskShard::default()).collect() }
    }
}

impl PendingAsks {
    /// A number for an ask.
    pub(crate) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    fn shard(&self, correlation: u64) -> &SpinLock<HashMap<u64, PendingAsk, CountingHash>> {
        // Runs of asks stay together: who makes them and who takes their answers each keep one lock in their cache for a while.
        &self.shards[(correlation / 64 % SHARDS) as usize].0
    }

    /// Keeps an ask until its answer comes. False if there are as many as may be.
    pub(crate) fn insert(&self, correlation: u64, pending: PendingAsk) -> bool {
        let mut asks = self.shard(correlation).lock();
        if asks.len() >= ASKS_MAX / SHARDS as usize {
            return false;
        }
        asks.insert(correlation, pending);
        true
    }

    /// Takes an ask out.
    pub(crate) fn take(&self, correlation: u64) -> Option<PendingAsk> {
        self.shard(correlation).lock().remove(&correlation)
    }

    /// Returns the slots of all pending asks.
    pub(crate) fn slots(&self) -> Vec<Arc<dyn AnySlot>> {
        let mut slots = Vec::new();
        for shard in &self.shards {
            slots.extend(shard.0.lock().values().map(|pending| pending.slot.clone()));
        }
        slots
    }

    /// Takes the asks out that fit.
    pub(crate) fn take_where(&self, fits: impl Fn(&PendingAsk) -> bool) -> Vec<PendingAsk> {
        let mut taken = Vec::new();
        for shard in &self.shards {
            taken.extend(shard.0.lock().extract_if(|_, pending| fits(pending)).map(|(_, pending)| pending));
        }
        taken
    }
}

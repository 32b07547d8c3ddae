//! The pending asks that this process has sent to other processes.

use crate::{
    clock,
    runtime::core::{reply::AnySlot, spin::SpinLock},
};
use odeon_protocol::{
    fast_hash::CountingHash,
    limits::{ASKS_MAX, COMES_BACK_FOR},
};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

const SHARDS: u64 = 16;
const SHARD_ASKS_MAX: usize = ASKS_MAX / SHARDS as usize;
/// The first correlation id of this table. Lower ids belong to reply handles that were sent inside messages.
const FIRST: u64 = 1 << 63;

/// An ask that has no reply yet. It is kept after the asker stops waiting, because the reply also settles the ask in its flow.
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
    /// Allocates a correlation id.
    pub(crate) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    fn shard(&self, correlation: u64) -> &SpinLock<HashMap<u64, PendingAsk, CountingHash>> {
        // Consecutive asks share a shard, so the sending thread and the receiving thread each keep one lock in their CPU cache for a
        // while.
        &self.shards[(correlation / 64 % SHARDS) as usize].0
    }

    /// Stores an ask until its reply arrives. Returns `false` if the limit of pending asks is reached.
    pub(crate) fn insert(&self, correlation: u64, pending: PendingAsk) -> bool {
        let mut asks = self.shard(correlation).lock();
        if asks.len() >= SHARD_ASKS_MAX {
            return false;
        }
        asks.insert(correlation, pending);
        true
    }

    /// Removes an ask and returns it.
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

    /// Makes room in the full shards by removing the asks that timed out long ago.
    ///
    /// A deferred ask gets no reply at all if its process is lost after the timeout, because the agent has forgotten the ask by then.
    pub(crate) fn take_abandoned(&self, now: u64) -> Vec<PendingAsk> {
        let mut taken = Vec::new();
        let cutoff = now.saturating_sub(clock::nanos(COMES_BACK_FOR));
        for mut asks in self.shards.iter().map(|shard| shard.0.lock()).filter(|asks| asks.len() >= SHARD_ASKS_MAX) {
            taken.extend(asks.extract_if(|_, ask| ask.slot.facts().deadline < cutoff).map(|(_, ask)| ask));
        }
        taken
    }

    /// Removes and returns the asks that match the predicate.
    pub(crate) fn take_where(&self, fits: impl Fn(&PendingAsk) -> bool) -> Vec<PendingAsk> {
        let mut taken = Vec::new();
        for shard in &self.shards {
            taken.extend(shard.0.lock().extract_if(|_, pending| fits(pending)).map(|(_, pending)| pending));
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        clock,
        runtime::core::reply::{AskFacts, LocalSlot},
    };
    use odeon_protocol::Direct;
    use std::task::Waker;

    #[test]
    fn a_full_shard_accepts_asks_again_after_a_reply_or_long_after_their_timeouts() {
        let facts = AskFacts { asker: Direct::NONE, deadline: 1, chain: None, message: "test.Count" };
        let slot: Arc<dyn AnySlot> = LocalSlot::<u32>::new(facts, false, Waker::noop().clone());
        let asks = PendingAsks::default();
        let limit = ASKS_MAX as u64 / SHARDS;
        // All these ids belong to the first shard.
        let id = |index: u64| FIRST + index / 64 * 64 * SHARDS + index % 64;
        let insert = |index: u64| asks.insert(id(index), PendingAsk { slot: slot.clone(), flow: 1, sequence: 0 });
        assert!((0..limit).all(insert) && !insert(limit));
        assert!(asks.take(id(0)).is_some());
        assert!(insert(limit) && !insert(limit + 1));
        assert_eq!(
            [1, 2].map(|late| asks.take_abandoned(late + clock::nanos(COMES_BACK_FOR)).len() as u64),
            [0, limit]
        );
        assert!(insert(limit + 1));
    }
}

//! Maps the serial number of an actor to its cell.

use super::{cell::AnyCell, spin::SpinLock};
use odeon_protocol::{Serial, fast_hash::CountingHash};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

const SHARDS: usize = 64;

/// All live cells of a system.
pub(crate) struct Registry {
    shards: Box<[SpinLock<CellShard>]>,
    live: LiveCount,
}

/// Aligned to its own cache lines, because it changes with each actor and every thread reads the data next to it.
#[derive(Default)]
#[repr(align(128))]
struct LiveCount(AtomicUsize);

type CellShard = HashMap<u64, Arc<dyn AnyCell>, CountingHash>;

impl Registry {
    pub(crate) fn new() -> Self {
        Self { shards: (0..SHARDS).map(|_| SpinLock::default()).collect(), live: LiveCount::default() }
    }

    fn shard(&self, serial: Serial) -> &SpinLock<CellShard> {
        // Consecutive serials share a shard, so that a thread that creates many actors touches one lock and its cache lines.
        &self.shards[(serial.0 >> 6) as usize % SHARDS]
    }

    pub(crate) fn insert(&self, serial: Serial, cell: Arc<dyn AnyCell>) {
        let before = self.shard(serial).lock().insert(serial.0, cell);
        if before.is_none() {
            self.live.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub(crate) fn remove(&self, serial: Serial) {
        let removed = self.shard(serial).lock().remove(&serial.0);
        if removed.is_some() {
            self.live.0.fetch_sub(1, Ordering::SeqCst);
        }
    }

    pub(crate) fn get(&self, serial: Serial) -> Option<Arc<dyn AnyCell>> {
        self.shard(serial).lock().get(&serial.0).cloned()
    }

    pub(crate) fn len(&self) -> usize {
        self.live.0.load(Ordering::SeqCst)
    }

    /// Returns whether any cell matches. This blocks actor creation on one shard at a time.
    pub(crate) fn any(&self, fits: impl Fn(&(dyn AnyCell + 'static)) -> bool) -> bool {
        self.shards.iter().any(|shard| shard.lock().values().any(|cell| fits(&**cell)))
    }

    /// Returns all cells, in arbitrary order.
    pub(crate) fn all(&self) -> Vec<Arc<dyn AnyCell>> {
        self.shards.iter().flat_map(|shard| shard.lock().values().cloned().collect::<Vec<_>>()).collect()
    }
}

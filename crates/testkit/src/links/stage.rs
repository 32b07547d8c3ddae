//! State that the actors share with the simulation: which actors are slow, and the observed events.
//!
//! It is thread-local, because a whole run executes on one thread.

use super::log::LinksLog;
use std::{cell::RefCell, collections::BTreeMap, time::Duration};

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct LinksStage {
    /// The time that each receiver takes for a message.
    pub(super) slowness: BTreeMap<u32, Duration>,
    /// The times that receivers take to start and to stop.
    pub(super) start_takes: Duration,
    pub(super) stop_takes: Duration,
    /// The number of senders that are waiting for a message to be accepted.
    pub(super) waiting: usize,
    pub(super) log: LinksLog,
}

thread_local! {
    static STAGE: RefCell<LinksStage> = RefCell::default();
}

/// Gives access to the stage. Calls must not be nested.
pub(super) fn with<T>(change: impl FnOnce(&mut LinksStage) -> T) -> T {
    STAGE.with_borrow_mut(change)
}

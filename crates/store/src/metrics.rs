//! The state store's counters.

use odeon_sys::metrics;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

metrics! {
    /// What the state store counts.
    pub struct StoreMetrics {
        /// The states of durable actors that this host keeps, by the actors' type.
        pub states: Mutex<BTreeMap<Arc<str>, KeptStates>>,
    }
    "Actors and global names" {
        /// Durable actors whose records this host has asked the name directory to remove, so that only their states remain.
        counter actors_archived,
    }
    "Durable state" {
        /// Successful saves of this host's actors.
        counter states_saved,
        /// Saves that failed. A later save includes their changes.
        counter states_not_saved,
        /// Saved states that were loaded when an actor started on this host.
        counter states_loaded,
        /// The age of this host's oldest save or load that is still in flight.
        gauge states_waiting_seconds,
    }
}

/// The stored states of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeptStates {
    /// Their number.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
}

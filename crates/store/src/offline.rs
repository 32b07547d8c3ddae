//! A replica's files while no agent runs: inspected by `odeon recover`, and written by `odeon restore`.

use super::engine::{Engine, EngineError};
use crate::StoreError;
use odeon_cluster::states::{Condition, ReplicaMark, StateSave};
use odeon_protocol::ConventionId;
use odeon_sys::medium::Medium;

/// The replica in a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredReplica {
    /// Whether it has all the states of some point in time.
    pub was_complete: bool,
    /// The number of its states.
    pub states: u64,
    /// When its newest state was saved, in seconds since 1970.
    pub last_saved: Option<u64>,
    /// Why it cannot be read, or what it has lost.
    pub problem: Option<String>,
}

/// Describes the replica, or returns `None` if there is none.
pub fn inspect(medium: &Medium, convention: ConventionId) -> Option<StoredReplica> {
    medium.size()?;
    let describe = |engine: Engine| {
        let (totals, problem) = (engine.totals(), engine.loss().map(str::to_owned));
        let states = totals.states().count;
        let last_saved = (states > 0).then_some(totals.last_saved);
        let replica =
            StoredReplica { was_complete: engine.mark().condition.was_complete(), states, last_saved, problem };
        engine.close().map(|()| replica)
    };
    let unreadable =
        |error: EngineError| StoredReplica { problem: Some(error.to_string()), ..StoredReplica::default() };
    Some(Engine::open(medium, convention).and_then(describe).unwrap_or_else(unreadable))
}

/// A replica that is being written from a backup.
pub struct NewReplica(Engine);

impl NewReplica {
    /// Creates the replica's file.
    pub fn create(medium: &Medium, convention: ConventionId) -> Result<Self, StoreError> {
        Engine::open(medium, convention).map(Self).map_err(StoreError::Engine)
    }

    /// Adds a page of states.
    pub fn write(&mut self, saves: &[StateSave]) -> Result<(), StoreError> {
        let written = self.0.commit(|batch| saves.iter().try_for_each(|save| batch.copy(save)));
        written.and_then(|()| self.0.maintain(false)).map_err(StoreError::Engine)
    }

    /// Marks the replica as complete, and leaves it in one file.
    pub fn finish(mut self) -> Result<(), StoreError> {
        let marked = self.0.set_mark(ReplicaMark { condition: Condition::Complete, ..ReplicaMark::default() });
        marked.and_then(|()| self.0.close()).map_err(StoreError::Engine)
    }
}

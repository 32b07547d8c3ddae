//! Simulates tables on the replicas of [`crate::states`], under the same faults and with pages of a few rows.
//!
//! Reading, flushing, building and sweeping are the shipped code. The simulation stands in for the runtime and the operator's commands.
//! Actors change two tables, undo handlers, crash and are reactivated, while their former holders keep running. The operator deletes,
//! imports, backs up and restores. Every saved state names the `BTreeMap`s that its tables have to equal.
//!
//! - Every read returns the rows of the map. Only a former holder may find a page missing.
//! - Every consistent cut has all pages of its states.
//! - One replica alone returns no wrong row, and reports every range that it lacks.
//! - After the faults end, flushes finish and leave no garbage, and deleting the actors frees all pages.

mod actor;
mod checks;
mod client;
mod operator;
mod world;

use crate::states::StatesBroken;
use odeon_protocol::planted;
use std::collections::BTreeMap;

/// How often each kind of event has occurred in a successful run.
pub type TablesReport = BTreeMap<&'static str, u64>;

/// Runs one seed.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn run(seed: u64) -> Result<TablesReport, StatesBroken> {
    planted::divide_limits(64);
    let outcome = world::run(seed);
    planted::divide_limits(1);
    outcome
}

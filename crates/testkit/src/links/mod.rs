//! Simulates message delivery under faults, using the production worker runtime, router and lanes on simulated time.
//!
//! [`run`] creates three hosts with two workers each. Senders send numbered messages to named and anonymous receivers while faults are
//! injected. Links are partitioned in one or both directions, lose packets or close. Agents and workers pause or are killed. Receivers are
//! slow, stop or move.
//!
//! The simulation itself only carries bytes (`pipe`, `host`) and stands in for the controller and the directory (`world`). `log` checks the
//! observed events. A run is determined by its seed alone.

mod actors;
mod directory;
mod faults;
mod host;
mod log;
mod pipe;
mod stage;
mod world;

pub use faults::{FAULTS, FaultPhase, LinksFault, PHASES};

use std::collections::BTreeMap;

/// The statistics of a successful run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinksReport {
    /// Simulated seconds.
    pub seconds: u64,
    /// Messages sent.
    pub messages: u64,
    /// Messages handled.
    pub handled: u64,
    /// Large messages that were handled.
    pub large: u64,
    /// Messages that were returned.
    pub returned: u64,
    /// Messages that were reported as lost with their receiver.
    pub lost: u64,
    /// How often each fault occurred in each phase.
    pub met: BTreeMap<(LinksFault, FaultPhase), u64>,
    /// Faults injected.
    pub faults: u64,
    /// An order-dependent checksum of all observations.
    pub sum: u64,
}

/// A failed run.
#[derive(Clone, Debug)]
pub struct LinksBroken {
    /// The seed that reproduces it.
    pub seed: u64,
    /// The violated invariants.
    pub faults: Vec<String>,
    /// The history of the run.
    pub story: Vec<String>,
}

impl std::fmt::Display for LinksBroken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "seed {}:", self.seed)?;
        self.faults.iter().take(8).try_for_each(|fault| writeln!(f, "  {fault}"))?;
        self.story.iter().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// Runs one seed.
///
/// # Errors
/// Returns the invariants that were violated.
pub fn run(seed: u64) -> Result<LinksReport, LinksBroken> {
    world::LinksWorld::new(seed).run()
}

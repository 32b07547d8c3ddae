//! Simulates the state store under faults, using the production logic of clients and replicas on five hosts.
//!
//! Names are granted to one host after another, while earlier holders continue to save. Requests are lost, delayed and duplicated. Hosts
//! stop and restart with an older directory. Replicas move to other hosts, and one at a time they lose their disks or revert to old copies
//! of them. Each state is the list of all saves that led to it, so a missing save is detectable.
//!
//! - **ST-1.** Once a save is committed, every load by a later instance includes it.
//! - **ST-2.** Once an instance has loaded its state, no save of an earlier instance is committed.
//! - **ST-3.** After the faults end, the replicas become quiescent and every state is present.

pub(crate) mod store;
mod world;

/// The statistics of a successful run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatesReport {
    /// Committed saves.
    pub saves: u64,
    /// Instances that loaded their state.
    pub loads: u64,
    /// Times that the replicas moved to other hosts.
    pub moves: u64,
    /// Disks lost.
    pub wiped: u64,
    /// Hosts that crashed.
    pub ended: u64,
}

/// A failed run.
#[derive(Clone, Debug)]
pub struct StatesBroken {
    /// The seed that reproduces it.
    pub seed: u64,
    /// The violated invariant.
    pub fault: String,
    /// The history of the run.
    pub story: Vec<String>,
}

impl std::fmt::Display for StatesBroken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "seed {}: {}", self.seed, self.fault)?;
        self.story.iter().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// Runs one seed.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn run(seed: u64) -> Result<StatesReport, StatesBroken> {
    world::StatesWorld::new(seed).run()
}

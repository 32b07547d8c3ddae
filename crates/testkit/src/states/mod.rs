//! Saved states under faults: the shipped decisions of those who save and of the copies, on five hosts.
//!
//! Names are granted to one host after the other, while earlier holders go on saving. Requests are lost, late and done twice;
//! hosts end and start again with an older directory; replicas move to other hosts, and lose their disks or get old copies of them, one at a time. A state is
//! the list of all saves that led to it, so that one that is missing shows:
//!
//! - **ST-1.** Once a save is kept, every load of a later instance has it.
//! - **ST-2.** Once an instance has its state, nothing more is kept of an earlier one.
//! - **ST-3.** When the faults end, copies come to rest, and every state is there.

mod world;

/// What a run was like.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatesReport {
    /// Saves that were kept.
    pub saves: u64,
    /// Instances that had their state.
    pub loads: u64,
    /// Times that copies were on other hosts.
    pub moves: u64,
    /// Disks lost.
    pub wiped: u64,
    /// Hosts that ended.
    pub ended: u64,
}

/// What a run found.
#[derive(Clone, Debug)]
pub struct StatesBroken {
    /// The seed that repeats it.
    pub seed: u64,
    /// What does not hold.
    pub fault: String,
    /// What happened, in order.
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
/// What does not hold.
pub fn run(seed: u64) -> Result<StatesReport, StatesBroken> {
    world::StatesWorld::new(seed).run()
}

//! Simulates complete agents under faults.
//!
//! Several hosts run the production agent (Raft group, leases, gossip, change stream, voters, controller and router) and the production
//! worker runtime (link, gate and actors). Time, the network and the disks are simulated.
//!
//! Each host has its own clocks and its own runtime, whose time advances only when the simulation advances it (`machine`). Agents
//! communicate over a network that delays packets, drops them and partitions hosts (`paths`). Each agent has a worker process, which runs
//! when it is scheduled and talks to the agent over a pipe (`programs`). The worker's actors use and hold global names (`actors`), and
//! record their actions on a `stage`.
//!
//! [`run`] forms a convention (cluster) of three or five voters and injects `faults`:
//!
//! - Hosts are partitioned in one or both directions, frozen, suspended, killed and restarted.
//! - Agents and workers are frozen and killed independently of each other.
//! - Disks are slow, full or lost, packets are delayed, and clocks run fast.
//!
//! The guarantees are checked after every step (`checks`). After the faults have ended, all hosts must agree again, every name must
//! respond, and every message must have an outcome. A run is determined by its seed alone.
//!
//! The other functions of this module are scenarios with their own workloads. For example, [`traffic()`] covers lanes, flows and large
//! messages.

mod absence;
mod actors;
pub mod checks;
mod faults;
mod journals;
mod machine;
mod observers;
mod operations;
mod paths;
mod programs;
mod relays;
mod savers;
mod stage;
mod traffic;
mod world;

pub use absence::AwayHost;
pub use faults::{ConventionFault, FAULTS};
pub use journals::Entry;
pub use operations::{OPERATIONS, Operation};
pub use paths::Paths;
pub use stage::Holding;
pub use traffic::{
    TrafficReport,
    faults::{FaultPhase, PHASES, TRAFFIC_FAULTS, TimedFault, TrafficFault},
};

use std::{collections::BTreeMap, fmt, time::Duration};

/// The statistics of a successful run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConventionReport {
    /// Hosts.
    pub hosts: u64,
    /// Simulated seconds.
    pub seconds: u64,
    /// Names granted.
    pub grants: u64,
    /// Lost leases, according to the directory.
    pub leases_lost: u64,
    /// Changes of the leader.
    pub leaders: u64,
    /// Incarnations that were declared dead.
    pub boots_over: u64,
    /// Asks to names that got a reply.
    pub answered: u64,
    /// Asks that failed.
    pub failed: u64,
    /// Faults injected.
    pub faults: BTreeMap<ConventionFault, u64>,
    /// The operator's actions that were carried out.
    pub operations: BTreeMap<Operation, u64>,
    /// The statistics of [`traffic()`].
    pub traffic: TrafficReport,
    /// An order-dependent checksum of all observations.
    pub sum: u64,
}

/// A failed run.
#[derive(Clone, Debug)]
pub struct ConventionBroken {
    /// The seed that reproduces it.
    pub seed: u64,
    /// The violated invariant.
    pub what: String,
    /// The history of the run.
    pub story: Vec<String>,
}

impl fmt::Display for ConventionBroken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}: {}", self.seed, self.what)?;
        self.story.iter().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// Cuts the whole network for `lasts`, with no other fault.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn outage(seed: u64, lasts: Duration) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(|world| world.outage(lasts))
}

/// Adds the latency between two continents, with no other fault.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn far_apart(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::far_apart)
}

/// Cuts one host off from only the leader for `lasts`.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn cut_from_leader(seed: u64, lasts: Duration) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(|world| world.cut_from_leader(lasts))
}

/// Kills all hosts at once, and restarts them after `lasts`.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn down_and_up(seed: u64, lasts: Duration) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(|world| world.down_and_up(lasts))
}

/// Makes the leader's disk full or unresponsive for `lasts`, with no other fault.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn stuck_disk(seed: u64, fault: ConventionFault, lasts: Duration) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(|world| world.stuck_disk(fault, lasts))
}

/// Four hosts run in three zones, and two hosts are lost permanently, one after the other.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn voters_lost(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 4).run(world::ConventionWorld::voters_lost)
}

/// Four hosts run, and a voter's disk stays full until a standby replaces that voter.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn voter_full(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 4).run(world::ConventionWorld::voter_full)
}

/// Each host in turn loses its disk and rejoins as a new host.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn disks_lost(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::disks_lost)
}

/// One of five hosts is admitted while the previous leader is cut off.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn admission_past_a_former_leader(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 5)
        .run(world::ConventionWorld::admission_past_a_former_leader)
}

/// A worker process and some children exit while another host is cut off. If `restarts` is set, that host's agent
/// restarts meanwhile.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn ends_unheard(seed: u64, restarts: bool) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(|world| world.ends_unheard(restarts))
}

/// An agent is frozen for almost the maximum time, and is declared dead just as it resumes.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn wakes_too_late(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::wakes_too_late)
}

/// Agents are killed one after the other, and restart immediately.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn immediate_restarts(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::immediate_restarts)
}

/// Durable actors on three hosts are deactivated and moved. Then a host crashes, and then arbitrary faults occur.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn durable_actors(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::durable_actors)
}

/// Durable actors on three hosts are deactivated, reactivated and archived, while a replica falls behind and then anything breaks.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn tiers(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::tiers)
}

/// Durable actors on three hosts deliver to each other, set reminders and delete themselves, while anything breaks.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn workflows(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::workflows)
}

/// Durable actors on three hosts deliver in cycles and to one receiver, with small limits, while anything breaks.
///
/// # Errors
/// Returns the work that has stalled, or the invariant that was violated.
pub fn progress(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::progress)
}

/// The disks of all hosts are slow.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn slow_disks(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::slow_disks)
}

/// Only the leader's disk is slow.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn slow_leader(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::slow_leader)
}

/// The only voter that can win an election has a slow disk.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn slow_successor(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::slow_successor)
}

/// Busy durable actors spread onto a host that was drained and then restarted, while anything breaks the second time.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn rebalancing(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::rebalancing)
}

/// Durable actors on three hosts get new versions. A worker, an agent or the leader is killed in a random phase of the
/// last rollout.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn deployments(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(|world| world.deployments(false))
}

/// Does the same as [`deployments`] with two or three processes for each version, of which at most one is killed alone.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn deployments_with_siblings(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(|world| world.deployments(true))
}

/// Durable actors are asked while an operator adds, removes and replaces hosts and disks, recovers, backs up and restores.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn operators(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 6).run(world::ConventionWorld::operators)
}

/// Runs one seed with this number of hosts, some of which are not voters.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn run_of(seed: u64, hosts: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), hosts).run(world::ConventionWorld::live)
}

/// Runs one seed.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn run(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::new(seed).run(world::ConventionWorld::live)
}

/// Actors watch each other and use a topic while things break.
///
/// # Errors
/// An invariant does not hold.
pub fn live_messaging(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::live_messaging)
}

/// Senders on three hosts send numbered messages to named and anonymous receivers, while faults are timed to hit those messages.
///
/// # Errors
/// Returns the invariant that was violated.
pub fn traffic(seed: u64) -> Result<ConventionReport, ConventionBroken> {
    world::ConventionWorld::of(seed, crate::Random::new(seed), 3).run(world::ConventionWorld::traffic)
}

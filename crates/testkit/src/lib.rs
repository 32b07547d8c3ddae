//! Runs a convention (cluster) in one process, with a simulated network and clock, and checks invariants.
//!
//! [`Simulation`] runs the production state machines of `odeon-cluster` (directory, leases, anti-entropy and placement) on many simulated
//! hosts. Messages are lost, delayed and reordered. Hosts are partitioned, stopped, killed and restarted, and leaders are deposed. A run
//! can be reproduced exactly from its seed. After every step, the simulation checks that no name has more than one instance. After the
//! faults have ended, it checks that the cluster becomes quiescent.
//!
//! The voters' log is not simulated. It is a single [`odeon_cluster::Directory`] that only the true leader changes, and only while it
//! reaches a quorum. A deposed leader continues to act as the leader for a while.

pub mod balance;
pub mod convention;
pub mod crowd;
pub mod fuzz;
mod host;
mod leader;
pub mod links;
mod message;
pub mod panics;
mod random;
pub mod seeds;
mod simulation;
mod sleepers;
pub mod states;

pub use random::Random;
pub use simulation::{DirectoryReport, Faults, Simulation, Violation};

//! One host's view of another host.

use crate::capability::Map;
use odeon_protocol::{Boot, NodeId, directory::Role};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::Arc};

/// The known facts about a host. Its identity comes from the name directory, and its status from gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostView {
    /// Its node id.
    pub node: NodeId,
    /// Its agent's latest incarnation.
    pub boot: Boot,
    /// Its name.
    pub name: String,
    /// The address that other agents connect to.
    pub address: String,
    /// Its role.
    pub role: Role,
    /// Whether it votes but runs no actors.
    pub witness: bool,
    /// Whether it seems alive.
    pub liveness: Liveness,
    /// Whether it has recently missed several of this host's direct probes, or reports that it keeps stalling.
    pub is_unsteady: bool,
    /// Whether the disk of its data directory is full.
    pub is_disk_full: bool,
    /// Whether that incarnation was declared dead, which is permanent.
    pub dead: bool,
    /// It takes no new actors.
    pub draining: bool,
    /// Whether a process on the host subscribes to dead letters.
    pub hears_dead_letters: bool,
    /// Its capabilities.
    pub capabilities: Map,
    /// The actor types that its workers run.
    pub types: BTreeSet<Arc<str>>,
    /// The running hosts that it cannot reach.
    pub unreached: BTreeSet<NodeId>,
    /// How busy it is.
    pub load: Load,
    /// Increases with every load report.
    pub load_version: u64,
}

/// Whether a host seems alive. This is only a hint, and never causes anything to be freed, moved or evicted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Liveness {
    /// It is reachable, or is this host.
    Up,
    /// It has recently failed to respond.
    Suspect,
    /// It has not responded for a long time.
    Down,
    /// It has not been heard from yet.
    #[default]
    Unknown,
}

impl Liveness {
    /// Returns the status as it appears in listings.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::Unknown => "joining",
        }
    }
}

/// How busy a host is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Actors alive.
    pub actors: u64,
    /// Messages waiting in all their mailboxes.
    pub waiting: u64,
    /// Worker processes.
    pub workers: u32,
    /// The number of CPU cores, or 0 if unknown.
    pub cores: u32,
}

impl Load {
    /// Returns the number by which hosts are compared: actors plus waiting messages per core, in thousandths.
    #[must_use]
    pub const fn score(&self, placed_since: u64) -> u64 {
        let units = self.actors.saturating_add(self.waiting).saturating_add(placed_since);
        let cores = if self.cores == 0 { 1 } else { self.cores as u64 };
        units.saturating_mul(1000) / cores
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_with_more_cores_takes_more_load() {
        let small = Load { actors: 10, waiting: 0, workers: 1, cores: 2 };
        let large = Load { actors: 15, waiting: 0, workers: 1, cores: 8 };
        assert!(large.score(0) < small.score(0));
        assert!(large.score(30) > small.score(0));
        assert_eq!(Load { actors: u64::MAX, waiting: 9, workers: 0, cores: 0 }.score(1), u64::MAX);
    }
}

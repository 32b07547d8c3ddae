//! Decides when a host may migrate the data directory of an earlier release.
//!
//! The earlier release refuses a migrated directory. A host therefore waits while the cluster may still be running that release, so that
//! an accidental rolling update can be undone.
//!
//! - **UP-1.** The first host migrates when a majority of its recorded voters run this protocol at the same time.
//! - **UP-2.** A host that has migrated proves that. This admits the hosts that have no log, or whose log names former voters.

use odeon_protocol::NodeId;
use std::collections::BTreeSet;

/// How far a host that runs this protocol has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeStage {
    /// It waits for other hosts.
    Waiting,
    /// It has migrated its data.
    Migrated,
}

/// Returns whether the host `me` may migrate. `answers` are those of one round of probes, and `voters` is empty if the host has no log.
#[must_use]
pub fn may_migrate(me: NodeId, voters: &BTreeSet<NodeId>, answers: &[(NodeId, UpgradeStage)]) -> bool {
    let is_upgraded = |voter: &&NodeId| **voter == me || answers.iter().any(|(node, _)| node == *voter);
    answers.iter().any(|(_, stage)| *stage == UpgradeStage::Migrated)
        || voters.iter().filter(is_upgraded).count() > voters.len() / 2
}

#[cfg(test)]
mod tests {
    use super::{UpgradeStage::*, *};

    fn decide(voters: &[u64], answers: &[(u64, UpgradeStage)]) -> bool {
        let answers = Vec::from_iter(answers.iter().map(|(node, stage)| (NodeId(*node), *stage)));
        may_migrate(NodeId(1), &voters.iter().copied().map(NodeId).collect(), &answers)
    }

    #[test]
    fn a_majority_of_the_voters_has_to_run_the_new_protocol() {
        assert!(decide(&[1], &[]));
        assert!(!decide(&[1, 2, 3], &[]));
        assert!(decide(&[1, 2, 3], &[(3, Waiting)]));
        assert!(!decide(&[1, 2, 3, 4], &[(3, Waiting)]), "half is no majority");
    }

    #[test]
    fn only_voters_count_and_each_counts_once() {
        assert!(!decide(&[1, 2, 3], &[(1, Waiting), (4, Waiting)]));
        assert!(!decide(&[2, 3, 4], &[(2, Waiting), (2, Waiting)]));
    }

    #[test]
    fn a_host_follows_one_that_has_migrated() {
        assert!(!decide(&[], &[(2, Waiting), (3, Waiting)]));
        assert!(decide(&[], &[(2, Migrated)]));
        assert!(decide(&[1, 2, 3], &[(9, Migrated)]));
    }
}

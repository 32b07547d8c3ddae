//! The results of comparing this voter's log with those of its peers. `log::fork` makes the comparisons.

use odeon_protocol::NodeId;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::Instant;

/// A comparison is reused for this long, because on a slow link it can outlast the request that needed it.
const MATCH_EXPIRES: Duration = Duration::from_secs(2);

/// What this agent knows about the logs of its peers.
#[derive(Debug, Default)]
pub(crate) struct ForkCheck(pub(crate) Mutex<Findings>);

#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) matched: BTreeMap<NodeId, Instant>,
    pub(crate) forked: BTreeSet<NodeId>,
    /// The forked peers that are being asked whether they have a quorum.
    pub(crate) asked: BTreeSet<NodeId>,
    pub(crate) is_stopping: bool,
}

impl ForkCheck {
    pub(crate) fn suspects(&self, peer: NodeId) -> bool {
        let findings = self.0.lock();
        findings.is_stopping || findings.forked.contains(&peer)
    }

    pub(crate) fn has_matched(&self, peer: NodeId) -> bool {
        let findings = self.0.lock();
        !findings.is_stopping && findings.matched.get(&peer).is_some_and(|when| when.elapsed() < MATCH_EXPIRES)
    }

    /// Returns whether the peer may be followed.
    pub(crate) fn note_match(&self, peer: NodeId) -> bool {
        let mut findings = self.0.lock();
        findings.forked.remove(&peer);
        findings.matched.retain(|_, when| when.elapsed() < MATCH_EXPIRES);
        findings.matched.insert(peer, Instant::now());
        !findings.is_stopping
    }
}

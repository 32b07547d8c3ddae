//! Detects partial partitions: pairs of hosts in which one cannot reach the other, although other hosts reach both.
//!
//! Each host lists the hosts that it cannot reach among its facts, so every host knows all such pairs.

use crate::{
    health::status::{self, ClusterStamp},
    shared::ConventionCore,
};
use odeon_cluster::{HostView, Liveness};
pub use odeon_protocol::api::MissingLink;
use odeon_protocol::{NodeId, erase::CollectTree};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// Dials must fail for this long before they are reported, because short failures are normal when hosts start and stop.
const FAILING_FOR: Duration = Duration::from_secs(5);

/// The inputs of the last check. They are compared first, because listing all hosts is expensive in a large cluster.
#[derive(Default)]
pub(crate) struct LinkCheck(Option<(ClusterStamp, Vec<NodeId>)>);

impl LinkCheck {
    /// Publishes the hosts that this host cannot reach, updates the missing links of the whole cluster, and logs the changes.
    pub(crate) fn run(&mut self, shared: &ConventionCore) {
        let inputs = (status::stamp(shared), shared.peers.failing_for(FAILING_FOR));
        if self.0.as_ref() != Some(&inputs) {
            update(shared, &self.0.insert(inputs).1);
        }
    }
}

fn update(shared: &ConventionCore, failing: &[NodeId]) {
    let hosts = status::hosts(shared);
    let is_there = |host: &&HostView| !host.dead && matches!(host.liveness, Liveness::Up | Liveness::Suspect);
    let fails = |host: &&HostView| failing.contains(&host.node);
    let others = || hosts.iter().filter(|host| host.node != shared.me).filter(is_there);
    let unreached: BTreeSet<NodeId> = others().filter(fails).map(|host| host.node).collect_tree();
    let there: BTreeSet<NodeId> = others().map(|host| host.node).chain([shared.me]).collect_tree();
    let reported = others().flat_map(|host| host.unreached.iter().map(|to| (host.node, *to)));
    let pairs = reported.chain(unreached.iter().map(|to| (shared.me, *to)));
    let [new, over] = shared.missing.see(&pairs.filter(|(_, to)| there.contains(to)).collect_tree());
    shared.peers.facts().set(|mine| mine.set_unreached(unreached));
    let name = |node| hosts.iter().find(|host| host.node == node).map(|host| host.name.as_str());
    // A host that is no longer a member has no name here, and its links do not matter.
    let names = |(from, to)| name(from).zip(name(to));
    for (from, to) in new.into_iter().filter_map(names) {
        tracing::warn!("host {from} cannot reach {to}; allow UDP between the two hosts");
    }
    for (from, to) in over.into_iter().filter_map(names) {
        tracing::info!("host {from} can reach {to} again, or one of them is no longer up");
    }
}

/// Returns all missing links, with host names.
pub(crate) fn list(shared: &ConventionCore) -> Vec<MissingLink> {
    let known = shared.missing.0.lock().clone();
    shared.copies.read(|directory| {
        let name = |node| directory.member(node).map(|member| member.name.clone());
        let link = |((from, to), since): (&(NodeId, NodeId), &Instant)| {
            Some(MissingLink { from: name(*from)?, to: name(*to)?, seconds: since.elapsed().as_secs() })
        };
        known.iter().filter_map(link).collect()
    })
}

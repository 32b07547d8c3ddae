//! Changes the set of voters and standbys while this agent is the leader. [`odeon_cluster::voters`] decides the steps, and this module
//! executes them one at a time.

use crate::{raft::group::RaftGroup, shared::ConventionCore, wire::Request};
use odeon_cluster::{
    directory::Role,
    host::HostView,
    voters::{self, VoterHost, VoterProgress, VoterStep},
};
use odeon_protocol::{NodeId, erase::CollectTree};
use odeon_sys::clock::now;
use openraft::{ChangeMembers, EmptyNode, rt::WatchReceiver};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The polling interval while the name directory does not change.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The minimum delay between two checks. It also applies after a step, when the next one may be due.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The timeout of one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the reply of a future voter.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// The capability that names a host's failure domain.
const ZONE: &str = "zone";

/// Maintains the voters and standbys while this agent is the leader.
pub(crate) async fn promote(shared: &Arc<ConventionCore>, group: &RaftGroup) {
    let mut progress = VoterProgress::default();
    let mut changes = shared.copies.changes();
    loop {
        let step = group_view(shared, group, &mut progress).next();
        let is_done = match &step {
            // Confirm first, so that a partitioned leader does not begin a change.
            Some(step) if shared.leadership.confirm().await.is_ok() && has_reachable_majority(shared, step).await => {
                take(group, step).await
            }
            _ => false,
        };
        if !is_done {
            // React to changes at once, because a host that left or was evicted stays reachable only briefly.
            drop(timeout(POLL_INTERVAL, changes.changed()).await);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Checks that a majority of the new voters is reachable before a departing leader removes itself. Some may have failed since their last
/// renewal, and without a majority the change could be neither completed nor undone.
async fn has_reachable_majority(shared: &ConventionCore, step: &VoterStep) -> bool {
    let VoterStep::Vote(voters) = step else { return true };
    if voters.contains(&shared.me) {
        return true;
    }
    let mut there = 0;
    for voter in voters {
        there += usize::from(shared.peers.ask_connected(*voter, &Request::WhoLeads, REPLY_TIMEOUT).await.is_ok());
    }
    there > voters.len() / 2
}

/// Returns the leader's view of the Raft group.
fn group_view(shared: &ConventionCore, group: &RaftGroup, progress: &mut VoterProgress) -> voters::VoterGroup {
    let (voters, stand_bys) = seats(group, progress);
    let belong: Vec<_> = {
        let machine = group.machine.read();
        let hosts = machine.directory.hosts().filter(|host| host.role == Role::Voter);
        hosts.map(|host| (host.node, host.boot, host.dead)).collect()
    };
    let host = |(node, boot, dead)| {
        let mut view = HostView { node, boot, ..HostView::default() };
        shared.peers.facts().fill(&mut view);
        let zone = view.capabilities.get(ZONE).map(ToString::to_string);
        let (silent, heard) = shared.leading.heard(node).unwrap_or((Duration::MAX, None));
        let stuck = progress.stuck(node, now());
        let caught_up = progress.caught_up(node);
        (node, VoterHost { zone, silent, heard, stuck, dead, caught_up })
    };
    voters::VoterGroup { leader: shared.me, voters, stand_bys, hosts: belong.into_iter().map(host).collect() }
}

/// Returns the voters and the standbys, and records their replication progress in `progress`.
fn seats(group: &RaftGroup, progress: &mut VoterProgress) -> (Vec<BTreeSet<NodeId>>, BTreeSet<NodeId>) {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let logs = metrics.replication.iter().flatten();
    let logs = logs.map(|(node, has)| (NodeId(*node), has.map(|has| has.index)));
    progress.look(metrics.last_log_index.unwrap_or_default(), logs, now());
    let membership = metrics.membership_config.membership();
    let nodes = |nodes: &BTreeSet<u64>| nodes.iter().copied().map(NodeId).collect();
    (membership.get_joint_config().iter().map(nodes).collect(), membership.non_write_voter_ids().map(NodeId).collect())
}

/// Executes a step, and returns whether it succeeded.
async fn take(group: &RaftGroup, step: &VoterStep) -> bool {
    let outcome = timeout(STEP_TIMEOUT, async {
        match step {
            VoterStep::Follow(node) => group.raft.add_learner(node.0, EmptyNode {}, false).await,
            VoterStep::Forget(node) => {
                group.raft.change_membership(ChangeMembers::RemoveNodes([node.0].into()), false).await
            }
            VoterStep::Vote(voters) => {
                group
                    .raft
                    .change_membership(voters.iter().map(|node| node.0).collect_tree::<BTreeSet<_>>(), false)
                    .await
            }
        }
    });
    match (outcome.await, step) {
        (Ok(Ok(_)), VoterStep::Follow(node)) => tracing::info!(%node, "standby added"),
        (Ok(Ok(_)), VoterStep::Forget(node)) => tracing::info!(%node, "standby removed"),
        (Ok(Ok(_)), VoterStep::Vote(voters)) => tracing::info!(voters = voters.len(), "voter set changed"),
        (Ok(Err(error)), _) => {
            tracing::info!(?step, %error, "failed to change the voters or standbys");
            return false;
        }
        (Err(_), _) => {
            tracing::info!(?step, "timed out waiting for a change of the voters or standbys");
            return false;
        }
    }
    true
}

//! Confirms a leader without Raft's main loop, which does nothing while it waits for a write. [`odeon_cluster::slow_disks`] has the rules.
//!
//! A voter accepts a pulse if its persisted vote is for the sender's term. It grants another vote only after persisting it, so a quorum of
//! acceptances proves that no later leader was elected before the round began.

use crate::{
    raft::group::RaftGroup,
    runtime::ANSWER_WAIT,
    storage::Vote,
    wire::{ConventionReply, Request},
};
use odeon_protocol::{
    NodeId,
    planted::{self, Fault},
};
use odeon_sys::{clock::now, task::boxed};
use openraft::{ServerState, rt::WatchReceiver};
use std::{collections::BTreeSet, time::Duration};
use tokio::{sync::mpsc, time::sleep};

const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns whether a quorum has confirmed this leader, and all earlier commits are applied.
pub(super) async fn confirm(group: &RaftGroup) -> bool {
    let (vote, state, membership) = {
        let metrics = group.raft.metrics();
        let now = metrics.borrow_watched();
        (now.vote, now.state, now.membership_config.clone())
    };
    let is_able = !group.log.is_full() && group.pacing.lock().may_pulse(&group.log.write_times(), now());
    let leads = state == ServerState::Leader && group.log.vote() == Some(vote);
    if !leads || !is_able || planted::is(Fault::LeadershipWaitsForDisk) {
        return false;
    }
    let committed = group.log.committed();
    let me = vote.leader_id.node_id;
    let voters = group.voters();
    let mut accepted = BTreeSet::from([me]);
    let (acceptances, mut arriving) = mpsc::channel(voters.len().max(1));
    for voter in voters.into_iter().filter(|voter| voter.0 != me) {
        tokio::spawn(boxed(send(group.clone(), voter, vote, acceptances.clone())));
    }
    drop(acceptances);
    let sets = membership.membership().get_joint_config();
    while sets.iter().any(|voters| voters.intersection(&accepted).count() <= voters.len() / 2) {
        let Some(voter) = arriving.recv().await else { return false };
        accepted.insert(voter.0);
    }
    while group.machine.read().applied() < committed {
        sleep(APPLY_POLL_INTERVAL).await;
    }
    // Before its own first commit, a leader does not know which of the earlier entries are committed.
    committed.is_some_and(|entry| entry.leader_id == vote.leader_id)
}

async fn send(group: RaftGroup, voter: NodeId, vote: Vote, acceptances: mpsc::Sender<NodeId>) {
    let Some(peers) = group.peers.upgrade() else { return };
    let Ok(ConventionReply::Pulse(latency)) = peers.ask_connected(voter, &Request::Pulse(vote), ANSWER_WAIT).await
    else {
        return;
    };
    // The round may have its quorum already.
    _ = acceptances.try_send(voter);
    let own = group.log.write_times();
    let voters = group.voters().len();
    group.pacing.lock().pulse_answered(voter, latency, now());
    let successor = group.pacing.lock().successor(&own, voters, now());
    if let Some(successor) = successor {
        let write_ms = own.sustained(now()).as_millis();
        tracing::warn!(
            write_ms,
            "transferring the leadership, because this host's disk is much slower than the others'"
        );
        drop(peers.ask_connected(successor, &Request::Stand, ANSWER_WAIT).await);
    }
}

/// Answers [`Request::Pulse`].
pub(crate) fn answer(group: &RaftGroup, leader: Vote) -> ConventionReply {
    if group.log.is_full() || group.log.vote().is_none_or(|own| own.leader_id != leader.leader_id) {
        return ConventionReply::Refused("this host does not follow the sender".into());
    }
    group.pacing.lock().pulse_arrived(now());
    group.raft.runtime_config().elect(false);
    ConventionReply::Pulse(group.log.write_times().latency(now()))
}

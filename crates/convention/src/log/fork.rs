//! Detects that the log has forked, and keeps both sides from overwriting each other.
//!
//! A voter that is started from an old copy of its data directory has forgotten entries that it acknowledged. Together with a voter that
//! never had them, it forms a quorum that commits other entries in their place. Only a host that has the original entries can notice.
//!
//! - **FK-1.** A host never accepts an entry that contradicts one that it knows to be committed.
//! - **FK-2.** A host that has been out of contact compares committed entries with a peer before it takes anything from it. A host that is
//!   in contact relies on FK-1, so that a failover needs no extra round trip.
//! - **FK-3.** A host stops only if the other side has a quorum without it. It first notifies all hosts, which persist the notice.

use crate::{
    error::BootEnd,
    raft::group::RaftGroup,
    shared::{ConventionCore, lineage},
    storage::{EntryMark, TypeConfig},
    wire::{Comparison, ConventionReply, Request},
};
use odeon_cluster::directory::History;
use odeon_protocol::{
    Boot, NodeId,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::{boxed, run_blocking};
use openraft::raft::AppendEntriesRequest;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::task::JoinSet;

const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether a leader's entries may be passed to Raft.
pub(crate) async fn may_append(
    shared: &Arc<ConventionCore>,
    leader: NodeId,
    rpc: &AppendEntriesRequest<TypeConfig>,
) -> bool {
    if shared.group.as_ref().is_some_and(|group| group.log.is_contradicted_by(rpc)) {
        note_fork(shared, leader);
        return false;
    }
    let is_in_contact = shared.leadership.is_fed() && !shared.forks.suspects(leader);
    is_in_contact || logs_match(shared, leader).await
}

/// Returns whether a candidate's request may be passed to Raft.
pub(crate) async fn may_elect(shared: &Arc<ConventionCore>, candidate: NodeId) -> bool {
    let boot = shared.peers.connected_to(candidate).map(|control| control.connection().peer().boot);
    let registered = shared.copies.read(|directory| directory.member(candidate).map(|member| member.boot));
    let is_in_contact = boot == registered && !shared.forks.suspects(candidate);
    is_in_contact || logs_match(shared, candidate).await
}

/// Compares the committed entries of this host and a peer (FK-2). Returns `false` if they have forked or the peer does not reply.
pub(crate) async fn logs_match(shared: &Arc<ConventionCore>, peer: NodeId) -> bool {
    let Some(group) = &shared.group else { return true };
    let Some(committed) = group.log.committed_mark() else { return true };
    if shared.forks.has_matched(peer) {
        return true;
    }
    let own = lineage::history(group, shared.me);
    match shared.peers.ask(peer, Request::Compare(committed), ASK_TIMEOUT).await {
        Ok(ConventionReply::Compared(theirs)) if theirs.shows_fork(group, own) => {
            note_fork(shared, peer);
            false
        }
        Ok(ConventionReply::Compared(_)) => shared.forks.note_match(peer),
        // If the peer refuses the request, FK-1 remains.
        Ok(_) => !shared.forks.suspects(peer) && shared.forks.note_match(peer),
        Err(_) => false,
    }
}

impl Comparison {
    fn shows_fork(&self, group: &RaftGroup, own: History) -> bool {
        self.is_contradicted
            || self.committed.is_some_and(|mark| group.log.contradicts(mark))
            || has_lost_watermark(self.history, own)
    }
}

/// Only a host itself raises its watermark, so the other side of a fork cannot catch up with it. A missing watermark proves nothing,
/// because it is dropped together with a member.
fn has_lost_watermark(theirs: History, own: History) -> bool {
    let is_lower = (theirs.generation, theirs.watermark) < (own.generation, own.watermark);
    theirs.applied >= own.applied && theirs.watermark.is_some() && is_lower
}

fn note_fork(shared: &Arc<ConventionCore>, peer: NodeId) {
    let host = name_of(shared, peer);
    let mut findings = shared.forks.0.lock();
    findings.matched.clear();
    if findings.forked.insert(peer) {
        tracing::error!(
            host,
            "another host's log contradicts entries that this host has committed, so its requests are refused"
        );
    }
    if !findings.is_stopping && findings.asked.insert(peer) {
        shared.peers.spawn(stop_if_outvoted(shared.clone(), peer));
    }
}

/// Implements FK-3.
async fn stop_if_outvoted(shared: Arc<ConventionCore>, peer: NodeId) {
    // A leader answers a read only after a quorum has confirmed it.
    let read = shared.peers.call(peer, PeerRequest::ReadName("odeon".into()), ASK_TIMEOUT).await;
    if !matches!(read, Ok(PeerReply::Name(_) | PeerReply::NameMayBeArchived)) {
        shared.forks.0.lock().asked.remove(&peer);
        return;
    }
    shared.forks.0.lock().is_stopping = true;
    let mut hosts: BTreeSet<NodeId> = shared.copies.read(|directory| directory.hosts().map(|host| host.node).collect());
    hosts.insert(peer);
    hosts.remove(&shared.me);
    let notify = |host| {
        let shared = shared.clone();
        boxed(async move { drop(shared.peers.ask(host, Request::Forked(shared.boot), ASK_TIMEOUT).await) })
    };
    JoinSet::from_iter(hosts.into_iter().map(notify)).join_all().await;
    let is_only_voter = shared.group.as_ref().is_some_and(|group| group.machine.read().is_only_voter(peer));
    shared.over.send_replace(Some(if is_only_voter { BootEnd::VoterIsOldCopy } else { BootEnd::Forked }));
}

/// Answers [`Request::Compare`].
pub(crate) fn compare(shared: &ConventionCore, asker: NodeId, theirs: EntryMark) -> ConventionReply {
    let Some(group) = &shared.group else { return ConventionReply::Refused("this agent has no Raft log".into()) };
    ConventionReply::Compared(Box::new(Comparison {
        is_contradicted: group.log.contradicts(theirs),
        committed: group.log.committed_mark(),
        history: lineage::history(group, asker),
    }))
}

/// Answers [`Request::Forked`].
pub(crate) async fn take_notice(shared: &Arc<ConventionCore>, from: NodeId, boot: Boot) -> ConventionReply {
    tracing::error!(
        host = name_of(shared, from),
        "the cluster's history has forked, and a host with acknowledged changes that the voters lack has stopped. Keep its data \
         directory, and run `odeon doctor`"
    );
    let shared = shared.clone();
    if let Some(Err(error)) = run_blocking(move || shared.data.note_fork(from, boot)).await {
        tracing::error!(%error, "failed to record the fork in the data directory");
    }
    ConventionReply::Done
}

/// Returns whether a host has stopped because of a fork, and has not rejoined since.
pub(crate) fn has_stopped(shared: &ConventionCore, host: NodeId) -> bool {
    let registered = shared.copies.read(|directory| directory.member(host).map(|member| member.boot));
    shared.data.fork_of(host).is_some_and(|stopped| registered <= Some(stopped))
}

fn name_of(shared: &ConventionCore, host: NodeId) -> String {
    shared
        .copies
        .read(|directory| directory.member(host).map_or_else(|| host.to_string(), |member| member.name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_watermark_proves_a_fork_only_in_a_log_that_is_not_behind() {
        let own = History { logged: 100, applied: 100, generation: 2, watermark: Some(7) };
        let is_lost =
            |applied, watermark| has_lost_watermark(History { logged: applied, applied, watermark, ..own }, own);
        assert!(is_lost(9000, Some(6)));
        assert_eq!([is_lost(99, Some(6)), is_lost(9000, Some(7)), is_lost(9000, None)], [false; 3]);
    }
}

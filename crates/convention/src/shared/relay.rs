//! Sends requests to the leader, and relays them through another voter if the leader does not reply.
//!
//! A host can be cut off from the leader alone. Without a relay, its lease would expire and it would be declared dead, although all other
//! hosts reach it. Every second attempt therefore goes through another voter, and every attempt does while the leader cannot be dialled. A
//! request is relayed at most once, and only to the leader. Like any retry, it is harmless if the first attempt also arrived.

use crate::{
    error::CallError,
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_cluster::Liveness;
use odeon_protocol::{NodeId, peer::PeerRequest};
use std::{net::SocketAddr, time::Duration};

/// The timeout of a relayed request to the leader.
const RELAY_TIMEOUT: Duration = Duration::from_millis(1500);

/// Counts the attempts to which one leader did not reply.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unanswered {
    leader: Option<NodeId>,
    attempts: usize,
}

impl Unanswered {
    /// Adds one failed attempt for this leader.
    pub(crate) fn and(self, leader: NodeId) -> Self {
        Self { leader: Some(leader), attempts: self.by(leader) + 1 }
    }

    /// Returns the failed attempts for this leader. The count restarts for a new leader.
    fn by(self, leader: NodeId) -> usize {
        if self.leader == Some(leader) { self.attempts } else { 0 }
    }
}

/// Returns whether a request may be relayed. Only an agent's own requests to the leader may.
pub(crate) const fn may_go_round(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Propose(_) | PeerRequest::ReadName(_) | PeerRequest::Renew(_))
}

/// Sends a request to the leader. `unanswered` determines whether it is relayed.
pub(crate) async fn ask(
    shared: &ConventionCore,
    leader: NodeId,
    request: PeerRequest,
    unanswered: Unanswered,
    within: Duration,
) -> Result<ConventionReply, CallError> {
    match choose_relay(shared, leader, unanswered.by(leader)) {
        Some(voter) => shared.peers.ask_connected(voter, &Request::HandOn(request), within).await,
        None => shared.peers.ask(leader, Request::Peer(request), within).await,
    }
}

/// Like [`ask`], but fails as soon as the leader may have changed, because the old leader may be down and never reply.
pub(crate) async fn ask_while_it_leads(
    shared: &ConventionCore,
    leader: NodeId,
    request: PeerRequest,
    unanswered: Unanswered,
    within: Duration,
) -> Result<ConventionReply, CallError> {
    tokio::select! {
        answer = ask(shared, leader, request, unanswered, within) => answer,
        () = shared.leadership.changes() => {
            Err(CallError::Unanswered { node: leader, why: "the leader may have changed".into() })
        }
    }
}

/// Chooses the voter that relays this attempt, if any. The voters take turns.
fn choose_relay(shared: &ConventionCore, leader: NodeId, attempt: usize) -> Option<NodeId> {
    let is_cut_off = shared.peers.failing(leader).is_some();
    if leader == shared.me || !is_cut_off && attempt.is_multiple_of(2) {
        return None;
    }
    let mut voters: Vec<NodeId> = shared.leadership.voters().into_iter().collect();
    voters.retain(|voter| {
        let is_another = ![leader, shared.me].contains(voter);
        is_another && shared.seen.liveness(*voter) == Liveness::Up && shared.peers.connected_to(*voter).is_some()
    });
    let turn = if is_cut_off { attempt } else { attempt / 2 };
    let between = voters.get(turn % voters.len().max(1)).copied();
    if between.is_some() {
        // Keep trying to connect to the leader directly.
        shared.peers.want(leader);
    }
    between
}

/// Relays a request to the leader.
pub(crate) async fn forward_to_leader(
    shared: &ConventionCore,
    of: NodeId,
    seen_at: SocketAddr,
    request: PeerRequest,
) -> ConventionReply {
    let Some(leader) = shared.leadership.leader().filter(|leader| ![of, shared.me].contains(leader)) else {
        return ConventionReply::Refused("this agent knows no leader to relay the request to".into());
    };
    let request = Request::OnBehalf { of, seen_at, request };
    let answer = shared.peers.ask_connected(leader, &request, RELAY_TIMEOUT).await;
    answer.unwrap_or_else(|error| ConventionReply::Refused(error.to_string()))
}

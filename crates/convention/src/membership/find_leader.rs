//! Finds the leader when it is unknown or unresponsive, by asking every agent that might know. Also finds voters whose address changed
//! while they or this agent were offline.

use crate::{
    membership::recovered,
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_protocol::NodeId;
use odeon_sys::{clock::random, task::boxed};
use odeon_transport::quic::{ConnectionPurpose, DialError};
use std::{sync::Arc, time::Duration};
use tokio::{
    net::lookup_host,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

/// The polling interval while a leader is known.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between two searches.
const SEARCH_DELAY: Duration = Duration::from_millis(150);
/// The timeout of one search.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(800);
/// The initial and the maximum interval for probing the join addresses while a voter is not connected.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The number of hosts that one search asks. The first of them are the voters, if those are known.
const ASKED_MAX: usize = 10;
const ALWAYS_ASKED: usize = 5;
/// The maximum number of causes in one log message.
const REASONS_MAX: usize = 3;

/// Looks for the leader when asked to, until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>, join_addresses: Vec<String>) {
    let mut fruitless = 0u32;
    let mut missed = MissedVoters::default();
    let mut logged = String::new();
    loop {
        let asked = tokio::select! {
            () = shared.leadership.search_requested.notified() => true,
            () = sleep(IDLE_INTERVAL) => shared.leadership.leader().is_none(),
        };
        let heard = if asked { ask_all(&shared).await } else { true };
        fruitless = if heard { 0 } else { fruitless + 1 };
        if fruitless > 0 {
            let why = unreached(&shared);
            if fruitless % 20 == 1 || why != logged {
                tracing::info!(%why, "waiting for another cluster member to respond");
                logged = why;
            }
        }
        if missed.is_due(&shared) || !heard {
            for join_address in &join_addresses {
                probe_join_address(&shared, join_address).await;
            }
        }
        if asked {
            sleep(SEARCH_DELAY).await;
        }
    }
}

/// Describes why the dials to the agents that might know the leader have failed.
fn unreached(shared: &ConventionCore) -> String {
    let failing = shared.sources().into_iter().filter_map(|node| shared.peers.failing(node));
    let mut whys: Vec<String> = failing.map(|failing| failing.why).take(REASONS_MAX).collect();
    whys.dedup();
    if whys.is_empty() { "no connection attempt has failed yet".to_owned() } else { whys.join("; ") }
}

/// Schedules the search for voters that are not connected. Such a voter may have moved to an address that no other agent knows, and the
/// others may have elected a leader without it.
#[derive(Default)]
struct MissedVoters {
    next: Option<Instant>,
    pause: Duration,
}

impl MissedVoters {
    fn is_due(&mut self, shared: &ConventionCore) -> bool {
        let reached = |voter: NodeId| voter == shared.me || shared.peers.connected_to(voter).is_some();
        if shared.leadership.voters().into_iter().all(reached) {
            *self = Self::default();
            return false;
        }
        let now = Instant::now();
        if self.next.is_some_and(|next| now < next) {
            return false;
        }
        let is_due = self.next.is_some();
        self.pause = (self.pause * 2).clamp(PROBE_INTERVAL, PROBE_INTERVAL_MAX);
        self.next = Some(now + self.pause);
        is_due
    }
}

/// Keeps the most promising sources, and a random choice of the others. A new agent knows all hosts, and would otherwise dial them all.
fn some_of(mut sources: Vec<NodeId>) -> Vec<NodeId> {
    while sources.len() > ASKED_MAX {
        sources.swap_remove(ALWAYS_ASKED + random() as usize % (sources.len() - ALWAYS_ASKED));
    }
    sources
}

/// Asks the sources for the leader. Returns whether any of them knew one.
async fn ask_all(shared: &Arc<ConventionCore>) -> bool {
    let mut asked = JoinSet::new();
    for node in some_of(shared.sources()) {
        let shared = shared.clone();
        asked.spawn(boxed(async move { shared.peers.ask(node, Request::WhoLeads, SEARCH_TIMEOUT).await }));
    }
    let mut heard = false;
    let all = async {
        while let Some(answer) = asked.join_next().await {
            if let Ok(Ok(ConventionReply::Leader(leadership))) = answer {
                heard |= leadership.leader.is_some();
                shared.leadership.hear(&leadership);
            }
        }
    };
    drop(timeout(SEARCH_TIMEOUT, all).await);
    heard
        || shared.leadership.leads() && matches!(timeout(SEARCH_TIMEOUT, shared.leadership.confirm()).await, Ok(Ok(())))
}

/// Connects to the agent at a join address, because hosts may have moved while this agent was offline.
async fn probe_join_address(shared: &Arc<ConventionCore>, join_address: &str) {
    let Ok(addresses) = lookup_host(join_address).await else { return };
    for address in addresses {
        // The peer presents its certificate first, so dialling the wrong node id reveals the right one.
        let dialled = shared.peers.endpoint.dial(address, NodeId(0), ConnectionPurpose::Control).await;
        let Err(DialError::OtherNode { has, .. }) = dialled else { continue };
        if has == shared.me || shared.peers.connected_to(has).is_some() {
            continue;
        }
        match shared.peers.endpoint.dial(address, has, ConnectionPurpose::Control).await {
            Ok(connection) => drop(shared.peers.take_control(connection)),
            Err(DialError::OtherRecovery { has, wants, .. }) if has.number > wants => recovered::meet(shared, has),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_search_asks_the_voters_and_repeated_searches_ask_all_hosts() {
        let all = Vec::from_iter((0..30).map(NodeId));
        let mut asked = BTreeSet::new();
        for _ in 0..500 {
            let some = some_of(all.clone());
            assert!(some.len() == ASKED_MAX && some[..ALWAYS_ASKED] == all[..ALWAYS_ASKED]);
            asked.extend(some);
        }
        assert_eq!(asked.len(), all.len());
    }
}

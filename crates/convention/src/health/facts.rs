//! Spreads the facts of each host (capabilities, actor types and load) by anti-entropy. Only a host itself writes its facts.
//!
//! Every second the agent sends a digest to a random peer, which replies with the facts that this agent lacks. A change of the agent's own
//! facts is announced to all connected peers immediately, and peers that are behind then fetch it. The others learn of it from their
//! exchanges. Changes of load are announced only in small clusters.

use crate::{health::missing::LinkCheck, shared::ConventionCore};
use odeon_cluster::{
    anti_entropy::{FactsDelta, Hint},
    gossip::Datagram,
};
use odeon_protocol::{
    NodeId,
    control::{decode, encode},
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::{
    clock::{now, random},
    task::boxed,
};
use std::{sync::Arc, time::Duration};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

/// The interval between exchanges with a random peer.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one exchange.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting agent waits for its first exchanges.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of peers that a starting agent queries. It is limited because each reply may contain the facts of all hosts.
const CATCH_UP_PEERS: usize = 8;
/// Changes within this window are announced together.
const ANNOUNCE_DELAY: Duration = Duration::from_millis(20);

/// Announces local changes and pulls facts from random peers, until the agent stops.
pub(crate) async fn spread(shared: Arc<ConventionCore>) {
    let facts = shared.peers.facts();
    let mut links = LinkCheck::default();
    let mut next = Instant::now() + EXCHANGE_INTERVAL;
    loop {
        tokio::select! {
            () = facts.changed.notified() => {
                sleep(ANNOUNCE_DELAY).await;
                announce(&shared);
            }
            // Changes must not postpone this deadline, because a busy host has changes every second.
            () = sleep_until(next) => {
                next = Instant::now() + EXCHANGE_INTERVAL;
                refresh_members(&shared);
                links.run(&shared);
                let peers = shared.peers.connected();
                if !peers.is_empty() {
                    let (node, _) = peers[random() as usize % peers.len()];
                    tokio::spawn(boxed(pull(shared.clone(), node)));
                }
            }
        }
    }
}

/// Refreshes the set of members. Only members' facts are stored, so a new host must be in the set before its facts arrive.
fn refresh_members(shared: &ConventionCore) {
    let hosts = shared.copies.read(|directory| directory.hosts().map(|host| host.node).collect::<Vec<_>>());
    shared.peers.facts().sheets.lock().set_members(hosts);
}

fn announce(shared: &ConventionCore) {
    let hint = shared.peers.facts().sheets.lock().hint();
    let body = Datagram::Hint(hint).encode();
    for (_, control) in shared.peers.connected() {
        // A lost announcement only causes a delay, because a later exchange delivers the change.
        drop(control.datagram(body.clone().into()));
    }
}

/// Handles another agent's announcement that its facts have changed.
pub(crate) fn heard(shared: &Arc<ConventionCore>, from: NodeId, hint: &Hint) {
    refresh_members(shared);
    follow(shared, from, hint);
}

fn follow(shared: &Arc<ConventionCore>, from: NodeId, hint: &Hint) {
    let wants = shared.peers.facts().sheets.lock().wants(hint, now());
    let Some(wait) = wants else { return };
    let shared = shared.clone();
    let of = hint.node;
    tokio::spawn(boxed(async move {
        if wait.is_zero() {
            return pull(shared, from).await;
        }
        sleep(wait).await;
        let last = shared.peers.facts().sheets.lock().take_put_off(of);
        if let Some(hint) = last {
            follow(&shared, from, &hint);
        }
    }));
}

/// Pulls facts from some connected peers, then announces this host's facts to all of them.
///
/// As a result, a host that is ready knows the capabilities of the other hosts, and the connected ones learn its own.
pub(crate) async fn catch_up(shared: &Arc<ConventionCore>) {
    refresh_members(shared);
    let mut peers = shared.peers.connected();
    let mut pulls = JoinSet::new();
    while peers.len() > CATCH_UP_PEERS {
        peers.swap_remove(random() as usize % peers.len());
    }
    for (node, _) in peers {
        pulls.spawn(boxed(pull(shared.clone(), node)));
    }
    // Later exchanges make up for a peer that does not reply in time.
    let _ = timeout(CATCH_UP_TIMEOUT, pulls.join_all()).await;
    announce(shared);
}

/// Fetches the facts that this agent lacks from a peer.
pub(crate) async fn pull(shared: Arc<ConventionCore>, from: NodeId) {
    let facts = shared.peers.facts();
    let digest = encode(&facts.sheets.lock().digest());
    if let Ok(PeerReply::Facts(delta)) = shared.peers.call(from, PeerRequest::Facts(digest), EXCHANGE_TIMEOUT).await
        && let Ok(delta) = decode::<FactsDelta>(&delta)
    {
        facts.take(delta);
    }
}

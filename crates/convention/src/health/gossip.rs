//! Drives the failure detector: runs its timers and sends its datagrams over the control connections.

use crate::{health::facts, shared::ConventionCore};
use bytes::Bytes;
use odeon_cluster::gossip::Datagram;
use odeon_protocol::{Boot, NodeId};
use odeon_sys::clock::now;
use std::{mem, sync::Arc, time::Duration};
use tokio::time::sleep;

/// The polling interval when no timer is due sooner.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the failure detector until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>) {
    let (mut changes, mut was_stalling) = (shared.copies.changes(), false);
    loop {
        let pause = shared.seen.gossip.lock().due().map_or(IDLE_INTERVAL, |due| due.since(now()).min(IDLE_INTERVAL));
        tokio::select! {
            () = sleep(pause) => {}
            () = shared.seen.came.notified() => {}
            _ = changes.changed() => {}
        }
        let members: Vec<(NodeId, Boot)> =
            shared.copies.read(|directory| directory.hosts().map(|host| (host.node, host.boot)).collect());
        let (datagrams, is_stalling) = {
            let mut gossip = shared.seen.gossip.lock();
            gossip.set_members(members, now());
            gossip.tick(now());
            (gossip.take_datagrams(), gossip.is_stalling(now()))
        };
        if mem::replace(&mut was_stalling, is_stalling) != is_stalling {
            shared.peers.facts().set(|mine| mine.set_stalling(is_stalling));
        }
        for (node, body) in datagrams {
            send(&shared, node, body);
        }
    }
}

/// Notifies the other hosts that this agent is leaving.
pub(crate) fn leave(shared: &ConventionCore) {
    let datagrams = {
        let mut gossip = shared.seen.gossip.lock();
        gossip.leave(now());
        gossip.take_datagrams()
    };
    for (node, body) in datagrams {
        if let Some(control) = shared.peers.connected_to(node) {
            drop(control.datagram(Datagram::Swim(body).encode().into()));
        }
    }
}

fn send(shared: &ConventionCore, node: NodeId, body: Vec<u8>) {
    let body = Bytes::from(Datagram::Swim(body).encode());
    match shared.peers.connected_to(node) {
        // Gossip tolerates lost datagrams.
        Some(control) => drop(control.datagram(body)),
        // It tolerates only a few, though. In a large cluster most peers are not connected yet, so send after connecting.
        None => shared.peers.want_to_tell(node, body),
    }
}

/// Handles a datagram from another agent.
pub(crate) fn received(shared: &Arc<ConventionCore>, from: NodeId, body: &[u8]) {
    match Datagram::decode(body) {
        Some(Datagram::Swim(body)) => {
            if let Err(error) = shared.seen.gossip.lock().received(&body, now()) {
                tracing::debug!(%from, %error, "dropped an invalid gossip datagram");
            }
            shared.seen.came.notify_one();
        }
        Some(Datagram::Hint(hint)) => facts::heard(shared, from, &hint),
        None => tracing::debug!(%from, "dropped a datagram that is not gossip"),
    }
}

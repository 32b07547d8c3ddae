//! Drives the failure detector: runs its timers and sends its datagrams over the control connections.
//!
//! Gossip picks hosts at random, so in a large cluster it would begin a handshake with nearly every datagram. The handshakes could make
//! probes fail, and each failed probe causes a dozen more datagrams. So it dials such hosts slowly, and uses the connected ones meanwhile.

use crate::{health::facts, shared::ConventionCore};
use bytes::Bytes;
use odeon_cluster::{Liveness, gossip::Datagram};
use odeon_protocol::{Boot, NodeId, Time};
use odeon_sys::clock::{now, random};
use std::{mem, sync::Arc, time::Duration};
use tokio::time::sleep;

/// The polling interval when no timer is due sooner.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// The interval between the dials to hosts that seem alive and are rarely called.
const DIAL_INTERVAL: Duration = Duration::from_secs(4);

/// Runs the failure detector until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>) {
    let mut changes = shared.copies.changes();
    let mut was_stalling = false;
    let mut members_of = None;
    let mut next_dial = Time::ZERO;
    loop {
        let pause = shared.seen.gossip.lock().due().map_or(IDLE_INTERVAL, |due| due.since(now()).min(IDLE_INTERVAL));
        tokio::select! {
            () = sleep(pause) => {}
            () = shared.seen.came.notified() => {}
            _ = changes.changed() => members_of = None,
        }
        let version = shared.copies.version();
        let members: Option<Vec<(NodeId, Boot)>> = (members_of.replace(version) != Some(version))
            .then(|| shared.copies.read(|directory| directory.hosts().map(|host| (host.node, host.boot)).collect()));
        let (datagrams, is_stalling) = {
            let mut gossip = shared.seen.gossip.lock();
            members.into_iter().for_each(|members| gossip.set_members(members, now()));
            gossip.tick(now());
            (gossip.take_datagrams(), gossip.is_stalling(now()))
        };
        if mem::replace(&mut was_stalling, is_stalling) != is_stalling {
            shared.peers.facts().set(|mine| mine.set_stalling(is_stalling));
        }
        for (node, body) in datagrams {
            send(&shared, node, body, &mut next_dial);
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
            drop(control.datagram(datagram(body)));
        }
    }
}

fn datagram(body: Vec<u8>) -> Bytes {
    Datagram::Swim(body).encode().into()
}

fn send(shared: &ConventionCore, node: NodeId, body: Vec<u8>, next_dial: &mut Time) {
    let peers = &shared.peers;
    if let Some(control) = peers.connected_to(node) {
        // Gossip tolerates lost datagrams.
        return drop(control.datagram(datagram(body)));
    }
    // It tolerates only a few, though, so send after connecting.
    if !shared.is_rarely_called(node) {
        return peers.want_to_tell(node, datagram(body));
    }
    if shared.seen.liveness(node) != Liveness::Up || peers.failing(node).is_some() {
        peers.try_to_tell(node, datagram(body));
    } else if now() >= *next_dial && peers.try_to_tell(node, datagram(body.clone())) {
        *next_dial = now() + DIAL_INTERVAL;
    } else {
        let connected = peers.connected();
        let other = connected.get(random() as usize % connected.len().max(1));
        let redirected = shared.seen.gossip.lock().redirect(&body, other.map(|(node, _)| *node), now());
        if let Some(((_, control), body)) = other.zip(redirected) {
            _ = control.datagram(datagram(body));
        }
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

//! Drives the failure detector: runs its timers and sends its datagrams over the control connections.

use crate::{health::facts, shared::ConventionCore};
use bytes::Bytes;
use odeon_cluster::{
    gossip::{Datagram, Gossip},
    host::Liveness,
};
use odeon_protocol::{Boot, NodeId};
use odeon_sys::clock::{now, random};
use parking_lot::{Mutex, RwLock};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

/// The polling interval when no timer is due sooner.
const IDLE: Duration = Duration::from_millis(500);
/// How long readers use the cached liveness of the hosts.
const FRESH: Duration = Duration::from_millis(100);

/// The failure detector's view of which hosts are alive.
#[derive(Debug)]
pub(crate) struct GossipView {
    gossip: Mutex<Gossip>,
    states: RwLock<(Option<Instant>, BTreeMap<NodeId, Liveness>)>,
    came: Notify,
}

impl GossipView {
    /// Returns whether this host seems to reach too few of these voters.
    pub(crate) fn seems_cut_off(&self, voters: &[NodeId]) -> bool {
        self.gossip.lock().seems_cut_off(voters)
    }

    pub(crate) fn new(me: NodeId, boot: Boot) -> Self {
        Self { gossip: Mutex::new(Gossip::new(me, boot, random())), states: RwLock::default(), came: Notify::new() }
    }

    pub(crate) fn is_unsteady(&self, host: (NodeId, Boot)) -> bool {
        self.gossip.lock().is_unsteady(host, now())
    }

    /// Returns the number of times that a host was suspected.
    pub(crate) fn suspicions(&self) -> u64 {
        self.gossip.lock().suspicions()
    }

    /// Returns a host's liveness, which may be as old as [`FRESH`].
    pub(crate) fn liveness(&self, node: NodeId) -> Liveness {
        {
            let (when, states) = &*self.states.read();
            if when.is_some_and(|when| when.elapsed() < FRESH) {
                return states.get(&node).copied().unwrap_or_default();
            }
        }
        let states = self.gossip.lock().states();
        let seen = states.get(&node).copied().unwrap_or_default();
        *self.states.write() = (Some(Instant::now()), states);
        seen
    }
}

/// Runs the failure detector until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>) {
    let mut changes = shared.copies.changes();
    loop {
        let pause = shared.seen.gossip.lock().due().map_or(IDLE, |due| due.since(now()).min(IDLE));
        tokio::select! {
            () = sleep(pause) => {}
            () = shared.seen.came.notified() => {}
            _ = changes.changed() => {}
        }
        let members: Vec<(NodeId, Boot)> =
            shared.copies.read(|directory| directory.hosts().map(|host| (host.node, host.boot)).collect());
        let datagrams = {
            let mut gossip = shared.seen.gossip.lock();
            gossip.set_members(members, now());
            gossip.tick(now());
            gossip.take_datagrams()
        };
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

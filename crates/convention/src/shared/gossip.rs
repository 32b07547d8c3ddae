//! Which hosts seem alive, according to gossip. `health::gossip` keeps it current.

use odeon_cluster::{gossip::Gossip, host::Liveness};
use odeon_protocol::{Boot, NodeId};
use odeon_sys::clock::{now, random};
use parking_lot::{Mutex, RwLock};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::Notify, time::Instant};

/// How long readers use the cached liveness of the hosts.
const CACHED_FOR: Duration = Duration::from_millis(100);

/// The failure detector's view of which hosts are alive.
#[derive(Debug)]
pub(crate) struct GossipView {
    pub(crate) gossip: Mutex<Gossip>,
    states: RwLock<(Option<Instant>, BTreeMap<NodeId, Liveness>)>,
    pub(crate) came: Notify,
}

impl GossipView {
    /// Returns whether this host seems to reach too few of these voters.
    pub(crate) fn seems_cut_off(&self, voters: &[NodeId]) -> bool {
        self.gossip.lock().seems_cut_off(voters)
    }

    pub(crate) fn new(me: NodeId, boot: Boot) -> Self {
        Self { gossip: Mutex::new(Gossip::new(me, boot, random())), states: RwLock::default(), came: Notify::new() }
    }

    pub(crate) fn is_unsteady(&self, node: NodeId, boot: Boot) -> bool {
        self.gossip.lock().is_unsteady(node, boot, now())
    }

    /// Returns the number of times that a host was suspected.
    pub(crate) fn suspicions(&self) -> u64 {
        self.gossip.lock().suspicions()
    }

    /// Returns a host's liveness, which may be as old as [`CACHED_FOR`].
    pub(crate) fn liveness(&self, node: NodeId) -> Liveness {
        self.read_liveness(|states| states.get(&node).copied().unwrap_or_default())
    }

    /// Does the same as [`Self::liveness`] for all hosts.
    pub(crate) fn all_liveness(&self) -> BTreeMap<NodeId, Liveness> {
        self.read_liveness(Clone::clone)
    }

    fn read_liveness<T>(&self, read: impl FnOnce(&BTreeMap<NodeId, Liveness>) -> T) -> T {
        {
            let (when, states) = &*self.states.read();
            if when.is_some_and(|when| when.elapsed() < CACHED_FOR) {
                return read(states);
            }
        }
        let states = self.gossip.lock().states();
        let seen = read(&states);
        *self.states.write() = (Some(Instant::now()), states);
        seen
    }
}

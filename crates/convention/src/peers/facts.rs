//! The capabilities, actor types and load of each host, as far as this agent has heard of them.

use odeon_cluster::{
    anti_entropy::{Digest, Facts, FactsDelta},
    host::HostView,
};
use odeon_protocol::{
    Boot, NodeId,
    control::{decode, encode},
    peer::PeerReply,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The known facts of every host.
#[derive(Debug)]
pub(crate) struct HostFacts {
    pub(crate) sheets: Mutex<Facts>,
    pub(crate) changed: Notify,
    /// Counts the changes to any host's facts, except changes of load.
    changes: watch::Sender<u64>,
}

impl HostFacts {
    pub(crate) fn new(me: NodeId, boot: Boot) -> Self {
        Self { sheets: Mutex::new(Facts::new(me, boot)), changed: Notify::new(), changes: watch::Sender::new(0) }
    }

    /// Changes this host's own facts. `change` returns whether the peers should be notified.
    pub(crate) fn set(&self, change: impl FnOnce(&mut Facts) -> bool) {
        let changed = change(&mut self.sheets.lock());
        if changed {
            self.changed.notify_one();
            self.tell();
        }
    }

    /// Subscribes to a counter of changes to the hosts' capabilities, actor types and other facts, except their load.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(crate) fn take(&self, delta: FactsDelta) {
        self.sheets.lock().take(delta);
        self.tell();
    }

    fn tell(&self) {
        let now = self.sheets.lock().changes();
        self.changes.send_if_modified(|known| {
            let newer = now > *known;
            *known = now.max(*known);
            newer
        });
    }

    /// Copies the known facts of a host into its view.
    pub(crate) fn fill(&self, host: &mut HostView) {
        self.sheets.lock().fill(host);
    }

    /// Returns the encoded facts that the sender of `digest` lacks.
    pub(crate) fn answer(&self, digest: &[u8]) -> PeerReply {
        let lacks = decode::<Digest>(digest).map(|digest| self.sheets.lock().answer(&digest)).unwrap_or_default();
        PeerReply::Facts(encode(&lacks))
    }
}

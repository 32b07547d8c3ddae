//! Admits incoming connections from other agents, and dispatches them by purpose.

use crate::{
    membership::{admission::JoinDesk, remote::ClientDesk},
    peers::connections::{Home, PeerConnections},
    seeds::desk::SeedDesk,
    server::Server,
};
use odeon_transport::{
    join::Admit,
    quic::{Acceptor, Connection, ConnectionPurpose, Peer},
    remote::AdmitClient,
    seed::ServeSeed,
    tls::Recovery,
};
use std::sync::{Arc, Weak};

/// Accepts incoming connections. Those for large frames run on their own runtime, and all others on the router's.
#[derive(Debug)]
pub(crate) struct Entrance {
    pub(crate) peers: Weak<PeerConnections>,
    pub(crate) server: Arc<Server>,
    pub(crate) admission: Arc<JoinDesk>,
    pub(crate) clients: Arc<ClientDesk>,
    pub(crate) seed: Option<Arc<SeedDesk>>,
}

impl Acceptor for Entrance {
    fn admits(&self, peer: &Peer, _: ConnectionPurpose) -> Result<(), String> {
        self.server.admits(peer.node)
    }

    fn recovered(&self, recovery: Recovery) {
        Home::recovered(&*self.server, recovery);
    }

    fn accepted(&self, connection: Connection) {
        let Some(peers) = self.peers.upgrade() else { return };
        match connection.kind() {
            ConnectionPurpose::Control => drop(peers.take_control(connection)),
            ConnectionPurpose::Data | ConnectionPurpose::Large => peers.links.take(connection),
        }
    }

    fn join(&self) -> Option<Arc<dyn Admit>> {
        Some(self.admission.clone())
    }

    fn clients(&self) -> Option<Arc<dyn AdmitClient>> {
        Some(self.clients.clone())
    }

    fn seed(&self) -> Option<Arc<dyn ServeSeed>> {
        Some(self.seed.clone()?)
    }
}

//! The callbacks that the rest of the agent implements for the convention (cluster).

use bytes::BytesMut;
use odeon_cluster::directory::TokenId;
use odeon_protocol::{
    NodeId,
    access::Access,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::boxed;
use odeon_transport::{frame_io::FrameGate, quic::Undelivered, socket::Socket};
use std::{future::Future, net::SocketAddr, pin::Pin};

/// The future that a [`PeerService`] returns for a request.
pub type Answering<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Passes a reply to `then`, in a new task.
pub fn spawn_answer(answer: Answering<PeerReply>, then: Box<dyn FnOnce(PeerReply) + Send>) {
    tokio::spawn(boxed(async move { then(answer.await) }));
}

/// The callbacks that the rest of the agent implements for the convention (cluster).
///
/// `call` runs on the convention's thread or the router's and must not block, so spawn slow work elsewhere. `frames`, `undelivered`,
/// `unreachable` and `reachable` run on the runtime that started the convention, which is the router's.
pub trait PeerService: Send + Sync + 'static {
    /// Handles a request from another agent. `Propose`, `ReadName`, `Renew` and `Facts` are never passed to this method.
    fn call(&self, from: NodeId, request: PeerRequest) -> Answering<PeerReply>;

    /// Does the same as [`Self::call`] for a request on the data link. `then` may be called on any thread.
    fn call_then(&self, from: NodeId, request: PeerRequest, then: Box<dyn FnOnce(PeerReply) + Send>) {
        spawn_answer(self.call(from, request), then);
    }

    /// Receives data frames from another agent. Within each lane they are in the order in which they were sent.
    fn frames(&self, from: NodeId, frames: Vec<BytesMut>);

    /// Returns the gate for large frames from other agents. None are accepted while it is closed.
    fn gate(&self) -> FrameGate {
        FrameGate::default()
    }

    /// Receives the frames that were not delivered because their agent's incarnation is dead.
    fn undelivered(&self, node: NodeId, frames: Undelivered);

    /// Called four times a second while a link has been down for at least 10 s. Frames for the host stay queued unless they are taken back.
    fn unreachable(&self, node: NodeId);

    /// Called whenever an agent becomes reachable or unreachable over its data connection.
    fn reachable(&self, node: NodeId, reachable: bool);

    /// Opens a link for a remote client, and returns the client's end. Returns `None` if remote clients are not served.
    fn open_client(&self, _client: RemoteClient) -> Option<Socket> {
        None
    }

    /// Evicts a dead host with the checks of `odeon evict`, because a new host has its name. Returns `None` if that is not supported.
    fn evict_replaced(&self, _former: NodeId, _name: &str) -> Option<Answering<Result<(), Refusal>>> {
        None
    }
}

/// A remote client whose token was verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteClient {
    /// The token that it has proved.
    pub token: TokenId,
    /// What that token permits.
    pub access: Access,
    /// The address from which it has connected.
    pub from: SocketAddr,
}

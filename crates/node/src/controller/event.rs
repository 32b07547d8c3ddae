//! The events that the controller handles. They all arrive through one ordered queue.

use crate::workers::WorkerEvent;
use odeon_protocol::{
    NodeId,
    peer::{PeerReply, PeerRequest},
};
use odeon_router::RouterEvent;
use std::fmt;
use tokio::sync::oneshot;

/// An event for the controller.
#[derive(Debug)]
pub(crate) enum ControllerEvent {
    Router(RouterEvent),
    Worker(WorkerEvent),
    /// Another agent sent a request.
    Peer {
        from: NodeId,
        request: PeerRequest,
        reply: oneshot::Sender<PeerReply>,
    },
    /// Another agent became reachable or unreachable.
    Reachable {
        node: NodeId,
        reachable: bool,
    },

    /// Background work of the controller has finished.
    Done(Continuation),
}

impl From<RouterEvent> for ControllerEvent {
    fn from(event: RouterEvent) -> Self {
        Self::Router(event)
    }
}

impl From<WorkerEvent> for ControllerEvent {
    fn from(event: WorkerEvent) -> Self {
        Self::Worker(event)
    }
}

/// A callback that runs on the controller when background work has finished.
pub(crate) struct Continuation(pub(crate) Box<dyn FnOnce(&mut super::Controller) + Send>);

impl fmt::Debug for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Continuation")
    }
}

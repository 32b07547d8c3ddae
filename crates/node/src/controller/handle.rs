//! The interface through which the rest of the agent reaches the controller.

use super::{Controller, ControllerEvent, Placement, admin::transfers, creation_reply::undo_creation, enqueue};
use crate::workers::WorkerEvent;
use odeon_cluster::capability;
use odeon_protocol::{
    api::Status,
    control::{Refusal, Spec},
    operator::OperatorCommand,
    state::StateBytes,
};
use odeon_router::RouterEvent;
use odeon_sys::queue::{Queue, Sender};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Receives the result of a request. It is closed without a result if the controller stops first.
pub(crate) type Pending<T> = oneshot::Receiver<Result<T, Refusal>>;

/// Queues requests for the controller. It exists before the controller does, because the router and the workers report to it.
#[derive(Clone, Default)]
pub(crate) struct ControllerHandle {
    pub(super) events: Arc<Queue<ControllerEvent>>,
}

impl ControllerHandle {
    pub(crate) fn router_events(&self) -> Sender<RouterEvent> {
        Sender::new(&self.events)
    }

    pub(crate) fn worker_events(&self) -> Sender<WorkerEvent> {
        Sender::new(&self.events)
    }

    /// Executes an operator's command. An event names its `author` if it changes something.
    pub(crate) fn operate(&self, command: OperatorCommand, author: String) -> Pending<Value> {
        let (reply, result) = oneshot::channel();
        // The caller may have stopped waiting.
        self.run(move |controller| {
            controller.admin(
                command,
                &|| author.clone(),
                CancellationToken::new(),
                Box::new(|done| drop(reply.send(done))),
            )
        });
        result
    }

    /// Appends a part to the upload of an executable, and returns the upload's id.
    pub(crate) fn upload(&self, upload: Option<u32>, bytes: StateBytes) -> Pending<u32> {
        let (reply, result) = oneshot::channel();
        self.run(move |controller| transfers::upload(controller, upload, bytes, Box::new(|id| drop(reply.send(id)))));
        result
    }

    /// Returns the status with only this host's problems.
    pub(crate) fn local_status(&self) -> Pending<Status> {
        let (reply, result) = oneshot::channel();
        self.run(move |controller| controller.status(false, Box::new(|status| drop(reply.send(Ok(status))))));
        result
    }

    /// Creates an actor. An anonymous actor is stopped again if the caller has stopped waiting.
    pub(crate) fn create(&self, spec: Spec) -> Pending<Placement> {
        let (reply, result) = oneshot::channel();
        let events = self.events.clone();
        let reply = move |created| {
            if let Err(Ok(unclaimed)) = reply.send(created) {
                undo_creation(&events, &unclaimed);
            }
        };
        self.run(move |controller| controller.create(spec, Box::new(reply)));
        result
    }

    /// Applies the capabilities of a reloaded configuration.
    pub(crate) fn configure_capabilities(&self, configured: capability::Map) {
        self.run(move |controller| controller.configure_capabilities(configured));
    }

    /// Runs `work` on the controller's loop.
    pub(crate) fn run(&self, work: impl FnOnce(&mut Controller) + Send + 'static) {
        enqueue(&self.events, work);
    }
}

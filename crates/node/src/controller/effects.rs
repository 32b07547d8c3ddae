//! How the controller's parts act without waiting. Slow operations run in the background, and their results are queued as continuations
//! (CT-1).
//!
//! The generic functions only box their arguments. They have many callers, and everything in them is compiled once for each caller.

use super::{
    Controller, Here,
    admin::AdminReply,
    event::{Continuation, ControllerEvent},
};
use odeon_cluster::directory::{Answer, Command};
use odeon_convention::{CallError, ConventionHandle, ProposeError};
use odeon_protocol::{
    NodeId, Serial,
    control::{Refusal, Signal, encode},
    peer::{PeerReply, PeerRequest},
};
use odeon_router::RouterHandle;
use odeon_sys::{queue::Queue, task::boxed};
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::time::sleep;

type Events = Queue<ControllerEvent>;
type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Callback<T> = Box<dyn FnOnce(&mut Controller, T) + Send>;

/// Queues a continuation behind the events that have already arrived.
pub(super) fn enqueue(events: &Events, then: impl FnOnce(&mut Controller) + Send + 'static) {
    push(events, Continuation(Box::new(then)));
}

fn push(events: &Events, then: Continuation) {
    events.push(ControllerEvent::Done(then));
}

fn spawn(events: &Arc<Events>, work: Work<Continuation>) {
    let events = events.clone();
    tokio::spawn(boxed(async move { push(&events, work.await) }));
}

fn spawn_timer(events: &Arc<Events>, wait: Duration, then: Continuation) {
    // The delay begins now, and not when the task first runs.
    let timer = sleep(wait);
    let work = async move {
        timer.await;
        then
    };
    spawn(events, Box::pin(work));
}

fn spawn_answer<T: Send + 'static>(events: &Arc<Events>, reply: AdminReply<T>, work: Work<Result<T, Refusal>>) {
    let work = async move {
        let result = work.await;
        Continuation(Box::new(move |_| reply(result)))
    };
    spawn(events, Box::pin(work));
}

/// Reaches this host's processes, the other agents, the name directory and the controller's queue. It has none of the loop's state.
pub(super) struct Effects {
    pub(super) here: Here,
    pub(super) router: RouterHandle,
    pub(super) convention: ConventionHandle,
    pub(super) events: Arc<Events>,
}

impl Effects {
    /// Sends a signal to an actor on this host.
    pub(super) fn signal(&self, serial: Serial, signal: &Signal) {
        self.router.signal(self.here.place(serial), None, &encode(signal));
    }

    /// Runs `work` in the background, and calls `then` with its result.
    pub(super) fn begin<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Controller, T) + Send + 'static,
    ) {
        let work = async move {
            let outcome = work.await;
            Continuation(Box::new(move |controller| then(controller, outcome)))
        };
        spawn(&self.events, Box::pin(work));
    }

    /// Calls `then` after a delay.
    pub(super) fn later(&self, wait: Duration, then: impl FnOnce(&mut Controller) + Send + 'static) {
        spawn_timer(&self.events, wait, Continuation(Box::new(then)));
    }

    /// Runs `work` in the background, and replies with its result.
    pub(super) fn answer<T: Send + 'static>(
        &self,
        reply: AdminReply<T>,
        work: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    ) {
        spawn_answer(&self.events, reply, Box::pin(work));
    }

    /// Proposes a command to the name directory, and calls `then` with the result.
    pub(super) fn propose(&self, command: Command, then: Callback<Result<Answer, ProposeError>>) {
        let events = self.events.clone();
        self.convention.submit(command, move |outcome| enqueue(&events, |controller| then(controller, outcome)));
    }

    /// Sends a request to another agent, and calls `then` with the reply.
    pub(super) fn call(
        &self,
        to: NodeId,
        request: PeerRequest,
        within: Duration,
        then: Callback<Result<PeerReply, CallError>>,
    ) {
        let convention = self.convention.clone();
        self.begin(async move { convention.call(to, request, within).await }, then);
    }
}

impl Controller {
    /// See [`Effects::begin`].
    pub(super) fn begin<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        self.effects.begin(work, then);
    }

    /// See [`Effects::answer`].
    pub(super) fn answer<T: Send + 'static>(
        &self,
        reply: AdminReply<T>,
        work: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    ) {
        self.effects.answer(reply, work);
    }
}

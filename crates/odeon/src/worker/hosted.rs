//! Runs a worker inside an interpreter, which owns the main thread and the signals.

use super::Worker;
use crate::runtime::{core::ActorType, system::System};
use std::{io, task::Waker};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::oneshot,
};

/// Connects a worker with the interpreter that hosts it.
#[derive(Debug)]
pub struct Interpreter {
    /// Is woken when actors are ready to run.
    pub event_loop: Waker,
    /// Receives the system as soon as it exists.
    pub started: oneshot::Sender<System>,
    /// Stops the worker, in place of a signal.
    pub stop: oneshot::Receiver<()>,
}

/// The parts of an [`Interpreter`] that the worker has not used yet.
#[derive(Default)]
pub(super) struct Hosting {
    pub(super) event_loop: Option<Waker>,
    started: Option<oneshot::Sender<System>>,
    stop: Option<oneshot::Receiver<()>>,
}

impl Hosting {
    pub(super) fn announce(&mut self, system: &System) {
        drop(self.started.take().map(|started| started.send(system.clone())));
    }

    /// Returns the sources of requests to terminate and to interrupt the worker.
    pub(super) fn stop_requests(&mut self) -> io::Result<(StopRequests, StopRequests)> {
        use StopRequests::{Channel, Signal};
        Ok(match self.stop.take() {
            Some(stop) => (Channel(Some(stop)), Channel(None)),
            None => (Signal(signal(SignalKind::terminate())?), Signal(signal(SignalKind::interrupt())?)),
        })
    }
}

pub(super) enum StopRequests {
    Signal(Signal),
    Channel(Option<oneshot::Receiver<()>>),
}

impl StopRequests {
    pub(super) async fn recv(&mut self) {
        match self {
            Self::Signal(signal) => _ = signal.recv().await,
            Self::Channel(Some(stop)) if !stop.is_terminated() => _ = stop.await,
            Self::Channel(_) => std::future::pending().await,
        }
    }
}

impl Worker {
    /// Creates a worker whose actors run on an interpreter's event loop.
    pub(crate) fn in_interpreter(kinds: Vec<&'static ActorType>, interpreter: Interpreter) -> Self {
        let Interpreter { event_loop, started, stop } = interpreter;
        let hosting = Hosting { event_loop: Some(event_loop), started: Some(started), stop: Some(stop) };
        Self { kinds, hosting, ..Self::default() }
    }

    /// Creates a worker whose actors run on an event loop, and whose owner attaches and stops it.
    pub(crate) fn on_event_loop(name: String, kinds: Vec<&'static ActorType>, event_loop: Waker) -> Self {
        let hosting = Hosting { event_loop: Some(event_loop), ..Hosting::default() };
        Self { kinds, name: Some(name), hosting, ..Self::default() }
    }
}

//! A simulated worker process. It runs the production runtime and link without their threads, sockets and timers.
//!
//! The simulator carries the bytes to and from the agent, and decides when actors run, reports are sent and timers are checked. This
//! module makes no such decisions. Timeouts expire only if the simulator calls [`SimulatedWorker::turn`].

#[cfg(test)]
mod tests;

use crate::{
    error::Result,
    link::{
        Link, LinkState,
        backend::LinkBackend,
        handshake::{Introduction, handshake},
    },
    runtime::{
        core::timers::Timers,
        system::{System, SystemConfig, SystemInner, end_all, own_serial},
    },
    worker::Worker,
};
use bytes::BytesMut;
use odeon_protocol::{
    Boot, Counts, Direct, NodeId, Serial,
    control::{Hello, ToAgent},
};
use odeon_transport::{frame_io::Inlet, socket::Socket};
use parking_lot::Mutex;
use std::sync::Arc;

/// A worker process that a simulator drives step by step.
#[derive(Debug)]
pub struct SimulatedWorker {
    system: System,
    link: Arc<Link>,
    inlet: Mutex<Inlet>,
}

impl SimulatedWorker {
    /// Creates a process for incarnation `boot` of the agent `node`.
    ///
    /// The process allocates serials from `block`, and its agent allocates them from `placed`. The `tokio` handle is never used.
    #[must_use]
    pub fn new(
        node: NodeId,
        boot: Boot,
        block: u64,
        placed: u64,
        worker: &Worker,
        tokio: tokio::runtime::Handle,
    ) -> Self {
        let config = SystemConfig { node, boot, block, runners: 1, host: node.to_string(), ..SystemConfig::default() };
        let inner = SystemInner::new(config, tokio, Timers::without_thread());
        let link = Link::new(Direct { node, boot, serial: own_serial(block) });
        link.bind(&inner);
        inner.set_backend(Arc::new(LinkBackend(link.clone())));
        inner.own_block(placed);
        worker.types().for_each(|kind| inner.register_type(kind));
        link.declare_types(worker.types());
        let inlet = Mutex::new(link.inlet());
        Self { system: System { inner }, link, inlet }
    }

    /// Performs the worker handshake with the agent at the other end of `socket`.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the worker.
    pub async fn join(socket: &mut Socket, worker: Worker, tokio: tokio::runtime::Handle) -> Result<Self> {
        // Use a fixed name and pid, so that a run does not depend on the executable.
        let hello = Hello { name: "simulated".into(), pid: 1, ..worker.hello() };
        let welcome = handshake(socket, Introduction { hello, program: worker.program }, None).await?.welcome;
        let process = Self::new(welcome.node, welcome.boot, welcome.block, welcome.placed_block, &worker, tokio);
        process.link.say(&ToAgent::Listening);
        Ok(process)
    }

    /// Waits for the agent's request to stop, and then stops all actors gracefully.
    pub async fn stop_when_told(&self) {
        let mut state = self.link.watch();
        if state.wait_for(|state| matches!(state, LinkState::Stop)).await.is_ok() {
            self.system.stop().await;
        }
    }

    /// Fires the timers that are due according to the simulated clock.
    pub fn turn(&self) {
        self.system.inner.timers.turn();
    }

    /// Returns the system of this process.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.system
    }

    /// Returns `true` if the actor with this serial is alive.
    #[must_use]
    pub fn has_actor(&self, serial: Serial) -> bool {
        self.system.inner.registry.get(serial).is_some()
    }

    /// Processes frames from the agent.
    ///
    /// # Panics
    ///
    /// Panics if the bytes are not valid frames.
    pub fn take(&self, mut frames: Vec<BytesMut>) {
        self.inlet.lock().take(&mut frames).expect("the bytes should be complete frames");
        self.link.take_batch(frames);
    }

    /// Returns `true` if a large frame has been partly received.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.inlet.lock().begun() > 0
    }

    /// Runs actors until all of them are waiting. Returns the number of turns that they took.
    pub fn run(&self) -> usize {
        usize::from(self.link.read_next_large()) + self.system.inner.scheduler.run_ready()
    }

    /// Takes up to roughly `limit` bytes of complete frames to send to the agent.
    #[must_use]
    pub fn outgoing(&self, limit: usize) -> BytesMut {
        self.link.take_outgoing(limit)
    }

    /// Returns `true` if reports are waiting to be sent. See [`SimulatedWorker::report`].
    #[must_use]
    pub fn has_reports(&self) -> bool {
        self.link.has_reports()
    }

    /// Returns a description of each flow that has outstanding messages.
    #[must_use]
    pub fn open_flows(&self) -> Vec<String> {
        self.link.open_flows()
    }

    /// Returns `true` if a flow is waiting on a barrier to learn which messages were lost.
    #[must_use]
    pub fn is_fencing(&self) -> bool {
        self.link.is_fencing()
    }

    /// Sends the pending reports.
    pub fn report(&self) {
        self.link.report();
    }

    /// Returns the counts of messages to and from other processes, by outcome.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.link.counts()
    }

    /// Simulates the exit of the process by killing all actors that are not in the middle of a handler or hook.
    pub fn end(&self) {
        end_all(&self.system.inner, true);
        self.run();
    }
}

//! The threads on which the router runs.

use odeon_transport::{lending::LendingRuntime, quic::yield_after_sends};
use std::{io, thread};
use tokio::runtime;
use tokio_util::sync::CancellationToken;

/// The router's thread and a second thread for large frames. Both are started before the router exists.
pub struct RouterThread {
    pub(crate) runtime: runtime::Handle,
    /// The same runtime as `runtime`, or `None` in a simulation.
    pub(crate) lender: Option<LendingRuntime>,
    large: runtime::Handle,
    stop: CancellationToken,
}

impl RouterThread {
    /// Starts both threads.
    pub fn start() -> io::Result<Self> {
        let stop = CancellationToken::new();
        let large = run_large(stop.clone())?;
        let lender = LendingRuntime::start("odeon-router").inspect_err(|_| stop.cancel())?;
        Ok(Self { runtime: lender.handle().clone(), lender: Some(lender), large, stop })
    }

    /// Uses the current runtime instead of starting any threads.
    pub fn current() -> Self {
        let runtime = runtime::Handle::current();
        Self { large: runtime.clone(), runtime, lender: None, stop: CancellationToken::new() }
    }

    /// Returns the runtime of the router's thread.
    pub fn runtime(&self) -> &runtime::Handle {
        &self.runtime
    }

    /// Returns the runtime of the thread for large frames.
    pub fn large(&self) -> &runtime::Handle {
        &self.large
    }
}

/// Starts the runtime for large frames on a new thread, which runs until `stop` is cancelled.
fn run_large(stop: CancellationToken) -> io::Result<runtime::Handle> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("odeon-large".to_owned()).spawn(move || {
        yield_after_sends();
        runtime.block_on(stop.cancelled());
        runtime.shutdown_background();
    })?;
    Ok(handle)
}

impl Drop for RouterThread {
    fn drop(&mut self) {
        self.stop.cancel();
        self.lender.iter().for_each(LendingRuntime::stop);
    }
}

//! SIGINT and SIGTERM as a future; SIGHUP as a stream.

use crate::failure::CommandFailure;
use std::future::pending;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Returns at the first SIGINT or SIGTERM.
///
/// # Errors
/// The handlers cannot be installed.
pub(crate) async fn wait() -> Result<(), CommandFailure> {
    StopSignals::new()?.next().await;
    Ok(())
}

/// Receives SIGINT and SIGTERM from the moment it is created. A signal that arrives between calls is not lost.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    pub(crate) fn new() -> Result<Self, CommandFailure> {
        let listen = |kind| signal(kind).map_err(CommandFailure::failed);
        Ok(Self { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for the next signal. This method is cancel safe.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Receives SIGHUP if that is enabled. Otherwise the signal keeps its default action.
pub(crate) struct Hangups(Option<Signal>);

impl Hangups {
    /// Installs the signal handler if `wanted` is set.
    ///
    /// # Errors
    /// The handler cannot be installed.
    pub(crate) fn new(wanted: bool) -> Result<Self, CommandFailure> {
        let signals = wanted.then(|| signal(SignalKind::hangup())).transpose();
        signals.map(Self).map_err(CommandFailure::failed)
    }

    /// Waits for the next signal. This method is cancel safe.
    pub(crate) async fn next(&mut self) {
        match &mut self.0 {
            Some(signals) => drop(signals.recv().await),
            None => pending().await,
        }
    }
}

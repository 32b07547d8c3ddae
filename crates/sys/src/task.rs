//! Helpers for spawning futures and running blocking work.

use odeon_protocol::simulated;
use std::{future::Future, pin::Pin};

/// Boxes a future before it is spawned. Tokio's task code is instantiated four times for each future type, which was a sixth of the agent's
/// code. For boxed futures it is instantiated only once for each output type.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(future)
}

/// Runs blocking work on a separate thread. In a simulation it runs on the current thread, so that simulated time does not advance. Returns
/// `None` if the work panics or the runtime shuts down first.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    if simulated::wall_time().is_some() {
        return Some(work());
    }
    tokio::task::spawn_blocking(work).await.ok()
}

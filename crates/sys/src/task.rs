//! Helpers for spawning futures and running blocking work.

pub use odeon_protocol::erase::boxed;
use odeon_protocol::simulated;

/// Runs blocking work on a separate thread. In a simulation it runs on the current thread, so that simulated time does not advance. Returns
/// `None` if the work panics or the runtime shuts down first.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    if simulated::wall_time().is_some() {
        return Some(work());
    }
    // Boxed for the same reason as in `boxed`.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work).await.ok()
}

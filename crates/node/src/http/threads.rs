//! Decides which thread serves a connection.
//!
//! On the router's thread, a request reaches a worker or another host without waking any other thread. That thread has one core, so a
//! machine with more of them serves most connections on a pool instead.

use odeon_sys::task::boxed;
use std::sync::{Arc, OnceLock};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
};

/// If there is a pool, the router's thread serves this many connections.
const BESIDE_ROUTER_MAX: usize = 4;
/// With fewer cores, the threads of a pool would only compete with the router and the workers.
const POOL_CORES_MIN: usize = 4;
const POOL_THREADS_MAX: usize = 8;

/// See the module documentation.
pub(super) struct ConnectionThreads {
    router: Handle,
    beside_router: Arc<Semaphore>,
    pool_threads: usize,
    /// It is started when it is first needed, and is `None` if that has failed.
    pool: OnceLock<Option<Runtime>>,
}

/// Where one connection is served, until this is dropped.
pub(super) struct Seat {
    pub(super) runtime: Handle,
    _beside_router: Option<OwnedSemaphorePermit>,
}

impl ConnectionThreads {
    pub(super) fn new(router: Handle, cores: usize) -> Self {
        let pool_threads = if cores < POOL_CORES_MIN { 0 } else { POOL_THREADS_MAX.min(cores / 2) };
        Self { router, beside_router: Arc::new(Semaphore::new(BESIDE_ROUTER_MAX)), pool_threads, pool: OnceLock::new() }
    }

    /// Serves every connection on the current runtime.
    pub(super) fn current() -> Self {
        Self::new(Handle::current(), 1)
    }

    pub(super) fn seat(&self) -> Seat {
        let beside_router = self.beside_router.clone().try_acquire_owned().ok();
        let pool = if beside_router.is_some() || self.pool_threads == 0 { None } else { self.pool() };
        Seat { runtime: pool.map_or(&self.router, Runtime::handle).clone(), _beside_router: beside_router }
    }

    fn pool(&self) -> Option<&Runtime> {
        let start = || {
            let mut pool = Builder::new_multi_thread();
            let started = pool.worker_threads(self.pool_threads).thread_name("odeon-http").enable_all().build();
            started.inspect_err(|error| tracing::warn!(%error, "failed to start the threads for HTTP")).ok()
        };
        self.pool.get_or_init(start).as_ref()
    }
}

impl Drop for ConnectionThreads {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in a task.
        self.pool.take().flatten().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Runs a future on another runtime, and cancels it if the caller is cancelled. Returns `None` if it panics or that runtime stops.
pub(super) async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let mut task = JoinSet::new();
    task.spawn_on(boxed(work), runtime);
    task.join_next().await?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    async fn is_on_pool(seat: &Seat) -> bool {
        run_on(&seat.runtime, async { thread::current().name() == Some("odeon-http") }).await.unwrap()
    }

    #[tokio::test]
    async fn only_a_machine_with_many_cores_serves_further_connections_on_a_pool() {
        for (cores, has_pool) in [(POOL_CORES_MIN - 1, false), (POOL_CORES_MIN, true)] {
            let threads = ConnectionThreads::new(Handle::current(), cores);
            let mut first = Vec::from_iter((0..BESIDE_ROUTER_MAX).map(|_| threads.seat()));
            assert_eq!(is_on_pool(&threads.seat()).await, has_pool);
            assert!(!is_on_pool(&first.pop().unwrap()).await);
            assert!(!is_on_pool(&threads.seat()).await, "a connection has closed");
        }
    }
}

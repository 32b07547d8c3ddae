//! Limits how many attempts of one task function run at once.

use super::attempt::AttemptState;
use crate::clock;
use odeon_protocol::limits::WORK_STUCK;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Only one attempt of each actor waits for a permit. Actors therefore take turns, and the backlog of one does not starve the others.
pub(super) struct ConcurrencyLimit {
    permits: Arc<Semaphore>,
    next_warning: Mutex<u64>,
}

impl ConcurrencyLimit {
    pub(super) fn new(concurrency: u32) -> Self {
        Self { permits: Arc::new(Semaphore::new(concurrency as usize)), next_warning: Mutex::new(0) }
    }

    pub(super) async fn acquire(&self, attempt: &AttemptState) -> OwnedSemaphorePermit {
        let _turn = attempt.turn.lock().await;
        let warn = async {
            attempt.system.timers.sleep(WORK_STUCK).await;
            self.warn(attempt);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            permit = self.permits.clone().acquire_owned() => permit.expect("the semaphore is never closed"),
            never = warn => never,
        }
    }

    fn warn(&self, AttemptState { kind, actor, system, .. }: &AttemptState) {
        let now = clock::fine();
        let mut next = self.next_warning.lock();
        if now >= *next && !system.is_stopping() {
            *next = now + clock::nanos(WARNING_INTERVAL);
            let task = kind.name;
            let concurrency = kind.options.concurrency;
            tracing::warn!(%actor, task, concurrency, "an attempt has been queued for {WORK_STUCK:?} by the task's `concurrency`");
        }
    }
}

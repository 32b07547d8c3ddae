//! Runs checkpoints beside the commits, and decides when a failed one is retried.

use super::{
    EngineError, Outcome,
    file::{FileMeta, StateFile},
    layer::Layer,
};
use odeon_protocol::Time;
use odeon_sys::{clock::now, medium::Medium};
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// Every failure costs a reopening, which reads the whole file. The delay therefore doubles up to the maximum.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The delay if an operator has deleted states or freed this much space since the failure.
const RETRY_DELAY_AFTER_CLEANUP: Duration = Duration::from_millis(500);
const CLEANUP_BYTES: u64 = 1 << 20;

pub(super) struct Checkpoints {
    medium: Medium,
    running: Option<JoinHandle<Outcome>>,
    finished: Option<Outcome>,
    /// The description that the current checkpoint writes.
    meta: Option<FileMeta>,
    failure: Option<Failure>,
}

struct Failure {
    why: String,
    at: Time,
    delay: Duration,
    free_bytes: Option<u64>,
    has_deletions: bool,
}

impl Checkpoints {
    pub(super) fn new(medium: &Medium) -> Self {
        Self { medium: medium.clone(), running: None, finished: None, meta: None, failure: None }
    }

    pub(super) fn fault(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.why.as_str())
    }

    pub(super) const fn is_running(&self) -> bool {
        self.running.is_some() || self.finished.is_some()
    }

    pub(super) const fn note_commit(&mut self, only_deletes: bool) {
        if let Some(failure) = &mut self.failure {
            failure.has_deletions |= only_deletes;
        }
    }

    pub(super) fn note_failure(&mut self, error: &EngineError) {
        let delay = self.failure.as_ref().map_or(RETRY_DELAY, |failure| (failure.delay * 2).min(RETRY_DELAY_MAX));
        let free_bytes = self.medium.free_bytes();
        self.failure = Some(Failure { why: error.to_string(), at: now(), delay, free_bytes, has_deletions: false });
    }

    pub(super) fn may_retry(&self) -> bool {
        self.failure.as_ref().is_none_or(|failure| {
            let has_more_space = || {
                self.medium.free_bytes().zip(failure.free_bytes).is_some_and(|(now, then)| now >= then + CLEANUP_BYTES)
            };
            let waited = now().since(failure.at);
            waited >= failure.delay
                || waited >= RETRY_DELAY_AFTER_CLEANUP && (failure.has_deletions || has_more_space())
        })
    }

    /// Begins a checkpoint. Without `meta` it retries the previous one.
    pub(super) fn begin(&mut self, file: Arc<StateFile>, layer: Arc<Layer>, meta: Option<FileMeta>) {
        let is_retry = meta.is_none();
        self.meta = meta.or(self.meta);
        let meta = self.meta;
        let write = move || {
            if is_retry && layer.iter().any(|(_, entry)| entry.is_deletion()) {
                // The rest can then reuse the space of the deleted states.
                file.checkpoint(layer.iter().filter(|(_, entry)| entry.is_deletion()), None)?;
            }
            file.checkpoint(layer.iter(), meta.as_ref())
        };
        match self.medium {
            // A simulation has one thread.
            Medium::Simulated(_) => self.finished = Some(write()),
            Medium::File(_) => match thread::Builder::new().name("odeon-checkpoint".into()).spawn(write) {
                Ok(thread) => self.running = Some(thread),
                Err(error) => self.finished = Some(Err(error.into())),
            },
        }
    }

    /// Blocks until the running checkpoint has finished.
    pub(super) fn wait(&mut self) {
        if let Some(thread) = self.running.take() {
            let panicked = |_| Err(EngineError::Damaged("a checkpoint panicked".to_owned()));
            self.finished = Some(thread.join().unwrap_or_else(panicked));
        }
    }

    /// Returns the outcome of a checkpoint that has finished.
    pub(super) fn poll(&mut self) -> Option<Outcome> {
        if self.running.as_ref().is_some_and(JoinHandle::is_finished) {
            self.wait();
        }
        let outcome = self.finished.take()?;
        match &outcome {
            Ok(()) => self.failure = None,
            Err(error) => self.note_failure(error),
        }
        Some(outcome)
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        // The thread holds the lock on the file.
        self.wait();
    }
}

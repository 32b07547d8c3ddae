//! Delays a replica's acknowledgements for a moment.
//!
//! A backup pauses enough replicas to block every quorum while it takes their snapshots. If one of the snapshots has a save, then every
//! save that was acknowledged before that one was sent is in a snapshot too, so the merged snapshots are a consistent cut.

use super::error::ReplicaError;
use std::time::Duration;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// A pause ends by itself after this, in case the backup's agent has died.
const PAUSE_MAX: Duration = Duration::from_millis(1500);

/// The snapshot that the current pause is for, and the time at which it expires.
#[derive(Default)]
pub(super) struct Pause(watch::Sender<Option<(u64, Instant)>>);

impl Pause {
    pub(super) fn begin(&self, id: u64) -> Result<(), ReplicaError> {
        let begun = self.0.send_if_modified(|pause| {
            let is_free = pause.is_none_or(|(_, until)| until <= Instant::now());
            if is_free {
                *pause = Some((id, Instant::now() + PAUSE_MAX));
            }
            is_free
        });
        if begun { Ok(()) } else { Err(ReplicaError::AlreadyPaused) }
    }

    /// Ends the pause, and returns whether it had lasted until now.
    pub(super) fn end(&self, id: u64) -> bool {
        let mut ended = None;
        self.0.send_if_modified(|pause| {
            ended = pause.take_if(|(current, _)| *current == id);
            ended.is_some()
        });
        ended.is_some_and(|(_, until)| Instant::now() < until)
    }

    /// Returns whether acknowledgements may have to wait.
    pub(super) fn is_on(&self) -> bool {
        self.0.borrow().is_some_and(|(_, until)| Instant::now() < until)
    }

    /// Returns when acknowledgements may be sent.
    pub(super) async fn wait(&self) {
        let Some((id, until)) = *self.0.borrow() else { return };
        let mut changes = self.0.subscribe();
        let ended = changes.wait_for(|pause| pause.is_none_or(|(current, _)| current != id));
        // Either way the pause is over.
        _ = timeout_at(until, async { drop(ended.await) }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_pause_lasts_until_it_is_ended_or_expires() {
        let pause = Pause::default();
        pause.begin(1).unwrap();
        assert!(pause.begin(2).is_err() && !pause.end(2));
        assert!(timeout(PAUSE_MAX / 2, pause.wait()).await.is_err());
        assert!(pause.end(1) && timeout(Duration::ZERO, pause.wait()).await.is_ok());
        pause.begin(3).unwrap();
        pause.wait().await;
        assert!(!pause.end(3), "the backup has to know that acknowledgements were sent");
    }
}

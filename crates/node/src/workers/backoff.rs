//! The backoff before a worker that has exited is restarted.

use odeon_protocol::Backoff;
use std::time::Duration;

const FIRST: Duration = Duration::from_millis(200);
const LONGEST: Duration = Duration::from_secs(30);
/// A worker that ran this long started successfully. The backoff is then reset, so that its named actors do not have to wait.
const HEALTHY: Duration = Duration::from_secs(2);

/// Doubles from [`FIRST`] to [`LONGEST`].
#[derive(Debug)]
pub(super) struct RestartDelay(Backoff);

impl Default for RestartDelay {
    fn default() -> Self {
        Self(Backoff::new(FIRST, LONGEST))
    }
}

impl RestartDelay {
    /// Returns the delay after a run of this length.
    pub(super) fn after(&mut self, ran: Duration) -> Duration {
        if ran >= HEALTHY {
            self.0.reset();
        }
        self.0.next_delay()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_limit_and_resets_after_a_healthy_run() {
        let mut backoff = RestartDelay::default();
        let waits: Vec<_> = (0..10).map(|_| backoff.after(Duration::ZERO)).collect();
        assert_eq!(waits[..3], [FIRST, FIRST * 2, FIRST * 4]);
        assert_eq!(waits[9], LONGEST);
        assert_eq!(backoff.after(HEALTHY), FIRST);
    }
}

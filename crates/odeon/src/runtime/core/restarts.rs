//! Decides whether a failed actor may restart, and computes the backoff before the restart.

use odeon_protocol::control::Restart;
use std::collections::VecDeque;

/// The backoff before the first restart. Each further restart within the policy's window doubles it, up to 128 times this value.
const REST_FIRST_NANOS: u64 = 10_000_000;

/// The times of an actor's recent restarts.
#[derive(Debug, Default)]
pub(crate) struct Restarts(VecDeque<u64>);

impl Restarts {
    /// Records a restart at `now` if the policy allows another one. Returns the backoff in nanoseconds.
    pub(crate) fn allow(&mut self, policy: Restart, now: u64) -> Option<u64> {
        let Restart::UpTo { max, within_ms } = policy else { return None };
        let from = now.saturating_sub(u64::from(within_ms) * 1_000_000);
        while self.0.front().is_some_and(|at| *at < from) {
            self.0.pop_front();
        }
        if self.0.len() >= max as usize {
            return None;
        }
        let rest = REST_FIRST_NANOS << self.0.len().min(7);
        self.0.push_back(now);
        Some(rest)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_stop_at_the_limit_of_the_policy() {
        let policy = Restart::UpTo { max: 2, within_ms: 1000 };
        let mut restarts = Restarts::default();
        assert_eq!(restarts.allow(policy, 5_000_000_000), Some(10_000_000));
        assert_eq!(restarts.allow(policy, 5_100_000_000), Some(20_000_000));
        assert_eq!(restarts.allow(policy, 5_200_000_000), None);
        assert_eq!(restarts.allow(policy, 6_050_000_000), Some(20_000_000), "the first one is long ago");
        assert_eq!(restarts.allow(Restart::Never, 0), None);
    }
}

//! A per-second rate limiter that counts the events that it rejects.

use odeon_protocol::Time;
use std::time::Duration;

/// Admits a limited number of events per second, and counts the others.
#[derive(Clone, Debug)]
pub struct RateLimit {
    max: u32,
    since: Time,
    passed: u32,
    missed: u64,
}

impl RateLimit {
    /// At most `max` in each second.
    #[must_use]
    pub const fn new(max: u32) -> Self {
        Self { max, since: Time::ZERO, passed: 0, missed: 0 }
    }

    /// Tries to admit an event. On success, returns how many events were rejected since the last admitted one.
    pub fn pass(&mut self, now: Time) -> Option<u64> {
        if now.since(self.since) >= Duration::from_secs(1) {
            self.since = now;
            self.passed = 0;
        }
        if self.passed == self.max {
            self.missed += 1;
            return None;
        }
        self.passed += 1;
        Some(std::mem::take(&mut self.missed))
    }

    /// Returns the time until the limit resets.
    #[must_use]
    pub fn reopens_in(&self, now: Time) -> Duration {
        Duration::from_secs(1).saturating_sub(now.since(self.since))
    }

    /// Counts events that were dropped after they had been admitted.
    pub fn miss(&mut self, count: u64) {
        self.missed += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_over_the_limit_are_counted_and_reported_in_the_next_second() {
        let mut rate = RateLimit::new(2);
        let at = |millis: u64| Time::ZERO + Duration::from_millis(5_000 + millis);
        let passed = [0, 1, 2, 999].map(|millis| rate.pass(at(millis)));
        assert_eq!(passed, [Some(0), Some(0), None, None]);
        assert_eq!((rate.pass(at(1000)), rate.pass(at(1001)), rate.pass(at(1002))), (Some(2), Some(0), None));
        rate.miss(5);
        assert_eq!(rate.pass(at(9000)), Some(6));
        assert_eq!([9300, 11_000].map(|millis| rate.reopens_in(at(millis)).as_millis()), [700, 0]);
    }
}

//! Decides when a site gets its next request, and how many requests it gets at once.

use crate::{limits::PAUSE_MAX, page::Trouble};
use std::time::{Duration, SystemTime};

/// The pause after an error. It doubles up to the second value while the site stays unavailable.
const BACKOFF: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(16);

/// Only the pause is saved, so that a server's `Retry-After` still holds after a failover.
#[odeon::data]
#[derive(Default)]
pub(crate) struct Pace {
    not_before: Option<SystemTime>,
    /// The number of concurrent requests. Each error halves it and each success raises it, as in TCP's congestion control.
    #[data(skip)]
    window: Option<f32>,
    #[data(skip)]
    is_rate_limited: bool,
    /// The time of the first error since the last success, and the last backoff.
    #[data(skip)]
    outage: Option<(SystemTime, Duration)>,
}

impl Pace {
    pub(crate) fn concurrency(&self, members: u32) -> usize {
        self.window.map_or(members, |window| members.min(window as u32)) as usize
    }

    pub(crate) fn paused_until(&self, now: SystemTime) -> Option<SystemTime> {
        self.not_before.filter(|time| *time > now)
    }

    pub(crate) fn pause(&mut self, now: SystemTime, pause: Duration) {
        self.not_before = self.not_before.max(Some(now + pause));
    }

    pub(crate) fn succeeded(&mut self, members: u32) {
        self.outage = None;
        if let Some(window) = &mut self.window {
            *window = (*window + if self.is_rate_limited { window.recip() } else { 1.0 }).min(members as f32);
        }
    }

    /// Slows down after an error. Returns the time for which all requests have been failing.
    pub(crate) fn failed(
        &mut self,
        now: SystemTime,
        trouble: Trouble,
        retry_after: Option<Duration>,
        members: u32,
    ) -> Duration {
        let (since, backoff) = match self.outage {
            None => (now, BACKOFF),
            // Requests that fail together count as one error. A broken response is usually a fault of that one page.
            Some(outage) if self.paused_until(now).is_some() || trouble == Trouble::Broken => outage,
            Some((since, backoff)) => (since, (backoff * 2).min(BACKOFF_MAX)),
        };
        self.outage = Some((since, backoff));
        self.window = Some((self.concurrency(members) as f32 / 2.0).max(1.0));
        self.is_rate_limited |= trouble == Trouble::RateLimited;
        self.pause(now, backoff.max(retry_after.unwrap_or_default()).min(PAUSE_MAX));
        now.duration_since(since).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_probed_by_one_request_at_growing_intervals() {
        let mut pace = Pace::default();
        let mut now = SystemTime::UNIX_EPOCH;
        let mut pauses = Vec::new();
        for _ in 0..7 {
            for _ in 0..pace.concurrency(64) {
                pace.failed(now, Trouble::Unreachable, None, 64);
            }
            let next = pace.paused_until(now).unwrap();
            pauses.push(next.duration_since(now).unwrap().as_millis());
            now = next;
        }
        assert_eq!((pauses, pace.concurrency(64)), (vec![500, 1000, 2000, 4000, 8000, 16_000, 16_000], 1));
        (0..63).for_each(|_| pace.succeeded(64));
        assert_eq!((pace.concurrency(64), pace.failed(now, Trouble::Unreachable, None, 64)), (64, Duration::ZERO));
    }

    #[test]
    fn a_rate_limit_is_obeyed_up_to_the_longest_pause_and_recovers_slowly() {
        let mut pace = Pace::default();
        let now = SystemTime::UNIX_EPOCH;
        pace.failed(now, Trouble::RateLimited, Some(Duration::MAX), 64);
        (0..40).for_each(|_| pace.succeeded(64));
        assert_eq!((pace.paused_until(now), pace.concurrency(64)), (Some(now + PAUSE_MAX), 33));
    }
}

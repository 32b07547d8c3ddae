//! Tracks how long a host has been unreachable, to decide whether the cluster may declare it dead.

use odeon_protocol::Time;
use std::time::Duration;

/// The time until the other hosts notice that a host has returned.
const SHORT: Duration = Duration::from_secs(3);

/// A host may still be declared dead this long after it has returned, not counting time without a leader. The decision
/// was then made during its absence, and logged late because of a slow disk or by the next leader.
const LOG_DELAY: Duration = Duration::from_secs(10);

/// The periods in which a host was unreachable or not running.
#[derive(Clone, Copy, Debug, Default)]
pub struct AwayHost {
    /// The start of the current absence.
    since: Option<Time>,
    /// The start and the end of the previous absence.
    last: Option<(Time, Time)>,
    /// How long the cluster has had a leader since the previous absence.
    led: Duration,
}

impl AwayHost {
    /// Records whether the host is absent from now on.
    pub fn update(&mut self, away: bool, now: Time) {
        match (self.since, away) {
            (None, true) => {
                // The others may not have noticed a brief return.
                let continued = self.last.filter(|(_, until)| now.since(*until) < SHORT);
                self.since = Some(continued.map_or(now, |(from, _)| from));
            }
            (Some(from), false) => {
                self.since = None;
                let longer = |(from, until): &(Time, Time), other: Time| until.since(*from) > now.since(other);
                let late = self.last.filter(|last| self.led <= LOG_DELAY && longer(last, from));
                if late.is_none() {
                    self.last = Some((from, now));
                    self.led = Duration::ZERO;
                }
            }
            _ => {}
        }
    }

    /// Records a period in which the cluster had a leader.
    pub fn add_time_with_leader(&mut self, led: Duration) {
        self.led += led;
    }

    /// Returns the longest absence for which the host may be declared dead now.
    pub fn lasts(&self, now: Time) -> Duration {
        let last = self.last.filter(|_| self.led <= LOG_DELAY).map(|(from, until)| until.since(from));
        self.since.map(|since| now.since(since)).max(last).unwrap_or_default()
    }
}

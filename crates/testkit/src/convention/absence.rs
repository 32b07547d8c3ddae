//! Tracks how long a host has been unreachable, to decide whether the cluster may declare it dead.

use odeon_protocol::Time;
use std::time::Duration;

/// For a host that is back to be heard.
const SHORT: Duration = Duration::from_secs(3);

/// A host may be given up so long after it is back, not counting the time without a leader: that was decided while it was away,
/// and logged late, by a slow disk or the next leader.
const LOGGED: Duration = Duration::from_secs(10);

/// When a host was out of the others' reach, or did not run.
#[derive(Clone, Copy, Debug, Default)]
pub struct AwayHost {
    /// From when, if it is away.
    since: Option<Time>,
    /// From when until when it was the last time.
    last: Option<(Time, Time)>,
    /// For how long somebody has led since.
    led: Duration,
}

impl AwayHost {
    /// It is away from now on, or is not.
    pub fn update(&mut self, away: bool, now: Time) {
        match (self.since, away) {
            (None, true) => {
                // Who was back for a moment only has perhaps not been heard.
                let continued = self.last.filter(|(_, until)| now.since(*until) < SHORT);
                self.since = Some(continued.map_or(now, |(from, _)| from));
            }
            (Some(from), false) => {
                self.since = None;
                let longer = |(from, until): &(Time, Time), other: Time| until.since(*from) > now.since(other);
                let late = self.last.filter(|last| self.led <= LOGGED && longer(last, from));
                if late.is_none() {
                    (self.last, self.led) = (Some((from, now)), Duration::ZERO);
                }
            }
            _ => {}
        }
    }

    /// Somebody led for a while.
    pub fn add_time_with_leader(&mut self, led: Duration) {
        self.led += led;
    }

    /// The longest absence for which it may be given up now.
    pub fn lasts(&self, now: Time) -> Duration {
        let last = self.last.filter(|_| self.led <= LOGGED).map(|(from, until)| until.since(from));
        self.since.map(|since| now.since(since)).max(last).unwrap_or_default()
    }
}

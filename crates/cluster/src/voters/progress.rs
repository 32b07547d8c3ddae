//! Tracks the log positions of the other hosts, as the leader observes them over time.

use odeon_protocol::{NodeId, Time};
use std::{collections::BTreeMap, time::Duration};

/// A host is caught up if it is at most this many log entries behind, which is two messages' worth.
const LAG_MAX: u64 = 128;

/// For each host that follows the log, its position at the last check and since when it has been there.
#[derive(Clone, Debug, Default)]
pub struct VoterProgress {
    last: u64,
    known: BTreeMap<NodeId, (Option<u64>, Time)>,
}

impl VoterProgress {
    /// Records the last entry of the leader's log and of each follower's log. A position is `None` if the host has not reported it yet.
    pub fn look(&mut self, last: u64, hosts: impl IntoIterator<Item = (NodeId, Option<u64>)>, now: Time) {
        let before = std::mem::take(&mut self.known);
        self.last = last;
        self.known = hosts
            .into_iter()
            .map(|(node, has)| {
                let stands = before.get(&node).filter(|(had, _)| *had == has && has < Some(last));
                (node, (has, stands.map_or(now, |(_, since)| *since)))
            })
            .collect();
    }

    /// Returns whether the host's log is close to the leader's.
    #[must_use]
    pub fn caught_up(&self, node: NodeId) -> bool {
        let has = self.known.get(&node).and_then(|(has, _)| *has);
        has.is_some_and(|has| has.saturating_add(LAG_MAX) >= self.last)
    }

    /// Returns how long the host's log has been stalled while it is behind the leader's.
    #[must_use]
    pub fn stuck(&self, node: NodeId, now: Time) -> Duration {
        self.known.get(&node).map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_log_that_lags_and_does_not_advance_is_stuck() {
        let at = |seconds: u32| Time::ZERO + SECOND * seconds;
        let mut progress = VoterProgress::default();
        let mut stuck = |now: u32, last: u64, has: Option<u64>| {
            progress.look(last, [(node(2), has)], at(now));
            progress.stuck(node(2), at(now))
        };
        assert_eq!(stuck(0, 7, None), Duration::ZERO);
        assert_eq!(stuck(3, 7, None), SECOND * 3, "it has not said yet what it has");
        assert_eq!(stuck(4, 7, Some(7)), Duration::ZERO);
        assert_eq!(stuck(60, 7, Some(7)), Duration::ZERO, "there is nothing that it lacks");
        assert_eq!(stuck(61, 9, Some(7)), SECOND, "since the look before");
        assert_eq!(stuck(66, 9, Some(7)), SECOND * 6);
        assert_eq!(stuck(67, 20, Some(8)), Duration::ZERO, "it goes on");
        assert_eq!(progress.stuck(node(3), at(99)), Duration::ZERO, "it does not follow");
    }

    #[test]
    fn a_host_that_lacks_little_is_caught_up() {
        let mut progress = VoterProgress::default();
        progress.look(
            1000,
            [(node(2), Some(1000 - LAG_MAX)), (node(3), Some(999 - LAG_MAX)), (node(4), None)],
            Time::ZERO,
        );
        assert_eq!([2, 3, 4, 5].map(|number| progress.caught_up(node(number))), [true, false, false, false]);
    }
}

//! Finds the hosts that are up but answer this host's direct probes unreliably, because they hardly run or the link to them fails.

use odeon_protocol::{Boot, NodeId, Time};
use std::{collections::BTreeMap, time::Duration};

/// A host is unsteady while it has missed two probes within this time.
const WINDOW: Duration = Duration::from_secs(15);

/// The times of the last two missed probes of each incarnation. A stall of this agent counts as a probe that it has missed.
#[derive(Debug, Default)]
pub(super) struct MissedProbes(BTreeMap<(NodeId, Boot), (Option<Time>, Time)>);

impl MissedProbes {
    pub(super) fn add(&mut self, node: NodeId, boot: Boot, now: Time) {
        self.0.retain(|_, (_, last)| now.since(*last) < WINDOW);
        self.0.entry((node, boot)).and_modify(|times| *times = (Some(times.1), now)).or_insert((None, now));
    }

    pub(super) fn is_unsteady(&self, node: NodeId, boot: Boot, now: Time) -> bool {
        self.0
            .get(&(node, boot))
            .and_then(|(previous, _)| *previous)
            .is_some_and(|previous| now.since(previous) < WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_recent_misses_count_but_not_against_the_next_incarnation() {
        let mut misses = MissedProbes::default();
        let node = NodeId(1);
        let boot = Boot(1);
        misses.add(node, boot, Time::ZERO);
        assert!(!misses.is_unsteady(node, boot, Time::ZERO));
        misses.add(node, boot, Time::ZERO);
        assert!(misses.is_unsteady(node, boot, Time::ZERO));
        assert!(
            !misses.is_unsteady(NodeId(1), Boot(2), Time::ZERO) && !misses.is_unsteady(node, boot, Time::ZERO + WINDOW)
        );
    }
}

//! The leader's choice of the hosts that keep the replicas, and of the time to purge tombstones.
//!
//! Every choice is safe, because a move finishes only after the new set has merged the old one. The choice only affects availability:
//!
//! - The voters keep the replicas, except those that are about to leave. Other hosts with a voter's token take their places.
//! - A single voter gets a second replica. Both replicas of such a pair must acknowledge every save, so a member that stops taking
//!   writes is dropped at once, and added again after a delay.

use super::{ReplicaCommand, ReplicaView, StoreHealth};
use odeon_protocol::{NodeId, Time};
use std::{collections::BTreeMap, time::Duration};

/// A tombstone is kept for at least this long.
pub const TOMBSTONE_SECONDS: u64 = 24 * 3600;
/// A purge forces former replicas to start from nothing, so it is not worthwhile for fewer tombstones.
const PURGE_TOMBSTONES_MIN: u64 = 1000;
/// The delay before a dropped member of a pair is added again. It doubles each time, because every failure of a member stalls saves.
const REJOIN_DELAY: Duration = Duration::from_secs(1);
const REJOIN_DELAY_MAX: Duration = Duration::from_secs(32);
/// The delay returns to its first value after this long without a failure.
const FAILURES_EXPIRE: Duration = Duration::from_secs(120);

/// A host that could keep a replica: it is a member, has a voter's token and is not retiring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The host.
    pub node: NodeId,
    /// Whether it votes.
    pub votes: bool,
    /// Whether the leader has heard from it recently.
    pub is_up: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct ReplicaPlanner {
    /// When each host was last dropped from a pair, and its delay.
    dropped: BTreeMap<NodeId, (Time, Duration)>,
}

impl ReplicaPlanner {
    /// Returns the hosts that should keep the replicas, in order. If these are two, [`Self::check_pair`] has the last word.
    #[must_use]
    pub fn choose(view: &ReplicaView, voters: usize, candidates: &[Candidate]) -> Vec<NodeId> {
        let mut hosts: Vec<_> = candidates.iter().filter(|host| host.votes || host.is_up).collect();
        let count = match hosts.len().min(voters.max(2)) {
            4 => 3,
            count => count.min(5),
        };
        // A voter that is down keeps its replica as long as it keeps its vote, unless there are more voters than places.
        hosts.sort_by_key(|host| (!host.votes, !host.is_up, !view.has(host.node), host.node));
        let mut chosen: Vec<_> = hosts.into_iter().take(count).map(|host| host.node).collect();
        chosen.sort_unstable();
        chosen
    }

    /// Returns those members of a pair that can take part now. `is_writable` says whether a host's disk takes writes.
    pub fn check_pair(
        &mut self,
        view: &ReplicaView,
        pair: [NodeId; 2],
        is_writable: impl Fn(NodeId) -> bool,
        now: Time,
    ) -> Vec<NodeId> {
        self.dropped.retain(|_, (when, _)| now.since(*when) < FAILURES_EXPIRE);
        let mut writable: Vec<_> = pair.into_iter().filter(|node| is_writable(*node)).collect();
        for node in pair.into_iter().filter(|node| !writable.contains(node) && target(view).contains(node)) {
            let delay = match self.dropped.get(&node) {
                // The previous decision has not reached the directory yet.
                Some((when, delay)) if now.since(*when) < *delay => *delay,
                Some((_, delay)) => (*delay * 2).min(REJOIN_DELAY_MAX),
                None => REJOIN_DELAY,
            };
            self.dropped.insert(node, (now, delay));
        }
        let must_wait = |node: &NodeId| {
            let is_recent = |(when, delay): &(Time, Duration)| now.since(*when) < *delay;
            !target(view).contains(node) && self.dropped.get(node).is_some_and(is_recent)
        };
        if !writable.iter().all(must_wait) {
            writable.retain(|node| !must_wait(node));
        }
        writable
    }

    /// Returns the command that moves the replicas to the chosen hosts, unless they are there or on their way.
    #[must_use]
    pub fn command(view: &ReplicaView, chosen: Vec<NodeId>) -> Option<ReplicaCommand> {
        // A set that is not managed yet moves even to the same hosts, which makes it managed and repairs its replicas.
        let is_due = target(view) != chosen || !view.record.is_managed;
        (is_due && !chosen.is_empty()).then_some(ReplicaCommand::Move { number: view.copies.number, to: chosen })
    }
}

fn target(view: &ReplicaView) -> &[NodeId] {
    if view.copies.next.is_empty() { &view.copies.now } else { &view.copies.next }
}

/// Returns the command that purges old tombstones, if there are enough of them and every replica has applied them.
#[must_use]
pub fn purge(view: &ReplicaView, health: &StoreHealth, unix_now: u64) -> Option<ReplicaCommand> {
    let number = view.copies.number;
    let mut tombstones = 0;
    for replica in &health.replicas {
        let report = replica.report.as_ref().filter(|report| replica.is_healthy() && report.number == number)?;
        report.compared_seconds.filter(|seconds| *seconds < TOMBSTONE_SECONDS / 4)?;
        tombstones = tombstones.max(report.old_tombstones);
    }
    let before = unix_now.saturating_sub(TOMBSTONE_SECONDS);
    let is_a_day_later = before >= view.record.generation.purged_before + TOMBSTONE_SECONDS;
    (view.copies.next.is_empty() && is_a_day_later && tombstones >= PURGE_TOMBSTONES_MIN)
        .then_some(ReplicaCommand::Purge { number, before })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        states::{ReplicaRecord, ReplicaReport},
        testing::{copies, healthy_report, node},
    };

    fn view(now: &[u64]) -> ReplicaView {
        ReplicaView { copies: copies(now, &[]), record: ReplicaRecord { is_managed: true, ..ReplicaRecord::default() } }
    }

    /// Each host is a letter: `V` votes and `S` does not, in lower case if it is down. `-` is a voter that is retiring.
    fn choose(now: &[u64], hosts: &str) -> Vec<u64> {
        let candidate = |(number, letter): (u64, char)| Candidate {
            node: node(number),
            votes: letter.eq_ignore_ascii_case(&'v'),
            is_up: letter.is_uppercase(),
        };
        let candidates: Vec<_> = (1..).zip(hosts.chars()).filter(|(_, letter)| *letter != '-').map(candidate).collect();
        let voters = hosts.chars().filter(|letter| "Vv-".contains(*letter)).count();
        let chosen = ReplicaPlanner::choose(&view(now), voters, &candidates);
        (1..=9).filter(|number| chosen.contains(&node(*number))).collect()
    }

    #[test]
    fn the_voters_keep_the_replicas_and_a_single_voter_gets_a_second_one() {
        assert_eq!(choose(&[1], "V"), [1]);
        assert_eq!(choose(&[1], "VS"), [1, 2]);
        assert_eq!(choose(&[1, 3], "VSS"), [1, 3], "the second replica stays where it is");
        assert_eq!(choose(&[1], "VVvS"), [1, 2, 3]);
        assert_eq!(choose(&[1], "VVVVVSS"), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_retiring_voter_hands_its_replica_over() {
        assert_eq!(choose(&[1, 2], "-S"), [2]);
        assert_eq!(choose(&[1, 2, 3], "-VV"), [2, 3]);
        assert_eq!(choose(&[1, 2, 3], "-VVS"), [2, 3, 4]);
        assert_eq!(choose(&[1, 2, 3, 4, 5], "-vVVV"), [3, 4, 5]);
        assert!(choose(&[1], "-s").is_empty() && ReplicaPlanner::command(&view(&[1]), Vec::new()).is_none());
    }

    #[test]
    fn a_member_of_a_pair_is_dropped_at_once_and_added_after_a_growing_delay() {
        let mut planner = ReplicaPlanner::default();
        let mut check = |now: &[u64], second_works: bool, millis| {
            let time = Time::ZERO + Duration::from_millis(millis);
            planner.check_pair(&view(now), [node(1), node(2)], |host| host == node(1) || second_works, time).len()
        };
        assert_eq!([check(&[1, 2], true, 0), check(&[1, 2], false, 100)], [2, 1]);
        assert_eq!([check(&[1], true, 1000), check(&[1], true, 1100)], [1, 2]);
        assert_eq!([check(&[1, 2], false, 2000), check(&[1], true, 3900), check(&[1], true, 4000)], [1, 1, 2]);
    }

    #[test]
    fn tombstones_are_purged_only_when_every_replica_has_compared_itself() {
        let view = view(&[1, 2, 3]);
        let ready = ReplicaReport { old_tombstones: 1000, compared_seconds: Some(5), ..healthy_report() };
        let purge_with = |third: Option<ReplicaReport>| {
            let reports = [(node(1), ready.clone()), (node(2), ready.clone())];
            let reports = reports.into_iter().chain(third.map(|third| (node(3), third))).collect();
            purge(&view, &StoreHealth::new(&view, &reports), 10 * TOMBSTONE_SECONDS)
        };
        assert_eq!(
            purge_with(Some(ready.clone())),
            Some(ReplicaCommand::Purge { number: 1, before: 9 * TOMBSTONE_SECONDS })
        );
        assert_eq!(purge_with(None), None);
        assert_eq!(purge_with(Some(ReplicaReport { compared_seconds: None, ..ready.clone() })), None);
        assert_eq!(purge_with(Some(ReplicaReport { behind: 1, ..ready.clone() })), None);
    }
}

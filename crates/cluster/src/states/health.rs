//! The store's availability and fault tolerance, derived from the replicas' reports.

use super::{Condition, ReplicaReport, ReplicaView, is_agreed, majority, sources_needed};
use odeon_protocol::NodeId;
use std::collections::BTreeMap;

/// Replicas that have been quiet for this long have no save in flight, so their digests are comparable.
const QUIET_MS: u64 = 250;

/// The observed condition of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaHealth {
    /// Its host.
    pub node: NodeId,
    /// Its report, or `None` if it did not answer.
    pub report: Option<ReplicaReport>,
    /// Whether it counts toward quorums.
    pub is_complete: bool,
    /// How many states it is known to lack.
    pub behind: u64,
}

impl ReplicaHealth {
    /// Returns whether the replica serves requests and reports no fault of its disk, not even a failing checkpoint.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.number != 0 && report.fault.is_none())
    }

    /// Returns whether the replica acknowledges saves now, even if it will soon have to refuse them.
    fn takes_saves(&self) -> bool {
        self.report
            .as_ref()
            .is_some_and(|report| report.number != 0 && (report.fault.is_none() || report.saves_continue))
    }

    /// Returns whether nothing is wrong with the replica.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.is_writable() && self.is_complete && self.behind == 0
    }
}

/// The observed condition of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHealth {
    /// The members of the current set, and then those that join it.
    pub replicas: Vec<ReplicaHealth>,
    /// How many hosts can be lost now without losing a committed save.
    pub may_lose: usize,
    /// Whether saves can be committed now.
    pub is_available: bool,
    /// Whether the replicas that answered have every committed save between them, so that others can be filled from them.
    pub has_sources: bool,
}

impl StoreHealth {
    /// Evaluates the reports of the replicas that answered.
    #[must_use]
    pub fn new(view: &ReplicaView, reports: &BTreeMap<NodeId, ReplicaReport>) -> Self {
        let copies = &view.copies;
        let replicas: Vec<_> = view.members().into_iter().map(|node| health_of(node, view, reports)).collect();
        let count = |set: &[NodeId], is: fn(&ReplicaHealth) -> bool| {
            replicas.iter().filter(|replica| set.contains(&replica.node) && is(replica)).count()
        };
        let spare = |set: &[NodeId], is| count(set, is).saturating_sub(sources_needed(set.len()));
        let mut may_lose = spare(&copies.now, ReplicaHealth::is_healthy);
        if !copies.next.is_empty() {
            // The move may finish at any moment.
            may_lose = may_lose.min(spare(&copies.next, ReplicaHealth::is_healthy));
        }
        let writable = replicas.iter().filter(|replica| replica.takes_saves());
        let is_available = is_agreed(copies, |node| {
            writable.clone().find(|replica| replica.node == node).map(|replica| replica.is_complete)
        });
        let is_source = |replica: &ReplicaHealth| {
            replica.report.as_ref().is_some_and(|report| report.number != 0 && report.condition.is_intact())
        };
        let has_sources = count(&copies.now, is_source) >= sources_needed(copies.now.len());
        Self { replicas, may_lose, is_available, has_sources }
    }
}

fn health_of(node: NodeId, view: &ReplicaView, reports: &BTreeMap<NodeId, ReplicaReport>) -> ReplicaHealth {
    let Some(report) = reports.get(&node) else {
        return ReplicaHealth { node, report: None, is_complete: false, behind: 0 };
    };
    let is_member = view.copies.now.contains(&node) || view.copies.filled.contains(&node);
    let is_complete = report.condition == Condition::Complete && report.number != 0 && is_member;
    let others = || view.copies.now.iter().filter(|other| **other != node).filter_map(|other| reports.get(other));
    // A replica that was cut off does not know yet what it missed.
    let is_outvoted = others().any(|other| {
        let agrees = |third: &&ReplicaReport| third.digest == other.digest && third.quiet_ms >= QUIET_MS;
        let differs = other.digest.zip(report.digest).is_some_and(|(other, own)| other != own);
        // A pair has no majority that could say which one is right, so both count as behind until they have merged.
        let is_quiet_pair = view.copies.now.len() == 2 && report.quiet_ms.min(other.quiet_ms) >= QUIET_MS;
        differs && (is_quiet_pair || others().filter(agrees).count() >= majority(view.copies.now.len()))
    });
    let behind = match report.behind == 0 && is_complete && !is_outvoted {
        true => 0,
        false => {
            let missing = others().map(|other| other.states.saturating_sub(report.states)).max();
            report.behind.max(missing.unwrap_or(0)).max(1)
        }
    };
    ReplicaHealth { node, report: Some(report.clone()), is_complete, behind }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{copies, healthy_report, node};

    fn health(now: &[u64], next: &[u64], reports: &[(u64, ReplicaReport)]) -> StoreHealth {
        let view = ReplicaView { copies: copies(now, next), ..ReplicaView::default() };
        StoreHealth::new(&view, &reports.iter().map(|(host, report)| (node(*host), report.clone())).collect())
    }

    fn with_third(third: Option<ReplicaReport>) -> StoreHealth {
        let mut reports = vec![(1, healthy_report()), (2, healthy_report())];
        reports.extend(third.map(|report| (3, report)));
        health(&[1, 2, 3], &[], &reports)
    }

    #[test]
    fn healthy_replicas_tolerate_failures_by_their_number() {
        let may_lose = |count: u64| {
            let hosts: Vec<u64> = (1..=count).collect();
            health(&hosts, &[], &hosts.iter().map(|host| (*host, healthy_report())).collect::<Vec<_>>()).may_lose
        };
        assert_eq!([0, 1, 2, 3, 5].map(may_lose), [0, 0, 1, 1, 2]);
    }

    #[test]
    fn any_problem_of_one_replica_uses_up_the_tolerance() {
        let problems = [
            None,
            Some(ReplicaReport { condition: Condition::Lost, ..healthy_report() }),
            Some(ReplicaReport { condition: Condition::Filling, ..healthy_report() }),
            Some(ReplicaReport { behind: 3, ..healthy_report() }),
            Some(ReplicaReport { fault: Some("no space".into()), ..healthy_report() }),
            Some(ReplicaReport { number: 0, ..healthy_report() }),
            Some(ReplicaReport { digest: Some(99), ..healthy_report() }),
        ];
        for third in problems {
            let health = with_third(third.clone());
            assert_eq!((health.may_lose, health.is_available, health.has_sources), (0, true, true), "{third:?}");
        }
    }

    #[test]
    fn the_store_is_available_while_only_checkpoints_fail() {
        for saves_continue in [true, false] {
            let report = ReplicaReport { fault: Some("no space".to_owned()), saves_continue, ..healthy_report() };
            let health = health(&[1, 2, 3], &[], &[1, 2, 3].map(|host| (host, report.clone())));
            assert_eq!((health.is_available, health.may_lose), (saves_continue, 0));
        }
    }

    #[test]
    fn saves_in_flight_do_not_count_as_lag() {
        let busy = |digest| ReplicaReport { digest: Some(digest), quiet_ms: 1, ..healthy_report() };
        assert_eq!(health(&[1, 2, 3], &[], &[(1, busy(1)), (2, busy(1)), (3, busy(2))]).may_lose, 1);
    }

    #[test]
    fn a_pair_that_differs_is_behind_once_it_is_quiet() {
        let may_lose = |quiet_ms| {
            let second = ReplicaReport { digest: Some(99), quiet_ms, ..healthy_report() };
            health(&[1, 2], &[], &[(1, healthy_report()), (2, second)]).may_lose
        };
        assert_eq!([1, QUIET_MS].map(may_lose), [1, 0]);
    }

    #[test]
    fn a_new_replica_is_behind_by_the_states_that_it_lacks() {
        let new = ReplicaReport { condition: Condition::Filling, states: 4, ..healthy_report() };
        let health = health(&[1], &[1, 2, 3], &[(1, healthy_report()), (2, new)]);
        assert_eq!((health.may_lose, health.replicas[1].behind, health.replicas[1].is_complete), (0, 6, false));
    }

    #[test]
    fn two_lost_replicas_of_three_need_an_operator() {
        let lost = ReplicaReport { condition: Condition::Lost, ..healthy_report() };
        let health = health(&[1, 2, 3], &[], &[(1, healthy_report()), (2, lost.clone()), (3, lost)]);
        assert_eq!((health.is_available, health.has_sources), (false, false));
    }
}

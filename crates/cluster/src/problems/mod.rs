//! Turns observations into the one list of problems that `status`, `doctor`, the dashboard and the alerts show.
//!
//! | module | observations |
//! |---|---|
//! | this one | the leader, the hosts and their links |
//! | [`store`] | the state store |
//! | [`host`] | one host's workers, actors and disk |
//! | [`work`] | the deliveries, reminders and deletion in a saved state |
//! | [`verdict`] | the whole status, which it judges |
//! | `watchlist` | which saved states are checked |

pub mod host;
pub mod store;
pub mod verdict;
mod watchlist;
pub mod work;

pub use watchlist::Watchlist;

use odeon_protocol::{
    ConventionId,
    api::{HostRow, MissingLink, PinnedNames, Problem, ProblemKind},
    limits::PROBLEMS_PER_KIND_MAX,
    workflow::UnixMillis,
};
use std::collections::{BTreeMap, BTreeSet};

/// Remembers when the problems without a known beginning were first seen.
#[derive(Debug, Default)]
pub struct FirstSeen(BTreeMap<(ProblemKind, String), UnixMillis>);

impl FirstSeen {
    /// Fills in the beginning and the observer of the current problems, and forgets all others.
    pub fn stamp(&mut self, mut problems: Vec<Problem>, host: &str, now: UnixMillis) -> Vec<Problem> {
        let earlier = std::mem::take(&mut self.0);
        for problem in &mut problems {
            host.clone_into(&mut problem.host);
            if problem.since == 0 {
                let key = (problem.kind, problem.subject.clone());
                problem.since = earlier.get(&key).copied().unwrap_or(now);
                self.0.insert(key, problem.since);
            }
        }
        problems
    }
}

/// Describes an agent of another cluster at one of a host's join addresses.
#[must_use]
pub fn of_other_cluster(address: &str, cluster: ConventionId) -> Problem {
    let cause = format!("the agent at the join address {address} belongs to another cluster, {cluster}");
    let remedy = "If the address is wrong, remove it from --join. Otherwise back up both clusters, choose one, and let the hosts \
                  of the other join it with empty data directories";
    Problem::new(ProblemKind::OtherCluster, address, cause, remedy)
}

/// Describes a host that has this cluster's secret and seeds, but belongs to another cluster.
#[must_use]
pub fn of_visitor(host: &str, cluster: ConventionId) -> Problem {
    let cause = format!(
        "host {host} has the same secret and seeds, but belongs to the cluster {cluster}. If all seeds have lost their data, this \
         is a new cluster without the earlier states"
    );
    let remedy = format!(
        "To continue with the earlier states, stop the seeds, and see `odeon recover` or `odeon restore`. To keep this cluster, \
         empty the data directory of {host}"
    );
    Problem::new(ProblemKind::OtherCluster, host, cause, remedy)
}

/// Returns the problems of the membership, as the host `observer` sees it.
#[must_use]
pub fn of_membership(observer: &str, has_leader: bool, hosts: &[HostRow], links: &[MissingLink]) -> Vec<Problem> {
    let no_leader = Problem::new(
        ProblemKind::NoLeader,
        observer,
        format!("host {observer} cannot reach a quorum of the voters, so its actors with global names are paused"),
        "Start the missing voters, and free up space on any full disk. If the voters are permanently lost, see `odeon recover`",
    );
    let down = |HostRow { name, state, .. }: &HostRow| {
        let condition = match state.as_str() {
            "down" => "is down",
            "suspect" => "is not responding",
            _ => return None,
        };
        // An eviction needs a quorum.
        let if_lost = if has_leader { format!("run `odeon evict {name}`") } else { "see `odeon recover`".to_owned() };
        let remedy =
            format!("Check its agent and the network with `odeon doctor`. If it is permanently lost, {if_lost}");
        Some(Problem::new(ProblemKind::HostDown, name, format!("host {name} {condition}"), remedy))
    };
    let missing = |MissingLink { from, to, .. }: &MissingLink| {
        let remedy = "Allow UDP between the two hosts in both directions";
        Problem::new(
            ProblemKind::MissingLink,
            format!("{from} to {to}"),
            format!("host {from} cannot reach {to}"),
            remedy,
        )
    };
    let others = hosts.iter().filter_map(down).chain(links.iter().map(missing));
    (!has_leader).then_some(no_leader).into_iter().chain(others).collect()
}

/// Describes a host that has stopped because of a fork. It must not be evicted like one that is down.
#[must_use]
pub fn of_fork(name: &str) -> Problem {
    let cause = format!(
        "host {name} has stopped, because it has acknowledged changes that the running voters lack. One of them was started from \
         an old copy of its data directory, so states may be outdated and revoked tokens may be valid"
    );
    let remedy = format!(
        "Keep the data directory of {name}. To continue with it, stop the other voters and run `odeon recover` on {name}"
    );
    Problem::new(ProblemKind::Fork, name, cause, remedy)
}

/// Describes the actors that cannot start, because their host has left.
#[must_use]
pub fn of_missing_host(name: &str, pinned: &PinnedNames) -> Problem {
    let cause = format!("no host is named {name}, so the actors that are pinned to it cannot run: {pinned}");
    let remedy = format!(
        "Join a host with `--name {}`. Without that host, `odeon create TYPE --name NAME` unpins an actor that \
         `odeon names` lists as dormant, and `odeon delete --force NAME` discards any of them",
        quoted(name)
    );
    Problem::new(ProblemKind::PinnedHostMissing, name, cause, remedy)
}

/// Reports a host that is up and has not answered, because silence is not good news.
#[must_use]
pub fn of_silent_host(name: &str) -> Problem {
    let cause = format!("host {name} has not reported its problems in time");
    Problem::new(ProblemKind::HostSilent, name, cause, format!("Run `odeon doctor` on {name}"))
}

/// Sorts the problems of several hosts by urgency and age, and drops the repeats and the excess of each kind.
#[must_use]
pub fn combine(mut problems: Vec<Problem>) -> Vec<Problem> {
    // Losses are events, so a subject can have several, and old ones must not hide a new one.
    let is_loss = |problem: &Problem| problem.kind == ProblemKind::ChangesLost;
    let order = |problem: &Problem| if is_loss(problem) { UnixMillis::MAX - problem.since } else { problem.since };
    // Of two reports about the same work, the longer one knows why the actor does not start.
    problems.sort_by_key(|it| (it.severity, it.kind, order(it), std::cmp::Reverse(it.cause.len())));
    let mut seen = BTreeSet::new();
    let mut counts = BTreeMap::<_, usize>::new();
    problems.retain(|problem| {
        seen.insert((problem.kind, if is_loss(problem) { problem.cause.clone() } else { problem.subject.clone() }))
            && *counts.entry(problem.kind).and_modify(|count| *count += 1).or_insert(1) <= PROBLEMS_PER_KIND_MAX
    });
    problems
}

/// Formats a count with a regular noun, for example `1 host` or `2 hosts`.
#[must_use]
pub fn many(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Quotes a word for a shell, because keys come from users and operators copy the remedies.
fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "._-/:@".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_age_until_it_ends() {
        let mut seen = FirstSeen::default();
        let mut since = |has_leader, now| {
            seen.stamp(of_membership("h1", has_leader, &[], &[]), "h1", now).first().map(|problem| problem.since)
        };
        assert_eq!(
            [since(false, 1), since(false, 2), since(true, 3), since(false, 4)],
            [Some(1), Some(1), None, Some(4)]
        );
    }

    #[test]
    fn each_loss_of_a_type_is_listed_once_and_the_newest_first() {
        let loss = |(cause, time): (&str, _)| Problem::new(ProblemKind::ChangesLost, "t", cause, "").since(time);
        let all = combine([("t/a", 1), ("t/b", 2), ("t/a", 3)].map(loss).into());
        assert_eq!(Vec::from_iter(all.iter().map(|it| (&*it.cause, it.since))), [("t/a", 3), ("t/b", 2)]);
    }

    #[test]
    fn a_flood_of_one_kind_hides_no_other() {
        let flood = (0..1000).map(|number| of_silent_host(&format!("h{}", number / 2)));
        let all = combine(flood.chain(of_membership("h1", false, &[], &[])).collect());
        assert_eq!((all.len(), all[0].kind), (1 + PROBLEMS_PER_KIND_MAX, ProblemKind::NoLeader));
        assert_ne!(all[1].subject, all[2].subject);
    }
}

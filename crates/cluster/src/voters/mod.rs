//! Chooses the voters and standbys of the directory. [`VoterGroup::next`] returns one membership change at a time.
//!
//! A standby (a learner in Raft) replicates the log without voting, so it has caught up before it is promoted. Only standbys become voters.
//! The group grows by two standbys at a time, and a single standby replaces a voter that is gone or is too close to another voter.
//!
//! A voter is *available* if the leader hears from it and its log advances. A voter whose log is stalled, for example because its disk is
//! full, counts as unreachable.
//!
//! - **V-1 (odd).** There are one, three or five voters, as many as the eligible hosts allow. An even number is never chosen deliberately.
//! - **V-2 (quorum).** A change is made only if a majority of the voters is available both before and after it. A voter that this leader
//!   has not heard from yet is unavailable. A voter that left or was evicted keeps responding, if it can, until it is replaced. It counts
//!   as a current voter, and the leader confirms its leadership before the change.
//! - **V-3 (no blip).** An unreachable voter keeps its vote, because it may return shortly. It is replaced when it has left, was evicted or
//!   was declared dead. If one more failure would cost the quorum, it is already replaced after [`OUT`]. Without a replacement it keeps its
//!   vote. As an exception, two dead voters out of five are removed, because the other three then tolerate a failure.
//! - **V-4 (apart).** Voters are spread across zones, as given by the capability `zone`. A healthy voter loses its vote only to improve
//!   that spread or to keep the number odd. This happens only while the group is stable, and the vote goes only to a host that has been
//!   available for [`STEADY`].
//! - **V-5 (rest).** If nothing else changes, the sequence of changes terminates. An outage shorter than [`OUT`] causes no change.

mod progress;

pub use progress::VoterProgress;

use odeon_protocol::{NodeId, erase::CollectTree};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A host that is silent for longer than this does not become a voter or a standby, and does not count towards a majority.
pub const WELL: Duration = Duration::from_secs(2);
/// If the group cannot tolerate another failure, a silent voter is replaced after this long. It is longer than an agent's restart, and much
/// shorter than the 30 s after which an incarnation is declared dead.
pub const OUT: Duration = Duration::from_secs(10);
/// How long a host must have been continuously available before it can replace a healthy voter.
pub const STEADY: Duration = Duration::from_secs(10);
/// The maximum number of standbys, which follow the log without voting.
pub const STAND_BYS_MAX: usize = 2;

/// The Raft group, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterGroup {
    /// The leader. It counts as healthy, and keeps its vote as long as it is a member.
    pub leader: NodeId,
    /// The voters. There are two sets while a membership change is in progress.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The standbys.
    pub stand_bys: BTreeSet<NodeId>,
    /// Every member that joined with a voter token.
    pub hosts: BTreeMap<NodeId, VoterHost>,
}

/// A host that may vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterHost {
    /// Its capability `zone`. Hosts without one share a zone, because they are not known to fail independently.
    pub zone: Option<String>,
    /// The time since the leader last heard from it.
    pub silent: Duration,
    /// How long the leader has heard from it without a gap, or `None` if it has not heard from it yet.
    pub heard: Option<Duration>,
    /// How long its log has been stalled while the leader's has advanced.
    pub stuck: Duration,
    /// Whether its incarnation was declared dead.
    pub dead: bool,
    /// Whether its log is close to the leader's.
    pub caught_up: bool,
}

impl VoterHost {
    /// Returns how long it has been silent or stalled.
    fn away(&self) -> Duration {
        self.silent.max(self.stuck)
    }

    fn is_well(&self) -> bool {
        !self.dead && self.heard.is_some() && self.away() < WELL
    }

    /// Returns whether it counts towards a majority.
    fn is_there(&self) -> bool {
        self.is_well() && self.caught_up
    }

    fn is_out(&self) -> bool {
        self.dead || self.away() >= OUT
    }

    fn is_steady(&self) -> bool {
        self.is_there() && self.heard >= Some(STEADY)
    }
}

/// A membership change for the leader to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterStep {
    /// These hosts vote from now on. The new voters among them are already standbys. A host that loses its vote stops following the log.
    Vote(BTreeSet<NodeId>),
    /// The host becomes a standby.
    Follow(NodeId),
    /// The host stops being a standby.
    Forget(NodeId),
}

/// Returns the number of voters for this many eligible hosts.
#[must_use]
pub const fn size(hosts: usize) -> usize {
    match hosts {
        0..=2 => 1,
        3 | 4 => 3,
        _ => 5,
    }
}

impl VoterGroup {
    /// Returns the next change, or `None` if none is needed or none is possible now.
    #[must_use]
    pub fn next(&self) -> Option<VoterStep> {
        let [voters] = &self.voters[..] else {
            // A previous leader failed during a change. The change is completed, or reverted if the new set has no majority.
            return self.voters.iter().rev().find(|voters| self.has_majority(voters)).cloned().map(VoterStep::Vote);
        };
        // A leader that has given its vote away is about to step down, and Raft does not allow it another change.
        if !voters.contains(&self.leader) || !self.may_decide(voters) {
            return None;
        }
        let others = self
            .without_the_lost(voters)
            .or_else(|| self.with_one_replaced(voters))
            .or_else(|| self.with_two_more(voters))
            .or_else(|| self.further_apart(voters));
        match others.filter(|others| self.has_majority(others)) {
            Some(others) => Some(VoterStep::Vote(others)),
            None => self.stand_by(voters),
        }
    }

    /// Shrinks the voter set if there are too few hosts for its size.
    fn without_the_lost(&self, voters: &BTreeSet<NodeId>) -> Option<BTreeSet<NodeId>> {
        let stay: Vec<_> = self.hosts.iter().filter(|(node, _)| voters.contains(node)).collect();
        let lost = voters.len() - stay.len();
        let dead = stay.iter().filter(|(_, host)| host.dead).count();
        let size = size(stay.len() - dead + self.able(voters));
        let is_odd = voters.len() % 2 == 1;
        if stay.is_empty() || size >= voters.len() || is_odd && lost == 0 && dead < voters.len() - size {
            return None;
        }
        let rank = |node: NodeId, host: &VoterHost, near: usize| {
            (node != self.leader, host.is_out(), !host.is_there(), near, node)
        };
        // If too few voters remain, those that left keep their seats until other hosts can take them.
        let left = || voters.iter().copied().filter(|node| !self.hosts.contains_key(node));
        let of = |size: usize| {
            let picked = pick(stay.clone(), size, Zones::default(), rank);
            let free = size - picked.len();
            picked.into_iter().chain(left().take(free)).collect()
        };
        let fewer = of(size);
        // Once the voters that left have exited, the others would never reach a quorum again.
        let is_urgent = stay.len() < majority(voters) && !self.has_majority(&fewer);
        Some(if is_urgent { of(1) } else { fewer })
    }

    /// Replaces a voter that is gone with a standby.
    fn with_one_replaced(&self, voters: &BTreeSet<NodeId>) -> Option<BTreeSet<NodeId>> {
        let bears_no_loss = self.there(voters) <= majority(voters);
        let is_gone = |node: NodeId| match self.hosts.get(&node) {
            None => true,
            Some(_) if node == self.leader => false,
            Some(host) => host.dead || bears_no_loss && host.is_out(),
        };
        let rank = |node: NodeId| {
            let host = self.hosts.get(&node);
            // The leader is replaced last, because it is the one that makes the changes.
            (node != self.leader, host.is_none(), host.is_some_and(|host| host.dead), host.map(VoterHost::away))
        };
        let gone = voters.iter().copied().filter(|node| is_gone(*node)).max_by_key(|node| rank(*node))?;
        let stay: BTreeSet<NodeId> = voters.iter().copied().filter(|node| *node != gone).collect_tree();
        self.joined(&stay, 1)
    }

    /// Grows the voter set if there are enough hosts.
    fn with_two_more(&self, voters: &BTreeSet<NodeId>) -> Option<BTreeSet<NodeId>> {
        let alive = voters.iter().filter(|node| self.hosts.get(node).is_some_and(|host| !host.dead)).count();
        let more = 1 + voters.len() % 2;
        if size(alive + self.able(voters)) < voters.len() + more {
            return None;
        }
        self.joined(voters, more)
    }

    /// Replaces a voter in a crowded zone with a standby in a zone that has fewer voters.
    fn further_apart(&self, voters: &BTreeSet<NodeId>) -> Option<BTreeSet<NodeId>> {
        let is_quiet = |node: &NodeId| *node == self.leader || self.hosts.get(node).is_some_and(VoterHost::is_steady);
        if !voters.iter().all(is_quiet) {
            return None;
        }
        let zones = self.zones(voters.iter());
        let steady = self.ready(voters).into_iter().filter(|(_, host)| host.is_steady());
        let (newcomer, fewer) =
            steady.map(|(node, host)| (*node, zones.near(host))).min_by_key(|(node, near)| (*near, *node))?;
        let seated = voters.iter().filter(|node| **node != self.leader);
        let (crowded, more) = seated
            .filter_map(|node| Some((*node, zones.near(self.hosts.get(node)?))))
            .max_by_key(|(node, near)| (*near, *node))?;
        if more < fewer + 2 {
            return None;
        }
        Some(voters.iter().copied().filter(|node| *node != crowded).chain([newcomer]).collect_tree())
    }

    /// Chooses the standbys. It prefers available hosts in zones with few voters, and keeps the current ones unless others are better.
    fn stand_by(&self, voters: &BTreeSet<NodeId>) -> Option<VoterStep> {
        let stands_by = |node: NodeId| self.stand_bys.contains(&node);
        let pool = self
            .hosts
            .iter()
            .filter(|(node, host)| !voters.contains(node) && (host.is_well() || stands_by(**node) && !host.dead));
        let in_zones = self.zones(voters.iter().filter(|node| self.hosts.get(node).is_some_and(|host| !host.is_out())));
        let rank = |node: NodeId, host: &VoterHost, near: usize| {
            let is_new = !stands_by(node);
            // A standby with a stalled log keeps its place. Once removed, it would no longer look stalled and would be chosen again.
            let is_gone = host.dead || host.silent >= OUT;
            (is_gone, is_new && host.heard < Some(STEADY), near, is_new, node)
        };
        let wanted = pick(pool.collect(), STAND_BYS_MAX, in_zones, rank);
        let forgotten = self.stand_bys.difference(&wanted).next().copied().map(VoterStep::Forget);
        forgotten.or_else(|| wanted.difference(&self.stand_bys).next().copied().map(VoterStep::Follow))
    }

    /// Returns the voters plus `count` ready standbys, or `None` if there are not enough.
    fn joined(&self, voters: &BTreeSet<NodeId>, count: usize) -> Option<BTreeSet<NodeId>> {
        let ready = self.ready(voters);
        if ready.len() < count {
            return None;
        }
        let new = pick(ready, count, self.zones(voters.iter()), |node, _, near| (near, node));
        Some(voters | &new)
    }

    /// Returns the standbys that could vote immediately.
    fn ready(&self, voters: &BTreeSet<NodeId>) -> Vec<(&NodeId, &VoterHost)> {
        let is_ready = |node: &NodeId, host: &VoterHost| {
            !voters.contains(node) && self.stand_bys.contains(node) && host.is_there()
        };
        self.hosts.iter().filter(|(node, host)| is_ready(node, host)).collect()
    }

    /// Counts the other hosts that could eventually vote.
    fn able(&self, voters: &BTreeSet<NodeId>) -> usize {
        self.hosts.iter().filter(|(node, host)| !voters.contains(node) && host.is_well()).count()
    }

    /// Counts the available voters.
    fn there(&self, voters: &BTreeSet<NodeId>) -> usize {
        let is_there = |node: &NodeId| *node == self.leader || self.hosts.get(node).is_some_and(VoterHost::is_there);
        voters.iter().filter(|node| is_there(node)).count()
    }

    /// Returns whether the current voters may be enough to commit a change.
    fn may_decide(&self, voters: &BTreeSet<NodeId>) -> bool {
        let put_out = voters.iter().filter(|node| !self.hosts.contains_key(node)).count();
        self.there(voters) + put_out >= majority(voters)
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        self.there(voters) >= majority(voters)
    }

    fn zones<'a>(&'a self, nodes: impl Iterator<Item = &'a NodeId>) -> Zones<'a> {
        let mut zones = Zones::default();
        nodes.filter_map(|node| self.hosts.get(node)).for_each(|host| zones.add(host));
        zones
    }
}

fn majority(voters: &BTreeSet<NodeId>) -> usize {
    voters.len() / 2 + 1
}

/// The number of counted hosts in each zone.
#[derive(Clone, Debug, Default)]
struct Zones<'a>(BTreeMap<Option<&'a str>, usize>);

impl<'a> Zones<'a> {
    fn add(&mut self, host: &'a VoterHost) {
        *self.0.entry(host.zone.as_deref()).or_default() += 1;
    }

    /// Returns how many of these hosts are in the same zone as `host`.
    fn near(&self, host: &VoterHost) -> usize {
        self.0.get(&host.zone.as_deref()).copied().unwrap_or_default()
    }
}

/// Repeatedly picks the host with the lowest rank. The rank may depend on how many hosts are already counted in the host's zone.
fn pick<'a, R: Ord>(
    mut pool: Vec<(&'a NodeId, &'a VoterHost)>,
    count: usize,
    mut zones: Zones<'a>,
    rank: impl Fn(NodeId, &VoterHost, usize) -> R,
) -> BTreeSet<NodeId> {
    let mut picked = BTreeSet::new();
    while picked.len() < count && !pool.is_empty() {
        pool.sort_by_key(|(node, host)| Reverse(rank(**node, host, zones.near(host))));
        let Some((node, host)) = pool.pop() else { break };
        zones.add(host);
        picked.insert(*node);
    }
    picked
}

#[cfg(test)]
mod stories;
#[cfg(test)]
mod tests;

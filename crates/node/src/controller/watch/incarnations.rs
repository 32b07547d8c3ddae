//! Tracks which incarnations of other agents are permanently dead, and which hosts have lost their lease. It does no I/O.

use odeon_cluster::directory::{Member, Standing};
use odeon_protocol::{Boot, NodeId, erase::CollectTree};
use std::collections::{BTreeMap, BTreeSet};

/// As the last dead incarnation, this marks all incarnations as dead, including future ones.
const ALL: Boot = Boot(u64::MAX);

/// What the name directory says about the incarnations of another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HostLife {
    pub(super) node: NodeId,
    /// Its latest incarnation.
    pub(super) boot: Boot,
    pub(super) last_dead: Boot,
}

impl HostLife {
    pub(super) fn of(member: &Member) -> Self {
        Self { node: member.node, boot: member.boot, last_dead: last_dead(member) }
    }
}

/// A difference between two versions of the name directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LifeChange {
    /// The host is no longer a member, because it left long ago or the name directory was recovered from a copy that predates its
    /// joining. Only its incarnations up to this one are dead, because it may join again.
    Forgotten(NodeId, Boot),
    /// The host was evicted or declared dead, and the name directory was then recovered from a voter that did not know that. Its
    /// incarnations after this one may live.
    Revived(NodeId, Boot),
    /// The host has a new incarnation.
    Restarted(NodeId),
    /// More of the host's incarnations are dead. That is no news if this agent sees a running host for the first time.
    Died { host: HostLife, is_news: bool },
}

/// The incarnations of the other hosts, as last seen.
#[derive(Default)]
pub(super) struct Incarnations {
    /// The newest incarnation of each member that is known to be dead.
    dead: BTreeMap<NodeId, Boot>,
    boots: BTreeMap<NodeId, Boot>,
    /// The lease generation of each host.
    generations: BTreeMap<NodeId, u64>,
}

impl Incarnations {
    pub(super) fn is_dead(&self, node: NodeId, boot: Boot) -> bool {
        self.dead.get(&node).is_some_and(|dead| *dead >= boot)
    }

    /// Takes the current members, and returns what has changed.
    pub(super) fn follow(&mut self, members: &[HostLife]) -> Vec<LifeChange> {
        let nodes: BTreeSet<_> = members.iter().map(|host| host.node).collect_tree();
        let mut changes = Vec::new();
        for (node, boot) in self.boots.extract_if(.., |node, _| !nodes.contains(node)).collect::<Vec<_>>() {
            if !self.is_dead(node, boot) {
                self.dead.insert(node, boot);
                changes.push(LifeChange::Forgotten(node, boot));
            }
        }
        for &host @ HostLife { node, boot, last_dead } in members {
            let before = self.boots.insert(node, boot);
            let known_dead = self.dead.insert(node, last_dead);
            if known_dead > Some(last_dead) {
                changes.push(LifeChange::Revived(node, last_dead));
            }
            if before.is_some_and(|before| before < boot) {
                changes.push(LifeChange::Restarted(node));
            }
            if known_dead < Some(last_dead) {
                changes.push(LifeChange::Died { host, is_news: last_dead >= boot || before.is_some() });
            }
        }
        changes
    }

    /// Returns the members whose lease was lost since the last call. A name may already have a new address, so its state alone does
    /// not distinguish a lost instance from a stopped one.
    pub(super) fn lost_leases<'a>(&mut self, members: impl Iterator<Item = &'a Member>) -> BTreeSet<NodeId> {
        let now = members.map(|member| (member.node, member.generation)).collect_tree();
        let before = std::mem::replace(&mut self.generations, now);
        let has_grown =
            |(node, generation): &(&NodeId, &u64)| before.get(node).is_some_and(|before| before < *generation);
        self.generations.iter().filter(has_grown).map(|(node, _)| *node).collect_tree()
    }
}

/// Returns the last dead incarnation of a member. That is the current one if it was declared dead or has left, and otherwise the previous
/// one. This agent may have sent messages to the previous incarnation without ever seeing it, if it exited before the name directory knew
/// it or before this agent's first check. All incarnations of an evicted host are dead, even unknown ones, because it cannot rejoin. A host
/// that was only declared dead can rejoin, so its later incarnations are not dead.
fn last_dead(member: &Member) -> Boot {
    match (member.standing, member.dead) {
        (Standing::Evicted, _) => ALL,
        (Standing::Left, _) | (Standing::In, true) => member.boot,
        (Standing::In, false) => Boot(member.boot.0.saturating_sub(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::directory::Role;
    use odeon_protocol::migrate::Revision;

    fn member(standing: Standing, dead: bool) -> Member {
        Member {
            node: NodeId(1),
            name: "h1".into(),
            role: Role::Member,
            witness: false,
            key_hash: [0; 32],
            address: String::new(),
            boot: Boot(30),
            dead,
            generation: 1,
            standing,
            revision: Revision::FIRST,
        }
    }

    #[test]
    fn all_incarnations_before_the_known_one_are_dead() {
        assert_eq!([false, true].map(|dead| last_dead(&member(Standing::In, dead))), [Boot(29), Boot(30)]);
    }

    fn host(node: u64, boot: u64, last_dead: u64) -> HostLife {
        HostLife { node: NodeId(node), boot: Boot(boot), last_dead: Boot(last_dead) }
    }

    #[test]
    fn a_host_that_a_restored_directory_does_not_know_is_dead() {
        let mut known = Incarnations::default();
        known.follow(&[host(1, 4, 3), host(2, 4, 3)]);
        assert_eq!(known.follow(&[host(1, 4, 3)]), [LifeChange::Forgotten(NodeId(2), Boot(4))]);
        assert_eq!(known.follow(&[host(1, 4, 3)]), []);
        assert!(
            known.is_dead(NodeId(2), Boot(4))
                && !known.is_dead(NodeId(2), Boot(5))
                && !known.is_dead(NodeId(1), Boot(4))
        );
    }

    #[test]
    fn a_restart_ends_the_previous_incarnation() {
        let mut known = Incarnations::default();
        let first = host(1, 4, 3);
        let second = host(1, 5, 4);
        assert_eq!(known.follow(&[first]), [LifeChange::Died { host: first, is_news: false }]);
        assert_eq!(
            known.follow(&[second]),
            [LifeChange::Restarted(NodeId(1)), LifeChange::Died { host: second, is_news: true }]
        );
    }

    #[test]
    fn a_recovery_can_undo_an_eviction() {
        let mut known = Incarnations::default();
        known.follow(&[host(1, 4, ALL.0)]);
        assert_eq!(known.follow(&[host(1, 4, 3)]), [LifeChange::Revived(NodeId(1), Boot(3))]);
        assert!(!known.is_dead(NodeId(1), Boot(4)));
    }

    #[test]
    fn even_unknown_incarnations_of_an_evicted_host_are_dead() {
        let [left, evicted] = [Standing::Left, Standing::Evicted].map(|standing| last_dead(&member(standing, true)));
        assert_eq!((left, evicted), (Boot(30), ALL));
    }
}

//! Turns the differences between two views of the cluster into events.

use super::events::event;
use odeon_cluster::Directory;
use odeon_convention::{ConventionHandle, HostState};
use odeon_protocol::{
    api::{Event, EventKind},
    erase::CollectTree,
    rollout::{HistoryEntry, RolloutOutcome},
};
use std::collections::BTreeMap;

/// The facts whose changes are events.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterView {
    hosts: BTreeMap<String, HostState>,
    leader: Option<String>,
    has_lease: bool,
    /// Whether it had a lease before. The first one is not an event.
    has_lost_lease: bool,
    replicas: Vec<String>,
    /// By deployment and attempt.
    rollouts: BTreeMap<(String, u64), HistoryEntry>,
}

impl ClusterView {
    pub(crate) fn of(convention: &ConventionHandle, has_lease: bool) -> Self {
        let mut members = convention.members();
        // A host that has rejoined under its old name replaces its old record.
        members.sort_by_key(|host| host.state != HostState::Left);
        let directory = convention.directory(Directory::without_secrets);
        let mut replicas: Vec<_> =
            directory.state_copies().now.iter().map(|node| convention.host_name(*node)).collect();
        replicas.sort_unstable();
        let rollouts = directory.deployments().keys().flat_map(|name| {
            let entries = directory.history_of(name).into_iter().flat_map(|history| &history.entries);
            // A dry run has an entry while it runs.
            let is_dry = directory.is_last_rollout_dry(name);
            let entries = entries.filter(move |entry| !(is_dry && entry.outcome == RolloutOutcome::Running));
            entries.map(|entry| ((name.clone(), entry.attempt), entry.clone()))
        });
        Self {
            hosts: members.into_iter().map(|host| (host.name, host.state)).collect_tree(),
            leader: convention.status().leader,
            has_lease,
            has_lost_lease: false,
            replicas,
            rollouts: rollouts.collect(),
        }
    }

    /// Replaces this view with a newer one, and returns the events that describe the differences.
    pub(crate) fn advance(&mut self, mut next: Self) -> Vec<Event> {
        let mut events = Vec::new();
        for (name, state) in &mut next.hosts {
            let before = self.hosts.get(name).copied();
            // A host that is down stays down until it is up. The states in between are not events.
            if before == Some(HostState::Down) && matches!(state, HostState::Suspect | HostState::Joining) {
                *state = HostState::Down;
            }
            events.extend(host_event(name, before, *state));
        }
        next.leader = next.leader.or_else(|| self.leader.clone());
        if let Some(leader) = next.leader.as_ref().filter(|_| next.leader != self.leader) {
            events.push(event(EventKind::LeaderChanged, leader, "became the leader"));
        }
        if self.has_lease && !next.has_lease {
            let detail = "this host cannot reach a quorum of the voters, so its named actors are paused";
            events.push(event(EventKind::QuorumLost, "voters", detail));
        }
        if self.has_lost_lease && next.has_lease {
            events.push(event(EventKind::QuorumRegained, "voters", "this host reaches a quorum of the voters again"));
        }
        next.has_lost_lease = !next.has_lease && (self.has_lease || self.has_lost_lease);
        if next.replicas != self.replicas && !next.replicas.is_empty() {
            events.push(event(
                EventKind::ReplicasChanged,
                "states",
                format!("replicated on {}", next.replicas.join(", ")),
            ));
        }
        for (key, entry) in &next.rollouts {
            events.extend(rollout_events(&key.0, self.rollouts.get(key), entry));
        }
        *self = next;
        events
    }
}

fn host_event(name: &str, before: Option<HostState>, now: HostState) -> Option<Event> {
    let (kind, detail) = match (before, now) {
        (Some(before), now) if before == now => return None,
        (None, HostState::Left) => return None,
        (None | Some(HostState::Left), _) => (EventKind::HostJoined, "joined the cluster"),
        (_, HostState::Left) => (EventKind::HostLeft, "left the cluster or was evicted"),
        (_, HostState::Down) => (EventKind::HostDown, "stopped responding"),
        (Some(HostState::Down), _) => (EventKind::HostUp, "is up again"),
        _ => return None,
    };
    Some(event(kind, name, detail))
}

fn rollout_events(name: &str, before: Option<&HistoryEntry>, now: &HistoryEntry) -> Vec<Event> {
    let it = format!(
        "the {} version {}",
        if now.terms.is_rollback { "rollback as" } else { "rollout of" },
        now.version.number
    );
    let by = |who: &str, event| Event { by: Some(who.to_owned()).filter(|who| !who.is_empty()), ..event };
    let begun =
        before.is_none().then(|| by(&now.terms.by, event(EventKind::RolloutStarted, name, format!("{it} began"))));
    let failed = |who, detail| Some(by(who, event(EventKind::RolloutFailed, name, detail)));
    let ended = match &now.outcome {
        _ if before.is_some_and(|before| before.outcome != RolloutOutcome::Running) => None,
        RolloutOutcome::Running => None,
        RolloutOutcome::Deployed | RolloutOutcome::RolledBack => {
            Some(by(&now.terms.by, event(EventKind::RolloutFinished, name, format!("{it} finished"))))
        }
        RolloutOutcome::Failed(why) => failed(&now.terms.by, format!("{it} failed: {why}")),
        RolloutOutcome::Aborted(who) => failed(who, format!("{it} was aborted")),
        RolloutOutcome::Stopped(who) => failed(who, format!("{it} was stopped")),
    };
    begun.into_iter().chain(ended).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(views: impl IntoIterator<Item = ClusterView>) -> Vec<EventKind> {
        let mut view = ClusterView::default();
        views.into_iter().flat_map(|next| view.advance(next)).map(|event| event.kind).collect()
    }

    #[test]
    fn a_suspicion_causes_no_event_and_a_restart_causes_two() {
        use HostState::{Down, Joining, Left, Suspect, Up};
        let views = [Joining, Up, Suspect, Up, Suspect, Down, Joining, Down, Up, Left, Up]
            .map(|state| ClusterView { hosts: [("h2".to_owned(), state)].into(), ..ClusterView::default() });
        use EventKind::{HostDown, HostJoined, HostLeft, HostUp};
        assert_eq!(kinds(views), [HostJoined, HostDown, HostUp, HostLeft, HostJoined]);
    }

    #[test]
    fn an_election_is_an_event_only_if_another_host_wins() {
        let views = [Some("h1"), None, Some("h1"), None, Some("h2")]
            .map(|leader| ClusterView { leader: leader.map(str::to_owned), ..ClusterView::default() });
        assert_eq!(kinds(views), [EventKind::LeaderChanged; 2]);
    }

    #[test]
    fn a_quorum_is_regained_only_after_it_was_lost() {
        let views = [false, true, false, false, true, true]
            .map(|has_lease| ClusterView { has_lease, ..ClusterView::default() });
        assert_eq!(kinds(views), [EventKind::QuorumLost, EventKind::QuorumRegained]);
    }

    #[test]
    fn a_rollout_begins_and_ends_once_even_between_two_views() {
        use RolloutOutcome::{Deployed, RolledBack, Running};
        let view = |outcome| {
            let rollouts = [(("shop".to_owned(), 1), HistoryEntry { outcome, ..HistoryEntry::default() })].into();
            ClusterView { rollouts, ..ClusterView::default() }
        };
        let expected = [EventKind::RolloutStarted, EventKind::RolloutFinished];
        assert_eq!(kinds([Running, Running, Deployed, RolledBack].map(view)), expected);
        assert_eq!(kinds([Deployed, Deployed].map(view)), expected);
    }
}

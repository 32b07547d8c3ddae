//! The status of the hosts, for placement decisions and for operators.

use crate::shared::ConventionCore;
use odeon_cluster::{
    directory::{Member, Standing},
    host::{HostView, Liveness, Load},
};
use odeon_protocol::{Boot, ConventionId, NodeId, control::Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The status of a cluster member, for display.
#[derive(Clone, Debug, PartialEq)]
pub struct HostStatus {
    /// Its id.
    pub node: NodeId,
    /// Its latest incarnation.
    pub boot: Boot,
    /// Its name.
    pub name: String,
    /// Its current role.
    pub role: HostRole,
    /// Its state.
    pub state: HostState,
    /// The address that other agents dial.
    pub address: String,
    /// Its capabilities.
    pub capabilities: BTreeMap<String, Value>,
    /// Its load.
    pub load: Load,
    /// The round-trip time, or `None` for the local host and for a host that is not connected.
    pub round_trip: Option<Duration>,
}

/// The current role of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostRole {
    /// The leader of the name directory's Raft group.
    Leader,
    /// A voter in the Raft group.
    Voter,
    /// A host that follows the name directory without voting.
    Member,
    /// A voter that runs no actors.
    Witness,
}

impl HostRole {
    /// Returns the name that lists display.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Member => "member",
            Self::Witness => "witness",
        }
    }
}

/// The state of a host, as far as this agent knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostState {
    /// The host is a member, but has not been heard from yet.
    Joining,
    /// The host is alive.
    Up,
    /// The host has recently stopped responding.
    Suspect,
    /// The host has been unresponsive for a long time, or its incarnation is dead.
    Down,
    /// The host accepts no new actors.
    Draining,
    /// The host is no longer a member.
    Left,
}

impl HostState {
    /// Returns the name that lists display.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::Draining => "draining",
            Self::Left => "left",
        }
    }
}

/// A summary of the convention (cluster).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its id.
    pub convention: ConventionId,
    /// The name of the leader.
    pub leader: Option<String>,
    /// The names of the voters.
    pub voters: Vec<String>,
    /// The names of the standbys.
    pub stand_bys: Vec<String>,
    /// The number of members.
    pub hosts: usize,
    /// The number of members that are alive.
    pub up: usize,
    /// The number of global names.
    pub names: usize,
    /// Whether the name directory tolerates the failure of any single host.
    pub failover: bool,
}

/// See [`ConventionHandle::stamp`](crate::ConventionHandle::stamp).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStamp {
    directory_version: u64,
    fact_changes: u64,
    liveness: BTreeMap<NodeId, Liveness>,
    missing_links: Vec<(NodeId, NodeId)>,
    leader: Option<NodeId>,
    voters: BTreeSet<NodeId>,
    is_ready: bool,
}

pub(crate) fn stamp(shared: &ConventionCore) -> ClusterStamp {
    // Each lock is released before the next one is taken.
    let fact_changes = shared.peers.facts().sheets.lock().changes();
    let missing_links = shared.missing.0.lock().keys().copied().collect();
    let is_ready = *shared.ready.borrow();
    let directory_version = shared.copies.version();
    let liveness = shared.seen.all_liveness();
    let leader = leader(shared);
    let voters = shared.leadership.voters();
    ClusterStamp { directory_version, fact_changes, liveness, missing_links, leader, voters, is_ready }
}

pub(crate) fn hosts(shared: &ConventionCore) -> Vec<HostView> {
    shared.copies.read(|directory| directory.hosts().map(|member| view(shared, member)).collect())
}

fn view(shared: &ConventionCore, member: &Member) -> HostView {
    let mut view = HostView {
        node: member.node,
        boot: member.boot,
        name: member.name.clone(),
        address: member.address.clone(),
        role: member.role,
        witness: member.witness,
        liveness: if member.dead { Liveness::Down } else { shared.seen.liveness(member.node) },
        dead: member.dead,
        ..HostView::default()
    };
    shared.peers.facts().fill(&mut view);
    view.is_unsteady |= shared.seen.is_unsteady(member.node, member.boot);
    view
}

/// Returns the leader, or `None` if there is no quorum. Raft itself keeps reporting the last leader in that case.
fn leader(shared: &ConventionCore) -> Option<NodeId> {
    shared.leadership.leader().filter(|_| shared.is_led())
}

pub(crate) fn members(shared: &ConventionCore) -> Vec<HostStatus> {
    let leader = leader(shared);
    let voters = shared.leadership.voters();
    let status = |member: &Member| {
        let view = view(shared, member);
        let role = match member.node {
            node if Some(node) == leader => HostRole::Leader,
            _ if member.witness => HostRole::Witness,
            node if voters.contains(&node) => HostRole::Voter,
            _ => HostRole::Member,
        };
        let state = match (member.standing, view.liveness) {
            (Standing::Left | Standing::Evicted, _) => HostState::Left,
            (Standing::In, Liveness::Up) if view.draining => HostState::Draining,
            (Standing::In, Liveness::Up) => HostState::Up,
            (Standing::In, Liveness::Suspect) => HostState::Suspect,
            (Standing::In, Liveness::Down) => HostState::Down,
            (Standing::In, Liveness::Unknown) => HostState::Joining,
        };
        let HostView { node, boot, name, address, capabilities, load, .. } = view;
        let round_trip = shared.peers.connected_to(node).map(|control| control.connection().rtt());
        HostStatus { node, boot, name, role, state, address, capabilities, load, round_trip }
    };
    shared.copies.read(|directory| directory.members().filter(|member| member.role.is_host()).map(status).collect())
}

pub(crate) fn status(shared: &ConventionCore) -> Status {
    let members = members(shared);
    let reported = shared.leadership.known();
    let voters = BTreeSet::from_iter(reported.voters);
    let stand_bys = BTreeSet::from_iter(reported.stand_bys);
    let name_of = |node: NodeId| members.iter().find(|host| host.node == node).map(|host| host.name.clone());
    let up = |host: &&HostStatus| matches!(host.state, HostState::Up | HostState::Draining);
    let voters_up = members.iter().filter(up).filter(|host| voters.contains(&host.node)).count();
    let names_of = |nodes: &BTreeSet<NodeId>| nodes.iter().filter_map(|node| name_of(*node)).collect();
    Status {
        convention: shared.convention,
        leader: leader(shared).and_then(name_of),
        voters: names_of(&voters),
        stand_bys: names_of(&stand_bys),
        hosts: members.iter().filter(|host| host.state != HostState::Left).count(),
        up: members.iter().filter(up).count(),
        names: shared.copies.read(|directory| directory.names().len()),
        // A quorum must remain after any one voter fails.
        failover: leader(shared).is_some() && voters_up >= voters.len() / 2 + 2,
    }
}

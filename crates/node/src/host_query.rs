//! The queries that agents send each other as JSON, in a [`HostOrder::Query`](odeon_protocol::peer::HostOrder::Query).

use odeon_cluster::rebalance::WorkOffer;
use odeon_protocol::{
    Direct,
    activity::JsonArgs,
    api::{HostResources, ListQuery, Problem, RecentQuery},
    workflow::UnixMillis,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The part of a question that each host answers by itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HostQuery {
    Stats,
    Logs(RecentQuery),
    Events(RecentQuery),
    Actors(ListQuery),
    /// All actors of attached workers. Their rows have more fields than the binary list of all actors can carry.
    AttachedActors,
    Troupes,
    Types,
    DescribeTypes(Option<String>),
    /// Answered like the worker's query of that name.
    ConvertArgs(JsonArgs),
    /// The details of the instance at `place`, and the failures of `actor`.
    Inspect {
        actor: String,
        place: Option<Direct>,
    },
    /// Which of these instances are deactivated.
    Deactivated(Vec<Direct>),
    /// The recorded schemas of these types.
    Schemas(Vec<String>),
    /// Answered by [`HostProblems`].
    Problems,
    /// Why the host could not wake some actors.
    WakeErrors,
    /// The actors that would lose changes by this stop.
    Stop(PlannedStop),
    /// Gives a member's place in a troupe of the asked host to its successor. Answered by whether the troupe had that member.
    ReplaceMember(MemberSwap),
    /// The CPU time that the host's actors cause, in microseconds per second.
    Work,
    /// Answered by whether the host expects these hot actors from now on.
    TakeWork(WorkOffer),
}

/// One host's part of the status.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HostProblems {
    pub(crate) problems: Vec<Problem>,
    pub(crate) resources: HostResources,
}

/// When and why the last wake of each actor has failed.
pub(crate) type WakeErrors = BTreeMap<Arc<str>, (UnixMillis, String)>;

/// The actors that a command stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StopScope {
    Actor(Arc<str>),
    Instance(Direct),
    /// A worker of the host that is asked, by the id that `odeon workers` shows.
    Worker(String),
    Host(String),
    /// A deployment, and the number of the rollout that replaces its workers. There is none if it is removed.
    Deployment(String, Option<u64>),
}

/// One planned stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlannedStop {
    pub(crate) scope: StopScope,
    pub(crate) discards_unsaved: bool,
    /// Whether the actors stop right after the check, and cannot wait until they can be saved.
    #[serde(default)]
    pub(crate) is_final: bool,
    /// The `--grace` of a rollout.
    #[serde(default)]
    pub(crate) grace_ms: Option<u32>,
}

/// A troupe member, and the successor that has started for it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct MemberSwap {
    pub(crate) troupe: Direct,
    pub(crate) member: Direct,
    pub(crate) successor: Direct,
}

/// The report of a host that has moved an actor away, or no longer has it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MoveReport {
    /// Whether the actor has restarted without its state.
    pub(crate) anew: bool,
}

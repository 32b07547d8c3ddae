//! The contents of orders and reports that operators do not see.

use crate::{
    Direct,
    activity::{ActorActivity, HandlerActivity},
    api::{DeploymentHost, HandlerFailure, HostResources, Problem, StuckHandler},
    rollout::PlanItem,
    workflow::UnixMillis,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The report of a host that has moved an actor away, or no longer has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveReport {
    /// Whether the actor has restarted without its state.
    pub anew: bool,
}

/// The actors that one host offers to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkOffer {
    /// Their global names.
    pub names: Vec<Arc<str>>,
    /// Their work together.
    pub work: u64,
    /// The work that the target has reported, on which the plan is based.
    pub seen: u64,
}

/// The actors that a command stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopScope {
    /// The holder of a global name.
    Actor(Arc<str>),
    /// One instance.
    Instance(Direct),
    /// A worker of the host that is asked, by the id that `odeon workers` shows.
    Worker(String),
    /// A host, by its name.
    Host(String),
    /// A deployment, and the number of the rollout that replaces its workers. There is none if it is removed.
    Deployment(String, Option<u64>),
}

/// One planned stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStop {
    /// The actors that stop.
    pub scope: StopScope,
    /// Whether they may lose changes that cannot be saved.
    pub discards_unsaved: bool,
    /// Whether the actors stop right after the check, and cannot wait until they can be saved.
    pub is_final: bool,
    /// The `--grace` of a rollout.
    pub grace_ms: Option<u32>,
}

impl PlannedStop {
    /// Plans a stop that follows right after the check.
    #[must_use]
    pub const fn at_once(scope: StopScope, discards_unsaved: bool) -> Self {
        Self { scope, discards_unsaved, is_final: true, grace_ms: None }
    }

    /// Plans a stop in which each actor can wait until it is saved, such as a move.
    #[must_use]
    pub const fn once_saved(scope: StopScope, discards_unsaved: bool) -> Self {
        Self { scope, discards_unsaved, is_final: false, grace_ms: None }
    }
}

/// The replacement of a troupe member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSwap {
    /// The troupe.
    pub troupe: Direct,
    /// The member that is replaced.
    pub member: Direct,
    /// The actor that has started in its place.
    pub successor: Direct,
}

/// One host's part of the status of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DeploymentReport {
    /// Its progress, or `None` if the deployment does not concern the host.
    pub status: Option<DeploymentHost>,
    /// The plan from its last review.
    pub plan: Option<HostPlan>,
}

/// The plan that one host has computed for a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPlan {
    /// The number of the rollout.
    pub attempt: u64,
    /// The lines of the plan.
    pub items: Vec<PlanItem>,
}

/// When and why the last wake of each actor has failed.
pub type WakeErrors = BTreeMap<Arc<str>, (UnixMillis, String)>;

/// One host's part of the statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostStats {
    /// The figures of each handler.
    pub handlers: Vec<HandlerTotals>,
    /// The busiest and the slowest actors.
    pub actors: Vec<ActorActivity>,
    /// The sum over all handlers, by the time at which a step begins.
    pub history: BTreeMap<u64, HandlerActivity>,
    /// The latest failures.
    pub failures: Vec<HandlerFailure>,
    /// The handlers that have been running for too long.
    #[serde(with = "super::forms::StuckHandlers")]
    pub stuck: Vec<StuckHandler>,
}

/// The figures of one handler on one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HandlerTotals {
    /// Its figures in the window that rates and percentiles cover.
    pub recent: HandlerActivity,
    /// Its messages since the agent started.
    pub count: u64,
    /// Its errors since the agent started.
    pub errors: u64,
}

/// One host's part of the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostProblems {
    /// The problems that it sees by itself.
    pub problems: Vec<Problem>,
    /// Its processors, memory and disk.
    pub resources: HostResources,
}

/// The contents of an event `changes_lost`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The subject of the event.
    pub subject: String,
    /// What was lost.
    pub detail: String,
}

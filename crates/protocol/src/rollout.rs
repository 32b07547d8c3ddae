//! The terms, the plan and the history of rollouts.

use crate::{
    deployment::{RolloutRecord, WorkerVersion},
    id::NodeId,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// What the operator has asked for or accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutTerms {
    /// The plan may lose or overwrite values.
    pub allow_data_loss: bool,
    /// The plan refuses nothing, and failing actors do not end the rollout.
    pub force: bool,
    /// It returns to an earlier version.
    pub is_rollback: bool,
    /// The user and the host that began it.
    pub by: String,
    /// When it began, in seconds since 1970.
    pub time: u64,
}

/// A change of a rollout that [`DeployStep`](crate::deployment::DeployStep) cannot express.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutStep {
    /// Begins a rollout, and adds it to the history.
    Begin(Box<RolloutRecord>, RolloutTerms),
    /// A host has compared the versions.
    Reviewed {
        /// Whether the running version can read every value that the new one can write.
        is_reversible: bool,
        /// See [`DeploymentHistory::type_names`].
        type_names: BTreeMap<String, String>,
    },
    /// Ends the rollout at the request of this operator.
    Abort(String),
    /// Removes the version of a stopped rollout from its hosts, if the deployment has no other version.
    Discard,
    /// A host has found that a revert could lose values. See [`Revert::LosesValues`].
    RevertLosesValues,
}

/// The recent rollouts of one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentHistory {
    /// The oldest first. The last one may be running.
    pub entries: Vec<HistoryEntry>,
    /// Hosts that keep the version of a stopped rollout until another rollout has finished.
    pub stopped: Vec<(Arc<WorkerVersion>, Vec<NodeId>)>,
    /// For each newer name of a renamed actor type, the name under which its actors are stored.
    pub type_names: BTreeMap<String, String>,
}

/// One rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Its number, or 0 for a version from before the history began.
    pub attempt: u64,
    /// What it deployed.
    pub version: Arc<WorkerVersion>,
    /// How it was asked for.
    pub terms: RolloutTerms,
    /// What the previous version does to the values that this one writes.
    pub revert: Revert,
    /// How it ended.
    pub outcome: RolloutOutcome,
}

/// The effect of a revert on what the new version has stored. The first two variants have the stored form of a `bool`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Revert {
    /// The previous version reads everything.
    #[default]
    Safe,
    /// It may be unable to read some states, which then stay as they are.
    NeedsCheck,
    /// It may drop or change values of the states that it reads.
    LosesValues,
}

/// How a rollout ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutOutcome {
    /// It has not ended.
    #[default]
    Running,
    /// Its version became the current one.
    Deployed,
    /// Its version was current, and a rollback has replaced it.
    RolledBack,
    /// It was refused or reverted, for this reason.
    Failed(String),
    /// This operator aborted it.
    Aborted(String),
    /// This operator stopped it, and the hosts that had switched kept its version.
    Stopped(String),
}

/// One line of the plan of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlanItem {
    /// Whether it keeps the rollout from proceeding.
    pub severity: Severity,
    /// What it is about, such as `the state of bank.account`.
    pub subject: String,
    /// What will happen.
    pub text: String,
}

/// What an operator has to accept before a [`PlanItem`] may happen. The most serious one is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PlanSeverity"))]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The new version cannot read something. Only `--force` accepts this.
    Incompatible,
    /// A value would be lost or changed. It needs `--allow-data-loss`.
    DataLoss,
    /// The running version cannot read what the new one writes. It needs `--no-way-back`.
    NoRollback,
    /// It needs nothing.
    Note,
    /// A rollback is possible only until a certain value has been stored, or it does not restore every value.
    RollbackCondition,
}

/// A failure of an actor, as hashes. A new version may fail in the ways in which the running version fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureMark {
    /// Identifies the actor, and whether it failed while starting.
    pub actor: u64,
    /// Identifies the actor's type and the error, without names and numbers.
    pub signature: u64,
}

/// The words with which a worker reports that `FromKey` has refused the key of a global name.
pub const KEY_REJECTED: &str = "the key is rejected";

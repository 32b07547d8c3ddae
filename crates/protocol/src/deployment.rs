//! Deployments: which build of which worker runs where, as the directory has it, and what workers say so that versions can be compared.

use crate::{
    id::{Boot, NodeId},
    state::{StateBytes, hex},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// An executable, by its content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BuildId {
    /// BLAKE3.
    pub hash: [u8; 32],
    /// Its size.
    pub bytes: u64,
}

impl fmt::Display for BuildId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.hash[..6]))
    }
}

/// Where and how a build runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerSettings {
    /// On hosts with these capabilities; empty for all.
    pub requires: String,
    /// Its arguments.
    pub args: Vec<String>,
    /// Its environment, besides the agent's.
    pub env: BTreeMap<String, String>,
    /// Addresses of its listeners by name, in place of those that it declares.
    pub listen: BTreeMap<String, String>,
    /// Bytes that each of its processes may allocate; 0 for any number.
    pub memory: u64,
}

/// One version of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerVersion {
    /// One more than that of the version before; a rollback is a version, too.
    pub number: u64,
    /// What runs.
    pub build: BuildId,
    /// Where and how.
    pub settings: WorkerSettings,
}

/// Actor types by name, each with whether its actors lose nothing by a move.
pub type DeployedTypes = BTreeMap<String, bool>;

/// A named worker, and its versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentRecord {
    /// What every host runs that fits, unless a rollout has reached it.
    pub current: Option<Arc<WorkerVersion>>,
    /// What a rollback goes back to.
    pub previous: Option<Arc<WorkerVersion>>,
    /// The actor types of the current version: nobody else may offer them.
    pub types: DeployedTypes,
    /// Rollouts that were begun; the last one's number.
    pub attempts: u64,
    /// The one that is under way.
    pub rollout: Option<RolloutRecord>,
    /// Why the last one failed.
    pub error: Option<String>,
}

/// A new version on its way to all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRecord {
    /// The version.
    pub version: Arc<WorkerVersion>,
    /// In the order in which they step over.
    pub hosts: Vec<RolloutHost>,
    /// For so many milliseconds the first host has to run it without a crash.
    pub trial_ms: u32,
    /// It ends once all hosts have checked it.
    pub dry_run: bool,
    /// The old version need not read what the new one writes.
    pub no_way_back: bool,
    /// The version's actor types, once a host has checked it.
    pub types: DeployedTypes,
}

/// A host in a rollout. With another start or lease it is lost to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutHost {
    /// Its agent.
    pub node: NodeId,
    /// That one's start.
    pub boot: Boot,
    /// Its lease.
    pub generation: u64,
    /// How far it is.
    pub stage: RolloutStage,
}

/// How far a host is in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RolloutStage {
    /// It fetches, starts and checks the version.
    Preparing,
    /// It waits for its turn, or steps over.
    Checked,
    /// Its names have moved, and the version has stood its trial.
    Done,
}

/// A change to a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeployStep {
    /// Begins a rollout.
    Begin(Box<RolloutRecord>),
    /// That host has found nothing wrong with the version, which has these types.
    Checked(NodeId, DeployedTypes),
    /// That host runs it.
    Done(NodeId),
    /// Ends the rollout, and why.
    Failed(String),
    /// No host is to run it any more.
    Remove,
}

/// What an operator or a program wants deployed. Settings that are not given stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the fields of `WorkerSettings` and `RolloutRecord`")]
pub struct DeployRequest {
    pub name: String,
    /// The executable, as it was uploaded; without one the version before.
    pub upload: Option<u32>,
    pub requires: Option<String>,
    pub args: Option<Vec<String>>,
    pub env: Option<BTreeMap<String, String>>,
    pub listen: Option<BTreeMap<String, String>>,
    pub memory: Option<u64>,
    /// The host that goes first.
    pub canary: Option<String>,
    pub trial_ms: Option<u32>,
    pub dry_run: bool,
    pub no_way_back: bool,
}

/// Something that one version of an actor type writes, for another to say whether it can read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapeSample {
    /// The actor type.
    pub type_name: Arc<str>,
    /// What it is.
    pub kind: SampleKind,
    /// Its shape; of a state the state as it is saved, with or without values.
    pub bytes: StateBytes,
}

/// What a [`ShapeSample`] is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SampleKind {
    /// The message with that type id.
    Message(u64),
    /// Its reply.
    Reply(u64),
    /// The actor's arguments.
    Args,
    /// Its state.
    State,
}

//! The directory's records of which build of each worker runs where, and the data that workers report so that versions can be compared.

use crate::{
    hash::fnv1a_from,
    id::{Boot, NodeId},
    shape::{FieldDefault, HiddenFields, Shape},
    state::{StateBytes, hex},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// Identifies an executable by its content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BuildId {
    /// Its BLAKE3 hash.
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
    /// The requirement that its hosts must meet. It is empty if it runs on all hosts.
    pub requires: String,
    /// Its arguments.
    pub args: Vec<String>,
    /// Environment variables in addition to the agent's.
    pub env: BTreeMap<String, String>,
    /// The addresses of its listeners by name, which override the declared ones.
    pub listen: BTreeMap<String, String>,
    /// The memory limit of each process in bytes, or 0 for no limit.
    pub memory: u64,
}

/// One version of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerVersion {
    /// One more than the previous version's number. A rollback also creates a version.
    pub number: u64,
    /// Its executable.
    pub build: BuildId,
    /// Its settings.
    pub settings: WorkerSettings,
}

/// Actor types by name, each with whether its actors can move without losing data.
pub type DeployedTypes = BTreeMap<String, bool>;

/// A named worker, and its versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentRecord {
    /// The version on every host that meets the requirement, unless a rollout has reached that host.
    pub current: Option<Arc<WorkerVersion>>,
    /// The version to which a rollback returns.
    pub previous: Option<Arc<WorkerVersion>>,
    /// The actor types of the current version. No other worker may provide them.
    pub types: DeployedTypes,
    /// The number of rollouts so far, which is also the number of the last one.
    pub attempts: u64,
    /// The rollout that is in progress.
    pub rollout: Option<RolloutRecord>,
    /// Why the last rollout failed.
    pub error: Option<String>,
}

/// The rollout of a new version to all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRecord {
    /// The version.
    pub version: Arc<WorkerVersion>,
    /// The hosts, in the order in which they switch.
    pub hosts: Vec<RolloutHost>,
    /// How many milliseconds the first host has to run the version without a crash.
    pub trial_ms: u32,
    /// Whether the rollout ends once all hosts have checked the version.
    pub dry_run: bool,
    /// Whether the old version may be unable to read the data that the new one writes.
    pub no_way_back: bool,
    /// The version's actor types, once a host has checked it.
    pub types: DeployedTypes,
}

/// A host in a rollout. The rollout treats it as lost if its incarnation or its lease generation changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutHost {
    /// Its agent.
    pub node: NodeId,
    /// The incarnation of that agent.
    pub boot: Boot,
    /// Its lease generation.
    pub generation: u64,
    /// Its progress.
    pub stage: RolloutStage,
}

/// The progress of a host in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RolloutStage {
    /// It fetches, starts and checks the version.
    Preparing,
    /// It waits for its turn, or is switching.
    Checked,
    /// Its names have moved, and the version has passed its trial.
    Done,
}

/// A change to a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeployStep {
    /// Begins a rollout.
    Begin(Box<RolloutRecord>),
    /// The version has passed this host's checks, and has these types.
    Checked(NodeId, DeployedTypes),
    /// This host runs the version.
    Done(NodeId),
    /// Ends the rollout with this error.
    Failed(String),
    /// Removes the deployment from all hosts.
    Remove,
}

/// A request to deploy. Settings that are omitted keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the fields of `WorkerSettings`, `RolloutRecord` and `RolloutTerms`")]
pub struct DeployRequest {
    pub name: String,
    /// The id of the uploaded executable, or `None` to return to the previous version.
    pub upload: Option<u32>,
    pub requires: Option<String>,
    pub args: Option<Vec<String>>,
    /// The variables that change. `None` removes one.
    pub env: BTreeMap<String, Option<String>>,
    /// Whether the variables that `env` does not name are removed.
    pub clears_env: bool,
    pub listen: Option<BTreeMap<String, String>>,
    pub memory: Option<u64>,
    /// The host that switches first.
    pub canary: Option<String>,
    pub trial_ms: Option<u32>,
    /// How long the replaced workers may finish their slow work.
    pub grace_ms: Option<u32>,
    pub dry_run: bool,
    pub no_way_back: bool,
    pub allow_data_loss: bool,
    pub force: bool,
    /// Whether actors may lose the changes that they cannot save.
    pub discard_unsaved: bool,
    /// The user who makes the request.
    pub user: Option<String>,
}

/// The result of loading a stored state without an actor, and without saving it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateTrial {
    /// It loads. For the first such state of a request, this is the state as it would be saved, if that is known.
    Loaded(Option<StateBytes>),
    /// It does not load, for this reason.
    Failed(String),
    /// Only an actor that has started can load it.
    NeedsStart,
}

/// A worker's actor types, for the review of a new build.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerDescription {
    /// The types.
    pub types: Vec<TypeDescription>,
    /// The values of each type, by its name.
    pub details: BTreeMap<String, Vec<ValueDetails>>,
    /// Whether advice about the types should be in Python.
    pub is_python: bool,
}

/// The properties of a value's type that do not affect its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueDetails {
    /// Which of the actor type's values it is.
    pub role: ValueRole,
    /// Its [detailed shape](crate::shape::details).
    pub shape: DescribedShape,
    /// The defaults of a state's fields by their paths, as they are shown to people.
    pub defaults: BTreeMap<String, String>,
}

/// A value that an actor type may read from storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ValueRole {
    /// Its state.
    State,
    /// The earlier state type with this index.
    Upgrade(usize),
    /// Its arguments.
    Args,
    /// The message with this type id.
    Message(u64),
}

/// Everything about one actor type that a deployment can change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeDescription {
    /// The name under which its actors are stored.
    pub name: String,
    /// Its name in the code, and then its other former names. Empty if it was never renamed.
    pub aliases: Vec<String>,
    /// Its arguments.
    pub args: DescribedShape,
    /// The names of the parameters of a Python constructor. Several arguments are stored as a tuple, which has no names.
    pub parameters: Vec<String>,
    /// Its state, if it is durable.
    pub state: Option<StateDescription>,
    /// The messages that it accepts.
    pub messages: Vec<MessageDescription>,
}

/// The state of a durable actor type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDescription {
    /// The current type.
    pub own: DescribedShape,
    /// The types in `upgrade_from`.
    pub upgrades: Vec<DescribedShape>,
    /// The fields in `purge`.
    pub purged: Vec<String>,
    /// The fields that only an export shows.
    pub hidden: HiddenFields,
    /// The paths of the fields of rows whose default differs each time, as a random id does.
    pub computed_in_rows: Vec<String>,
}

/// A message that an actor type accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageDescription {
    /// Its name in the code.
    pub name: String,
    /// The type ids that are accepted. The first one is sent.
    pub type_ids: Vec<u64>,
    /// The message.
    pub shape: DescribedShape,
    /// Its reply.
    pub reply: DescribedShape,
    /// The items of its reply, if that is a stream.
    pub item: Option<DescribedShape>,
}

/// A shape, and which of its fields have a default. A field is identified by the offset of its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribedShape {
    /// The shape.
    pub bytes: Vec<u8>,
    /// The fields with `#[serde(default)]`, in order.
    pub declared: Vec<usize>,
    /// The other fields whose type has a `Default`, in order.
    pub of_type: Vec<usize>,
}

impl DescribedShape {
    /// A placeholder for a default whose value only the worker knows.
    pub const UNKNOWN_DEFAULT: FieldDefault = FieldDefault::OfType(|| Some(Vec::new()));

    /// Parses the shape. One that is too deep is opaque.
    #[must_use]
    pub fn parse(&self) -> Shape {
        let mut default_at = |offset| match self.declared.binary_search(&offset) {
            Ok(_) => Some(FieldDefault::Declared),
            Err(_) => self.of_type.binary_search(&offset).is_ok().then_some(Self::UNKNOWN_DEFAULT),
        };
        Shape::read_with_defaults(&self.bytes, &mut default_at)
            .unwrap_or_else(|| Shape::Opaque(fnv1a_from(0, &self.bytes)))
    }
}

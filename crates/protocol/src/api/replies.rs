//! The short replies that confirm a command.

use super::PinnedNames;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{collections::BTreeMap, path::PathBuf};

/// The result of `odeon create` and of `POST /v1/actors`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CreatedActor {
    /// The actor's address.
    pub address: String,
    /// Its global name.
    pub name: Option<String>,
    /// Its host.
    pub host: String,
    /// Whether this request created it. Otherwise the name already had an actor.
    pub created: bool,
}

/// The reply to `forget`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForgetReply {
    /// Whether the name is free now. Otherwise an actor holds it.
    pub free: bool,
    /// Whether the name had no stored state either. It is `None` if the name had a record in the name directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<bool>,
}

impl ForgetReply {
    /// Returns whether the command has freed a name or deleted a state.
    #[must_use]
    pub fn changed(&self) -> bool {
        self.free && self.unknown != Some(true)
    }
}

/// The reply to `delete`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeleteReply {
    /// Whether there was an actor or a state to delete.
    pub deleted: bool,
}

/// The reply to `intervene`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InterveneReply {
    /// Always `true`.
    pub done: bool,
}

/// The reply to `run`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunReply {
    /// The id of the new worker.
    pub id: String,
    /// Its executable.
    pub path: PathBuf,
}

/// The reply to `workers stop` and `workers restart`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerReply {
    /// The worker's id.
    pub id: String,
}

/// The reply to `links close`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CloseLinkReply {
    /// The other host.
    pub closed: String,
}

/// The reply to `token revoke`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RevokeTokenReply {
    /// The token's id.
    pub revoked: String,
}

/// One entry in the replies to `capability list`, `capability set` and `capability unset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CapabilityRow {
    /// The capability's key.
    pub key: String,
    /// A boolean, a number or a string.
    pub value: Value,
    /// Its origin: `set`, `configured`, `found` or `worker`.
    pub from: String,
}

/// The reply to `log-level`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogLevelReply {
    /// The new log filter, or `None` if the original one was restored.
    pub level: Option<String>,
}

/// The reply to `evict`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EvictReply {
    /// The host.
    pub evicted: String,
    /// The global names that can run on no other host.
    pub pinned: PinnedNames,
}

/// The reply to `leave`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaveReply {
    /// The host.
    pub left: String,
    /// The global names that can run on no other host.
    pub pinned: PinnedNames,
}

/// The reply to `deploy` and `rollback to`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeployReply {
    /// The deployment.
    pub name: String,
    /// The number of the rollout to wait for, or `None` if there is none.
    pub attempt: Option<u64>,
    /// The number of the version that runs afterwards.
    pub version: u64,
    /// The id of that version's executable.
    pub build: String,
    /// The hosts, in the order in which they switch.
    pub hosts: Vec<String>,
    /// The differences in build and settings.
    pub changes: Vec<String>,
    /// How many running actors of each type restart with empty state.
    pub anew: BTreeMap<String, u64>,
    /// Other consequences for actors.
    pub plan: Vec<String>,
    /// Whether the request aborts a running rollout.
    pub aborted: bool,
}

/// The reply to `undeploy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UndeployReply {
    /// The deployment.
    pub removed: String,
}

/// The reply to `state show`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShownState {
    /// The state in hexadecimal.
    pub state: String,
    /// The fields that are not to be shown.
    #[serde(default)]
    pub hidden: crate::shape::HiddenFields,
}

/// The reply to `state import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImportReply {
    /// The global name.
    pub imported: String,
    /// Whether the name directory has a record of the name.
    pub named: bool,
}

/// The reply to `state import end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndImportReply {
    /// Whether durable actors were waiting for an import.
    pub was_waiting: bool,
}

/// The reply to `state adopt`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AdoptReply {
    /// A host, `built-in`, or the URL of a database.
    pub adopted: String,
    /// Whether adopting a host's replica had any effect. It is `None` for the other stores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
    /// The number of states in the host's replica, if that replica has replaced the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub states: Option<u64>,
}

//! The description of a host that is sent to processes that watch hosts.

use crate::{
    appended::{added, is_default},
    control::Value,
    id::{Boot, NodeId},
};
use serde::{Deserialize, Serialize};

/// A host that is up or unreachable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostInfo {
    /// Its agent.
    pub node: NodeId,
    /// The incarnation of that agent.
    pub boot: Boot,
    /// Its name.
    pub name: String,
    /// Whether it has recently failed to respond.
    pub suspect: bool,
    /// Whether it accepts no new actors.
    pub draining: bool,
    /// Its capabilities, by key.
    pub capabilities: Vec<(String, Value)>,
    /// Whether it is considered down, but has not been declared dead yet.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "added")]
    pub unreachable: bool,
}

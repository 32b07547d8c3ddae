//! The descriptions of actor types and of new actors in control messages. Their fields are identified by position too.

use crate::{
    address::{Address, Direct},
    frame::Codec,
    id::Serial,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An actor type of a worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeInfo {
    /// Its name, such as `poll.question`.
    pub name: String,
    /// The messages that it accepts.
    pub messages: Vec<MessageInfo>,
    /// The declared policy, which applies unless a creation has its own.
    pub policy: Policy,
}

/// A message that an actor type accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageInfo {
    /// Its name, such as `poll.Response`.
    pub name: String,
    /// FNV-1a of the name.
    pub type_id: u64,
    /// Its schema.
    pub fingerprint: u64,
    /// The reply's schema, or `None` for a tell.
    pub reply: Option<u64>,
}

/// The settings that determine where an actor runs, and what happens when it stops or fails.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// What happens to its global name when it stops.
    pub on_stop: OnStop,
    /// Whether it restarts after a panic or failure.
    pub restart: Restart,
    /// Whether it runs in a process of its own.
    pub own_process: bool,
    /// The requirement that its host must meet. It is empty if any host will do.
    pub requires: String,
    /// Set for troupes.
    pub troupe: Option<Troupe>,
}

/// Determines what happens to an actor's global name when the actor stops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnStop {
    /// The name is released.
    #[default]
    Free,
    /// The name becomes dormant. The next message or creation starts the actor again under a new epoch.
    Dormant,
}

/// The restart policy, which determines whether an actor is restarted after a panic or failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// The actor exits, and its parent is notified.
    #[default]
    Never,
    /// The actor is restarted with its original arguments, at most `max` times within `within_ms`. If it fails more often, it exits.
    UpTo {
        /// The maximum number of restarts within the time window.
        max: u32,
        /// The length of the time window in milliseconds.
        within_ms: u32,
    },
}

/// The size limits of a troupe (pool).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Troupe {
    /// The maximum number of members.
    pub max: u32,
    /// The number of members to keep when the troupe is idle. Idle members above this number are retired.
    pub idle: u32,
}

/// A request to create an actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spec {
    /// The type's name.
    pub type_name: Arc<str>,
    /// Its arguments.
    pub args: Vec<u8>,
    /// The encoding of the arguments.
    pub codec: WireCodec,
    /// The whole global name, if it has one.
    pub global_name: Option<Arc<str>>,
    /// The name of the only host on which it may run.
    pub on: Option<String>,
    /// Prefer this actor's host, if that host meets the requirement.
    pub near: Option<Direct>,
    /// Replaces the type's policy.
    pub policy: Option<Policy>,
    /// The parent, which is notified when the actor exits.
    pub parent: Direct,
    /// How long the creator waits, in milliseconds.
    pub remaining_ms: u32,
}

/// [`Codec`] as a field of a control message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WireCodec {
    /// postcard.
    #[default]
    Postcard,
    /// JSON text.
    Json,
    /// The key of a global name, from which the type derives its arguments.
    Key,
}

impl From<WireCodec> for Codec {
    fn from(codec: WireCodec) -> Self {
        match codec {
            WireCodec::Postcard => Self::Postcard,
            WireCodec::Json => Self::Json,
            WireCodec::Key => Self::Raw,
        }
    }
}

/// Where an actor was placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The actor's address.
    pub address: Address,
    /// Whether this request created it. If the name already had an actor, the address is that actor's.
    pub created: bool,
    /// The host's name.
    pub host: String,
}

/// An actor for a worker to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Its place, assigned by the agent.
    pub serial: Serial,
    /// The type's name.
    pub type_name: Arc<str>,
    /// Its arguments.
    pub args: Vec<u8>,
    /// The encoding of the arguments.
    pub codec: WireCodec,
    /// The global name, if it holds one.
    pub global_name: Option<Arc<str>>,
    /// The name's epoch; 0 without a name.
    pub epoch: u64,
    /// The parent, which is notified when the actor exits.
    pub parent: Direct,
    /// Its policy.
    pub policy: Policy,
    /// Set if it is a member of that troupe.
    pub troupe: Option<Direct>,
}

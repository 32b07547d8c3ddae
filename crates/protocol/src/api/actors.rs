//! Lists of actors, global names and troupes (pools), and the details of one actor.

use super::{Listed, WorkflowDetail};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{borrow::Cow, fmt};

/// One running actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ActorRow {
    /// The address to which messages are sent.
    pub address: String,
    /// The address of this instance.
    pub place: String,
    /// Its type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its global name.
    pub name: Option<String>,
    /// Its host.
    pub host: String,
    /// The id of its worker.
    pub worker: String,
    /// The id of its process, if that is not its worker's. Thespian actors have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
    /// The `globalName` of a Thespian actor, if it is valid only in its actor system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_name: Option<String>,
    /// The address of its parent.
    pub parent: Option<String>,
    /// The number of messages that wait.
    pub mailbox: u64,
    /// The number of messages that this instance has handled.
    pub handled: u64,
    /// The epoch of its global name, or 0.
    pub epoch: u64,
}

impl Listed for ActorRow {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.name.as_ref().unwrap_or(&self.address))
    }

    fn type_name(&self) -> Option<&str> {
        Some(&self.type_name)
    }

    fn mailbox(&self) -> u64 {
        self.mailbox
    }

    fn handled(&self) -> u64 {
        self.handled
    }
}

/// One global name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NameRow {
    /// The name.
    pub name: String,
    /// The type of its actor.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The host that holds it or held it last. It is empty if the actor is archived.
    pub host: String,
    /// Its epoch.
    pub epoch: u64,
    /// `live`, `dormant`, `unplaced` and so on.
    pub state: String,
    /// Whether only the state store knows the name.
    pub archived: bool,
}

impl Listed for NameRow {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.name)
    }

    fn type_name(&self) -> Option<&str> {
        Some(&self.type_name)
    }
}

/// One troupe.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TroupeRow {
    /// Its address.
    pub address: String,
    /// The type of its members.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its global name.
    pub name: Option<String>,
    /// The host that manages it.
    pub host: String,
    /// The maximum number of members.
    pub max: usize,
    /// The number of members that stay when it is idle.
    pub idle: usize,
    /// The addresses of its members.
    pub members: Vec<String>,
}

impl Listed for TroupeRow {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.name.as_ref().unwrap_or(&self.address))
    }

    fn type_name(&self) -> Option<&str> {
        Some(&self.type_name)
    }
}

/// What an actor is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ActorStatus {
    /// It waits for a message.
    Idle,
    /// It is handling messages.
    Running,
    /// It runs `start` or loads its state.
    Starting,
    /// It runs `stopping` or saves its state for the last time.
    Stopping,
    /// It waits for the backoff after a failure.
    Restarting,
    /// It waits for the state store before it takes the next message.
    Saving,
    /// It may not run, because its host has no lease.
    Paused,
    /// It is not in memory. The next message starts it.
    Dormant,
    /// Its name waits for a host.
    Unplaced,
    /// Its host or worker did not respond.
    #[default]
    #[serde(other)]
    Unknown,
}

impl ActorStatus {
    /// Describes the status for people.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Running => "running",
            Self::Starting => "starting",
            Self::Stopping => "stopping",
            Self::Restarting => "waiting to restart after a failure",
            Self::Saving => "waiting for the state store. See `odeon status`",
            Self::Paused => "paused, because its host cannot reach a quorum of the voters. See `odeon hosts`",
            Self::Dormant => "dormant. The next message starts it",
            Self::Unplaced => "waiting for a host that can run it. See `odeon hosts`",
            Self::Unknown => "unknown",
        }
    }
}

/// The reply to `inspect`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ActorDetail {
    /// The address to which messages are sent.
    pub address: String,
    /// Its global name.
    pub name: Option<String>,
    /// Its type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its host, unless it has none at present.
    pub host: Option<String>,
    /// The id of its worker.
    pub worker: Option<String>,
    /// The id of its process, if that is not its worker's. Thespian actors have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
    /// The `globalName` of a Thespian actor, if it is valid only in its actor system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_name: Option<String>,
    /// The epoch of its global name, or 0.
    pub epoch: u64,
    /// What it is doing.
    pub status: ActorStatus,
    /// The last saved state of a durable actor, by field.
    pub state: Option<Value>,
    /// The fields of that state that are tables.
    pub tables: Vec<String>,
    /// The number of messages that wait.
    pub mailbox: u64,
    /// The number of messages that this instance has handled.
    pub handled: u64,
    /// The handler or hook that has begun and not finished.
    pub running: Option<RunningHandler>,
    /// The senders of the waiting messages, the one with the most first.
    pub senders: Vec<QueuedMessages>,
    /// Its timers, the next one first.
    pub timers: Vec<ActorTimer>,
    /// The reminders, deliveries and idempotency keys in its last saved state, if it has any.
    pub workflow: Option<WorkflowDetail>,
    /// Its recent failures, the newest first.
    pub last_failures: Vec<HandlerFailure>,
    /// Why parts of this reply are missing.
    pub notes: Vec<String>,
}

/// A row of an actor's table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TableRow {
    /// Its key.
    pub key: Value,
    /// Its value, with the fields of the version that has written it.
    pub value: Value,
}

/// A handler or hook that has not finished.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RunningHandler {
    /// The name of the message, or of the hook.
    pub message: String,
    /// For how long it has been seen running. It may have begun a second or two earlier.
    pub for_ms: u64,
    /// The ask that it awaits, such as `bank.Get to bank.account/ann`. It is `None` for any other await.
    pub waiting_for: Option<String>,
    /// Whether it occupies its thread instead of awaiting. Such a handler cannot be killed.
    pub blocks_thread: bool,
}

impl fmt::Display for RunningHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has been running for {} s", self.message, self.for_ms / 1000)?;
        match &self.waiting_for {
            Some(ask) => write!(f, " and awaits {ask}"),
            None if self.blocks_thread => f.write_str(" and occupies its thread"),
            None => Ok(()),
        }
    }
}

/// The waiting messages of one sender and one type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct QueuedMessages {
    /// The global name or the address of the sender. It is `None` for HTTP, the command line and other code of its worker.
    pub sender: Option<String>,
    /// The name of the message.
    pub message: String,
    /// Their number.
    pub count: u64,
}

/// A timer of an actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ActorTimer {
    /// The name of the message that it sends.
    pub message: String,
    /// The time until it fires.
    pub due_in_ms: u64,
    /// Its period, if it repeats.
    pub every_ms: Option<u64>,
}

/// A handler that returned an error or panicked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HandlerFailure {
    /// When it happened, in milliseconds since 1970.
    pub time: u64,
    /// The actor's global name or address.
    pub actor: String,
    /// The name of the message, or of the hook.
    pub message: String,
    /// The text of the error or the panic.
    pub error: String,
    /// Whether it was a panic.
    pub panicked: bool,
}

//! Events, log lines and dead letters. Each agent keeps its recent ones, and any agent collects them from all hosts.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Selects events or log lines. The reply has the newest ones that match, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecentQuery {
    /// Only those of this last period. Each host measures it with its own clock.
    pub since_ms: Option<u64>,
    /// Only those that this host has recorded.
    pub host: Option<String>,
    /// Only those about the actor with this global name or address.
    pub actor: Option<String>,
    /// Only log lines of this level or a more severe one.
    pub level: Option<LogLevel>,
    /// At most this many. The default is 1,000, and the maximum is 10,000.
    pub limit: Option<usize>,
}

/// Something that has changed in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Event {
    /// When it happened, in milliseconds since 1970.
    pub time: u64,
    /// A number that increases with each event of its host.
    pub sequence: u64,
    /// What happened.
    pub kind: EventKind,
    /// The host that recorded it.
    pub host: String,
    /// The host, worker, deployment or actor that it is about.
    pub subject: String,
    /// What happened, for people.
    pub detail: String,
    /// Who or what caused it, if that is known.
    pub by: Option<String>,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// An agent has started.
    AgentStarted,
    /// A host has joined the cluster.
    HostJoined,
    /// A host has stopped responding.
    HostDown,
    /// A host responds again.
    HostUp,
    /// A host has left or was evicted.
    HostLeft,
    /// Another host leads.
    LeaderChanged,
    /// A host has lost its lease, because it cannot reach a quorum of the voters.
    QuorumLost,
    /// It has its lease again.
    QuorumRegained,
    /// The states are replicated on other hosts now.
    ReplicasChanged,
    /// A worker has registered.
    WorkerStarted,
    /// A worker has exited.
    WorkerExited,
    /// A rollout has begun.
    RolloutStarted,
    /// A rollout has succeeded.
    RolloutFinished,
    /// A rollout has failed, or was aborted.
    RolloutFailed,
    /// An actor has panicked.
    ActorPanicked,
    /// A handler has been running for ten seconds.
    HandlerStuck,
    /// A worker gets no actors of a type, because it would reset a stored value.
    BuildRefused,
    /// A worker has started that drops a stored value, or cannot read it.
    SchemaChanged,
    /// Actors have stopped with changes that could not be saved.
    ChangesLost,
    /// An operator's command has changed something.
    Command,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Other,
}

impl Event {
    /// Returns whether this is another host's record of an earlier event.
    #[must_use]
    pub fn repeats(&self, earlier: &Self) -> bool {
        /// The hosts notice a change within this time of each other.
        const SPREAD_MS: u64 = 15_000;
        // A stopping host passes its losses to another host.
        (self.kind.is_seen_by_all() || self.kind == EventKind::ChangesLost)
            && self.host != earlier.host
            && self.time.abs_diff(earlier.time) <= SPREAD_MS
            && (self.kind, &self.subject, &self.detail) == (earlier.kind, &earlier.subject, &earlier.detail)
    }
}

impl EventKind {
    /// Returns whether every host observes and records such an event.
    #[must_use]
    pub const fn is_seen_by_all(self) -> bool {
        matches!(
            self,
            Self::HostJoined
                | Self::HostDown
                | Self::HostUp
                | Self::HostLeft
                | Self::LeaderChanged
                | Self::ReplicasChanged
                | Self::RolloutStarted
                | Self::RolloutFinished
                | Self::RolloutFailed
        )
    }
}

/// One line of an agent's log, which includes the output of its workers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LogLine {
    /// When it was logged, in milliseconds since 1970.
    pub time: u64,
    /// A number that increases with each line of its host.
    pub sequence: u64,
    /// Its host.
    pub host: String,
    /// Its level.
    pub level: LogLevel,
    /// The module of the agent, or `worker`.
    pub target: String,
    /// The message, followed by its fields.
    pub text: String,
}

/// The level of a log line. More severe levels compare as smaller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "they are the levels of `tracing`")]
pub enum LogLevel {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

/// A message that was returned or lost. See [`DeadLetter`](crate::DeadLetter).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeadLetterRow {
    /// When this agent received the report, in milliseconds since 1970.
    pub time: u64,
    /// The host on which it was returned.
    pub host: String,
    /// The sender.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// The name of the message. It is empty if only `count` is known.
    pub message: String,
    /// The reason as one word, such as `no_such_actor`.
    pub kind: String,
    /// The reason, for people.
    pub text: String,
    /// Whether its handler may have run.
    pub may_have_run: bool,
    /// Its body, if that is complete JSON.
    pub body: Option<Value>,
    /// The number of messages that it stands for.
    pub count: u32,
    /// The number of earlier dead letters that were not reported.
    pub missed: u64,
}

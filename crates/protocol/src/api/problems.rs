//! The list of problems behind `status`, `doctor`, the dashboard and the alerts, and the resources of each host.

use crate::workflow::UnixMillis;
use serde::{Deserialize, Serialize};

/// Something that is wrong now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// How urgent it is.
    pub severity: Severity,
    /// The actor, type, worker or host that it concerns.
    pub subject: String,
    /// When it began, or else when it was first seen, in milliseconds since 1970.
    pub since: UnixMillis,
    /// A clause that names the subject and describes the observation.
    pub cause: String,
    /// What an operator can do.
    pub remedy: String,
    /// The host that has observed it.
    pub host: String,
}

/// How urgent a [`Problem`] is. The most urgent sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail or data is at risk.
    Critical,
    /// Some work is delayed, or a margin of safety is gone.
    #[default]
    Warning,
}

/// The kinds of [`Problem`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// A host has stopped because it has changes that the voters have lost.
    Fork,
    /// An agent of another cluster is at a join address.
    OtherCluster,
    /// No quorum of the voters is reachable.
    NoLeader,
    /// Durable actors cannot start or save.
    StoreUnavailable,
    /// A worker keeps crashing, or does not start.
    WorkerFailing,
    /// A worker's build would lose stored values.
    BuildRefused,
    /// The saves of some actors fail.
    UnsavedStates,
    /// Actors have recently stopped with changes that could not be saved.
    ChangesLost,
    /// A host does not respond.
    HostDown,
    /// A host is up, but has not reported its problems.
    HostSilent,
    /// One host cannot reach another.
    MissingLink,
    /// Actors are pinned to a host that is not a member.
    PinnedHostMissing,
    /// A state replica does not count towards quorums.
    Replica,
    /// A data directory is almost full.
    DiskFull,
    /// A host cannot read the cluster's secret.
    SecretFile,
    /// A scheduled backup has failed.
    BackupFailed,
    /// A voter's writes are slow.
    SlowDisk,
    /// A handler does not finish.
    StuckHandler,
    /// A delivery does not finish.
    StuckDelivery,
    /// A reminder is overdue.
    StuckReminder,
    /// A task keeps failing, or its outcome cannot be handled.
    StuckTask,
    /// A deletion or an expiry does not finish.
    StuckDeletion,
    /// A delivery was rejected, and its sender has no `returned` hook.
    RejectedDelivery,
    /// A deletion was cancelled, so the actor still exists.
    CancelledDeletion,
    /// A table cannot be written, or has lost a page.
    TableFailing,
    /// A table lacks a page.
    LostRows,
    /// The store has pages of an actor that has no state.
    OrphanedRows,
    /// An actor refuses asks, because it cannot keep up.
    Overloaded,
    /// A state is close to its size limit.
    LargeState,
    /// Some hosts run the version of a rollout that has failed or was aborted.
    RolloutStopped,
    /// A recent build resets or drops stored values.
    SchemaChange,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Other,
}

impl Problem {
    /// Creates a problem whose beginning is not known yet.
    pub fn new(
        kind: ProblemKind,
        subject: impl Into<String>,
        cause: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        let severity = if kind <= ProblemKind::UnsavedStates { Severity::Critical } else { Severity::Warning };
        Self { kind, severity, subject: subject.into(), cause: cause.into(), remedy: remedy.into(), ..Self::default() }
    }

    /// Sets its beginning.
    #[must_use]
    pub fn since(self, since: UnixMillis) -> Self {
        Self { since, ..self }
    }
}

impl ProblemKind {
    /// Returns its name in JSON and in metrics.
    #[must_use]
    pub fn word(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }
}

impl Severity {
    /// Returns its name in JSON and in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

/// The use of one host's processors, memory and data directory. A figure is `None` if it cannot be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HostResources {
    /// How busy the machine's processors were in the last seconds.
    pub cpu_percent: Option<u64>,
    /// The memory of the machine, or the limit of the agent's container if that is lower.
    pub memory_bytes: Option<u64>,
    /// The part of it that is available.
    pub memory_free_bytes: Option<u64>,
    /// The size of the data directory's file system.
    pub disk_bytes: Option<u64>,
    /// The part of it that is available.
    pub disk_free_bytes: Option<u64>,
}

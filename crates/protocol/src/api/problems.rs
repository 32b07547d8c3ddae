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

/// Declares [`ProblemKind`], and keeps the doc comments for `docs/problems.md`. A link after `=>` leads to a page of the manual.
macro_rules! problem_kinds {
    ($($(#[doc = $meaning:literal])+ $kind:ident $(=> $link:literal)?,)+) => {
        /// The kinds of [`Problem`].
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(rename_all = "snake_case")]
        pub enum ProblemKind {
            $($(#[doc = $meaning])+ $kind,)+
            /// A kind that this build does not know.
            #[default]
            #[serde(other)]
            Other,
        }

        impl ProblemKind {
            /// Every kind that an agent reports.
            #[doc(hidden)]
            pub const DOCUMENTED: &[DocumentedProblem] = &[$(DocumentedProblem {
                kind: Self::$kind,
                meaning: concat!($($meaning),+).trim_ascii(),
                links: &[$($link)?],
            }),+];
        }
    };
}

// The critical kinds come first, and end with `UnsavedStates`.
problem_kinds! {
    /// A host has stopped because the history has forked. The host has changes that the voters have lost.
    Fork => "recovery.md#a-forked-history",
    /// A `--join` address leads to another cluster, or a host of another cluster has the same secret and seeds.
    OtherCluster => "hosts.md#a-host-that-has-lost-its-data",
    /// A host cannot reach a quorum of the voters.
    NoLeader,
    /// Durable actors cannot start or save.
    StoreUnavailable,
    /// A worker keeps crashing or does not start, or no host has an intact copy of its build. The cause tells whether the kernel has killed
    /// it for lack of memory.
    WorkerFailing,
    /// A worker's build would lose stored values, or a deployment needs rebuilding.
    BuildRefused => "schemas.md#new-code-without-odeon-deploy",
    /// Some actors cannot be saved.
    UnsavedStates => "hosts.md#actors-that-cannot-be-saved",
    /// In the last hour, actors have stopped with changes that could not be saved.
    ChangesLost => "hosts.md#actors-that-cannot-be-saved",
    /// A host does not respond.
    HostDown,
    /// A host is up but has not reported in time, so the list lacks its problems.
    HostSilent,
    /// One host cannot reach another.
    MissingLink,
    /// Actors are pinned to a host that is no longer a member.
    PinnedHostMissing => "hosts.md#which-actors-move",
    /// A state replica is down, incomplete or unable to write.
    Replica => "storage.md#replicas",
    /// A data directory has less than 1 GiB and less than 10 % free. `doctor` warns earlier about its own host.
    DiskFull,
    /// A host cannot read the cluster's secret.
    SecretFile => "access.md#the-secret",
    /// A host's last scheduled backup has failed.
    BackupFailed => "recovery.md#scheduled-backups",
    /// The recent writes of a voter have all taken 150 ms or more. It is critical from 8 s on.
    SlowDisk,
    /// A handler has been running for 10 s, or a troupe member's start for 60 s.
    StuckHandler => "monitoring.md#an-actor-that-is-stuck",
    /// A delivery has not finished after 15 s.
    StuckDelivery => "deliveries.md#stuck-deliveries",
    /// A reminder is overdue by 15 s.
    StuckReminder => "reminders.md#failures",
    /// A task is 15 s old and does not finish. The task or the handler of its outcome has failed three times, its failure has no handler,
    /// or its actor cannot run.
    StuckTask => "tasks.md#failures",
    /// A deletion or an expiry has not finished after 15 s.
    StuckDeletion => "life-cycle.md#deleting-an-actor",
    /// A delivery was rejected, and its sender has no `returned` hook.
    RejectedDelivery => "deliveries.md#rejected-deliveries",
    /// An actor still exists, because its deletion was cancelled.
    CancelledDeletion => "life-cycle.md#cancelled-deletions",
    /// In the last 10 s, an actor has failed to write a table, or has needed a lost page.
    TableFailing => "state.md#limits-of-tables",
    /// A read has found that a table lacks a page. An agent forgets this when it restarts.
    LostRows => "recovery.md#lost-pages",
    /// The store has rows of an actor without a state, during its import or after a recovery.
    OrphanedRows,
    /// An actor has refused asks in the last 10 s.
    Overloaded => "messaging.md#overload",
    /// A state has reached 75 % of its size limit.
    LargeState,
    /// A rollout has failed or was aborted, and could not be reverted.
    RolloutStopped => "deploying.md#aborting-and-rolling-back",
    /// A build that started in the last day drops a stored value, or cannot read it.
    SchemaChange,
}

/// A kind of problem as the manual lists it.
#[derive(Debug)]
pub struct DocumentedProblem {
    /// The kind.
    pub kind: ProblemKind,
    /// Its doc comment.
    pub meaning: &'static str,
    /// The sections of the manual that explain it.
    pub links: &'static [&'static str],
}

impl Problem {
    /// Creates a problem whose beginning is not known yet.
    pub fn new(
        kind: ProblemKind,
        subject: impl Into<String>,
        cause: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        let severity = kind.severity();
        Self { kind, severity, subject: subject.into(), cause: cause.into(), remedy: remedy.into(), ..Self::default() }
    }

    /// Sets its beginning.
    #[must_use]
    pub fn since(self, since: UnixMillis) -> Self {
        Self { since, ..self }
    }
}

impl ProblemKind {
    /// Returns the usual severity of a problem of this kind.
    #[must_use]
    pub fn severity(self) -> Severity {
        if self <= Self::UnsavedStates { Severity::Critical } else { Severity::Warning }
    }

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

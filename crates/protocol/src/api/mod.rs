//! The requests of operators, and the replies of an agent. The command line, the HTTP API and the dashboard all use these types.
//!
//! They travel as JSON, and their field names are promised. Every field has a default.
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | each request with its access and the type of its reply |
//! | `replies` | the short replies that confirm a command |
//! | `cluster` | the status, hosts, workers, links and state replicas |
//! | `problems` | the list of problems, and the resources of hosts |
//! | `verdict` | whether the data is safe, and whether the hosts tolerate a failure |
//! | `actors` | lists of actors, global names and troupes (pools), and the details of one actor |
//! | `workflows`, `tasks` | reminders, deliveries and tasks |
//! | `types` | actor types and their messages |
//! | `deployments` | deployments and their history |
//! | `operations` | the reports of drain, move, rebalance, backup and tokens, and the stored states |
//! | `stats` | message rates, errors and latencies |
//! | `recent` | events, log lines and dead letters |
//! | `list` | filtering, sorting and paging |
//! | `schemas` | the JSON Schemas of the HTTP responses |

mod actors;
mod cluster;
mod deployments;
mod list;
mod operations;
mod problems;
mod recent;
mod replies;
pub mod request;
mod schemas;
mod stats;
mod tasks;
#[cfg(test)]
mod tests;
mod types;
mod verdict;
mod workflows;

pub use crate::operator::Request;
pub use actors::{
    ActorDetail, ActorRow, ActorStatus, ActorTimer, HandlerFailure, NameRow, QueuedMessages, RunningHandler, TableRow,
    TroupeRow,
};
pub use cluster::{
    BuildReview, DatabaseStatus, Health, HostRow, LinkRow, MissingLink, ReplicaStatus, StateStore, Status, StoreStatus,
    WorkerRow,
};
pub use deployments::{Deployment, DeploymentHost, Rollout, RolloutSettings};
pub use list::{ListKind, ListQuery, Listed, Page, SortKey};
pub use operations::{
    BackupPart, BackupReport, DrainReport, Moved, NewToken, PinnedNames, PlannedMoves, RebalanceHost, StayingName,
    StopReply, StoredState, StoredStates, TokenRow,
};
pub use problems::{DocumentedProblem, HostResources, Problem, ProblemKind, Severity};
pub use recent::{DeadLetterRow, Event, EventKind, LogLevel, LogLine, RecentQuery};
pub use replies::{
    AdoptReply, CapabilityRow, CloseLinkReply, CreatedActor, DeleteReply, DeployReply, EndImportReply, EvictReply,
    ForgetReply, ImportReply, InterveneReply, LeaveReply, LogLevelReply, RevokeTokenReply, RunReply, ShownState,
    UndeployReply, WorkerReply,
};
pub use schemas::SCHEMAS;
pub use stats::{ActorLoad, HandlerStats, Percentiles, Stats, StatsPoint, StuckHandler};
pub use tasks::{TaskRow, TaskStatus};
pub use types::{MessageDetail, TypeDetail, TypeRow};
pub use verdict::{ClusterVerdict, VerdictFinding, VerdictTone};
pub use workflows::{DeliveryRow, ReminderRow, WorkflowDetail};

//! The agent, which runs on every host of a convention (cluster).
//!
//! | module | responsibility |
//! |---|---|
//! | [`Agent`] | the lifecycle of an agent, from startup to shutdown |
//! | [`config`] | the agent's configuration |
//! | [`convention`] | the cluster layer: membership, the name directory and links between agents |
//! | [`identity`] | the data directory and the agent's identity |
//! | [`recovery`] | recovery from quorum loss, backup and restore |
//! | `router` | the data plane: forwards frames between processes and other agents |
//! | `controller` | the control plane: processes, actors, global names and troupes (pools) |
//! | `deployments`, `builds` | deployments, the check of a new version, and its executable |
//! | `workflows` | wakes dormant actors for their reminders and deliveries, deletes actors, and checks the clock |
//! | `workers` | starts, admits and monitors worker processes |
//! | `clients`, `http` | the Unix socket and the HTTP interface for operators and programs |
//! | `observe` | statistics, events, logs and the details of actors, for the whole cluster |
//! | `task` | helpers for spawning futures |
//! | [`doctor`] | the agent's self-check |

mod agent;
mod builds;
mod clients;
pub mod config;
mod controller;
mod dead_letters;
mod deployments;
pub mod doctor;
mod end;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
mod host_query;
mod http;
mod inner_client;
mod links;
mod observe;
mod operator;
mod questions;
pub mod recovery;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use odeon_router::simulation;
mod stops;
mod topics;
mod workers;
mod workflows;

pub use agent::{Agent, StartError};
pub use builds::Interpreters;
pub use config::{AgentConfig, Bind, WorkerCommand};
pub use end::AgentEnd;
pub use observe::{OtlpEndpoint, RecentLog};
pub use odeon_cluster::{capability, problems, requirement};
pub use odeon_convention::{self as convention, identity};
pub use odeon_store::{PostgresUrl, ReplicaStatus, StoreError, StoreStatus, UrlError};
#[doc(hidden)]
pub use workers::{SimulatedProcess, SpawnSimulated};

//! The agent, which runs on every host of a convention (cluster).
//!
//! This crate is its top layer. A module imports only those that are listed below it, and the crates `odeon-store`, `odeon-router`,
//! `odeon-convention` and `odeon-sys`.
//!
//! | module | responsibility |
//! |---|---|
//! | [`Agent`] | the lifecycle of an agent, from startup to shutdown |
//! | `http`, `clients` | the HTTP interface and the Unix socket for operators and programs |
//! | `controller` | the control plane: processes, actors, global names and troupes (pools) |
//! | `operator` | the operators' commands that need none of the controller's state |
//! | `topics`, `dead_letters`, `links` | subscriptions, listeners for dead letters, and the router's frames for other agents |
//! | `workflows` | wakes dormant actors for their reminders and deliveries, deletes actors, and checks the clock |
//! | `deployments`, `stops` | deployments and the check of a new version, and the check before a planned stop |
//! | `workers` | starts, admits and monitors worker processes |
//! | [`recovery`], [`doctor`] | recovery from quorum loss, backup and restore, and the agent's self-check |
//! | [`config`] | the agent's configuration |
//! | `builds` | the executables of deployments |
//! | `migrate` | other formats of backups, and other protocol versions |
//! | `observe` | metrics, statistics, events, logs and the details of actors, for the whole cluster |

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
mod http;
mod inner_client;
mod links;
mod migrate;
mod observe;
mod operator;
mod questions;
pub mod recovery;
mod stops;
mod topics;
mod workers;
mod workflows;

pub use agent::{Agent, StartError};
pub use builds::Interpreters;
pub use config::{AgentConfig, Bind, WorkerCommand};
pub use end::AgentEnd;
pub use http::CredentialError;
pub use observe::{OtlpEndpoint, OtlpEndpointError, RecentLog, metric_families};
pub use odeon_cluster::table;
pub use odeon_cluster::{capability, problems, requirement};
pub use odeon_convention::{self as convention, identity};
pub use odeon_store::{PostgresUrl, ReplicaStatus, StoreError, StoreStatus, UrlError};
#[doc(hidden)]
pub use workers::{SimulatedProcess, SpawnSimulated};

//! The states of durable actors. This agent saves and loads the states of its own actors, and keeps a replica of all states if the name
//! directory assigns one to it. The decisions are in [`odeon_cluster::states`].
//!
//! ```text
//! worker ─▶ router ─┬─────────────────┬─▶ client ── backend ──┬─▶ the agents that keep replicas ── replica ── engine
//!                   └─▶ controller ───┘                       └─▶ or Postgres
//! ```
//!
//! | module | job |
//! |---|---|
//! | `keeper` | the agent's interface: saves and loads, tables, archiving, handovers and operators' commands |
//! | `backend` | one interface to both stores |
//! | `replica`, `engine` | this host's replica and its files |
//! | `postgres` | the other store |
//! | `leader` | where the replicas are |
//! | `observe` | the replicas' reports |
//! | `cut`, [`offline`], `progress` | backups and restores |
//! | `migrate` | the other formats of a replica's file |

#![expect(missing_debug_implementations, reason = "the handles of files and connections have nothing useful to print")]

mod backend;
mod cut;
mod engine;
mod error;
mod keeper;
mod leader;
mod metrics;
mod migrate;
mod observe;
pub mod offline;
mod postgres;
mod postgres_fault;
mod progress;
mod replica;

pub use backend::StateCut;
pub use engine::EngineError;
pub use error::StoreError;
pub use keeper::{Import, KnownName, OpenCuts, RowQuery, StateKeeper, StatePages};
pub use metrics::{KeptStates, StoreMetrics};
pub use odeon_protocol::api::{ReplicaStatus, StoreStatus};
pub use postgres::{PostgresRestore, PostgresSnapshot, PostgresUrl, UrlError};
pub use postgres_fault::PostgresFault;
pub use progress::{Operations, Progress};

//! The convention (cluster): membership, leadership, the name directory and the connections between agents.
//!
//! ```text
//!  router's thread                                   the convention's thread (current-thread runtime)
//!  ConventionHandle ─┐                                    ┌─ proposals ─── RaftGroup ─── storage thread (redb)
//!                    ├─ ConventionCore ─ PeerConnections ─┼─ lease, change stream, gossip, leader's duties
//!  data ─────────────┘   (data connections here)          └─ control connections
//! ```
//!
//! A module imports only those that are listed below it.
//!
//! | module | responsibility |
//! |---|---|
//! | `start`, `handle`, `tasks` | starting and stopping, and the interface for the rest of the agent |
//! | `server` | answers the requests of other agents |
//! | `doctor` | diagnostics |
//! | `seeds` | forming and joining with the cluster's secret |
//! | `migrate` | migrating a data directory |
//! | `membership` | membership, and how hosts join |
//! | `log` | proposals, elections, leases and the change stream |
//! | `health` | failure detection and capabilities |
//! | `shared` | the state that all these tasks share |
//! | `raft` | this agent's Raft instance |
//! | `peers` | the connections and requests between agents |
//! | `wire` | the messages between agents |
//! | `storage` | the Raft log and its snapshots on disk |
//! | [`identity`] | the data directory and the agent's identity |
//!
//! The rest of the agent calls [`ConventionHandle`] and implements [`PeerService`].

mod config;
mod doctor;
mod error;
mod files;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod health;
pub mod identity;
mod log;
mod membership;
mod migrate;
pub mod offline;
mod orders;
mod peers;
mod raft;
mod runtime;
mod seeds;
mod server;
mod shared;
#[cfg(feature = "simulation")]
mod simulated;
mod start;
mod storage;
mod tasks;
mod wire;

pub use config::{Bind, ConventionConfig};
pub use doctor::report::{
    CertificateReport, ClockReport, DialBack, DiskReport, DoctorFacts, HostReport, Silence, SocketReport, WriteTimes,
};
pub use error::{BootEnd, CallError, ConventionStartError, ProposeError, SUPERSEDED};
pub use files::{SecretFileError, secret_in, text_of};
pub use handle::ConventionHandle;
pub use health::{
    missing::MissingLink,
    status::{ClusterStamp, HostRole, HostState, HostStatus, Status},
};
pub use log::{
    backup::{Backup, NoBackup},
    proposals::NameLookup,
};
pub use membership::{
    admission::authority,
    after_recovery::{FinishRecoveryError, adopt_recovered_log, finish_recovery},
    probe,
    remote::access_of,
};
pub use odeon_sys::clock::now;
#[doc(hidden)]
pub use odeon_sys::medium::SimulatedDisk;
pub use orders::{CALL_WAIT, ONE_MOVE, SUSPECT_WAIT};
pub use peers::link_calls::{OpenCall, ReplyTo, are_small_saves};
pub use peers::service::RemoteClient;
pub use peers::{
    links::{LinkStatus, Unsent},
    service::{Answering, PeerService, spawn_answer},
};
pub use raft::copies::{Changed, NameSet};
pub use shared::lease::Lease;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use simulated::{SimulatedMachine, admit_simulated, start_simulated};
pub use start::start;

//! The convention (cluster): membership, leadership, the name directory and the connections between agents.
//!
//! ```text
//!  router's thread                                   the convention's thread (current-thread runtime)
//!  ConventionHandle ─┐                                    ┌─ proposals ─── RaftGroup ─── storage thread (redb)
//!                    ├─ ConventionCore ─ PeerConnections ─┼─ lease, change stream, gossip, leader's duties
//!  data ─────────────┘   (data connections here)          └─ control connections
//! ```
//!
//! | module | responsibility |
//! |---|---|
//! | [`identity`] | the data directory and the agent's identity |
//! | `log` | the replicated log of the name directory, leadership and leases |
//! | `membership` | membership, and how hosts join |
//! | `peers` | the connections and requests between agents |
//! | `health` | failure detection, capabilities and diagnostics |
//!
//! The rest of the agent calls [`ConventionHandle`] and implements [`PeerService`].

mod config;
mod error;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
mod handle;
pub(crate) mod health;
pub mod identity;
pub(crate) mod log;
mod membership;
#[cfg(feature = "next-level")]
mod note;
pub mod offline;
mod orders;
mod peers;
mod runtime;
mod shared;
#[cfg(feature = "simulation")]
mod simulated;
mod start;
mod tasks;
pub(crate) mod wire;

pub use config::{Bind, ConventionConfig};
pub use error::SUPERSEDED;
pub use error::{CallError, ConventionStartError, ProposeError};
pub use handle::{BootEnd, ConventionHandle};
pub use health::missing::MissingLink;
pub use health::report::{
    CertificateReport, ClockReport, DialBack, DiskReport, DoctorFacts, HostReport, Silence, SocketReport, WriteTimes,
};
pub use health::status::{HostRole, HostState, HostStatus, Status};
pub use log::backup::{Backup, NoBackup};
pub use log::copies::{Changed, NameSet};
pub use log::lease::Lease;
pub use log::proposals::NameLookup;
pub use membership::admission::authority;
pub use membership::after_recovery::{FinishRecoveryError, adopt_recovered_log, finish_recovery};
pub use membership::probe;
pub use membership::remote::RemoteClient;
pub use membership::remote::access_of;
pub use odeon_sys::clock::now;
#[doc(hidden)]
pub use odeon_sys::medium::SimulatedDisk;
pub use orders::{CALL_WAIT, ONE_MOVE, SUSPECT_WAIT};
pub use peers::link_calls::are_small_saves;
#[cfg(feature = "simulation")]
pub use peers::links::{DOWN_MAX, replaced};
pub use peers::links::{LinkStatus, Unsent};
pub use peers::service::{Answering, PeerService};
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use simulated::{SimulatedMachine, admit_simulated, start_simulated};
pub use start::start;
pub use start::text_of;

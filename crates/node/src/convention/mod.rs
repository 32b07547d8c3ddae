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
//! | `log` | the replicated log of the name directory, leadership and leases |
//! | `membership` | membership, and how hosts join |
//! | `peers` | the connections and requests between agents |
//! | `health` | failure detection, capabilities and diagnostics |
//!
//! The rest of the agent calls [`ConventionHandle`] and implements [`PeerService`].

mod config;
mod error;
mod handle;
pub(crate) mod health;
pub(crate) mod log;
mod membership;
#[cfg(feature = "next-level")]
mod note;
mod orders;
mod peers;
mod runtime;
mod shared;
mod simulated;
mod start;
mod tasks;
pub(crate) mod wire;

pub use crate::clock::now;
#[doc(hidden)]
pub use crate::medium::SimulatedDisk;
pub use config::{Bind, ConventionConfig};
pub(crate) use error::SUPERSEDED;
pub use error::{CallError, ConventionStartError, ProposeError};
pub use handle::{BootEnd, ConventionHandle};
pub use health::missing::MissingLink;
pub use health::report::{
    CertificateReport, ClockReport, DialBack, DiskReport, DoctorFacts, HostReport, Silence, SocketReport, WriteTimes,
};
pub use health::status::{HostRole, HostState, HostStatus, Status};
pub use log::backup::{Backup, NoBackup};
pub(crate) use log::copies::{Changed, NameSet};
pub use log::lease::Lease;
pub(crate) use log::proposals::NameLookup;
pub(crate) use membership::admission::authority;
pub use membership::after_recovery::{FinishRecoveryError, adopt_recovered_log, finish_recovery};
pub(crate) use membership::probe;
pub use membership::remote::RemoteClient;
pub(crate) use membership::remote::access_of;
pub use orders::{CALL_WAIT, ONE_MOVE, SUSPECT_WAIT};
pub(crate) use peers::link_calls::are_small_saves;
#[cfg(feature = "simulation")]
pub(crate) use peers::links::{DOWN_MAX, replaced};
pub use peers::links::{LinkStatus, Unsent};
pub use peers::service::{Answering, PeerService};
#[doc(hidden)]
pub use simulated::{SimulatedMachine, admit_simulated, start_simulated};
pub use start::start;
pub(crate) use start::text_of;

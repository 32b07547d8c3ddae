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

pub(crate) mod clock;
mod error;
mod handle;
pub(crate) mod health;
pub(crate) mod log;
mod membership;
#[cfg(feature = "next-level")]
mod note;
mod peers;
mod runtime;
mod shared;
mod simulated;
mod start;
mod tasks;
pub(crate) mod wire;

#[doc(hidden)]
pub use crate::medium::SimulatedDisk;
pub use clock::now;
pub(crate) use error::SUPERSEDED;
pub use error::{CallError, ConventionStartError, ProposeError};
pub use handle::{BootEnd, ConventionHandle};
pub use health::missing::MissingLink;
pub use health::status::{HostRole, HostState, HostStatus, Status};
pub use log::backup::NoBackup;
pub(crate) use log::copies::{Changed, NameSet};
pub use log::lease::Lease;
pub(crate) use log::proposals::NameLookup;
pub(crate) use membership::admission::authority;
pub use membership::remote::RemoteClient;
pub(crate) use membership::remote::access_of;
pub(crate) use peers::link_calls::are_small_saves;
#[cfg(feature = "simulation")]
pub(crate) use peers::links::{DOWN_MAX, replaced};
pub use peers::links::{LinkStatus, Unsent};
pub use peers::service::{Answering, PeerService};
#[doc(hidden)]
pub use simulated::{SimulatedMachine, admit_simulated, start_simulated};
pub use start::start;
pub(crate) use start::text_of;

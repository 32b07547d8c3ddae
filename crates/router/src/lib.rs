//! The data plane. It forwards frames between this host's processes and other agents, on its own thread.
//!
//! The rest of the agent uses the router through [`RouterHandle`]. A single lock protects the router's state. It is held for one batch of
//! frames or one change of the routing table, and never across an await.
//!
//! The router's code uses these terms:
//!
//! - A *place* is the direct address of an actor: its node, boot and serial number.
//! - A *boot* identifies an incarnation, which is one run of an agent.
//! - A *block* is a range of serial numbers that is leased to one process.
//! - A *flow* is an ordered stream of numbered messages from one sender. Flow 0 means that a message belongs to no flow.
//! - A *fence* is a barrier message that follows the earlier messages of its flow. It is unrelated to fencing by epoch.
//! - To *bounce* a message is to send it back to its sender's agent, which routes it again.
//! - The *keeper* of a troupe (pool) is the agent that manages its members.

#![expect(missing_debug_implementations, reason = "the handles of threads and sockets have nothing useful to print")]

mod asks;
mod back;
mod bounced;
mod budget;
mod event;
mod forward;
#[cfg(test)]
mod forward_tests;
mod handed;
mod handle;
mod holds;
mod metrics;
mod pace;
mod peers;
mod table;
mod threads;
mod troupes;
mod written_off;

pub use back::Why;
pub use event::RouterEvent;
pub use forward::{SaveSink, WorkerSave};
pub use handle::{LinkedKind, LinkedProcess, RouterHandle};
pub use metrics::{ByReason, RouterMetrics};
pub use pace::PacedRequest;
pub use peers::PeerFrames;
pub use table::NamePlace;
pub use threads::RouterThread;

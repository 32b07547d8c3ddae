//! Odeon's transports: QUIC between agents, Unix sockets within a host, and in-memory links for tests.
//!
//! | module | purpose |
//! |---|---|
//! | [`frame_io`] | batched reading and writing of frames on a byte stream |
//! | [`busy_poll`] | deciding when a thread polls for more work instead of sleeping |
//! | [`lending`] | a runtime whose thread runs actors between two turns of its tasks |
//! | [`socket`] | one end of a link between a process and its agent, over [`unix`] or [`memory`] |
//! | [`json_client`] | a client of an agent for JSON messages and control requests |
//! | [`topics`] | the subscribers within a process, and their buffers |
//! | [`shared`] | carrying the bytes of such a link through shared memory |
//! | [`os`] | the system calls that differ between Linux and macOS |
//! | [`tls`] | keys, certificates and the cluster's certificate authority (feature `quic`) |
//! | [`join`] | tokens and the join protocol (feature `quic`) |
//! | [`seed`] | the cluster's secret, and requests that prove it (feature `quic`) |
//! | [`remote`] | the links of clients on machines without an agent (feature `quic`) |
//! | [`quic`] | connections between agents (feature `quic`) |

#[cfg(feature = "quic")]
mod base32;
pub mod busy_poll;
pub mod frame_io;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
mod halves;
#[cfg(feature = "quic")]
pub mod join;
pub mod json_client;
pub mod lending;
mod link_end;
pub mod memory;
pub mod os;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(feature = "quic")]
pub mod remote;
#[cfg(feature = "quic")]
pub mod seed;
pub mod shared;
pub mod socket;
#[cfg(feature = "quic")]
pub mod tls;
pub mod topics;
pub mod unix;

/// A boxed future.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
/// A boxed error.
#[cfg(feature = "quic")]
type BoxError = Box<dyn std::error::Error + Send + Sync>;

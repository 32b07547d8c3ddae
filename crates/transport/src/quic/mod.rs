//! Connections between agents, using QUIC with mutual TLS on one UDP port.
//!
//! | protocol | connection | traffic |
//! |---|---|---|
//! | `odeon/1` | control | [`Control`]: requests and replies, subscriptions, datagrams (gossip) |
//! | `odeon-data/1` | data | [`Lanes`]: frames, in order within each lane |
//! | `odeon-large/1` | large | the lane of large frames |
//! | `odeon-join/1` | short-lived | the join protocol, without a client certificate |
//! | `odeon-client/1` | client | the link of a [remote client](crate::remote), without a client certificate |
//!
//! Control traffic has its own connection so that heartbeats never queue behind bulk data. If two agents dial each other at the same time,
//! [`stays`] decides which connection is kept.
//!
//! - **Q-1.** A connection is handed to the caller only after the peer's certificate is verified and both sides have sent their greeting.
//! - **Q-2.** A protocol violation closes only the affected connection, with a specific reason.
//! - **Q-3.** All work runs on the caller's runtime. When an endpoint closes, its tasks finish.
//! - **Q-4.** No stream is read or written inside a `select!`, because a partial write cannot be resumed.

mod connection;
mod control;
mod datagrams;
mod endpoint;
#[cfg(feature = "simulation")]
pub(crate) mod fuzz;
mod greeting;
#[doc(hidden)]
pub mod lanes;
mod message;
mod migrate;
mod places;
mod quiet;
mod settings;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulated;
mod socket;
mod yielding;

pub use connection::{CloseCode, Connection, ConnectionClosed, ConnectionPurpose, ConnectionRank, Peer, stays};
pub use control::{Control, DatagramError, Publisher, RequestError, ServePeer, Subscription, Urgency};
pub(crate) use endpoint::certificate;
pub use endpoint::{Acceptor, DialError, Endpoint};
pub use lanes::{Lanes, Receive, SendError, Undelivered, lane_of};
pub(crate) use settings::no_common_protocol;
pub use settings::{EndpointError, Settings};
pub(crate) use socket::endpoint_on;
pub use socket::{SocketFacts, try_socket};
pub use yielding::yield_after_sends;

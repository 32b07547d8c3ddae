//! The protocol for joining a convention (cluster), which exchanges a token for a certificate in one round trip.
//!
//! ```text
//! joiner                                             any agent
//!   dials `odeon-join/1`                       ──▶
//!                                              ◀──   leaf and root: the root's hash must be the token's pin
//!   JoinRequest { request for a certificate,   ──▶   the directory's leader commits the member, signs its public key
//!     name, address, role, proof }
//!                                              ◀──   JoinAnswer { leaf, roots, hosts } or why not
//! ```
//!
//! The proof is a keyed hash over the TLS exporter value and the whole request. The secret is therefore never transmitted, and the proof
//! cannot be replayed on another connection. A member whose leaf certificate has expired signs the same bytes with its node key instead. An
//! expired certificate thus does not lock a host out, but an eviction does.
//!
//! - **J-1.** The joining host sends nothing until the agent has proved that its certificate belongs to the pinned root.
//! - **J-2.** The secret never appears in a message, a log or debug output. The directory stores only values that are derived from it.
//! - **J-3.** Requests and replies have size limits. A malformed one closes only its own connection.

mod client;
mod server;
mod token;
mod wire;

pub use client::{Credentials, JoinAsk, JoinError, Joined, join};
pub(crate) use server::answer;
pub use server::{Admit, JoinAttempt};
pub(crate) use token::{CHECK_CHARACTERS, checksum};
pub use token::{JoinToken, StoredSecret, TokenError};
#[cfg(feature = "simulation")]
pub(crate) use wire::fuzz_request;
pub use wire::{JoinAnswer, JoinGrant, JoinHost, JoinRequest, Proof, Refused};

/// The ALPN name of the join protocol.
pub const PROTOCOL: &[u8] = b"odeon-join/1";
/// The label of the TLS exporter that binds a proof to its connection.
const EXPORTER_LABEL: &[u8] = b"EXPORTER odeon join v1";

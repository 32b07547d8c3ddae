//! Explains why an agent of another release is refused.
//!
//! Releases before 0.2.0 have protocol version 1. They show the text of [`CloseCode::OtherProtocol`], and themselves refuse a peer with
//! [`CloseCode::Version`].

use super::CloseCode;
use odeon_protocol::PROTOCOL_VERSION;

/// Describes a peer of another protocol version, in words that are true on both sides.
pub(super) fn other_protocol(version: &str, protocol: u8) -> String {
    format!(
        "Odeon {version} (protocol version {protocol}) and Odeon {} (protocol version {PROTOCOL_VERSION}) cannot run in one \
         cluster. Stop all agents, and start them with the same release",
        env!("CARGO_PKG_VERSION")
    )
}

/// Returns why a peer has closed a connection. That is its own text, unless the text lacks the versions and the remedy.
pub(super) fn explain_refusal(code: Option<CloseCode>, text: String) -> String {
    if code == Some(CloseCode::Version) { other_protocol("0.1", 1) } else { text }
}

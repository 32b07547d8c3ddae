//! The integration tests of all transports. They share one executable, because each one takes time to link.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod links;
#[cfg(feature = "quic")]
mod quic;

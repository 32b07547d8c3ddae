//! Failure detection and host capabilities.

pub(crate) mod facts;
pub(crate) mod gossip;
pub(crate) mod missing;
pub(crate) mod status;

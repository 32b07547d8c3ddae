//! Failure detection, host capabilities and diagnostics.

pub(crate) mod doctor;
pub(crate) mod facts;
pub(crate) mod gossip;
pub(crate) mod missing;
pub(crate) mod report;
pub(crate) mod status;

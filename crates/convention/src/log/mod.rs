//! The tasks that keep the replicated log going: proposals, elections, leases and the change stream.

pub(crate) mod backup;
pub(crate) mod elections;
pub(crate) mod follow;
pub(crate) mod fork;
pub(crate) mod leader;
pub(crate) mod lease;
pub(crate) mod proposals;
pub(crate) mod voters;

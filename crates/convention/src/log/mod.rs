//! The replicated log of the name directory: storage, leadership and leases.

pub(crate) mod backup;
pub(crate) mod compaction;
pub(crate) mod confirm;
pub(crate) mod copies;
pub(crate) mod elections;
pub(crate) mod find_leader;
pub(crate) mod follow;
pub(crate) mod fork;
mod group_commit;
pub(crate) mod leader;
pub(crate) mod leadership;
pub(crate) mod lease;
pub(crate) mod lineage;
pub(crate) mod proposals;
pub(crate) mod pulse;
pub(crate) mod raft;
pub(crate) mod store;
pub(crate) mod voters;

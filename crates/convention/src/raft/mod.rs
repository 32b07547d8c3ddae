//! This agent's Raft instance, and what the agent knows about the leader and the name directory.

pub(crate) mod compaction;
pub(crate) mod confirm;
pub(crate) mod copies;
pub(crate) mod group;
pub(crate) mod group_commit;
pub(crate) mod leadership;
pub(crate) mod pulse;

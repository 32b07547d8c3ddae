//! The messages between simulated hosts.

use odeon_cluster::{
    Directory,
    anti_entropy::{self, Digest},
    directory::{Answer, Command, Delta},
};
use odeon_protocol::{
    Boot, NodeId,
    peer::{Renewal, Renewed},
};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum DirectoryMessage {
    Propose { number: u64, command: Command },
    Answer { number: u64, answer: Answer },
    NotLeader,
    Renew(Renewal),
    Renewed(Renewed),
    Follow { version: u64 },
    Steps(Vec<Arc<Delta>>),
    Snapshot(Box<Directory>),
    Digest(Digest),
    Facts(anti_entropy::FactsDelta),
    Adopt { name: Arc<str>, epoch: u64 },
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(crate) struct Letter {
    pub(crate) from: NodeId,
    /// The sender's incarnation.
    pub(crate) boot: Boot,
    pub(crate) to: NodeId,
    /// For a reply, the incarnation that sent the request. No later one receives it, because a restart closes connections.
    pub(crate) requester: Option<Boot>,
    pub(crate) message: DirectoryMessage,
}

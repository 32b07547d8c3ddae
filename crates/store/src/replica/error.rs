//! Why this host's replica could not do a piece of work.

use crate::engine::EngineError;
use odeon_convention::{CallError, ProposeError};
use odeon_protocol::NodeId;
use std::path::PathBuf;

/// A failure of the local replica. Other agents receive its message, in which "it" is this replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReplicaError {
    #[error("{}: {error}", file.display())]
    Files { file: PathBuf, error: EngineError },
    #[error("the replica's files are not open")]
    NotOpen,
    #[error("its thread cannot be started: {0}. Raise the limit on processes, or free up memory")]
    NoThread(String),
    #[error("it has no replica")]
    NoReplica,
    #[error("the agent is stopping")]
    Stopping,
    #[error("the replica set has changed")]
    SetChanged,
    #[error("the replica is not complete in the requested replica set")]
    Incomplete,
    #[error("{0} backups are already running")]
    TooManySnapshots(usize),
    #[error("the snapshot has expired")]
    SnapshotExpired,
    #[error("another backup is taking its snapshot")]
    AlreadyPaused,
    #[error("the pause for the snapshot has expired")]
    PauseExpired,
    #[error("fewer than {0} other replicas can be read")]
    TooFewSources(usize),
    #[error("replica {from}: {error}")]
    Merge { from: NodeId, error: Box<MergeError> },
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Why the states of another replica could not be fetched. In the messages, "it" is that replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MergeError {
    #[error("it changed while it was being read")]
    Changed,
    #[error("it did not return a list of its states")]
    NoList,
    #[error("it cannot read its states")]
    Unreadable,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Local(#[from] ReplicaError),
}

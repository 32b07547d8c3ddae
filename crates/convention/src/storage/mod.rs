//! Persists the Raft log and the snapshots of the name directory. Each potential voter has one redb file with a write-ahead log, and
//! one thread that writes them (a task in a simulation).
//!
//! - **ST-1.** An acknowledged write survives a crash, because callbacks and replies follow the fsync of its commit.
//! - **ST-2.** Writes happen in request order, and all pending writes share one commit. A snapshot is written part by part, so that
//!   other writes do not wait for all of it.
//! - **ST-3.** The unpurged log is also kept in memory, so entries are readable as soon as `append` returns.

mod committed;
mod error;
mod file;
mod journal;
mod log;
mod machine;
mod pending;
mod rebuild;
mod writer;

pub(crate) use committed::EntryMark;
pub use error::OpenError;
pub(crate) use log::{RaftLog, open};
pub(crate) use machine::{SharedMachine, announce};
pub(crate) use odeon_sys::medium::Medium;
pub use rebuild::{Beginning, VoterFile};
use writer::Store;

use odeon_cluster::directory::{Answer, Command, Declaration, Directory};
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

openraft::declare_raft_types!(
    /// The types of the name directory's Raft group. Its node ids are those of the agents.
    pub(crate) TypeConfig:
        D = CommandBatch,
        R = BatchAnswers,
        NodeId = u64,
        Node = openraft::EmptyNode,
        AsyncRuntime = crate::runtime::Runtime,
);

/// One log entry: up to [`odeon_protocol::limits::BATCH_MAX`] commands.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommandBatch(pub(crate) Arc<Vec<Command>>);

impl CommandBatch {
    /// Returns the approximate size in bytes.
    fn bytes(&self) -> usize {
        self.0.iter().map(bytes_of).sum()
    }
}

/// Returns the approximate size of a command in bytes. Only claims are large.
pub(crate) fn bytes_of(command: &Command) -> usize {
    const OTHERS: usize = 128;
    match command {
        Command::Claim(claim) | Command::ClaimEpochs(claim) => {
            let Declaration { args, policy, .. } = &*claim.declaration;
            OTHERS + claim.name.len() + args.len() + policy.requires.len()
        }
        _ => OTHERS,
    }
}

impl fmt::Display for CommandBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.0.len())
    }
}

/// The answers to a [`CommandBatch`], one each.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct BatchAnswers(pub(crate) Vec<Answer>);

pub(crate) type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub(crate) type LogEntry = alias::EntryOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type Membership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type RaftSnapshot = alias::SnapshotOf<TypeConfig, Directory>;

#[cfg(test)]
pub(crate) mod tests;

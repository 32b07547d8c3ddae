//! Offline access to a voter's file: reads its contents, and creates the initial file of a new Raft group with a single voter.
//!
//! - **AN-1.** Every log entry is applied, whether or not it was committed. The survivor's log contains at least everything that was
//!   promised to any caller, and applying an uncommitted command now is harmless.
//! - **AN-2.** The new group's terms start above all terms of the old group, so an agent that has heard of the new leader never accepts an
//!   old one.

use super::{
    LeaderId, LogId, Membership, OpenError, SnapshotMeta, Vote,
    file::{FoundFile, write_file},
    journal::read_stopped,
    machine::DirectoryMachine,
};
use odeon_cluster::directory::Directory;
use odeon_protocol::{NodeId, erase::CollectTree};
use odeon_sys::medium::Medium;
use openraft::EntryPayload;
use std::collections::BTreeSet;

/// The contents of a voter's file.
#[derive(Debug)]
pub struct VoterFile {
    /// The name directory after all entries of the file.
    pub directory: Directory,
    /// The index of the last entry, or `None` if the log was never written.
    pub last: Option<u64>,
    /// The term of the last entry. A log that ends in a later term is more current, even if it is shorter.
    pub last_term: u64,
    /// The last entry that is known to be committed. Later entries may be committed too.
    pub committed: Option<u64>,
    /// The highest term that the file knows of.
    pub term: u64,
    /// The voters according to the newest membership entry.
    pub voters: BTreeSet<NodeId>,
    /// The voters and the standbys, by the same entry.
    pub members: BTreeSet<NodeId>,
    /// Every host that was a voter or a standby, as far back as the file goes.
    pub nodes: BTreeSet<NodeId>,
    /// The number of the recovery that began this log, or 0.
    pub recovery: u64,
}

impl VoterFile {
    /// Reads the file, which no agent has open.
    pub fn read(medium: &Medium) -> Result<Self, OpenError> {
        let found = read_stopped(medium)?;
        let mut machine = DirectoryMachine::new(found.snapshot);
        let mut nodes = nodes_of(machine.membership());
        let mut term = found.vote.map_or(0, |vote| vote.leader_id.term);
        for entry in found.entries {
            let next = machine.applied().map_or(0, |applied| applied.index + 1);
            if entry.log_id.index < next {
                continue;
            }
            if entry.log_id.index > next {
                return Err(OpenError::Gap { path: medium.path().to_owned(), before: entry.log_id.index });
            }
            let names_members = matches!(entry.payload, EntryPayload::Membership(_));
            machine.apply(entry);
            if names_members {
                nodes.extend(nodes_of(machine.membership()));
            }
        }
        let last = machine.applied();
        term = term.max(last.map_or(0, |last| last.leader_id.term));
        Ok(Self {
            last: last.map(|last| last.index),
            last_term: last.map_or(0, |last| last.leader_id.term),
            committed: found.committed.map(|committed| committed.index),
            term,
            voters: machine.membership().voter_ids().map(NodeId).collect(),
            members: nodes_of(machine.membership()),
            nodes,
            recovery: found.recovery,
            directory: machine.directory,
        })
    }
}

fn nodes_of(membership: &Membership) -> BTreeSet<NodeId> {
    membership.nodes().map(|(node, _)| NodeId(*node)).collect_tree()
}

/// The initial state of a new Raft group.
#[derive(Debug)]
pub struct Beginning {
    /// The name directory.
    pub directory: Directory,
    /// The only voter.
    pub voter: NodeId,
    /// The term of its first leader.
    pub term: u64,
    /// The log index that the name directory corresponds to.
    pub index: u64,
    /// The number of the recovery that begins it.
    pub recovery: u64,
}

impl Beginning {
    /// Creates and syncs the file, readable only by its owner. The file must not exist yet.
    pub fn write(&self, medium: &Medium) -> Result<(), OpenError> {
        let log_id = LogId::new(LeaderId { term: self.term, node_id: self.voter.0 }, self.index);
        let voters = BTreeSet::from([self.voter.0]).into();
        let meta = SnapshotMeta { last_log_id: Some(log_id), last_membership: Membership::new(Some(log_id), voters) };
        write_file(
            medium,
            &FoundFile {
                vote: Some(Vote::new(self.term, self.voter.0)),
                committed: Some(log_id),
                purged: Some(log_id),
                entries: Vec::new(),
                snapshot: Some((meta, self.directory.clone())),
                recovery: self.recovery,
            },
        )
    }
}

//! The replicas of the built-in state store: their record in the directory, the commands that change it, and their reports.
//!
//! [`StateCopies`](crate::state::StateCopies) lists the hosts.

use crate::{
    directory::Declaration,
    id::{Boot, NodeId},
    state::StateRecord,
    workflow::{DueEntry, UnixMillis},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The directory's record of the replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRecord {
    /// Whether [`ReplicaCommand`]s change the replica set. It is false until the first of them.
    pub is_managed: bool,
    /// The highest watermark that each replica has written to its disk. A disk with a lower one is an old copy. A host without an
    /// entry has not acknowledged anything yet.
    pub watermarks: BTreeMap<NodeId, u64>,
    /// The data that replicas may merge with each other.
    pub generation: Generation,
    /// Hosts that are about to leave or be evicted, each with the agent that is waiting for it. An entry expires with that agent.
    pub retiring: BTreeMap<NodeId, (NodeId, Boot)>,
    /// The directory was recovered without the states, so no durable actor may start.
    pub awaits_import: bool,
}

/// Data of an earlier generation may contain deleted or discarded states, so it is never merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Raised by every purge, adoption and recovery.
    pub number: u64,
    /// The replicas that take their data into this generation.
    pub kept_by: Vec<NodeId>,
    /// Whether an operator accepted the only host in `kept_by` as it was. Otherwise the generation began with a purge.
    pub is_adopted: bool,
    /// Tombstones from before this time, in seconds since 1970, have been purged.
    pub purged_before: u64,
}

/// A change of the replica set or of the [`ReplicaRecord`].
///
/// `number` is the [`StateCopies::number`](crate::state::StateCopies::number) that the proposer saw. The command is denied if it has
/// changed since then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaCommand {
    /// Begins to move the states to other hosts. It replaces a move that has not finished.
    Move {
        /// See above.
        number: u64,
        /// The new replica set.
        to: Vec<NodeId>,
    },
    /// A member of the new set has merged the old set. The move finishes when a majority has.
    Filled {
        /// The member.
        node: NodeId,
        /// See above.
        number: u64,
    },
    /// Raises the number, so that no request still counts on an acknowledgement that this replica has lost.
    Fence {
        /// The replica.
        node: NodeId,
        /// See above.
        number: u64,
    },
    /// Records a watermark that a replica has written to its disk.
    Watermark {
        /// The replica.
        node: NodeId,
        /// The generation of its data.
        generation: u64,
        /// The watermark.
        watermark: u64,
    },
    /// Asks for the replica to be moved off a host, or withdraws that request.
    Retire {
        /// The host.
        node: NodeId,
        /// The agent that waits for the move, or `None` to withdraw the request.
        by: Option<(NodeId, Boot)>,
    },
    /// Accepts the data of one host as the whole store.
    Adopt {
        /// The host.
        node: NodeId,
        /// See above.
        number: u64,
    },
    /// Removes old tombstones from all replicas.
    Purge {
        /// See above.
        number: u64,
        /// In seconds since 1970.
        before: u64,
    },
    /// Reserves an epoch under which an operator writes a state. It is answered by
    /// [`Answer::Granted`](crate::directory::Answer::Granted).
    ReserveEpoch {
        /// The global name.
        name: Arc<str>,
        /// If the name is free, it becomes dormant with this declaration.
        declaration: Option<Arc<Declaration>>,
    },
    /// Lets durable actors start again after a recovery without the states.
    EndImport,
    /// Precedes the first page of a table. The leader looks for unused pages only after it.
    UseTables,
    /// Makes lookups of names without a record search the store, because an import has stored an actor without one.
    OpenArchive,
}

/// How much of the store a replica has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The files are new, and the replica has not yet checked whether it had others before.
    #[default]
    Blank,
    /// It may have lost saves that it acknowledged, because its files were removed, damaged or replaced by an old copy.
    Lost,
    /// It is new and has not yet merged the other replicas.
    Filling,
    /// It was complete, and then it left the replica set.
    Outdated,
    /// It counts toward quorums.
    Complete,
}

impl Condition {
    /// Returns whether the replica still has every save that it acknowledged.
    #[must_use]
    pub const fn is_intact(self) -> bool {
        matches!(self, Self::Filling | Self::Outdated | Self::Complete)
    }

    /// Returns whether the replica has all the states of some point in time, so that a recovery can continue with it.
    #[must_use]
    pub const fn was_complete(self) -> bool {
        matches!(self, Self::Outdated | Self::Complete)
    }
}

/// A replica's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The number under which it serves requests, or 0 if it does not serve any.
    pub number: u64,
    /// How much of the store it has.
    pub condition: Condition,
    /// The saves that it is known to lack. It is at least 1 until the replica has compared itself with the others after a restart or
    /// a failed write.
    pub behind: u64,
    /// Why its disk does not take writes.
    pub fault: Option<String>,
    /// Whether only its checkpoints fail, so that it still acknowledges saves despite the fault.
    pub saves_continue: bool,
    /// A hash over the names and save ids of its states. It is missing if the replica cannot be opened.
    pub digest: Option<u64>,
    /// Milliseconds since its states last changed.
    pub quiet_ms: u64,
    /// Seconds since it began its last comparison with every other replica under the current number.
    pub compared_seconds: Option<u64>,
    /// The number of states.
    pub states: u64,
    /// Their size.
    pub bytes: u64,
    /// The number of tombstones that are old enough to be purged.
    pub old_tombstones: u64,
}

/// A request to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRequest {
    /// Answered by [`ReplicaReply::Report`].
    Report,
    /// The sender has stopped trying to deliver this many saves to the replica.
    Missed(u64),
    /// Takes a snapshot with this id and delays all acknowledgements until [`Self::Resume`]. Answered by [`ReplicaReply::Report`].
    Snapshot(u64),
    /// Ends the delay. It is refused if the delay has already expired.
    Resume(u64),
    /// Reads a snapshot. Answered by [`ReplicaReply::Page`].
    SnapshotPage {
        /// The snapshot.
        id: u64,
        /// The last name of the previous page.
        after: Option<Arc<str>>,
    },
    /// Releases a snapshot.
    DropSnapshot(u64),
    /// Lists the records of those ranges for which the replica has another digest. Answered by [`ReplicaReply::Differences`].
    Differences {
        /// The first range begins after this name, and each later one after its predecessor.
        after: Option<Arc<str>>,
        /// The sender's digests.
        ranges: Vec<RangeDigest>,
    },
    /// Reads a page of the due index. Answered by [`ReplicaReply::Due`].
    Due {
        /// The last entry of the previous page.
        after: Option<DueEntry>,
        /// The page ends with the first entry that is due later than this.
        until: UnixMillis,
    },
    /// Reads those of some records that a snapshot has. Answered by [`ReplicaReply::Page`].
    SnapshotRecords {
        /// The snapshot.
        id: u64,
        /// The names of the records.
        names: Vec<Arc<str>>,
    },
    /// Reads as many of some records as fit into a reply, also from a replica that has lost data. Answered by [`ReplicaReply::Page`].
    Records {
        /// It is refused under any other number of the replica set, because the data could then be of another generation.
        number: u64,
        /// The names of the records.
        names: Vec<Arc<str>>,
    },
    /// Merges whatever another replica still has, before an adoption. Answered by [`ReplicaReply::Report`].
    MergeRemains(NodeId),
}

/// The digest of a replica's records in a range of names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDigest {
    /// The last name of the range.
    pub last: Arc<str>,
    /// A hash over the names, the save ids and the promises.
    pub digest: u64,
}

/// The records in which a replica may differ from another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Differences {
    /// The records in the order of their names, without their states.
    pub records: Vec<(Arc<str>, StateRecord)>,
    /// The last name that was compared, or `None` if no name was.
    pub last: Option<Arc<str>>,
}

/// The answer to a [`ReplicaRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaReply {
    /// The request was carried out.
    Done,
    /// The replica's description of itself.
    Report(ReplicaReport),
    /// Records in the order of their names. The last page is empty.
    Page(Vec<(Arc<str>, StateRecord)>),
    /// The result of a comparison.
    Differences(Differences),
    /// Entries of the due index, in order.
    Due(Vec<DueEntry>),
}

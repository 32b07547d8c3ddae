//! The postcard messages that agents exchange on a control connection, in addition to those of [`odeon_protocol::peer`].

use crate::{
    error::CallError,
    storage::{EntryMark, SnapshotMeta, TypeConfig, Vote},
};
use odeon_cluster::directory::{Delta, History};
use odeon_protocol::{
    Boot, NodeId,
    peer::{PeerReply, PeerRequest},
};
use odeon_transport::{
    join::{JoinAttempt, JoinGrant, Refused},
    quic::Urgency,
    remote::ClientProof,
};
use openraft::raft::{
    AppendEntriesRequest, StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// A request between agents.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Peer(PeerRequest),
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    /// A part of a snapshot, numbered from 0. The last part carries the metadata in `end`. `transfer` identifies the transfer, because a
    /// message of an aborted one may arrive late.
    Snapshot {
        transfer: u64,
        number: u32,
        part: Vec<u8>,
        end: Option<Box<(Vote, SnapshotMeta)>>,
    },
    /// To the leader: a host wants to join.
    Join(Box<JoinAttempt>),
    /// Asks for the leader and the voters.
    WhoLeads,
    /// To a voter: subscribes to the deltas after this version. The reply is a stream of [`FollowStep`]s.
    Follow {
        after: u64,
    },
    /// To a voter: renews the sender's certificate. Carries the signing request in DER.
    Certify(Vec<u8>),
    /// From a leader whose disk is slow: start an election now.
    Stand,
    /// Asks for the agent's version and the time on its clock.
    About,
    /// Asks the agent to dial the sender's registered address from a new port, to test whether the sender is reachable.
    DialBack,
    /// To a voter: relays a request to the leader, which the sender cannot reach. See [`crate::shared::relay`].
    HandOn(PeerRequest),
    /// To the leader, from a voter: another host's relayed request, with the address that it came from.
    OnBehalf {
        of: NodeId,
        seen_at: SocketAddr,
        request: PeerRequest,
    },
    /// Between a single voter and its standby. See [`crate::shared::lineage`].
    History {
        standby: NodeId,
    },
    /// To the leader: checks the token of a remote client.
    VerifyClient(ClientProof),
    /// Carries the sender's last committed entry. See [`crate::log::fork`].
    Compare(EntryMark),
    /// This incarnation of the sender stops, because it has committed entries that the quorum lacks.
    Forked(Boot),
    /// From a leader whose Raft waits for a disk. See [`crate::raft::pulse`].
    Pulse(Vote),
    /// From a leader that is stopping or is no longer a voter: names its successor.
    Transfer(TransferLeaderRequest<TypeConfig>),
}

impl Request {
    /// Returns whether only members of the Raft group may send this request.
    pub(crate) const fn is_of_the_log(&self) -> bool {
        matches!(
            self,
            Self::Append(_)
                | Self::Vote(_)
                | Self::Snapshot { .. }
                | Self::Stand
                | Self::Compare(_)
                | Self::Forked(_)
                | Self::Pulse(_)
                | Self::Transfer(_)
        )
    }

    /// Returns the vote of the leader or candidate in whose name a plain Raft call is sent.
    pub(crate) fn vote(&self) -> Option<&Vote> {
        match self {
            Self::Append(rpc) => Some(&rpc.vote),
            Self::Vote(rpc) => Some(&rpc.vote),
            Self::Pulse(vote) => Some(vote),
            Self::Transfer(rpc) => Some(rpc.from_leader()),
            _ => None,
        }
    }

    /// Requests that the name directory needs to make progress are urgent, because the handlers of other requests may be waiting for them.
    /// An agent has few urgent requests in flight.
    pub(crate) const fn urgency(&self) -> Urgency {
        match self {
            Self::WhoLeads | Self::Peer(PeerRequest::Propose(_) | PeerRequest::Renew(_)) => Urgency::Urgent,
            Self::HandOn(_) | Self::OnBehalf { .. } | Self::History { .. } => Urgency::Urgent,
            request if request.is_of_the_log() => Urgency::Urgent,
            _ => Urgency::Ordinary,
        }
    }
}

/// The answer to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ConventionReply {
    Peer(PeerReply),
    Append(StreamAppendResult<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
    /// The part of the snapshot was received.
    Part,
    /// The snapshot is installed.
    Snapshot(Vote),
    Joined(Box<Result<JoinGrant, Refused>>),
    Leader(Leadership),
    Certified {
        leaf: Vec<u8>,
    },
    Done,
    /// The request was refused, with a message for the operator.
    Refused(String),
    About(About),
    /// The address that was dialled, and the result.
    DialledBack {
        address: String,
        outcome: Result<(), String>,
    },
    History(History),
    /// Whether the proof is valid, or `None` if the token is unknown.
    Verified(Option<bool>),
    Compared(Box<Comparison>),
    /// The voter follows the sender. It carries the latency of the voter's disk.
    Pulse(Duration),
    Transfer(TransferLeaderResponse<TypeConfig>),
}

/// An agent's description of itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct About {
    pub(crate) version: String,
    /// Microseconds since 1970.
    pub(crate) wall: u64,
}

impl ConventionReply {
    /// Converts a refusal or a reply of the wrong type to an error.
    pub(crate) fn unexpected(&self, node: NodeId) -> CallError {
        let why = match self {
            Self::Refused(why) => why.clone(),
            _ => "the reply does not match the request".into(),
        };
        CallError::Unanswered { node, why }
    }
}

/// One agent's view of the leader and the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) voters: Vec<NodeId>,
    /// The standbys, which follow the log so that they can replace a lost voter.
    pub(crate) stand_bys: Vec<NodeId>,
    /// The log entry that set the voters and the standbys. A standby that is catching up knows the current leader, but old voters.
    pub(crate) members_since: LogPosition,
}

/// The position of a log entry. Later positions compare as greater, also across recoveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogPosition {
    pub(crate) recovery: u64,
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// One message of the change stream.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FollowStep {
    /// A part of a snapshot of the name directory, and whether it is the last.
    Snapshot { part: Vec<u8>, last: bool },
    /// Consecutive deltas.
    Deltas(Vec<Arc<Delta>>),
    /// The current leadership. It is sent at least once a second, so a silent stream is broken.
    Leadership(Leadership),
}

/// The reply to [`Request::Compare`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// Whether the asker's entry contradicts the committed entries of the host that replies.
    pub(crate) is_contradicted: bool,
    /// That host's last committed entry.
    pub(crate) committed: Option<EntryMark>,
    /// Its history with the asker's watermark, which is still there when the entries have been purged.
    pub(crate) history: History,
}

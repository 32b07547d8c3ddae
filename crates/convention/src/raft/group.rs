//! Starts the name directory's Raft group and transports its messages.
//!
//! The Raft client never dials. It uses the peer's existing control connection and fails immediately if there is none, so a dead voter
//! never delays a round among the others. The heartbeat interval and the election timeouts are also set here.

use crate::{
    peers::connections::PeerConnections,
    raft::group_commit::GroupCommit,
    runtime::{ANSWER_WAIT, WRITE_WAIT},
    storage::{self, Medium, RaftLog, RaftSnapshot, SharedMachine, TypeConfig, Vote},
    wire::{ConventionReply, Request},
};
use odeon_cluster::{directory::Directory, lease::TIMING, slow_disks::DiskPacing};
use odeon_protocol::{NodeId, limits::CONTROL_BYTES_MAX};
use odeon_sys::clock::{now, random};
use openraft::{
    Config, EmptyNode, RaftNetworkFactory, RaftNetworkV2, SnapshotPolicy,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, NetSnapshot, RPCOption},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
    rt::WatchReceiver,
};
use parking_lot::Mutex;
use postcard::experimental::serialized_size;
use std::{
    collections::BTreeSet,
    future::Future,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::watch;

pub(crate) type Raft = openraft::Raft<TypeConfig, SharedMachine>;

/// Entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 2000;
/// Entries kept behind a snapshot, for voters that lag.
const KEPT_BEHIND_SNAPSHOT: u64 = 1000;
/// The maximum number of entries in one message. Each may hold a thousand commands.
const ENTRIES_PER_MESSAGE: u64 = 64;
/// The delay between two attempts to reach an unresponsive voter.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The timeout for sending one part of a snapshot, and for installing the whole snapshot.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(20);

/// This agent's Raft instance. It exists even while the agent is not a voter.
#[derive(Clone)]
pub(crate) struct RaftGroup {
    pub(crate) raft: Raft,
    pub(crate) machine: SharedMachine,
    pub(crate) log: RaftLog,
    pub(crate) group_commit: GroupCommit,
    pub(crate) pacing: Arc<Mutex<DiskPacing>>,
    pub(crate) peers: Weak<PeerConnections>,
}

impl RaftGroup {
    /// Returns the voters according to the newest membership entry.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().map(NodeId).collect()
    }
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Group")
    }
}

/// Opens the log and resumes this agent's Raft instance.
pub(crate) async fn start(
    me: NodeId,
    medium: &Medium,
    peers: Arc<PeerConnections>,
    version: Arc<watch::Sender<u64>>,
) -> Result<RaftGroup, GroupError> {
    let network = VoterNetwork { peers, pacing: Arc::default() };
    let peers = Arc::downgrade(&network.peers);
    let pacing = network.pacing.clone();
    Ok(RaftGroup { peers, pacing, ..start_with(me, medium, network, version).await? })
}

async fn start_with(
    me: NodeId,
    medium: &Medium,
    network: impl RaftNetworkFactory<TypeConfig, Network: NetSnapshot<TypeConfig, SnapshotData = Directory>>,
    version: Arc<watch::Sender<u64>>,
) -> Result<RaftGroup, GroupError> {
    let (log, machine) = storage::open(medium, version)?;
    let config = Arc::new(config().validate().map_err(|error| GroupError::Raft(error.to_string()))?);
    let raft = Raft::new(me.0, config, network, log.clone(), machine.clone())
        .await
        .map_err(|error| GroupError::Raft(error.to_string()))?;
    let group_commit = GroupCommit::start(raft.clone());
    Ok(RaftGroup { raft, machine, log, group_commit, pacing: Arc::default(), peers: Weak::new() })
}

/// The reason why the Raft instance could not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GroupError {
    #[error(transparent)]
    Store(#[from] storage::OpenError),
    #[error("failed to start the name directory's Raft group: {0}")]
    Raft(String),
}

fn config() -> Config {
    let millis = |span: Duration| span.as_millis() as u64;
    Config {
        cluster_name: "odeon".into(),
        heartbeat_interval: millis(TIMING.heartbeat),
        election_timeout_min: millis(TIMING.election_min),
        election_timeout_max: millis(TIMING.election_max),
        install_snapshot_timeout: millis(SNAPSHOT_WAIT),
        max_payload_entries: ENTRIES_PER_MESSAGE,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        replication_lag_threshold: SNAPSHOT_EVERY * 2,
        max_in_snapshot_log_to_keep: KEPT_BEHIND_SNAPSHOT,
        // `LineageCheck` enables elections.
        enable_elect: false,
        enable_leader_restore: Some(false),
        // A follower's log goes back if its data directory is replaced by an old copy. The leader must then send the entries again.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

#[derive(Debug)]
struct VoterNetwork {
    pacing: Arc<Mutex<DiskPacing>>,
    peers: Arc<PeerConnections>,
}

impl RaftNetworkFactory<TypeConfig> for VoterNetwork {
    type Network = VoterClient;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> VoterClient {
        VoterClient { pacing: self.pacing.clone(), peers: self.peers.clone(), target: NodeId(target) }
    }
}

/// The Raft client for one voter.
#[derive(Debug)]
struct VoterClient {
    pacing: Arc<Mutex<DiskPacing>>,
    peers: Arc<PeerConnections>,
    target: NodeId,
}

type RpcError = RPCError<TypeConfig>;

impl VoterClient {
    async fn ask(&self, request: &Request, within: Duration) -> Result<ConventionReply, Unreachable<TypeConfig>> {
        self.peers.ask_connected(self.target, request, within).await.map_err(|error| Unreachable::new(&error))
    }

    /// Sends a snapshot in parts. Each part is encoded just before it is sent, so that this thread is not blocked for long.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Result<ConventionReply, Unreachable<TypeConfig>> {
        let transfer = random();
        let mut parts = snapshot.snapshot.parts().zip(0..).peekable();
        let mut reply = ConventionReply::Part;
        while let Some((part, number)) = parts.next().filter(|_| matches!(reply, ConventionReply::Part)) {
            let end = parts.peek().is_none().then(|| Box::new((vote, snapshot.meta.clone())));
            let request = Request::Snapshot { transfer, number, part: part.encode(), end };
            reply = self.ask(&request, SNAPSHOT_WAIT).await?;
        }
        Ok(reply)
    }
}

fn unexpected(reply: &ConventionReply) -> NetworkError<TypeConfig> {
    NetworkError::from_string(format!("unexpected reply: {reply:?}"))
}

impl RaftNetworkV2<TypeConfig> for VoterClient {
    type SnapshotData = Directory;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        // The reply names the last entry that was accepted, so Raft sends the rest next.
        while rpc.entries.len() > 1 && serialized_size(&rpc).is_ok_and(|bytes| bytes >= CONTROL_BYTES_MAX) {
            rpc.entries.truncate(rpc.entries.len() / 2);
        }
        let within = if rpc.entries.is_empty() { ANSWER_WAIT } else { WRITE_WAIT };
        match self.ask(&Request::Append(rpc), within).await? {
            ConventionReply::Append(answer) => Ok(answer.map_err(Into::into)),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, _: RPCOption) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let requested = now();
        let own_vote = rpc.vote;
        let own_log = rpc.last_log_id;
        self.pacing.lock().votes_requested(requested);
        match self.ask(&Request::Vote(rpc), WRITE_WAIT).await? {
            ConventionReply::Vote(answer) => {
                if answer.vote_granted {
                    self.pacing.lock().vote_granted(requested, now());
                } else if answer.last_log_id > own_log {
                    self.pacing.lock().refused_by_longer_log(now());
                } else if answer.last_log_id < own_log && answer.vote > own_vote {
                    self.pacing.lock().overtaken_by_shorter_log();
                }
                Ok(answer)
            }
            other => Err(unexpected(&other).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = self.send_snapshot(vote, snapshot) => match answer? {
                ConventionReply::Snapshot(vote) => Ok(SnapshotResponse { vote }),
                other => Err(unexpected(&other).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        match self.ask(&Request::Transfer(rpc), WRITE_WAIT).await? {
            ConventionReply::Transfer(answer) => Ok(answer),
            other => Err(unexpected(&other).into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_sys::medium::SimulatedDisk;
    use openraft::{
        Entry, EntryPayload, LogId, ServerState,
        storage::{RaftLogStorage, RaftLogStorageExt},
    };

    /// A network on which every peer is unreachable.
    struct NobodyReached;

    impl RaftNetworkFactory<TypeConfig> for NobodyReached {
        type Network = Self;

        async fn new_client(&mut self, _: u64, _: &EmptyNode) -> Self {
            Self
        }
    }

    fn unreachable() -> Unreachable<TypeConfig> {
        Unreachable::from_string("nobody is there")
    }

    impl RaftNetworkV2<TypeConfig> for NobodyReached {
        type SnapshotData = Directory;

        async fn append_entries(
            &mut self,
            _: AppendEntriesRequest<TypeConfig>,
            _: RPCOption,
        ) -> Result<AppendResult<TypeConfig>, RpcError> {
            Err(unreachable().into())
        }

        async fn vote(
            &mut self,
            _: VoteRequest<TypeConfig>,
            _: RPCOption,
        ) -> Result<VoteResponse<TypeConfig>, RpcError> {
            Err(unreachable().into())
        }

        async fn full_snapshot(
            &mut self,
            _: Vote,
            _: RaftSnapshot,
            _: impl Future<Output = ReplicationClosed> + Send + 'static,
            _: RPCOption,
        ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
            Err(unreachable().into())
        }
    }

    /// Otherwise it would serve reads and renewals from its applied state, which may be older than its commits.
    #[tokio::test(start_paused = true)]
    async fn a_restarted_leader_leads_only_after_reelection() {
        let medium = Medium::Simulated(SimulatedDisk::default());
        let version = Arc::new(watch::Sender::new(0));
        let (mut log, _machine) = storage::open(&medium, version.clone()).unwrap();
        let voters = BTreeSet::from([1, 2, 3]).into();
        let first = Entry {
            log_id: LogId::new(storage::LeaderId { term: 4, node_id: 1 }, 0),
            payload: EntryPayload::Membership(voters),
        };
        log.save_vote(&Vote::new_committed(4, 1)).await.unwrap();
        log.blocking_append([first]).await.unwrap();
        log.close().await;
        let group = start_with(NodeId(1), &medium, NobodyReached, version).await.unwrap();
        group.raft.runtime_config().elect(true);
        let mut metrics = group.raft.metrics();
        let stands = metrics.wait_until(|now| now.current_term > 4 || now.state == ServerState::Leader).await.unwrap();
        assert_eq!(stands.state, ServerState::Candidate, "the leader must not resume its old term");
    }
}

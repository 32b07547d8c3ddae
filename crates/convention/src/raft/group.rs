//! Starts the name directory's Raft group and transports its messages.
//!
//! The Raft client never dials. It uses the peer's existing control connection and fails immediately if there is none, so a dead voter
//! never delays a round among the others. The heartbeat interval and the election timeouts are also set here.

use crate::{
    peers::connections::PeerConnections,
    raft::group_commit::GroupCommit,
    runtime::{ANSWER_WAIT, WRITE_WAIT},
    storage::{self, Medium, RaftLog, SharedMachine, TypeConfig, Vote},
    wire::{ConventionReply, Request},
};
use odeon_cluster::{lease::TIMING, slow_disks::DiskPacing};
use odeon_protocol::{NodeId, limits::CONTROL_BYTES_MAX};
use odeon_sys::clock::{now, random};
use openraft::{
    Config, EmptyNode, RaftNetwork, RaftNetworkFactory, Snapshot, SnapshotPolicy,
    error::{
        Fatal, NetworkError, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
    },
    network::{Backoff, RPCOption},
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    future::Future,
    io,
    sync::{Arc, Weak, atomic::AtomicBool},
    time::Duration,
};
use tokio::sync::watch;

pub(crate) type Raft = openraft::Raft<TypeConfig>;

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
    /// Set while a stopping leader waits for its successor. It appends nothing then, because a successor that lacks an entry loses the
    /// election.
    pub(crate) is_stepping_down: Arc<AtomicBool>,
}

impl RaftGroup {
    /// Returns the voters according to the newest membership entry.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.raft.metrics().borrow().membership_config.voter_ids().map(NodeId).collect()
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
    let (peers, pacing) = (Arc::downgrade(&network.peers), network.pacing.clone());
    Ok(RaftGroup { peers, pacing, ..start_with(me, medium, network, version).await? })
}

async fn start_with(
    me: NodeId,
    medium: &Medium,
    network: impl RaftNetworkFactory<TypeConfig>,
    version: Arc<watch::Sender<u64>>,
) -> Result<RaftGroup, GroupError> {
    let (log, machine) = storage::open(medium, version)?;
    log.stand_again(me.0);
    let config = Arc::new(config().validate().map_err(|error| GroupError::Raft(error.to_string()))?);
    let raft = Raft::new(me.0, config, network, log.clone(), machine.clone())
        .await
        .map_err(|error| GroupError::Raft(error.to_string()))?;
    let group_commit = GroupCommit::start(raft.clone());
    Ok(RaftGroup {
        raft,
        machine,
        log,
        group_commit,
        pacing: Arc::default(),
        peers: Weak::new(),
        is_stepping_down: Arc::default(),
    })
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

type RpcError<E = RaftError<u64>> = RPCError<u64, EmptyNode, E>;

impl VoterClient {
    async fn ask(&self, request: &Request, within: Duration) -> Result<ConventionReply, Unreachable> {
        self.peers.ask_connected(self.target, request, within).await.map_err(|error| Unreachable::new(&error))
    }

    /// Sends a snapshot in parts. Each part is encoded just before it is sent, so that this thread is not blocked for long.
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot<TypeConfig>) -> Result<ConventionReply, Unreachable> {
        let (transfer, mut parts) = (random(), snapshot.snapshot.parts().zip(0..).peekable());
        let mut reply = ConventionReply::Part;
        while let Some((part, number)) = parts.next().filter(|_| matches!(reply, ConventionReply::Part)) {
            let end = parts.peek().is_none().then(|| Box::new((vote, snapshot.meta.clone())));
            let request = Request::Snapshot { transfer, number, part: part.encode(), end };
            reply = self.ask(&request, SNAPSHOT_WAIT).await?;
        }
        Ok(reply)
    }
}

fn unexpected<E: std::error::Error>(reply: &ConventionReply) -> RpcError<E> {
    NetworkError::new(&io::Error::other(format!("unexpected reply: {reply:?}"))).into()
}

impl RaftNetwork<TypeConfig> for VoterClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        let entries = rpc.entries.len() as u64;
        let request = Request::Append(rpc);
        if entries > 1 && postcard::experimental::serialized_size(&request).is_ok_and(|bytes| bytes > CONTROL_BYTES_MAX)
        {
            return Err(PayloadTooLarge::new_entries_hint(entries / 2).into());
        }
        match self.ask(&request, if entries == 0 { ANSWER_WAIT } else { WRITE_WAIT }).await? {
            ConventionReply::Append(answer) => Ok(answer),
            other => Err(unexpected(&other)),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
        let (requested, own_vote, own_log) = (now(), rpc.vote, rpc.last_log_id);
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
            other => Err(unexpected(&other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = self.send_snapshot(vote, snapshot) => match answer? {
                ConventionReply::Snapshot(vote) => Ok(SnapshotResponse { vote }),
                other => Err(NetworkError::new(&io::Error::other(format!("unexpected reply: {other:?}"))).into()),
            },
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRY_DELAY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_sys::medium::SimulatedDisk;
    use openraft::{
        Entry, EntryPayload, LeaderId, LogId, ServerState,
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

    fn unreachable() -> Unreachable {
        Unreachable::new(&io::Error::other("nobody is there"))
    }

    impl RaftNetwork<TypeConfig> for NobodyReached {
        async fn append_entries(
            &mut self,
            _: AppendEntriesRequest<TypeConfig>,
            _: RPCOption,
        ) -> Result<AppendEntriesResponse<u64>, RpcError> {
            Err(unreachable().into())
        }

        async fn vote(&mut self, _: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
            Err(unreachable().into())
        }

        async fn full_snapshot(
            &mut self,
            _: Vote,
            _: Snapshot<TypeConfig>,
            _: impl Future<Output = ReplicationClosed> + Send + 'static,
            _: RPCOption,
        ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
            Err(unreachable().into())
        }
    }

    /// Otherwise it would serve reads and renewals from its applied state, which may be older than its commits.
    #[tokio::test(start_paused = true)]
    async fn a_restarted_leader_leads_only_after_reelection() {
        let (medium, version) = (Medium::Simulated(SimulatedDisk::default()), Arc::new(watch::Sender::new(0)));
        let (mut log, _machine) = storage::open(&medium, version.clone()).unwrap();
        let voters = openraft::Membership::new(vec![BTreeSet::from([1, 2, 3])], ());
        let first = Entry { log_id: LogId::new(LeaderId::new(4, 1), 0), payload: EntryPayload::Membership(voters) };
        log.save_vote(&Vote::new_committed(4, 1)).await.unwrap();
        log.blocking_append([first]).await.unwrap();
        log.close().await;
        let group = start_with(NodeId(1), &medium, NobodyReached, version).await.unwrap();
        group.raft.runtime_config().elect(true);
        let mut metrics = group.raft.metrics();
        let stands = metrics.wait_for(|now| now.current_term > 4 || now.state == ServerState::Leader).await.unwrap();
        assert_eq!(stands.state, ServerState::Candidate, "the leader must not resume its old term");
    }
}

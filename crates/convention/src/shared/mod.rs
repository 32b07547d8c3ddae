//! The state that the convention's tasks and handles share.

pub(crate) mod forks;
pub(crate) mod gossip;
pub(crate) mod leading;
pub(crate) mod lease;
pub(crate) mod lineage;
pub(crate) mod missing;
pub(crate) mod proposals;
pub(crate) mod relay;
mod seed_checks;

use crate::{
    error::BootEnd,
    identity::DataDir,
    peers::{connections::PeerConnections, own_ip},
    raft::{copies::DirectoryCopies, group::RaftGroup, leadership::LeadershipView},
    shared::{
        forks::ForkCheck, gossip::GossipView, leading::Leading, lease::Lease, lineage::LineageCheck,
        missing::MissingLinks, proposals::Proposals,
    },
};
use odeon_cluster::directory::{Command, Role};
use odeon_protocol::{Boot, ConventionId, NodeId, Time, migrate::Revision};
use odeon_sys::medium::Medium;
use odeon_transport::tls::Identity;
use seed_checks::SeedChecks;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::sync::CancellationToken;

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct ConventionCore {
    pub(crate) me: NodeId,
    pub(crate) boot: Boot,
    pub(crate) convention: ConventionId,
    pub(crate) data: DataDir,
    /// The storage for this host's replica of the durable states, if it has one.
    pub(crate) states: Medium,
    pub(crate) identity: Arc<Identity>,
    pub(crate) copies: Arc<DirectoryCopies>,
    /// This agent's Raft instance, if it joined with a voter token.
    pub(crate) group: Option<RaftGroup>,
    pub(crate) leadership: LeadershipView,
    pub(crate) lineage: LineageCheck,
    pub(crate) forks: ForkCheck,
    /// The address that other agents should dial.
    pub(crate) advertise: Option<String>,
    pub(crate) witness: bool,
    pub(crate) proposals: Proposals,
    pub(crate) peers: Arc<PeerConnections>,
    pub(crate) seen: GossipView,
    pub(crate) missing: MissingLinks,
    pub(crate) seed_checks: SeedChecks,
    pub(crate) leading: Leading,
    pub(crate) lease: watch::Sender<Lease>,
    pub(crate) over: watch::Sender<Option<BootEnd>>,
    pub(crate) ready: watch::Sender<bool>,
    /// Set while the agent stops: whether the other hosts can continue without its vote.
    pub(crate) handed_over: watch::Sender<Option<bool>>,
    /// The time of the last call to [`ConventionCore::serves`], or 0 if it was never called.
    pub(crate) served: AtomicU64,
    /// Notified when the named actors of a lost lease are no longer running.
    pub(crate) rested: Notify,
    pub(crate) stop: CancellationToken,
    /// Cancelled when every task of the convention has ended.
    pub(crate) stopped: CancellationToken,
    pub(crate) requests: AtomicU64,
    /// Limits the number of concurrent dial-backs, with which other agents test whether they are reachable.
    pub(crate) dial_backs: Arc<Semaphore>,
}

/// If the router is stalled for this long, the lease is no longer renewed, and other hosts take over the names.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// In a smaller cluster, connections between all hosts cost little.
const LARGE_CLUSTER_HOSTS: usize = 12;

impl ConventionCore {
    /// Records that the controller and the router are making progress.
    pub(crate) fn serves(&self) {
        self.served.store(odeon_sys::clock::now().as_nanos(), Ordering::Relaxed);
    }

    /// Returns whether the controller or the router is stalled, which makes this host's actors unreachable.
    pub(crate) fn is_stalled(&self) -> bool {
        let served = self.served.load(Ordering::Relaxed);
        served != 0 && odeon_sys::clock::now().since(Time::from_nanos(served)) > STALLED_AFTER
    }

    /// Returns whether the incarnation may be alive, as far as this agent knows.
    pub(crate) fn may_live(&self, node: NodeId, boot: Boot) -> bool {
        self.copies.read(|directory| directory.member(node).is_none() || directory.boot_lives(node, boot))
    }

    /// Returns whether a host is one of many with which this agent exchanges little more than gossip.
    pub(crate) fn is_rarely_called(&self, node: NodeId) -> bool {
        let hosts = match self.copies.read(|directory| directory.hosts().count()) {
            // A new agent dials its first hosts before it has the name directory.
            0 => self.data.belonging().map_or(0, |belonging| belonging.peers.len()),
            hosts => hosts,
        };
        hosts >= LARGE_CLUSTER_HOSTS && {
            let voters = self.leadership.voters();
            !voters.contains(&node) && !voters.contains(&self.me)
        }
    }

    /// Returns the agents to follow or to ask, in order of preference.
    pub(crate) fn sources(&self) -> Vec<NodeId> {
        let leader = self.leadership.leader();
        let voters = self.leadership.voters();
        let mut known: BTreeSet<NodeId> = voters.clone();
        self.copies.read(|directory| {
            let hosts = directory.hosts().filter(|host| host.role == Role::Voter && !host.dead);
            known.extend(hosts.map(|host| host.node));
        });
        known.extend(self.data.belonging().into_iter().flat_map(|belonging| belonging.peers).map(|peer| peer.node));
        if self.peers.recovery.number() != 0 {
            // A restored name directory starts on a host that no agent knew before.
            known.extend(self.peers.connected().into_iter().map(|(node, _)| node));
        }
        known.remove(&self.me);
        let mut sources: Vec<NodeId> = known.into_iter().collect();
        // Cache the keys, because connections may open or close during the sort.
        sources.sort_by_cached_key(|node| {
            let connected = self.peers.connected_to(*node).is_some();
            (Some(*node) != leader, !voters.contains(node), !connected)
        });
        sources
    }

    /// Returns the command that registers this incarnation.
    pub(crate) fn start_at(&self, address: String) -> Command {
        let node = self.me;
        let boot = self.boot;
        let revision = Revision::CURRENT;
        let witness = self.witness;
        Command::BootStarted { node, boot, address, revision, witness }
    }

    /// Returns the address that this agent advertises. Its IP is unspecified if only the peers can observe it.
    pub(crate) fn advertised_address(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.peers.listens_on().to_string())
    }

    /// Returns the address to register when no peer can observe it, as for a founder or for a leader that is starting. If the agent listens
    /// on all interfaces, this is the address from which it reaches other hosts.
    pub(crate) fn own_address(&self) -> String {
        let listens = self.peers.listens_on();
        match &self.advertise {
            Some(address) => address.clone(),
            None if listens.ip().is_unspecified() => SocketAddr::new(own_ip::of(listens), listens.port()).to_string(),
            None => listens.to_string(),
        }
    }

    /// Returns whether a leader has recently renewed this agent's lease. Knowing a leader is not enough, because without a quorum every
    /// agent remembers the last leader indefinitely, including that leader.
    pub(crate) fn is_led(&self) -> bool {
        self.lease.borrow().pause_at > odeon_sys::clock::now()
    }
}

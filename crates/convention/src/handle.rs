//! The interface through which the rest of the agent uses the convention (cluster).

use crate::{
    Backup, OpenCall, ReplyTo,
    doctor::report::DoctorFacts,
    error::{BootEnd, CallError, ProposeError},
    health::{
        missing::MissingLink,
        status::{ClusterStamp, HostStatus, Status},
    },
    log::{
        backup::NoBackup,
        proposals::{self, NameLookup},
    },
    membership::tokens,
    peers::{
        links::{LinkStatus, Unsent},
        service::PeerService,
    },
    raft::copies::Changed,
    shared::{ConventionCore, lease::Lease},
};
use bytes::{Bytes, BytesMut};
use odeon_cluster::{
    Liveness, capability,
    directory::{Answer, Command, Denied, Directory, Member, NameRecord, RequestId, Role, Standing, Token, TokenId},
    host::{HostView, Load},
    voters::WELL,
};
use odeon_protocol::{
    Boot, ConventionId, NodeId, Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::medium::Medium;
use odeon_transport::quic::Undelivered;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::sync::watch;

/// The handle through which the rest of the agent uses the convention (cluster). Clones share the same state.
#[derive(Clone, Debug)]
pub struct ConventionHandle {
    pub(super) shared: Arc<ConventionCore>,
}

impl ConventionHandle {
    /// Returns this agent's node id.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.shared.me
    }

    /// Returns the id of this agent's current incarnation.
    #[must_use]
    pub fn boot(&self) -> Boot {
        self.shared.boot
    }

    /// Returns the cluster's id.
    #[must_use]
    pub fn id(&self) -> ConventionId {
        self.shared.convention
    }

    /// Returns the host's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.shared.data.host()
    }

    /// Returns the UDP address that this agent listens on.
    #[must_use]
    pub fn listens_on(&self) -> SocketAddr {
        self.shared.peers.listens_on()
    }

    /// Returns the storage for this host's replica of the durable states.
    pub fn states_medium(&self) -> Medium {
        self.shared.states.clone()
    }

    /// Returns a host's name for display.
    pub fn host_name(&self, node: NodeId) -> String {
        self.directory(|directory| {
            directory.member(node).map_or_else(|| format!("node {node}"), |member| member.name.clone())
        })
    }

    /// Finds a host by the name or id that an operator gave.
    pub fn host_named(&self, host: &str) -> Result<NodeId, Refusal> {
        let id = host.parse().ok().filter(|id: &NodeId| id.to_string() == host);
        let found = self.directory(|directory| {
            let named = directory.members().filter(|of| of.role.is_host() && (of.name == host || Some(of.node) == id));
            // Prefer a current member, because a host may reuse the name of one that has left.
            named.min_by_key(|member| member.standing != Standing::In).map(|member| member.node)
        });
        let text = format!("there is no host {host}. Run `odeon hosts` to list the hosts");
        found.ok_or(Refusal { reason: Reason::NoSuchActor, text })
    }

    /// Returns a host's liveness according to gossip.
    pub fn liveness(&self, node: NodeId) -> Liveness {
        self.shared.seen.liveness(node)
    }

    /// Returns the voters, as far as this agent knows.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.shared.leadership.voters()
    }

    /// Returns the voters if this agent leads and no change of the voters is in progress.
    pub fn voters_if_leading(&self) -> Option<BTreeSet<NodeId>> {
        let leadership = &self.shared.leadership;
        let is_elected = self.shared.leading.heard(self.shared.me).is_some();
        (is_elected && leadership.leads() && leadership.voters_are_settled()).then(|| leadership.voters())
    }

    /// Returns whether a host has recently renewed its lease with this agent, which leads.
    pub fn is_renewing(&self, node: NodeId) -> bool {
        node == self.shared.me || self.shared.leading.heard(node).is_some_and(|(silent, _)| silent < WELL)
    }

    /// Returns a [`RequestId`] that is unique within this incarnation.
    #[must_use]
    pub fn next_request(&self) -> RequestId {
        let number = self.shared.requests.fetch_add(1, Ordering::Relaxed);
        RequestId { node: self.shared.me, boot: self.shared.boot, number }
    }

    /// Registers the service that handles requests and frames from other agents.
    pub fn serve(&self, service: Arc<dyn PeerService>) {
        self.shared.peers.serve(service);
    }

    /// Proposes a command, and waits up to 5 s until the voters have committed and applied it.
    ///
    /// The command is retried unchanged if the leader changes. Claims carry a request id to make that safe.
    ///
    /// # Errors
    /// Returns `ProposeError::NoQuorum` if no quorum responds in time, in which case the command may still be applied later. Returns
    /// `ProposeError::Denied` if the name directory refuses the command.
    pub async fn propose(&self, command: Command) -> Result<Answer, ProposeError> {
        self.shared.proposals.propose(command).await
    }

    /// Like [`Self::propose`], but passes the result to `then`. The callback may run on any thread and must return quickly.
    pub fn submit(&self, command: Command, then: impl FnOnce(Result<Answer, ProposeError>) + Send + 'static) {
        self.shared.proposals.submit(command, then);
    }

    /// Reads this agent's local view of the name directory, which may be slightly stale. Keep `read` short, because it blocks writers.
    pub fn directory<T>(&self, read: impl FnOnce(&Directory) -> T) -> T {
        self.shared.copies.read(read)
    }

    /// Returns the current version of the local view, and the names that changed after `version`. `None` means that any name may have
    /// changed.
    pub fn changed_after(&self, version: u64) -> (u64, Option<Changed>) {
        self.shared.copies.changed_after(version)
    }

    /// Reads a name linearizably: from the leader, after a quorum has confirmed its leadership.
    ///
    /// # Errors
    /// Returns `ProposeError::NoQuorum` if no quorum responds in time.
    pub async fn linear_read_name(&self, name: &str) -> Result<Option<NameRecord>, ProposeError> {
        Ok(match self.look_up_name(name).await? {
            NameLookup::Found(record) => Some(*record),
            NameLookup::Free | NameLookup::MayBeArchived => None,
        })
    }

    /// Like [`Self::linear_read_name`], but also reports whether a name without a record may be archived.
    pub async fn look_up_name(&self, name: &str) -> Result<NameLookup, ProposeError> {
        proposals::read_name(&self.shared, name).await
    }

    /// Returns by how many microseconds another host's time of day is ahead of this host's, if it responds.
    pub async fn clock_ahead(&self, node: NodeId) -> Option<i64> {
        crate::doctor::clock_ahead(&self.shared, node).await
    }

    /// Returns whether a host has stopped because of a fork, and has not rejoined since.
    pub fn has_forked(&self, host: &str) -> bool {
        self.host_named(host).is_ok_and(|node| super::log::fork::has_stopped(&self.shared, node))
    }

    /// Returns the sustained latency of the writes to this host's Raft log.
    pub fn write_latency(&self) -> Duration {
        self.shared.group.as_ref().map(|group| group.log.write_times().sustained(super::now())).unwrap_or_default()
    }

    /// Subscribes to the version of the local view of the name directory.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.copies.changes()
    }

    /// Subscribes to this agent's lease, which determines how long its named actors may run.
    #[must_use]
    pub fn lease(&self) -> watch::Receiver<Lease> {
        self.shared.lease.subscribe()
    }

    /// Records that the controller and the router are making progress. The router's thread calls this at the controller's request. If the
    /// calls stop, the lease is no longer renewed.
    pub fn serves(&self) {
        self.shared.serves();
    }

    /// Reports that the named actors of the lost lease are no longer running, so that the lease can continue with the new generation.
    pub fn rested(&self) {
        self.shared.rested.notify_one();
    }

    /// Subscribes to the end of this incarnation. The value is set when the incarnation has ended.
    ///
    /// The current value counts as a change, because the cluster can reject an agent before the rest of it has started and subscribed.
    #[must_use]
    pub fn over(&self) -> watch::Receiver<Option<BootEnd>> {
        let mut over = self.shared.over.subscribe();
        over.mark_changed();
        over
    }

    /// Ends this incarnation, as a rejection by the cluster does.
    #[cfg(feature = "simulation")]
    pub fn end_incarnation(&self, reason: BootEnd) {
        self.shared.over.send_replace(Some(reason));
    }

    /// Waits until this agent is ready: it is a member, its view of the name directory is current, and it holds a lease. If its arrival
    /// increases the voters to three or five, this also waits for that change.
    pub async fn ready(&self) {
        let mut ready = self.shared.ready.subscribe();
        tokio::select! {
            _ = ready.wait_for(|ready| *ready) => {}
            () = self.shared.stop.cancelled() => {}
        }
    }

    /// Returns whether this agent is ready. See [`ConventionHandle::ready`].
    #[must_use]
    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Returns the member hosts with the data that placement needs: liveness, capabilities, actor types and load.
    #[must_use]
    pub fn hosts(&self) -> Vec<HostView> {
        crate::health::status::hosts(&self.shared)
    }

    /// Subscribes to a counter that increases when this agent learns that a host's capabilities or actor types changed. Load is ignored.
    #[must_use]
    pub fn host_changes(&self) -> watch::Receiver<u64> {
        self.shared.peers.facts().changes()
    }

    /// Returns the status of every known member, for display.
    #[must_use]
    pub fn members(&self) -> Vec<HostStatus> {
        crate::health::status::members(&self.shared)
    }

    /// Returns a value that changes with the name directory, the leadership and the hosts, apart from their load. It costs much less than
    /// the lists of the hosts.
    #[must_use]
    pub fn stamp(&self) -> ClusterStamp {
        crate::health::status::stamp(&self.shared)
    }

    /// Returns the pairs of hosts in which one cannot reach the other, although other hosts reach both.
    #[must_use]
    pub fn missing_links(&self) -> Vec<MissingLink> {
        crate::health::missing::list(&self.shared)
    }

    /// Returns the problems with this host's secret file, and the other clusters that it has met.
    #[must_use]
    pub fn seed_problems(&self) -> Vec<odeon_protocol::api::Problem> {
        self.shared.seed_checks.problems(self.name(), odeon_sys::clock::now())
    }

    /// Returns whether this host's address was detected, because neither `--advertise` nor `--listen` gives one.
    #[must_use]
    pub fn is_address_detected(&self) -> bool {
        self.shared.advertise.is_none() && self.listens_on().ip().is_unspecified()
    }

    /// Returns a summary of the cluster for operators.
    #[must_use]
    pub fn status(&self) -> Status {
        crate::health::status::status(&self.shared)
    }

    /// Runs the cluster checks of `odeon doctor`. It queries the other hosts and asks some of them to dial back, which takes at most 7 s.
    pub async fn examine(&self) -> DoctorFacts {
        crate::doctor::examine(&self.shared).await
    }

    /// Replaces this host's capabilities, and publishes them to all agents.
    pub fn set_capabilities(&self, capabilities: capability::Map) {
        self.shared.peers.facts().set(|mine| mine.set_capabilities(&capabilities));
    }

    /// Publishes the actor types that this host's workers run to all agents.
    pub fn set_types(&self, types: BTreeSet<Arc<str>>) {
        self.shared.peers.facts().set(|mine| mine.set_types(types));
    }

    /// Publishes to all agents whether this host is draining and therefore accepts no new actors.
    pub fn set_draining(&self, draining: bool) {
        self.shared.peers.facts().set(|mine| mine.set_draining(draining));
    }

    /// Publishes to all agents whether this host's disk is full.
    pub fn set_disk_full(&self, is_full: bool) {
        self.shared.peers.facts().set(|mine| mine.set_disk_full(is_full));
    }

    /// Publishes to all agents whether this host has a listener for dead letters.
    pub fn set_hears_dead_letters(&self, hears: bool) {
        self.shared.peers.facts().set(|mine| mine.set_hears_dead_letters(hears));
    }

    /// Publishes this host's load to all agents.
    pub fn set_load(&self, load: Load) {
        self.shared.peers.facts().set(|mine| mine.set_load(load));
    }

    /// Sends a request to the [`PeerService`] of an agent, which may be this agent itself.
    ///
    /// # Errors
    /// Returns `CallError::Unreachable` if there is no connection, `CallError::Unanswered` if no reply arrives in the time `within`, and
    /// `CallError::Refused` if the agent refuses.
    pub async fn call(&self, node: NodeId, request: PeerRequest, within: Duration) -> Result<PeerReply, CallError> {
        self.shared.peers.call(node, request, within).await
    }

    /// Returns the incarnation of another host if it is alive.
    pub fn link_peer(&self, node: NodeId) -> Option<Boot> {
        let accepts = |member: &&Member| node != self.me() && !member.dead;
        self.directory(|directory| Some(directory.member(node).filter(accepts)?.boot))
    }

    /// Like [`Self::call`], but cheaper for placements of global names, which then use the data link. `boot` is the result
    /// of [`Self::link_peer`].
    pub async fn call_over_link(
        &self,
        node: NodeId,
        boot: Option<Boot>,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerReply, CallError> {
        match boot {
            Some(boot) => self.shared.peers.call_over_link(node, boot, request, within).await,
            None => self.call(node, request, within).await,
        }
    }

    /// Sends a request over the data link, without a task or a timeout. Returns `None` if it has to use [`Self::call`] instead.
    pub fn send_over_link(&self, node: NodeId, boot: Boot, request: &PeerRequest, then: ReplyTo) -> Option<OpenCall> {
        self.shared.peers.links.call(node, boot, request, then)
    }

    /// Queues a data frame for another agent, on the lane of its flow. If the link is down, frames wait for 10 s before they are taken
    /// back. See also [`PeerService::undelivered`].
    ///
    /// # Errors
    /// Returns the frame in an `Unsent` if the host is unknown or its queue is full. Urgent frames are accepted even if the queue is full.
    pub fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Unsent> {
        self.shared.peers.links.send(node, frame)
    }

    /// Queues either all of these small frames of one flow, or none. In the latter case, call [`ConventionHandle::send`] for each frame.
    pub fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool {
        self.shared.peers.links.send_run(node, run)
    }

    /// Returns how often a host has been suspected to be down, either by this agent or by others that notified it.
    #[must_use]
    pub fn suspicions(&self) -> u64 {
        self.shared.seen.suspicions()
    }

    /// Returns the number of bytes that other agents have not acknowledged.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.shared.peers.links.queued()
    }

    /// Removes and returns the unacknowledged frames for `node` that match `fits`. All other frames stay queued.
    #[must_use]
    pub fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered {
        self.shared.peers.links.take_back(node, fits)
    }

    /// Abandons the links to dead incarnations immediately, including all incarnations of the host up to `dead`. Later frames use links to
    /// their successors.
    pub fn renew_links(&self, host: NodeId, dead: Boot) {
        let may_live = |node, boot| self.shared.may_live(node, boot) && !(node == host && boot <= dead);
        self.shared.peers.links.look(&may_live);
    }

    /// Waits until the queue has room for a frame like `like`. Another sender may take the room first, so retry the send in a loop.
    pub async fn room(&self, node: NodeId, like: &[u8]) {
        self.shared.peers.links.room(node, like).await;
    }

    /// Returns the status of the data links that have been opened so far.
    #[must_use]
    pub fn links(&self) -> Vec<LinkStatus> {
        self.shared.peers.links.list()
    }

    /// Closes the data connection to another agent to simulate a fault. The next connection resumes the link. Returns whether there was
    /// one.
    #[must_use]
    pub fn close_link(&self, node: NodeId) -> bool {
        self.shared.peers.links.close(node)
    }

    /// Creates a join token and returns its text.
    ///
    /// # Errors
    /// Returns `ProposeError::NoQuorum` if no quorum responds in time, `ProposeError::Denied` if the name directory refuses, and
    /// `ProposeError::NoVoter` if this host cannot create a voter's token.
    pub async fn create_token(&self, role: Role, life: Duration, uses: Option<u32>) -> Result<String, ProposeError> {
        tokens::create(&self.shared, role, false, life, uses).await
    }

    /// Creates a token for remote clients that may deploy and operate the cluster.
    pub async fn create_admin_token(&self, life: Duration) -> Result<String, ProposeError> {
        tokens::create(&self.shared, Role::Client, true, life, None).await
    }

    /// Creates a token with which a remote client takes backups.
    pub async fn create_backup_token(&self, life: Duration) -> Result<String, ProposeError> {
        tokens::create(&self.shared, Role::Client, true, life, Token::BACKUP_USES).await
    }

    /// Returns all tokens that have not been revoked or removed.
    #[must_use]
    pub fn tokens(&self) -> Vec<Token> {
        self.directory(|directory| directory.tokens().cloned().collect())
    }

    /// Revokes a token.
    ///
    /// # Errors
    /// Fails like [`ConventionHandle::propose`]. An unknown token is denied.
    pub async fn revoke_token(&self, token: TokenId) -> Result<(), ProposeError> {
        self.propose(Command::RevokeToken { token }).await.map(drop)
    }

    /// Refuses to evict a host if no other host could take over its vote.
    pub fn may_evict(&self, node: NodeId) -> Result<(), ProposeError> {
        Ok(self.check_vote_can_move(node)?)
    }

    /// Evicts a host, which blocks it from the cluster.
    ///
    /// # Errors
    /// Fails like [`ConventionHandle::propose`]. An unknown host is denied.
    pub async fn evict(&self, node: NodeId) -> Result<(), ProposeError> {
        self.check_vote_can_move(node)?;
        self.propose(Command::Evict { node }).await.map(drop)
    }

    /// Returns a consistent snapshot of the name directory with its secrets, and whether it is known to be at most 2 s old. That is known
    /// if a quorum confirms this agent as the leader, or if its leader is replicating to it.
    ///
    /// # Errors
    /// Returns `NoBackup` if this host is neither a voter nor a standby.
    pub async fn backup(&self) -> Result<(Backup, bool), NoBackup> {
        crate::log::backup::take(&self.shared).await
    }

    /// Checks that this host may leave. A quorum must be reachable, and other hosts must be able to vote afterwards.
    ///
    /// # Errors
    /// Fails like [`ConventionHandle::propose`].
    pub async fn may_leave(&self) -> Result<(), ProposeError> {
        // Reading the empty name, which never exists, checks that a quorum is reachable.
        self.linear_read_name("").await?;
        self.directory(|directory| directory.may_leave(self.shared.me))?;
        Ok(self.check_vote_can_move(self.shared.me)?)
    }

    /// Checks that another host can take over from the only voter. The name directory cannot check this, because it learns late that a host
    /// is down.
    fn check_vote_can_move(&self, node: NodeId) -> Result<(), Denied> {
        let alone = self.shared.leadership.voters() == [node].into();
        let hosts = self.hosts();
        let could_vote = |host: &HostView| host.role == Role::Voter && host.liveness == Liveness::Up;
        let others = || hosts.iter().filter(|host| host.node != node);
        if !alone || others().next().is_none() || others().any(could_vote) {
            return Ok(());
        }
        let name = hosts.iter().find(|host| host.node == node).map(|host| host.name.clone());
        Err(Denied::OnlyVoter(name.unwrap_or_default()))
    }

    /// Leaves the cluster permanently. The agent must already have stopped its actors and released their names.
    ///
    /// # Errors
    /// Fails like [`ConventionHandle::propose`].
    pub async fn leave(&self) -> Result<(), ProposeError> {
        let proposed = self.propose(Command::Leave { node: self.shared.me }).await;
        // If the reply is lost, every retry is refused because this host has left. That confirms the command too.
        if *self.shared.over.borrow() != Some(BootEnd::NotMember) {
            proposed?;
        }
        if let Err(error) = self.shared.data.leave() {
            tracing::error!(%error, "left the cluster, but failed to record that in the data directory");
        }
        Ok(())
    }

    /// Begins to stop, and returns once the other hosts no longer need this one's vote. Returns `false` if they still do.
    pub async fn hand_over(&self) -> bool {
        self.shared.stop.cancel();
        let mut handed_over = self.shared.handed_over.subscribe();
        tokio::select! {
            biased;
            outcome = handed_over.wait_for(Option::is_some) => outcome.is_ok_and(|outcome| *outcome == Some(true)),
            () = self.shared.stopped.cancelled() => false,
        }
    }

    /// Waits until an evicted host no longer votes. Returns `false` if it still does.
    pub async fn until_vote_has_moved(&self, node: NodeId) -> bool {
        const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);
        let has_moved = async {
            while self.voters().contains(&node) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(super::tasks::HAND_VOTE_OVER, has_moved).await.is_ok()
    }

    /// Transfers the leadership if this agent has it, closes all connections and stops. The data directory is unlocked afterwards.
    pub async fn stop(&self) {
        self.shared.stop.cancel();
        self.shared.stopped.cancelled().await;
    }
}

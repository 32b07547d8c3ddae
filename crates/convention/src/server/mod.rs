//! Handles requests from other agents, and those that this agent sends to itself.

pub(crate) mod accept;

use crate::{
    doctor,
    error::BootEnd,
    health::gossip,
    log::{follow, fork, proposals},
    membership::{
        admission::{self, authority, seen_address},
        recovered, remote,
    },
    peers::{connections::Home, service::Answering},
    raft::pulse,
    shared::{ConventionCore, lineage, relay},
    storage::RaftSnapshot,
    wire::{ConventionReply, Request},
};
use odeon_cluster::{
    directory::{Command, Directory, Draft, Member, Role, Standing},
    lease::TIMING,
};
use odeon_protocol::{
    Boot, NodeId, Reason,
    control::{Refusal, encode},
    deployment::DeployStep,
    limits::{BATCH_MAX, LOG_BYTES},
    peer::{PeerReply, PeerRequest},
    replica::ReplicaCommand,
    rollout::RolloutStep,
};
use odeon_sys::{
    clock::{now, wall},
    task::boxed,
};
use odeon_transport::{
    quic::Publisher,
    tls::{PublicKey, Recovery},
};
use parking_lot::Mutex;
use std::{
    fmt::Display,
    net::SocketAddr,
    sync::{Arc, Weak},
};
use tokio::time::sleep;

/// The maximum encoded size of a proposal. Well-behaved agents stay near [`LOG_BYTES`].
const PROPOSAL_BYTES_MAX: usize = 4 * LOG_BYTES;

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) shared: Weak<ConventionCore>,
    /// The snapshot being received. There is at most one, because only the leader sends them.
    pub(crate) arriving: Mutex<Arriving>,
}

/// A partially received snapshot.
#[derive(Debug, Default)]
pub(crate) struct Arriving {
    transfer: u64,
    /// The number of the part that comes next.
    next: u32,
    draft: Draft,
}

impl Home for Server {
    fn answer(&self, from: NodeId, address: SocketAddr, request: Request) -> Answering<ConventionReply> {
        let Some(shared) = self.shared.upgrade() else {
            return Box::pin(async { ConventionReply::Refused("the agent is stopping".into()) });
        };
        match request {
            request if request.is_of_the_log() && !may_vote(&shared, from) => {
                tracing::warn!(%from, "refused a Raft request from a host that joined without a voter token");
                Box::pin(async { ConventionReply::Refused("only voters may send this request".into()) })
            }
            Request::Snapshot { transfer, number, part, end } => {
                let taken = self.take_part(transfer, number, &part, end.is_some());
                Box::pin(async move {
                    match (taken, end) {
                        (Ok(Some(snapshot)), Some(end)) => {
                            let (vote, meta) = *end;
                            if !is_own(from, &vote) {
                                return not_senders_vote(from, &vote);
                            }
                            if !shared.lineage.may_follow(&shared, from).await || !fork::logs_match(&shared, from).await
                            {
                                return unchecked_leader();
                            }
                            install(&shared, vote, RaftSnapshot { meta, snapshot }).await
                        }
                        (Ok(_), _) => ConventionReply::Part,
                        (Err(why), _) => ConventionReply::Refused(why),
                    }
                })
            }
            request => Box::pin(async move { answer(&shared, from, address, request).await }),
        }
    }

    fn subscribe(&self, from: NodeId, request: Request, publisher: Publisher) -> Answering<()> {
        let shared = self.shared.upgrade();
        Box::pin(async move {
            if let (Some(shared), Request::Follow { after }) = (shared, request)
                && let Err(error) = follow::lead_on(shared, after, publisher).await
            {
                tracing::debug!(%from, %error, "change stream follower disconnected");
            }
        })
    }

    fn datagram(&self, from: NodeId, body: &[u8]) {
        if let Some(shared) = self.shared.upgrade() {
            gossip::received(&shared, from, body);
        }
    }

    fn recovered(&self, later: Recovery) {
        if let Some(shared) = self.shared.upgrade() {
            recovered::meet(&shared, later);
        }
    }

    fn is_leased(&self) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.lease.borrow().pause_at > now())
    }

    fn kept_out(&self, why: &str) {
        let Some(shared) = self.shared.upgrade() else { return };
        if shared.over.borrow().is_none() {
            tracing::error!(why, "the cluster refuses this host's connections");
            shared.over.send_replace(Some(BootEnd::NotMember));
        }
    }

    fn may_live(&self, node: NodeId, boot: Boot) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.may_live(node, boot))
    }

    fn lease_of(&self, node: NodeId) -> u64 {
        let known = |shared: Arc<ConventionCore>| {
            shared.copies.read(|directory| directory.member(node).map(|member| member.generation))
        };
        self.shared.upgrade().and_then(known).unwrap_or_default()
    }

    fn is_rarely_called(&self, node: NodeId) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.is_rarely_called(node))
    }

    fn way_to(&self, node: NodeId) -> Option<(String, Boot)> {
        let shared = self.shared.upgrade()?;
        let known = shared.copies.read(|directory| {
            let member = directory.member(node).filter(|member| member.standing == Standing::In)?;
            Some((member.address.clone(), member.boot))
        });
        known.or_else(|| {
            let peers = shared.data.belonging()?.peers;
            peers.into_iter().find(|peer| peer.node == node).map(|peer| (peer.address, Boot(0)))
        })
    }
}

impl Server {
    /// Accepts the next part of a snapshot, and returns the name directory after the last part. Part 0 starts a new transfer.
    fn take_part(&self, transfer: u64, number: u32, part: &[u8], last: bool) -> Result<Option<Directory>, String> {
        let mut arriving = self.arriving.lock();
        if number == 0 {
            *arriving = Arriving { transfer, ..Arriving::default() };
        }
        if (transfer, number) != (arriving.transfer, arriving.next) {
            return Err(format!("snapshot part {number} arrived out of order"));
        }
        arriving.draft.take(part).map_err(|error| error.to_string())?;
        arriving.next += 1;
        Ok(if last { std::mem::take(&mut *arriving).draft.finish() } else { None })
    }

    /// Checks whether a member may connect. A host that the local view does not know has just joined, as its certificate proves. A host
    /// that left or was evicted may connect until another host has taken over its vote.
    pub(crate) fn admits(&self, node: NodeId) -> Result<(), String> {
        let Some(shared) = self.shared.upgrade() else { return Err("the agent is stopping".into()) };
        if shared.leadership.voters().contains(&node) {
            return Ok(());
        }
        shared.copies.read(|directory| match directory.member(node).map(|member| member.standing) {
            Some(Standing::Evicted) => Err("this host was evicted".into()),
            Some(Standing::Left) => Err("this host has left the cluster. Join again with a token".into()),
            Some(Standing::In) | None => Ok(()),
        })
    }
}

async fn answer(shared: &Arc<ConventionCore>, from: NodeId, address: SocketAddr, request: Request) -> ConventionReply {
    match request {
        Request::Peer(request) => ConventionReply::Peer(answer_peer(shared, from, address, request).await),
        Request::Join(attempt) => ConventionReply::Joined(Box::new(admission::admit(shared, *attempt).await)),
        Request::VerifyClient(proof) => ConventionReply::Verified(remote::verify(shared, &proof)),
        Request::WhoLeads => ConventionReply::Leader(shared.leadership.known()),
        Request::Certify(request) => certify(shared, from, &request),
        Request::Stand => stand(shared),
        Request::About => ConventionReply::About(doctor::about()),
        Request::DialBack => doctor::dial_back(shared, from).await,
        Request::HandOn(request) | Request::OnBehalf { request, .. } if !relay::may_go_round(&request) => {
            ConventionReply::Refused("this request cannot be relayed to the leader".into())
        }
        Request::HandOn(request) if shared.leadership.leads_by_log() => {
            ConventionReply::Peer(answer_peer(shared, from, address, request).await)
        }
        Request::HandOn(request) => relay::forward_to_leader(shared, from, address, request).await,
        Request::OnBehalf { of, seen_at, request } if shared.leadership.voters().contains(&from) => {
            ConventionReply::Peer(answer_peer(shared, of, seen_at, request).await)
        }
        Request::OnBehalf { .. } => ConventionReply::Refused("only a voter may relay requests".into()),
        Request::Compare(committed) => fork::compare(shared, from, committed),
        Request::Forked(boot) => fork::take_notice(shared, from, boot).await,
        Request::History { standby } => lineage::answer(shared, standby).await,
        Request::Append(_) if !shared.lineage.may_follow(shared, from).await => unchecked_leader(),
        Request::Append(ref rpc) if !fork::may_append(shared, from, rpc).await => unchecked_leader(),
        Request::Vote(_) if !fork::may_elect(shared, from).await => unchecked_leader(),
        Request::Pulse(_) | Request::Transfer(_) if shared.forks.suspects(from) => unchecked_leader(),
        Request::Append(_) | Request::Vote(_) | Request::Pulse(_) | Request::Transfer(_) => {
            answer_raft(shared, from, request).await
        }
        Request::Snapshot { .. } | Request::Follow { .. } => {
            ConventionReply::Refused("this request is not valid as a plain call".into())
        }
    }
}

/// Returns whether a host is eligible to vote. A host that the local view does not know may be the leader, whose log is longer.
fn may_vote(shared: &ConventionCore, node: NodeId) -> bool {
    shared.copies.read(|directory| directory.member(node).is_none_or(|member| member.role == Role::Voter))
}

fn no_voter() -> ConventionReply {
    ConventionReply::Refused("this agent is not a voter".into())
}

fn unchecked_leader() -> ConventionReply {
    ConventionReply::Refused("this host cannot confirm that the sender's log continues its own".into())
}

/// Returns whether a vote names its sender, as the vote of every leader and candidate does.
const fn is_own(from: NodeId, vote: &crate::storage::Vote) -> bool {
    vote.leader_id.node_id == from.0
}

fn not_senders_vote(from: NodeId, vote: &crate::storage::Vote) -> ConventionReply {
    tracing::warn!(%from, %vote, "refused a Raft request sent in the name of another host");
    ConventionReply::Refused("a host may send Raft requests only in its own name".into())
}

async fn answer_raft(shared: &ConventionCore, from: NodeId, request: Request) -> ConventionReply {
    let Some(group) = &shared.group else { return no_voter() };
    if let Some(vote) = request.vote()
        && !is_own(from, vote)
    {
        return not_senders_vote(from, vote);
    }
    let refused = |error: &dyn Display| ConventionReply::Refused(error.to_string());
    match request {
        Request::Append(rpc) => {
            let answer = group.raft.append_entries(rpc).await;
            if answer.is_ok() {
                shared.leadership.fed();
            }
            answer.map_or_else(|error| refused(&error), |answer| ConventionReply::Append(answer.map_err(Into::into)))
        }
        Request::Vote(rpc) => group.raft.vote(rpc).await.map_or_else(|error| refused(&error), ConventionReply::Vote),
        Request::Pulse(vote) => pulse::answer(group, vote),
        Request::Transfer(rpc) => {
            group.raft.handle_transfer_leader(rpc).await.map_or_else(|error| refused(&error), ConventionReply::Transfer)
        }
        _ => ConventionReply::Refused("this is not a Raft request".into()),
    }
}

async fn install(shared: &ConventionCore, vote: crate::storage::Vote, snapshot: RaftSnapshot) -> ConventionReply {
    let Some(group) = &shared.group else { return no_voter() };
    match group.raft.install_full_snapshot(vote, snapshot).await {
        Ok(response) => ConventionReply::Snapshot(response.vote),
        Err(error) => ConventionReply::Refused(error.to_string()),
    }
}

/// Issues a new certificate for the caller's key, if the caller is a member.
fn certify(shared: &ConventionCore, from: NodeId, request: &[u8]) -> ConventionReply {
    let Some(group) = &shared.group else { return no_voter() };
    let machine = group.machine.read();
    match sign(&machine.directory, from, request) {
        Some(leaf) => ConventionReply::Certified { leaf },
        None => ConventionReply::Refused("this agent cannot sign certificates now".into()),
    }
}

fn sign(directory: &Directory, node: NodeId, request: &[u8]) -> Option<Vec<u8>> {
    let member = directory.member(node).filter(|member| member.standing == Standing::In)?;
    let key = PublicKey::from_request(request).ok().filter(|key| key.hash() == member.key_hash)?;
    let leaf = authority(directory)?.issue(&key, member.role, wall()).ok()?;
    Some(leaf.to_vec())
}

/// Starts an election as soon as the other voters may grant their votes. A leader requests this if its disk is slow.
fn stand(shared: &ConventionCore) -> ConventionReply {
    let Some(group) = shared.group.clone() else { return no_voter() };
    tokio::spawn(boxed(async move {
        sleep(TIMING.election_max + TIMING.heartbeat).await;
        drop(group.raft.trigger().elect(false).await);
    }));
    ConventionReply::Done
}

async fn answer_peer(
    shared: &Arc<ConventionCore>,
    from: NodeId,
    address: SocketAddr,
    request: PeerRequest,
) -> PeerReply {
    match request {
        PeerRequest::Propose(commands) => propose(shared, from, address, commands).await,
        PeerRequest::ReadName(name) => match shared.leadership.confirm().await {
            Ok(()) => read_name(shared, &name),
            Err(hint) => PeerReply::NotLeader(hint),
        },
        PeerRequest::Renew(renewal) if renewal.node == from => match shared.leading.renew(shared, renewal).await {
            Some(answer) => PeerReply::Renewed(answer),
            None => PeerReply::NotLeader(shared.leadership.leader().filter(|leader| *leader != shared.me)),
        },
        PeerRequest::Renew(_) => refused(Reason::Protocol, "a host may renew only its own lease"),
        PeerRequest::Facts(digest) => shared.peers.facts().answer(&digest),
        request => match shared.peers.service() {
            Some(service) => service.call(from, request).await,
            None => refused(Reason::Unreachable, "the agent is still starting"),
        },
    }
}

fn read_name(shared: &ConventionCore, name: &str) -> PeerReply {
    let read = |directory: &Directory| match directory.name(name) {
        None if directory.has_archive() => PeerReply::NameMayBeArchived,
        record => PeerReply::Name(record.cloned().map(Box::new)),
    };
    shared.group.as_ref().map_or(PeerReply::Name(None), |group| read(&group.machine.read().directory))
}

fn refused(reason: Reason, text: &str) -> PeerReply {
    PeerReply::Refused(Refusal { reason, text: text.into() })
}

async fn propose(shared: &ConventionCore, from: NodeId, address: SocketAddr, mut commands: Vec<Command>) -> PeerReply {
    // Followers could never receive such an entry in time, which would block all later entries.
    if commands.len() > BATCH_MAX || encode(&commands).len() > PROPOSAL_BYTES_MAX {
        return refused(Reason::TooBig, "the proposal is too large for one log entry");
    }
    let Some(group) = shared.group.as_ref().filter(|_| shared.leadership.leads_by_log()) else {
        return PeerReply::NotLeader(shared.leadership.leader().filter(|leader| *leader != shared.me));
    };
    let not_its_own = {
        let directory = &group.machine.read().directory;
        if commands.iter().filter_map(Command::reports_on).any(|(_, epoch)| epoch > directory.epoch()) {
            // Either the previous leader granted this epoch and it is not applied here yet, or it was never granted.
            return PeerReply::NotLeader(None);
        }
        let proposer = directory.member(from);
        let may = |command: &&Command| {
            let is_involved = match command {
                // A leader that has just been replaced may still propose a move.
                Command::KeepStates { on, .. } => {
                    on.is_empty() || proposer.is_some_and(|member| member.role == Role::Voter)
                }
                Command::Deploy { name, step: DeployStep::Failed(_), .. }
                | Command::Rollout {
                    name, step: RolloutStep::Reviewed { .. } | RolloutStep::RevertLosesValues, ..
                } => directory.may_fail_rollout(from, name),
                _ => true,
            };
            may_propose(from, command)
                && may_govern(proposer, command)
                && is_involved
                && directory.may_report(from, command)
        };
        commands.iter().find(|command| from != shared.me && !may(command)).cloned()
    };
    if let Some(command) = not_its_own {
        tracing::warn!(%from, ?command, "refused a command that the agent is not allowed to propose");
        return refused(Reason::Protocol, "this agent is not allowed to propose that command");
    }
    for command in &mut commands {
        if let Command::BootStarted { address: advertised, .. } = command {
            *advertised = seen_address(advertised, address);
        }
    }
    match proposals::log_here(shared, group, commands).await {
        Ok(answers) => PeerReply::Answers(answers),
        Err(hint) => PeerReply::NotLeader(hint),
    }
}

/// Only member hosts may change the membership or create tokens, and only hosts that may vote may create voter tokens.
fn may_govern(proposer: Option<&Member>, command: &Command) -> bool {
    let is_in = proposer.is_some_and(|member| member.standing == Standing::In && member.role.is_host());
    match command {
        // A deployment runs code on the voters, which have the CA key.
        Command::Deploy { step: DeployStep::Begin(_) | DeployStep::Remove, .. }
        | Command::Rollout { step: RolloutStep::Begin(..) | RolloutStep::Abort(_) | RolloutStep::Discard, .. } => {
            is_in && proposer.is_some_and(|member| member.role == Role::Voter)
        }
        Command::Replicas(ReplicaCommand::Move { .. } | ReplicaCommand::Purge { .. }) => {
            proposer.is_some_and(|member| member.role == Role::Voter)
        }
        Command::Replicas(
            ReplicaCommand::Retire { .. }
            | ReplicaCommand::Adopt { .. }
            | ReplicaCommand::ReserveEpoch { .. }
            | ReplicaCommand::OpenArchive
            | ReplicaCommand::EndImport,
        ) => is_in,
        Command::CreateToken { token, .. } => {
            // An admin token can deploy, so it is worth as much as a voter's.
            is_in
                && (token.role != Role::Voter && !token.admin
                    || proposer.is_some_and(|member| member.role == Role::Voter))
        }
        Command::Evict { .. } | Command::RevokeToken { .. } | Command::Forget { .. } | Command::KeepStatesIn { .. } => {
            is_in
        }
        _ => true,
    }
}

/// Other agents may propose commands only on their own behalf. Cluster-wide decisions are reserved for the leader.
fn may_propose(from: NodeId, command: &Command) -> bool {
    match command {
        Command::BootStarted { node, .. } | Command::Leave { node } => *node == from,
        Command::Claim(claim) | Command::ClaimEpochs(claim) => claim.holder.node == from && claim.request.node == from,
        Command::Started { .. } | Command::StartFailed { .. } | Command::HandOver { .. } => true,
        Command::Released { .. } | Command::GivenUp { .. } | Command::Forget { .. } | Command::Archive { .. } => true,
        Command::Evict { .. } | Command::RevokeToken { .. } | Command::CreateToken { .. } => true,
        Command::Replicas(
            ReplicaCommand::Filled { node, .. }
            | ReplicaCommand::Fence { node, .. }
            | ReplicaCommand::Watermark { node, .. },
        ) => *node == from,
        Command::Replicas(ReplicaCommand::Retire { by: Some((by, _)), .. }) => *by == from,
        Command::KeepStates { .. } | Command::Replicas(_) => true,
        Command::Deploy { step: DeployStep::Checked(node, _) | DeployStep::Done(node), .. } => *node == from,
        Command::Deploy { .. } | Command::Rollout { .. } | Command::KeepStatesIn { .. } => true,
        Command::StatesFilled { node, .. } => *node == from,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::directory::{Secret, Token, TokenId};
    use odeon_protocol::migrate::Revision;

    #[test]
    fn only_members_admit_hosts_and_only_voters_create_voter_tokens() {
        let member = |role, standing| Member {
            node: NodeId(1),
            name: "one".into(),
            role,
            witness: false,
            key_hash: [0; 32],
            address: String::new(),
            boot: Boot(1),
            dead: false,
            generation: 1,
            standing,
            revision: Revision::FIRST,
        };
        let create = |role| Command::CreateToken {
            token: Token { id: TokenId(1), role, admin: false, expires: 9, uses: None },
            secret: Secret(Vec::new()),
            now: 1,
        };
        let made_by = |proposer: Option<Member>| {
            [Role::Voter, Role::Member, Role::Client].map(|role| may_govern(proposer.as_ref(), &create(role)))
        };
        assert_eq!(made_by(Some(member(Role::Voter, Standing::In))), [true, true, true]);
        assert_eq!(made_by(Some(member(Role::Member, Standing::In))), [false, true, true]);
        for outsider in [None, Some(member(Role::Client, Standing::In)), Some(member(Role::Voter, Standing::Evicted))] {
            assert_eq!(made_by(outsider.clone()), [false; 3], "{outsider:?}");
            assert!(!may_govern(outsider.as_ref(), &Command::Evict { node: NodeId(2) }), "{outsider:?}");
        }
    }
}

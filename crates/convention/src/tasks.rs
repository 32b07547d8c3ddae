//! The tasks that run on the convention's thread, from startup to shutdown.

use crate::{
    ConventionConfig,
    error::BootEnd,
    health::{facts, gossip, status},
    identity::{Belonging, KnownPeer},
    log::{elections, follow, leader, lease, proposals},
    membership::{
        certificates, find_leader,
        registration::{RETRY, register_incarnation},
        token_out,
    },
    raft::{compaction, group::RaftGroup},
    seeds,
    shared::{ConventionCore, proposals::Proposal},
    storage::TypeConfig,
    wire::{ConventionReply, Request},
};
use odeon_cluster::{
    HostView, Liveness,
    directory::{Answer, Command, Convention, Directory, Joiner, Role, Secret, Standing},
    voters::size,
};
use odeon_protocol::{NodeId, erase::CollectTree, migrate::Revision};
use odeon_sys::task::{boxed, run_blocking};
use odeon_transport::quic::ConnectionPurpose;
use openraft::{RaftMetrics, rt::WatchReceiver};
use std::{cmp::Reverse, collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

/// How long shutdown waits for the data links to deliver their frames.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stopping leader waits for its successor. This is enough for two elections.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(2);
/// How long to wait for another host to take over the only voter's vote.
pub(super) const HAND_VOTE_OVER: Duration = Duration::from_secs(20);
/// The interval for checking the membership.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long an agent that should become a voter waits for that before it reports ready.
const PROMOTION_WAIT: Duration = Duration::from_secs(15);
/// How long a new agent waits to hear from the running hosts.
const GOSSIP_WAIT: Duration = Duration::from_secs(3);

/// Runs all tasks until the agent stops, and then shuts them down in order.
pub(crate) async fn run(shared: Arc<ConventionCore>, config: ConventionConfig, queue: mpsc::Receiver<Proposal>) {
    let mut tasks = JoinSet::new();
    tasks.spawn(boxed(proposals::run(shared.clone(), queue)));
    let join_addresses = config.join.clone();
    let renews = config.join.clone();
    tasks.spawn(keep_up("follow", &shared, follow::follow));
    tasks.spawn(keep_up("find_leader", &shared, move |shared| find_leader::run(shared, join_addresses.clone())));
    tasks.spawn(keep_up("gossip", &shared, gossip::run));
    tasks.spawn(keep_up("elections", &shared, elections::run));
    tasks.spawn(keep_up("facts", &shared, facts::spread));
    tasks.spawn(keep_up("certificates", &shared, move |shared| certificates::keep(shared, renews.clone())));
    tasks.spawn(keep_up("members", &shared, reconcile_members));
    // A simulated agent has no socket to dial from.
    if shared.peers.endpoint.socket().is_some() {
        tasks.spawn(boxed(seeds::checks::watch(shared.clone(), config.clone())));
    }
    if let Some(group) = shared.group.clone() {
        tasks.spawn(boxed(compaction::run(group.clone())));
        tasks.spawn(boxed(leader::run(shared.clone(), group)));
    }
    for (role, file) in &config.token_out {
        match role.parse::<Role>() {
            Ok(role) => drop(tasks.spawn(boxed(token_out::keep(shared.clone(), role, file.clone())))),
            Err(error) => tracing::error!(error, "invalid role for a token file"),
        }
    }
    tasks.spawn(boxed(arrive(shared.clone())));
    let tended = shared.clone();
    let links = shared.peers.runtime_of(ConnectionPurpose::Data).spawn(boxed(async move {
        tended.peers.links.tend(|node, boot| tended.may_live(node, boot)).await;
    }));
    until_stopped(&shared, &mut tasks).await;
    links.abort();
    gossip::leave(&shared);
    shared.handed_over.send_replace(Some(hand_over(&shared).await));
    shared.peers.links.drain(DRAIN_TIMEOUT).await;
    tasks.shutdown().await;
    if let Some(group) = &shared.group {
        group.log.await_no_room();
        drop(group.raft.shutdown().await);
        group.log.close().await;
    }
    shared.data.close();
    shared.peers.forget_service();
    shared.peers.endpoint.close("the agent is stopping").await;
}

/// Runs a stateless task and restarts it after a panic. The failure may be transient, and need not stop the host's actors.
fn keep_up<S, F>(
    what: &'static str,
    shared: &Arc<S>,
    begin: impl Fn(Arc<S>) -> F + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>>
where
    S: Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let shared = shared.clone();
    boxed(async move {
        loop {
            // Dropping this future aborts the task.
            let mut task = JoinSet::new();
            task.spawn(boxed(begin(shared.clone())));
            let Some(Err(error)) = task.join_next().await else { return };
            tracing::error!(what, %error, "cluster task failed; restarting it");
            sleep(RETRY).await;
        }
    })
}

/// Waits until the agent is told to stop. If a task or the log fails first, this ends the incarnation.
async fn until_stopped(shared: &ConventionCore, tasks: &mut JoinSet<()>) {
    let log_fails = async {
        let Some(group) = &shared.group else { return std::future::pending().await };
        let mut metrics = group.raft.metrics();
        drop(metrics.wait_until(|now| now.running_state.is_err()).await);
    };
    let task_fails = async {
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                return tracing::error!(%error, "cluster task failed");
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        () = shared.stop.cancelled() => return,
        () = log_fails => tracing::error!("the name directory's log has failed"),
        () = task_fails => {}
    }
    shared.over.send_replace(Some(BootEnd::Failed));
    shared.stop.cancelled().await;
}

/// Transfers the leadership before stopping, so that names are granted without interruption. A host that is no longer a member also keeps
/// voting until it is replaced. Returns `false` if no other host took over its vote.
async fn hand_over(shared: &ConventionCore) -> bool {
    let Some(group) = &shared.group else { return true };
    if shared.leadership.leads() {
        transfer_leadership(shared, group).await;
    }
    hand_vote_over(shared).await
}

async fn transfer_leadership(shared: &ConventionCore, group: &RaftGroup) {
    group.raft.runtime_config().elect(false);
    let mut metrics = group.raft.metrics();
    let voters = candidates(shared, &metrics.borrow_watched());
    for voter in voters {
        if shared.peers.ask_connected(voter, &Request::WhoLeads, RETRY).await.is_err() {
            continue;
        }
        // This fails only if Raft has stopped.
        drop(group.raft.trigger().transfer_leader(voter.0).await);
        // If the successor does not stand, the voters elect another one after they have missed this leader.
        group.raft.runtime_config().heartbeat(false);
        let another = metrics.wait_until(|now| now.current_leader.is_some_and(|leader| leader != shared.me.0));
        match timeout(SUCCESSOR_WAIT, another).await {
            Ok(_) => tracing::info!("leadership transferred to another host"),
            Err(_) => tracing::info!("stopping before a new leader was elected"),
        }
        return;
    }
}

/// Makes a voter that is no longer a member wait until it is replaced, because the others may have no quorum without it.
async fn hand_vote_over(shared: &ConventionCore) -> bool {
    // The other hosts may leave in the meantime.
    let others_stay = || {
        shared.copies.read(|directory| {
            let stays = directory.member(shared.me).is_none_or(|me| me.standing == Standing::In);
            !stays && directory.hosts().next().is_some()
        })
    };
    let handed_over = async {
        let mut leader = None;
        while others_stay() && has_vote(shared, &mut leader).await {
            sleep(RETRY).await;
        }
    };
    let has_moved = timeout(HAND_VOTE_OVER, handed_over).await.is_ok();
    if !has_moved {
        tracing::error!(
            "no host has confirmed that it has taken over this host's vote. Run `odeon doctor` on another host, and keep \
             this data directory until the cluster has a leader"
        );
    }
    has_moved
}

/// Returns whether the others still count on this agent's vote. The local log may never receive the removal or learn of a new leader, so
/// this asks the other voters. `last` remembers the leader, because an agent forgets it when it no longer receives the log.
async fn has_vote(shared: &ConventionCore, last: &mut Option<NodeId>) -> bool {
    let voters = shared.leadership.voters();
    // A voter that has the new voter set refuses this agent, possibly before it has acknowledged that entry.
    let refusals = voters.iter().filter(|voter| shared.peers.is_refused_by(**voter)).count();
    let is_removed = !voters.contains(&shared.me) && (shared.leadership.voters_are_settled() || refusals > 0);
    if is_removed || refusals > voters.len() / 2 {
        return false;
    }
    *last = shared.leadership.leader().or(*last);
    let others: BTreeSet<NodeId> = voters.into_iter().chain(*last).filter(|other| *other != shared.me).collect_tree();
    for other in others {
        let is_replaced = match shared.peers.ask_connected(other, &Request::WhoLeads, RETRY).await {
            Ok(ConventionReply::Leader(reported)) => {
                reported.leader == Some(other) && !reported.voters.contains(&shared.me)
            }
            _ => *last == Some(other) && shared.peers.is_refused_by(other),
        };
        if is_replaced {
            return false;
        }
    }
    true
}

/// Returns the other voters, longest log first, because a voter with a longer log wins the election.
fn candidates(shared: &ConventionCore, metrics: &RaftMetrics<TypeConfig>) -> Vec<NodeId> {
    let has = |node: NodeId| metrics.replication.as_ref().and_then(|all| all.get(&node.0).copied().flatten());
    let mut voters: Vec<NodeId> = shared.leadership.voters().into_iter().filter(|voter| *voter != shared.me).collect();
    voters.sort_by_key(|voter| Reverse(has(*voter)));
    voters
}

/// Registers this incarnation with the name directory, and then holds its lease.
async fn arrive(shared: Arc<ConventionCore>) {
    shared.lineage.check_standbys(&shared).await;
    if let Err(error) = found(&shared).await {
        tracing::error!(%error, "failed to initialize the name directory");
        return;
    }
    tracing::debug!("name directory initialized");
    let Some(generation) = register_incarnation(&shared).await else { return };
    tracing::debug!(generation, "incarnation registered");
    tokio::spawn(boxed(follow_lease(shared.clone(), generation)));
    let mut lease = shared.lease.subscribe();
    drop(lease.wait_for(|lease| lease.pause_at > odeon_sys::clock::now()).await);
    tracing::debug!("lease acquired");
    let mut changes = shared.copies.changes();
    while shared.copies.read(|directory| directory.member(shared.me).is_none_or(|me| me.boot != shared.boot)) {
        if changes.changed().await.is_err() {
            return;
        }
    }
    drop(timeout(PROMOTION_WAIT, await_promotion(&shared)).await);
    tracing::info!("joined the cluster");
    crate::health::facts::catch_up(&shared).await;
    shared.ready.send_replace(true);
}

async fn follow_lease(shared: Arc<ConventionCore>, generation: u64) {
    let stop = shared.stop.clone();
    tokio::select! {
        () = lease::hold(shared, generation) => {}
        () = stop.cancelled() => {}
    }
}

/// Waits for the voter change if this agent's arrival increases the voters to three or five. Silent hosts do not become voters until they
/// respond.
async fn await_promotion(shared: &ConventionCore) {
    if shared.group.is_none() {
        return;
    }
    let since = Instant::now();
    loop {
        let is_there = |host: &HostView| match host.liveness {
            Liveness::Up => true,
            Liveness::Unknown => host.node == shared.me || since.elapsed() < GOSSIP_WAIT,
            Liveness::Suspect | Liveness::Down => false,
        };
        let could_vote = |host: &HostView| host.role == Role::Voter && is_there(host);
        let hosts = status::hosts(shared);
        let voters = shared.leadership.voters();
        let candidates = hosts.iter().filter(|host| could_vote(host)).count();
        // Until this agent has the log, it knows the voters only from reports. These may still list the host that it replaces.
        let remaining = hosts.iter().filter(|host| voters.contains(&host.node)).count();
        let votes = voters.contains(&shared.me) && shared.copies.is_by_log() && voters.len() > 1;
        if (votes || remaining >= size(candidates)) && shared.leadership.voters_are_settled() {
            return;
        }
        sleep(RETRY).await;
    }
}

/// Writes the first log entry of a cluster that this agent has just formed.
async fn found(shared: &ConventionCore) -> Result<(), String> {
    let Some((group, belonging)) = shared.group.as_ref().zip(shared.data.belonging()) else { return Ok(()) };
    let Some(authority) = belonging.authority.clone().filter(|_| belonging.formed) else { return Ok(()) };
    if group.log.is_pristine() {
        group.raft.initialize(BTreeSet::from([shared.me.0])).await.map_err(|error| error.to_string())?;
    }
    let command = Command::Found {
        convention: Convention { id: shared.convention, ca_cert: belonging.roots.first().cloned().unwrap_or_default() },
        ca_key: Secret(authority.into_bytes()),
        founder: founder(shared),
    };
    loop {
        match proposals::log_here(shared, group, vec![command.clone()]).await {
            Ok(answers) => match answers.into_iter().next() {
                Some(Answer::Admitted(_)) => break,
                other => return Err(format!("{other:?}")),
            },
            // Another host is the leader, so the cluster was initialized long ago.
            Err(Some(leader)) if leader != shared.me => break,
            Err(_) => sleep(RETRY).await,
        }
    }
    // From now on, the name directory holds the CA key.
    let change = |kept: &mut Option<Belonging>| {
        if let Some(kept) = kept {
            kept.authority = None;
            kept.raft = true;
        }
    };
    shared.data.update(change).map_err(|error| error.to_string())
}

fn founder(shared: &ConventionCore) -> Joiner {
    Joiner {
        node: shared.me,
        key_hash: shared.identity.key().public().hash(),
        name: shared.data.host().to_owned(),
        address: shared.own_address(),
        boot: shared.boot,
        role: Role::Voter,
        witness: shared.witness,
        revision: Revision::CURRENT,
    }
}

/// Closes the connections of former members, and saves the addresses of the potential voters.
async fn reconcile_members(shared: Arc<ConventionCore>) {
    let mut changes = shared.copies.changes();
    loop {
        drop(timeout(POLL_INTERVAL, changes.changed()).await);
        // Give an evicted host time to learn of its eviction before its connections are closed.
        sleep(POLL_INTERVAL / 2).await;
        // Keep a voter connected until it is replaced, because the others need its vote.
        let voters = shared.leadership.voters();
        shared.peers.weed(|node| {
            let stays =
                |directory: &Directory| directory.member(node).is_none_or(|member| member.standing == Standing::In);
            voters.contains(&node) || shared.copies.read(stays)
        });
        // The log may show that an earlier incarnation left, although this host has since rejoined with a token.
        let own_record =
            |directory: &Directory| directory.member(shared.me).filter(|me| me.boot == shared.boot).cloned();
        let left = shared.copies.read(own_record).map(|me| me.standing);
        if left.is_some_and(|standing| standing != Standing::In) && shared.over.borrow().is_none() {
            shared.over.send_replace(Some(BootEnd::NotMember));
        }
        save_peers(&shared).await;
    }
}

/// Saves the addresses of the potential voters if they changed, and records that the log exists.
async fn save_peers(shared: &Arc<ConventionCore>) {
    let Some(belonging) = shared.data.belonging() else { return };
    let of = |directory: &Directory| -> Vec<KnownPeer> {
        let hosts = directory.hosts().filter(|host| host.role == Role::Voter && host.node != shared.me && !host.dead);
        hosts.map(|host| KnownPeer { node: host.node, address: host.address.clone() }).collect()
    };
    let peers = shared.copies.read(of);
    let raft = belonging.raft || shared.group.as_ref().is_some_and(|group| !group.log.is_pristine());
    let peers = if peers.is_empty() { belonging.peers.clone() } else { peers };
    if peers == belonging.peers && raft == belonging.raft {
        return;
    }
    let change = move |kept: &mut Option<Belonging>| {
        if let Some(kept) = kept {
            kept.peers = peers;
            kept.raft = raft;
        }
    };
    let data = shared.clone();
    if let Some(Err(error)) = run_blocking(move || data.data.update(change)).await {
        tracing::warn!(%error, "failed to save the other members' addresses");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[tokio::test(start_paused = true)]
    async fn keep_up_restarts_a_task_that_panicked() {
        let begun = Arc::new(Mutex::new(0));
        let task = |begun: Arc<Mutex<u32>>| async move {
            *begun.lock() += 1;
            assert_eq!(*begun.lock(), 3, "the first two runs panic on purpose");
        };
        keep_up("test", &begun, task).await;
        assert_eq!(*begun.lock(), 3);
    }
}

//! The leader's duties: it tracks leases, declares unresponsive hosts dead, and reassigns names to other hosts.
//!
//! - **LD-1.** A renewal is granted only after a quorum has confirmed this leader, in a round that began after the request arrived.
//! - **LD-2.** No state carries over from one period of leadership to the next.
//! - **LD-3.** Time during which the leader itself could not reach a quorum does not count towards declaring a host dead.
//! - **LD-4.** Once the leader has proposed to end a lease, it no longer renews it, however long the proposal takes to commit.

use crate::{
    error::CallError,
    log::{proposals, voters},
    raft::group::RaftGroup,
    shared::{ConventionCore, leading::LeaderState},
};
use odeon_cluster::{
    HostView,
    directory::{Command, NameRecord},
    lease::TIMING,
    placement::{PlacementQuery, RecentPlacements, spread},
    reassignment::Reassignment,
    requirement::Requirement,
};
use odeon_protocol::{
    NodeId, Time,
    control::Refusal,
    peer::{Adoption, PeerReply, PeerRequest},
    planted::{self, Fault},
};
use odeon_sys::{
    clock::{now, random},
    task::boxed,
};
use openraft::{ServerState, rt::WatchReceiver};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, sleep},
};

/// The interval for checking the leases.
const TICK: Duration = Duration::from_millis(50);
/// If a quorum has not confirmed the leader for this long, it asks for a confirmation before anything else.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_millis(500);
/// The pause between two rounds that confirm renewals. Without it, the voters would run a round for every renewal of every host.
const ROUND_PAUSE_PER_HOST: Duration = Duration::from_millis(1);
const ROUND_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long unplaced names are collected before they are placed.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// The interval for checking unplaced names. It grows while no host meets their requirements.
const RECHECK_DELAY: Duration = Duration::from_millis(100);
/// Hosts that refused names may be asked again after this long.
const REFUSAL_EXPIRES: Duration = Duration::from_secs(5);
/// The timeout of a request to adopt names.
const ADOPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of names in one request.
const ADOPT_MAX: usize = 500;

/// Performs the leader's duties whenever this agent is elected. Runs until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>, group: RaftGroup) {
    let mut metrics = group.raft.metrics();
    loop {
        if metrics.wait_until(|now| now.state == ServerState::Leader).await.is_err() {
            return;
        }
        let term = metrics.borrow_watched().current_term;
        let has_raft_stopped = tokio::select! {
            () = lead(&shared, &group) => false,
            changed = metrics.wait_until(|now| now.state != ServerState::Leader || now.current_term != term) => changed.is_err(),
        };
        *shared.leading.state.lock() = None;
        tracing::info!(term, "no longer the leader");
        // The final metrics of a stopped Raft instance would report this agent as the leader forever.
        if has_raft_stopped {
            return;
        }
    }
}

async fn lead(shared: &Arc<ConventionCore>, group: &RaftGroup) {
    // After the confirmation, the name directory contains everything that earlier leaders committed.
    let elected = loop {
        let before = now();
        if shared.leadership.confirm().await.is_ok() {
            break before;
        }
        sleep(TICK).await;
    };
    *shared.leading.state.lock() = Some(LeaderState::new(elected, &group.machine.read().directory));
    tracing::info!("became the leader");
    tokio::join!(rounds(shared), expire(shared, group, elected), place(shared, group), voters::promote(shared, group));
}

async fn rounds(shared: &ConventionCore) {
    loop {
        shared.leading.arrived.notified().await;
        while shared.leading.begin_round() {
            let confirmed = planted::is(Fault::RenewWithoutQuorum) || shared.leadership.confirm().await.is_ok();
            shared.leading.end_round(confirmed);
            let hosts = shared.copies.read(|directory| directory.hosts().count() as u32);
            sleep((ROUND_PAUSE_PER_HOST * hosts).min(ROUND_PAUSE_MAX)).await;
        }
    }
}

/// Ends expired leases. `confirmed` is the time of the last confirmation by a quorum, which is long ago if this machine was suspended.
async fn expire(shared: &ConventionCore, group: &RaftGroup, mut confirmed: Time) {
    loop {
        sleep(TICK).await;
        if now().since(confirmed) >= CONFIRMATION_AGE_MAX {
            if shared.leadership.confirm().await.is_err() {
                continue;
            }
            if now().since(confirmed) >= TIMING.pause {
                // This agent was cut off, so the silence does not count against the other hosts (LD-3). Earlier proposals still stand
                // (LD-4).
                tracing::info!("quorum restored");
                if let Some(state) = shared.leading.state.lock().as_mut() {
                    state.restart_timers();
                }
            }
            confirmed = now();
        }
        let commands = {
            let machine = group.machine.read();
            let mut state = shared.leading.state.lock();
            let Some(state) = state.as_mut() else { return };
            state.leases.expired(&machine.directory, now())
        };
        // Confirm first. Otherwise a partitioned leader would mark the commands as proposed, although it cannot append them.
        if commands.is_empty() || shared.leadership.confirm().await.is_err() {
            continue;
        }
        if let Some(state) = shared.leading.state.lock().as_mut() {
            state.leases.proposed(&commands);
        }
        for command in &commands {
            match command {
                Command::LeaseLost { node, generation } => tracing::warn!(%node, generation, "host lost its lease"),
                Command::HostDead { node, .. } => tracing::warn!(%node, "host declared dead"),
                _ => {}
            }
        }
        // Commands that are not committed now are proposed again at the next check.
        drop(proposals::log_here(shared, group, commands).await);
    }
}

/// Assigns unplaced names to hosts that meet their requirements, and repeats until the names are claimed.
async fn place(shared: &Arc<ConventionCore>, group: &RaftGroup) {
    let mut names = Reassignment::default();
    let mut changes = shared.copies.changes();
    let mut able = shared.peers.facts().changes();
    let mut recent = RecentPlacements::default();
    let mut refused = Refusals::new();
    let mut asked = JoinSet::new();
    let mut forgiven = Instant::now();
    let mut pause = RECHECK_DELAY;
    loop {
        if forgiven.elapsed() >= REFUSAL_EXPIRES {
            forgiven = Instant::now();
            refused.clear();
        }
        {
            let directory = &group.machine.read().directory;
            names.refresh(directory, now());
            refused.retain(|name, _| directory.name(name).is_some_and(|record| record.state.is_unplaced()));
        }
        let mut gather = BATCH_DELAY;
        loop {
            let hosts = if names.has_backlog() { leased_hosts(shared) } else { Vec::new() };
            let wanted = names.take_next(&group.machine.read().directory, hosts.len());
            if !wanted.is_empty() || names.is_busy() {
                // Most changes are claims of assigned names, or do not affect the names that no host can take.
                gather = RECHECK_DELAY;
            }
            if wanted.is_empty() {
                break;
            }
            for (node, adoptions) in choose(&wanted, &hosts, &mut recent, &refused) {
                tracing::info!(%node, names = adoptions.len(), "reassigning names to a new host");
                adoptions.iter().for_each(|adoption| names.assign(adoption.name.clone(), adoption.epoch, now()));
                for some in adoptions.chunks(ADOPT_MAX) {
                    asked.spawn(boxed(adopt(shared.clone(), node, some.to_vec())));
                }
            }
            // Heartbeats run on this thread too.
            yield_now().await;
        }
        // Back off if no host is suitable. Only a change of a host can help, and most such changes wake this loop.
        pause = if names.is_busy() { RECHECK_DELAY } else { (pause * 2).min(TIMING.lease) };
        tokio::select! {
            Some(back) = asked.join_next() => {
                for (name, refuser) in back.unwrap_or_default() {
                    names.withdraw(&name);
                    refused.entry(name).or_default().extend(refuser);
                }
                pause = RECHECK_DELAY;
            }
            _ = changes.changed() => {
                pause = RECHECK_DELAY;
                sleep(gather).await;
            }
            _ = able.changed() => {
                // A host that refused a name may be able to take it now.
                refused.clear();
                pause = RECHECK_DELAY;
                sleep(BATCH_DELAY).await;
            }
            () = sleep(pause) => {}
        }
    }
}

/// The hosts that refused each name. They are not asked again for a while.
type Refusals = BTreeMap<Arc<str>, BTreeSet<NodeId>>;

/// Returns the hosts whose leases this leader has confirmed.
fn leased_hosts(shared: &ConventionCore) -> Vec<HostView> {
    let mut hosts = crate::health::status::hosts(shared);
    hosts.retain(|host| shared.leading.holds(host.node, host.boot));
    hosts
}

fn choose(
    wanted: &[NameRecord],
    hosts: &[HostView],
    recent: &mut RecentPlacements,
    refused: &Refusals,
) -> BTreeMap<NodeId, Vec<Adoption>> {
    let mut chosen: BTreeMap<NodeId, Vec<Adoption>> = BTreeMap::new();
    recent.keep_only(hosts);
    let mut requirements: BTreeMap<&str, Requirement> = BTreeMap::new();
    for text in wanted.iter().map(|record| &*record.declaration.policy.requires) {
        requirements.entry(text).or_insert_with(|| text.parse().unwrap_or_else(|_| Requirement::anywhere()));
    }
    let anywhere = Requirement::anywhere();
    let nowhere = BTreeSet::new();
    let sought: Vec<PlacementQuery<'_>> = wanted
        .iter()
        .map(|record| PlacementQuery {
            on: record.declaration.on.as_deref(),
            not: refused.get(&record.name).unwrap_or(&nowhere),
            ..PlacementQuery::new(
                &record.declaration.type_name,
                requirements.get(&*record.declaration.policy.requires).unwrap_or(&anywhere),
            )
        })
        .collect();
    for (record, place) in wanted.iter().zip(spread(&sought, hosts, recent, random())) {
        match place {
            Some(host) => chosen.entry(host.node).or_default().push(Adoption {
                name: record.name.clone(),
                epoch: record.epoch,
                declaration: record.declaration.clone(),
            }),
            None => tracing::debug!(name = %record.name, "no host is available for a name"),
        }
    }
    chosen
}

/// Asks a host to adopt names. Returns the names that it did not take, each with the host's id if it refused explicitly.
async fn adopt(shared: Arc<ConventionCore>, node: NodeId, adoptions: Vec<Adoption>) -> Vec<(Arc<str>, Option<NodeId>)> {
    let names: Vec<Arc<str>> = adoptions.iter().map(|adoption| adoption.name.clone()).collect();
    match shared.peers.call(node, PeerRequest::Adopt(adoptions), ADOPT_TIMEOUT).await {
        Ok(PeerReply::Adopted { refused }) => {
            let log_refusal = |(name, refusal): (Arc<str>, Refusal)| {
                tracing::debug!(%name, %node, %refusal, "host refused a name");
                (name, Some(node))
            };
            refused.into_iter().map(log_refusal).collect()
        }
        // The host may still be working on the request.
        Err(CallError::Unanswered { .. }) => Vec::new(),
        Ok(_) | Err(_) => names.into_iter().map(|name| (name, None)).collect(),
    }
}

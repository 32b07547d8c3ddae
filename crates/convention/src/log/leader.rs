//! The leader's duties: it tracks leases, declares unresponsive hosts dead, and reassigns names to other hosts.
//!
//! - **LD-1.** A renewal is granted only after a quorum has confirmed this leader, in a round that began after the request arrived.
//! - **LD-2.** No state carries over from one period of leadership to the next.
//! - **LD-3.** Time during which the leader itself could not reach a quorum does not count towards declaring a host dead.
//! - **LD-4.** Once the leader has proposed to end a lease, it no longer renews it, however long the proposal takes to commit.

use crate::{
    error::CallError,
    log::{proposals, raft::RaftGroup, voters},
    shared::ConventionCore,
};
use odeon_cluster::{
    HostView,
    directory::{Command, Directory, NameRecord, Standing},
    lease::{Arrived, LeaseTable, TIMING},
    placement::{PlacementQuery, RecentPlacements, spread},
    reassignment::Reassignment,
    requirement::Requirement,
};
use odeon_protocol::{
    Boot, NodeId, Time,
    control::Refusal,
    peer::{Adoption, PeerReply, PeerRequest, Renewal, Renewed},
    planted::{self, Fault},
};
use odeon_sys::{
    clock::{now, random},
    task::boxed,
};
use openraft::ServerState;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot},
    task::{JoinSet, yield_now},
    time::{Instant, sleep, timeout},
};

/// The interval for checking the leases.
const TICK: Duration = Duration::from_millis(50);
/// If a quorum has not confirmed the leader for this long, it asks for a confirmation before anything else.
const CONFIRMED: Duration = Duration::from_millis(500);
/// How long unplaced names are collected before they are placed.
const GATHER: Duration = Duration::from_millis(10);
/// The interval for checking unplaced names. It grows while no host meets their requirements.
const RECHECK_DELAY: Duration = Duration::from_millis(100);
/// Hosts that refused names may be asked again after this long.
const FORGIVE: Duration = Duration::from_secs(5);
/// The timeout of a request to adopt names.
const ADOPT: Duration = Duration::from_secs(10);
/// The maximum number of names in one request.
const ADOPT_MAX: usize = 500;

/// The leader's state. It is empty on all other agents.
#[derive(Debug, Default)]
pub(crate) struct Leading {
    state: Mutex<Option<LeaderState>>,
    arrived: Notify,
}

#[derive(Debug)]
struct LeaderState {
    leases: LeaseTable,
    waiting: BTreeMap<(NodeId, Boot, u64), oneshot::Sender<Renewed>>,
    /// When each incarnation's lease was last confirmed.
    confirmed: BTreeMap<(NodeId, Boot), Time>,
}

impl LeaderState {
    /// Creates the state of a leader that was elected at `elected`. The name directory must be up to date.
    fn new(elected: Time, directory: &Directory) -> Self {
        let mut leases = LeaseTable::new(TIMING, elected);
        // Treat every member as renewed at the election, rather than at the first check.
        leases.expired(directory, elected);
        Self { leases, waiting: BTreeMap::new(), confirmed: BTreeMap::new() }
    }

    /// Restarts the lease timers after this leader could not reach a quorum.
    fn restart_timers(&mut self) {
        self.leases.begin_anew(now());
        self.waiting.clear();
        self.confirmed.clear();
    }
}

impl Leading {
    /// Handles a renewal. Returns `None` if this agent is not the leader or cannot decide.
    pub(crate) async fn renew(&self, shared: &ConventionCore, renewal: Renewal) -> Option<Renewed> {
        let group = shared.group.as_ref()?;
        let wait = {
            let machine = group.machine.read();
            let mut state = self.state.lock();
            let state = state.as_mut()?;
            match state.leases.arrived(renewal, &machine.directory, now()) {
                Arrived::Answer(Renewed::NotMember) => None,
                Arrived::Answer(answer) => return Some(answer),
                Arrived::Dropped => return None,
                Arrived::Waits => {
                    let (answer, wait) = oneshot::channel();
                    state.waiting.insert((renewal.node, renewal.boot, renewal.number), answer);
                    Some(wait)
                }
            }
        };
        let Some(wait) = wait else {
            // A deposed leader does not know which hosts have joined since, so confirm the leadership first.
            shared.leadership.confirm().await.ok()?;
            let machine = group.machine.read();
            let is_in = machine.directory.member(renewal.node).is_some_and(|member| member.standing == Standing::In);
            return (!is_in).then_some(Renewed::NotMember);
        };
        self.arrived.notify_one();
        held(wait).await
    }

    /// Returns how long a host has been silent and, if applicable, how long it has been renewing without a gap. Returns `None` if this
    /// agent is not the leader.
    pub(crate) fn heard(&self, node: NodeId) -> Option<(Duration, Option<Duration>)> {
        let (state, now) = (self.state.lock(), now());
        state.as_ref().map(|state| (state.leases.silent_for(node, now), state.leases.heard_for(node, now)))
    }

    /// Returns whether the incarnation holds a lease that was confirmed in this period of leadership.
    fn holds(&self, node: NodeId, boot: Boot) -> bool {
        let state = self.state.lock();
        let confirmed = state.as_ref().and_then(|state| state.confirmed.get(&(node, boot)).copied());
        confirmed.is_some_and(|when| now().since(when) < TIMING.pause)
    }

    fn begin_round(&self) -> bool {
        self.state.lock().as_mut().is_some_and(|state| state.leases.begin_round())
    }

    fn end_round(&self, confirmed: bool) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        for renewal in state.leases.end_round(confirmed) {
            state.confirmed.insert((renewal.node, renewal.boot), now());
            if let Some(answer) = state.waiting.remove(&(renewal.node, renewal.boot, renewal.number)) {
                let _ = answer.send(Renewed::Held { number: renewal.number });
            }
        }
        state.waiting.retain(|_, answer| !answer.is_closed());
    }
}

/// Waits for the result of a renewal round. A failed round sends none; after `TIMING.pause` the lease is paused and an answer is
/// useless.
async fn held(wait: oneshot::Receiver<Renewed>) -> Option<Renewed> {
    timeout(TIMING.pause, wait).await.ok()?.ok()
}

/// Performs the leader's duties whenever this agent is elected. Runs until the agent stops.
pub(crate) async fn run(shared: Arc<ConventionCore>, group: RaftGroup) {
    let mut metrics = group.raft.metrics();
    loop {
        if metrics.wait_for(|now| now.state == ServerState::Leader).await.is_err() {
            return;
        }
        let term = metrics.borrow().current_term;
        let has_raft_stopped = tokio::select! {
            () = lead(&shared, &group) => false,
            changed = metrics.wait_for(|now| now.state != ServerState::Leader || now.current_term != term) => changed.is_err(),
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
        }
    }
}

/// Ends expired leases. `confirmed` is the time of the last confirmation by a quorum, which is long ago if this machine was suspended.
async fn expire(shared: &ConventionCore, group: &RaftGroup, mut confirmed: Time) {
    loop {
        sleep(TICK).await;
        if now().since(confirmed) >= CONFIRMED {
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
    let (mut names, mut changes) = (Reassignment::default(), shared.copies.changes());
    let mut able = shared.peers.facts().changes();
    let (mut recent, mut refused, mut asked) = (RecentPlacements::default(), Refusals::new(), JoinSet::new());
    let (mut forgiven, mut pause) = (Instant::now(), RECHECK_DELAY);
    loop {
        if forgiven.elapsed() >= FORGIVE {
            forgiven = Instant::now();
            refused.clear();
        }
        {
            let directory = &group.machine.read().directory;
            names.refresh(directory, now());
            refused.retain(|name, _| directory.name(name).is_some_and(|record| record.state.is_unplaced()));
        }
        let mut gather = GATHER;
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
                sleep(GATHER).await;
            }
            () = sleep(pause) => {}
        }
    }
}

/// Which hosts refused a name; they are not asked again for a while.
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
    let (anywhere, nowhere) = (Requirement::anywhere(), BTreeSet::new());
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
    match shared.peers.call(node, PeerRequest::Adopt(adoptions), ADOPT).await {
        Ok(PeerReply::Adopted { refused }) => {
            let said = |(name, refusal): (Arc<str>, Refusal)| {
                tracing::debug!(%name, %node, %refusal, "host refused a name");
                (name, Some(node))
            };
            refused.into_iter().map(said).collect()
        }
        // The host may still be working on the request.
        Err(CallError::Unanswered { .. }) => Vec::new(),
        Ok(_) | Err(_) => names.into_iter().map(|name| (name, None)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An agent may have only 256 requests in flight, so open renewals would use them all up.
    #[tokio::test(start_paused = true)]
    async fn a_renewal_whose_round_fails_is_not_kept_open() {
        let (answer, wait) = oneshot::channel();
        let held = timeout(2 * TIMING.pause, held(wait)).await.expect("the renewal must time out");
        assert!(held.is_none() && answer.is_closed());
    }
}

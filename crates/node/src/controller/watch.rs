//! Reacts to changes of the name directory, the lease and other hosts, and runs the periodic work of each tick.

use super::{ActorRecord, Controller};
use odeon_cluster::{
    Liveness, Load,
    directory::{Directory, Member, NameState, Standing},
    lease::TIMING,
    names::NameEvent,
};
use odeon_convention::{BootEnd, Changed, ConventionHandle, Lease, NameSet};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, Serial, Time, WorkerId,
    control::{FromAgent, Signal, encode},
};
use odeon_router::{NamePlace, Why};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time};
use tracing::{error, info, warn};

/// Changes of the name directory are collected for this long and then processed together.
const GATHER: Duration = Duration::from_millis(20);
/// The time allowed for reading the pause reports that workers sent before the lease expired, even if this agent was stalled.
const LAST_WORDS: Duration = Duration::from_millis(20);
/// Replaces `LAST_WORDS` if other hosts may already hold the names, because the machine and its workers may have been suspended.
const LATE_WORDS: Duration = Duration::from_millis(400);
/// How many names are compared with the name directory while its lock is held.
const LOOKED_AT_ONCE: usize = 1 << 10;
/// How many names each pass checks during a full scan.
const OF_ALL: usize = 4 << 10;
/// The maximum number of lost addresses in one notification to processes.
const LOST_AT_ONCE: usize = 4 << 10;
/// As the last dead incarnation, this marks all incarnations as dead, including future ones.
const ALL: Boot = Boot(u64::MAX);
/// The maximum number of names that are remembered for the next pass. Beyond that, all names are scanned.
const NEWS_MAX: usize = 16 << 10;

/// What the controller watches.
pub(super) struct Watched {
    receivers: Option<Receivers>,
    /// Whether a pass over the name directory is scheduled.
    dirty: bool,
    /// The name directory's version at the last pass.
    looked_at: u64,
    /// The names with new information since the last pass, or `None` if all names have to be scanned.
    news: Option<NameSet>,
    /// Remote addresses that were replaced, each with its name. They are kept until the local view of the name directory agrees.
    replaced: Vec<(Arc<str>, NamePlace)>,
    /// The names that remain in the current full scan.
    rest: Vec<Arc<str>>,
    /// Whether another full scan is needed after the current one.
    again: bool,
    /// The newest incarnation of each member that is known to be dead.
    dead: BTreeMap<NodeId, Boot>,
    boots: BTreeMap<NodeId, Boot>,
    /// The lease generation of each other host, as last seen.
    generations: BTreeMap<NodeId, u64>,
    /// Whether this host has lost its names and is still stopping their actors.
    lost: bool,
    /// Why this incarnation has to end.
    pub(super) over: Option<BootEnd>,
}

/// See [`Receivers::next`].
pub(super) struct Receivers {
    directory: watch::Receiver<u64>,
    lease: watch::Receiver<Lease>,
    over: watch::Receiver<Option<BootEnd>>,
    hosts: watch::Receiver<u64>,
    /// The last lease that was reported. None may be skipped, because the workers' pause reports are compared with it.
    told: Lease,
    /// The lease whose expiry was reported.
    ended: Option<Lease>,
}

/// A change that the controller reacts to.
pub(super) enum WatchedChange {
    Directory,
    /// It is time to kill the workers whose named actors have not paused.
    LeaseEnded(Lease),
    /// The lease was renewed, or `lost` to other hosts.
    Lease {
        now: Lease,
        lost: bool,
    },
    Over(BootEnd),
    /// The capabilities or actor types of hosts have changed.
    Hosts,
}

impl Watched {
    pub(super) fn new(convention: &ConventionHandle) -> Self {
        let mut lease = convention.lease();
        let told = *lease.borrow_and_update();
        let (directory, over) = (convention.changes(), convention.over());
        let hosts = convention.host_changes();
        let receivers = Receivers { directory, lease, over, hosts, told, ended: None };
        Self {
            receivers: Some(receivers),
            dirty: false,
            looked_at: 0,
            news: None,
            replaced: Vec::new(),
            rest: Vec::new(),
            again: false,
            dead: BTreeMap::new(),
            boots: BTreeMap::new(),
            generations: BTreeMap::new(),
            lost: false,
            over: None,
        }
    }

    /// Marks a name to be compared with the name directory in the next pass.
    pub(super) fn news(&mut self, name: &Arc<str>) {
        if let Some(news) = &mut self.news {
            news.insert(name.clone());
        }
        // The set can grow large if the name directory does not change for a long time. Fall back to a full scan then.
        self.news.take_if(|news| news.len() > NEWS_MAX);
    }

    /// Records the former address of a name that has moved. If that address was lost, its senders have not been notified yet.
    pub(super) fn replaced(&mut self, name: &Arc<str>, former: NamePlace) {
        if self.replaced.len() < NEWS_MAX {
            self.replaced.push((name.clone(), former));
        }
    }

    pub(super) fn take_receivers(&mut self) -> Receivers {
        // Taken once, by the loop.
        self.receivers.take().expect("the controller loop runs only once")
    }
}

impl Receivers {
    /// Waits for the next change. This method is cancel safe.
    pub(super) async fn next(&mut self) -> WatchedChange {
        loop {
            let told = self.told;
            let ends = async {
                if told.kill_at == Time::ZERO || self.ended == Some(told) {
                    return pending().await;
                }
                let left = told.kill_at.since(odeon_sys::clock::now());
                time::sleep(left).await;
            };
            tokio::select! {
                Ok(()) = self.directory.changed() => return WatchedChange::Directory,
                Ok(()) = self.hosts.changed() => return WatchedChange::Hosts,
                Ok(()) = self.lease.changed() => {
                    self.told = *self.lease.borrow_and_update();
                    // A second loss may follow before the recovery from the first was observed. The generation distinguishes them.
                    let known = told.lost && told.generation == self.told.generation;
                    return WatchedChange::Lease { now: self.told, lost: self.told.lost && !known };
                }
                Ok(()) = self.over.changed() => {
                    if let Some(over) = *self.over.borrow_and_update() {
                        return WatchedChange::Over(over);
                    }
                }
                () = ends => {
                    self.ended = Some(told);
                    return WatchedChange::LeaseEnded(told);
                }
                else => return pending().await,
            }
        }
    }
}

impl Controller {
    pub(super) fn on_change(&mut self, change: WatchedChange) {
        match change {
            WatchedChange::Directory if self.watched.dirty => {}
            WatchedChange::Directory => {
                self.watched.dirty = true;
                self.later(GATHER, Self::look_through);
            }
            WatchedChange::Hosts => {
                self.look_for_hosts();
                self.tell_of_hosts();
            }
            WatchedChange::Lease { now, lost } => {
                if now.pause_at != Time::ZERO {
                    self.parts.router.names_until(now.pause_at);
                    self.processes.workers.keys().for_each(|worker| self.tell_lease(*worker, now));
                }
                if lost {
                    self.watched.lost = true;
                    self.end_named();
                    self.rest_if_quiet();
                }
            }
            WatchedChange::LeaseEnded(lease) => {
                // The workers' timers do not advance while the machine is suspended. Resending the lease makes them check it immediately.
                self.processes.workers.keys().for_each(|worker| self.tell_lease(*worker, lease));
                let is_late = odeon_sys::clock::now().since(lease.kill_at) > TIMING.regrant - TIMING.kill;
                self.later(if is_late { LATE_WORDS } else { LAST_WORDS }, move |controller| {
                    if controller.parts.convention.lease().borrow().pause_at == lease.pause_at {
                        controller.kill_restless(lease.pause_at);
                    }
                });
            }
            WatchedChange::Over(over) => {
                let why = match over {
                    BootEnd::BootOver => "the cluster declared this agent dead because it was unreachable for too long",
                    BootEnd::Failed => "a component of the agent has failed",
                    BootEnd::Superseded => "the cluster's name directory was recovered without this host",
                    BootEnd::OldCopy | BootEnd::VoterIsOldCopy => "the only voter has an old copy of its data",
                    BootEnd::Forked => "this host has changes that the running voters have lost",
                    BootEnd::Outdated { .. } => {
                        "this version of Odeon is too old for the features that the cluster now uses"
                    }
                    _ => "this host is no longer a member of its cluster",
                };
                error!("stopping the agent: {why}");
                self.watched.over = Some(over);
                if over == BootEnd::BootOver {
                    // Kill them, because they cannot stop gracefully while they are paused without a lease.
                    self.end_named();
                }
                self.parts.stop.cancel();
            }
        }
    }

    /// Tells a worker until when its named actors may run.
    pub(super) fn tell_lease(&self, worker: WorkerId, lease: Lease) {
        // Before the first lease they may not run at all.
        let message = FromAgent::Lease { pause_at: lease.pause_at, kill_at: lease.kill_at };
        self.parts.router.control(worker, &message);
    }

    /// Returns whether this host has lost its names and some of their actors are still running.
    pub(super) fn names_are_lost(&self) -> bool {
        self.watched.lost
    }

    /// Notifies the cluster layer once no actor runs under a name of the lost lease.
    pub(super) fn rest_if_quiet(&mut self) {
        if self.watched.lost && self.records.named().next().is_none() {
            self.watched.lost = false;
            info!("all named actors of the lost lease have stopped");
            self.parts.convention.rested();
        }
    }

    /// Compares the local state with this agent's view of the name directory, which may lag behind it. Only the names that have changed on
    /// either side are compared.
    fn look_through(&mut self) {
        self.watched.dirty = false;
        self.look_for_dead_hosts();
        self.topics.reconcile();
        self.reconcile_deployments();
        let (names, lost) = self.names_to_look_at();
        if !lost.is_empty() {
            self.on_name(NameEvent::HostsLost);
        }
        let known = self.parts.router.names(&names);
        let look = |directory: &Directory, (name, known): &(Arc<str>, NamePlace)| {
            let record = directory.name(name);
            let is_over = match record {
                Some(record) if record.epoch == known.epoch => record.holder != Some(known.place),
                Some(record) => record.epoch > known.epoch,
                None => directory.epoch() >= known.epoch,
            };
            let is_lost =
                lost.contains(&known.place.node) || record.is_some_and(|record| record.state == NameState::Unplaced);
            is_over.then(|| (name.clone(), *known, is_lost))
        };
        let over = self.look_at_each(&known, look);
        let (held, over): (Vec<_>, Vec<_>) =
            over.into_iter().partition(|(name, known, _)| self.is_here(known.place) && self.names.held(name).is_some());
        // This host's own state takes precedence for the names that it holds. See `end_fenced`.
        held.iter().for_each(|(name, ..)| self.watched.news(name));
        // Do this before the addresses are forgotten, because messages that were sent there by name alone are lost too.
        let mut places = self.replaced_and_lost(look);
        places.extend(over.iter().filter(|(.., is_lost)| *is_lost).map(|(_, known, _)| known.place));
        let why = Why {
            reason: Reason::Unreachable,
            text: "the message was lost, because the actor's host stopped responding".into(),
            may_have_run: true,
        };
        for some in places.chunks(LOST_AT_ONCE) {
            self.parts.router.places_lost(&some.iter().copied().collect(), &why);
        }
        over.iter().for_each(|(name, known, _)| self.parts.router.unresolved(name, known.epoch));
        self.end_fenced(&names);
        self.on_name(NameEvent::News { names: names.into_iter().collect() });
        if self.watched.again || !self.watched.rest.is_empty() {
            self.on_change(WatchedChange::Directory);
        }
    }

    /// Returns the replaced addresses that were lost. The router already knows the new addresses of their names.
    fn replaced_and_lost(
        &mut self,
        look: impl Fn(&Directory, &(Arc<str>, NamePlace)) -> Option<(Arc<str>, NamePlace, bool)>,
    ) -> Vec<Direct> {
        let (replaced, mut lost) = (std::mem::take(&mut self.watched.replaced), Vec::new());
        let over = self.look_at_each(&replaced, |directory, one| Some(look(directory, one)));
        for (one, over) in replaced.into_iter().zip(over) {
            match over {
                Some((_, former, true)) => lost.push(former.place),
                Some(_) => {}
                None => self.watched.replaced.push(one),
            }
        }
        lost
    }

    /// Compares each item with the name directory. This is done in chunks, so that writers are blocked only briefly.
    pub(super) fn look_at_each<T, F>(&self, these: &[T], look: impl Fn(&Directory, &T) -> Option<F>) -> Vec<F> {
        let some = |some: &[T]| -> Vec<F> {
            self.parts.convention.directory(|directory| some.iter().filter_map(|one| look(directory, one)).collect())
        };
        these.chunks(LOOKED_AT_ONCE).flat_map(some).collect()
    }

    /// Returns the names to compare, and the hosts that have lost their names. The names are those that changed locally or in the name
    /// directory, and those on these hosts. A full scan is spread over several passes, because a million names take seconds.
    fn names_to_look_at(&mut self) -> (NameSet, BTreeSet<NodeId>) {
        let (version, changed) = self.parts.convention.changed_after(self.watched.looked_at);
        // Read the leases after the changes, so that no loss that these changes reflect is missed.
        let mut lost = self.lost_leases();
        self.watched.looked_at = version;
        let news = self.watched.news.replace(NameSet::default());
        self.watched.again |= changed.is_none() || news.is_none();
        if self.watched.rest.is_empty() && std::mem::take(&mut self.watched.again) {
            self.watched.rest = self.parts.router.names_where(|_| true);
            self.watched.rest.extend(self.records.named().filter_map(|(_, record)| record.name.clone()));
            let unheld: Vec<_> = self.parts.convention.directory(|directory| {
                let mine = directory.names_of(self.me()).map(|record| &record.name);
                mine.filter(|name| self.names.held(name).is_none()).cloned().collect()
            });
            self.watched.rest.extend(unheld);
        }
        let Changed { mut names, mut unplaced } = changed.unwrap_or_default();
        unplaced.remove(&self.me());
        lost.append(&mut unplaced);
        names.extend(news.unwrap_or_default());
        if !lost.is_empty() {
            names.extend(self.parts.router.names_where(|known| lost.contains(&known.place.node)));
        }
        let left = self.watched.rest.len().saturating_sub(OF_ALL);
        names.extend(self.watched.rest.drain(left..));
        (names, lost)
    }

    /// Returns the other hosts whose lease was lost since the last pass. A name may already have a new address, so its state alone does not
    /// distinguish a lost instance from a stopped one.
    fn lost_leases(&mut self) -> BTreeSet<NodeId> {
        let me = self.me();
        let now: BTreeMap<NodeId, u64> = self.parts.convention.directory(|directory| {
            directory
                .members()
                .filter(|member| member.node != me)
                .map(|member| (member.node, member.generation))
                .collect()
        });
        let before = std::mem::replace(&mut self.watched.generations, now);
        let grown = |(node, generation): (&NodeId, &u64)| {
            before.get(node).is_some_and(|before| before < generation).then_some(*node)
        };
        self.watched.generations.iter().filter_map(grown).collect()
    }

    /// Kills the local actors that hold one of `names` if the name has since been granted to another host. They are checked again until
    /// they have exited.
    fn end_fenced(&mut self, names: &NameSet) {
        let me = self.me();
        let epoch_of = |(serial, record): (&Serial, &ActorRecord)| Some((*serial, record.name.clone()?, record.epoch));
        let here: Vec<_> = names.iter().flat_map(|name| self.records.of_name(name)).filter_map(epoch_of).collect();
        let fenced = self.look_at_each(&here, |directory, (serial, name, epoch): &(Serial, Arc<str>, u64)| {
            let newer = directory.name(name)?;
            (newer.epoch > *epoch && newer.host != me).then(|| (*serial, newer.name.clone()))
        });
        for (serial, name) in fenced {
            warn!(name = &*name, "killing an actor because a newer instance runs on another host");
            self.parts.router.signal(self.place(serial), None, &encode(&Signal::Kill));
            self.watched.news(&name);
        }
    }

    /// Detects the incarnations of other agents that are permanently dead.
    fn look_for_dead_hosts(&mut self) {
        let me = self.me();
        let members: Vec<_> = self.parts.convention.directory(|directory| {
            let others = directory.members().filter(|member| member.node != me);
            others.map(|member| (member.node, member.boot, over_of(member))).collect()
        });
        let nodes = members.iter().map(|(node, ..)| *node).collect();
        for (node, boot) in forgotten(&mut self.watched.boots, &nodes) {
            if !self.is_dead(node, boot) {
                self.watched.dead.insert(node, boot);
                info!(%node, "a host is no longer in the name directory");
                self.host_dead(node, boot);
            }
        }
        for (node, boot, over) in members {
            let before = self.watched.boots.insert(node, boot);
            if self.watched.dead.get(&node).is_some_and(|known| *known > over) {
                // The host was evicted or declared dead, and the name directory was then recovered from a voter that did not know that.
                self.watched.dead.insert(node, over);
                self.parts.router.host_back(node, over);
            }
            if before.is_some_and(|before| before < boot) {
                // Send the notifications that were kept while the host had no live incarnation.
                self.send_lost(node);
            }
            if self.watched.dead.get(&node).is_none_or(|known| *known < over) {
                self.watched.dead.insert(node, over);
                if over >= boot || before.is_some() {
                    info!(%node, boot = %over.min(boot), "an incarnation of host {} has ended", self.host_name(node));
                }
                self.host_dead(node, over);
            }
        }
    }

    fn host_dead(&mut self, node: NodeId, boot: Boot) {
        let text = format!("host {} is lost", self.host_name(node));
        self.parts.router.host_dead(node, boot, &Why { reason: Reason::HostLost, text, may_have_run: true });
        self.parts.convention.renew_links((node, boot));
        let lost = |place: Direct| place.node == node && place.boot <= boot;
        self.members_lost(lost);
        self.orphaned(lost);
        self.children_lost(node, boot);
    }

    /// Returns whether this incarnation of another agent is known to be permanently dead.
    pub(super) fn is_dead(&self, node: NodeId, boot: Boot) -> bool {
        self.watched.dead.get(&node).is_some_and(|dead| *dead >= boot)
    }

    pub(super) fn on_reachable(&self, node: NodeId, reachable: bool) {
        info!(host = self.host_name(node), reachable, "link state changed");
        self.parts.router.set_reachable(node, reachable);
    }

    pub(super) fn publish_load(&mut self) {
        self.processes.count_actors(&self.records);
        let load = Load {
            actors: self.processes.workers.values().map(|worker| worker.actors).sum(),
            waiting: self.processes.workers.values().map(|worker| worker.waiting).sum(),
            workers: u32::try_from(self.processes.workers.len()).unwrap_or(u32::MAX),
            cores: self.parts.cores,
        };
        self.parts.convention.set_load(load);
    }

    pub(super) fn on_tick(&mut self) {
        let convention = self.parts.convention.clone();
        self.parts.router.spawn(async move { convention.serves() });
        self.publish_load();
        let hosts = self.parts.convention.hosts();
        let up = hosts.iter().filter(|host| host.liveness == Liveness::Up).count();
        self.parts.metrics.hosts_up.set(up as u64);
        self.parts.metrics.missing_links.set(self.parts.convention.missing_links().len() as u64);
        self.parts.metrics.suspicions.set(self.parts.convention.suspicions());
        self.placer.keep_only(&hosts);
        self.say_who_is_down(&hosts);
        self.record_changes();
        self.processes.sum_messages(&self.parts.metrics);
        *self.parts.metrics.unsaved.lock() = self.processes.unsaved();
        self.reconcile_troupes();
        self.reconcile_drain();
        self.archive_due();
        self.rebalance_if_due();
        self.reconcile_deployments();
        self.dead_letters.reconcile();
        self.remote_clients.disconnect_invalid(&self.parts.convention, &self.parts.router);
        self.topics.reconcile();
        self.look_for_hosts();
        self.on_name(NameEvent::Tick);
        self.tell_of_hosts();
    }
}

/// Removes and returns the hosts that are no longer members, because they left long ago or the name directory was recovered from a copy
/// that predates their joining. Each comes with its last incarnation, because it may join again.
fn forgotten(known: &mut BTreeMap<NodeId, Boot>, members: &BTreeSet<NodeId>) -> Vec<(NodeId, Boot)> {
    known.extract_if(.., |node, _| !members.contains(node)).collect()
}

/// Returns the last dead incarnation of a member. That is the current one if it was declared dead or has left, and otherwise the previous
/// one. This agent may have sent messages to the previous incarnation without ever seeing it, if it exited before the name directory knew
/// it or before this agent's first check. All incarnations of an evicted host are dead, even unknown ones, because it cannot rejoin. A host
/// that was only declared dead can rejoin, so its later incarnations are not dead.
fn over_of(member: &Member) -> Boot {
    match (member.standing, member.dead) {
        (Standing::Evicted, _) => ALL,
        (Standing::Left, _) | (Standing::In, true) => member.boot,
        (Standing::In, false) => Boot(member.boot.0.saturating_sub(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::directory::Role;

    fn member(standing: Standing, dead: bool) -> Member {
        Member {
            node: NodeId(1),
            name: "h1".into(),
            role: Role::Member,
            witness: false,
            key_hash: [0; 32],
            address: String::new(),
            boot: Boot(30),
            dead,
            generation: 1,
            standing,
            level: 1,
        }
    }

    #[test]
    fn all_starts_before_the_one_that_is_known_are_over() {
        assert_eq!([false, true].map(|dead| over_of(&member(Standing::In, dead))), [Boot(29), Boot(30)]);
    }

    #[test]
    fn a_host_that_a_restored_directory_does_not_know_is_over() {
        let mut known = [1, 2, 3].map(|node| (NodeId(node), Boot(4))).into();
        let members = [NodeId(1), NodeId(3)].into();
        assert_eq!(forgotten(&mut known, &members), [(NodeId(2), Boot(4))]);
        assert_eq!((forgotten(&mut known, &members), known.len()), (Vec::new(), 2));
    }

    #[test]
    fn of_an_evicted_host_also_starts_that_the_directory_never_knew_are_over() {
        let [left, evicted] = [Standing::Left, Standing::Evicted].map(|standing| over_of(&member(standing, true)));
        assert_eq!((left, evicted), (Boot(30), ALL));
    }
}

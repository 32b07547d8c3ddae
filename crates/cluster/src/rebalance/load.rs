//! Moves hot actors from a busy host to hosts with less work. Work is in microseconds of CPU time per second.
//!
//! A busy host asks a few others for their work, plans moves, and offers them to each target. Idle hosts exchange nothing.
//!
//! - **LB-1.** Moves begin if a host has been [`TRIGGER`] times as busy as the mean in two rounds in a row, and continue down to [`GOAL`].
//! - **LB-2.** After a move, the target has less work than the source had before, by at least half of the actor's work.
//! - **LB-3.** A target counts the work that it has accepted before it can measure it, so several hosts cannot overload it together.
//! - **LB-4.** An actor that was moved or offered stays for [`STAYS_FOR`]. Balancing the numbers of names does not undo the move.

use super::{
    HostShare,
    window::{WINDOW, WorkWindow},
};
use crate::placement::mix;
use odeon_protocol::{NodeId, Serial, Time, WorkerId, activity::Work, erase::CollectTree, order::WorkOffer};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// A host with less work gives no actors away, because that would gain nothing. This is 5 % of a core.
const BUSY_WORK: u64 = 50_000;
const TRIGGER: f64 = 1.3;
const GOAL: f64 = 1.05;
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
const STAYS_FOR: Duration = Duration::from_secs(300);
const MOVES_PER_ROUND_MAX: usize = 64;
/// The number of hosts that a round asks for each kind of actor, and in total.
const ASKED_PER_KIND: usize = 8;
const ASKED_MAX: usize = 32;
/// A host accepts no more actors while it has this many recent arrivals.
const STAYING_MAX: usize = 8192;

/// A hot actor that could move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotActor {
    /// The actor.
    pub serial: Serial,
    /// Its global name.
    pub name: Arc<str>,
    /// The index of its kind in [`LoadSurvey::kinds`].
    pub kind: usize,
    /// Its work.
    pub work: u64,
}

/// The hosts and actors that one round considers.
#[derive(Clone, Debug, Default)]
pub struct LoadSurvey {
    /// For each kind of actor, the hosts that can run it now.
    pub kinds: Vec<Vec<HostShare>>,
    /// This host's hot actors.
    pub actors: Vec<HotActor>,
}

/// The planned moves to one host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadMoves {
    /// The actors, in the order of [`WorkOffer::names`].
    pub serials: Vec<Serial>,
    /// What the target has to accept first.
    pub offer: WorkOffer,
    /// This host's work per core, as a multiple of the mean.
    pub excess: f64,
}

/// The moves of one round, by their targets.
pub type LoadPlan = BTreeMap<NodeId, LoadMoves>;

/// Why a busy host plans no moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadObstacle {
    /// The window still has the work of actors that have left.
    #[error("it has just moved hot actors, and the figures of work lag by up to ten seconds")]
    Measuring,
    /// Its work comes from actors that are pinned, cannot move, or are not hot.
    #[error("its work stays, because none of its hot actors can move, or no single actor is hot")]
    NoMovableActor,
    /// See LB-4.
    #[error("its work stays, because its hot actors have moved within the last five minutes")]
    RecentlyMoved,
    /// See LB-2.
    #[error("its work stays, because any move would make another host about as busy. Split the hottest actor")]
    NoGain,
}

/// One host's part in balancing the load. See the module documentation.
#[derive(Debug, Default)]
pub struct LoadBalancer {
    window: WorkWindow,
    next_round: Time,
    rounds: u64,
    /// Whether the previous round has planned moves without beginning them.
    was_uneven: bool,
    /// Until then, the window still has the work of actors that have left.
    stale_until: Time,
    /// The accepted offers whose work the window may still lack.
    expected: Vec<(Time, u64)>,
    /// The actors that have arrived here or were offered from here, and until when they stay.
    staying: BTreeMap<Arc<str>, Time>,
}

impl LoadBalancer {
    /// Takes a worker's report of the last second.
    pub fn add(&mut self, worker: WorkerId, work: Work, now: Time) {
        self.window.add(worker, work, now);
    }

    /// Returns the measured work of this host.
    #[must_use]
    pub fn work(&self, now: Time) -> u64 {
        self.window.total(now)
    }

    /// Returns the work that this host reports to others, which includes the accepted offers (LB-3).
    #[must_use]
    pub fn reported_work(&self, now: Time) -> u64 {
        let expected = self.expected.iter().filter(|(until, _)| now < *until).map(|(_, work)| *work);
        expected.fold(self.work(now), u64::saturating_add)
    }

    /// Returns the hot actors and their work, if this host is busy.
    #[must_use]
    pub fn hot_actors(&self, now: Time) -> BTreeMap<Serial, u64> {
        if self.work(now) >= BUSY_WORK { self.window.hot_actors(now) } else { BTreeMap::new() }
    }

    /// Returns whether balancing the numbers of names has to leave an actor here, because of an earlier move (LB-4).
    #[must_use]
    pub fn has_placed(&self, name: &str) -> bool {
        self.staying.contains_key(name)
    }

    /// Returns whether a round is due now. `name_of` returns the global name of an actor of this host.
    pub fn is_round_due(&mut self, now: Time, name_of: &dyn Fn(Serial) -> Option<Arc<str>>) -> bool {
        if now < self.next_round {
            return false;
        }
        self.next_round = now + ROUND_INTERVAL;
        self.rounds += 1;
        let hot: BTreeSet<_> = self.window.hot_actors(now).into_keys().filter_map(name_of).collect_tree();
        self.staying.retain(|name, until| now < *until || hot.contains(name));
        let is_busy = self.work(now) >= BUSY_WORK;
        self.was_uneven &= is_busy;
        is_busy
    }

    /// Returns the hosts whose work [`Self::plan`] needs. In a large cluster, each round asks other ones.
    #[must_use]
    pub fn hosts_to_ask(&self, me: NodeId, survey: &LoadSurvey) -> BTreeSet<NodeId> {
        let some_of = |hosts: &Vec<HostShare>| {
            let mut others: Vec<_> = hosts.iter().map(|host| host.node).filter(|node| *node != me).collect();
            others.sort_by_key(|node| mix(node.0 ^ mix(me.0 ^ self.rounds)));
            others.into_iter().take(ASKED_PER_KIND)
        };
        survey.kinds.iter().flat_map(some_of).take(ASKED_MAX).collect_tree()
    }

    /// Returns the moves that would even out this host and those that have reported their work. The busiest actors go first.
    #[must_use]
    pub fn plan(&self, me: NodeId, survey: &LoadSurvey, reported: &BTreeMap<NodeId, u64>, now: Time) -> LoadPlan {
        let mut before = reported.clone();
        before.insert(me, self.work(now));
        let mut after = before.clone();
        let mut plan = LoadPlan::new();
        let may_move = |actor: &&HotActor| now >= self.stale_until && !self.stays(actor, now);
        let mut actors: Vec<_> = survey.actors.iter().filter(may_move).collect();
        actors.sort_by_key(|actor| Reverse(actor.work));
        let mut room = MOVES_PER_ROUND_MAX;
        for actor in actors {
            let Some(hosts) = survey.kinds.get(actor.kind).filter(|_| room > 0) else { continue };
            let Some(excess) = excess_of(me, hosts, &before).filter(|excess| *excess >= TRIGGER) else { continue };
            let Some(to) = target_for(actor.work, me, hosts, &after) else { continue };
            after.entry(me).and_modify(|work| *work = work.saturating_sub(actor.work));
            after.entry(to).and_modify(|work| *work = work.saturating_add(actor.work));
            let moves = plan.entry(to).or_default();
            moves.serials.push(actor.serial);
            moves.offer.names.push(actor.name.clone());
            moves.offer.work = moves.offer.work.saturating_add(actor.work);
            moves.offer.seen = reported.get(&to).copied().unwrap_or(0);
            moves.excess = excess;
            room -= 1;
        }
        plan
    }

    fn stays(&self, actor: &HotActor, now: Time) -> bool {
        self.staying.get(&actor.name).is_some_and(|until| now < *until)
    }

    /// Explains an empty plan. Returns `None` if this host is not busy, or has about its share among the hosts that have reported.
    #[must_use]
    pub fn obstacle(
        &self,
        me: NodeId,
        survey: &LoadSurvey,
        reported: &BTreeMap<NodeId, u64>,
        now: Time,
    ) -> Option<LoadObstacle> {
        let mut work = reported.clone();
        work.insert(me, self.work(now));
        if now < self.stale_until {
            Some(LoadObstacle::Measuring)
        } else if self.work(now) < BUSY_WORK {
            None
        } else if survey.actors.is_empty() {
            Some(LoadObstacle::NoMovableActor)
        } else if survey.kinds.iter().all(|hosts| excess_of(me, hosts, &work) < Some(TRIGGER)) {
            None
        } else if survey.actors.iter().all(|actor| self.stays(actor, now)) {
            Some(LoadObstacle::RecentlyMoved)
        } else {
            Some(LoadObstacle::NoGain)
        }
    }

    /// Returns whether the plan of a periodic round is to be offered (LB-1).
    pub fn confirms(&mut self, plan: &LoadPlan) -> bool {
        std::mem::replace(&mut self.was_uneven, !plan.is_empty()) && !plan.is_empty()
    }

    /// Records that a plan is being offered. The next one waits until the work has been measured again.
    pub fn begin(&mut self, now: Time) {
        self.stale_until = now + WINDOW;
        self.was_uneven = false;
    }

    /// Records that a target has accepted an offer. An actor that then declines to move is not offered again at once.
    pub fn accepted(&mut self, offer: &WorkOffer, now: Time) {
        self.staying.extend(offer.names.iter().map(|name| (name.clone(), now + STAYS_FOR)));
    }

    /// Accepts another host's offer, unless this host has gained too much work since it reported it (LB-3).
    pub fn accept(&mut self, offer: &WorkOffer, now: Time) -> bool {
        let has_room = self.reported_work(now) <= offer.seen.saturating_add(offer.work / 4)
            && self.staying.len() + offer.names.len() <= STAYING_MAX;
        if has_room {
            self.expected.retain(|(until, _)| now < *until);
            self.expected.push((now + WINDOW, offer.work));
            self.accepted(offer, now);
        }
        has_room
    }
}

fn per_core(work: f64, host: &HostShare) -> f64 {
    work / f64::from(host.cores.max(1))
}

/// Returns the work per core of `me`, as a multiple of the mean of those hosts whose work is known.
fn excess_of(me: NodeId, hosts: &[HostShare], work: &BTreeMap<NodeId, u64>) -> Option<f64> {
    let known = || hosts.iter().filter_map(|host| Some((host, *work.get(&host.node)? as f64)));
    let (total, cores) =
        known().fold((0.0, 0.0), |(total, cores), (host, work)| (total + work, cores + f64::from(host.cores.max(1))));
    let (own, work) = known().find(|(host, _)| host.node == me).filter(|_| total > 0.0)?;
    Some(per_core(work, own) * cores / total)
}

/// Returns the host that would be least busy with the actor, if `me` is still above the goal and the move gains enough (LB-2).
fn target_for(actor: u64, me: NodeId, hosts: &[HostShare], work: &BTreeMap<NodeId, u64>) -> Option<NodeId> {
    let own = hosts.iter().find(|host| host.node == me).filter(|_| excess_of(me, hosts, work) > Some(GOAL))?;
    let limit = per_core(*work.get(&me)? as f64 - actor as f64 / 2.0, own);
    let with_actor = |host: &HostShare| Some((per_core(*work.get(&host.node)? as f64 + actor as f64, host), host.node));
    let others = hosts.iter().filter(|host| host.node != me).filter_map(with_actor);
    others.min_by(|one, other| one.0.total_cmp(&other.0)).filter(|(after, _)| *after <= limit).map(|(_, node)| node)
}

#[cfg(test)]
mod tests;

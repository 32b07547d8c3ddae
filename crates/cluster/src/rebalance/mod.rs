//! Spreads durable and stateless actors onto hosts that hold too few global names, for example after a join or a restart.
//! [`LoadBalancer`] spreads the hot actors of a busy host by their work instead.
//!
//! There is no coordinator. Each host compares the numbers of names in the name directory, and gives away only its own actors.
//!
//! - **RB-1.** An actor moves only from a host above its share to a host below its share, among the hosts that can run it. Every move
//!   therefore reduces the imbalance, and actors cannot oscillate.
//! - **RB-2.** Moves begin only after the imbalance has lasted for [`SETTLE_TIME`]. The first round is small, and no round has more
//!   than [`BATCH_MAX`] moves.
//! - **RB-3.** Deactivated actors go first, and then those with the fewest messages since the previous round.
//! - **RB-4.** A host on which an actor failed to start gets no more for a while.

mod exclusion;
mod load;
mod shares;
#[cfg(test)]
mod tests;
mod window;

pub use exclusion::Exclusion;
pub use load::{HotActor, LoadBalancer, LoadMoves, LoadObstacle, LoadPlan, LoadSurvey};
pub use shares::HostShare;

use crate::HostView;
use odeon_protocol::{NodeId, Serial, Time, erase::CollectTree};
use std::{collections::BTreeMap, time::Duration};

/// A host that has just started may be about to stop again, and new actors may even out the hosts without any move.
pub const SETTLE_TIME: Duration = Duration::from_secs(5);
/// The maximum number of moves that one host begins in one round.
pub const BATCH_MAX: usize = 256;
/// `odeon rebalance` repeats its request more often than this, so the moves end soon after the command is interrupted.
const REQUEST_LASTS: Duration = Duration::from_secs(3);
const BATCH_MIN: usize = 16;
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The interval doubles up to this while no actor can move, because each round lists the workers' actors.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(16);
/// The time for which a failing host is avoided. It doubles with each further failure.
const AVOIDED_MIN: Duration = Duration::from_secs(30);
const AVOIDED_MAX: Duration = Duration::from_secs(1800);

/// An actor that could move without losing anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The actor.
    pub serial: Serial,
    /// The index of its kind. Actors of one kind have the same type and requirement, so the same hosts can run them.
    pub kind: usize,
    /// The number of messages that it has handled, or `None` if it is deactivated.
    pub handled: Option<u64>,
}

/// The hosts and actors that one round considers.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// For each kind of actor, the hosts that can run it now.
    pub kinds: Vec<Vec<HostShare>>,
    /// This host's movable actors.
    pub candidates: Vec<Candidate>,
    /// Whether the actors of a worker are missing, because it has not listed them in time.
    pub is_partial: bool,
}

impl Survey {
    /// Counts the names as if the moves by load had been made, because they go first.
    pub fn assume(&mut self, me: NodeId, plan: &LoadPlan) {
        let count = |moves: &LoadMoves| moves.serials.len() as u64;
        for host in self.kinds.iter_mut().flatten() {
            let leaving = if host.node == me { plan.values().map(count).sum() } else { 0 };
            host.names = host.names.saturating_sub(leaving) + plan.get(&host.node).map_or(0, count);
        }
    }
}

/// One host's part in rebalancing. See the module documentation.
#[derive(Debug, Default)]
pub struct Rebalancer {
    uneven_since: Option<Time>,
    next_round: Time,
    /// The number of rounds in a row that have begun moves, and the number that could not.
    rounds_with_moves: u32,
    rounds_without: u32,
    /// An operator has asked for moves, so they begin at once until this time.
    requested_until: Time,
    /// The candidates' message counts in the previous round.
    handled: BTreeMap<Serial, u64>,
    /// When each failing host may be chosen again, and how long it was avoided.
    avoided: BTreeMap<NodeId, (Time, Duration)>,
}

/// Returns whether `me` should give away actors that these hosts can run.
#[must_use]
pub fn has_surplus(me: NodeId, hosts: &[HostShare]) -> bool {
    !shares::quotas(me, hosts).0.is_empty()
}

impl Rebalancer {
    /// Begins to rebalance without waiting, or continues to. The request expires unless it is repeated.
    pub fn request(&mut self, now: Time) {
        if !self.is_requested(now) {
            self.next_round = now;
        }
        self.requested_until = now + REQUEST_LASTS;
    }

    /// Ends an operator's request, so that it does not apply to a host that joins right afterwards.
    pub const fn end_request(&mut self) {
        self.requested_until = Time::ZERO;
    }

    /// Returns whether an operator's request is still being carried out.
    #[must_use]
    pub fn is_requested(&self, now: Time) -> bool {
        now < self.requested_until
    }

    /// Records whether this host [has a surplus](has_surplus). Returns whether it has to take a survey for [`Self::round`] now.
    pub fn is_round_due(&mut self, has_surplus: bool, now: Time) -> bool {
        if !has_surplus {
            *self = Self { avoided: std::mem::take(&mut self.avoided), ..Self::default() };
            return false;
        }
        self.uneven_since.get_or_insert(now);
        let is_due = now >= self.next_round;
        if is_due {
            self.next_round = now + (ROUND_INTERVAL * (1 << self.rounds_without.min(8))).min(ROUND_INTERVAL_MAX);
        }
        is_due
    }

    /// Returns the moves that begin now.
    pub fn round(&mut self, me: NodeId, survey: &Survey, now: Time) -> Vec<(Serial, NodeId)> {
        let has_settled =
            self.is_requested(now) || self.uneven_since.is_some_and(|since| now.since(since) >= SETTLE_TIME);
        let mut moves = if has_settled { self.plan(me, survey, now) } else { Vec::new() };
        self.handled = survey.candidates.iter().filter_map(|actor| Some((actor.serial, actor.handled?))).collect_tree();
        moves.truncate((BATCH_MIN << self.rounds_with_moves.min(8)).min(BATCH_MAX));
        if !moves.is_empty() {
            self.rounds_with_moves = self.rounds_with_moves.saturating_add(1);
            self.rounds_without = 0;
        } else if has_settled {
            self.rounds_with_moves = 0;
            self.rounds_without = self.rounds_without.saturating_add(1);
        }
        moves
    }

    /// Returns all moves that this host would make, with the quietest actors first.
    #[must_use]
    pub fn plan(&self, me: NodeId, survey: &Survey, now: Time) -> Vec<(Serial, NodeId)> {
        let quotas: Vec<_> = survey.kinds.iter().map(|hosts| shares::quotas(me, hosts)).collect();
        let mut candidates = survey.candidates.clone();
        candidates.sort_by_key(|actor| {
            let before = self.handled.get(&actor.serial).copied().unwrap_or(0);
            actor.handled.map(|handled| handled.saturating_sub(before))
        });
        let mut moves = Vec::new();
        let mut given = BTreeMap::<NodeId, u64>::new();
        for actor in candidates {
            let Some((quotas, _)) = quotas.get(actor.kind).filter(|(_, most)| (moves.len() as u64) < *most) else {
                continue;
            };
            let room =
                |(host, quota): (&NodeId, &u64)| (quota.saturating_sub(given.get(host).copied().unwrap_or(0)), *host);
            if let Some((1.., host)) = quotas.iter().filter(|(host, _)| !self.avoids(**host, now)).map(room).max() {
                *given.entry(host).or_default() += 1;
                moves.push((actor.serial, host));
            }
        }
        moves
    }

    /// Returns whether a host gets no actors at present (RB-4).
    #[must_use]
    pub fn avoids(&self, host: NodeId, now: Time) -> bool {
        self.avoided.get(&host).is_some_and(|(until, _)| now < *until)
    }

    /// Returns why a host that could run this host's actors gets none at present.
    #[must_use]
    pub fn exclusion(&self, host: &HostView, now: Time) -> Option<Exclusion> {
        let avoided = self.avoided.get(&host.node).filter(|(until, _)| now < *until);
        let failed = avoided.map(|(until, _)| Exclusion::FailedMove { seconds: until.since(now).as_secs() + 1 });
        Exclusion::of(host).or(failed)
    }

    /// Records that a host did not start an actor that it was offered.
    pub fn refused(&mut self, host: NodeId, now: Time) {
        self.avoided.retain(|_, (until, _)| now.since(*until) < AVOIDED_MAX);
        let pause = match self.avoided.get(&host) {
            Some((until, _)) if now < *until => return,
            Some((_, before)) => (*before * 2).min(AVOIDED_MAX),
            None => AVOIDED_MIN,
        };
        self.avoided.insert(host, (now + pause, pause));
    }
}

//! Empties and stops a version that another one has replaced.

use super::{DeployDuty, RolloutAction};
use odeon_protocol::{
    Time,
    limits::{DEPLOY_GRACE, MOVE_OWED_WAIT, MOVE_WAIT, STOP_GRACE},
};
use std::time::Duration;

/// The interval at which the actors of a retiring version are counted. It also keeps an empty worker running for a moment, because
/// other hosts still send to the old places of its names.
const COUNT_INTERVAL: Duration = Duration::from_millis(400);
/// The time for an actor of a reverted version to end. It lets the actor deliver the replies that it owes.
const REVERT_WAIT: Duration = MOVE_OWED_WAIT.saturating_add(Duration::from_secs(1));
/// The time for each further step of a revert: killing an actor, stopping its worker, and killing that.
const REVERT_GRACE: Duration = Duration::from_secs(1);

/// How the actors of a retiring version leave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evacuate {
    /// The time for a named actor to end.
    pub within: Duration,
    /// When anonymous actors are stopped.
    pub anonymous_until: Time,
    /// Named actors that have been starting since before this time are killed. They have handled no message, so nothing is lost.
    pub started_before: Time,
    /// Whether the version's rollout has failed or was aborted. Its actors then leave even if they cannot be saved.
    pub is_abandoned: bool,
    /// How long the version may still finish its requests, streams and tasks.
    pub grace_left: Duration,
    /// The time for the successor of a troupe member to start, or `None` if each member stops before its successor starts.
    pub successor_timeout: Option<Duration>,
}

/// The actors that are left in a retiring version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// Those with a global name.
    pub names: usize,
    /// The named actors that are about to become dormant.
    pub releases: usize,
    /// How many actors have been started again on this host by a move, since its agent started.
    pub restarts: u64,
    /// The named actors that are still starting.
    pub starting: usize,
    /// Whether any of them is moving, or any actor is anonymous. The other names are released when the worker stops.
    pub is_awaited: bool,
    /// Whether any of them would lose changes that cannot be saved. The worker then keeps running.
    pub has_unsaved: bool,
    /// Whether any troupe member waits for its successor.
    pub is_replacing: bool,
    /// Whether the worker may still have web requests, deferred replies or streams.
    pub has_open_requests: bool,
}

/// Why a version retires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Replaced,
    RolledBack,
    Abandoned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The actors are counted at this time.
    Emptying(Time),
    MayStop,
    /// It was told to stop at this time.
    Stopping(Time),
    Killed,
}

#[derive(Debug)]
pub(super) struct Retirement {
    step: Step,
    is_running: bool,
    cause: Cause,
    /// The names that are left, once they have been counted, and when that number last changed.
    names: Option<usize>,
    progressed: Time,
    /// See [`Census`].
    releases: usize,
    restarts: u64,
    /// The period for slow work, and when it began. It begins again while troupe members still take new requests.
    grace: (Duration, Time),
    successor_timeout: Option<Duration>,
    is_replacing: bool,
    /// Whether names have stayed for a while during the grace period.
    is_lingering: bool,
}

impl Retirement {
    pub(super) fn new(now: Time, is_running: bool, cause: Cause, duty: &DeployDuty) -> Self {
        let is_removed = duty.current.is_none() && duty.rollout.is_none();
        let grace = match cause {
            Cause::Replaced if !is_removed => duty.grace.unwrap_or(DEPLOY_GRACE),
            Cause::RolledBack => duty.grace.unwrap_or_default(),
            Cause::Replaced | Cause::Abandoned => Duration::ZERO,
        };
        // The margin lets the rollout report a start that is too slow, before that successor is killed.
        let successor_timeout = (duty.grace != Some(Duration::ZERO)).then(|| duty.member_start_timeout() + STOP_GRACE);
        Self {
            step: Step::Emptying(now),
            is_running,
            cause,
            names: None,
            progressed: now,
            releases: 0,
            restarts: 0,
            grace: (grace, now),
            successor_timeout,
            is_replacing: false,
            is_lingering: false,
        }
    }

    fn grace_left(&self, now: Time) -> Duration {
        self.grace.0.saturating_sub(now.since(self.grace.1))
    }

    pub(super) fn names(&self) -> usize {
        self.names.unwrap_or(0)
    }

    /// Returns the grace period if names probably stay because of it.
    pub(super) fn grace_in_use(&self) -> Option<Duration> {
        self.is_lingering.then_some(self.grace.0)
    }

    pub(super) fn has_handed_over(&self) -> bool {
        self.names == Some(0) && self.only_releases()
    }

    /// Returns whether none of the actors that are left is expected to start in the next version.
    pub(super) fn only_releases(&self) -> bool {
        let is_emptying = self.is_running && matches!(self.step, Step::Emptying(_));
        self.names == Some(self.releases) && !self.is_replacing && is_emptying
    }

    /// Returns whether a release since the last count has become a move, for example because its actor has a timer.
    pub(super) fn has_late_moves(&self, census: Census) -> bool {
        self.releases > 0 && (census.restarts != self.restarts || census.names != census.releases)
    }

    pub(super) const fn process_changed(&mut self, is_running: bool) {
        self.is_running = is_running;
    }

    /// Brings the next count forward, because the last names have probably left.
    pub(super) fn count_soon(&mut self, now: Time) {
        if matches!(self.step, Step::Emptying(_)) && (self.names() > 0 || self.is_replacing) {
            self.step = Step::Emptying(now);
        }
    }

    const fn is_reverted(&self) -> bool {
        !matches!(self.cause, Cause::Replaced)
    }

    /// Returns the time for an actor to end, and the margin for each further step.
    fn patience(&self) -> (Duration, Duration) {
        match self.is_reverted() {
            true => (REVERT_WAIT + self.grace.0, REVERT_GRACE),
            false => (MOVE_WAIT + self.grace.0.saturating_sub(DEPLOY_GRACE), STOP_GRACE),
        }
    }

    pub(super) fn next_action(&mut self, unit: u32, now: Time) -> Option<RolloutAction> {
        let (within, margin) = self.patience();
        let (step, action) = match self.step {
            Step::Emptying(at) if now >= at => {
                let order = Evacuate {
                    within,
                    anonymous_until: self.progressed + within,
                    started_before: now - margin,
                    grace_left: self.grace_left(now),
                    successor_timeout: self.successor_timeout,
                    is_abandoned: self.cause == Cause::Abandoned,
                };
                (Step::Emptying(now + COUNT_INTERVAL), RolloutAction::Evacuate(unit, order))
            }
            Step::MayStop => (Step::Stopping(now), RolloutAction::Stop(unit)),
            // The agent kills any other worker after `STOP_GRACE`.
            Step::Stopping(since) if self.is_reverted() && now.since(since) >= 2 * margin => {
                (Step::Killed, RolloutAction::Kill(unit))
            }
            _ => return None,
        };
        self.step = step;
        Some(action)
    }

    pub(super) fn counted(&mut self, now: Time, census: Census) {
        if self.names.replace(census.names) != Some(census.names) || census.has_unsaved {
            self.progressed = now;
        }
        self.releases = census.releases;
        self.restarts = census.restarts;
        self.is_replacing = census.is_replacing;
        // The members must not keep the stuck names of a reverted version from being freed (HR-4).
        if census.is_replacing && self.successor_timeout.is_some() && (census.names == 0 || !self.is_reverted()) {
            self.progressed = now;
            self.grace.1 = now;
        }
        let (within, margin) = self.patience();
        let waited = now.since(self.progressed);
        self.is_lingering = census.names > 0 && waited > 4 * COUNT_INTERVAL && !self.grace_left(now).is_zero();
        let may_stop = match census {
            Census { has_unsaved: true, .. } => false,
            _ if !self.is_running || waited > within + margin => true,
            // A start that blocks its thread cannot be killed.
            Census { names, starting, .. } if starting > 0 && self.is_reverted() => {
                starting == names && waited > 2 * margin
            }
            Census { has_open_requests: true, .. } if !self.grace_left(now).is_zero() => false,
            Census { is_awaited, .. } => !is_awaited && !census.is_replacing && waited >= COUNT_INTERVAL,
        };
        if may_stop && matches!(self.step, Step::Emptying(_)) {
            self.step = Step::MayStop;
        }
    }
}

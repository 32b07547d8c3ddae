//! How actors leave a host or a worker: single moves, a drain, and the agent's shutdown.
//!
//! A draining host takes no new actors. Its global names move, and members of troupes stop after their queued messages. Other anonymous
//! actors run until the drain's timeout, and then end as `Drained`. A drain lasts until `undrain`, or until the agent restarts.

mod moves;
mod shutdown;

pub use moves::{BLOCKED_AFTER, Departure, MoveAction, MoveKind, MovePlan, MoveProgress, Moves};
pub use shutdown::{Neighbours, Shutdown};

use odeon_protocol::{Serial, Time, control::Signal, limits::STOP_GRACE};
use std::{collections::BTreeSet, time::Duration};

/// However short a drain's timeout is, each actor gets this long to save its state.
const SAVE_TIME: Duration = Duration::from_secs(5);

/// Everything that is leaving one host.
#[derive(Debug, Default)]
pub struct Evacuation {
    /// The global names that move.
    pub moves: Moves,
    /// Set once the agent was asked to stop.
    pub shutdown: Option<Shutdown>,
    drain: Option<Drain>,
    /// The anonymous actors that were told to stop, because they cannot move.
    stopped: BTreeSet<Serial>,
}

#[derive(Clone, Copy, Debug)]
struct Drain {
    began: Time,
    timeout: Duration,
    moved_before: u64,
}

impl Evacuation {
    /// Returns whether the host refuses new actors.
    #[must_use]
    pub const fn is_draining(&self) -> bool {
        self.drain.is_some() || self.shutdown.is_some()
    }

    /// Begins a drain, or begins it again with another timeout.
    pub const fn drain(&mut self, timeout: Duration, now: Time) {
        self.drain = Some(Drain { began: now, timeout, moved_before: self.moves.finished() });
    }

    /// Ends a drain. Moves that have begun still finish.
    pub fn undrain(&mut self) {
        self.drain = None;
        self.moves.cancel_those_without_target();
    }

    /// Returns the plan for the global names of a draining host, and the time at which its anonymous actors are stopped.
    #[must_use]
    pub fn drain_orders(&self) -> Option<(MovePlan, Time)> {
        let Drain { began, timeout, .. } = self.drain?;
        Some((MovePlan { to: None, within: timeout.max(SAVE_TIME), kind: MoveKind::Required }, began + timeout))
    }

    /// Returns how many names the current drain has moved.
    #[must_use]
    pub fn drained_names(&self) -> u64 {
        self.drain.map_or(0, |drain| self.moves.finished() - drain.moved_before)
    }

    /// Returns the signal for an anonymous actor that has to end at `deadline`. A member of a troupe is stopped at once.
    pub fn end_anonymous(&mut self, serial: Serial, is_member: bool, deadline: Time, now: Time) -> Option<Signal> {
        if (is_member || now >= deadline) && self.stopped.insert(serial) {
            return Some(Signal::Stop);
        }
        (now >= deadline + STOP_GRACE).then_some(Signal::Kill)
    }

    /// Forgets an actor that has ended. Returns whether [`Self::end_anonymous`] had stopped it.
    pub fn ended(&mut self, serial: Serial) -> bool {
        self.stopped.remove(&serial)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, second};

    #[test]
    fn anonymous_actors_are_stopped_once_at_the_deadline_and_killed_after_the_grace_period() {
        let mut evacuation = Evacuation::default();
        let signals = [0, 60, 61, 70].map(|now| evacuation.end_anonymous(Serial(1), false, second(60), second(now)));
        assert_eq!(signals, [None, Some(Signal::Stop), None, Some(Signal::Kill)]);
        assert_eq!(evacuation.end_anonymous(Serial(2), true, second(60), second(0)), Some(Signal::Stop));
        assert_eq!([1, 1, 3].map(|serial| evacuation.ended(Serial(serial))), [true, false, false]);
    }

    #[test]
    fn an_undrain_cancels_only_the_moves_of_the_drain() {
        let mut evacuation = Evacuation::default();
        evacuation.drain(Duration::ZERO, second(3));
        let (plan, deadline) = evacuation.drain_orders().unwrap();
        assert_eq!((plan.within, deadline), (SAVE_TIME, second(3)));
        evacuation.moves.plan([Serial(1)], MovePlan { to: Some(node(2)), ..plan });
        evacuation.moves.plan([Serial(1), Serial(2)], plan);
        evacuation.undrain();
        assert!(!evacuation.is_draining() && evacuation.moves.has(Serial(1)) && !evacuation.moves.has(Serial(2)));
    }
}

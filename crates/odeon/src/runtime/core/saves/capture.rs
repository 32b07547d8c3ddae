//! Keeps a slow handler from delaying the save of earlier changes (SV-5).
//!
//! An actor cannot be serialized while a handler borrows it. Uncommitted changes are therefore serialized before a handler that
//! may be slow begins. If a save becomes due during that handler, the timer or the store's response sends the captured bytes.
//! With `within`, captures have a time budget. Without it they have none, because the handler's asks wait for that save (SN-3).

use super::{ActorSaves, machine::Version, store::Snapshot};
use crate::{clock, error::Result, runtime::core::cell::AnyCell};
use std::sync::{Arc, atomic::Ordering};

/// Captures may take one part in this many of the elapsed time.
const TIME_SHARE: u64 = 16;
/// After a quiet period, captures may take this many nanoseconds in a row.
const BURST_NANOS: u64 = 10_000_000;

/// The state of an actor before its running handler.
#[derive(Clone)]
pub(super) struct Capture {
    pub(super) version: Version,
    pub(super) snapshot: Snapshot,
}

/// Limits the time that one actor spends on captures. Without it, a busy actor would serialize its state for every message.
#[derive(Default)]
pub(super) struct CaptureBudget {
    /// The time at which all captures so far are paid for.
    paid_at: u64,
}

impl CaptureBudget {
    const fn allows(&self, now: u64) -> bool {
        self.paid_at <= now + BURST_NANOS * TIME_SHARE
    }

    fn spend(&mut self, began: u64, ended: u64) {
        self.paid_at = self.paid_at.max(began) + ended.saturating_sub(began) * TIME_SHARE;
    }
}

impl ActorSaves {
    /// Serializes the actor if it has uncommitted changes. The runner calls this before a handler or hook that may be slow.
    pub(crate) fn capture(&self, cell: &Arc<dyn AnyCell>, write: impl FnOnce() -> Result<Vec<u8>>) {
        let mut state = self.lock();
        let version = state.machine.version();
        state.finished = version;
        state.machine.end_deferral();
        self.is_in_slow_step.store(true, Ordering::Relaxed);
        if !state.machine.needs_save(version) || state.capture.as_ref().is_some_and(|old| old.version == version) {
            return;
        }
        let began = clock::fine();
        if !self.policy.always && !state.budget.allows(began) {
            return;
        }
        drop(state);
        let capture = Box::new(Capture { version, snapshot: Snapshot::new(cell.head(), write()) });
        let mut state = self.lock();
        state.budget.spend(began, clock::fine());
        state.capture = Some(capture);
        drop(state);
        // The save may have become due in the meantime.
        self.resume(cell);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Returns the time spent on captures in `duration`, and the number of messages without one.
    fn run(budget: &mut CaptureBudget, start: u64, duration: u64, capture: u64, handler: u64) -> (u64, u64) {
        let mut now = start;
        let mut spent = 0;
        let mut skipped = 0;
        while now < start + duration {
            if budget.allows(now) {
                budget.spend(now, now + capture);
                now += capture;
                spent += capture;
            } else {
                skipped += 1;
            }
            now += handler;
        }
        (spent, skipped)
    }

    #[test]
    fn a_saturated_actor_with_a_large_state_spends_only_its_share() {
        let mut budget = CaptureBudget::default();
        let capture = 1_000_000;
        // A long quiet period does not raise the limit.
        for start in [SECOND, 1000 * SECOND] {
            let (spent, _) = run(&mut budget, start, SECOND, capture, 10_000);
            assert!((SECOND / TIME_SHARE..=SECOND / TIME_SHARE + BURST_NANOS + capture).contains(&spent), "{spent}");
        }
    }

    #[test]
    fn an_actor_within_its_share_captures_before_every_handler() {
        assert_eq!(run(&mut CaptureBudget::default(), 0, 10 * SECOND, 5_000, 100_000).1, 0);
    }
}

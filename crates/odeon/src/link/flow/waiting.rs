//! The senders that are waiting for room in a flow's window.
//!
//! A sender that stops waiting does not deregister, so wakers expire after [`KEPT_FOR`]. An expired waker is woken, and its sender
//! registers again if it is still waiting.

use std::{collections::VecDeque, task::Waker, time::Duration};

/// How long a waker is kept. Most waits are much shorter.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// A new waker is only compared with this many recent ones to detect duplicates, because thousands may be waiting.
const COMPARED: usize = 16;

/// Wakers with their registration times in nanoseconds, oldest first.
#[derive(Debug, Default)]
#[expect(clippy::box_collection, reason = "each ask opens a flow, and most flows never have a waiter")]
pub(super) struct WaitingWakers(Option<Box<VecDeque<(u64, Waker)>>>);

impl WaitingWakers {
    /// Registers a waker. Returns the expired wakers, which the caller must wake after releasing all locks.
    pub(super) fn add(&mut self, waker: &Waker, now: u64) -> Vec<Waker> {
        let waiting = self.0.get_or_insert_default();
        let is_old = |(since, _): &mut (u64, Waker)| u128::from(now.saturating_sub(*since)) >= KEPT_FOR.as_nanos();
        let old = std::iter::from_fn(|| waiting.pop_front_if(is_old)).map(|(_, waker)| waker).collect();
        if !waiting.iter().rev().take(COMPARED).any(|(_, known)| known.will_wake(waker)) {
            waiting.push_back((now, waker.clone()));
        }
        old
    }

    /// Takes up to `most` wakers, oldest first.
    #[inline]
    pub(super) fn take(&mut self, most: usize) -> Vec<Waker> {
        let Some(waiting) = &mut self.0 else { return Vec::new() };
        waiting.drain(..most.min(waiting.len())).map(|(_, waker)| waker).collect()
    }

    /// Takes all wakers.
    pub(super) fn take_all(&mut self) -> Vec<Waker> {
        self.take(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::Arc, task::Wake};

    struct Sleeper;

    #[expect(clippy::manual_noop_waker, reason = "the test needs wakers that differ")]
    impl Wake for Sleeper {
        fn wake(self: Arc<Self>) {}
    }

    #[test]
    fn expired_waiters_are_removed_and_others_are_listed_once() {
        let mut waiting = WaitingWakers::default();
        let second = 1_000_000_000;
        let sleepers: Vec<_> = (0..3).map(|_| Waker::from(Arc::new(Sleeper))).collect();
        assert!(waiting.add(&sleepers[0], 0).is_empty() && waiting.add(&sleepers[0], second).is_empty());
        assert!(waiting.add(&sleepers[1], 5 * second).is_empty());
        assert_eq!(waiting.0.as_ref().unwrap().len(), 2);
        let old = waiting.add(&sleepers[2], 10 * second);
        assert!(old.len() == 1 && old[0].will_wake(&sleepers[0]));
        assert!(waiting.take(1)[0].will_wake(&sleepers[1]) && waiting.take_all()[0].will_wake(&sleepers[2]));
    }
}

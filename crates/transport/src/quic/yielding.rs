//! Makes the thread that sends large frames yield between sends.
//!
//! That thread always has work, so it would otherwise occupy its core for whole time slices while small frames wait.
//!
//! - **YI-1.** The thread keeps a third of its core. Without this floor, a CPU-bound thread would take a whole time slice at every yield,
//!   which would allow only one send per time slice.

use std::{
    cell::Cell,
    thread,
    time::{Duration, Instant},
};

/// The longest time that the thread runs without yielding, however long its last yield took.
const YIELD_INTERVAL_MAX: Duration = Duration::from_millis(5);

thread_local! {
    /// The time from which this thread yields again, or `None` if it never yields.
    static YIELDS_FROM: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes this thread yield after its sends, as long as it keeps a third of its core.
pub fn yield_after_sends() {
    YIELDS_FROM.set(Some(Instant::now()));
}

/// Records a send by this thread, and yields if that is due.
pub(super) fn sent() {
    if let Some(from) = YIELDS_FROM.get() {
        YIELDS_FROM.set(Some(yield_if_due(from, Instant::now, thread::yield_now)));
    }
}

/// Yields if that is due, and returns when the next yield is due.
fn yield_if_due(due: Instant, now: impl Fn() -> Instant, yield_core: impl FnOnce()) -> Instant {
    let began = now();
    if began < due {
        return due;
    }
    yield_core();
    let back = now();
    back + YIELD_INTERVAL_MAX.min((back - began) / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEND: Duration = Duration::from_micros(50);
    const SENDS: u32 = 10_000;

    /// Returns the share of time spent sending and the number of yields, if each yield takes `away`.
    fn beside(away: Duration) -> (f64, u32) {
        let began = Instant::now();
        let clock = Cell::new(began);
        let mut due = began;
        let mut yields = 0;
        for _ in 0..SENDS {
            clock.set(clock.get() + SEND);
            let yield_core = || {
                clock.set(clock.get() + away);
                yields += 1;
            };
            due = yield_if_due(due, || clock.get(), yield_core);
        }
        ((SENDS * SEND).div_duration_f64(clock.get() - began), yields)
    }

    #[test]
    fn yields_after_every_send_if_yields_are_short() {
        assert_eq!([0, 20, 100].map(|micros| beside(Duration::from_micros(micros)).1), [SENDS; 3]);
    }

    #[test]
    fn keeps_a_third_of_the_core_beside_a_cpu_bound_thread() {
        for millis in [1, 3, 10] {
            let (share, _) = beside(Duration::from_millis(millis));
            assert!((0.33..0.4).contains(&share), "{share} beside time slices of {millis} ms");
        }
    }

    #[test]
    fn yields_again_soon_after_a_long_suspension() {
        assert_eq!(beside(Duration::from_secs(60)).1, SENDS / 100);
    }
}

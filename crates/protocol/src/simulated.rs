//! Simulated clocks and randomness for the code that runs on the current thread.
//!
//! The hooks need the feature `simulation` and debug assertions. Without them, every function returns `None` and the caller
//! uses the real clock. The feature alone is not enough, because Cargo enables it for every build of the whole workspace,
//! and `cargo build --release` must still produce an agent with random hash keys and no planted faults.

use crate::Time;
use std::time::Duration;

/// The readings of a simulated machine's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clocks {
    /// `CLOCK_BOOTTIME`.
    pub boot: Time,
    /// `CLOCK_MONOTONIC`, which stops while the machine is suspended.
    pub monotonic: Time,
    /// The time of day, since the beginning of 1970.
    pub wall: Duration,
}

/// The hasher for tables that have untrusted keys and are iterated.
#[cfg(not(all(feature = "simulation", debug_assertions)))]
pub type RandomState = std::hash::RandomState;

/// The hasher for tables that have untrusted keys and are iterated. It has a fixed key here, so that a simulation visits the
/// entries in the same order in each run.
#[cfg(all(feature = "simulation", debug_assertions))]
pub type RandomState = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;

/// Fails a simulation that would otherwise run with the real clocks.
#[cfg(feature = "simulation")]
pub(crate) fn assert_enabled() {
    if !cfg!(debug_assertions) {
        panic!("simulations need debug assertions. Use `--profile optimized` instead of `--release`");
    }
}

#[cfg(feature = "simulation")]
mod chosen {
    use super::{Clocks, Duration, Time, assert_enabled};
    use crate::planted::{self, Fault};
    use std::cell::RefCell;

    type Read = Box<dyn Fn() -> Clocks>;
    type Next = Box<dyn FnMut() -> u64>;

    thread_local! {
        static CLOCKS: RefCell<Option<Read>> = const { RefCell::new(None) };
        static RANDOM: RefCell<Option<Next>> = const { RefCell::new(None) };
    }

    /// Sets the function that reads this thread's clocks. `None` restores the real clocks.
    pub fn set_clocks(read: Option<Read>) {
        assert_enabled();
        CLOCKS.set(read);
    }

    /// Sets the source of this thread's random numbers. `None` restores the real source.
    pub fn set_random(next: Option<Next>) {
        assert_enabled();
        RANDOM.set(next);
    }

    fn clocks() -> Option<Clocks> {
        if cfg!(debug_assertions) { CLOCKS.with_borrow(|read| read.as_ref().map(|read| read())) } else { None }
    }

    /// Returns `CLOCK_BOOTTIME`, if it is simulated.
    #[must_use]
    pub fn boot_time() -> Option<Time> {
        let stands = planted::is(Fault::ClockStandsInSuspend);
        clocks().map(|clocks| if stands { clocks.monotonic } else { clocks.boot })
    }

    /// Returns `CLOCK_MONOTONIC`, if it is simulated.
    #[must_use]
    pub fn monotonic_time() -> Option<Time> {
        clocks().map(|clocks| clocks.monotonic)
    }

    /// The time of day, since the beginning of 1970, if it is simulated.
    #[must_use]
    pub fn wall_time() -> Option<Duration> {
        clocks().map(|clocks| clocks.wall)
    }

    /// Returns a random number, if randomness is simulated.
    #[must_use]
    pub fn random() -> Option<u64> {
        if cfg!(debug_assertions) { RANDOM.with_borrow_mut(|next| next.as_mut().map(|next| next())) } else { None }
    }
}

#[cfg(feature = "simulation")]
pub use chosen::{boot_time, monotonic_time, random, set_clocks, set_random, wall_time};

/// Returns `CLOCK_BOOTTIME`, if it is simulated.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn boot_time() -> Option<Time> {
    None
}

/// Returns `CLOCK_MONOTONIC`, if it is simulated.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn monotonic_time() -> Option<Time> {
    None
}

/// The time of day, since the beginning of 1970, if it is simulated.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn wall_time() -> Option<Duration> {
    None
}

/// Returns a random number, if randomness is simulated.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn random() -> Option<u64> {
    None
}

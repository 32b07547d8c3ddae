//! A condition variable for threads that sleep for a long time.
//!
//! `parking_lot` links its sleeping threads into one table for the whole process. The child of a `fork` inherits the entries without
//! the threads, and their memory is reused, which corrupts the table. Python programs fork, so these threads sleep in the kernel instead.

use parking_lot::MutexGuard;
use std::{
    sync::{self, PoisonError},
    time::Duration,
};

/// See the module documentation. A wait may end without a notification.
#[derive(Default)]
pub(crate) struct Condvar {
    /// A waiter takes this before it releases the caller's lock, so that it misses no notification.
    falling_asleep: sync::Mutex<()>,
    inner: sync::Condvar,
}

impl Condvar {
    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let held = self.hold();
        MutexGuard::unlocked(guard, || drop(self.inner.wait(held)));
    }

    /// Returns whether the wait has timed out.
    pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> bool {
        let held = self.hold();
        let wait = || self.inner.wait_timeout(held, timeout).unwrap_or_else(PoisonError::into_inner).1.timed_out();
        MutexGuard::unlocked(guard, wait)
    }

    pub(crate) fn notify_one(&self) {
        drop(self.hold());
        self.inner.notify_one();
    }

    pub(crate) fn notify_all(&self) {
        drop(self.hold());
        self.inner.notify_all();
    }

    fn hold(&self) -> sync::MutexGuard<'_, ()> {
        self.falling_asleep.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

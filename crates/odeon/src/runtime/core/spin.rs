//! A spin lock for critical sections that last a few instructions and are entered several times per message.
//!
//! Unlocking is a plain store. A lock whose waiters sleep needs a second atomic operation to find out whether there are any. That cost
//! matters, because an ask between two actors takes ten locks.
//!
//! - **SL-1.** The value is only accessed through a [`SpinGuard`], and at most one guard exists at a time.

use std::{
    cell::UnsafeCell,
    hint,
    marker::PhantomData,
    ops::{Deref, DerefMut},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

/// The number of spin rounds, each twice as long as the last, before the holder is assumed to be descheduled.
const SPINS: u32 = 6;
/// The number of yield rounds after that. Yielding does not help a holder of lower priority, so the waiter then sleeps.
const YIELDS: u32 = 32;
const SLEEP: Duration = Duration::from_micros(50);

/// See the module documentation.
#[derive(Default)]
pub(crate) struct SpinLock<T> {
    locked: AtomicBool,
    value: UnsafeCell<T>,
}

// SAFETY: SL-1.
unsafe impl<T: Send> Sync for SpinLock<T> {}

/// Releases the lock when it is dropped.
pub(crate) struct SpinGuard<'a, T> {
    lock: &'a SpinLock<T>,
    /// Makes the guard `Sync` only if the value is.
    value: PhantomData<&'a mut T>,
}

impl<T> SpinLock<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self { locked: AtomicBool::new(false), value: UnsafeCell::new(value) }
    }

    #[inline]
    pub(crate) fn lock(&self) -> SpinGuard<'_, T> {
        if self.locked.swap(true, Ordering::Acquire) {
            wait_for(&self.locked);
        }
        SpinGuard { lock: self, value: PhantomData }
    }
}

#[cold]
fn wait_for(locked: &AtomicBool) {
    let mut round = 0;
    while locked.load(Ordering::Relaxed) || locked.swap(true, Ordering::Acquire) {
        if round < SPINS {
            (0..1 << round).for_each(|_| hint::spin_loop());
        } else if round < SPINS + YIELDS {
            thread::yield_now();
        } else {
            #[expect(clippy::disallowed_methods, reason = "like any lock, it sleeps if the holder is not running")]
            thread::sleep(SLEEP);
            continue;
        }
        round += 1;
    }
}

impl<T> Deref for SpinGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: SL-1.
        unsafe { &*self.lock.value.get() }
    }
}

impl<T> DerefMut for SpinGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: SL-1.
        unsafe { &mut *self.lock.value.get() }
    }
}

impl<T> Drop for SpinGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {
        self.lock.locked.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spin_lock_is_exclusive_even_if_its_holder_sleeps() {
        let count = SpinLock::new(0);
        let rounds = if cfg!(miri) { 20 } else { 20_000 };
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for round in 0..rounds {
                        let mut count = count.lock();
                        let before = *count;
                        if round % 5000 == 0 {
                            thread::park_timeout(Duration::from_millis(2));
                        }
                        *count = before + 1;
                    }
                });
            }
        });
        assert_eq!(*count.lock(), 4 * rounds);
    }
}

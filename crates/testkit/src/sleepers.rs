//! Lets simulated actors sleep in simulated time.
//!
//! The state is thread-local, because a whole run executes on one thread.

use odeon_protocol::Time;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    future::Future,
    mem,
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

#[derive(Debug, Default)]
struct Sleepers {
    now: Time,
    asleep: BTreeMap<(Time, u64), Waker>,
    slept: u64,
}

thread_local! {
    static SLEEPERS: RefCell<Sleepers> = RefCell::default();
}

/// Resets the clock and forgets all sleepers.
pub(crate) fn clear() {
    // The sleepers are dropped after the borrow has ended, because dropping one may wake a task.
    drop(SLEEPERS.replace(Sleepers::default()));
}

/// Sets the time, and wakes the sleepers that are due.
pub(crate) fn advance(now: Time) {
    let due: Vec<_> = SLEEPERS.with_borrow_mut(|sleepers| {
        sleepers.now = now;
        let later = sleepers.asleep.split_off(&(Time::from_nanos(now.as_nanos() + 1), 0));
        mem::replace(&mut sleepers.asleep, later).into_values().collect()
    });
    due.into_iter().for_each(Waker::wake);
}

/// Sleeps in simulated time.
pub(crate) fn sleep(span: Duration) -> Sleep {
    Sleep { until: SLEEPERS.with_borrow(|sleepers| sleepers.now + span), key: None }
}

/// See [`sleep`].
#[derive(Debug)]
pub(crate) struct Sleep {
    until: Time,
    key: Option<u64>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let until = self.until;
        SLEEPERS.with_borrow_mut(|sleepers| {
            if sleepers.now >= until {
                return Poll::Ready(());
            }
            let key = *self.key.get_or_insert_with(|| {
                sleepers.slept += 1;
                sleepers.slept
            });
            sleepers.asleep.insert((until, key), context.waker().clone());
            Poll::Pending
        })
    }
}

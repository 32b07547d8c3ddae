//! A tokio runtime whose thread busy-polls its sockets and the ring buffers of shared-memory links.
//!
//! - **BR-1.** A ring that is being polled sends no wake-up notifications. They are enabled again for every ring before the thread sleeps.
//!   While the thread stays busy, it checks every ring with each batch of work, and at the latest after [`WATCHED_FOR`].

use super::BusyPoll;
use crate::shared::ring::RingReader;
use parking_lot::Mutex;
use std::{cell::RefCell, sync::Arc, task::Waker, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    sync::Notify,
};

/// How long a ring is watched before its reader looks by itself.
const WATCHED_FOR: Duration = Duration::from_millis(5);

/// The rings that a runtime's thread looks at while it polls, with their readers.
#[derive(Default)]
struct RingWatch {
    rings: Mutex<Vec<(Arc<RingReader>, Waker)>>,
    added: Notify,
}

impl RingWatch {
    fn add(&self, ring: &Arc<RingReader>, reader: &Waker) {
        let mut rings = self.rings.lock();
        match rings.iter_mut().find(|(watched, _)| Arc::ptr_eq(watched, ring)) {
            Some((_, waker)) => waker.clone_from(reader),
            None => rings.push((ring.clone(), reader.clone())),
        }
        self.added.notify_one();
    }

    /// Wakes the readers of rings that have something; whether there were any.
    fn wake_ready(&self) -> bool {
        self.rings.lock().extract_if(.., |(ring, _)| ring.is_ready()).map(|(_, reader)| reader.wake()).count() > 0
    }

    /// From now on their bells wake the readers.
    fn end(&self) {
        self.rings.lock().drain(..).filter(|(ring, _)| !ring.sleeps()).for_each(|(_, reader)| reader.wake());
    }
}

/// Ends watches in time, and with its runtime: that would live on by the wakers.
struct WatchKeeper(Arc<RingWatch>);

impl WatchKeeper {
    async fn run(self) {
        loop {
            self.0.added.notified().await;
            tokio::time::sleep(WATCHED_FOR).await;
            self.0.end();
        }
    }
}

impl Drop for WatchKeeper {
    fn drop(&mut self) {
        let rings = std::mem::take(&mut *self.0.rings.lock());
        drop(rings);
    }
}

/// What a thread has that drives a [`runtime`].
#[derive(Default)]
struct RuntimeThread {
    poll: BusyPoll,
    /// From when it was first idle.
    watch: Option<Arc<RingWatch>>,
}

thread_local! {
    static THREAD: RefCell<RuntimeThread> = RefCell::default();
}

/// A runtime for one thread that polls, while its tasks say by [`runtime_worked`] that work comes back to back.
///
/// # Errors
/// The operating system's.
pub fn runtime() -> std::io::Result<Runtime> {
    let (look, watch) = <(Arc<Notify>, Arc<RingWatch>)>::default();
    let (looks, keeper) = (look.clone(), WatchKeeper(watch.clone()));
    // No task is ready. If this makes one so, the runtime looks at its sockets and timers without sleeping.
    let before_sleep = move || {
        if watch.wake_ready() {
            return;
        }
        let polls = THREAD.with_borrow_mut(|thread| {
            thread.watch.get_or_insert_with(|| watch.clone());
            thread.poll.give_way()
        });
        if !polls {
            watch.end();
        } else if !watch.wake_ready() {
            look.notify_one();
        }
    };
    let runtime = Builder::new_current_thread().enable_all().on_thread_park(before_sleep).build()?;
    runtime.spawn(keeper.run());
    runtime.spawn(async move {
        loop {
            looks.notified().await;
        }
    });
    Ok(runtime)
}

/// Work has come to the [`runtime`] of this thread. On other threads it does nothing.
pub fn runtime_worked() {
    THREAD.with_borrow_mut(|thread| {
        thread.poll.worked();
        thread.watch.as_ref().map(|watch| watch.wake_ready());
    });
}

/// Has this thread wake the reader once the ring has something. False if it drives no [`runtime`], or does not poll now.
pub(crate) fn runtime_watches(ring: &Arc<RingReader>, reader: &Waker) -> bool {
    THREAD.with_borrow(|thread| {
        thread.watch.as_ref().filter(|_| thread.poll.credit > 0).map(|watch| watch.add(ring, reader)).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::{super::CREDIT, *};
    use crate::shared::ring::tests::fed;
    use rustix::time::{ClockId, clock_gettime};
    use std::{
        future::poll_fn,
        task::{Poll, Wake},
    };
    use tokio::time::{sleep, timeout};

    /// A runtime whose thread has just begun to poll.
    fn polling() -> Runtime {
        let runtime = runtime().unwrap();
        runtime.block_on(async { sleep(Duration::from_millis(1)).await });
        THREAD.with_borrow_mut(|thread| thread.poll = BusyPoll { credit: CREDIT, ..BusyPoll::new(true) });
        runtime
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn a_polling_runtime_looks_for_a_window_and_then_sleeps_and_has_its_bells_rung() {
        let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let (runtime, (feed, ring), before) = (polling(), fed(), used());
        assert!(runtime_watches(&Arc::new(ring), Waker::noop()));
        runtime.block_on(async { sleep(Duration::from_millis(400)).await });
        assert!(used() - before < Duration::from_millis(100), "it has polled for {:?}", used() - before);
        assert!(THREAD.with_borrow(|thread| thread.poll.waiting_since.is_some()), "it has asked before it slept");
        assert!(feed(), "nothing would wake it");
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn a_runtime_that_ends_lets_its_rings_go() {
        let (runtime, ring) = (polling(), Arc::new(fed().1));
        assert!(runtime_watches(&ring, Waker::noop()));
        drop(runtime);
        assert_eq!(Arc::strong_count(&ring), 1);
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn a_watched_ring_wakes_its_reader_whether_the_thread_is_idle_or_never() {
        struct Woken(Notify);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.notify_one();
            }
        }
        for is_idle in [true, false] {
            let (runtime, (feed, ring), woken) = (polling(), fed(), Arc::new(Woken(Notify::new())));
            assert!(runtime_watches(&Arc::new(ring), &woken.clone().into()));
            assert!(!feed(), "a bell is rung for a ring that is watched");
            runtime.spawn(poll_fn(move |cx| {
                cx.waker().wake_by_ref();
                if is_idle { Poll::Ready(()) } else { Poll::Pending }
            }));
            runtime.block_on(async { timeout(Duration::from_secs(20), woken.0.notified()).await }).unwrap();
            THREAD.take();
        }
    }
}

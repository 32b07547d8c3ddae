//! A tokio runtime whose thread busy-polls its sockets and the ring buffers of shared-memory links.
//!
//! - **BR-1.** A ring that is being polled sends no wake-up notifications. They are enabled again for every ring before the thread sleeps.
//!   While the thread stays busy, it checks every ring with each batch of work, and at the latest after [`WATCHED_FOR`].

use super::BusyPoll;
use crate::shared::ring::RingReader;
use odeon_protocol::erase::boxed;
use parking_lot::Mutex;
use std::{cell::RefCell, sync::Arc, task::Waker, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    sync::Notify,
};

/// How long the thread watches a ring before it hands the ring back to its reader.
const WATCHED_FOR: Duration = Duration::from_millis(5);

/// The rings that a runtime's thread checks while it polls, with the wakers of their readers.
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

    /// Wakes the readers of rings that have data, and returns whether there were any.
    fn wake_ready(&self) -> bool {
        self.rings.lock().extract_if(.., |(ring, _)| ring.is_ready()).map(|(_, reader)| reader.wake()).count() > 0
    }

    /// Stops watching all rings, so that their bells wake the readers again.
    fn end(&self) {
        self.rings.lock().drain(..).filter(|(ring, _)| !ring.sleeps()).for_each(|(_, reader)| reader.wake());
    }
}

/// Ends watches after [`WATCHED_FOR`], and when the runtime is dropped. Otherwise the stored wakers would keep the runtime alive.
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

/// The state of a thread that drives a [`runtime`].
#[derive(Default)]
struct RuntimeThread {
    poll: BusyPoll,
    /// Set when the thread first becomes idle.
    watch: Option<Arc<RingWatch>>,
}

thread_local! {
    static THREAD: RefCell<RuntimeThread> = RefCell::default();
}

/// Builds a single-threaded runtime that busy-polls while its tasks report back-to-back work with [`runtime_worked`].
///
/// # Errors
/// Fails if the operating system cannot provide the resources.
pub fn runtime() -> std::io::Result<Runtime> {
    let (recheck, watch) = <(Arc<Notify>, Arc<RingWatch>)>::default();
    let rechecks = recheck.clone();
    let keeper = WatchKeeper(watch.clone());
    // Runs when no task is ready. If it wakes a task, the runtime checks its sockets and timers without sleeping.
    let before_sleep = move || {
        if watch.wake_ready() {
            return;
        }
        let polls = THREAD.with_borrow_mut(|thread| {
            thread.watch.get_or_insert_with(|| watch.clone());
            thread.poll.yield_core()
        });
        if !polls {
            watch.end();
        } else if !watch.wake_ready() {
            recheck.notify_one();
        }
    };
    let runtime = Builder::new_current_thread().enable_all().on_thread_park(before_sleep).build()?;
    runtime.spawn(boxed(keeper.run()));
    runtime.spawn(boxed(async move {
        loop {
            rechecks.notified().await;
        }
    }));
    Ok(runtime)
}

/// Records that work has arrived for this thread's [`runtime`]. It has no effect on other threads.
pub fn runtime_worked() {
    THREAD.with_borrow_mut(|thread| {
        thread.poll.worked();
        thread.watch.as_ref().map(|watch| watch.wake_ready());
    });
}

/// Makes this thread wake `reader` once the ring has data. Returns `false` if the thread drives no [`runtime`] or is not polling.
pub(crate) fn runtime_watches(ring: &Arc<RingReader>, reader: &Waker) -> bool {
    THREAD.with_borrow(|thread| {
        thread.watch.as_ref().filter(|_| thread.poll.credit > 0).map(|watch| watch.add(ring, reader)).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::{super::CREDIT, *};
    use crate::shared::ring::tests::ring_with_writer;
    use rustix::time::{ClockId, clock_gettime};
    use std::{
        future::poll_fn,
        task::{Poll, Wake},
    };
    use tokio::time::{sleep, timeout};

    /// Returns a runtime whose thread has just started to poll.
    fn polling() -> Runtime {
        let runtime = runtime().unwrap();
        runtime.block_on(async { sleep(Duration::from_millis(1)).await });
        THREAD.with_borrow_mut(|thread| thread.poll = BusyPoll { credit: CREDIT, ..BusyPoll::new(true) });
        runtime
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn runtime_sleeps_and_enables_wake_ups_after_the_polling_window() {
        let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let runtime = polling();
        let (feed, ring) = ring_with_writer();
        let before = used();
        assert!(runtime_watches(&Arc::new(ring), Waker::noop()));
        runtime.block_on(async { sleep(Duration::from_millis(400)).await });
        assert!(used() - before < Duration::from_millis(100), "it has polled for {:?}", used() - before);
        assert!(
            THREAD.with_borrow(|thread| thread.poll.waiting_since.is_some()),
            "the thread did not poll before it slept"
        );
        assert!(feed(), "wake-ups were not enabled again");
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn dropped_runtime_releases_its_rings() {
        let runtime = polling();
        let ring = Arc::new(ring_with_writer().1);
        assert!(runtime_watches(&ring, Waker::noop()));
        drop(runtime);
        assert_eq!(Arc::strong_count(&ring), 1);
    }

    #[test]
    #[cfg_attr(odeon_portable, ignore = "needs shared memory")]
    fn watched_ring_wakes_its_reader_on_an_idle_or_busy_thread() {
        struct Woken(Notify);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.notify_one();
            }
        }
        for is_idle in [true, false] {
            let runtime = polling();
            let (feed, ring) = ring_with_writer();
            let woken = Arc::new(Woken(Notify::new()));
            assert!(runtime_watches(&Arc::new(ring), &woken.clone().into()));
            assert!(!feed(), "a watched ring must not request a wake-up");
            runtime.spawn(poll_fn(move |cx| {
                cx.waker().wake_by_ref();
                if is_idle { Poll::Ready(()) } else { Poll::Pending }
            }));
            runtime.block_on(async { timeout(Duration::from_secs(20), woken.0.notified()).await }).unwrap();
            THREAD.take();
        }
    }
}

//! Lets the thread of a foreign event loop, such as Python's asyncio, be the only runner of a system.
//!
//! A hosted scheduler starts no runners or spares, and seats no guests. It wakes the event loop when a cell becomes ready, and the loop
//! then calls [`HostedRunner::run`]. The monitor still runs, because it flushes the messages of a long handler (RN-4).

use super::{RUNNER, Runner, Scheduler};
use crate::clock;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fmt, ptr,
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
    task::Waker,
    time::Duration,
};

/// The time after which the event loop gets its thread back.
const SLICE: Duration = Duration::from_millis(1);
/// A handler that computes would otherwise be logged for each of its messages.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The event loop that runs the cells of a hosted scheduler.
pub(super) struct EventLoop {
    waker: Waker,
    /// By the handler's name, so that the warning of one handler does not hide that of another.
    next_warnings: Mutex<BTreeMap<&'static str, u64>>,
}

impl EventLoop {
    pub(super) const fn new(waker: Waker) -> Self {
        Self { waker, next_warnings: Mutex::new(BTreeMap::new()) }
    }

    /// Returns whether a warning about this handler is due, and if so postpones the next one.
    fn take_warning(&self, handler: &'static str) -> bool {
        let now = clock::coarse();
        let mut next_warnings = self.next_warnings.lock();
        let next = next_warnings.entry(handler).or_default();
        let is_due = *next <= now;
        if is_due {
            *next = now + clock::nanos(WARNING_INTERVAL);
        }
        is_due
    }

    pub(super) fn wake(&self, scheduler: &Scheduler) {
        if !scheduler.here(0).awake.load(Ordering::SeqCst) {
            self.waker.wake_by_ref();
        }
    }
}

impl Scheduler {
    /// Logs that an actor's code keeps the event loop from running.
    pub(crate) fn warn_of_blocked_loop(&self, actor: &str, handler: &'static str) {
        if self.event_loop.as_ref().is_some_and(|event_loop| event_loop.take_warning(handler)) {
            tracing::warn!(
                actor,
                handler,
                "a handler has blocked the event loop for over 50 ms, which delays every actor of this process. \
                 Await instead of blocking, or declare the class with `blocking=True`"
            );
        }
    }
}

/// The only runner of a hosted system.
pub struct HostedRunner(Box<Runner>);

impl HostedRunner {
    /// Returns `None` if the scheduler is not hosted, or already has its runner.
    pub(crate) fn new(scheduler: &Arc<Scheduler>) -> Option<Self> {
        scheduler.event_loop.as_ref()?;
        let seat = scheduler.take_seat().filter(|seat| *seat == 0)?;
        Runner::new(scheduler.clone(), seat).map(|runner| Self(Box::new(runner)))
    }

    /// Runs the ready actors for about a millisecond. If work remains, the event loop is woken again.
    pub fn run(&self) {
        let runner = &*self.0;
        let scheduler = &*self.0.scheduler;
        if !runner.has_work() || scheduler.stopped.load(Ordering::Relaxed) {
            return;
        }
        let _tokio = scheduler.tokio.get().map(tokio::runtime::Handle::enter);
        let seat = scheduler.here(runner.seat);
        let until = clock::fine() + clock::nanos(SLICE);
        seat.awake.store(true, Ordering::SeqCst);
        scheduler.wake_monitor();
        let seated = Seated::new(runner);
        while let Some(task) = runner.next() {
            runner.activate(task);
            if clock::fine() > until {
                break;
            }
        }
        runner.flush();
        drop(seated);
        seat.awake.store(false, Ordering::SeqCst);
        // RN-1.
        fence(Ordering::SeqCst);
        if runner.has_work() {
            scheduler.wake_one();
        }
    }
}

impl fmt::Debug for HostedRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HostedRunner")
    }
}

/// Marks this thread as a runner until it is dropped, also by a panic.
struct Seated;

impl Seated {
    fn new(runner: &Runner) -> Self {
        RUNNER.set(runner);
        Self
    }
}

impl Drop for Seated {
    fn drop(&mut self) {
        RUNNER.set(ptr::null());
    }
}

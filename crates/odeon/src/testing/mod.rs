//! Tools for testing actors without real waiting: a paused clock, crashes, probes and fakes.
//!
//! # Examples
//!
//! ```
//! use odeon::{prelude::*, testing::TestSystem};
//!
//! #[message]
//! pub struct Open;
//! #[message]
//! pub struct Expire;
//! #[message(reply = bool)]
//! pub struct IsOpen;
//!
//! #[data]
//! #[derive(Default)]
//! pub struct Order { is_open: bool }
//!
//! #[actor("shop.order", durable)]
//! impl Order {
//!     fn open(&mut self, _: Open, ctx: &mut Context<Self>) {
//!         self.is_open = true;
//!         ctx.remind("expire", Duration::from_secs(1800), Expire);
//!     }
//!     fn expire(&mut self, _: Expire) { self.is_open = false }
//!     fn is_open(&self, _: IsOpen) -> bool { self.is_open }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> odeon::Result {
//! let system = TestSystem::new();
//! let order = system.named::<Order>("1");
//! order.ask(Open).await?;
//! system.crash(&order).await;
//! system.advance(Duration::from_secs(1800)).await;
//! assert!(!order.ask(IsOpen).await?);
//! # Ok(())
//! # }
//! ```

mod probe;
#[cfg(test)]
mod tests;

pub use probe::Probe;

use crate::{
    clock,
    data::message::Message,
    local::LocalSystem,
    runtime::{
        actor::Actor,
        backend::Agent,
        core::{ActorType, AnyCell, cell, recent_cells::WeakCells, saves::SAVE_DUE},
        reference::ActorRef,
        system::{System, SystemConfig, SystemInner, end_all},
        task::{Task, TaskValue, typed_body},
    },
};
use parking_lot::Mutex;
use std::{
    fmt,
    ops::Deref,
    sync::{Arc, Weak},
    task::Waker,
    time::{Duration, SystemTime},
};

/// It is longer than the default timeout of an ask, so that a deadlock shows as that ask's error.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_micros(50);

/// A standalone [`System`] whose clock is paused until the test advances it.
///
/// The clock drives `ctx.now()`, timers, reminders, retries of deliveries, the timeouts and retries of tasks, `within`, `idle` and
/// `expire`. The timeouts of asks, the delays of restarts, `SystemTime::now` and `tokio::time::sleep` use real time.
///
/// States are kept in memory, and every message is serialized as it would be between hosts. Dropping the value ends all actors.
pub struct TestSystem(TestHandle);

/// The parts of a test system that its probes share.
#[derive(Clone)]
struct TestHandle {
    system: System,
    backend: Arc<LocalSystem>,
    /// The result of the last [`Self::unfinished_cells`].
    unfinished: Arc<Mutex<WeakCells>>,
}

impl TestSystem {
    /// Starts a system whose clock shows 2030-01-01T00:00:00Z.
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot create the required threads.
    #[must_use]
    pub fn new() -> Self {
        Self::on(None)
    }

    /// Creates a test system, which is hosted if it gets an event loop.
    pub(crate) fn on(event_loop: Option<Waker>) -> Self {
        let config = SystemConfig {
            event_loop,
            restless: true,
            is_clock_paused: true,
            runners: 1,
            io_threads: 1,
            ..SystemConfig::default()
        };
        let inner = SystemInner::start(config).expect("failed to create the system's threads or sockets");
        let backend = LocalSystem::new(&inner);
        inner.set_backend(backend.clone());
        Self(TestHandle { system: System { inner }.in_memory(), backend, unfinished: Arc::default() })
    }

    /// Returns the time that `ctx.now()` returns.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.inner.clock.now())
    }

    /// Waits until all mailboxes are empty, no handler is running, and everything that is due has happened.
    ///
    /// It waits for the deliveries that can finish, for piped futures, and for durable tasks unless they are in [`Task::sleep`]. It does not
    /// wait for `ctx.spawn`.
    ///
    /// # Panics
    ///
    /// Panics with the name of a busy actor if that has not happened after ten seconds of real time.
    pub async fn settle(&self) {
        self.0.settle().await;
        // The changes of Python's tasks are otherwise noticed in real time. Check only once, because a task may never finish.
        let mut changed = self.0.unfinished_cells();
        changed.retain(|cell| cell.head().saves.as_ref().is_some_and(|saves| saves.has_changed()));
        if !changed.is_empty() {
            changed.iter().for_each(|cell| cell::signal(cell, SAVE_DUE));
            self.0.settle().await;
        }
    }

    /// Moves the clock forward. Timers and reminders fire in order, each at its own time, and the system settles after each.
    ///
    /// # Panics
    ///
    /// Panics in the same case as [`Self::settle`].
    pub async fn advance(&self, duration: Duration) {
        let time = &self.inner.clock;
        let end = time.monotonic().saturating_add(clock::nanos(duration));
        self.settle().await;
        while time.monotonic() < end {
            time.advance_to(time.timers.next().min(end));
            self.0.settle().await;
        }
        self.settle().await;
    }

    /// Ends an actor as the failure of its host would, and waits until it has ended.
    ///
    /// Its unsaved changes, timers and tasks are lost, and `stopping` does not run. A durable actor continues from its saved state with its
    /// next message, reminder or delivery. The system does not settle first, so the actor may be in the middle of its work.
    ///
    /// An actor that had unfinished deliveries resumes them with its next message, or after three seconds on the paused clock.
    ///
    /// # Panics
    ///
    /// Panics in the same case as [`Self::settle`].
    pub async fn crash<A: Actor>(&self, actor: &ActorRef<A>) {
        actor.kill();
        self.settle().await;
    }

    /// Makes the names of type `A` start actors of type `Fake`. Call it before the first message to such a name.
    ///
    /// `Fake` is an ordinary actor type that has handlers for the messages that the test sends to `A`.
    pub fn fake<A: Actor, Fake: Actor>(&self) {
        self.inner.replace_type(A::TYPE, ActorType::of::<Fake>());
    }

    /// Replaces every `#[task]` function that takes `M`. The task's options still apply.
    ///
    /// To test a timeout, or a crash during the task, let the fake wait in [`Task::sleep`].
    pub fn fake_task<M: Message, R: TaskValue, F>(&self, fake: impl Fn(M, Task) -> F + Send + Sync + 'static)
    where
        F: Future<Output = crate::Result<R>> + Send + 'static,
    {
        let body = typed_body(move |input, task| {
            let attempt = fake(input, task);
            async move { attempt.await.into_result() }
        });
        self.inner.tasks.fakes.lock().insert(M::NAME, body);
    }
}

impl TestHandle {
    async fn settle(&self) {
        let system = &self.system.inner;
        let deadline = clock::fine() + clock::nanos(SETTLE_TIMEOUT);
        loop {
            let now = system.clock.monotonic();
            system.clock.advance_to(now);
            // The check is made twice, because work can pass from an actor that is checked later to one that was checked earlier.
            let Some(busy) = self.busy().or_else(|| self.busy()) else {
                if system.clock.timers.next() > now {
                    return;
                }
                continue;
            };
            assert!(
                clock::fine() < deadline,
                "the system has not settled after {SETTLE_TIMEOUT:?}, because {busy} is busy"
            );
            system.timers.sleep(POLL_INTERVAL).await;
        }
    }

    /// Finds an attempt that can continue while the clock is paused.
    fn busy_task(&self) -> Option<Task> {
        let cells = self.unfinished_cells();
        let saves = cells.iter().filter_map(|cell| cell.head().saves.as_ref());
        let (asleep, others): (Vec<_>, Vec<_>) =
            saves.flat_map(|saves| saves.workflow.task_attempts()).partition(|task| task.0.is_asleep());
        others.into_iter().find(|task| {
            let sleepers = asleep.iter().filter(|other| std::ptr::eq(other.0.kind, task.0.kind));
            task.0.has_begun() || sleepers.count() < task.0.kind.options.concurrency as usize
        })
    }

    /// Names something that has work to do.
    fn busy(&self) -> Option<String> {
        let system = &self.system.inner;
        let actor = self.unfinished_cells().into_iter().find(|cell| has_work(cell.head()) || is_piping(cell.head()));
        let actor = actor.map(|cell| cell.head().label()).or_else(|| Some(self.backend.starting_name()?.to_string()));
        actor
            .or_else(|| self.busy_task().map(|task| format!("{task:?}, which is not in `task.sleep`,")))
            .or_else(|| (!system.scheduler.is_quiet()).then(|| "some actor".to_owned()))
            .filter(|_| !system.is_stopping())
    }

    /// Returns the actors that have messages, pipes, durable tasks or changes that are not saved.
    fn unfinished_cells(&self) -> Vec<Arc<dyn AnyCell>> {
        let system = &self.system.inner;
        let has_unsaved_or_tasks = |head: &cell::Head| {
            head.saves.as_ref().is_some_and(|saves| saves.has_changed() || !saves.workflow.task_attempts().is_empty())
        };
        let is_unfinished = |head: &cell::Head| {
            has_work(head)
                || system.registry.get(head.serial).is_some() && (is_piping(head) || has_unsaved_or_tasks(head))
        };
        let mut unfinished = self.unfinished.lock();
        unfinished.extend(system.recent_cells.take());
        let cells = unfinished.values().filter_map(Weak::upgrade).filter(|cell| is_unfinished(cell.head()));
        let cells = Vec::from_iter(cells);
        *unfinished = cells.iter().map(|cell| (cell.head().serial, Arc::downgrade(cell))).collect();
        cells
    }
}

fn has_work(head: &cell::Head) -> bool {
    head.load() != (0, false)
}

fn is_piping(head: &cell::Head) -> bool {
    head.extra.lock().as_ref().is_some_and(|extra| extra.pipes > 0)
}

impl Default for TestSystem {
    fn default() -> Self {
        Self::new()
    }
}

impl Deref for TestSystem {
    type Target = System;

    fn deref(&self) -> &System {
        &self.0.system
    }
}

impl Drop for TestSystem {
    fn drop(&mut self) {
        self.inner.mark_stopping();
        drop(self.0.backend.close());
        end_all(&self.inner, true);
        self.inner.shut_down();
    }
}

impl fmt::Debug for TestSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestSystem").field("now", &self.now()).finish_non_exhaustive()
    }
}

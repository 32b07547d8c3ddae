//! Pauses actors with global names while it is uncertain whether they still hold those names.
//!
//! The gate is open until a deadline that follows from the host's lease. It closes if the lease is not renewed in time.
//!
//! - **G-1.** After the deadline, no named actor of this system takes a message or resumes a handler, and none of its spawned tasks
//!   resumes, until a later deadline is set.
//! - **G-2.** If a named actor sends a message after the deadline, in the middle of a handler, the send waits in the same way. A reply,
//!   or a send that cannot wait, fails with `Fenced`. See `RawRef::push` and `ReplyHandle::answer`.

use super::{cell::AnyCell, scheduler};
use crate::clock;
use odeon_protocol::{
    planted::{self, Fault},
    simulated::RandomState,
};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    task::Waker,
};
use tokio::{sync::Notify, task};

/// See the module documentation.
pub(crate) struct Gate {
    /// The deadline in nanoseconds of `CLOCK_BOOTTIME`, or [`clock::NEVER`] if there is none.
    until: AtomicU64,
    held: Mutex<HashMap<u64, Arc<dyn AnyCell>, RandomState>>,
    /// The paused tasks of named actors.
    tasks: Mutex<HashMap<Option<task::Id>, Waker>>,
    /// The number of tasks of named actors that are running now.
    acting: AtomicUsize,
    opened: Notify,
    /// How often a deadline was set after the previous one had passed.
    lapses: AtomicU64,
}

/// Marks a task of a named actor as running until it is dropped.
pub(crate) struct Acting<'a>(&'a Gate);

impl Drop for Acting<'_> {
    fn drop(&mut self) {
        self.0.acting.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            until: AtomicU64::new(clock::NEVER),
            held: Mutex::default(),
            tasks: Mutex::default(),
            acting: AtomicUsize::new(0),
            opened: Notify::new(),
            lapses: AtomicU64::new(0),
        }
    }
}

impl Gate {
    /// Returns whether a named cell must pause now. If so, the cell is woken when it can resume.
    pub(crate) fn holds(&self, cell: &Arc<dyn AnyCell>) -> bool {
        if self.is_open() {
            return false;
        }
        let mut held = self.held.lock();
        // Check again under the lock, because `open_until` releases all held cells after it has set the deadline.
        if self.is_open() {
            return false;
        }
        held.insert(cell.head().serial.0, cell.clone());
        true
    }

    /// Lets the current task, which a named actor has spawned, run. Returns `None` if the task must pause, and wakes it when it can resume.
    pub(crate) fn enter(&self, waker: &Waker) -> Option<Acting<'_>> {
        self.acting.fetch_add(1, Ordering::SeqCst);
        let acting = Acting(self);
        if self.is_open() {
            return Some(acting);
        }
        let mut tasks = self.tasks.lock();
        if self.is_open() {
            return Some(acting);
        }
        tasks.insert(task::try_id(), waker.clone());
        None
    }

    /// Returns whether any task of a named actor is running now.
    pub(crate) fn is_acting(&self) -> bool {
        self.acting.load(Ordering::SeqCst) > 0
    }

    /// Returns whether named actors may run now.
    pub(crate) fn is_open(&self) -> bool {
        let until = self.until.load(Ordering::SeqCst);
        until == clock::NEVER || clock::boot() < until || planted::is(Fault::GateOff)
    }

    /// The deadline, by `CLOCK_BOOTTIME`; [`clock::NEVER`] without one.
    pub(crate) fn until(&self) -> u64 {
        self.until.load(Ordering::SeqCst)
    }

    /// Sets the deadline, by `CLOCK_BOOTTIME`; wakes those that were held.
    pub(crate) fn open_until(&self, until: u64) {
        self.lapses.fetch_add(u64::from(!self.is_open()), Ordering::SeqCst);
        self.until.store(until, Ordering::SeqCst);
        let held = std::mem::take(&mut *self.held.lock());
        held.values().for_each(scheduler::wake_any);
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.into_values().for_each(Waker::wake);
        self.opened.notify_waiters();
    }

    /// Returns a number that has changed if the gate was closed in the meantime. Read it while the gate is open.
    pub(crate) fn lapses(&self) -> u64 {
        self.lapses.load(Ordering::SeqCst)
    }

    /// Waits for the next deadline if the gate is closed. It is for tasks that tokio does not run.
    pub(crate) async fn renewed(&self) {
        let opened = self.opened.notified();
        if !self.is_open() {
            opened.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ActorRef, Error, System, actor, message, runtime::core::current};
    use std::time::Duration;

    /// Counts.
    #[derive(Debug, Default)]
    struct Counter(u64);
    /// One more.
    #[message(reply = u64)]
    #[derive(Debug)]
    struct More;
    /// How many.
    #[message(reply = u64)]
    #[derive(Debug)]
    struct Count;
    #[actor("gate.counter")]
    impl Counter {
        fn count(&mut self, _: Count) -> u64 {
            self.0
        }
        fn more(&mut self, _: More) -> u64 {
            self.0 += 1;
            self.0
        }
    }

    /// Sends to a counter after the gate has shut.
    #[derive(Debug, Default)]
    struct Late;
    /// Sends without waiting.
    #[message(reply = bool)]
    #[derive(Debug)]
    struct Now(ActorRef<Counter>);
    /// Waiting.
    #[message]
    #[derive(Debug)]
    struct Wait(ActorRef<Counter>);
    #[actor("gate.late")]
    impl Late {
        fn now(&mut self, now: Now) -> bool {
            shut();
            matches!(now.0.try_tell(More), Err(error) if matches!(error.error, Error::Fenced { may_have_run: false, .. }))
        }
        async fn wait(&mut self, wait: Wait) {
            shut();
            wait.0.tell(More).await.unwrap();
        }
    }

    fn shut() {
        current::system().unwrap().gate.open_until(clock::boot());
    }

    #[tokio::test]
    async fn sends_of_a_named_actor_wait_or_fail_after_the_deadline() {
        let system = System::local();
        let late = system.named::<Late>("a");
        let nameless = system.create::<Late>(()).await.unwrap();
        let counter = system.create::<Counter>(()).await.unwrap();
        let replied = late.ask(Now(counter.clone())).await;
        assert!(matches!(replied, Err(Error::Fenced { may_have_run: true, .. })), "{replied:?}");
        assert!(!nameless.ask(Now(counter.clone())).await.unwrap(), "nameless actors send");
        system.inner.gate.open_until(clock::NEVER);
        late.tell(Wait(counter.clone())).await.unwrap();
        while system.inner.gate.is_open() {
            tokio::task::yield_now().await;
        }
        assert_eq!(counter.ask(Count).await.unwrap(), 1, "that of the nameless one");
        system.inner.gate.open_until(clock::NEVER);
        while counter.ask(Count).await.unwrap() < 2 {
            tokio::task::yield_now().await;
        }
        system.stop().await;
    }

    #[tokio::test]
    async fn named_actors_pause_until_the_deadline_is_extended() {
        let system = System::local();
        let named = system.named::<Counter>("a");
        let nameless = system.create::<Counter>(()).await.unwrap();
        assert_eq!(named.ask(More).await.unwrap(), 1);
        system.inner.gate.open_until(clock::boot());
        let held = tokio::spawn(named.ask(More).timeout(Duration::from_secs(60)));
        for round in 1..20 {
            assert_eq!(nameless.ask(More).await.unwrap(), round, "nameless actors go on");
        }
        assert!(!held.is_finished(), "the named one rests");
        system.inner.gate.open_until(clock::NEVER);
        assert_eq!(held.await.unwrap().unwrap(), 2);
        system.stop().await;
    }
}

//! Runs an actor's code outside of the actor's turn, for example in an asyncio task or on its own thread.
//!
//! - **DY-1.** No step of a named actor begins while the gate is closed, and the gate counts the steps that are running (G-1, RS-1).
//! - **DY-2.** No step begins after its instance has ended. Otherwise it would resume as a second holder of the name. The exception is a
//!   short cleanup after a kill or a crash, unless the lease has lapsed, because the name may then have been elsewhere for long.
//! - **DY-3.** Only the runner accesses the current message. Steps get a copy of its metadata, and the runner forwards or defers for them
//!   when the handler has finished.

use super::{ActorContext, DeferredReply, Reference};
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        binding::{DynamicMessage, MessageType},
        context::untyped,
        core::{cell::Head, current, gate::Acting, reply::AskFacts, saves::sends::SenderRole},
        system::SystemInner,
    },
};
use odeon_protocol::{Address, erase::boxed, limits::HANDLER_BLOCKS};
use parking_lot::Mutex;
use std::{
    cell::RefCell,
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::Waker,
    time::Duration,
};
use tokio::task::AbortHandle;

thread_local! {
    static CURRENT: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

/// One call of a handler or hook.
pub(super) struct Turn {
    /// `None` for a hook.
    pub(super) message: Option<&'static MessageType>,
    pub(super) sender: Option<Address>,
    /// The deadline, if the message is an ask.
    pub(super) deadline: Option<u64>,
    /// What the handler's own asks inherit.
    inherited: AskFacts,
    pub(super) handover: Mutex<Option<Handover>>,
    is_finished: AtomicBool,
}

/// Who replies in place of a handler.
pub(super) enum Handover {
    Forward(Reference, DynamicMessage),
    Defer(DeferredReply),
}

impl Turn {
    /// Only the runner of this actor may call this.
    pub(super) fn begin(head: &Head, message: Option<&'static MessageType>) -> Arc<Self> {
        Arc::new(Self {
            message,
            sender: current::sender(head),
            deadline: current::deadline(head),
            inherited: current::ask_facts(&head.system, clock::coarse(), Some(clock::NEVER), ""),
            handover: Mutex::default(),
            is_finished: AtomicBool::new(false),
        })
    }

    fn is_running(&self) -> bool {
        !self.is_finished.load(Ordering::Acquire)
    }

    pub(super) fn finish(&self) -> Option<Handover> {
        self.is_finished.store(true, Ordering::Release);
        self.handover.lock().take()
    }
}

/// Decides whether the tasks of an ended instance may still clean up, for example to return a connection to its pool (DY-2).
pub(super) struct Cleanup {
    duration: Duration,
    until: AtomicU64,
    /// The gate's lapses when the instance last acted as the holder of its name.
    lapses: AtomicU64,
}

impl Cleanup {
    /// It is short, because the tasks of an instance act as the holder of its name. Attempts may overlap anyway, so they get longer.
    pub(super) const OF_INSTANCE: Duration = Duration::from_secs(1);

    pub(super) const fn new(duration: Duration) -> Self {
        Self { duration, until: AtomicU64::new(clock::NEVER), lapses: AtomicU64::new(0) }
    }

    pub(super) fn note_holder(&self, head: &Head) {
        self.lapses.store(head.system.gate.lapses(), Ordering::Relaxed);
    }

    pub(super) fn begin(&self) {
        self.until.fetch_min(clock::fine() + clock::nanos(self.duration), Ordering::Relaxed);
    }

    /// The tasks of an actor that stops gracefully clean up before it ends.
    pub(super) fn forbid(&self) {
        self.until.store(0, Ordering::Relaxed);
    }

    fn is_allowed(&self, head: &Head) -> bool {
        let has_lapsed = head.identity.is_some() && self.lapses.load(Ordering::Relaxed) != head.system.gate.lapses();
        !has_lapsed && clock::fine() < self.until.load(Ordering::Relaxed)
    }
}

/// Why a step has not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// The host's lease has expired. Retry after [`Scope::resumed`].
    Paused,
    /// The instance has ended.
    Ended,
}

/// The actor, and possibly the handler, to which some code belongs.
#[derive(Clone)]
pub struct Scope {
    /// The actor.
    pub actor: ActorContext,
    turn: Option<Arc<Turn>>,
    /// The call that has spawned this task. The task is a part of its transaction.
    spawner: Weak<Turn>,
}

impl Scope {
    pub(super) const fn new(actor: ActorContext, turn: Option<Arc<Turn>>) -> Self {
        Self { actor, turn, spawner: Weak::new() }
    }

    /// Returns the scope of a task that this code spawns.
    pub(super) fn into_task(self) -> Self {
        Self { spawner: self.turn.as_ref().map_or(self.spawner, Arc::downgrade), actor: self.actor, turn: None }
    }

    /// Returns the scope of the code that this thread is running.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns the handler's call, unless it has finished.
    pub(super) fn turn(&self) -> Option<&Arc<Turn>> {
        self.turn.as_ref().filter(|turn| turn.is_running())
    }

    /// Returns whether this is a running handler or hook, or a task that it has spawned.
    fn is_part_of_handler(&self) -> bool {
        self.turn().is_some() || self.spawner.upgrade().is_some_and(|turn| turn.is_running())
    }

    /// Returns whether the handler's return value will be sent as a reply.
    #[must_use]
    pub fn owes_reply(&self) -> bool {
        self.turn().is_some_and(|turn| turn.deadline.is_some() && turn.handover.lock().is_none())
    }

    /// Runs code in this scope without any check. If the instance has ended, the code cannot send messages.
    pub fn enter<T>(&self, code: impl FnOnce() -> T) -> T {
        struct Restore(Option<Scope>);
        impl Drop for Restore {
            fn drop(&mut self) {
                drop(CURRENT.replace(self.0.take()));
            }
        }
        let _restore = Restore(CURRENT.replace(Some(self.clone())));
        code()
    }

    /// Runs code on behalf of the actor, if it may act now.
    pub fn step<T>(&self, code: impl FnOnce() -> T) -> Result<T, Blocked> {
        let head = self.actor.head();
        let acting = self.pass_gate();
        if self.actor.has_ended() {
            return Err(Blocked::Ended);
        }
        let _acting = acting?;
        self.actor.cleanup().note_holder(head);
        let _here = current::enter_task(head);
        let Some(changes) = self.actor.task_changes().filter(|_| self.turn().is_none()) else {
            return Ok(self.enter(code));
        };
        changes.note_step(self.actor.any_cell());
        Ok(match self.actor.instance().filter(|_| !self.is_part_of_handler()) {
            Some(instance) => changes.outside_transaction(&*instance, || self.enter(code)),
            None => self.enter(code),
        })
    }

    /// Does the same as [`Self::step`] for a handler or hook on the actor's own thread.
    pub fn step_on_thread<T>(&self, code: impl FnOnce() -> T) -> Result<T, Blocked> {
        self.actor.task_changes().iter().for_each(|changes| changes.note_handler_on_thread());
        self.step(code)
    }

    /// Runs a step of a cancelled task after the instance has ended, if that is still allowed. The code cannot send messages.
    pub fn clean_up<T>(&self, code: impl FnOnce() -> T) -> Option<T> {
        let _acting = self.pass_gate().ok()?;
        self.actor.cleanup().is_allowed(self.actor.head()).then(|| self.enter(code))
    }

    /// Returns for how long cancelled tasks may clean up.
    #[must_use]
    pub fn cleanup_duration(&self) -> Duration {
        self.actor.cleanup().duration
    }

    /// Logs that a cancelled task is closed before it has finished.
    pub fn log_cut_cleanup(&self, function: &str) {
        let actor = self.actor.head().label();
        tracing::warn!(
            %actor,
            function,
            "the cleanup of a cancelled task was cut short, because it took more than {:?}, or its process is stopping or has lost \
             its lease. Shorten it, or move it into `odeon.detach`",
            self.cleanup_duration()
        );
    }

    fn pass_gate(&self) -> Result<Option<Acting<'_>>, Blocked> {
        let head = self.actor.head();
        head.identity.as_ref().map(|_| head.system.gate.enter(Waker::noop()).ok_or(Blocked::Paused)).transpose()
    }

    /// Does the same as [`Self::step`], and counts the time as the actor's work. Warns if the code blocks the event loop, which the
    /// monitor cannot see here.
    pub fn step_on_loop<T>(&self, code: impl FnOnce() -> T) -> Result<T, Blocked> {
        let began = clock::fine();
        let head = self.actor.head();
        let result = self.step(code);
        let nanos = clock::fine().saturating_sub(began);
        head.system.activity.resumed(head, nanos);
        if nanos > clock::nanos(HANDLER_BLOCKS) {
            let handler = self.turn().and_then(|turn| turn.message).map_or("a task or hook", |message| message.name);
            head.system.scheduler.blocking_seen.fetch_add(1, Ordering::Relaxed);
            head.system.scheduler.warn_of_blocked_loop(&head.label(), handler);
        }
        result
    }

    /// Waits until a paused step is worth retrying.
    pub async fn resumed(self) {
        self.actor.head().system.gate.renewed().await;
    }

    /// Counts a task among those of the actor, so that the actor is not idle and a move waits for the task.
    #[must_use]
    pub fn count_task(&self) -> TaskGuard {
        let head = self.actor.head();
        let placeholder = head.system.tokio.spawn(boxed(std::future::pending()));
        untyped::own_task(head, &placeholder);
        TaskGuard(placeholder.abort_handle())
    }

    /// Fails if this thread runs code of an instance that has ended, such as a `finally` block or a long blocking handler.
    pub(super) fn check_sender() -> Result {
        CURRENT.with_borrow(|scope| scope.as_ref().map_or(Ok(()), |scope| scope.actor.check_alive()))
    }

    /// Fails if this thread runs code of an actor that is paused. A blocking call cannot wait for the gate, because it is a running step.
    pub fn check_lease(may_have_run: bool) -> Result<(), Error> {
        current::fenced(may_have_run).map_or(Ok(()), Err)
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.actor.fmt(f)
    }
}

/// See [`Scope::count_task`]. Drop it when the task has finished.
#[derive(Debug)]
pub struct TaskGuard(AbortHandle);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the part of this actor that the thread is running, if it is a dynamic actor.
pub(super) fn sender_role(head: &Head) -> Option<SenderRole> {
    CURRENT.with_borrow(|scope| {
        let scope = scope.as_ref().filter(|scope| std::ptr::eq(scope.actor.head(), head))?;
        Some(match scope.actor.task_changes() {
            _ if scope.is_part_of_handler() => SenderRole::Handler,
            Some(_) => SenderRole::TaskWithState,
            None => SenderRole::Task,
        })
    })
}

/// Makes an ask from a step of a dynamic handler inherit the handler's deadline, trace and waiting callers.
pub(super) fn as_handler(system: &Arc<SystemInner>, facts: AskFacts) -> AskFacts {
    CURRENT.with_borrow(|scope| {
        let scope = scope.as_ref().filter(|scope| Arc::ptr_eq(&scope.actor.head().system, system));
        let Some(turn) = scope.and_then(Scope::turn) else { return facts };
        let AskFacts { asker, deadline, chain, .. } = &turn.inherited;
        AskFacts {
            asker: *asker,
            deadline: facts.deadline.min(*deadline),
            chain: chain.clone(),
            message: facts.message,
        }
    })
}

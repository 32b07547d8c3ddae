//! The cell, which holds one actor with its mailbox, its state and its current activity.

mod actor;
mod entries;
mod mailbox;

pub(crate) use actor::{Cell, CellPtr};
pub(crate) use entries::Entries;
pub(crate) use mailbox::{Intake, Mailbox, NotTaken, OpenMailbox, end, forget_waiter, push, push_or_wait, signal};

use super::{
    activity::Resumes,
    current::CurrentMessage,
    envelope::MessageTable,
    handoff::Handoff,
    reply::Chain,
    restarts::Restarts,
    run::Reactivation,
    saves::{ActorSaves, WAITS_FOR_SAVES},
    scratch::{Parked, PollStep, Scratch},
    spin::SpinLock,
    timers::ActorTimers,
    types::ActorType,
};
use crate::{
    error::Error,
    runtime::{
        live::LiveState,
        supervision::{ChildExited, Returned},
        system::SystemInner,
        table::RawTable,
    },
};
use odeon_cluster::overload::Shedder;
use odeon_protocol::{
    Address, Direct, Serial,
    control::{Policy, WireCodec},
    fast_hash::CountingHash,
    simulated::RandomState,
};
use std::{
    cell::UnsafeCell,
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, Ordering},
    },
    task::{self, Waker},
};

/// The scheduling state of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CellState {
    /// The cell has no work.
    Idle,
    /// The cell is in a run queue.
    Queued,
    /// A runner is running the cell.
    Running,
    /// On a runner, and woken in the meantime.
    Notified,
    /// Its future is pending, so its mailbox is not processed.
    Suspended,
    /// Ended.
    Dead,
}

/// The lifecycle phase of the actor. Only the runner reads and writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CellPhase {
    /// `start` has not begun.
    Fresh,
    /// `start` is running.
    Starting,
    /// The actor handles messages.
    Live,
    /// `stopping` is running.
    Stopping,
    /// `stopping` runs because the actor is idle. The mailbox stays open.
    Deactivating,
    /// The actor is unloaded, and the next message reactivates it.
    Deactivated,
    /// Waits for the state with which it is reactivated.
    Reloading,
    /// Waits for the backoff before a restart.
    BackingOff,
    /// The actor has stopped or failed, and waits until the messages of its last commits have left.
    Flushing,
    /// The actor has exited.
    Ended,
}

/// Bit of [`Head::signals`]: stop at once.
pub(crate) const KILLED: u8 = 1;
/// Bit of [`Head::signals`]: the restart backoff has elapsed, or the state for a reactivation has arrived.
pub(crate) const RESUME: u8 = 2;

/// The data that only the runner accesses.
pub(crate) struct CellBody {
    /// The entries that were taken from the mailbox but are not handled yet.
    pub(crate) batch: Entries,
    pub(crate) parked: Option<Parked>,
    /// The message whose handler is running, or `None` while a hook runs.
    pub(crate) doing: Option<&'static MessageTable>,
    pub(crate) phase: CellPhase,
    /// The number of messages that the actor may handle before it yields to others.
    pub(crate) quantum: u16,
    /// Whether the duration of the next turn is measured.
    pub(crate) timed: bool,
    /// It is set while the parked handler is being timed.
    pub(crate) sampled: Option<Resumes>,
    /// Whether the actor was told to stop. It has either begun to stop, or would have done so next.
    pub(crate) told_to_stop: bool,
    /// Flags about saves and moves that are checked between two messages.
    pub(crate) checks: u8,
}

/// A global name and the epoch of its grant.
pub(crate) struct HeldName {
    pub(crate) name: Arc<str>,
    pub(crate) epoch: u64,
}

/// The data that only a few actors need.
#[derive(Default)]
pub(crate) struct Extra {
    pub(crate) timers: ActorTimers,
    /// The anonymous children in this process.
    pub(crate) children: HashSet<Serial, CountingHash>,
    /// Children in other processes, troupes, and all other children that have a record at the agent.
    pub(crate) away: HashSet<Direct, RandomState>,
    pub(crate) tasks: Vec<tokio::task::AbortHandle>,
    /// The serialized arguments, for a restart.
    pub(crate) args: Option<Arc<[u8]>>,
    pub(crate) restarts: Restarts,
    /// The policy given at its creation.
    pub(crate) policy: Option<Box<Policy>>,
    /// The troupe that it belongs to.
    pub(crate) troupe: Option<Direct>,
    /// The parent, if it is in another process.
    pub(crate) remote_parent: Option<Direct>,
    /// Each deferred reply and each stream of the actor holds a reference to this.
    pub(crate) owes: Arc<()>,
    /// The number of its piped futures that are running.
    pub(crate) pipes: u32,
    pub(crate) handoff: Option<Box<Handoff>>,
    /// Set if the actor keeps its grant when it is idle, or may be reset.
    pub(crate) reactivation: Option<Box<Reactivation>>,
    pub(crate) live: Option<Box<LiveState>>,
    /// Set while the actor is overloaded.
    pub(crate) shedder: Option<Box<Shedder>>,
    /// Why its key cannot create an actor. The actor then starts only if it already has a state.
    pub(crate) key_error: Option<Box<Error>>,
}

impl Extra {
    /// Returns whether the actor consists only of its state, with no timer, task, child, watch, subscription or deferred reply.
    pub(crate) fn has_nothing(&self) -> bool {
        let is_parent = !self.children.is_empty() || !self.away.is_empty();
        let listens = self.live.as_ref().is_some_and(|live| !live.interests.is_empty());
        !self.is_occupied() && !is_parent && !listens && self.timers.is_empty()
    }

    /// Returns whether the actor has a task or a deferred reply.
    pub(crate) fn is_occupied(&self) -> bool {
        self.has_tasks() || self.has_open_requests()
    }

    /// Returns whether the actor has a deferred reply, a stream or a pipe. Unlike a spawned task, these are expected to end.
    pub(crate) fn has_open_requests(&self) -> bool {
        Arc::strong_count(&self.owes) > 1 || self.pipes > 0
    }

    pub(crate) fn has_tasks(&self) -> bool {
        self.tasks.iter().any(|task| !task.is_finished())
    }
}

/// The part of a cell that does not depend on the actor's type.
pub(crate) struct Head {
    pub(crate) inbox: SpinLock<Mailbox>,
    pub(crate) system: Arc<SystemInner>,
    pub(crate) kind: &'static ActorType,
    pub(crate) serial: Serial,
    /// The parent's serial, or zero if the actor has no parent in this process.
    pub(crate) parent: Serial,
    pub(crate) identity: Option<Box<HeldName>>,
    /// Whether [`Backend`](crate::runtime::backend::Backend) is notified of its exit.
    pub(crate) recorded: bool,
    pub(crate) extra: SpinLock<Option<Box<Extra>>>,
    /// Set for a durable actor with a global name.
    pub(crate) saves: Option<Arc<ActorSaves>>,
    pub(crate) handled: AtomicU64,
    pub(crate) signals: AtomicU8,
    pub(crate) body: UnsafeCell<CellBody>,
    pub(crate) current: UnsafeCell<CurrentMessage>,
}

// SAFETY: `body` and `current` are accessed only by the runner that set `Running` (C-1) and by code that this runner
// calls. All other fields are `Sync`.
unsafe impl Sync for Head {}
// SAFETY: every field can be moved to another thread.
unsafe impl Send for Head {}

impl Head {
    pub(crate) fn new(system: Arc<SystemInner>, kind: &'static ActorType, birth: Birth) -> Self {
        let extra = birth.extra;
        let durable = kind.durable().filter(|_| birth.identity.is_some());
        Self {
            saves: durable.map(|policy| Arc::new(ActorSaves::new(policy, &system, birth.is_started_by_key))),
            inbox: SpinLock::new(Mailbox {
                queue: Entries::default(),
                state: CellState::Idle,
                intake: Intake::Open,
                waiters: None,
            }),
            system,
            kind,
            serial: birth.serial,
            parent: birth.parent,
            identity: birth.identity,
            recorded: birth.recorded,
            extra: SpinLock::new(extra),
            handled: AtomicU64::new(0),
            signals: AtomicU8::new(0),
            body: UnsafeCell::new(CellBody {
                batch: Entries::default(),
                parked: None,
                doing: None,
                phase: CellPhase::Fresh,
                quantum: 32,
                timed: false,
                sampled: None,
                told_to_stop: false,
                checks: if durable.is_some_and(|policy| policy.always || policy.has_tables) {
                    WAITS_FOR_SAVES
                } else {
                    0
                },
            }),
            current: UnsafeCell::new(CurrentMessage::default()),
        }
    }

    /// Returns the actor's saves if its replies wait for them.
    #[inline]
    pub(crate) fn always_saves(&self) -> Option<&Arc<ActorSaves>> {
        self.saves
            .as_ref()
            .filter(|saves| saves.policy.always || saves.workflow.is_strict() || saves.expects_stop(&self.system))
    }

    /// Returns the epoch of this instance, or 0 if the actor is anonymous.
    ///
    /// It is above the epoch of the grant after a reactivation. Routing and saves always use the epoch of the grant.
    pub(crate) fn instance_epoch(&self) -> u64 {
        let reactivations = self.saves.as_ref().map_or(0, |saves| saves.reactivations());
        self.identity.as_ref().map_or(0, |identity| identity.epoch + u64::from(reactivations))
    }

    /// Returns the actor's cluster-wide location.
    pub(crate) fn place(&self) -> Direct {
        self.system.place(self.serial)
    }

    /// Returns the actor's public address.
    pub(crate) fn address(&self) -> Address {
        match &self.identity {
            Some(identity) => {
                Address::Named { name: identity.name.clone(), starts: false, hint: self.place(), epoch: identity.epoch }
            }
            None => Address::Direct(self.place()),
        }
    }

    /// Returns a label for messages: the global name, or else the type and serial.
    pub(crate) fn label(&self) -> String {
        match &self.identity {
            Some(identity) => identity.name.to_string(),
            None => format!("{} {}", self.kind.name, self.serial),
        }
    }

    /// Returns the string by which an operator addresses the actor: its global name, or else its address.
    pub(crate) fn target(&self) -> String {
        self.identity.as_ref().map_or_else(|| self.address().to_string(), |identity| identity.name.to_string())
    }

    /// Counts a handler that has returned an error.
    pub(crate) fn note_failure(&self, message: &'static str, error: &str) {
        self.system.counters.failed.fetch_add(1, Ordering::Relaxed);
        self.system.activity.failed(self, message, error, false);
    }

    /// Counts and logs a panic in the actor's code.
    pub(crate) fn note_panic(&self, during: &'static str, panic: &str) {
        self.system.activity.failed(self, during, panic, true);
        self.system.counters.panics.fetch_add(1, Ordering::Relaxed);
        tracing::error!(actor = %self.label(), during, %panic, "an actor panicked");
    }

    pub(crate) fn with_extra<T>(&self, change: impl FnOnce(&mut Extra) -> T) -> T {
        change(self.extra.lock().get_or_insert_default())
    }

    /// Calls `access` with the locked mailbox, and with the body unless a runner has it.
    pub(crate) fn with_mailbox_and_body<T>(&self, access: impl FnOnce(&mut Mailbox, Option<&mut CellBody>) -> T) -> T {
        let mut inbox = self.inbox.lock();
        let is_free = matches!(inbox.state, CellState::Idle | CellState::Queued | CellState::Suspended);
        // SAFETY: C-1: no runner accesses the body in these states, and none can set `Running` while the lock is held. A stuck actor
        // cannot be asked for this data, and a copy outside the body would cost every actor memory.
        access(&mut inbox, is_free.then(|| unsafe { &mut *self.body.get() }))
    }

    /// Returns the number of queued messages, and whether the actor is busy.
    pub(crate) fn load(&self) -> (usize, bool) {
        let inbox = self.inbox.lock();
        (inbox.queue.len(), !matches!(inbox.state, CellState::Idle | CellState::Dead))
    }

    /// Returns whether a runner is running the cell.
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.inbox.lock().state, CellState::Running | CellState::Notified)
    }

    /// Closes the mailbox. Returns the senders that were waiting.
    pub(crate) fn close(&self) -> (Entries, Vec<(u64, Waker)>) {
        let mut inbox = self.inbox.lock();
        inbox.intake = Intake::Closed;
        let waiters = inbox.waiters.take().map(|mut waiters| waiters.take(usize::MAX)).unwrap_or_default();
        (std::mem::take(&mut inbox.queue), waiters)
    }

    pub(crate) fn killed(&self) -> bool {
        self.signals.load(Ordering::Relaxed) & KILLED != 0
    }

    /// While the actor starts, returns the actors that wait for it with an ask in its mailbox.
    ///
    /// # Safety
    /// See [`Head::current`].
    pub(crate) unsafe fn awaits_start(&self) -> Option<Arc<Chain>> {
        // SAFETY: guaranteed by the caller.
        if unsafe { (*self.body.get()).phase } != CellPhase::Starting {
            return None;
        }
        self.inbox.lock().queue.iter_mut().find_map(|entry| {
            let slot = entry.envelope_mut()?.slot()?;
            let facts = slot.facts();
            facts.asker.some().map(|place| Chain::link(place, facts.chain.clone()))
        })
    }

    /// Returns the message that this thread's handler is handling.
    ///
    /// # Safety
    /// The caller is the runner that runs this cell, or is called by it. While it holds the reference, it must not call anything else that
    /// may use the current message.
    #[expect(clippy::mut_from_ref, reason = "only one thread may call it, see Safety")]
    pub(crate) unsafe fn current(&self) -> &mut CurrentMessage {
        // SAFETY: guaranteed by the caller.
        unsafe { &mut *self.current.get() }
    }
}

/// The parameters for creating a cell.
#[derive(Default)]
pub(crate) struct Birth {
    pub(crate) serial: Serial,
    pub(crate) parent: Serial,
    pub(crate) identity: Option<Box<HeldName>>,
    pub(crate) recorded: bool,
    /// Whether its arguments come from its key, so that nobody has created it explicitly.
    pub(crate) is_started_by_key: bool,
    pub(crate) extra: Option<Box<Extra>>,
}

/// A cell whose actor type is erased.
///
/// # Safety
/// The implementing type must begin with its [`Head`].
pub(crate) unsafe trait AnyCell: Send + Sync {
    fn waker(self: Arc<Self>) -> Waker;
    /// Runs `start` and `started`.
    ///
    /// # Safety
    /// The caller must be the cell's runner (C-1), and no future may be parked. The same applies to the next five methods.
    unsafe fn begin(&self, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep;
    /// Runs `stopping`.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn stopping(&self, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep;
    /// Runs `returned`.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn returned(&self, back: Returned, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep;
    /// Runs `child_exited`.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn child_exited(&self, exit: ChildExited, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep;
    /// Serializes the state of a durable actor.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn state(&self) -> Result<Vec<u8>, Error>;
    /// Serializes only the fields of that state.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn fields(&self) -> Result<Vec<u8>, Error>;
    /// Returns the tables in the state of a durable actor.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn tables(&self) -> Vec<RawTable>;
    /// Drops the actor. If serialized arguments are given, the actor can restart with them.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn discard(&self, again: Option<(WireCodec, &[u8])>) -> Result<(), Error>;
}

impl dyn AnyCell {
    /// Avoids a virtual call, because the head is needed several times for each message.
    #[inline]
    pub(crate) fn head(&self) -> &Head {
        // SAFETY: the contract of `AnyCell` guarantees that the cell begins with its head.
        unsafe { &*std::ptr::from_ref(self).cast() }
    }
}

//! The work-stealing scheduler: runner threads, their run queues, wakeups and the monitor.
//!
//! A *runner* is a thread that runs cells. Each runner has a slot for the cell that its handler has just scheduled, so that this cell
//! runs next on the same core. It also has a queue from which other runners can steal. All runners share one global queue, the injector.
//! A runner without work sleeps. If work has been arriving back to back, it first polls for a moment ([`BusyPoll`]).
//!
//! A sleeping runner is woken when work has been waiting, rather than whenever work is queued (see `runner::wake_for_backlog`). As long as a
//! runner's turns are short, it reaches its queued cells sooner than another runner could wake up. Two runners that steal each other's
//! cells are also slower than a single runner.
//!
//! - **RN-1 (no lost wake).** A runner announces that it is going to sleep, and then checks for work once more. A thread that has work
//!   publishes it, then checks whether a runner is awake, and wakes one if not. Both put a `SeqCst` fence between their two steps, so at
//!   least one of them sees the other.
//! - **RN-2 (nobody is stuck behind a neighbour).** The cell in a runner's slot is stolen once the monitor has seen that runner stall for
//!   a tick. A runner whose handler blocks is replaced by a spare.
//! - **RN-3 (idle is free).** When there is no work, no thread of this module runs, including the monitor.
//! - **RN-4 (nothing stays behind).** Outgoing frames that a runner's cells have queued are flushed before the runner sleeps, and after a
//!   few cells at the latest. If one cell blocks the runner, the monitor flushes them.

mod gathering;
mod guest;
mod hosted;
mod monitor;
mod runner;
mod seat;

pub(crate) use guest::Guest;
pub use hosted::HostedRunner;
pub(crate) use seat::RunnerSeat;

use super::{
    activity::{HandlerCounters, HandlerName},
    cell::{AnyCell, CellState},
    run,
    scratch::Scratch,
};
use crate::runtime::core::condvar::Condvar;
use crossbeam_deque::{Injector, Worker};
use odeon_protocol::{Serial, limits::SPARE_RUNNERS_MAX};
use odeon_transport::busy_poll::BusyPoll;
use parking_lot::Mutex;
use std::{
    cell::{Cell, RefCell},
    ptr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence},
    },
    task::Waker,
    time::Duration,
};

pub(crate) type Task = Arc<dyn AnyCell>;

/// The number of consecutive turns that cells scheduled by one another may take while others wait.
const SLOT_TURNS: u32 = 32;
/// The injector is checked first once in this many activations.
const INJECTOR_EVERY: u64 = 64;
/// The number of cells that may run between queueing a message on the link and notifying the link. A write costs as much as dozens of
/// short turns.
const UNSENT_TURNS: u32 = 16;
/// This many may run while they take less than [`UNSENT_NANOS`] together.
const UNSENT_TURNS_MAX: u32 = 128;
const UNSENT_NANOS: u64 = 100_000;
/// The monitor's interval while something is running.
const TICK: Duration = Duration::from_millis(1);
/// The number of ticks without work after which the monitor sleeps until it is woken.
const QUIET_TICKS: u32 = 20;
/// How long a spare runner sleeps before it exits.
const SPARE_IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The scheduler of a system.
pub(crate) struct Scheduler {
    seats: Box<[RunnerSeat]>,
    /// Seats from this index on were never taken, so they are not scanned.
    used: AtomicUsize,
    injector: Injector<Task>,
    runners: usize,
    /// Whether handlers may block. Otherwise no monitor runs.
    may_block: bool,
    /// Set if the scheduler is hosted.
    event_loop: Option<hosted::EventLoop>,
    sleepers: Mutex<Vec<usize>>,
    sleeping: AtomicUsize,
    blocked: AtomicUsize,
    monitor: Monitor,
    stopped: AtomicBool,
    tokio: OnceLock<tokio::runtime::Handle>,
    /// Returns an actor's label, for warnings.
    label: OnceLock<Box<dyn Fn(u64) -> Option<String> + Send + Sync>>,
    /// The outgoing queue, in which messages are batched until it is flushed.
    outgoing: OnceLock<OutgoingQueue>,
    /// Makes another thread fetch work in place of a guest (GU-2). Returns whether that succeeded.
    replace_guest: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// The number of handlers that were found to block their thread.
    pub(crate) blocking_seen: AtomicU64,
    /// The counters for threads without a seat. A simulation counts here, whereas blocking actors never find a countdown in it.
    pub(crate) unseated: Box<HandlerCounters>,
}

/// A queue of frames that leave the process.
struct OutgoingQueue {
    /// Identifies the queue. It is only compared.
    id: usize,
    flush: Box<dyn Fn() + Send + Sync>,
}

struct Monitor {
    asleep: AtomicBool,
    lock: Mutex<()>,
    wake: Condvar,
}

/// The thread-local state of a runner.
struct Runner {
    scheduler: Arc<Scheduler>,
    seat: usize,
    queue: Worker<Task>,
    turns: Cell<u32>,
    /// Whether the last cell used up its turn, which means that others have waited for a while.
    turn_over: Cell<bool>,
    /// The number of cells that have run since an unflushed message was queued.
    unsent_turns: Cell<u32>,
    /// The moving average of a turn's duration, in nanoseconds.
    pace: Cell<u64>,
    /// The waiting work, and since when it has waited.
    waiting: Cell<RunnerBacklog>,
    random: Cell<u64>,
}

/// The waiting work that a runner has observed.
#[derive(Clone, Copy, Default)]
struct RunnerBacklog {
    /// The position of the observed cell in the runner's queue, or 0 if no cell is observed.
    ahead: usize,
    since: u64,
    /// Since when the injector has been non-empty, or 0 if it was empty.
    injected_since: u64,
}

thread_local! {
    static RUNNER: Cell<*const Runner> = const { Cell::new(ptr::null()) };
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::new());
}

impl Scheduler {
    /// Creates the scheduler. [`Scheduler::start`] starts its threads.
    pub(crate) fn new(runners: usize, may_block: bool, event_loop: Option<Waker>) -> Arc<Self> {
        let runners = runners.max(1);
        // A guest needs a seat too.
        let spares = if may_block { SPARE_RUNNERS_MAX } else { 1 };
        let seats = (0..runners + spares).map(|_| RunnerSeat::new()).collect();
        Arc::new(Self {
            seats,
            used: AtomicUsize::new(0),
            injector: Injector::new(),
            runners,
            may_block,
            event_loop: event_loop.map(hosted::EventLoop::new),
            sleepers: Mutex::new(Vec::new()),
            sleeping: AtomicUsize::new(0),
            blocked: AtomicUsize::new(0),
            monitor: Monitor { asleep: AtomicBool::new(false), lock: Mutex::new(()), wake: Condvar::default() },
            stopped: AtomicBool::new(false),
            tokio: OnceLock::new(),
            label: OnceLock::new(),
            outgoing: OnceLock::new(),
            replace_guest: OnceLock::new(),
            blocking_seen: AtomicU64::new(0),
            unseated: Box::new(HandlerCounters::new()),
        })
    }

    /// Starts the runners and the monitor. Handlers use `tokio` for I/O and timers.
    pub(crate) fn start(
        self: &Arc<Self>,
        tokio: tokio::runtime::Handle,
        label: impl Fn(u64) -> Option<String> + Send + Sync + 'static,
    ) -> std::io::Result<()> {
        let _ = self.tokio.set(tokio);
        let _ = self.label.set(Box::new(label));
        if self.event_loop.is_none() {
            (0..self.runners).try_for_each(|_| self.add_runner(false))?;
        }
        if self.may_block {
            let scheduler = self.clone();
            std::thread::Builder::new().name("odeon-monitor".to_owned()).spawn(move || scheduler.watch())?;
        }
        Ok(())
    }

    /// Stops all threads once they have finished their current work.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
        self.seats.iter().filter_map(|seat| seat.thread.lock().clone()).for_each(|thread| thread.unpark());
        drop(self.monitor.lock.lock());
        self.monitor.wake.notify_all();
    }

    /// Runs ready cells on this thread until none is left. Use it only if [`Scheduler::start`] was never called. Returns the number of
    /// turns.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn run_ready(&self) -> usize {
        use crossbeam_deque::Steal;
        let mut turns = 0;
        loop {
            match self.injector.steal() {
                Steal::Success(task) => _ = run::run(task, None),
                Steal::Empty => return turns,
                Steal::Retry => continue,
            }
            turns += 1;
        }
    }

    /// Returns whether no cell is queued and every runner sleeps.
    pub(crate) fn is_quiet(&self) -> bool {
        self.injector.is_empty() && self.used().iter().all(|seat| !seat.awake.load(Ordering::SeqCst))
    }

    fn add_runner(self: &Arc<Self>, spare: bool) -> std::io::Result<()> {
        let Some(seat) = self.take_seat() else { return Ok(()) };
        let scheduler = self.clone();
        let name = if spare { "odeon-spare" } else { "odeon-run" };
        let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _tokio = scheduler.tokio.get().map(tokio::runtime::Handle::enter);
            scheduler.clone().run_seat(seat, spare);
        });
        if let Err(error) = spawned {
            self.seats[seat].taken.store(false, Ordering::SeqCst);
            return Err(error);
        }
        Ok(())
    }

    fn take_seat(&self) -> Option<usize> {
        let seat = self.seats.iter().position(|seat| !seat.taken.swap(true, Ordering::SeqCst))?;
        self.used.fetch_max(seat + 1, Ordering::SeqCst);
        Some(seat)
    }

    /// The main function of a runner's thread.
    fn run_seat(self: Arc<Self>, seat: usize, spare: bool) {
        let Some(mut runner) = Runner::new(self.clone(), seat) else { return };
        *self.seats[seat].thread.lock() = Some(std::thread::current());
        self.seats[seat].awake.store(true, Ordering::SeqCst);
        RUNNER.set(&raw const runner);
        let mut busy_poll = BusyPoll::default();
        while !self.stopped.load(Ordering::Relaxed) {
            match runner.next() {
                Some(task) => {
                    busy_poll.worked();
                    runner.activate(task);
                }
                None => {
                    runner.flush();
                    if !busy_poll.wait(|| runner.has_work()) && !runner.sleep(spare) {
                        break;
                    }
                }
            }
        }
        runner.flush();
        RUNNER.set(ptr::null());
        *self.seats[seat].thread.lock() = None;
        runner.leave();
    }

    /// Returns the number of messages of each handler since the last call.
    pub(crate) fn take_counts(&self) -> Vec<(HandlerName, u64)> {
        self.used().iter().flat_map(|seat| seat.counters.take()).collect()
    }

    /// Returns the handler of this actor that a runner is polling now.
    pub(crate) fn handler_of(&self, actor: Serial) -> Option<&'static str> {
        let seat = self.used().iter().find(|seat| seat.serial.load(Ordering::Relaxed) == actor.0)?;
        Some(seat.table().map_or("a hook", |table| table.name))
    }

    fn here(&self, seat: usize) -> &RunnerSeat {
        &self.seats[seat]
    }

    /// Returns the seats that have ever been taken.
    fn used(&self) -> &[RunnerSeat] {
        &self.seats[..self.used.load(Ordering::SeqCst)]
    }

    /// Wakes a sleeping runner, if there is one. The caller must have published the work before.
    fn wake_one(&self) {
        fence(Ordering::SeqCst);
        if self.sleeping.load(Ordering::Relaxed) == 0 {
            if let Some(event_loop) = &self.event_loop {
                event_loop.wake(self);
            }
            return;
        }
        let seat = {
            let mut sleepers = self.sleepers.lock();
            let seat = sleepers.pop();
            if let Some(seat) = seat {
                // That runner will search for work, so no other runner has to be woken for the work that exists by then.
                self.seats[seat].awake.store(true, Ordering::SeqCst);
            }
            self.sleeping.store(sleepers.len(), Ordering::SeqCst);
            seat
        };
        if let Some(seat) = seat
            && let Some(thread) = &*self.seats[seat].thread.lock()
        {
            thread.unpark();
        }
        self.wake_monitor();
    }

    fn wake_monitor(&self) {
        fence(Ordering::SeqCst);
        if self.monitor.asleep.load(Ordering::Relaxed) && self.monitor.asleep.swap(false, Ordering::SeqCst) {
            drop(self.monitor.lock.lock());
            self.monitor.wake.notify_one();
        }
    }

    /// Wakes a runner for injected work, unless an active runner will check the injector soon.
    fn wake_for_injected(&self) {
        fence(Ordering::SeqCst);
        if !self.used().iter().any(RunnerSeat::checks_injector_soon) {
            self.wake_one();
        }
    }

    /// Queues a cell for any runner.
    fn inject(&self, task: Task) {
        self.injector.push(task);
        if !gathering::defer_wake(self) {
            self.wake_for_injected();
        }
    }

    /// Sets the function that flushes queue `id`. Only the first call has an effect.
    pub(crate) fn set_outgoing(&self, id: usize, flush: impl Fn() + Send + Sync + 'static) {
        let _ = self.outgoing.set(OutgoingQueue { id, flush: Box::new(flush) });
    }

    /// Sets the function that makes another thread fetch work. Only the first call has an effect.
    pub(crate) fn set_replace_guest(&self, replace: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.replace_guest.set(Box::new(replace));
    }

    fn flush(&self, seat: &RunnerSeat) {
        if seat.unsent.load(Ordering::Relaxed)
            && seat.unsent.swap(false, Ordering::AcqRel)
            && let Some(outgoing) = self.outgoing.get()
        {
            (outgoing.flush)();
        }
    }
}

/// Returns whether this thread flushes queue `id` by itself, because it is a runner of that system or delivers messages to it.
pub(crate) fn gathers_for(id: usize) -> bool {
    // SAFETY: `run_seat` points this at a runner on its own stack, and clears it before that runner is dropped.
    match unsafe { RUNNER.get().as_ref() } {
        Some(runner) => runner.scheduler.outgoing.get().is_some_and(|outgoing| outgoing.id == id),
        None => gathering::flushes(id),
    }
}

/// Schedules a flush of the messages that were just queued (RN-4). Call it after queueing, if [`gathers_for`] returns `true`.
pub(crate) fn flush_later() {
    // SAFETY: as above.
    match unsafe { RUNNER.get().as_ref() } {
        Some(runner) => runner.scheduler.here(runner.seat).unsent.store(true, Ordering::Release),
        None => gathering::flush_later(),
    }
}

/// Calls the function with this thread's runner, if the runner belongs to that scheduler.
fn with_runner(scheduler: *const Scheduler, call: impl FnOnce(&Runner)) {
    // SAFETY: `run_seat` points this at a runner on its own stack, and clears it before that runner is dropped.
    if let Some(runner) = unsafe { RUNNER.get().as_ref() }
        && ptr::eq(Arc::as_ptr(&runner.scheduler), scheduler)
    {
        call(runner);
    }
}

/// Puts a cell whose state has become `Queued` into a run queue.
pub(crate) fn schedule(task: Task) {
    queue(task, Runner::schedule_next);
}

/// Queues a cell that has used up its turn behind all others.
pub(crate) fn schedule_last(task: Task) {
    queue(task, Runner::schedule_last);
}

#[inline]
fn queue(task: Task, here: impl FnOnce(&Runner, Task)) {
    let head = task.head();
    head.system.recent_cells.note(&task);
    if head.kind.options.blocking {
        run::run_blocking(task);
        return;
    }
    let scheduler = Arc::as_ptr(&head.system.scheduler);
    let mut task = Some(task);
    with_runner(scheduler, |runner| {
        if let Some(task) = task.take() {
            here(runner, task);
        }
    });
    if let Some(task) = task {
        inject(task);
    }
}

#[inline(never)]
fn inject(task: Task) {
    // The cell may exit, and its system may be dropped, before the push returns.
    let scheduler = task.head().system.scheduler.clone();
    scheduler.inject(task);
}

/// Wakes a cell whose future is pending.
pub(crate) fn wake<C: AnyCell + 'static>(cell: Arc<C>) {
    if woken(&*cell) {
        schedule(cell);
    }
}

/// Like [`wake`], but does not consume the reference.
pub(crate) fn wake_by_ref<C: AnyCell + 'static>(cell: &Arc<C>) {
    if woken(&**cell) {
        schedule(cell.clone());
    }
}

/// Like [`wake_by_ref`], for a cell whose actor type is erased.
pub(crate) fn wake_any(cell: &Task) {
    if woken(&**cell) {
        schedule(cell.clone());
    }
}

/// Records a wakeup, and returns whether the cell has become `Queued`.
#[inline]
fn woken(cell: &(dyn AnyCell + 'static)) -> bool {
    let mut inbox = cell.head().inbox.lock();
    match inbox.state {
        CellState::Suspended => {
            inbox.state = CellState::Queued;
            true
        }
        CellState::Running => {
            inbox.state = CellState::Notified;
            false
        }
        CellState::Idle | CellState::Queued | CellState::Notified | CellState::Dead => false,
    }
}

/// Lends this thread's scratch buffer for the duration of a call. A nested call gets a new one.
#[inline]
pub(crate) fn with_scratch<T>(call: impl FnOnce(&mut Scratch) -> T) -> T {
    SCRATCH.with(|kept| {
        let mut kept = kept.try_borrow_mut().ok();
        let mut new = None;
        call(kept.as_deref_mut().unwrap_or_else(|| new.insert(Scratch::new())))
    })
}

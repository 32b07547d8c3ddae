//! The part of a runner's state that other threads can see.

use super::Task;
use crate::runtime::core::{activity::HandlerCounters, envelope::MessageTable, spin::SpinLock};
use crossbeam_deque::{Stealer, Worker};
use parking_lot::Mutex;
use std::{
    ptr,
    sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering},
    thread::Thread,
};

/// The shared state of a runner. It has its own cache lines, because the runner writes to it for each message.
#[repr(align(128))]
pub(crate) struct RunnerSeat {
    pub(super) stealer: Stealer<Task>,
    /// Holds the owner's end of the queue while no thread has this seat.
    pub(super) queue: Mutex<Option<Worker<Task>>>,
    /// The cell that runs next, on the same core.
    pub(super) next: SpinLock<Option<Task>>,
    /// The number of activations. It does not change during an activation.
    pub(super) activations: AtomicU64,
    /// Counts the messages that [`HandlerCounters::count`] has not counted.
    pub(crate) beats: AtomicU64,
    /// The message that is being handled.
    pub(crate) message: AtomicPtr<MessageTable>,
    /// The serial of the running actor, or zero if none is running.
    pub(crate) serial: AtomicU64,
    /// Set by the monitor when an activation has lasted too long and should yield.
    pub(crate) hurry: AtomicBool,
    /// Whether a spare runner was added because of the handler that runs here.
    pub(super) blocked: AtomicBool,
    /// Whether turns are so short that this runner reaches its queued cells before another runner could wake up.
    pub(super) quick: AtomicBool,
    /// Whether a cell has waited long in this runner's queue.
    pub(super) late: AtomicBool,
    /// Whether the runner is awake.
    pub(super) awake: AtomicBool,
    /// A guest sits there who goes back to wait for work from outside (GU-2).
    pub(super) brings: AtomicBool,
    /// Whether the runner's cells have queued messages that are not flushed yet (RN-4).
    pub(super) unsent: AtomicBool,
    pub(super) taken: AtomicBool,
    pub(super) thread: Mutex<Option<Thread>>,
    pub(crate) counters: HandlerCounters,
}

impl RunnerSeat {
    /// Returns whether the runner has been running one actor for a while.
    pub(super) fn is_stuck(&self) -> bool {
        self.hurry.load(Ordering::Relaxed) || self.blocked.load(Ordering::Relaxed)
    }

    /// Returns the message that is being handled, or `None` while a hook or nothing runs.
    pub(super) fn table(&self) -> Option<&'static MessageTable> {
        // SAFETY: only message tables, which are static, are stored there.
        unsafe { self.message.load(Ordering::Relaxed).as_ref() }
    }

    /// Returns a value that stays the same only while one handler is polled.
    pub(super) fn progress(&self) -> (u64, u64) {
        (self.beats.load(Ordering::Relaxed), self.table().map_or(0, |table| self.counters.progress(&table.key)))
    }

    /// Returns whether other runners may steal from this queue.
    pub(super) fn allows_stealing(&self) -> bool {
        self.taken.load(Ordering::Relaxed)
            && (self.late.load(Ordering::Relaxed) || !self.quick.load(Ordering::Relaxed) || self.is_stuck())
    }

    /// Returns whether the runner will check the injector soon.
    pub(super) fn checks_injector_soon(&self) -> bool {
        self.awake.load(Ordering::Relaxed) && self.quick.load(Ordering::Relaxed) && !self.is_stuck()
    }

    pub(super) fn new() -> Self {
        let queue = Worker::new_fifo();
        Self {
            stealer: queue.stealer(),
            queue: Mutex::new(Some(queue)),
            next: SpinLock::default(),
            activations: AtomicU64::new(0),
            beats: AtomicU64::new(0),
            message: AtomicPtr::new(ptr::null_mut()),
            serial: AtomicU64::new(0),
            hurry: AtomicBool::new(false),
            blocked: AtomicBool::new(false),
            quick: AtomicBool::new(false),
            late: AtomicBool::new(false),
            awake: AtomicBool::new(false),
            brings: AtomicBool::new(false),
            unsent: AtomicBool::new(false),
            taken: AtomicBool::new(false),
            thread: Mutex::new(None),
            counters: HandlerCounters::new(),
        }
    }
}

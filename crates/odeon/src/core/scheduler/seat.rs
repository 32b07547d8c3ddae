//! The part of a runner's state that other threads can see.

use super::Task;
use crate::core::{activity::HandlerCounters, envelope::MessageTable, spin::SpinLock};
use crossbeam_deque::{Stealer, Worker};
use parking_lot::Mutex;
use std::{
    ptr,
    sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering},
    thread::Thread,
};

/// What others see of a runner. On cache lines of its own: its runner writes to it for each message.
#[repr(align(128))]
pub(crate) struct RunnerSeat {
    pub(super) stealer: Stealer<Task>,
    /// Where the queue's own end waits while no thread sits here.
    pub(super) queue: Mutex<Option<Worker<Task>>>,
    /// The cell that runs next, on the same core.
    pub(super) next: SpinLock<Option<Task>>,
    /// Counts activations; stands still while one lasts.
    pub(super) activations: AtomicU64,
    /// Counts the messages that [`HandlerCounters::count`] has not counted.
    pub(crate) beats: AtomicU64,
    /// The message that is handled now.
    pub(crate) message: AtomicPtr<MessageTable>,
    /// The serial of the actor that is running; zero for none.
    pub(crate) serial: AtomicU64,
    /// The monitor has seen this activation last too long: it should let others run.
    pub(crate) hurry: AtomicBool,
    /// A spare was added for the handler that runs here.
    pub(super) blocked: AtomicBool,
    /// Its turns are short: it gets to what waits before another runner would have woken up.
    pub(super) brisk: AtomicBool,
    /// Something has waited in its queue for long.
    pub(super) late: AtomicBool,
    /// Its runner does not sleep.
    pub(super) awake: AtomicBool,
    /// A guest sits there who goes back to wait for work from outside (GU-2).
    pub(super) brings: AtomicBool,
    /// Its cells sent something that is still to be sent off.
    pub(super) unsent: AtomicBool,
    pub(super) taken: AtomicBool,
    pub(super) thread: Mutex<Option<Thread>>,
    pub(crate) counters: HandlerCounters,
}

impl RunnerSeat {
    /// Whether its runner has been at one actor for a while.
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

    /// Whether others may take from its queue.
    pub(super) fn gives(&self) -> bool {
        self.taken.load(Ordering::Relaxed)
            && (self.late.load(Ordering::Relaxed) || !self.brisk.load(Ordering::Relaxed) || self.is_stuck())
    }

    /// Whether its runner will soon look for what was injected.
    pub(super) fn looks_soon(&self) -> bool {
        self.awake.load(Ordering::Relaxed) && self.brisk.load(Ordering::Relaxed) && !self.is_stuck()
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
            brisk: AtomicBool::new(false),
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

//! Defers the wake-ups that a thread causes while it delivers a batch of frames.
//!
//! Each runner is then woken at most once, not once per message. The thread also writes the frames that the batch has released, such as the
//! replies that waited for a save, which spares waking the link's thread.

use super::Scheduler;
use std::{cell::Cell, ptr};

/// The work that this thread has deferred.
#[derive(Clone, Copy)]
struct Deferred {
    scheduler: *const Scheduler,
    /// The id of the scheduler's outgoing queue.
    queue: Option<usize>,
    ready_cells: usize,
    has_frames: bool,
}

impl Deferred {
    const NONE: Self = Self { scheduler: ptr::null(), queue: None, ready_cells: 0, has_frames: false };
}

thread_local! {
    static DEFERRED: Cell<Deferred> = const { Cell::new(Deferred::NONE) };
}

/// Does the deferred work when it is dropped.
pub(crate) struct Gathering<'a> {
    scheduler: &'a Scheduler,
    before: Deferred,
}

impl Scheduler {
    /// Defers this thread's wake-ups and flushes until the guard is dropped.
    pub(crate) fn gather(&self) -> Gathering<'_> {
        let queue = self.outgoing.get().map(|outgoing| outgoing.id);
        Gathering { scheduler: self, before: DEFERRED.replace(Deferred { scheduler: self, queue, ..Deferred::NONE }) }
    }
}

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        let scheduler = self.scheduler;
        let deferred = DEFERRED.replace(self.before);
        for _ in 0..deferred.ready_cells.min(scheduler.runners) {
            scheduler.wake_for_injected();
        }
        if let Some(outgoing) = scheduler.outgoing.get().filter(|_| deferred.has_frames) {
            (outgoing.flush)();
        }
    }
}

/// Records that a cell has become ready. Returns `false` if the caller has to wake a runner itself.
pub(super) fn defer_wake(scheduler: &Scheduler) -> bool {
    let deferred = DEFERRED.get();
    let is_deferred = ptr::eq(deferred.scheduler, scheduler);
    if is_deferred {
        DEFERRED.set(Deferred { ready_cells: deferred.ready_cells + 1, ..deferred });
    }
    is_deferred
}

/// Returns whether this thread can defer the flush of a queue.
pub(super) fn flushes(queue: usize) -> bool {
    DEFERRED.get().queue == Some(queue)
}

pub(super) fn flush_later() {
    DEFERRED.set(Deferred { has_frames: true, ..DEFERRED.get() });
}

#[cfg(test)]
mod tests {
    use super::{
        super::{flush_later, gathers_for},
        *,
    };
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    #[test]
    fn a_batch_flushes_its_own_queue_once_and_only_if_it_has_frames() {
        let scheduler = Scheduler::new(1, false, None);
        let flushes = Arc::<AtomicUsize>::default();
        let counted = flushes.clone();
        scheduler.set_outgoing(7, move || _ = counted.fetch_add(1, Ordering::Relaxed));
        drop(scheduler.gather());
        let gathering = scheduler.gather();
        assert!(gathers_for(7) && !gathers_for(8));
        flush_later();
        flush_later();
        assert_eq!(flushes.load(Ordering::Relaxed), 0);
        drop(gathering);
        assert_eq!(flushes.load(Ordering::Relaxed), 1);
        assert!(!gathers_for(7));
    }
}

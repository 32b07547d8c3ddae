//! Lets a thread that delivers messages from outside run the first ready actors itself.
//!
//! If one message makes one actor ready, waking a runner takes longer than running the actor. The delivering thread therefore joins the
//! runners as a *guest* and runs the actor, provided that there is little work and it finishes quickly. Any further work is left to the
//! runners.
//!
//! - **GU-1.** A guest leaves nothing in its own queue. Cells that it has not run when it goes back to waiting are in the injector.
//! - **GU-2.** If a guest stalls for a tick, the monitor has another thread take over its deliveries. This happens once per stall.

use super::{RUNNER, Runner, Scheduler, seat::RunnerSeat};
use crate::clock;
use std::{
    ptr,
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
};

/// The maximum number of cells that a guest runs before it waits again. If there are more, runners work beside it.
const FEW: usize = 4;
/// A guest whose actors take longer than this, in nanoseconds, leaves them to the runners. The limit is higher than the actors' own run
/// time, because sending to a waiting receiver may deschedule the guest for a while.
const QUICK: u64 = 200_000;
/// The maximum number of turns of those cells, because two actors may exchange messages back and forth.
const TURNS: usize = 16;

/// A thread's seat among the runners. Another thread may use it between two calls.
pub(crate) struct Guest {
    /// The runner's queue is empty while the guest waits for work.
    runner: Box<Runner>,
}

impl Scheduler {
    /// Takes a seat for this thread, or returns `None` if all are taken or the scheduler is hosted. Set `after_slow` if the last work was slow.
    pub(crate) fn seat_guest(self: &Arc<Self>, after_slow: bool) -> Option<Guest> {
        if self.event_loop.is_some() {
            return None;
        }
        let runner = Box::new(Runner::new(self.clone(), self.take_seat()?)?);
        runner.set_pace(if after_slow { u64::MAX } else { 0 }, QUICK);
        Some(Guest { runner })
    }
}

impl Guest {
    fn seat(&self) -> &RunnerSeat {
        self.runner.scheduler.here(self.runner.seat)
    }

    /// Announces incoming work. No runner has to be woken for the cells that this thread makes ready, as long as they are quick.
    pub(crate) fn arrive(&self) {
        if self.runner.scheduler.blocked.load(Ordering::Relaxed) == 0 {
            self.seat().awake.store(true, Ordering::SeqCst);
        }
    }

    /// Returns whether cells are ready, and few enough for this thread.
    pub(crate) fn has_little_to_do(&self) -> bool {
        let scheduler = &*self.runner.scheduler;
        let seat = self.seat();
        // The monitor of a scheduler that has stopped would not replace this thread (GU-2).
        let is_watched = seat.awake.load(Ordering::Relaxed) && !scheduler.stopped.load(Ordering::Relaxed);
        is_watched && seat.quick.load(Ordering::Relaxed) && (1..=FEW).contains(&scheduler.injector.len())
    }

    /// Leaves the ready cells to the runners.
    pub(crate) fn pass(&self) {
        if !self.seat().awake.load(Ordering::Relaxed) {
            return;
        }
        if !self.runner.scheduler.injector.is_empty() {
            // Decay the measurement, so that slow cells are eventually tried on this thread again.
            self.runner.forget_pace(QUICK);
        }
        self.rest();
    }

    /// Runs the ready cells if there are few, and leaves the rest to the runners. Returns `false` if the monitor saw this thread stall in
    /// the meantime, so that another thread now waits for work (GU-2).
    pub(crate) fn run(&self) -> bool {
        if !self.has_little_to_do() {
            self.pass();
            return true;
        }
        self.runner.scheduler.wake_monitor();
        self.seat().brings.store(true, Ordering::SeqCst);
        let began = clock::fine();
        self.run_some(began);
        self.runner.measure(began, QUICK);
        let stays = self.seat().brings.swap(false, Ordering::SeqCst);
        self.rest();
        stays
    }

    fn run_some(&self, began: u64) {
        RUNNER.set(&raw const *self.runner);
        for _ in 0..TURNS {
            let Some(task) = self.runner.next() else { break };
            self.runner.activate(task);
            if clock::fine().saturating_sub(began) > QUICK {
                break;
            }
        }
        self.runner.flush();
        RUNNER.set(ptr::null());
        self.hand_over();
    }

    /// GU-1.
    fn hand_over(&self) {
        while let Some(task) = self.runner.queue.pop().or_else(|| self.seat().next.lock().take()) {
            self.runner.scheduler.injector.push(task);
        }
    }

    /// From now on, runners are woken for cells that become ready.
    fn rest(&self) {
        self.seat().awake.store(false, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        // Threads that injected work have relied on this thread until now (RN-1).
        if !self.runner.scheduler.injector.is_empty() {
            self.runner.scheduler.wake_one();
        }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if RUNNER.get() == &raw const *self.runner {
            // A panic has ended its run, and the thread continues.
            RUNNER.set(ptr::null());
            self.seat().brings.store(false, Ordering::SeqCst);
            self.seat().serial.store(0, Ordering::Relaxed);
            self.hand_over();
        }
        self.rest();
        self.runner.leave();
    }
}

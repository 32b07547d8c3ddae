//! The main loop of a runner thread: how it finds the next cell to run, and when it sleeps.

use super::{
    INJECTOR_EVERY, Runner, RunnerBacklog, SLOT_TURNS, SPARE_IDLE_TIMEOUT, Scheduler, Task, UNSENT_NANOS, UNSENT_TURNS,
    UNSENT_TURNS_MAX,
};
use crate::{clock, runtime::core::run};
use crossbeam_deque::{Steal, Worker};
use std::{
    cell::Cell,
    mem,
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
};

/// A cell that has waited this long justifies waking another runner. All times here are in nanoseconds.
const LATE: u64 = 50_000;
/// One in this many turns is measured.
const MEASURED: u64 = 32;
/// The waiting work is checked once in this many short turns.
const RELIEVES: u64 = 4;
/// The cap on one measured turn, because the thread may have been descheduled during it.
const TURN_COUNTS: u64 = 8 * LATE;

impl Runner {
    /// Creates the runner for that seat, or returns `None` if another thread has it.
    pub(super) fn new(scheduler: Arc<Scheduler>, seat: usize) -> Option<Self> {
        let queue = scheduler.here(seat).queue.lock().take()?;
        Some(Self {
            scheduler,
            seat,
            queue,
            turns: Cell::new(0),
            turn_over: Cell::new(false),
            unsent_turns: Cell::new(0),
            pace: Cell::new(0),
            waiting: Cell::default(),
            random: Cell::new(0x9e37_79b9_7f4a_7c15 ^ (seat as u64 + 1)),
        })
    }

    /// Releases the seat for another thread.
    pub(super) fn leave(&mut self) {
        let here = self.scheduler.here(self.seat);
        here.awake.store(false, Ordering::SeqCst);
        *here.queue.lock() = Some(mem::replace(&mut self.queue, Worker::new_fifo()));
        here.taken.store(false, Ordering::SeqCst);
    }

    /// Runs the cell after the current one, on a warm core. The monitor steps in if that takes long.
    #[inline]
    pub(super) fn schedule_next(&self, task: Task) {
        let displaced = self.scheduler.here(self.seat).next.lock().replace(task);
        if let Some(displaced) = displaced {
            self.schedule_last(displaced);
        }
    }

    #[inline(never)]
    pub(super) fn schedule_last(&self, task: Task) {
        self.queue.push(task);
        if !self.scheduler.here(self.seat).quick.load(Ordering::Relaxed) {
            self.scheduler.wake_one();
        }
    }

    /// Wakes another runner once a cell has waited long, in this runner's queue or in the injector.
    #[inline(never)]
    fn wake_for_backlog(&self) {
        let scheduler = &*self.scheduler;
        let mut waiting = self.waiting.get();
        let here = scheduler.here(self.seat);
        let queued = self.queue.len();
        let injected = !scheduler.injector.is_empty();
        if queued == 0 && !injected {
            if waiting.ahead > 0 || waiting.injected_since > 0 {
                self.waiting.set(RunnerBacklog::default());
                here.late.store(false, Ordering::Relaxed);
            }
            return;
        }
        let now = clock::fine();
        // The observed cell has had its turn, on this runner or on another.
        if waiting.ahead == 0 || queued == 0 {
            waiting.ahead = queued;
            waiting.since = now;
            here.late.store(false, Ordering::Relaxed);
        }
        waiting.injected_since = if !injected {
            0
        } else if waiting.injected_since == 0 {
            now
        } else {
            waiting.injected_since
        };
        let is_late = |since: u64| now.saturating_sub(since) > LATE;
        let late = waiting.ahead > 0 && is_late(waiting.since);
        if late || injected && is_late(waiting.injected_since) {
            here.late.store(late, Ordering::Relaxed);
            waiting.since = now;
            waiting.injected_since = 0;
            scheduler.wake_one();
        }
        self.waiting.set(waiting);
    }

    /// Records the duration of a turn. Turns count as short while their average is below `quick`.
    pub(super) fn measure(&self, began: u64, quick: u64) {
        let taken = clock::fine().saturating_sub(began).min(TURN_COUNTS);
        self.set_pace((self.pace.get() * 3 + taken) / 4, quick);
    }

    /// Sets the assumed duration of a turn until some turns have been measured.
    pub(super) fn set_pace(&self, nanos: u64, quick: u64) {
        self.pace.set(nanos.min(TURN_COUNTS));
        self.scheduler.here(self.seat).quick.store(nanos < quick, Ordering::Relaxed);
    }

    /// Decays the measurement a little.
    pub(super) fn forget_pace(&self, quick: u64) {
        self.set_pace(self.pace.get() - self.pace.get() / 64, quick);
    }

    /// Takes the next cell from this runner's queue.
    fn own(&self) -> Option<Task> {
        let task = self.queue.pop();
        let waiting = self.waiting.get();
        if task.is_some() && waiting.ahead > 0 {
            self.waiting.set(RunnerBacklog { ahead: waiting.ahead - 1, ..waiting });
        }
        task
    }

    pub(super) fn activate(&self, task: Task) {
        let here = self.scheduler.here(self.seat);
        let activations = here.activations.load(Ordering::Relaxed) + 1;
        here.activations.store(activations, Ordering::Relaxed);
        let began = activations.is_multiple_of(MEASURED).then(clock::fine);
        self.turn_over.set(run::run(task, Some(here)));
        if let Some(began) = began {
            self.measure(began, LATE);
        }
        // Skipped for most of the short turns that cells give one another, because it costs a tenth of such a turn.
        let is_due = self.turn_over.get() || activations.is_multiple_of(RELIEVES);
        if (is_due || self.pace.get() > LATE / RELIEVES / 4) && self.scheduler.sleeping.load(Ordering::Relaxed) > 0 {
            self.wake_for_backlog();
        }
        if here.hurry.load(Ordering::Relaxed) {
            here.hurry.store(false, Ordering::Relaxed);
        }
        if here.blocked.load(Ordering::Relaxed) && here.blocked.swap(false, Ordering::SeqCst) {
            self.scheduler.blocked.fetch_sub(1, Ordering::SeqCst);
        }
        if here.unsent.load(Ordering::Relaxed) {
            let turns = self.unsent_turns.get() + 1;
            self.unsent_turns.set(turns);
            let has_waited = turns >= UNSENT_TURNS_MAX
                || turns >= UNSENT_TURNS && u64::from(turns) * self.pace.get() >= UNSENT_NANOS;
            if self.turn_over.get() || has_waited {
                self.flush();
            }
        }
    }

    /// Flushes the messages that this runner's cells have sent.
    pub(super) fn flush(&self) {
        self.unsent_turns.set(0);
        self.scheduler.flush(self.scheduler.here(self.seat));
    }

    /// Returns the next cell to run. The order is: the cell that the last one scheduled, this runner's queue, the injector, other queues.
    pub(super) fn next(&self) -> Option<Task> {
        let scheduler = &*self.scheduler;
        let here = scheduler.here(self.seat);
        let due = here.activations.load(Ordering::Relaxed).is_multiple_of(INJECTOR_EVERY);
        if (due || self.turn_over.replace(false))
            && let Some(task) = self.injected()
        {
            return Some(task);
        }
        if self.turns.get() < SLOT_TURNS || self.queue.is_empty() {
            let next = here.next.lock().take();
            if next.is_some() {
                self.turns.set(self.turns.get() + 1);
                return next;
            }
        }
        self.turns.set(0);
        self.own().or_else(|| self.injected()).or_else(|| self.stolen()).or_else(|| here.next.lock().take())
    }

    #[inline(never)]
    fn injected(&self) -> Option<Task> {
        loop {
            match self.scheduler.injector.steal_batch_with_limit_and_pop(&self.queue, 16) {
                Steal::Success(task) => return Some(task),
                Steal::Empty => return None,
                Steal::Retry => {}
            }
        }
    }

    #[inline(never)]
    fn stolen(&self) -> Option<Task> {
        let seats = self.scheduler.used();
        let from = self.random() as usize % seats.len();
        let others = || (0..seats.len()).map(|step| (from + step) % seats.len()).filter(|seat| *seat != self.seat);
        for seat in others().map(|seat| &seats[seat]).filter(|seat| seat.allows_stealing()) {
            loop {
                match seat.stealer.steal_batch_with_limit_and_pop(&self.queue, 16) {
                    Steal::Success(task) => return Some(task),
                    Steal::Empty => break,
                    Steal::Retry => {}
                }
            }
        }
        others().map(|seat| &seats[seat]).filter(|seat| seat.is_stuck()).find_map(|seat| seat.next.lock().take())
    }

    fn random(&self) -> u64 {
        let mut state = self.random.get();
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        self.random.set(state);
        state
    }

    /// Returns whether there is a cell that this runner could take.
    pub(super) fn has_work(&self) -> bool {
        let scheduler = &*self.scheduler;
        !scheduler.injector.is_empty()
            || !self.queue.is_empty()
            // Flushing may have woken a cell that waited for room.
            || scheduler.here(self.seat).next.lock().is_some()
            || scheduler.used().iter().any(|seat| seat.allows_stealing() && !seat.stealer.is_empty())
    }

    /// Sleeps until there may be work. Returns `false` if this runner is no longer needed.
    pub(super) fn sleep(&self, spare: bool) -> bool {
        let scheduler = &*self.scheduler;
        scheduler.here(self.seat).awake.store(false, Ordering::SeqCst);
        {
            let mut sleepers = scheduler.sleepers.lock();
            if !sleepers.contains(&self.seat) {
                sleepers.push(self.seat);
            }
            scheduler.sleeping.store(sleepers.len(), Ordering::SeqCst);
        }
        fence(Ordering::SeqCst);
        let mut needed = true;
        if !self.has_work() && !scheduler.stopped.load(Ordering::SeqCst) {
            if spare {
                std::thread::park_timeout(SPARE_IDLE_TIMEOUT);
                needed = scheduler.blocked.load(Ordering::SeqCst) > 0 || self.has_work();
            } else {
                std::thread::park();
            }
        }
        let mut sleepers = scheduler.sleepers.lock();
        // The thread that woke this runner has removed it from the list. If none did, the runner removes itself.
        let stays = needed || !sleepers.contains(&self.seat);
        sleepers.retain(|seat| *seat != self.seat);
        scheduler.sleeping.store(sleepers.len(), Ordering::SeqCst);
        scheduler.here(self.seat).awake.store(stays, Ordering::SeqCst);
        drop(sleepers);
        if stays {
            // It may not have been woken by another thread, because a runner also resumes when it sees work itself.
            scheduler.wake_monitor();
        }
        stays
    }
}

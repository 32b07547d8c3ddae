//! The monitor thread, which detects stalled runners and starts spare runners when handlers block their threads.

use super::{QUIET_TICKS, Scheduler, TICK, seat::RunnerSeat};
use odeon_protocol::limits::HANDLER_BLOCKS;
use std::{
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
    time::Instant,
};

/// The monitor's last observation of a runner.
#[derive(Clone, Copy)]
struct SeenRunner {
    activations: u64,
    progress: (u64, u64),
    since: Instant,
}

impl Scheduler {
    /// The main function of the monitor's thread.
    pub(super) fn watch(self: Arc<Self>) {
        let now = Instant::now();
        let mut seen = vec![SeenRunner { activations: 0, progress: (0, 0), since: now }; self.seats.len()];
        let mut quiet = 0;
        while !self.stopped.load(Ordering::SeqCst) {
            quiet = if self.inspect(&mut seen) { 0 } else { quiet + 1 };
            let mut lock = self.monitor.lock.lock();
            if quiet < QUIET_TICKS {
                self.monitor.wake.wait_for(&mut lock, TICK);
                continue;
            }
            self.monitor.asleep.store(true, Ordering::SeqCst);
            fence(Ordering::SeqCst);
            // Check again after setting the flag. A runner that begins to work from now on wakes the monitor.
            if !self.busy() && !self.stopped.load(Ordering::SeqCst) {
                self.monitor.wake.wait(&mut lock);
            }
            self.monitor.asleep.store(false, Ordering::SeqCst);
            quiet = 0;
        }
        // A guest that stalls from now on would go unnoticed, and its thread may belong to an agent.
        self.used().iter().for_each(|seat| self.relieve_guest(seat));
    }

    /// Hands the delivery of messages to another thread if a guest is running actors at this seat (GU-2).
    fn relieve_guest(&self, seat: &RunnerSeat) {
        if seat.brings.swap(false, Ordering::SeqCst) && !self.replace_guest.get().is_some_and(|replace| replace()) {
            seat.brings.store(true, Ordering::SeqCst);
        }
    }

    fn busy(&self) -> bool {
        self.used().iter().any(|seat| seat.awake.load(Ordering::SeqCst)) || !self.injector.is_empty()
    }

    /// Checks every runner, and returns whether any is busy.
    fn inspect(self: &Arc<Self>, seen: &mut [SeenRunner]) -> bool {
        if !self.busy() {
            return false;
        }
        let now = Instant::now();
        let mut waiting = false;
        for (seat, seen) in self.used().iter().zip(seen) {
            if seat.serial.load(Ordering::Relaxed) == 0 {
                seen.since = now;
                // The handler was marked as blocking just as it returned, and its thread may have exited.
                if seat.blocked.load(Ordering::Relaxed) && seat.blocked.swap(false, Ordering::SeqCst) {
                    self.blocked.fetch_sub(1, Ordering::SeqCst);
                }
                continue;
            }
            let activations = seat.activations.load(Ordering::Relaxed);
            let progress = seat.progress();
            if seen.activations == activations {
                // The runner has been running the same actor since the last tick.
                seat.hurry.store(true, Ordering::Relaxed);
                self.flush(seat);
                self.relieve_guest(seat);
                waiting |= seat.next.lock().is_some() || !seat.stealer.is_empty();
            }
            if seen.progress != progress || seen.activations != activations {
                *seen = SeenRunner { activations, progress, since: now };
            } else if now.duration_since(seen.since) >= HANDLER_BLOCKS && !seat.blocked.swap(true, Ordering::SeqCst) {
                self.replace(seat);
            }
        }
        if waiting || !self.injector.is_empty() {
            self.wake_one();
        }
        true
    }

    /// Adds a spare runner for one whose handler blocks its thread, and logs which handler that is.
    fn replace(self: &Arc<Self>, seat: &RunnerSeat) {
        // Read these first, because the handler may return at any moment and the runner then takes another actor.
        let serial = seat.serial.load(Ordering::Relaxed);
        let message = seat.table();
        self.blocked.fetch_add(1, Ordering::SeqCst);
        self.blocking_seen.fetch_add(1, Ordering::Relaxed);
        let actor = self.label.get().and_then(|label| label(serial)).unwrap_or_else(|| format!("actor {serial}"));
        let message = message.map_or("a hook or a save", |table| table.name);
        if self.event_loop.is_some() {
            return self.warn_of_blocked_loop(&actor, message);
        }
        tracing::warn!(
            %actor,
            handler = message,
            "a handler has blocked its thread for 50 ms, so a spare thread takes over. \
             Declare the actor `blocking`, or await instead of blocking"
        );
        let free = self.sleeping.load(Ordering::SeqCst);
        let spare = if free == 0 { self.add_runner(true) } else { Ok(()) };
        if let Err(error) = spare {
            tracing::error!(%error, "failed to start a spare thread");
        }
        self.wake_one();
    }
}

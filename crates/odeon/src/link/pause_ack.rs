//! Notifies the agent that all named actors are paused after the gate has closed, so that it does not have to kill the process.
//!
//! - **RS-1.** A notification for a deadline stays true until another deadline is set: the gate is closed, and no named actor is
//!   executing any code.
//! - **RS-2.** When a deadline passes, the agent is notified once, as soon as that condition is true.
//! - **RS-3.** Timers do not advance while the machine is suspended. A check that is overdue for this reason runs when the agent next
//!   sends the deadline.

use super::Link;
use crate::{
    clock,
    runtime::{core::timers::Later, system::SystemInner},
};
use odeon_protocol::{Time, control::ToAgent};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

/// The interval between checks while named actors are still executing.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The state of the deadline checks. Times are nanoseconds of `CLOCK_BOOTTIME`.
pub(super) struct PauseAck(Mutex<PauseAckState>);

struct PauseAckState {
    /// When the next check is due. `look` is the number of that check, and timers with another number are ignored.
    next: u64,
    look: u64,
    /// The last deadline for which the agent was notified.
    said: u64,
}

impl Default for PauseAck {
    fn default() -> Self {
        Self(Mutex::new(PauseAckState { next: clock::NEVER, look: 0, said: clock::NEVER }))
    }
}

impl Link {
    /// Lets named actors run until `pause_at`, which is a time of `CLOCK_BOOTTIME`.
    pub(super) fn run_until(self: &Arc<Self>, pause_at: Time) {
        let Some(system) = self.system() else { return };
        system.gate.open_until(pause_at.as_nanos());
        self.look_at(&system, pause_at.as_nanos());
    }

    /// Schedules a check of the gate at time `at`. Does nothing if an earlier check is pending, because that check schedules the next.
    fn look_at(self: &Arc<Self>, system: &SystemInner, at: u64) {
        let mut state = self.rest.0.lock();
        if at >= state.next && clock::boot() < state.next {
            return;
        }
        state.next = at;
        state.look += 1;
        let link = Arc::downgrade(self);
        let number = state.look;
        let look = Later::new(move || {
            if let Some(link) = link.upgrade() {
                link.look(number);
            }
        });
        system.timers.arm(clock::fine().saturating_add(at.saturating_sub(clock::boot())), look);
    }

    fn look(self: &Arc<Self>, number: u64) {
        let Some(system) = self.system() else { return };
        {
            let mut state = self.rest.0.lock();
            if state.look != number {
                return;
            }
            state.next = clock::NEVER;
        }
        let until = system.gate.until();
        let now = clock::boot();
        if now < until {
            return self.look_at(&system, until);
        }
        let runs = system.registry.any(|cell| cell.head().identity.is_some() && cell.head().is_running());
        if runs || system.gate.is_acting() {
            return self.look_at(&system, now + clock::nanos(RETRY_DELAY));
        }
        if std::mem::replace(&mut self.rest.0.lock().said, until) != until {
            self.say(&ToAgent::AtRest { pause_at: Time::from_nanos(until) });
        }
    }
}

//! Bounds the memory of the frames that are queued in this agent, by applying backpressure.
//!
//! - **B-1.** While [`AGENT_LOCAL_BYTES`] are queued for local processes and names, no large frames are accepted from other agents. While
//!   [`AGENT_WAITING_BYTES`] are queued in total, none are accepted from processes. These frames wait at their source and block only their
//!   own flows.
//! - **B-2.** Agents cannot deadlock. Whether an agent reads from its peers depends only on its own processes, and a process that does not
//!   read is disconnected.
//! - **B-3.** While [`AGENT_BYTES_MAX`] are queued, messages are returned to their senders. Replies and reports are still accepted.

use odeon_protocol::{
    Time,
    limits::{AGENT_BYTES_MAX, AGENT_LOCAL_BYTES, AGENT_WAITING_BYTES},
};
use odeon_transport::frame_io::FrameGate;
use std::{sync::Arc, time::Duration};
use tokio::sync::Notify;

/// The interval at which held frames and open asks are checked for timeouts.
const TICK: Duration = Duration::from_millis(500);
/// The minimum interval between two measurements of the queued bytes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The backpressure state of the agent.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// The gate for large frames from local processes.
    pub(crate) processes: FrameGate,
    /// The gate for large frames from other agents.
    pub(crate) peers: FrameGate,
    /// Wakes the tick task when a gate closes, so that it measures again soon and can reopen the gate.
    pub(super) gate_closed: Arc<Notify>,
    looked: Time,
    spent: bool,
}

impl Budget {
    /// Returns whether the next measurement is due.
    pub(super) fn is_due(&self, now: Time) -> bool {
        now.since(self.looked) >= POLL_INTERVAL
    }

    /// Opens or closes the gates. `local` is the number of bytes queued for processes and names, and `peers` the number for other agents.
    pub(super) fn look(&mut self, now: Time, local: usize, peers: usize) {
        self.looked = now;
        let all = local + peers;
        let was_open = self.is_open();
        self.peers.set(local < AGENT_LOCAL_BYTES);
        self.processes.set(all < AGENT_WAITING_BYTES);
        self.spent = all >= AGENT_BYTES_MAX;
        if was_open && !self.is_open() {
            self.gate_closed.notify_one();
        }
    }

    /// Returns whether the hard limit is reached, so that messages are refused.
    pub(super) fn is_spent(&self) -> bool {
        self.spent
    }

    fn is_open(&self) -> bool {
        self.peers.is_open() && self.processes.is_open() && !self.spent
    }

    /// Returns the time until the next tick, which is shorter while backpressure is applied.
    pub(super) fn pause(&self) -> Duration {
        if self.is_open() { TICK } else { POLL_INTERVAL }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_close_in_order_and_reopen() {
        let mut budget = Budget::default();
        let mut look = |local, peers| {
            budget.look(Time::ZERO, local, peers);
            (budget.peers.is_open(), budget.processes.is_open(), budget.is_spent())
        };
        assert_eq!(look(0, 0), (true, true, false));
        assert_eq!(look(AGENT_LOCAL_BYTES, 0), (false, true, false));
        // Frames queued for other agents never stop this agent from reading from them.
        assert_eq!(look(0, AGENT_BYTES_MAX), (true, false, true));
        assert_eq!(look(AGENT_LOCAL_BYTES, AGENT_WAITING_BYTES), (false, false, true));
        assert_eq!(look(0, 0), (true, true, false));
    }
}

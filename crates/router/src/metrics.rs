//! The router's counters.

use odeon_protocol::Reason;
use odeon_sys::{counter::Number, metrics};

metrics! {
    /// What the router counts.
    pub struct RouterMetrics {
        /// The messages that this agent returned, by reason.
        pub returned_for: ByReason,
    }
    "Actors and global names" {
        /// Messages that are buffered while the actor of a global name is located or started.
        gauge held,
        /// The size of the messages that are buffered while the actor of a global name is located or started.
        gauge held_bytes,
    }
    "Messages sent" {
        /// Tells from the CLI and the HTTP API. They do not count as accepted.
        counter client_messages,
    }
    "Routing" {
        /// Frames received from this host's workers and clients.
        counter frames_from_processes,
        /// Frames received from other agents.
        counter frames_from_peers,
        /// Frames sent to other agents.
        counter frames_to_peers,
        /// Asks that passed through this agent and have no reply yet.
        gauge asks_open,
        /// Messages that this agent returned to their senders.
        counter returned,
        /// Replies and returned messages whose recipient no longer exists. `odeon dead-letters` shows more than these.
        counter dead_letters,
        /// Messages that this host's processes have published to topics.
        counter publications,
        /// Copies of published messages that were dropped because the queue to a process or host was full.
        counter publications_dropped,
        /// Replies, reports and returned messages that were dropped because the queue to their host was full.
        counter answers_dropped,
        /// Frames that were rejected because they named a false sender, because another agent sent an invalid frame, or because a remote
        /// client sent a pickle.
        counter refused,
    }
}

/// A number for each reason.
#[derive(Debug, Default)]
pub struct ByReason([Number; Reason::ALL.len()]);

impl ByReason {
    /// Counts one message.
    pub fn add(&self, reason: Reason) {
        self.of(reason).add(1);
    }

    /// Returns the reasons whose count is not zero.
    pub fn all(&self) -> impl Iterator<Item = (Reason, u64)> {
        let all = Reason::ALL.into_iter().map(|reason| (reason, self.of(reason).get()));
        all.filter(|(_, count)| *count > 0)
    }

    fn of(&self, reason: Reason) -> &Number {
        &self.0[usize::from(reason as u16) - 1]
    }
}

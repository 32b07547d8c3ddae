//! Checks that the memory use of agents is bounded.
//!
//! - **CM-1.** An agent tracks at most as many open asks as were sent within [`ASKS_LIVE`] or belong to open watches. It buffers at most as
//!   many messages for unresolved names as were sent within [`MESSAGES_LIVE`].
//! - **CM-2.** Once every message has an outcome, no data about any message remains.

use crate::convention::machine::{KeptMessages, SimulatedHost};
use odeon_protocol::Time;
use std::{collections::VecDeque, time::Duration};

/// Covers an ask's timeout in a run, the time that a host may be unreachable, and the agents' allowance for transit.
const ASKS_LIVE: Duration = Duration::from_secs(50);
/// A message may first wait at a holder whose host is absent, and then wait for its name to be placed.
const MESSAGES_LIVE: Duration = Duration::from_secs(100);

/// Barriers wait among the messages, one at the end of each flow.
const FENCES: usize = 16;

/// A watch renews its ask before the previous one expires.
const ASKS_PER_WATCH: usize = 2;

/// The interval between two checks.
const CHECK_INTERVAL_NANOS: u64 = 100_000_000;

/// The times at which messages were sent, oldest first.
#[derive(Debug, Default)]
pub(in crate::convention) struct Memory {
    asks: VecDeque<Time>,
    messages: VecDeque<Time>,
    watches: usize,
}

impl Memory {
    /// Records that a message was sent.
    pub(in crate::convention) fn sent(&mut self, is_ask: bool, now: Time) {
        self.messages.push_back(now);
        if is_ask {
            self.asks.push_back(now);
        }
    }

    pub(in crate::convention) fn watch_began(&mut self) {
        self.watches += 1;
    }

    pub(in crate::convention) fn watch_ended(&mut self, now: Time) {
        self.watches = self.watches.saturating_sub(1);
        (0..ASKS_PER_WATCH).for_each(|_| self.sent(true, now));
    }

    pub(in crate::convention) fn check(&mut self, machines: &[SimulatedHost], now: Time) -> Result<(), String> {
        if !now.as_nanos().is_multiple_of(CHECK_INTERVAL_NANOS) {
            return Ok(());
        }
        while self.asks.pop_front_if(|at| now.since(*at) > ASKS_LIVE).is_some() {}
        while self.messages.pop_front_if(|at| now.since(*at) > MESSAGES_LIVE).is_some() {}
        let watching = ASKS_PER_WATCH * self.watches;
        let asks = self.asks.len() + watching;
        let messages = self.messages.len() + watching;
        let too_much = |kept: &KeptMessages| kept.asks > asks || kept.held > messages + messages.min(FENCES);
        match machines.iter().map(|machine| (machine, machine.kept())).find(|(_, kept)| too_much(kept)) {
            Some((machine, kept)) => {
                Err(format!("the agent of {} keeps {kept:?} of {asks} asks and {messages} messages", machine.name()))
            }
            None => Ok(()),
        }
    }
}

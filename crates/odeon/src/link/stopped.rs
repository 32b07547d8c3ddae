//! Decides whether a message that arrives after its actor has stopped uses up one of its reroutes.
//!
//! Agents reroute a message only a few times, because an actor that stops before it handles anything would otherwise be restarted for
//! ever. An instance that has handled a message is not in such a loop. Without this distinction, an actor that stops after every message
//! would lose a distant sender's messages whenever nearer senders reach a few instances in a row first.

use odeon_protocol::{
    Serial,
    frame::{Frame, Header, flags},
};
use std::collections::VecDeque;

/// The number of instances that are remembered. A message arrives within a round trip of the stop.
const REMEMBERED_MAX: usize = 1024;

/// The most recent named actors that have stopped after handling at least one message.
#[derive(Default)]
pub(super) struct RecentlyStopped(VecDeque<Serial>);

impl RecentlyStopped {
    pub(super) fn add(&mut self, serial: Serial) {
        if self.0.len() == REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(serial);
    }

    /// Returns a copy of a late message with its reroute count reset, if it has a count and its receiver is one of these actors.
    pub(super) fn with_count_reset(&self, message: &Frame) -> Option<Frame> {
        let header = message.header;
        (header.bounced() > 0 && self.0.contains(&header.to.serial)).then(|| {
            message.with_header(Header { flags: header.flags - header.bounced() * flags::BOUNCED_LOW, ..header })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_instance_is_forgotten() {
        let mut stopped = RecentlyStopped::default();
        (0..=REMEMBERED_MAX as u64).for_each(|serial| stopped.add(Serial(serial)));
        assert_eq!((stopped.0.len(), stopped.0.front()), (REMEMBERED_MAX, Some(&Serial(1))));
    }
}

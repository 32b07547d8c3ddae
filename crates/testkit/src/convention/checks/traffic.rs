//! Tracks the senders and receivers of the message scenario, and checks what the ledger cannot know.
//!
//! - **CT-1.** A reply arrives whole.
//! - **CT-2.** Messages to an anonymous receiver are reported as lost only if its process has exited. Messages to a name are reported
//!   as lost only if some process has exited or some host has lost its lease, because any earlier instance may have had them.

use crate::convention::traffic::{NAMED, TrafficEvent, TrafficReport};
use odeon::Address;
use std::collections::{BTreeMap, BTreeSet};

/// A receiver without a name.
#[derive(Clone, Debug)]
pub(in crate::convention) struct AnonymousReceiver {
    pub(in crate::convention) key: u64,
    pub(in crate::convention) address: Address,
    pub(in crate::convention) process: u32,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct TrafficCheck {
    /// The anonymous receivers, oldest first.
    pub(in crate::convention) anonymous: Vec<AnonymousReceiver>,
    /// The process of each sender whose tell is waiting.
    pub(in crate::convention) waiting: BTreeMap<u64, u32>,
    /// The process of each receiver that is stopping.
    pub(in crate::convention) stopping: BTreeMap<u64, u32>,
    pub(in crate::convention) report: TrafficReport,
}

impl TrafficCheck {
    /// Checks an event of an actor in this process.
    pub(super) fn saw(&mut self, event: &TrafficEvent, process: u32) -> Result<(), String> {
        match event {
            TrafficEvent::Created { key, address } => {
                self.anonymous.push(AnonymousReceiver { key: *key, address: address.clone(), process });
            }
            TrafficEvent::Receives { is_large, .. } => {
                self.report.handled += 1;
                self.report.large += u64::from(*is_large);
            }
            TrafficEvent::Stopping { key } => _ = self.stopping.insert(*key, process),
            TrafficEvent::Stopped { key } => _ = self.stopping.remove(key),
            TrafficEvent::Waits { sender } => _ = self.waiting.insert(*sender, process),
            TrafficEvent::Continues { sender } => _ = self.waiting.remove(sender),
            TrafficEvent::WrongReply { id } => return Err(format!("the reply to message {id} is not whole")),
        }
        Ok(())
    }

    /// Checks that messages to this receiver may have been lost. `running` has the processes that run at the end.
    pub(in crate::convention) fn check_loss(
        &self,
        key: u64,
        running: &BTreeSet<u32>,
        has_lost_process_or_lease: bool,
    ) -> Result<(), String> {
        let has_cause = if NAMED.contains(&key) {
            has_lost_process_or_lease
        } else {
            self.anonymous.iter().any(|receiver| receiver.key == key && !running.contains(&receiver.process))
        };
        if has_cause {
            return Ok(());
        }
        Err(format!("messages to receiver {key} are reported as lost, but its process and its host were not lost"))
    }
}

//! The workload of the message scenario: senders of numbered messages, their receivers, and the faults that are timed to hit them.

pub(super) mod faults;
pub(super) mod receivers;
pub(super) mod senders;

use super::stage::{self, StageEvent};
use faults::TimedFault;
use odeon::Address;
use std::{collections::BTreeMap, ops::Range};

/// The keys of the receivers with a global name. Anonymous receivers have the keys that follow.
pub(super) const NAMED: Range<u64> = 900..903;

/// The statistics of the message scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficReport {
    /// Tells and asks that were sent.
    pub sent: u64,
    /// Messages that were handled.
    pub handled: u64,
    /// Large messages that were handled.
    pub large: u64,
    /// Tells that were returned.
    pub returned: u64,
    /// Tells that were reported as lost.
    pub lost: u64,
    /// How often each fault was injected in each phase.
    pub faults: BTreeMap<TimedFault, u64>,
}

/// An event of a sender or a receiver. Tells, asks and their outcomes use the general events of the stage.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum TrafficEvent {
    /// An anonymous receiver was created.
    Created { key: u64, address: Address },
    /// A receiver begins to handle a message.
    Receives { id: u64, by: u64, key: u64, is_large: bool },
    /// A receiver begins to stop.
    Stopping { key: u64 },
    /// A receiver has stopped, or its next instance is starting.
    Stopped { key: u64 },
    /// A sender begins a tell, which waits while the window is full.
    Waits { sender: u64 },
    /// The sender's tell was accepted or has failed.
    Continues { sender: u64 },
    /// The reply to an ask differs from the request.
    WrongReply { id: u64 },
}

fn saw(event: TrafficEvent) {
    stage::saw(StageEvent::Traffic(event));
}

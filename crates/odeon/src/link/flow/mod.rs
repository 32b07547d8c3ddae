//! Flow control and delivery tracking for messages between processes.
//!
//! A *flow* consists of all messages from one sender to one receiver in another process. The sending side ([`Sending`]) gives each
//! message a sequence number and limits how many are outstanding. The initial window is
//! [`FLOW_FIRST_WINDOW`](odeon_protocol::limits::FLOW_FIRST_WINDOW). After the first report it grows to the *wide* window,
//! [`FLOW_WINDOW`](odeon_protocol::limits::FLOW_WINDOW). It does not grow if the flow's messages are large, or if they may be passed on
//! to another process.
//!
//! The receiving side ([`FlowLedger`]) tracks which messages are finished, and reports them as *settled* in ranges of sequence numbers. A
//! report both acknowledges those messages and frees their part of the window. Both sides remove a flow that has nothing outstanding.
//!
//! This module does no I/O and does not read a clock.
//!
//! - **FL-1.** The oldest outstanding message and the newest message span at most [`FLOW_WINDOW`](odeon_protocol::limits::FLOW_WINDOW)
//!   sequence numbers. Including barriers, they span at most [`Ring::BITS`](odeon_protocol::ring::Ring::BITS). A flow with messages of
//!   more than [`FLOW_SMALL_BYTES`](odeon_protocol::limits::FLOW_SMALL_BYTES) keeps the initial window. Outstanding large messages total
//!   at most [`FLOW_LARGE_BYTES`](odeon_protocol::limits::FLOW_LARGE_BYTES), unless there is only one.
//! - **FL-2.** A sequence number is reported as settled only after [`FlowLedger::end`]. A duplicate report has no effect on the sender.
//! - **FL-3.** Once every message has been settled or returned, the sender has nothing outstanding. This holds regardless of the order of
//!   the reports and of how many receivers sent them.
//! - **FL-4.** A flow changes its route only when it has nothing outstanding. The exception is the change from routing by the agent to
//!   the first location that the agent announced after the flow opened, because the agent has sent its buffered messages there. If the
//!   name has since lost that location or moved to a second one, the flow waits.
//! - **FL-5.** Waiting senders are woken when the window has room. All of them are woken when nothing is outstanding.
//! - **FL-6.** Each sequence number has one outcome: settled, returned or lost. Later reports for it have no effect.
//! - **FL-7.** Both sides count each message once, under its outcome ([`Counts`](odeon_protocol::Counts)). Barriers are not counted.
//! - **FL-8.** If a flow closes while its messages may still arrive, the next flows to that receiver have the same ordering id.
//! - **FL-9.** While one lane to a name waits under FL-4 or for a barrier, the other lanes take no message either. Only the unhandled
//!   messages of an actor that stops are exempt.
//!
//! # Barriers
//!
//! When a receiver is lost with its process, some of its messages may still be on their way back to the sender or on to a successor. Only
//! the others are lost. To tell them apart, the sender sends a *barrier* along the same route. This is an empty message with the flow's
//! next sequence number, and the code calls it a `fence`.
//!
//! The barrier stays behind the earlier messages in every queue. Once it has an outcome, wherever that happens, the messages that are
//! still outstanding are lost. Until then the flow accepts no new messages.
//!
//! A barrier may itself be lost with a second receiver or its host, in which case it is sent again. If a barrier finds that the name belongs to a
//! troupe (pool), it proves nothing. The agent itself reports which messages to a troupe are lost.

mod doubts;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;
mod waiting;

use odeon_protocol::{address::Direct, frame::FLOW_ORDER_BITS, id::Serial};
pub(crate) use receiver::{EndReport, FlowLedger, MessageEnd, Wishes};
pub(crate) use sender::{FlowFence, News, Sending, SentEnd, Via};
use std::{
    hash::{BuildHasher, Hash, Hasher, RandomState},
    sync::{Arc, LazyLock},
};

/// The receiver of a flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FlowTarget {
    /// An actor, identified by its direct address.
    Direct(Direct),
    /// An actor, identified by its global name.
    Name(Arc<str>),
    /// A troupe.
    Troupe(Direct),
}

/// The flow tables use a fast hash that is open to collision attacks. Only names can come from untrusted input, so only names are first
/// hashed with a random key.
impl Hash for FlowTarget {
    fn hash<H: Hasher>(&self, state: &mut H) {
        static OF_NAMES: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        match self {
            Self::Direct(place) | Self::Troupe(place) => place.hash(state),
            Self::Name(name) => state.write_u64(OF_NAMES.hash_one(name)),
        }
    }
}

/// Where a flow's messages go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlowRoute {
    /// To the agent, which resolves the name or picks the member.
    Agent,
    /// Directly to this address, with this epoch of the receiver.
    Place(Direct, u64),
}

/// The current route to a target, according to the name cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CurrentRoute {
    pub(crate) route: FlowRoute,
    /// The current version of the cache.
    pub(crate) version: u64,
    /// The cache version in which the target got this route. `before` is the version in which it got the previous route.
    pub(crate) since: u64,
    pub(crate) before: u64,
}

impl CurrentRoute {
    /// Returns a route that never changes.
    pub(crate) const fn fixed(route: FlowRoute) -> Self {
        Self { route, version: 0, since: 0, before: 0 }
    }
}

/// The flow fields of a message's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FlowNumbers {
    pub(crate) flow: u32,
    pub(crate) sequence: u32,
    pub(crate) opens: bool,
    pub(crate) route: FlowRoute,
    /// Whether this message fills half or all of the window, so that the sender wants a report as soon as it is finished.
    pub(crate) report: bool,
    /// Whether the flow uses the wide window.
    pub(crate) wide: bool,
    /// Whether the message would also fit into the initial window.
    pub(crate) within_first: bool,
}

/// The decision whether a message may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendStep {
    /// Send it now, with these header fields.
    Go(FlowNumbers),
    /// Wait, because the window is full or the route is about to change.
    Wait,
    /// Reject it, because the maximum number of flows is open.
    TooMany,
}
/// Identifies a flow by its sender, receiver and lane.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FlowKey {
    pub(crate) from: Serial,
    pub(crate) to: FlowTarget,
    /// Normally 0. Messages that must not wait use a higher lane while the initial window is full, up to [`LANES_MAX`].
    pub(crate) lane: u32,
}

/// The highest lane. Lanes are parallel flows for messages that must not wait. The ids of all lanes between one sender and one receiver
/// share their lower bits, the *ordering id*, so that their messages are kept in one order.
pub(crate) const LANES_MAX: u32 = (1 << (u32::BITS - FLOW_ORDER_BITS)) - 1;

/// The properties of a flow key that [`Sending`] needs.
pub(crate) trait Lane: Clone + Eq + Hash {
    /// Returns the lane of this flow.
    fn lane(&self) -> u32;
    /// Returns the key of lane 0 for the same sender and receiver.
    fn first(&self) -> Self;
    /// Returns whether all messages of the flow are certain to go to the same process.
    fn stays(&self) -> bool {
        true
    }
    /// Returns the receiver's global name, if the flow is addressed by name.
    fn name(&self) -> Option<&Arc<str>> {
        None
    }
}

impl Lane for FlowKey {
    fn lane(&self) -> u32 {
        self.lane
    }

    fn first(&self) -> Self {
        Self { lane: 0, ..self.clone() }
    }

    fn stays(&self) -> bool {
        matches!(self.to, FlowTarget::Direct(_))
    }

    fn name(&self) -> Option<&Arc<str>> {
        match &self.to {
            FlowTarget::Name(name) => Some(name),
            FlowTarget::Direct(_) | FlowTarget::Troupe(_) => None,
        }
    }
}

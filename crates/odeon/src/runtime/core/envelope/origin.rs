//! The sender of a message, and how a sender in another process learns its outcome.

use crate::runtime::supervision::Returned;
use odeon_protocol::{Address, Serial};
use std::sync::Arc;

/// The sender of a message. For a local message, it also records whether to start the receiver if no actor holds its name. Messages from
/// other processes carry that flag in their flow.
pub(crate) enum MessageOrigin {
    /// No actor.
    Outside { starts: bool },
    /// An actor of this process.
    Local(Local),
    /// A sender in another process.
    Remote(RemoteOrigin),
}

impl MessageOrigin {
    /// A sender that is not an actor and does not start the receiver.
    pub(crate) const NOBODY: Self = Self::Outside { starts: false };

    /// Returns the origin for the given actor, or for a sender that is not an actor.
    #[inline(always)]
    pub(crate) const fn of(serial: Option<Serial>, starts: bool) -> Self {
        match serial {
            Some(serial) => Self::Local(Local::new(serial, starts)),
            None => Self::Outside { starts },
        }
    }

    /// Returns the sender if it is an actor of this process.
    pub(crate) const fn local(&self) -> Option<Serial> {
        match self {
            Self::Local(sender) => Some(sender.serial()),
            Self::Outside { .. } | Self::Remote(_) => None,
        }
    }

    /// Returns a second origin for a message from another process. The message is settled when both have been dropped.
    pub(crate) fn share(&mut self) -> Self {
        match std::mem::take(self) {
            Self::Remote(origin) => {
                let from = origin.from().clone();
                let is_external = origin.is_external();
                let flow = Arc::new(RemoteFlow { from, is_external, settle: Arc::new(origin) });
                *self = Self::Remote(RemoteOrigin::new(flow.clone(), 0));
                Self::Remote(RemoteOrigin::new(flow, 0))
            }
            local => {
                *self = local;
                Self::NOBODY
            }
        }
    }

    /// Returns whether a local message starts the receiver if no actor holds its name.
    pub(crate) const fn starts(&self) -> bool {
        match self {
            Self::Outside { starts } => *starts,
            Self::Local(sender) => sender.starts(),
            Self::Remote(_) => false,
        }
    }
}

/// A local sending actor and [`MessageOrigin`]'s flag, packed into eight bytes. More would make every message larger.
#[derive(Clone, Copy)]
pub(crate) struct Local(u64);

impl Local {
    /// No serial reaches this bit, because a process would have to start actors for thousands of years.
    const STARTS: u64 = 1 << 63;

    const fn new(serial: Serial, starts: bool) -> Self {
        Self(serial.0 | if starts { Self::STARTS } else { 0 })
    }

    /// The sender.
    pub(crate) const fn serial(self) -> Serial {
        Serial(self.0 & !Self::STARTS)
    }

    const fn starts(self) -> bool {
        self.0 & Self::STARTS != 0
    }
}

impl Default for MessageOrigin {
    fn default() -> Self {
        Self::NOBODY
    }
}

/// The sender of a message from another process, and the listener to notify when the message is settled.
///
/// It is dropped when the handler has finished or the message was returned, which settles the message. One thread creates it for every
/// message and another drops it, so it is kept small enough to need no allocation.
pub(crate) struct RemoteOrigin {
    flow: Arc<RemoteFlow>,
    ticket: u32,
    /// A constant. Its unused values are the niche that distinguishes the other origins.
    _niche: Niche,
}

#[derive(Clone, Copy)]
#[repr(u8)]
enum Niche {
    Here = 1,
}

/// The data that all messages from one sender to one receiver share.
pub(crate) struct RemoteFlow {
    /// The sender's public address.
    pub(crate) from: Address,
    /// Whether the sender is HTTP or the command line, whose addresses tell an operator nothing.
    pub(crate) is_external: bool,
    pub(crate) settle: Arc<dyn Settle>,
}

/// Is notified exactly once for each message from another process that is settled.
pub(crate) trait Settle: Send + Sync {
    /// The handler has finished, or the message was returned.
    fn settled(&self, ticket: u32);
    /// Returns the message to its sender. `settled` is called afterwards.
    fn give_back(&self, ticket: u32, returned: Returned);
}

impl RemoteOrigin {
    /// Creates the origin of the message with this ticket.
    pub(crate) const fn new(flow: Arc<RemoteFlow>, ticket: u32) -> Self {
        Self { flow, ticket, _niche: Niche::Here }
    }

    /// Returns the sender's public address.
    pub(crate) fn from(&self) -> &Address {
        &self.flow.from
    }

    /// See [`RemoteFlow::is_external`].
    pub(crate) fn is_external(&self) -> bool {
        self.flow.is_external
    }

    /// Returns the message to its sender.
    pub(crate) fn give_back(&self, returned: Returned) {
        self.flow.settle.give_back(self.ticket, returned);
    }
}

/// Stands behind the origins of [`MessageOrigin::share`], and is dropped with the last of them.
impl Settle for RemoteOrigin {
    fn settled(&self, _: u32) {}

    fn give_back(&self, _: u32, returned: Returned) {
        self.flow.settle.give_back(self.ticket, returned);
    }
}

impl Drop for RemoteOrigin {
    fn drop(&mut self) {
        self.flow.settle.settled(self.ticket);
    }
}

//! Actor options, and the notifications about exited children and returned messages.

use crate::{
    data::{message::Message, shape::WrittenAs},
    error::Error,
    runtime::core::Envelope,
};
use odeon_protocol::{Address, ExitCause, Reason};
use std::{fmt, time::Duration};

pub use odeon_protocol::control::{OnStop, Restart, Troupe};

/// The options of an actor type. Some of them can be overridden when an actor is created.
///
/// The `#[actor]` attribute generates this value, for example from `#[actor("type.name", on_stop = dormant, mailbox = 256)]`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// What happens to the actor's global name when the actor stops. By default, the name is freed.
    pub on_stop: OnStop,
    /// The restart policy that applies after a panic or an error in a hook. By default, the actor is not restarted.
    pub restart: Restart,
    /// If set, creating this type creates a troupe (a pool of actors).
    pub troupe: Option<Troupe>,
    /// The mailbox capacity in messages. Senders wait while the mailbox is full.
    pub mailbox: usize,
    /// Whether the handlers block their thread. Blocking handlers run on a separate thread pool.
    pub blocking: bool,
    /// Whether each actor runs in its own process. This applies only under an agent.
    pub own_process: bool,
    /// The capabilities that a host needs to run the actor. An empty string allows any host.
    pub requires: &'static str,
    /// Whether the actor stops after the other actors when its process shuts down, so that they can use it while they stop.
    pub stops_last: bool,
    /// Whether a new instance is equivalent to the previous one, so that the actor can move to another process at any time.
    pub stateless: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            on_stop: OnStop::Free,
            restart: Restart::Never,
            troupe: None,
            mailbox: odeon_protocol::limits::MAILBOX_DEFAULT,
            blocking: false,
            own_process: false,
            requires: "",
            stops_last: false,
            stateless: false,
        }
    }
}

impl Options {
    /// Sets [`Options::on_stop`].
    #[must_use]
    pub fn on_stop(mut self, on_stop: OnStop) -> Self {
        self.on_stop = on_stop;
        self
    }

    /// Allows at most `max` restarts in a period of length `within`.
    #[must_use]
    pub fn restart(mut self, max: u32, within: Duration) -> Self {
        self.restart = Restart::UpTo { max, within_ms: u32::try_from(within.as_millis()).unwrap_or(u32::MAX) };
        self
    }

    /// Makes this type a troupe (pool) with at most `max` members, of which `idle` are kept when there is no work.
    #[must_use]
    pub fn troupe(mut self, max: u32, idle: u32) -> Self {
        self.troupe = Some(Troupe { max, idle });
        self
    }

    /// Sets [`Options::mailbox`].
    #[must_use]
    pub fn mailbox(mut self, messages: usize) -> Self {
        self.mailbox = messages.max(1);
        self
    }

    /// Sets [`Options::blocking`].
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.blocking = true;
        self
    }

    /// Sets [`Options::own_process`].
    #[must_use]
    pub fn own_process(mut self) -> Self {
        self.own_process = true;
        self
    }

    /// Sets [`Options::stops_last`].
    #[must_use]
    pub fn stops_last(mut self) -> Self {
        self.stops_last = true;
        self
    }

    /// Sets [`Options::stateless`].
    #[must_use]
    pub fn stateless(mut self) -> Self {
        self.stateless = true;
        self
    }

    /// Sets [`Options::requires`].
    #[must_use]
    pub fn requires(mut self, requirement: &'static str) -> Self {
        self.requires = requirement;
        self
    }
}

/// The notification that a child has exited. It is passed to the parent's `child_exited` hook.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChildExited {
    /// The address of the child.
    pub child: Address,
    /// The reason why the child exited.
    pub cause: ExitCause,
}

/// A message that was returned to its sender, or a report of lost messages. It is passed to the sender's `returned` hook.
pub struct Returned {
    pub(crate) body: ReturnedBody,
    pub(crate) reason: Reason,
    pub(crate) text: String,
    pub(crate) to: Address,
    pub(crate) may_have_run: bool,
}

/// The part of a returned message that is still available.
pub(crate) enum ReturnedBody {
    /// The original value.
    Value(Envelope),
    /// A serialized message from another process.
    Wire {
        /// The message's type id.
        type_id: u64,
        /// The encoding of the bytes.
        written: WrittenAs,
        /// The message.
        bytes: Vec<u8>,
    },
    /// The handler consumed the message.
    Consumed {
        type_id: u64,
        /// The message's name.
        name: &'static str,
    },
    /// Messages that were lost with the receiver's process or host.
    Lost {
        /// The number of lost messages.
        count: u32,
    },
}

impl Returned {
    /// Returns the reason why the message was returned.
    #[must_use]
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// Returns a human-readable description of the reason.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the address that the message was sent to.
    #[must_use]
    pub fn to(&self) -> &Address {
        &self.to
    }

    /// Returns `true` if the receiver's handler may have run, in which case a retry could process the message twice.
    #[must_use]
    pub fn may_have_run(&self) -> bool {
        self.may_have_run
    }

    /// Returns the number of messages that this value represents.
    ///
    /// The count is 1 unless messages were lost with the receiver's process or host. Lost messages are reported together, once it is
    /// certain that they are neither being returned nor being delivered to a new instance. Their handlers may have run, and
    /// [`take`](Self::take) cannot recover them.
    #[must_use]
    pub fn count(&self) -> u32 {
        match self.body {
            ReturnedBody::Lost { count } => count,
            _ => 1,
        }
    }

    /// Returns the reason as an `Error`.
    ///
    /// Use [`Self::may_have_run`] instead of the error's method, which is true for every handler's error, even if a transaction was undone.
    #[must_use]
    pub fn error(&self) -> Error {
        Error::from_wire(self.reason, self.text.clone(), self.may_have_run)
    }

    /// Returns `true` if the message has type `M`. This is always `false` for a report of lost messages.
    #[must_use]
    pub fn is<M: Message>(&self) -> bool {
        match &self.body {
            ReturnedBody::Value(envelope) => envelope.is::<M>(),
            ReturnedBody::Wire { type_id, .. } => *type_id == M::TYPE_ID,
            ReturnedBody::Consumed { type_id, .. } => *type_id == M::TYPE_ID,
            ReturnedBody::Lost { .. } => false,
        }
    }

    /// Takes the message out of this value.
    ///
    /// Returns `None` if the message does not have type `M`, was consumed by its handler, was lost or has already been taken.
    pub fn take<M: Message>(&mut self) -> Option<M> {
        match std::mem::replace(&mut self.body, ReturnedBody::Consumed { type_id: 0, name: "" }) {
            ReturnedBody::Value(envelope) => match envelope.into_message::<M>() {
                Ok(message) => {
                    self.body = ReturnedBody::Consumed { type_id: M::TYPE_ID, name: M::NAME };
                    Some(message)
                }
                Err(envelope) => {
                    self.body = ReturnedBody::Value(envelope);
                    None
                }
            },
            ReturnedBody::Wire { type_id, written, bytes } if type_id == M::TYPE_ID => {
                self.body = ReturnedBody::Consumed { type_id: M::TYPE_ID, name: M::NAME };
                written.read(&bytes).ok()
            }
            other => {
                self.body = other;
                None
            }
        }
    }
}

impl fmt::Debug for Returned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Returned")
            .field("to", &self.to)
            .field("reason", &self.reason)
            .field("text", &self.text)
            .field("may_have_run", &self.may_have_run)
            .finish_non_exhaustive()
    }
}

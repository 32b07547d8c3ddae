//! The error type of this crate. Each variant describes what happened to the message.
//!
//! - **E-1 (did it run).** [`Error::may_have_run`] is `false` only if the handler is known not to have started.
//! - **E-2 (one level).** `Display` prints only the error itself, in lower case and without a full stop. Causes are available through
//!   `source()`, and [`chain`] prints all of them. `Debug` also prints the chain, so that an error returned from
//!   `fn main() -> odeon::Result` is readable.
//! - **E-3 (by wire).** Between processes, an error is represented by [`Error::reason`], [`Error::text`] and [`Error::may_have_run`].
//!   [`Error::from_wire`] reconstructs the error from these parts.

use odeon_protocol::{ExitCause, Reason, control::Refusal};
use std::{any::Any, error::Error as StdError, fmt, sync::Arc};

/// The result type of Odeon's fallible operations.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// The error type of `ask`. This is an alias of [`Error`], so that you can write patterns such as `AskError::Handler(..)`.
pub type AskError = Error;

/// An error from sending a message, creating an actor or another Odeon operation.
///
/// Check [`Error::may_have_run`] before you retry a message, because some errors can occur after the handler has started.
///
/// The error text names the affected actor, message or host, and suggests a fix if there is one.
#[derive(Clone)]
#[non_exhaustive]
pub enum Error {
    /// The requested item does not exist.
    ///
    /// Return this from `start` to indicate that no actor exists for the key. The runtime then removes the global name.
    NotFound,
    /// No actor has this address, and none ever will. The message was not handled.
    NoSuchActor(String),
    /// The actor stopped before it replied.
    ActorStopped {
        /// Identifies the actor and the request.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The actor's worker process exited.
    WorkerLost {
        /// Identifies the actor or worker.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The actor's host is permanently lost.
    HostLost {
        /// Identifies the actor or host.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The actor's host or the local agent is currently unreachable, or the state folder of a standalone program cannot be written.
    Unreachable {
        /// Identifies the actor or host.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The operation timed out.
    Deadline {
        /// Describes the operation and its timeout.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The sender or receiver was fenced, because a newer instance holds its global name.
    Fenced {
        /// Identifies the global name.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// The receiver's mailbox remained full. The message was not handled.
    Full(String),
    /// The message or its reply exceeds a size limit.
    TooBig {
        /// States the size and the limit.
        text: String,
        /// Whether the handler may have run. This is `true` if the reply was too big.
        may_have_run: bool,
    },
    /// The actor has no handler for this message, or expects an incompatible version of it. The message was not handled.
    Unsupported(String),
    /// The message or its reply could not be deserialized.
    Decode {
        /// Identifies the type and where deserialization failed.
        text: String,
        /// Whether the handler may have run. This is `true` if the reply could not be deserialized.
        may_have_run: bool,
    },
    /// The handler ran, but it returned an error, panicked or dropped its `ReplyTo` without replying.
    Handler(String),
    /// The voters have no quorum to grant a global name, or the state store has no quorum to load or save a state.
    NoQuorum(String),
    /// The actor's `start` hook failed. The message was not handled.
    StartFailed(String),
    /// No host meets the requirements. No actor was created.
    NoHost(String),
    /// No available worker runs actors of this type. No actor was created.
    NoSuchType(String),
    /// The ask would deadlock, because actors are asking each other in a cycle. The text names the actors. The message was not handled.
    Cycle(String),
    /// The reference was deserialized outside a system. Call `system.bind(&reference)` to make it usable. The message was not handled.
    Unbound(String),
    /// The peer violated the protocol.
    Protocol {
        /// Describes the violation.
        text: String,
        /// Whether the handler may have run.
        may_have_run: bool,
    },
    /// Any other error, usually one from application code. See [`Error::other`].
    Other(Arc<dyn StdError + Send + Sync>),
}

impl Error {
    /// Wraps another error type or a string.
    ///
    /// # Examples
    ///
    /// ```
    /// let error = odeon::Error::other("the archive is closed");
    /// assert_eq!(error.to_string(), "the archive is closed");
    /// ```
    pub fn other(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::Other(Arc::from(error.into()))
    }

    /// Creates the error that corresponds to `reason`, for a message whose handler did not run.
    pub fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self::from_wire(reason, text, false)
    }

    /// Reconstructs an error from the parts that are sent between processes.
    pub fn from_wire(reason: Reason, text: impl Into<String>, may_have_run: bool) -> Self {
        let text = text.into();
        match reason {
            Reason::NotFound => Self::NotFound,
            Reason::NoSuchActor => Self::NoSuchActor(text),
            Reason::ActorStopped => Self::ActorStopped { text, may_have_run },
            Reason::WorkerLost => Self::WorkerLost { text, may_have_run },
            Reason::HostLost => Self::HostLost { text, may_have_run },
            // `Moved` gets here only if the agent could not resend the message in order, or the actor has kept moving.
            Reason::Unreachable | Reason::Moved => Self::Unreachable { text, may_have_run },
            Reason::Deadline => Self::Deadline { text, may_have_run },
            Reason::Fenced => Self::Fenced { text, may_have_run },
            Reason::Full => Self::Full(text),
            Reason::TooBig => Self::TooBig { text, may_have_run },
            Reason::Unsupported => Self::Unsupported(text),
            Reason::Decode => Self::Decode { text, may_have_run },
            Reason::Failed => Self::Handler(text),
            Reason::NoQuorum => Self::NoQuorum(text),
            Reason::StartFailed => Self::StartFailed(text),
            Reason::NoHost => Self::NoHost(text),
            Reason::NoSuchType => Self::NoSuchType(text),
            Reason::Cycle => Self::Cycle(text),
            _ => Self::Protocol { text, may_have_run },
        }
    }

    /// Returns the reason code that represents this error between processes.
    #[must_use]
    pub fn reason(&self) -> Reason {
        match self {
            Self::NotFound => Reason::NotFound,
            Self::NoSuchActor(_) => Reason::NoSuchActor,
            Self::ActorStopped { .. } => Reason::ActorStopped,
            Self::WorkerLost { .. } => Reason::WorkerLost,
            Self::HostLost { .. } => Reason::HostLost,
            Self::Unreachable { .. } => Reason::Unreachable,
            Self::Deadline { .. } => Reason::Deadline,
            Self::Fenced { .. } => Reason::Fenced,
            Self::Full(_) => Reason::Full,
            Self::TooBig { .. } => Reason::TooBig,
            Self::Unsupported(_) => Reason::Unsupported,
            Self::Decode { .. } => Reason::Decode,
            Self::Handler(_) | Self::Unbound(_) | Self::Other(_) => Reason::Failed,
            Self::NoQuorum(_) => Reason::NoQuorum,
            Self::StartFailed(_) => Reason::StartFailed,
            Self::NoHost(_) => Reason::NoHost,
            Self::NoSuchType(_) => Reason::NoSuchType,
            Self::Cycle(_) => Reason::Cycle,
            Self::Protocol { .. } => Reason::Protocol,
        }
    }

    /// Returns `true` if this error is the outcome of a failed actor start.
    pub(crate) const fn is_of_start(&self) -> bool {
        matches!(self, Self::NotFound | Self::StartFailed(_))
    }

    /// Returns the exit cause of an actor whose start failed with this error. `name` is the actor's global name, if it has one.
    ///
    /// The cause omits the error kind and the global name, because the agent and the caller add both when they report the failure.
    pub(crate) fn to_start_failure(&self, name: Option<&str>) -> ExitCause {
        let Self::StartFailed(text) = self else { return ExitCause::NeverStarted(self.to_string()) };
        let without_name = name.and_then(|name| text.strip_prefix(name)?.strip_prefix(": "));
        ExitCause::NeverStarted(without_name.unwrap_or(text).to_owned())
    }

    /// Returns the error text without the error kind.
    ///
    /// The text names the affected actor, message or host and may suggest a fix. For a wrapped error, this is the whole chain of
    /// causes.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::NotFound => "not found".to_owned(),
            Self::NoSuchActor(text)
            | Self::Full(text)
            | Self::Unsupported(text)
            | Self::Handler(text)
            | Self::NoQuorum(text)
            | Self::StartFailed(text)
            | Self::NoHost(text)
            | Self::NoSuchType(text)
            | Self::Cycle(text)
            | Self::Unbound(text)
            | Self::ActorStopped { text, .. }
            | Self::WorkerLost { text, .. }
            | Self::HostLost { text, .. }
            | Self::Unreachable { text, .. }
            | Self::Deadline { text, .. }
            | Self::Fenced { text, .. }
            | Self::TooBig { text, .. }
            | Self::Decode { text, .. }
            | Self::Protocol { text, .. } => text.clone(),
            Self::Other(error) => chain(&**error),
        }
    }

    /// Returns `true` if the handler may have run despite the error.
    ///
    /// If this returns `false`, the handler never started, so it is safe to retry the message.
    #[must_use]
    pub fn may_have_run(&self) -> bool {
        match self {
            Self::ActorStopped { may_have_run, .. }
            | Self::WorkerLost { may_have_run, .. }
            | Self::HostLost { may_have_run, .. }
            | Self::Unreachable { may_have_run, .. }
            | Self::Deadline { may_have_run, .. }
            | Self::Fenced { may_have_run, .. }
            | Self::TooBig { may_have_run, .. }
            | Self::Decode { may_have_run, .. }
            | Self::Protocol { may_have_run, .. } => *may_have_run,
            Self::Handler(_) | Self::Other(_) => true,
            Self::NotFound
            | Self::NoSuchActor(_)
            | Self::Full(_)
            | Self::Unsupported(_)
            | Self::NoQuorum(_)
            | Self::StartFailed(_)
            | Self::NoHost(_)
            | Self::NoSuchType(_)
            | Self::Cycle(_)
            | Self::Unbound(_) => false,
        }
    }

    /// Returns `true` if the same message may succeed later, for example after a host has been replaced or a mailbox has drained.
    ///
    /// This does not mean that a retry is safe. See [`Error::may_have_run`] and [`Ask::retry`](crate::Ask::retry).
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::ActorStopped { .. }
            | Self::WorkerLost { .. }
            | Self::HostLost { .. }
            | Self::Unreachable { .. }
            | Self::Deadline { .. }
            | Self::Fenced { .. }
            | Self::Full(_)
            | Self::NoQuorum(_)
            | Self::StartFailed(_)
            | Self::NoHost(_)
            | Self::NoSuchType(_) => true,
            Self::NotFound
            | Self::NoSuchActor(_)
            | Self::TooBig { .. }
            | Self::Unsupported(_)
            | Self::Decode { .. }
            | Self::Handler(_)
            | Self::Cycle(_)
            | Self::Unbound(_)
            | Self::Protocol { .. }
            | Self::Other(_) => false,
        }
    }

    /// Returns the same error with [`Error::may_have_run`] set to the given value. Variants without that field are unchanged.
    #[must_use]
    pub fn having_run(self, may_have_run: bool) -> Self {
        match self {
            Self::Handler(_) | Self::Other(_) | Self::Unbound(_) => self,
            other => Self::from_wire(other.reason(), other.text(), may_have_run),
        }
    }

    /// Returns the HTTP status code that a web server should respond with for this error.
    #[must_use]
    pub fn http_status(&self) -> u16 {
        match self {
            Self::NotFound | Self::NoSuchActor(_) | Self::NoSuchType(_) => 404,
            Self::TooBig { .. } => 413,
            Self::Unsupported(_) | Self::Decode { .. } => 422,
            Self::Full(_) => 429,
            Self::Handler(_) | Self::StartFailed(_) | Self::Cycle(_) | Self::Unbound(_) | Self::Other(_) => 500,
            Self::Protocol { .. } => 502,
            Self::ActorStopped { .. }
            | Self::WorkerLost { .. }
            | Self::HostLost { .. }
            | Self::Unreachable { .. }
            | Self::Fenced { .. }
            | Self::NoQuorum(_)
            | Self::NoHost(_) => 503,
            Self::Deadline { .. } => 504,
        }
    }

    /// Returns the variant name in snake case, as used in JSON responses and metrics, for example `no_such_actor`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.words().0
    }

    /// Describes the kind without any detail of this error, so that it can be shown to anyone.
    #[cfg(feature = "axum")]
    pub(crate) fn summary(&self) -> &'static str {
        if matches!(self, Self::Other(_)) { "internal error" } else { self.words().1 }
    }

    /// Returns the kind and the prefix of the `Display` output.
    fn words(&self) -> (&'static str, &'static str) {
        match self {
            Self::NotFound => ("not_found", "not found"),
            Self::NoSuchActor(_) => ("no_such_actor", "no such actor"),
            Self::ActorStopped { .. } => ("actor_stopped", "the actor stopped"),
            Self::WorkerLost { .. } => ("worker_lost", "the worker process exited"),
            Self::HostLost { .. } => ("host_lost", "the host was lost"),
            Self::Unreachable { .. } => ("unreachable", "currently unavailable"),
            Self::Deadline { .. } => ("deadline", "timed out"),
            Self::Fenced { .. } => ("fenced", "a newer instance exists"),
            Self::Full(_) => ("full", "the mailbox is full"),
            Self::TooBig { .. } => ("too_big", "size limit exceeded"),
            Self::Unsupported(_) => ("unsupported", "unsupported"),
            Self::Decode { .. } => ("decode", "serialization error"),
            Self::Handler(_) => ("handler", "the handler failed"),
            Self::NoQuorum(_) => ("no_quorum", "no quorum"),
            Self::StartFailed(_) => ("start_failed", "the actor failed to start"),
            Self::NoHost(_) => ("no_host", "no suitable host"),
            Self::NoSuchType(_) => ("no_such_type", "no such actor type"),
            Self::Cycle(_) => ("cycle", "actors ask each other in a cycle"),
            Self::Unbound(_) => ("unbound", "the reference is not bound to a system"),
            Self::Protocol { .. } => ("protocol", "protocol error"),
            Self::Other(_) => ("other", ""),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => f.write_str(self.words().1),
            Self::Other(error) => fmt::Display::fmt(error, f),
            _ => {
                let what = self.words().1;
                let text = self.text();
                if text.is_empty() { f.write_str(what) } else { write!(f, "{what}: {text}") }
            }
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&chain(self))
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            // `Display` already shows the wrapped error, so the next level is its cause.
            Self::Other(error) => error.source(),
            _ => None,
        }
    }
}

/// Formats an error and all its causes on one line, separated by colons.
#[must_use]
pub fn chain(error: &(dyn StdError + 'static)) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        line.push_str(": ");
        line.push_str(&error.to_string());
        cause = error.source();
    }
    line
}

/// Returns the message of a panic.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic without a message".to_owned())
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.reason, refusal.text)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self { reason: error.reason(), text: error.text() }
    }
}

impl From<(Reason, String)> for Error {
    fn from((reason, text): (Reason, String)) -> Self {
        Self::new(reason, text)
    }
}

/// Its name is the hint that the compiler prints for `?` on a foreign error, where it ignores `diagnostic::on_unimplemented`.
pub trait UseMapErrWithErrorOther: StdError + Send + Sync + 'static {}

impl UseMapErrWithErrorOther for std::convert::Infallible {}

#[doc(hidden)]
impl<E: UseMapErrWithErrorOther> From<E> for Error {
    fn from(error: E) -> Self {
        Self::other(error)
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::other(error)
    }
}

/// The error of a failed tell. It contains the unsent message, whose handler did not run.
///
/// The `?` operator converts it into [`Error`] and drops the message.
pub struct TellError<M> {
    /// The message that was not sent.
    pub message: M,
    /// The reason why the message was not sent.
    pub error: Error,
}

impl<M> TellError<M> {
    /// Creates an error that returns `message` to the caller.
    pub fn new(message: M, error: Error) -> Self {
        Self { message, error }
    }
}

impl<M> fmt::Display for TellError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.error, f)
    }
}

impl<M> fmt::Debug for TellError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} was not sent: {:?}", std::any::type_name::<M>(), self.error)
    }
}

impl<M> StdError for TellError<M> {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.error.source()
    }
}

impl<M> From<TellError<M>> for Error {
    fn from(back: TellError<M>) -> Self {
        back.error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_round_trip_through_the_wire_format() {
        for number in 1..=64 {
            let Some(reason) = Reason::from_wire(number) else { continue };
            for ran in [false, true] {
                let error = Error::from_wire(reason, "poll.question/pizza", ran);
                let back = Error::from_wire(error.reason(), error.text(), error.may_have_run());
                assert_eq!((back.kind(), back.text()), (error.kind(), error.text()));
                assert_eq!(back.may_have_run(), error.may_have_run());
                assert!(error.to_string().starts_with(|first: char| first.is_lowercase()), "{error}");
            }
        }
    }

    #[test]
    fn may_have_run_is_set_for_a_handler_error_but_not_for_a_full_mailbox() {
        assert!(Error::Handler("poll.question: no".into()).may_have_run());
        assert!(!Error::from_wire(Reason::Full, "poll.question", true).may_have_run());
        assert!(Error::new(Reason::Deadline, "").having_run(true).may_have_run());
    }

    #[test]
    fn display_shows_one_error_and_debug_shows_its_sources() {
        #[derive(Debug, thiserror::Error)]
        #[error("the archive is closed")]
        struct LinkClosed(#[source] std::io::Error);
        let error = Error::other(LinkClosed(std::io::Error::other("disk full")));
        assert_eq!(error.to_string(), "the archive is closed");
        assert_eq!(format!("{error:?}"), "the archive is closed: disk full");
        assert_eq!(Error::NoSuchActor("odeon:1.2.3".into()).to_string(), "no such actor: odeon:1.2.3");
    }

    #[test]
    fn the_exit_cause_of_a_failed_start_repeats_neither_kind_nor_name() {
        let cause = |text: &str| ExitCause::NeverStarted(text.to_owned());
        let error = Error::StartFailed("poll.question/pizza: no".into());
        assert_eq!(error.to_start_failure(Some("poll.question/pizza")), cause("no"));
        assert_eq!(error.to_start_failure(Some("poll.question/pi")), cause("poll.question/pizza: no"));
        assert_eq!(error.to_start_failure(None), cause("poll.question/pizza: no"));
        assert_eq!(Error::NotFound.to_start_failure(None), cause("not found"));
    }

    #[test]
    fn an_unsent_message_is_returned() {
        let back = TellError::new(7u8, Error::Full("poll.cast/cast".into()));
        assert_eq!(back.message, 7);
        assert_eq!(Error::from(back).http_status(), 429);
    }
}

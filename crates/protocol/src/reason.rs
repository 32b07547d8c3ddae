//! The reasons why a message is returned or an actor exits. Their numbers on the wire are never reused.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The reason why the runtime returned a message to its sender.
///
/// On the wire, a reason is encoded as its number (`as u16`). A separate flag tells whether the handler may have run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u16)]
#[non_exhaustive]
pub enum Reason {
    /// No actor exists at the address, and none will be started there.
    NoSuchActor = 1,
    /// The actor stopped before it handled the message.
    ActorStopped = 2,
    /// The receiver's worker process exited.
    WorkerLost = 3,
    /// The receiver's host is permanently lost.
    HostLost = 4,
    /// The receiver's host is currently unreachable.
    Unreachable = 5,
    /// The timeout expired.
    Deadline = 6,
    /// A newer instance of the sender or receiver exists.
    Fenced = 7,
    /// The receiver's mailbox stayed full.
    Full = 8,
    /// The message exceeds a size limit.
    TooBig = 9,
    /// The receiver has no handler for this message type, or it has a different version of the type.
    Unsupported = 10,
    /// The body cannot be deserialized as the message's type.
    Decode = 11,
    /// The handler returned an error or panicked.
    Failed = 12,
    /// The actor has moved, and the message must be resent to its new location. Applications never see this reason.
    Moved = 13,
    /// The global name cannot be granted, because a quorum (a majority of the voters) is unreachable.
    NoQuorum = 14,
    /// The actor failed to start.
    StartFailed = 15,
    /// No host meets the actor's requirements.
    NoHost = 16,
    /// The actor type is not registered on any host that could be asked.
    NoSuchType = 17,
    /// A frame violated the protocol.
    Protocol = 18,
    /// The ask is part of a cycle of actors that wait for each other.
    Cycle = 19,
    /// The actor's `start` reported that nothing exists under this name. The name is free again.
    NotFound = 20,
    /// The global name is held by an actor of another type.
    Taken = 21,
}

impl Reason {
    /// All reasons, ordered by their numbers.
    pub const ALL: [Self; 21] = [
        Self::NoSuchActor,
        Self::ActorStopped,
        Self::WorkerLost,
        Self::HostLost,
        Self::Unreachable,
        Self::Deadline,
        Self::Fenced,
        Self::Full,
        Self::TooBig,
        Self::Unsupported,
        Self::Decode,
        Self::Failed,
        Self::Moved,
        Self::NoQuorum,
        Self::StartFailed,
        Self::NoHost,
        Self::NoSuchType,
        Self::Protocol,
        Self::Cycle,
        Self::NotFound,
        Self::Taken,
    ];

    /// Returns the reason with the given wire number, or `None` if the number is unknown.
    #[must_use]
    pub fn from_wire(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number).checked_sub(1)?).copied()
    }

    /// Returns the reason's identifier in JSON and metrics, for example `no_such_actor`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::NoSuchActor => "no_such_actor",
            Self::ActorStopped => "actor_stopped",
            Self::WorkerLost => "worker_lost",
            Self::HostLost => "host_lost",
            Self::Unreachable => "unreachable",
            Self::Deadline => "deadline",
            Self::Fenced => "fenced",
            Self::Full => "full",
            Self::TooBig => "too_big",
            Self::Unsupported => "unsupported",
            Self::Decode => "decode",
            Self::Failed => "handler_failed",
            Self::Moved => "moved",
            Self::NoQuorum => "no_quorum",
            Self::StartFailed => "start_failed",
            Self::NoHost => "no_host",
            Self::NoSuchType => "no_such_type",
            Self::Protocol => "protocol",
            Self::Cycle => "cycle",
            Self::NotFound => "not_found",
            Self::Taken => "name_taken",
        }
    }

    /// Returns the reason with the given identifier, or `None` if the identifier is unknown.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.word() == word)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSuchActor => "no such actor",
            Self::ActorStopped => "the actor stopped",
            Self::WorkerLost => "its worker process exited",
            Self::HostLost => "its host is lost",
            Self::Unreachable => "its host cannot be reached",
            Self::Deadline => "timed out",
            Self::Fenced => "a newer instance exists",
            Self::Full => "the mailbox is full",
            Self::TooBig => "the message is too big",
            Self::Unsupported => "the actor does not handle this message",
            Self::Decode => "the message cannot be decoded",
            Self::Failed => "the handler failed",
            Self::Moved => "the actor moved",
            Self::NoQuorum => "cannot reach a quorum of voters",
            Self::StartFailed => "the actor failed to start",
            Self::NoHost => "no host meets the requirements",
            Self::NoSuchType => "no host knows this type",
            Self::Protocol => "protocol violation",
            Self::Taken => "the global name is held by an actor of another type",
            Self::Cycle => "actors ask each other in a cycle",
            Self::NotFound => "not found",
        })
    }
}

/// The reason why an actor exited. Its parent is notified exactly once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExitCause {
    /// The actor was stopped, or stopped itself.
    Stopped,
    /// The actor was killed by `kill()`.
    Killed,
    /// A handler or hook panicked, and the restart policy did not restart the actor.
    Panicked(String),
    /// `start` failed.
    NeverStarted(String),
    /// A lifecycle hook returned an error, and the restart policy did not restart the actor.
    Failed(String),
    /// The actor's worker process exited by itself.
    WorkerExited {
        /// The exit code.
        code: i32,
    },
    /// The actor's worker process was killed by a signal.
    WorkerKilled {
        /// The signal's number.
        signal: i32,
    },
    /// The actor's host is permanently lost.
    HostLost,
    /// The actor's name was granted to a newer instance.
    Fenced,
    /// The actor's host was drained.
    Drained,
    /// The actor's host no longer meets its requirement. The string describes what the host lacks.
    Unfit(String),
    /// The actor stopped so that its global name could continue in another process, for example in a deployment. Only watchers get this
    /// cause and the following ones.
    Moved,
    /// The actor's process exited or disconnected.
    ProcessLost,
    /// The actor had already exited when the watch reached it, so the cause is unknown.
    NotRunning,
    /// The actor cannot be watched, for the given reason. It may still be running.
    WatchFailed(String),
}

impl fmt::Display for ExitCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("stopped"),
            Self::Killed => f.write_str("killed"),
            Self::Panicked(text) => write!(f, "panicked: {text}"),
            Self::NeverStarted(text) => write!(f, "never started: {text}"),
            Self::Failed(text) => write!(f, "failed: {text}"),
            Self::WorkerExited { code } => write!(f, "its worker process exited with code {code}"),
            Self::WorkerKilled { signal } => write!(f, "its worker process was killed by signal {signal}"),
            Self::HostLost => f.write_str("its host was lost"),
            Self::Fenced => f.write_str("fenced by a newer instance"),
            Self::Drained => f.write_str("drained"),
            Self::Unfit(lacks) => write!(f, "its host no longer meets the requirements: {lacks}"),
            Self::Moved => f.write_str("moved to another process"),
            Self::ProcessLost => f.write_str("its process exited or disconnected"),
            Self::NotRunning => f.write_str("not running"),
            Self::WatchFailed(why) => write!(f, "cannot be watched: {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wire_numbers_round_trip() {
        for reason in Reason::ALL {
            assert_eq!(Reason::from_wire(reason as u16), Some(reason));
            assert_eq!(Reason::from_word(reason.word()), Some(reason));
        }
        assert_eq!(Reason::from_wire(0), None);
        assert_eq!(Reason::from_wire(22), None);
    }
}

//! Decodes the causes of failures that a [`Reason`] alone does not distinguish.
//!
//! These causes pass through `odeon::Error`, stored replies or the Raft log, which have only a reason and a text. The phrases that this
//! module looks for are therefore part of the protocol. Other code matches on a [`FailureDetail`], and does not search the text.

use crate::{Failure, Reason, access::NOT_PERMITTED, control::Refusal, rollout::KEY_REJECTED};

/// The words before the cause in [`FailureDetail::ArgsRejected`].
pub const ARGS_REJECTED: &str = "the arguments are rejected";
/// The words before the name of the owner in [`FailureDetail::TypeOwned`].
pub const TYPE_OWNED: &str = "belongs to the deployment ";
/// The words after the name of the producer in [`FailureDetail::StreamInterrupted`].
pub const STREAM_INTERRUPTED: &str = "stopped, restarted or moved before the stream was complete";

/// The words before the message of a panic, in the errors that a workflow record stores.
const PANICKED: &str = "panicked: ";
/// Begins the last line of [`FailureDetail::Raised`]. `python/odeon/_raised.py` writes it.
const RAISED: &str = "\nraised: ";
/// Comes before the classes in that line if the handler was undone.
const UNDONE: &str = "#undone,";

/// The specific cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureDetail<'a> {
    /// A remote client lacks the right to make the request.
    NotPermitted,
    /// The actor type does not accept the key of the global name.
    KeyRejected,
    /// The JSON of an actor's arguments does not match their type.
    ArgsRejected,
    /// The JSON of a message is `null`, but its type has fields.
    NullBody,
    /// A stream was aborted together with the actor that produced it.
    StreamInterrupted,
    /// A rollout failed because another deployment provides one of its actor types.
    TypeOwned {
        /// The other deployment.
        owner: &'a str,
    },
    /// A Python handler has raised an exception that its message declares.
    Raised {
        /// The text before the class.
        summary: &'a str,
        /// The name of the exception's class.
        class: &'a str,
        /// Its attributes as a JSON object, which may be cut off.
        data: &'a str,
        /// Whether all changes of the handler were undone.
        is_undone: bool,
    },
}

impl<'a> FailureDetail<'a> {
    /// Records in the text of a declared exception that its handler was undone.
    pub fn mark_as_undone(text: &mut String) {
        if let Some(at) = text.rfind(RAISED) {
            text.insert_str(at + RAISED.len(), UNDONE);
        }
    }

    /// Decodes the reason and the text of a failure. Returns `None` if they show no specific cause.
    #[must_use]
    pub fn of(reason: Reason, text: &'a str) -> Option<Self> {
        match reason {
            Reason::Unsupported if text.ends_with(NOT_PERMITTED) => Some(Self::NotPermitted),
            Reason::Failed if let Some((summary, line)) = text.rsplit_once(RAISED) => {
                let (classes, data) = line.split_once(' ').unwrap_or((line, ""));
                let class = classes.trim_start_matches(UNDONE).split(',').next().unwrap_or_default();
                Some(Self::Raised { summary, class, data, is_undone: classes.starts_with(UNDONE) })
            }
            Reason::StartFailed if text.contains(KEY_REJECTED) => Some(Self::KeyRejected),
            Reason::StartFailed if text.contains(ARGS_REJECTED) => Some(Self::ArgsRejected),
            Reason::ActorStopped if text.ends_with(STREAM_INTERRUPTED) => Some(Self::StreamInterrupted),
            // These words are serde's.
            _ if text.contains("invalid type: null") => Some(Self::NullBody),
            _ => owner_in(text).map(|owner| Self::TypeOwned { owner }),
        }
    }
}

/// Returns whether the stored error of a delivery, a reminder or a task describes a panic.
#[must_use]
pub fn is_panic(error: &str) -> bool {
    error.contains(PANICKED)
}

/// A deployment's name may contain a period, but no space.
fn owner_in(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once(TYPE_OWNED)?;
    rest.split(". ").next()
}

impl Failure {
    /// Returns the specific cause, if there is one.
    #[must_use]
    pub fn detail(&self) -> Option<FailureDetail<'_>> {
        FailureDetail::of(self.reason, &self.text)
    }
}

impl Refusal {
    /// Returns the specific cause, if there is one.
    #[must_use]
    pub fn detail(&self) -> Option<FailureDetail<'_>> {
        FailureDetail::of(self.reason, &self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::{FailureDetail::*, *};

    /// Texts that agents and workers send. They are spelled out, so that a changed constant fails the test.
    const GOLDEN: [(Reason, &str, FailureDetail<'_>); 8] = [
        (
            Reason::ActorStopped,
            "shop.feed/a stopped, restarted or moved before the stream was complete",
            StreamInterrupted,
        ),
        (
            Reason::Unsupported,
            "this command works only on the agent's own host, so a remote call is not permitted",
            NotPermitted,
        ),
        (Reason::StartFailed, "shop.cart/x: the key is rejected: invalid digit found in string", KeyRejected),
        (Reason::StartFailed, "shop.cart: the arguments are rejected: invalid type: map, expected u32", ArgsRejected),
        (Reason::Decode, "invalid type: null, expected struct Add at line 1 column 4", NullBody),
        (
            Reason::StartFailed,
            "b: the type t belongs to the deployment a.v2. Nothing changed",
            TypeOwned { owner: "a.v2" },
        ),
        (
            Reason::StartFailed,
            "its type t belongs to the deployment a. Use `odeon deploy a`; ",
            TypeOwned { owner: "a" },
        ),
        (Reason::StartFailed, "the type t belongs to the deployment a", TypeOwned { owner: "a" }),
    ];

    #[test]
    fn golden_texts_are_decoded() {
        for (reason, text, detail) in GOLDEN {
            assert_eq!(Failure::not_run(reason, text).detail(), Some(detail), "{text}");
            assert_eq!(Refusal { reason, text: text.to_owned() }.detail(), Some(detail), "{text}");
        }
    }

    #[test]
    fn a_handler_that_quotes_a_refusal_is_not_taken_for_one() {
        for (_, text, _) in GOLDEN.iter().filter(|(_, _, detail)| !matches!(detail, NullBody | TypeOwned { .. })) {
            assert_eq!(FailureDetail::of(Reason::Failed, text), None, "{text}");
        }
    }

    #[test]
    fn a_panic_is_recognized_by_its_exit_cause() {
        assert!(is_panic(&crate::ExitCause::Panicked("boom".into()).to_string()));
        assert!(!is_panic(&crate::ExitCause::Failed("boom".into()).to_string()));
    }

    #[test]
    fn serde_still_uses_the_expected_words() {
        let null = serde_json::from_str::<Refusal>("null").unwrap_err().to_string();
        assert_eq!(FailureDetail::of(Reason::Decode, &null), Some(NullBody));
    }
}

//! Converts the return value of a task function.

use crate::{
    data::message::Message,
    error::{Error, chain},
    runtime::{actor::Handler, core::workflow::sent_message},
};
use odeon_cluster::workflow::tasks::{AttemptError, AttemptResult, ErrorKind};
use std::error::Error as StdError;

type AnyError = Box<dyn StdError + Send + Sync>;

/// A value that a task can return.
#[diagnostic::on_unimplemented(
    message = "a task cannot return `{Self}`",
    note = "return a `#[message]` that the actor handles, `()`, or an `odeon::Result` of one of them"
)]
pub trait TaskValue {
    /// Serializes the value.
    ///
    /// # Errors
    ///
    /// Returns the task's own error, or that of the serialization.
    fn into_result(self) -> AttemptResult;
}

/// A value that a task of the actor `A` can return.
#[diagnostic::on_unimplemented(
    message = "a task of `{A}` cannot return `{Self}`",
    note = "return a `#[message]` that the actor handles, `()`, or an `odeon::Result` of one of them"
)]
pub trait TaskOutput<A>: TaskValue + Sized {
    /// Does the same as [`TaskValue::into_result`].
    ///
    /// # Errors
    ///
    /// Fails in the same cases.
    fn checked(self) -> AttemptResult {
        self.into_result()
    }
}

impl TaskValue for () {
    fn into_result(self) -> AttemptResult {
        Ok(None)
    }
}

impl<M: Message> TaskValue for M {
    fn into_result(self) -> AttemptResult {
        const { assert!(!M::OWES, "the result of a task must not contain a `ReplyTo`, because it is saved") };
        sent_message(&self).map(Some).map_err(|error| AttemptError::unusable_result(&error.text()))
    }
}

impl<T: TaskValue, E: Into<AnyError>> TaskValue for Result<T, E> {
    fn into_result(self) -> AttemptResult {
        self.map_err(|error| attempt_error(&*error.into()))?.into_result()
    }
}

impl<A> TaskOutput<A> for () {}
impl<A: Handler<M>, M: Message> TaskOutput<A> for M {}
impl<A, T: TaskOutput<A>, E: Into<AnyError>> TaskOutput<A> for Result<T, E> {}

/// The mark of [`Error::permanent`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Permanent(AnyError);

impl Error {
    /// Wraps an error that another attempt cannot fix, such as a request that a service has refused.
    ///
    /// A [task](crate::Context::run_task) that returns it is not retried, and this attempt counts as having had no effect. Everywhere else,
    /// it is the same as [`Error::other`].
    pub fn permanent(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::other(Permanent(error.into()))
    }
}

fn attempt_error(error: &(dyn StdError + 'static)) -> AttemptError {
    AttemptError::new(if is_permanent(error) { ErrorKind::Permanent } else { ErrorKind::Temporary }, &chain(error))
}

fn is_permanent(error: &(dyn StdError + 'static)) -> bool {
    match error.downcast_ref() {
        Some(Error::Other(inner)) => is_permanent(&**inner),
        _ => error.is::<Permanent>() || error.source().is_some_and(is_permanent),
    }
}

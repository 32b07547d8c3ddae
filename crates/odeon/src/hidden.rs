//! Items that the macro-generated code uses. They are not part of the public API and may change in any release.

pub use crate::{
    data::{
        json::renaming::{RenamedFields, Renaming},
        key::{KeyProbe, ViaFromKey, WithoutFromKey},
        schema::Fingerprint,
        shape::{FieldDefault, ShapeParts, ShapeWriter},
    },
    runtime::{
        actor::{AsyncHooks, marker},
        core::workflow::Transaction,
        reference::RawRef,
        task::{TaskOptions, TaskOutput, TaskValue},
    },
};
pub use odeon_cluster::workflow::tasks::AttemptResult;
pub use odeon_protocol::hash::fnv1a;
pub use serde;

use crate::error::{Error, Result};

/// Checks that an actor's messages have distinct names, because only the name identifies a message between processes.
///
/// # Panics
///
/// Panics if two messages have the same name. In a constant context, this is a compile error.
pub const fn assert_distinct(type_ids: &[u64]) {
    let mut one = 0;
    while one < type_ids.len() {
        let mut other = one + 1;
        while other < type_ids.len() {
            assert!(
                type_ids[one] != type_ids[other],
                "two messages of this actor have the same name. Rename one with `#[message(name = \"..\")]`"
            );
            other += 1;
        }
        one += 1;
    }
}

/// Its use causes a warning, which a macro cannot emit in any other way.
#[deprecated(note = "this call panics, because the actor is not durable. Add `durable` to its `#[actor]` attribute")]
pub const NEEDS_DURABLE: () = ();

/// Constructs an actor that has no `start` hook. The function's name appears in the compiler error if `Default` is also missing.
#[must_use]
pub fn default_as_there_is_no_start_fn<T: Default>() -> T {
    T::default()
}

/// Converts the result of `start`.
///
/// # Errors
///
/// Returns the error from `start`.
pub fn started<T, E: Into<Error>>(result: std::result::Result<T, E>) -> Result<T> {
    result.map_err(Into::into)
}

/// A valid return type for a hook: `()` or a `Result`.
#[diagnostic::on_unimplemented(
    message = "a hook cannot return `{Self}`",
    note = "return `()`, or a `Result<(), E>` such as `odeon::Result`"
)]
pub trait HookOutcome {
    /// Converts the return value into a `Result`.
    ///
    /// # Errors
    ///
    /// Returns the error from the hook.
    fn into_result(self) -> Result;
}

impl HookOutcome for () {
    fn into_result(self) -> Result {
        Ok(())
    }
}

impl<E: Into<Error>> HookOutcome for std::result::Result<(), E> {
    fn into_result(self) -> Result {
        self.map_err(Into::into)
    }
}

/// Converts the return value of a hook into a `Result`.
///
/// # Errors
///
/// Returns the error from the hook.
pub fn hook(outcome: impl HookOutcome) -> Result {
    outcome.into_result()
}

/// A message type that has no values, so it cannot be sent. See `decoys` in the macro crate.
#[crate::message(name = "odeon.Nothing")]
#[derive(Debug)]
pub enum Nothing {}

/// See [`Nothing`].
#[crate::message(name = "odeon.NothingElse")]
#[derive(Debug)]
pub enum NothingElse {}

/// Detects whether a field's type implements `Default`. [`ViaDefault`] is tried before [`WithoutDefault`].
#[derive(Debug)]
pub struct DefaultProbe<T>(pub std::marker::PhantomData<T>);

/// See [`DefaultProbe`].
pub trait ViaDefault {
    /// Returns the serialized default value.
    fn default_bytes(&self) -> Option<Vec<u8>>;
}

impl<T: Default + serde::Serialize> ViaDefault for DefaultProbe<T> {
    fn default_bytes(&self) -> Option<Vec<u8>> {
        postcard::to_stdvec(&T::default()).ok()
    }
}

/// See [`DefaultProbe`].
pub trait WithoutDefault {
    /// Returns `None`.
    fn default_bytes(&self) -> Option<Vec<u8>> {
        None
    }
}

impl<T> WithoutDefault for &DefaultProbe<T> {}

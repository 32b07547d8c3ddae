//! What the macros' code refers to. Not part of the public interface: it may change in any release.

pub use crate::{
    actor::marker,
    key::{KeyProbe, ViaFromKey, WithoutFromKey},
    reference::RawRef,
    schema::Fingerprint,
    shape::{FieldDefault, ShapeParts, ShapeWriter},
};
pub use odeon_protocol::hash::fnv1a;
pub use serde;

use crate::error::{Error, Result};

/// Lists which hooks of an actor type may await. See [`Handler::AWAITS`](crate::Handler::AWAITS).
#[derive(Clone, Copy, Debug)]
pub struct AsyncHooks {
    /// Whether `stopping` may await.
    pub stopping: bool,
    /// Whether `returned` may await.
    pub returned: bool,
    /// Whether `child_exited` may await.
    pub child_exited: bool,
}

/// Between processes messages are told apart by their names alone.
///
/// # Panics
/// Two of an actor's messages have one name; where this is evaluated, that is an error of the compiler.
pub const fn assert_distinct(type_ids: &[u64]) {
    let mut one = 0;
    while one < type_ids.len() {
        let mut other = one + 1;
        while other < type_ids.len() {
            assert!(
                type_ids[one] != type_ids[other],
                "two messages of this actor have the same name: give one of them another by `#[message(name = \"..\")]`"
            );
            other += 1;
        }
        one += 1;
    }
}

/// Makes an actor whose block has no `start`. The name is what the compiler shows where there is no `Default` either.
#[must_use]
pub fn default_as_there_is_no_start_fn<T: Default>() -> T {
    T::default()
}

/// What `start` answered.
///
/// # Errors
/// What `start` says.
pub fn started<T, E: Into<Error>>(result: std::result::Result<T, E>) -> Result<T> {
    result.map_err(Into::into)
}

/// What a hook may answer: nothing, or a `Result`.
#[diagnostic::on_unimplemented(
    message = "a hook cannot answer `{Self}`",
    note = "answer nothing, or a `Result<(), E>` such as `odeon::Result`"
)]
pub trait HookOutcome {
    /// As a result.
    ///
    /// # Errors
    /// What the hook says.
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

/// What a hook answered.
///
/// # Errors
/// What the hook says.
pub fn hook(outcome: impl HookOutcome) -> Result {
    outcome.into_result()
}

/// A message that nobody can send; see `decoys` in the macros.
#[crate::message(name = "odeon.Nothing")]
#[derive(Debug)]
pub enum Nothing {}

/// See [`Nothing`].
#[crate::message(name = "odeon.NothingElse")]
#[derive(Debug)]
pub enum NothingElse {}

/// Finds out whether a field's type has a `Default`: [`ViaDefault`] is tried before [`WithoutDefault`].
#[derive(Debug)]
pub struct DefaultProbe<T>(pub std::marker::PhantomData<T>);

/// See [`DefaultProbe`].
pub trait ViaDefault {
    /// The default, as it is written.
    fn default_bytes(&self) -> Option<Vec<u8>>;
}

impl<T: Default + serde::Serialize> ViaDefault for DefaultProbe<T> {
    fn default_bytes(&self) -> Option<Vec<u8>> {
        postcard::to_stdvec(&T::default()).ok()
    }
}

/// See [`DefaultProbe`].
pub trait WithoutDefault {
    /// Nothing.
    fn default_bytes(&self) -> Option<Vec<u8>> {
        None
    }
}

impl<T> WithoutDefault for &DefaultProbe<T> {}

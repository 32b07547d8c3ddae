//! Durable state: how an actor type declares it and how it is serialized.

mod durable;
mod layout;
mod read_back;
mod split;
#[cfg(test)]
mod versions;

pub(crate) use durable::{AnyDurable, Loading, StateAccess, StatePolicy, unreadable};
pub use durable::{Durable, Keepable};
pub(crate) use layout::StateLayout;
pub(crate) use odeon_protocol::shape::SavedField;

use crate::error::{Error, Result};
use odeon_protocol::{Reason, shape::SavedStateError};

/// Reads the fields of a saved state.
pub(crate) fn read_fields(bytes: &[u8]) -> Result<Vec<SavedField>> {
    odeon_protocol::shape::read_fields(bytes).map_err(unreadable_state)
}

pub(crate) fn unreadable_state(error: SavedStateError) -> Error {
    let reason = if matches!(error, SavedStateError::Format(_)) { Reason::Unsupported } else { Reason::Decode };
    Error::new(reason, error.to_string())
}

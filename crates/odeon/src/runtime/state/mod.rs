//! Durable state: how an actor type declares it and how it is serialized.

mod access;
mod durable;
pub(crate) mod json;
mod layout;
mod policy;
mod read_back;
mod split;
mod trial;
#[cfg(test)]
mod versions;

pub(crate) use access::{StateAccess, actor_ref, unreadable};
pub use durable::{Durable, Keepable};
pub(crate) use durable::{ErasedDurable, Loading};
pub(crate) use layout::StateLayout;
pub(crate) use odeon_protocol::shape::SavedField;
pub(crate) use policy::{OnError, StatePolicy};
pub(crate) use trial::TryLoad;

use crate::error::{Error, Result};
use odeon_protocol::{
    Reason,
    shape::{SavedStateError, Unfit},
};

/// Why a saved state cannot be loaded into an actor.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    /// The bytes are not a saved state.
    #[error("{}", .0.text())]
    Corrupt(Error),
    /// The saved schema is incompatible with the type, for this reason.
    #[error("{0}")]
    Schema(String),
    /// A saved value does not fit its field.
    #[error(transparent)]
    Value(#[from] Unfit),
    /// The initial state, which supplies the fields that were not saved, cannot be serialized.
    #[error(transparent)]
    Initial(#[from] layout::Unsavable),
    /// The code of a dynamic actor has failed with this text.
    #[error("{0}")]
    Instance(String),
}

/// Reads the fields of a saved state.
pub(crate) fn read_fields(bytes: &[u8]) -> Result<Vec<SavedField>> {
    odeon_protocol::shape::read_fields(bytes).map_err(unreadable_state)
}

pub(crate) fn unreadable_state(error: SavedStateError) -> Error {
    let reason = if matches!(error, SavedStateError::Format(_)) { Reason::Unsupported } else { Reason::Decode };
    Error::new(reason, error.to_string())
}

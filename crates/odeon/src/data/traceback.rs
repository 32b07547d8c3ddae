//! Carries the traceback of a failed handler to a caller in an interpreter. It is never a part of the error's text, so it does not
//! reach HTTP clients, dead letters or Rust callers.

use crate::error::Error;
use serde::{Deserialize, Serialize};

/// The equivalent of [`Error::Handler`] with a traceback. It is wrapped in [`Error::Other`].
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
pub struct TracedFailure {
    /// The text of the error.
    pub text: String,
    /// The traceback.
    pub traceback: String,
}

impl TracedFailure {
    /// Returns the failure that an error wraps.
    #[must_use]
    pub fn of(error: &Error) -> Option<&Self> {
        if let Error::Other(inner) = error { inner.downcast_ref() } else { None }
    }
}

//! Carries the traceback of a failed handler to a caller in an interpreter. It is never a part of the error's text, so it does not
//! reach HTTP clients, dead letters or Rust callers.

use crate::error::Error;

/// Precedes the traceback in the body of a failure frame. It never occurs in UTF-8, so a reader of texts takes the frame's short text instead.
const SEPARATOR: u8 = 0xff;

/// The equivalent of [`Error::Handler`] with a traceback. It is wrapped in [`Error::Other`].
#[derive(Debug, thiserror::Error)]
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

    /// Returns the body of its failure frame.
    pub(crate) fn to_body(&self) -> Vec<u8> {
        [self.text.as_bytes(), &[SEPARATOR], self.traceback.as_bytes()].concat()
    }

    /// Reads the body of a failure frame, if that has a traceback.
    pub(crate) fn from_body(body: &[u8]) -> Option<Self> {
        let at = body.iter().position(|byte| *byte == SEPARATOR)?;
        let [text, traceback] = [&body[..at], &body[at + 1..]].map(|part| String::from_utf8_lossy(part).into_owned());
        Some(Self { text, traceback })
    }
}

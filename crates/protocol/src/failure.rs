//! The failure of a message or a request.

use crate::{control::Refusal, reason::Reason};

/// The error of a failed message or request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    /// The reason code.
    pub reason: Reason,
    /// A human-readable description.
    pub text: String,
    /// Whether the handler may have run.
    pub may_have_run: bool,
}

impl Failure {
    /// Creates the failure of a message whose handler has certainly not started.
    pub fn not_run(reason: Reason, text: impl Into<String>) -> Self {
        Self { reason, text: text.into(), may_have_run: false }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self { reason: refusal.reason, text: refusal.text, may_have_run: false }
    }
}

/// Returns whether an HTTP error gets a `Retry-After` header. Some clients retry by themselves when they see one.
#[must_use]
pub const fn is_worth_retrying(status: u16, may_have_run: bool) -> bool {
    matches!(status, 429 | 503 | 504) && !may_have_run
}

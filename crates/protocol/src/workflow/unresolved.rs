//! The parts of a record that stay until an operator or a new build resolves them.

use super::{Delivery, Rejection, StoredMessage, UnixMillis};
use crate::Address;
use serde::{Deserialize, Serialize};

/// A delivery that was rejected while its sender had no `returned` hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedDelivery {
    /// The receiver.
    pub to: Address,
    /// See [`Delivery::is_to_durable`].
    pub is_to_durable: bool,
    /// The message.
    pub message: StoredMessage,
    /// Why it was rejected.
    pub rejection: Rejection,
    /// When it was rejected.
    pub at: UnixMillis,
    /// Whether a build with a `returned` hook has found it. If it is still here after that, the hook may be failing.
    pub was_offered: bool,
}

impl RejectedDelivery {
    /// Returns the global name or the address of the receiver.
    #[must_use]
    pub fn receiver(&self) -> String {
        Delivery::name_of(&self.to)
    }
}

/// A deletion that was requested, and that Odeon had to cancel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelledDeletion {
    /// Why it was cancelled.
    pub cause: CancellationCause,
    /// When it was cancelled.
    pub at: UnixMillis,
}

/// Why a deletion was cancelled. Variants may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CancellationCause {
    /// The `returned` hook may have put a refund into the state.
    #[error("one of its deliveries was returned to it")]
    Returned,
    /// The actor has the last copy of a [`RejectedDelivery`].
    #[error("it has a delivery that was rejected")]
    Rejected,
    /// The actor and this sender were waiting for each other.
    #[error("{0} could not continue until it had taken a delivery")]
    BlockedSender(String),
    /// The actor has the last copy of the input of a task that has failed, and no handler for that failure.
    #[error("it has a task that has failed")]
    FailedTask,
}

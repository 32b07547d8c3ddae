//! The built-in message that every actor accepts. The runtime handles it, and passes the message inside it to the actor's handler.

use super::{DeliveryId, Rejection, StoredMessage, StoredValue};
use crate::{frame::UnknownFields, limits::IDEMPOTENCY_KEY_BYTES_MAX, state::StateBytes};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the message.
pub const WORKFLOW_MESSAGE: &str = "odeon.Workflow";

/// The message. Variants may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowRequest {
    /// Starts a dormant actor, which then does the work that is due.
    Wake,
    /// Deletes the actor. The reply comes when its state is deleted.
    Delete,
    /// One attempt of a delivery. The reply comes when its effect is committed.
    Deliver {
        /// The global name of the sender.
        sender: Arc<str>,
        /// The delivery.
        id: DeliveryId,
        /// A delivery that is still in flight and has to take effect first.
        previous: Option<DeliveryId>,
        /// The message.
        message: SentMessage,
    },
    /// The sender will not repeat these deliveries. The reply comes when the removal of their receipts is committed.
    Release {
        /// The global name of the sender.
        sender: Arc<str>,
        /// Each delivery, and whether one of its attempts may still arrive.
        deliveries: Vec<(DeliveryId, bool)>,
        /// Whether the sender is waiting, so that the receiver should not wait for a save that happens anyway.
        is_urgent: bool,
    },
    /// An ask with an idempotency key.
    Keyed {
        /// The key.
        key: Arc<str>,
        /// The message.
        message: KeyedMessage,
    },
    /// Like `Delete`, but discards the unfinished deliveries and tasks instead of waiting for them.
    ForceDelete,
    /// Like `Deliver`, from a sender that refuses deliveries itself, because it is full or is being deleted.
    DeliverBlocked {
        /// The global name of the sender.
        sender: Arc<str>,
        /// The delivery.
        id: DeliveryId,
        /// A delivery that is still in flight and has to take effect first.
        previous: Option<DeliveryId>,
        /// The message.
        message: SentMessage,
        /// How full the sender's outbox is.
        fill: usize,
    },
    /// Rejects a delivery, unless it already has an outcome. The reply is the same as for `Deliver`.
    Recall {
        /// The global name of the sender.
        sender: Arc<str>,
        /// The delivery.
        id: DeliveryId,
    },
    /// An operator's request. The reply comes when its effect is committed.
    Intervene(Intervention),
    /// Like `Wake`, but it also creates the actor, as a message that succeeds does.
    Start,
}

/// An operator's request about one delivery, reminder or task of an actor. Variants may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intervention {
    /// Attempts a delivery now. One that was rejected is made again, under a new id.
    RetryDelivery(DeliveryId),
    /// Gives a delivery to the sender's `returned` hook.
    ReturnDelivery {
        /// The delivery.
        id: DeliveryId,
        /// Whether to do so even if it may have taken effect.
        force: bool,
    },
    /// Runs the overdue reminder with this key now.
    RetryReminder(Arc<str>),
    /// Removes the reminder with this key.
    CancelReminder(Arc<str>),
    /// Continues the task with this key now.
    RetryTask(Arc<str>),
    /// Makes the task with this key fail, or removes it if it has already failed.
    CancelTask(Arc<str>),
    /// Makes all rejected deliveries again.
    RetryRejected,
    /// Removes the rejected delivery with this id, or all of them.
    DiscardRejected(Option<DeliveryId>),
    /// Accepts that the actor stays after its deletion was cancelled.
    DismissDeletion,
}

/// A message with its schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentMessage {
    /// The message.
    pub message: StoredMessage,
    /// Its schema.
    pub shape: StateBytes,
}

impl SentMessage {
    /// Returns the size of its fields and its schema.
    #[must_use]
    pub fn size(&self) -> usize {
        self.message.value.bytes.0.len() + self.shape.0.len()
    }
}

/// The message of a keyed ask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyedMessage {
    /// From a program.
    Typed(SentMessage),
    /// From HTTP or the command line.
    Json {
        /// Its name, with or without the crate prefix.
        name: String,
        /// Its fields.
        text: String,
        /// What happens to an unknown field.
        unknown_fields: UnknownFields,
    },
}

/// The reply to a [`WorkflowRequest`]. Variants may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowReply {
    /// The request was carried out.
    Done,
    /// The outcome of a delivery.
    Delivered {
        /// Whether the receiver keeps a receipt. Only a durable actor does.
        has_receipt: bool,
        /// Why the delivery was rejected, if it was.
        rejection: Option<Rejection>,
    },
    /// The reply to a [`KeyedMessage::Typed`].
    Typed {
        /// The reply.
        value: StoredValue,
        /// Its schema.
        shape: StateBytes,
    },
    /// The reply to a [`KeyedMessage::Json`].
    Json(String),
}

impl WorkflowReply {
    /// Reads the reply to a request that was sent as JSON.
    #[must_use]
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

impl WorkflowRequest {
    /// Serializes the request as JSON.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        // These types have no maps and no custom errors.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns whether HTTP and the command line may send the request. The others could carry an internal message past its check.
    #[must_use]
    pub const fn may_be_json(&self) -> bool {
        matches!(
            self,
            Self::Wake
                | Self::Delete
                | Self::ForceDelete
                | Self::Intervene(_)
                | Self::Keyed { message: KeyedMessage::Json { .. }, .. }
        )
    }
}

/// Checks the length of an idempotency key.
///
/// # Errors
/// Returns the problem as a sentence for the user.
pub fn check_idempotency_key(key: &str) -> Result<(), String> {
    if (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
        return Ok(());
    }
    Err(format!("an idempotency key must have 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes, but this one has {}", key.len()))
}

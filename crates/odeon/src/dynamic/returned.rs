//! Reads a dynamic message that has come back to its sender.

use crate::{
    data::value::Value,
    error::Error,
    runtime::{
        binding::{DynamicMessage, MessageType},
        supervision::{Returned, ReturnedBody},
    },
};
use odeon_protocol::Address;

/// A [`Returned`] whose message is dynamic.
#[derive(Debug)]
pub struct ReturnedMessage {
    /// The receiver.
    pub to: Address,
    /// Why the message was returned.
    pub error: Error,
    /// See [`Returned::may_have_run`]. Some variants of the error cannot carry this flag.
    pub may_have_run: bool,
    /// The number of messages that a loss report covers, or 1.
    pub count: u32,
    type_id: Option<u64>,
    body: Option<Value>,
}

impl ReturnedMessage {
    /// Returns whether the message had this type.
    #[must_use]
    pub fn is(&self, kind: &MessageType) -> bool {
        self.type_id == Some(kind.type_id)
    }

    /// Returns the message if it has this type, and no handler has consumed it.
    #[must_use]
    pub fn read(&self, kind: &MessageType) -> Option<Vec<u8>> {
        self.body.clone().filter(|_| self.is(kind))?.read_as(kind.body).ok()
    }
}

impl From<Returned> for ReturnedMessage {
    fn from(returned: Returned) -> Self {
        let error = returned.error();
        let count = returned.count();
        let (type_id, body) = match returned.body {
            ReturnedBody::Value(envelope) => {
                let type_id = envelope.table().type_id;
                let message = envelope.into_message::<DynamicMessage>().ok();
                (Some(type_id), message.map(|message| Value::Typed(message.kind.body, message.bytes)))
            }
            ReturnedBody::Wire { type_id, written, bytes } => (Some(type_id), Some(Value::Unread(written, bytes))),
            ReturnedBody::Consumed { type_id, .. } => (Some(type_id), None),
            ReturnedBody::Lost { .. } => (None, None),
        };
        Self { to: returned.to, error, may_have_run: returned.may_have_run, count, type_id, body }
    }
}

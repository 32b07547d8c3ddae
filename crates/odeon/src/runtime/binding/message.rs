//! Message types that are defined at run time.

use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
        value::{Value, ValueType, serialize_all},
    },
    error::Error,
    runtime::core::{
        ActorType,
        envelope::{DynamicPaths, MessageTable},
    },
};
use odeon_protocol::{
    frame::UnknownFields,
    hash::fnv1a,
    shape::NamedShape,
    workflow::{SentMessage, StoredMessage, StoredValue},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{borrow::Cow, fmt, ops::Deref, ptr, sync::OnceLock};

/// The equivalent of a type with `#[message]`.
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are the items of the trait `Message`")]
pub struct MessageDefinition {
    pub name: &'static str,
    pub former_names: &'static [&'static str],
    pub doc: &'static str,
    pub body: &'static ValueType,
    pub reply: &'static ValueType,
    pub is_idempotent: bool,
    pub is_internal: bool,
    /// Whether the binding validates the message if a client sends it as JSON.
    pub validates_json: bool,
}

/// A message type. It is equal only to itself.
pub struct MessageType {
    definition: MessageDefinition,
    /// See [`Message::TYPE_ID`].
    pub type_id: u64,
    paths: OnceLock<DynamicPaths>,
    pub(crate) inbox_type: OnceLock<&'static ActorType>,
}

impl MessageType {
    /// Defines a message type. It is never freed.
    #[must_use]
    pub fn new(definition: MessageDefinition) -> &'static Self {
        let type_id = fnv1a(definition.former_names.first().unwrap_or(&definition.name));
        Box::leak(Box::new(Self { definition, type_id, paths: OnceLock::new(), inbox_type: OnceLock::new() }))
    }

    /// Returns the tables for any receiver. A mailbox always looks the handler up, because all dynamic actors have one `TypeId`.
    pub(crate) fn paths(&'static self) -> DynamicPaths {
        self.paths.get_or_init(|| MessageTable::dynamic_for_any(self)).clone()
    }

    pub(crate) fn table(&'static self) -> &'static MessageTable {
        self.paths().0.table()
    }

    pub(crate) fn shapes(&self) -> Vec<NamedShape> {
        vec![self.body.named_shape(), self.reply.named_shape()]
    }
}

impl Deref for MessageType {
    type Target = MessageDefinition;

    fn deref(&self) -> &MessageDefinition {
        &self.definition
    }
}

impl PartialEq for MessageType {
    fn eq(&self, other: &Self) -> bool {
        ptr::eq(self, other)
    }
}

impl fmt::Debug for MessageType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A message that an actor type handles.
#[derive(Debug)]
pub struct DynamicHandler {
    /// The message.
    pub message: &'static MessageType,
    /// See [`Handler::READS`](crate::Handler::READS).
    pub reads: bool,
    /// See [`Handler::AWAITS`](crate::Handler::AWAITS).
    pub awaits: bool,
}

/// The Rust type of every dynamic message.
#[derive(Debug)]
pub struct DynamicMessage {
    /// Its type.
    pub kind: &'static MessageType,
    /// Its fields as postcard. Use [`Self::fields`] if it may have `json`.
    pub bytes: Vec<u8>,
    /// The client's JSON, if the message still has to be validated.
    pub json: Option<Box<ClientJson>>,
}

/// A message as a client has sent it.
#[derive(Debug)]
pub struct ClientJson {
    /// The JSON.
    pub text: Vec<u8>,
    pub(crate) unknown_fields: UnknownFields,
}

impl DynamicMessage {
    /// Creates a message that needs no validation.
    #[must_use]
    pub const fn new(kind: &'static MessageType, bytes: Vec<u8>) -> Self {
        Self { kind, bytes, json: None }
    }

    /// Returns its fields as postcard. Foreign JSON is read only now, because that must not occupy the thread of a link.
    pub fn fields(&self) -> Result<Cow<'_, [u8]>, Error> {
        match self.json.as_ref().filter(|_| self.kind.body.has_foreign_json) {
            Some(json) => self.kind.body.read_json(&json.text, json.unknown_fields).map(Cow::Owned),
            None => Ok(Cow::Borrowed(&self.bytes)),
        }
    }

    /// Returns the form in which a reminder, a delivery or a keyed ask carries it.
    pub(crate) fn into_sent(self) -> SentMessage {
        let Self { kind, bytes, .. } = self;
        let value = StoredValue { fingerprint: kind.body.fingerprint, bytes: bytes.into() };
        let message = StoredMessage { name: kind.name.into(), type_id: kind.type_id, value };
        SentMessage { message, shape: kind.body.shape().into_bytes().into() }
    }
}

impl Serialize for DynamicMessage {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        serialize_all(&self.kind.body.ty, &self.fields().map_err(|why| serde::ser::Error::custom(why.text()))?, to)
    }
}

impl<'de> Deserialize<'de> for DynamicMessage {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("the type of the message is unknown"))
    }
}

impl Schema for DynamicMessage {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon dynamic message");
}

impl Message for DynamicMessage {
    type Reply = Value;
    const NAME: &'static str = "odeon.Dynamic";
}

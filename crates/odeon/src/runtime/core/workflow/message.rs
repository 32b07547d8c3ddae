//! The built-in message, and the conversion between values and their stored form.

use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
        shape::{Shape, ShapeWriter, WrittenAs},
        wire,
    },
    error::Result,
    runtime::{
        core::{
            Envelope, HandlerEntry, MessageOrigin, ReplyHandle,
            cell::Head,
            current,
            envelope::{RemoteFlow, RemoteOrigin, Settle},
            types::unsupported,
        },
        supervision::Returned,
    },
};
use odeon_protocol::{
    Address,
    frame::Codec,
    state::StateBytes,
    workflow::{SentMessage, StoredMessage, StoredValue, WORKFLOW_MESSAGE, WorkflowReply, WorkflowRequest},
};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use std::sync::Arc;

/// See [`WorkflowRequest`]. Its fingerprint never changes, because the type only gains variants at its end.
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct Builtin(pub(crate) WorkflowRequest);

/// See [`WorkflowReply`].
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct BuiltinReply(pub(crate) WorkflowReply);

impl<'de> Deserialize<'de> for Builtin {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let is_json = deserializer.is_human_readable();
        let request = WorkflowRequest::deserialize(deserializer)?;
        if is_json && !request.may_be_json() {
            return Err(D::Error::custom("this request cannot be sent over HTTP or from the command line"));
        }
        Ok(Self(request))
    }
}

impl Schema for Builtin {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon workflow request");
}

impl Schema for BuiltinReply {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon workflow reply");
}

impl Message for Builtin {
    type Reply = BuiltinReply;
    const NAME: &'static str = WORKFLOW_MESSAGE;
}

/// Serializes a message so that any later build can read it.
pub(crate) fn sent_message<M: Message>(message: &M) -> Result<SentMessage> {
    let value = StoredValue { fingerprint: M::FINGERPRINT, bytes: wire::write(Codec::Postcard, message)?.into() };
    let message = StoredMessage { name: M::NAME.into(), type_id: M::TYPE_ID, value };
    Ok(SentMessage { message, shape: ShapeWriter::of::<M>().into() })
}

/// Describes a stored value to a reader whose type has the fingerprint `own`.
pub(crate) fn written_as(value: &StoredValue, shape: &StateBytes, own: u64) -> WrittenAs {
    WrittenAs::shaped(value.fingerprint, (value.fingerprint != own).then(|| Shape::read(&shape.0)).flatten())
}

pub(super) fn handler_of(head: &Head, message: &StoredMessage) -> Result<&'static HandlerEntry> {
    let entry = head.kind.find(message.type_id).filter(|entry| !entry.tell.is_builtin);
    entry.ok_or_else(|| unsupported(head, &message.name))
}

/// Deserializes a message for its handler. After an error, `asker` has been dropped without an outcome.
pub(super) fn decode(
    head: &Head,
    entry: &HandlerEntry,
    written: &WrittenAs,
    bytes: &[u8],
    asker: Option<ReplyHandle>,
) -> Result<Envelope> {
    let _here = current::enter_system(&head.system);
    entry.read(written, bytes, MessageOrigin::NOBODY, asker).map_err(|mut unread| {
        drop(unread.handle.as_mut().and_then(ReplyHandle::take));
        unread.error
    })
}

/// Deserializes a delivery or a reminder as a tell.
pub(super) fn decode_tell(head: &Head, message: &StoredMessage, shape: &StateBytes) -> Result<Envelope> {
    let entry = handler_of(head, message)?;
    let written = written_as(&message.value, shape, entry.tell.fingerprint);
    decode(head, entry, &written, &message.value.bytes.0, None)
}

/// Returns an origin that shows this sender to the handler, and reports the outcome to `settle`.
pub(super) fn origin(sender: Arc<str>, settle: Arc<dyn Settle>) -> MessageOrigin {
    let flow = RemoteFlow { from: Address::named(sender, false), is_external: false, settle };
    MessageOrigin::Remote(RemoteOrigin::new(Arc::new(flow), 0))
}

/// Ignores the outcome of a managed message, because the workflow records it.
pub(super) struct Unreported;

impl Settle for Unreported {
    fn settled(&self, _: u32) {}

    fn give_back(&self, _: u32, _: Returned) {}
}

/// Answers a request at once. The reply must not reveal a change that is not committed.
pub(super) fn answer(mut asker: ReplyHandle, reply: WorkflowReply) {
    if let Some(slot) = asker.take() {
        slot.answer(&mut Some(BuiltinReply(reply)));
    }
}

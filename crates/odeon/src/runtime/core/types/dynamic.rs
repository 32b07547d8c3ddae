//! The metadata of actor types that are defined at run time.

use super::{ActorType, HandlerEntry, Unread, through_wire, unsupported};
use crate::{
    data::{
        schema::Schema,
        shape::{Shape, WrittenAs},
        value::{JsonForm, Value},
    },
    error::Result,
    runtime::{
        actor::{AsyncHooks, Handler, HandlerTable},
        binding::{ClientJson, DynamicClass, DynamicHandler, DynamicMessage},
        core::{
            Envelope, MessageOrigin, ReplyHandle,
            cell::Head,
            envelope::MessageTable,
            reply::{RemoteSlot, ReplyRoute},
        },
        state::ErasedDurable,
        supervision::Options,
        task::TaskKind,
    },
};
use odeon_protocol::{Address, frame::Codec};

/// The parts of an [`ActorType`] that a Rust actor declares through its traits.
pub(crate) struct DynamicParts {
    pub(crate) name: &'static str,
    pub(crate) aliases: &'static [&'static str],
    pub(crate) options: Options,
    pub(crate) async_hooks: AsyncHooks,
    pub(crate) has_returned_hook: bool,
    pub(crate) class: DynamicClass,
    pub(crate) durable: Option<ErasedDurable>,
    pub(crate) tasks: Vec<TaskKind>,
    pub(crate) handlers: Vec<DynamicHandler>,
}

impl ActorType {
    /// Describes a dynamic actor type whose actors have the Rust type `A`. The description is never freed.
    pub(crate) fn dynamic<A: Handler<DynamicMessage>>(parts: DynamicParts) -> &'static Self {
        let entries = parts.handlers.iter().map(|handler| entry::<A>(parts.name, handler)).collect();
        Box::leak(Box::new(Self {
            name: parts.name,
            aliases: parts.aliases,
            options: parts.options,
            async_hooks: parts.async_hooks,
            has_returned_hook: parts.has_returned_hook,
            dynamic: Some(Box::new(parts.class)),
            durable: parts.durable,
            tasks: parts.tasks,
            args_need_self_description: || false,
            ..Self::new::<A>(entries)
        }))
    }

    /// Describes a Rust actor that also handles one dynamic message, in place of its own of that name. The description is never freed.
    pub(crate) fn with_dynamic_handler<A: Handler<DynamicMessage>>(handler: &DynamicHandler) -> &'static Self {
        let mut entries = HandlerTable::<A>::of_actor().entries;
        entries.retain(|entry| entry.tell.type_id != handler.message.type_id);
        entries.push(entry::<A>(A::TYPE, handler));
        Box::leak(Box::new(Self::new::<A>(entries)))
    }
}

fn entry<A: Handler<DynamicMessage>>(actor: &str, handler: &DynamicHandler) -> HandlerEntry {
    let message = handler.message;
    let (tell, ask) = MessageTable::dynamic_for::<A>(actor, handler);
    HandlerEntry {
        reply: Some(message.reply.fingerprint).filter(|reply| *reply != <()>::FINGERPRINT),
        former_names: message.former_names,
        is_internal: message.is_internal,
        doc: message.doc,
        remote: |entry, facts, to, system| {
            ReplyHandle::new(RemoteSlot::<Value>::new(facts, to, entry.reply.unwrap_or(<()>::FINGERPRINT), system))
        },
        needs_self_description: || false,
        ..HandlerEntry::with::<DynamicMessage>(tell.table(), ask.table(), read)
    }
}

fn read(
    entry: &HandlerEntry,
    written: &WrittenAs,
    bytes: &[u8],
    origin: MessageOrigin,
    handle: Option<ReplyHandle>,
) -> Result<Envelope, Box<Unread>> {
    let kind = entry.tell.dynamic.expect("only dynamic messages are read here");
    let (tell, ask) = kind.paths();
    let is_json = written.codec == Codec::Json;
    let unknown_fields = written.unknown_fields;
    let is_of_client = is_json && !is_forwarded(&origin, handle.as_ref());
    let is_unchecked = is_of_client && (kind.validates_json || kind.body.has_foreign_json);
    let json = is_unchecked.then(|| Box::new(ClientJson { text: bytes.to_vec(), unknown_fields }));
    let fields = match is_json {
        true if is_of_client && kind.body.has_foreign_json => Ok(Vec::new()),
        true => kind.body.read_json_as(JsonForm::Own, bytes, unknown_fields),
        false => kind.body.read(written, bytes),
    };
    let mut envelope = match (fields, handle) {
        (Ok(bytes), None) => tell.envelope(DynamicMessage { kind, bytes, json }, origin),
        (Ok(bytes), Some(handle)) => ask.envelope(DynamicMessage { kind, bytes, json }, handle, origin),
        (Err(error), handle) => return Err(Box::new(Unread { error, origin, handle })),
    };
    envelope.readdress(entry.tell, entry.ask);
    Ok(envelope)
}

/// A forwarded ask keeps the codec of its asker, although an actor has created its message.
fn is_forwarded(origin: &MessageOrigin, handle: Option<&ReplyHandle>) -> bool {
    match (origin, handle.and_then(ReplyHandle::slot).map(|slot| slot.route())) {
        (MessageOrigin::Remote(remote), Some(ReplyRoute::Remote(asker))) => *remote.from() != Address::Direct(asker.to),
        _ => false,
    }
}

/// Converts a local message to the type of the same name that a dynamic actor handles, as if it came from another build.
#[cold]
pub(crate) fn convert(head: &Head, envelope: &mut Envelope) -> Result<()> {
    let table = envelope.table();
    if head.kind.find(table.type_id).is_none_or(|entry| entry.tell.dynamic.is_none()) {
        return Err(unsupported(head, table.name));
    }
    let shape = table.shapes().first().and_then(|named| Shape::read(&named.shape));
    through_wire(head, envelope, &WrittenAs::sent(table.fingerprint, shape))
}

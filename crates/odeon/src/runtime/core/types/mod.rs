//! Runtime metadata of an actor type: how to create its cells, and its message handlers by wire name.

mod dynamic;

pub(crate) use dynamic::{DynamicParts, convert};

use super::{
    cell::{AnyCell, Birth, Cell, Head},
    current,
    envelope::{self, AskPath, Envelope, MessageOrigin, MessageTable, TellPath},
    reply::{self, AskFacts, BoxedReply, RemoteAsker, RemoteSlot, ReplyHandle},
    run::Reactivation,
    workflow::Builtin,
};
use crate::{
    data::{
        key::in_any_spelling,
        message::Message,
        schema::Schema,
        serde_check::needs_self_description,
        shape::{self, ShapeWriter, WrittenAs},
        value::Value,
        wire,
    },
    error::{Error, Result},
    runtime::{
        actor::{Actor, AsyncHooks, Handler, HandlerTable},
        binding::DynamicClass,
        state::{ErasedDurable, StatePolicy},
        supervision::Options,
        system::SystemInner,
        task::TaskKind,
    },
};
use odeon_protocol::{
    Reason,
    control::{MessageInfo, OnStop, Policy, TypeInfo, WireCodec},
    failure_detail::ARGS_REJECTED,
    fast_hash::FastHash,
    frame::Codec,
    hash::fnv1a,
    shape::shaped_args,
};
use parking_lot::RwLock;
use std::{
    any::{Any, TypeId},
    collections::HashMap,
    fmt,
    sync::{Arc, LazyLock},
};

/// The description of an actor type. It is created once per process and never changes.
pub(crate) struct ActorType {
    pub(crate) id: TypeId,
    pub(crate) name: &'static str,
    /// Its name in the code and its other former names, if it was renamed.
    pub(super) aliases: &'static [&'static str],
    pub(crate) options: Options,
    pub(super) async_hooks: AsyncHooks,
    pub(super) has_returned_hook: bool,
    handlers: HashMap<u64, HandlerEntry, FastHash>,
    pub(super) tasks: Vec<TaskKind>,
    make: Make,
    args_shape: fn() -> ShapeWriter,
    args_from_json: fn(&[u8]) -> Result<Vec<u8>>,
    /// Set if the type was defined at run time.
    pub(crate) dynamic: Option<Box<DynamicClass>>,
    pub(super) durable: Option<ErasedDurable>,
    args_need_self_description: fn() -> bool,
}

/// Creates a cell from serialized arguments.
type Make = fn(&Arc<SystemInner>, &'static ActorType, WireCodec, &[u8], Birth) -> Result<Arc<dyn AnyCell>>;
/// Deserializes a message.
type Read = fn(&HandlerEntry, &WrittenAs, &[u8], MessageOrigin, Option<ReplyHandle>) -> Result<Envelope, Box<Unread>>;
/// Makes the handle of an ask whose asker is in another process.
type WriteReply = fn(&mut dyn Any, Codec) -> Option<Result<Vec<u8>>>;

type Remote = fn(&HandlerEntry, AskFacts, RemoteAsker, Arc<SystemInner>) -> ReplyHandle;

/// The types that are already described. Descriptions are immutable, so the systems of a process can share them.
static TYPES: LazyLock<RwLock<HashMap<TypeId, &'static ActorType, FastHash>>> = LazyLock::new(RwLock::default);

/// The entry for the message that the runtime handles for every actor. It is not listed among the handlers of any type.
pub(crate) static BUILTIN: LazyLock<HandlerEntry> = LazyLock::new(HandlerEntry::unaddressed::<Builtin>);

impl ActorType {
    /// Returns the description of `A`.
    pub(crate) fn of<A: Actor>() -> &'static Self {
        if let Some(found) = TYPES.read().get(&TypeId::of::<A>()) {
            return found;
        }
        let HandlerTable { entries, tasks, .. } = HandlerTable::<A>::of_actor();
        Self { tasks, ..Self::new::<A>(entries) }.intern()
    }

    /// Stores the description for the rest of the process, unless another thread has just stored an equal one.
    #[cold]
    fn intern(self) -> &'static Self {
        TYPES.write().entry(self.id).or_insert_with(|| Box::leak(Box::new(self)))
    }

    fn new<A: Actor>(entries: Vec<HandlerEntry>) -> Self {
        let handlers = by_type_id(A::TYPE, entries);
        let mut options = A::options();
        let durable = A::durable().map(|durable| durable.erased);
        if durable.is_some() {
            // The state is kept for the next instance.
            options.on_stop = OnStop::Dormant;
        }
        Self {
            id: TypeId::of::<A>(),
            name: A::TYPE,
            aliases: A::TYPE_ALIASES,
            options,
            async_hooks: A::ASYNC_HOOKS,
            has_returned_hook: A::HAS_RETURNED_HOOK,
            durable,
            handlers,
            tasks: Vec::new(),
            dynamic: None,
            make: make::<A>,
            args_shape: ShapeWriter::written::<A::Args>,
            args_from_json: shape::args::from_json::<A::Args>,
            args_need_self_description: needs_self_description::<A::Args>,
        }
    }

    pub(crate) fn args_shape(&self) -> ShapeWriter {
        self.dynamic.as_ref().map_or_else(self.args_shape, |class| class.args.shape())
    }

    /// Converts a client's JSON to the arguments that a program would send. The current system must be set.
    pub(crate) fn convert_args(&self, json: &[u8]) -> Result<Vec<u8>> {
        let value =
            self.dynamic.as_ref().map_or_else(|| (self.args_from_json)(json), |class| class.convert_args(json))?;
        Ok(shaped_args(&self.args_shape().into_bytes(), value))
    }

    /// Returns the handler of a message.
    #[inline]
    pub(crate) fn find(&self, type_id: u64) -> Option<&HandlerEntry> {
        self.handlers.get(&type_id).or_else(|| self.find_renamed(type_id))
    }

    #[cold]
    fn find_renamed(&self, type_id: u64) -> Option<&HandlerEntry> {
        if type_id == Builtin::TYPE_ID {
            return Some(&BUILTIN);
        }
        self.handlers().find(|entry| entry.other_type_ids().any(|other| other == type_id))
    }

    /// Returns the task function with this type id.
    pub(crate) fn find_task(&self, type_id: u64) -> Option<&TaskKind> {
        self.tasks.iter().find(|task| task.type_ids().any(|id| id == type_id))
    }

    /// Returns all handlers, in arbitrary order.
    pub(crate) fn handlers(&self) -> impl Iterator<Item = &HandlerEntry> {
        self.handlers.values()
    }

    /// Creates a cell from serialized arguments.
    pub(crate) fn make(
        &'static self,
        system: &Arc<SystemInner>,
        codec: WireCodec,
        args: &[u8],
        mut birth: Birth,
    ) -> Result<Arc<dyn AnyCell>> {
        if self.durable().is_some_and(|policy| policy.may_be_reset()) {
            let kept = &mut birth.extra.get_or_insert_default().reactivation;
            kept.get_or_insert_with(|| Box::new(Reactivation::new(codec, args, 0)));
        }
        (self.make)(system, self, codec, args, birth)
    }

    /// Returns when the states of its actors are saved, or `None` if the type is not durable.
    pub(crate) fn durable(&self) -> Option<StatePolicy> {
        self.durable.as_ref().map(|durable| durable.policy)
    }

    /// Returns the code that saves and loads the states of its actors, or `None` if the type is not durable.
    pub(crate) fn state(&self) -> Option<&ErasedDurable> {
        self.durable.as_ref()
    }

    /// Returns the policy that the type declares.
    pub(crate) fn policy(&self) -> Policy {
        Policy {
            on_stop: self.options.on_stop,
            restart: self.options.restart,
            own_process: self.options.own_process,
            requires: self.options.requires.to_owned(),
            troupe: self.options.troupe,
        }
    }

    /// Checks that the type's arguments, messages and replies can be sent between processes.
    pub(crate) fn check(&self) -> Result<()> {
        let messages =
            self.handlers.values().filter(|entry| (entry.needs_self_description)()).map(|entry| entry.tell.name);
        let Some(what) = messages.chain((self.args_need_self_description)().then_some("its arguments")).min() else {
            return Ok(());
        };
        Err(Error::other(format!(
            "{}: {what} cannot be sent between processes, because one of the types involved needs a \
             self-describing format such as JSON. Use `odeon::Json` for free-form data. For a decimal or a \
             similar type, use `#[serde(with = \"..\")]` to serialize it as a string or a number",
            self.name
        )))
    }

    /// Returns the description of the type that a worker announces.
    pub(crate) fn info(&self) -> TypeInfo {
        let mut messages: Vec<_> = self.handlers.values().map(HandlerEntry::info).collect();
        messages.sort_by(|one, two| one.name.cmp(&two.name));
        TypeInfo { name: self.name.to_owned(), messages, policy: self.policy() }
    }
}

impl fmt::Debug for ActorType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ActorType").field(&self.name).finish()
    }
}

fn by_type_id(actor: &str, entries: Vec<HandlerEntry>) -> HashMap<u64, HandlerEntry, FastHash> {
    let mut handlers = HashMap::with_capacity_and_hasher(entries.len(), FastHash::default());
    for entry in entries {
        let name = entry.tell.name;
        let before = handlers.insert(entry.tell.type_id, entry);
        assert!(before.is_none(), "{actor} has two handlers for messages named {name}");
    }
    handlers
}

fn make<A: Actor>(
    system: &Arc<SystemInner>,
    kind: &'static ActorType,
    codec: WireCodec,
    args: &[u8],
    mut birth: Birth,
) -> Result<Arc<dyn AnyCell>> {
    let _here = current::enter_system(system);
    let args = read_first_args(kind, codec, args, A::args_from_key, &mut birth)?;
    Ok(Cell::<A>::new(system.clone(), kind, args, birth))
}

/// Deserializes a new cell's arguments. A durable actor may have a state under a spelling of its key that no longer creates actors.
fn read_first_args<T: Schema + 'static>(
    kind: &ActorType,
    codec: WireCodec,
    args: &[u8],
    from_key: fn(&str) -> Result<T>,
    birth: &mut Birth,
) -> Result<T> {
    let read = || read_args(kind, codec, args, from_key);
    read().or_else(|error| {
        if codec == WireCodec::Json {
            return Err(Error::StartFailed(format!("{ARGS_REJECTED}: {}", error.text())));
        }
        if codec != WireCodec::Key || kind.durable.is_none() {
            return Err(error);
        }
        birth.extra.get_or_insert_default().key_error = Some(Box::new(error));
        in_any_spelling(read)
    })
}

/// Deserializes an actor's arguments. The current system must be set.
///
/// It is generic over the arguments and not over the actor, because many actor types have the same arguments.
pub(super) fn read_args<T: Schema + 'static>(
    kind: &ActorType,
    codec: WireCodec,
    args: &[u8],
    from_key: fn(&str) -> Result<T>,
) -> Result<T> {
    if let Some(args) = Value::instead_of(|| DynamicClass::of(kind).read_args(kind.name, codec, args)) {
        return args;
    }
    match codec {
        WireCodec::Postcard => shape::args::read(args),
        WireCodec::Json => wire::read(Codec::Json, args),
        WireCodec::Key => {
            let key =
                std::str::from_utf8(args).map_err(|_| Error::StartFailed("the key is not valid UTF-8".to_owned()))?;
            wire::caught_cold(&mut || from_key(key))
        }
    }
}

/// One message that an actor type handles.
pub(crate) struct HandlerEntry {
    pub(crate) tell: &'static MessageTable,
    pub(crate) ask: &'static MessageTable,
    /// The fingerprint of its reply, unless the reply is `()`.
    pub(crate) reply: Option<u64>,
    pub(crate) reply_type: TypeId,
    pub(crate) former_names: &'static [&'static str],
    pub(crate) is_internal: bool,
    pub(super) doc: &'static str,
    shape: fn() -> ShapeWriter,
    reply_shape: fn() -> ShapeWriter,
    read: Read,
    remote: Remote,
    /// See [`AnySlot::take_reply`](super::reply::AnySlot::take_reply).
    pub(super) take_reply: fn(&mut dyn Any) -> Option<BoxedReply>,
    /// Takes the reply out of an `Option<R>` and serializes it. Returns `None` if the type does not match.
    pub(super) write_reply: WriteReply,
    convert_reply: fn(&WrittenAs, &[u8], Codec) -> Result<Vec<u8>>,
    /// Whether the message or its reply needs a self-describing format. See [`needs_self_description`].
    needs_self_description: fn() -> bool,
}

/// The remains of a message whose body could not be deserialized.
pub(crate) struct Unread {
    pub(crate) error: Error,
    pub(crate) origin: MessageOrigin,
    pub(crate) handle: Option<ReplyHandle>,
}

impl fmt::Debug for HandlerEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HandlerEntry").field(&self.tell.name).finish()
    }
}

impl HandlerEntry {
    pub(crate) fn of<A: Handler<M>, M: Message>() -> Self {
        let (tell, ask) = envelope::tables::<A, M>();
        Self::with::<M>(tell, ask, read::<A, M>)
    }

    /// Returns the entry for a message that the runtime handles for every actor type.
    pub(crate) fn unaddressed<M: Message>() -> Self {
        Self::with::<M>(TellPath::<M>::to_any().table(), AskPath::<M>::to_any().table(), read_unaddressed::<M>)
    }

    fn with<M: Message>(tell: &'static MessageTable, ask: &'static MessageTable, read: Read) -> Self {
        let silent = M::Reply::FINGERPRINT == <()>::FINGERPRINT;
        let reply = (!silent).then_some(M::Reply::FINGERPRINT);
        let needs_self_description = || needs_self_description::<M>() || needs_self_description::<M::Reply>();
        Self {
            tell,
            ask,
            reply,
            reply_type: TypeId::of::<M::Reply>(),
            former_names: M::FORMER_NAMES,
            is_internal: M::INTERNAL,
            doc: M::DOC_COMMENT,
            shape: ShapeWriter::written::<M>,
            reply_shape: ShapeWriter::written::<M::Reply>,
            read,
            take_reply: reply::take_reply::<M::Reply>,
            write_reply: write_reply::<M::Reply>,
            convert_reply: convert_reply::<M::Reply>,
            remote: remote::<M>,
            needs_self_description,
        }
    }

    pub(super) fn shape(&self) -> ShapeWriter {
        self.tell.dynamic.map_or_else(self.shape, |message| message.body.shape())
    }

    pub(super) fn reply_shape(&self) -> ShapeWriter {
        self.tell.dynamic.map_or_else(self.reply_shape, |message| message.reply.shape())
    }

    pub(super) fn reply_fingerprint(&self) -> u64 {
        self.reply.unwrap_or(<()>::FINGERPRINT)
    }

    /// Reads a serialized reply, and writes it as this build would with `codec`. The current system must be set.
    pub(super) fn convert_reply(&self, written: &WrittenAs, bytes: &[u8], codec: Codec) -> Result<Vec<u8>> {
        match self.tell.dynamic {
            Some(message) => wire::write(codec, &Value::Typed(message.reply, message.reply.read(written, bytes)?)),
            None => (self.convert_reply)(written, bytes, codec),
        }
    }

    /// Returns the type ids of a renamed message's other names.
    pub(super) fn other_type_ids(&self) -> impl Iterator<Item = u64> {
        let ids = self.former_names.iter().chain([&self.tell.name]).map(|name| fnv1a(name));
        ids.filter(|id| *id != self.tell.type_id)
    }

    /// Deserializes a message. Set the current system first, so that references in the message are bound.
    pub(crate) fn read(
        &self,
        written: &WrittenAs,
        bytes: &[u8],
        origin: MessageOrigin,
        handle: Option<ReplyHandle>,
    ) -> Result<Envelope, Box<Unread>> {
        (self.read)(self, written, bytes, origin, handle)
    }

    /// Creates the reply handle of an ask from another process.
    pub(crate) fn remote_reply(&self, facts: AskFacts, to: RemoteAsker, system: Arc<SystemInner>) -> ReplyHandle {
        (self.remote)(self, facts, to, system)
    }

    fn info(&self) -> MessageInfo {
        MessageInfo {
            name: self.tell.name.to_owned(),
            type_id: self.tell.type_id,
            fingerprint: self.tell.fingerprint,
            reply: self.reply,
        }
    }
}

fn read<A: Handler<M>, M: Message>(
    _: &HandlerEntry,
    written: &WrittenAs,
    bytes: &[u8],
    origin: MessageOrigin,
    handle: Option<ReplyHandle>,
) -> Result<Envelope, Box<Unread>> {
    match (written.read::<M>(bytes), handle) {
        (Ok(message), None) => Ok(Envelope::tell::<A, M>(message, origin)),
        (Ok(message), Some(handle)) => Ok(Envelope::ask::<A, M>(message, handle, origin)),
        (Err(error), handle) => Err(Box::new(Unread { error, origin, handle })),
    }
}

fn read_unaddressed<M: Message>(
    _: &HandlerEntry,
    written: &WrittenAs,
    bytes: &[u8],
    origin: MessageOrigin,
    handle: Option<ReplyHandle>,
) -> Result<Envelope, Box<Unread>> {
    match (written.read::<M>(bytes), handle) {
        (Ok(message), None) => Ok(TellPath::to_any().envelope(message, origin)),
        (Ok(message), Some(handle)) => Ok(AskPath::to_any().envelope(message, handle, origin)),
        (Err(error), handle) => Err(Box::new(Unread { error, origin, handle })),
    }
}

fn write_reply<R: Schema + 'static>(reply: &mut dyn Any, codec: Codec) -> Option<Result<Vec<u8>>> {
    Some(wire::write(codec, &reply.downcast_mut::<Option<R>>()?.take()?))
}

fn convert_reply<R: Schema + 'static>(written: &WrittenAs, bytes: &[u8], codec: Codec) -> Result<Vec<u8>> {
    wire::write(codec, &written.read::<R>(bytes)?)
}

fn remote<M: Message>(_: &HandlerEntry, facts: AskFacts, to: RemoteAsker, system: Arc<SystemInner>) -> ReplyHandle {
    ReplyHandle::new(RemoteSlot::<M::Reply>::new(facts, to, M::Reply::FINGERPRINT, system))
}

/// Serializes and deserializes a message, as restless systems do with every message.
///
/// If the round trip fails, the message is left unchanged.
pub(crate) fn through_wire(head: &Head, envelope: &mut Envelope, written: &WrittenAs) -> Result<()> {
    let _here = current::enter_system(&head.system);
    let Some(entry) = head.kind.find(envelope.table().type_id) else {
        return Err(unsupported(head, envelope.table().name));
    };
    let bytes = envelope.body(Codec::Postcard)?;
    let handle = envelope.handle().map(std::mem::take);
    let origin = std::mem::take(&mut envelope.origin);
    match entry.read(written, &bytes, origin, handle) {
        Ok(read) => {
            *envelope = read;
            Ok(())
        }
        Err(unread) => {
            let Unread { error, origin, handle } = *unread;
            envelope.origin = origin;
            if let (Some(place), Some(handle)) = (envelope.handle(), handle) {
                *place = handle;
            }
            Err(error)
        }
    }
}

/// Returns the error for a message that the actor has no handler for.
pub(crate) fn unsupported(head: &Head, message: &str) -> Error {
    Error::new(Reason::Unsupported, format!("{} has no handler for {message}", head.label()))
}

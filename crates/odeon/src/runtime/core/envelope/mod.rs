//! The envelope, which stores a message in a mailbox as a value with a function table rather than as a closure.
//!
//! Small messages are stored inline in the envelope, and larger ones are boxed. There is one static table for each pair of actor type and
//! message type. Its functions start the handler, drop the value, and expose the value for serialization.
//!
//! - **EV-1.** `payload` holds a value of the type that `table` was made for. This is true from [`Envelope::pack`] until the table's
//!   `start` or `drop`, or [`Envelope::into_message`], has taken the value. The envelope is then forgotten rather than dropped.

mod origin;

use super::{
    activity::HandlerKey,
    cell::Cell,
    reply::{AnySlot, ReplyHandle},
    scratch::{PollStep, Scratch, StepEnd},
    workflow::Builtin,
};
use crate::{
    data::{message::Message, shape::ShapeWriter, wire::Writable},
    error::Result,
    runtime::{
        actor::Handler,
        binding::{DynamicHandler, DynamicMessage, MessageType},
        supervision::{ChildExited, Returned},
    },
};
use bytes::BytesMut;
use odeon_protocol::{frame::Codec, limits::FORWARDED_MAX, shape::NamedShape};
pub(crate) use origin::{MessageOrigin, RemoteFlow, RemoteOrigin, Settle};
use std::{
    any::TypeId,
    fmt,
    marker::PhantomData,
    mem::{ManuallyDrop, MaybeUninit, align_of, size_of},
    sync::Arc,
    task::Context,
};

/// The number of words of a message that are stored inline in the envelope.
const INLINE_WORDS: usize = 8;

pub(crate) type Payload = [MaybeUninit<u64>; INLINE_WORDS];

/// An entry of a mailbox.
pub(crate) enum MailboxEntry {
    /// A message for a handler.
    Message(Envelope),
    /// A message whose time in the mailbox is measured, with the time at which it was queued.
    Timed(Box<(Envelope, u64)>),
    /// The output of a piped future. Unlike a message, it is handled by this instance before a move.
    Piped(Box<Envelope>),
    /// A request to stop after the earlier entries.
    Stop,
    /// A returned message.
    Returned(Box<Returned>),
    /// The exit of a child.
    ChildExited(Box<ChildExited>),
    /// A timer of this actor is due.
    Tick(u64),
}

impl MailboxEntry {
    /// Returns the envelope if the entry is a message.
    pub(crate) fn envelope(&self) -> Option<&Envelope> {
        match self {
            Self::Message(envelope) => Some(envelope),
            Self::Timed(timed) => Some(&timed.0),
            Self::Piped(output) => Some(output),
            Self::Stop | Self::Returned(_) | Self::ChildExited(_) | Self::Tick(_) => None,
        }
    }

    pub(crate) fn into_envelope(self) -> Option<Envelope> {
        match self {
            Self::Message(envelope) => Some(envelope),
            Self::Timed(timed) => Some(timed.0),
            Self::Piped(output) => Some(*output),
            Self::Stop | Self::Returned(_) | Self::ChildExited(_) | Self::Tick(_) => None,
        }
    }

    pub(crate) fn envelope_mut(&mut self) -> Option<&mut Envelope> {
        match self {
            Self::Message(envelope) => Some(envelope),
            Self::Timed(timed) => Some(&mut timed.0),
            Self::Piped(output) => Some(output),
            Self::Stop | Self::Returned(_) | Self::ChildExited(_) | Self::Tick(_) => None,
        }
    }
}

const _: () = assert!(size_of::<Envelope>() == 88, "this size determines the memory use of every mailbox");
const _: () = assert!(size_of::<MailboxEntry>() == 88, "this size determines the memory use of every mailbox");

/// The functions of one message type for one actor type.
pub(crate) struct MessageTable {
    /// The actor type that `start` is for, or `None` if it is not known yet.
    pub(crate) actor: Option<TypeId>,
    pub(crate) message: TypeId,
    pub(crate) key: HandlerKey,
    pub(crate) type_id: u64,
    pub(crate) fingerprint: u64,
    shapes: fn() -> Vec<NamedShape>,
    /// Set if the message's type was defined at run time. All such messages have the same Rust type.
    pub(crate) dynamic: Option<&'static MessageType>,
    pub(crate) name: &'static str,
    pub(crate) idempotent: bool,
    pub(crate) is_ask: bool,
    /// The handler does not modify the actor.
    pub(crate) reads: bool,
    /// The handler may await.
    pub(crate) awaits: bool,
    /// The runtime handles the message itself. It is a barrier or a [`Builtin`].
    pub(crate) is_builtin: bool,
    start: unsafe fn(*mut Payload, *const (), &mut Scratch, &mut Context<'_>) -> PollStep,
    drop: unsafe fn(*mut Payload),
    value: unsafe fn(*const Payload) -> *const dyn Writable,
    handle: unsafe fn(*mut Payload) -> Option<*mut ReplyHandle>,
}

impl MessageTable {
    /// Returns the shapes of the message and of its reply.
    pub(crate) fn shapes(&self) -> Vec<NamedShape> {
        self.dynamic.map_or_else(self.shapes, MessageType::shapes)
    }

    /// Returns the tables for tells and asks of a dynamic message to any actor. They are never freed.
    pub(crate) fn dynamic_for_any(message: &'static MessageType) -> DynamicPaths {
        let handler = DynamicHandler { message, reads: false, awaits: false };
        let tell = Unaddressed::<DynamicMessage>::TELL.into_dynamic("", &handler);
        let ask = Unaddressed::<DynamicMessage>::ASK.into_dynamic("", &handler);
        (TellPath(tell, PhantomData), AskPath(ask, PhantomData))
    }

    /// Returns the tables for tells and asks of a dynamic message to one handler. They are never freed.
    pub(crate) fn dynamic_for<A: Handler<DynamicMessage>>(actor: &str, handler: &DynamicHandler) -> DynamicPaths {
        let tell = Tables::<A, DynamicMessage>::TELL.into_dynamic(actor, handler);
        let ask = Tables::<A, DynamicMessage>::ASK.into_dynamic(actor, handler);
        (TellPath(tell, PhantomData), AskPath(ask, PhantomData))
    }

    fn into_dynamic(self, actor: &str, handler: &DynamicHandler) -> &'static Self {
        let message = handler.message;
        Box::leak(Box::new(Self {
            key: HandlerKey::new(actor, message.type_id),
            type_id: message.type_id,
            fingerprint: message.body.fingerprint,
            dynamic: Some(message),
            name: message.name,
            idempotent: message.is_idempotent,
            reads: handler.reads,
            awaits: handler.awaits,
            ..self
        }))
    }
}

pub(crate) type DynamicPaths = (TellPath<DynamicMessage>, AskPath<DynamicMessage>);

/// The table for tells of type `M`, either to one actor type or to any actor that handles `M`.
pub(crate) struct TellPath<M>(&'static MessageTable, PhantomData<fn(M)>);

/// The table for asks of type `M`, either to one actor type or to any actor that handles `M`.
pub(crate) struct AskPath<M>(&'static MessageTable, PhantomData<fn(M)>);

impl<M> Clone for TellPath<M> {
    fn clone(&self) -> Self {
        Self(self.0, PhantomData)
    }
}

impl<M> Clone for AskPath<M> {
    fn clone(&self) -> Self {
        Self(self.0, PhantomData)
    }
}

impl<M: Message> TellPath<M> {
    pub(crate) const fn to<A: Handler<M>>() -> Self {
        Self(&Tables::<A, M>::TELL, PhantomData)
    }

    pub(crate) const fn to_any() -> Self {
        Self(&Unaddressed::<M>::TELL, PhantomData)
    }

    pub(crate) const fn table(&self) -> &'static MessageTable {
        self.0
    }

    #[inline(always)]
    pub(crate) fn envelope(&self, message: M, origin: MessageOrigin) -> Envelope {
        Envelope::pack(self.0, origin, message)
    }
}

impl<M: Message> AskPath<M> {
    pub(crate) const fn to<A: Handler<M>>() -> Self {
        Self(&Tables::<A, M>::ASK, PhantomData)
    }

    pub(crate) const fn to_any() -> Self {
        Self(&Unaddressed::<M>::ASK, PhantomData)
    }

    pub(crate) const fn table(&self) -> &'static MessageTable {
        self.0
    }

    #[inline(always)]
    pub(crate) fn envelope(&self, message: M, handle: ReplyHandle, origin: MessageOrigin) -> Envelope {
        Envelope::pack(self.0, origin, AskPayload { message, handle })
    }
}

/// A message in flight.
pub(crate) struct Envelope {
    table: &'static MessageTable,
    pub(crate) origin: MessageOrigin,
    payload: Payload,
}

// SAFETY: `pack` takes only messages and reply handles, which are `Send`. The table is static and immutable.
unsafe impl Send for Envelope {}

/// An ask's payload.
struct AskPayload<M> {
    message: M,
    handle: ReplyHandle,
}

impl Envelope {
    /// Creates the envelope of a tell.
    pub(crate) fn tell<A: Handler<M>, M: Message>(message: M, origin: MessageOrigin) -> Self {
        TellPath::to::<A>().envelope(message, origin)
    }

    /// Creates the envelope of an ask.
    pub(crate) fn ask<A: Handler<M>, M: Message>(message: M, handle: ReplyHandle, origin: MessageOrigin) -> Self {
        AskPath::to::<A>().envelope(message, handle, origin)
    }

    /// Returns whether the message is accepted by a full mailbox. An ask that must not wait always is. A tell is accepted while fewer than
    /// [`FORWARDED_MAX`] messages are queued.
    pub(crate) fn may_exceed_capacity(&self, must_not_wait: bool, waiting: impl FnOnce() -> usize) -> bool {
        must_not_wait && (self.table().is_ask || waiting() < FORWARDED_MAX)
    }

    /// Creates a barrier. It follows the messages of its flow, and is settled without being handled.
    pub(crate) fn fence(origin: MessageOrigin) -> Self {
        Self::pack(&FENCE, origin, FencePayload)
    }

    /// Returns whether this is a barrier.
    pub(crate) fn is_fence(&self) -> bool {
        std::ptr::eq(self.table, &raw const FENCE)
    }

    /// `table` must be a table for payloads of type `T`.
    #[inline(always)]
    fn pack<T>(table: &'static MessageTable, origin: MessageOrigin, value: T) -> Self {
        let mut payload: Payload = [MaybeUninit::uninit(); INLINE_WORDS];
        let place = payload.as_mut_ptr();
        if const { fits::<T>() } {
            // SAFETY: the value fits the payload in size and alignment.
            unsafe { place.cast::<T>().write(value) };
        } else {
            // SAFETY: a pointer fits the payload.
            unsafe { place.cast::<*mut T>().write(Box::into_raw(Box::new(value))) };
        }
        Self { table, origin, payload }
    }

    /// Returns the metadata of the message's type.
    pub(crate) fn table(&self) -> &'static MessageTable {
        self.table
    }

    /// Returns whether the message has type `M`.
    pub(crate) fn is<M: Message>(&self) -> bool {
        self.table.message == TypeId::of::<M>()
    }

    /// Returns the message if it is of that type, and leaves it in its place in the mailbox.
    pub(crate) fn get<M: Message>(&self) -> Option<&M> {
        // SAFETY: EV-1: the tables of this message type hold an `M`, and `value` points to it.
        self.is::<M>().then(|| unsafe { &*std::ptr::from_ref(self.value()).cast::<M>() })
    }

    /// Returns the message if it is of that type. This drops an ask's reply handle, so take the handle first.
    pub(crate) fn into_message<M: Message>(self) -> std::result::Result<M, Self> {
        if !self.is::<M>() {
            return Err(self);
        }
        let mut envelope = ManuallyDrop::new(self);
        // SAFETY: the origin is dropped only here, because the envelope is forgotten.
        unsafe { std::ptr::drop_in_place(&raw mut envelope.origin) };
        let payload = &raw mut envelope.payload;
        // SAFETY: by EV-1, the payload holds an `M` or an `AskPayload<M>`, and it is not taken again.
        unsafe {
            if envelope.table.is_ask { Ok(take::<AskPayload<M>>(payload).message) } else { Ok(take::<M>(payload)) }
        }
    }

    /// Returns the reply handle if the message is an ask.
    pub(crate) fn handle(&mut self) -> Option<&mut ReplyHandle> {
        // SAFETY: EV-1. The pointer points into the payload, which is borrowed for as long as `self`.
        unsafe { (self.table.handle)(&raw mut self.payload).map(|handle| &mut *handle) }
    }

    /// Returns the reply slot if the message is an ask.
    pub(crate) fn slot(&mut self) -> Option<Arc<dyn AnySlot>> {
        self.handle().and_then(|handle| handle.slot().cloned())
    }

    /// Serializes the message.
    pub(crate) fn body(&self, codec: Codec) -> Result<Vec<u8>> {
        let mut bytes = BytesMut::new();
        self.value().append(codec, &mut bytes)?;
        Ok(bytes.into())
    }

    /// Returns the message as a serializable value.
    pub(crate) fn value(&self) -> &dyn Writable {
        // SAFETY: EV-1. The pointer points into the payload, which is borrowed for as long as `self`.
        unsafe { &*(self.table.value)(&raw const self.payload) }
    }

    /// Binds the message to the actor type of these tables. Returns `false` if they are for another message type.
    pub(crate) fn readdress(&mut self, tell: &'static MessageTable, ask: &'static MessageTable) -> bool {
        let table = if self.table.is_ask { ask } else { tell };
        if table.message != self.table.message || table.dynamic != self.table.dynamic {
            return false;
        }
        // The payload's type depends only on the message type and on whether it is an ask, so EV-1 still holds.
        self.table = table;
        true
    }

    /// Moves the message out of the envelope, starts its handler and polls it once. The origin must have been taken before.
    ///
    /// # Safety
    /// This is the last read of `envelope`, so its owner must forget it. `cell` points to a live `Cell<A>` where `A` is the type whose id
    /// is `table().actor`, and the caller is the one runner that may touch its actor and context (C-1).
    pub(crate) unsafe fn start(
        envelope: *mut Self,
        cell: *const (),
        scratch: &mut Scratch,
        cx: &mut Context<'_>,
    ) -> PollStep {
        // SAFETY: by EV-1, `start` may take the value. The caller guarantees that the envelope and the cell are valid.
        unsafe { ((*envelope).table.start)(&raw mut (*envelope).payload, cell, scratch, cx) }
    }
}

impl Drop for Envelope {
    fn drop(&mut self) {
        // SAFETY: EV-1. If the value had been taken, the envelope would have been forgotten instead of dropped.
        unsafe { (self.table.drop)(&raw mut self.payload) };
    }
}

impl fmt::Debug for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Envelope").field("message", &self.table.name).finish_non_exhaustive()
    }
}

const fn fits<T>() -> bool {
    size_of::<T>() <= size_of::<Payload>() && align_of::<T>() <= align_of::<Payload>()
}

/// Takes the value out of a payload.
///
/// # Safety
/// The payload holds a `T` that was packed and not yet taken.
unsafe fn take<T>(payload: *mut Payload) -> T {
    if const { fits::<T>() } {
        // SAFETY: guaranteed by the caller.
        unsafe { payload.cast::<T>().read() }
    } else {
        // SAFETY: guaranteed by the caller. `pack` has allocated the box.
        *unsafe { Box::from_raw(payload.cast::<*mut T>().read()) }
    }
}

/// Returns a pointer to the value of a payload.
///
/// # Safety
/// See [`take`]. The pointer is valid for as long as the payload is.
unsafe fn place<T>(payload: *mut Payload) -> *mut T {
    // SAFETY: guaranteed by the caller.
    if const { fits::<T>() } { payload.cast::<T>() } else { unsafe { payload.cast::<*mut T>().read() } }
}

/// The tables of a message type for an actor type.
struct Tables<A, M>(PhantomData<(A, M)>);

impl<A: Handler<M>, M: Message> Tables<A, M> {
    const TELL: MessageTable = MessageTable {
        actor: Some(TypeId::of::<A>()),
        key: HandlerKey::new(A::TYPE, M::TYPE_ID),
        reads: A::READS,
        awaits: A::AWAITS,
        start: |payload, cell, scratch, cx| {
            // SAFETY: EV-1 for the value, `Envelope::start` for the cell.
            unsafe { Cell::<A>::start_handler::<M>(cell, take::<M>(payload), scratch, cx) }
        },
        ..Unaddressed::<M>::TELL
    };
    const ASK: MessageTable = MessageTable {
        actor: Some(TypeId::of::<A>()),
        key: HandlerKey::new(A::TYPE, M::TYPE_ID),
        reads: A::READS,
        awaits: A::AWAITS,
        start: |payload, cell, scratch, cx| {
            // SAFETY: EV-1 for the value, `Envelope::start` for the cell.
            unsafe {
                let AskPayload { message, handle } = take::<AskPayload<M>>(payload);
                Cell::<A>::expect_reply(cell, handle);
                Cell::<A>::start_handler::<M>(cell, message, scratch, cx)
            }
        },
        ..Unaddressed::<M>::ASK
    };
}

/// The tables of a message type while no actor type is known.
struct Unaddressed<M>(PhantomData<M>);

impl<M: Message> Unaddressed<M> {
    const TELL: MessageTable = MessageTable {
        actor: None,
        message: TypeId::of::<M>(),
        key: HandlerKey::new("", M::TYPE_ID),
        type_id: M::TYPE_ID,
        fingerprint: M::FINGERPRINT,
        shapes: || Vec::from([ShapeWriter::named_shape::<M>(), ShapeWriter::named_shape::<M::Reply>()]),
        dynamic: None,
        name: M::NAME,
        idempotent: M::IDEMPOTENT,
        is_ask: false,
        reads: false,
        awaits: false,
        is_builtin: M::TYPE_ID == Builtin::TYPE_ID,
        start: |payload, _, _, _| {
            // SAFETY: EV-1.
            drop(unsafe { take::<M>(payload) });
            unbound(M::NAME)
        },
        // SAFETY: EV-1.
        drop: |payload| drop(unsafe { take::<M>(payload) }),
        // SAFETY: EV-1.
        value: |payload| unsafe { place::<M>(payload.cast_mut()) },
        handle: |_| None,
    };
    const ASK: MessageTable = MessageTable {
        is_ask: true,
        start: |payload, _, _, _| {
            // SAFETY: EV-1. Dropping the handle fails the ask.
            drop(unsafe { take::<AskPayload<M>>(payload) });
            PollStep::Done(StepEnd::Ok)
        },
        // SAFETY: EV-1.
        drop: |payload| drop(unsafe { take::<AskPayload<M>>(payload) }),
        // SAFETY: EV-1.
        value: |payload| unsafe { &raw const (*place::<AskPayload<M>>(payload.cast_mut())).message },
        // SAFETY: EV-1.
        handle: |payload| unsafe { Some(&raw mut (*place::<AskPayload<M>>(payload)).handle) },
        ..Self::TELL
    };
}

#[cold]
fn unbound(message: &str) -> PollStep {
    PollStep::Done(StepEnd::Failed(Box::new((format!("{message} was not bound to an actor type"),))))
}

/// The payload of a barrier.
struct FencePayload;

static FENCE: MessageTable = MessageTable {
    actor: None,
    message: TypeId::of::<FencePayload>(),
    key: HandlerKey::new("", 0),
    type_id: 0,
    fingerprint: 0,
    shapes: Vec::new,
    dynamic: None,
    name: "fence",
    idempotent: false,
    is_ask: false,
    reads: true,
    awaits: false,
    is_builtin: true,
    start: |_, _, _, _| PollStep::Done(StepEnd::Ok),
    drop: |_| (),
    value: |_| &(),
    handle: |_| None,
};

/// Returns the tell table and the ask table of `M` for `A`.
pub(crate) fn tables<A: Handler<M>, M: Message>() -> (&'static MessageTable, &'static MessageTable) {
    (&Tables::<A, M>::TELL, &Tables::<A, M>::ASK)
}

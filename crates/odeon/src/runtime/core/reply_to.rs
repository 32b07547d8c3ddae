//! `ReplyTo`, the handle for replying to an ask after its handler has returned.

use super::{
    current,
    reply::{AnySlot, AskFacts, RemoteAsker, RemoteSlot, ReplyHandle, ReplyRoute},
    saves::{ActorSaves, LazyDeferral},
};
use crate::{
    clock,
    data::schema::{Fingerprint, Schema},
    error::Error,
    runtime::system::SystemInner,
};
use odeon_protocol::{Direct, frame::Codec};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};
use std::{
    any::TypeId,
    fmt,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// A handle for replying to an ask later.
///
/// You can store it in the actor, move it into a task, or send it to another actor in a message. If it is dropped without a reply, the
/// asker receives an error.
///
/// If a durable actor without `within` deferred the reply, the asker receives the reply or the error only after the changes that the
/// actor has made by then are committed.
pub struct ReplyTo<R> {
    handle: ReplyHandle,
    /// Set once the handle has been serialized. The deserialized handle is then responsible for the reply.
    away: AtomicBool,
    /// Keeps the actor that deferred the reply from being deactivated.
    owed: Option<Arc<()>>,
    lazy: Option<LazyDeferral>,
    reply: PhantomData<fn(R)>,
}

impl<R: 'static> ReplyTo<R> {
    pub(crate) fn new(handle: ReplyHandle) -> Self {
        let of_another_type = handle.slot().is_some_and(|slot| slot.reply_type() != TypeId::of::<R>());
        if !of_another_type {
            return Self { handle, away: AtomicBool::new(false), owed: None, lazy: None, reply: PhantomData };
        }
        let message = handle.slot().map_or("", |slot| slot.facts().message);
        handle.fail(Error::Handler(format!(
            "the reply type of {message} is not {}. With `ctx.reply_later`, the compiler checks this",
            std::any::type_name::<R>()
        )));
        Self::new(ReplyHandle::default())
    }

    pub(crate) fn owed(mut self, owed: Arc<()>, lazy: Option<LazyDeferral>) -> Self {
        self.owed = Some(owed);
        self.lazy = lazy;
        self
    }

    /// Treats the reply as if a handler of this actor sent it.
    pub(crate) fn held_by(mut self, saves: &Arc<ActorSaves>) -> Self {
        self.handle = saves.hold_reply(std::mem::take(&mut self.handle));
        self
    }

    /// Sends the reply to the asker.
    pub fn send(mut self, reply: R)
    where
        R: Send,
    {
        self.take_handle().answer(reply);
    }

    /// Fails the ask. The asker receives [`Error::Handler`] with the text of `error`.
    pub fn fail(self, error: impl fmt::Display) {
        self.fail_with(Error::Handler(error.to_string()));
    }

    pub(crate) fn fail_with(mut self, error: Error) {
        self.take_handle().held().fail(error);
    }

    fn take_handle(&mut self) -> ReplyHandle {
        self.handle.take().map(|slot| ReplyHandle::new(self.held_if_lazy(slot))).unwrap_or_default()
    }
}

impl<R> ReplyTo<R> {
    fn held_if_lazy(&self, slot: Arc<dyn AnySlot>) -> Arc<dyn AnySlot> {
        if let Some(lazy) = &self.lazy { lazy.hold(slot) } else { slot }
    }

    /// Returns whether the asker is still waiting for the reply.
    ///
    /// Returns `false` if the message was sent with `tell`. An asker in another process counts as waiting until the deadline of its ask.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.handle.slot().is_some_and(|slot| slot.is_open())
    }
}

impl<R> Drop for ReplyTo<R> {
    fn drop(&mut self) {
        let Some(slot) = self.handle.take() else { return };
        if *self.away.get_mut() {
            self.held_if_lazy(slot).note_handed_over();
        } else {
            let text = format!(
                "{}: its `ReplyTo` was dropped without replying. That also happens if its actor stops or moves, as at the end of a \
                 deployment's grace period",
                slot.facts().message
            );
            ReplyHandle::new(slot).held().fail(Error::Handler(text));
        }
    }
}

impl<R> fmt::Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyTo").field("awaited", &self.is_awaited()).finish()
    }
}

impl<R: Serialize + DeserializeOwned + Send + 'static> Schema for ReplyTo<R> {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon reply-to");
    const OWES: bool = true;
    fn shape(shape: &mut crate::ShapeWriter) {
        shape.known("odeon reply-to", Self::FINGERPRINT);
    }
}

/// The wire format of a reply handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplyWire {
    /// The address that receives the reply, or `Direct::NONE` if no reply is expected.
    pub(crate) to: Direct,
    /// The correlation id under which the asker expects the reply.
    pub(crate) correlation: u64,
    /// Whether the reply must be serialized as JSON.
    pub(crate) json: bool,
    /// The time until the deadline, in milliseconds.
    pub(crate) remaining_ms: u32,
}

/// Converts a reply handle to its wire format. The process that reads it can then send the reply, too.
pub(crate) fn write(system: &SystemInner, slot: Option<&Arc<dyn AnySlot>>) -> ReplyWire {
    let Some(slot) = slot else {
        return ReplyWire { to: Direct::NONE, correlation: 0, json: false, remaining_ms: 0 };
    };
    let remaining_ms = slot.facts().remaining_ms();
    let RemoteAsker { to, correlation, codec } = match slot.route() {
        ReplyRoute::Remote(asker) => asker,
        ReplyRoute::Relayed(codec) => {
            RemoteAsker { to: system.me(), correlation: system.replies.keep(slot.clone()), codec }
        }
        ReplyRoute::Local => {
            let to = slot.facts().asker.some().unwrap_or_else(|| system.me());
            RemoteAsker { to, correlation: system.replies.keep(slot.clone()), codec: Codec::Postcard }
        }
    };
    ReplyWire { to, correlation, json: codec == Codec::Json, remaining_ms }
}

/// Restores a reply handle from its wire format. `remote` creates the slot if the asker is in another process.
pub(crate) fn read(
    system: &Arc<SystemInner>,
    wire: ReplyWire,
    message: &'static str,
    remote: impl FnOnce(AskFacts, RemoteAsker, Arc<SystemInner>) -> ReplyHandle,
) -> ReplyHandle {
    if wire.to.is_none() {
        return ReplyHandle::default();
    }
    if system.is_mine(wire.to)
        && let Some(slot) = system.replies.take(wire.correlation)
    {
        return ReplyHandle::new(slot);
    }
    let deadline = match wire.remaining_ms {
        0 => clock::NEVER,
        left => clock::coarse() + u64::from(left) * 1_000_000,
    };
    let facts = AskFacts { asker: wire.to, deadline, chain: None, message };
    let codec = if wire.json { Codec::Json } else { Codec::Postcard };
    remote(facts, RemoteAsker { to: wire.to, correlation: wire.correlation, codec }, system.clone())
}

impl<R> Serialize for ReplyTo<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if current::is_inspecting() {
            return ReplyWire { to: Direct::NONE, correlation: 0, json: false, remaining_ms: 0 }.serialize(serializer);
        }
        let system = current::system();
        let wire = match (self.handle.slot(), &system) {
            (None, _) => ReplyWire { to: Direct::NONE, correlation: 0, json: false, remaining_ms: 0 },
            (Some(slot), Some(system)) => write(system, Some(&self.held_if_lazy(slot.clone()))),
            (Some(_), None) => {
                return Err(serde::ser::Error::custom("a ReplyTo can only be serialized inside a system"));
            }
        };
        self.away.store(true, Ordering::Relaxed);
        wire.serialize(serializer)
    }
}

impl<'de, R: Serialize + DeserializeOwned + Send + 'static> Deserialize<'de> for ReplyTo<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wire = ReplyWire::deserialize(deserializer)?;
        let Some(system) = current::system() else {
            return Err(serde::de::Error::custom("a ReplyTo can only be deserialized inside a system"));
        };
        let handle = read(&system, wire, "a ReplyTo", |facts, to, system| {
            ReplyHandle::new(RemoteSlot::<R>::new(facts, to, system.reply_fingerprint(TypeId::of::<R>()), system))
        });
        Ok(Self { handle, away: AtomicBool::new(false), owed: None, lazy: None, reply: PhantomData })
    }
}

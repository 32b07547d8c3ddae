//! Actor references. The same type refers to local actors, remote actors, named actors and troupes (pools).

mod raw;

pub use raw::RawRef;
pub(crate) use raw::{SendRefusal, WaitKey};

use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
        shape::ShapeWriter,
    },
    error::Result,
    runtime::{
        actor::{Actor, Calls, Handler},
        core::{
            ActorType,
            envelope::{AskPath, TellPath},
            saves::sends,
        },
        sending::{Ask, Tell},
    },
};
use odeon_protocol::Address;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    fmt,
    hash::{Hash, Hasher},
    marker::PhantomData,
    ops::Deref,
};

/// A reference to an actor of type `A`.
///
/// The actor can be in this process or in another one. A reference addresses a specific instance, a global name or a troupe (pool).
///
/// References are cheap to clone and can be included in messages. Two references are equal if they address the same actor. In addition
/// to the methods listed here, a reference has one generated method for each handler of `A`.
///
/// For example, `visits.count(Count).await` is an ask, and `visits.add(Add { by: 2 }).tell().await` is a tell.
pub struct ActorRef<A: Actor> {
    calls: A::Calls,
}

impl<A: Actor> ActorRef<A> {
    pub(crate) fn from_raw(raw: RawRef) -> Self {
        Self { calls: A::Calls::new(raw) }
    }

    pub(crate) fn raw(&self) -> &RawRef {
        self.calls.raw()
    }

    /// Sends a message without waiting for a reply.
    ///
    /// The returned future completes when the runtime has accepted the message, which may be before the message is handled. It applies
    /// backpressure by waiting while the receiver is behind.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message]
    /// # struct Routed { question: String }
    /// # #[derive(Default)]
    /// # struct Cast;
    /// # #[actor("doc.cast")]
    /// # impl Cast { fn routed(&mut self, _: Routed) {} }
    /// # async fn example(cast: ActorRef<Cast>, question: String) -> odeon::Result {
    /// cast.tell(Routed { question }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn tell<M: Message>(&self, message: M) -> Tell<'_, M>
    where
        A: Handler<M>,
    {
        Tell::new(self.raw(), message, TellPath::to::<A>())
    }

    /// Sends a message if it can be accepted immediately.
    ///
    /// It can also fail with `Error::Full` for a moment after a named actor has started in, or moved to, the sender's process. The sender's
    /// earlier messages took another route, and the new message must not overtake them.
    ///
    /// # Errors
    ///
    /// Returns a `TellError` that contains the message, for example with `Error::Full` if there is no capacity or `Error::NoSuchActor`
    /// if the actor does not exist.
    pub fn try_tell<M: Message>(&self, message: M) -> Result<(), crate::TellError<M>>
    where
        A: Handler<M>,
    {
        Tell::new(self.raw(), message, TellPath::to::<A>()).now()
    }

    /// Sends a message and waits for the reply.
    ///
    /// The default timeout is 5 seconds, and `Ask::timeout` changes it. Inside the handler of another ask, the timeout is also limited
    /// to the time that remains for that ask.
    ///
    /// A timeout does not cancel the message, and neither does dropping the future. The handler can still run afterwards.
    ///
    /// # Overload
    ///
    /// An overloaded actor or troupe member refuses the asks that could no longer finish in time. They fail with `Error::Deadline`, and
    /// `may_have_run` is false. The actor begins to refuse only after an ask has expired in its mailbox, so the first failures have an unknown
    /// outcome. Tells have no deadline, and are slowed down by backpressure instead.
    ///
    /// The actor allows an eighth of the timeout, and at most 500 ms, for the time in transit. Between distant hosts, use a timeout of at least
    /// eight times their round-trip time.
    ///
    /// # Cycles
    ///
    /// An ask carries the list of the actors that wait for it. If it reaches one of them, or if an actor asks itself, it fails at once with
    /// `Error::Cycle`. Its message is not handled.
    ///
    /// Actors can also ask each other at the same time, each while it handles an unrelated message. Odeon detects this within about a second,
    /// also across hosts. The ask that would time out first fails with `Error::Cycle`, and the others continue. A cycle through a troupe, a full
    /// mailbox or more than 32 actors is not detected, and ends with `Error::Deadline`.
    pub fn ask<M: Message>(&self, message: M) -> Ask<A, M>
    where
        A: Handler<M>,
    {
        Ask::new(self.raw().clone(), message, AskPath::to::<A>())
    }

    /// Stops the actor gracefully, after it has handled the messages already in its mailbox. This has no effect on a dormant actor.
    pub fn stop(&self) {
        sends::end(self.raw(), false);
    }

    /// Kills the actor immediately. Queued messages are returned to their senders, and the `stopping` hook does not run.
    pub fn kill(&self) {
        sends::end(self.raw(), true);
    }

    /// Returns the actor's untyped address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.raw().address()
    }

    /// Returns the actor's global name, or `None` if this reference does not address the actor by name.
    #[must_use]
    pub fn global_name(&self) -> Option<&str> {
        self.raw().name()
    }

    /// Returns a reference to the same actor that accepts only messages of type `M` and hides the actor's type.
    #[must_use]
    pub fn recipient<M: Message>(&self) -> Recipient<M>
    where
        A: Handler<M>,
    {
        Recipient { raw: self.raw().clone(), message: PhantomData }
    }
}

impl<A: Actor> Deref for ActorRef<A> {
    type Target = A::Calls;
    fn deref(&self) -> &A::Calls {
        &self.calls
    }
}

impl<A: Actor> Clone for ActorRef<A> {
    fn clone(&self) -> Self {
        Self { calls: self.calls.clone() }
    }
}

impl<A: Actor> PartialEq for ActorRef<A> {
    fn eq(&self, other: &Self) -> bool {
        self.raw() == other.raw()
    }
}

impl<A: Actor> Eq for ActorRef<A> {}

impl<A: Actor> Hash for ActorRef<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.raw().hash(state);
    }
}

impl<A: Actor> fmt::Debug for ActorRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", A::TYPE, self.raw())
    }
}

impl<A: Actor> Serialize for ActorRef<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.raw().serialize(serializer)
    }
}

impl<'de, A: Actor> Deserialize<'de> for ActorRef<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = RawRef::deserialize(deserializer)?;
        if let Some(system) = raw.system() {
            system.register_type(ActorType::of::<A>());
        }
        Ok(Self::from_raw(raw))
    }
}

impl<A: Actor> Schema for ActorRef<A> {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon reference");
    fn shape(shape: &mut ShapeWriter) {
        shape.known("odeon reference", Self::FINGERPRINT);
    }
}

/// A reference to any actor that handles messages of type `M`.
///
/// Use it when the sender should not depend on the receiver's type. Create one with `ActorRef::recipient`.
///
/// For example, a publisher can keep a `Vec<Recipient<Update>>` of subscribers that have different types. You can clone a recipient, compare it
/// and send it in messages.
pub struct Recipient<M: Message> {
    raw: RawRef,
    message: PhantomData<fn(M)>,
}

impl<M: Message> Recipient<M> {
    pub(crate) fn from_raw(raw: RawRef) -> Self {
        Self { raw, message: PhantomData }
    }

    /// Sends a message without waiting for a reply. See [`ActorRef::tell`].
    pub fn tell(&self, message: M) -> Tell<'_, M> {
        Tell::new(&self.raw, message, TellPath::to_any())
    }

    /// Sends a message if it can be accepted immediately. See [`ActorRef::try_tell`].
    ///
    /// # Errors
    ///
    /// Returns a `TellError` that contains the message, for example with `Error::Full` if there is no capacity, `Error::NoSuchActor` if
    /// the actor does not exist or `Error::Unsupported` if it has no handler for `M`.
    pub fn try_tell(&self, message: M) -> Result<(), crate::TellError<M>> {
        Tell::new(&self.raw, message, TellPath::to_any()).now()
    }

    /// Sends a message and waits for the reply. See [`ActorRef::ask`].
    pub fn ask(&self, message: M) -> Ask<(), M> {
        Ask::new(self.raw.clone(), message, AskPath::to_any())
    }

    /// Returns the actor's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.raw.address()
    }
}

impl<M: Message> Clone for Recipient<M> {
    fn clone(&self) -> Self {
        Self { raw: self.raw.clone(), message: PhantomData }
    }
}

impl<M: Message> PartialEq for Recipient<M> {
    fn eq(&self, other: &Self) -> bool {
        self.raw == other.raw
    }
}

impl<M: Message> Eq for Recipient<M> {}

impl<M: Message> Hash for Recipient<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.raw.hash(state);
    }
}

impl<M: Message> fmt::Debug for Recipient<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}→{}", M::NAME, self.raw)
    }
}

impl<M: Message> Serialize for Recipient<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.raw.serialize(serializer)
    }
}

impl<'de, M: Message> Deserialize<'de> for Recipient<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RawRef::deserialize(deserializer).map(Self::from_raw)
    }
}

impl<M: Message> Schema for Recipient<M> {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon reference");
    fn shape(shape: &mut ShapeWriter) {
        shape.known("odeon reference", Self::FINGERPRINT);
    }
}

impl<A: Actor> From<&ActorRef<A>> for Address {
    fn from(reference: &ActorRef<A>) -> Self {
        reference.address()
    }
}

impl<M: Message> From<&Recipient<M>> for Address {
    fn from(recipient: &Recipient<M>) -> Self {
        recipient.address()
    }
}

#[cfg(test)]
mod tests {
    use super::ActorRef;
    use crate::data::serde_check::needs_self_description;

    #[derive(Default)]
    struct Nobody;

    #[crate::actor("test.nobody")]
    impl Nobody {}

    #[test]
    fn a_reference_needs_no_self_describing_format() {
        assert!(!needs_self_description::<ActorRef<Nobody>>());
    }
}

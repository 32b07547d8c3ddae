//! Untyped actor references, which route each message to a local mailbox or out of the process.

use crate::{
    data::message::Message,
    error::{Error, Result},
    runtime::{
        actor::Handler,
        backend::{FoundActor, OutgoingMessage, SendOutcome},
        core::{
            AnyCell, Envelope, MailboxEntry, MessageOrigin,
            cell::{self, OpenMailbox},
            current,
            envelope::MessageTable,
            reply::AskFacts,
            saves::sends,
        },
        sending::Call,
        system::SystemInner,
    },
};
use odeon_protocol::{Address, Direct, Serial};
use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
    task::Waker,
};

/// An untyped actor reference. The generated [`Calls`](crate::Calls) types wrap it.
#[derive(Clone)]
pub struct RawRef {
    target: RawTarget,
}

#[derive(Clone)]
enum RawTarget {
    /// An anonymous actor in this process.
    Cell(Arc<dyn AnyCell>),
    /// Any other target.
    Far(Arc<Far>),
    /// The reference was deserialized outside any system.
    Unbound(Arc<Address>),
}

/// A global name, a troupe, or an actor in another process.
struct Far {
    system: Arc<SystemInner>,
    address: Address,
    /// The cell that holds the name. It is set once every sender in this process may push to it.
    cached: RwLock<Option<Arc<dyn AnyCell>>>,
}

/// The identity of the target, which `Eq` and `Hash` use.
#[derive(PartialEq, Eq, Hash)]
enum RawKey<'a> {
    Place(Direct),
    Name(&'a str),
    Troupe(Direct),
}

/// The reason why a message was not accepted.
pub(crate) enum SendRefusal {
    /// There is no capacity at the moment. Contains the target's cell if it is in this process.
    Full(Envelope, Option<Arc<dyn AnyCell>>),
    /// It cannot be sent.
    Refused(Error, Envelope),
}

/// A sender's entry in the queue of senders that wait for capacity.
pub(crate) type WaitKey<'a> = (&'a mut Option<u64>, &'a Waker);

impl RawRef {
    /// A reference to a cell of this process.
    pub(crate) fn of_cell(cell: Arc<dyn AnyCell>) -> Self {
        let Some(identity) = &cell.head().identity else { return Self { target: RawTarget::Cell(cell) } };
        let address = Address::Named {
            name: identity.name.clone(),
            starts: false,
            hint: cell.head().place(),
            epoch: identity.epoch,
        };
        let system = cell.head().system.clone();
        Self { target: RawTarget::Far(Arc::new(Far { system, address, cached: RwLock::new(Some(cell)) })) }
    }

    /// A reference to an address, as seen from a system.
    pub(crate) fn bound(system: &Arc<SystemInner>, address: Address) -> Self {
        if let Address::Direct(place) = &address
            && system.is_mine(*place)
            && let Some(cell) = system.registry.get(place.serial)
            && cell.head().identity.is_none()
        {
            return Self { target: RawTarget::Cell(cell) };
        }
        Self { target: RawTarget::Far(Arc::new(Far { system: system.clone(), address, cached: RwLock::new(None) })) }
    }

    /// A reference to an address that belongs to no system yet.
    pub(crate) fn unbound(address: Address) -> Self {
        Self { target: RawTarget::Unbound(Arc::new(address)) }
    }

    /// Creates a reference that is bound to this thread's current system, if there is one.
    fn decoded(address: Address) -> Self {
        match current::system() {
            Some(system) => Self::bound(&system, address),
            None => Self::unbound(address),
        }
    }

    /// Returns `true` if a message starts the named actor when it is not running.
    pub(crate) fn starts(&self) -> bool {
        matches!(&self.target, RawTarget::Far(far) if matches!(far.address, Address::Named { starts: true, .. }))
    }

    /// Returns the actor's address, which is the form in which the reference is serialized.
    #[must_use]
    pub fn address(&self) -> Address {
        match &self.target {
            RawTarget::Cell(cell) => Address::Direct(cell.head().place()),
            RawTarget::Far(far) => far.address.clone(),
            RawTarget::Unbound(address) => (**address).clone(),
        }
    }

    /// Prepares a message that can be sent as a tell or an ask. The generated methods return this value.
    pub fn call<A: Handler<M>, M: Message>(&self, message: M) -> Call<A, M> {
        Call::new(self.clone(), message)
    }

    #[inline]
    pub(crate) fn system(&self) -> Option<&Arc<SystemInner>> {
        match &self.target {
            RawTarget::Cell(cell) => Some(&cell.head().system),
            RawTarget::Far(far) => Some(&far.system),
            RawTarget::Unbound(_) => None,
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        match self.key() {
            RawKey::Name(name) => Some(name),
            RawKey::Place(_) | RawKey::Troupe(_) => None,
        }
    }

    fn key(&self) -> RawKey<'_> {
        let address = match &self.target {
            RawTarget::Cell(cell) => return RawKey::Place(cell.head().place()),
            RawTarget::Far(far) => &far.address,
            RawTarget::Unbound(address) => &**address,
        };
        match address {
            Address::Direct(place) => RawKey::Place(*place),
            Address::Named { name, .. } => RawKey::Name(name),
            Address::Troupe(place) => RawKey::Troupe(*place),
        }
    }

    /// Returns the actor's location if this process knows it without a lookup.
    pub(crate) fn place(&self) -> Option<Direct> {
        match &self.target {
            RawTarget::Cell(cell) => Some(cell.head().place()),
            RawTarget::Far(far) => match &far.address {
                Address::Direct(place) => Some(*place),
                Address::Named { hint, .. } => far.cell().map(|cell| cell.head().place()).or_else(|| hint.some()),
                Address::Troupe(_) => None,
            },
            RawTarget::Unbound(_) => None,
        }
    }

    /// Returns whether the target is an anonymous actor of this process, whose messages are never serialized.
    pub(crate) const fn is_local_cell(&self) -> bool {
        matches!(self.target, RawTarget::Cell(_))
    }

    /// Returns whether a message is certain to be refused, because the reference is unbound or its actor in this process has stopped.
    pub(crate) fn refuses_messages(&self) -> bool {
        match &self.target {
            RawTarget::Cell(cell) => cell.head().inbox.lock().is_closed(),
            RawTarget::Far(far) => {
                matches!(far.address, Address::Direct(place) if far.system.is_mine(place) && far.system.registry.get(place.serial).is_none())
            }
            RawTarget::Unbound(_) => true,
        }
    }

    /// Returns whether the actor is waiting for this ask, so that sending the ask to it would deadlock.
    #[inline]
    pub(crate) fn waits_for(&self, ask: &AskFacts) -> bool {
        match &self.target {
            // Without a chain, only the asker waits, and the asker is in this process.
            RawTarget::Cell(cell) if ask.chain.is_none() => ask.asker.serial == cell.head().serial,
            _ => self.place().is_some_and(|place| ask.is_waiting(place)),
        }
    }

    /// Sends a message to the target or returns it to the caller. See [`OutgoingMessage`] for `force`.
    ///
    /// A sender that must pause is treated as if the mailbox were full. It is woken immediately and pauses before it retries.
    pub(crate) fn push(
        &self,
        envelope: Envelope,
        force: bool,
        waiting: Option<WaitKey<'_>>,
    ) -> Result<(), SendRefusal> {
        if let Some(fenced) = current::fenced(false) {
            let Some((_, waker)) = waiting else { return Err(SendRefusal::Refused(fenced, envelope)) };
            waker.wake_by_ref();
            return Err(SendRefusal::Full(envelope, None));
        }
        self.push_past_gate(envelope, force, waiting)
    }

    /// Does the same as [`Self::push`] for a tell or a forwarded message, which may have to wait for its sender's commit.
    pub(crate) fn push_or_hold(
        &self,
        envelope: Envelope,
        is_forwarded: bool,
        waiting: Option<WaitKey<'_>>,
    ) -> Result<(), SendRefusal> {
        if current::may_send_at_once() {
            return self.push_past_gate(envelope, is_forwarded, waiting);
        }
        match current::holds_sends() {
            true => sends::push_held(self, envelope, is_forwarded, waiting),
            false => self.push(envelope, is_forwarded, waiting),
        }
    }

    #[inline(always)]
    fn push_past_gate(&self, envelope: Envelope, force: bool, waiting: Option<WaitKey<'_>>) -> Result<(), SendRefusal> {
        match &self.target {
            RawTarget::Cell(cell) => push_cell(cell, envelope, force, waiting).or_else(|kept| match kept {
                PushFailure::Kept(kept) => Err(kept),
                PushFailure::Closed(envelope) => {
                    // The actor has exited or moved. `Backend` knows which.
                    let address = Address::Direct(cell.head().place());
                    send(&cell.head().system, &address, envelope, force, None)
                }
            }),
            RawTarget::Far(far) => match far.address.name() {
                Some(name) => far.push_to_name(name, envelope, force, waiting),
                None => send(&far.system, &far.address, envelope, force, waiting.map(|(_, waker)| waker)),
            },
            RawTarget::Unbound(address) => {
                let text =
                    format!("{address} was deserialized outside a system. Bind it with `system.bind(&reference)`");
                Err(SendRefusal::Refused(Error::Unbound(text), envelope))
            }
        }
    }

    /// Returns the mailbox of an anonymous local actor and the sender's serial, if the message can take the fast path.
    ///
    /// Otherwise the caller must use [`RawRef::push`]. For example, a sender with a global name has to pass its gate.
    #[inline(always)]
    pub(crate) fn open_mailbox(&self, table: &MessageTable) -> Option<(OpenMailbox<'_>, Option<Serial>)> {
        let RawTarget::Cell(cell) = &self.target else { return None };
        if current::is_named() {
            return None;
        }
        let sender = current::serial(&cell.head().system);
        Some((OpenMailbox::for_message(cell, table)?, sender))
    }

    /// Stops or kills the actor.
    pub(crate) fn end(&self, kill: bool) {
        match &self.target {
            RawTarget::Cell(cell) => cell::end(cell, kill),
            RawTarget::Far(far) => match far.cell() {
                Some(cell) => cell::end(&cell, kill),
                None => {
                    if let Address::Troupe(place) = &far.address {
                        current::ends_troupe(&far.system, *place);
                    }
                    far.system.backend().end(far.address.clone(), kill);
                }
            },
            RawTarget::Unbound(_) => {}
        }
    }
}

enum PushFailure {
    Kept(SendRefusal),
    Closed(Envelope),
}

fn push_cell(
    cell: &Arc<dyn AnyCell>,
    envelope: Envelope,
    force: bool,
    waiting: Option<WaitKey<'_>>,
) -> Result<(), PushFailure> {
    use cell::NotTaken;
    let to_itself = matches!(envelope.origin, MessageOrigin::Local(sender) if sender.serial() == cell.head().serial);
    let message = |entry| match entry {
        MailboxEntry::Message(envelope) => envelope,
        _ => unreachable!("the pushed entry was a message"),
    };
    let force = to_itself || envelope.may_exceed_capacity(force, || cell.head().load().0);
    cell::push_or_wait(cell, MailboxEntry::Message(envelope), force, waiting).map_err(|not_taken| match not_taken {
        NotTaken::Full(entry) => PushFailure::Kept(SendRefusal::Full(message(entry), Some(cell.clone()))),
        NotTaken::Closed(entry) => PushFailure::Closed(message(entry)),
        NotTaken::Refused(refused) => PushFailure::Kept(SendRefusal::Refused(refused.1, message(refused.0))),
    })
}

#[inline]
fn send(
    system: &Arc<SystemInner>,
    to: &Address,
    envelope: Envelope,
    force: bool,
    waker: Option<&Waker>,
) -> Result<(), SendRefusal> {
    match system.backend().send(OutgoingMessage { system, to, envelope, force }, waker) {
        SendOutcome::Accepted => Ok(()),
        SendOutcome::Full(envelope) => Err(SendRefusal::Full(envelope, None)),
        SendOutcome::Refused(error, envelope) => Err(SendRefusal::Refused(error, envelope)),
    }
}

impl Far {
    /// Returns the cell that holds the name, from the cache or from the backend.
    fn cell(&self) -> Option<Arc<dyn AnyCell>> {
        let name = self.address.name()?;
        if let Some(cell) = &*self.cached.read()
            && !cell.head().inbox.lock().is_closed()
        {
            return Some(cell.clone());
        }
        self.holder_for_all(name)
    }

    #[inline(never)]
    fn push_to_name(
        &self,
        name: &Arc<str>,
        mut envelope: Envelope,
        force: bool,
        waiting: Option<WaitKey<'_>>,
    ) -> Result<(), SendRefusal> {
        let (mut key, waker) = match waiting {
            Some((key, waker)) => (Some(key), Some(waker)),
            None => (None, None),
        };
        let cached = self.cached.read();
        let is_cached = cached.is_some();
        if let Some(cell) = &*cached {
            match push_cell(cell, envelope, force, key.as_deref_mut().zip(waker)) {
                Ok(()) => return Ok(()),
                Err(PushFailure::Kept(kept)) => return Err(kept),
                Err(PushFailure::Closed(back)) => envelope = back,
            }
        }
        drop(cached);
        if is_cached {
            *self.cached.write() = None;
        }
        if let Some(FoundActor { cell, for_all }) = self.system.backend().local(name, envelope.origin.local()) {
            if for_all {
                self.cache_holder(name);
            }
            match push_cell(&cell, envelope, force, key.zip(waker)) {
                Ok(()) => return Ok(()),
                Err(PushFailure::Kept(kept)) => return Err(kept),
                Err(PushFailure::Closed(back)) => envelope = back,
            }
        }
        let sent = send(&self.system, &self.address, envelope, force, waker);
        // The next message must not overtake this one through a cell that was cached meanwhile, possibly by another thread.
        if self.cached.read().is_some() {
            *self.cached.write() = None;
        }
        sent
    }

    /// Caches the holder of the name, unless a message is on its way there through the agent.
    #[cold]
    fn cache_holder(&self, name: &Arc<str>) {
        // The lock covers the check, so a thread that sends through the agent after the check finds the cached cell.
        let mut cached = self.cached.write();
        *cached = self.holder_for_all(name);
    }

    /// Returns the local holder of the name if every sender may push to it directly.
    fn holder_for_all(&self, name: &Arc<str>) -> Option<Arc<dyn AnyCell>> {
        self.system.backend().local(name, None).filter(|found| found.for_all).map(|found| found.cell)
    }
}

impl PartialEq for RawRef {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for RawRef {}

impl Hash for RawRef {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl fmt::Display for RawRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.address(), f)
    }
}

impl fmt::Debug for RawRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for RawRef {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(&self.address())
        } else {
            self.address().serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for RawRef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            return text.parse().map(Self::decoded).map_err(serde::de::Error::custom);
        }
        Address::deserialize(deserializer).map(Self::decoded)
    }
}

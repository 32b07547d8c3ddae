//! Sends messages to other processes: assigns each message to a flow, serializes it and queues the frame.

use super::{
    Link, SMALL_BODY_BYTES_MAX,
    asks::PendingAsk,
    chain::WrittenChain,
    check_size,
    flow::{
        CurrentRoute, FlowFence, FlowKey, FlowNumbers, FlowRoute, FlowTarget, LANES_MAX, SendStep, Sending, SentEnd,
    },
    memory_for,
    names::Lookup,
};
use crate::{
    clock,
    data::wire,
    error::Error,
    runtime::{
        backend::{OutgoingMessage, SendOutcome},
        core::{Envelope, MailboxEntry, MessageOrigin, cell, current, reply::ReplyRoute},
        system::SystemInner,
    },
};
use bytes::BytesMut;
use odeon_protocol::{
    Address, Direct, Reason, Serial,
    frame::{self, Class, Codec, Extension, HEADER_BYTES, Header, Kind, flags},
    limits::FLOW_SMALL_BYTES,
};
use odeon_transport::frame_io::{PushError, share};
use std::{
    ops::Deref,
    sync::{Arc, atomic::Ordering},
    task::{Context, Waker},
};

/// Messages up to this size are all counted with the same nominal size.
const NOTED_BYTES: usize = 512;

/// The routing decision for a message.
enum SendWay {
    /// Send it to the agent, in a flow.
    Out { target: FlowTarget, now: CurrentRoute, starts: bool },
    /// The message has to wait. The waker is woken when the sender should retry.
    Wait,
    /// Deliver it to a mailbox in this process.
    Here(Serial),
}

/// The sender, target and flow fields of a message.
struct Numbered<'a> {
    sender: &'a FlowSender,
    target: &'a FlowTarget,
    starts: bool,
    numbers: FlowNumbers,
}

impl Numbered<'_> {
    /// Returns the extensions that carry the global names of the receiver and the sender.
    #[inline]
    fn extensions(&self) -> MessageExtensions<'_> {
        let mut extensions = MessageExtensions { all: [const { Extension::Strict }; 5], len: 0 };
        if let FlowTarget::Name(name) = self.target {
            extensions.push(Extension::To(name));
        }
        if let Some(name) = &self.sender.name {
            extensions.push(Extension::From(name));
        }
        extensions
    }
}

/// The extensions of one message, stored without allocation: up to two names, the ask chain, the trace and the reply address.
struct MessageExtensions<'a> {
    all: [Extension<'a>; 5],
    len: usize,
}

impl<'a> MessageExtensions<'a> {
    const fn push(&mut self, extension: Extension<'a>) {
        self.all[self.len] = extension;
        self.len += 1;
    }
}

impl<'a> Deref for MessageExtensions<'a> {
    type Target = [Extension<'a>];

    fn deref(&self) -> &Self::Target {
        &self.all[..self.len]
    }
}

/// The identity of a message's sender.
#[derive(Clone)]
pub(super) struct FlowSender {
    place: Direct,
    epoch: u64,
    name: Option<Arc<str>>,
}

/// The occasion on which a message is sent.
#[derive(Clone, Copy)]
pub(super) enum SendTurn<'a> {
    /// Its sender is sending it now.
    First,
    /// This sender has forwarded it earlier, and it has waited in a backlog.
    Backlog(&'a FlowSender),
    /// Its receiver or its process is stopping, so it cannot wait for room.
    LeftOver,
}

impl Link {
    /// Sends a message that cannot wait, or returns it to its sender. `why` replaces the error for a lack of room.
    pub(super) fn send_left_over(
        self: &Arc<Self>,
        system: &Arc<SystemInner>,
        to: Address,
        envelope: Envelope,
        why: Option<&Error>,
    ) {
        let message = OutgoingMessage { system, to: &to, envelope, force: true };
        match self.send_out(message, None, SendTurn::LeftOver) {
            SendOutcome::Accepted => {}
            SendOutcome::Full(envelope) => {
                let error = why.cloned().unwrap_or_else(|| Error::Full(to.to_string()));
                system.give_back(to, envelope, &error);
            }
            SendOutcome::Refused(error, envelope) => system.give_back(to, envelope, &error),
        }
    }

    /// Sends a message to another process.
    pub(super) fn send_out(
        self: &Arc<Self>,
        message: OutgoingMessage<'_>,
        waker: Option<&Waker>,
        turn: SendTurn<'_>,
    ) -> SendOutcome {
        let OutgoingMessage { system, to, mut envelope, force } = message;
        let left_over = matches!(turn, SendTurn::LeftOver);
        let always = left_over || force && envelope.table().is_ask;
        loop {
            if let Err(error) = self.check() {
                return SendOutcome::Refused(error, envelope);
            }
            let way = self.way(system, envelope.origin.local(), to, force, left_over, waker);
            let (target, now, starts) = match way {
                SendWay::Out { target, now, starts } => (target, now, starts),
                SendWay::Wait => return SendOutcome::Full(envelope),
                SendWay::Here(serial) => return deliver_here(system, serial, to, envelope),
            };
            let sender = match turn {
                SendTurn::Backlog(sender) => sender.clone(),
                SendTurn::First | SendTurn::LeftOver => self.sender(system, &envelope.origin),
            };
            let mut key = FlowKey { from: sender.place.serial, to: target, lane: 0 };
            // The lock is recursive, because serializing a message may itself send a message.
            let _writing = self.shard_of_sender(key.from).writing.read();
            let Some(step) = self.number(&mut key, now, force, left_over) else {
                let waits = |waker| self.wait_in(key.from, |all| all.wait_for_all(&key, Some(waker), clock::coarse()));
                if waker.is_none_or(waits) {
                    return SendOutcome::Full(envelope);
                }
                continue;
            };
            let numbers = match step {
                SendStep::Go(numbers) => numbers,
                SendStep::Wait | SendStep::TooMany if always => beside(now.route),
                SendStep::Wait => {
                    if self.wait_for_flow(&key, waker) {
                        return SendOutcome::Full(envelope);
                    }
                    continue;
                }
                SendStep::TooMany => {
                    let text = "this process has reached its limit of 1,048,576 open flows".to_owned();
                    return SendOutcome::Refused(Error::new(Reason::Full, text), envelope);
                }
            };
            let way = Numbered { sender: &sender, target: &key.to, starts, numbers };
            match wire::with_memory(|body| self.write(&way, &mut envelope, body)) {
                Ok(()) => {
                    self.counting.sent(numbers.flow);
                    return SendOutcome::Accepted;
                }
                Err(SendFailure::Never(error)) => {
                    self.undo(numbers);
                    return SendOutcome::Refused(*error, envelope);
                }
                Err(SendFailure::NoRoom { large }) => {
                    self.undo(numbers);
                    let Some(waker) = waker else { return SendOutcome::Full(envelope) };
                    let context = Context::from_waker(waker);
                    let room =
                        if large { self.outbox.poll_room_for_large(&context) } else { self.outbox.poll_room(&context) };
                    if room.is_pending() {
                        return SendOutcome::Full(envelope);
                    }
                }
                Err(SendFailure::BeyondFirstWindow) => {
                    self.shard_of_flow(numbers.flow).lock().narrow(numbers.flow);
                    self.undo(numbers);
                    if self.wait_for_flow(&key, waker) {
                        return SendOutcome::Full(envelope);
                    }
                }
                Err(SendFailure::MuchOutstanding) => {
                    self.undo(numbers);
                    let now = clock::coarse();
                    let waits = |waker| self.wait_in(key.from, |sending| sending.wait_large(&key, waker, now));
                    if waker.is_none_or(waits) {
                        return SendOutcome::Full(envelope);
                    }
                }
            }
        }
    }

    #[inline(always)]
    fn way(
        &self,
        system: &Arc<SystemInner>,
        from: Option<Serial>,
        to: &Address,
        force: bool,
        left_over: bool,
        waker: Option<&Waker>,
    ) -> SendWay {
        match to {
            Address::Direct(place) if system.is_mine(*place) => SendWay::Here(place.serial),
            Address::Direct(place) => SendWay::Out {
                target: FlowTarget::Direct(*place),
                now: CurrentRoute::fixed(FlowRoute::Place(*place, 0)),
                starts: false,
            },
            Address::Troupe(place) => SendWay::Out {
                target: FlowTarget::Troupe(*place),
                now: CurrentRoute::fixed(FlowRoute::Agent),
                starts: false,
            },
            Address::Named { name, starts, .. } => {
                let found = self.names.read().look_up(name);
                if force && !left_over && matches!(found, Lookup::Ending) {
                    // This sender cannot be suspended, so its thread waits until the unhandled messages have been sent back (NA-2).
                    drop(self.leaving.lock());
                }
                match found {
                    Lookup::Out(now) => SendWay::Out { target: FlowTarget::Name(name.clone()), now, starts: *starts },
                    // Route it through the agent, so that it stays behind this sender's earlier messages that are buffered there.
                    Lookup::Here(_) | Lookup::Ending if force => SendWay::Out {
                        target: FlowTarget::Name(name.clone()),
                        now: CurrentRoute::fixed(FlowRoute::Agent),
                        starts: *starts,
                    },
                    Lookup::Here(_) => {
                        // Earlier messages of this sender are still outstanding at the name's former location, or have only just
                        // finished. The sender waits only for its own messages, because those of other senders may in turn be waiting for
                        // it.
                        if !self.is_in_flight_from(from, name, waker) {
                            waker.inspect(|waker| waker.wake_by_ref());
                        }
                        SendWay::Wait
                    }
                    Lookup::Ending => {
                        let wake_now = waker.filter(|waker| !self.names.write().wait(name, waker));
                        wake_now.inspect(|waker| waker.wake_by_ref());
                        SendWay::Wait
                    }
                }
            }
        }
    }

    /// Returns whether messages from this process to a name are outstanding in another process.
    pub(super) fn is_in_flight_to(&self, name: &Arc<str>) -> bool {
        self.backlogs.has_to(name) || self.sending.iter().any(|shard| shard.lock().has_flow_to(name))
    }

    /// Returns whether messages from one sender to a name are outstanding. If so, `waker` is woken once they are finished.
    pub(super) fn is_in_flight_from(&self, from: Option<Serial>, name: &Arc<str>, waker: Option<&Waker>) -> bool {
        let first = FlowKey { from: from.unwrap_or(self.me.serial), to: FlowTarget::Name(name.clone()), lane: 0 };
        self.backlogs.wait(first.from, name, waker)
            || self.wait_in(first.from, |sending| sending.wait_for_all(&first, waker, clock::coarse()))
    }

    /// Returns the current sender and the ordering id of its flow to `to`. The id is 0 if there is no such flow.
    pub(super) fn flow_to(&self, to: &Address) -> (Direct, u32) {
        let Some(system) = self.system() else { return (self.me, 0) };
        let sender = current::serial(&system).map_or(self.me, |serial| system.place(serial));
        let to = match to {
            Address::Direct(place) => FlowTarget::Direct(*place),
            Address::Named { name, .. } => FlowTarget::Name(name.clone()),
            Address::Troupe(place) => FlowTarget::Troupe(*place),
        };
        let order = self.shard_of_sender(sender.serial).lock().order_of(&FlowKey { from: sender.serial, to, lane: 0 });
        (sender, order.unwrap_or(0))
    }

    /// Allocates a sequence number for a message. A message that must not wait moves to the next lane if its lane is full.
    ///
    /// Returns `None` if the message has to wait, because a lane has messages on a former route (FL-9).
    #[inline(always)]
    fn number(&self, key: &mut FlowKey, now: CurrentRoute, force: bool, left_over: bool) -> Option<SendStep> {
        let mut sending = self.shard_of_sender(key.from).lock();
        let is_to_name = matches!(key.to, FlowTarget::Name(_));
        if is_to_name && !left_over && (force || sending.has_lanes()) && sending.is_rerouting(key, now) {
            return None;
        }
        loop {
            let step = if force { sending.send_at_once(key, now) } else { sending.send(key, now) };
            match step {
                SendStep::Wait if force && key.lane < LANES_MAX => key.lane += 1,
                step => return Some(step),
            }
        }
    }

    fn wait_for_flow(&self, key: &FlowKey, waker: Option<&Waker>) -> bool {
        waker.is_none_or(|waker| self.wait_in(key.from, |sending| sending.wait(key, waker, clock::coarse())))
    }

    /// Registers a waiting sender and wakes the expired wakers. Returns `false` if there is nothing to wait for.
    fn wait_in(&self, from: Serial, register: impl FnOnce(&mut Sending<FlowKey>) -> Option<Vec<Waker>>) -> bool {
        // The lock is released at the end of this statement, before any waker is woken.
        let long = register(&mut self.shard_of_sender(from).lock());
        let waits = long.is_some();
        long.into_iter().flatten().for_each(Waker::wake);
        waits
    }

    #[inline(never)]
    fn undo(&self, numbers: FlowNumbers) {
        self.settle(numbers.flow, numbers.sequence, 1, SentEnd::Undone);
        self.counting.changed();
    }

    /// Sends a barrier along the route that the messages of its flow took.
    pub(super) fn send_fence(&self, fence: &FlowFence<FlowKey>) {
        let Some(system) = self.system() else { return };
        let key = &fence.key;
        let numbers = fence.numbers;
        let sender = self.sender_of(&system, key.from);
        let way = Numbered { sender: &sender, target: &key.to, starts: false, numbers };
        let mut header = numbered_header(&way, Kind::Tell);
        header.flags |= flags::FENCE;
        header.class = Class::Urgent;
        self.push(&header, &way.extensions(), &[]);
    }

    #[inline(always)]
    pub(super) fn sender(&self, system: &Arc<SystemInner>, origin: &MessageOrigin) -> FlowSender {
        let backend = || FlowSender { place: self.me, epoch: 0, name: None };
        let MessageOrigin::Local(sender) = origin else { return backend() };
        if self.is_followed.load(Ordering::Relaxed) && !system.is_mine(system.place(sender.serial())) {
            // The sender's serial belongs to an earlier incarnation of the agent.
            return backend();
        }
        if current::is_anonymous(system, sender.serial()) {
            return FlowSender { place: system.place(sender.serial()), epoch: 0, name: None };
        }
        self.sender_of(system, sender.serial())
    }

    #[inline(never)]
    fn sender_of(&self, system: &Arc<SystemInner>, serial: Serial) -> FlowSender {
        let place = system.place(serial);
        match system.registry.get(serial).and_then(|cell| {
            let identity = cell.head().identity.as_ref()?;
            Some((identity.name.clone(), identity.epoch))
        }) {
            Some((name, epoch)) => FlowSender { place, epoch, name: Some(name) },
            None => FlowSender { place, epoch: 0, name: None },
        }
    }

    #[inline(always)]
    fn write(&self, way: &Numbered<'_>, envelope: &mut Envelope, body: &mut Vec<u8>) -> Result<(), SendFailure> {
        let slot = if envelope.table().is_ask { envelope.slot() } else { None };
        // A forwarded ask keeps its asker's codec, so that the reply uses that codec too.
        let (forwarded, codec) = match slot.as_ref().map(|slot| slot.route()) {
            Some(ReplyRoute::Remote(asker)) => (Some((asker.to, asker.correlation)), asker.codec),
            Some(ReplyRoute::Relayed(codec)) => (None, codec),
            Some(ReplyRoute::Local) | None => (None, Codec::Postcard),
        };
        let bytes = envelope.value().write_up_to(codec, SMALL_BODY_BYTES_MAX, body).map_err(SendFailure::Never)?;
        check_size(envelope.table().name, bytes, false)?;
        if bytes > FLOW_SMALL_BYTES && !way.numbers.within_first {
            return Err(SendFailure::BeyondFirstWindow);
        }
        self.declare(envelope.table());
        let mut header = message_header(way, envelope);
        header.codec = codec;
        if codec == Codec::Json {
            header.fingerprint = 0;
        }
        let mut extensions = way.extensions();
        let chain = slot.as_ref().map(|slot| WrittenChain::of(slot.facts()));
        if let Some(slot) = slot {
            header.correlation = self.asks.number();
            header.remaining_ms = slot.facts().remaining_ms();
            if let Some(chain) = chain.as_ref().and_then(WrittenChain::bytes) {
                extensions.push(Extension::Chain(chain));
            }
            if let Some(span) = slot.facts().span() {
                extensions.push(Extension::Trace(span.context));
            }
            if let Some((to, correlation)) = forwarded {
                extensions.push(Extension::ReplyTo { to, correlation });
            } else {
                let flow = way.numbers.flow;
                let sequence = way.numbers.sequence;
                let pending = PendingAsk { slot, flow, sequence };
                if !self.asks.insert(header.correlation, pending) {
                    // The task that reports the counts also removes abandoned asks.
                    self.counting.changed();
                    let text = "this process has reached its limit of asks in flight".to_owned();
                    return Err(Error::new(Reason::Full, text).into());
                }
            }
        }
        let pushed = if bytes > SMALL_BODY_BYTES_MAX {
            self.push_large(&header, &extensions, bytes, envelope)
        } else {
            self.push_small(&header, &extensions, body)
        };
        if let Err(failed) = pushed {
            drop(self.asks.take(header.correlation));
            return Err(failed);
        }
        if envelope.table().is_ask
            && let Some(handle) = envelope.handle()
        {
            drop(handle.take());
        }
        if let Some((to, correlation)) = forwarded {
            self.receiving.forget_ask(to, correlation);
        }
        Ok(())
    }
}

impl Link {
    fn push_small(&self, header: &Header, extensions: &[Extension<'_>], body: &[u8]) -> Result<(), SendFailure> {
        let write = |buffer: &mut BytesMut| _ = frame::write(buffer, header, extensions, body);
        let pushed = self.queue(class(header), write).map_err(|error| self.not_queued(error, false));
        if body.len() > NOTED_BYTES && header.flow != 0 {
            self.shard_of_flow(header.flow).lock().weigh(header.flow, body.len());
        }
        pushed
    }

    /// Serializes a large message directly into its frame, if the flow and the outbox have room for it.
    #[inline(never)]
    fn push_large(
        &self,
        header: &Header,
        extensions: &[Extension<'_>],
        body_bytes: usize,
        envelope: &Envelope,
    ) -> Result<(), SendFailure> {
        let &Header { flow, sequence, codec, .. } = header;
        if flow != 0 && !self.shard_of_flow(flow).lock().takes_large(flow, sequence, body_bytes) {
            return Err(SendFailure::MuchOutstanding);
        }
        if flow != 0 && !self.outbox.has_room_for_large() {
            return Err(SendFailure::NoRoom { large: true });
        }
        let mut bytes = memory_for(body_bytes);
        let before = HEADER_BYTES + frame::begin(&mut bytes, header, extensions, body_bytes);
        envelope.value().append(codec, &mut bytes)?;
        if bytes.len() != before + body_bytes {
            let name = envelope.table().name;
            let now = bytes.len() - before;
            let text = format!(
                "{name} was serialized to {body_bytes} bytes and then to {now}. A message must serialize to \
                 the same bytes every time"
            );
            return Err(Error::new(Reason::Decode, text).into());
        }
        let pushed = self.outbox.try_push_large(class(header), share(bytes));
        pushed.map_err(|error| self.not_queued(error, true))
    }

    fn not_queued(&self, error: PushError, large: bool) -> SendFailure {
        match error {
            PushError::Full => SendFailure::NoRoom { large },
            PushError::Closed => self.gone().into(),
        }
    }
}

/// Returns the priority class of a message. Messages without a flow are urgent, because they must not wait for room.
const fn class(header: &Header) -> Class {
    if header.flow == 0 { Class::Urgent } else { Class::Normal }
}

/// Why a message was not queued.
enum SendFailure {
    /// The queue to the agent is full.
    NoRoom { large: bool },
    /// The message is not small, and its flow has more outstanding messages than the initial window allows. The flow is then limited to
    /// that window.
    BeyondFirstWindow,
    /// The flow has too many outstanding bytes of large messages.
    MuchOutstanding,
    /// A permanent failure. The error is boxed so that the result can be returned in registers.
    Never(Box<Error>),
}

impl From<Error> for SendFailure {
    #[cold]
    fn from(error: Error) -> Self {
        Self::Never(Box::new(error))
    }
}

/// Returns the flow fields for a message that must not wait but finds every window full. Such a message belongs to no flow.
const fn beside(route: FlowRoute) -> FlowNumbers {
    FlowNumbers { flow: 0, sequence: 0, opens: false, route, report: false, wide: false, within_first: true }
}

#[inline(always)]
fn message_header(way: &Numbered<'_>, envelope: &Envelope) -> Header {
    let table = envelope.table();
    let mut header = numbered_header(way, if table.is_ask { Kind::Ask } else { Kind::Tell });
    if table.idempotent {
        header.flags |= flags::IDEMPOTENT;
    }
    header.type_id = table.type_id;
    header.fingerprint = table.fingerprint;
    header
}

/// Builds the header of a message or barrier that has a sequence number.
#[inline(always)]
fn numbered_header(way: &Numbered<'_>, kind: Kind) -> Header {
    let Numbered { sender, target, starts, numbers } = *way;
    let mut bits = 0;
    for (set, flag) in [
        (numbers.opens, flags::OPENS),
        (numbers.report, flags::REPORT),
        (numbers.wide, flags::WIDE),
        (starts, flags::STARTS),
        (matches!(target, FlowTarget::Troupe(_)), flags::TROUPE),
    ] {
        if set {
            bits |= flag;
        }
    }
    let (to, to_epoch) = match (numbers.route, target) {
        (FlowRoute::Place(place, epoch), _) => (place, epoch),
        (FlowRoute::Agent, FlowTarget::Troupe(place) | FlowTarget::Direct(place)) => (*place, 0),
        (FlowRoute::Agent, FlowTarget::Name(_)) => (Direct::NONE, 0),
    };
    Header {
        flags: bits,
        to,
        from: sender.place,
        to_epoch,
        from_epoch: sender.epoch,
        flow: numbers.flow,
        sequence: numbers.sequence,
        ..Header::new(kind)
    }
}

#[inline(never)]
fn deliver_here(system: &Arc<SystemInner>, serial: Serial, to: &Address, envelope: Envelope) -> SendOutcome {
    let no_such_actor = |envelope| SendOutcome::Refused(Error::new(Reason::NoSuchActor, to.to_string()), envelope);
    let Some(found) = system.registry.get(serial) else { return no_such_actor(envelope) };
    match cell::push(&found, MailboxEntry::Message(envelope), true) {
        Ok(()) => SendOutcome::Accepted,
        Err(cell::NotTaken::Refused(refused)) => match *refused {
            (MailboxEntry::Message(envelope), error) => SendOutcome::Refused(error, envelope),
            _ => SendOutcome::Accepted,
        },
        Err(
            cell::NotTaken::Full(MailboxEntry::Message(envelope))
            | cell::NotTaken::Closed(MailboxEntry::Message(envelope)),
        ) => no_such_actor(envelope),
        Err(_) => SendOutcome::Accepted,
    }
}

//! Dispatches incoming frames. A message is delivered to a mailbox or returned to its sender, and a reply is passed to its asker.

use super::{
    Link, chain,
    flow::{MessageEnd, SentEnd},
    receiving::{Incoming, KnownFlow, give_back_frame},
};
use crate::{
    clock,
    data::{message::Message, traceback::TracedFailure, value::Value},
    error::Error,
    runtime::{
        core::{
            AnyCell, Envelope, HandlerEntry, MailboxEntry, MessageOrigin,
            activity::span::OpenSpan,
            cell, current,
            deadlocks::{DeadlockQuery, QUERY_ENTRY},
            envelope::{RemoteFlow, RemoteOrigin},
            handler_names::find_external,
            reply::{AnySlot, AskFacts, RemoteAsker, ReplyHandle},
            saves,
            types::BUILTIN,
            workflow::{Builtin, answer_needless_wake},
        },
        live::watch::{WATCH_ENTRY, WatchRequest},
        supervision::{Returned, ReturnedBody},
        system::SystemInner,
    },
};
use bytes::BytesMut;
use odeon_protocol::{
    Address, Direct, Reason, control,
    frame::{Codec, Extension, Frame, Header, Kind, UnknownFields, flags},
    planted::{self, Fault},
    ring::Ring,
};
use odeon_transport::frame_io::share;
use std::sync::Arc;

/// Runners are woken once per this many frames, rather than for each frame.
const GATHERED: usize = 64;

/// Caches the receiver and flow of the previous message in a batch, because most messages of a batch share them.
#[derive(Default)]
pub(super) struct LastReceiver {
    cell: Option<Arc<dyn AnyCell>>,
    flow: Option<KnownFlow>,
}

impl Link {
    /// Processes the frames of one read.
    pub(crate) fn take_batch(self: &Arc<Self>, batch: Vec<BytesMut>) {
        let Some(system) = self.system() else { return };
        let _here = current::enter_system(&system);
        let mut gathering = None;
        let mut last = LastReceiver::default();
        for (number, bytes) in batch.into_iter().enumerate() {
            if number % GATHERED == 0 {
                // Drop the previous guard first, which wakes runners for the work that has accumulated.
                drop(gathering.take());
                gathering = Some(system.scheduler.gather());
            }
            match &Frame::read(share(bytes)) {
                Ok(frame) if self.queue_if_slow(&system, frame) => {}
                Ok(frame) => self.take(&system, frame, &mut last),
                Err(error) => return self.close_with_error(&error.to_string()),
            }
        }
        self.counting.changed();
    }

    pub(super) fn take(self: &Arc<Self>, system: &Arc<SystemInner>, frame: &Frame, last: &mut LastReceiver) {
        let header = &frame.header;
        match header.kind {
            Kind::Tell | Kind::Ask => self.message(system, frame, last),
            Kind::Reply => {
                self.answered(system, header, SentEnd::Settled, |slot| {
                    slot.answer_wire(&self.shapes.written_as(header, slot.fingerprint()), frame.body_slice())
                });
            }
            Kind::Failure => {
                self.answered(system, header, end_by_failure(frame), |slot| slot.fail(failure_for(slot, frame)))
            }
            Kind::Returned => self.returned(system, frame),
            Kind::Settled if header.has(flags::MAY_HAVE_RUN) => self.on_lost_report(system, frame),
            Kind::Settled => {
                self.shard_of_flow(header.flow).lock().widen(header.flow);
                let count = u32::try_from(header.correlation).unwrap_or(u32::MAX);
                self.settle(header.flow, header.sequence, count, SentEnd::Settled);
            }
            Kind::Publish => system.topics.receive(frame, self.shapes.written_as(header, 0)),
            Kind::Signal => self.signal(frame),
            Kind::Control => {
                // Clear the cache, because a control message may start another actor with the same serial.
                *last = LastReceiver::default();
                self.control(frame);
            }
            Kind::Void | Kind::Chunk | Kind::Credit => {}
        }
    }

    fn answered(&self, system: &Arc<SystemInner>, header: &Header, end: SentEnd, answer: impl FnOnce(&dyn AnySlot)) {
        if let Some(ask) = self.asks.take(header.correlation) {
            answer(&*ask.slot);
            self.settle(ask.flow, ask.sequence, 1, end);
        } else if let Some(slot) = system.replies.take(header.correlation) {
            answer(&*slot);
        }
    }

    /// Handles the agent's report that messages were lost with the troupe member that had them.
    #[inline(never)]
    fn on_lost_report(&self, system: &Arc<SystemInner>, frame: &Frame) {
        let header = &frame.header;
        let count = u32::try_from(header.correlation).unwrap_or(0).min(Ring::BITS);
        let ended = self.settle(header.flow, header.sequence, count, SentEnd::Unsettled);
        if ended == 0 {
            return;
        }
        let is_lost = |number: u32| number.wrapping_sub(header.sequence) < count;
        let asks = self.asks.take_where(|ask| ask.flow == header.flow && is_lost(ask.sequence));
        let text = header.lost_with_member().unwrap_or_default();
        let count = ended.saturating_sub(asks.len() as u32);
        // These askers have already stopped waiting. Otherwise the agent would have failed their asks.
        asks.into_iter().for_each(|ask| ask.slot.fail(Error::from_wire(Reason::WorkerLost, text.as_str(), true)));
        if count > 0 {
            let troupe = frame.troupe().unwrap_or(header.from);
            self.count_lost(system, header.to.serial, Address::Troupe(troupe), count, text);
        }
    }

    /// Handles a returned message that this process or one of its actors sent.
    #[inline(never)]
    fn returned(&self, system: &Arc<SystemInner>, frame: &Frame) {
        let header = &frame.header;
        let (reason, text) = frame.reason().unwrap_or((Reason::Protocol, "no reason was given"));
        // A receiver only sets this flag on a message whose handler failed. With any other reason, the outcome is unknown.
        let doubtful = header.has(flags::MAY_HAVE_RUN) && reason != Reason::Failed;
        let end = match header.has(flags::FENCE) && frame.troupe().is_some() {
            true => SentEnd::Spared,
            false => SentEnd::Returned { reason, doubtful },
        };
        let fresh = self.settle(header.flow, header.sequence, 1, end) > 0;
        if header.has(flags::FENCE) {
            return;
        }
        let to = match frame.to_name() {
            Some(name) => Address::named(name, header.has(flags::STARTS)),
            None => Address::Direct(header.from),
        };
        let back = Returned {
            body: ReturnedBody::Wire {
                type_id: header.type_id,
                written: self.shapes.written_as(header, 0),
                bytes: frame.body().to_vec(),
            },
            reason,
            text: text.to_owned(),
            to,
            may_have_run: header.has(flags::MAY_HAVE_RUN),
        };
        if header.correlation == 0 {
            // If the message was no longer outstanding, it has already been reported as lost with `may_have_run`.
            if fresh {
                system.deliver_returned(system.sender(header.to.serial), back);
            }
            return;
        }
        if fresh {
            system.count_dead(&back);
        }
        // A forwarded ask is failed by the original asker's agent, under that asker's correlation id.
        let forwarded = frame.reply_to().is_some_and(|(asker, _)| asker != header.to);
        if !forwarded && let Some(ask) = self.asks.take(header.correlation) {
            ask.slot.fail(error_of(frame));
        }
    }

    fn message(self: &Arc<Self>, system: &Arc<SystemInner>, frame: &Frame, last: &mut LastReceiver) {
        let header = &frame.header;
        if last.cell.as_ref().is_none_or(|cell| cell.head().place() != header.to) {
            last.cell = system.is_mine(header.to).then(|| system.registry.get(header.to.serial)).flatten();
        }
        let Some(cell) = &last.cell else {
            // The actor was unregistered after its mailbox was drained, so this message cannot overtake earlier returned ones.
            return self.return_late(frame);
        };
        if self.is_fenced(frame) {
            return give_back_frame(
                self,
                frame,
                Reason::Fenced,
                "the sender's global name was granted to a newer instance",
            );
        }
        if !last.flow.as_ref().is_some_and(|(flow, _)| flow.receive_next(header)) {
            let epoch = cell.head().identity.as_ref().map_or(0, |identity| identity.epoch);
            last.flow = self.receiving.receive(self, frame, epoch);
        }
        let Some((flow, origin)) = &last.flow else {
            return give_back_frame(self, frame, Reason::Full, "the sender exceeded its flow-control window");
        };
        if planted::is(Fault::SettleOnReceipt) {
            flow.end(header.sequence, MessageEnd::Handled);
        }
        if header.has(flags::FENCE) {
            return self.take_fence(cell, frame, flow, origin.clone());
        }
        let arrival = Arrival { link: self, system, cell, flow, origin, frame };
        match find_handler(cell, frame) {
            Ok(entry) => arrival.deliver(entry),
            Err(error) => arrival.give_back(&error),
        }
    }

    /// Returns a message whose receiver no longer exists.
    #[inline(never)]
    fn return_late(&self, frame: &Frame) {
        let reset = self.leaving.lock().with_count_reset(frame);
        let text = format!("odeon:{} has stopped", frame.header.to);
        give_back_frame(self, reset.as_ref().unwrap_or(frame), Reason::NoSuchActor, &text);
    }

    /// Queues a barrier in the mailbox, behind the earlier messages of its flow.
    #[inline(never)]
    fn take_fence(&self, cell: &Arc<dyn AnyCell>, frame: &Frame, flow: &Incoming, common: Arc<RemoteFlow>) {
        let origin = MessageOrigin::Remote(RemoteOrigin::new(common, frame.header.sequence));
        // Return the barrier before its origin is dropped, because dropping the origin would report it as settled.
        let pushed = cell::push(cell, MailboxEntry::Message(Envelope::fence(origin)), true);
        if pushed.is_err() {
            drop(self.leaving.lock());
            flow.give_back_frame(self, frame, Reason::ActorStopped, "the receiving actor has stopped");
        }
    }

    fn is_fenced(&self, frame: &Frame) -> bool {
        let epoch = frame.header.from_epoch;
        epoch > 0 && frame.from_name().is_some_and(|name| self.names.read().epoch(name) > epoch)
    }
}

/// A message that has reached its actor's cell.
struct Arrival<'a> {
    link: &'a Link,
    system: &'a Arc<SystemInner>,
    cell: &'a Arc<dyn AnyCell>,
    flow: &'a Arc<Incoming>,
    origin: &'a Arc<RemoteFlow>,
    frame: &'a Frame,
}

impl Arrival<'_> {
    fn deliver(&self, entry: &HandlerEntry) {
        let frame = self.frame;
        let header = &self.frame.header;
        let handle = match header.kind {
            Kind::Ask => match self.reply_handle(entry) {
                Ok(handle) => Some(handle),
                Err(error) => return self.give_back(&error),
            },
            _ => None,
        };
        let origin = MessageOrigin::Remote(RemoteOrigin::new(self.origin.clone(), header.sequence));
        let mut written = self.link.shapes.written_as(header, entry.tell.fingerprint);
        written.codec = codec_of(header);
        if header.type_id == 0 {
            written.unknown_fields = UnknownFields::of(frame.extensions().flatten());
        }
        match entry.read(&written, frame.body_slice(), origin, handle) {
            Ok(mut envelope) => {
                if entry.tell.is_builtin && answer_needless_wake(self.cell, &mut envelope) {
                    return;
                }
                // Messages from HTTP and the command line respect the mailbox limit. Each may come from a different client, so no flow
                // window bounds them.
                let force = header.type_id != 0;
                let Err(not_taken) = cell::push(self.cell, MailboxEntry::Message(envelope), force) else { return };
                let label = || self.cell.head().label();
                let (entry, error) = match not_taken {
                    // The text has to be self-explanatory, because the command line and HTTP show nothing else.
                    cell::NotTaken::Full(entry) => {
                        (entry, Error::Full(format!("the mailbox of {} is full. Retry later", label())))
                    }
                    cell::NotTaken::Closed(entry) => (entry, Error::NoSuchActor(format!("{} has stopped", label()))),
                    cell::NotTaken::Refused(refused) => *refused,
                };
                // If the mailbox is closed, wait until the messages that were in it have been returned.
                let reset = self.link.leaving.lock().with_count_reset(frame);
                let MailboxEntry::Message(mut envelope) = entry else { return };
                self.forget_ask(envelope.handle().map(std::mem::take));
                Arrival { frame: reset.as_ref().unwrap_or(frame), ..*self }.give_back(&error);
            }
            Err(unread) => {
                self.forget_ask(unread.handle);
                self.give_back(&unread.error);
            }
        }
    }

    /// Returns the message as its original frame. Dropping its origin later has no effect, because it already has an outcome.
    fn give_back(&self, error: &Error) {
        saves::note_refusal(self.cell);
        self.flow.give_back_frame(self.link, self.frame, error.reason(), &error.text());
    }

    /// Disarms the reply handle of a message that is being returned, so that dropping the handle does not fail the ask.
    fn forget_ask(&self, handle: Option<ReplyHandle>) {
        if let Some(mut handle) = handle {
            drop(handle.take());
            let (asker, correlation) = self.asker();
            self.link.receiving.forget_ask(asker, correlation);
        }
    }

    /// Returns the address of the asker and its correlation id.
    fn asker(&self) -> (Direct, u64) {
        let Header { from, correlation, .. } = self.frame.header;
        self.frame.reply_to().unwrap_or((from, correlation))
    }

    fn reply_handle(&self, entry: &HandlerEntry) -> Result<ReplyHandle, Error> {
        let frame = self.frame;
        let header = &self.frame.header;
        let facts = ask_facts(self.cell.head(), entry, frame);
        if facts.is_waiting(header.to) {
            return Err(Error::Cycle(self.system.cycle(&facts, header.to)));
        }
        let forwarded = frame.reply_to();
        let (to, correlation) = forwarded.unwrap_or((header.from, header.correlation));
        let is_reported = header.flow != 0 && forwarded.is_none();
        self.link.receiving.asked(self.flow, (to, correlation), is_reported.then_some(header.sequence));
        let asker = RemoteAsker { to, correlation, codec: codec_of(header) };
        Ok(entry.remote_reply(facts, asker, self.system.clone()))
    }
}

const fn codec_of(header: &Header) -> Codec {
    match header.codec {
        Codec::Json => Codec::Json,
        _ => Codec::Postcard,
    }
}

/// Returns the outcome of a failed ask. It is unsettled if an agent reported that the receiver is lost or unreachable.
fn end_by_failure(frame: &Frame) -> SentEnd {
    let of_agent = frame.header.flow == 0 && frame.header.has(flags::MAY_HAVE_RUN);
    match frame.reason() {
        Some((Reason::WorkerLost | Reason::HostLost | Reason::Unreachable, _)) if of_agent => SentEnd::Unsettled,
        _ => SentEnd::Settled,
    }
}

/// Only the ask of an interpreter gets a traceback.
fn failure_for(slot: &dyn AnySlot, frame: &Frame) -> Error {
    let is_interpreted = slot.reply_type() == std::any::TypeId::of::<Value>();
    let traced = frame.header.has(flags::TRACED).then(|| control::decode::<TracedFailure>(frame.body_slice()));
    match traced {
        Some(Ok(traced)) if is_interpreted => Error::other(traced),
        Some(Ok(traced)) => Error::Handler(traced.text),
        _ => error_of(frame),
    }
}

fn error_of(frame: &Frame) -> Error {
    let (reason, text) = frame.reason().unwrap_or((Reason::Protocol, "no reason was given"));
    // The text in the extension may be truncated. The body of a failure frame has the full text.
    let body = frame.body();
    let has_text = frame.header.kind == Kind::Failure && !frame.header.has(flags::TRACED);
    let whole = has_text.then(|| std::str::from_utf8(&body).ok()).flatten();
    let text = whole.filter(|whole| !whole.is_empty()).unwrap_or(text);
    Error::from_wire(reason, text, frame.header.has(flags::MAY_HAVE_RUN))
}

pub(super) fn sender(frame: &Frame) -> Address {
    let Header { from, from_epoch, .. } = frame.header;
    match frame.from_name() {
        Some(name) => Address::Named { name: name.into(), starts: false, hint: from, epoch: from_epoch },
        None => Address::Direct(from),
    }
}

fn find_handler<'a>(cell: &'a Arc<dyn AnyCell>, frame: &Frame) -> Result<&'a HandlerEntry, Error> {
    let head = cell.head();
    let header = &frame.header;
    if header.type_id == 0 {
        let name = frame
            .message_name()
            .ok_or_else(|| Error::new(Reason::Protocol, "the frame does not specify a message type"))?;
        return if name == Builtin::NAME { Ok(&BUILTIN) } else { find_external(head, name) };
    }
    let of_runtime = || match header.type_id {
        WatchRequest::TYPE_ID => Some(&*WATCH_ENTRY),
        DeadlockQuery::TYPE_ID => Some(&*QUERY_ENTRY),
        _ => None,
    };
    head.kind.find(header.type_id).or_else(of_runtime).ok_or_else(|| {
        let text = format!("{} has no handler for message type {:x}", head.label(), header.type_id);
        Error::new(Reason::Unsupported, text)
    })
}

fn ask_facts(receiver: &cell::Head, entry: &HandlerEntry, frame: &Frame) -> AskFacts {
    let deadline = match frame.header.remaining_ms {
        0 => clock::NEVER,
        left => clock::coarse().saturating_add(u64::from(left) * 1_000_000),
    };
    let mut chain = &[][..];
    let mut trace = None;
    for extension in frame.extensions().flatten() {
        match extension {
            Extension::Chain(bytes) => chain = bytes,
            Extension::Trace(context) => trace = Some(context),
            _ => {}
        }
    }
    let (asker, mut chain) = chain::read(chain);
    if let Some(parent) = trace {
        chain = Some(OpenSpan::begin(receiver, entry.ask.name, parent, chain));
    }
    AskFacts { asker, deadline, chain, message: entry.ask.name }
}

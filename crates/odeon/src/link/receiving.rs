//! Tracks the messages from other processes that are being handled here, and sends settlement reports to their senders.
//!
//! A report is sent immediately if the sender's window is filling up. Otherwise reports are batched for [`LAZY`], so that a stream of
//! messages causes few frames in the opposite direction. The reply to an ask serves as the report for that ask.

use super::{
    Link,
    flow::{self, MessageEnd, Wishes},
    incoming::sender,
};
use crate::runtime::{
    core::{
        envelope::{RemoteFlow, Settle},
        reply::{RemoteAsker, ReplyHandle, ReplyRoute},
        spin::SpinLock,
    },
    supervision::{Returned, ReturnedBody},
};
use odeon_protocol::{
    Counts, Direct, Reason, Serial,
    fast_hash::FastHash,
    frame::{Class, Codec, Extension, Frame, Header, Kind, flags},
    limits::BODY_BYTES_MAX,
};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, hash_map::Entry},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// How long a report may be delayed for batching.
pub(super) const LAZY: Duration = Duration::from_millis(2);

/// One incoming flow, or a single message that belongs to no flow (flow 0).
pub(super) struct Incoming {
    link: Weak<Link>,
    flow: u32,
    sender: Direct,
    receiver: Direct,
    epoch: u64,
    /// The global name to which the messages were sent.
    name: Option<Arc<str>>,
    /// Whether a returned message may start the name's next instance. Any message of the flow can set this, because the first frame may
    /// be a barrier, which does not carry the flag.
    starts: AtomicBool,
    /// The troupe that the messages were sent to.
    troupe: Option<Direct>,
    ledger: SpinLock<flow::FlowLedger>,
    /// Whether it is listed in [`Receiving::dirty`].
    dirty: AtomicBool,
    me: Weak<Self>,
}

/// The sender, flow id and receiver. The receiver is included because successive instances of a name may run in this process.
type IncomingKey = (Direct, u32, Serial);
/// The asker and its correlation id.
type AskerKey = (Direct, u64);

/// The flow of an ask, and its sequence number if the reply also settles the message.
type AskOrigin = (Arc<Incoming>, Option<u32>);

/// A flow and the origin data that its messages share.
pub(super) type KnownFlow = (Arc<Incoming>, Arc<RemoteFlow>);

/// All incoming flows.
///
/// A flow is removed whenever it has no pending or unreported messages.
#[derive(Default)]
pub(super) struct Receiving {
    flows: SpinLock<Flows>,
    /// Flows that have something to report.
    dirty: SpinLock<Vec<Arc<Incoming>>>,
    /// Held while the flows that were taken from `dirty` send their reports.
    reporting: Mutex<()>,
    /// Asks that this process still has to reply to.
    asked: SpinLock<HashMap<AskerKey, AskOrigin, FastHash>>,
}

#[derive(Default)]
struct Flows {
    known: HashMap<IncomingKey, KnownFlow, FastHash>,
    /// The counts of flows that were removed.
    counts: Counts,
}

impl Receiving {
    /// Records a message in its flow. Returns `None` if the sender exceeded its window.
    pub(super) fn receive(&self, link: &Arc<Link>, frame: &Frame, epoch: u64) -> Option<KnownFlow> {
        let header = &frame.header;
        let make = || {
            let incoming = Arc::new_cyclic(|me| Incoming {
                link: Arc::downgrade(link),
                flow: header.flow,
                sender: header.from,
                receiver: header.to,
                epoch,
                name: frame.to_name().map(Arc::from),
                starts: AtomicBool::new(header.has(flags::STARTS)),
                troupe: frame.troupe(),
                ledger: SpinLock::default(),
                dirty: AtomicBool::new(false),
                me: me.clone(),
            });
            let common = Arc::new(RemoteFlow {
                from: sender(frame),
                is_external: header.type_id == 0 && !header.has(flags::FENCE),
                settle: incoming.clone(),
            });
            (incoming, common)
        };
        if header.flow == 0 {
            return Some(make());
        }
        let mut flows = self.flows.lock();
        let flow = flows.known.entry((header.from, header.flow, header.to.serial)).or_insert_with(make);
        flow.0.note_starts(header);
        // Hold both locks, so that the flow cannot be removed as idle before the message is recorded.
        let is_received = put(&mut flow.0.ledger.lock(), header);
        is_received.then(|| flow.clone())
    }

    /// Returns a description of each incoming flow.
    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn described(&self) -> Vec<String> {
        let known = |(key, (flow, _)): (&IncomingKey, &KnownFlow)| {
            format!("from {key:?}: {:?} {:?}", flow.name, *flow.ledger.lock())
        };
        self.flows.lock().known.iter().map(known).collect()
    }

    fn forget(&self, flow: &Incoming) {
        let mut flows = self.flows.lock();
        let mut ledger = flow.ledger.lock();
        if !ledger.is_idle() {
            return;
        }
        ledger.move_counts_to(&mut flows.counts);
        drop(ledger);
        let key = (flow.sender, flow.flow, flow.receiver.serial);
        if let Entry::Occupied(known) = flows.known.entry(key)
            && std::ptr::eq(Arc::as_ptr(&known.get().0), flow)
        {
            known.remove();
            if flows.known.is_empty() {
                flows.known.shrink_to(64);
            }
        }
    }

    /// Returns the counts of received messages by outcome.
    pub(super) fn counts(&self) -> Counts {
        let flows = self.flows.lock();
        let mut counts = flows.counts.clone();
        flows.known.values().for_each(|(flow, _)| counts.add(&flow.ledger.lock().counts()));
        counts
    }

    /// Records an incoming ask. If `number` is set, the reply also settles the message with that sequence number.
    pub(super) fn asked(&self, flow: &Arc<Incoming>, asker: AskerKey, number: Option<u32>) {
        self.asked.lock().insert(asker, (flow.clone(), number));
    }

    /// Records that an ask is being replied to. Returns `None` if the ask did not come from another process.
    ///
    /// Otherwise returns the address and epoch of the actor that was asked, and the flow id and sequence number that the reply settles.
    /// The last two are 0 if the reply settles nothing.
    pub(super) fn answered(&self, asker: Direct, correlation: u64) -> Option<((Direct, u64), (u32, u32))> {
        let (flow, sequence) = self.asked.lock().remove(&(asker, correlation))?;
        let ends = sequence.map_or((0, 0), |sequence| {
            flow.end(sequence, MessageEnd::Answered);
            (flow.flow, sequence)
        });
        Some(((flow.receiver, flow.epoch), ends))
    }

    /// Removes an ask that this process will not reply to, because it was returned or forwarded or its reply handle was sent away.
    pub(super) fn forget_ask(&self, asker: Direct, correlation: u64) {
        self.asked.lock().remove(&(asker, correlation));
    }

    /// Returns whether any report is pending.
    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.lock().is_empty()
    }

    /// Sends all pending reports. It also waits for those that another thread has taken, because the caller may close the link next.
    pub(super) fn report(&self) {
        let _reporting = self.reporting.lock();
        let dirty = std::mem::take(&mut *self.dirty.lock());
        dirty.into_iter().for_each(|flow| flow.report());
    }

    /// Discards all state, because reports cannot be delivered after the link is lost.
    pub(super) fn lose(&self) {
        self.flows.lock().known.clear();
        self.dirty.lock().clear();
        self.asked.lock().clear();
    }

    /// Returns the number of incoming flows plus the number of asks that still need a reply.
    pub(super) fn len(&self) -> usize {
        self.flows.lock().known.len() + self.asked.lock().len()
    }
}

/// Records a message or barrier in its flow's ledger. Returns `false` if the sender exceeded its window.
#[inline]
fn put(ledger: &mut flow::FlowLedger, header: &Header) -> bool {
    let wishes = Wishes { hurry: header.has(flags::REPORT), wide: header.has(flags::WIDE) };
    match header.has(flags::FENCE) {
        true => ledger.receive_fence(header.sequence, wishes).is_ok(),
        false => ledger.receive(header.sequence, wishes).is_ok(),
    }
}

impl Incoming {
    /// Records another message of this flow without a table lookup.
    ///
    /// Returns `false` if the caller has to use [`Receiving::receive`] instead. That is the case if the message belongs to another flow
    /// or exceeds the window, or if this flow is idle and may have been removed.
    #[inline]
    pub(super) fn receive_next(&self, header: &Header) -> bool {
        if (header.flow, header.from, header.to) != (self.flow, self.sender, self.receiver) || self.flow == 0 {
            return false;
        }
        self.note_starts(header);
        let mut ledger = self.ledger.lock();
        !ledger.is_idle() && put(&mut ledger, header)
    }

    fn note_starts(&self, header: &Header) {
        if header.has(flags::STARTS) && !self.starts.load(Ordering::Relaxed) {
            self.starts.store(true, Ordering::Relaxed);
        }
    }

    /// Records the outcome of a message, and sends or schedules a report if one is needed.
    pub(super) fn end(&self, sequence: u32, ended: MessageEnd) {
        if self.flow == 0 {
            return;
        }
        // Release the lock at the end of this statement, because the code below takes other locks.
        let report = self.ledger.lock().end(sequence, ended);
        match report {
            flow::EndReport::None { idle: false } => {}
            flow::EndReport::None { idle: true } => {
                if let Some(link) = self.link.upgrade() {
                    link.receiving.forget(self);
                    link.counting.changed();
                }
            }
            flow::EndReport::Now => self.report(),
            flow::EndReport::Soon => {
                if self.dirty.swap(true, Ordering::AcqRel) {
                    return;
                }
                let Some(link) = self.link.upgrade() else { return };
                let first = {
                    let mut dirty = link.receiving.dirty.lock();
                    dirty.extend(self.me.upgrade());
                    dirty.len() == 1
                };
                if first {
                    link.report_soon();
                }
            }
        }
    }

    fn report(&self) {
        // Clear the flag before reading the ledger, so that a message that finishes later marks the flow as dirty again.
        self.dirty.store(false, Ordering::Release);
        let (ranges, idle) = {
            let mut ledger = self.ledger.lock();
            (ledger.take_report(), ledger.is_idle())
        };
        let Some(link) = self.link.upgrade() else { return };
        link.counting.changed();
        for (first, count) in ranges {
            let header = Header {
                class: Class::Urgent,
                to: self.sender,
                from: self.receiver,
                from_epoch: self.epoch,
                flow: self.flow,
                sequence: first,
                correlation: u64::from(count),
                ..Header::new(Kind::Settled)
            };
            link.push(&header, &[], &[]);
        }
        if idle {
            link.receiving.forget(self);
        }
    }

    /// Returns an unhandled message to its sender as its original bytes, and records that outcome.
    pub(super) fn give_back_frame(&self, link: &Link, frame: &Frame, reason: Reason, text: &str) {
        give_back_frame(link, frame, reason, text);
        self.end(frame.header.sequence, MessageEnd::GivenBack);
        link.counting.changed();
    }
}

/// Returns an unhandled message to its sender. The frame keeps its contents, with `to` and `from` swapped and the reason added.
pub(super) fn give_back_frame(link: &Link, frame: &Frame, reason: Reason, text: &str) {
    if frame.header.from.is_none() {
        tracing::debug!(%reason, text, "cannot return a message that has no sender");
        return;
    }
    let header = Header {
        kind: Kind::Returned,
        class: Class::Urgent,
        to: frame.header.from,
        from: frame.header.to,
        to_epoch: frame.header.from_epoch,
        from_epoch: frame.header.to_epoch,
        flags: frame.header.flags & !flags::MAY_HAVE_RUN,
        ..frame.header
    };
    // Put the reason first, so that it fits no matter how much room the sender's extensions take.
    let others = frame.extensions().flatten().filter(|extension| !matches!(extension, Extension::Reason { .. }));
    let extensions: Vec<_> = [Extension::Reason { reason, text }].into_iter().chain(others).collect();
    link.push(&header, &extensions, &frame.body());
}

impl Settle for Incoming {
    fn settled(&self, sequence: u32) {
        self.end(sequence, MessageEnd::Handled);
    }

    fn give_back(&self, sequence: u32, mut returned: Returned) {
        let Some(link) = self.link.upgrade() else { return };
        if self.sender.is_none() {
            return self.end(sequence, MessageEnd::GivenBack);
        }
        let slot = match &mut returned.body {
            ReturnedBody::Value(envelope) => envelope.handle().and_then(ReplyHandle::take),
            ReturnedBody::Wire { .. } | ReturnedBody::Consumed { .. } | ReturnedBody::Lost { .. } => None,
        };
        let asked = match slot.as_ref().map(|slot| slot.route()) {
            Some(ReplyRoute::Remote(asker)) => Some(asker),
            Some(ReplyRoute::Local | ReplyRoute::Relayed(_)) | None => None,
        };
        // Return an ask in its asker's codec, because another instance of the name may still reply to it.
        let codec = asked.map_or(Codec::Postcard, |asker| asker.codec);
        let (type_id, fingerprint, codec, body) = written(&returned.body, codec);
        // The serialized message can exceed the limit if it arrived as JSON, which is sometimes shorter.
        let (codec, body) = if body.len() > BODY_BYTES_MAX { (Codec::Raw, Vec::new()) } else { (codec, body) };
        let mut bits = if returned.may_have_run { flags::MAY_HAVE_RUN } else { 0 };
        if matches!(&returned.body, ReturnedBody::Value(envelope) if envelope.is_fence()) {
            bits |= flags::FENCE;
        }
        if self.starts.load(Ordering::Relaxed) {
            bits |= flags::STARTS;
        }
        let mut extensions = vec![Extension::Reason { reason: returned.reason, text: &returned.text }];
        if let Some(name) = &self.name {
            extensions.push(Extension::To(name));
        }
        if let Some(troupe) = self.troupe {
            extensions.push(Extension::Troupe(troupe));
            bits |= flags::TROUPE;
        }
        let mut number = 0;
        if let Some(RemoteAsker { to, correlation, .. }) = asked {
            number = correlation;
            link.receiving.forget_ask(to, correlation);
            if to != self.sender {
                extensions.push(Extension::ReplyTo { to, correlation });
            }
        }
        let header = Header {
            class: Class::Urgent,
            codec,
            flags: bits,
            to: self.sender,
            from: self.receiver,
            from_epoch: self.epoch,
            flow: self.flow,
            sequence,
            correlation: number,
            type_id,
            fingerprint,
            remaining_ms: slot.map_or(0, |slot| slot.facts().remaining_ms()),
            ..Header::new(Kind::Returned)
        };
        link.push(&header, &extensions, &body);
        self.end(sequence, MessageEnd::GivenBack);
        link.counting.changed();
    }
}

/// Returns the type id, fingerprint, codec and bytes of a returned message. The bytes are empty if the message is not available.
fn written(body: &ReturnedBody, codec: Codec) -> (u64, u64, Codec, Vec<u8>) {
    match body {
        ReturnedBody::Value(envelope) => {
            let table = envelope.table();
            // The next instance would not validate it in any other form.
            if let Some(json) =
                envelope.get::<crate::runtime::binding::DynamicMessage>().and_then(|message| message.json.as_ref())
            {
                return (table.type_id, 0, Codec::Json, json.text.clone());
            }
            let fingerprint = if codec == Codec::Json { 0 } else { table.fingerprint };
            match envelope.body(codec) {
                Ok(body) => (table.type_id, fingerprint, codec, body),
                Err(error) => {
                    tracing::error!(message = table.name, %error, "failed to serialize a returned message");
                    (table.type_id, 0, Codec::Raw, Vec::new())
                }
            }
        }
        ReturnedBody::Wire { type_id, written, bytes } => (*type_id, written.fingerprint, written.codec, bytes.clone()),
        ReturnedBody::Consumed { type_id, .. } => (*type_id, 0, Codec::Raw, Vec::new()),
        ReturnedBody::Lost { .. } => (0, 0, Codec::Raw, Vec::new()),
    }
}

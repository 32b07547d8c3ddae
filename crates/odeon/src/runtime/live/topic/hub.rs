//! The topics of one process. It numbers the outgoing publications, and passes each incoming one to the local subscribers.

use super::subscriber::Subscriber;
use crate::{
    clock,
    data::{message::Message, shape::WrittenAs, wire},
    error::{Error, Result},
    runtime::{
        core::{current, envelope::MessageTable, saves::sends},
        system::SystemInner,
    },
};
use odeon_protocol::{
    Reason,
    frame::{Codec, Extension, Frame, Header, Kind, flags},
    hash::fnv1a,
    limits::{PUBLICATION_BYTES_MAX, TOPICS_MAX},
    simulated::RandomState,
    topic::{bodies, check_topic},
};
use odeon_transport::topics::Subscribers;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// The minimum time between two warnings about lost messages.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A received message, which all subscribers of the process share.
pub(crate) struct Publication {
    pub(super) type_id: u64,
    pub(super) written: WrittenAs,
    pub(super) body: Box<[u8]>,
}

/// A serialized message that gets its number when it is sent.
pub(crate) struct OutgoingPublication {
    system: Arc<SystemInner>,
    topic: Arc<str>,
    table: &'static MessageTable,
    body: Vec<u8>,
    /// The length of the body's postcard part.
    postcard_bytes: usize,
}

impl OutgoingPublication {
    pub(crate) const fn bytes(&self) -> usize {
        self.body.len()
    }

    pub(crate) fn send(&self) -> Result {
        if let Some(fenced) = current::fenced(false) {
            return Err(fenced);
        }
        let Self { system, topic, table, body, postcard_bytes } = self;
        let mut numbers = system.topics.numbers.lock();
        if numbers.len() >= TOPICS_MAX {
            numbers.clear();
        }
        let number = numbers.get(topic).copied();
        let header = Header {
            codec: Codec::Postcard,
            flags: if number.is_none() { flags::OPENS } else { 0 },
            from: system.me(),
            // The time distinguishes it from a later client that gets the same address.
            to_epoch: *system.topics.id.get_or_init(|| fnv1a(&format!("{} {}", system.me(), clock::fine()))),
            sequence: number.unwrap_or(0),
            correlation: *postcard_bytes as u64,
            type_id: table.type_id,
            fingerprint: table.fingerprint,
            ..Header::new(Kind::Publish)
        };
        let frame = Frame::new(header, &[Extension::To(topic)], body);
        system.backend().publish(table, &frame)?;
        numbers.insert(topic.clone(), header.sequence.wrapping_add(1));
        Ok(())
    }
}

/// See the module documentation.
#[derive(Default)]
pub(crate) struct TopicHub {
    subscribers: Mutex<Subscribers<Subscriber>>,
    /// The number of the next publication to each topic. The lock also keeps the publications in that order.
    numbers: Mutex<HashMap<Arc<str>, u32, RandomState>>,
    /// Identifies this process as a publisher, also after it has reconnected.
    id: OnceLock<u64>,
    is_closed: AtomicBool,
    next_warning: AtomicU64,
}

/// Unsubscribes when it is dropped.
pub(crate) struct SubscriptionGuard {
    pub(super) system: Arc<SystemInner>,
    pub(super) topic: Arc<str>,
    id: u64,
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        // Sent under the lock, so that it cannot cancel a later subscription.
        let mut subscribers = self.system.topics.subscribers.lock();
        if subscribers.remove(&self.topic, self.id) {
            self.system.backend().unsubscribe(self.topic.clone());
        }
    }
}

impl TopicHub {
    pub(super) fn add(
        system: &Arc<SystemInner>,
        topic: &Arc<str>,
        subscriber: Subscriber,
    ) -> Result<SubscriptionGuard> {
        check_topic(topic).map_err(Error::Unsupported)?;
        let mut subscribers = system.topics.subscribers.lock();
        if system.topics.is_closed.load(Ordering::Relaxed) {
            return Err(Error::new(Reason::Unreachable, "the system has stopped or lost its agent"));
        }
        Ok(SubscriptionGuard { system: system.clone(), topic: topic.clone(), id: subscribers.add(topic, subscriber) })
    }

    pub(crate) fn publish<M: Message>(
        system: &Arc<SystemInner>,
        topic: &Arc<str>,
        message: &M,
        table: &'static MessageTable,
    ) -> Result {
        check_topic(topic).map_err(Error::Unsupported)?;
        let (body, postcard_bytes) = current::inspecting(|| encode(message, table))?;
        sends::publish(OutgoingPublication {
            system: system.clone(),
            topic: topic.clone(),
            table,
            body,
            postcard_bytes,
        })
    }

    /// Passes a publication to the subscribers. The current system must be set.
    pub(crate) fn receive(&self, frame: &Frame, written: WrittenAs) {
        let mut subscribers = self.subscribers.lock();
        let Some((lost, subscribers)) = subscribers.receive(frame) else { return };
        // The body is copied, because the frame would keep a whole read buffer alive.
        let publication =
            Arc::new(Publication { type_id: frame.header.type_id, written, body: bodies(frame).0.into() });
        subscribers.for_each(|subscriber| subscriber.deliver(lost, &publication));
    }

    /// Subscribes again after the process has reconnected.
    pub(crate) fn renew(&self, system: &SystemInner) {
        self.subscribers.lock().topics().for_each(|topic| drop(system.backend().subscribe(topic.clone())));
    }

    /// Ends all subscriptions.
    pub(crate) fn close(&self) {
        let mut subscribers = self.subscribers.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        subscribers.take_all().for_each(|subscriber| subscriber.close());
    }

    /// Logs a message that a subscriber cannot read. Returns the number of messages that it has missed, which is one.
    pub(crate) fn note_unreadable(&self, topic: &str, error: &Error) -> u64 {
        if self.may_warn() {
            tracing::warn!(topic, %error, "a subscriber cannot read a published message");
        }
        1
    }

    pub(super) fn may_warn(&self) -> bool {
        let now = clock::coarse();
        let later = |next| (next <= now).then(|| now + clock::nanos(WARNING_INTERVAL));
        self.next_warning.try_update(Ordering::Relaxed, Ordering::Relaxed, later).is_ok()
    }
}

/// Returns the body of a publication, and the length of its postcard part.
fn encode<M: Message>(message: &M, table: &MessageTable) -> Result<(Vec<u8>, usize)> {
    let mut body = wire::write(Codec::Postcard, message)?;
    let bytes = body.len();
    if bytes > PUBLICATION_BYTES_MAX {
        let text = format!("{} is {bytes} bytes, but the limit for a topic is {PUBLICATION_BYTES_MAX}", table.name);
        return Err(Error::new(Reason::TooBig, text));
    }
    let is_internal = table.dynamic.map_or(M::INTERNAL, |message| message.is_internal);
    let json = match table.dynamic {
        _ if is_internal => None,
        Some(dynamic) => dynamic.body.write_json(&body).ok(),
        None => wire::write(Codec::Json, message).ok(),
    };
    body.extend(json.filter(|json| bytes + json.len() <= PUBLICATION_BYTES_MAX).unwrap_or_default());
    Ok((body, bytes))
}

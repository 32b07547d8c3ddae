//! Subscriptions that yield the messages of a topic as JSON.

use super::{JsonClient, control_frame, mismatch};
use crate::{
    frame_io::Outbox,
    topics::{LossyBuffer, Subscribers},
};
use odeon_protocol::{
    Failure, Reason,
    control::{FromAgent, ToAgent},
    frame::{Class, Frame, Kind},
    limits::SUBSCRIBE_WAIT,
    topic::{bodies, check_topic},
};
use parking_lot::Mutex;
use std::{fmt, future::poll_fn, sync::Arc};

type JsonBuffer = Arc<LossyBuffer<Arc<str>>>;

/// The subscriptions of one client.
pub(super) struct JsonTopics {
    subscribers: Mutex<Subscribers<JsonBuffer>>,
    outbox: Outbox,
}

impl JsonTopics {
    pub(super) fn new(outbox: Outbox) -> Self {
        Self { subscribers: Mutex::default(), outbox }
    }

    pub(super) fn receive(&self, frame: &Frame) {
        if frame.header.kind != Kind::Publish {
            return;
        }
        let mut subscribers = self.subscribers.lock();
        let Some((lost, buffers)) = subscribers.receive(frame) else { return };
        // A line break would let the message's text forge a line of the output.
        let is_one_line = |json: &&str| !json.is_empty() && !json.contains(['\n', '\r']);
        let json = str::from_utf8(bodies(frame).1).ok().filter(is_one_line).map(Arc::<str>::from);
        for buffer in buffers {
            buffer.miss(lost + u64::from(json.is_none()));
            json.iter().for_each(|json| buffer.push(json.clone(), json.len()));
        }
    }

    pub(super) fn close(&self) {
        self.subscribers.lock().take_all().for_each(|buffer| buffer.close());
    }
}

impl JsonClient {
    /// Subscribes to a topic.
    ///
    /// # Errors
    /// Fails if the topic is invalid, the host has too many topics, or the connection is lost.
    pub async fn subscribe(&self, topic: &str) -> Result<JsonSubscription, Failure> {
        check_topic(topic).map_err(|why| Failure::not_run(Reason::Decode, why))?;
        let topic = Arc::<str>::from(topic);
        let buffer = JsonBuffer::default();
        let id = self.topics.subscribers.lock().add(&topic, buffer.clone());
        let subscription = JsonSubscription { topics: self.topics.clone(), topic: topic.clone(), id, buffer };
        match self.request(|request| ToAgent::Subscribe { request, topic }, 5 * SUBSCRIBE_WAIT).await? {
            FromAgent::Subscribed { result, .. } => Ok(result.map(|()| subscription)?),
            _ => Err(mismatch()),
        }
    }
}

/// A subscription to a topic. Dropping it unsubscribes.
pub struct JsonSubscription {
    topics: Arc<JsonTopics>,
    topic: Arc<str>,
    id: u64,
    buffer: JsonBuffer,
}

impl JsonSubscription {
    /// Waits for the next message, or for the number of messages that were missed. Returns `None` once the connection is lost.
    ///
    /// This method is cancel safe.
    pub async fn next(&self) -> Option<Result<Arc<str>, u64>> {
        poll_fn(|cx| self.buffer.poll_next(cx)).await
    }
}

impl Drop for JsonSubscription {
    fn drop(&mut self) {
        // Sent under the lock, so that it cannot cancel a later subscription. A closed connection has no subscriptions.
        let mut subscribers = self.topics.subscribers.lock();
        if subscribers.remove(&self.topic, self.id) {
            let frame = control_frame(&ToAgent::Unsubscribe(self.topic.clone()));
            let _ = self.topics.outbox.try_push_bytes(Class::Urgent, frame.bytes());
        }
    }
}

impl fmt::Debug for JsonSubscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JsonSubscription({})", self.topic)
    }
}

//! Streaming replies. [`odeon_protocol::stream`] describes the protocol.

pub(crate) mod source;

pub use source::StreamSender;

use crate::{
    data::{schema::Schema, shape::ShapeWriter},
    error::{Error, Result},
    runtime::{
        core::{
            current,
            envelope::{AskPath, TellPath},
        },
        reference::RawRef,
        sending::{Ask, Tell},
    },
};
use futures_core::Stream;
use odeon_protocol::{
    FailureDetail, Reason,
    erase::boxed,
    stream::{BATCH_TIMEOUT, KEEP_ALIVE_INTERVAL, STREAM_FINGERPRINT},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::Error as _};
use source::{KeepAlive, Next};
use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll, ready},
    vec,
};
use tokio::task::AbortHandle;

/// The reply to a message with `#[message(stream = T)]`. A handler creates it with [`Context::stream`](crate::Context::stream).
///
/// The producer waits while the consumer is behind, and dropping the stream cancels the producer. Begin to read it within 30 seconds,
/// because the producer otherwise assumes that the reply was lost.
///
/// It also implements `Stream`. The ask's timeout applies only until the stream is open, and the stream can then stay open for any time. Items
/// travel in batches. Items of another build follow the rules of schema evolution, and the plan of a deployment checks them like replies.
///
/// # How a stream ends
///
/// | event | result |
/// |---|---|
/// | The producer returns `Ok`. | `next` returns `None` after the last item. |
/// | The producer returns an error or panics. | `next` returns the items that were sent, and then `Error::Handler`. |
/// | The producer's actor exits or moves. | `next` returns the items that were sent, and then `Error::ActorStopped`. |
/// | The producer's process or host is lost. | `next` returns an error. Items that were still buffered there are lost. |
/// | The consumer drops the stream. | The producer's future is dropped. |
/// | The consumer's process is lost, or it does not begin to read within 30 s. | The producer's future is dropped after 30 to 60 s. |
///
/// A stream does not follow an actor that moves. A move waits up to 5 s for open streams, and a deployment up to 30 s, while the actor continues
/// to handle messages.
#[must_use = "dropping a stream cancels it"]
pub struct ReplyStream<T: Schema + Send + 'static> {
    /// `None` once the source has exited.
    source: Option<RawRef>,
    /// Set if the source could not be created.
    failure: Option<Error>,
    items: vec::IntoIter<T>,
    batch: Option<Ask<(), Next<T>>>,
    keep_alive: Option<AbortHandle>,
    /// Set once it has been serialized. The deserialized copy then owns the source.
    is_sent: AtomicBool,
}

impl<T: Schema + Send + 'static> ReplyStream<T> {
    fn new(source: Result<RawRef>) -> Self {
        let (source, failure) = source.map_or_else(|error| (None, Some(error)), |source| (Some(source), None));
        Self {
            source,
            failure,
            items: Vec::new().into_iter(),
            batch: None,
            keep_alive: None,
            is_sent: AtomicBool::new(false),
        }
    }

    /// Waits for the next item. Returns `None` after the last one.
    ///
    /// An error ends the stream. It follows the items that were sent if the producer fails, exits or cannot be reached, so a stream
    /// that ends without an error is complete.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<T>> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        loop {
            if let Some(item) = self.items.next() {
                return Poll::Ready(Some(Ok(item)));
            }
            let Some(source) = &self.source else { return Poll::Ready(self.failure.take().map(Err)) };
            self.keep_alive = self.keep_alive.take().or_else(|| keep_alive(source));
            let ask = || Ask::new(source.clone(), Next::default(), AskPath::to_any()).timeout(BATCH_TIMEOUT);
            let batch = ready!(Pin::new(self.batch.get_or_insert_with(ask)).poll(cx));
            self.batch = None;
            match batch {
                Ok((items, is_last)) => {
                    self.items = items.into_iter();
                    self.source.take_if(|_| is_last);
                }
                Err(error) => {
                    self.source.take().inspect(|source| source.end(true));
                    self.failure = Some(explain(error));
                }
            }
            if self.source.is_none() {
                self.keep_alive.take().inspect(AbortHandle::abort);
            }
        }
    }
}

/// Replaces the errors that would name the source, which users do not know.
pub(crate) fn explain(error: Error) -> Error {
    match error {
        Error::ActorStopped { ref text, .. }
            if FailureDetail::of(Reason::ActorStopped, text) == Some(FailureDetail::StreamInterrupted) =>
        {
            error
        }
        Error::NoSuchActor(_) | Error::ActorStopped { .. } => {
            let text = "the stream ended early, because its producer's process stopped or it was not read in time";
            Error::ActorStopped { text: text.to_owned(), may_have_run: true }
        }
        Error::Handler(_) => error,
        other => other.having_run(true),
    }
}

pub(crate) fn keep_alive(source: &RawRef) -> Option<AbortHandle> {
    let system = source.system()?.clone();
    let source = source.clone();
    let task = system.tokio.clone().spawn(boxed(async move {
        loop {
            system.timers.sleep(KEEP_ALIVE_INTERVAL).await;
            // A failure also shows in the next batch.
            drop(Tell::new(&source, KeepAlive, TellPath::to_any()).now());
        }
    }));
    Some(task.abort_handle())
}

impl<T: Schema + Send + 'static> Unpin for ReplyStream<T> {}

impl<T: Schema + Send + 'static> Stream for ReplyStream<T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        self.poll(cx)
    }
}

impl<T: Schema + Send + 'static> Drop for ReplyStream<T> {
    fn drop(&mut self) {
        self.keep_alive.as_ref().inspect(|task| task.abort());
        if !*self.is_sent.get_mut() {
            self.source.as_ref().inspect(|source| source.end(true));
        }
    }
}

impl<T: Schema + Send + 'static> Serialize for ReplyStream<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (&self.source, &self.failure) {
            (_, Some(error)) => Err(S::Error::custom(error)),
            (Some(source), None) if self.keep_alive.is_none() => {
                self.is_sent.fetch_or(!current::is_inspecting(), Ordering::Relaxed);
                source.serialize(serializer)
            }
            _ => Err(S::Error::custom("a stream cannot be passed on after it has been read")),
        }
    }
}

impl<'de, T: Schema + Send + 'static> Deserialize<'de> for ReplyStream<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RawRef::deserialize(deserializer).map(|source| Self::new(Ok(source)))
    }
}

impl<T: Schema + Send + 'static> Schema for ReplyStream<T> {
    // The schema of the items is compared for each batch.
    const FINGERPRINT: u64 = STREAM_FINGERPRINT;
    const OWES: bool = true;

    fn shape(shape: &mut ShapeWriter) {
        shape.stream(ShapeWriter::written::<T>());
    }
}

impl<T: Schema + Send + 'static> fmt::Debug for ReplyStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyStream").field("source", &self.source).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_review_sees_the_items_of_a_stream_although_its_shape_does_not_depend_on_them() {
        assert_eq!(ShapeWriter::of::<ReplyStream<u8>>(), ShapeWriter::of::<ReplyStream<String>>());
        let item = ShapeWriter::written::<ReplyStream<String>>().into_stream_item();
        assert_eq!(item, Some(ShapeWriter::written::<String>().into_described()));
    }
}

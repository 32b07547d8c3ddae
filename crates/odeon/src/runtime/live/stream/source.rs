//! The producer's side of a stream: a task that fills a bounded buffer, and the actor from which the consumer fetches batches.

use super::ReplyStream;
use crate::{
    data::{
        message::Message,
        schema::{Fingerprint, Schema},
        shape::ShapeWriter,
    },
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler, HandlerTable, Outcome},
        context::Context,
        live::runtime_actor::{self, NoCalls, Prebuilt, STREAM_TYPE},
    },
};
use odeon_protocol::{
    failure_detail::STREAM_INTERRUPTED,
    limits::{STREAM_BYTES, STREAM_ITEMS},
    stream::{ABANDON_CHECK_INTERVAL, BATCH_WAIT, KEEP_ALIVE_MESSAGE, NEXT_MESSAGE},
};
use postcard::{ser_flavors::Size, serialize_with_flavor};
use serde::{Deserialize, Serialize};
use std::{fmt, marker::PhantomData, mem, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The channel always has room, because each item holds a share of the semaphore and only one end counts.
enum Produced<T> {
    Item(T, OwnedSemaphorePermit),
    End(Result),
}

/// Ends the stream with an error if its producer panics. A stream without an end was aborted with its actor.
struct StreamEnd<T>(mpsc::Sender<Produced<T>>);

impl<T> Drop for StreamEnd<T> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(self.0.try_send(Produced::End(Err(Error::other("the stream's producer panicked")))));
        }
    }
}

/// Sends the items of a stream. See [`Context::stream`].
pub struct StreamSender<T> {
    items: mpsc::Sender<Produced<T>>,
    room: Arc<Semaphore>,
}

impl<T: Schema + Send + 'static> StreamSender<T> {
    /// Sends an item. It waits while the consumer is 1,024 items or 1 MiB behind.
    ///
    /// # Errors
    ///
    /// Returns `Error::ActorStopped` if the stream was cancelled.
    pub async fn send(&self, item: T) -> Result {
        let cancelled = || Error::ActorStopped { text: "the stream was cancelled".to_owned(), may_have_run: false };
        let bytes =
            crate::runtime::core::current::inspecting(|| serialize_with_flavor(&item, Size::default())).unwrap_or(0);
        let share = bytes.clamp(STREAM_BYTES / STREAM_ITEMS, STREAM_BYTES) as u32;
        let permit = self.room.clone().acquire_many_owned(share).await.map_err(|_| cancelled())?;
        self.items.try_send(Produced::Item(item, permit)).map_err(|_| cancelled())
    }

    pub(crate) fn end(&self, outcome: Result) {
        drop(self.items.try_send(Produced::End(outcome)));
    }

    pub(crate) async fn cancelled(&self) {
        self.items.closed().await;
    }
}

impl<T> fmt::Debug for StreamSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamSender").field("is_cancelled", &self.items.is_closed()).finish()
    }
}

impl<A: Actor> Context<A> {
    /// Creates the reply to a message with `#[message(stream = T)]`.
    ///
    /// `produce` runs as a [task](Self::spawn), so the actor continues to handle messages. The stream ends when it returns, and the
    /// consumer receives its error if it fails. It is dropped if the consumer cancels the stream or this actor exits.
    ///
    /// The future cannot borrow the actor's state. Clone what it needs, or let it ask the actor.
    pub fn stream<T, F>(&mut self, produce: impl FnOnce(StreamSender<T>) -> F) -> ReplyStream<T>
    where
        T: Schema + Send + 'static,
        F: Future<Output = Result> + Send + 'static,
    {
        let head = self.cell().head();
        let (source, sender) = Source::new(head.label());
        let stream = ReplyStream::new(runtime_actor::start(&head.system, source));
        let items = sender.items.clone();
        let produced = produce(sender);
        let owed = head.with_extra(|extra| extra.owes.clone());
        self.spawn(async move {
            let end = StreamEnd(items);
            let _owed = owed;
            tokio::select! {
                biased;
                () = end.0.closed() => {}
                outcome = produced => drop(end.0.try_send(Produced::End(outcome))),
            }
        });
        // A stream may never end.
        self.cell().head().exempt_newest_task();
        stream
    }

    /// Creates a stream of the items of a collection or an iterator. See [`Self::stream`].
    pub fn stream_from<T, I>(&mut self, items: I) -> ReplyStream<T>
    where
        T: Schema + Send + 'static,
        I: IntoIterator<Item = T, IntoIter: Send + 'static>,
    {
        let items = items.into_iter();
        self.stream(|sender| async move {
            for item in items {
                sender.send(item).await?;
            }
            Ok(())
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) struct Next<T>(PhantomData<fn(T)>);

impl<T> Default for Next<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Schema> Schema for Next<T> {
    // It depends on the item, because a link declares the schema of a reply once for each fingerprint of its message.
    const FINGERPRINT: u64 = Fingerprint::new("odeon stream next").part("item", T::FINGERPRINT).finish();

    fn shape(shape: &mut ShapeWriter) {
        <()>::shape(shape);
    }
}

impl<T: Schema + Send + 'static> Message for Next<T> {
    type Reply = (Vec<T>, bool);
    const NAME: &'static str = NEXT_MESSAGE;
}

#[derive(Serialize, Deserialize)]
pub(super) struct KeepAlive;

impl Schema for KeepAlive {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon stream keep-alive");
}

impl Message for KeepAlive {
    type Reply = ();
    const NAME: &'static str = KEEP_ALIVE_MESSAGE;
}

#[crate::message(name = "odeon.StreamCheck", internal)]
struct Check;

pub(crate) struct Source<T> {
    items: mpsc::Receiver<Produced<T>>,
    producer: String,
    /// The error that follows the batch that was returned last.
    failure: Option<Error>,
    /// Whether the consumer has been heard since the last check.
    is_wanted: bool,
}

impl<T: Schema + Send + 'static> Actor for Source<T> {
    type Args = Prebuilt<Self>;
    type Calls = NoCalls;
    const TYPE: &'static str = STREAM_TYPE;

    async fn start(prebuilt: Prebuilt<Self>, ctx: &mut Context<Self>) -> Result<Self> {
        ctx.every(ABANDON_CHECK_INTERVAL, Check);
        prebuilt.into_actor()
    }

    fn handlers(table: &mut HandlerTable<Self>) {
        table.add::<Next<T>>().add::<KeepAlive>().add::<Check>();
    }
}

impl<T: Schema + Send + 'static> Source<T> {
    pub(crate) fn new(producer: String) -> (Self, StreamSender<T>) {
        let (sender, items) = mpsc::channel(STREAM_ITEMS + 1);
        let sender = StreamSender { items: sender, room: Arc::new(Semaphore::new(STREAM_BYTES)) };
        (Self { items, producer, failure: None, is_wanted: false }, sender)
    }

    /// Answers the ask for the next batch. `reply` converts the items, and whether they are the last.
    pub(crate) async fn next<R: Serialize + Send + 'static>(
        &mut self,
        ctx: &mut Context<Self>,
        reply: impl FnOnce(Vec<T>, bool) -> R,
    ) -> Outcome<R> {
        self.is_wanted = true;
        if let Some(failure) = self.failure.take() {
            ctx.stop();
            // Unlike a handler's error, this one is not prefixed with the source's label.
            ctx.defer::<R>().0.fail_with(failure);
            return Outcome::Deferred;
        }
        let system = ctx.system();
        let first = tokio::select! {
            biased;
            first = self.items.recv() => first,
            () = system.inner.timers.sleep(BATCH_WAIT) => return Outcome::Reply(reply(Vec::new(), false)),
        };
        let (batch, is_last) = self.take_batch(first);
        if is_last {
            ctx.stop();
        }
        Outcome::Reply(reply(batch, is_last))
    }

    /// Takes the buffered items, beginning with `first`. Returns them and whether the stream is complete.
    fn take_batch(&mut self, first: Option<Produced<T>>) -> (Vec<T>, bool) {
        // The permits are kept until the batch is complete, because a fast producer could otherwise extend it forever.
        let mut batch = Vec::new();
        let mut permits = Vec::new();
        let mut next = first;
        while let Some(Produced::Item(item, permit)) = next {
            batch.push(item);
            permits.push(permit);
            next = match self.items.try_recv() {
                Err(mpsc::error::TryRecvError::Empty) => return (batch, false),
                received => received.ok(),
            };
        }
        self.failure = match next {
            Some(Produced::End(outcome)) => {
                outcome.err().map(|error| Error::Handler(format!("{}: {error}", self.producer)))
            }
            _ => Some(Error::ActorStopped {
                text: format!("{} {STREAM_INTERRUPTED}", self.producer),
                may_have_run: true,
            }),
        };
        (batch, self.failure.is_none())
    }
}

impl<T: Schema + Send + 'static> Handler<Next<T>> for Source<T> {
    async fn handle(&mut self, _: Next<T>, ctx: &mut Context<Self>) -> Outcome<(Vec<T>, bool)> {
        self.next(ctx, |items, is_last| (items, is_last)).await
    }
}

impl<T: Schema + Send + 'static> Handler<KeepAlive> for Source<T> {
    async fn handle(&mut self, _: KeepAlive, _: &mut Context<Self>) -> Outcome<()> {
        self.is_wanted = true;
        Outcome::Reply(())
    }
}

impl<T: Schema + Send + 'static> Handler<Check> for Source<T> {
    async fn handle(&mut self, _: Check, ctx: &mut Context<Self>) -> Outcome<()> {
        if !mem::take(&mut self.is_wanted) {
            ctx.stop();
        }
        Outcome::Reply(())
    }
}

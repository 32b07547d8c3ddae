//! Streams whose items have a type that is defined at run time. They use the same source and protocol as those of Rust.

use super::{ActorContext, AskOptions, Reference};
use crate::{
    data::{
        schema::Fingerprint,
        shape::Plain,
        value::{Type, Value, ValueType, put},
    },
    error::{Error, Result},
    runtime::{
        actor::{Handler, Outcome},
        binding::{DynamicHandler, DynamicMessage, MessageDefinition, MessageType},
        context::Context,
        core::ActorType,
        live::{
            runtime_actor,
            stream::{StreamSender, explain, keep_alive, source::Source},
        },
    },
};
use odeon_protocol::{
    Address,
    stream::{BATCH_TIMEOUT, NEXT_MESSAGE},
};
use std::{
    pin::Pin,
    sync::Arc,
    task::{self, Poll, ready},
};
use tokio::task::AbortHandle;

/// The type of a stream. It is never freed.
#[derive(Clone, Copy, Debug)]
pub struct StreamType {
    next: &'static MessageType,
    source: &'static ActorType,
}

impl StreamType {
    /// Defines the type. `batch` is a tuple of a list of items and a `bool`.
    #[must_use]
    pub fn new(item: &ValueType, batch: &'static ValueType) -> Self {
        let fingerprint = Fingerprint::new("odeon stream next").part("item", item.fingerprint).finish();
        let next = MessageType::new(MessageDefinition {
            name: NEXT_MESSAGE,
            former_names: &[],
            doc: "",
            body: Box::leak(Box::new(ValueType {
                name: NEXT_MESSAGE,
                ty: Type::Plain(Plain::Unit),
                fingerprint,
                has_foreign_json: false,
            })),
            reply: batch,
            is_idempotent: false,
            is_internal: false,
            validates_json: false,
        });
        let handler = DynamicHandler { message: next, reads: false, awaits: true };
        Self { next, source: ActorType::with_dynamic_handler::<Source<Vec<u8>>>(&handler) }
    }

    /// Opens a stream that the actor's newest task produces. The address is the reply to the ask.
    pub fn produce(self, actor: &ActorContext) -> Result<(Address, Producer)> {
        let head = actor.head();
        let (source, sender) = Source::new(head.label());
        let source = runtime_actor::start_as(&head.system, self.source, source)?;
        // A stream may never end.
        head.exempt_newest_task();
        Ok((source.address(), Producer { sender, _owed: head.with_extra(|extra| extra.owes.clone()) }))
    }

    /// Takes the stream whose source an ask has returned.
    #[must_use]
    pub fn consume(self, source: Reference) -> Consumer {
        Consumer { next: self.next, keep_alive: keep_alive(&source.0), source, batch: None }
    }
}

impl Handler<DynamicMessage> for Source<Vec<u8>> {
    async fn handle(&mut self, next: DynamicMessage, ctx: &mut Context<Self>) -> Outcome<Value> {
        let batch = |items: Vec<Vec<u8>>, is_last: bool| {
            let mut bytes = Vec::new();
            put(&mut bytes, &items.len());
            items.iter().for_each(|item| bytes.extend(item));
            bytes.push(is_last.into());
            Value::Typed(next.kind.reply, bytes)
        };
        self.next(ctx, batch).await
    }
}

/// The sending end of a stream. If it is dropped without [`Self::end`], the stream counts as interrupted.
#[derive(Debug)]
pub struct Producer {
    sender: StreamSender<Vec<u8>>,
    /// Makes a move wait for the stream.
    _owed: Arc<()>,
}

impl Producer {
    /// Sends an item, and waits while the consumer is behind.
    pub async fn send(&self, item: Vec<u8>) -> Result {
        self.sender.send(item).await
    }

    /// Completes the stream, or fails it with this text.
    pub fn end(&self, failure: Option<String>) {
        self.sender.end(failure.map_or(Ok(()), |text| Err(Error::other(text))));
    }

    /// Waits until the consumer has cancelled the stream or is lost.
    pub async fn cancelled(&self) {
        self.sender.cancelled().await;
    }
}

type PendingBatch = Pin<Box<dyn Future<Output = Result<Vec<u8>>> + Send>>;

/// The receiving end of a stream. Dropping it cancels the stream.
#[expect(missing_debug_implementations, reason = "it holds a future")]
pub struct Consumer {
    next: &'static MessageType,
    source: Reference,
    keep_alive: Option<AbortHandle>,
    /// It outlives a cancelled read, because its items would otherwise be lost.
    batch: Option<PendingBatch>,
}

impl Consumer {
    /// Returns the next batch as postcard. Drop the consumer after the last batch or an error.
    pub fn poll_batch(&mut self, cx: &mut task::Context<'_>) -> Poll<Result<Vec<u8>>> {
        let options = AskOptions { timeout: Some(BATCH_TIMEOUT), ..AskOptions::default() };
        let ask = || Box::pin(self.source.clone().ask(DynamicMessage::new(self.next, Vec::new()), options)) as _;
        let batch = ready!(self.batch.get_or_insert_with(ask).as_mut().poll(cx));
        self.batch = None;
        Poll::Ready(batch.map_err(explain))
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.keep_alive.iter().for_each(AbortHandle::abort);
        self.source.end(true);
    }
}

//! Inboxes and subscriptions, through which code outside of actors receives dynamic messages.

use super::{DynamicSystem, Reference};
use crate::{
    data::value::Value,
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler, HandlerTable, Outcome},
        binding::{DynamicHandler, DynamicMessage, MessageType},
        context::Context,
        core::{ActorType, activity::inspect},
        live::{
            Subscription,
            inbox::{pass_on, poll_inbox},
            runtime_actor::{self, INBOX_TYPE, NoCalls, Prebuilt},
        },
    },
};
use odeon_protocol::{Address, limits::INBOX_MESSAGES};
use std::{
    fmt,
    sync::Arc,
    task::{self, Poll, ready},
};
use tokio::sync::mpsc;

/// An inbox or a subscription. Dropping it closes it.
pub struct Receiver(Source);

enum Source {
    Inbox(mpsc::Receiver<Vec<u8>>, Reference),
    Topic { subscription: Subscription<Value>, name: Arc<str>, kind: &'static MessageType, system: DynamicSystem },
}

impl Receiver {
    /// Returns the number of messages that wait in an inbox, or 0 for a subscription.
    #[must_use]
    pub fn waiting(&self) -> usize {
        let Source::Inbox(messages, Reference(actor)) = &self.0 else { return 0 };
        let cell = actor.system().zip(actor.place()).and_then(|(system, place)| system.registry.get(place.serial));
        messages.len() + cell.map_or(0, |cell| inspect::unfinished_messages(cell.head()))
    }

    /// Returns the next message, or the number of publications that were missed. Returns `None` after the system has stopped.
    pub fn poll_next(&mut self, cx: &mut task::Context<'_>) -> Poll<Option<Result<Vec<u8>, u64>>> {
        Poll::Ready(match &mut self.0 {
            Source::Inbox(messages, _) => ready!(poll_inbox(messages, cx)).map(Ok),
            Source::Topic { subscription, name, kind, system } => ready!(subscription.poll(cx)).map(|next| {
                let read = next.map_err(|missed| missed.count)?.read_as(kind.body);
                read.map_err(|error| system.0.inner.topics.note_unreadable(name, &error))
            }),
        })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if let Source::Inbox(_, actor) = &self.0 {
            actor.0.end(true);
        }
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Receiver")
    }
}

impl DynamicSystem {
    /// Subscribes the program to a topic.
    pub async fn subscribe(self, name: Arc<str>, kind: &'static MessageType) -> Result<Receiver> {
        let subscription = Subscription::open(&self.0.inner, &name, kind.type_id).await?;
        Ok(Receiver(Source::Topic { subscription, name, kind, system: self }))
    }

    /// Creates an inbox, and returns its address too.
    pub fn inbox(&self, kind: &'static MessageType) -> Result<(Address, Receiver)> {
        if !kind.reply.ty.is_unit() {
            return Err(Error::Unsupported(format!("an inbox cannot receive {}, because it has a reply", kind.name)));
        }
        let handler = DynamicHandler { message: kind, reads: false, awaits: true };
        let actor_type = kind.inbox_type.get_or_init(|| ActorType::with_dynamic_handler::<InboxActor>(&handler));
        let (sender, messages) = mpsc::channel(INBOX_MESSAGES);
        let actor = Reference(runtime_actor::start_as(&self.0.inner, actor_type, InboxActor(sender))?);
        Ok((actor.address(), Receiver(Source::Inbox(messages, actor))))
    }
}

struct InboxActor(mpsc::Sender<Vec<u8>>);

impl Actor for InboxActor {
    type Args = Prebuilt<Self>;
    type Calls = NoCalls;
    const TYPE: &'static str = INBOX_TYPE;

    async fn start(prebuilt: Prebuilt<Self>, _: &mut Context<Self>) -> Result<Self> {
        prebuilt.into_actor()
    }

    fn handlers(_: &mut HandlerTable<Self>) {}
}

impl Handler<DynamicMessage> for InboxActor {
    async fn handle(&mut self, message: DynamicMessage, ctx: &mut Context<Self>) -> Outcome<Value> {
        pass_on(&self.0, message.bytes, Value::Typed(message.kind.reply, Vec::new()), &ctx.cell().head().system).await
    }
}

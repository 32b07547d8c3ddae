//! Topics, which deliver each published message to all subscribers in the cluster.

mod hub;
mod subscriber;

pub(crate) use hub::{OutgoingPublication, Publication, SubscriptionGuard, TopicHub};

use crate::{
    data::{message::Message, schema::Schema},
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler},
        context::Context,
        core::{
            AnyCell, current,
            envelope::{MessageTable, TellPath},
            saves::sends,
        },
        system::{System, SystemInner},
    },
};
use futures_core::Stream;
use odeon_transport::topics::LossyBuffer;
use std::{
    fmt,
    future::poll_fn,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{self, Poll, Waker, ready},
};
use subscriber::{ActorSubscriber, Subscriber};

/// A subscriber has lost messages of a topic, because it was too slow or could not be reached.
///
/// A [`Subscription`] yields it as an error. An actor receives it as a message if it has a handler for it, and otherwise a warning is
/// logged.
///
/// | subscriber | buffer | which messages are lost |
/// |---|---|---|
/// | an actor | its mailbox | the newest |
/// | a [`Subscription`] | 1,024 messages or 4 MiB | the oldest |
/// | a whole process or host | 8 MiB in the agent | the newest, which its subscribers learn with the next message |
///
/// Messages that were lost in a network partition or a failover are reported when the next message of the same publishing process arrives. A loss
/// before the first or after the last message that a subscriber gets from a process is not detected.
#[crate::message(name = "odeon.Missed", internal)]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("missed {count} messages of the topic {topic}")]
#[non_exhaustive]
pub struct Missed {
    /// The name of the topic.
    pub topic: String,
    /// The number of messages that were lost at this position.
    pub count: u64,
}

impl From<Missed> for Error {
    fn from(missed: Missed) -> Self {
        Self::other(missed)
    }
}

/// A handle for publishing messages of type `M` under a name, and for subscribing to them. It is cheap to clone.
///
/// One topic can carry several message types, and each subscriber gets only the type that it asked for. Publishers and subscribers of different
/// builds follow the rules of schema evolution. The plan of a deployment checks only the message types for which an actor has a handler.
///
/// # Limits
///
/// A topic's name has at most 512 bytes and no control characters. One host can subscribe to 262,144 topics. A message has at most 120 KiB. HTTP
/// clients and `odeon subscribe` get a message only if it fits in that size together with its JSON.
pub struct Topic<M> {
    system: Arc<SystemInner>,
    name: Arc<str>,
    message: PhantomData<fn(M)>,
}

impl System {
    /// Returns the topic with this name, such as `room/42`. Topics need not be created, and an unused one costs nothing.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Changed { cents: u64 }
    /// # async fn example(system: System) -> odeon::Result {
    /// let prices = system.topic::<Changed>("prices");
    /// let mut subscription = prices.subscribe().await?;
    /// prices.publish(Changed { cents: 250 })?;
    /// if let Some(Ok(changed)) = subscription.next().await {
    ///     println!("{} cents", changed.cents);
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn topic<M: Message>(&self, name: impl AsRef<str>) -> Topic<M> {
        Topic { system: self.inner.clone(), name: name.as_ref().into(), message: PhantomData }
    }
}

impl<M: Message> Topic<M> {
    /// Returns the topic's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends a message to the current subscribers on all hosts. It never waits for them, and the message is not stored.
    ///
    /// A durable actor publishes after the commit of its handler, and not at all if that handler is undone.
    ///
    /// The exception is a handler that asks after it has published. An actor with `within` publishes at once.
    ///
    /// Publishing succeeds even if there are no subscribers. The message crosses the network once for each host that has subscribers. You can
    /// retry after `Error::Full`.
    ///
    /// # Errors
    ///
    /// Returns `Error::TooBig` if the message exceeds 120 KiB, `Error::Full` if this host's agent is 8 MiB behind, and
    /// `Error::Unreachable` if the connection to the agent is lost. Also fails if the topic's name is invalid.
    pub fn publish(&self, message: M) -> Result {
        TopicHub::publish(&self.system, &self.name, &message, TellPath::<M>::to_any().table())
    }

    /// Subscribes outside of an actor. Once this has returned, the subscription receives the messages from every reachable host.
    ///
    /// It returns when the other hosts know of the subscription, or after two seconds if a host does not respond. [`Context::subscribe`] does the
    /// same.
    ///
    /// # Errors
    ///
    /// Fails if the topic's name is invalid, the host has too many topics, or the connection to the agent is lost.
    pub async fn subscribe(&self) -> Result<Subscription<M>> {
        Subscription::open(&self.system, &self.name, M::TYPE_ID).await
    }
}

impl<M> Clone for Topic<M> {
    fn clone(&self) -> Self {
        Self { system: self.system.clone(), name: self.name.clone(), message: PhantomData }
    }
}

impl<M: Message> fmt::Debug for Topic<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({} of {})", self.name, M::NAME)
    }
}

impl<A: Actor> Context<A> {
    /// Returns the topic with this name. See [`System::topic`].
    #[must_use]
    pub fn topic<M: Message>(&self, name: impl AsRef<str>) -> Topic<M> {
        self.system().topic(name)
    }

    /// Subscribes this actor to a topic, until it unsubscribes, exits or restarts. Subscribing again has no effect.
    ///
    /// Once this has returned, the actor receives the messages from every reachable host. Messages that find its mailbox full are lost,
    /// and [`Missed`] reports them.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Topic::subscribe`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Changed { cents: u64 }
    /// # #[derive(Default)] pub struct Ticker { cents: u64 }
    /// #[actor("shop.ticker")]
    /// impl Ticker {
    ///     async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
    ///         let prices = ctx.topic::<Changed>("prices");
    ///         ctx.subscribe(&prices).await
    ///     }
    ///
    ///     fn changed(&mut self, changed: Changed) {
    ///         self.cents = changed.cents;
    ///     }
    /// }
    /// ```
    pub async fn subscribe<M: Message>(&mut self, topic: &Topic<M>) -> Result
    where
        A: Handler<M>,
    {
        subscribe(&self.cell().shared_any(), &topic.name, TellPath::<M>::to_any().table()).await
    }

    /// Ends a subscription. The messages that are already in the mailbox are still handled.
    pub fn unsubscribe<M: Message>(&mut self, topic: &Topic<M>) {
        unsubscribe(&self.cell().shared_any(), &topic.name, M::TYPE_ID);
    }
}

/// Subscribes an actor to the messages of one type.
pub(crate) async fn subscribe(cell: &Arc<dyn AnyCell>, topic: &Arc<str>, message: &MessageTable) -> Result {
    let key = (topic.clone(), message.type_id);
    let head = cell.head();
    if !head.with_extra(|extra| extra.live.get_or_insert_default().interests.subscriptions.contains_key(&key)) {
        let subscriber = Subscriber::Actor(ActorSubscriber::new(cell, topic, message)?);
        let guard = TopicHub::add(&head.system, topic, subscriber)?;
        head.with_extra(|extra| extra.live.get_or_insert_default().interests.subscriptions.insert(key, guard));
    }
    let confirmed = head.system.backend().subscribe(topic.clone()).await;
    Ok(confirmed.inspect_err(|_| unsubscribe(cell, topic, message.type_id))?)
}

pub(crate) fn unsubscribe(cell: &Arc<dyn AnyCell>, topic: &Arc<str>, type_id: u64) {
    let key = (topic.clone(), type_id);
    drop(cell.head().with_extra(|extra| extra.live.as_mut()?.interests.subscriptions.remove(&key)));
}

/// The messages of a topic, in order for each publisher. Dropping it unsubscribes.
///
/// It buffers the newest 1,024 messages or 4 MiB. Older ones are dropped, and [`Missed`] takes their place.
///
/// It also implements `Stream`.
pub struct Subscription<M> {
    buffer: Arc<LossyBuffer<Arc<Publication>>>,
    guard: SubscriptionGuard,
    message: PhantomData<fn() -> M>,
}

impl<M: Message> Subscription<M> {
    /// Waits for the next message. After an error, the subscription continues. Returns `None` once the system has stopped.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<M, Missed>> {
        poll_fn(|cx| self.poll(cx)).await
    }

    /// Returns the next message if one is available, without waiting.
    pub fn try_next(&mut self) -> Option<Result<M, Missed>> {
        match self.poll_buffer(&task::Context::from_waker(Waker::noop())) {
            Poll::Ready(next) => next,
            Poll::Pending => None,
        }
    }
}

impl<M: Schema + 'static> Subscription<M> {
    pub(crate) async fn open(system: &Arc<SystemInner>, topic: &Arc<str>, type_id: u64) -> Result<Self> {
        let buffer = Arc::<LossyBuffer<_>>::default();
        let subscriber = Subscriber::Program { type_id, buffer: buffer.clone() };
        let guard = TopicHub::add(system, topic, subscriber)?;
        system.backend().subscribe(topic.clone()).await?;
        Ok(Self { buffer, guard, message: PhantomData })
    }

    pub(crate) fn poll(&self, cx: &task::Context<'_>) -> Poll<Option<Result<M, Missed>>> {
        let polled = self.poll_buffer(cx);
        if polled.is_pending() {
            sends::release_for_wait();
        }
        polled
    }

    fn poll_buffer(&self, cx: &task::Context<'_>) -> Poll<Option<Result<M, Missed>>> {
        let SubscriptionGuard { system, topic, .. } = &self.guard;
        let decode = |publication: Arc<Publication>| {
            let _here = current::enter_system(system);
            publication.written.read(&publication.body).map_err(|error| system.topics.note_unreadable(topic, &error))
        };
        let next = ready!(self.buffer.poll_next(cx));
        Poll::Ready(next.map(|next| next.and_then(decode).map_err(|count| Missed { topic: topic.to_string(), count })))
    }
}

impl<M: Message> Stream for Subscription<M> {
    type Item = Result<M, Missed>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll(cx)
    }
}

impl<M> fmt::Debug for Subscription<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subscription({})", self.guard.topic)
    }
}

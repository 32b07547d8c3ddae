//! The context that is passed to an actor's handlers and lifecycle hooks.

pub(crate) mod untyped;
mod workflow;

use crate::{
    clock,
    data::{message::Message, wire},
    error::Result,
    runtime::{
        actor::{Actor, Deferred, Forwarded, Handler, Outcome, Reply},
        core::{
            ActorType, CellPtr, Envelope, MessageOrigin, ReplyHandle, ReplyTo, current,
            envelope::{AskPath, TellPath},
            pipe::Pipe,
            saves::{LazyDeferral, SavePoint, sends},
            timers,
        },
        reference::{ActorRef, RawRef, Recipient},
        system::{Creation, System},
    },
};
use odeon_protocol::{Address, frame::Codec};
use std::{
    fmt,
    future::Future,
    pin::Pin,
    task::{self, Poll},
    time::Duration,
};

/// Gives an actor's handlers and hooks access to the runtime.
///
/// Use the context to get the actor's own name and reference, identify the sender of the current message, find or create other actors,
/// set timers and spawn tasks.
///
/// # Examples
///
/// ```
/// use odeon::prelude::*;
///
/// #[message]
/// pub struct Visit { page: String }
///
/// /// All pages of a site.
/// #[derive(Default)]
/// pub struct Site;
///
/// #[actor("web.site")]
/// impl Site {
///     async fn visit(&mut self, visit: Visit, ctx: &mut Context<Self>) -> odeon::Result<()> {
///         // The message starts the page's actor if it is not running.
///         ctx.named::<Page>(&visit.page).tell(visit).await?;
///         Ok(())
///     }
/// }
///
/// #[derive(Default)]
/// pub struct Page { visits: u64 }
///
/// #[actor("web.page", on_stop = dormant)]
/// impl Page {
///     fn visit(&mut self, _: Visit, ctx: &mut Context<Self>) {
///         self.visits += 1;
///         println!("{:?} on {}: {} visits", ctx.name(), ctx.host(), self.visits);
///     }
/// }
/// ```
pub struct Context<A: Actor> {
    cell: CellPtr<A>,
}

/// A handle to a timer. Pass it to `Context::cancel` to cancel the timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timer(u64);

impl<A: Actor> Context<A> {
    pub(crate) fn new(cell: CellPtr<A>) -> Self {
        Self { cell }
    }

    pub(crate) const fn cell(&self) -> &CellPtr<A> {
        &self.cell
    }

    /// Returns a reference to this actor. If the actor has a global name, the reference addresses it by that name.
    #[must_use]
    pub fn me(&self) -> ActorRef<A> {
        ActorRef::from_raw(RawRef::of_cell(self.cell.shared_any()))
    }

    /// Returns the system that this actor runs in.
    #[must_use]
    pub fn system(&self) -> System {
        System { inner: self.cell.head().system.clone() }
    }

    /// Returns this actor's key, which is its global name without the `<type>/` prefix.
    ///
    /// For example, the key of `poll.question/pizza` is `pizza`. A name without that prefix is returned unchanged. Returns `None` if
    /// the actor is anonymous.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        let name = self.global_name()?;
        Some(name.strip_prefix(A::TYPE).and_then(|rest| rest.strip_prefix('/')).unwrap_or(name))
    }

    /// Returns this actor's full global name, or `None` if the actor is anonymous.
    #[must_use]
    pub fn global_name(&self) -> Option<&str> {
        self.cell.head().identity.as_ref().map(|identity| &*identity.name)
    }

    /// Returns the key that was passed to `named`, which is the part of the global name after its first `/`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = String)] pub struct Greet;
    /// # #[derive(Default)] pub struct User;
    /// #[actor("chat.user")]
    /// impl User {
    ///     fn greet(&mut self, _: Greet, ctx: &mut Context<Self>) -> String {
    ///         format!("Hello, {}", ctx.key().unwrap_or("stranger"))
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        self.global_name()?.split_once('/').map(|(_, key)| key)
    }

    /// Returns the epoch under which this instance holds its global name, or zero if the actor is anonymous.
    ///
    /// Every later instance of the name has a higher epoch, so you can use it as a fencing token for writes to external systems.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.cell.head().instance_epoch()
    }

    /// Returns the address of the actor that sent the current message, or `None` if the sender is not an actor.
    #[must_use]
    pub fn sender(&self) -> Option<Address> {
        current::sender(self.cell.head())
    }

    /// Returns the address of the actor that created this one, or `None` if it was not created by an actor.
    #[must_use]
    pub fn parent(&self) -> Option<Address> {
        untyped::parent(self.cell.head())
    }

    /// Returns the name of the host that this actor runs on.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.cell.head().system.host
    }

    /// Returns the time left until the deadline of the current ask, or `None` if the current message is a tell.
    #[must_use]
    pub fn remaining(&self) -> Option<Duration> {
        let deadline = current::deadline(self.cell.head())?;
        Some(Duration::from_nanos(deadline.saturating_sub(clock::coarse())))
    }

    /// Returns a reference to the actor of type `B` with the given key. See [`System::named`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Visit { page: String }
    /// # #[derive(Default)] pub struct Page;
    /// # #[actor("web.page")] impl Page { fn visit(&mut self, _: Visit) {} }
    /// # #[derive(Default)] pub struct Site;
    /// #[actor("web.site")]
    /// impl Site {
    ///     async fn visit(&mut self, visit: Visit, ctx: &mut Context<Self>) -> odeon::Result {
    ///         let page = ctx.named::<Page>(&visit.page);
    ///         page.tell(visit).await?;
    ///         Ok(())
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn named<B: Actor>(&self, key: impl AsRef<str>) -> ActorRef<B> {
        self.system().named(key)
    }

    /// Returns a reference that never creates the actor. See [`System::existing`].
    #[must_use]
    pub fn existing<B: Actor>(&self, key: impl AsRef<str>) -> ActorRef<B> {
        self.system().existing(key)
    }

    /// Looks up the actor of type `B` with the given key, without creating it. See [`System::find`].
    ///
    /// # Errors
    ///
    /// Returns an error if the lookup cannot be completed, for example `Error::Unreachable` if the connection to the agent is lost.
    pub async fn find<B: Actor>(&self, key: impl AsRef<str> + Send) -> Result<Option<ActorRef<B>>> {
        self.system().find(key).await
    }

    /// Looks up an actor by its full global name, without creating it. See [`System::find_name`].
    ///
    /// # Errors
    ///
    /// Returns an error if the lookup cannot be completed, for example `Error::Unreachable` if the connection to the agent is lost.
    pub async fn find_name<B: Actor>(&self, name: &str) -> Result<Option<ActorRef<B>>> {
        self.system().find_name(name).await
    }

    /// Returns a builder that creates a child actor when it is awaited.
    ///
    /// This actor's `child_exited` hook is called when the child exits. An anonymous child is stopped when this actor exits, whereas a
    /// child with a global name keeps running.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Fetch { url: String }
    /// # #[derive(Default)] pub struct Fetcher;
    /// # #[actor("crawl.fetcher")] impl Fetcher { fn fetch(&mut self, _: Fetch) {} }
    /// # #[derive(Default)] pub struct Site;
    /// #[actor("crawl.site")]
    /// impl Site {
    ///     async fn fetch(&mut self, fetch: Fetch, ctx: &mut Context<Self>) -> odeon::Result {
    ///         let child = ctx.create::<Fetcher>(()).await?;
    ///         child.tell(fetch).await?;
    ///         Ok(())
    ///     }
    /// }
    /// ```
    pub fn create<B: Actor>(&self, args: B::Args) -> Creation<B> {
        let head = self.cell.head();
        Creation::new(head.system.clone(), ActorType::of::<B>(), Some(head.serial), args)
    }

    /// Returns a reference for sending messages of type `M` to the given address. See [`System::recipient`].
    #[must_use]
    pub fn recipient<M: Message>(&self, address: Address) -> Recipient<M> {
        self.system().recipient(address)
    }

    /// Sends `message` to this actor once every `period`, starting one period from now.
    ///
    /// Ticks do not accumulate. If the actor falls behind, it receives no further tick until it has handled the previous one. The timer
    /// is cancelled when the actor exits.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Flush;
    /// # #[derive(Default)] pub struct Batch { lines: Vec<String> }
    /// #[actor("log.batch")]
    /// impl Batch {
    ///     fn started(&mut self, ctx: &mut Context<Self>) {
    ///         ctx.every(Duration::from_secs(5), Flush);
    ///     }
    ///
    ///     fn flush(&mut self, _: Flush) {
    ///         self.lines.clear();
    ///     }
    /// }
    /// ```
    pub fn every<M: Message>(&mut self, period: Duration, message: M) -> Timer
    where
        A: Handler<M>,
    {
        let period = clock::nanos(period).max(1);
        self.set_timer(period, period, &message)
    }

    /// Sends `message` to this actor once, after the delay `span`. The timer is cancelled if the actor exits first.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Activity;
    /// # #[message] pub struct Close;
    /// # #[derive(Default)] pub struct Session { timer: Option<odeon::Timer> }
    /// #[actor("web.session")]
    /// impl Session {
    ///     fn activity(&mut self, _: Activity, ctx: &mut Context<Self>) {
    ///         if let Some(timer) = self.timer.take() {
    ///             ctx.cancel(timer);
    ///         }
    ///         self.timer = Some(ctx.after(Duration::from_secs(60), Close));
    ///     }
    ///
    ///     fn close(&mut self, _: Close, ctx: &mut Context<Self>) {
    ///         ctx.stop();
    ///     }
    /// }
    /// ```
    pub fn after<M: Message>(&mut self, span: Duration, message: M) -> Timer
    where
        A: Handler<M>,
    {
        self.set_timer(clock::nanos(span), 0, &message)
    }

    fn set_timer<M: Message>(&self, span: u64, period: u64, message: &M) -> Timer {
        match wire::write(Codec::Postcard, message) {
            Ok(body) => Timer(timers::set(&self.cell.shared_any(), M::TYPE_ID, body, span, period)),
            Err(error) => {
                tracing::error!(actor = A::TYPE, message = M::NAME, %error, "failed to set a timer");
                Timer(0)
            }
        }
    }

    /// Cancels a timer. If the timer's message is already in the mailbox, it is discarded.
    pub fn cancel(&mut self, timer: Timer) {
        self.cell.head().with_extra(|extra| extra.timers.cancel(timer.0));
    }

    /// Spawns a future that runs concurrently with this actor on the system's I/O threads.
    ///
    /// The future is aborted when the actor exits. Messages that it sends with `tell` have this actor as their sender.
    pub fn spawn<F>(&mut self, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.cell.head().saves.iter().for_each(|saves| saves.note_spawn());
        untyped::own_task(self.cell.head(), &untyped::spawn(self.cell.shared_any(), Box::pin(future)));
    }

    /// Runs a future beside the handlers, and sends its output to this actor as a message.
    ///
    /// To answer a slow request, put the `ReplyTo` from [`Self::reply_later`] into that message. The future is dropped if the actor exits,
    /// so use [`Self::run_task`] for work that has to survive a crash.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Refresh;
    /// # #[message] pub struct Fetched { cents: u64 }
    /// # #[derive(Default)] pub struct Price { cents: u64 }
    /// # async fn fetch_price() -> u64 { 100 }
    /// #[actor("shop.price")]
    /// impl Price {
    ///     fn refresh(&mut self, _: Refresh, ctx: &mut Context<Self>) {
    ///         ctx.pipe(async { Fetched { cents: fetch_price().await } });
    ///     }
    ///
    ///     fn fetched(&mut self, fetched: Fetched) {
    ///         self.cents = fetched.cents;
    ///     }
    /// }
    /// ```
    pub fn pipe<M: Message>(&mut self, future: impl Future<Output = M> + Send + 'static)
    where
        A: Handler<M>,
    {
        let pipe = Pipe::open(self.cell.shared_any());
        self.spawn(async move {
            let output = future.await;
            pipe.send(Envelope::tell::<A, M>(output, MessageOrigin::NOBODY));
        });
        // A move waits for the output while the actor can still handle it.
        self.cell.head().exempt_newest_task();
    }

    /// Stops this actor gracefully, after it has handled the messages that are already in its mailbox.
    pub fn stop(&mut self) {
        sends::stop_self(&self.cell.shared_any());
    }

    /// Sends `message` to another actor, whose reply becomes the reply to the current message.
    ///
    /// `message` can be the current message or a different one. Return the `Forwarded` value from the handler.
    ///
    /// This method never waits for mailbox capacity, because the sender of an ask is already waiting for the reply. A forwarded tell is
    /// returned with [`Error::Full`](crate::Error::Full) if 65,536 messages are already queued. To apply backpressure instead, use
    /// `to.tell(message).await`.
    ///
    /// A durable actor sends the message after the commit of this handler, unless its type has `within`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Visits { page: String }
    /// # #[derive(Default)] pub struct Page;
    /// # #[actor("web.page")] impl Page { fn visits(&mut self, _: Visits) -> u64 { 0 } }
    /// # #[derive(Default)] pub struct Site;
    /// #[actor("web.site")]
    /// impl Site {
    ///     fn visits(&mut self, visits: Visits, ctx: &mut Context<Self>) -> Forwarded {
    ///         let page = ctx.named::<Page>(&visits.page);
    ///         ctx.forward(&page, visits)
    ///     }
    /// }
    /// ```
    pub fn forward<B, M>(&mut self, to: &ActorRef<B>, message: M) -> Forwarded
    where
        B: Handler<M>,
        M: Message,
    {
        untyped::forward(self.cell.head(), to.raw(), message, TellPath::to::<B>(), AskPath::to::<B>());
        Forwarded(())
    }

    /// Defers the reply to the current message.
    ///
    /// Returns a `ReplyTo`, which can send the reply later from anywhere, and a [`Reply`], which the handler must return. The compiler
    /// therefore checks that `R` is the message's reply type.
    ///
    /// To reply at once in another branch of the handler, return [`Reply::now`]. The caller's timeout still applies.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = String)] pub struct Wait;
    /// # #[message] pub struct Announce { text: String }
    /// # #[derive(Default)] pub struct Board { waiting: Vec<ReplyTo<String>> }
    /// #[actor("news.board")]
    /// impl Board {
    ///     fn wait(&mut self, _: Wait, ctx: &mut Context<Self>) -> odeon::Reply<String> {
    ///         let (reply_to, later) = ctx.reply_later();
    ///         self.waiting.push(reply_to);
    ///         later
    ///     }
    ///
    ///     fn announce(&mut self, announce: Announce) {
    ///         for reply_to in self.waiting.drain(..) {
    ///             reply_to.send(announce.text.clone());
    ///         }
    ///     }
    /// }
    /// ```
    pub fn reply_later<R>(&mut self) -> (ReplyTo<R>, Reply<R>)
    where
        R: serde::Serialize + Send + 'static,
    {
        (self.defer().0, Reply(Outcome::Deferred))
    }

    /// Does the same as [`Self::reply_later`], but checks the type of the reply only at run time.
    ///
    /// Returns a `ReplyTo`, which can send the reply later from anywhere, and a `Deferred` value, which the handler must return.
    pub fn defer<R>(&mut self) -> (ReplyTo<R>, Deferred)
    where
        R: serde::Serialize + Send + 'static,
    {
        let mut handle: ReplyHandle = current::take_reply(self.cell.head());
        let lazy = if let Some(saves) = self.cell.head().always_saves() {
            handle = saves.hold_deferred(handle);
            None
        } else {
            self.cell.head().saves.as_ref().map(LazyDeferral::new)
        };
        let owed = self.cell.head().with_extra(|extra| extra.owes.clone());
        (ReplyTo::new(handle).owed(owed, lazy), Deferred(()))
    }

    /// Saves the current state of this durable actor immediately: `ctx.save(self).await?`.
    ///
    /// The returned future completes once the state is persisted. If the handler fails later, it is undone only to this point,
    /// and its delivery, reminder or task outcome counts as handled. Without this method, changes are saved after the handler.
    ///
    /// In `start`, the stored state has not been loaded yet, so the future completes at once. The save then follows the load, and the
    /// actor does not start if it fails.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if the actor type is not durable, or if the actor has no global name. If the state cannot be persisted,
    /// returns the cause, for example `Error::NoQuorum`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Print;
    /// # #[data] #[derive(Default)] pub struct Invoices { last_number: u64 }
    /// #[actor("shop.invoices", durable)]
    /// impl Invoices {
    ///     async fn print(&mut self, _: Print, ctx: &mut Context<Self>) -> odeon::Result {
    ///         self.last_number += 1;
    ///         // Once this returns, no crash can cause the number to be used again.
    ///         ctx.save(self).await?;
    ///         println!("invoice {}", self.last_number);
    ///         Ok(())
    ///     }
    /// }
    /// ```
    pub fn save(&self, actor: &A) -> impl Future<Output = Result> + Send + use<A> {
        untyped::save(&self.cell.shared_any(), actor, SavePoint::MidHandler)
    }

    /// Yields to the scheduler, so that other actors can run before this handler continues.
    pub fn yield_now(&mut self) -> impl Future<Output = ()> + Send + use<A> {
        YieldNow { yielded: false }
    }
}

impl<A: Actor> fmt::Debug for Context<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({})", self.cell.head().label())
    }
}

struct YieldNow {
    yielded: bool,
}

impl Future for YieldNow {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

//! The traits that define an actor, its message handlers and its lifecycle hooks.

use crate::{
    data::{message::Message, schema::Schema},
    error::{Error, Result},
    runtime::{
        context::Context,
        core::HandlerEntry,
        reference::RawRef,
        state::Durable,
        supervision::{ChildExited, Options, Returned},
        task::{TaskHandler, TaskKind},
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::{fmt::Display, future::Future, future::ready, marker::PhantomData};

/// Lists which hooks of an actor type may await. See [`Handler::AWAITS`](crate::Handler::AWAITS).
#[derive(Clone, Copy, Debug)]
pub struct AsyncHooks {
    /// Whether `stopping` may await.
    pub stopping: bool,
    /// Whether `returned` may await.
    pub returned: bool,
    /// Whether `child_exited` may await.
    pub child_exited: bool,
}

/// A type that owns state and handles messages one at a time.
///
/// You normally do not implement this trait by hand. Putting `#[actor("type.name")]` on an `impl` block generates this implementation
/// and one [`Handler`] implementation for each message.
///
/// # Creation
///
/// A first message that is refused, or whose handler is undone, creates no durable actor. Its `start` and `started` run, and Odeon then deletes
/// the actor again. The same holds if the handler panics, or if the process dies before the commit.
///
/// The actor stays if `started` has made a delivery, started a task or saved. It also stays if a handler of a type with `within` fails, because
/// that handler is not undone.
///
/// The idempotency key of such a first message is still stored, in a record that no list shows. When the key ends, `start` and `started` run once
/// more, and the record is deleted.
///
/// # Idle actors
///
/// A durable actor with `idle` is deactivated when it has had no message for that long. The manual's page "Life cycle of an actor" lists what
/// prevents this. An actor that is not running is in one of three tiers. A *grant* is the right of one host to run a global name.
///
/// | tier | what is in memory | cost of the next message |
/// |---|---|---|
/// | deactivated | its address on one host, and a record in the name directory on every host | one read of the store, and no write |
/// | dormant | the record | a new grant, and two writes to the store |
/// | archived | nothing | the same as for a dormant actor |
///
/// `odeon names` shows all three tiers as `dormant`, with the last host that ran the actor. `odeon actors` and the actor counts of hosts include
/// only running actors.
///
/// ## Deactivation
///
/// The next message reactivates a deactivated actor on the same host. Odeon calls `start`, loads the state and calls `started`. The new instance
/// has a higher [`Context::epoch`], but `odeon names` keeps showing the epoch of the grant's first instance.
///
/// A grant covers 64 instances, and the last of them becomes dormant when it is idle. An idle actor also skips the first tier if it has a parent
/// or a process of its own.
///
/// If a reactivation fails, for example because the store has a different state, the name gets a new grant and the actor starts again. `start`
/// and `started` can therefore run twice before a sender receives their error.
///
/// A drain, a rollout, a restart of the worker and `odeon stop` make a deactivated actor dormant without starting it. Rebalancing starts the
/// deactivated actors that it moves, and so does the loss of their host. They are then deactivated again. A deactivated actor does not count as
/// running, so `odeon state forget` needs no `odeon stop` first.
///
/// ## Archiving
///
/// Messages, `find`, `odeon move` and `odeon state forget` treat an archived actor like any dormant actor. With `--dormant-max 0`, each actor is
/// archived as soon as it is deactivated. If the name directory has more dormant records than the leader's `--dormant-max`, the leader archives
/// the surplus.
///
/// Once a cluster has archived an actor, looking up an unknown name of the form `type/key` also reads the store. That lookup fails while the
/// store is unavailable.
///
/// `odeon names` lists up to 100,000 archived actors, with an empty host and with `"archived": true` in JSON. It leaves them out while the store
/// is unavailable. `odeon state list` lists all states. `odeon status` and `odeon backup` count archived actors among the states, but not among
/// the names. An imported state gets a dormant record again.
///
/// # Expiry
///
/// An actor with `expire` never expires early, but it can expire 1 % late. Reads therefore cause at most one save in each hundredth of `expire`.
/// An actor may expire right after its last one-time reminder has fired. `odeon inspect` shows the time of expiry, and does not count as a use.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor",
    note = "write `#[actor(\"crate.type\")]` above the `impl` block with its handlers"
)]
pub trait Actor: Sized + Send + 'static {
    /// The arguments that are passed to `start`.
    type Args: Schema + Serialize + DeserializeOwned + Send + 'static;
    /// The generated methods that are available on references to this actor.
    type Calls: Calls<Self>;
    /// The name of the actor type, for example `poll.question`. It must be the same in every process.
    const TYPE: &'static str;

    /// The name in the attribute and the later former names of a type with `was`. [`Self::TYPE`] is then its oldest name.
    #[doc(hidden)]
    const TYPE_ALIASES: &'static [&'static str] = &[];

    /// The hooks that may await. `#[actor]` sets this.
    #[doc(hidden)]
    const ASYNC_HOOKS: AsyncHooks = AsyncHooks { stopping: true, returned: true, child_exited: true };

    /// Whether [`Self::returned`] takes rejected deliveries. Otherwise they are kept for an operator. `#[actor]` sets this.
    const HAS_RETURNED_HOOK: bool = true;

    /// Returns the options that this actor type declares.
    #[must_use]
    fn options() -> Options {
        Options::default()
    }

    /// Converts the key of a global name into the actor's arguments. This is called when a message starts the actor.
    ///
    /// # Errors
    ///
    /// Returns `Error::StartFailed` if the key is invalid or the arguments cannot be built from a key.
    fn args_from_key(key: &str) -> Result<Self::Args> {
        Err(Error::StartFailed(format!(
            "{}/{key}: a message cannot start this actor, because its arguments cannot be built from a key. \
             Create the actor first",
            Self::TYPE
        )))
    }

    /// Constructs the actor.
    ///
    /// If this returns an error, the actor exits without handling any message. Returning [`Error::NotFound`] also removes its global
    /// name.
    fn start(args: Self::Args, ctx: &mut Context<Self>) -> impl Future<Output = Result<Self>> + Send;

    /// Runs after `start` and before the first message is handled.
    fn started(&mut self, ctx: &mut Context<Self>) -> impl Future<Output = Result> + Send {
        let _ = ctx;
        ready(Ok(()))
    }

    /// Runs after the last message when the actor stops gracefully. It does not run if the actor is killed or panics.
    fn stopping(&mut self, ctx: &mut Context<Self>) -> impl Future<Output = Result> + Send {
        let _ = ctx;
        ready(Ok(()))
    }

    /// Runs when a message that this actor sent with `tell` is returned. The default implementation logs it at debug level.
    fn returned(&mut self, back: Returned, ctx: &mut Context<Self>) -> impl Future<Output = Result> + Send {
        let _ = ctx;
        log_returned(Self::TYPE, &back);
        ready(Ok(()))
    }

    /// Runs when a child of this actor exits. The default implementation does nothing.
    fn child_exited(&mut self, exit: ChildExited, ctx: &mut Context<Self>) -> impl Future<Output = Result> + Send {
        let _ = (exit, ctx);
        ready(Ok(()))
    }

    /// Returns a description of the state that is persisted under the actor's global name, or `None` if the type is not durable.
    ///
    /// Every instance is first constructed by `start`. The saved state then overwrites the initial state, and `started` runs.
    #[must_use]
    fn durable() -> Option<Durable<Self>> {
        None
    }

    /// Registers the actor's handlers by calling `table.add::<M>()` for each message type `M`.
    fn handlers(table: &mut HandlerTable<Self>);
}

fn log_returned(actor: &str, back: &Returned) {
    tracing::debug!(actor, to = %back.to(), reason = %back.reason(), text = back.text(), "a message was returned");
}

/// An actor that handles messages of type `M`.
#[diagnostic::on_unimplemented(
    message = "actor `{Self}` does not handle `{M}`",
    label = "no handler for this message",
    note = "add a `fn(&mut self, {M})` to its `#[actor]` block"
)]
pub trait Handler<M: Message>: Actor {
    /// Whether the handler is read-only, so that no save is needed after it. `#[actor]` sets this for handlers that take `&self`.
    const READS: bool = false;

    /// Whether the handler may await. Before such a handler, a durable actor serializes its unsaved changes, so that they can be
    /// saved while it waits. `#[actor]` sets this to `false` for handlers that are not `async`.
    const AWAITS: bool = true;

    /// Handles one message.
    fn handle(&mut self, message: M, ctx: &mut Context<Self>) -> impl Future<Output = Outcome<M::Reply>> + Send;
}

/// The per-message methods of a reference to actor `A`. `#[actor]` implements this for a generated wrapper around a [`RawRef`].
#[doc(hidden)]
pub trait Calls<A>: Clone + Send + Sync + 'static {
    /// Wraps an untyped reference.
    fn new(raw: RawRef) -> Self;
    /// Returns the wrapped reference.
    fn raw(&self) -> &RawRef;
}

/// The outcome of a handler.
#[derive(Debug)]
#[non_exhaustive]
pub enum Outcome<R> {
    /// The handler returned this reply.
    Reply(R),
    /// The handler forwarded the message, so another actor will reply.
    Forwarded,
    /// The handler deferred the reply, so a `ReplyTo` will send it later.
    Deferred,
    /// The handler failed with this error text.
    Failed(String),
}

/// The value that a handler returns after calling `Context::forward`. The caller receives the other actor's reply.
#[derive(Debug)]
#[must_use = "return this value from the handler that forwards the message"]
pub struct Forwarded(pub(crate) ());

/// The value that a handler returns after calling `Context::defer`. The reply is sent later through the `ReplyTo`.
#[derive(Debug)]
#[must_use = "return this value from the handler that defers its reply"]
pub struct Deferred(pub(crate) ());

/// The return type of a handler that replies later, or that decides each time how to reply.
///
/// Get one from [`Context::reply_later`] or [`Reply::now`], or convert a [`Forwarded`] with `into`.
#[derive(Debug)]
#[must_use = "return this value from the handler"]
pub struct Reply<R>(pub(crate) Outcome<R>);

impl<R> Reply<R> {
    /// Replies when the handler returns.
    pub const fn now(reply: R) -> Self {
        Self(Outcome::Reply(reply))
    }
}

impl<R> From<Forwarded> for Reply<R> {
    fn from(_: Forwarded) -> Self {
        Self(Outcome::Forwarded)
    }
}

impl<R> IntoOutcome<R, marker::Elsewhere> for Reply<R> {
    fn into_outcome(self) -> Outcome<R> {
        self.0
    }
}

/// A valid return type for a handler: the reply, [`Reply`], [`Forwarded`], [`Deferred`], or a `Result` of one of these.
///
/// The `Marker` parameter only distinguishes the implementations, and the compiler always infers it.
#[diagnostic::on_unimplemented(
    message = "a handler of a message with reply `{R}` cannot return `{Self}`",
    note = "declare the type of the reply on the message: `#[message(reply = Type)]`",
    note = "or return `{R}`, `odeon::Reply<{R}>` (to reply at once or later), `Forwarded`, `Deferred`, or a `Result` of one of them whose error is `Display`"
)]
pub trait IntoOutcome<R, Marker> {
    /// Converts the handler's return value into an outcome.
    fn into_outcome(self) -> Outcome<R>;
}

/// Marker types that distinguish the implementations of [`IntoOutcome`].
#[doc(hidden)]
pub mod marker {
    #[derive(Debug)]
    pub struct Value;
    #[derive(Debug)]
    pub struct Elsewhere;
    #[derive(Debug)]
    pub struct Tried<K>(std::marker::PhantomData<K>);
}

impl<R> IntoOutcome<R, marker::Value> for R {
    fn into_outcome(self) -> Outcome<R> {
        Outcome::Reply(self)
    }
}

impl<R> IntoOutcome<R, marker::Elsewhere> for Forwarded {
    fn into_outcome(self) -> Outcome<R> {
        Outcome::Forwarded
    }
}

impl<R> IntoOutcome<R, marker::Elsewhere> for Deferred {
    fn into_outcome(self) -> Outcome<R> {
        Outcome::Deferred
    }
}

impl<R, K, T: IntoOutcome<R, K>, E: Display> IntoOutcome<R, marker::Tried<K>> for std::result::Result<T, E> {
    fn into_outcome(self) -> Outcome<R> {
        match self {
            Ok(value) => value.into_outcome(),
            Err(error) => Outcome::Failed(error.to_string()),
        }
    }
}

/// The message types that an actor type handles. [`Actor::handlers`] fills this table.
#[derive(Debug)]
#[doc(hidden)]
pub struct HandlerTable<A> {
    pub(crate) entries: Vec<HandlerEntry>,
    pub(crate) tasks: Vec<TaskKind>,
    actor: PhantomData<fn(A)>,
}

impl<A: Actor> HandlerTable<A> {
    pub(crate) fn of_actor() -> Self {
        let mut table = Self { entries: Vec::new(), tasks: Vec::new(), actor: PhantomData };
        A::handlers(&mut table);
        table
    }

    /// Registers the actor's task with the input `M`. `#[actor]` calls this.
    #[doc(hidden)]
    pub fn add_task<M: Message>(&mut self)
    where
        A: TaskHandler<M>,
    {
        self.tasks.push(TaskKind::of::<A, M>());
    }

    /// Registers the actor's handler for messages of type `M`.
    pub fn add<M: Message>(&mut self) -> &mut Self
    where
        A: Handler<M>,
    {
        self.entries.push(HandlerEntry::of::<A, M>());
        self
    }
}

//! The handle through which a program uses actors, either standalone or as part of a convention (cluster).

mod blocks;
mod creation;
mod deploy;
mod hosts;
mod inner;
mod letters;
mod life_cycle;
mod returns;
mod shutdown;
mod states;

pub use creation::{Create, Creation};
pub use deploy::{Deploy, Deployed, Rollout};
pub use hosts::{Host, HostChange, Hosts};
pub(crate) use inner::{ServicePhase, SystemConfig, SystemInner, own_serial};
pub use letters::DeadLetters;
pub use life_cycle::Keys;
pub use returns::ReturnedMessages;
pub use states::{SavedStates, States};

use crate::{
    data::message::Message,
    error::{Error, Result, panic_text},
    runtime::{
        actor::Actor,
        core::{ActorType, cell, current, saves::sends},
        reference::{ActorRef, RawRef, Recipient},
    },
};
use odeon_protocol::{Address, Direct, control::Value, erase::boxed};
use std::{
    fmt,
    future::Future,
    net::TcpListener,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::Path,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{self, Poll},
};

/// A handle to an actor system, used to create, find and stop actors.
///
/// The handle is cheap to clone, and all clones refer to the same system. The system runs until you call [`System::stop`].
///
/// # Examples
///
/// ```no_run
/// use odeon::prelude::*;
/// # #[message(reply = u64)] pub struct Count;
/// # #[derive(Default)] pub struct Counter { count: u64 }
/// # #[actor("counter.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
///
/// # #[tokio::main]
/// async fn main() -> odeon::Result {
///     // A client of this host's agent: it runs no actors itself.
///     let system = System::connect().await?;
///     println!("{} visits", system.named::<Counter>("visits").ask(Count).await?);
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct System {
    pub(crate) inner: Arc<SystemInner>,
}

impl System {
    /// Adds a capability to this process's host. Placement requirements are checked against the host's capabilities.
    #[must_use]
    pub fn capability(self, key: &str, value: impl Into<Capability>) -> Self {
        self.inner.capabilities.write().insert(key.to_owned(), value.into().0);
        self
    }

    /// Persists the states of durable actors in `folder`, so that a later run of the program can load them.
    ///
    /// A damaged file is logged, and only its own actor fails to start.
    ///
    /// # Errors
    ///
    /// Fails if the folder cannot be used, another program is using it, or this system already has a folder. Also fails if a
    /// registered type seems to rename a stored field without `was`, unless `ODEON_ALLOW_DATA_LOSS=1` is set.
    /// Returns `Error::Unsupported` if the system is connected to an agent, because the agent stores the states.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # fn example() -> odeon::Result {
    /// let system = System::local().keep_states_in("states")?;
    /// # Ok(()) }
    /// ```
    pub fn keep_states_in(self, folder: impl AsRef<Path>) -> Result<Self> {
        self.inner.backend().keep_states_in(folder.as_ref())?;
        Ok(self)
    }

    /// Keeps the states of durable actors in memory, so that they last only as long as this system.
    ///
    /// It has no effect if the system has a state folder or is connected to an agent.
    ///
    /// # Examples
    ///
    /// ```
    /// let system = odeon::System::local().in_memory();
    /// ```
    #[must_use]
    pub fn in_memory(self) -> Self {
        self.inner.backend().allow_states_in_memory();
        self
    }

    /// Registers an actor type, so that references and creation requests that identify the type by name can be resolved.
    #[must_use]
    pub fn register<A: Actor>(self) -> Self {
        self.inner.register_type(ActorType::of::<A>());
        self
    }

    /// Sets whether every message is serialized and deserialized on delivery, even within this process.
    #[must_use]
    pub fn restless(self, restless: bool) -> Self {
        self.inner.restless.store(restless, Ordering::Relaxed);
        self
    }

    /// Returns a reference to the actor of type `A` with the given key. Its global name is `<type>/<key>`.
    ///
    /// This method only builds the reference, so it cannot fail. The first message starts the actor if it is not running.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example(system: System) -> odeon::Result {
    /// let visits = system.named::<Counter>("visits");
    /// println!("{} visits", visits.ask(Count).await?);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn named<A: Actor>(&self, key: impl AsRef<str>) -> ActorRef<A> {
        self.inner.register_type(ActorType::of::<A>());
        let name = format!("{}/{}", A::TYPE, key.as_ref());
        ActorRef::from_raw(RawRef::bound(&self.inner, Address::named(name, true)))
    }

    /// Looks up the actor of type `A` with the given key, without creating it. Returns `None` if there is no such actor.
    ///
    /// # Errors
    ///
    /// Returns an error if the lookup cannot be completed, for example `Error::Unreachable` if the connection to the agent is lost.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example(system: System) -> odeon::Result {
    /// if let Some(visits) = system.find::<Counter>("visits").await? {
    ///     println!("{} visits", visits.ask(Count).await?);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn find<A: Actor>(&self, key: impl AsRef<str>) -> Result<Option<ActorRef<A>>> {
        self.find_name(&format!("{}/{}", A::TYPE, key.as_ref())).await
    }

    /// Looks up an actor by its full global name, without creating it. Returns `None` if there is no such actor.
    ///
    /// # Errors
    ///
    /// Returns an error if the lookup cannot be completed, for example `Error::Unreachable` if the connection to the agent is lost.
    pub async fn find_name<A: Actor>(&self, name: &str) -> Result<Option<ActorRef<A>>> {
        self.inner.register_type(ActorType::of::<A>());
        Ok(self.find_raw(name).await?.map(ActorRef::from_raw))
    }

    pub(crate) async fn find_raw(&self, name: &str) -> Result<Option<RawRef>> {
        let address = match self.inner.backend().find_cached(name) {
            Some(address) => Some(address),
            None => self.inner.backend().find(name.into()).await?.map(|placed| placed.address),
        };
        Ok(address.map(|address| RawRef::bound(&self.inner, address)))
    }

    /// Removes a global name that no running actor holds, together with the arguments and options that it was created with.
    ///
    /// This applies to names whose actor is dormant or has no host that meets its requirements. Dormant names are otherwise kept
    /// indefinitely, and a convention (cluster) can hold at most 1,048,576 names.
    ///
    /// This also deletes the durable state that is saved under the name.
    ///
    /// Returns `true` if the name is now free. Returns `false` if an actor holds the name, in which case you must stop that actor
    /// first.
    ///
    /// # Errors
    ///
    /// Returns an error if the outcome is unknown because the voters have no quorum (`Error::NoQuorum`) or the connection to the agent
    /// is lost (`Error::Unreachable`). Returns `Error::Unsupported` if the state has unfinished deliveries or tasks, which
    /// [`delete`](Self::delete) finishes first.
    pub async fn forget_name(&self, name: &str) -> Result<bool> {
        Ok(self.inner.backend().forget(name.into()).await?)
    }

    /// Returns a builder that creates an actor when it is awaited. Use the builder's methods to set a name, placement or other options.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example(system: System) -> odeon::Result {
    /// let anonymous = system.create::<Counter>(()).await?;
    /// let elsewhere = system.create::<Counter>(()).on("host-2").await?;
    /// # Ok(()) }
    /// ```
    pub fn create<A: Actor>(&self, args: A::Args) -> Creation<A> {
        Creation::new(self.inner.clone(), ActorType::of::<A>(), None, args)
    }

    /// Returns a typed reference to the actor at `address`.
    #[must_use]
    pub fn reference<A: Actor>(&self, address: Address) -> ActorRef<A> {
        self.inner.register_type(ActorType::of::<A>());
        ActorRef::from_raw(RawRef::bound(&self.inner, address))
    }

    /// Returns a reference for sending messages of type `M` to the actor at `address`.
    #[must_use]
    pub fn recipient<M: Message>(&self, address: Address) -> Recipient<M> {
        Recipient::from_raw(RawRef::bound(&self.inner, address))
    }

    /// Returns a copy of `reference` that is bound to this system. Use this for references that were deserialized outside a system.
    #[must_use]
    pub fn bind<A: Actor>(&self, reference: &ActorRef<A>) -> ActorRef<A> {
        self.reference(reference.address())
    }

    /// Stops the actor at `target` gracefully, or kills it if `kill` is `true`.
    pub fn end(&self, target: &Address, kill: bool) {
        sends::end(&RawRef::bound(&self.inner, target.clone()), kill);
    }

    /// Returns the name of this host.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.inner.host
    }

    /// Takes the listening socket with the given name, which the agent or `worker!` has bound. Each socket can be taken only once.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if no socket has this name or the socket has already been taken.
    pub fn listener(&self, name: &str) -> Result<tokio::net::TcpListener> {
        let listener = self.inner.listeners.lock().remove(name).ok_or_else(|| {
            Error::other(format!(
                "there is no listening socket {name:?}. Declare it with `.listen({name:?}, ..)`, and take it only once"
            ))
        })?;
        listener.set_nonblocking(true)?;
        let _tokio = self.inner.tokio.enter();
        Ok(tokio::net::TcpListener::from_std(listener)?)
    }

    /// Returns a future that completes when the system begins to stop. You can pass it to a server's `with_graceful_shutdown`.
    ///
    /// In a deployed worker, the future also completes when another version has taken over serving.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.inner.ends_service.store(true, std::sync::atomic::Ordering::Relaxed);
        let mut stopping = self.inner.stopping.subscribe();
        let mut service = self.inner.service.subscribe();
        async move {
            // An error means that the system was dropped, which also counts as stopping.
            tokio::select! {
                _ = stopping.wait_for(|stopping| *stopping) => {}
                _ = service.wait_for(|phase| *phase == ServicePhase::Retired) => {}
            }
        }
    }

    /// Stops all actors in this process after they have handled their queued messages, and then stops the system.
    ///
    /// After 9 seconds, the actors skip their remaining messages, which are returned. After 10 seconds they are killed. When an actor
    /// calls this method, it returns without waiting, because the calling actor is stopped too.
    ///
    /// # Panics
    ///
    /// Panics where [`System::try_stop`] fails, so that a program that has lost messages does not exit with success.
    pub async fn stop(&self) {
        if let Err(error) = self.try_stop().await {
            panic!("{error}");
        }
    }

    /// Stops the system like [`System::stop`], and returns whether its last messages have reached the agent.
    ///
    /// # Errors
    ///
    /// Returns `Error::Unreachable` if messages are queued, and the agent exits or does not read them within 10 seconds. The system has
    /// stopped all the same.
    pub async fn try_stop(&self) -> Result {
        let inner = self.inner.clone();
        if current::serial(&inner).is_none() {
            return inner.stop(None).await;
        }
        drop(self.inner.tokio.spawn(boxed(async move { inner.stop_and_log(None).await })));
        Ok(())
    }

    /// Spawns a future on this system's I/O threads. It runs until it completes or the system has stopped.
    ///
    /// A panic in the future is counted and logged, even if the join handle is never awaited.
    pub fn spawn<F>(&self, future: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.inner.tokio.spawn(SpawnedFuture { system: self.inner.clone(), future: Box::pin(future) })
    }

    /// Returns a snapshot of this system's statistics.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.inner.stats()
    }

    pub(crate) fn add_listener(&self, name: &str, listener: TcpListener) {
        self.inner.listeners.lock().insert(name.to_owned(), listener);
    }
}

/// See [`System::spawn`].
struct SpawnedFuture<T> {
    system: Arc<SystemInner>,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
}

impl<T> Future for SpawnedFuture<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<T> {
        let polled = catch_unwind(AssertUnwindSafe(|| self.future.as_mut().poll(cx)));
        polled.unwrap_or_else(|panic| {
            self.system.counters.panics.fetch_add(1, Ordering::Relaxed);
            tracing::error!(panic = panic_text(&*panic), "a task panicked");
            resume_unwind(panic)
        })
    }
}

impl fmt::Debug for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Direct { node, boot, .. } = self.inner.place(Default::default());
        write!(f, "System({}, {node}.{boot})", self.inner.host)
    }
}

/// A snapshot of a system's counters and gauges, returned by `System::stats`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The number of actors that are currently alive.
    pub actors: u64,
    /// The number of messages that are currently queued.
    pub waiting: u64,
    /// The number of handler calls that returned an error.
    pub failed: u64,
    /// The number of handler and hook calls that panicked.
    pub panics: u64,
    /// The number of actor restarts.
    pub restarts: u64,
    /// The number of asks that timed out before their handler started.
    pub late: u64,
    /// The number of messages returned to this process, because they were not handled or were tells whose handler failed.
    pub dead_letters: u64,
    /// The number of returned tells whose sender was not notified, because it had exited or nothing consumed [`System::returned`].
    pub unheard: u64,
    /// The number of times that a handler was detected blocking its thread.
    pub blocking: u64,
    /// The number of sender-receiver pairs with messages in flight to or from another process, plus the number of asks from other
    /// processes that this process has yet to reply to.
    pub flows: u64,
    /// The number of messages sent to other processes. This is the sum of `settled`, `returned`, `unsettled` and `outstanding`.
    pub accepted: u64,
    /// The number of `accepted` messages that their receiver has finished handling or replied to.
    pub settled: u64,
    /// The number of `accepted` messages that were returned.
    pub returned: u64,
    /// The number of `accepted` messages whose outcome will never be known, because the receiver's process or host was lost.
    pub unsettled: u64,
    /// The number of `accepted` messages that are still in flight.
    pub outstanding: u64,
    /// The number of messages received from other processes. This is the sum of `handled`, `given_back` and those still in progress.
    pub taken: u64,
    /// The number of `taken` messages whose handler has finished or that were replied to.
    pub handled: u64,
    /// The number of `taken` messages that were sent back, because they were not handled or were tells whose handler failed.
    pub given_back: u64,
}

/// The value of a host capability: a boolean, a number or a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capability(pub(crate) Value);

impl From<bool> for Capability {
    fn from(value: bool) -> Self {
        Self(Value::Bool(value))
    }
}

impl Capability {
    /// Returns the value if it is a boolean.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        if let Value::Bool(value) = self.0 { Some(value) } else { None }
    }

    /// Returns the value if it is a number.
    #[must_use]
    pub fn as_number(&self) -> Option<f64> {
        if let Value::Micros(micros) = self.0 { Some(micros as f64 / 1e6) } else { None }
    }

    /// Returns the value if it is a string.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.0 { Some(text) } else { None }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl From<$number> for Capability {
            fn from(value: $number) -> Self {
                Self(Value::Micros(i64::from(value).saturating_mul(1_000_000)))
            }
        }
    )*};
}
numbers!(u8 u16 u32 i8 i16 i32 i64);

impl From<f64> for Capability {
    fn from(value: f64) -> Self {
        Self(Value::Micros((value * 1e6).round() as i64))
    }
}

impl From<&str> for Capability {
    fn from(value: &str) -> Self {
        Self(Value::Text(value.to_owned()))
    }
}

impl From<String> for Capability {
    fn from(value: String) -> Self {
        Self(Value::Text(value))
    }
}

/// Stops or kills every actor in the system.
pub(crate) fn end_all(inner: &SystemInner, kill: bool) {
    for found in inner.registry.all() {
        cell::end(&found, kill);
    }
}

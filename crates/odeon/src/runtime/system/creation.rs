//! The builder and the future for creating an actor.

use super::SystemInner;
use crate::{
    data::wire,
    error::{Error, Result},
    runtime::{
        actor::Actor,
        backend::BoxFuture,
        core::{
            ActorType, Cell,
            cell::{Birth, CellState, Extra},
            current, scheduler,
        },
        reference::{ActorRef, RawRef},
    },
};
use odeon_cluster::requirement::both;
use odeon_protocol::{
    Address, Direct, Serial,
    address::check_name,
    control::{OnStop, Placed, Policy, Refusal, Restart, Spec, Troupe, WireCodec},
    frame::Codec,
    limits::{ARGS_BYTES_MAX, TELL_WAIT},
};
use std::{
    fmt,
    future::{Future, IntoFuture},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

/// A builder for creating an actor. Set any options, and then await it to get a reference to the actor.
///
/// # Examples
///
/// ```
/// # use odeon::prelude::*;
/// # #[derive(Default)] pub struct Model;
/// # #[actor("model.model")] impl Model {}
/// async fn load(system: &System) -> odeon::Result<ActorRef<Model>> {
///     system
///         .create::<Model>(())
///         .global_name("model")
///         .requires("gpu >= 1")
///         .wait_for_host(Duration::from_secs(60))
///         .await
/// }
/// ```
#[must_use = "the actor is not created unless you `.await` this"]
pub struct Creation<A: Actor> {
    system: Arc<SystemInner>,
    kind: &'static ActorType,
    parent: Option<Serial>,
    args: A::Args,
    name: Option<String>,
    on: Option<String>,
    near: Option<Direct>,
    requires: Option<String>,
    restart: Option<Restart>,
    on_stop: Option<OnStop>,
    troupe: Option<Troupe>,
    is_spread: bool,
    wait: Duration,
}

impl<A: Actor> Creation<A> {
    pub(crate) fn new(
        system: Arc<SystemInner>,
        kind: &'static ActorType,
        parent: Option<Serial>,
        args: A::Args,
    ) -> Self {
        Self {
            system,
            kind,
            parent,
            args,
            name: None,
            on: None,
            near: None,
            requires: None,
            restart: None,
            on_stop: None,
            troupe: None,
            is_spread: false,
            wait: Duration::ZERO,
        }
    }

    /// Gives the actor a global name. If an actor already holds the name, the creation returns a reference to the existing actor.
    pub fn global_name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Restricts placement to hosts whose capabilities meet `requirement`, for example `gpu >= 1 && zone == "eu-1"`.
    ///
    /// The requirements of the actor type also apply.
    ///
    /// An actor stops if its host no longer meets the requirement. See [`System::set_capability`](crate::System::set_capability).
    pub fn requires(mut self, requirement: impl Into<String>) -> Self {
        self.requires = Some(requirement.into());
        self
    }

    /// Restricts placement to the host with the given name.
    ///
    /// This pins the actor. It never moves, and a named actor does not restart on another host if that host is lost. To allow a failover, use
    /// [`Self::requires`] instead.
    pub fn on(mut self, host: impl Into<String>) -> Self {
        self.on = Some(host.into());
        self
    }

    /// Prefers the host of the actor `other`, if that host meets the requirements.
    pub fn near<B: Actor>(mut self, other: &ActorRef<B>) -> Self {
        self.near = other.raw().place();
        self
    }

    /// Restarts the actor after a panic or an error in a hook, at most `max` times in a period of length `within`.
    ///
    /// The actor keeps its address, mailbox and global name. Restarts use exponential backoff, from 10 ms up to about a second.
    pub fn restart(mut self, max: u32, within: Duration) -> Self {
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        self.restart = Some(Restart::UpTo { max, within_ms });
        self
    }

    /// Sets what happens to the actor's global name when the actor stops.
    pub fn on_stop(mut self, on_stop: OnStop) -> Self {
        self.on_stop = Some(on_stop);
        self
    }

    /// Creates a troupe (pool) with at most `max` members, of which `idle` are kept when there is no work.
    ///
    /// This overrides the sizes of the type. Creating a named troupe again changes its sizes. The sections below apply to every troupe.
    ///
    /// # Growth and load balancing
    ///
    /// Under an agent, the messages that create a named troupe wait up to a second for their members. A later burst queues at the existing
    /// members, and new members receive only the messages after it.
    ///
    /// New members prefer the troupe's own host, until that host is much busier than another. If `idle` equals `max`, the members are spread over
    /// the hosts from the start. A message goes to a member on the sender's host, unless that member has more than twice as much work as another.
    ///
    /// # Failures
    ///
    /// A member that fails is replaced when a message needs it. In a cluster, it is also replaced after 5 s if fewer than `idle` members are
    /// left. That delay doubles up to 5 minutes while members keep failing. If all members are on hosts that are down, the troupe adds one
    /// elsewhere, unless it has reached `max`.
    ///
    /// One host holds the troupe's address. If that host is lost, a named troupe is recreated elsewhere with the sizes that it was created with.
    /// An anonymous troupe stops with that host, or with the actor that created it. If it was created outside of an actor, it runs until you stop
    /// it.
    pub fn troupe(mut self, max: u32, idle: u32) -> Self {
        self.troupe = Some(Troupe { max: max.max(1), idle });
        self
    }

    /// Waits up to `span` for a host that meets the requirements, such as one that joins or gains a capability.
    ///
    /// Without this option, the creation fails after about a second if no host qualifies. That delay lets recent changes reach every
    /// host.
    ///
    /// A standalone system does not wait, because no other host can join it.
    ///
    /// The creation proceeds even if its caller has gone meanwhile. An agent holds up to 4,096 waiting creations, and treats further ones as if
    /// they did not have this option.
    pub fn wait_for_host(mut self, span: Duration) -> Self {
        self.wait = span;
        self
    }

    /// Lets the agent choose a process for an anonymous actor, which otherwise runs in the process of its creator.
    pub fn spread(mut self) -> Self {
        self.is_spread = true;
        self
    }

    /// Returns `true` if this process can create the actor locally, because no other process needs to know about it.
    fn is_private(&self, kind: &ActorType) -> bool {
        let anywhere = self.on.is_none() && self.near.is_none() && self.requires.is_none();
        let plain = kind.options.requires.is_empty() && kind.options.troupe.is_none() && !kind.options.own_process;
        anywhere && plain && self.name.is_none() && self.troupe.is_none() && !self.is_spread
    }

    /// Returns the policy if this creation overrides that of the actor type.
    fn policy(&self, kind: &ActorType) -> Option<Policy> {
        let said = self.requires.is_some() || self.restart.is_some() || self.on_stop.is_some() || self.troupe.is_some();
        said.then(|| {
            let declared = kind.policy();
            Policy {
                on_stop: self.on_stop.unwrap_or(declared.on_stop),
                restart: self.restart.unwrap_or(declared.restart),
                own_process: declared.own_process,
                requires: both(&declared.requires, self.requires.as_deref().unwrap_or_default()),
                troupe: self.troupe.or(declared.troupe),
            }
        })
    }

    fn here(self, kind: &'static ActorType) -> Result<ActorRef<A>> {
        let policy = self.policy(kind);
        let restart = policy.as_ref().map_or(kind.options.restart, |policy| policy.restart);
        let mut args = self.args;
        let mut extra = None;
        if restart != Restart::Never || self.system.restless() {
            let bytes = wire::write(Codec::Postcard, &args)?;
            if self.system.restless() && kind.dynamic.is_none() {
                let _here = current::enter_system(&self.system);
                args = wire::read(Codec::Postcard, &bytes)?;
            }
            if restart != Restart::Never {
                let policy = policy.map(Box::new);
                extra = Some(Box::new(Extra { args: Some(bytes.into()), policy, ..Extra::default() }));
            }
        }
        let serial = self.system.next_serial()?;
        let parent = self.parent.unwrap_or_default();
        let birth = Birth { serial, parent, extra, ..Birth::default() };
        let cell = Cell::<A>::new(self.system.clone(), kind, args, birth);
        self.system.admit(cell.clone())?;
        Ok(ActorRef::from_raw(RawRef::of_cell(cell)))
    }

    fn spec(&self, kind: &'static ActorType) -> Result<Spec> {
        let args = crate::data::shape::args::write(&self.args, kind.args_shape())?;
        if args.len() > ARGS_BYTES_MAX {
            let text =
                format!("the arguments of {} are {} bytes, but the limit is {ARGS_BYTES_MAX}", kind.name, args.len());
            return Err(Error::TooBig { text, may_have_run: false });
        }
        if let Some(name) = &self.name {
            check_name(name).map_err(Error::other)?;
        }
        Ok(Spec {
            type_name: kind.name.into(),
            args,
            codec: WireCodec::Postcard,
            global_name: self.name.as_deref().map(Into::into),
            on: self.on.clone(),
            near: self.near,
            policy: self.policy(kind),
            parent: self.parent.map_or(Direct::NONE, |serial| self.system.place(serial)),
            remaining_ms: u32::try_from(TELL_WAIT.saturating_add(self.wait).as_millis()).unwrap_or(u32::MAX),
        })
    }

    fn begin(self) -> CreationStage<A> {
        let kind = self.kind;
        if self.is_private(kind) {
            return CreationStage::Done(Some(self.here(kind)));
        }
        self.system.register_type(kind);
        match self.spec(kind) {
            Ok(spec) => CreationStage::Placing(self.system.backend().create(spec), self.system),
            Err(error) => CreationStage::Done(Some(Err(error))),
        }
    }
}

impl<A: Actor> fmt::Debug for Creation<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Creation").field("type", &A::TYPE).field("global_name", &self.name).finish_non_exhaustive()
    }
}

impl<A: Actor> IntoFuture for Creation<A> {
    type Output = Result<ActorRef<A>>;
    type IntoFuture = Create<A>;

    fn into_future(self) -> Create<A> {
        Create { stage: CreationStage::New(Some(self)) }
    }
}

/// The future of an actor creation. It completes when the actor has been placed on a host, without waiting for it to start.
///
/// A handler that creates many actors in a row periodically yields to other actors, so the first poll may not create the actor.
#[must_use = "the actor is not created unless you `.await` this"]
pub struct Create<A: Actor> {
    stage: CreationStage<A>,
}

enum CreationStage<A: Actor> {
    New(Option<Creation<A>>),
    Done(Option<Result<ActorRef<A>>>),
    Placing(BoxFuture<'static, Result<Placed, Refusal>>, Arc<SystemInner>),
}

impl<A: Actor> Unpin for Create<A> {}

impl<A: Actor> Future for Create<A> {
    type Output = Result<ActorRef<A>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if matches!(self.stage, CreationStage::New(_)) && current::spend_on_child() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let CreationStage::New(creation) = &mut self.stage
            && let Some(creation) = creation.take()
        {
            self.stage = creation.begin();
        }
        match &mut self.stage {
            CreationStage::New(_) => Poll::Pending,
            CreationStage::Done(result) => result.take().map_or(Poll::Pending, Poll::Ready),
            CreationStage::Placing(placing, system) => placing.as_mut().poll(cx).map(|placed| {
                let placed = placed?;
                Ok(ActorRef::from_raw(RawRef::bound(system, placed.address)))
            }),
        }
    }
}

impl<A: Actor> fmt::Debug for Create<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Create({})", A::TYPE)
    }
}

impl SystemInner {
    /// Registers a new cell and schedules its start.
    pub(crate) fn admit(&self, cell: Arc<dyn crate::runtime::core::AnyCell>) -> Result<()> {
        self.admit_with(cell, || {})
    }

    /// Like `admit`, but calls `before` after the cell is registered and before this function schedules it.
    pub(crate) fn admit_with(&self, cell: Arc<dyn crate::runtime::core::AnyCell>, before: impl FnOnce()) -> Result<()> {
        let head = cell.head();
        if self.is_stopping() {
            return Err(Error::ActorStopped { text: "the system is stopping".to_owned(), may_have_run: false });
        }
        if head.parent != Serial::default() {
            match self.registry.get(head.parent) {
                // `Backend` reports the exit of anonymous children that have a record.
                Some(parent) => {
                    _ = parent.head().with_extra(|extra| match head.recorded && head.identity.is_none() {
                        true => extra.away.insert(head.place()),
                        false => extra.children.insert(head.serial),
                    })
                }
                // A named actor outlives its parent and may restart after the parent has exited.
                None if head.identity.is_some() => {}
                None => {
                    let text = format!("cannot create {}, because its parent has stopped", head.kind.name);
                    return Err(Error::ActorStopped { text, may_have_run: false });
                }
            }
        }
        self.registry.insert(head.serial, cell.clone());
        let is_first = {
            let mut inbox = head.inbox.lock();
            // If the cell is not idle, a message has already scheduled it.
            let is_idle = inbox.state == CellState::Idle;
            if is_idle {
                inbox.state = CellState::Queued;
            }
            is_idle
        };
        before();
        if is_first {
            scheduler::schedule(cell);
        }
        Ok(())
    }

    /// Records an anonymous child that is remote or a troupe, so that it stops with its parent. If the parent has already exited, the
    /// child is stopped immediately.
    pub(crate) fn record_remote_child(&self, parent: Serial, child: &Address) {
        let place = match *child {
            Address::Direct(place) if !self.is_mine(place) => place,
            Address::Troupe(place) => place,
            _ => return,
        };
        if parent == Serial::default() {
            return;
        }
        if let Some(parent) = self.registry.get(parent) {
            parent.head().with_extra(|extra| extra.away.insert(place));
        }
        // The parent may have exited since it was looked up.
        if self.registry.get(parent).is_none() {
            self.backend().disown(parent, place);
            self.backend().end(child.clone(), false);
        }
    }
}

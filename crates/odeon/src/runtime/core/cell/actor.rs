//! The cell for a concrete actor type. It implements the type-erased interface that the run loop calls.
//!
//! User programs compile the generic code here once for each actor type, so work that does not need the type is done by [`Head`].

use super::{AnyCell, Birth, Head, HeldName};
use crate::{
    data::{key::in_any_spelling, message::Message, wire::caught},
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler, Outcome},
        backend::BoxFuture,
        context::{Context, untyped},
        core::{
            reply::ReplyHandle,
            run::take_reloaded,
            saves::{self, ActorSaves, SavePoint},
            scheduler,
            scratch::{PollStep, Scratch, StepEnd},
            types::{ActorType, read_args},
            workflow,
        },
        state::ErasedDurable,
        supervision::{ChildExited, Returned},
        system::SystemInner,
        table::{ActorTables, RawTable},
    },
};
use odeon_cluster::table::Flusher;
use odeon_protocol::{
    Reason,
    control::WireCodec,
    limits::TELL_WAIT,
    planted::{self, Fault},
    workflow::is_placeholder,
};
use parking_lot::Mutex;
use std::{
    any::Any,
    cell::UnsafeCell,
    future::Future,
    pin::Pin,
    ptr,
    sync::Arc,
    task::{self, Poll, Wake, Waker},
};

/// The actor, or its arguments before it has started.
enum Slot<A: Actor> {
    Args(A::Args),
    Live(A),
    Empty,
}

/// An actor of type `A`.
#[repr(C)]
pub(crate) struct Cell<A: Actor> {
    head: Head,
    actor: UnsafeCell<Slot<A>>,
    ctx: UnsafeCell<Context<A>>,
}

// SAFETY: `actor` and `ctx` are accessed only by the runner that set `Running` (C-1) and by the future that it polls.
// Actors, arguments and contexts are `Send`.
unsafe impl<A: Actor> Sync for Cell<A> {}
// SAFETY: as above.
unsafe impl<A: Actor> Send for Cell<A> {}

impl<A: Actor> Cell<A> {
    pub(crate) fn new(system: Arc<SystemInner>, kind: &'static ActorType, args: A::Args, birth: Birth) -> Arc<Self> {
        let mut cell = Arc::new(Self {
            head: Head::new(system, kind, birth),
            actor: UnsafeCell::new(Slot::Args(args)),
            ctx: UnsafeCell::new(Context::new(CellPtr(ptr::null()))),
        });
        let place = Arc::as_ptr(&cell);
        if let Some(cell) = Arc::get_mut(&mut cell) {
            *cell.ctx.get_mut() = Context::new(CellPtr(place));
        }
        cell
    }

    /// # Safety
    /// `cell` must meet the requirements of [`Envelope::start`](crate::runtime::core::Envelope::start).
    pub(crate) unsafe fn expect_reply(cell: *const (), handle: ReplyHandle) {
        // SAFETY: guaranteed by the caller.
        unsafe { (*cell.cast::<Self>()).head.current() }.reply = handle;
    }

    /// # Safety
    /// `cell` and the caller must meet the requirements of [`Envelope::start`](crate::runtime::core::Envelope::start).
    #[inline]
    pub(crate) unsafe fn start_handler<M: Message>(
        cell: *const (),
        message: M,
        scratch: &mut Scratch,
        cx: &mut task::Context<'_>,
    ) -> PollStep
    where
        A: Handler<M>,
    {
        // SAFETY: guaranteed by the caller. The cell owns the future, so it outlives it.
        let cell = unsafe { &*cell.cast::<Self>() };
        // SAFETY: by C-1, nothing else refers to the actor or its context until the future has finished or is dropped.
        let (actor, ctx) = unsafe { (&mut *cell.actor.get(), &mut *cell.ctx.get()) };
        let Slot::Live(actor) = actor else { return not_running() };
        // SAFETY: as above. `Handler` requires the future to be `Send`.
        unsafe { scratch.run(|| Handling { head: &cell.head, future: actor.handle(message, ctx) }, cx) }
    }

    /// Returns the actor and its context, unless the actor is not running.
    ///
    /// # Safety
    /// See [`AnyCell::begin`].
    #[expect(clippy::mut_from_ref, reason = "only the cell's runner may call it, see Safety")]
    unsafe fn live(&self) -> Option<(&mut A, &mut Context<A>)> {
        // SAFETY: guaranteed by the caller.
        let (actor, ctx) = unsafe { (&mut *self.actor.get(), &mut *self.ctx.get()) };
        let Slot::Live(actor) = actor else { return None };
        Some((actor, ctx))
    }
}

/// An actor whose type is erased. Futures borrow it mutably because they are `Send`, and an actor need not be `Sync`.
type AnyActor = dyn Any + Send;

/// The steps of an actor with a global name. Their futures are boxed, so that they do not enlarge the futures of anonymous actors.
impl Head {
    /// Loads the state that was saved under the actor's name into the newly created actor. `cell` is the cell of this head.
    fn load_state<'a>(&'a self, cell: Arc<dyn AnyCell>, actor: &'a mut AnyActor) -> BoxFuture<'a, Result> {
        Box::pin(async move {
            let (Some(saves), Some(identity), Some(durable)) = (&self.saves, &self.identity, self.kind.state()) else {
                return Ok(());
            };
            durable.check_tables(actor)?;
            match saves.reset_fields() {
                Some(fields) => drop(durable.read(actor, &fields)?),
                None => self.load_stored_state(identity, actor).await?,
            }
            if saves.end_load() {
                untyped::save(&cell, actor, SavePoint::MidHandler).await?;
            }
            Ok(())
        })
    }

    /// Returns a check that the actor has a state, if its key is a spelling that cannot create one.
    fn check_key(&self) -> Option<BoxFuture<'_, Result>> {
        let error = self.extra.lock().as_mut()?.key_error.take()?;
        let identity = self.identity.as_ref()?;
        Some(Box::pin(async move {
            let saved = self.system.backend().load_state(identity.name.clone(), identity.epoch).await?;
            saved.filter(|state| !is_placeholder(&state.0)).map(drop).ok_or(*error)
        }))
    }

    async fn load_stored_state(&self, identity: &HeldName, actor: &mut AnyActor) -> Result {
        let (saves, durable) = self.saves_and_type()?;
        self.system.clock.until_checked().await;
        let saved = match take_reloaded(self) {
            Some(saved) => Some(saved),
            None => self.system.backend().load_state(identity.name.clone(), identity.epoch).await?,
        };
        if let Some(saved) = saved {
            let carried = if is_placeholder(&saved.0) { Vec::new() } else { durable.read(actor, &saved.0)? };
            saves.workflow.load(self, &saved.0).await?;
            saves.loaded(&saved.0, carried);
        }
        if let Some(tables) = &saves.tables {
            *tables.lock() =
                ActorTables::new(Flusher::new(identity.epoch, saves.reactivations()), &durable.tables(actor));
        }
        Ok(())
    }

    /// Runs after `stopping`, and saves a durable actor's state for the next instance. `cell` is the cell of this head.
    fn leave_name<'a>(&'a self, cell: Arc<dyn AnyCell>, actor: &'a mut AnyActor) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let departs = self.is_moving_away();
            if departs {
                self.await_new_tasks().await;
            }
            if let Some(saves) = self.saves.as_ref().filter(|saves| saves.workflow.is_present()) {
                // The `stopping` hook or a task may have replied to a keyed ask.
                workflow::Workflow::open(&cell, saves).finish_keyed();
            }
            while self.saves.is_some() && !planted::is(Fault::NoLastSave) {
                let Err(error) = untyped::save(&cell, actor, SavePoint::AfterHandler).await else { break };
                // A move has its own timeout, after which the agent kills the actor.
                if !departs || !matches!(error.reason(), Reason::NoQuorum | Reason::Full) {
                    tracing::error!(actor = %self.label(), %error, "the final save failed; unsaved changes are lost");
                    if self.saves.as_ref().is_some_and(|saves| saves.fatal_error().is_some()) {
                        self.system.unsaved.note(self, 0, &error);
                    }
                    self.system.unsaved.lose(self);
                    break;
                }
                self.wait_while(saves::RETRY, || true).await;
            }
            if departs {
                self.wait_while(TELL_WAIT, || self.saves.as_ref().is_some_and(|saves| saves.has_sends())).await;
                self.await_sent().await;
            }
        })
    }

    /// Serializes the actor's fields, including those that another version of its type left in its state.
    pub(crate) fn encode_fields(&self, actor: &dyn Any) -> Result<Vec<u8>> {
        let (saves, durable) = self.saves_and_type()?;
        caught(|| durable.write(actor, &saves.carried()))
    }

    fn saves_and_type(&self) -> Result<(&ActorSaves, &ErasedDurable)> {
        self.saves.as_deref().zip(self.kind.state()).ok_or_else(|| Error::other("the actor's type is not durable"))
    }

    /// Serializes the actor's fields and its workflow.
    pub(crate) fn write_state(&self, actor: &dyn Any) -> Result<Vec<u8>> {
        let (saves, durable) = self.saves_and_type()?;
        let mut state =
            saves.encodings.current().map_or_else(|| self.encode_fields(actor), |fields| Ok(fields.to_vec()))?;
        if let Some(tables) = &saves.tables {
            let fields = durable.tables(actor);
            tables.lock().note_save(&fields)?;
        }
        saves.workflow.append_to(self, saves, &mut state);
        Ok(state)
    }

    pub(crate) fn tables(&self) -> Option<&Mutex<ActorTables>> {
        self.saves.as_ref()?.tables.as_deref()
    }

    fn is_erasing(&self) -> bool {
        self.saves.as_ref().is_some_and(|saves| saves.workflow.is_erasing())
    }
}

/// Deletes the actor's state instead of running `stopping`.
fn erase(cell: Arc<dyn AnyCell>, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
    // SAFETY: the future borrows nothing.
    unsafe { scratch.run_hook(|| async move { hook_ended(workflow::erase(cell).await) }, cx) }
}

fn hook_ended(result: Result) -> StepEnd {
    match result {
        Ok(()) => StepEnd::Ok,
        Err(error) => StepEnd::Failed(Box::new((error.to_string(),))),
    }
}

fn start_ended(result: Result) -> StepEnd {
    match result {
        Ok(()) => StepEnd::Started,
        Err(error) => StepEnd::NotStarted(Box::new(error)),
    }
}

#[cold]
fn no_args() -> PollStep {
    PollStep::Done(start_ended(Err(Error::StartFailed("the actor's arguments are no longer available".to_owned()))))
}

#[cold]
fn not_running() -> PollStep {
    PollStep::Done(StepEnd::Failed(Box::new(("the actor is not running".to_owned(),))))
}

/// A context's pointer to the cell that contains it.
///
/// - **PT-1.** Users only borrow a context, and only while the runner holds the cell. The pointer is therefore valid whenever it is used.
pub(crate) struct CellPtr<A: Actor>(*const Cell<A>);

// SAFETY: the pointer is equivalent to a reference to a cell, which is `Sync`.
unsafe impl<A: Actor> Send for CellPtr<A> {}
// SAFETY: as above.
unsafe impl<A: Actor> Sync for CellPtr<A> {}

impl<A: Actor> CellPtr<A> {
    pub(crate) fn head(&self) -> &Head {
        // SAFETY: PT-1.
        unsafe { &(*self.0).head }
    }

    /// Returns an owned reference to the cell.
    pub(crate) fn shared_any(&self) -> Arc<dyn AnyCell> {
        // SAFETY: by PT-1, the pointer came from an `Arc` that the runner still holds.
        unsafe {
            Arc::increment_strong_count(self.0);
            Arc::from_raw(self.0)
        }
    }
}

impl<A: Actor> Wake for Cell<A> {
    fn wake(self: Arc<Self>) {
        scheduler::wake(self);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        scheduler::wake_by_ref(self);
    }
}

// SAFETY: `head` is the first field, and `repr(C)` fixes the order of the fields.
unsafe impl<A: Actor> AnyCell for Cell<A> {
    fn waker(self: Arc<Self>) -> Waker {
        Waker::from(self)
    }

    unsafe fn begin(&self, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        let (actor, ctx) = unsafe { (&mut *self.actor.get(), &mut *self.ctx.get()) };
        let Slot::Args(args) = std::mem::replace(actor, Slot::Empty) else { return no_args() };
        let head = &self.head;
        let run = || async move {
            if let Some(saves) = &head.saves {
                saves.begin_start();
                if let Some(check) = head.check_key()
                    && let Err(error) = check.await
                {
                    return start_ended(Err(error));
                }
            }
            match A::start(args, ctx).await {
                Ok(started) => *actor = Slot::Live(started),
                Err(error) => return start_ended(Err(error)),
            }
            let Slot::Live(started) = actor else { return StepEnd::Started };
            if head.saves.is_some()
                && let Err(error) = head.load_state(ctx.cell().shared_any(), started).await
            {
                return start_ended(Err(error));
            }
            start_ended(started.started(ctx).await)
        };
        // SAFETY: the cell owns the future, so it outlives it.
        unsafe { scratch.run_hook(run, cx) }
    }

    unsafe fn stopping(&self, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        let Some((actor, ctx)) = (unsafe { self.live() }) else { return PollStep::Done(StepEnd::Ok) };
        let head = &self.head;
        if head.is_erasing() {
            return erase(ctx.cell().shared_any(), scratch, cx);
        }
        let run = || async move {
            let stopped = actor.stopping(ctx).await;
            if head.identity.is_some() {
                head.leave_name(ctx.cell().shared_any(), actor).await;
            }
            hook_ended(stopped)
        };
        // SAFETY: the cell owns the future, so it outlives it.
        unsafe { scratch.run_hook(run, cx) }
    }

    unsafe fn returned(&self, back: Returned, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        let Some((actor, ctx)) = (unsafe { self.live() }) else { return PollStep::Done(StepEnd::Ok) };
        // SAFETY: the cell owns the future, so it outlives it.
        unsafe { scratch.run_hook(|| async move { hook_ended(actor.returned(back, ctx).await) }, cx) }
    }

    unsafe fn child_exited(&self, exit: ChildExited, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        let Some((actor, ctx)) = (unsafe { self.live() }) else { return PollStep::Done(StepEnd::Ok) };
        // SAFETY: the cell owns the future, so it outlives it.
        unsafe { scratch.run_hook(|| async move { hook_ended(actor.child_exited(exit, ctx).await) }, cx) }
    }

    unsafe fn state(&self) -> Result<Vec<u8>> {
        // SAFETY: guaranteed by the caller.
        let Slot::Live(actor) = (unsafe { &*self.actor.get() }) else {
            return Err(Error::other("the actor is not running"));
        };
        self.head.write_state(actor)
    }

    unsafe fn fields(&self) -> Result<Vec<u8>> {
        // SAFETY: guaranteed by the caller.
        let (actor, _) = unsafe { self.live() }.ok_or_else(|| Error::other("the actor is not running"))?;
        self.head.encode_fields(actor)
    }

    unsafe fn tables(&self) -> Vec<RawTable> {
        // SAFETY: guaranteed by the caller.
        match (unsafe { &*self.actor.get() }, self.head.kind.state()) {
            (Slot::Live(actor), Some(durable)) => durable.tables(actor),
            _ => Vec::new(),
        }
    }

    unsafe fn discard(&self, again: Option<(WireCodec, &[u8])>) -> Result {
        let next = match again {
            Some((codec, bytes)) => {
                Slot::Args(in_any_spelling(|| read_args(self.head.kind, codec, bytes, A::args_from_key))?)
            }
            None => Slot::Empty,
        };
        // SAFETY: guaranteed by the caller.
        *unsafe { &mut *self.actor.get() } = next;
        Ok(())
    }
}

/// A handler's future, together with the processing of its outcome.
struct Handling<'a, F> {
    head: &'a Head,
    future: F,
}

impl<R: Send + 'static, F: Future<Output = Outcome<R>>> Future for Handling<'_, F> {
    type Output = StepEnd;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<StepEnd> {
        // SAFETY: `future` is pinned with `self` and never moved out; `head` is only read.
        let this = unsafe { self.get_unchecked_mut() };
        // SAFETY: as above.
        let future = unsafe { Pin::new_unchecked(&mut this.future) };
        future.poll(cx).map(|outcome| {
            // SAFETY: only the cell's runner polls this future, and no other use of the current message overlaps with this reference.
            let reply = unsafe { &mut this.head.current().reply };
            if reply.slot().is_none() {
                return match outcome {
                    Outcome::Failed(text) => StepEnd::Failed(Box::new((text,))),
                    Outcome::Reply(_) | Outcome::Forwarded | Outcome::Deferred => StepEnd::Ok,
                };
            }
            let handle = std::mem::take(reply);
            match outcome {
                Outcome::Reply(reply) => handle.answer(reply),
                // The handler has not taken the reply, so dropping it fails the ask.
                Outcome::Forwarded | Outcome::Deferred => drop(handle.held()),
                Outcome::Failed(text) => fail_ask(this.head, handle, &text),
            }
            StepEnd::Ok
        })
    }
}

#[cold]
fn fail_ask(head: &Head, handle: ReplyHandle, text: &str) {
    head.note_failure(handle.slot().map_or("", |slot| slot.facts().message), text);
    handle.held().fail(Error::Handler(format!("{}: {text}", head.label())));
}

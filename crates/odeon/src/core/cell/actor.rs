//! The cell for a concrete actor type. It implements the type-erased interface that the run loop calls.

use super::{AnyCell, Birth, Head};
use crate::{
    actor::{Actor, Handler, Outcome},
    context::Context,
    core::{
        reply::ReplyHandle,
        run::take_reloaded,
        saves::{self, SavePoint},
        scheduler,
        scratch::{PollStep, Scratch, StepEnd},
        types::{ActorType, read_args},
        wire::caught,
        workflow,
    },
    error::Error,
    message::Message,
    supervision::{ChildExited, Returned},
    system::SystemInner,
};
use odeon_protocol::{
    Reason,
    control::WireCodec,
    planted::{self, Fault},
};
use std::{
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
    /// `cell` must meet the requirements of [`Envelope::start`](crate::core::Envelope::start).
    pub(crate) unsafe fn expect_reply(cell: *const (), handle: ReplyHandle) {
        // SAFETY: guaranteed by the caller.
        unsafe { (*cell.cast::<Self>()).head.current() }.reply = handle;
    }

    /// # Safety
    /// `cell` and the caller must meet the requirements of [`Envelope::start`](crate::core::Envelope::start).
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
        let Slot::Live(actor) = actor else {
            return PollStep::Done(StepEnd::Failed(Box::new(("the actor is not running".to_owned(),))));
        };
        // SAFETY: as above. `Handler` requires the future to be `Send`.
        unsafe { scratch.run(|| Handling { head: &cell.head, future: actor.handle(message, ctx) }, cx) }
    }

    /// # Safety
    /// See [`AnyCell::begin`].
    unsafe fn hook<'a, F>(
        &'a self,
        make: impl FnOnce(&'a mut A, &'a mut Context<A>) -> F,
        scratch: &mut Scratch,
        cx: &mut task::Context<'_>,
    ) -> PollStep
    where
        F: Future<Output = crate::error::Result> + Send + 'a,
    {
        // SAFETY: guaranteed by the caller.
        let (actor, ctx) = unsafe { (&mut *self.actor.get(), &mut *self.ctx.get()) };
        let Slot::Live(actor) = actor else { return PollStep::Done(StepEnd::Ok) };
        let run = || async move {
            match make(actor, ctx).await {
                Ok(()) => StepEnd::Ok,
                Err(error) => StepEnd::Failed(Box::new((error.to_string(),))),
            }
        };
        // SAFETY: the cell owns the future, so it outlives it. `Actor` requires the hook's future to be `Send`.
        unsafe { scratch.run(run, cx) }
    }
}

/// The state of a durable actor.
impl<A: Actor> Cell<A> {
    /// Loads the state that was saved under the actor's name into the newly created actor.
    #[expect(clippy::needless_pass_by_ref_mut, reason = "the future is `Send`, and a context need not be `Sync`")]
    async fn load(&self, actor: &mut A, ctx: &mut Context<A>) -> Result<(), Error> {
        let head = &self.head;
        let (Some(saves), Some(identity), Some(durable)) = (&head.saves, &head.identity, head.kind.durable_of::<A>())
        else {
            return Ok(());
        };
        head.system.clock.until_checked().await;
        let saved = match take_reloaded(head) {
            Some(saved) => Some(saved),
            None => head.system.backend().load_state(identity.name.clone(), identity.epoch).await?,
        };
        if let Some(saved) = saved {
            let carried = durable.read(actor, &saved.0)?;
            saves.workflow.load(head, &saved.0)?;
            saves.loaded(&saved.0, carried);
        }
        if saves.end_load() {
            ctx.save(actor).await?;
        }
        Ok(())
    }

    /// Runs `stopping`. A durable actor's state is then saved for the next instance.
    async fn stop(&self, actor: &mut A, ctx: &mut Context<A>) -> Result<(), Error> {
        if self.head.saves.as_ref().is_some_and(|saves| saves.workflow.is_erasing()) {
            return Box::pin(workflow::erase(ctx.cell().shared_any())).await;
        }
        let stopped = actor.stopping(ctx).await;
        if self.head.identity.is_some() {
            // The future is boxed so that it stays small for anonymous actors, which are the majority.
            Box::pin(self.leave_name(actor, ctx)).await;
        }
        stopped
    }

    #[expect(clippy::needless_pass_by_ref_mut, reason = "the future is `Send`, and an actor need not be `Sync`")]
    async fn leave_name(&self, actor: &mut A, ctx: &mut Context<A>) {
        let (head, departs) = (&self.head, self.head.departs());
        if departs {
            head.await_new_tasks().await;
        }
        if let Some(saves) = head.saves.as_ref().filter(|saves| saves.workflow.is_present()) {
            // The `stopping` hook or a task may have replied to a keyed ask.
            workflow::Workflow::open(&ctx.cell().shared_any(), saves).finish_keyed();
        }
        while head.saves.is_some() && !planted::is(Fault::NoLastSave) {
            let Err(error) = ctx.save_at(actor, SavePoint::AfterHandler).await else { break };
            // A move has its own timeout, after which the agent kills the actor.
            if !departs || !matches!(error.reason(), Reason::NoQuorum | Reason::Full) {
                tracing::error!(actor = %head.label(), %error, "the final save failed; unsaved changes are lost");
                break;
            }
            head.wait_while(saves::RETRY, || true).await;
        }
        if departs {
            head.await_sent().await;
        }
    }
}

impl Head {
    /// Serializes the actor's state, including the fields that another version of its type left in it.
    pub(crate) fn write_state<A: Actor>(&self, actor: &A) -> Result<Vec<u8>, Error> {
        let (Some(saves), Some(durable)) = (&self.saves, self.kind.durable_of::<A>()) else {
            return Err(Error::other("the actor's type is not durable"));
        };
        let mut state = caught(|| durable.write(actor, &saves.carried()))?;
        saves.workflow.append_to(self, saves, &mut state);
        Ok(state)
    }
}

/// A context's pointer to the cell that contains it.
///
/// - **P-1.** Users only borrow a context, and only while the runner holds the cell. The pointer is therefore valid whenever it is used.
pub(crate) struct CellPtr<A: Actor>(*const Cell<A>);

// SAFETY: the pointer is equivalent to a reference to a cell, which is `Sync`.
unsafe impl<A: Actor> Send for CellPtr<A> {}
// SAFETY: as above.
unsafe impl<A: Actor> Sync for CellPtr<A> {}

impl<A: Actor> CellPtr<A> {
    pub(crate) fn head(&self) -> &Head {
        // SAFETY: P-1.
        unsafe { &(*self.0).head }
    }

    /// Returns an owned reference to the cell.
    pub(crate) fn shared_any(&self) -> Arc<dyn AnyCell> {
        // SAFETY: by P-1, the pointer came from an `Arc` that the runner still holds.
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
        let Slot::Args(args) = std::mem::replace(actor, Slot::Empty) else {
            let error = Error::StartFailed("the actor's arguments are no longer available".to_owned());
            return PollStep::Done(StepEnd::NotStarted(Box::new(error)));
        };
        let run = || async move {
            self.head.saves.iter().for_each(|saves| saves.begin_start());
            match A::start(args, ctx).await {
                Ok(started) => *actor = Slot::Live(started),
                Err(error) => return StepEnd::NotStarted(Box::new(error)),
            }
            let Slot::Live(started) = actor else { return StepEnd::Started };
            let begun = match self.load(started, ctx).await {
                Ok(()) => started.started(ctx).await,
                Err(error) => Err(error),
            };
            match begun {
                Ok(()) => StepEnd::Started,
                Err(error) => StepEnd::NotStarted(Box::new(error)),
            }
        };
        // SAFETY: the cell owns the future, so it outlives it. `Actor` requires the futures of the hooks to be `Send`.
        unsafe { scratch.run(run, cx) }
    }

    unsafe fn stopping(&self, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        unsafe { self.hook(|actor, ctx| self.stop(actor, ctx), scratch, cx) }
    }

    unsafe fn returned(&self, back: Returned, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        unsafe { self.hook(|actor, ctx| actor.returned(back, ctx), scratch, cx) }
    }

    unsafe fn child_exited(&self, exit: ChildExited, scratch: &mut Scratch, cx: &mut task::Context<'_>) -> PollStep {
        // SAFETY: guaranteed by the caller.
        unsafe { self.hook(|actor, ctx| actor.child_exited(exit, ctx), scratch, cx) }
    }

    unsafe fn state(&self) -> Result<Vec<u8>, Error> {
        // SAFETY: guaranteed by the caller.
        let Slot::Live(actor) = (unsafe { &*self.actor.get() }) else {
            return Err(Error::other("the actor is not running"));
        };
        self.head.write_state(actor)
    }

    unsafe fn discard(&self, again: Option<(WireCodec, &[u8])>) -> Result<(), Error> {
        let next = match again {
            Some((codec, bytes)) => Slot::Args(read_args::<A>(self.head.kind, codec, bytes)?),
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

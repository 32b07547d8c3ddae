//! The operations of a [`Context`](super::Context) that dynamic actors share.

use crate::{
    data::message::Message,
    error::{Error, Result, panic_text},
    runtime::{
        backend::BoxFuture,
        core::{
            AnyCell, MessageOrigin,
            cell::Head,
            current,
            envelope::{AskPath, TellPath},
            saves::SavePoint,
            workflow::{self, Change, transaction},
        },
        reference::{RawRef, SendRefusal},
    },
};
use odeon_protocol::{Address, workflow::SentMessage};
use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{self, Poll},
};
use tokio::{sync::oneshot, task::JoinHandle};

pub(crate) fn parent(head: &Head) -> Option<Address> {
    if let Some(parent) = head.system.registry.get(head.parent) {
        return Some(parent.head().address());
    }
    head.extra.lock().as_ref()?.remote_parent.map(Address::Direct)
}

/// Only the actor's running handler may call this.
#[inline]
pub(crate) fn forward<M: Message>(head: &Head, to: &RawRef, message: M, tell: TellPath<M>, ask: AskPath<M>) {
    let mut handle = current::take_reply(head);
    if let Some(saves) = head.always_saves() {
        handle = saves.hold_reply(handle);
    }
    let origin = MessageOrigin::of(Some(head.serial), to.starts());
    let envelope = match handle.slot() {
        Some(_) => ask.envelope(message, handle, origin),
        None => tell.envelope(message, origin),
    };
    match to.push_or_hold(envelope, true, None) {
        Ok(()) => {
            // A delivery, a reminder or a keyed ask ends with its handler, because its outcome is saved with it.
            let is_managed = head.saves.as_ref().is_some_and(|saves| saves.workflow.is_managed());
            if let Some(name) = to.name().filter(|_| !is_managed) {
                head.system.backend().settle_after_backlog(head.serial, name, &|| current::share_origin(head));
            }
        }
        Err(SendRefusal::Full(envelope, _)) => {
            head.system.give_back(to.address(), envelope, &Error::Full(to.to_string()))
        }
        Err(SendRefusal::Refused(error, envelope)) => head.system.give_back(to.address(), envelope, &error),
    }
}

pub(crate) fn save(
    cell: &Arc<dyn AnyCell>,
    actor: &dyn Any,
    point: SavePoint,
) -> impl Future<Output = Result> + Send + use<> {
    let head = cell.head();
    let (waiter, saved) = oneshot::channel();
    match &head.saves {
        Some(saves) if saves.postpone_until_loaded() => drop(waiter.send(Ok(()))),
        Some(saves) if point == SavePoint::AfterHandler => {
            saves.save(cell, head.write_state(actor), point, Some(waiter))
        }
        Some(saves) => match transaction::set_save_point(head, saves, actor) {
            Ok(()) => saves.save(cell, head.write_state(actor), point, Some(waiter)),
            Err(error) => drop(waiter.send(Err(error))),
        },
        None if head.kind.durable().is_none() => {
            let text = format!("cannot save the state of {}, because its type is not durable", head.label());
            drop(waiter.send(Err(Error::other(text))));
        }
        None => {
            let text = format!("cannot save the state of {}, because the actor has no global name", head.label());
            drop(waiter.send(Err(Error::other(text))));
        }
    }
    async move { saved.await.unwrap_or_else(|_| Err(Error::other("the result of the save was lost"))) }
}

/// Makes a task keep the actor active, and end with it.
pub(crate) fn own_task(head: &Head, task: &JoinHandle<()>) {
    head.with_extra(|extra| {
        if extra.tasks.len() == extra.tasks.capacity() {
            extra.tasks.retain(|task| !task.is_finished());
        }
        extra.tasks.push(task.abort_handle());
    });
}

pub(crate) fn delivery(to: &RawRef, is_type_durable: bool, message: SentMessage) -> Change {
    let address = to.name().map_or_else(|| to.address(), |name| Address::named(name, to.starts()));
    Change::Deliver { to: address, is_to_durable: to.name().is_some() && is_type_durable, message }
}

pub(crate) fn delete(cell: &Arc<dyn AnyCell>) {
    match &cell.head().saves {
        Some(saves) => workflow::stage(saves, Change::Delete),
        None => workflow::free_name_at_end(cell),
    }
}

/// Runs a future on behalf of an actor, so that it pauses with that actor. The caller has to abort it when the actor ends.
pub(crate) fn spawn(cell: Arc<dyn AnyCell>, future: BoxFuture<'static, ()>) -> JoinHandle<()> {
    cell.head().system.tokio.clone().spawn(ActorFuture { cell, future })
}

/// A future that runs on behalf of an actor.
struct ActorFuture {
    cell: Arc<dyn AnyCell>,
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Future for ActorFuture {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let head = this.cell.head();
        let _acting = match head.identity.is_some() {
            true => match head.system.gate.enter(cx.waker()) {
                Some(acting) => Some(acting),
                None => return Poll::Pending,
            },
            false => None,
        };
        let _here = current::enter_task(head);
        let polled = catch_unwind(AssertUnwindSafe(|| this.future.as_mut().poll(cx)));
        polled.unwrap_or_else(|panic| {
            head.note_panic("a spawned task", &panic_text(&*panic));
            Poll::Ready(())
        })
    }
}

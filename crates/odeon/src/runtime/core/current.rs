//! Tracks which actor and system the current thread is running.
//!
//! This is how a `tell` that does not go through `ctx` finds its sender and its system.
//!
//! - **TL-1.** The pointers in [`RUNNING`] come from references that are still borrowed by the guard that set them.

use super::{
    cell::Head,
    envelope::MessageOrigin,
    reply::{AnySlot, AskFacts, Chain, ReplyHandle},
};
use crate::{clock, error::Error, runtime::system::SystemInner};
use odeon_protocol::{Address, Direct, Serial};
use std::{cell::Cell, marker::PhantomData, ptr, sync::Arc};

/// The origin and reply handle of the message that an actor is handling.
#[derive(Default)]
pub(crate) struct CurrentMessage {
    pub(crate) origin: MessageOrigin,
    /// The reply handle. It is empty once the handler has taken it.
    pub(crate) reply: ReplyHandle,
}

#[derive(Clone, Copy)]
struct RunningActor {
    /// The actor, while one of its futures is polled.
    head: *const Head,
    /// Whether the polled future is a handler, rather than a task that the actor spawned.
    handler: bool,
    system: *const Arc<SystemInner>,
}

const NOTHING: RunningActor = RunningActor { head: ptr::null(), handler: false, system: ptr::null() };
/// The number of consecutive tells after which a sender yields to other actors.
const BUDGET: u32 = 256;
/// Creating a child uses as much of the budget as this many tells.
const CHILD_COSTS: u32 = 12;

thread_local! {
    static RUNNING: Cell<RunningActor> = const { Cell::new(NOTHING) };
    static SPENT: Cell<u32> = const { Cell::new(0) };
    static IS_INSPECTING: Cell<bool> = const { Cell::new(false) };
}

/// Restores the previous actor and system when it is dropped.
pub(crate) struct CurrentGuard<'a> {
    before: RunningActor,
    borrowed: PhantomData<&'a Head>,
}

impl Drop for CurrentGuard<'_> {
    fn drop(&mut self) {
        RUNNING.set(self.before);
    }
}

/// Marks the thread as running this actor's handlers until the guard is dropped, and resets the tell budget.
#[inline]
pub(crate) fn enter_handler(head: &Head) -> CurrentGuard<'_> {
    SPENT.set(0);
    let running = RunningActor { head, handler: true, system: &raw const head.system };
    CurrentGuard { before: RUNNING.replace(running), borrowed: PhantomData }
}

/// Marks the thread as running one of this actor's tasks until the guard is dropped.
pub(crate) fn enter_task(head: &Head) -> CurrentGuard<'_> {
    let running = RunningActor { head, handler: false, system: &raw const head.system };
    CurrentGuard { before: RUNNING.replace(running), borrowed: PhantomData }
}

/// Binds deserialized references to this system until the guard is dropped.
pub(crate) fn enter_system(system: &Arc<SystemInner>) -> CurrentGuard<'_> {
    let before = RUNNING.get();
    RUNNING.set(RunningActor { system, ..before });
    CurrentGuard { before, borrowed: PhantomData }
}

/// Makes the running handler, if there is one, count as a task of its actor. Its asks then have no deadline or chain to inherit.
pub(crate) fn leave_handler() -> CurrentGuard<'static> {
    let before = RUNNING.get();
    RUNNING.set(RunningActor { handler: false, ..before });
    CurrentGuard { before, borrowed: PhantomData }
}

/// Makes the code that follows belong to no actor and no system.
pub(crate) fn leave_actor() -> CurrentGuard<'static> {
    CurrentGuard { before: RUNNING.replace(NOTHING), borrowed: PhantomData }
}

/// Runs a serialization whose output is only inspected. Reply handles in the value stay responsible for their replies.
pub(crate) fn inspecting<T>(write: impl FnOnce() -> T) -> T {
    let before = IS_INSPECTING.replace(true);
    let written = write();
    IS_INSPECTING.set(before);
    written
}

pub(crate) fn is_inspecting() -> bool {
    IS_INSPECTING.get()
}

#[inline]
fn head<'a>() -> Option<&'a Head> {
    // SAFETY: TL-1. Callers in this module use the reference within a single expression.
    unsafe { RUNNING.get().head.as_ref() }
}

/// Calls a function with the running actor, if there is one.
pub(crate) fn with_head<T>(read: impl FnOnce(&Head) -> T) -> Option<T> {
    head().map(read)
}

/// Returns the system whose code is running.
pub(crate) fn system() -> Option<Arc<SystemInner>> {
    // SAFETY: TL-1.
    unsafe { RUNNING.get().system.as_ref() }.cloned()
}

/// Returns the serial of the running actor, if that actor belongs to `system`.
#[inline]
pub(crate) fn serial(system: &Arc<SystemInner>) -> Option<Serial> {
    head().filter(|head| Arc::ptr_eq(&head.system, system)).map(|head| head.serial)
}

/// Like [`serial`], but returns `None` in a task that the actor has spawned.
pub(crate) fn handler_serial(system: &Arc<SystemInner>) -> Option<Serial> {
    serial(system).filter(|_| RUNNING.get().handler)
}

/// Returns the global name or the address of the running actor.
pub(crate) fn actor() -> Option<String> {
    head().map(Head::target)
}

/// Records that the running actor stops a troupe. If the troupe is its child, it is removed here because no exit is reported for it.
pub(crate) fn ends_troupe(system: &Arc<SystemInner>, troupe: Direct) {
    if let Some(parent) = head().filter(|head| Arc::ptr_eq(&head.system, system))
        && let Some(extra) = &mut *parent.extra.lock()
    {
        extra.away.remove(&troupe);
    }
}

/// Returns the epoch under which the running actor holds its global name, or 0 if it has no name.
pub(crate) fn epoch() -> u64 {
    head().and_then(|head| head.identity.as_ref()).map_or(0, |identity| identity.epoch)
}

/// Returns the origin for a message that is created now.
pub(crate) fn origin(system: &Arc<SystemInner>, starts: bool) -> MessageOrigin {
    MessageOrigin::of(serial(system), starts)
}

/// Returns whether the actor with this serial is the running actor and has no global name.
pub(crate) fn is_anonymous(system: &Arc<SystemInner>, serial: Serial) -> bool {
    head().is_some_and(|head| head.serial == serial && head.identity.is_none() && Arc::ptr_eq(&head.system, system))
}

/// Returns the asker, the chain of waiting actors and the deadline for an ask that is created at `now`.
#[inline(always)]
pub(crate) fn ask_facts(
    system: &Arc<SystemInner>,
    now: u64,
    span_nanos: Option<u64>,
    message: &'static str,
) -> AskFacts {
    let deadline = now.saturating_add(span_nanos.unwrap_or(ASK_WAIT_NANOS));
    // An ask from a spawned task does not block the actor, so the actor does not count as waiting.
    let Some(head) = head().filter(|head| RUNNING.get().handler && Arc::ptr_eq(&head.system, system)) else {
        return AskFacts { asker: Direct::NONE, deadline, chain: None, message };
    };
    // SAFETY: this is called from the handler that the runner of `head` polls.
    let (chain, own_deadline) = unsafe { waiting_for(head) };
    AskFacts { asker: head.place(), deadline: deadline.min(own_deadline), chain, message }
}

/// Returns the actors that wait for this actor's current work, and their deadline.
///
/// # Safety
/// See [`Head::current`].
unsafe fn waiting_for(head: &Head) -> (Option<Arc<Chain>>, u64) {
    // SAFETY: guaranteed by the caller.
    let Some(slot) = unsafe { head.current() }.reply.slot() else {
        // SAFETY: guaranteed by the caller.
        return (unsafe { head.awaits_start() }, clock::NEVER);
    };
    let ask = slot.facts();
    (ask.inherited(), ask.deadline)
}

/// Returns a `Fenced` error if the running actor has a global name and the gate is closed.
///
/// Such an actor must not send messages or replies, because another host may hold its name by now.
#[inline]
pub(crate) fn fenced(may_have_run: bool) -> Option<Error> {
    #[cold]
    fn error(head: &Head, may_have_run: bool) -> Error {
        Error::Fenced { text: format!("{}: its host's lease was not renewed in time", head.label()), may_have_run }
    }
    head().filter(|head| head.identity.is_some() && !head.system.gate.is_open()).map(|head| error(head, may_have_run))
}

/// Returns whether the running actor has a global name.
#[inline]
pub(crate) fn is_named() -> bool {
    head().is_some_and(|head| head.identity.is_some())
}

/// Returns whether the running code is neither fenced nor durable. Only an actor with a global name can be either.
#[inline(always)]
pub(crate) fn may_send_at_once() -> bool {
    head().is_none_or(|head| head.identity.is_none() || head.saves.is_none() && head.system.gate.is_open())
}

/// Returns whether an actor is running whose messages wait for its commits.
#[inline(always)]
pub(crate) fn holds_sends() -> bool {
    head().is_some_and(|head| head.saves.as_ref().is_some_and(|saves| saves.policy.always))
}

/// Returns whether the running code is a handler or hook, and not a task.
pub(crate) fn is_in_handler() -> bool {
    RUNNING.get().handler
}

/// Makes the slot's outcome wait for the running actor's changes, if that actor's replies wait for its commits.
#[inline]
pub(crate) fn hold(slot: Arc<dyn AnySlot>) -> Arc<dyn AnySlot> {
    match head().and_then(Head::always_saves) {
        Some(saves) => saves.hold(slot, RUNNING.get().handler),
        None => slot,
    }
}

/// Returns whether the running actor stores this slot's outcome with its state.
#[cold]
pub(crate) fn records(slot: &dyn AnySlot) -> bool {
    head().and_then(|head| head.saves.as_ref()).is_some_and(|saves| slot.is_recorded_by(saves))
}

/// The default timeout of an ask.
const ASK_WAIT_NANOS: u64 = odeon_protocol::limits::ASK_WAIT.as_nanos() as u64;

/// Charges one tell to the budget. Returns whether the sender should yield first.
#[inline]
pub(crate) fn spend() -> bool {
    spend_tells(1)
}

/// Charges the creation of an actor by a handler to the budget. Returns whether the handler should yield first.
///
/// Yielding lets the children start on the parent's core. If they waited longer, another runner would be woken for them and would contend
/// with the parent for its bookkeeping data.
pub(crate) fn spend_on_child() -> bool {
    RUNNING.get().handler && spend_tells(CHILD_COSTS)
}

#[inline]
fn spend_tells(tells: u32) -> bool {
    let spent = SPENT.get() + tells;
    SPENT.set(if spent > BUDGET { 0 } else { spent });
    spent > BUDGET
}

/// Takes the reply handle of the message that this actor's running handler is handling.
pub(crate) fn take_reply(head: &Head) -> ReplyHandle {
    // SAFETY: called through `ctx`, which only the running handler of this actor has.
    std::mem::take(&mut unsafe { head.current() }.reply)
}

/// Returns a value that keeps the message of this actor's running handler unsettled.
pub(crate) fn share_origin(head: &Head) -> MessageOrigin {
    // SAFETY: called through `ctx`, as above. The reference does not outlive the expression.
    unsafe { head.current() }.origin.share()
}

/// Returns the sender of the message that this actor's running handler is handling.
pub(crate) fn sender(head: &Head) -> Option<Address> {
    // SAFETY: called through `ctx`, as above. The reference does not outlive the expression.
    match unsafe { &head.current().origin } {
        MessageOrigin::Outside { .. } => None,
        MessageOrigin::Local(sender) => Some(match head.system.registry.get(sender.serial()) {
            Some(cell) => cell.head().address(),
            None => Address::Direct(head.system.place(sender.serial())),
        }),
        MessageOrigin::Remote(remote) => Some(remote.from().clone()),
    }
}

/// Returns the deadline of the ask that the running handler is handling, or `None` if the handler holds no reply handle.
pub(crate) fn deadline(head: &Head) -> Option<u64> {
    with_ask(head, |slot| slot.facts().deadline)
}

/// Returns the fingerprint of the reply that the running handler owes, or `None` if it holds no reply handle.
pub(crate) fn reply_fingerprint(head: &Head) -> Option<u64> {
    with_ask(head, |slot| slot.fingerprint())
}

fn with_ask<T>(head: &Head, read: impl FnOnce(&Arc<dyn AnySlot>) -> T) -> Option<T> {
    // SAFETY: as above.
    unsafe { head.current() }.reply.slot().map(read)
}

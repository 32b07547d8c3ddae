//! Whose code this thread is running: where the sender and the system of a `tell` outside `ctx` come from.
//!
//! - **T-1.** The pointers in [`RUNNING`] are those of references that the guard which set them still borrows.

use super::{
    cell::Head,
    clock,
    envelope::MessageOrigin,
    reply::{AnySlot, AskFacts, Chain, ReplyHandle},
};
use crate::{error::Error, system::SystemInner};
use odeon_protocol::{Address, Direct, Serial};
use std::{cell::Cell, marker::PhantomData, ptr, sync::Arc};

/// What an actor is doing: the message that its handler has.
#[derive(Default)]
pub(crate) struct CurrentMessage {
    pub(crate) origin: MessageOrigin,
    /// Where the reply goes, unless the handler has taken it away.
    pub(crate) reply: ReplyHandle,
}

#[derive(Clone, Copy)]
struct RunningActor {
    /// The actor, while one of its futures is polled.
    head: *const Head,
    /// Whether it is the handler that is polled, not a task that the actor spawned.
    handler: bool,
    system: *const Arc<SystemInner>,
}

const NOTHING: RunningActor = RunningActor { head: ptr::null(), handler: false, system: ptr::null() };
/// Tells in a row before a sender lets others run.
const BUDGET: u32 = 256;
/// How many of them a creation counts for.
const CHILD_COSTS: u32 = 12;

thread_local! {
    static RUNNING: Cell<RunningActor> = const { Cell::new(NOTHING) };
    static SPENT: Cell<u32> = const { Cell::new(0) };
    static LOOKS: Cell<bool> = const { Cell::new(false) };
}

/// Sets back what was there before.
pub(crate) struct CurrentGuard<'a> {
    before: RunningActor,
    borrowed: PhantomData<&'a Head>,
}

impl Drop for CurrentGuard<'_> {
    fn drop(&mut self) {
        RUNNING.set(self.before);
    }
}

/// From now on the handlers of this actor run.
#[inline]
pub(crate) fn enter_handler(head: &Head) -> CurrentGuard<'_> {
    SPENT.set(0);
    let running = RunningActor { head, handler: true, system: &raw const head.system };
    CurrentGuard { before: RUNNING.replace(running), borrowed: PhantomData }
}

/// From now on a task of this actor runs.
pub(crate) fn enter_task(head: &Head) -> CurrentGuard<'_> {
    let running = RunningActor { head, handler: false, system: &raw const head.system };
    CurrentGuard { before: RUNNING.replace(running), borrowed: PhantomData }
}

/// From now on references are decoded for this system.
pub(crate) fn enter_system(system: &Arc<SystemInner>) -> CurrentGuard<'_> {
    let before = RUNNING.get();
    RUNNING.set(RunningActor { system, ..before });
    CurrentGuard { before, borrowed: PhantomData }
}

/// Writes something that nobody will act on: rights to answer stay where they are.
pub(crate) fn looking<T>(write: impl FnOnce() -> T) -> T {
    let before = LOOKS.replace(true);
    let written = write();
    LOOKS.set(before);
    written
}

pub(crate) fn is_looking() -> bool {
    LOOKS.get()
}

#[inline]
fn head<'a>() -> Option<&'a Head> {
    // SAFETY: T-1; callers in this module keep the reference for the length of one expression.
    unsafe { RUNNING.get().head.as_ref() }
}

/// The system whose code runs.
pub(crate) fn system() -> Option<Arc<SystemInner>> {
    // SAFETY: T-1.
    unsafe { RUNNING.get().system.as_ref() }.cloned()
}

/// The serial of the actor whose code runs, if it is of that system.
#[inline]
pub(crate) fn serial(system: &Arc<SystemInner>) -> Option<Serial> {
    head().filter(|head| Arc::ptr_eq(&head.system, system)).map(|head| head.serial)
}

/// The actor that runs now ends a troupe. If it is its own, nobody tells it of that end.
pub(crate) fn ends_troupe(system: &Arc<SystemInner>, troupe: Direct) {
    if let Some(parent) = head().filter(|head| Arc::ptr_eq(&head.system, system))
        && let Some(extra) = &mut *parent.extra.lock()
    {
        extra.away.remove(&troupe);
    }
}

/// Under which epoch the actor that runs now holds its name; 0 without one.
pub(crate) fn epoch() -> u64 {
    head().and_then(|head| head.identity.as_ref()).map_or(0, |identity| identity.epoch)
}

/// The sender of a message that is made now.
pub(crate) fn origin(system: &Arc<SystemInner>, starts: bool) -> MessageOrigin {
    MessageOrigin::of(serial(system), starts)
}

/// Whether that actor runs now and holds no global name.
pub(crate) fn is_nameless(system: &Arc<SystemInner>, serial: Serial) -> bool {
    head().is_some_and(|head| head.serial == serial && head.identity.is_none() && Arc::ptr_eq(&head.system, system))
}

/// Who would wait for an ask that is made now, who waits for that one, and until when.
#[inline(always)]
pub(crate) fn ask_facts(system: &Arc<SystemInner>, span_nanos: Option<u64>, message: &'static str) -> AskFacts {
    let deadline = clock::coarse().saturating_add(span_nanos.unwrap_or(ASK_WAIT_NANOS));
    // A task of an actor waits by itself; the actor goes on.
    let Some(head) = head().filter(|head| RUNNING.get().handler && Arc::ptr_eq(&head.system, system)) else {
        return AskFacts { asker: Direct::NONE, deadline, chain: None, message };
    };
    // SAFETY: this is called from the handler that the runner of `head` polls.
    let (chain, own_deadline) = unsafe { waiting_for(head) };
    AskFacts { asker: head.place(), deadline: deadline.min(own_deadline), chain, message }
}

/// Who waits for what that actor does now, and until when.
///
/// # Safety
/// As [`Head::current`].
unsafe fn waiting_for(head: &Head) -> (Option<Arc<Chain>>, u64) {
    // SAFETY: as the caller says.
    let Some(slot) = unsafe { head.current() }.reply.slot() else {
        // SAFETY: as the caller says.
        return (unsafe { head.awaits_start() }, clock::NEVER);
    };
    let ask = slot.facts();
    (ask.asker.some().map(|place| Arc::new(Chain { place, up: ask.chain.clone() })), ask.deadline)
}

/// What becomes of a message or reply that is sent now, by an actor that bears a global name, while the gate is shut: another
/// host may hold the name by now. Nothing of anybody else, or while the gate is open.
#[inline]
pub(crate) fn fenced(may_have_run: bool) -> Option<Error> {
    #[cold]
    fn error(head: &Head, may_have_run: bool) -> Error {
        Error::Fenced { text: format!("{}: its host's lease was not renewed in time", head.label()), may_have_run }
    }
    head().filter(|head| head.identity.is_some() && !head.system.gate.is_open()).map(|head| error(head, may_have_run))
}

/// Whether the actor that runs now holds a global name.
#[inline]
pub(crate) fn is_named() -> bool {
    head().is_some_and(|head| head.identity.is_some())
}

/// Makes the slot's outcome wait for the running actor's changes, if that actor is `durable = "always"`.
#[inline]
pub(crate) fn hold(slot: Arc<dyn AnySlot>) -> Arc<dyn AnySlot> {
    match head().and_then(Head::always_saves) {
        Some(saves) => saves.hold(slot),
        None => slot,
    }
}

/// How long an ask waits where nothing else is said.
const ASK_WAIT_NANOS: u64 = odeon_protocol::limits::ASK_WAIT.as_nanos() as u64;

/// Counts a tell; whether the sender should let others run first.
#[inline]
pub(crate) fn spend() -> bool {
    spend_tells(1)
}

/// Counts the creation of an actor by a handler; whether that should let others run first. Its children then start on its own core,
/// before they have waited so long that another runner is woken to share the parent's books with it.
pub(crate) fn spend_on_child() -> bool {
    RUNNING.get().handler && spend_tells(CHILD_COSTS)
}

#[inline]
fn spend_tells(tells: u32) -> bool {
    let spent = SPENT.get() + tells;
    SPENT.set(if spent > BUDGET { 0 } else { spent });
    spent > BUDGET
}

/// The reply that the running handler owes, if it runs for that actor.
pub(crate) fn take_reply(head: &Head) -> ReplyHandle {
    // SAFETY: called through `ctx`, which only the running handler of this actor has.
    std::mem::take(&mut unsafe { head.current() }.reply)
}

/// Who sent the message that the running handler of that actor has.
pub(crate) fn sender(head: &Head) -> Option<Address> {
    // SAFETY: called through `ctx`, as above; the reference ends with the expression.
    match unsafe { &head.current().origin } {
        MessageOrigin::Outside { .. } => None,
        MessageOrigin::Local(sender) => Some(match head.system.registry.get(sender.serial()) {
            Some(cell) => cell.head().address(),
            None => Address::Direct(head.system.place(sender.serial())),
        }),
        MessageOrigin::Remote(remote) => Some(remote.from().clone()),
    }
}

/// Until when the asker of the message that the running handler has will wait.
pub(crate) fn deadline(head: &Head) -> Option<u64> {
    // SAFETY: as above.
    unsafe { head.current() }.reply.slot().map(|slot| slot.facts().deadline)
}

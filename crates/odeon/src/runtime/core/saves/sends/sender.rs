//! The way of everything that user code sends. It joins the queue of the running actor, if that actor holds what it sends.

use super::{Item, Sends, queue::Ticket, signal_runner};
use crate::{
    data::wire,
    error::{Error, Result},
    runtime::{
        core::{
            cell::{self, AnyCell, Head},
            current,
            envelope::Envelope,
            saves::{
                ActorSaves, Locked, SavesState,
                machine::{Verdict, Version},
            },
        },
        live::topic::OutgoingPublication,
        reference::{RawRef, SendRefusal, WaitKey},
    },
};
use odeon_protocol::{
    Reason,
    frame::Codec,
    limits::{BODY_BYTES_MAX, HANDLER_SENDS_BYTES_MAX},
};
use std::{
    sync::{Arc, atomic::Ordering},
    task::{Poll, Waker},
};

/// The part of an actor that is running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SenderRole {
    /// A handler or hook, or a task that is a part of its transaction.
    Handler,
    Task,
    /// A task of a dynamic actor, which can change the state.
    TaskWithState,
}

/// The running actor, which holds what it sends.
struct Sender<'a> {
    head: &'a Head,
    saves: &'a Arc<ActorSaves>,
    role: SenderRole,
}

/// What becomes of an item.
enum Admission<'a> {
    /// Nothing has to leave or commit before it.
    SendNow,
    /// It joins the queue, and needs this version.
    Hold(Locked<'a>, Option<Version>),
    /// A task has to wait for room in the queue.
    Wait(Locked<'a>),
    Refuse(Error),
}

/// Calls `send` with the running actor. [`current::holds_sends`] must be true.
fn with_sender<T>(send: impl FnOnce(Sender<'_>) -> T) -> T {
    let sent = current::with_head(|head| {
        let by_default = if current::is_in_handler() { SenderRole::Handler } else { SenderRole::Task };
        let role = head.system.binding.get().and_then(|binding| binding.sender_role(head)).unwrap_or(by_default);
        head.saves.as_ref().map(|saves| send(Sender { head, saves, role }))
    });
    sent.flatten().expect("a durable actor is running")
}

/// Does the same as [`RawRef::push`] for a tell or a forwarded message. [`current::holds_sends`] must be true.
pub(crate) fn push_held(
    to: &RawRef,
    envelope: Envelope,
    is_forwarded: bool,
    waiting: Option<WaitKey<'_>>,
) -> Result<(), SendRefusal> {
    if to.refuses_messages() {
        return to.push(envelope, is_forwarded, waiting);
    }
    let bytes = match checked_size(to, &envelope) {
        Ok(bytes) => bytes,
        Err(error) => return Err(SendRefusal::Refused(error, envelope)),
    };
    with_sender(|sender| match sender.admit(bytes) {
        Admission::SendNow => to.push(envelope, is_forwarded, waiting),
        Admission::Hold(state, needs) => {
            sender.hold(state, Item::Message { to: to.clone(), envelope, is_forwarded }, bytes, needs);
            Ok(())
        }
        Admission::Wait(mut state) => {
            sends_of(&mut state).waiters.extend(waiting.map(|(_, waker)| waker.clone()));
            Err(SendRefusal::Full(envelope, None))
        }
        Admission::Refuse(error) => Err(SendRefusal::Refused(error, envelope)),
    })
}

/// Returns the size of a message. It fails now if it could not be sent to another process later.
fn checked_size(to: &RawRef, envelope: &Envelope) -> Result<usize> {
    let measure = |buffer: &mut Vec<u8>| envelope.value().write_up_to(Codec::Postcard, 0, buffer);
    match current::inspecting(|| wire::with_memory(measure)) {
        size if to.is_local_cell() => Ok(size.unwrap_or_default()),
        Ok(bytes) if bytes > BODY_BYTES_MAX => {
            let text = format!("{} is {bytes} bytes, but the limit is {BODY_BYTES_MAX}", envelope.table().name);
            Err(Error::new(Reason::TooBig, text))
        }
        size => size.map_err(|error| *error),
    }
}

pub(crate) fn publish(publication: OutgoingPublication) -> Result {
    if !current::holds_sends() {
        return publication.send();
    }
    let bytes = publication.bytes();
    with_sender(|sender| match sender.admit(bytes) {
        Admission::SendNow => publication.send(),
        Admission::Hold(state, needs) => {
            sender.hold(state, Item::Publication(publication), bytes, needs);
            Ok(())
        }
        Admission::Wait(_) => Err(sender.queue_is_full()),
        Admission::Refuse(error) => Err(error),
    })
}

/// Stops or kills an actor. That cannot fail, so it joins even a full queue.
pub(crate) fn end(to: &RawRef, kill: bool) {
    // A kill of itself interrupts the handler, which would otherwise have to finish first.
    let is_own_kill = || kill && current::actor().as_deref() == to.name();
    if !current::holds_sends() || is_own_kill() {
        return to.end(kill);
    }
    with_sender(|sender| {
        let state = sender.saves.lock();
        let needs = sender.needs(&state);
        if sender.may_skip_queue(&state, needs) {
            drop(state);
            return to.end(kill);
        }
        sender.hold(state, Item::End { to: to.clone(), kill }, 0, needs);
    });
}

/// Stops an actor after the messages that it has sent to itself. An undo does not cancel that.
pub(crate) fn stop_self(cell: &Arc<dyn AnyCell>) {
    if let Some(mut state) = cell.head().saves.as_ref().map(|saves| saves.lock()).filter(|state| state.has_sends()) {
        return sends_of(&mut state).queue.push(Item::Stop(cell.clone()), 0, Some(Version::default()));
    }
    cell::end(cell, false);
}

/// Lets the items of the running code leave, because it waits for something that they may cause (SN-3).
#[inline]
pub(crate) fn release_for_wait() {
    drop(AskTurn::take());
}

/// The place of an ask behind the earlier commits and items of its actor (SN-3).
pub(crate) struct AskTurn {
    saves: Arc<ActorSaves>,
    needs: Version,
    ticket: Option<Ticket>,
}

impl AskTurn {
    /// Releases the items of the running code. Returns `None` if the ask need not wait.
    #[inline]
    pub(crate) fn take() -> Option<Self> {
        current::holds_sends().then(|| with_sender(|sender| sender.release())).flatten()
    }

    /// Is ready when the ask may be sent, and fails if the earlier changes cannot be committed.
    pub(crate) fn poll(&self, waker: &Waker) -> Poll<Result> {
        let mut state = self.saves.lock();
        let verdict = state.machine.verdict(self.needs);
        let sends = sends_of(&mut state);
        match verdict {
            Verdict::Fail(error) => return Poll::Ready(Err(error.having_run(false))),
            Verdict::Send if self.ticket.is_none_or(|ticket| sends.queue.has_sent(ticket)) => {
                return Poll::Ready(Ok(()));
            }
            Verdict::Send | Verdict::Wait => sends.waiters.push(waker.clone()),
        }
        Poll::Pending
    }
}

fn sends_of(state: &mut SavesState) -> &mut Sends {
    state.sends.get_or_insert_default()
}

impl<'a> Sender<'a> {
    /// Returns the latest version that can be committed although the running handler has not finished.
    fn settled_version(&self, state: &SavesState) -> Version {
        if self.role == SenderRole::Handler || self.saves.is_in_slow_step.load(Ordering::Relaxed) {
            state.finished
        } else {
            state.machine.version()
        }
    }

    /// Returns the version that an item may reveal, or `None` if that depends on the outcome of the running handler.
    fn needs(&self, state: &SavesState) -> Option<Version> {
        match self.role {
            SenderRole::Handler => None,
            SenderRole::Task => Some(self.settled_version(state).max(state.last_spawn)),
            SenderRole::TaskWithState => Some(state.machine.version()),
        }
    }

    fn may_skip_queue(&self, state: &SavesState, needs: Option<Version>) -> bool {
        !state.has_sends() && needs.is_some_and(|needs| state.machine.is_committed(needs))
    }

    fn admit(&self, bytes: usize) -> Admission<'a> {
        let mut state = self.saves.lock();
        let needs = self.needs(&state);
        if self.may_skip_queue(&state, needs) {
            return Admission::SendNow;
        }
        if let Some(Verdict::Fail(error)) = needs.map(|needs| state.machine.verdict(needs)) {
            return Admission::Refuse(error.having_run(false));
        }
        let Sends { queue, is_stalled, .. } = sends_of(&mut state);
        match self.role {
            _ if queue.is_full() && *is_stalled => Admission::Refuse(self.queue_is_full()),
            SenderRole::Handler if !queue.handler_has_room(bytes) => Admission::Refuse(Error::Full(format!(
                "a handler of {} has sent {HANDLER_SENDS_BYTES_MAX} bytes, which wait for its commit. Send less in one handler, or \
                 send from a task",
                self.head.label()
            ))),
            SenderRole::Task | SenderRole::TaskWithState if queue.is_full() => Admission::Wait(state),
            _ => Admission::Hold(state, needs),
        }
    }

    fn queue_is_full(&self) -> Error {
        let actor = self.head.label();
        Error::Full(format!(
            "too many earlier messages of {actor} wait for a commit or for their receivers. Retry later"
        ))
    }

    fn hold(&self, mut state: Locked<'_>, item: Item, bytes: usize, needs: Option<Version>) {
        sends_of(&mut state).queue.push(item, bytes, needs);
        if needs.is_none() {
            self.saves.has_open_sends.store(true, Ordering::Relaxed);
        }
        drop(state);
        self.request_save();
    }

    /// The runner would otherwise look at the changes of a task only after a delay.
    fn request_save(&self) {
        if self.role == SenderRole::TaskWithState {
            signal_runner(self.head);
        }
    }

    fn release(&self) -> Option<AskTurn> {
        let mut state = self.saves.lock();
        let needs = self.settled_version(&state);
        if !state.has_sends() && state.machine.is_committed(needs) {
            return None;
        }
        let ticket = state.sends.as_mut().map(|sends| {
            if self.role == SenderRole::Handler {
                sends.queue.seal(needs);
            }
            sends.queue.release_by(needs)
        });
        // Waking the waiters without any progress would make two waiting tasks wake each other forever.
        let next = state
            .sends
            .as_ref()
            .filter(|sends| sends.waiting_task.is_none())
            .and_then(|sends| sends.queue.next_needs());
        if next.is_some_and(|next| state.machine.is_committed(next)) {
            self.saves.send_committed(state, self.head);
        } else {
            drop(state);
        }
        self.request_save();
        Some(AskTurn { saves: self.saves.clone(), needs, ticket })
    }
}

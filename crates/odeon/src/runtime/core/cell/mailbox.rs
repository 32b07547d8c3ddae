//! The mailbox of a cell. It decides which entries are accepted, and tracks the senders that wait for capacity.

use super::{AnyCell, CellState, Entries, Head, KILLED, entries::VacantEntry};
use crate::{
    clock,
    data::shape::WrittenAs,
    error::Error,
    runtime::{
        core::{
            deadlocks::{self, DeadlockQuery},
            envelope::{Envelope, MailboxEntry, MessageTable},
            saves, scheduler,
            spin::SpinGuard,
            types,
        },
        live::watch::{self, WatchRequest},
    },
};
use odeon_protocol::frame::Codec;
use std::{
    collections::BTreeMap,
    iter,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};

/// The queue of an actor, with its scheduling state.
pub(crate) struct Mailbox {
    pub(crate) queue: Entries,
    pub(crate) state: CellState,
    pub(crate) intake: Intake,
    /// The senders that wait for capacity.
    pub(crate) waiters: Option<Box<Waiters>>,
}

/// How a mailbox takes the next message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intake {
    Open,
    /// It is open, and measures how long the next message waits.
    Timed,
    /// It takes no more messages, although hooks may still run.
    Closed,
}

impl Mailbox {
    pub(crate) fn is_closed(&self) -> bool {
        self.intake == Intake::Closed
    }

    pub(crate) fn time_next_message(&mut self) {
        if self.intake == Intake::Open {
            self.intake = Intake::Timed;
        }
    }

    #[cold]
    fn push_timed(&mut self, entry: MailboxEntry) {
        let entry = match entry {
            MailboxEntry::Message(envelope) if !envelope.table().is_builtin => {
                self.intake = Intake::Open;
                MailboxEntry::Timed(Box::new((envelope, clock::fine())))
            }
            other => other,
        };
        self.queue.vacant().fill(entry);
    }
}

/// The senders that wait for capacity, oldest first.
///
/// Keys are unique in the process, because a sender may retry at another cell with the key that it got from the last one. They
/// increase, so they also give the order. Many thousands can wait, and the mailbox's spin lock leaves no time to search through them.
#[derive(Default)]
pub(crate) struct Waiters {
    by_key: BTreeMap<u64, Waker>,
}

static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

impl Waiters {
    /// Adds a waker, or replaces that of `key`. Returns the key.
    fn register(&mut self, key: Option<u64>, waker: &Waker) -> u64 {
        let key = key.unwrap_or_else(|| NEXT_KEY.fetch_add(1, Ordering::Relaxed));
        self.by_key.insert(key, waker.clone());
        key
    }

    /// Removes and returns the first `count` senders.
    pub(crate) fn take(&mut self, count: usize) -> Vec<(u64, Waker)> {
        iter::from_fn(|| self.by_key.pop_first()).take(count).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }
}

/// Why a message was not accepted.
pub(crate) enum NotTaken {
    /// The mailbox is full.
    Full(MailboxEntry),
    /// The actor accepts no more messages.
    Closed(MailboxEntry),
    /// This actor can never handle the message.
    Refused(Box<(MailboxEntry, Error)>),
}

/// Puts an entry into the mailbox of a cell.
///
/// `force` is for entries that must never wait: self-tells, replies, exits, timers, and frames that a flow's window already bounds.
pub(crate) fn push(cell: &Arc<dyn AnyCell>, entry: MailboxEntry, force: bool) -> Result<(), NotTaken> {
    push_or_wait(cell, entry, force, None)
}

/// Like [`push`], but registers a waker under a key if the mailbox is full.
pub(crate) fn push_or_wait(
    cell: &Arc<dyn AnyCell>,
    entry: MailboxEntry,
    force: bool,
    waiting: Option<(&mut Option<u64>, &Waker)>,
) -> Result<(), NotTaken> {
    let head = cell.head();
    let mut entry = entry;
    if let MailboxEntry::Message(envelope) = &mut entry
        && let Err(error) = fit(head, envelope)
    {
        return without_handler(cell, entry, error);
    }
    let mut inbox = head.inbox.lock();
    if inbox.is_closed() {
        return Err(NotTaken::Closed(entry));
    }
    let full = inbox.queue.len() >= head.kind.options.mailbox;
    if full && !force {
        if let Some((key, waker)) = waiting {
            *key = Some(inbox.waiters.get_or_insert_default().register(*key, waker));
        }
        return Err(NotTaken::Full(entry));
    }
    if inbox.intake == Intake::Timed {
        inbox.push_timed(entry);
    } else {
        inbox.queue.vacant().fill(entry);
    }
    OpenMailbox { cell, inbox }.deliver();
    Ok(())
}

/// Refuses a message that the actor cannot handle, unless the runtime handles it.
#[cold]
fn without_handler(cell: &Arc<dyn AnyCell>, entry: MailboxEntry, error: Error) -> Result<(), NotTaken> {
    match entry {
        MailboxEntry::Message(envelope) if envelope.is::<WatchRequest>() => {
            watch::accept(cell, envelope).map_err(|envelope| NotTaken::Closed(MailboxEntry::Message(envelope)))
        }
        MailboxEntry::Message(envelope) if envelope.is::<DeadlockQuery>() => {
            deadlocks::answer(cell.head(), envelope);
            Ok(())
        }
        entry => {
            saves::note_refusal(cell);
            Err(NotTaken::Refused(Box::new((entry, error))))
        }
    }
}

/// A locked mailbox with room, in which a message is built in place. Building it first and moving it in costs three more copies.
pub(crate) struct OpenMailbox<'a> {
    cell: &'a Arc<dyn AnyCell>,
    inbox: SpinGuard<'a, Mailbox>,
}

impl<'a> OpenMailbox<'a> {
    /// Succeeds only if there is room and the message needs no conversion. Otherwise use [`push_or_wait`], which reports the reason.
    #[inline(always)]
    pub(crate) fn for_message(cell: &'a Arc<dyn AnyCell>, table: &MessageTable) -> Option<Self> {
        let head = cell.head();
        if table.actor != Some(head.kind.id) || head.system.restless() {
            return None;
        }
        let inbox = head.inbox.lock();
        (inbox.intake == Intake::Open && inbox.queue.len() < head.kind.options.mailbox).then_some(Self { cell, inbox })
    }

    #[inline(always)]
    pub(crate) fn vacant(&mut self) -> VacantEntry<'_> {
        self.inbox.queue.vacant()
    }

    /// Finishes the push, and schedules the actor if it is idle.
    #[inline(always)]
    pub(crate) fn deliver(mut self) {
        if self.inbox.state == CellState::Idle {
            self.inbox.state = CellState::Queued;
            drop(self.inbox);
            scheduler::schedule(self.cell.clone());
        }
    }
}

/// Binds an envelope to this actor's type, and round-trips it through its wire format if that is enabled.
fn fit(head: &Head, envelope: &mut Envelope) -> Result<(), Error> {
    if envelope.is_fence() {
        return Ok(());
    }
    if envelope.table().actor != Some(head.kind.id) {
        let found = head.kind.find(envelope.table().type_id);
        if !found.is_some_and(|entry| envelope.readdress(entry.tell, entry.ask)) {
            return types::convert(head, envelope);
        }
    }
    if head.system.restless() { types::through_wire(head, envelope, &WrittenAs::own(Codec::Postcard)) } else { Ok(()) }
}

/// Stops waiting for room.
pub(crate) fn forget_waiter(cell: &Arc<dyn AnyCell>, key: u64) {
    let mut inbox = cell.head().inbox.lock();
    if let Some(waiters) = &mut inbox.waiters {
        waiters.by_key.remove(&key);
    }
}

/// Stops an actor, either after its queued messages or immediately.
pub(crate) fn end(cell: &Arc<dyn AnyCell>, kill: bool) {
    if !kill {
        // If the mailbox is closed, the actor is already stopping.
        let _ = push(cell, MailboxEntry::Stop, true);
        return;
    }
    signal(cell, KILLED);
}

/// Sets bits of [`Head::signals`], and makes sure that the actor's runner checks them.
pub(crate) fn signal(cell: &Arc<dyn AnyCell>, bits: u8) {
    let head = cell.head();
    head.signals.fetch_or(bits, Ordering::SeqCst);
    let mut inbox = head.inbox.lock();
    match inbox.state {
        CellState::Idle | CellState::Suspended => inbox.state = CellState::Queued,
        CellState::Running => {
            inbox.state = CellState::Notified;
            return;
        }
        CellState::Queued | CellState::Notified | CellState::Dead => return,
    }
    drop(inbox);
    scheduler::schedule(cell.clone());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_that_waits_again_keeps_its_place() {
        let mut waiters = Waiters::default();
        let keys = [(); 3].map(|()| waiters.register(None, Waker::noop()));
        let (woken, _) = waiters.take(1).remove(0);
        waiters.register(Some(woken), Waker::noop());
        waiters.register(Some(keys[1]), Waker::noop());
        assert_eq!(Vec::from_iter(waiters.take(usize::MAX).into_iter().map(|(key, _)| key)), keys);
    }
}

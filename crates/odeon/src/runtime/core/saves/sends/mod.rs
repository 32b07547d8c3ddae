//! Holds what an actor sends until the changes that it may reveal are committed. Actors with `within` hold nothing.
//!
//! `sender` takes the items from the actor's code, `queue` orders them, and this module lets them leave.
//!
//! - **SN-1.** The tells, publications, forwards and stops of an actor leave in order, each after the commit of the changes before it.
//!   They leave before the replies that the same commit releases, unless they have to wait for room.
//! - **SN-2.** The items of a handler that is undone or interrupted never leave.
//! - **SN-3.** A handler cannot wait for its own commit. If it asks, or waits for an inbox, a watch or a topic, its items leave after the
//!   commit of the earlier handlers. The ask follows them.
//! - **SN-4.** An actor takes no message while its queue is full. The receiver may be waiting for this actor in turn. So the items of the
//!   largest handler do not count, and neither do those that were there when the queue stalled. If a stalled queue fills up again, the
//!   actor continues and its sends fail.
//! - **SN-5.** Unless an actor is killed, its parent and its watchers learn of its exit after its queue has emptied or stalled.
//! - **SN-6.** Once an actor has begun to end, its items exceed the capacity of their receivers, as forwarded messages do. A slow receiver
//!   would otherwise delay the end, or lose the rest of the queue.

mod item;
mod queue;
mod sender;

pub(crate) use sender::{AskTurn, SenderRole, end, publish, push_held, release_for_wait, stop_self};

use super::{
    ActorSaves, Locked, SAVE_DUE, SavesState,
    machine::{Verdict, Version},
};
use crate::{
    error::{Error, panic_text},
    runtime::{
        context::untyped,
        core::{
            cell::{self, AnyCell, Head},
            current,
        },
        reference::WaitKey,
    },
};
use item::Item;
use odeon_protocol::{
    limits::{SEND_QUEUE_ITEMS, TELL_WAIT},
    planted::{self, Fault},
};
use queue::{Entry, SendQueue};
use std::{
    future::poll_fn,
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    task::{Poll, Waker},
};
use tokio::{sync::Notify, task::AbortHandle};

/// The queue of one actor. It is created for the first item or ask that has to wait.
#[derive(Default)]
pub(super) struct Sends {
    queue: SendQueue<Item>,
    /// The asks that wait for their turn, and the tasks that wait for room.
    waiters: Vec<Waker>,
    /// The task that empties the queue while its first item waits for room.
    waiting_task: Option<AbortHandle>,
    /// Makes that task try again, because the items no longer need room (SN-6).
    hurry: Arc<Notify>,
    /// How many items have left.
    sent: u64,
    /// Whether no item has left for [`TELL_WAIT`], although one was ready.
    is_stalled: bool,
    /// Whether the actor has exited.
    is_closed: bool,
}

impl Sends {
    pub(super) fn holds_messages(&self) -> bool {
        self.queue.is_full() && !self.is_stalled
    }
}

impl SavesState {
    pub(super) fn has_sends(&self) -> bool {
        self.sends.as_ref().is_some_and(|sends| !sends.queue.is_empty())
    }

    /// Returns whether an actor that ends still waits for its queue (SN-5).
    pub(super) fn awaits_sends(&self) -> bool {
        self.sends.as_ref().is_some_and(|sends| !sends.queue.is_empty() && !sends.is_stalled)
    }

    /// Takes the next entry if its commit has succeeded or failed. It comes with the error in the latter case.
    fn take_decided_send(&mut self) -> Option<(Entry<Item>, Option<Error>)> {
        let queue = &mut self.sends.as_mut()?.queue;
        let error = match self.machine.verdict(queue.next_needs()?) {
            Verdict::Wait => return None,
            Verdict::Send => None,
            Verdict::Fail(error) => Some(error),
        };
        Some((queue.take()?, error))
    }
}

impl ActorSaves {
    /// Lets the items of the running handler leave after the commit of its changes so far.
    #[inline]
    pub(crate) fn seal_sends(&self, head: &Head) {
        if self.has_open_sends.load(Ordering::Relaxed) {
            self.seal_open_sends(head);
        }
    }

    fn seal_open_sends(&self, head: &Head) {
        let mut state = self.lock();
        self.has_open_sends.store(false, Ordering::Relaxed);
        let version =
            if planted::is(Fault::SendBeforeSave) { state.machine.committed() } else { state.machine.version() };
        state.sends.iter_mut().for_each(|sends| sends.queue.seal(version));
        self.send_committed(state, head);
    }

    /// Drops the items of the running handler (SN-2), and returns whether there were any. `error` is for a forwarded ask.
    pub(crate) fn discard_open_sends(&self, head: &Head, error: impl FnOnce() -> Error) -> bool {
        if !self.has_open_sends.load(Ordering::Relaxed) {
            return false;
        }
        let mut state = self.lock();
        self.has_open_sends.store(false, Ordering::Relaxed);
        let items = state.sends.as_mut().map(|sends| sends.queue.take_open()).unwrap_or_default();
        self.send_committed(state, head);
        let had_items = !items.is_empty();
        let error = error();
        guarded(head, || items.into_iter().for_each(|item| item.discard(&error)));
        had_items
    }

    /// Records that the actor begins to end (SN-6).
    pub(crate) fn hurry_sends(&self) {
        let mut state = self.lock();
        let was_leaving = mem::replace(&mut state.is_leaving, true);
        if let Some(sends) = state.sends.as_mut().filter(|_| !was_leaving) {
            sends.is_stalled = false;
            sends.hurry.notify_one();
        }
    }

    /// Returns whether some item has not left yet.
    pub(crate) fn has_sends(&self) -> bool {
        self.lock().has_sends()
    }

    /// Returns a function that tells whether the items which are now waiting for a commit or for room have left.
    pub(crate) fn watch_sends(self: &Arc<Self>) -> Option<impl Fn() -> bool + use<>> {
        let ticket = self.lock().sends.as_mut().filter(|sends| !sends.queue.is_empty())?.queue.release_by(Version::ALL);
        let saves = self.clone();
        Some(move || saves.lock().sends.as_ref().is_none_or(|sends| sends.queue.has_sent(ticket)))
    }

    /// Unlocks, and sends the items that no longer wait for a commit. Any thread may call this.
    pub(super) fn send_committed(&self, state: Locked<'_>, head: &Head) {
        match &state.sends {
            None => {}
            Some(sends) if sends.waiting_task.is_some() => self.wake_waiters(state, head),
            Some(_) => _ = self.send_until_blocked(state, head, None),
        }
    }

    /// Is pending if an item has to wait for room. Only the waiting task has a waker, and any other caller starts that task.
    fn send_until_blocked<'a>(
        &'a self,
        mut state: Locked<'a>,
        head: &Head,
        mut waiting: Option<WaitKey<'_>>,
    ) -> Poll<()> {
        let _here = current::enter_task(head);
        // The thread may serve the whole process, so a task continues after a full queue's worth of items.
        let mut budget = SEND_QUEUE_ITEMS;
        let progress = loop {
            if budget == 0 {
                waiting.iter().for_each(|(_, waker)| waker.wake_by_ref());
                break Poll::Pending;
            }
            budget -= 1;
            let Some((entry, error)) = state.take_decided_send() else { break Poll::Ready(()) };
            let is_leaving = state.is_leaving;
            drop(state);
            let waiting = waiting.as_mut().map(|(key, waker)| (&mut **key, *waker));
            let kept = guarded(head, || match error {
                None => entry.try_send(|item| item.send(head, is_leaving, waiting)).err(),
                Some(error) => {
                    entry.item.discard(&error);
                    None
                }
            });
            state = self.lock();
            let sends = state.sends.get_or_insert_default();
            match kept {
                Some(entry) if sends.is_closed => {
                    drop(state);
                    guarded(head, || entry.item.abandon(head));
                    return Poll::Ready(());
                }
                Some(entry) => {
                    sends.queue.put_back(entry);
                    break Poll::Pending;
                }
                None => {
                    sends.queue.sent();
                    sends.sent += 1;
                    sends.is_stalled = false;
                }
            }
        };
        let sends = state.sends.get_or_insert_default();
        match (progress, waiting) {
            (Poll::Ready(()), Some(_)) => sends.waiting_task = None,
            (Poll::Pending, None) if sends.waiting_task.is_none() => {
                let spawn = |cell: Arc<dyn AnyCell>| untyped::spawn(cell.clone(), Box::pin(wait_for_room(cell)));
                sends.waiting_task = head.system.registry.get(head.serial).map(|cell| spawn(cell).abort_handle());
            }
            _ => {}
        }
        self.wake_waiters(state, head);
        progress
    }

    /// Unlocks, and wakes the asks, the tasks and the runner that may continue now.
    fn wake_waiters(&self, mut state: Locked<'_>, head: &Head) {
        let waiters = state.sends.as_mut().map(|sends| mem::take(&mut sends.waiters)).unwrap_or_default();
        let may_continue = !state.must_hold() && mem::take(&mut state.is_held);
        drop(state);
        waiters.into_iter().for_each(Waker::wake);
        if may_continue {
            signal_runner(head);
        }
    }

    /// Empties the queue of an actor that has exited.
    pub(super) fn close_sends(&self, head: &Head, error: &Error) {
        let mut state = self.lock();
        let committed = state.machine.committed();
        let Some(sends) = &mut state.sends else { return };
        sends.is_closed = true;
        sends.waiting_task.take().inspect(AbortHandle::abort);
        let entries = sends.queue.take_all();
        self.wake_waiters(state, head);
        if let count @ 1.. = entries.iter().filter(|entry| entry.needs.is_some_and(|needs| needs <= committed)).count()
        {
            tracing::error!(actor = %head.label(), count, "an actor has ended before its receivers had room for its messages");
        }
        for Entry { needs, item, .. } in entries {
            let is_committed = needs.is_some_and(|needs| needs <= committed);
            guarded(head, || if is_committed { item.abandon(head) } else { item.discard(error) });
        }
    }
}

fn signal_runner(head: &Head) {
    if let Some(cell) = head.system.registry.get(head.serial) {
        cell::signal(&cell, SAVE_DUE);
    }
}

/// Serializing or dropping a message runs user code, and this thread may serve the whole process.
fn guarded<T: Default>(head: &Head, code: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(code)).unwrap_or_else(|panic| {
        head.note_panic("the sending of a message", &panic_text(&*panic));
        T::default()
    })
}

/// Sends the items that are ready as their receivers make room, and notices a stall (SN-4).
async fn wait_for_room(cell: Arc<dyn AnyCell>) {
    let head = cell.head();
    let Some(saves) = &head.saves else { return };
    let hurry = saves.lock().sends.get_or_insert_default().hurry.clone();
    let mut key = None;
    loop {
        let sent_before = saves.lock().sends.get_or_insert_default().sent;
        let emptied = poll_fn(|cx| saves.send_until_blocked(saves.lock(), head, Some((&mut key, cx.waker()))));
        tokio::select! {
            biased;
            () = emptied => return,
            () = hurry.notified() => continue,
            () = head.system.timers.sleep(TELL_WAIT), if !head.system.timers.is_stopped() => {}
        }
        let mut state = saves.lock();
        let sends = state.sends.get_or_insert_default();
        let was_stalled = mem::replace(&mut sends.is_stalled, sends.sent == sent_before);
        if sends.is_stalled && !was_stalled {
            sends.queue.make_room();
        }
        saves.wake_waiters(state, head);
    }
}

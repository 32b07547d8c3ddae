//! Delivers the outcome of one watch to its watcher, at most once.

use super::{Reachable, Terminated, Unreachable};
use crate::{
    data::message::Message,
    runtime::core::{AnyCell, MailboxEntry, MessageOrigin, cell, envelope::TellPath},
};
use odeon_protocol::{Address, ExitCause};
use parking_lot::Mutex;
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};
use tokio::{sync::oneshot, task::AbortHandle};

/// One watch.
pub(crate) struct Notice {
    pub(super) target: Address,
    /// `None` once the watch has ended.
    pending: Mutex<Option<PendingWatch>>,
    is_reachable: AtomicBool,
    /// Whether the target is in this process and has the watch in its list.
    is_local: AtomicBool,
}

struct PendingWatch {
    watcher: Watcher,
    task: Option<AbortHandle>,
}

enum Watcher {
    Actor(Weak<dyn AnyCell>),
    Program(oneshot::Sender<Terminated>),
}

/// Cancels the watch when it is dropped.
pub(crate) struct WatchGuard(pub(super) Arc<Notice>);

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl Notice {
    pub(super) fn for_actor(target: Address, watcher: Weak<dyn AnyCell>) -> Arc<Self> {
        Self::new(target, Watcher::Actor(watcher))
    }

    pub(super) fn for_program(target: Address, sender: oneshot::Sender<Terminated>) -> Arc<Self> {
        Self::new(target, Watcher::Program(sender))
    }

    fn new(target: Address, watcher: Watcher) -> Arc<Self> {
        let pending = Mutex::new(Some(PendingWatch { watcher, task: None }));
        Arc::new(Self { target, pending, is_reachable: AtomicBool::new(true), is_local: AtomicBool::new(false) })
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending.lock().is_some()
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.is_reachable.load(Ordering::Relaxed)
    }

    pub(super) fn is_local(&self) -> bool {
        self.is_local.load(Ordering::Acquire)
    }

    pub(super) fn set_local(&self) {
        self.is_local.store(true, Ordering::Release);
    }

    /// Records the task that follows the target, so that it is aborted when the watch ends.
    pub(super) fn set_task(&self, task: AbortHandle) {
        if let Some(pending) = &mut *self.pending.lock() {
            pending.task = Some(task);
            return;
        }
        task.abort();
    }

    fn end(&self) -> Option<Watcher> {
        let PendingWatch { watcher, task } = self.pending.lock().take()?;
        task.inspect(AbortHandle::abort);
        Some(watcher)
    }

    pub(super) fn terminate(&self, cause: ExitCause) {
        let terminated = Terminated { actor: self.target.clone(), cause };
        match self.end() {
            Some(Watcher::Program(sender)) => drop(sender.send(terminated)),
            Some(Watcher::Actor(watcher)) => {
                let Some(watcher) = watcher.upgrade() else { return };
                // Removed first, so that the handler can watch the name's next instance.
                let guard = watcher.head().with_extra(|extra| {
                    let watches = &mut extra.live.as_mut()?.interests.watches;
                    std::ptr::eq(&*watches.get(&self.target)?.0, self).then(|| watches.remove(&self.target))
                });
                if guard.is_some() {
                    tell(&watcher, terminated);
                }
            }
            None => {}
        }
    }

    pub(super) fn set_reachable(&self, is_reachable: bool) {
        if self.is_reachable.swap(is_reachable, Ordering::Relaxed) == is_reachable {
            return;
        }
        let watcher = match &*self.pending.lock() {
            Some(PendingWatch { watcher: Watcher::Actor(watcher), .. }) => watcher.upgrade(),
            _ => None,
        };
        let Some(watcher) = watcher else { return };
        let actor = self.target.clone();
        if is_reachable { tell(&watcher, Reachable { actor }) } else { tell(&watcher, Unreachable { actor }) }
    }
}

/// Queues a message even if the mailbox is full. An actor that has stopped or has no handler for it does not need it.
fn tell<M: Message>(watcher: &Arc<dyn AnyCell>, message: M) {
    let envelope = TellPath::to_any().envelope(message, MessageOrigin::NOBODY);
    drop(cell::push(watcher, MailboxEntry::Message(envelope), true));
}

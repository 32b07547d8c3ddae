//! The forwarded messages that wait for their flow.
//!
//! `Context::forward` never waits. A flow to a global name takes no message while its earlier messages are on their way from a former
//! address, or while all its lanes are full. A forwarded message then joins the *backlog* of its sender and that name. A task sends the
//! backlog as soon as it can.
//!
//! - **BL-1.** No later message of the sender to the name overtakes the backlog. Its tells and asks wait until the backlog is empty.
//! - **BL-2.** A backlog takes no tell while it has [`FORWARDED_MAX`] messages.
//! - **BL-3.** A process that stops sends its backlogs without waiting, before it closes its link.
//! - **BL-4.** If a handler adds to a backlog, its own message stays unsettled until the backlog has ended. A sender in another process
//!   is therefore slowed down, and is notified of the loss if this process crashes. This does not cover a forward that first waits for
//!   a commit, or one from a delivery, a reminder or a keyed ask. Those have the guarantees of a tell of the forwarding actor.

use super::{
    Link,
    sending::{FlowSender, SendTurn},
};
use crate::runtime::{
    backend::{OutgoingMessage, SendOutcome},
    core::{Envelope, MessageOrigin},
    system::SystemInner,
};
use odeon_protocol::{Address, Serial, erase::boxed, limits::FORWARDED_MAX};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

/// The task of a backlog yields after this many messages.
const BATCH: usize = 256;

/// The receiving name and the sender.
type BacklogKey = (Arc<str>, Serial);

/// A forwarded message that has not been sent.
struct Unsent {
    to: Address,
    envelope: Envelope,
    /// The sender with the epoch that it had when it forwarded the message.
    sender: FlowSender,
}

#[derive(Default)]
struct Backlog {
    messages: VecDeque<Unsent>,
    /// The senders that wait until the backlog is empty.
    waiting: Vec<Waker>,
    /// The messages from other processes whose handlers have added to the backlog (BL-4).
    causes: Vec<MessageOrigin>,
}

/// The backlogs of a process. A backlog exists until its last message has been sent.
#[derive(Default)]
pub(super) struct Backlogs {
    all: Mutex<BTreeMap<BacklogKey, Backlog>>,
    /// Whether there is any backlog. Most messages need only this.
    is_used: AtomicBool,
    /// Read-locked while a task has taken a message out of its backlog.
    taking: RwLock<()>,
}

impl Backlogs {
    #[inline]
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Acquire)
    }

    pub(super) fn len(&self) -> usize {
        self.all.lock().len()
    }

    pub(super) fn has_from(&self, sender: Serial) -> bool {
        self.is_used() && self.all.lock().keys().any(|(_, from)| *from == sender)
    }

    pub(super) fn has_to(&self, name: &Arc<str>) -> bool {
        let senders = || (name.clone(), Serial(u64::MIN))..=(name.clone(), Serial(u64::MAX));
        self.is_used() && self.all.lock().range(senders()).next().is_some()
    }

    /// Returns whether the sender has a backlog for the name. If so, `waker` is woken when that has been sent.
    pub(super) fn wait(&self, sender: Serial, name: &Arc<str>, waker: Option<&Waker>) -> bool {
        if !self.is_used() {
            return false;
        }
        let mut all = self.all.lock();
        let Some(Backlog { waiting, .. }) = all.get_mut(&(name.clone(), sender)) else { return false };
        let new = waker.filter(|waker| !waiting.iter().any(|known| known.will_wake(waker)));
        waiting.extend(new.cloned());
        true
    }

    /// Keeps a message unsettled until the sender's backlog for the name has ended, if there is one (BL-4).
    pub(super) fn hold_cause(&self, sender: Serial, name: &str, cause: &dyn Fn() -> MessageOrigin) {
        if self.is_used()
            && let Some(backlog) = self.all.lock().get_mut(&(name.into(), sender))
            && let remote @ MessageOrigin::Remote(_) = cause()
        {
            backlog.causes.push(remote);
        }
    }

    /// Appends a message. Returns whether that has created the backlog, or the message if there is no room.
    fn push(&self, key: BacklogKey, message: Unsent) -> Result<bool, Envelope> {
        let mut all = self.all.lock();
        let is_new = !all.contains_key(&key);
        let messages = &mut all.entry(key).or_default().messages;
        if messages.len() >= FORWARDED_MAX && !message.envelope.table().is_ask {
            return Err(message.envelope);
        }
        messages.push_back(message);
        self.is_used.store(true, Ordering::Release);
        Ok(is_new)
    }

    /// Takes the oldest message of a backlog, or ends the backlog if it has none.
    fn take(&self, key: &BacklogKey) -> Option<Unsent> {
        let mut all = self.all.lock();
        if let Some(message) = all.get_mut(key)?.messages.pop_front() {
            return Some(message);
        }
        let ended = all.remove(key)?;
        self.is_used.store(!all.is_empty(), Ordering::Release);
        drop(all);
        ended.waiting.into_iter().for_each(Waker::wake);
        None
    }

    fn put_back(&self, key: &BacklogKey, message: Unsent) {
        self.all.lock().entry(key.clone()).or_default().messages.push_front(message);
    }
}

impl Link {
    /// Sends a message to a name, behind its sender's backlog.
    #[inline(never)]
    pub(super) fn send_behind_backlog(
        self: &Arc<Self>,
        name: &Arc<str>,
        message: OutgoingMessage<'_>,
        waker: Option<&Waker>,
    ) -> SendOutcome {
        let OutgoingMessage { system, to, force: is_forwarded, .. } = message;
        let from = message.envelope.origin.local().unwrap_or(self.me.serial);
        let outcome = match self.backlogs.wait(from, name, waker) {
            true => SendOutcome::Full(message.envelope),
            false => self.send_out(message, waker, SendTurn::First),
        };
        match outcome {
            SendOutcome::Full(envelope) if is_forwarded => {
                let sender = self.sender(system, &envelope.origin);
                self.add_to_backlog(system, (name.clone(), from), Unsent { to: to.clone(), envelope, sender })
            }
            outcome => outcome,
        }
    }

    fn add_to_backlog(self: &Arc<Self>, system: &SystemInner, key: BacklogKey, message: Unsent) -> SendOutcome {
        match self.backlogs.push(key.clone(), message) {
            Ok(true) => {
                let link = self.clone();
                system.tokio.spawn(boxed(poll_fn(move |context| link.poll_backlog(&key, context))));
                SendOutcome::Accepted
            }
            Ok(false) => SendOutcome::Accepted,
            Err(envelope) => SendOutcome::Full(envelope),
        }
    }

    /// Sends as much of a backlog as its flow takes. It is ready when the backlog has ended.
    fn poll_backlog(self: &Arc<Self>, key: &BacklogKey, context: &Context<'_>) -> Poll<()> {
        let Some(system) = self.system() else { return Poll::Ready(()) };
        let _taking = self.backlogs.taking.read();
        for _ in 0..BATCH {
            let Some(Unsent { to, envelope, sender }) = self.backlogs.take(key) else { return Poll::Ready(()) };
            let message = OutgoingMessage { system: &system, to: &to, envelope, force: true };
            match self.send_out(message, Some(context.waker()), SendTurn::Backlog(&sender)) {
                SendOutcome::Accepted => {}
                SendOutcome::Refused(error, envelope) => system.give_back(to, envelope, &error),
                SendOutcome::Full(envelope) => {
                    self.backlogs.put_back(key, Unsent { to, envelope, sender });
                    return Poll::Pending;
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Sends all backlogs at once, because the link is about to close (BL-3).
    pub(super) fn flush_backlogs(self: &Arc<Self>) {
        let Some(system) = self.system() else { return };
        let _taking = self.backlogs.taking.write();
        let all = mem::take(&mut *self.backlogs.all.lock());
        for backlog in all.into_values() {
            for Unsent { to, envelope, .. } in backlog.messages {
                self.send_left_over(&system, to, envelope, None);
            }
            backlog.waiting.into_iter().for_each(Waker::wake);
        }
    }
}

//! Delivers returned messages to the actor or program that sent them.

use super::{System, SystemInner};
use crate::{
    error::{Error, Result, panic_text},
    runtime::{
        core::{
            Envelope, MessageOrigin,
            cell::{self, NotTaken},
            envelope::MailboxEntry,
        },
        supervision::{Returned, ReturnedBody},
    },
};
use odeon_protocol::{Address, Serial, limits::RETURNED_KEPT};
use parking_lot::{Mutex, RwLock};
use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::mpsc;

type ReturnListener = Box<dyn Fn(&Returned) + Send + Sync>;

/// The consumers of messages that are returned to this process.
#[derive(Default)]
pub(crate) struct Returns {
    listeners: RwLock<Vec<ReturnListener>>,
    program: Mutex<Option<ProgramReturns>>,
}

/// The queue for returned messages that were not sent by an actor.
struct ProgramReturns {
    sender: mpsc::Sender<Returned>,
    missed: Arc<AtomicU64>,
}

impl System {
    /// Subscribes to returned messages that were sent from outside an actor.
    ///
    /// This covers tells from `main`, from a web server or from the future passed to [`Worker::serve`](crate::Worker::serve). Messages
    /// that an actor sent go to that actor's `returned` hook instead.
    ///
    /// An accepted tell is returned if it is known not to have been handled or if its handler failed. Use [`Returned::may_have_run`] to
    /// distinguish these cases. Messages that were lost with the receiver's process or host are reported together, as described in
    /// [`Returned::count`]. Asks do not appear here, because the caller receives the error.
    ///
    /// The subscription buffers up to 1,024 messages. While the buffer is full, further messages are passed only to
    /// [`System::on_dead_letter`] callbacks and are counted in [`ReturnedMessages::missed`].
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if a subscription already exists, because each message goes to a single consumer. Drop the earlier
    /// subscription first.
    ///
    /// # Examples
    ///
    /// ```
    /// # async fn watch(system: odeon::System) -> odeon::Result {
    /// let mut returned = system.returned()?;
    /// system.spawn(async move {
    ///     while let Some(back) = returned.next().await {
    ///         eprintln!("{}: {} {}", back.to(), back.reason(), back.text());
    ///     }
    /// });
    /// # Ok(())
    /// # }
    /// ```
    pub fn returned(&self) -> Result<ReturnedMessages> {
        self.returned_with_capacity(RETURNED_KEPT)
    }

    pub(crate) fn returned_with_capacity(&self, capacity: usize) -> Result<ReturnedMessages> {
        let mut program = self.inner.returns.program.lock();
        if program.as_ref().is_some_and(|taken| !taken.sender.is_closed()) {
            let text = "this system's returned messages already have a receiver. Drop the result of the earlier \
                        `returned()` call first";
            return Err(Error::other(text));
        }
        let (sender, receiver) = mpsc::channel(capacity);
        let missed = Arc::new(AtomicU64::new(0));
        *program = Some(ProgramReturns { sender, missed: missed.clone() });
        Ok(ReturnedMessages { receiver, missed })
    }

    /// Registers a callback for every message that is returned to this process, whether or not its sender is notified.
    ///
    /// This covers messages that were not handled and tells whose handler failed.
    ///
    /// The callback must not block, because it runs on the thread that returns the message, which often also runs actors.
    pub fn on_dead_letter(&self, call: impl Fn(&Returned) + Send + Sync + 'static) {
        self.inner.returns.listeners.write().push(Box::new(call));
    }
}

/// A subscription to the messages that are returned to a program. See [`System::returned`].
pub struct ReturnedMessages {
    receiver: mpsc::Receiver<Returned>,
    missed: Arc<AtomicU64>,
}

impl ReturnedMessages {
    /// Waits for the next returned message. Returns `None` once the system has stopped.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Returned> {
        self.receiver.recv().await
    }

    /// Returns the next message if one is available, without waiting.
    pub fn try_next(&mut self) -> Option<Returned> {
        self.receiver.try_recv().ok()
    }

    /// Returns the number of messages that were dropped because the buffer was full.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for ReturnedMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReturnedMessages")
            .field("waiting", &self.receiver.len())
            .field("missed", &self.missed())
            .finish_non_exhaustive()
    }
}

impl SystemInner {
    /// Returns a message to its sender. An ask is completed with the error instead.
    pub(crate) fn give_back(&self, to: Address, mut envelope: Envelope, error: &Error) {
        let asked = envelope.handle().map(std::mem::take);
        let origin = std::mem::take(&mut envelope.origin);
        let returned = Returned {
            reason: error.reason(),
            text: error.text(),
            may_have_run: error.may_have_run(),
            body: ReturnedBody::Value(envelope),
            to,
        };
        match asked {
            // The origin is dropped afterwards, because the reply already reports the message's outcome.
            Some(handle) => {
                self.publish_dead_letter(&origin, &returned);
                self.count_dead(&returned);
                handle.fail(error.clone());
            }
            None => self.give_back_to(origin, returned),
        }
    }

    /// Routes a returned message to its origin.
    pub(crate) fn give_back_to(&self, origin: MessageOrigin, returned: Returned) {
        let sender = match origin {
            MessageOrigin::Outside { .. } => None,
            MessageOrigin::Local(sender) => Some(sender.serial()),
            // The return is processed in the sender's process.
            MessageOrigin::Remote(remote) => return remote.give_back(returned),
        };
        self.publish_dead_letter(&origin, &returned);
        self.deliver_returned(sender, returned);
    }

    /// Delivers a returned message to a local actor, or to the program if `sender` is `None`. For messages that arrived through the
    /// agent, the agent publishes the dead letter.
    pub(crate) fn deliver_returned(&self, sender: Option<Serial>, returned: Returned) {
        self.count_dead(&returned);
        let unheard = match sender {
            None => self.returns.to_program(returned),
            Some(serial) => self.to_actor(serial, returned),
        };
        if let Some(returned) = unheard {
            self.counters.unheard.fetch_add(u64::from(returned.count()), Ordering::Relaxed);
            let to = returned.to();
            let reason = returned.reason();
            let text = returned.text();
            tracing::debug!(%to, %reason, text, "a message was returned, but its sender was not notified");
        }
    }

    /// Returns `serial`, or `None` if it is the process's own serial, which represents senders that are not actors.
    pub(crate) fn sender(&self, serial: Serial) -> Option<Serial> {
        (serial != self.me().serial).then_some(serial)
    }

    /// Counts a returned message and runs the dead-letter callbacks.
    pub(crate) fn count_dead(&self, returned: &Returned) {
        self.counters.dead_letters.fetch_add(u64::from(returned.count()), Ordering::Relaxed);
        for listener in &*self.returns.listeners.read() {
            // Catch panics, because this thread also runs other actors.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| listener(returned))) {
                tracing::error!(panic = panic_text(&*panic), "a dead-letter callback panicked");
            }
        }
    }

    /// Delivers the message to the actor. Returns it if the actor no longer accepts it.
    fn to_actor(&self, serial: Serial, returned: Returned) -> Option<Returned> {
        let Some(sender) = self.registry.get(serial) else { return Some(returned) };
        match cell::push(&sender, MailboxEntry::Returned(Box::new(returned)), true) {
            Err(
                NotTaken::Closed(MailboxEntry::Returned(returned)) | NotTaken::Full(MailboxEntry::Returned(returned)),
            ) => Some(*returned),
            Ok(()) | Err(_) => None,
        }
    }
}

impl Returns {
    /// Delivers the message to the program's subscription. Returns it if that fails.
    fn to_program(&self, returned: Returned) -> Option<Returned> {
        let program = self.program.lock();
        let Some(ProgramReturns { sender, missed }) = program.as_ref() else { return Some(returned) };
        let count = u64::from(returned.count());
        let error = sender.try_send(returned).err()?;
        if matches!(error, mpsc::error::TrySendError::Full(_)) {
            missed.fetch_add(count, Ordering::Relaxed);
        }
        Some(error.into_inner())
    }

    /// Closes the program's subscription.
    pub(crate) fn close(&self) {
        *self.program.lock() = None;
    }
}

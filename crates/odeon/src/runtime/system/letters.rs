//! Subscriptions to dead letters, which report returned messages from every host in the cluster.

use super::{System, SystemInner};
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        core::{MessageOrigin, current},
        supervision::{Returned, ReturnedBody},
    },
};
use odeon_cluster::RateLimit;
use odeon_protocol::{
    Address, DeadLetter, Time,
    frame::Codec,
    limits::{DEAD_LETTER_LISTENERS_MAX, DEAD_LETTERS_A_SECOND, DEAD_LETTERS_KEPT},
};
use parking_lot::Mutex;
use std::{
    fmt, mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::mpsc;

/// The subscribers in this process, and whether any process has a subscriber.
pub(crate) struct LetterListeners {
    wanted: AtomicBool,
    rate: Mutex<RateLimit>,
    /// `None` after the stream has been closed.
    listeners: Mutex<Option<Vec<LetterListener>>>,
}

struct LetterListener {
    sender: mpsc::Sender<DeadLetter>,
    missed: u64,
}

impl Default for LetterListeners {
    fn default() -> Self {
        Self {
            wanted: AtomicBool::new(false),
            rate: Mutex::new(RateLimit::new(DEAD_LETTERS_A_SECOND)),
            listeners: Mutex::new(Some(Vec::new())),
        }
    }
}

impl System {
    /// Subscribes to the messages that are returned on any host of the convention (cluster) from now on.
    ///
    /// Under [`System::local`], the subscription covers this process. A dead letter is published whether or not the sender is notified.
    ///
    /// # Which messages are reported
    ///
    /// - Tells that were not handled or whose handler failed.
    /// - Asks that were returned before their handler started.
    /// - Tells that were lost with the receiver's process or host. These produce one letter per sender. See [`DeadLetter::count`].
    ///
    /// An ask whose handler failed or whose receiver was lost is not a dead letter, because the caller receives the error. The same
    /// applies to a message that `tell` itself rejects.
    ///
    /// # Limits
    ///
    /// Message bodies are truncated to 4 KiB. Each process publishes at most 1,000 letters per second, and each subscription buffers
    /// 1,024. Letters beyond these limits are dropped and counted in [`DeadLetter::missed`] of the next letter.
    ///
    /// Other hosts start publishing about a second after this call. Publishing adds overhead in the processes where messages are
    /// returned, but only while there is a subscriber, so drop the subscription when you no longer need it.
    ///
    /// # Subscribing from an actor
    ///
    /// Read the subscription in a task: `ctx.spawn(async move { while let Some(letter) = letters.next().await {..} })`. If the task
    /// sends messages, make sure that they cannot become dead letters in an endless loop.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if this process already has 64 subscriptions, or if the system has stopped or lost its agent.
    pub fn dead_letters(&self) -> Result<DeadLetters> {
        let mut listeners = self.inner.letters.listeners.lock();
        let Some(listening) = listeners.as_mut() else {
            return Err(Error::other(
                "cannot subscribe to dead letters, because the system has stopped or lost its agent",
            ));
        };
        if listening.len() == DEAD_LETTER_LISTENERS_MAX {
            let text = format!(
                "this process has reached its limit of {DEAD_LETTER_LISTENERS_MAX} dead-letter subscriptions. \
                 Drop the unused ones"
            );
            return Err(Error::other(text));
        }
        let (sender, receiver) = mpsc::channel(DEAD_LETTERS_KEPT);
        listening.push(LetterListener { sender, missed: 0 });
        if listening.len() == 1 {
            // This runs under the lock so that subscription changes are announced in order.
            self.inner.backend().listen(true);
        }
        Ok(DeadLetters { receiver, system: Arc::downgrade(&self.inner) })
    }
}

/// A subscription to dead letters, returned by [`System::dead_letters`].
pub struct DeadLetters {
    receiver: mpsc::Receiver<DeadLetter>,
    system: Weak<SystemInner>,
}

impl DeadLetters {
    /// Waits for the next dead letter. Returns `None` once the system has stopped or lost its agent.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<DeadLetter> {
        self.receiver.recv().await
    }

    /// Returns the next dead letter if one is available, without waiting.
    pub fn try_next(&mut self) -> Option<DeadLetter> {
        self.receiver.try_recv().ok()
    }
}

impl Drop for DeadLetters {
    fn drop(&mut self) {
        self.receiver.close();
        let Some(system) = self.system.upgrade() else { return };
        let mut listeners = system.letters.listeners.lock();
        let Some(listening) = listeners.as_mut() else { return };
        listening.retain(|listener| !listener.sender.is_closed());
        if listening.is_empty() {
            system.backend().listen(false);
        }
    }
}

impl fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetters").field("waiting", &self.receiver.len()).finish_non_exhaustive()
    }
}

impl LetterListeners {
    /// Sets whether any process subscribes to the messages that are returned here.
    pub(crate) fn want(&self, wanted: bool) {
        self.wanted.store(wanted, Ordering::Relaxed);
    }

    /// Delivers a letter to the subscribers in this process.
    pub(crate) fn notify_subscribers(&self, letter: &DeadLetter) {
        let mut listeners = self.listeners.lock();
        for listener in listeners.iter_mut().flatten() {
            let missed = mem::take(&mut listener.missed).saturating_add(letter.missed);
            if listener.sender.try_send(DeadLetter { missed, ..letter.clone() }).is_err() {
                listener.missed = missed.saturating_add(u64::from(letter.count));
            }
        }
    }

    /// Closes all subscriptions.
    pub(crate) fn close(&self) {
        *self.listeners.lock() = None;
    }

    /// Applies the rate limit to a letter for `count` messages. If the letter may be published, returns the number of messages that
    /// were skipped since the previous letter.
    fn admit(&self, count: u32) -> Option<u64> {
        if !self.wanted.load(Ordering::Relaxed) {
            return None;
        }
        let mut rate = self.rate.lock();
        let passed = rate.pass(Time::from_nanos(clock::coarse()));
        if passed.is_none() {
            // `pass` has already counted one of them.
            rate.miss(u64::from(count.saturating_sub(1)));
        }
        passed
    }
}

impl SystemInner {
    /// Publishes a message that was returned within this process to the subscribers on all hosts.
    pub(crate) fn publish_dead_letter(&self, origin: &MessageOrigin, returned: &Returned) {
        let Some(missed) = self.letters.admit(returned.count()) else { return };
        let (message, type_id, codec, body) = written(&returned.body);
        let letter = DeadLetter {
            host: self.host.clone(),
            from: self.sender_of(origin),
            to: returned.to.clone(),
            message,
            type_id,
            reason: returned.reason,
            text: returned.text.clone(),
            may_have_run: returned.may_have_run,
            codec,
            body_bytes: body.len() as u64,
            body,
            missed,
            count: returned.count(),
        };
        let missed = letter.stands_for();
        if !self.backend().dead_letter(letter.bounded()) {
            self.letters.rate.lock().miss(missed);
        }
    }

    fn sender_of(&self, origin: &MessageOrigin) -> Address {
        match origin {
            MessageOrigin::Outside { .. } => self.me().into(),
            MessageOrigin::Local(sender) => match self.registry.get(sender.serial()) {
                Some(cell) => cell.head().address(),
                None => self.place(sender.serial()).into(),
            },
            MessageOrigin::Remote(remote) => remote.from().clone(),
        }
    }
}

/// Returns the name, type id, codec and bytes of a returned message, as far as they are available.
fn written(body: &ReturnedBody) -> (String, u64, Codec, Vec<u8>) {
    match body {
        ReturnedBody::Value(envelope) => {
            let table = envelope.table();
            let written = current::inspecting(|| envelope.body(Codec::Postcard)).map(|body| (Codec::Postcard, body));
            let (codec, body) = written.unwrap_or((Codec::Raw, Vec::new()));
            (table.name.to_owned(), table.type_id, codec, body)
        }
        // A frame has no message name. The agent, which knows more names, publishes these letters.
        ReturnedBody::Wire { type_id, written, bytes } => (String::new(), *type_id, written.codec, bytes.clone()),
        ReturnedBody::Consumed { type_id, name } => ((*name).to_owned(), *type_id, Codec::Raw, Vec::new()),
        ReturnedBody::Lost { .. } => (String::new(), 0, Codec::Raw, Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Frame, Header, Kind};

    fn letter() -> DeadLetter {
        DeadLetter::of_frame(&Frame::new(Header::new(Kind::Returned), &[], b"body"), "h1")
    }

    #[tokio::test]
    async fn dropping_a_subscription_makes_room_at_the_limit() {
        let system = System::local();
        let mut all: Vec<_> = (0..DEAD_LETTER_LISTENERS_MAX).map(|_| system.dead_letters().unwrap()).collect();
        assert!(system.dead_letters().is_err());
        drop(all.pop());
        let mut letters = system.dead_letters().unwrap();
        system.inner.letters.notify_subscribers(&letter());
        assert_eq!(letters.try_next(), Some(letter()));
        system.stop().await;
    }

    #[tokio::test]
    async fn a_full_subscription_receives_letters_again_after_it_is_read() {
        let system = System::local();
        let mut letters = system.dead_letters().unwrap();
        (0..DEAD_LETTERS_KEPT + 3).for_each(|_| system.inner.letters.notify_subscribers(&letter()));
        assert_eq!(std::iter::from_fn(|| letters.try_next()).count(), DEAD_LETTERS_KEPT);
        system.inner.letters.notify_subscribers(&letter());
        assert_eq!(letters.try_next().unwrap().missed, 3);
        system.stop().await;
    }
}

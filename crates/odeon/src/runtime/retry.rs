//! An ask that is repeated after temporary errors.

use crate::{
    clock,
    data::{message::Message, schema::Schema, shape::WrittenAs},
    error::{Error, Result},
    runtime::{
        core::{
            current,
            envelope::AskPath,
            workflow::{self, Builtin, BuiltinReply},
        },
        reference::RawRef,
        sending::{Ask, unbound},
        system::SystemInner,
    },
};
use odeon_protocol::{
    Backoff, Reason,
    frame::Codec,
    limits::{ASK_WAIT, IDEMPOTENCY_KEPT_MIN},
    workflow::{KeyedMessage, SentMessage, WorkflowReply, WorkflowRequest},
};
use std::{
    fmt::{self, Display},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

/// The delay between two attempts doubles from the first value to the second.
const DELAY: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_millis(500);

/// An ask that is repeated after temporary errors until its timeout. Await it for the reply.
///
/// [`Ask::retry`] and [`Ask::idempotency_key`] return it.
///
/// [`Error::is_temporary`] decides which errors are retried. A handler's error, an unknown actor and an unreadable message are permanent. If any
/// attempt may have run, the final error has `may_have_run`.
#[must_use = "the message is not sent unless you `.await` this"]
pub struct Retry<M: Message> {
    to: RawRef,
    /// It is `None` if the ask had already been sent.
    message: Option<M>,
    timeout: Option<Duration>,
    key: Option<Arc<str>>,
}

impl<M: Message> Retry<M> {
    pub(crate) const fn new(to: RawRef, message: Option<M>, timeout: Option<Duration>) -> Self {
        Self { to, message, timeout, key: None }
    }

    /// Sets the timeout for all attempts together. The default is 5 seconds, and replacing a lost host can take longer than that.
    pub const fn timeout(mut self, span: Duration) -> Self {
        self.timeout = Some(span);
        self
    }

    /// Makes the ask take effect at most once for this key. See [`Ask::idempotency_key`].
    ///
    /// A key has 1 to 255 bytes, and belongs to one actor. Deleting the actor deletes its keys. For a JSON message, the key `"abc"` in quotes is the
    /// same as `abc`.
    ///
    /// - The handler commits before it replies, even if its actor has `within`.
    /// - A panic saves nothing, and neither does a state that cannot be saved. A repeat then runs the handler.
    /// - Messages are compared by their values, so the order of a map or a set and the layout of JSON do not matter. A repeat may switch between
    ///   JSON, Rust and Python.
    /// - A reply of more than 64 KiB is not saved. A repeat then gets an error which explains that the message was handled. So does the repeat of an
    ///   ask whose deferred reply was lost in a crash.
    /// - If the keys and replies of the last minute take 256 KiB, asks with new keys fail with `Error::Full`. That is about 3,500 UUIDs with small
    ///   replies.
    pub fn idempotency_key(mut self, key: impl Display) -> Self {
        self.key = Some(key.to_string().into());
        self
    }

    async fn run(self) -> Result<M::Reply> {
        let Self { to, message, timeout, key } = self;
        let system = to.system().ok_or_else(|| *unbound(&to))?;
        let message = message.ok_or_else(|| Error::other("an ask cannot be retried after it has been polled"))?;
        let sent = {
            let _here = current::enter_system(system);
            workflow::sent_message(&message)?
        };
        drop(message);
        let copy = |bytes: &[u8]| read::<M>(system, &WrittenAs::own(Codec::Postcard), bytes);
        repeat(&to, AskPath::to_any(), sent, copy, timeout, key).await
    }
}

/// Asks until an attempt succeeds or must not be repeated. `copy` makes the message of an attempt from its bytes.
pub(crate) async fn repeat<M: Message>(
    to: &RawRef,
    by: AskPath<M>,
    sent: SentMessage,
    copy: impl Fn(&[u8]) -> Result<M>,
    timeout: Option<Duration>,
    key: Option<Arc<str>>,
) -> Result<M::Reply> {
    let system = to.system().ok_or_else(|| *unbound(to))?;
    let mut attempts = Attempts::new(timeout.unwrap_or(ASK_WAIT), key.is_some(), by.table().idempotent, clock::fine());
    loop {
        let began = clock::fine();
        let timeout = attempts.remaining(clock::fine());
        let outcome = match &key {
            Some(key) => ask_keyed::<M>(system, to, key, sent.clone(), timeout).await,
            None => {
                let message = copy(&sent.message.value.bytes.0)?;
                Ask::<(), M>::new(to.clone(), message, by.clone()).timeout(timeout).await
            }
        };
        let error = match outcome {
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        match attempts.failed(&error, began, clock::fine()).filter(|_| !system.is_stopping()) {
            Some(delay) => system.timers.sleep(delay).await,
            None => return Err(attempts.final_error(error)),
        }
    }
}

async fn ask_keyed<M: Message>(
    system: &Arc<SystemInner>,
    to: &RawRef,
    key: &Arc<str>,
    sent: SentMessage,
    timeout: Duration,
) -> Result<M::Reply> {
    let name = sent.message.name.clone();
    let request = Builtin(WorkflowRequest::Keyed { key: key.clone(), message: KeyedMessage::Typed(sent) });
    match Ask::<(), Builtin>::new(to.clone(), request, AskPath::to_any()).timeout(timeout).await {
        Ok(BuiltinReply(WorkflowReply::Typed { value, shape })) => {
            let written = workflow::written_as(&value, &shape, M::Reply::FINGERPRINT);
            read(system, &written, &value.bytes.0).map_err(|error| error.having_run(true))
        }
        Ok(_) => Err(Error::from_wire(Reason::Protocol, format!("{to} sent an unexpected reply"), true)),
        Err(Error::Deadline { text, may_have_run }) => {
            Err(Error::Deadline { text: text.replace(Builtin::NAME, &name), may_have_run })
        }
        Err(error) => Err(error),
    }
}

fn read<T: Schema + 'static>(system: &Arc<SystemInner>, written: &WrittenAs, bytes: &[u8]) -> Result<T> {
    let _here = current::enter_system(system);
    written.read(bytes)
}

/// Decides whether and when an ask is repeated. Times are those of [`clock::fine`].
struct Attempts {
    /// No attempt begins after this.
    last_start: u64,
    deadline: u64,
    has_key: bool,
    is_idempotent: bool,
    backoff: Backoff,
    may_have_run: bool,
}

impl Attempts {
    fn new(timeout: Duration, has_key: bool, is_idempotent: bool, now: u64) -> Self {
        let deadline = now.saturating_add(clock::nanos(timeout));
        Self {
            last_start: deadline,
            deadline,
            has_key,
            is_idempotent,
            backoff: Backoff::new(DELAY, DELAY_MAX),
            may_have_run: false,
        }
    }

    const fn remaining(&self, now: u64) -> Duration {
        Duration::from_nanos(self.deadline.saturating_sub(now))
    }

    /// Returns the delay before the next attempt, if there is to be one.
    fn failed(&mut self, error: &Error, began: u64, now: u64) -> Option<Duration> {
        self.may_have_run |= error.may_have_run();
        if error.may_have_run() && !self.is_idempotent {
            // The receiver may forget the key after its minimum retention. Half of it is left for the last attempt to arrive.
            let safe_for = if self.has_key { clock::nanos(IDEMPOTENCY_KEPT_MIN / 2) } else { 0 };
            self.last_start = self.last_start.min(began + safe_for);
        }
        let delay = self.backoff.next_delay();
        let is_temporary = error.is_temporary() && !matches!(error, Error::Deadline { .. });
        (is_temporary && now + clock::nanos(delay) < self.last_start).then_some(delay)
    }

    /// Makes sure that the last error does not hide that an earlier attempt may have run.
    fn final_error(&self, error: Error) -> Error {
        if error.may_have_run() || !self.may_have_run {
            return error;
        }
        Error::Deadline {
            text: format!("an attempt has an unknown outcome, and the last one failed: {error}"),
            may_have_run: true,
        }
    }
}

impl<M: Message> IntoFuture for Retry<M> {
    type Output = Result<M::Reply>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<M: Message> fmt::Debug for Retry<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Retry({} → {})", M::NAME, self.to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for how long an ask is repeated if its first attempt fails with one error and the others with another.
    fn repeated_for(mut attempts: Attempts, first: &Error, later: &Error) -> (u64, bool) {
        let mut now = 0;
        let mut error = first;
        while let Some(delay) = attempts.failed(error, now, now) {
            now += clock::nanos(delay);
            error = later;
        }
        (Duration::from_nanos(now).as_secs_f64().round() as u64, attempts.final_error(error.clone()).may_have_run())
    }

    #[test]
    fn an_ask_is_repeated_only_while_that_is_useful_and_safe() {
        let full = Error::Full(String::new());
        let failed = Error::Handler(String::new());
        let lost = Error::from_wire(Reason::WorkerLost, "", true);
        for (has_key, is_idempotent, first, expected) in [
            (false, false, &full, (100, false)),
            (false, false, &lost, (0, true)),
            (false, true, &lost, (100, true)),
            (true, false, &lost, (30, true)),
            (true, true, &failed, (0, true)),
            (true, false, &Error::NoSuchActor(String::new()), (0, false)),
        ] {
            let attempts = Attempts::new(Duration::from_secs(100), has_key, is_idempotent, 0);
            assert_eq!(repeated_for(attempts, first, &full), expected, "{first:?}, {has_key}, {is_idempotent}");
        }
    }
}

//! The futures that the `tell` and `ask` methods of [`ActorRef`](crate::ActorRef) return.

use crate::{
    clock,
    data::{message::Message, value::Value},
    error::{Error, TellError},
    runtime::{
        actor::{Actor, Handler},
        binding,
        core::{
            AnyCell, Envelope, MailboxEntry, MessageOrigin, ReplyHandle, cell, current,
            deadlocks::{self, DeadlockQuery, SLOW_AFTER},
            envelope::{AskPath, TellPath},
            reply::{self, AnySlot, AskFacts, SlotOf},
            saves::sends::AskTurn,
            timers::{Alarm, Expire},
            workflow::Builtin,
        },
        live::watch::WatchRequest,
        reference::{RawRef, SendRefusal},
        retry::Retry,
        system::SystemInner,
    },
};
use odeon_protocol::{limits::TELL_WAIT, workflow::WorkflowRequest};
use std::{
    fmt::{self, Display},
    future::{Future, IntoFuture},
    marker::PhantomData,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

/// The future of a `tell`. It completes when the runtime has accepted the message.
///
/// If the receiver is behind, the future waits up to 5 seconds for capacity. It then fails with [`Error::Full`] and returns the
/// message.
///
/// A durable actor sends the message after the commit of its handler, and not at all if that handler is undone.
///
/// If you drop the future before it completes, the message is not sent.
#[must_use = "the message is not sent unless you `.await` this"]
pub struct Tell<'a, M: Message> {
    to: &'a RawRef,
    by: TellPath<M>,
    message: Option<M>,
    waiting: Option<Box<WaitingMessage>>,
}

/// A message that is waiting for mailbox capacity.
#[derive(Default)]
struct WaitingMessage {
    envelope: Option<Envelope>,
    room: WaitingPlace,
    /// Set while an ask waits for the earlier commits and messages of its actor.
    turn: Option<AskTurn>,
}

/// An entry in the queue of senders that wait for capacity, together with its timeout.
#[derive(Default)]
struct WaitingPlace {
    cell: Option<Arc<dyn AnyCell>>,
    key: Option<u64>,
    alarm: Option<Arc<Alarm>>,
}

impl WaitingPlace {
    /// Records which mailbox was full. Returns `true` if the wait has timed out.
    fn missed(&mut self, system: Option<&Arc<SystemInner>>, cell: Option<Arc<dyn AnyCell>>, cx: &Context<'_>) -> bool {
        self.cell = cell;
        let Some(system) = system else { return true };
        let alarm = self.alarm.get_or_insert_with(|| {
            let alarm = Alarm::new(cx.waker().clone());
            system.timers.arm(clock::fine() + clock::nanos(TELL_WAIT), alarm.clone());
            alarm
        });
        alarm.has_expired(cx.waker())
    }
}

impl Drop for WaitingPlace {
    fn drop(&mut self) {
        if let (Some(cell), Some(key)) = (&self.cell, self.key) {
            cell::forget_waiter(cell, key);
        }
        if let Some(alarm) = &self.alarm {
            alarm.cancel();
        }
    }
}

impl<'a, M: Message> Tell<'a, M> {
    pub(crate) fn new(to: &'a RawRef, message: M, by: TellPath<M>) -> Self {
        Self { to, by, message: Some(message), waiting: None }
    }

    /// Tries the fast path, which constructs the message directly in the receiver's mailbox.
    #[inline(always)]
    fn push_made(&mut self) -> bool {
        let Some((mut mailbox, sender)) = self.to.open_mailbox(self.by.table()) else { return false };
        let vacant = mailbox.vacant();
        let Some(message) = self.message.take() else { return false };
        vacant.fill(MailboxEntry::Message(self.by.envelope(message, MessageOrigin::of(sender, false))));
        mailbox.deliver();
        true
    }

    /// Sends the message if that is possible without waiting.
    pub(crate) fn now(mut self) -> Result<(), TellError<M>> {
        if self.push_made() {
            return Ok(());
        }
        let Some(message) = self.message.take() else { return Ok(()) };
        let envelope = self.by.envelope(message, origin(self.to));
        match self.to.push_or_hold(envelope, false, None) {
            Ok(()) => Ok(()),
            Err(SendRefusal::Full(envelope, _)) => Err(full(self.to, envelope)),
            Err(SendRefusal::Refused(error, envelope)) => Err(given_back(error, envelope)),
        }
    }
}

#[inline(always)]
fn take_unsent<M>(message: &mut Option<M>) -> M {
    message.take().expect("the message was already sent")
}

#[inline]
fn origin(to: &RawRef) -> MessageOrigin {
    to.system().map_or(MessageOrigin::NOBODY, |system| current::origin(system, to.starts()))
}

fn full<M: Message>(to: &RawRef, envelope: Envelope) -> TellError<M> {
    given_back(Error::Full(to.to_string()), envelope)
}

fn given_back<M: Message>(error: Error, envelope: Envelope) -> TellError<M> {
    match envelope.into_message() {
        Ok(message) => TellError::new(message, error),
        Err(_) => unreachable!("a returned envelope contains the original message"),
    }
}

impl<M: Message> Unpin for Tell<'_, M> {}

impl<M: Message> Future for Tell<'_, M> {
    type Output = Result<(), TellError<M>>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.message.is_some() && current::spend() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.push_made() { Poll::Ready(Ok(())) } else { self.push(cx) }
    }
}

impl<M: Message> Tell<'_, M> {
    /// The general path, which sends the message to any kind of target or waits for capacity.
    #[inline(never)]
    fn push(&mut self, cx: &Context<'_>) -> Poll<Result<(), TellError<M>>> {
        let (envelope, mut key) = match (self.message.take(), &mut self.waiting) {
            (Some(message), _) => (self.by.envelope(message, origin(self.to)), None),
            (None, Some(waiting)) => match waiting.envelope.take() {
                Some(envelope) => (envelope, waiting.room.key),
                None => return Poll::Pending,
            },
            (None, None) => return Poll::Pending,
        };
        let Err(kept) = self.to.push_or_hold(envelope, false, Some((&mut key, cx.waker()))) else {
            return Poll::Ready(Ok(()));
        };
        self.waiting.get_or_insert_default().room.key = key;
        self.keep(kept, cx)
    }

    fn keep(&mut self, kept: SendRefusal, cx: &Context<'_>) -> Poll<Result<(), TellError<M>>> {
        let (envelope, cell) = match kept {
            SendRefusal::Full(envelope, cell) => (envelope, cell),
            SendRefusal::Refused(error, envelope) => return Poll::Ready(Err(given_back(error, envelope))),
        };
        let Some(waiting) = &mut self.waiting else { return Poll::Ready(Err(full(self.to, envelope))) };
        if waiting.room.missed(self.to.system(), cell, cx) {
            return Poll::Ready(Err(full(self.to, envelope)));
        }
        waiting.envelope = Some(envelope);
        Poll::Pending
    }
}

impl<M: Message> fmt::Debug for Tell<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tell({} → {})", M::NAME, self.to)
    }
}

/// The future of an `ask`. It completes with the reply.
///
/// If you drop the future before it completes, the reply is discarded, but the handler may still run.
#[must_use = "the message is not sent unless you `.await` this"]
pub struct Ask<A, M: Message> {
    to: RawRef,
    by: AskPath<M>,
    timeout: Option<Duration>,
    /// The message, until the first poll.
    message: Option<M>,
    /// The reply slot, from the first poll until the ask completes.
    slot: Option<Arc<SlotOf<M>>>,
    /// Set while the message is waiting for capacity.
    unsent: Option<Box<WaitingMessage>>,
    actor: PhantomData<fn(A)>,
}

impl<A, M: Message> Ask<A, M> {
    #[inline]
    pub(crate) fn new(to: RawRef, message: M, by: AskPath<M>) -> Self {
        Self { to, by, timeout: None, message: Some(message), slot: None, unsent: None, actor: PhantomData }
    }

    /// Sets the timeout for this ask. Inside the handler of another ask, the time that remains for that ask is an upper limit.
    pub fn timeout(mut self, span: Duration) -> Self {
        self.timeout = Some(span);
        self
    }

    /// Repeats the ask with backoff after a [temporary](Error::is_temporary) error, until its timeout.
    ///
    /// If the handler may have run, the ask is repeated only if its message is declared `idempotent`.
    pub fn retry(mut self) -> Retry<M> {
        Retry::new(self.to.clone(), self.message.take(), self.timeout)
    }

    /// Makes the ask take effect at most once for this key, and [retries](Self::retry) it after any temporary error.
    ///
    /// The receiver has to be durable. It saves the reply or the handler's error with its state, and returns that outcome whenever the ask is
    /// repeated. The same key with another message fails with [`Error::Unsupported`]. A key has 1 to 255 bytes. It is kept for 24 hours,
    /// unless the actor's type sets `keep_keys`.
    pub fn idempotency_key(self, key: impl Display) -> Retry<M> {
        self.retry().idempotency_key(key)
    }

    /// Returns the name of the message. For a Rust type this compiles to a constant.
    #[inline(always)]
    fn name(&self) -> &'static str {
        if Value::is::<M::Reply>() { self.by.table().name } else { M::NAME }
    }

    /// Creates the reply slot and sends the message or waits for capacity. Fails if the ask would wait for itself.
    fn begin(&mut self, cx: &Context<'_>) -> Result<(), Box<Error>> {
        let Some(system) = self.to.system() else { return Err(unbound(&self.to)) };
        let now = clock::coarse();
        let facts = current::ask_facts(system, now, self.timeout.map(clock::nanos), self.name());
        // The condition is a constant. A keyed ask is a `Builtin`.
        let may_be_dynamic = Value::is::<M::Reply>() || M::TYPE_ID == Builtin::TYPE_ID;
        let facts = if may_be_dynamic { binding::as_handler(system, facts) } else { facts };
        if self.to.waits_for(&facts) {
            return Err(cycle(system, facts, &self.to));
        }
        let deadline = facts.deadline;
        let is_from_handler = facts.asker.some().is_some();
        let slot = self.slot.insert(SlotOf::<M>::new(
            facts,
            system.restless() && !Value::is::<M::Reply>(),
            cx.waker().clone(),
        ));
        let handle = ReplyHandle::new(slot.clone());
        if let Some((mut mailbox, sender)) = self.to.open_mailbox(self.by.table()) {
            let vacant = mailbox.vacant();
            let origin = MessageOrigin::of(sender, false);
            vacant.fill(MailboxEntry::Message(self.by.envelope(take_unsent(&mut self.message), handle, origin)));
            mailbox.deliver();
        } else {
            let envelope = self.by.envelope(take_unsent(&mut self.message), handle, origin(&self.to));
            if current::holds_sends() {
                self.unsent = take_turn(&envelope);
            }
            send_ask(&self.to, envelope, &mut self.unsent, cx)?;
        }
        let slow_at = now + const { SLOW_AFTER.as_nanos() as u64 };
        if is_from_handler && slow_at < deadline {
            slot.is_timer_early.store(true, Ordering::Relaxed);
            system.timers.arm_short(slow_at, slot.clone());
        } else {
            system.timers.arm(deadline, slot.clone());
        }
        Ok(())
    }

    #[inline]
    fn poll_reply(&mut self, cx: &Context<'_>) -> Poll<Result<M::Reply, Box<Error>>> {
        if self.message.is_some() {
            // `begin` stores the waker in the new slot.
            self.begin(cx)?;
            return Poll::Pending;
        }
        if let Some(envelope) = self.unsent.as_mut().and_then(|unsent| unsent.envelope.take()) {
            send_ask(&self.to, envelope, &mut self.unsent, cx)?;
        }
        let reply = self.slot.as_ref().map_or(Poll::Pending, |slot| slot.poll(cx));
        if reply.is_pending() {
            answer_probe(&self.to, self.name());
            if let Some(slot) = self.slot.as_ref().filter(|slot| slot.became_slow.swap(false, Ordering::SeqCst)) {
                continue_slow_ask(&self.to, slot.clone(), slot.clone());
            }
        }
        reply
    }
}

/// Sets the timer of a slow ask for its deadline, and begins to look for a deadlock.
#[cold]
fn continue_slow_ask(to: &RawRef, slot: Arc<dyn AnySlot>, timeout: Arc<dyn Expire>) {
    let Some(system) = to.system() else { return };
    system.timers.arm(slot.facts().deadline, timeout.clone());
    let is_awaited_by_handler =
        || binding::as_handler(system, current::ask_facts(system, 0, None, "")).asker == slot.facts().asker;
    if system.timers.is_stopped() {
        timeout.expire();
    } else if is_awaited_by_handler() {
        deadlocks::watch(system, slot, to.address());
    }
}

/// Reports that the running handler awaits this ask, if an inspection wants to know.
#[cold]
fn answer_probe(to: &RawRef, message: &str) {
    if let Some(system) = to.system().filter(|system| system.activity.is_probing())
        && let Some(serial) = current::handler_serial(system)
    {
        let to = to.address();
        system.activity.awaits(serial, || {
            format!("{message} to {}", to.name().map_or_else(|| to.to_string(), ToString::to_string))
        });
    }
}

#[cold]
pub(crate) fn unbound(to: &RawRef) -> Box<Error> {
    Box::new(Error::Unbound(format!("{to} was deserialized outside a system")))
}

#[cold]
fn cycle(system: &SystemInner, facts: AskFacts, to: &RawRef) -> Box<Error> {
    Box::new(Error::Cycle(system.cycle(&facts, to.place().unwrap_or(facts.asker))))
}

impl<A, M: Message> Unpin for Ask<A, M> {}

impl<A, M: Message> Future for Ask<A, M> {
    type Output = Result<M::Reply, Error>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_reply(cx).map(|reply| match reply {
            Ok(reply) => {
                self.slot = None;
                Ok(reply)
            }
            Err(error) => Err(self.fail(*error)),
        })
    }
}

/// Puts an ask behind what its durable actor has changed and sent. The runtime's own asks reveal nothing that is not committed.
#[inline(never)]
fn take_turn(envelope: &Envelope) -> Option<Box<WaitingMessage>> {
    let is_from_user = match envelope.get::<Builtin>() {
        Some(Builtin(request)) => matches!(request, WorkflowRequest::Keyed { .. } | WorkflowRequest::Start),
        None => !envelope.is::<WatchRequest>() && !envelope.is::<DeadlockQuery>(),
    };
    let turn = is_from_user.then(AskTurn::take)??;
    Some(Box::new(WaitingMessage { envelope: None, room: WaitingPlace::default(), turn: Some(turn) }))
}

/// Sends an ask. If it has to wait for its turn or for capacity, the envelope is stored in `unsent`.
fn send_ask(
    to: &RawRef,
    envelope: Envelope,
    unsent: &mut Option<Box<WaitingMessage>>,
    cx: &Context<'_>,
) -> Result<(), Box<Error>> {
    let mut key = None;
    if let Some(waiting) = unsent {
        match waiting.turn.as_ref().map_or(Poll::Ready(Ok(())), |turn| turn.poll(cx.waker())) {
            Poll::Ready(Ok(())) => waiting.turn = None,
            Poll::Ready(Err(error)) => {
                disarm(envelope);
                return Err(Box::new(error));
            }
            Poll::Pending => {
                waiting.envelope = Some(envelope);
                return Ok(());
            }
        }
        key = waiting.room.key;
    }
    match to.push(envelope, false, Some((&mut key, cx.waker()))) {
        Ok(()) => *unsent = None,
        Err(SendRefusal::Full(envelope, cell)) => {
            let unsent = unsent.get_or_insert_default();
            unsent.room.key = key;
            if unsent.room.missed(to.system(), cell, cx) {
                disarm(envelope);
                return Err(Box::new(Error::Full(to.to_string())));
            }
            unsent.envelope = Some(envelope);
        }
        Err(SendRefusal::Refused(error, envelope)) => {
            disarm(envelope);
            return Err(Box::new(error));
        }
    }
    Ok(())
}

/// Drops an unsent envelope without failing its slot, because the caller reports the error itself.
fn disarm(mut envelope: Envelope) {
    if let Some(handle) = envelope.handle() {
        handle.take();
    }
}

impl<A, M: Message> Ask<A, M> {
    #[cold]
    fn fail(&mut self, error: Error) -> Error {
        self.slot.take().inspect(|slot| slot.close());
        self.message = None;
        let was_sent = self.unsent.take().is_none();
        match error {
            // The timer knows only the message. Add the receiver and whether the message was sent.
            Error::Deadline { may_have_run, text } if text.is_empty() => {
                reply::too_late(&self.to.address(), self.name(), may_have_run && was_sent)
            }
            other => other,
        }
    }
}

impl<A, M: Message> Drop for Ask<A, M> {
    fn drop(&mut self) {
        if let Some(slot) = &self.slot {
            slot.close();
        }
    }
}

impl<A, M: Message> fmt::Debug for Ask<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ask({} → {})", M::NAME, self.to)
    }
}

impl<R> Expire for reply::LocalSlot<R>
where
    R: crate::Schema + Send + 'static,
{
    fn expire(self: Arc<Self>) {
        if self.is_timer_early.swap(false, Ordering::Relaxed) {
            return self.note_slow();
        }
        self.fail(Error::Deadline { text: String::new(), may_have_run: true });
    }

    fn is_over(&self) -> bool {
        !self.is_open()
    }
}

/// A message that is addressed to an actor but not yet sent. The generated methods on references return this type.
///
/// Await it to send the message as an ask, or call `tell` to send it without waiting for a reply.
#[must_use = "the message is not sent unless you `.await` this"]
pub struct Call<A, M: Message> {
    to: RawRef,
    message: M,
    actor: PhantomData<fn(A)>,
}

impl<A: Handler<M>, M: Message> Call<A, M> {
    pub(crate) fn new(to: RawRef, message: M) -> Self {
        Self { to, message, actor: PhantomData }
    }

    /// Sends the message without waiting for a reply. See [`ActorRef::tell`](crate::ActorRef::tell).
    ///
    /// # Errors
    ///
    /// Returns a `TellError` that contains the message if it was not accepted, for example with [`Error::Full`].
    pub async fn tell(self) -> Result<(), TellError<M>> {
        Tell::new(&self.to, self.message, TellPath::to::<A>()).await
    }

    /// Sends the message as an ask with the given timeout.
    pub fn timeout(self, span: Duration) -> Ask<A, M> {
        self.into_future().timeout(span)
    }

    /// Sends the message as an ask that is retried. See [`Ask::retry`].
    pub fn retry(self) -> Retry<M> {
        self.into_future().retry()
    }

    /// Sends the message as an ask with an idempotency key. See [`Ask::idempotency_key`].
    pub fn idempotency_key(self, key: impl Display) -> Retry<M> {
        self.into_future().idempotency_key(key)
    }
}

impl<A: Handler<M> + Actor, M: Message> IntoFuture for Call<A, M> {
    type Output = Result<M::Reply, Error>;
    type IntoFuture = Ask<A, M>;

    fn into_future(self) -> Ask<A, M> {
        Ask::new(self.to, self.message, AskPath::to::<A>())
    }
}

impl<A, M: Message> fmt::Debug for Call<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Call({} → {})", M::NAME, self.to)
    }
}

//! Delivers the reply to an ask.
//!
//! Each ask creates a *slot* for its outcome, and the message carries a [`ReplyHandle`] to that slot. A slot is completed at most once.
//! Dropping the handle fails the slot, so an asker does not keep waiting for a reply that can no longer be sent.

use crate::{
    clock,
    data::{message::Message, schema::Schema, shape::WrittenAs, wire},
    error::{Error, Result},
    runtime::{backend::OutgoingAnswer, system::SystemInner},
};
use odeon_protocol::{Address, Direct, Reason, frame::Codec, stream::STREAM_FINGERPRINT};
use std::{
    any::{Any, TypeId},
    fmt, mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

use super::{
    activity::span::OpenSpan,
    current,
    saves::{ActorSaves, Fate, HeldSlot},
    spin::SpinLock,
};

/// The metadata of an ask.
pub(crate) struct AskFacts {
    /// The actor that waits for the reply, or [`Direct::NONE`] if no actor does.
    pub(crate) asker: Direct,
    /// The deadline, as a time of [`clock::coarse`].
    pub(crate) deadline: u64,
    /// The actors that are in turn waiting for the asker.
    pub(crate) chain: Option<Arc<Chain>>,
    /// The name of the message.
    pub(crate) message: &'static str,
}

/// A linked list of actors that wait for one another, innermost first. It is used to detect ask cycles.
pub(crate) struct Chain {
    /// A waiting actor, or [`Direct::NONE`] if this link only holds a span.
    pub(crate) place: Direct,
    /// The actors that wait for the actor at `place`.
    pub(crate) up: Option<Arc<Self>>,
    pub(crate) span: Option<Box<OpenSpan>>,
}

impl Chain {
    pub(crate) fn link(place: Direct, up: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self { place, up, span: None })
    }
}

impl AskFacts {
    /// Returns the chain for the asks that the handler of this ask makes.
    #[inline]
    pub(crate) fn inherited(&self) -> Option<Arc<Chain>> {
        match self.asker.some() {
            Some(place) => Some(Chain::link(place, self.chain.clone())),
            None => self.chain.clone().filter(|first| first.span.is_some()),
        }
    }

    /// Returns the innermost span, if the ask belongs to a trace.
    pub(crate) fn span(&self) -> Option<&OpenSpan> {
        std::iter::successors(self.chain.as_deref(), |link| link.up.as_deref()).find_map(|link| link.span.as_deref())
    }

    /// Returns the asker and all actors that wait for it, innermost first.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = Direct> + '_ {
        let first = self.asker.some();
        first.into_iter().chain(chain_places(self.chain.as_deref()))
    }

    /// Returns whether the actor at `place` is waiting for this ask. If so, delivering the ask to that actor would deadlock.
    #[inline]
    pub(crate) fn is_waiting(&self, place: Direct) -> bool {
        self.asker.some() == Some(place) || chain_places(self.chain.as_deref()).any(|waits| waits == place)
    }

    /// Returns the milliseconds until the deadline. The result is at least 1, because 0 means that there is no deadline.
    pub(crate) fn remaining_ms(&self) -> u32 {
        if self.deadline == clock::NEVER {
            return 0;
        }
        u32::try_from(self.deadline.saturating_sub(clock::coarse()) / 1_000_000).unwrap_or(u32::MAX).max(1)
    }
}

/// Returns the addresses of the actors in a chain.
pub(crate) fn chain_places(chain: Option<&Chain>) -> impl Iterator<Item = Direct> + '_ {
    std::iter::successors(chain, |link| link.up.as_deref()).filter_map(|link| link.place.some())
}

/// An asker in another process.
#[derive(Clone, Copy)]
pub(crate) struct RemoteAsker {
    /// Where the reply goes.
    pub(crate) to: Direct,
    /// Identifies the ask there.
    pub(crate) correlation: u64,
    /// The codec in which the asker reads the reply.
    pub(crate) codec: Codec,
}

/// The destination of a slot's reply.
#[derive(Clone, Copy)]
pub(crate) enum ReplyRoute {
    /// To an asker in this process.
    Local,
    /// To an asker in another process. Any process may send the reply.
    Remote(RemoteAsker),
    /// To an asker in another process, by way of this one.
    Relayed(Codec),
}

/// A boxed `Option<R>` that can be passed to [`AnySlot::answer`].
pub(crate) type BoxedReply = Box<dyn Any + Send>;

pub(super) fn take_reply<R: Send + 'static>(reply: &mut dyn Any) -> Option<BoxedReply> {
    Some(Box::new(reply.downcast_mut::<Option<R>>()?.take()))
}

/// A slot whose reply type is erased.
pub(crate) trait AnySlot: Send + Sync {
    /// Returns the metadata of the ask.
    fn facts(&self) -> &AskFacts;
    /// Returns the type of the reply.
    fn reply_type(&self) -> TypeId;
    /// Completes the slot with the value that it takes out of an `Option<R>`. Returns `false` if the type does not match.
    fn answer(&self, reply: &mut dyn Any) -> bool;
    /// Takes the reply out of an `Option<R>`, so that it can be sent later. Returns `None` if the type does not match.
    fn take_reply(&self, reply: &mut dyn Any) -> Option<BoxedReply>;
    /// Returns the schema fingerprint of the reply type, or 0 if it is unknown.
    fn fingerprint(&self) -> u64;
    /// Completes the slot with a serialized reply.
    fn answer_wire(&self, written: &WrittenAs, bytes: &[u8]);
    /// Completes the slot with an error.
    fn fail(&self, error: Error);
    /// Returns whether the asker is still waiting.
    fn is_open(&self) -> bool;
    /// Returns where the reply goes.
    fn route(&self) -> ReplyRoute;
    /// Records that another process is now responsible for the reply.
    fn note_handed_over(&self) {}
    /// Returns the slot if its outcome waits for a commit.
    fn as_held(&self) -> Option<&HeldSlot> {
        None
    }
    /// Returns whether this actor stores the outcome with its state, and passes it on only after that commit.
    fn is_recorded_by(&self, _saves: &ActorSaves) -> bool {
        false
    }
    /// Makes a recorded slot store an error in place of its reply if this transaction is undone.
    fn record_fate(&self, _fate: Fate) {}
}

/// The unique handle through which a slot must be completed. Dropping it fails the ask.
#[derive(Default)]
pub(crate) struct ReplyHandle(Option<Arc<dyn AnySlot>>);

impl ReplyHandle {
    pub(crate) fn new(slot: Arc<dyn AnySlot>) -> Self {
        Self(Some(slot))
    }

    pub(crate) fn slot(&self) -> Option<&Arc<dyn AnySlot>> {
        self.0.as_ref()
    }

    /// Takes the slot out without completing it. The caller becomes responsible for the reply.
    pub(crate) fn take(&mut self) -> Option<Arc<dyn AnySlot>> {
        self.0.take()
    }

    /// Sends the reply. The ask fails with `Fenced` instead if the running actor has a global name and its host's lease has run out.
    #[inline]
    pub(crate) fn answer<R: Send + 'static>(mut self, reply: R) {
        let Some(slot) = self.0.take() else { return };
        if current::is_named() { answer_as_named(slot, reply) } else { answer(&*slot, reply) }
    }

    /// Makes the outcome wait for the running actor's changes, if that actor's replies wait for its commits.
    #[cold]
    pub(crate) fn held(mut self) -> Self {
        Self(self.0.take().map(current::hold))
    }

    pub(crate) fn fail(mut self, error: Error) {
        if let Some(slot) = self.0.take() {
            slot.fail(error);
        }
    }
}

#[inline(never)]
fn answer_as_named<R: Send + 'static>(slot: Arc<dyn AnySlot>, reply: R) {
    // A recorded reply is fenced by its save. Storing the error instead would make it permanent.
    if let Some(fenced) = current::fenced(true).filter(|_| !current::records(&*slot)) {
        slot.fail(fenced);
    } else {
        answer(&*current::hold(slot), reply);
    }
}

#[inline]
fn answer<R: Send + 'static>(slot: &dyn AnySlot, reply: R) {
    if !slot.answer(&mut Some(reply)) {
        fail_by_handler(slot, " received a reply of the wrong type");
    }
}

#[cold]
fn fail_by_handler(slot: &dyn AnySlot, what: &str) {
    slot.fail(Error::Handler(format!("{}{what}", slot.facts().message)));
}

impl Drop for ReplyHandle {
    #[inline]
    fn drop(&mut self) {
        if let Some(slot) = &self.0 {
            fail_by_handler(&**slot, ": the handler finished without replying");
        }
    }
}

impl fmt::Debug for ReplyHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyHandle").field("open", &self.0.is_some()).finish()
    }
}

/// A slot whose asker is in this process.
pub(crate) struct LocalSlot<R> {
    facts: AskFacts,
    /// Whether the reply is serialized and deserialized on its way, as it would be between processes.
    restless: bool,
    /// Whether `state` is `Waiting`. The timers check many slots, and can read this flag without taking the lock.
    waits: AtomicBool,
    /// Whether the timer has fired before the deadline, and the asker has not reacted to that yet.
    pub(crate) became_slow: AtomicBool,
    /// Whether the timer is set for the check for [deadlocks](super::deadlocks), and not for the deadline.
    pub(crate) is_timer_early: AtomicBool,
    state: SpinLock<ReplyState<R>>,
}

enum ReplyState<R> {
    Waiting(Waker),
    Replied(R),
    /// The error is boxed because it is larger than most replies.
    Failed(Box<Error>),
    Closed,
}

impl<R: Send + 'static> LocalSlot<R> {
    /// Creates a slot that wakes `asker` when it is completed.
    #[inline(always)]
    pub(crate) fn new(facts: AskFacts, restless: bool, asker: Waker) -> Arc<Self> {
        let state = SpinLock::new(ReplyState::Waiting(asker));
        Arc::new(Self {
            facts,
            restless,
            waits: true.into(),
            became_slow: false.into(),
            is_timer_early: false.into(),
            state,
        })
    }

    /// Takes the outcome if there is one, and registers the waker otherwise.
    #[inline(always)]
    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<Result<R, Box<Error>>> {
        let mut state = self.state.lock();
        if let ReplyState::Waiting(waker) = &mut *state {
            waker.clone_from(cx.waker());
            return Poll::Pending;
        }
        match mem::replace(&mut *state, ReplyState::Closed) {
            ReplyState::Replied(reply) => Poll::Ready(Ok(reply)),
            ReplyState::Failed(error) => Poll::Ready(Err(error)),
            ReplyState::Waiting(_) | ReplyState::Closed => Poll::Pending,
        }
    }

    /// Lets the asker poll again, because only it knows the receiver.
    pub(crate) fn note_slow(&self) {
        self.became_slow.store(true, Ordering::SeqCst);
        let asker = if let ReplyState::Waiting(asker) = &*self.state.lock() { Some(asker.clone()) } else { None };
        asker.into_iter().for_each(Waker::wake);
    }

    /// Closes the slot because the asker has stopped waiting.
    pub(crate) fn close(&self) {
        self.waits.store(false, Ordering::Relaxed);
        // The old state is dropped after the lock is released, because dropping a reply may run user code.
        let _before = mem::replace(&mut *self.state.lock(), ReplyState::Closed);
    }

    fn complete(&self, result: Result<R>) {
        self.end(result.map_or_else(|error| ReplyState::Failed(Box::new(error)), ReplyState::Replied));
    }

    #[inline]
    fn end(&self, ended: ReplyState<R>) {
        let mut state = self.state.lock();
        if !matches!(*state, ReplyState::Waiting(_)) {
            return;
        }
        let before = mem::replace(&mut *state, ended);
        self.waits.store(false, Ordering::Relaxed);
        drop(state);
        if let ReplyState::Waiting(asker) = before {
            asker.wake();
        }
    }
}

impl<R> AnySlot for LocalSlot<R>
where
    R: Schema + Send + 'static,
{
    fn facts(&self) -> &AskFacts {
        &self.facts
    }

    fn reply_type(&self) -> TypeId {
        TypeId::of::<R>()
    }

    fn answer(&self, reply: &mut dyn Any) -> bool {
        let Some(reply) = reply.downcast_mut::<Option<R>>().and_then(Option::take) else { return false };
        if self.restless {
            self.complete(wire::write(Codec::Postcard, &reply).and_then(|bytes| wire::read(Codec::Postcard, &bytes)));
        } else {
            self.end(ReplyState::Replied(reply));
        }
        true
    }

    fn take_reply(&self, reply: &mut dyn Any) -> Option<BoxedReply> {
        take_reply::<R>(reply)
    }

    fn fingerprint(&self) -> u64 {
        R::FINGERPRINT
    }

    fn answer_wire(&self, written: &WrittenAs, bytes: &[u8]) {
        self.complete(written.read(bytes).map_err(|error| error.having_run(true)));
    }

    fn fail(&self, error: Error) {
        self.complete(Err(error));
    }

    fn is_open(&self) -> bool {
        self.waits.load(Ordering::Relaxed)
    }

    fn route(&self) -> ReplyRoute {
        ReplyRoute::Local
    }
}

/// A slot whose asker is in another process.
pub(crate) struct RemoteSlot<R> {
    facts: AskFacts,
    to: Direct,
    correlation: u64,
    codec: Codec,
    /// The schema fingerprint of the reply type, or 0 if it is unknown.
    fingerprint: u64,
    open: AtomicBool,
    system: Arc<SystemInner>,
    reply: std::marker::PhantomData<fn(R)>,
}

impl<R> RemoteSlot<R>
where
    R: serde::Serialize + Send + 'static,
{
    pub(crate) fn new(facts: AskFacts, asker: RemoteAsker, fingerprint: u64, system: Arc<SystemInner>) -> Arc<Self> {
        let RemoteAsker { to, correlation, codec } = asker;
        let open = AtomicBool::new(true);
        Arc::new(Self { facts, to, correlation, codec, fingerprint, open, system, reply: std::marker::PhantomData })
    }

    fn send(&self, fingerprint: u64, result: Result<Vec<u8>>) {
        if self.open.swap(false, Ordering::AcqRel) {
            if let Some(span) = self.facts.span() {
                span.end(result.as_ref().err().map(ToString::to_string));
            }
            // JSON has no schema, but its readers recognize a stream by the fingerprint.
            let has_fingerprint = self.codec != Codec::Json || fingerprint == STREAM_FINGERPRINT;
            let fingerprint = if has_fingerprint { fingerprint } else { 0 };
            let to = self.to;
            let correlation = self.correlation;
            let codec = self.codec;
            self.system.answer(OutgoingAnswer { to, correlation, codec, fingerprint, result });
        }
    }
}

impl<R> AnySlot for RemoteSlot<R>
where
    R: serde::Serialize + Send + 'static,
{
    fn facts(&self) -> &AskFacts {
        &self.facts
    }

    fn reply_type(&self) -> TypeId {
        TypeId::of::<R>()
    }

    fn answer(&self, reply: &mut dyn Any) -> bool {
        let Some(reply) = reply.downcast_mut::<Option<R>>().and_then(Option::take) else { return false };
        self.send(
            self.fingerprint,
            wire::write_short_lived(self.codec, &reply).map_err(|error| error.having_run(true)),
        );
        true
    }

    fn take_reply(&self, reply: &mut dyn Any) -> Option<BoxedReply> {
        take_reply::<R>(reply)
    }

    fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    fn answer_wire(&self, written: &WrittenAs, bytes: &[u8]) {
        self.send(written.fingerprint, Ok(bytes.to_vec()));
    }

    fn fail(&self, error: Error) {
        self.send(0, Err(error));
    }

    fn is_open(&self) -> bool {
        // A remote asker does not report that it has stopped waiting, so only the deadline can be checked.
        self.open.load(Ordering::Acquire) && clock::coarse() < self.facts.deadline
    }

    fn route(&self) -> ReplyRoute {
        ReplyRoute::Remote(RemoteAsker { to: self.to, correlation: self.correlation, codec: self.codec })
    }

    fn note_handed_over(&self) {
        self.system.backend().answered_elsewhere(self.to, self.correlation);
    }
}

/// Returns the error for an ask that timed out.
pub(crate) fn too_late(to: &Address, message: &str, may_have_run: bool) -> Error {
    Error::from_wire(Reason::Deadline, format!("{to} did not reply to {message} in time"), may_have_run)
}

/// The slot type for an ask with message `M`.
pub(crate) type SlotOf<M> = LocalSlot<<M as Message>::Reply>;

#[cfg(test)]
mod tests {
    use super::*;

    /// Without its schema, the reply could be deserialized into a wrong value.
    #[test]
    fn a_reply_of_an_unknown_shape_is_refused() {
        let answered = |fingerprint| {
            let facts = AskFacts { asker: Direct::NONE, deadline: clock::NEVER, chain: None, message: "test.Count" };
            let slot = LocalSlot::<u32>::new(facts, false, Waker::noop().clone());
            slot.answer_wire(&WrittenAs { fingerprint, ..WrittenAs::own(Codec::Postcard) }, &[7]);
            match slot.poll(&Context::from_waker(Waker::noop())) {
                Poll::Ready(reply) => reply.map_err(|error| error.reason()),
                Poll::Pending => panic!("it is not answered"),
            }
        };
        assert_eq!([answered(u32::FINGERPRINT), answered(0), answered(6)], [Ok(7), Ok(7), Err(Reason::Unsupported)]);
    }
}

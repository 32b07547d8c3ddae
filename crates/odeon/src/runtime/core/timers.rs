//! The timers of a system.
//!
//! One thread fires all timers and sleeps until the next one is due. Armed timers are stored in several [`Deadlines`] queues, each of
//! which is shared by a few threads.
//!
//! - **TM-1.** The thread sleeps indefinitely while no timer is armed.

use super::{
    cell::{self, AnyCell},
    current,
    deadlines::Deadlines,
    envelope::{MailboxEntry, MessageOrigin},
    spin::{SpinGuard, SpinLock},
};
use crate::{clock, runtime::core::condvar::Condvar};
use odeon_protocol::frame::Codec;
use parking_lot::Mutex;
use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::Waker,
    time::Duration,
};
use tokio::sync::oneshot;

pub(crate) use super::deadlines::Expire;

const SHARDS: usize = 8;

/// Aligned to its own cache lines, because each thread writes to its shard for each ask.
#[derive(Default)]
#[repr(align(128))]
struct TimerShard(SpinLock<Deadlines>);

/// The timers of a system.
pub(crate) struct Timers {
    /// The second half is for [`Self::arm_short`].
    shards: [TimerShard; 2 * SHARDS],
    /// When the thread wakes up, or [`clock::NEVER`] if no timer is armed.
    next: AtomicU64,
    asleep: Mutex<()>,
    wake: Condvar,
    stopped: AtomicBool,
}

static THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static SHARD: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

impl Timers {
    /// Starts the thread, which runs until [`Timers::stop`].
    pub(crate) fn start() -> std::io::Result<Arc<Self>> {
        let timers = Self::without_thread();
        let running = timers.clone();
        std::thread::Builder::new().name("odeon-timers".to_owned()).spawn(move || running.run())?;
        Ok(timers)
    }

    /// Creates timers without a thread. Due timers expire when [`Timers::turn`] is called.
    pub(crate) fn without_thread() -> Arc<Self> {
        Arc::new(Self {
            shards: Default::default(),
            next: AtomicU64::new(clock::NEVER),
            asleep: Mutex::new(()),
            wake: Condvar::default(),
            stopped: AtomicBool::new(false),
        })
    }

    /// Stops the thread. All armed timers then expire.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
        drop(self.asleep.lock());
        self.wake.notify_all();
    }

    /// Schedules an action for a time of the monotonic clock.
    pub(crate) fn arm(&self, at: u64, what: Arc<dyn Expire>) {
        self.arm_in(0, at, what);
    }

    /// Like [`Self::arm`], for the check of a handler's ask. It has other queues, because a queue is fast only if its delays are equal.
    pub(crate) fn arm_short(&self, at: u64, what: Arc<dyn Expire>) {
        self.arm_in(SHARDS, at, what);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }

    #[inline(always)]
    fn arm_in(&self, first_shard: usize, at: u64, what: Arc<dyn Expire>) {
        let shard = first_shard + SHARD.try_with(|shard| *shard).unwrap_or(0);
        let mut deadlines = self.shards[shard].0.lock();
        let over = deadlines.add(at, what);
        if deadlines.wants_sweep() {
            sweep(deadlines);
        } else {
            drop(deadlines);
        }
        // Dropped outside the lock, because it may contain a user's value.
        drop(over);
        if at < self.next.load(Ordering::SeqCst) {
            self.wake_by(at);
        }
    }

    #[cold]
    fn wake_by(&self, at: u64) {
        let asleep = self.asleep.lock();
        self.next.fetch_min(at, Ordering::SeqCst);
        drop(asleep);
        self.wake.notify_one();
    }

    /// Runs the actions that are due. Returns when the next one is due.
    pub(crate) fn turn(&self) -> u64 {
        self.turn_at(clock::fine())
    }

    /// Returns a time before which no action is due.
    pub(crate) fn next(&self) -> u64 {
        self.next.load(Ordering::SeqCst)
    }

    /// Completes after a delay on the machine's clock. Simulations control these timers, unlike those of tokio.
    pub(crate) async fn sleep(&self, delay: Duration) {
        self.sleep_until(clock::fine().saturating_add(clock::nanos(delay))).await;
    }

    /// Sets an alarm at once, and returns a future that waits for it. Dropping the future frees the alarm.
    pub(crate) fn sleep_until(&self, at: u64) -> impl Future<Output = ()> + use<> {
        let (ring, rung) = oneshot::channel();
        self.arm(at, Arc::new(Sleeper(Mutex::new(Some(ring)))));
        // An error means that the timers were dropped.
        async { _ = rung.await }
    }

    /// Does the same as [`Self::turn`] for another clock.
    pub(crate) fn turn_at(&self, now: u64) -> u64 {
        if now < self.next.load(Ordering::SeqCst) {
            return self.next.load(Ordering::SeqCst);
        }
        // Published before the shards are read, so a thread that arms an earlier timer from here on lowers it again.
        self.next.store(clock::NEVER, Ordering::SeqCst);
        let mut next = clock::NEVER;
        let mut due = Vec::new();
        for shard in &self.shards {
            next = next.min(shard.0.lock().take_due(now, &mut due).unwrap_or(clock::NEVER));
        }
        for what in due {
            // Obsolete entries ignore this.
            what.expire();
        }
        self.next.fetch_min(next, Ordering::SeqCst).min(next)
    }

    fn run(&self) {
        while !self.stopped.load(Ordering::SeqCst) {
            self.turn();
            let mut asleep = self.asleep.lock();
            // Any timer that was armed since then has lowered it.
            let next = self.next.load(Ordering::SeqCst);
            if self.stopped.load(Ordering::SeqCst) {
                break;
            }
            if next == clock::NEVER {
                self.wake.wait(&mut asleep);
            } else {
                let span = next.saturating_sub(clock::fine());
                if span > 0 {
                    self.wake.wait_for(&mut asleep, Duration::from_nanos(span));
                }
            }
        }
        // Expire the remaining timers, because nothing runs any more that could reply to their waiters.
        let mut left = Vec::new();
        self.shards.iter().for_each(|shard| _ = shard.0.lock().take_due(clock::NEVER, &mut left));
        left.into_iter().for_each(Expire::expire);
    }
}

#[cold]
fn sweep(mut deadlines: SpinGuard<'_, Deadlines>) {
    let over = deadlines.sweep();
    drop(deadlines);
    drop(over);
}

/// Wakes a task at a deadline.
pub(crate) struct Alarm {
    state: Mutex<AlarmState>,
}

enum AlarmState {
    Set(Waker),
    Rang,
    Cancelled,
}

impl Alarm {
    pub(crate) fn new(waker: Waker) -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(AlarmState::Set(waker)) })
    }

    /// Returns whether the time has come. If not, this waker is woken when it does.
    pub(crate) fn has_expired(&self, waker: &Waker) -> bool {
        match &mut *self.state.lock() {
            AlarmState::Rang => true,
            AlarmState::Set(set) => {
                set.clone_from(waker);
                false
            }
            AlarmState::Cancelled => false,
        }
    }

    pub(crate) fn cancel(&self) {
        *self.state.lock() = AlarmState::Cancelled;
    }
}

impl Expire for Alarm {
    fn expire(self: Arc<Self>) {
        let mut state = self.state.lock();
        if let AlarmState::Set(_) = &*state
            && let AlarmState::Set(waker) = std::mem::replace(&mut *state, AlarmState::Rang)
        {
            drop(state);
            waker.wake();
        }
    }

    fn is_over(&self) -> bool {
        !matches!(*self.state.lock(), AlarmState::Set(_))
    }
}

/// Calls a function at a deadline.
pub(crate) struct Later<F>(Mutex<Option<F>>);

impl<F: FnOnce() + Send> Later<F> {
    pub(crate) fn new(call: F) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(call))))
    }
}

impl<F: FnOnce() + Send> Expire for Later<F> {
    fn expire(self: Arc<Self>) {
        let call = self.0.lock().take();
        if let Some(call) = call {
            call();
        }
    }

    fn is_over(&self) -> bool {
        self.0.lock().is_none()
    }
}

struct Sleeper(Mutex<Option<oneshot::Sender<()>>>);

impl Expire for Sleeper {
    fn expire(self: Arc<Self>) {
        let ring = self.0.lock().take();
        ring.into_iter().for_each(|ring| _ = ring.send(()));
    }

    fn is_over(&self) -> bool {
        self.0.lock().as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

/// The timers of one actor, stored as the serialized messages that it will receive.
#[derive(Default)]
pub(crate) struct ActorTimers {
    next: u64,
    list: Vec<ActorTimer>,
}

/// One timer of an actor.
#[derive(Clone, Debug)]
pub(crate) struct ActorTimer {
    /// The timer's id within the actor.
    pub(crate) id: u64,
    /// The message's type.
    pub(crate) type_id: u64,
    /// The message.
    pub(crate) body: Vec<u8>,
    /// When it is due next.
    pub(crate) at: u64,
    /// The period in nanoseconds, or zero for a one-shot timer.
    pub(crate) period: u64,
    /// Dropped with the timer, which makes its armed entry obsolete.
    is_set: Arc<()>,
}

impl ActorTimers {
    pub(crate) fn cancel(&mut self, id: u64) {
        self.list.retain(|timer| timer.id != id);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns the next due time, the period and the message type of each timer.
    pub(crate) fn schedule(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        self.list.iter().map(|timer| (timer.at, timer.period, timer.type_id))
    }

    /// Cancels all timers. Their numbers are not reused, because a tick may still be in the mailbox.
    pub(crate) fn clear(&mut self) {
        self.list.clear();
    }
}

/// Sets a timer of an actor and returns its number.
pub(crate) fn set(cell: &Arc<dyn AnyCell>, type_id: u64, body: Vec<u8>, span: u64, period: u64) -> u64 {
    let at = cell.head().system.clock.monotonic().saturating_add(span);
    let is_set = Arc::new(());
    let weak = Arc::downgrade(&is_set);
    let id = cell.head().with_extra(|extra| {
        extra.timers.next += 1;
        let id = extra.timers.next;
        extra.timers.list.push(ActorTimer { id, type_id, body, at, period, is_set });
        id
    });
    arm_actor(cell, id, weak, at);
    id
}

fn arm_actor(cell: &Arc<dyn AnyCell>, id: u64, is_set: Weak<()>, at: u64) {
    cell.head().system.clock.timers.arm(at, Arc::new(ActorDue { cell: Arc::downgrade(cell), id, is_set }));
}

struct ActorDue {
    cell: Weak<dyn AnyCell>,
    id: u64,
    is_set: Weak<()>,
}

impl Expire for ActorDue {
    fn expire(self: Arc<Self>) {
        if let Some(cell) = self.cell.upgrade().filter(|_| !self.is_over()) {
            // If the mailbox is closed, the actor no longer needs its timers.
            let _ = cell::push(&cell, MailboxEntry::Tick(self.id), true);
        }
    }

    fn is_over(&self) -> bool {
        self.is_set.strong_count() == 0 || self.cell.strong_count() == 0
    }
}

/// Deserializes the message of a timer whose tick has reached the front of the mailbox, and re-arms the timer if it repeats.
///
/// The timer is re-armed only here, so a slow actor has at most one tick of each timer in its mailbox.
pub(crate) fn ring(cell: &Arc<dyn AnyCell>, id: u64) -> Option<super::envelope::Envelope> {
    let head = cell.head();
    let now = head.system.clock.monotonic();
    let (type_id, body, again) = head.with_extra(|extra| {
        let place = extra.timers.list.iter().position(|timer| timer.id == id)?;
        let timer = &mut extra.timers.list[place];
        if timer.period == 0 {
            let timer = extra.timers.list.swap_remove(place);
            return Some((timer.type_id, timer.body, None));
        }
        // After a late tick, the next one is still at least half a period away.
        timer.at = (timer.at + timer.period).max(now + timer.period / 2);
        Some((timer.type_id, timer.body.clone(), Some((timer.at, Arc::downgrade(&timer.is_set)))))
    })?;
    if let Some((at, is_set)) = again {
        arm_actor(cell, id, is_set, at);
    }
    let _here = current::enter_system(&head.system);
    let read = head.kind.find(type_id)?.read(
        &crate::data::shape::WrittenAs::own(Codec::Postcard),
        &body,
        MessageOrigin::of(Some(head.serial), false),
        None,
    );
    read.inspect_err(
        |unread| tracing::error!(actor = head.kind.name, error = %unread.error, "dropped a timer's message"),
    )
    .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, System, actor, message, runtime::core::deadlines::SWEEP_FROM};

    /// Ends after a while without messages.
    #[derive(Default)]
    struct Idle(Option<crate::Timer>);
    #[message]
    struct Over;
    #[message]
    struct Use;

    #[actor("test.idle")]
    impl Idle {
        fn r#use(&mut self, _: Use, ctx: &mut Context<Self>) {
            if let Some(timer) = self.0.take() {
                ctx.cancel(timer);
            }
            self.0 = Some(ctx.after(Duration::from_secs(600), Over));
        }

        fn over(&mut self, _: Over, ctx: &mut Context<Self>) {
            ctx.stop();
        }
    }

    #[tokio::test]
    async fn a_cancelled_timer_is_not_kept_until_it_is_due() {
        let system = System::local();
        let idle = system.create::<Idle>(()).await.unwrap();
        for _ in 0..30_000 {
            idle.tell(Use).await.unwrap();
        }
        idle.ask(Use).await.unwrap();
        let kept: usize = system.inner.timers.shards.iter().map(|shard| shard.0.lock().len()).sum();
        assert!(kept <= SHARDS * SWEEP_FROM, "{kept} are kept of one");
        system.stop().await;
    }
}

//! The methods of [`Context`] whose effects are saved with a durable actor's state.

use super::{Context, untyped};
use crate::{
    actor::{Actor, Handler},
    core::{
        ActorType,
        saves::ActorSaves,
        workflow::{self, Change},
    },
    message::Message,
    reference::ActorRef,
    task::TaskHandler,
};
use odeon_cluster::workflow::{SentMessage, UnixMillis, after, millis};
use std::time::{Duration, SystemTime};

impl<A: Actor> Context<A> {
    /// Returns the time of day, to the millisecond.
    ///
    /// Prefer it to `SystemTime::now()`. It follows the clock of a [`TestSystem`](crate::testing::TestSystem), and on a host whose clock is
    /// wrong it returns the time of the other hosts.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.now_millis())
    }

    fn now_millis(&self) -> UnixMillis {
        self.cell.head().system.clock.now()
    }

    /// Sets a reminder, which sends `message` to this actor after `delay`, even if the actor or its host has restarted meanwhile.
    ///
    /// The reminder is saved with the actor's state. It is removed in the same save as the changes of its handler, so they take effect once.
    /// If the handler returns an error or panics, it is retried with backoff.
    ///
    /// It replaces the reminder that has the same `key`. In `start` and `started` an existing reminder keeps its due time, because these
    /// run again whenever the actor is woken.
    ///
    /// # Panics
    ///
    /// Panics unless this is a durable actor with a global name, and if the message cannot be serialized.
    pub fn remind<M: Message>(&mut self, key: impl AsRef<str>, delay: Duration, message: M)
    where
        A: Handler<M>,
    {
        self.set_reminder(key.as_ref(), (after(self.now_millis(), delay), 0), &message);
    }

    /// Sets a reminder for a point in time. A time in the past is due at once. See [`Self::remind`].
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Self::remind`].
    pub fn remind_at<M: Message>(&mut self, key: impl AsRef<str>, time: SystemTime, message: M)
    where
        A: Handler<M>,
    {
        let due = after(0, time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        self.set_reminder(key.as_ref(), (due, 0), &message);
    }

    /// Sets a reminder that fires once every `period`, starting one period from now. See [`Self::remind`].
    ///
    /// The periods that are missed during an outage fire once. If a reminder with this key and period exists, it keeps its schedule.
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Self::remind`], and if `period` is zero.
    pub fn remind_every<M: Message>(&mut self, key: impl AsRef<str>, period: Duration, message: M)
    where
        A: Handler<M>,
    {
        assert!(!period.is_zero(), "the period of a reminder must be greater than zero");
        self.set_reminder(key.as_ref(), (after(self.now_millis(), period), millis(period)), &message);
    }

    /// Sets a reminder that follows a cron expression in a time zone, such as `"0 9 * * MON-FRI"` in `"Europe/Berlin"`. It needs the Cargo
    /// feature `cron`. See [`Self::remind`].
    ///
    /// The times that are missed during an outage fire once. If a reminder with this key, expression and zone exists, it keeps its due
    /// time. A fixed time of day fires once on the days when the clocks change.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if the expression is invalid or matches no date, or if the zone is unknown. An existing reminder then stays.
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Self::remind`].
    #[cfg(feature = "cron")]
    pub fn remind_cron<M: Message>(
        &mut self,
        key: impl AsRef<str>,
        expression: &str,
        zone: &str,
        message: M,
    ) -> crate::Result
    where
        A: Handler<M>,
    {
        let change = Change::cron(key.as_ref(), (expression, zone), stored(&message), self.now_millis())?;
        workflow::stage(self.saves_for("a reminder"), change);
        Ok(())
    }

    /// Cancels the reminder with this key, if there is one.
    ///
    /// # Panics
    ///
    /// Panics unless this is a durable actor with a global name.
    pub fn cancel_reminder(&mut self, key: impl AsRef<str>) {
        workflow::stage(self.saves_for("a reminder"), Change::Cancel(key.as_ref().into()));
    }

    fn set_reminder<M: Message>(&self, key: &str, (due, period): (UnixMillis, u64), message: &M) {
        let change = Change::Remind { key: key.into(), due, period, cron: None, message: stored(message) };
        workflow::stage(self.saves_for("a reminder"), change);
    }

    /// Sends `message` so that it takes effect exactly once, together with this handler's changes.
    ///
    /// The message is saved with this actor's state, is sent after that save, and is repeated until the receiver has committed its effect. A
    /// durable receiver ignores the repeats. Any other receiver gets the message at least once. The deliveries to one receiver take effect in
    /// order. A reply is discarded.
    ///
    /// If the receiver's handler returns an error, or if the receiver does not exist or cannot read the message, this actor's `returned` hook
    /// is called once, so that it can compensate. Without that hook, the delivery stays as a problem until an operator retries or discards it.
    ///
    /// # Panics
    ///
    /// Panics unless this is a durable actor with a global name, and if the message cannot be serialized.
    pub fn deliver<B, M>(&mut self, to: &ActorRef<B>, message: M)
    where
        B: Handler<M>,
        M: Message,
    {
        let delivery = untyped::delivery(to.raw(), ActorType::of::<B>().durable().is_some(), stored(&message));
        workflow::stage(self.saves_for("a delivery"), delivery);
    }

    /// Runs the actor's `#[task]` function for `input` beside the handlers, at least once, even if the actor or its host crashes.
    ///
    /// The task is saved with this handler's changes, and starts after their commit. Its errors are retried with backoff. Its result or a
    /// [`TaskFailed`](crate::TaskFailed) arrives as a message, and takes effect exactly once.
    ///
    /// Returns whether the task was added. If a task with this `key` is unfinished, it is left as it is, and the skipped run is counted.
    /// A task that has failed gives up its key, and stays listed until its failure is handled. Use `started` instead of `start` if you
    /// need the result, because `start` runs before the saved tasks are loaded.
    ///
    /// # Panics
    ///
    /// Panics if the actor has no global name, and if the input cannot be serialized.
    pub fn run_task<M: Message>(&mut self, key: impl AsRef<str>, input: M) -> bool
    where
        A: TaskHandler<M>,
    {
        workflow::stage_task(self.saves_for("a task"), key.as_ref(), stored(&input))
    }

    /// Cancels the task with this key, if there is one. Its running attempt is dropped, and the actor gets no message about it. The
    /// failed tasks that had this key are removed too.
    ///
    /// # Panics
    ///
    /// Panics unless this is a durable actor with a global name.
    pub fn cancel_task(&mut self, key: impl AsRef<str>) {
        workflow::stage(self.saves_for("a task"), Change::CancelTask(key.as_ref().into()));
    }

    /// Deletes this actor after the current handler: its state, its reminders, its idempotency keys and its global name.
    ///
    /// The actor first finishes its deliveries and tasks, and refuses other messages meanwhile. The `stopping` hook of a durable actor does not run.
    /// A later message to a reference from `named` creates a new actor. A delivery that is rejected cancels the deletion, which is then
    /// reported as a problem until the actor is deleted again.
    pub fn delete(&mut self) {
        untyped::delete(&self.cell.shared_any());
    }

    fn saves_for(&self, what: &str) -> &ActorSaves {
        let head = self.cell.head();
        head.saves.as_deref().unwrap_or_else(|| match head.kind.durable() {
            Some(_) => panic!("{what} is saved under the actor's global name, but this actor has none. Use `named`"),
            None => panic!(
                "{what} is saved with the actor's state. Add `durable` to the `#[actor]` attribute of {}",
                A::TYPE
            ),
        })
    }
}

fn stored<M: Message>(message: &M) -> SentMessage {
    const { assert!(!M::OWES, "a reminder, a delivery or a task must not contain a `ReplyTo`, because it is saved") };
    workflow::sent_message(message).unwrap_or_else(|error| panic!("{}", error.text()))
}

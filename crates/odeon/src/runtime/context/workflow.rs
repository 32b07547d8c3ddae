//! The methods of [`Context`] whose effects are saved with a durable actor's state.

use super::{Context, untyped};
use crate::{
    data::message::Message,
    runtime::{
        actor::{Actor, Handler},
        core::{
            ActorType,
            saves::ActorSaves,
            workflow::{self, Change},
        },
        reference::ActorRef,
        task::TaskHandler,
    },
};
use odeon_cluster::workflow::{SentMessage, UnixMillis, after, millis};
use std::time::{Duration, SystemTime};

impl<A: Actor> Context<A> {
    /// Returns the time of day, to the millisecond.
    ///
    /// Prefer it to `SystemTime::now()`. It follows the clock of a [`TestSystem`](crate::testing::TestSystem), and on a host whose clock is
    /// wrong it returns the time of the other hosts.
    ///
    /// # Wrong clocks
    ///
    /// Each agent compares its clock with the voters' clocks when it starts, when its clock jumps, when the voters change, and once a minute. If
    /// its clock differs from their median by more than a minute, the host uses the median, logs a warning and sets the metric
    /// `odeon_clock_correction_seconds`. One wrong clock among three voters therefore does no harm while the other two are reachable.
    ///
    /// Durable actors start on a host only after its first comparison. If only two voters respond to that comparison and they disagree, the host
    /// uses the earlier time until the third voter responds. If the earlier time is wrong, the reminders that are set meanwhile fire early.
    ///
    /// If the clocks of most voters jump, the cluster follows them. That includes a cluster with one voter, and a standalone program. After a jump
    /// forward, the skipped reminders fire and unused actors expire. After a jump backward, no reminder fires twice, and failed reminders, tasks
    /// and deliveries are retried without waiting for the clock to catch up.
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
    /// Due times are in UTC. An actor's reminders and tasks can take 48 MiB together, those of one handler 3 MiB, and one of them 1 MiB. A
    /// handler that exceeds this fails with `Error::TooBig`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Reserve;
    /// # #[message] pub struct Expire;
    /// # #[data] #[derive(Default)] pub struct Seat { is_reserved: bool }
    /// #[actor("shop.seat", durable)]
    /// impl Seat {
    ///     fn reserve(&mut self, _: Reserve, ctx: &mut Context<Self>) {
    ///         self.is_reserved = true;
    ///         ctx.remind("expiry", Duration::from_secs(600), Expire);
    ///     }
    ///
    ///     fn expire(&mut self, _: Expire) {
    ///         self.is_reserved = false;
    ///     }
    /// }
    /// ```
    ///
    /// # When a reminder fires
    ///
    /// A reminder fires only after the save that sets it is committed. If it is due sooner, the actor is saved at once, and its later messages wait
    /// for the commit for at most a second. In an actor with `within`, reminders also fire while the state is too large or cannot be serialized, so
    /// that they can repair it.
    ///
    /// The state store has an index of due times, which the cluster's leader follows. The leader wakes at most 512 actors at a time, so some
    /// reminders are late if many are due at once. That backlog does not hold up the reminders that become due meanwhile.
    ///
    /// # Failures
    ///
    /// The delay of a retry doubles from 1 s to ten minutes. A reminder is also retried if a new version has no handler for its message, or cannot
    /// read the message. The actor's other reminders pass a failing one. If the actor keeps the changes of a failed handler, each retry repeats them.
    ///
    /// A handler that ends its whole process leaves no error, for example when it runs out of memory. A reminder that is at least 6 s late
    /// therefore first saves a note that it is about to run. If the next instance finds that note, it counts a failure. After the second failure
    /// it waits for 2.5 to 5 s. This delay doubles too, so the worker's other actors run in between. A stop or a move removes the note.
    ///
    /// `odeon reminders` and the dashboard show what was last saved, and wake no actor. `odeon inspect NAME` lists the reminders of one actor.
    /// `odeon reminders retry` and `odeon reminders cancel` need an actor that can start.
    ///
    /// # Panics
    ///
    /// Panics unless this is a durable actor with a global name, and if the message cannot be serialized.
    pub fn remind<M: Message>(&mut self, key: impl AsRef<str>, delay: Duration, message: M)
    where
        A: Handler<M>,
    {
        self.set_reminder(key.as_ref(), after(self.now_millis(), delay), 0, &message);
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
        self.set_reminder(key.as_ref(), due, 0, &message);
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
        self.set_reminder(key.as_ref(), after(self.now_millis(), period), millis(period), &message);
    }

    /// Sets a reminder that follows a cron expression in a time zone, such as `"0 9 * * MON-FRI"` in `"Europe/Berlin"`. It needs the Cargo
    /// feature `cron`. See [`Self::remind`].
    ///
    /// The times that are missed during an outage fire once. If a reminder with this key, expression and zone exists, it keeps its due
    /// time. Another expression or zone replaces the reminder. While a failed handler is retried, the later times count as missed.
    ///
    /// # Expressions
    ///
    /// An expression has the minute, hour, day of the month, month and weekday, optionally with the second in front. Lists (`1,15`), ranges
    /// (`MON-FRI`), steps (`*/10`, `5/15`), `L` for the last day, and names such as `@daily` work as [croner](https://docs.rs/croner) describes them.
    ///
    /// - If both day fields are set, either may match. For example, `0 0 13 * FRI` fires on every 13th and on every Friday.
    /// - A range cannot wrap, so write `22-23,0-2`.
    /// - A step cannot exceed its field, so use [`Self::remind_every`] instead of `*/90`.
    ///
    /// # Time zones
    ///
    /// The zone is an IANA name. Odeon uses the host's time zone database, and a built-in copy for the names that the host lacks.
    ///
    /// If the clocks skip a fixed time such as 02:30, the reminder fires once, right after the gap. If the clocks repeat a fixed time, it fires
    /// only the first time. An expression with `*` or a step in its time fields fires in both hours.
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
        let change = Change::cron(key.as_ref(), expression, zone, stored(&message), self.now_millis())?;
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

    fn set_reminder<M: Message>(&self, key: &str, due: UnixMillis, period: u64, message: &M) {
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
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Transfer { to: String, cents: i64 }
    /// # #[message] pub struct Deposit { cents: i64 }
    /// # #[data] #[derive(Default)] pub struct Account { cents: i64 }
    /// #[actor("bank.account", durable)]
    /// impl Account {
    ///     fn transfer(&mut self, transfer: Transfer, ctx: &mut Context<Self>) {
    ///         self.cents -= transfer.cents;
    ///         let receiver = ctx.named::<Self>(&transfer.to);
    ///         ctx.deliver(&receiver, Deposit { cents: transfer.cents });
    ///     }
    ///
    ///     fn deposit(&mut self, deposit: Deposit) {
    ///         self.cents += deposit.cents;
    ///     }
    /// }
    /// ```
    ///
    /// # Failures
    ///
    /// | event | result |
    /// |---|---|
    /// | The receiver's handler returns an error. | It is returned. It has `may_have_run` only if the receiver keeps the handler's changes. |
    /// | The receiver has no handler for the message, or cannot read it. | It is returned as not run. |
    /// | A reference from `existing` finds no actor. | It is returned as not run. After an attempt with an unknown outcome, that takes two minutes. |
    /// | The key is invalid, such as `abc` for an integer. | It is returned as not run. |
    /// | A durable receiver's handler panics. | It is retried until a new version handles it. |
    /// | Another receiver's handler panics. | It is returned with `may_have_run`. |
    /// | The receiver's handler ends its process. | It is retried alone, with a delay that grows to a minute, so other actors run in between. |
    /// | The receiver is unreachable or fails to start, or no worker has its type. | It is retried without a time limit. |
    /// | The `returned` hook panics. | The hook is retried with a delay that grows to a minute. |
    ///
    /// If the receiver's type rejects the key and an earlier attempt has an unknown outcome, the delivery stays stuck instead.
    ///
    /// A Python exception under `on_error="crash"` counts as a panic, and so does an exception in the `returned` hook.
    ///
    /// The delay between two attempts grows to 2 s, or to 10 s after a failure that probably needs new code. An unfinished delivery is
    /// reported as stuck after 15 s, with its cause. The sender logs a warning for a delivery that keeps failing, and for one that is returned
    /// without having reached a handler.
    ///
    /// When you rename a message, declare its former name with `was`. Otherwise the waiting deliveries are returned, and `Returned::take` does not
    /// recognize them. Odeon refuses such a build if it finds the message in an outbox, but it cannot see the deliveries that are made after its
    /// check.
    ///
    /// # Without a `returned` hook
    ///
    /// The sender keeps 256 KiB of rejected deliveries. Further ones stay in its outbox, which then becomes full. An actor with a rejected delivery
    /// does not expire, and only `odeon delete --force` deletes it.
    ///
    /// If you add the hook, it gets the kept deliveries within a minute. That is the remedy in a standalone program, whose log reports each
    /// rejection. Write an empty hook if rejected deliveries may be dropped.
    ///
    /// # Backpressure
    ///
    /// An outbox is full when it holds 512 deliveries or 128 KiB of messages. At twice that size, a reminder or the outcome of a task waits if its
    /// handler has been making deliveries, and the later ones wait behind it. The actor then takes only two kinds of deliveries:
    ///
    /// - Those whose handlers have not been making deliveries, such as the answers to a fan-out.
    /// - Those of senders whose own outbox is at least as full, so that actors that deliver in a cycle do not block each other.
    ///
    /// A cycle whose handlers make more deliveries than they receive stops at 524,288 deliveries or 128 MiB for each outbox, and is reported as
    /// stuck. Deploy a version that delivers less, or delete all actors of the cycle, for example with `odeon delete --type app.relay --force`.
    /// Deleting only one actor does not help, because the others start it again.
    ///
    /// # Very many receivers
    ///
    /// More than 512 deliveries of one handler, or more than 1 MiB, overflow into a backlog in the state store. They enter the outbox a few hundred
    /// at a time, and all guarantees still hold. The outbox counts as full until the backlog has drained.
    ///
    /// - The deliveries of one handler may take 3 MiB in the store, where each takes only the part in which it differs from the previous one. That
    ///   is enough for the same short message to 250,000 numbered receivers, or for 25,000 different messages of 100 bytes.
    /// - A handler that exceeds this limit fails like one whose state is too large. To deliver more, continue in a reminder, which fires when the
    ///   outbox has room again.
    /// - Receivers that keep failing delay the others by a few seconds. If their deliveries fill 1 MiB of the outbox, the backlog waits for them.
    /// - A running actor also has its backlog in memory, with each message at its full size. It does not start if a page of the backlog is lost.
    /// - `odeon inspect` counts the backlog. `odeon deliveries` lists a delivery, and counts its age, once it has entered the outbox.
    /// - Exports and `odeon state check` treat the backlog as a table named `#overflow`.
    ///
    /// # Receipts
    ///
    /// The receiver removes a receipt when the sender has committed the outcome, so its state does not grow with the number of senders. A sender
    /// that restarts with unfinished deliveries leaves a receipt for two minutes.
    ///
    /// A receiver keeps at most 32 MiB of receipts, which is about 800,000 with short names. Further deliveries are
    /// retried until there is room.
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
    /// The reply of a handler that adds or cancels a task waits for the commit, even if the actor has `within`. [`Task`](crate::Task) describes the
    /// limits and the rarer failures.
    ///
    /// # Panics
    ///
    /// Panics if the actor has no global name, and if the input cannot be serialized.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message] pub struct Pay { cents: u64 }
    /// # #[message] pub struct Charge { cents: u64 }
    /// # #[message] pub struct Charged;
    /// # #[data] #[derive(Default)] pub struct Order { is_paid: bool }
    /// # async fn charge_card(_key: &str, _cents: u64) -> odeon::Result { Ok(()) }
    /// #[actor("shop.order", durable)]
    /// impl Order {
    ///     fn pay(&mut self, pay: Pay, ctx: &mut Context<Self>) {
    ///         if !self.is_paid {
    ///             ctx.run_task("charge", Charge { cents: pay.cents });
    ///         }
    ///     }
    ///
    ///     #[task]
    ///     async fn charge(charge: Charge, task: odeon::Task) -> odeon::Result<Charged> {
    ///         // The id is the same in every attempt, so it can be an idempotency key.
    ///         charge_card(task.id(), charge.cents).await?;
    ///         Ok(Charged)
    ///     }
    ///
    ///     fn charged(&mut self, _: Charged) {
    ///         self.is_paid = true;
    ///     }
    /// }
    /// ```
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

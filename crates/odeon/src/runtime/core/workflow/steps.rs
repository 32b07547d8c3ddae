//! What the workflow does before and after a handler or hook runs (WD-1).

use super::{
    AWAITS_COMMIT, MANAGED, STRICT, TICK_QUEUED, Workflow, cron,
    keyed::PendingKey,
    message::{self, Unreported},
};
use crate::{
    error::{Error, Result},
    runtime::{
        core::{Envelope, MessageOrigin, ReplyHandle},
        supervision::{Returned, ReturnedBody},
    },
};
use bytes::Bytes;
use odeon_cluster::workflow::{
    CancellationCause, DeliveryId, Rejection, Reminder, UnixMillis, WorkflowRecord, crashes,
    outbox::{ReturnedDelivery, fail_returned_hook, take_rejected},
    receipts, reminders, replies,
    tasks::EndedTask,
};
use odeon_protocol::{
    Reason,
    limits::TABLE_BUFFERS_BYTES,
    planted::{self, Fault, scaled},
};
use std::{mem, sync::Arc};

/// An actor's state before a handler or hook. If that ends the actor, its error is saved together with this state.
pub(crate) struct Checkpoint {
    version: u64,
    fields: Bytes,
    /// For a `returned` hook, the record without its reminders, tasks and receipts. The failure of other work undoes its beginning.
    record: Option<WorkflowRecord>,
}

impl Checkpoint {
    pub(crate) fn new(version: u64, fields: Bytes) -> Box<Self> {
        Box::new(Self { version, fields, record: None })
    }
}

/// A managed message.
pub(crate) enum Job {
    Delivery {
        sender: Arc<str>,
        id: DeliveryId,
        asker: ReplyHandle,
        /// Dropping it reports the request as handled.
        origin: MessageOrigin,
    },
    Reminder {
        key: Arc<str>,
        reminder: Reminder,
        before: Option<Box<Checkpoint>>,
    },
    /// A delivery that is in the `returned` hook.
    Returned {
        id: DeliveryId,
        before: Option<Box<Checkpoint>>,
    },
    /// The outcome of a task.
    Task {
        ended: Box<EndedTask>,
        before: Option<Box<Checkpoint>>,
    },
    Keyed {
        /// It moves to the pending keys when the handler begins.
        pending: Option<PendingKey>,
        message_hash: u64,
    },
}

impl Job {
    pub(super) fn into_asker(self) -> Option<ReplyHandle> {
        if let Self::Delivery { asker, .. } = self { Some(asker) } else { None }
    }
}

/// The work for which the workflow has queued a tick.
pub(crate) enum DueWork {
    /// `may_be_retry` is set if an earlier instance may have run the hook for this delivery.
    Returned {
        may_be_retry: bool,
    },
    /// `awaits` is set if the handler is `async`.
    Reminder {
        awaits: bool,
    },
    TaskOutcome {
        awaits: bool,
    },
}

impl Workflow<'_> {
    /// Applies the changes of `start` and `started`, and the type's `expire`.
    pub(crate) fn start(&mut self) {
        let now = self.head.system.clock.now();
        reminders::apply_expiry(&mut self.state.record, self.saves.policy.expire, now);
        replies::apply_retention(&mut self.state.record, self.saves.policy.keep_keys);
        let name = self.name();
        if crashes::fail_unfinished_reminders(&mut self.state.record, &name, now) {
            tracing::warn!(actor = %name, "an actor has ended during a reminder, which will be retried after a delay");
            self.note_housekeeping(true);
        }
        let crashed = self.state.record.tasks.iter().find(|(_, task)| task.crashes > 0 && task.due() > now);
        if let Some(key) = crashed.map(|(key, _)| key.clone()) {
            self.report_task_error(&key);
            self.note_housekeeping(true);
        }
        self.activate_tasks();
        self.end_step(None);
    }

    /// Keeps the next instance from taking this stop for a crash (WF-8).
    pub(crate) fn stop(&mut self) {
        self.stop_tasks();
        let state = &mut *self.state;
        crashes::withdraw_reminders(&mut state.record);
        state.outbox.withdraw(&mut state.record);
    }

    /// Decides whether the handler of an ordinary message may run.
    pub(crate) fn admit_message(&mut self, envelope: &Envelope) -> Result {
        let is_own = envelope.origin.local() == Some(self.head.serial);
        let room = match envelope.table().reads {
            true => self.check_not_deleting(),
            // The message may come from a task that cannot finish without it.
            false if is_own => self.check_outbox_room(),
            false => self.check_room(envelope.table().type_id),
        };
        room.map_err(|error| match error {
            // The sender would take `ActorStopped` for a move, and send the tell again until the deletion has finished.
            Error::ActorStopped { text, .. } if !envelope.table().is_ask => Error::Full(text),
            other => other,
        })?;
        if !is_own {
            self.note_use();
        }
        Ok(())
    }

    pub(super) fn note_use(&mut self) {
        let Some(expire) = self.saves.policy.expire else { return };
        if reminders::note_use(&mut self.state.record, expire, self.head.system.clock.now()) {
            self.saves.may_change();
        }
    }

    /// Records a delivery or a keyed ask as handled.
    pub(crate) fn begin(&mut self, mut job: Job) {
        self.note_use();
        match &mut job {
            Job::Delivery { sender, id, .. } => receipts::note(&mut self.state.record, (sender.clone(), *id), None),
            Job::Keyed { pending, message_hash } => {
                pending.take().into_iter().for_each(|pending| self.begin_keyed(pending, *message_hash));
            }
            Job::Reminder { .. } | Job::Returned { .. } | Job::Task { .. } => {}
        }
        self.manage(job);
    }

    pub(super) fn manage(&mut self, job: Job) {
        self.state.job = Some(job);
        self.saves.workflow.set(MANAGED | STRICT, true);
    }

    /// Returns the work that is due now that its tick has reached the front of the mailbox.
    pub(crate) fn take_tick(&mut self) -> Option<DueWork> {
        self.saves.workflow.set(TICK_QUEUED, false);
        self.state.refill_waits = false;
        let now = self.head.system.clock.now();
        if let Some(id) = self.next_for_hook() {
            return Some(DueWork::Returned { may_be_retry: self.state.record.outbox.get(&id)?.is_in_doubt });
        }
        if self.has_rejected_for_hook() {
            return Some(DueWork::Returned { may_be_retry: false });
        }
        let is_due = self.next_due().is_some_and(|due| due <= now);
        // Outcomes and reminders take turns, so that neither starves the other.
        self.state.was_outcome_last = self.has_task_outcome() && !(is_due && self.state.was_outcome_last);
        if self.state.was_outcome_last {
            return Some(DueWork::TaskOutcome { awaits: self.awaits(self.next_outcome_type()?) });
        }
        if !is_due {
            return None;
        }
        if reminders::first_due(&self.state.record, now).is_some() {
            // The reminder of an actor that cannot be saved may be meant to shrink its state.
            if !self.saves.is_unsavable() {
                self.announce_reminders(now);
            }
            let record = &self.state.record;
            let awaits = self.awaits(record.reminders[reminders::first_due(record, now)?].message.type_id);
            return (!self.reminder_must_wait()).then_some(DueWork::Reminder { awaits });
        }
        tracing::debug!(actor = %self.head.label(), "deleting an actor that has expired");
        self.delete();
        None
    }

    fn announce_reminders(&mut self, now: UnixMillis) {
        let keys = crashes::announce_reminders(&mut self.state.record, now);
        if !keys.is_empty() {
            self.saves.may_change_workflow();
            let (version, _) = self.saves.versions();
            keys.into_iter().for_each(|key| self.state.new_reminders.add(key, version));
        }
    }

    /// Returns whether the handler for a message is `async`.
    fn awaits(&self, message_type: u64) -> bool {
        self.head.kind.find(message_type).is_some_and(|entry| entry.tell.awaits)
    }

    /// Records the earliest reminder as handled, and returns its message.
    pub(crate) fn begin_reminder(&mut self, before: Option<Box<Checkpoint>>) -> Option<Envelope> {
        let (key, reminder) = reminders::take_due(&mut self.state.record, self.head.system.clock.now())?;
        self.state.new_reminders.remove(&key);
        let shape = self.state.record.shapes.get(&reminder.message.value.fingerprint).cloned().unwrap_or_default();
        match self
            .repeat_cron(&key, &reminder)
            .and_then(|()| message::decode_tell(self.head, &reminder.message, &shape))
        {
            Ok(mut envelope) => {
                envelope.origin = message::origin(self.name(), Arc::new(Unreported));
                self.state.outbox.note_handler(Some(reminder.message.type_id));
                self.manage(Job::Reminder { key, reminder, before });
                Some(envelope)
            }
            Err(error) => {
                self.fail_reminder(key, reminder, &error.text());
                self.saves.make_save_due();
                None
            }
        }
    }

    /// Sets a cron reminder that is firing for its next time.
    fn repeat_cron(&mut self, key: &Arc<str>, reminder: &Reminder) -> Result {
        if let Some(schedule) = reminder.cron.clone() {
            let due = cron::next(&schedule, self.head.system.clock.now().max(reminder.due)).map_err(Error::other)?;
            reminders::set_cron(&mut self.state.record, key.clone(), reminder.message.clone(), due, schedule);
        }
        Ok(())
    }

    fn fail_reminder(&mut self, key: Arc<str>, reminder: Reminder, error: &str) {
        let actor = self.head.label();
        let failures = reminder.failures + 1;
        tracing::warn!(%actor, reminder = &*key, failures, error, "a reminder failed and will be retried");
        self.report_if_delayed(reminder.due);
        reminders::fail(&mut self.state.record, key, reminder, error, self.head.system.clock.now());
    }

    /// Records the next rejected delivery as returned, and builds the argument of the `returned` hook.
    pub(crate) fn begin_returned(&mut self, mut before: Option<Box<Checkpoint>>) -> Option<Returned> {
        if let Some(before) = &mut before {
            let record = &mut self.state.record;
            let mut entries = WorkflowRecord::default();
            record.swap_entries(&mut entries);
            before.record = Some(record.clone());
            record.swap_entries(&mut entries);
        }
        let (version, _) = self.saves.versions();
        let state = &mut *self.state;
        let from_outbox = state.outbox.take_returned(&mut state.record, version);
        let is_new = from_outbox.is_some();
        let delivery = from_outbox.or_else(|| take_rejected(&mut state.record))?;
        self.manage(Job::Returned { id: delivery.id, before });
        self.saves.workflow.set(AWAITS_COMMIT, true);
        self.cancel_deletion(&CancellationCause::Returned);
        self.note_use();
        // A handler's error is a normal part of a workflow. The other reasons are usually mistakes.
        let ReturnedDelivery { to, message, rejection, .. } = &delivery;
        if rejection.reason != Reason::Failed {
            let actor = self.head.label();
            let delivery = &*message.name;
            let error = &*rejection.text;
            tracing::warn!(%actor, %to, delivery, error, "a delivery was returned to its sender");
        }
        let returned = self.returned_from(delivery);
        if is_new {
            self.publish_returned(&returned);
        }
        Some(returned)
    }

    /// Converts a delivery that has left the outbox, and notes that for the operators who are waiting for it.
    pub(super) fn returned_from(
        &mut self,
        ReturnedDelivery { id, to, message, rejection }: ReturnedDelivery,
    ) -> Returned {
        self.state.returns.iter_mut().for_each(|pending| pending.is_returned |= pending.id == id);
        let shape = self.state.record.shapes.get(&message.value.fingerprint).cloned().unwrap_or_default();
        let written = message::written_as(&message.value, &shape, 0);
        let bytes = message.value.bytes.0.to_vec();
        let Rejection { reason, text, may_have_run } = rejection;
        let body = ReturnedBody::Wire { type_id: message.type_id, written, bytes };
        Returned { body, reason, text, to, may_have_run }
    }

    /// Counts a returned delivery, and shows it as a dead letter.
    pub(super) fn publish_returned(&self, returned: &Returned) {
        self.head.system.publish_dead_letter(&MessageOrigin::of(Some(self.head.serial), false), returned);
        self.head.system.count_dead(returned);
    }

    /// Applies the outcome of a handler or hook. Returns whether the workflow has to be polled before the next message.
    pub(crate) fn end_step(&mut self, failure: Option<&str>) -> bool {
        let job = self.state.job.take();
        let is_rolled_back = mem::take(&mut self.state.is_rolled_back);
        if job.is_none() && self.state.staged.is_empty() && !self.saves.workflow.is_strict() {
            return self.state.record.is_deleting;
        }
        match (job, failure) {
            (Some(Job::Delivery { sender, id, asker, origin }), _) => {
                let text = |error| format!("{}: {error}", self.head.label());
                let rejection = failure.map(|error| Rejection::new(Reason::Failed, &text(error), !is_rolled_back));
                self.answer_delivery(sender, id, rejection, asker);
                self.saves.owe(Box::new(move |_| drop(origin)));
            }
            // A handler that has set or cancelled its own reminder has decided what happens next.
            (Some(Job::Reminder { key, reminder, .. }), Some(error))
                if !self.state.staged.iter().any(|change| change.concerns_reminder(&key)) =>
            {
                self.fail_reminder(key, reminder, error);
            }
            (Some(Job::Task { ended, .. }), Some(error)) => self.put_task_back(*ended, error),
            (Some(Job::Keyed { .. }), _) => self.finish_keyed(),
            (Some(Job::Reminder { .. } | Job::Returned { .. } | Job::Task { .. }) | None, _) => {}
        }
        self.state.apply_staged(self.head, self.saves);
        self.state.outbox.note_handler(None);
        self.state.write_rows(self.head, self.saves);
        if self.state.record.overflow.has_table {
            // A flush begins after a commit.
            self.saves.workflow.set(AWAITS_COMMIT, true);
        }
        if self.saves.workflow.is_strict() {
            self.saves.end_strict_step();
        }
        self.saves.workflow.set(MANAGED | STRICT, false);
        self.schedule();
        let is_buffer_full = self.state.unflushed_bytes() >= scaled(TABLE_BUFFERS_BYTES);
        is_buffer_full || self.state.record.is_deleting || planted::is(Fault::TaskBeforeSave)
    }

    /// Fails the managed message whose handler or hook ends the actor. Returns a version and its state, if the error has to be saved.
    pub(crate) fn abort_step(&mut self, error: &str) -> Option<(u64, Vec<u8>)> {
        let askers = match self.state.job.take()? {
            Job::Reminder { key, reminder, before } => {
                return Some(self.amend(*before?, |this| this.fail_reminder(key, reminder, error)));
            }
            Job::Returned { id, before } => {
                return Some(self.amend(*before?, |this| fail_returned_hook(&mut this.state.record, id, error)));
            }
            Job::Task { ended, before } => return Some(self.amend(*before?, |this| this.put_task_back(*ended, error))),
            Job::Delivery { asker, .. } => vec![asker],
            Job::Keyed { .. } => self.abort_keyed(),
        };
        askers.into_iter().for_each(|asker| asker.fail(Error::Handler(format!("{} {error}", self.head.label()))));
        None
    }

    /// Returns the version and the state of a checkpoint, after `change` has been applied to its record.
    fn amend(&mut self, checkpoint: Checkpoint, change: impl FnOnce(&mut Self)) -> (u64, Vec<u8>) {
        let Checkpoint { version, fields, record } = checkpoint;
        if let Some(mut record) = record {
            record.swap_entries(&mut self.state.record);
            self.state.record = record;
        }
        change(self);
        let mut state = fields.to_vec();
        self.state.append_to(self.head, self.saves, &mut state);
        (version, state)
    }

    pub(super) fn name(&self) -> Arc<str> {
        self.head.identity.as_ref().map(|identity| identity.name.clone()).unwrap_or_default()
    }
}

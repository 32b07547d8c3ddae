//! The changes that a handler makes to the workflow through its context.
//!
//! They are collected while the handler runs, so that a transaction can discard them, and so that `start` can make them before the record
//! is loaded.

use super::{AWAITS_COMMIT, STARTED, STRICT, WorkflowState, cron};
use crate::{
    error::{Error, Result},
    runtime::core::{cell::Head, saves::ActorSaves},
};
use odeon_cluster::workflow::{
    self, CronSchedule, Delivery, DeliveryBatch, SentMessage, StoredMessage, StoredTask, UnixMillis,
    outbox::size_of_entry, reminders, task_type_id, tasks,
};
use odeon_protocol::Address;
use std::{collections::BTreeSet, mem, sync::Arc, time::Duration};

/// The due index wakes an actor this long after its outbox last made progress. A running actor has finished by then.
pub(super) const RESUME_DELAY: Duration = Duration::from_secs(3);

/// The size of a reminder without its key and its message, roughly.
const REMINDER_BYTES: usize = 28;

/// One call of a context's method.
pub(crate) enum Change {
    Remind { key: Arc<str>, due: UnixMillis, period: u64, cron: Option<Arc<CronSchedule>>, message: SentMessage },
    Cancel(Arc<str>),
    Deliver { to: Address, is_to_durable: bool, message: SentMessage },
    RunTask { key: Arc<str>, input: SentMessage },
    CancelTask(Arc<str>),
    Delete,
}

impl Change {
    /// Checks a cron schedule, and returns the change that sets its reminder.
    pub(crate) fn cron(key: &str, expression: &str, zone: &str, message: SentMessage, now: UnixMillis) -> Result<Self> {
        let schedule = CronSchedule { expression: expression.to_owned(), zone: zone.to_owned() };
        let due = cron::first(&schedule, now).map_err(Error::other)?;
        Ok(Self::Remind { key: key.into(), due, period: 0, cron: Some(Arc::new(schedule)), message })
    }

    /// Returns by how much the change can grow the reminders and tasks, at most.
    fn size(&self) -> usize {
        const OVERHEAD: usize = 100;
        let of = |SentMessage { message, shape }: &SentMessage| {
            OVERHEAD + message.name.len() + message.value.bytes.0.len() + shape.0.len()
        };
        match self {
            Self::Remind { key, message, .. } => key.len() + of(message),
            Self::RunTask { key, input } => 2 * key.len() + of(input),
            Self::Cancel(_) | Self::CancelTask(_) | Self::Deliver { .. } | Self::Delete => 0,
        }
    }

    pub(super) fn concerns_reminder(&self, wanted: &str) -> bool {
        matches!(self, Self::Remind { key, .. } | Self::Cancel(key) if **key == *wanted)
    }
}

/// Collects a change of the running handler or hook.
pub(crate) fn stage(saves: &ActorSaves, change: Change) {
    // Also a handler that takes `&self` has changed the actor now.
    saves.may_change();
    if !matches!(change, Change::Remind { .. } | Change::Cancel(_)) {
        saves.workflow.set(STRICT | AWAITS_COMMIT, true);
    }
    saves.workflow.lock().staged.push(change);
}

impl WorkflowState {
    pub(super) fn apply_staged(&mut self, head: &Head, saves: &ActorSaves) {
        if self.staged.is_empty() {
            return;
        }
        let now = head.system.clock.now();
        let (version, _) = saves.versions();
        let overflows = self.outbox.overflows_with(self.size_of_staged_deliveries());
        for change in mem::take(&mut self.staged) {
            match change {
                Change::Remind { key, due, period, cron, message } => {
                    let message = self.keep_shape(message);
                    let earlier = self.record.reminders.get(&key).cloned();
                    let is_starting = !saves.workflow.has(STARTED);
                    match cron {
                        Some(cron) => reminders::set_cron(&mut self.record, key.clone(), message, due, cron),
                        None => reminders::set(&mut self.record, key.clone(), message, due, period, is_starting),
                    }
                    if self.record.reminders.get(&key) != earlier.as_ref() {
                        self.new_reminders.add(key, version);
                    }
                }
                Change::Cancel(key) => {
                    self.record.reminders.remove(&key);
                    self.new_reminders.remove(&key);
                }
                Change::Deliver { to, is_to_durable, message } => {
                    if !self.record.is_delivering() {
                        self.record.resume_at = workflow::after(now, RESUME_DELAY);
                    }
                    let delivery = Delivery::new(to, is_to_durable, self.keep_shape(message), now);
                    match overflows {
                        true => self.outbox.add_to_backlog(&mut self.record, delivery, head.instance_epoch()),
                        false => self.outbox.add(&mut self.record, delivery, head.instance_epoch(), version),
                    }
                }
                Change::RunTask { key, input } => {
                    let input =
                        StoredMessage { type_id: task_type_id(input.message.type_id), ..self.keep_shape(input) };
                    self.add_task(head, &key, StoredTask::new(head.system.tasks.new_id(), input, now), version);
                }
                Change::CancelTask(key) => self.cancel_runs(&key),
                Change::Delete => self.begin_deletion(now),
            }
        }
    }

    /// Returns roughly the size of the reminders and the tasks after the staged changes, or 0 if these add nothing.
    pub(super) fn size_with_staged(&self) -> usize {
        let added @ 1.. = self.staged.iter().map(Change::size).sum::<usize>() else { return 0 };
        let replaced = BTreeSet::from_iter(self.staged.iter().filter_map(|change| match change {
            Change::Remind { key, .. } | Change::Cancel(key) => Some(key),
            _ => None,
        }));
        let kept = self.record.reminders.iter().filter(|(key, _)| !replaced.contains(key));
        let kept =
            kept.map(|(key, of)| REMINDER_BYTES + key.len() + of.message.name.len() + of.message.value.bytes.0.len());
        added + kept.sum::<usize>() + tasks::size(&self.record)
    }

    fn staged_deliveries(&self) -> impl Iterator<Item = (&Address, bool, &StoredMessage)> {
        self.staged.iter().filter_map(|change| match change {
            Change::Deliver { to, is_to_durable, message } => Some((to, *is_to_durable, &message.message)),
            _ => None,
        })
    }

    pub(super) fn size_of_staged_deliveries(&self) -> usize {
        self.staged_deliveries().map(|(to, _, message)| size_of_entry(to.name().map_or("", |name| name), message)).sum()
    }

    /// Returns the size that the staged deliveries have in the overflow.
    pub(super) fn stored_size_of_staged_deliveries(&self) -> usize {
        let mut batch = DeliveryBatch::default();
        let mut bytes = 0;
        for (to, is_to_durable, message) in self.staged_deliveries() {
            if batch.is_full() {
                bytes += mem::take(&mut batch).bytes.len();
            }
            batch.push(to, is_to_durable, message);
        }
        bytes + batch.bytes.len()
    }

    fn keep_shape(&mut self, SentMessage { message, shape }: SentMessage) -> StoredMessage {
        self.record.shapes.insert(message.value.fingerprint, shape);
        message
    }

    pub(super) fn begin_deletion(&mut self, now: UnixMillis) {
        workflow::deletion::begin(&mut self.record, now);
        self.record.resume_at = workflow::after(now, RESUME_DELAY);
    }
}

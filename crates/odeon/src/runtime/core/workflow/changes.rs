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
    self, CronSchedule, Delivery, DeliveryBatch, Entry, Reminder, SentMessage, StoredMessage, StoredTask, UnixMillis,
    outbox::size_of_entry, reminders, task_type_id,
};
use odeon_protocol::Address;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Deref,
    sync::Arc,
    time::Duration,
};

/// The due index wakes an actor this long after its outbox last made progress. A running actor has finished by then.
pub(super) const RESUME_DELAY: Duration = Duration::from_secs(3);

/// The size of a removed row without its key, roughly.
const REMOVAL_BYTES: usize = 16;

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

    /// Returns the size of the reminder or the task that it adds.
    fn entry_size(&self) -> usize {
        match self {
            Self::Remind { key, message, .. } => Reminder::size_of(key, &message.message),
            Self::RunTask { key, input } => StoredTask::size_of(key, &input.message),
            Self::Cancel(_) | Self::CancelTask(_) | Self::Deliver { .. } | Self::Delete => 0,
        }
    }

    /// Returns the room that it takes in the next save, unless it is a delivery.
    fn row_size(&self) -> usize {
        match self {
            Self::Cancel(key) | Self::CancelTask(key) => REMOVAL_BYTES + key.len(),
            other => other.entry_size(),
        }
    }

    pub(super) fn concerns_reminder(&self, wanted: &str) -> bool {
        matches!(self, Self::Remind { key, .. } | Self::Cancel(key) if **key == *wanted)
    }
}

/// The changes of the running handler.
#[derive(Default)]
pub(super) struct Staged {
    changes: Vec<Change>,
    /// For the key of each task that it has run or cancelled, whether it has last run it.
    task_keys: BTreeMap<Arc<str>, bool>,
}

impl Staged {
    pub(super) fn push(&mut self, change: Change) {
        if let Change::RunTask { key, .. } | Change::CancelTask(key) = &change {
            self.task_keys.insert(key.clone(), matches!(change, Change::RunTask { .. }));
        }
        self.changes.push(change);
    }

    /// Returns whether the handler has last used a key to run a task, or `None` if it has not used the key.
    pub(super) fn has_taken_key(&self, key: &str) -> Option<bool> {
        self.task_keys.get(key).copied()
    }

    /// Returns the size of the largest reminder or task.
    pub(super) fn largest_entry(&self) -> usize {
        self.iter().map(Change::entry_size).max().unwrap_or(0)
    }

    /// Returns the room that the changes of reminders and tasks take in the next save.
    pub(super) fn row_bytes(&self) -> usize {
        self.iter().map(Change::row_size).sum()
    }
}

impl Deref for Staged {
    type Target = [Change];

    fn deref(&self) -> &[Change] {
        &self.changes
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
        let overflows = self.outbox.overflows_with(self.staged_deliveries().count(), self.size_of_staged_deliveries());
        for change in mem::take(&mut self.staged).changes {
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
        let added @ 1.. = self.staged.iter().map(Change::entry_size).sum::<usize>() else { return 0 };
        let replaced = BTreeSet::from_iter(self.staged.iter().filter_map(|change| match change {
            Change::Remind { key, .. } | Change::Cancel(key) => Some(key),
            _ => None,
        }));
        let reminders = &self.record.reminders;
        let freed: usize = replaced.into_iter().filter_map(|key| Some(reminders.get(key)?.size(key))).sum();
        added + reminders.bytes() - freed + self.record.tasks.bytes()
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

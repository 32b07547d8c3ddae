//! Chooses the entries that stay in a record while all of them are rows of its table.
//!
//! With these *samples* and the counts of the others, an agent finds an actor's problems and its retries without reading a page.

use super::{Entries, Entry, Overflow, Receipt, Reminder, StoredMessage, StoredTask, TaskOutcome, WorkflowRecord};
use crate::state::StateBytes;
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, sync::Arc};

/// How many entries are taken from the front of the order that `odeon inspect` shows.
const FIRST: usize = 4;
/// The key of a sample is cut to this length.
const KEY_BYTES_MAX: usize = 512;

/// The reminders, tasks and receipts that are stored in a record.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredEntries<'a> {
    pub(super) reminders: Cow<'a, Entries<Reminder>>,
    pub(super) tasks: Cow<'a, Entries<StoredTask>>,
    pub(super) receipts: Cow<'a, Entries<Receipt>>,
    /// It counts the others.
    pub(super) overflow: Overflow,
}

impl<'a> StoredEntries<'a> {
    pub(super) fn of(record: &'a WorkflowRecord) -> Self {
        let WorkflowRecord { reminders, tasks, receipts, overflow, .. } = record;
        if !overflow.has_table || record.has_only_samples {
            let reminders = Cow::Borrowed(reminders);
            return Self {
                reminders,
                tasks: Cow::Borrowed(tasks),
                receipts: Cow::Borrowed(receipts),
                overflow: *overflow,
            };
        }
        let some_reminders = of_reminders(reminders);
        let some_tasks = of_tasks(tasks);
        let some_receipts = Entries::from_iter(receipts.iter().take(1).map(|(key, of)| (key.clone(), of.clone())));
        let overflow = Overflow {
            receipts: receipts.len() - some_receipts.len(),
            reminders: reminders.len() - some_reminders.len(),
            failing_reminders: reminders.index().failing.len() - some_reminders.index().failing.len(),
            single_reminders: reminders.index().single - some_reminders.index().single,
            tasks: tasks.len() - some_tasks.len(),
            stuck_tasks: tasks.index().stuck.len() - some_tasks.index().stuck.len(),
            ..*overflow
        };
        let reminders = Cow::Owned(some_reminders);
        Self { reminders, tasks: Cow::Owned(some_tasks), receipts: Cow::Owned(some_receipts), overflow }
    }
}

/// Returns the next reminders, the one that has been failing for the longest, and the one whose retry is the furthest ahead.
fn of_reminders(all: &Entries<Reminder>) -> Entries<Reminder> {
    let index = all.index();
    let chosen = index.by_attempt.iter().take(FIRST).chain(index.failing.first()).chain(index.by_retry.last());
    copy(all, chosen.map(|(_, key)| key), |reminder| drop_body(&mut reminder.message))
}

/// Returns some active tasks, those at both ends of each function's queues, and the oldest and the newest one that is stuck.
fn of_tasks(all: &Entries<StoredTask>) -> Entries<StoredTask> {
    let index = all.index();
    let active = index.active.iter().take(FIRST).map(|(_, key)| key);
    let stuck = index.stuck.first().into_iter().chain(index.stuck.last()).map(|(.., key)| key);
    let waiting = index.functions.values().flat_map(|function| {
        let retries = function.retries.first().into_iter().chain(function.retries.last());
        retries.chain(function.queued.first()).map(|(_, key)| key)
    });
    copy(all, active.chain(stuck).chain(waiting), |task| {
        drop_body(&mut task.input);
        task.former_key = None;
        if let Some(TaskOutcome::Returned(result)) = &mut task.outcome {
            drop_body(&mut result.message);
            result.shape = StateBytes::default();
        }
    })
}

fn copy<'a, V: Entry<Key = Arc<str>> + Clone>(
    all: &'a Entries<V>,
    keys: impl Iterator<Item = &'a V::Key>,
    shorten: impl Fn(&mut V),
) -> Entries<V> {
    let sample = |key: &V::Key| {
        let mut value = all[key].clone();
        shorten(&mut value);
        (shorten_key(key), value)
    };
    keys.map(sample).collect()
}

fn shorten_key(key: &Arc<str>) -> Arc<str> {
    if key.len() <= KEY_BYTES_MAX { key.clone() } else { key[..key.floor_char_boundary(KEY_BYTES_MAX)].into() }
}

fn drop_body(message: &mut StoredMessage) {
    message.value.bytes = StateBytes::default();
}

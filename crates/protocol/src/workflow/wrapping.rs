//! Stores tasks and cron reminders as ordinary reminders with reserved messages.
//!
//! A wrapper has the fingerprint of the message inside it, so the stored record refers to that message's schema.

use super::{CronSchedule, Reminder, StoredMessage, StoredTask, StoredValue, WorkflowRecord};
use crate::{
    appended::decode_known,
    control::{DecodeError, encode},
    hash::fnv1a,
};
use std::{collections::BTreeMap, sync::Arc};

/// The name of a message cannot begin with `odeon:`.
const TASK: &str = "odeon:task";
const CRON: &str = "odeon:cron";

fn wrapper(name: &str, inner: &StoredMessage, bytes: Vec<u8>) -> StoredMessage {
    let value = StoredValue { fingerprint: inner.value.fingerprint, bytes: bytes.into() };
    StoredMessage { name: name.into(), type_id: fnv1a(name), value }
}

/// Returns the reminders that are stored in place of the record's own, or `None` if they are the same.
pub(super) fn wrap(record: &WorkflowRecord) -> Option<BTreeMap<Arc<str>, Reminder>> {
    if record.tasks.is_empty() && record.reminders.values().all(|reminder| reminder.cron.is_none()) {
        return None;
    }
    let mut stored = record.reminders.clone();
    for Reminder { message, cron, .. } in stored.values_mut() {
        if let Some(cron) = cron {
            *message = wrapper(CRON, message, encode(&(&*message, &*cron)));
        }
    }
    for (key, task) in &record.tasks {
        let mut free_key = format!("#{key}");
        while stored.contains_key(&*free_key) {
            free_key.insert(0, '#');
        }
        stored
            .insert(free_key.into(), Reminder::new(wrapper(TASK, &task.input, encode(&(key, task))), task.made_at, 0));
    }
    Some(stored)
}

/// Undoes [`wrap`].
pub(super) fn unwrap(mut record: WorkflowRecord) -> Result<WorkflowRecord, DecodeError> {
    for (_, wrapper) in record.reminders.extract_if(.., |_, reminder| &*reminder.message.name == TASK) {
        let (key, task): (Arc<str>, StoredTask) = decode_known(&wrapper.message.value.bytes.0)?;
        record.tasks.insert(key, task);
    }
    for reminder in record.reminders.values_mut().filter(|reminder| &*reminder.message.name == CRON) {
        let (message, cron): (StoredMessage, Arc<CronSchedule>) = decode_known(&reminder.message.value.bytes.0)?;
        reminder.message = message;
        reminder.cron = Some(cron);
    }
    Ok(record)
}

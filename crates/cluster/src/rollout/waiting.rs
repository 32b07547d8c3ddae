//! Finds the reminders, tasks and deliveries whose message the new version no longer accepts.

use super::schema::{TypeSchema, WorkerSchema};
use odeon_protocol::{erase::CollectTree, workflow::WorkflowRecord};
use std::collections::{BTreeMap, BTreeSet};

/// The messages that lose their handlers, with their names.
#[derive(Debug, Default)]
pub(super) struct RemovedMessages<'a> {
    /// By actor type and message id. A reminder needs a handler in its own actor.
    of_type: BTreeMap<(&'a str, u64), &'a str>,
    /// Those that no type accepts any more. An outbox does not record the types of its receivers.
    everywhere: BTreeMap<u64, &'a str>,
}

impl<'a> RemovedMessages<'a> {
    pub(super) fn new(old: &'a WorkerSchema, new: &WorkerSchema) -> Self {
        let accepts = |of: &TypeSchema, id| of.messages.iter().any(|handler| handler.type_ids.contains(id));
        let mut removed = Self::default();
        for (type_name, before) in &old.types {
            // Without its type, a receiver is unreachable, and its messages stay where they are.
            let Some(after) = new.types.get(type_name) else { continue };
            for (message, id) in before.messages.iter().filter_map(|of| Some((&*of.name, of.type_ids.first()?))) {
                if !accepts(after, id) {
                    removed.of_type.insert((type_name, *id), message);
                }
                if !new.types.values().any(|of| accepts(of, id)) {
                    removed.everywhere.insert(*id, message);
                }
            }
        }
        removed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of_type.is_empty()
    }

    /// Returns the name of each removed message that waits in a state, and what would happen to it.
    pub(super) fn check(&self, type_name: &str, state: &[u8]) -> BTreeSet<(&'a str, String)> {
        let record = if self.is_empty() { None } else { WorkflowRecord::of_state(state).ok().flatten() };
        let Some(WorkflowRecord { reminders, outbox, tasks, .. }) = record else { return BTreeSet::new() };
        let finding = |message: &'a str, effect| {
            (
                message,
                format!(
                    "it is no longer accepted, so {effect}. If it was renamed, add `#[message(was = {message:?})]`"
                ),
            )
        };
        let reminders = reminders.values().filter_map(|of| self.of_type.get(&(type_name, of.message.type_id)).copied());
        let deliveries = outbox.values().filter_map(|of| self.everywhere.get(&of.message.as_ref()?.type_id).copied());
        let returned = "the deliveries that wait would be returned, and their senders may not recognize them";
        let reminders = reminders.map(|message| finding(message, "the reminders that wait would fail"));
        let of_tasks = tasks.values().map(|task| task.result().map_or(&task.input, |result| &result.message));
        let tasks = of_tasks.filter_map(|of| self.of_type.get(&(type_name, of.type_id)).copied());
        let tasks = tasks.map(|message| finding(message, "the tasks that wait would never finish"));
        reminders.chain(tasks).chain(deliveries.map(|message| finding(message, returned))).collect_tree()
    }
}

//! Compares the messages in stored reminders, tasks and deliveries with the handlers of a new build.
//!
//! A deploy over a running version compares the handlers of both instead. This check is for every other way in which code arrives.

use super::{
    renames::{RenameRule, describe_rename},
    scan::LAYOUTS_MAX,
    schema::{MessageSchema, TypeSchema, WorkerSchema},
};
use odeon_protocol::{
    erase::CollectTree,
    shape::{ChangeKind, Comparison, Shape},
    state::{hex, unhex},
    workflow::{StoredMessage, WorkflowRecord},
};
use std::collections::{BTreeMap, BTreeSet};

/// The shapes that a type's handlers accept, in hexadecimal, by message id.
pub(super) type Handlers = BTreeMap<u64, String>;

pub(super) fn handlers_of(schema: &TypeSchema) -> Handlers {
    schema.messages.iter().flat_map(|of| of.type_ids.iter().map(|id| (*id, hex(&of.shape.to_bytes())))).collect_tree()
}

/// What a build would do to a message that it does not read in full.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageLoss {
    /// Whether the message or one of its fields seems to be renamed without `was`.
    pub(super) is_rename: bool,
    pub(super) subject: String,
    pub(super) text: String,
}

/// The check for one actor type.
#[derive(Debug)]
pub(super) struct MessageScan<'a> {
    build: &'a WorkerSchema,
    type_name: &'a str,
    /// The handlers of the previous build, if they are known. A difference that it already had is not reported again.
    before: Option<&'a Handlers>,
    /// The results so far, by message id and fingerprint.
    known: BTreeMap<(u64, u64), Option<MessageLoss>>,
}

impl<'a> MessageScan<'a> {
    pub(super) const fn new(build: &'a WorkerSchema, type_name: &'a str, before: Option<&'a Handlers>) -> Self {
        Self { build, type_name, before, known: BTreeMap::new() }
    }

    /// Checks the messages for this type in the record of an actor whose type is `owner`.
    pub(super) fn check(&mut self, owner: &str, record: &WorkflowRecord) -> BTreeSet<MessageLoss> {
        let own = record.own_messages().filter(|_| owner == self.type_name);
        let deliveries =
            record.sent_messages().filter_map(|(to, message)| self.may_receive(&to, message).then_some(message));
        let mut losses = BTreeSet::new();
        for message in Vec::from_iter(own.chain(deliveries)) {
            let key = (message.type_id, message.value.fingerprint);
            if !self.known.contains_key(&key) {
                if self.known.len() >= LAYOUTS_MAX {
                    self.known.clear();
                }
                let written = record.shape_of(message).and_then(|shape| Shape::read(&shape.0));
                let loss = written.and_then(|written| match self.handler(message.type_id) {
                    Some(handler) => self.compare(message.type_id, written, handler),
                    None => self.removed(message, written, record.tasks.values().any(|task| task.input == *message)),
                });
                self.known.insert(key, loss);
            }
            losses.extend(self.known[&key].clone());
        }
        losses
    }

    /// Returns the renamed fields of the messages that the previous build may send while both run.
    pub(super) fn renamed_fields(&self) -> BTreeSet<MessageLoss> {
        let compare =
            |(id, shape): (&u64, &String)| self.compare(*id, Shape::read(&unhex(shape)?)?, self.handler(*id)?);
        self.before.into_iter().flatten().filter_map(compare).filter(|loss| loss.is_rename).collect_tree()
    }

    /// An outbox does not record the types of its receivers, and a freely chosen name does not show one.
    fn may_receive(&self, receiver: &str, message: &StoredMessage) -> bool {
        self.handler(message.type_id).is_some()
            || receiver.split_once('/').map_or(self.before.is_some(), |(prefix, _)| prefix == self.type_name)
    }

    fn handlers(&self) -> &'a [MessageSchema] {
        &self.build.types[self.type_name].messages
    }

    fn handler(&self, id: u64) -> Option<&'a MessageSchema> {
        self.handlers().iter().find(|handler| handler.type_ids.contains(&id))
    }

    fn loss(&self, message: &str, is_rename: bool, text: String) -> MessageLoss {
        MessageLoss { is_rename, subject: format!("the message {message} of {}", self.type_name), text }
    }

    fn compare(&self, id: u64, written: Shape, handler: &MessageSchema) -> Option<MessageLoss> {
        if self.before.and_then(|before| before.get(&id)) == Some(&hex(&handler.shape.to_bytes())) {
            return None;
        }
        let waiting = if handler.is_task() { "tasks" } else { "reminders and deliveries" };
        let changes = match Comparison::of_whole(&self.build.view(written), &handler.shape) {
            Ok(found) => found.changes,
            Err(why) => {
                let text = format!("the {waiting} that wait cannot be read: {why}");
                return Some(self.loss(&handler.name, false, text));
            }
        };
        if let Some(rename) = RenameRule::CompatibleTypes.find(&changes).first() {
            return Some(self.loss(&handler.name, true, describe_rename(rename)));
        }
        let lost = changes.iter().filter(|change| matches!(change.kind, ChangeKind::Dropped | ChangeKind::Replaced));
        let fields = Vec::from_iter(lost.map(|change| &*change.source)).join("`, `");
        let text = format!("field `{fields}` is removed, so the {waiting} that wait lose its value");
        (!fields.is_empty()).then(|| self.loss(&handler.name, false, text))
    }

    fn removed(
        &self,
        StoredMessage { name, type_id, .. }: &StoredMessage,
        written: Shape,
        is_of_task: bool,
    ) -> Option<MessageLoss> {
        if self.before.is_some_and(|before| !before.contains_key(type_id)) {
            return None;
        }
        let written = self.build.view(written);
        let is_successor = |handler: &MessageSchema| {
            let is_new = self.before.is_none_or(|before| !handler.type_ids.iter().any(|id| before.contains_key(id)));
            let keeps_all = |found: Comparison| found.changes.iter().all(|change| change.kind != ChangeKind::Dropped);
            is_new && Comparison::of_whole(&written, &handler.shape).is_ok_and(keeps_all)
        };
        let effect = match is_of_task {
            true => "the tasks that wait would never finish",
            false => {
                "the reminders that wait would fail, and the deliveries would be returned to senders that may not recognize them"
            }
        };
        let text = format!(
            "it is no longer accepted, so {effect}. If it or its crate was renamed, add `#[message(was = {name:?})]`"
        );
        Some(self.loss(name, self.handlers().iter().any(is_successor), text))
    }
}

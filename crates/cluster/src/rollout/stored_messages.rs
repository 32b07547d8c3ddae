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
    rollout::Severity,
    shape::{ChangeKind, Comparison, Shape},
    state::hex,
    workflow::{StoredMessage, WorkflowRecord},
};
use std::collections::{BTreeMap, BTreeSet};

/// The shapes that a type's handlers accept, in hexadecimal, by message id.
pub(super) type Handlers = BTreeMap<u64, String>;

pub(super) fn handlers_of(schema: &TypeSchema) -> Handlers {
    by_message_id(schema, |message| Some(&message.shape))
}

/// Returns one shape of each handler in hexadecimal, under each of its message ids.
pub(super) fn by_message_id(schema: &TypeSchema, part: fn(&MessageSchema) -> Option<&Shape>) -> BTreeMap<u64, String> {
    let shapes = schema.messages.iter().filter_map(|message| Some((message, hex(&part(message)?.to_bytes()))));
    shapes.flat_map(|(message, shape)| message.type_ids.iter().map(move |id| (*id, shape.clone()))).collect_tree()
}

/// What a build would do to a message that it does not read in full.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageLoss {
    pub(super) severity: Severity,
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

    fn loss(&self, message: &str, severity: Severity, text: String) -> MessageLoss {
        MessageLoss { severity, subject: format!("the message {message} of {}", self.type_name), text }
    }

    /// Without the previous handlers, the build may not be the cause of a message that is stuck.
    const fn if_new(&self, severity: Severity) -> Severity {
        if self.before.is_some() { severity } else { Severity::Note }
    }

    fn compare(&self, id: u64, written: Shape, handler: &MessageSchema) -> Option<MessageLoss> {
        if self.before.and_then(|before| before.get(&id)) == Some(&hex(&handler.shape.to_bytes())) {
            return None;
        }
        let waiting = if handler.is_task() { "tasks" } else { "reminders and deliveries" };
        let changes = match Comparison::of_whole(&written, &handler.shape) {
            Ok(found) => found.changes,
            Err(why) => {
                let text = format!("the {waiting} of the previous version cannot be read: {why}");
                return Some(self.loss(&handler.name, self.if_new(Severity::Incompatible), text));
            }
        };
        let rule = if self.before.is_some() { RenameRule::AnyTypes } else { RenameRule::CompatibleTypes };
        if let Some(rename) = rule.find(&changes).first() {
            return Some(self.loss(&handler.name, Severity::DataLoss, describe_rename(rename)));
        }
        let lost = changes.iter().filter(|change| matches!(change.kind, ChangeKind::Dropped | ChangeKind::Replaced));
        let fields = Vec::from_iter(lost.map(|change| &*change.source)).join("`, `");
        let text = format!("field `{fields}` is removed, so the {waiting} that wait lose its value");
        (!fields.is_empty()).then(|| self.loss(&handler.name, Severity::Note, text))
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
        let is_renamed = self.handlers().iter().any(is_successor);
        Some(self.loss(name, if is_renamed { Severity::DataLoss } else { self.if_new(Severity::DataLoss) }, text))
    }
}

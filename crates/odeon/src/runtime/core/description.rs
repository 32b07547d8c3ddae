//! Describes actor types, for the review of a new build and for operators.

use super::ActorType;
use crate::data::{shape::ShapeWriter, value::JsonDirection};
use odeon_protocol::{
    api::{MessageDetail, TypeDetail},
    deployment::{MessageDescription, TypeDescription, ValueDetails, ValueRole, WorkerDescription},
    erase::CollectTree,
    shape::json_schema::{doc_text, example},
};

impl ActorType {
    /// Returns the answer to the agent's request to describe these types.
    pub(crate) fn describe_all(types: &[&'static Self]) -> WorkerDescription {
        WorkerDescription {
            types: types.iter().map(|kind| kind.describe()).collect(),
            details: types.iter().map(|kind| (kind.name.to_owned(), kind.value_details())).collect_tree(),
            is_python: types.iter().any(|kind| kind.dynamic.is_some()),
        }
    }

    fn value_details(&self) -> Vec<ValueDetails> {
        let mut all = vec![self.args_shape().into_details(ValueRole::Args)];
        all.extend(self.durable.iter().flat_map(|durable| durable.details()));
        for entry in self.handlers() {
            let type_ids = [entry.tell.type_id].into_iter().chain(entry.other_type_ids());
            all.extend(type_ids.map(|id| entry.shape().into_details(ValueRole::Message(id))));
        }
        for task in &self.tasks {
            all.extend(task.type_ids().map(|id| (task.shape)().into_details(ValueRole::Message(id))));
        }
        all
    }

    /// Describes the type for operators.
    pub(crate) fn detail(&self) -> TypeDetail {
        let message = |entry: &super::HandlerEntry| {
            let mut schema = entry.shape().into_json_schema();
            let mut reply = entry.reply_shape().into_json_schema();
            if let Some(kind) = entry.tell.dynamic {
                kind.body.ty.insert_foreign_schemas(&mut schema, JsonDirection::Input);
                kind.reply.ty.insert_foreign_schemas(&mut reply, JsonDirection::Output);
            }
            MessageDetail {
                name: entry.tell.name.to_owned(),
                doc: doc_text(entry.doc),
                internal: entry.is_internal,
                example: example(&schema),
                schema,
                reply,
            }
        };
        let mut messages: Vec<_> = self.handlers().map(message).collect();
        messages.sort_by(|one, other| one.name.cmp(&other.name));
        let mut args = self.args_shape().into_json_schema();
        if let Some(class) = &self.dynamic {
            class.args.ty.insert_foreign_schemas(&mut args, JsonDirection::Input);
        }
        TypeDetail {
            type_name: self.name.to_owned(),
            requires: self.options.requires.to_owned(),
            durable: self.durable.is_some(),
            args,
            messages,
        }
    }

    fn describe(&self) -> TypeDescription {
        let message = |entry: &super::HandlerEntry| MessageDescription {
            name: entry.tell.name.to_owned(),
            type_ids: [entry.tell.type_id].into_iter().chain(entry.other_type_ids()).collect(),
            shape: entry.shape().into_described(),
            reply: entry.reply_shape().into_described(),
            item: entry.reply_shape().into_stream_item(),
        };
        // The inputs of tasks are checked like messages, under their own type ids.
        let inputs = self.tasks.iter().map(|task| MessageDescription {
            name: task.name.to_owned(),
            type_ids: task.type_ids().collect(),
            shape: (task.shape)().into_described(),
            reply: ShapeWriter::written::<()>().into_described(),
            item: None,
        });
        let mut messages: Vec<_> = self.handlers().map(message).chain(inputs).collect();
        messages.sort_by(|one, other| one.name.cmp(&other.name));
        TypeDescription {
            name: self.name.to_owned(),
            aliases: self.aliases.iter().map(|alias| (*alias).to_owned()).collect(),
            args: self.args_shape().into_described(),
            parameters: self.dynamic.as_ref().map(|class| class.parameters.clone()).unwrap_or_default(),
            state: self.durable.as_ref().map(|durable| durable.describe()),
            messages,
        }
    }
}

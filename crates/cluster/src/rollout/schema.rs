//! The actor types of one worker, parsed from its description.

use super::details::{Details, TypeDetails};
use odeon_protocol::{
    advice::in_python_terms,
    deployment::{DescribedShape, StateDescription, TypeDescription, ValueRole, WorkerDescription},
    erase::CollectTree,
    hash::fnv1a,
    shape::{Shape, StateSchema},
    workflow::task_type_id,
};
use std::collections::BTreeMap;

/// Everything about a worker that a deployment can change.
#[derive(Clone, Debug, Default)]
pub struct WorkerSchema {
    pub(super) types: BTreeMap<String, TypeSchema>,
    pub(super) is_python: bool,
}

#[derive(Clone, Debug)]
pub(super) struct TypeSchema {
    pub(super) aliases: Vec<String>,
    pub(super) args: Shape,
    /// See [`TypeDescription::parameters`].
    pub(super) parameters: Vec<String>,
    pub(super) state: Option<StateSchema>,
    /// If this is unchanged, the stored states are read as before.
    pub(super) described_state: Option<StateDescription>,
    pub(super) messages: Vec<MessageSchema>,
    pub(super) details: TypeDetails,
}

#[derive(Clone, Debug)]
pub(super) struct MessageSchema {
    pub(super) name: String,
    pub(super) type_ids: Vec<u64>,
    pub(super) shape: Shape,
    pub(super) reply: Shape,
    /// The items of the reply, if that is a stream.
    pub(super) item: Option<Shape>,
}

impl MessageSchema {
    /// Returns whether this is the input of a task, and not the message of a handler.
    pub(super) fn is_task(&self) -> bool {
        self.type_ids.contains(&task_type_id(fnv1a(&self.name)))
    }

    /// Returns its subject in a plan.
    pub(super) fn subject(&self, type_name: &str) -> String {
        format!("the {} {} of {type_name}", if self.is_task() { "task" } else { "message" }, self.name)
    }
}

impl WorkerSchema {
    /// Parses a worker's answer to the request to describe its types.
    #[must_use]
    pub fn new(WorkerDescription { types, mut details, is_python }: WorkerDescription) -> Self {
        let mut schema = Self { is_python, ..Self::described(types) };
        for (name, of) in &mut schema.types {
            let values = details.remove(name).unwrap_or_default().into_iter();
            of.details = values.map(|value| (value.role, Details::new(value))).collect_tree();
        }
        schema
    }

    pub(super) fn described(types: Vec<TypeDescription>) -> Self {
        Self {
            types: types.into_iter().map(|of| (of.name.clone(), TypeSchema::new(of))).collect_tree(),
            ..Self::default()
        }
    }

    pub(super) fn details(&self, type_name: &str, role: ValueRole) -> Option<&Details> {
        self.types.get(type_name)?.details.get(&role)
    }

    /// Rewrites the code in a text for the worker's language.
    #[must_use]
    pub fn translate(&self, advice: &str) -> String {
        if self.is_python { in_python_terms(advice) } else { advice.to_owned() }
    }

    /// Adds the types of another worker.
    pub fn extend(&mut self, other: &Self) {
        self.types.extend(other.types.clone());
    }

    /// Returns the stored name for each newer name of a renamed type.
    #[must_use]
    pub fn type_names(&self) -> BTreeMap<String, String> {
        self.types
            .iter()
            .flat_map(|(name, of)| of.aliases.iter().map(|alias| (alias.clone(), name.clone())))
            .collect_tree()
    }
}

impl TypeSchema {
    fn new(TypeDescription { aliases, args, parameters, state, messages, .. }: TypeDescription) -> Self {
        let fields = |shape: &DescribedShape| StateSchema::fields_of(shape.parse());
        let schema = |state: &StateDescription| StateSchema {
            own: fields(&state.own),
            upgrades: state.upgrades.iter().map(fields).collect(),
            purged: state.purged.clone(),
        };
        let messages = messages.into_iter().map(|of| MessageSchema {
            shape: of.shape.parse(),
            reply: of.reply.parse(),
            item: of.item.as_ref().map(DescribedShape::parse),
            name: of.name,
            type_ids: of.type_ids,
        });
        Self {
            aliases,
            args: args.parse(),
            parameters,
            state: state.as_ref().map(schema),
            described_state: state,
            details: TypeDetails::new(),
            messages: messages.collect(),
        }
    }
}

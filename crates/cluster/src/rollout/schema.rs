//! The actor types of one worker, parsed from its description.

use super::details::{Details, TypeDetails};
use odeon_protocol::{
    advice::in_python_terms,
    control::{TypeInfo, decode},
    deployment::{
        DESCRIPTIONS, DETAILS, DescribedShape, SampleKind, ShapeSample, StateDescription, TypeDescription, ValueRole,
        WorkerDetails,
    },
    erase::CollectTree,
    hash::fnv1a,
    shape::{CONVERTED, SavedField, Shape, ShapeField, StateSchema, read_fields},
    workflow::task_type_id,
};
use std::collections::BTreeMap;

/// Everything about a worker that a deployment can change.
#[derive(Clone, Debug, Default)]
pub struct WorkerSchema {
    pub(super) types: BTreeMap<String, TypeSchema>,
    /// A worker of an earlier release describes only its shapes. It knows no aliases, and only it knows its defaults and upgrades.
    pub(super) is_legacy: bool,
    /// Such a worker sends no details.
    pub(super) is_before_0_1_3: bool,
    pub(super) is_python: bool,
    pub(super) samples: Vec<ShapeSample>,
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
    /// A worker of an earlier release reports none.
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
    /// Parses a worker's answer to the request to describe its types. `infos` are the types with which it has registered.
    #[must_use]
    pub fn new(mut samples: Vec<ShapeSample>, infos: &[TypeInfo]) -> Self {
        let described = samples.pop_if(|sample| &*sample.type_name == DESCRIPTIONS);
        let details = samples.pop_if(|sample| &*sample.type_name == DETAILS);
        let is_before_0_1_3 = details.is_none();
        let details = details.and_then(|sample| decode(&sample.bytes.0).ok()).unwrap_or_default();
        match described.and_then(|sample| decode::<Vec<TypeDescription>>(&sample.bytes.0).ok()) {
            Some(types) => Self { samples, is_before_0_1_3, ..Self::described(types) }.with_details(details),
            None => {
                let types = infos
                    .iter()
                    .map(|info| (info.name.clone(), TypeSchema::from_samples(info, &samples)))
                    .collect_tree();
                Self { types, is_legacy: true, is_before_0_1_3, is_python: false, samples }
            }
        }
    }

    pub(super) fn described(types: Vec<TypeDescription>) -> Self {
        Self {
            types: types.into_iter().map(|of| (of.name.clone(), TypeSchema::new(of))).collect_tree(),
            ..Self::default()
        }
    }

    fn with_details(mut self, mut details: WorkerDetails) -> Self {
        self.is_python = details.is_python;
        for (name, of) in &mut self.types {
            let values = details.types.remove(name).unwrap_or_default().into_iter();
            of.details = values.map(|value| (value.role, Details::new(value))).collect_tree();
        }
        self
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
        self.samples.extend(other.samples.clone());
        self.is_legacy |= other.is_legacy;
    }

    /// Returns the stored name for each newer name of a renamed type.
    #[must_use]
    pub fn type_names(&self) -> BTreeMap<String, String> {
        self.types
            .iter()
            .flat_map(|(name, of)| of.aliases.iter().map(|alias| (alias.clone(), name.clone())))
            .collect_tree()
    }

    /// Returns a written shape as this worker sees it.
    pub(super) fn view(&self, shape: Shape) -> Shape {
        if self.is_legacy { shape.without_aliases() } else { shape }
    }

    /// Returns saved fields as this worker sees them.
    pub(super) fn view_fields(&self, fields: &[ShapeField]) -> Vec<ShapeField> {
        let mut fields = StateSchema::fields_of(self.view(Shape::Struct(fields.to_vec())));
        // It takes a marker for a field that it does not know, so the check must not recognize it either.
        fields
            .iter_mut()
            .filter(|field| self.is_legacy && field.name.starts_with(CONVERTED))
            .for_each(|field| field.name.push('?'));
        fields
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

    fn from_samples(info: &TypeInfo, samples: &[ShapeSample]) -> Self {
        let bytes = |kind| {
            samples
                .iter()
                .find(|sample| *sample.type_name == info.name && sample.kind == kind)
                .map(|sample| &sample.bytes.0[..])
        };
        let parse = |bytes: &[u8]| {
            Shape::read_with_defaults(bytes, &mut |_| Some(DescribedShape::UNKNOWN_DEFAULT)).unwrap_or(Shape::Opaque(0))
        };
        let shape = |kind| parse(bytes(kind).unwrap_or_default());
        let field = |saved: &SavedField| ShapeField::new(&*saved.name, parse(&saved.shape));
        let state = bytes(SampleKind::State);
        let messages = info.messages.iter().map(|of| MessageSchema {
            name: of.name.clone(),
            type_ids: vec![of.type_id],
            shape: shape(SampleKind::Message(of.type_id)),
            reply: shape(SampleKind::Reply(of.type_id)),
            item: None,
        });
        let described = |bytes: &[u8]| DescribedShape { bytes: bytes.to_vec(), ..DescribedShape::default() };
        Self {
            aliases: Vec::new(),
            details: TypeDetails::new(),
            args: shape(SampleKind::Args),
            parameters: Vec::new(),
            state: state.map(|state| StateSchema {
                own: read_fields(state).unwrap_or_default().iter().map(field).collect(),
                ..StateSchema::default()
            }),
            described_state: state
                .map(|state| StateDescription { own: described(state), ..StateDescription::default() }),
            messages: messages.collect(),
        }
    }
}

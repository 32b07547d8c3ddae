//! The accepted schema of each type. Agents and standalone programs keep the records as JSON, and agents exchange them.

use crate::rollout::{
    schema::{MessageSchema, TypeSchema, WorkerSchema},
    stored_messages::{Handlers, by_message_id, handlers_of},
};
use odeon_protocol::{
    control::encode,
    deployment::{DescribedShape, ValueRole},
    erase::CollectTree,
    hash::{fnv1a, fnv1a_from},
    limits::SCHEMA_RECORDS_MAX,
    shape::{HiddenFields, Shape, StateSchema},
    state::{hex, unhex},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The problems of a review are shown for this long. Some of them, such as a value that is gone, have no remedy that would end them.
const PROBLEMS_SHOWN_SECONDS: u64 = 24 * 3600;
/// A record remembers this many earlier types of the state.
const EARLIER_STATES_MAX: usize = 32;

/// The records, by the name of their type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaRecords(pub(super) BTreeMap<String, SchemaRecord>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SchemaRecord {
    /// The record with the larger generation is the newer one.
    pub(super) generation: u64,
    /// Identifies the schema, and the one that it has replaced.
    pub(super) digest: u64,
    pub(super) previous: Option<u64>,
    /// Whether the losses between these two were accepted.
    pub(super) accepts_loss: bool,
    /// The hashes of the shapes that the state had before, the newest first.
    pub(super) earlier_states: Vec<u64>,
    /// The shapes of the state and of its `upgrade_from` types, in hexadecimal. There are none if the type is not durable.
    pub(super) shapes: Vec<String>,
    pub(super) purged: Vec<String>,
    /// The shape of the state with its marks.
    pub(super) detailed_state: Option<String>,
    pub(super) hidden: HiddenFields,
    pub(super) handlers: Option<Handlers>,
    pub(super) parameters: Vec<String>,
    /// The shapes of the arguments, the replies and the items of streams, in hexadecimal. The keys are message ids.
    pub(super) args: Option<String>,
    pub(super) replies: BTreeMap<u64, String>,
    pub(super) items: BTreeMap<u64, String>,
    /// What the review has found, and when, in seconds since 1970.
    pub(super) problems: Vec<String>,
    pub(super) time: u64,
}

/// Identifies everything about a type that decides how it reads the values of another build.
pub(super) fn digest_of(schema: &TypeSchema) -> u64 {
    let details = [ValueRole::State, ValueRole::Args].map(|role| schema.details.get(&role).map(|of| &of.described));
    let stored = (&schema.described_state, schema.args.to_bytes(), &schema.parameters, details);
    let sent = (handlers_of(schema), replies_of(schema), items_of(schema));
    fnv1a_from(fnv1a(""), &encode(&(stored, sent)))
}

fn replies_of(schema: &TypeSchema) -> BTreeMap<u64, String> {
    by_message_id(schema, |message| Some(&message.reply))
}

fn items_of(schema: &TypeSchema) -> BTreeMap<u64, String> {
    by_message_id(schema, |message| message.item.as_ref())
}

pub(super) fn parse(text: &str) -> Option<Shape> {
    Shape::read_with_defaults(&unhex(text)?, &mut |_| Some(DescribedShape::UNKNOWN_DEFAULT))
}

/// Returns the recorded shape of a part of a message.
fn recorded(shapes: &BTreeMap<u64, String>, message: &MessageSchema) -> Option<Shape> {
    parse(message.type_ids.iter().find_map(|id| shapes.get(id))?)
}

impl WorkerSchema {
    /// Returns the names under which its types are recorded.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.types.keys().cloned().collect()
    }
}

impl SchemaRecord {
    /// Returns the record that replaces `before`.
    pub(super) fn new(schema: &TypeSchema, before: Option<&Self>, generation: u64) -> Self {
        let shapes = schema.state.iter().flat_map(|state| std::iter::once(&state.own).chain(&state.upgrades));
        Self {
            generation: generation.max(before.map_or(0, |before| before.generation.saturating_add(1))),
            digest: digest_of(schema),
            shapes: shapes.map(|fields| hex(&Shape::Struct(fields.clone()).to_bytes())).collect(),
            purged: schema.state.iter().flat_map(|state| state.purged.clone()).collect(),
            detailed_state: schema.details.get(&ValueRole::State).map(|details| hex(&details.described.bytes)),
            hidden: schema.described_state.as_ref().map(|state| state.hidden.clone()).unwrap_or_default(),
            handlers: Some(handlers_of(schema)),
            args: Some(hex(&schema.args.to_bytes())),
            parameters: schema.parameters.clone(),
            replies: replies_of(schema),
            items: items_of(schema),
            earlier_states: before.map(Self::known_states).unwrap_or_default(),
            ..Self::default()
        }
    }

    fn known_states(&self) -> Vec<u64> {
        let own = self.shapes.first().map(|shape| fnv1a(shape));
        let earlier = self.earlier_states.iter().copied().filter(|earlier| Some(*earlier) != own);
        own.into_iter().chain(earlier).take(EARLIER_STATES_MAX).collect()
    }

    pub(super) const fn is_durable(&self) -> bool {
        !self.shapes.is_empty()
    }

    /// Returns a build's type with the recorded state and arguments in place of its own.
    pub(super) fn in_place_of(&self, schema: &TypeSchema) -> TypeSchema {
        let own = Self::new(schema, None, 0);
        let is_same = own.shapes == self.shapes && own.purged == self.purged;
        TypeSchema {
            state: if is_same { schema.state.clone() } else { self.state() },
            described_state: schema.described_state.clone().filter(|_| is_same),
            args: self.args.as_deref().and_then(parse).unwrap_or_else(|| schema.args.clone()),
            parameters: self.parameters.clone(),
            details: BTreeMap::new(),
            ..schema.clone()
        }
    }

    /// Returns a build's handler with the recorded message, reply and stream items in place of its own.
    pub(super) fn in_place_of_handler(&self, handler: &MessageSchema) -> MessageSchema {
        let shape = self.handlers.as_ref().and_then(|shapes| recorded(shapes, handler));
        MessageSchema {
            shape: shape.unwrap_or_else(|| handler.shape.clone()),
            reply: recorded(&self.replies, handler).unwrap_or_else(|| handler.reply.clone()),
            item: recorded(&self.items, handler),
            ..handler.clone()
        }
    }

    /// Returns whether a type accepts all recorded messages, possibly under other names.
    pub(super) fn has_messages_of(&self, schema: &TypeSchema) -> bool {
        let own = handlers_of(schema);
        let is_accepted = |(id, shape): (&u64, &String)| own.contains_key(id) || own.values().any(|own| own == shape);
        self.handlers.as_ref().is_some_and(|recorded| recorded.iter().all(is_accepted))
    }

    pub(super) fn state(&self) -> Option<StateSchema> {
        let mut shapes = self.shapes.iter().map(|text| parse(text).map(StateSchema::fields_of));
        Some(StateSchema {
            own: shapes.next()??,
            upgrades: shapes.collect::<Option<_>>()?,
            purged: self.purged.clone(),
        })
    }
}

impl SchemaRecords {
    /// The name of their file in a data directory or a state folder.
    pub const FILE: &str = "schemas.json";

    /// Takes the records that are newer than its own. Returns whether there were any.
    pub fn merge(&mut self, Self(mut others): Self) -> bool {
        let rank = |record: &SchemaRecord| (record.generation, record.digest);
        others.retain(|name, other| self.0.get(name).is_none_or(|own| rank(own) < rank(other)));
        let has_changed = !others.is_empty();
        self.0.extend(others);
        while self.0.len() > SCHEMA_RECORDS_MAX {
            let oldest = self.0.iter().min_by_key(|(_, record)| record.generation).map(|(name, _)| name.clone());
            self.0.remove(&oldest.unwrap_or_default());
        }
        has_changed
    }

    /// Returns the records of these types.
    #[must_use]
    pub fn of_types(&self, types: &[String]) -> Self {
        Self(types.iter().filter_map(|name| Some((name.clone(), self.0.get(name)?.clone()))).collect_tree())
    }

    /// Returns whether a type has a record.
    #[must_use]
    pub fn has(&self, type_name: &str) -> bool {
        self.0.contains_key(type_name)
    }

    /// Returns the fields of a type's state that only an export shows, or `None` if the type has no record.
    #[must_use]
    pub fn hidden_fields(&self, type_name: &str) -> Option<HiddenFields> {
        self.0.get(type_name).map(|record| record.hidden.clone())
    }

    /// Returns the new records for a version that has passed the review of a rollout.
    #[must_use]
    pub fn for_deployed(&self, build: &WorkerSchema, generation: u64) -> Self {
        let record = |name: &String, schema| (name.clone(), SchemaRecord::new(schema, self.0.get(name), generation));
        Self(self.changed(build).map(|(name, schema)| record(name, schema)).collect_tree())
    }

    /// Returns the types of a build whose state has a schema that it had before.
    #[must_use]
    pub fn returning(&self, build: &WorkerSchema) -> BTreeSet<String> {
        let is_returning = |(name, schema): &(&String, &TypeSchema)| {
            let known = self.0.get(*name).map(SchemaRecord::known_states).unwrap_or_default();
            SchemaRecord::new(schema, None, 0).known_states().iter().any(|own| known.contains(own))
        };
        build.types.iter().filter(is_returning).map(|(name, _)| name.clone()).collect_tree()
    }

    /// Returns the recent problems at `now`, in seconds since 1970.
    #[must_use]
    pub fn problems(&self, now: u64) -> Vec<String> {
        let recent = self.0.values().filter(|record| now.saturating_sub(record.time) < PROBLEMS_SHOWN_SECONDS);
        recent.flat_map(|record| record.problems.clone()).collect()
    }

    /// Returns the types of a build that need a new record (ST-2).
    pub(super) fn changed<'a>(&self, build: &'a WorkerSchema) -> impl Iterator<Item = (&'a String, &'a TypeSchema)> {
        build
            .types
            .iter()
            .filter(|(name, schema)| self.0.get(*name).is_none_or(|record| record.digest != digest_of(schema)))
    }
}

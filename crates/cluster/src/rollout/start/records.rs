//! The accepted schema of each durable type. Agents and standalone programs keep the records as JSON, and agents exchange them.

use crate::rollout::{
    RenameRule,
    plan::first_route,
    schema::{TypeSchema, WorkerSchema},
    stored_messages::{Handlers, handlers_of},
};
use odeon_protocol::{
    control::encode,
    deployment::{DescribedShape, ValueRole},
    erase::CollectTree,
    hash::{fnv1a, fnv1a_from},
    limits::SCHEMA_RECORDS_MAX,
    shape::{SavedField, Shape, ShapeField, StateSchema, read_fields},
    state::{hex, unhex},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The problems of a review are shown for this long. Some of them, such as a value that is gone, have no remedy that would end them.
const PROBLEMS_SHOWN_SECONDS: u64 = 24 * 3600;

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
    /// The shapes of the state and of its `upgrade_from` types, in hexadecimal. There are none if the type is no longer durable.
    pub(super) shapes: Vec<String>,
    pub(super) purged: Vec<String>,
    pub(super) handlers: Option<Handlers>,
    /// What the review has found, and when, in seconds since 1970.
    pub(super) problems: Vec<String>,
    pub(super) time: u64,
}

/// Identifies everything about a type that decides how it reads a stored state or message.
pub(super) fn digest_of(schema: &TypeSchema) -> u64 {
    let details = schema.details.get(&ValueRole::State).map(|details| &details.described);
    fnv1a_from(fnv1a(""), &encode(&(&schema.described_state, details, handlers_of(schema))))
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
            handlers: Some(handlers_of(schema)),
            ..Self::default()
        }
    }

    pub(super) fn state(&self) -> Option<StateSchema> {
        let parse = |text: &String| -> Option<Vec<ShapeField>> {
            let shape = Shape::read_with_defaults(&unhex(text)?, &mut |_| Some(DescribedShape::UNKNOWN_DEFAULT))?;
            Some(StateSchema::fields_of(shape))
        };
        let mut shapes = self.shapes.iter().map(parse);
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

    /// Returns whether a type has ever been durable.
    #[must_use]
    pub fn has(&self, type_name: &str) -> bool {
        self.0.contains_key(type_name)
    }

    /// Returns the new records for a version that has passed the review of a rollout.
    #[must_use]
    pub fn for_deployed(&self, build: &WorkerSchema, generation: u64) -> Self {
        let record = |name: &String, schema| (name.clone(), SchemaRecord::new(schema, self.0.get(name), generation));
        Self(self.changed(build).map(|(name, schema)| record(name, schema)).collect_tree())
    }

    /// Returns how the recorded schema would lose a value of a state that is being imported.
    #[must_use]
    pub fn warning_for(&self, type_name: &str, state: &[u8]) -> Option<String> {
        let schema = self.0.get(type_name)?.state()?;
        let saved: Vec<_> = read_fields(state).ok()?.iter().map(SavedField::parsed).collect();
        match first_route(&schema, &saved) {
            Ok((_, found)) => RenameRule::AnyTypes.find(&found.changes).first().map(|rename| {
                format!(
                    "the current build has no field `{}`, and `{}` will start from its default",
                    rename.from,
                    rename.to.join("` and `")
                )
            }),
            Err(why) => Some(format!("the current build may not be able to read the state: {why}")),
        }
    }

    /// Returns the recent problems at `now`, in seconds since 1970.
    #[must_use]
    pub fn problems(&self, now: u64) -> Vec<String> {
        let recent = self.0.values().filter(|record| now.saturating_sub(record.time) < PROBLEMS_SHOWN_SECONDS);
        recent.flat_map(|record| record.problems.clone()).collect()
    }

    /// Returns the types of a build that need a new record (ST-2).
    pub(super) fn changed<'a>(&self, build: &'a WorkerSchema) -> impl Iterator<Item = (&'a String, &'a TypeSchema)> {
        build.types.iter().filter(|(name, schema)| {
            self.0.get(*name).map_or(schema.state.is_some(), |record| record.digest != digest_of(schema))
        })
    }
}

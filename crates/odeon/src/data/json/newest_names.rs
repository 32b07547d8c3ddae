//! Reads a JSON object in which a field can appear under several of its names. Only the newest name counts.

use odeon_protocol::nesting;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, MapAccess, Visitor, value::StrDeserializer},
};
use std::{cell::Cell, collections::BTreeMap, fmt};

/// serde_json's own limit. It is checked here because the parser of a deferred value counts from zero.
const DEPTH_MAX: usize = 127;

thread_local! {
    /// The first unknown field inside a deferred value, which the caller's deserializer does not see.
    static UNKNOWN: Cell<Option<String>> = const { Cell::new(None) };
}

pub(super) fn take_unknown() -> Option<String> {
    UNKNOWN.take()
}

/// The field to which a key belongs.
pub(crate) struct FieldName {
    pub(crate) field: usize,
    /// It is 0 for the current name, 1 for the name before it, and so on.
    pub(crate) age: usize,
}

/// Defers the entries with former names to the end of the object, and drops those that are superseded by then.
pub(crate) struct NewestNames<A, F> {
    /// `None` after the end of the object.
    entries: Option<A>,
    identify: F,
    /// The keys and texts by field and age. An entry with the current name is not deferred, and has `None`.
    seen: BTreeMap<(usize, usize), Option<(String, String)>>,
    /// The deferred entry whose value is read next.
    next: (String, String),
}

impl<A, F: Fn(&str) -> Option<FieldName>> NewestNames<A, F> {
    /// `identify` has to know only the fields that have several names.
    pub(crate) fn new(entries: A, identify: F) -> Self {
        Self { entries: Some(entries), identify, seen: BTreeMap::new(), next: Default::default() }
    }
}

impl<'de, A: MapAccess<'de>, F: Fn(&str) -> Option<FieldName>> MapAccess<'de> for NewestNames<A, F> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(entries) = &mut self.entries
            && let Some(key) = entries.next_key::<String>()?
        {
            match (self.identify)(&key) {
                None => {}
                Some(FieldName { field, age: 0 }) => _ = self.seen.insert((field, 0), None),
                Some(FieldName { field, age }) if self.seen.contains_key(&(field, age)) => {
                    return Err(Error::custom(format_args!("duplicate field `{key}`")));
                }
                Some(FieldName { field, age }) => {
                    self.seen.insert((field, age), Some((key, entries.next_value_seed(JsonText)?)));
                    continue;
                }
            }
            return seed.deserialize(StrDeserializer::new(&key)).map(Some);
        }
        self.entries = None;
        while let Some(((field, _), newest)) = self.seen.pop_first() {
            self.seen.retain(|(other, _), _| *other != field);
            if let Some(entry) = newest {
                self.next = entry;
                return seed.deserialize(StrDeserializer::new(&self.next.0)).map(Some);
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        match &mut self.entries {
            Some(entries) => entries.next_value_seed(seed),
            None => read_deferred(seed, &self.next.0, &self.next.1).map_err(|error| {
                // The position within the deferred value would be mistaken for one in the whole text.
                let position = format!(" at line {} column {}", error.line(), error.column());
                Error::custom(format_args!("`{}`: {}", self.next.0, error.to_string().trim_end_matches(&position)))
            }),
        }
    }
}

fn read_deferred<'de, V: DeserializeSeed<'de>>(seed: V, key: &str, text: &str) -> serde_json::Result<V::Value> {
    nesting::check(text, DEPTH_MAX).map_err(Error::custom)?;
    // A closure's own type would depend on `V`, and so grow without end for a recursive type.
    let mut note: &dyn Fn(serde_ignored::Path<'_>) =
        &|path| UNKNOWN.set(UNKNOWN.take().or_else(|| Some(format!("{key}.{path}"))));
    seed.deserialize(serde_ignored::Deserializer::new(
        &mut serde_json::Deserializer::from_reader(text.as_bytes()),
        &mut note,
    ))
}

/// Reads the text of a value, because a `Value` would round large numbers and sort keys. Unlike `RawValue`, it also accepts the input
/// that serde has buffered for `flatten` or `untagged`.
pub(crate) struct JsonText;

impl<'de> DeserializeSeed<'de> for JsonText {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        from.deserialize_newtype_struct("$serde_json::private::RawValue", self)
    }
}

impl<'de> Visitor<'de> for JsonText {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut raw: A) -> Result<String, A::Error> {
        Ok(raw.next_entry::<String, String>()?.unwrap_or_default().1)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        serde_json::Value::deserialize(from).map(|value| value.to_string())
    }
}

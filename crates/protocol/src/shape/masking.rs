//! Keeps secrets out of the states and rows that are shown to people.

use super::{SavedField, Shape, json};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// The name of pydantic's `SecretStr`.
pub const SECRET: &str = "python secret";

/// The fields that a model excludes from its JSON. Each is a path of the stored names of fields and variants, such as `user.hash`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HiddenFields(pub BTreeSet<String>);

impl HiddenFields {
    /// Returns the path of a field within the value at `path`.
    #[must_use]
    pub fn path_of(path: &str, field: &str) -> String {
        if path.is_empty() { field.to_owned() } else { format!("{path}.{field}") }
    }

    /// Returns the value of a saved field without these fields, and with its secrets masked.
    #[must_use]
    pub fn show(&self, field: &SavedField) -> Value {
        let mut value = json::of_field(field);
        self.mask(&field.name, &field.parsed().shape, &mut value);
        value
    }

    /// Does the same for the JSON of the value at `path`.
    pub fn mask(&self, path: &str, shape: &Shape, value: &mut Value) {
        let mask = |shape, value: &mut Value| self.mask(path, shape, value);
        match (shape, value) {
            (Shape::Library(name, _), value @ Value::String(_)) if name == SECRET => *value = "**********".into(),
            (Shape::Option(inner), Value::Array(items)) if json::may_be_null(inner) => {
                items.iter_mut().for_each(|one| mask(inner, one))
            }
            (Shape::Option(inner) | Shape::WasOpaque(_, inner), value) => mask(inner, value),
            (Shape::List(item) | Shape::Array(_, item), Value::Array(items)) => {
                items.iter_mut().for_each(|one| mask(item, one))
            }
            (Shape::Tuple(parts), Value::Array(items)) => {
                parts.iter().zip(items).for_each(|(part, one)| mask(part, one))
            }
            (Shape::Map(entry), Value::Object(entries)) => entries.values_mut().for_each(|one| mask(&entry.1, one)),
            (Shape::Map(entry), Value::Array(pairs)) => pairs.iter_mut().for_each(|pair| mask(&entry.1, &mut pair[1])),
            (Shape::Struct(fields) | Shape::Enum(fields), Value::Object(object)) => {
                for field in fields {
                    let path = Self::path_of(path, &field.name);
                    if self.0.contains(&path) {
                        object.remove(&field.name);
                    } else if let Some(value) = object.get_mut(&field.name) {
                        self.mask(&path, &field.shape, value);
                    }
                }
            }
            _ => {}
        }
    }
}

//! Finds a JSON object that has an unknown field and also omits one, which is usually a misspelling.

use super::{
    Shape, ShapeField,
    json_schema::{FieldNotes, json_name, without_fields_set},
};
use serde_json::{Map, Value};

/// Describes the first such object in a value that was read as this shape.
#[must_use]
pub fn find_misspelling(shape: &Shape, notes: &FieldNotes, value: &Value) -> Option<String> {
    let within = |shape: &Shape, value: &Value| find_misspelling(shape, notes, value);
    match (shape, value) {
        (Shape::Option(inner) | Shape::WasOpaque(_, inner) | Shape::Library(_, inner), _) => within(inner, value),
        (Shape::List(item) | Shape::Array(_, item), Value::Array(items)) => {
            items.iter().find_map(|one| within(item, one))
        }
        (Shape::Tuple(parts), Value::Array(items)) => parts.iter().zip(items).find_map(|(part, one)| within(part, one)),
        (Shape::Map(entry), Value::Object(object)) => object.values().find_map(|one| within(&entry.1, one)),
        (Shape::Enum(variants), Value::Object(object)) => in_members(variants, notes, object),
        // A pydantic model has its own names, so its binding checks it.
        (Shape::Struct(fields), Value::Object(object)) if without_fields_set(fields).len() == fields.len() => {
            let unknown = object.keys().find(|key| !fields.iter().any(|field| has_name(field, notes, key)));
            let omitted = fields.iter().find(|field| !object.keys().any(|key| has_name(field, notes, key)));
            let found = unknown.zip(omitted).map(|(unknown, omitted)| describe(unknown, json_name(omitted, notes)));
            found.or_else(|| in_members(fields, notes, object))
        }
        _ => None,
    }
}

fn in_members(fields: &[ShapeField], notes: &FieldNotes, object: &Map<String, Value>) -> Option<String> {
    object.iter().find_map(|(key, value)| {
        find_misspelling(&fields.iter().find(|field| has_name(field, notes, key))?.shape, notes, value)
    })
}

fn has_name(field: &ShapeField, notes: &FieldNotes, key: &str) -> bool {
    let json_name = json_name(field, notes);
    // The name in the code is not accepted if serde renames the field.
    key == json_name
        || key != field.current_name() && (field.name == key || field.aliases.iter().any(|name| name == key))
}

fn describe(unknown: &str, omitted: &str) -> String {
    let unknown = &unknown[..unknown.floor_char_boundary(200)];
    format!(
        "the field `{unknown}` is unknown and `{omitted}` is omitted, which looks like a misspelling. Correct it, or over HTTP \
         add `?strict=false`"
    )
}

//! Converts saved states to and from JSON by field name, without the program that wrote them.

use crate::{
    data::shape::Shape,
    error::{Error, Result},
    runtime::{
        migrate,
        state::{SavedField, read_fields, unreadable_state},
    },
};
use odeon_protocol::{
    erase::CollectTree,
    shape::{
        NOTES, append_field, begin_state,
        json::{self, BYTES},
        notes_field, notes_of, value_of_field,
    },
    state::{hex, unhex},
    workflow::{self, WORKFLOW_FIELD, WorkflowRecord},
};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The entry among the shapes that lists the fields in their saved order, each with its name and aliases. The order tells which version
/// wrote the state last.
const FIELDS: &str = "#fields";
/// The entry among the shapes that has the bytes of each field whose JSON would be written back differently, such as a map in another order.
const EXACT: &str = "#exact";

/// Why a field cannot be converted from JSON.
#[derive(Debug, thiserror::Error)]
enum FieldError {
    #[error("its schema is missing or is not valid hexadecimal")]
    NoSchema,
    #[error("its schema is corrupt")]
    CorruptSchema,
    #[error("its bytes are not valid hexadecimal")]
    InvalidBytes,
    /// The value does not match the schema, for this reason.
    #[error("{0}")]
    Mismatch(String),
}

/// Converts a saved state to JSON. Returns the field values and the field schemas, which [`state_from_json`] needs to convert back.
/// The actor's reminders, deliveries and idempotency keys are the entry `#workflow` among the schemas.
///
/// # Errors
///
/// Fails if the bytes are not a saved state that this version can read.
pub fn state_to_json(state: &[u8]) -> Result<(Value, Value)> {
    let mut values = Map::new();
    let mut shapes = Map::new();
    let mut exact = Map::new();
    let fields = read_fields(state)?;
    if !fields.is_sorted() || fields.iter().any(|field| !field.aliases.is_empty()) {
        let names = |field: &SavedField| Value::from([std::slice::from_ref(&field.name), &field.aliases].concat());
        shapes.insert(FIELDS.to_owned(), fields.iter().map(names).collect());
    }
    let notes = |field: &SavedField| Some((field.name.clone(), hex(notes_of(state, &field.name)?).into()));
    let notes = Map::from_iter(fields.iter().filter_map(notes));
    if !notes.is_empty() {
        shapes.insert(NOTES.to_owned(), notes.into());
    }
    for field in fields {
        let value = json::of_field(&field);
        if !bytes_of(&field.shape, &value).is_ok_and(|bytes| bytes == field.value) {
            exact.insert(field.name.clone(), hex(&field.value).into());
        }
        values.insert(field.name.clone(), value);
        shapes.insert(field.name, hex(&field.shape).into());
    }
    if !exact.is_empty() {
        shapes.insert(EXACT.to_owned(), exact.into());
    }
    if let Some(record) = value_of_field(state, WORKFLOW_FIELD) {
        shapes.insert(WORKFLOW_FIELD.to_owned(), hex(record).into());
    }
    Ok((values.into(), shapes.into()))
}

/// Builds a saved state from JSON field values and their schemas.
///
/// # Errors
///
/// Fails if a value has no schema or does not match its schema.
pub fn state_from_json(values: &Value, shapes: &Value) -> Result<Vec<u8>> {
    let (Some(values), Some(shapes)) = (values.as_object(), shapes.as_object()) else {
        return Err(Error::other("a state's fields and their schemas (`shapes`) must be JSON objects"));
    };
    let mut state = Vec::new();
    begin_state(&mut state);
    let listed = shapes.get(FIELDS).and_then(|listed| Vec::<Vec<String>>::deserialize(listed).ok()).unwrap_or_default();
    let position = |name: &str| listed.iter().position(|names| names.first().is_some_and(|first| first == name));
    let mut values = by_stored_name(values, shapes, &listed);
    values.sort_by_key(|(name, _)| position(name).unwrap_or(usize::MAX));
    for &(name, value) in &values {
        let wrong = |why: FieldError| Error::other(format!("field `{name}`: {why}"));
        let shape =
            shapes.get(name).and_then(Value::as_str).and_then(unhex).ok_or_else(|| wrong(FieldError::NoSchema))?;
        let aliases = position(name).map(|at| listed[at][1..].to_vec()).unwrap_or_default();
        let exact = shapes.get(EXACT).and_then(|exact| exact[name].as_str()).and_then(unhex);
        let has_exact = exact.is_some();
        let mut field = SavedField { name: name.to_owned(), aliases, shape, value: exact.unwrap_or_default() };
        // An edited value takes precedence over the exact bytes.
        if !has_exact || json::of_field(&field) != *value {
            field.value = bytes_of(&field.shape, value).map_err(wrong)?;
        }
        append_field(&mut state, &field, &field.value);
    }
    for (name, _) in values {
        if let Some(notes) = shapes.get(NOTES).and_then(|notes| notes.get(name)) {
            let invalid = || Error::other(format!("field `{name}`: its entry in `{NOTES}` is not valid hexadecimal"));
            append_field(&mut state, &notes_field(name), &notes.as_str().and_then(unhex).ok_or_else(invalid)?);
        }
    }
    if let Some(record) = shapes.get(WORKFLOW_FIELD) {
        let invalid = || Error::other(format!("`{WORKFLOW_FIELD}` is not valid hexadecimal"));
        workflow::append_serialized(&mut state, &record.as_str().and_then(unhex).ok_or_else(invalid)?);
        let record = WorkflowRecord::of_state(&state).map_err(unreadable_state)?;
        if record.is_some_and(|record| record.overflow.has_table) {
            // An import fills the table with the rows that follow the state.
            workflow::append_overflow(&mut state, &Default::default());
        }
    }
    Ok(state)
}

/// Returns each field's stored name, with the value that it has under its newest name.
fn by_stored_name<'a>(
    values: &'a Map<String, Value>,
    shapes: &Map<String, Value>,
    listed: &'a [Vec<String>],
) -> Vec<(&'a str, &'a Value)> {
    let mut values: BTreeMap<_, _> = values.iter().map(|(name, value)| (name.as_str(), value)).collect_tree();
    for (stored, aliases) in listed.iter().filter_map(|names| names.split_first()) {
        let names = json::newest_first(stored, aliases, |alias| shapes.contains_key(alias));
        let given: Vec<_> = names.filter_map(|name| values.remove(name)).collect();
        values.extend(given.first().map(|newest| (stored.as_str(), *newest)));
    }
    values.into_iter().collect()
}

/// Serializes the value of a field, which may be given as its bytes.
fn bytes_of(shape: &[u8], value: &Value) -> Result<Vec<u8>, FieldError> {
    let mut written = Vec::new();
    match (Shape::read(shape).ok_or(FieldError::CorruptSchema)?, value[BYTES].as_str()) {
        (Shape::Opaque(_), Some(bytes)) => unhex(bytes).ok_or(FieldError::InvalidBytes),
        (shape, Some(bytes)) if migrate::is_too_deep_to_show(&shape, bytes) => Ok(unhex(bytes).unwrap_or_default()),
        (shape, bytes) => match json::write(&shape, value, &mut written) {
            Ok(()) => Ok(written),
            Err(why) => bytes.and_then(unhex).ok_or(FieldError::Mismatch(why)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Durable;
    use serde_json::json;

    #[crate::data]
    #[derive(Default)]
    struct Tally {
        #[data(was = "votes")]
        count: u32,
        #[data(opaque = "v1")]
        price: (i8, u8),
        by: Vec<(String, Option<u8>)>,
    }

    #[test]
    fn a_state_is_shown_by_its_names_and_written_back() {
        let tally = Tally { count: 300, price: (-3, 4), by: vec![("a".into(), None)] };
        let state = Durable::whole().write(&tally, &[]).unwrap();
        let (mut values, shapes) = state_to_json(&state).unwrap();
        assert_eq!(values, json!({"votes": 300, "price": {"bytes": "fd04"}, "by": [["a", null]]}));
        assert_eq!(state_from_json(&values, &shapes).unwrap(), state);
        values["votes"] = json!("many");
        let error = state_from_json(&values, &shapes).unwrap_err().to_string();
        assert!(error.contains("field `votes`: invalid type: string \"many\""), "{error}");
    }

    #[test]
    fn json_that_is_too_deep_to_show_is_written_back() {
        let deep = crate::Json((0..200).fold(Value::Null, |inner, _| Value::Array(vec![inner])));
        let state = Durable::whole().write(&deep, &[]).unwrap();
        let (values, mut shapes) = state_to_json(&state).unwrap();
        assert_eq!(state_from_json(&values, &shapes).unwrap(), state);
        shapes.as_object_mut().unwrap().remove(EXACT);
        assert_eq!(state_from_json(&values, &shapes).unwrap(), state);
    }

    #[test]
    fn the_workflow_record_is_converted_too_and_a_damaged_one_is_refused() {
        let mut state = Durable::whole().write(&Tally::default(), &[]).unwrap();
        WorkflowRecord { is_deleting: true, ..WorkflowRecord::default() }.append_to(&mut state);
        let (values, mut shapes) = state_to_json(&state).unwrap();
        assert_eq!(state_from_json(&values, &shapes).unwrap(), state);
        for damaged in ["00", "no"] {
            shapes[WORKFLOW_FIELD] = damaged.into();
            assert!(state_from_json(&values, &shapes).is_err());
        }
    }
}

//! Converts rows to and from JSON.
//!
//! A row has a `key` and a `value`. In an export it also has a `shape` if another version than that of its state has written it, and its
//! `exact` bytes if its JSON would be written back differently.

use super::{Key, Row, RowShape, StoredTable, TableRoot, TooLarge};
use crate::{
    api::TableRow,
    shape::{HiddenFields, Postcard, Shape, json},
    state::{hex, unhex},
};
use serde_json::{Value, json};
use std::borrow::Cow;

/// Why JSON is not a row of a table.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum RowError {
    #[error("the key does not fit the table: {0}")]
    Key(String),
    #[error("the value does not fit the table: {0}")]
    Value(String),
    #[error("the row has no value")]
    NoValue,
    #[error("the row's schema is corrupt")]
    Schema,
    #[error(transparent)]
    Size(#[from] TooLarge),
}

/// The types of one table.
#[derive(Debug)]
pub struct RowFormat {
    key: Shape,
    row: Shape,
    stored: RowShape,
}

/// A value of an opaque type is shown as its bytes.
fn shown(shape: &Shape, bytes: &[u8]) -> Value {
    json::read(shape, &mut Postcard::from_bytes(bytes)).unwrap_or_else(|_| json!({ json::BYTES: hex(bytes) }))
}

fn written(shape: &Shape, value: &Value) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    json::write(shape, value, &mut bytes).map(|()| bytes)
}

impl RowFormat {
    /// Takes the types from a stored table.
    #[must_use]
    pub fn new(table: &StoredTable) -> Self {
        Self { key: table.key.clone(), row: table.row.clone(), stored: RowShape::new(&table.row.to_bytes()) }
    }

    fn shape(&self, stored: &RowShape) -> Cow<'_, Shape> {
        match *stored == self.stored {
            true => Cow::Borrowed(&self.row),
            false => Cow::Owned(Shape::read(stored.bytes()).unwrap_or(Shape::Opaque(0))),
        }
    }

    /// Converts a row of the table with this stored name for people.
    #[must_use]
    pub fn show(&self, table: &str, key: &Key, row: &Row, hidden: &HiddenFields) -> TableRow {
        let mut shown = self.unmasked(key, row);
        hidden.mask(table, &self.shape(&row.shape), &mut shown.value);
        shown
    }

    fn unmasked(&self, key: &Key, row: &Row) -> TableRow {
        let key = shown(&self.key, &key.to_value(&self.key).unwrap_or_default());
        TableRow { key, value: shown(&self.shape(&row.shape), &row.value) }
    }

    /// Converts a row so that [`Self::parse`] restores it exactly.
    #[must_use]
    pub fn export(&self, key: &Key, row: &Row) -> Value {
        let TableRow { key, value } = self.unmasked(key, row);
        let mut line = Value::from_iter([("key", key), ("value", value)]);
        if row.shape != self.stored {
            line["shape"] = hex(row.shape.bytes()).into();
        }
        if !written(&self.shape(&row.shape), &line["value"]).is_ok_and(|bytes| bytes == row.value) {
            line["exact"] = hex(&row.value).into();
        }
        line
    }

    fn parse_key(&self, key: &Value) -> Result<Key, RowError> {
        Key::of_value(&self.key, &written(&self.key, key).map_err(RowError::Key)?)
            .ok_or_else(|| RowError::Key(key.to_string()))
    }

    /// Parses a key that a person has typed, so a string needs no quotes.
    ///
    /// # Errors
    /// Fails if the key does not fit the table.
    pub fn parse_typed_key(&self, text: &str) -> Result<Key, RowError> {
        let json = serde_json::from_str(text).unwrap_or_else(|_| text.into());
        self.parse_key(&json).or_else(|error| self.parse_key(&text.into()).map_err(|_| error))
    }

    /// Parses a line of an export.
    ///
    /// # Errors
    /// Fails if the row does not fit the table.
    pub fn parse(&self, line: &Value) -> Result<(Key, Row), RowError> {
        let stored = match line.get("shape") {
            Some(shape) => RowShape::new(&shape.as_str().and_then(unhex).ok_or(RowError::Schema)?),
            None => self.stored.clone(),
        };
        let shape = self.shape(&stored);
        let value = line.get("value").ok_or(RowError::NoValue)?;
        // An edited value takes precedence over the exact bytes.
        let exact = line["exact"].as_str().and_then(unhex).filter(|bytes| shown(&shape, bytes) == *value);
        let bytes = exact.map_or_else(|| written(&shape, value), Ok).map_err(RowError::Value)?;
        let key = self.parse_key(&line["key"])?;
        let row = Row { shape: stored, value: bytes.into() };
        TableRoot::default().insert(key.clone(), row.clone())?;
        Ok((key, row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::Plain;

    #[test]
    fn a_row_of_any_version_is_imported_with_its_own_schema_and_bytes() {
        let [text, byte] = [Plain::Text, Plain::U8].map(Shape::Plain);
        let format = RowFormat { key: text.clone(), stored: RowShape::new(&byte.to_bytes()), row: byte.clone() };
        let key = format.parse_typed_key("7").unwrap();
        let unsorted = (Shape::Map((text, byte.clone()).into()), vec![2, 1, b'b', 0, 1, b'a', 0]);
        for (shape, value) in [(byte, vec![5]), (Shape::Opaque(9), vec![1, 2]), unsorted] {
            let row = Row { shape: RowShape::new(&shape.to_bytes()), value: value.into() };
            assert_eq!(format.parse(&format.export(&key, &row)).unwrap(), (key.clone(), row));
        }
        assert!(matches!(format.parse(&json!({ "key": "a", "value": 256 })), Err(RowError::Value(_))));
        assert!(matches!(format.parse(&json!({ "key": "a".repeat(5000), "value": 1 })), Err(RowError::Size(_))));
    }
}

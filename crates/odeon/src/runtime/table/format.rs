//! Converts between serialized values and the keys and rows of a table.

use crate::{
    data::shape::{Shape, WrittenAs},
    error::{Error, Result},
};
use odeon_cluster::table::{Key, Row, RowShape};
use odeon_protocol::{Reason, frame::Codec};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The types of a table in this build.
#[derive(Debug)]
pub(crate) struct TableFormat {
    key: Shape,
    row: RowShape,
    pub(super) has_opaque_rows: bool,
    /// The schemas of other builds whose rows have been read, by their hashes. Each keeps its conversion.
    others: Mutex<BTreeMap<u64, WrittenAs>>,
}

impl TableFormat {
    pub(crate) fn new(key: Shape, row: &Shape) -> Self {
        Self { key, row: RowShape::new(&row.to_bytes()), has_opaque_rows: row.has_opaque(), others: Mutex::default() }
    }

    pub(crate) fn key(&self, value: &[u8]) -> Result<Key> {
        Key::of_value(&self.key, value)
            .ok_or_else(|| Error::Unsupported(format!("{} cannot be the key of a table", self.key)))
    }

    pub(crate) fn value_of(&self, key: &Key) -> Result<Vec<u8>> {
        key.to_value(&self.key).ok_or_else(|| Error::new(Reason::Decode, format!("the key {key} is not {}", self.key)))
    }

    pub(crate) fn row(&self, value: Vec<u8>) -> Row {
        Row { shape: self.row.clone(), value: value.into() }
    }

    /// Passes a row to `read`, together with the schema that has written it.
    pub(crate) fn read<T>(&self, key: &Key, row: &Row, read: impl FnOnce(&WrittenAs, &[u8]) -> Result<T>) -> Result<T> {
        let parse = || WrittenAs::shaped(row.shape.hash(), Shape::read(row.shape.bytes()));
        let written = match row.shape == self.row {
            true => WrittenAs::own(Codec::Postcard),
            false => self.others.lock().entry(row.shape.hash()).or_insert_with(parse).clone(),
        };
        read(&written, &row.value)
            .map_err(|error| Error::new(error.reason(), format!("the row {key}: {}", error.text())))
    }
}

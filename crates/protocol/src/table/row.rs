//! Rows, and their encoding in leaves and buffers.

use super::{Key, Unreadable};
use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use siphasher::sip::SipHasher13;
use std::sync::Arc;

/// The usual size of a stored row without its key and its value.
const ROW_OVERHEAD: usize = 3;

/// The serialized [schema](crate::shape) with which a row was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowShape {
    hash: u64,
    bytes: Arc<[u8]>,
}

impl RowShape {
    /// Copies a serialized schema. Clones share that copy.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self { hash: SipHasher13::new().hash(bytes), bytes: bytes.into() }
    }

    /// Returns the hash under which [`Tree::shapes`](super::Tree::shapes) counts the rows.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the serialized schema.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// The value of a row. It keeps its schema until it is replaced, so a build never strips the fields that it does not know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The schema of the value.
    pub shape: RowShape,
    /// The serialized value.
    pub value: Bytes,
}

impl Row {
    /// Returns roughly the stored size of a row, or of its removal.
    #[must_use]
    pub fn stored_size(key: &Key, row: Option<&Self>) -> usize {
        ROW_OVERHEAD + key.size() + row.map_or(0, |row| row.value.len())
    }
}

/// Bytes that are serialized in one piece, and deserialized without a copy.
#[derive(Deserialize)]
pub(super) struct Raw<'a>(pub(super) &'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// Rows in the order of their keys, with each of their schemas stored once.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredRows<'a> {
    #[serde(borrow)]
    shapes: Vec<Raw<'a>>,
    /// Each has a key, the number of its schema from 1, and a value. The number 0 marks a removal.
    rows: Vec<(Raw<'a>, usize, Raw<'a>)>,
}

impl<'a> StoredRows<'a> {
    pub(super) fn new(rows: impl Iterator<Item = (&'a Key, Option<&'a Row>)>) -> Self {
        let mut shapes = Vec::<&RowShape>::new();
        let rows = Vec::from_iter(rows.map(|(key, row)| {
            let Some(Row { shape, value }) = row else { return (Raw(&key.0), 0, Raw(&[])) };
            let index = shapes.iter().position(|known| *known == shape).unwrap_or(shapes.len());
            if index == shapes.len() {
                shapes.push(shape);
            }
            (Raw(&key.0), index + 1, Raw(value))
        }));
        Self { shapes: shapes.into_iter().map(|shape| Raw(shape.bytes())).collect(), rows }
    }

    /// Returns the rows as slices of `source`, from which they were deserialized.
    pub(super) fn unpack(self, source: &Bytes) -> Result<Vec<(Key, Option<Row>)>, Unreadable> {
        if !self.rows.is_sorted_by(|(one, ..), (next, ..)| one.0 < next.0) {
            return Err(Unreadable::Malformed);
        }
        let shapes = Vec::from_iter(self.shapes.iter().map(|shape| RowShape::new(shape.0)));
        let rows = self.rows.into_iter().map(|(key, number, value)| {
            let shape = number.checked_sub(1).map(|index| shapes.get(index).cloned().ok_or(Unreadable::Malformed));
            let row = shape.transpose()?.map(|shape| Row { shape, value: source.slice_ref(value.0) });
            Ok((Key(source.slice_ref(key.0)), row))
        });
        rows.collect()
    }
}

//! Finds the tables among the fields of a saved state.

use super::{TableId, TableRoot, Unreadable};
use crate::{
    control::{decode, encode},
    shape::{SavedField, Shape, append_parts, begin_state, raw_fields, read_fields},
    state::StateBytes,
    workflow::OVERFLOW_FIELD,
};

/// How the shape of every table begins. It also identifies a table whose rows have a schema that this release cannot parse.
const SHAPE_PREFIX: &[u8] = b"\x16\x01\x00\x12\x00#type:odeon::Table";

/// Returns the size of the tables' roots in a saved state, without that of its overflow.
#[must_use]
pub fn size_of_roots(state: &[u8]) -> usize {
    table_fields(state).filter(|[name, ..]| *name != OVERFLOW_FIELD.as_bytes()).map(|[.., value]| value.len()).sum()
}

fn table_fields(state: &[u8]) -> impl Iterator<Item = [&[u8]; 3]> {
    raw_fields(state).filter(|[_, shape, _]| shape.starts_with(SHAPE_PREFIX))
}

/// Returns whether a saved state has a table.
#[must_use]
pub fn has_tables(state: &[u8]) -> bool {
    table_fields(state).next().is_some()
}

/// A field of a saved state that is a table.
#[derive(Clone, Debug)]
pub struct StoredTable {
    /// The name under which the field is stored.
    pub name: String,
    /// Its name in the code that has saved it.
    pub current_name: String,
    /// The type of its keys.
    pub key: Shape,
    /// The type of its rows in that code. Older rows have their own.
    pub row: Shape,
    /// Its root.
    pub root: TableRoot,
}

impl StoredTable {
    /// Returns the tables of a state, including its overflow and those that it only carries.
    ///
    /// # Errors
    /// Fails if the state or one of its tables cannot be parsed.
    pub fn all(state: &[u8]) -> Result<Vec<Self>, Unreadable> {
        Self::fields(state)?.into_iter().map(Ok).chain(Self::overflow(state)).collect()
    }

    /// Does the same without the overflow.
    ///
    /// # Errors
    /// Fails like [`Self::all`].
    pub fn fields(state: &[u8]) -> Result<Vec<Self>, Unreadable> {
        let fields = read_fields(state).map_err(|_| Unreadable::Malformed)?;
        fields.iter().filter(|field| field.shape.starts_with(SHAPE_PREFIX)).map(Self::parse).collect()
    }

    /// Returns the table with the deliveries and receipts that do not fit into a state, if it has one.
    #[must_use]
    pub fn overflow(state: &[u8]) -> Option<Result<Self, Unreadable>> {
        let [_, shape, value] = raw_fields(state).find(|[name, ..]| *name == OVERFLOW_FIELD.as_bytes())?;
        let name = OVERFLOW_FIELD.into();
        let shape = shape.into();
        let value = value.into();
        Some(Self::parse(&SavedField { name, aliases: Vec::new(), shape, value }))
    }

    /// Returns the ids of the tables whose pages a state needs, or `None` if that cannot be told.
    #[must_use]
    pub fn ids(state: &[u8]) -> Option<Vec<TableId>> {
        Some(Self::all(state).ok()?.iter().filter_map(|table| table.root.id()).collect())
    }

    fn parse(field: &SavedField) -> Result<Self, Unreadable> {
        let parsed = field.parsed();
        let (key, row) = parsed.shape.table().ok_or(Unreadable::Malformed)?.clone();
        let StateBytes(root) = decode(&field.value).map_err(|_| Unreadable::Malformed)?;
        let name = field.name.clone();
        let current_name = parsed.current_name().to_owned();
        Ok(Self { name, current_name, key, row, root: TableRoot::decode(&root)? })
    }

    /// Returns the state with another root for this table.
    #[must_use]
    pub fn replace_root(&self, state: &[u8], root: &TableRoot) -> Vec<u8> {
        let mut out = Vec::new();
        let root = encode(&StateBytes::from(root.encode()));
        begin_state(&mut out);
        for [name, shape, value] in raw_fields(state) {
            append_parts(&mut out, [name, shape, if name == self.name.as_bytes() { &root } else { value }]);
        }
        out
    }
}

//! Splits a state into the fields that are saved, and writes them.

use super::{read_back, split::FieldSplitter};
use crate::data::{
    schema::Schema,
    shape::{ShapeField, ShapeWriter},
};
use odeon_protocol::shape::{SavedField, StateSchema, append_field, begin_state};

/// The names and shapes of a type's fields as they are saved, without values.
pub(crate) struct StateLayout {
    fields: Vec<SavedField>,
    /// The positions of the fields that contain an opaque type.
    opaque: Vec<usize>,
}

/// A value cannot be saved. `field` is empty if the state has no fields.
#[derive(Debug, thiserror::Error)]
#[error("{}{cause}", if field.is_empty() { String::new() } else { format!("field `{field}`: ") })]
pub(crate) struct Unsavable {
    field: String,
    cause: String,
}

/// Returns the fields under which a type is saved.
pub(super) fn fields_of<S: Schema>() -> Vec<ShapeField> {
    StateSchema::fields_of(ShapeWriter::parsed::<S>())
}

impl StateLayout {
    pub(super) fn of<S: Schema>() -> Self {
        Self::new(fields_of::<S>())
    }

    pub(crate) fn new(fields: Vec<ShapeField>) -> Self {
        let saved = |ShapeField { name, aliases, shape, .. }| SavedField {
            name,
            aliases,
            shape: shape.to_bytes(),
            value: Vec::new(),
        };
        let opaque = (0..fields.len()).filter(|at| fields[*at].shape.has_opaque()).collect();
        Self { fields: fields.into_iter().map(saved).collect(), opaque }
    }

    /// Returns the name under which each field is saved.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| field.name.as_str())
    }

    /// Returns the value of each field.
    pub(super) fn split<S: Schema>(&self, state: &S) -> Result<Vec<Vec<u8>>, Unsavable> {
        let mut splitter = FieldSplitter::default();
        let written = if self.is_whole() { splitter.push(state) } else { state.serialize(&mut splitter) };
        match written {
            Ok(()) => Ok(splitter.fields),
            Err(error) => {
                Err(self.unsavable(splitter.fields.len(), splitter.failure.unwrap_or_else(|| error.to_string())))
            }
        }
    }

    /// Does the same as [`Self::split`], and checks that the opaque values can be loaded. The schema guarantees that for the others.
    pub(super) fn split_loadable<S: Schema>(&self, state: &S) -> Result<Vec<Vec<u8>>, Unsavable> {
        let values = self.split(state)?;
        for (at, value) in self.opaque.iter().filter_map(|at| Some((*at, values.get(*at)?))) {
            let checked = read_back::check::<S>((!self.is_whole()).then_some(at), value);
            checked.map_err(|error| self.unsavable(at, error.to_string()))?;
        }
        Ok(values)
    }

    /// Returns whether the state is saved as one value, because it has no named fields.
    fn is_whole(&self) -> bool {
        matches!(&self.fields[..], [whole] if whole.name.is_empty())
    }

    fn unsavable(&self, at: usize, cause: String) -> Unsavable {
        let field = self.fields.get(at).map(|field| field.aliases.first().unwrap_or(&field.name).clone());
        Unsavable { field: field.unwrap_or_default(), cause }
    }

    /// Returns a saved state with these values, and with the fields that are carried for other versions.
    pub(crate) fn write(&self, values: &[Vec<u8>], carried: &[SavedField]) -> Vec<u8> {
        let own = || self.fields.iter().zip(values);
        let bytes: usize = own().map(|(field, value)| 12 + field.name.len() + field.shape.len() + value.len()).sum();
        let mut out = Vec::with_capacity(1 + bytes);
        begin_state(&mut out);
        own().for_each(|(field, value)| append_field(&mut out, field, value));
        carried.iter().for_each(|field| append_field(&mut out, field, &field.value));
        out
    }
}

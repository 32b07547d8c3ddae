//! Splits a state into the fields that are saved, and writes them.

use super::split::FieldSplitter;
use crate::{
    schema::Schema,
    shape::{ShapeField, ShapeWriter},
};
use odeon_protocol::shape::{SavedField, StateSchema, append_field, begin_state};

/// The names and shapes of a type's fields as they are saved, without values.
pub(crate) struct StateLayout(Vec<SavedField>);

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
        Self(fields.into_iter().map(saved).collect())
    }

    /// Returns the value of each field.
    pub(super) fn split<S: Schema>(&self, state: &S) -> Result<Vec<Vec<u8>>, postcard::Error> {
        if matches!(&self.0[..], [whole] if whole.name.is_empty()) {
            return Ok(vec![postcard::to_stdvec(state)?]);
        }
        let mut splitter = FieldSplitter::default();
        state.serialize(&mut splitter)?;
        Ok(splitter.fields)
    }

    /// Returns a saved state with these values, and with the fields that are carried for other versions.
    pub(crate) fn write(&self, values: &[Vec<u8>], carried: &[SavedField]) -> Vec<u8> {
        let own = || self.0.iter().zip(values);
        let bytes: usize = own().map(|(field, value)| 12 + field.name.len() + field.shape.len() + value.len()).sum();
        let mut out = Vec::with_capacity(1 + bytes);
        begin_state(&mut out);
        own().for_each(|(field, value)| append_field(&mut out, field, value));
        carried.iter().for_each(|field| append_field(&mut out, field, &field.value));
        out
    }

    /// Returns a saved state without values.
    pub(super) fn sample(&self) -> Vec<u8> {
        self.write(&vec![Vec::new(); self.0.len()], &[])
    }
}

//! The fields of a state's type: a value is taken apart into them, and put together from those that any version has saved.

use super::{
    fields::{self, SavedField},
    split::FieldSplitter,
};
use crate::{
    schema::Schema,
    shape::{Conversion, FieldStep, Shape, ShapeWriter},
};

/// See the module's head.
pub(super) struct StateLayout {
    shape: Shape,
    /// Name and shape, as they are saved. A type that is no struct is one field without a name.
    fields: Vec<(String, Vec<u8>)>,
}

impl StateLayout {
    pub(super) fn of<S: Schema>() -> Self {
        let bytes = ShapeWriter::of::<S>();
        Self {
            shape: Shape::of::<S>(),
            fields: Shape::fields_of(&bytes).unwrap_or_else(|| vec![(String::new(), bytes)]),
        }
    }

    /// Whether the type has a field of that one's name.
    pub(super) fn has(&self, field: &SavedField) -> bool {
        self.fields.iter().any(|(name, _)| *name == field.name)
    }

    /// Whether these are exactly its fields.
    pub(super) fn is_of(&self, saved: &[SavedField]) -> bool {
        let is_own = |field: &SavedField| self.fields.iter().any(|own| (&own.0, &own.1) == (&field.name, &field.shape));
        saved.len() == self.fields.len() && saved.iter().all(is_own)
    }

    /// The value of each field.
    pub(super) fn split<S: Schema>(&self, state: &S) -> Result<Vec<Vec<u8>>, postcard::Error> {
        let Shape::Struct(_) = self.shape else { return Ok(vec![postcard::to_stdvec(state)?]) };
        let mut splitter = FieldSplitter::default();
        state.serialize(&mut splitter)?;
        Ok(splitter.fields)
    }

    /// A saved state of these values, and of fields that another version has written.
    pub(super) fn write(&self, values: &[Vec<u8>], carried: &[SavedField]) -> Vec<u8> {
        let own = || self.fields.iter().zip(values);
        let bytes: usize = own().map(|((name, shape), value)| 12 + name.len() + shape.len() + value.len()).sum();
        let mut out = Vec::with_capacity(1 + bytes);
        fields::begin(&mut out);
        own().for_each(|((name, shape), value)| fields::append(&mut out, name, shape, value));
        carried.iter().for_each(|field| fields::append(&mut out, &field.name, &field.shape, &field.value));
        out
    }

    /// A value of the saved fields; those that were not saved are as in `begun`.
    pub(super) fn join<S: Schema>(&self, saved: &[SavedField], begun: &[Vec<u8>]) -> Result<S, String> {
        let (conversion, bytes) = self.joined(saved, begun)?;
        conversion.read(&bytes).map_err(|why| why.to_string())
    }

    /// An empty value for each field.
    pub(super) fn blanks(&self) -> Vec<Vec<u8>> {
        vec![Vec::new(); self.fields.len()]
    }

    /// Whether [`join`](Self::join) can read fields of these shapes.
    pub(super) fn check(&self, saved: &[SavedField], begun: &[Vec<u8>]) -> Result<(), String> {
        self.joined(saved, begun)?.0.check_variants()
    }

    fn joined(&self, saved: &[SavedField], begun: &[Vec<u8>]) -> Result<(Conversion, Vec<u8>), String> {
        let find = |name: &str| saved.iter().find(|field| field.name == name);
        let shape_of = |field: &SavedField| Shape::read(&field.shape).ok_or("a shape in it is damaged");
        let Shape::Struct(own) = &self.shape else {
            let whole = find("").ok_or_else(|| format!("it was written as a struct and is {} here", self.shape))?;
            return Ok((Conversion::of_whole(&shape_of(whole)?, &self.shape)?, whole.value.clone()));
        };
        if let Some(whole) = find("").filter(|whole| !shape_of(whole).is_ok_and(|shape| shape.fields().is_some())) {
            return Err(format!("it was written as {} and is a struct here", shape_of(whole)?));
        }
        let (mut steps, mut bytes) = (Vec::new(), Vec::new());
        for (index, field) in own.iter().enumerate() {
            steps.push(match (find(&field.name), begun.get(index)) {
                (Some(saved), _) => {
                    bytes.extend(&saved.value);
                    FieldStep::read(index, &shape_of(saved)?, field)?
                }
                (None, Some(begun)) => FieldStep::Default { index, bytes: begun.clone() },
                (None, None) => return Err(format!("field `{}` was not saved", field.name)),
            });
        }
        Ok((Conversion::Struct(steps), bytes))
    }
}

//! The format of a saved state: its fields, each with its name, its shape and its value.
//!
//! ```text
//! version: u8 = 1
//! for each field:
//!     name, shape, value (postcard): each a u32, little-endian, and that many bytes
//! ```
//!
//! A state without named fields, such as an enum, is one field with an empty name. The writer's own fields come first, and then those
//! that it carries for other versions. The aliases of a field are a reserved field without a value, as in a shape. Another reserved
//! field holds the actor's [workflow data](crate::workflow), and each field may have a reserved field with its [notes](NOTES).

use super::{
    Plain, Shape, ShapeField,
    tree::{names_entry, parse_names_entry},
};
use crate::workflow::{OVERFLOW_FIELD, WORKFLOW_FIELD};

/// The only version so far.
const VERSION: u8 = 1;

/// Begins the name of the reserved field with the notes of another field. They hold what Python needs besides the value to build the same
/// objects again, such as a time zone. Only Python reads them.
pub const NOTES: &str = "#objects";

/// A field as it is saved.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavedField {
    /// See [`ShapeField::name`].
    pub name: String,
    /// See [`ShapeField::aliases`].
    pub aliases: Vec<String>,
    /// The bytes of its shape.
    pub shape: Vec<u8>,
    /// The bytes of its value.
    pub value: Vec<u8>,
}

impl SavedField {
    /// Parses the shape. A shape that this release cannot parse becomes opaque, so that the field can still be carried.
    #[must_use]
    pub fn parsed(&self) -> ShapeField {
        let shape = Shape::read(&self.shape).unwrap_or(Shape::Opaque(0));
        ShapeField { aliases: self.aliases.clone(), ..ShapeField::new(&*self.name, shape) }
    }
}

/// Why bytes are not a saved state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SavedStateError {
    /// They end too early.
    #[error("the saved state is damaged: it is {0}")]
    Damaged(&'static str),
    /// A later release wrote them.
    #[error(
        "the saved state has format {0}, but this program reads format {VERSION}. Rebuild it with a newer version of \
         Odeon"
    )]
    Format(u8),
}

/// Begins a state.
pub fn begin_state(out: &mut Vec<u8>) {
    out.push(VERSION);
}

/// Appends a field with this value.
pub fn append_field(out: &mut Vec<u8>, field: &SavedField, value: &[u8]) {
    append_parts(out, [field.name.as_bytes(), &field.shape, value]);
    if !field.aliases.is_empty() {
        append_parts(out, [names_entry(&field.name, &field.aliases).as_bytes(), &[Plain::Unit as u8], &[]]);
    }
}

pub(crate) fn append_parts(out: &mut Vec<u8>, parts: [&[u8]; 3]) {
    for part in parts {
        // A state has a limit far below this.
        out.extend(u32::try_from(part.len()).unwrap_or(u32::MAX).to_le_bytes());
        out.extend(part);
    }
}

/// Takes the name, the shape and the value of the next field.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<[&'a [u8]; 3]> {
    let mut next = || {
        let (length, after) = rest.split_first_chunk()?;
        let (part, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        *rest = after;
        Some(part)
    };
    Some([next()?, next()?, next()?])
}

/// Returns the name, the shape and the value of each field, up to the first damaged one.
pub(crate) fn raw_fields(state: &[u8]) -> impl Iterator<Item = [&[u8]; 3]> {
    let mut rest = state.strip_prefix(&[VERSION]).unwrap_or_default();
    std::iter::from_fn(move || next_field(&mut rest))
}

/// Returns the value of one field without copying anything, or `None` if there is no such field or the state is damaged.
#[must_use]
pub fn value_of_field<'a>(state: &'a [u8], wanted: &str) -> Option<&'a [u8]> {
    raw_fields(state).find(|[name, ..]| *name == wanted.as_bytes()).map(|[.., value]| value)
}

/// Returns the reserved field for the notes of a field, without its value.
#[must_use]
pub fn notes_field(field: &str) -> SavedField {
    SavedField { name: format!("{NOTES} {field}"), shape: vec![Plain::Unit as u8], ..SavedField::default() }
}

/// Returns the notes of a field, if it has any.
#[must_use]
pub fn notes_of<'a>(state: &'a [u8], field: &str) -> Option<&'a [u8]> {
    value_of_field(state, &notes_field(field).name)
}

/// Returns a copy of a state that lacks one field.
#[must_use]
pub fn without_field(state: &[u8], unwanted: &str) -> Vec<u8> {
    let mut copy = vec![VERSION];
    raw_fields(state)
        .filter(|[name, ..]| *name != unwanted.as_bytes())
        .for_each(|parts| append_parts(&mut copy, parts));
    copy
}

/// Reads the fields of a state, apart from its workflow data and notes.
///
/// # Errors
/// See [`SavedStateError`].
pub fn read_fields(bytes: &[u8]) -> Result<Vec<SavedField>, SavedStateError> {
    let (version, mut rest) = bytes.split_first().ok_or(SavedStateError::Damaged("empty"))?;
    if *version != VERSION {
        return Err(SavedStateError::Format(*version));
    }
    let mut fields = Vec::<SavedField>::new();
    while !rest.is_empty() {
        let field =
            next_field(&mut rest).and_then(|[name, shape, value]| Some((str::from_utf8(name).ok()?, shape, value)));
        let (name, shape, value) = field.ok_or(SavedStateError::Damaged("truncated"))?;
        match parse_names_entry(name).filter(|_| value.is_empty()) {
            Some((name, aliases)) => {
                if let Some(field) = fields.iter_mut().find(|field| field.name == name) {
                    field.aliases = aliases;
                }
            }
            None if name == WORKFLOW_FIELD || name == OVERFLOW_FIELD || name.starts_with(NOTES) => {}
            None => fields.push(SavedField {
                name: name.into(),
                aliases: Vec::new(),
                shape: shape.into(),
                value: value.into(),
            }),
        }
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_round_trip_and_damage_is_detected() {
        let plain = SavedField { name: "a".into(), aliases: Vec::new(), shape: vec![2], value: vec![7] };
        let renamed = SavedField { name: "b".into(), aliases: vec!["d".into(), "c".into()], ..plain.clone() };
        let mut bytes = Vec::new();
        begin_state(&mut bytes);
        append_field(&mut bytes, &plain, &plain.value);
        assert_eq!(bytes, [1, 1, 0, 0, 0, b'a', 1, 0, 0, 0, 2, 1, 0, 0, 0, 7]);
        for end in (0..bytes.len()).filter(|end| *end != 1) {
            assert!(matches!(read_fields(&bytes[..end]), Err(SavedStateError::Damaged(_))), "cut off at {end}");
        }
        append_field(&mut bytes, &renamed, &renamed.value);
        assert_eq!(read_fields(&bytes), Ok(vec![plain, renamed]));
        assert_eq!(read_fields(&[2]), Err(SavedStateError::Format(2)));
    }
}

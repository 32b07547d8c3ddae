//! Shapes: the schemas of messages and states, as data.
//!
//! Values are serialized without field names (postcard), so they can only be read with the writer's shape. Workers use shapes to read
//! the values of other builds. Agents use the same code to predict what a deployment will do to the data.
//!
//! | module | job |
//! |---|---|
//! | `tree` | the parsed shape and its bytes |
//! | `names` | which written field belongs to which of the reader's, also after renames |
//! | `conversion`, `read` | reading a value of another shape |
//! | `changes`, `renames`, `check` | listing the differences of two shapes, and testing one value against them |
//! | `details`, `formats` | testing a value against the sets and the parsed strings of its reader |
//! | `saved`, `state` | the format of a saved state, and the choice between reading and upgrading it |
//! | `json`, `library` | showing a value as JSON, and reading it back |
//! | `json_schema`, `misspelling` | describing the JSON that a message accepts, and finding a misspelled field in it |

mod changes;
mod check;
mod conversion;
pub mod details;
mod formats;
pub mod json;
pub mod json_schema;
mod library;
mod masking;
mod misspelling;
mod names;
mod read;
mod renames;
mod saved;
mod state;
mod tree;

pub use changes::{ChangeKind, Comparison, Fit, ShapeChange};
pub use check::{Misfit, ValueCheck};
pub use conversion::{Conversion, FieldStep};
pub use formats::TextFormat;
pub use masking::{HiddenFields, SECRET};
pub use misspelling::find_misspelling;
pub use names::pair;
pub use read::{Postcard, Unfit, next, unfit};
pub use renames::{SuspectedRename, suspected_renames};
pub use saved::{
    NOTES, SavedField, SavedStateError, append_field, begin_state, notes_field, notes_of, read_fields, value_of_field,
    without_field,
};
pub(crate) use saved::{append_parts, raw_fields};
pub use state::{CONVERTED, Route, StateSchema};
pub use tree::{FieldDefault, Plain, Shape, ShapeField, tag};

use crate::{control::encode, limits::ARGS_BYTES_MAX};
use serde::{Deserialize, Serialize};

/// The prefix of arguments that include their shape. No number, length or variant of postcard begins with these bytes.
const SHAPED: &[u8] = b"\x80\x00odeon";

/// A shape with its fingerprint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedShape {
    /// The fingerprint, as it appears in frames.
    pub fingerprint: u64,
    /// The names and types of the fields.
    pub shape: Vec<u8>,
}

/// Prefixes an actor's arguments with their shape. They stay unchanged if they are empty, or if the result would exceed the limit.
#[must_use]
pub fn shaped_args(shape: &[u8], value: Vec<u8>) -> Vec<u8> {
    let shaped = [SHAPED, &encode(&shape), &value].concat();
    if value.is_empty() || shaped.len() > ARGS_BYTES_MAX { value } else { shaped }
}

/// The shape of arguments, if they carry one, and their value.
#[must_use]
pub fn split_args(args: &[u8]) -> (Option<&[u8]>, &[u8]) {
    let shaped = args.strip_prefix(SHAPED).and_then(|rest| postcard::take_from_bytes::<&[u8]>(rest).ok());
    shaped.map_or((None, args), |(shape, value)| (Some(shape), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_read_with_and_without_their_shape() {
        let args = shaped_args(&[1, 2], vec![3]);
        assert_eq!(split_args(&args), (Some(&[1, 2][..]), &[3][..]));
        assert_eq!(split_args(&[3]), (None, &[3][..]));
        assert_eq!(shaped_args(&[1], vec![0; ARGS_BYTES_MAX]).len(), ARGS_BYTES_MAX);
    }
}

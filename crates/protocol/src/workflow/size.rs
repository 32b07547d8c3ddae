//! The size limits of a saved state. The workflow data and the tables have their own room, so they cannot make the actor's fields too large.

use super::WORKFLOW_FIELD;
use crate::{
    limits::{SAVE_BYTES_MAX, STATE_BYTES_MAX, TABLE_ROOTS_BYTES_MAX},
    shape::value_of_field,
    table::size_of_roots,
};

/// The three lengths, the name and the shape of the reserved field.
const FRAMING_BYTES: usize = 3 * size_of::<u32>() + WORKFLOW_FIELD.len() + 1;

/// A state, or its fields alone, exceed their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its state has {bytes} bytes, and the limit is {limit}")]
pub struct StateTooBig {
    /// The size.
    pub bytes: usize,
    /// The limit that it exceeds.
    pub limit: usize,
}

/// Returns the size of a saved state without its workflow data and its tables.
#[must_use]
pub fn size_of_fields(state: &[u8]) -> usize {
    let workflow = value_of_field(state, WORKFLOW_FIELD).map_or(0, |record| FRAMING_BYTES + record.len());
    state.len().saturating_sub(workflow + size_of_roots(state))
}

/// Checks that a state can be stored.
///
/// # Errors
/// Returns the size and the limit that it exceeds.
pub fn check_state_size(state: &[u8]) -> Result<(), StateTooBig> {
    if state.len() <= STATE_BYTES_MAX {
        return Ok(());
    }
    let roots = size_of_roots(state);
    let sizes = [
        (size_of_fields(state), STATE_BYTES_MAX),
        (roots, TABLE_ROOTS_BYTES_MAX),
        (state.len() - roots, SAVE_BYTES_MAX),
    ];
    let excess = sizes.into_iter().find(|(bytes, limit)| bytes > limit);
    excess.map_or(Ok(()), |(bytes, limit)| Err(StateTooBig { bytes, limit }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        shape::{SavedField, append_field, begin_state},
        workflow::append_serialized,
    };

    #[test]
    fn the_workflow_data_does_not_count_towards_the_limit_of_the_fields() {
        let exceeded = |fields: usize, record| {
            let mut state = Vec::new();
            begin_state(&mut state);
            append_field(&mut state, &SavedField::default(), &vec![0; fields - 13]);
            append_serialized(&mut state, &vec![0; record]);
            assert_eq!(size_of_fields(&state), fields);
            check_state_size(&state).err().map(|error| error.limit)
        };
        assert_eq!(exceeded(STATE_BYTES_MAX, 2 << 20), None);
        assert_eq!(exceeded(STATE_BYTES_MAX + 1, 10), Some(STATE_BYTES_MAX));
        assert_eq!(exceeded(100, SAVE_BYTES_MAX), Some(SAVE_BYTES_MAX));
    }
}

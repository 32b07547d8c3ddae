//! The size limits of a saved state. The workflow data and the tables have their own room, so they cannot make the actor's fields too large.

use super::{OVERFLOW_FIELD, WORKFLOW_FIELD};
use crate::{
    limits::{OVERFLOW_ROOT_BYTES_MAX, SAVE_BYTES_MAX, STATE_BYTES_MAX, TABLE_ROOTS_BYTES_MAX},
    shape::{raw_fields, value_of_field},
    table::size_of_roots,
};

/// A state, or a part of it, exceeds its limit.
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
    let is_reserved = |name: &[u8]| name == WORKFLOW_FIELD.as_bytes() || name == OVERFLOW_FIELD.as_bytes();
    let reserved = raw_fields(state).filter(|[name, ..]| is_reserved(name)).flatten();
    let workflow: usize = reserved.map(|part| size_of::<u32>() + part.len()).sum();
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
    let sizes = [
        (size_of_fields(state), STATE_BYTES_MAX),
        (size_of_roots(state), TABLE_ROOTS_BYTES_MAX),
        (value_of_field(state, OVERFLOW_FIELD).map_or(0, <[u8]>::len), OVERFLOW_ROOT_BYTES_MAX),
        (state.len(), SAVE_BYTES_MAX),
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

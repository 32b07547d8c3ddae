//! The format of a *placeholder*: what is stored for an actor that does not exist, because all its messages were refused or undone.
//!
//! A placeholder is a state whose only field is a workflow record of version 5. It keeps the idempotency keys and the receipts of those
//! messages. Lists leave it out, and only a message that may create an actor reaches it.

use super::{UnixMillis, WORKFLOW_FIELD, WorkflowRecord, append_serialized, migrate};
use crate::shape::begin_state;

pub(super) const VERSION: u8 = 5;

/// [`is_placeholder`] reads only this many bytes of a state.
pub const PLACEHOLDER_PREFIX_BYTES: usize = VERSION_POSITION + 1;

/// The field's name follows the state's version and its own length.
const NAME_POSITION: usize = 1 + size_of::<u32>();
/// The name is followed by a shape of one byte, by the value's length and by the due time.
const VERSION_POSITION: usize =
    NAME_POSITION + WORKFLOW_FIELD.len() + size_of::<u32>() + 1 + size_of::<u32>() + size_of::<UnixMillis>();

/// Returns whether a saved state is a placeholder.
#[must_use]
pub fn is_placeholder(state: &[u8]) -> bool {
    matches!(state.get(VERSION_POSITION), Some(&(VERSION | migrate::PLACEHOLDER_VERSION)))
        && state[NAME_POSITION..].starts_with(WORKFLOW_FIELD.as_bytes())
}

impl WorkflowRecord {
    /// Returns the placeholder with this record, whose actor is woken at `due`. The record must have no table.
    #[must_use]
    pub fn into_placeholder(mut self, due: Option<UnixMillis>) -> Vec<u8> {
        self.drop_unused();
        let mut state = Vec::new();
        begin_state(&mut state);
        append_serialized(&mut state, &self.encode(due, VERSION));
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        shape::read_fields,
        workflow::{StoredReply, due_of},
    };

    fn with_key() -> WorkflowRecord {
        let reply = StoredReply { key: "k".into(), message_hash: 4, at: 5, outcome: Some(Err("no".to_owned())) };
        WorkflowRecord { replies: [reply].into(), ..WorkflowRecord::default() }
    }

    #[test]
    fn a_placeholder_has_its_record_and_no_fields() {
        for record in [with_key(), WorkflowRecord::default()] {
            let state = record.clone().into_placeholder(Some(9));
            assert!(is_placeholder(&state[..PLACEHOLDER_PREFIX_BYTES]));
            assert_eq!(due_of(&state), Some(9));
            assert_eq!(read_fields(&state), Ok(Vec::new()));
            assert_eq!(WorkflowRecord::of_state(&state), Ok(Some(record)));
        }
    }

    #[test]
    fn the_state_of_an_actor_without_fields_is_no_placeholder() {
        let mut state = Vec::new();
        begin_state(&mut state);
        assert!(!is_placeholder(&state));
        with_key().append_to(&mut state);
        assert!(!is_placeholder(&state));
    }
}

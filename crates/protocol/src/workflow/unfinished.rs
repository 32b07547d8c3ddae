//! Keeps a deletion from discarding deliveries and tasks unnoticed.

use super::WorkflowRecord;
use crate::{Reason, control::Refusal};

/// Returns whether a saved state has unfinished deliveries or tasks. An unreadable record counts too, because a later release may have
/// written it.
#[must_use]
pub fn may_have_work(state: &[u8]) -> bool {
    WorkflowRecord::of_state(state).map_or(true, |record| record.is_some_and(|record| record.has_unfinished_work()))
}

/// Returns the error for forgetting a name whose state [may have work](may_have_work).
#[must_use]
pub fn refusal_to_forget(name: &str) -> Refusal {
    let text = format!(
        "{name} has unfinished deliveries or tasks, which would be lost. Delete the actor instead, so that it finishes them \
         first. `odeon delete --force {name}` discards them"
    );
    Refusal::new(Reason::Unsupported, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{shape::begin_state, workflow::append_serialized};

    #[test]
    fn a_record_of_a_later_release_may_have_deliveries() {
        let mut state = Vec::new();
        begin_state(&mut state);
        assert!(!may_have_work(&state));
        append_serialized(&mut state, &[99; 16]);
        assert!(may_have_work(&state));
    }
}

//! Begins and cancels the deletion of an actor (WF-6).

use super::{CancellationCause, CancelledDeletion, UnixMillis, WorkflowRecord};
use std::mem;

/// Begins a deletion, which ends the problem of an earlier one that was cancelled.
pub fn begin(record: &mut WorkflowRecord, now: UnixMillis) {
    record.is_deleting = true;
    record.deleting_since = now;
    record.cancelled_deletion = None;
}

/// Cancels the deletion, and returns whether there was one. That is a problem unless the actor had expired, because it then expires again.
pub fn cancel(record: &mut WorkflowRecord, cause: CancellationCause, now: UnixMillis) -> bool {
    if !mem::take(&mut record.is_deleting) {
        return false;
    }
    let began = mem::take(&mut record.deleting_since);
    if record.expiry.is_none_or(|expiry| expiry.at > began) {
        record.cancelled_deletion = Some(CancelledDeletion { cause, at: now });
        record.report_at = now;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::Expiry;

    #[test]
    fn a_cancellation_is_a_problem_until_the_next_deletion_unless_the_actor_had_expired() {
        for (expires_at, is_problem) in [(None, true), (Some(6), true), (Some(5), false)] {
            let expiry = expires_at.map(|at| Expiry { used_until: 0, at });
            let mut record = WorkflowRecord { expiry, ..WorkflowRecord::default() };
            assert!(!cancel(&mut record, CancellationCause::Returned, 1));
            begin(&mut record, 5);
            assert!(cancel(&mut record, CancellationCause::Returned, 7));
            assert_eq!(record.needs_operator(), is_problem);
            begin(&mut record, 8);
            assert!(!record.needs_operator());
        }
    }
}

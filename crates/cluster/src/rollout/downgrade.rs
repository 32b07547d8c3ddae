//! Finds the stored states that are not safe with a worker of release 0.1.2 or earlier.

use super::schema::WorkerSchema;
use odeon_protocol::{
    limits::STATE_BYTES_MAX,
    shape::value_of_field,
    workflow::{OVERFLOW_FIELD, UnixMillis, WorkflowRecord},
};

/// The check for a new version that was built with such a release.
#[derive(Debug)]
pub(super) struct Downgrade<'a> {
    new: &'a WorkerSchema,
    now: UnixMillis,
}

impl<'a> Downgrade<'a> {
    /// Returns `None` if no check is needed, because the new version is recent or the running one is not.
    pub(super) fn new(old: Option<&WorkerSchema>, new: &'a WorkerSchema, now: UnixMillis) -> Option<Self> {
        let is_needed = new.is_before_0_1_3 && old.is_none_or(|old| !old.is_before_0_1_3);
        (is_needed && new.types.values().any(|of| of.state.is_some())).then_some(Self { new, now })
    }

    /// Returns what the new version would do to a stored state.
    pub(super) fn check(&self, type_name: &str, state: &[u8]) -> Option<&'static str> {
        self.new.types.get(type_name)?.state.as_ref()?;
        if state.len() > STATE_BYTES_MAX || value_of_field(state, OVERFLOW_FIELD).is_some() {
            return Some(
                "the new version was built with Odeon 0.1.2 or earlier, which cannot save more than 1 MiB of fields, reminders and \
                 deliveries together. Rebuild it with the current release, or shrink the state",
            );
        }
        let record = WorkflowRecord::of_state(state).ok()??;
        if !record.tasks.is_empty() || record.reminders.values().any(|reminder| reminder.cron.is_some()) {
            return Some(
                "the new version was built with Odeon 0.1.2 or earlier, which keeps tasks and cron reminders but cannot run them. \
                 Rebuild it with the current release, or cancel them",
            );
        }
        (record.merged_until > self.now).then_some(
            "the new version was built with Odeon 0.1.2 or earlier, which could run a delivery twice that a recent crash has \
             interrupted. Rebuild it with the current release, or wait for two minutes",
        )
    }
}

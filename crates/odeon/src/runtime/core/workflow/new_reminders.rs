//! Keeps a reminder from firing before the save that sets it is committed (WD-3), or that announces its late attempt (WF-8).
//!
//! The actor takes no messages meanwhile, because messages that set the reminder again could otherwise postpone it for ever. It does so only
//! briefly, so that a slow or failing store does not stop the actor.
//!
//! The reminders of a lazily saved actor do not wait while its state cannot be saved, because one of them may be meant to shrink it.

use super::{AWAITS_COMMIT, REMINDER_WAITS, Workflow, poll::signal};
use crate::{clock, runtime::core::saves::alarm};
use odeon_cluster::workflow::{UnixMillis, WorkflowRecord, reminders};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long messages wait behind a reminder that is not committed.
const HOLD: Duration = Duration::from_secs(1);
/// Alarms may ring a little early.
const ALARM_SLACK: Duration = Duration::from_millis(20);

/// The reminders that this instance has set or announced, and that have not fired yet.
#[derive(Default)]
pub(super) struct NewReminders {
    /// The first version that contains each.
    versions: BTreeMap<Arc<str>, u64>,
    /// The highest of those versions.
    latest: u64,
    /// When the actor takes messages again although a reminder waits, on the machine's clock.
    holds_until: u64,
    /// The committed version when that wait began.
    held_at: u64,
}

impl NewReminders {
    pub(super) fn add(&mut self, key: Arc<str>, version: u64) {
        self.versions.insert(key, version);
        self.latest = self.latest.max(version);
    }

    /// Forgets all reminders if this version contains them.
    pub(super) fn note_commit(&mut self, committed: u64) {
        if self.latest <= committed {
            self.versions.clear();
        }
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.versions.remove(key);
    }

    /// Returns the version that the next reminder needs, if it is new and due.
    fn needed(&self, record: &WorkflowRecord, now: UnixMillis) -> Option<u64> {
        self.versions.get(reminders::first_due(record, now)?).copied()
    }
}

impl Workflow<'_> {
    /// Returns whether the reminder that is due has to wait for a commit. If so, its save becomes due at once.
    pub(crate) fn reminder_must_wait(&mut self) -> bool {
        let slot = &self.saves.workflow;
        // The flag is set before the version is read, so that no commit is missed.
        slot.set(AWAITS_COMMIT, true);
        let needed = self.state.new_reminders.needed(&self.state.record, self.head.system.clock.now());
        let (_, committed) = self.saves.versions();
        let must_wait = needed.is_some_and(|version| version > committed)
            && (self.saves.policy.always || !self.saves.is_unsavable());
        if must_wait {
            self.saves.make_save_due();
        }
        let new = &mut self.state.new_reminders;
        let has_store_recovered = || committed > new.held_at && clock::fine() >= new.holds_until;
        if must_wait && (!slot.has_waiting_reminder() || has_store_recovered()) {
            let until = clock::fine() + clock::nanos(HOLD);
            new.holds_until = until;
            new.held_at = committed;
            self.head.system.timers.arm(until + clock::nanos(ALARM_SLACK), alarm(self.cell, signal));
        }
        slot.set(REMINDER_WAITS, must_wait);
        must_wait
    }

    /// Returns whether messages stay behind the reminder that waits.
    pub(crate) fn reminder_holds_messages(&self) -> bool {
        clock::fine() < self.state.new_reminders.holds_until && !self.saves.is_failing()
    }
}

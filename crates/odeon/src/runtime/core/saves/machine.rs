//! Decides when a durable actor is saved and when its replies may leave. It has no clock, lock or I/O.
//!
//! Changes are counted by a [`Version`]. A save covers a version, and a reply needs one.
//!
//! ```text
//!            change           save begins             committed
//!   Clean ───────────▶ Dirty ─────────────▶ Saving ─────────────▶ Clean, or Dirty after further changes
//!                       ▲ │                  ▲  │
//!                change │ │ cannot be  retry │  │ refused
//!                       │ ▼ serialized       │  ▼
//!                     Unsavable              Failed
//!
//!   When the actor ends:  Saving ──▶ Closing ──▶ Ended,  every other phase ──▶ Ended
//! ```

use crate::{error::Error, runtime::state::StatePolicy};
use odeon_protocol::Reason;
use std::{mem, time::Duration};

/// The delay before a failed save is retried.
pub(crate) const RETRY: Duration = Duration::from_millis(500);
/// The delay of a save while too many bytes of other actors are being saved.
const CONGESTION_DELAY: Duration = Duration::from_millis(50);

/// Counts the handlers and hooks that may have changed an actor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(pub(super) u64);

impl Version {
    pub(super) const ALL: Self = Self(u64::MAX);
}

/// A save that was sent to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Save {
    pub(super) number: u64,
    version: Version,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Every change is committed.
    Clean,
    /// There are uncommitted changes, and no save is in flight.
    Dirty { is_due: bool },
    /// The actor is new, and its first save waits for a change.
    Deferred,
    /// The latest save is in flight. The actor may have changed since it began.
    Saving { save: Save, is_retry: bool },
    /// The store refused the latest save.
    Failed { is_due: bool },
    /// The current version cannot be serialized or is too large. Only another change can help.
    Unsavable,
    /// The actor has ended, and its latest save is still in flight.
    Closing { save: Save },
    /// The actor has ended, and nothing more will be committed.
    Ended,
}

/// The action that the caller has to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Nothing,
    /// Call [`SaveMachine::timer_expired`] after this delay.
    SetTimer(Duration),
    /// Serialize the actor, and call [`SaveMachine::begin`] or [`SaveMachine::cannot_save`].
    Save,
}

/// The fate of a reply that needs some version.
#[derive(Debug)]
pub(super) enum Verdict {
    Wait,
    Send,
    Fail(Error),
}

/// The saves of one instance of a durable actor.
pub(super) struct SaveMachine {
    policy: StatePolicy,
    phase: Phase,
    /// The version of the actor in memory.
    version: Version,
    /// The latest version that the store has acknowledged.
    committed: Version,
    /// The changes up to this version are saved at once, whatever the policy.
    urgent: Version,
    /// The number of the latest save.
    number: u64,
    /// The hash of the state that was loaded or last sent. `None` after a failure, which leaves the stored state unknown.
    stored_hash: Option<u64>,
    /// Whether the timer for the policy's `within` is set.
    has_lazy_timer: bool,
    /// Whether the timer of a failed or postponed save is set. Such a save must not wait for `within`, because replies may depend on it.
    has_retry_timer: bool,
    /// Replies that need at most this version fail with this error, unless the save in flight covers them.
    written_off: Option<(Version, Error)>,
}

impl SaveMachine {
    pub(super) fn new(policy: StatePolicy) -> Self {
        Self {
            policy,
            phase: Phase::Clean,
            version: Version::default(),
            committed: Version::default(),
            urgent: Version::default(),
            number: 0,
            stored_hash: None,
            has_lazy_timer: false,
            has_retry_timer: false,
            written_off: None,
        }
    }

    /// Records the hash of the state that the actor starts from.
    pub(super) const fn loaded(&mut self, hash: u64) {
        self.stored_hash = Some(hash);
    }

    /// Records that code has begun to run that may change the actor.
    pub(super) const fn change(&mut self) {
        self.version.0 += 1;
        if matches!(self.phase, Phase::Clean | Phase::Unsavable | Phase::Deferred) {
            self.phase = Phase::Dirty { is_due: self.policy.always };
        }
    }

    /// Makes the save of the changes so far due at once.
    pub(super) const fn make_save_due(&mut self) {
        self.urgent = self.version;
        self.end_deferral();
        if let Phase::Dirty { is_due } = &mut self.phase {
            *is_due = true;
        }
    }

    /// Lets the first save wait for the next change, or for [`Self::end_deferral`]. Returns whether that save was due.
    pub(super) fn defer(&mut self) -> bool {
        let is_due = self.number == 0 && self.phase == Phase::Dirty { is_due: true };
        if is_due {
            self.phase = Phase::Deferred;
        }
        is_due
    }

    pub(super) const fn end_deferral(&mut self) {
        if matches!(self.phase, Phase::Deferred) {
            self.phase = Phase::Dirty { is_due: true };
        }
    }

    /// Returns the action that is needed now. It returns [`Step::Save`] until the save begins or is postponed.
    pub(super) fn next_step(&mut self) -> Step {
        match self.phase {
            Phase::Dirty { is_due: true } | Phase::Failed { is_due: true } => Step::Save,
            Phase::Dirty { is_due: false } => self.set_timer(self.policy.within),
            Phase::Failed { is_due: false } => self.set_timer(RETRY),
            Phase::Clean
            | Phase::Deferred
            | Phase::Saving { .. }
            | Phase::Unsavable
            | Phase::Closing { .. }
            | Phase::Ended => Step::Nothing,
        }
    }

    /// Delays a save that is due.
    pub(super) fn postpone(&mut self) -> Step {
        self.set_due(false);
        self.set_timer(CONGESTION_DELAY)
    }

    pub(super) fn timer_expired(&mut self, delay: Duration) {
        *self.timer(delay) = false;
        self.set_due(true);
    }

    /// Begins a save of `version`. Returns `None` if the store already has these bytes, which commits the version at once.
    pub(super) fn begin(&mut self, version: Version, hash: u64) -> Option<Save> {
        self.written_off.take_if(|(up_to, _)| *up_to <= version);
        if self.stored_hash.replace(hash) == Some(hash) && self.in_flight().is_none() {
            self.committed = self.committed.max(version);
            self.phase = self.phase_without_save();
            return None;
        }
        self.number += 1;
        let save = Save { number: self.number, version };
        self.phase = Phase::Saving { save, is_retry: self.is_refused() };
        Some(save)
    }

    /// Records that `version` cannot be serialized or is too large.
    pub(super) fn cannot_save(&mut self, version: Version, error: Error) {
        self.write_off(version, error);
        if self.in_flight().is_none() {
            self.phase = self.phase_without_save();
        }
    }

    /// Records the store's response to a save.
    pub(super) fn answered(&mut self, save: Save, result: Result<(), &Error>) {
        match result {
            Ok(()) => self.committed = self.committed.max(save.version),
            // Another instance holds the name, so no later save can succeed.
            Err(error) if error.reason() == Reason::Fenced => self.write_off(Version::ALL, error.clone()),
            Err(_) => {}
        }
        if self.in_flight() != Some(save) {
            // A later save includes these changes and decides the phase.
            return;
        }
        self.phase = match result {
            _ if self.has_ended() => Phase::Ended,
            Ok(()) => self.phase_without_save(),
            Err(_) => {
                self.stored_hash = None;
                Phase::Failed { is_due: false }
            }
        };
    }

    /// Records that the actor has ended. Replies that no save covers fail with `error`.
    pub(super) fn end(&mut self, error: Error) {
        self.write_off(Version::ALL, error);
        self.phase = self.in_flight().map_or(Phase::Ended, |save| Phase::Closing { save });
    }

    /// Decides about a reply that may reveal the changes up to `needs`.
    pub(super) fn verdict(&self, needs: Version) -> Verdict {
        match &self.written_off {
            _ if self.is_committed(needs) => Verdict::Send,
            _ if self.in_flight().is_some_and(|save| needs <= save.version) => Verdict::Wait,
            Some((up_to, error)) if needs <= *up_to => Verdict::Fail(error.clone()),
            _ => Verdict::Wait,
        }
    }

    pub(super) const fn version(&self) -> Version {
        self.version
    }

    pub(super) const fn committed(&self) -> Version {
        self.committed
    }

    pub(super) fn is_committed(&self, version: Version) -> bool {
        version <= self.committed
    }

    /// Returns whether a save of `version` would commit anything new, and can succeed.
    pub(super) fn needs_save(&self, version: Version) -> bool {
        !self.is_committed(version) && self.written_off.as_ref().is_none_or(|(up_to, _)| *up_to < version)
    }

    /// Returns the current version, unless it is committed.
    pub(super) fn uncommitted(&self) -> Option<Version> {
        (!self.is_committed(self.version)).then_some(self.version)
    }

    /// Returns whether a version is neither committed nor in the save in flight.
    pub(super) fn is_unsent(&self, version: Version) -> bool {
        !self.is_committed(version) && self.in_flight().is_none_or(|save| save.version < version)
    }

    /// Returns the number of the save that the store has, unless some change is not committed.
    pub(super) fn last_committed(&self) -> Option<u64> {
        (self.is_clean() && self.stored_hash.is_some()).then_some(self.number)
    }

    pub(super) const fn is_clean(&self) -> bool {
        matches!(self.phase, Phase::Clean)
    }

    /// Returns why the latest state that was serialized cannot be saved.
    pub(super) fn unsavable_error(&self) -> Option<Error> {
        self.written_off.as_ref().filter(|_| !self.has_ended() && !self.is_refused()).map(|(_, error)| error.clone())
    }

    /// Returns the error for a save that would begin after the actor has ended.
    pub(super) fn end_error(&self) -> Option<Error> {
        self.written_off.as_ref().filter(|_| self.has_ended()).map(|(_, error)| error.clone())
    }

    /// Returns whether the store refused a save and has not accepted one since.
    pub(super) const fn is_refused(&self) -> bool {
        matches!(self.phase, Phase::Failed { .. } | Phase::Saving { is_retry: true, .. })
    }

    /// Returns whether the actor is running and its last attempt to save failed, for any reason.
    pub(super) const fn is_failing(&self) -> bool {
        !self.has_ended() && (self.is_refused() || self.written_off.is_some())
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Closing { .. } | Phase::Ended)
    }

    const fn in_flight(&self) -> Option<Save> {
        match self.phase {
            Phase::Saving { save, .. } | Phase::Closing { save } => Some(save),
            _ => None,
        }
    }

    fn phase_without_save(&self) -> Phase {
        match &self.written_off {
            _ if self.is_committed(self.version) => Phase::Clean,
            Some((up_to, _)) if self.version <= *up_to => Phase::Unsavable,
            _ => Phase::Dirty { is_due: self.policy.always || !self.is_committed(self.urgent) },
        }
    }

    fn write_off(&mut self, version: Version, error: Error) {
        if self.written_off.as_ref().is_none_or(|(up_to, _)| *up_to < version) {
            self.written_off = Some((version, error.having_run(true)));
        }
    }

    const fn set_due(&mut self, due: bool) {
        if let Phase::Dirty { is_due } | Phase::Failed { is_due } = &mut self.phase {
            *is_due = due;
        }
    }

    fn timer(&mut self, delay: Duration) -> &mut bool {
        if delay == self.policy.within { &mut self.has_lazy_timer } else { &mut self.has_retry_timer }
    }

    /// An actor has at most one timer of each kind.
    fn set_timer(&mut self, delay: Duration) -> Step {
        if self.has_retry_timer || mem::replace(self.timer(delay), true) {
            Step::Nothing
        } else {
            Step::SetTimer(delay)
        }
    }
}

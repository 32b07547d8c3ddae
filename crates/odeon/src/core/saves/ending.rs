//! Ends the saves of an instance, and remembers why an instance has to end.

use super::{ActorSaves, SavesState};
use crate::{core::cell::Head, error::Error};
use odeon_protocol::ExitCause;

/// How an instance exits.
pub(crate) struct Exit {
    pub(crate) cause: ExitCause,
    /// The error of a failed start.
    pub(crate) failure: Option<Error>,
}

/// Why an instance takes no more messages.
pub(super) enum Ending {
    /// Its state cannot be saved (SV-9).
    Unsavable(Error),
    /// A handler was undone, but not its changes to the fields that are not saved.
    Restart,
    /// It exits after its last messages have left (SN-5), and after the save in flight if it restarts.
    Flushing { exit: Exit, awaits_save: bool },
}

impl SavesState {
    /// Fails everything that waits for the changes since the last save, and lets the runner end the instance (SV-9).
    pub(super) fn abandon_changes(&mut self, head: &Head, error: &Error) {
        tracing::error!(actor = %head.label(), %error, "an actor cannot be saved, so it returns to its last save");
        let undone =
            Error::new(error.reason(), format!("{}. The changes since the last save were undone", error.text()));
        self.record(head, |machine| machine.end(undone));
        self.ending = Some(Box::new(Ending::Unsavable(error.clone())));
    }
}

fn stopped(head: &Head) -> Error {
    Error::ActorStopped { text: format!("{} stopped before its state was saved", head.label()), may_have_run: true }
}

impl ActorSaves {
    /// Returns the reason why the state cannot be saved, if that ends the instance.
    pub(crate) fn fatal_error(&self) -> Option<Error> {
        match self.state.lock().ending.as_deref()? {
            Ending::Unsavable(error) => Some(error.clone()),
            Ending::Restart | Ending::Flushing { .. } => None,
        }
    }

    /// Replaces the instance before its next message.
    pub(crate) fn request_restart(&self) {
        self.lock().ending.get_or_insert_with(|| Box::new(Ending::Restart));
    }

    /// Returns whether the instance has to end or restart before its next message.
    #[inline]
    pub(crate) fn must_end(&self) -> bool {
        self.state.lock().ending.is_some()
    }

    /// Prepares the exit of the instance. Returns it unless it has to wait, in which case [`Self::take_exit`] returns it later.
    pub(crate) fn begin_exit(&self, head: &Head, exit: Exit) -> Option<Exit> {
        self.discard_open_sends(head, || stopped(head));
        let mut state = self.lock();
        let awaits_save = matches!(state.ending.take().as_deref(), Some(Ending::Restart));
        if exit.cause == ExitCause::Killed || !awaits_save && !state.awaits_sends() {
            return Some(exit);
        }
        state.ending = Some(Box::new(Ending::Flushing { exit, awaits_save }));
        drop(state);
        self.stop_saving(head);
        None
    }

    /// Returns the exit once it no longer has to wait. Otherwise the runner is woken when that may have changed.
    pub(crate) fn take_exit(&self) -> Option<Exit> {
        let mut state = self.lock();
        let awaits_save = matches!(state.ending.as_deref(), Some(Ending::Flushing { awaits_save: true, .. }));
        state.is_held = state.awaits_sends() || awaits_save && state.machine.is_saving();
        if state.is_held {
            return None;
        }
        match *state.ending.take()? {
            Ending::Flushing { exit, .. } => Some(exit),
            Ending::Unsavable(_) | Ending::Restart => None,
        }
    }

    /// Records that the actor has been dropped.
    pub(crate) fn end(&self, head: &Head) {
        // The actor's `Drop` may have sent something.
        self.seal_sends(head);
        self.stop_saving(head);
        self.close_sends(head, &stopped(head));
        self.encodings.clear();
    }

    /// Fails the replies and drops the messages that no save covers which is committed or in flight.
    fn stop_saving(&self, head: &Head) {
        let error = stopped(head);
        if self.workflow.is_strict() {
            // The handler did not finish, and a task may still send a reply that reveals its changes.
            self.end_strict_step();
        }
        self.workflow.close(&error);
        let mut state = self.lock();
        if state.machine.is_failing() {
            head.system.unsaved.lose(head);
        }
        state.record(head, |machine| machine.end(error));
        self.release(state, Some(head));
    }
}

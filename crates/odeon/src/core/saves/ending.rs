//! Ends the saves of an instance, and remembers why an instance has to end.

use super::{ActorSaves, SavesState};
use crate::{core::cell::Head, error::Error};
use bytes::Bytes;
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
    /// A handler was undone, but not its changes to the fields that are not saved (SV-11).
    Reset,
    /// It exits after its last messages have left (SN-5).
    Flushing(Exit),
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
            Ending::Reset | Ending::Flushing(_) => None,
        }
    }

    /// Replaces the actor's object before its next message.
    pub(crate) fn request_reset(&self) {
        self.lock().ending.get_or_insert_with(|| Box::new(Ending::Reset));
    }

    /// Keeps the saved fields for the next object.
    pub(crate) fn begin_reset(&self, fields: Bytes) {
        let mut state = self.lock();
        state.ending.take_if(|ending| matches!(**ending, Ending::Reset));
        state.reset_fields = Some(Box::new(fields));
    }

    /// Returns the fields that the starting object takes in place of the stored state, if the actor is being reset.
    pub(crate) fn reset_fields(&self) -> Option<Bytes> {
        self.lock().reset_fields.as_deref().cloned()
    }

    /// Returns whether the actor was being reset.
    pub(crate) fn end_reset(&self) -> bool {
        self.lock().reset_fields.take().is_some()
    }

    /// Returns whether the instance has to end or be reset before its next message.
    #[inline]
    pub(crate) fn must_end(&self) -> bool {
        self.state.lock().ending.is_some()
    }

    /// Prepares the exit of the instance. Returns it unless it has to wait, in which case [`Self::take_exit`] returns it later.
    pub(crate) fn begin_exit(&self, head: &Head, exit: Exit) -> Option<Exit> {
        self.discard_open_sends(head, || stopped(head));
        let mut state = self.lock();
        state.ending = None;
        if exit.cause == ExitCause::Killed || !state.awaits_sends() {
            return Some(exit);
        }
        state.ending = Some(Box::new(Ending::Flushing(exit)));
        drop(state);
        self.stop_saving(head);
        None
    }

    /// Returns the exit once it no longer has to wait. Otherwise the runner is woken when that may have changed.
    pub(crate) fn take_exit(&self) -> Option<Exit> {
        let mut state = self.lock();
        state.is_held = state.awaits_sends();
        if state.is_held {
            return None;
        }
        match *state.ending.take()? {
            Ending::Flushing(exit) => Some(exit),
            Ending::Unsavable(_) | Ending::Reset => None,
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

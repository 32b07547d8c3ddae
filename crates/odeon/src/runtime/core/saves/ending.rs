//! Ends the saves of an instance, and remembers why an instance has to end.

use super::{ActorSaves, SavePoint, SaveWaiter, SavesState};
use crate::{
    error::Error,
    runtime::core::cell::{AnyCell, Head},
};
use bytes::Bytes;
use odeon_protocol::ExitCause;
use std::sync::Arc;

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
    /// Its first handler has panicked, and its state is being deleted (SV-10).
    Erasing(ExitCause),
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
            Ending::Reset | Ending::Erasing(_) | Ending::Flushing(_) => None,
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

    /// Drops what the interrupted handler has sent, and keeps the cause for the exit that follows the deletion.
    pub(crate) fn begin_erasing(&self, head: &Head, cause: ExitCause) {
        self.discard_open_sends(head, || stopped(head));
        self.lock().ending = Some(Box::new(Ending::Erasing(cause)));
    }

    /// Makes the last save of an actor that is deleted. After a panic, it commits nothing that the interrupted handler has done.
    pub(crate) fn erase(&self, cell: &Arc<dyn AnyCell>, placeholder: Option<Vec<u8>>, waiter: SaveWaiter) {
        let state = Ok(placeholder.unwrap_or_default());
        if self.existence.is_in_first_handler() {
            let version = self.lock().finished;
            return self.save_version(cell, version.0, state, Some(waiter));
        }
        self.save(cell, state, SavePoint::AfterHandler, Some(waiter));
    }

    /// Prepares the exit of the instance. Returns it unless it has to wait, in which case [`Self::take_exit`] returns it later.
    pub(crate) fn begin_exit(&self, head: &Head, mut exit: Exit) -> Option<Exit> {
        self.discard_open_sends(head, || stopped(head));
        self.hurry_sends();
        let mut state = self.lock();
        if let Some(Ending::Erasing(cause)) = state.ending.take().map(|ending| *ending) {
            exit.cause = cause;
        }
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
            Ending::Unsavable(_) | Ending::Reset | Ending::Erasing(_) => None,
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
        match state.machine.is_failing() {
            // Such an actor has acknowledged none of its unsaved changes.
            true if self.policy.always => head.system.unsaved.forget(head),
            true => head.system.unsaved.lose(head),
            false => {}
        }
        state.record(head, |machine| machine.end(error));
        self.release(state, Some(head));
    }
}

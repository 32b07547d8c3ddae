//! Holds the replies of a durable actor until the commit (SV-3).

use super::{
    ActorSaves, LateAnswer, Locked, SavesState,
    machine::{Verdict, Version},
};
use crate::{
    error::panic_text,
    runtime::{
        core::{cell::Head, current, envelope::Envelope},
        system::SystemInner,
    },
};
use odeon_protocol::planted::{self, Fault};
use std::panic::{AssertUnwindSafe, catch_unwind};

impl ActorSaves {
    /// Returns whether the actor is about to be stopped (SV-8).
    #[inline]
    pub(crate) fn expects_stop(&self, system: &SystemInner) -> bool {
        (self.stop_notice.is_given() || system.unsaved.stop_notice.is_given()) && !planted::is(Fault::NoLastSave)
    }

    /// Returns whether the actor must take no messages for now. If so, it is woken when it may continue.
    pub(crate) fn holds_messages(&self, head: &Head) -> bool {
        (self.policy.always || self.workflow.is_present() || self.expects_stop(&head.system)) && {
            let mut state = self.lock();
            state.is_held = state.must_hold() && (self.policy.always || state.owed.len() > 0);
            state.is_held
        }
    }

    /// Calls `answer` once all changes so far are committed, or with an error once they cannot be.
    pub(crate) fn owe(&self, answer: LateAnswer) {
        let state = self.lock();
        let needs = state.machine.version();
        Self::owe_version(state, needs, answer);
    }

    pub(super) fn owe_version(mut state: Locked<'_>, needs: Version, answer: LateAnswer) {
        let error = match state.machine.verdict(needs) {
            Verdict::Wait if !planted::is(Fault::AnswerBeforeSave) => return state.owed.push(needs, answer),
            Verdict::Wait | Verdict::Send => None,
            Verdict::Fail(error) => Some(error),
        };
        drop(state);
        answer(error);
    }

    /// Completes a barrier, by dropping it, once the replies before it have left (SV-4).
    #[cold]
    pub(crate) fn end_fence(&self, fence: Envelope) {
        if !planted::is(Fault::FenceBeforeSave) {
            let complete = self.lock().owed.push_fence(fence);
            drop(complete);
        }
    }

    /// Unlocks, and sends the messages and then the replies that no longer wait (SN-1). `head` is `None` if the actor has been dropped.
    pub(super) fn release(&self, mut state: Locked<'_>, head: Option<&Head>) {
        let SavesState { machine, owed, capture, .. } = &mut *state;
        capture.take_if(|capture| !machine.needs_save(capture.version));
        let batch = owed.take_batch(machine);
        match head {
            Some(head) => self.send_committed(state, head),
            None => drop(state),
        }
        if batch.is_empty() {
            return;
        }
        // Actor references in a reply are bound to the current system when they are deserialized.
        let system = self.system.upgrade();
        let _here = system.as_ref().map(current::enter_system);
        for (answer, error) in batch {
            // Serializing a reply runs user code, and this thread may serve the whole process.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| answer(error))) {
                tracing::error!(panic = panic_text(&*panic), "sending a reply panicked");
            }
        }
        let fences = self.lock().owed.batch_sent();
        drop(fences);
    }
}

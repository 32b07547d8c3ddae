//! Builds the object of a durable actor again after an undo, because the handler may have changed fields that are not saved (SV-11).
//!
//! ```text
//!         undo          start        saved fields     started
//!   Live ──────▶ Fresh ───────▶ Starting ─────────────────────▶ Live
//! ```
//!
//! The cell keeps its name, its mailbox, its saves, its workflow, its subscriptions and its watches, so no message is lost or repeated.
//! The timers, tasks and children of the old object end, because `started` creates them again.

use super::{NextStep, RunningCell};
use crate::{
    data::key::in_any_spelling,
    error::{Error, Result, panic_text},
    runtime::core::{cell::CellPhase, saves::ActorSaves},
};
use odeon_protocol::ExitCause;
use std::panic::{AssertUnwindSafe, catch_unwind};

impl RunningCell<'_> {
    pub(super) fn reset(&mut self, saves: &ActorSaves) -> NextStep {
        self.advance_saves(saves);
        self.capture_if_slow(saves, true);
        if let Err(error) = self.discard_object(saves) {
            return self.fault(ExitCause::Failed(format!("the actor could not be reset after an undo: {error}")));
        }
        // The object's `Drop` may have sent something.
        saves.seal_sends(self.head);
        self.end_timers_tasks_and_children(false);
        self.forget_exits();
        saves.workflow.note_starting();
        self.body().phase = CellPhase::Fresh;
        NextStep::Go
    }

    /// Keeps the saved fields, and replaces the object with its arguments.
    fn discard_object(&self, saves: &ActorSaves) -> Result {
        let (codec, args) = self.first_args().ok_or_else(|| Error::other("its arguments are not available"))?;
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        saves.begin_reset(unsafe { self.task.fields() }?.into());
        // SAFETY: as above.
        let discard = || unsafe { self.task.discard(Some((codec, &args))) };
        in_any_spelling(|| catch_unwind(AssertUnwindSafe(discard)))
            .unwrap_or_else(|panic| Err(Error::other(panic_text(&*panic))))
    }

    /// Continues after the `started` hook of the new object.
    pub(super) fn finish_reset(&self, saves: &ActorSaves) {
        saves.may_change();
        self.end_workflow_step(None, None);
        saves.workflow.note_started();
        self.save_if_due();
    }
}

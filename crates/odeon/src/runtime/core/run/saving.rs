//! The steps of the message loop that save a durable actor.

use super::{NextStep, RunningCell, shedding::SHEDS};
use crate::{
    error::Error,
    runtime::{
        core::{
            envelope::{Envelope, MailboxEntry, MessageOrigin, MessageTable},
            handoff::HANDS_OFF,
            saves::{ActorSaves, IDLE_DUE, SAVE_DUE, WAITS_FOR_SAVES},
            workflow::Workflow,
        },
        supervision::{Returned, ReturnedBody},
        table::ActorTables,
    },
};
use odeon_protocol::ExitCause;
use parking_lot::Mutex;
use std::sync::atomic::Ordering;

impl RunningCell<'_> {
    /// Begins the workflow and the first save of an actor that has started. Fails if its state cannot be saved.
    #[cold]
    pub(super) fn start_saves(&self, saves: &ActorSaves) -> Result<(), Box<Error>> {
        // Either the state has never been saved, or `started` may have changed it.
        saves.may_change();
        if saves.workflow.is_strict() {
            // It has made a delivery or started a task, which others will rely on.
            saves.confirm_existence();
        }
        self.start_workflow(saves);
        saves.look_for_idleness(self.task);
        saves.end_step(self.head);
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        saves.defer_placeholder(self.task, || unsafe { self.task.state() });
        self.save_if_due();
        saves.fatal_error().map_or(Ok(()), |error| Err(Box::new(error)))
    }

    /// Saves the actor, unless the next message can share that save (SV-6).
    #[cold]
    pub(super) fn save_after(&self, handler: Option<&MessageTable>, saves: &ActorSaves) {
        saves.end_step(self.head);
        if saves.workflow.is_present() {
            self.end_workflow_step(handler, None);
        }
        let is_quick_change = |next: &Envelope| !next.table().is_builtin && !next.table().awaits && !next.table().reads;
        let shares = handler.is_some_and(|handler| handler.is_ask)
            && !self.head.kind.options.blocking
            && self.body().batch.first().and_then(MailboxEntry::envelope).is_some_and(is_quick_change)
            && saves.may_share_save();
        if !shares {
            self.save(saves);
        }
    }

    /// Reports a message of another process as handled after the commit. A tell is returned instead if its change is not saved (SV-3).
    #[cold]
    pub(super) fn report_after_commit(&self, saves: &ActorSaves, origin: MessageOrigin, table: &'static MessageTable) {
        if table.is_ask || table.reads {
            return saves.owe(Box::new(move |_| drop(origin)));
        }
        let to = self.head.address();
        saves.owe(Box::new(move |unsaved| {
            if let (Some(error), MessageOrigin::Remote(remote)) = (unsaved, origin) {
                let body = ReturnedBody::Consumed { type_id: table.type_id, name: table.name };
                remote.give_back(Returned { body, reason: error.reason(), text: error.text(), to, may_have_run: true });
            }
        }));
    }

    /// Returns the error with which the message is refused, if it is.
    #[cold]
    pub(super) fn before_handler(&self, saves: &ActorSaves, envelope: &Envelope) -> Option<Box<Error>> {
        if saves.workflow.is_present() {
            // The record already says that a managed message was handled, so nothing may be captured before its handler has run.
            if saves.workflow.is_managed() {
                return None;
            }
            if let Err(refusal) = Workflow::open(self.task, saves).admit_message(envelope) {
                return Some(Box::new(refusal));
            }
        } else if !envelope.table().reads
            && let Err(refusal) = saves.check_table_room()
        {
            return Some(Box::new(refusal));
        }
        if !envelope.table().reads
            && envelope.origin.local() != Some(self.head.serial)
            && let Err(refusal) = saves.check_serializable(self.head)
        {
            return Some(Box::new(refusal));
        }
        if saves.expects_stop(&self.head.system) {
            self.body().checks |= WAITS_FOR_SAVES;
        }
        self.capture_if_slow(saves, envelope.table().awaits);
        saves.begin_message();
        if !envelope.table().reads {
            saves.begin_handler();
        }
        None
    }

    pub(super) fn before_hook(&self, saves: &ActorSaves, awaits: bool) {
        self.capture_if_slow(saves, awaits);
        saves.may_change();
    }

    /// Lets earlier changes be saved while the next handler or hook waits or blocks (SV-5).
    pub(super) fn capture_if_slow(&self, saves: &ActorSaves, awaits: bool) {
        if awaits || self.head.kind.options.blocking {
            // SAFETY: this is the cell's runner (C-1), and nothing is parked.
            saves.capture(self.task, || unsafe { self.task.state() });
        }
    }

    #[inline]
    pub(super) fn save_if_due(&self) {
        if let Some(saves) = &self.head.saves {
            saves.end_step(self.head);
            self.save(saves);
        }
    }

    #[cold]
    fn save(&self, saves: &ActorSaves) {
        if saves.has_changed() {
            self.advance_saves(saves);
        }
    }

    /// Begins a save that is due, even if the actor has not changed since the last check.
    #[inline]
    pub(super) fn advance_saves(&self, saves: &ActorSaves) {
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        saves.save_if_due(self.task, || unsafe { self.task.state() });
    }

    /// Between two messages: saves the actor, deactivates it if it is idle, or lets it wait for its saves.
    #[cold]
    pub(super) fn reconcile_saves(&mut self) -> Option<NextStep> {
        let checks = self.body().checks;
        self.body().checks &= WAITS_FOR_SAVES | HANDS_OFF | SHEDS;
        let saves = self.head.saves.as_ref()?;
        saves.end_step(self.head);
        if checks & SAVE_DUE != 0 {
            if saves.workflow.is_present()
                && !saves.must_end()
                && let Some(next) = self.poll_workflow(saves)
            {
                return Some(next);
            }
            self.advance_saves(saves);
        }
        if saves.existence.is_unwanted()
            && let Some(next) = self.erase_unwanted(saves)
        {
            return Some(next);
        }
        if saves.must_end() {
            return Some(match saves.fatal_error() {
                Some(error) => self.fault(ExitCause::Failed(error.text())),
                None => self.reset(saves),
            });
        }
        if checks & IDLE_DUE != 0 {
            let is_quiet = saves.is_idle(self.head.handled.load(Ordering::Relaxed));
            let has_messages = !self.body().batch.is_empty() || self.head.load().0 > 0;
            if is_quiet && !has_messages && self.head.extra.lock().as_ref().is_none_or(|extra| extra.has_nothing()) {
                return Some(self.deactivate(saves));
            }
            saves.look_for_idleness(self.task);
        }
        if saves.tables.as_deref().is_some_and(|tables| self.poll_tables(saves, tables))
            || saves.holds_messages(self.head)
        {
            return Some(self.suspend());
        }
        if saves.workflow.may_hold_messages()
            && let Some(next) = self.wait_for_workflow(saves)
        {
            return Some(next);
        }
        if saves.workflow.has_stored_keys() { self.wait_for_key(saves) } else { None }
    }

    /// Returns whether messages have to wait for a flush.
    #[cold]
    fn poll_tables(&self, saves: &ActorSaves, tables: &Mutex<ActorTables>) -> bool {
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let fields = unsafe { self.task.tables() };
        let polled = tables.lock().poll(self.task, saves, &fields);
        if polled.has_changed || polled.holds_messages {
            self.save(saves);
        }
        polled.holds_messages
    }

    /// Deletes an actor whose messages were all refused or undone, unless it is about to handle another one (SV-10).
    fn erase_unwanted(&mut self, saves: &ActorSaves) -> Option<NextStep> {
        let has_messages = !self.body().batch.is_empty() || self.head.load().0 > 0;
        if has_messages || saves.fatal_error().is_some() || !Workflow::open(self.task, saves).erase_unwanted() {
            return None;
        }
        // The agent returns the waiting messages of a name whose instances keep stopping without any progress.
        self.head.handled.fetch_max(1, Ordering::Relaxed);
        Some(self.stop())
    }
}

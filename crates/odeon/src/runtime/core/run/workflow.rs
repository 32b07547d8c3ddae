//! The steps of the message loop for reminders, deliveries, tasks, keyed asks and deletion.

use super::{NextStep, RunningCell, shedding::deadline_of};
use crate::{
    clock,
    error::Error,
    runtime::core::{
        envelope::{Envelope, MessageTable},
        saves::{ActorSaves, SAVE_DUE, WAITS_FOR_SAVES},
        workflow::{self, Builtin, Checkpoint, DueWork, Request, Workflow, spellings},
    },
};
use odeon_cluster::workflow::WorkflowRequest;
use std::task::Context;

impl RunningCell<'_> {
    /// Continues with the loaded workflow, once the actor has started.
    pub(super) fn start_workflow(&self, saves: &ActorSaves) {
        if saves.workflow.is_present() || saves.policy.expire.is_some() {
            Workflow::open(self.task, saves).start();
            self.body().checks |= SAVE_DUE | WAITS_FOR_SAVES;
        }
        saves.workflow.note_started();
    }

    /// Prepares the workflow for the last save of an actor that stops.
    pub(super) fn stop_workflow(&self, saves: &ActorSaves) {
        if saves.workflow.is_present() {
            Workflow::open(self.task, saves).stop();
        }
    }

    /// Applies what a handler or hook has done to the workflow. `failure` is the error that a tell's handler has returned.
    pub(super) fn end_workflow_step(&self, handler: Option<&MessageTable>, failure: Option<&str>) {
        let Some(saves) = self.head.saves.as_ref().filter(|saves| saves.workflow.is_present()) else { return };
        let is_saved = saves.take_message_saved();
        // The saved part of the handler stands, so its message is neither returned nor repeated.
        let failure = failure.filter(|_| !is_saved);
        let mut workflow = Workflow::open(self.task, saves);
        handler.into_iter().for_each(|handler| workflow.note_added_tasks(handler));
        workflow.refuse_keyed(is_saved);
        let needs_poll = workflow.end_step(failure);
        self.body().checks |= if needs_poll { SAVE_DUE | WAITS_FOR_SAVES } else { WAITS_FOR_SAVES };
    }

    /// Sends and answers what is ready. Returns the next step if the actor stops because it is deleted.
    pub(super) fn poll_workflow(&mut self, saves: &ActorSaves) -> Option<NextStep> {
        let is_erased = Workflow::open(self.task, saves).poll();
        is_erased.then(|| self.stop())
    }

    /// Lets the actor wait while its table is flushed, its outbox is full and draining, or a reminder is being committed. Then runs that
    /// reminder.
    pub(super) fn wait_for_workflow(&mut self, saves: &ActorSaves) -> Option<NextStep> {
        // The previous message's save may have waited for the next one.
        self.save_if_due();
        if saves.workflow.is_flushing() && !saves.is_failing() {
            return Some(self.suspend());
        }
        if saves.workflow.is_full()
            && !saves.workflow.has_waiting_reminder()
            && let Some(next) = self.wait_for_room(saves)
        {
            return Some(next);
        }
        if !saves.workflow.has_waiting_reminder() {
            return None;
        }
        if !Workflow::open(self.task, saves).reminder_must_wait() {
            return Some(self.take_due_work());
        }
        self.advance_saves(saves);
        let holds = Workflow::open(self.task, saves).reminder_holds_messages();
        holds.then(|| self.suspend())
    }

    /// Waits if the full outbox would refuse the next message. Deliveries and releases do not wait, because they may make room.
    fn wait_for_room(&self, saves: &ActorSaves) -> Option<NextStep> {
        let next = match self.peek() {
            Ok(next) => next.filter(|next| !next.table().reads)?,
            Err(turn) => return Some(NextStep::Stop(turn)),
        };
        let needs_room = next.get::<Builtin>().is_none_or(|request| matches!(request.0, WorkflowRequest::Keyed { .. }));
        (needs_room && Workflow::open(self.task, saves).holds_messages()).then(|| self.suspend())
    }

    /// Waits until the idempotency key of the next message is looked up (WF-15). The message stays in the mailbox meanwhile.
    pub(super) fn wait_for_key(&self, saves: &ActorSaves) -> Option<NextStep> {
        let next = match self.peek() {
            Ok(next) => next?,
            Err(turn) => return Some(NextStep::Stop(turn)),
        };
        let keys_of = |envelope: &Envelope| match envelope.get()? {
            Builtin(WorkflowRequest::Keyed { key, message }) => Some(spellings(key, message)),
            Builtin(_) => None,
        };
        let keys = keys_of(next)?;
        let later = self.body().batch.iter().skip(1).filter_map(|entry| keys_of(entry.envelope()?));
        if Workflow::open(self.task, saves).has_looked_up(keys, later) {
            return None;
        }
        let deadline = self.body().batch.iter_mut().next().and_then(deadline_of);
        if deadline.is_some_and(|deadline| deadline.as_nanos() <= clock::coarse()) {
            return None;
        }
        // The previous message's save may have waited for the next one.
        self.save_if_due();
        Some(self.suspend())
    }

    #[cold]
    pub(super) fn refuse(&self, envelope: Envelope, error: Error) -> NextStep {
        self.body().doing = None;
        self.head.system.give_back(self.head.address(), envelope, &error);
        self.save_if_due();
        NextStep::Go
    }

    /// Handles the built-in message.
    pub(super) fn take_request(&mut self, mut envelope: Envelope) -> NextStep {
        if envelope.table().is_ask && self.is_late(&mut envelope) {
            return NextStep::Go;
        }
        let Some(request) = Request::unpack(envelope) else { return NextStep::Go };
        let Some(saves) = &self.head.saves else {
            let envelope = workflow::take_without_state(self.task, request);
            return envelope.map_or(NextStep::Go, |envelope| self.handle_made(envelope));
        };
        let admitted = Workflow::open(self.task, saves).take(request);
        let Some((envelope, job)) = admitted else {
            saves.existence.refuse_message();
            self.body().checks |= SAVE_DUE | WAITS_FOR_SAVES;
            return NextStep::Go;
        };
        self.capture_if_slow(saves, envelope.table().awaits);
        saves.begin_message();
        saves.begin_handler();
        Workflow::open(self.task, saves).begin(job);
        self.handle_made(envelope)
    }

    /// Runs one reminder, the handler for one task's outcome or the `returned` hook for one delivery, or lets the actor expire.
    pub(super) fn take_due_work(&mut self) -> NextStep {
        let Some(saves) = &self.head.saves else { return NextStep::Go };
        self.body().checks |= SAVE_DUE;
        let work = Workflow::open(self.task, saves).take_tick();
        match work {
            None => NextStep::Go,
            Some(DueWork::Returned { may_be_retry }) => {
                // Only a retry pays for the copy of the state with which the hook's error is saved.
                let before = may_be_retry.then(|| self.checkpoint(saves)).flatten();
                self.before_hook(saves, self.head.kind.async_hooks.returned);
                let returned = Workflow::open(self.task, saves).begin_returned(before);
                let Some(returned) = returned else { return NextStep::Go };
                // SAFETY: this is the cell's runner (C-1), and nothing is parked.
                let step = unsafe { self.task.returned(returned, self.scratch, &mut Context::from_waker(self.waker)) };
                self.after(step)
            }
            Some(work @ (DueWork::Reminder { awaits } | DueWork::TaskOutcome { awaits })) => {
                let before = self.checkpoint(saves);
                self.capture_if_slow(saves, awaits);
                saves.confirm_existence();
                saves.begin_handler();
                let envelope = match work {
                    DueWork::TaskOutcome { .. } => Workflow::open(self.task, saves).begin_task_outcome(before),
                    _ => Workflow::open(self.task, saves).begin_reminder(before),
                };
                envelope.map_or(NextStep::Go, |envelope| self.handle_made(envelope))
            }
        }
    }

    /// Returns the actor's present fields, unless they cannot be saved. The handler's transaction and the next save reuse them.
    fn checkpoint(&self, saves: &ActorSaves) -> Option<Box<Checkpoint>> {
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let fields = saves.encodings.current().or_else(|| unsafe { self.task.fields() }.ok().map(Into::into))?;
        if let Some(tables) = &saves.tables {
            // SAFETY: as above.
            let fields = unsafe { self.task.tables() };
            tables.lock().note_save(&fields).ok()?;
        }
        saves.encodings.set_current(fields.clone());
        Some(Checkpoint::new(saves.versions().0, fields))
    }

    /// Saves why the handler of a reminder or an outcome, or a `returned` hook, ends the actor, for the next instance and for operators.
    ///
    /// The save has the state and the version from before the handler, so it releases none of the handler's replies.
    pub(super) fn abort_workflow_step(&self, error: &str) {
        let Some(saves) = self.head.saves.as_ref().filter(|saves| saves.workflow.is_managed()) else { return };
        let state = Workflow::open(self.task, saves).abort_step(error);
        if let Some((version, state)) = state {
            saves.save_version(self.task, version, Ok(state), None);
        }
    }
}

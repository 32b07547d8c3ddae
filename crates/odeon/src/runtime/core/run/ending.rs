//! Handles panics, restarts and the exit of an actor.

use super::{CellTurn, NextStep, RunningCell};
use crate::{
    clock,
    error::{Error, panic_text},
    runtime::{
        core::{
            cell::{self, CellPhase, CellState, Entries, Head, RESUME, push},
            envelope::{Envelope, MailboxEntry},
            handoff::{self, HANDS_OFF, HANDS_OFF_IF_FREE},
            saves::{ActorSaves, Exit, SavePoint},
            scheduler,
            timers::Later,
        },
        live::watch,
        supervision::ChildExited,
    },
};
use odeon_protocol::{
    Address, ExitCause, Reason,
    control::WireCodec,
    planted::{self, Fault},
};
use std::{
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    task::Context,
};

impl RunningCell<'_> {
    #[cold]
    pub(super) fn panicked(&mut self, text: String) -> NextStep {
        let doing = self.body().doing.take();
        self.head.note_panic(doing.map_or("a hook", |table| table.name), &text);
        let said = format!("panicked: {text}");
        mem::take(&mut self.current().reply).fail(Error::Handler(format!("{} {said}", self.head.label())));
        if let Some(table) = doing {
            if !table.is_ask {
                self.give_consumed_back(table, Reason::Failed, &said);
            }
            self.settle(table);
        }
        self.abort_workflow_step(&said);
        match self.body().phase {
            CellPhase::Starting => self.not_started(Error::StartFailed(format!("{}: {said}", self.head.label()))),
            CellPhase::Stopping => self.finish(ExitCause::Panicked(text), None),
            CellPhase::Deactivating => self.give_up_grant(ExitCause::Panicked(text)),
            _ => match self.head.saves.as_ref().filter(|saves| saves.existence.is_in_first_handler()) {
                Some(saves) => self.erase_after_panic(saves, ExitCause::Panicked(text)),
                None => self.fault(ExitCause::Panicked(text)),
            },
        }
    }

    /// Deletes an actor whose first message has caused a panic, instead of restarting it (SV-10).
    fn erase_after_panic(&mut self, saves: &ActorSaves, cause: ExitCause) -> NextStep {
        // Dropping the interrupted handler may send something, which must be discarded with the rest.
        drop(self.body().parked.take());
        saves.begin_erasing(self.head, cause);
        saves.workflow.note_erasing();
        self.close_mailbox(|| Error::ActorStopped { text: self.head.label(), may_have_run: false });
        self.body().phase = CellPhase::Stopping;
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let step = unsafe { self.task.stopping(self.scratch, &mut Context::from_waker(self.waker)) };
        self.after(step)
    }

    /// Runs between two messages. Stops the actor if it has to hand its name over to the next instance and is ready to.
    #[cold]
    pub(super) fn hand_off_if_ready(&mut self) -> Option<NextStep> {
        if self.body().checks & HANDS_OFF_IF_FREE != 0 {
            self.body().checks &= !HANDS_OFF_IF_FREE;
            if self.head.is_free() {
                handoff::order(self.task);
                self.body().checks |= HANDS_OFF;
            } else {
                self.head.system.backend().move_declined(self.head.serial);
            }
        }
        let must_end = || self.head.saves.as_ref().is_some_and(|saves| saves.must_end());
        if self.body().checks & HANDS_OFF == 0 || handoff::waits(self.task) || must_end() {
            return None;
        }
        // A pipe ends after it has queued its output, so this has to be checked first.
        let awaits_pipes = handoff::awaits_pipes(self.task);
        let takes_outputs = handoff::takes_outputs(self.head);
        let is_own = |entry: &MailboxEntry| match entry {
            MailboxEntry::Piped(_) => takes_outputs,
            other => matches!(other, MailboxEntry::Returned(_) | MailboxEntry::ChildExited(_)),
        };
        let take_own = |entries: &mut Entries| entries.extract(is_own).next();
        let own = take_own(&mut self.body().batch).or_else(|| take_own(&mut self.head.inbox.lock().queue));
        if let Some(entry) = own {
            return Some(self.take(entry));
        }
        if awaits_pipes {
            self.head.saves.iter().for_each(|saves| self.advance_saves(saves));
            return Some(self.suspend());
        }
        let has_stop = |entries: &mut Entries| entries.iter_mut().any(|entry| matches!(entry, MailboxEntry::Stop));
        // A system that stops orders the hand-over when there is no more time for the queue.
        if !self.head.system.is_stopping()
            && (has_stop(&mut self.body().batch) || has_stop(&mut self.head.inbox.lock().queue))
        {
            // The actor will have no next instance. It stops after its queued messages, as it was told to.
            self.body().checks &= !HANDS_OFF;
            return None;
        }
        if let Some(saves) = self.head.saves.as_ref().filter(|saves| saves.has_unsent_changes())
            && !planted::is(Fault::NoLastSave)
        {
            // An actor that cannot be saved has to find that out while its mailbox is open, so that it can keep running.
            // SAFETY: this is the cell's runner (C-1), and nothing is parked.
            saves.save(self.task, unsafe { self.task.state() }, SavePoint::AfterHandler, None);
            if handoff::waits(self.task) || saves.must_end() {
                return None;
            }
        }
        Some(self.run_stopping())
    }

    pub(super) fn stop(&mut self) -> NextStep {
        self.body().told_to_stop = true;
        self.run_stopping()
    }

    fn run_stopping(&mut self) -> NextStep {
        let head = self.head;
        self.close_mailbox(|| Error::ActorStopped { text: head.label(), may_have_run: false });
        self.body().phase = CellPhase::Stopping;
        if let Some(saves) = &head.saves {
            saves.hurry_sends();
            // An actor that moves also waits for its tasks before the last save.
            self.before_hook(saves, head.kind.async_hooks.stopping || head.is_moving_away());
            self.stop_workflow(saves);
        }
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let step = unsafe { self.task.stopping(self.scratch, &mut Context::from_waker(self.waker)) };
        self.after(step)
    }

    /// Closes the mailbox. The remaining messages go to the backend or are returned (LF-2). The error is only built if it is needed.
    fn close_mailbox(&self, why: impl FnOnce() -> Error) {
        if self.head.inbox.lock().is_closed() {
            return;
        }
        let mut close = || self.close();
        if self.head.recorded {
            self.head.system.backend().stopping(self.task, &why(), &mut close);
            return;
        }
        let left = close();
        if left.is_empty() {
            return;
        }
        let why = why();
        for envelope in left {
            self.head.system.give_back(self.head.address(), envelope, &why);
        }
    }

    fn close(&self) -> Vec<Envelope> {
        let mut left = Vec::new();
        let (queue, waiters) = self.head.close();
        waiters.into_iter().for_each(|(_, waker)| waker.wake());
        for entries in [mem::take(&mut self.body().batch), queue] {
            entries.drain(|entry| match entry {
                MailboxEntry::Message(envelope) => left.push(envelope),
                MailboxEntry::Timed(timed) => left.push(timed.0),
                MailboxEntry::Piped(output) => left.push(*output),
                MailboxEntry::Stop => self.body().told_to_stop = true,
                MailboxEntry::Returned(_) | MailboxEntry::ChildExited(_) | MailboxEntry::Tick(_) => {}
            });
        }
        left
    }

    /// Handles a panic or a hook's error by restarting or stopping the actor.
    pub(super) fn fault(&mut self, cause: ExitCause) -> NextStep {
        if self.head.identity.is_none()
            && let Some(backoff) = self.may_restart()
        {
            return self.restart(backoff);
        }
        self.finish(cause, None)
    }

    /// Returns the backoff before a restart, or `None` if the actor may not restart.
    fn may_restart(&self) -> Option<u64> {
        let mut extra = self.head.extra.lock();
        let extra = extra.as_mut()?;
        extra.args.as_ref()?;
        let policy = extra.policy.as_ref().map_or(self.head.kind.options.restart, |policy| policy.restart);
        extra.restarts.allow(policy, clock::fine())
    }

    fn restart(&mut self, backoff: u64) -> NextStep {
        let args = self.head.with_extra(|extra| extra.args.clone());
        self.release_resources(false);
        self.forget_exits();
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let again = catch_unwind(AssertUnwindSafe(|| unsafe {
            self.task.discard(args.as_deref().map(|args| (WireCodec::Postcard, args)))
        }));
        if let Err(panic) = &again {
            self.head.note_panic("the drop of the actor", &panic_text(&**panic));
        }
        if !matches!(again, Ok(Ok(()))) {
            return self.finish(ExitCause::Failed("the actor could not be restarted".to_owned()), None);
        }
        self.head.system.counters.restarts.fetch_add(1, Ordering::Relaxed);
        tracing::info!(actor = %self.head.label(), rest_ms = backoff / 1_000_000, "restarting an actor");
        self.body().phase = CellPhase::BackingOff;
        let task = Arc::downgrade(self.task);
        let resume = Later::new(move || {
            if let Some(task) = task.upgrade() {
                task.head().signals.fetch_or(RESUME, Ordering::SeqCst);
                scheduler::wake_any(&task);
            }
        });
        self.head.system.timers.arm(clock::fine() + backoff, resume);
        NextStep::Go
    }

    pub(super) fn not_started(&mut self, error: Error) -> NextStep {
        if self.is_reactivated() || self.head.saves.as_ref().is_some_and(|saves| saves.end_reset()) {
            // The start is repeated under a new grant, and that one reports its failure to the senders.
            tracing::debug!(actor = %self.head.label(), %error, "an actor could not be reactivated");
            return self.give_up_grant(ExitCause::Stopped);
        }
        let again = self.head.extra.lock().as_ref().is_some_and(|extra| !extra.restarts.is_empty());
        if again && self.head.identity.is_none() && !matches!(error, Error::NotFound) {
            return self.fault(error.to_start_failure(None));
        }
        tracing::debug!(actor = %self.head.label(), %error, "an actor failed to start");
        let error = match error {
            Error::NotFound | Error::StartFailed(_) => error,
            other => Error::StartFailed(format!("{}: {other}", self.head.label())),
        };
        let cause = error.to_start_failure(self.head.identity.as_ref().map(|identity| &*identity.name));
        self.finish(cause, Some(error))
    }

    /// Ends the instance. A durable one first lets the messages of its last commits leave (SN-5).
    pub(super) fn finish(&mut self, cause: ExitCause, failure: Option<Error>) -> NextStep {
        let Some(saves) = &self.head.saves else { return self.exit(cause, failure) };
        // Dropping an interrupted handler may send something, which must be discarded with the rest.
        drop(self.body().parked.take());
        match saves.begin_exit(self.head, Exit { cause, failure }) {
            Some(Exit { cause, failure }) => self.exit(cause, failure),
            None => {
                self.body().phase = CellPhase::Flushing;
                NextStep::Go
            }
        }
    }

    pub(super) fn step_while_flushing(&mut self) -> NextStep {
        match self.head.saves.as_ref().and_then(|saves| saves.take_exit()) {
            Some(Exit { cause, failure }) => self.exit(cause, failure),
            None => self.suspend(),
        }
    }

    /// Drops the actor and its context, and notifies the backend and the parent.
    fn exit(&mut self, cause: ExitCause, failure: Option<Error>) -> NextStep {
        drop(self.body().parked.take());
        if self.body().sampled.is_some() {
            self.end_sample();
        }
        if let Some(table) = self.body().doing.take().filter(|table| !table.is_ask) {
            self.give_consumed_back(table, Reason::ActorStopped, &format!("{cause} while handling {}", table.name));
        }
        let head = self.head;
        let stopped = |may_have_run| Error::ActorStopped { text: format!("{}: {cause}", head.label()), may_have_run };
        self.close_mailbox(|| failure.clone().unwrap_or_else(|| stopped(false)));
        let mut current = mem::take(self.current());
        if current.reply.slot().is_some() {
            mem::take(&mut current.reply).fail(stopped(true));
        }
        drop(current);
        // SAFETY: this is the cell's runner (C-1), and nothing is parked any more.
        let discarded = catch_unwind(AssertUnwindSafe(|| unsafe { self.task.discard(None) }));
        if let Err(panic) = discarded {
            self.head.note_panic("the drop of the actor", &panic_text(&*panic));
        }
        self.body().phase = CellPhase::Ended;
        self.head.inbox.lock().state = CellState::Dead;
        let system = &self.head.system;
        system.registry.remove(self.head.serial);
        if let Some(saves) = &self.head.saves {
            saves.end(self.head);
        }
        self.release_resources(cause == ExitCause::Killed);
        let told_to_stop = self.body().told_to_stop;
        let ended = || system.backend().ended(self.task, &cause, failure.as_ref(), told_to_stop);
        let is_final = !self.head.recorded || ended();
        tell_parent_and_watchers(self.head, cause, is_final);
        system.ended();
        NextStep::Stop(CellTurn::Rest)
    }

    /// Stops the tasks, timers, watches, subscriptions and anonymous children of this instance. The actor gets no more notifications about them.
    pub(super) fn release_resources(&self, kill: bool) {
        let interests = match &mut *self.head.extra.lock() {
            Some(extra) => extra.live.as_mut().map(|live| mem::take(&mut live.interests)),
            None => return,
        };
        drop(interests);
        self.end_timers_tasks_and_children(kill);
    }

    pub(super) fn end_timers_tasks_and_children(&self, kill: bool) {
        let system = &self.head.system;
        let (tasks, children, away) = {
            let Some(extra) = &mut *self.head.extra.lock() else { return };
            extra.timers.clear();
            extra.away.iter().for_each(|child| system.backend().disown(self.head.serial, *child));
            (mem::take(&mut extra.tasks), mem::take(&mut extra.children), mem::take(&mut extra.away))
        };
        tasks.iter().for_each(tokio::task::AbortHandle::abort);
        let living = children.into_iter().filter_map(|serial| system.registry.get(serial));
        for child in living.filter(|child| child.head().identity.is_none()) {
            cell::end(&child, kill);
        }
        for place in away {
            let address = if place.serial.is_troupe() { Address::Troupe(place) } else { Address::Direct(place) };
            system.backend().end(address, kill);
        }
    }

    /// Drops the queued child exits that were meant for the previous instance.
    pub(super) fn forget_exits(&self) {
        let is_exit = |entry: &MailboxEntry| matches!(entry, MailboxEntry::ChildExited(_));
        self.body().batch.extract(is_exit).for_each(drop);
        self.head.inbox.lock().queue.extract(is_exit).for_each(drop);
    }
}

/// Notifies the watchers. Notifies the parent too, unless a successor continues or the backend notifies it (LF-1).
fn tell_parent_and_watchers(head: &Head, cause: ExitCause, is_final: bool) {
    let system = &head.system;
    let (remote, live) =
        head.extra.lock().as_mut().map_or((None, None), |extra| (extra.remote_parent, extra.live.take()));
    if let Some(live) = live {
        watch::notify(head, live.watchers, &cause);
    }
    if let Some(parent) = remote.filter(|_| is_final) {
        system.backend().child_ended(parent, head.address(), &cause);
    }
    let Some(parent) = system.registry.get(head.parent) else { return };
    parent.head().with_extra(|extra| {
        // An unlisted child belongs to an earlier instance of the parent. Queue under the lock, because a restart drops earlier exits.
        if extra.children.remove(&head.serial) && is_final {
            let exit = Box::new(ChildExited { child: head.address(), cause });
            let _ = push(&parent, MailboxEntry::ChildExited(exit), true);
        }
    });
}

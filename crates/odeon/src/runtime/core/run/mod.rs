//! The message loop and the lifecycle of an actor.
//!
//! - **LF-1.** A parent is notified of a child's exit once, after the child's actor and context have been dropped.
//! - **LF-2.** If a cell has a record outside the core, the messages that remain in its mailbox are passed to
//!   [`Names::stopping`](crate::runtime::backend::Names::stopping). Otherwise they are returned to their senders.

mod deactivation;
mod ending;
mod reset;
mod sampling;
mod saving;
mod shedding;
mod workflow;

pub(crate) use deactivation::{RELEASE, Reactivation, reloaded, take_reloaded};

use super::{
    activity::{HandlerCounters, Resumes},
    cell::{CellBody, CellPhase, CellState, Head, KILLED, RESUME},
    current,
    envelope::{Envelope, MailboxEntry, MessageOrigin, MessageTable},
    grace,
    handoff::{HANDS_OFF, HANDS_OFF_IF_FREE},
    reply::{self, ReplyHandle},
    saves::{self, IDLE_DUE, SAVE_DUE},
    scheduler::{self, RunnerSeat, Task, schedule_last},
    scratch::{PollStep, Scratch, StepEnd},
    timers,
    workflow::WORKFLOW_TICK,
};
use crate::{
    clock,
    error::panic_text,
    runtime::supervision::{Returned, ReturnedBody},
};
use odeon_protocol::{ExitCause, Reason};
use std::{
    mem::{self, ManuallyDrop},
    panic::{AssertUnwindSafe, catch_unwind},
    ptr::{self, NonNull},
    sync::{Arc, atomic::Ordering},
    task::{Context, Waker},
    time::{Duration, Instant},
};

/// After a turn above the first limit, the next turn has fewer messages. After a turn below the second limit, it has more.
const TURN_LONG: Duration = Duration::from_micros(100);
const TURN_SHORT: Duration = Duration::from_micros(25);
/// The maximum number of messages in one turn.
const QUANTUM_MAX: u16 = 256;
/// When a batch is taken, one waiting sender is woken for this many messages.
const WAKE_ONE_IN: usize = 16;

/// Runs a cell of a `blocking` type on the blocking thread pool.
pub(crate) fn run_blocking(task: Task) {
    let tokio = task.head().system.tokio.clone();
    drop(tokio.spawn_blocking(move || {
        run(task, None);
    }));
}

/// What happens to a cell after its turn.
enum CellTurn {
    /// The cell is idle or suspended, as its state records.
    Rest,
    /// The cell is queued again behind the others.
    Again,
}

/// Runs one turn of a cell. Returns whether the cell has more work.
pub(crate) fn run(task: Task, seat: Option<&RunnerSeat>) -> bool {
    // SAFETY: the waker is never dropped, so the reference count of `task` is unchanged. It is used only while `task` lives.
    let waker = ManuallyDrop::new(unsafe { ptr::read(&raw const task) }.waker());
    let turn = scheduler::with_scratch(|scratch| {
        let head = task.head();
        let _here = current::enter_handler(head);
        if let Some(seat) = seat {
            seat.serial.store(head.serial.0, Ordering::Relaxed);
        }
        let counters = seat.map_or(&*head.system.scheduler.unseated, |seat| &seat.counters);
        counters.refresh();
        let cell = Arc::as_ptr(&task).cast();
        let mut running = RunningCell { task: &task, cell, head, waker: &waker, scratch, seat, counters };
        let turn = running.turn();
        if let Some(seat) = seat {
            seat.serial.store(0, Ordering::Relaxed);
            seat.message.store(ptr::null_mut(), Ordering::Relaxed);
        }
        turn
    });
    let again = matches!(turn, CellTurn::Again);
    if again {
        schedule_last(task);
    }
    again
}

struct RunningCell<'a> {
    task: &'a Task,
    /// The address of the cell in `task`. Finding it takes seven instructions, so it is done once for each turn.
    cell: *const (),
    head: &'a Head,
    waker: &'a Waker,
    scratch: &'a mut Scratch,
    seat: Option<&'a RunnerSeat>,
    counters: &'a HandlerCounters,
}

/// Whether a cell's turn continues after a step.
enum NextStep {
    Go,
    Stop(CellTurn),
}

impl RunningCell<'_> {
    #[expect(clippy::mut_from_ref, reason = "only the runner of the cell calls it, and lets go before it calls others")]
    fn body(&self) -> &mut CellBody {
        // SAFETY: this thread has set the state to `Running` (C-1), and no reference is kept across calls.
        unsafe { &mut *self.head.body.get() }
    }

    #[expect(clippy::mut_from_ref, reason = "as above")]
    fn current(&self) -> &mut current::CurrentMessage {
        // SAFETY: C-1, as above.
        unsafe { self.head.current() }
    }

    fn turn(&mut self) -> CellTurn {
        {
            let mut inbox = self.head.inbox.lock();
            if inbox.state == CellState::Dead {
                return CellTurn::Rest;
            }
            inbox.state = CellState::Running;
            let body = self.body();
            // Take the first batch under the same lock, unless other work has priority.
            if inbox.waiters.is_none()
                && body.batch.is_empty()
                && body.parked.is_none()
                && body.phase == CellPhase::Live
            {
                body.batch.refill_from(&mut inbox.queue);
            }
        }
        // The clock is read only for actors that used up their last turn.
        let timed = mem::take(&mut self.body().timed) && self.seat.is_some();
        let began = timed.then(Instant::now);
        let mut left = self.body().quantum;
        loop {
            if let NextStep::Stop(turn) = self.step() {
                return turn;
            }
            left -= 1;
            if left == 0 || self.seat.is_some_and(|seat| seat.hurry.load(Ordering::Relaxed)) {
                return self.turn_over(began, left > 0);
            }
        }
    }

    /// Ends a turn that was used up, and adapts the length of the next turn to the duration of this one.
    #[inline(never)]
    fn turn_over(&self, began: Option<Instant>, hurried: bool) -> CellTurn {
        let body = self.body();
        body.timed = true;
        let taken = began.map(|began| began.elapsed());
        if hurried || taken.is_some_and(|taken| taken > TURN_LONG) {
            body.quantum = (body.quantum / 2).max(1);
        } else if taken.is_some_and(|taken| taken < TURN_SHORT) {
            body.quantum = (body.quantum * 2).min(QUANTUM_MAX);
        }
        self.head.inbox.lock().state = CellState::Queued;
        CellTurn::Again
    }

    /// Polls a parked future, advances the lifecycle, or handles one entry of the mailbox.
    #[inline(always)]
    fn step(&mut self) -> NextStep {
        if self.head.signals.load(Ordering::Relaxed) != 0
            && let Some(next) = self.check_signals()
        {
            return next;
        }
        if self.head.identity.is_some() && self.head.system.gate.holds(self.task) {
            return self.suspend();
        }
        if self.body().parked.is_some() {
            return self.resume();
        }
        if self.body().phase != CellPhase::Live {
            return self.step_while_not_live();
        }
        if self.body().checks != 0
            && let Some(next) = self.hand_off_if_ready().or_else(|| self.reconcile_saves()).or_else(|| self.shed())
        {
            return next;
        }
        let entry = match self.body().batch.take_in_place() {
            Some(entry) => entry,
            None => match self.take_batch() {
                Ok(entry) => entry,
                Err(turn) => return NextStep::Stop(turn),
            },
        };
        // SAFETY: this step owns the entry, and its memory stays valid. The batch is not refilled before the next step, and it is
        // released only when the actor exits, which happens after the entry was read.
        unsafe {
            match &mut *entry.as_ptr() {
                MailboxEntry::Message(envelope) if !envelope.table().is_builtin => self.handle(envelope),
                _ => self.take(entry.read()),
            }
        }
    }

    /// Polls the parked future.
    #[inline(never)]
    fn resume(&mut self) -> NextStep {
        let Some(parked) = self.body().parked.take() else { return NextStep::Go };
        self.publish_handler(self.body().doing);
        let polled = match self.body().sampled.as_mut().and_then(Resumes::count) {
            Some(weight) => self.poll_timed(parked, weight),
            None => parked.poll(&mut Context::from_waker(self.waker)),
        };
        match polled {
            Ok(step) => {
                if self.body().sampled.is_some() {
                    self.end_sample();
                }
                self.after(step)
            }
            Err(parked) => {
                self.body().parked = Some(parked);
                self.suspend()
            }
        }
    }

    /// Tells the monitor which handler this thread runs, for its warning about blocked threads. `None` stands for a hook.
    fn publish_handler(&self, table: Option<&'static MessageTable>) {
        if let Some(seat) = self.seat {
            seat.message.store(table.map_or(ptr::null(), ptr::from_ref).cast_mut(), Ordering::Relaxed);
        }
    }

    #[inline(never)]
    fn step_while_not_live(&mut self) -> NextStep {
        self.publish_handler(None);
        match self.body().phase {
            CellPhase::Fresh => {
                self.body().phase = CellPhase::Starting;
                // SAFETY: this is the cell's runner (C-1), and nothing is parked.
                let step = unsafe { self.task.begin(self.scratch, &mut Context::from_waker(self.waker)) };
                self.after(step)
            }
            CellPhase::Live => NextStep::Go,
            CellPhase::BackingOff => self.suspend(),
            CellPhase::Deactivated => self.step_while_deactivated(),
            CellPhase::Reloading => self.step_while_reloading(),
            CellPhase::Flushing => self.step_while_flushing(),
            CellPhase::Starting | CellPhase::Stopping | CellPhase::Deactivating | CellPhase::Ended => {
                NextStep::Stop(CellTurn::Rest)
            }
        }
    }

    #[cold]
    fn check_signals(&mut self) -> Option<NextStep> {
        let signals = self.head.signals.fetch_and(KILLED, Ordering::SeqCst);
        self.body().checks |= signals & (SAVE_DUE | IDLE_DUE | HANDS_OFF | HANDS_OFF_IF_FREE | RELEASE);
        if signals & KILLED != 0 {
            return Some(self.finish(ExitCause::Killed, None));
        }
        if signals & RESUME != 0 && self.body().phase == CellPhase::BackingOff {
            self.body().phase = CellPhase::Fresh;
        }
        None
    }

    /// Suspends the cell until its parked future is woken, its backoff ends or the gate opens.
    fn suspend(&self) -> NextStep {
        let mut inbox = self.head.inbox.lock();
        if inbox.state == CellState::Notified || self.head.killed() {
            inbox.state = CellState::Queued;
            return NextStep::Stop(CellTurn::Again);
        }
        inbox.state = CellState::Suspended;
        // This may take long, and senders that find room now must not wait for it.
        if inbox.waiters.is_some() {
            let room = self.head.kind.options.mailbox.saturating_sub(inbox.queue.len());
            let woken = inbox.waiters.as_mut().map(|waiters| waiters.take(room));
            drop(inbox);
            woken.into_iter().flatten().for_each(|(_, waker)| waker.wake());
        }
        NextStep::Stop(CellTurn::Rest)
    }

    /// Fills the empty batch and takes its first entry in place.
    #[inline(never)]
    fn take_batch(&self) -> Result<NonNull<MailboxEntry>, CellTurn> {
        self.fill_batch()?;
        self.body().batch.take_in_place().ok_or(CellTurn::Again)
    }

    /// Returns the next entry if it is a message, or ends the turn because there is none.
    fn peek(&self) -> Result<Option<&Envelope>, CellTurn> {
        if self.body().batch.is_empty() {
            self.fill_batch()?;
        }
        Ok(self.body().batch.first().and_then(MailboxEntry::envelope).filter(|next| !next.is_fence()))
    }

    /// Fills the empty batch, or ends the turn because the mailbox is empty too.
    #[inline(always)]
    fn fill_batch(&self) -> Result<(), CellTurn> {
        loop {
            let mut inbox = self.head.inbox.lock();
            let taken = inbox.queue.len();
            if taken == 0 && inbox.waiters.is_none() {
                // Signals are set before the lock is taken, so a signal that arrived since the last check is visible here.
                if self.head.signals.load(Ordering::Relaxed) != 0 {
                    inbox.state = CellState::Queued;
                    return Err(CellTurn::Again);
                }
                inbox.state = CellState::Idle;
                let queue = mem::take(&mut inbox.queue);
                let batch = mem::take(&mut self.body().batch);
                drop(inbox);
                queue.recycle();
                batch.recycle();
                return Err(CellTurn::Rest);
            }
            self.body().batch.refill_from(&mut inbox.queue);
            // Wake some of the senders. Wake all of them before the mailbox becomes idle, so that none waits forever.
            let count = if taken == 0 { usize::MAX } else { (taken / WAKE_ONE_IN).max(1) };
            let woken = inbox.waiters.as_mut().map(|waiters| waiters.take(count));
            if inbox.waiters.as_ref().is_some_and(|waiters| waiters.len() == 0) {
                inbox.waiters = None;
            }
            drop(inbox);
            woken.into_iter().flatten().for_each(|(_, waker)| waker.wake());
            if taken > 0 {
                return Ok(());
            }
        }
    }

    /// Handles an entry that cannot be handled in place in the batch.
    #[inline(never)]
    fn take(&mut self, entry: MailboxEntry) -> NextStep {
        self.publish_handler(None);
        let mut cx = Context::from_waker(self.waker);
        if let Some(saves) = &self.head.saves {
            match &entry {
                MailboxEntry::Returned(_) => self.before_hook(saves, self.head.kind.async_hooks.returned),
                MailboxEntry::ChildExited(_) => self.before_hook(saves, self.head.kind.async_hooks.child_exited),
                MailboxEntry::Message(_)
                | MailboxEntry::Timed(_)
                | MailboxEntry::Piped(_)
                | MailboxEntry::Tick(_)
                | MailboxEntry::Stop => {}
            }
        }
        let step = match entry {
            MailboxEntry::Message(fence) if fence.is_fence() => {
                // All earlier messages are finished, except those that wait for a save.
                if let Some(saves) = &self.head.saves {
                    saves.end_fence(fence);
                }
                return NextStep::Go;
            }
            MailboxEntry::Message(request) => return self.take_request(request),
            MailboxEntry::Timed(timed) => {
                self.head.system.activity.dequeued((self.head.kind.name, timed.0.table().name), timed.1);
                return self.handle_made(timed.0);
            }
            MailboxEntry::Piped(output) => return self.handle_made(*output),
            MailboxEntry::Tick(WORKFLOW_TICK) => return self.take_due_work(),
            MailboxEntry::Tick(id) => {
                return timers::ring(self.task, id).map_or(NextStep::Go, |made| self.handle_made(made));
            }
            MailboxEntry::Stop if grace::postpones_stop(self.task) => return NextStep::Go,
            MailboxEntry::Stop => return self.stop(),
            // SAFETY: this is the cell's runner (C-1), and nothing is parked.
            MailboxEntry::Returned(back) => unsafe { self.task.returned(*back, self.scratch, &mut cx) },
            // SAFETY: this is the cell's runner (C-1), and nothing is parked.
            MailboxEntry::ChildExited(exit) => unsafe { self.task.child_exited(*exit, self.scratch, &mut cx) },
        };
        self.after(step)
    }

    #[inline(never)]
    fn handle_made(&mut self, envelope: Envelope) -> NextStep {
        let mut envelope = ManuallyDrop::new(envelope);
        // SAFETY: `ManuallyDrop` keeps the envelope from being dropped here.
        unsafe { self.handle(&raw mut *envelope) }
    }

    /// # Safety
    /// The envelope must stay valid until this returns, nothing else may access it, and its owner must not drop it.
    #[inline(always)]
    unsafe fn handle(&mut self, place: *mut Envelope) -> NextStep {
        // SAFETY: guaranteed by the caller. The reference is not used after the handler has begun.
        let envelope = unsafe { &mut *place };
        let table = envelope.table();
        if table.is_ask && self.is_late(envelope) {
            // SAFETY: guaranteed by the caller, and nothing was moved out of the envelope.
            self.drop_unhandled(unsafe { place.read() });
            return NextStep::Go;
        }
        self.body().doing = Some(table);
        if let Some(saves) = &self.head.saves
            && let Some(refusal) = self.before_handler(saves, envelope)
        {
            // SAFETY: guaranteed by the caller, and nothing was moved out of the envelope.
            return self.refuse(unsafe { place.read() }, *refusal);
        }
        // No reference to `current` may be kept while the handler runs, because the handler creates its own.
        self.current().origin = mem::take(&mut envelope.origin);
        if let Some(seat) = self.seat {
            seat.message.store(ptr::from_ref(table).cast_mut(), Ordering::Relaxed);
        }
        if !self.counters.count(&table.key) {
            // SAFETY: guaranteed by the caller.
            return unsafe { self.handle_sampled(place, table) };
        }
        // SAFETY: guaranteed by the caller.
        match unsafe { self.start_handler(place) } {
            PollStep::Done(StepEnd::Ok) => self.handled(),
            step => self.after(step),
        }
    }

    /// # Safety
    /// As for [`Self::handle`]. The origin must have been taken out of the envelope.
    #[inline(always)]
    unsafe fn start_handler(&mut self, place: *mut Envelope) -> PollStep {
        // SAFETY: C-1, and nothing is parked. `push` has bound the envelope to this cell's type, and its owner has forgotten it.
        unsafe { Envelope::start(place, self.cell, self.scratch, &mut Context::from_waker(self.waker)) }
    }

    /// Fails an ask whose deadline has passed before its handler began. Returns whether it did.
    #[inline]
    fn is_late(&self, envelope: &mut Envelope) -> bool {
        let name = envelope.table().name;
        let Some(handle) = envelope.handle() else { return false };
        let is_late = handle.slot().is_some_and(|slot| slot.facts().deadline <= clock::coarse());
        is_late && self.fail_late(handle, name)
    }

    #[cold]
    fn drop_unhandled(&self, envelope: Envelope) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| drop(envelope))) {
            self.head.note_panic("the drop of a message", &panic_text(&*panic));
        }
        saves::note_refusal(self.task);
        // The previous message's save may have waited for this one.
        self.save_if_due();
    }

    /// Returns `false` for a keyed ask, which has to run because it is already recorded.
    #[cold]
    fn fail_late(&self, handle: &mut ReplyHandle, message: &str) -> bool {
        if self.head.saves.as_ref().is_some_and(|saves| saves.workflow.is_managed()) {
            return false;
        }
        self.note_expired();
        self.head.system.counters.late.fetch_add(1, Ordering::Relaxed);
        mem::take(handle).fail(reply::too_late(&self.head.address(), message, false));
        true
    }

    /// Continues after a future has finished, has panicked or is pending.
    #[inline(never)]
    fn after(&mut self, step: PollStep) -> NextStep {
        let end = match step {
            PollStep::Parked => {
                self.body().parked = self.scratch.parked.take();
                return self.suspend();
            }
            PollStep::Panicked(text) => return self.panicked(text.0),
            PollStep::Done(end) => end,
        };
        match (self.body().phase, end) {
            (CellPhase::Live, StepEnd::Ok) => self.handled(),
            (CellPhase::Live, StepEnd::Failed(text)) => match self.body().doing.take() {
                Some(table) => {
                    self.head.note_failure(table.name, &text.0);
                    self.give_failed_back(table, &text.0);
                    self.settle(table);
                    self.end_workflow_step(Some(table), Some(&text.0));
                    self.save_if_due();
                    NextStep::Go
                }
                None => {
                    self.abort_workflow_step(&text.0);
                    self.fault(ExitCause::Failed(text.0))
                }
            },
            (CellPhase::Starting, StepEnd::Started) => {
                self.body().phase = CellPhase::Live;
                if let Some(saves) = &self.head.saves {
                    if saves.end_reset() {
                        self.finish_reset(saves);
                        return NextStep::Go;
                    }
                    if let Err(error) = self.start_saves(saves) {
                        return self.not_started(*error);
                    }
                }
                if self.head.recorded && !self.is_reactivated() {
                    self.head.system.backend().started(self.task);
                }
                NextStep::Go
            }
            (CellPhase::Starting, StepEnd::NotStarted(error)) => self.not_started(*error),
            (CellPhase::Deactivating, StepEnd::Failed(text)) => self.give_up_grant(ExitCause::Failed(text.0)),
            (CellPhase::Deactivating, _) => self.unload(),
            (CellPhase::Stopping, StepEnd::Failed(text)) => self.finish(ExitCause::Failed(text.0), None),
            (CellPhase::Stopping, _) => self.finish(ExitCause::Stopped, None),
            _ => NextStep::Stop(CellTurn::Rest),
        }
    }

    /// Continues after a handler or a hook of a live actor has succeeded.
    #[inline(always)]
    fn handled(&self) -> NextStep {
        let handler = self.body().doing.take();
        if let Some(table) = handler {
            self.settle(table);
        }
        if let Some(saves) = &self.head.saves {
            self.save_after(handler, saves);
        }
        NextStep::Go
    }

    /// Counts a finished handler and releases its message.
    #[inline(always)]
    fn settle(&self, table: &'static MessageTable) {
        let handled = &self.head.handled;
        handled.store(handled.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        let current = self.current();
        if matches!(current.origin, MessageOrigin::Remote(_)) || current.reply.slot().is_some() {
            self.release_message(table);
        } else {
            // The origin owns nothing, so its destructor is skipped.
            mem::forget(mem::take(&mut current.origin));
        }
    }

    /// Settles a message from another process, and fails an ask that got no reply.
    #[inline(never)]
    fn release_message(&self, table: &'static MessageTable) {
        let origin = mem::take(&mut self.current().origin);
        match self.head.always_saves() {
            Some(saves) if matches!(origin, MessageOrigin::Remote(_)) => self.report_after_commit(saves, origin, table),
            _ => drop(origin),
        }
        drop(mem::take(&mut self.current().reply));
    }

    /// Returns a tell whose handler returned an error. Without `within`, that waits for the commit (SV-3).
    fn give_failed_back(&self, table: &'static MessageTable, text: &str) {
        let Some(saves) = self.head.always_saves() else { return self.give_consumed_back(table, Reason::Failed, text) };
        if saves.workflow.is_managed() {
            return;
        }
        let (origin, mut returned) = self.take_consumed(table, Reason::Failed, text);
        let system = self.head.system.clone();
        saves.owe(Box::new(move |unsaved| {
            if let Some(error) = unsaved {
                returned.reason = error.reason();
                returned.text = error.text();
            }
            system.give_back_to(origin, returned);
        }));
    }

    /// Notifies the sender of a message that its handler has failed or was interrupted.
    fn give_consumed_back(&self, table: &'static MessageTable, reason: Reason, text: &str) {
        let (origin, returned) = self.take_consumed(table, reason, text);
        self.head.system.give_back_to(origin, returned);
    }

    fn take_consumed(&self, table: &'static MessageTable, reason: Reason, text: &str) -> (MessageOrigin, Returned) {
        let returned = Returned {
            body: ReturnedBody::Consumed { type_id: table.type_id, name: table.name },
            reason,
            text: format!("{}: {text}", self.head.label()),
            to: self.head.address(),
            may_have_run: true,
        };
        tracing::debug!(actor = %self.head.label(), message = table.name, error = text, "the handler failed");
        (mem::take(&mut self.current().origin), returned)
    }
}

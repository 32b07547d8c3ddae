//! What the workflow does between two messages: it sends deliveries, takes their answers, saves its housekeeping (WD-2) and sets its alarm.

use super::{
    AWAITS_COMMIT, Builtin, FULL, TICK_QUEUED, WORKFLOW_TICK, Workflow, WorkflowState, changes::RESUME_DELAY,
    message::answer,
};
use crate::{
    clock,
    runtime::{
        core::{
            MailboxEntry,
            cell::{self, AnyCell},
            current,
            envelope::AskPath,
            saves::{SAVE_DUE, alarm},
        },
        reference::RawRef,
        sending::Ask,
    },
};
use odeon_cluster::workflow::{
    self, Delivery, DeliveryId, UnixMillis, WorkflowReply,
    outbox::{Attempt, Pressure},
    receipts, reminders, setback,
};
use odeon_protocol::{
    Failure,
    limits::{OVERFLOW_PAUSE_BYTES, WORK_STUCK},
};
use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

/// How long housekeeping waits for a save that happens anyway.
const HOUSEKEEPING_DELAY: Duration = Duration::from_millis(250);
/// The same while an outbox is filling up or an actor is being deleted.
const URGENT_HOUSEKEEPING_DELAY: Duration = Duration::from_millis(5);
/// An attempt is repeated if it has no answer by then. The loss of the receiver's process or host is reported much sooner.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// A delivery is logged after this many failures, and whenever their number has doubled.
const STUCK_FAILURES: u32 = 8;
/// Work of this age is reported to the agent, so that the agent is watching it by the time it counts as stuck.
const DELAYED_AFTER: Duration = WORK_STUCK.saturating_sub(RESUME_DELAY);
/// An actor whose outbox stays full for this long refuses messages instead of letting them wait.
const FULL_WAIT: Duration = Duration::from_secs(1);

/// Signals the actor's runner.
struct Signal(Weak<dyn AnyCell>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        if let Some(cell) = self.0.upgrade() {
            signal(&cell);
        }
    }
}

pub(super) fn signal(cell: &Arc<dyn AnyCell>) {
    cell::signal(cell, SAVE_DUE);
}

impl Workflow<'_> {
    /// Does everything that is ready. Returns `true` if the actor has to stop now, so that its state is deleted.
    pub(crate) fn poll(&mut self) -> bool {
        self.finish_keyed();
        // The flag is set before the version is read, so that no commit is missed.
        self.saves.workflow.set(AWAITS_COMMIT, true);
        let (_, committed) = self.saves.versions();
        let is_committed = |(version, _): &mut (u64, _)| *version <= committed;
        self.state.releases.extract_if(.., is_committed).for_each(|(_, asker)| answer(asker, WorkflowReply::Done));
        self.state.housekeeping.take_if(|(version, _)| *version <= committed);
        self.state.new_reminders.note_commit(committed);
        if self.state.has_room_for_rows()
            && setback::advance_retries(&mut self.state.record, self.head.system.clock.now())
        {
            self.note_housekeeping(true);
        }
        self.send(committed);
        self.keep_rejected();
        self.finish_returns();
        self.poll_tasks(committed);
        self.cancel_blocked_deletion();
        self.report_unresolved();
        if self.may_drain() {
            self.drain();
        }
        self.sweep_keys();
        self.flush_overflow();
        let now = self.head.system.clock.monotonic();
        if self.state.housekeeping.take_if(|(_, at)| *at <= now).is_some() {
            self.saves.may_change_workflow();
            self.saves.make_save_due();
        }
        let record = &self.state.record;
        if record.is_deleting && !record.has_unfinished_work() {
            self.saves.workflow.note_erasing();
            return true;
        }
        let awaits_commit = !record.outbox.is_empty()
            || record.overflow.has_table
            || !self.state.releases.is_empty()
            || self.saves.workflow.has_waiting_reminder()
            || self.state.returns_rejected_after.is_some()
            || self.state.tasks.awaits_commit();
        self.saves.workflow.set(AWAITS_COMMIT, awaits_commit);
        self.schedule();
        false
    }

    /// Returns a waker that makes the runner poll the workflow.
    pub(super) fn waker(&self) -> Waker {
        Waker::from(Arc::new(Signal(Arc::downgrade(self.cell))))
    }

    /// Returns whether the overflow has room to record that entries have left it.
    fn may_drain(&self) -> bool {
        self.state.unflushed_bytes() <= OVERFLOW_PAUSE_BYTES
    }

    /// Drops the receipts that have expired, and takes the next deliveries from the backlog.
    fn drain(&mut self) {
        let time = self.head.system.clock.now();
        let state = &mut *self.state;
        let has_expired = receipts::expire(&mut state.record, time);
        let is_refilled = state.record.overflow.deliveries > 0
            && !state.refill_waits
            && state.outbox.refill(&mut state.record, self.saves.versions().0 + 1, time);
        state.refill_waits |= is_refilled;
        if has_expired || is_refilled {
            self.note_housekeeping(is_refilled);
        }
    }

    /// Takes the answers that have come, and sends the requests that are ready.
    fn send(&mut self, committed: u64) {
        if self.state.record.outbox.is_empty() {
            return;
        }
        // The requests count as sent by a task of the actor, because the actor does not wait for them.
        let _task = current::enter_task(self.head);
        let waker = self.waker();
        let mut cx = Context::from_waker(&waker);
        let name = self.name();
        self.take_answers(0, &mut cx);
        let now = self.monotonic();
        let next_version = self.saves.versions().0 + 1;
        let state = &mut *self.state;
        if state.outbox.announce(&mut state.record, next_version, now, self.head.system.clock.now()) {
            self.note_housekeeping(true);
        }
        let state = &mut *self.state;
        let known = state.attempts.len();
        for Attempt { to, ids, request } in state.outbox.poll(&state.record, &name, committed, now) {
            let ask = Ask::new(RawRef::bound(&self.head.system, to), Builtin(request), AskPath::to_any());
            state.attempts.push((ids, ask.timeout(ATTEMPT_TIMEOUT)));
        }
        if self.take_answers(known, &mut cx) {
            // An attempt has failed at once, and the next one may be due.
            signal(self.cell);
        }
    }

    /// Polls the attempts from an index on. Returns whether any of them has finished.
    fn take_answers(&mut self, from: usize, cx: &mut Context<'_>) -> bool {
        let mut index = from;
        let mut has_answers = false;
        while let Some((_, ask)) = self.state.attempts.get_mut(index) {
            let Poll::Ready(outcome) = Pin::new(ask).poll(cx) else {
                index += 1;
                continue;
            };
            let (ids, _) = self.state.attempts.remove(index);
            let outcome = outcome.map(|reply| reply.0).map_err(|error| Failure {
                reason: error.reason(),
                text: error.text(),
                may_have_run: error.may_have_run(),
            });
            let is_urgent = self.state.outbox.pressure() >= Pressure::High && outcome.is_ok();
            let version = self.note_housekeeping(is_urgent);
            let now = self.monotonic();
            let state = &mut *self.state;
            state.outbox.answered(&mut state.record, &ids, &outcome, version, now);
            self.log_if_stuck(&ids);
            has_answers = true;
        }
        if has_answers {
            let now = self.monotonic();
            let backoff = self.state.outbox.next_retry(now).map_or(Duration::ZERO, |retry| retry.since(now));
            self.state.record.resume_at = workflow::after(self.head.system.clock.now(), backoff + RESUME_DELAY);
            let oldest = self.state.record.outbox.values().next();
            oldest.into_iter().for_each(|oldest| self.report_if_delayed(oldest.made_at));
        }
        has_answers
    }

    /// Asks the agent to watch this actor if work that began at `since` is about to count as stuck. The due index does not show such
    /// work, because each attempt postpones the actor's due time.
    pub(super) fn report_if_delayed(&self, since: UnixMillis) {
        if workflow::after(since, DELAYED_AFTER) <= self.head.system.clock.now() {
            self.head.system.activity.delayed(self.head);
        }
    }

    /// Reports a failing delivery that is delayed, or returns when it will be. Its next attempt may come much later than that.
    fn watch_failing_delivery(&self) -> Option<UnixMillis> {
        let oldest = self.state.record.outbox.values().next().filter(|oldest| oldest.failures > 0)?;
        let now = self.head.system.clock.now();
        self.report_if_delayed(oldest.made_at);
        Some(workflow::after(oldest.made_at, DELAYED_AFTER)).filter(|at| *at > now)
    }

    fn log_if_stuck(&self, ids: &[DeliveryId]) {
        let delivery = ids.first().and_then(|id| self.state.record.outbox.get(id));
        if let Some(Delivery { to, message: Some(message), failures, error: Some(error), .. }) = delivery
            && *failures >= STUCK_FAILURES
            && failures.is_power_of_two()
        {
            let actor = self.head.label();
            let delivery = &*message.name;
            tracing::warn!(%actor, %to, delivery, failures, error, "a delivery keeps failing and will be retried");
        }
    }

    /// Makes sure that a change of the record is saved soon. Returns the first version that contains it.
    pub(super) fn note_housekeeping(&mut self, is_urgent: bool) -> u64 {
        let time = &self.head.system.clock;
        let delay = match is_urgent || self.state.record.is_deleting {
            // A test should not have to advance its clock for this.
            _ if time.is_paused() => Duration::ZERO,
            true => URGENT_HOUSEKEEPING_DELAY,
            false => HOUSEKEEPING_DELAY,
        };
        let at = time.monotonic() + clock::nanos(delay);
        let version = self.saves.versions().0 + 1;
        let at = self.state.housekeeping.map_or(at, |(_, earlier)| earlier.min(at));
        self.state.housekeeping = Some((version, at));
        version
    }

    /// Returns when the next reminder fires or the actor expires, unless these have to wait for something else.
    pub(super) fn next_due(&self) -> Option<UnixMillis> {
        let WorkflowState { record, outbox, .. } = &*self.state;
        let due = if outbox.pressure() < Pressure::Overfull {
            reminders::next(record).into_iter().chain(record.expires_at()).min()
        } else {
            let first = reminders::first_due(record, UnixMillis::MAX).map(|key| &record.reminders[key]);
            reminders::next(record).filter(|_| first.is_some_and(|of| outbox.has_room_for_own_work(of.message.type_id)))
        };
        let may_run = !record.is_deleting && self.state.has_room_for_rows();
        due.filter(|_| may_run && !self.saves.workflow.has_waiting_reminder())
    }

    /// Returns the delivery in the outbox that goes to the `returned` hook next.
    pub(super) fn next_for_hook(&self) -> Option<DeliveryId> {
        self.head.kind.has_returned_hook.then(|| self.state.outbox.next_returned()).flatten()
    }

    /// Returns whether the handler for a task's outcome can run.
    pub(super) fn has_task_outcome(&self) -> bool {
        let has_room =
            |message_type| self.state.outbox.has_room_for_own_work(message_type) && self.state.has_room_for_rows();
        self.next_outcome_type().is_some_and(has_room)
    }

    /// Queues a tick if work is due, and sets the alarm for the next work.
    pub(super) fn schedule(&mut self) {
        let time = &self.head.system.clock;
        let due = self.next_due();
        let is_due = due.is_some_and(|due| due <= time.now());
        let has_work =
            is_due || self.next_for_hook().is_some() || self.has_rejected_for_hook() || self.has_task_outcome();
        if (has_work || self.state.refill_waits) && !self.saves.workflow.has(TICK_QUEUED) {
            self.saves.workflow.set(TICK_QUEUED, true);
            // The work waits behind the messages in the mailbox, so that it cannot starve them. The next instance does it if this one stops.
            _ = cell::push(self.cell, MailboxEntry::Tick(WORKFLOW_TICK), true);
        }
        let is_full = self.state.outbox.pressure() >= Pressure::Full;
        self.saves.workflow.set(FULL, is_full);
        self.state.waits_until.take_if(|_| !is_full);
        let now = self.monotonic();
        let record = &self.state.record;
        let awaits_expiry = (record.is_deleting || record.overflow.has_table) && self.may_drain();
        let receipts = receipts::next_expiry(record).filter(|_| awaits_expiry);
        let times = [
            due.filter(|_| !is_due).map(|due| time.monotonic_at(due)),
            receipts.map(|expires| time.monotonic_at(expires)),
            self.state.outbox.next_retry(now).map(|retry| retry.as_nanos()),
            self.next_task_start().map(|start| if start <= time.now() { 0 } else { time.monotonic_at(start) }),
            record.needs_operator().then(|| time.monotonic_at(record.report_at)),
            self.state.housekeeping.map(|(_, at)| at),
            self.watch_failing_delivery().map(|delayed| time.monotonic_at(delayed)),
        ];
        let Some(at) = times.into_iter().flatten().min() else { return };
        if at <= now.as_nanos() {
            signal(self.cell);
        } else if self.state.alarm_at.is_none_or(|set| at < set || set <= now.as_nanos()) {
            self.state.alarm_at = Some(at);
            time.timers.arm(at, alarm(self.cell, signal));
        }
    }

    /// Returns whether the actor waits for its full outbox. It stops waiting after a while, because the deliveries that would make room may
    /// depend on a message in its mailbox.
    pub(crate) fn holds_messages(&mut self) -> bool {
        let now = clock::fine();
        let until = *self.state.waits_until.get_or_insert_with(|| {
            let until = now + clock::nanos(FULL_WAIT);
            self.head.system.timers.arm(until, alarm(self.cell, signal));
            until
        });
        // The tick is behind the message that waits for the backlog.
        self.state.refill_waits &= now >= until;
        now < until
    }
}

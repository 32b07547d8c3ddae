//! Runs the workflow of a durable actor: its reminders, deliveries, tasks, idempotency keys, expiry and deletion.
//!
//! `odeon_cluster::workflow` makes the decisions and has the rules. This module connects them to the actor's saves, timers and messages.
//!
//! | module | job |
//! |---|---|
//! | `message` | the built-in message, and the conversion of stored values |
//! | `changes` | what a handler does through its context |
//! | `requests`, `keyed` | deliveries, releases and keyed asks that arrive |
//! | `steps` | what happens before and after a handler |
//! | `poll` | what happens between two messages: sending, housekeeping and alarms |
//! | `overflow` | the table of a large record |
//! | `stored_keys` | finds and expires the idempotency keys in that table |
//! | `new_reminders` | makes a reminder wait for its commit |
//! | `cron` | finds the next time of a cron reminder |
//! | `tasks` | starts the attempts of tasks, and takes their outcomes |
//! | `unresolved` | keeps and reports the rejected deliveries and the cancelled deletion |
//! | `operator` | retries, returns and cancellations by an operator |
//! | `deletion` | the last save of a deleted actor |
//! | `transaction` | undoes a handler that fails |
//!
//! Only the actor's runner changes a workflow. Replies, commits and timers on other threads only signal the runner.
//!
//! - **WD-1.** A *managed* message is a delivery, a returned delivery, a reminder, a task's outcome or a keyed ask. It is recorded as handled just before its
//!   handler begins. Until the handler has ended, only the handler itself can cause a save. The record and the effect are therefore always
//!   in the same save.
//! - **WD-2.** *Housekeeping* is a change of the record that no reply waits for, such as the removal of a receipt. It does not count as a
//!   change of the actor, and is part of the next save. If none comes soon, one is made for it.
//! - **WD-3.** A reminder fires only after the save that sets it is committed, because its handler may act outside the actor.

mod changes;
mod cron;
mod deletion;
mod keyed;
mod message;
mod new_reminders;
mod operator;
mod overflow;
mod poll;
mod requests;
mod steps;
mod stored_keys;
mod tasks;
pub(crate) mod transaction;
mod unresolved;

pub(crate) use changes::{Change, stage};
pub(crate) use deletion::{erase, free_name_at_end};
pub(crate) use message::{Builtin, BuiltinReply, sent_message, written_as};
pub(crate) use requests::{Request, answer_needless_wake, take_without_state};
pub(crate) use steps::{Checkpoint, DueWork};
pub(crate) use stored_keys::spellings;
pub(crate) use tasks::stage_task;
pub use transaction::Transaction;

use super::{
    cell::{AnyCell, Head},
    reply::ReplyHandle,
    saves::ActorSaves,
};
use crate::{
    error::{Error, Result},
    runtime::{
        migrate,
        sending::Ask,
        state,
        task::{Attempt, AttemptGroup},
    },
};
use changes::Staged;
use keyed::PendingKey;
use new_reminders::NewReminders;
use odeon_cluster::workflow::{
    DeliveryId, WorkflowRecord,
    outbox::Outbox,
    overflow::{Missing, OverflowPolicy},
    replies,
    tasks::Tasks,
};
use odeon_protocol::Time;
use operator::PendingReturn;
use overflow::OverflowTable;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
};
use steps::Job;
use tokio::sync::OwnedSemaphorePermit;

/// The number of the mailbox tick for work that is due. The actor's own timers are numbered from 1.
pub(crate) const WORKFLOW_TICK: u64 = 0;

/// The workflow of an actor has been created.
const PRESENT: u16 = 1;
/// The running handler commits before it replies, although its actor has `within`.
const STRICT: u16 = 2;
/// See WD-1.
const MANAGED: u16 = 4;
/// The runner has to be signalled after a commit.
const AWAITS_COMMIT: u16 = 8;
/// The outbox is full.
const FULL: u16 = 16;
/// The `started` hook has returned.
const STARTED: u16 = 32;
/// The actor's last save deletes its state.
const ERASING: u16 = 64;
/// A handler is running that can be undone.
const IN_TRANSACTION: u16 = 128;
/// The next reminder is due, but it is not committed (WD-3).
const REMINDER_WAITS: u16 = 256;
/// The mailbox has a tick for work that is due.
const TICK_QUEUED: u16 = 512;
/// The buffer of the table is full, and a flush will make room.
const FLUSHING: u16 = 1024;
/// The table may have idempotency keys.
const HAS_STORED_KEYS: u16 = 2048;
/// One more handler could exceed the limit of the reminders and tasks.
const NEAR_QUOTA: u16 = 4096;

/// The place for an actor's workflow. It stays empty in an actor that uses none.
#[derive(Default)]
pub(crate) struct WorkflowSlot {
    flags: AtomicU16,
    state: Mutex<Option<Box<WorkflowState>>>,
}

#[derive(Default)]
struct WorkflowState {
    record: WorkflowRecord,
    outbox: Outbox,
    overflow: Option<Box<OverflowTable>>,
    overflow_policy: OverflowPolicy,
    /// Whether the next refill from the backlog has to wait for a tick. Refills take turns with the mailbox, because a fan-out would
    /// otherwise cause answers faster than the actor handles them.
    refill_waits: bool,
    new_reminders: NewReminders,
    tasks: Tasks,
    task_attempts: BTreeMap<Arc<str>, Attempt>,
    attempt_group: AttemptGroup,
    /// The places that the active tasks hold which may be crashing their worker (WF-13).
    task_places: BTreeMap<Arc<str>, OwnedSemaphorePermit>,
    /// The version after whose commit the `returned` hook gets the rejected deliveries that an earlier build has kept.
    returns_rejected_after: Option<u64>,
    /// Whether the last tick was for a task's outcome.
    was_outcome_last: bool,
    /// The changes of the running handler. They are applied when it ends or saves.
    staged: Staged,
    /// The managed message whose handler is running.
    job: Option<Job>,
    /// Whether a transaction has undone the running handler.
    is_rolled_back: bool,
    /// Set if that was because its changes could not be saved.
    refusal: Option<Error>,
    attempts: Vec<(Vec<DeliveryId>, Ask<(), Builtin>)>,
    pending_keys: Vec<PendingKey>,
    /// The releases that are answered once a version is committed.
    releases: Vec<(u64, ReplyHandle)>,
    /// The requests that are answered once the state is deleted.
    deleters: Vec<ReplyHandle>,
    returns: Vec<PendingReturn>,
    /// The version that will contain the housekeeping so far, and the time at which a save is made for it.
    housekeeping: Option<(u64, u64)>,
    /// When the alarm rings that was set last.
    alarm_at: Option<u64>,
    /// While the outbox is full: when the actor stops waiting for it to drain, on the machine's clock.
    waits_until: Option<u64>,
}

/// An actor's workflow, locked. Drop it before anything is saved, because a save needs the lock.
pub(crate) struct Workflow<'a> {
    cell: &'a Arc<dyn AnyCell>,
    head: &'a Head,
    saves: &'a ActorSaves,
    state: MappedMutexGuard<'a, WorkflowState>,
}

impl<'a> Workflow<'a> {
    pub(crate) fn open(cell: &'a Arc<dyn AnyCell>, saves: &'a ActorSaves) -> Self {
        Self { cell, head: cell.head(), saves, state: saves.workflow.lock() }
    }

    fn monotonic(&self) -> Time {
        Time::from_nanos(self.head.system.clock.monotonic())
    }
}

impl WorkflowSlot {
    #[inline]
    fn has(&self, flag: u16) -> bool {
        self.flags.load(Ordering::Acquire) & flag != 0
    }

    fn set(&self, flags: u16, is_set: bool) {
        if is_set {
            self.flags.fetch_or(flags, Ordering::SeqCst);
        } else {
            self.flags.fetch_and(!flags, Ordering::SeqCst);
        }
    }

    fn lock(&self) -> MappedMutexGuard<'_, WorkflowState> {
        MutexGuard::map(self.state.lock(), |state| {
            &mut **state.get_or_insert_with(|| {
                self.set(PRESENT, true);
                Box::default()
            })
        })
    }

    #[inline]
    pub(crate) fn is_present(&self) -> bool {
        self.has(PRESENT)
    }

    #[inline]
    pub(crate) fn is_strict(&self) -> bool {
        self.has(STRICT)
    }

    pub(crate) fn is_managed(&self) -> bool {
        self.has(MANAGED)
    }

    pub(crate) fn awaits_commit(&self) -> bool {
        self.has(AWAITS_COMMIT)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.has(FULL)
    }

    pub(crate) fn has_waiting_reminder(&self) -> bool {
        self.has(REMINDER_WAITS)
    }

    pub(crate) fn is_flushing(&self) -> bool {
        self.has(FLUSHING)
    }

    pub(crate) fn has_stored_keys(&self) -> bool {
        self.has(HAS_STORED_KEYS)
    }

    /// Returns whether the outbox or the table's buffer is full, or a reminder waits.
    pub(crate) fn may_hold_messages(&self) -> bool {
        self.has(FULL | FLUSHING | REMINDER_WAITS)
    }

    /// Makes the stop that follows delete the state.
    pub(crate) fn note_erasing(&self) {
        self.set(ERASING, true);
    }

    pub(crate) fn is_erasing(&self) -> bool {
        self.has(ERASING)
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.has(IN_TRANSACTION)
    }

    /// Returns whether a save would commit a part of the running handler: its message (WD-1) or its changes to the workflow.
    pub(crate) fn is_mid_step(&self) -> bool {
        self.is_managed() || self.is_present() && !self.lock().staged.is_empty()
    }

    pub(crate) fn note_starting(&self) {
        self.set(STARTED, false);
    }

    pub(crate) fn note_started(&self) {
        self.set(STARTED, true);
    }

    /// Returns whether the actor has to stay in memory. Reminders do not count, because the due index wakes the actor for them.
    pub(crate) fn has_work(&self) -> bool {
        self.has_active_task()
            || self.is_present() && {
                let state = self.lock();
                let is_awaited =
                    !state.releases.is_empty() || !state.pending_keys.is_empty() || self.has_waiting_reminder();
                let is_sweeping = state.overflow.as_ref().is_some_and(|overflow| overflow.key_reads.is_sweeping());
                is_awaited
                    || is_sweeping
                    || state.housekeeping.is_some()
                    || state.record.is_delivering()
                    || state.record.is_deleting
            }
    }

    /// Takes the record from the state that the actor starts with.
    pub(crate) async fn load(&self, head: &Head, saved: &[u8]) -> Result {
        if let Some(mut record) = WorkflowRecord::of_state(saved).map_err(state::unreadable_state)? {
            let (reader, root) = match record.overflow.has_table {
                true => Box::pin(overflow::read(head, saved)).await?,
                false => Default::default(),
            };
            let (outbox, writer, missing) = reader.load(&mut record, Time::from_nanos(head.system.clock.monotonic()));
            if missing != Missing::default() {
                let Missing { deliveries, receipts, reminders, tasks } = missing;
                let actor = head.label();
                tracing::error!(%actor, deliveries, receipts, reminders, tasks, "an actor was imported without some of its work");
            }
            replies::fail_deferred(&mut record, || keyed::lost_reply(head));
            self.set(HAS_STORED_KEYS, record.keys.count > 0);
            let mut state = self.lock();
            state.outbox = outbox;
            state.overflow = root.map(|root| OverflowTable::new(head, writer, root));
            tasks::load(head, &mut record);
            migrate::fill_missing_ages(&mut record, &head.system.clock);
            state.record = record;
        }
        Ok(())
    }

    /// Adds the record to a state that is being saved.
    pub(crate) fn append_to(&self, head: &Head, saves: &ActorSaves, bytes: &mut Vec<u8>) {
        if !self.is_present() {
            return;
        }
        let mut state = self.lock();
        state.apply_staged(head, saves);
        if let Some(Job::Reminder { before, .. } | Job::Returned { before, .. } | Job::Task { before, .. }) =
            &mut state.job
        {
            // The handler has committed a part of its work, which a later panic must not undo.
            *before = None;
        }
        state.append_to(head, saves, bytes);
    }

    /// Drops the workflow of an instance that ends, and fails the requests that wait for it.
    pub(crate) fn close(&self, error: &Error) {
        self.flags.store(0, Ordering::SeqCst);
        let Some(state) = self.state.lock().take() else { return };
        state.note_survived_tasks();
        let WorkflowState { job, pending_keys, releases, deleters, returns, .. } = *state;
        let keyed = pending_keys.into_iter().flat_map(PendingKey::into_askers);
        let waiting = releases.into_iter().map(|(_, asker)| asker).chain(deleters).chain(keyed);
        let waiting = waiting.chain(returns.into_iter().map(|pending| pending.asker));
        waiting.chain(job.and_then(Job::into_asker)).for_each(|asker| asker.fail(error.clone()));
    }
}

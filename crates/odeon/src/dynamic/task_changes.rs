//! Saves the changes that code outside the handlers makes. Unlike a Rust task, a task of a dynamic actor can reach the actor's fields.
//!
//! - **DY-4.** Every step of a task counts as a change, and so does a deferred reply that is sent from outside a handler. The reply therefore
//!   waits for a save (SV-3). The runner makes that save, and the store is not contacted if the bytes are the same.
//! - **DY-5.** A transaction does not undo the changes of tasks that its handler has not started. If it would have to, the actor crashes.
//!
//! The interpreter's lock keeps this code from running at the same time as the runner.

use super::{Instance, transaction::Checkpoint};
use crate::{
    clock,
    runtime::core::{
        AnyCell,
        cell::{self, Head},
        saves::{SAVE_DUE, alarm},
    },
};
use parking_lot::Mutex;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The steps within this time share one serialization, unless a reply waits for it. Most steps change nothing.
const CHECK_DELAY: Duration = Duration::from_millis(100);
/// The delay is at most this fraction of the type's `within`.
const WITHIN_SHARE: u32 = 10;

/// The changes that tasks make to one instance of a durable type.
#[derive(Default)]
pub(super) struct TaskChanges {
    is_alarm_set: AtomicBool,
    /// Set while a transaction runs beside earlier tasks. The lock is never held during a call of the interpreter.
    checkpoint: Mutex<Option<Box<Checkpoint>>>,
    /// Whether that handler runs on its own thread, so that it can continue during a step of a task.
    is_handler_on_thread: AtomicBool,
}

impl TaskChanges {
    /// Records that a step of a task begins, and has the runner save the actor soon.
    pub(super) fn note_step(self: &Arc<Self>, cell: &Arc<dyn AnyCell>) {
        let head = cell.head();
        let Some(saves) = &head.saves else { return };
        saves.may_change();
        head.system.recent_cells.note(cell);
        if !self.is_alarm_set.swap(true, Ordering::SeqCst) {
            let changes = self.clone();
            let delay = CHECK_DELAY.min(saves.policy.within / WITHIN_SHARE);
            let check = alarm(cell, move |cell| {
                changes.is_alarm_set.store(false, Ordering::SeqCst);
                cell::signal(cell, SAVE_DUE);
            });
            head.system.timers.arm(clock::fine() + clock::nanos(delay), check);
        }
    }

    /// Begins to tell the changes of earlier tasks from those of the handler whose transaction has been opened.
    pub(super) fn begin_transaction(&self, head: &Head, instance: &dyn Instance) {
        self.is_handler_on_thread.store(false, Ordering::SeqCst);
        if head.extra.lock().as_ref().is_some_and(|extra| extra.has_tasks()) {
            self.set_checkpoint(head, instance);
        }
    }

    /// Follows the transaction's checkpoint after the handler has saved.
    pub(super) fn note_save(&self, head: &Head, instance: &dyn Instance) {
        if self.take_checkpoint().is_some() {
            self.set_checkpoint(head, instance);
        }
    }

    fn set_checkpoint(&self, head: &Head, instance: &dyn Instance) {
        let fields = head.saves.as_ref().and_then(|saves| saves.encodings.checkpoint());
        let checkpoint = fields.map(|fields| Box::new(Checkpoint::new(head, fields).with_objects(instance)));
        *self.checkpoint.lock() = checkpoint;
    }

    pub(super) fn note_handler_on_thread(&self) {
        self.is_handler_on_thread.store(true, Ordering::SeqCst);
    }

    pub(super) fn take_checkpoint(&self) -> Option<Box<Checkpoint>> {
        self.checkpoint.lock().take()
    }

    /// Runs a step so that the running transaction, if there is one, does not undo it.
    pub(super) fn outside_transaction<T>(&self, instance: &dyn Instance, step: impl FnOnce() -> T) -> T {
        let Some(mut checkpoint) = self.take_checkpoint() else { return step() };
        let output = checkpoint.exclude(instance, step, || !self.is_handler_on_thread.load(Ordering::SeqCst));
        *self.checkpoint.lock() = Some(checkpoint);
        output
    }
}

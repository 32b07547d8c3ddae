//! Unloads an idle durable actor without giving up its grant, and reactivates it for its next message.
//!
//! ```text
//!         idle                 saved                message             state found
//!   Live ──────▶ Deactivating ───────▶ Deactivated ─────────▶ Reloading ───────────▶ Fresh ──▶ Starting ──▶ Live
//! ```
//!
//! The cell keeps its address and its open mailbox, so senders notice only a delay. If any step fails, the actor stops in the ordinary
//! way. Its messages then return to the agent, which starts the next instance under a new grant. `odeon_cluster::tiers` has the rules.

use super::{CellTurn, NextStep, RunningCell};
use crate::{
    error::panic_text,
    runtime::core::{
        cell::{self, AnyCell, CellPhase, CellState, Head, RESUME},
        envelope::MailboxEntry,
        handoff::{HANDS_OFF, HANDS_OFF_IF_FREE},
        saves::{ActorSaves, WAITS_FOR_SAVES},
    },
};
use odeon_protocol::{
    ExitCause,
    control::WireCodec,
    state::{SaveId, StateBytes},
};
use std::{
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    task::Context,
};

/// Bit of [`Head::signals`]: stop if deactivated.
pub(crate) const RELEASE: u8 = 64;

/// The data that a cell needs to start its actor again under the same grant.
pub(crate) struct Reactivation {
    codec: WireCodec,
    args: Arc<[u8]>,
    /// How many reactivations the grant allows.
    spare_epochs: u8,
    /// The number of the save that the last instance ended with.
    last_save: u64,
    reload: Reload,
}

/// The agent's answer to a request for the state.
#[derive(Default)]
enum Reload {
    #[default]
    None,
    Found(StateBytes),
    NotFound,
}

impl Reactivation {
    pub(crate) fn new(codec: WireCodec, args: &[u8], spare_epochs: u8) -> Self {
        Self { codec, args: args.into(), spare_epochs, last_save: 0, reload: Reload::None }
    }
}

fn with_reactivation<T>(head: &Head, read: impl FnOnce(&mut Reactivation) -> T) -> Option<T> {
    head.extra.lock().as_mut()?.reactivation.as_deref_mut().map(read)
}

/// Passes the agent's answer to a cell that waits for its state.
pub(crate) fn reloaded(cell: &Arc<dyn AnyCell>, state: Option<StateBytes>) {
    with_reactivation(cell.head(), |own| own.reload = state.map_or(Reload::NotFound, Reload::Found));
    cell::signal(cell, RESUME);
}

/// Takes the state that was read for a reactivation.
pub(crate) fn take_reloaded(head: &Head) -> Option<StateBytes> {
    match with_reactivation(head, |own| mem::take(&mut own.reload))? {
        Reload::Found(state) => Some(state),
        Reload::None | Reload::NotFound => None,
    }
}

impl RunningCell<'_> {
    pub(super) fn is_reactivated(&self) -> bool {
        self.head.saves.as_ref().is_some_and(|saves| saves.reactivations() > 0)
    }

    /// Returns the arguments with which the actor was started, if it may need them again.
    pub(super) fn first_args(&self) -> Option<(WireCodec, Arc<[u8]>)> {
        with_reactivation(self.head, |own| (own.codec, own.args.clone()))
    }

    /// Runs `stopping` and the last save of an idle actor. The actor stops if its grant has no epoch left for another instance.
    pub(super) fn deactivate(&mut self, saves: &ActorSaves) -> NextStep {
        tracing::debug!(actor = %self.head.label(), "deactivating an idle actor");
        if with_reactivation(self.head, |own| own.spare_epochs).is_none_or(|spare| saves.reactivations() >= spare) {
            return self.stop();
        }
        self.body().phase = CellPhase::Deactivating;
        self.before_hook(saves, self.head.kind.async_hooks.stopping);
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let step = unsafe { self.task.stopping(self.scratch, &mut Context::from_waker(self.waker)) };
        self.after(step)
    }

    /// Stops an actor that cannot be deactivated or reactivated. Its restart policy does not apply, as for any idle actor.
    pub(super) fn give_up_grant(&mut self, cause: ExitCause) -> NextStep {
        self.body().told_to_stop = true;
        self.finish(cause, None)
    }

    /// Drops the actor after its last save.
    pub(super) fn unload(&mut self) -> NextStep {
        // The `stopping` hook may have added a task. The leader wakes the actor for it only if its name is dormant.
        let saves = self.head.saves.as_ref().filter(|saves| !saves.workflow.has_active_task());
        let Some(last_save) = saves.and_then(|saves| saves.unload()) else {
            return self.give_up_grant(ExitCause::Stopped);
        };
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| unsafe { self.task.discard(None) })) {
            self.head.note_panic("the drop of the actor", &panic_text(&*panic));
            return self.give_up_grant(ExitCause::Stopped);
        }
        // The actor's `Drop` may have sent something.
        self.head.saves.iter().for_each(|saves| saves.end_step(self.head));
        self.release_resources(false);
        self.forget_exits();
        with_reactivation(self.head, |own| own.last_save = last_save);
        self.body().phase = CellPhase::Deactivated;
        self.head.system.backend().deactivated(self.head.serial);
        NextStep::Go
    }

    /// Waits for a message or for an order to stop. The `stopping` hook has already run.
    pub(super) fn step_while_deactivated(&mut self) -> NextStep {
        let checks = self.body().checks;
        self.body().checks &= WAITS_FOR_SAVES;
        if checks & (HANDS_OFF | HANDS_OFF_IF_FREE) != 0 {
            return self.finish(ExitCause::Stopped, None);
        }
        let mut inbox = self.head.inbox.lock();
        let is_empty = inbox.queue.is_empty() && inbox.waiters.is_none();
        if is_empty && checks & RELEASE != 0 || matches!(inbox.queue.iter_mut().next(), Some(MailboxEntry::Stop)) {
            drop(inbox);
            return self.give_up_grant(ExitCause::Stopped);
        }
        if !is_empty {
            drop(inbox);
            return self.reload();
        }
        // A signal is set before the lock is taken, so none is missed.
        let has_signals = self.head.signals.load(Ordering::Relaxed) != 0;
        inbox.state = if has_signals { CellState::Queued } else { CellState::Idle };
        let buffers = [mem::take(&mut inbox.queue), mem::take(&mut self.body().batch)];
        drop(inbox);
        buffers.into_iter().for_each(cell::Entries::recycle);
        NextStep::Stop(if has_signals { CellTurn::Again } else { CellTurn::Rest })
    }

    fn reload(&self) -> NextStep {
        let epoch = self.head.identity.as_ref().map_or(0, |identity| identity.epoch);
        let number = with_reactivation(self.head, |own| own.last_save).unwrap_or_default();
        self.body().phase = CellPhase::Reloading;
        self.head.system.backend().reactivate(self.head.serial, SaveId { epoch, number });
        NextStep::Go
    }

    /// Prepares the next instance once its state has arrived.
    pub(super) fn step_while_reloading(&mut self) -> NextStep {
        let answer = with_reactivation(self.head, |own| match own.reload {
            Reload::None => None,
            Reload::Found(_) => Some(Some((own.codec, own.args.clone()))),
            Reload::NotFound => Some(None),
        });
        let Some(found) = answer.flatten() else { return self.suspend() };
        let (Some((codec, args)), Some(saves)) = (found, &self.head.saves) else {
            return self.give_up_grant(ExitCause::Stopped);
        };
        // SAFETY: this is the cell's runner (C-1), and nothing is parked.
        let prepared = catch_unwind(AssertUnwindSafe(|| unsafe { self.task.discard(Some((codec, &args))) }));
        if !matches!(prepared, Ok(Ok(()))) {
            return self.give_up_grant(ExitCause::Stopped);
        }
        saves.count_reactivation();
        self.body().phase = CellPhase::Fresh;
        NextStep::Go
    }
}

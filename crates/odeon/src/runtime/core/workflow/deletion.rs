//! Deletes an actor: first its state, and then its global name (WF-6).

use super::{Workflow, message::answer, requests::ASKERS_MAX};
use crate::{
    error::{Error, Result},
    runtime::core::{
        ReplyHandle,
        cell::{self, AnyCell},
    },
};
use odeon_cluster::workflow::{
    CancellationCause, WorkflowReply, deletion, outbox::Outbox, placeholder::Placeholder, tasks::Tasks,
};
use odeon_protocol::workflow::{Entries, Overflow};
use std::{mem, sync::Arc};
use tokio::sync::oneshot;

impl Workflow<'_> {
    pub(super) fn take_deletion(&mut self, asker: ReplyHandle) {
        if let Some(cause) = self.obstacle_to_deletion() {
            let why = match cause {
                CancellationCause::FailedTask => {
                    "tasks that have failed. Retry or cancel them with `odeon tasks`, or discard them with `odeon delete --force`"
                }
                _ => {
                    "deliveries that were rejected. Retry or discard them with `odeon deliveries`, or take them in a `returned` hook"
                }
            };
            return asker.fail(Error::Handler(format!("{} was not deleted, because it has {why}", self.head.label())));
        }
        self.state.deleters.retain(|asker| asker.slot().is_some_and(|slot| slot.is_open()));
        if self.state.deleters.len() >= ASKERS_MAX {
            return asker
                .fail(Error::Full(format!("too many requests are waiting for the deletion of {}", self.head.label())));
        }
        self.state.deleters.push(asker);
        self.delete();
    }

    /// Drops the unfinished deliveries and tasks, so that a deletion does not wait for them.
    pub(super) fn discard_unfinished_work(&mut self) {
        let state = &mut *self.state;
        if let discarded @ 1.. = state.record.tasks.len() {
            tracing::warn!(actor = %self.head.label(), discarded, "discarding the tasks of an actor that is deleted by force");
        }
        state.record.tasks = Entries::default();
        state.tasks = Tasks::default();
        state.task_attempts.clear();
        state.task_places.clear();
        let discarded = state.record.open_deliveries() + mem::take(&mut state.record.rejected).len();
        if discarded > 0 {
            tracing::warn!(actor = %self.head.label(), discarded, "discarding the deliveries of an actor that is deleted by force");
        }
        let error = Error::NoSuchActor(format!("{} was deleted by force", self.head.label()));
        state.returns.drain(..).for_each(|pending| pending.asker.fail(error.clone()));
        state.record.outbox.clear();
        state.record.receipts = Entries::default();
        state.outbox = Outbox::default();
        state.attempts.clear();
        state.record.overflow = Overflow::default();
        // The removals of so many rows might not fit into a save, so the whole table goes.
        state.record.reminders = Entries::default();
        state.record.keys.count = 0;
        state.discard_table();
    }

    /// Keeps an actor whose state has something of value, or may get it from a handler or hook that has to run.
    pub(super) fn cancel_deletion(&mut self, cause: &CancellationCause) {
        if deletion::cancel(&mut self.state.record, cause.clone(), self.head.system.clock.now()) {
            let actor = self.head.label();
            tracing::warn!(%actor, "the deletion of an actor is cancelled, because {cause}");
            let error = Error::Handler(format!("{actor} was not deleted, because {cause}"));
            self.state.deleters.drain(..).for_each(|asker| asker.fail(error.clone()));
        }
    }

    /// Makes the stop that follows delete an actor that does not exist, unless it awaits a release. Returns whether it has.
    pub(crate) fn erase_unwanted(&self) -> bool {
        let may_stop = self.placeholder().is_some_and(|placeholder| !placeholder.awaits_release());
        if may_stop {
            self.saves.workflow.note_erasing();
        }
        may_stop
    }

    fn placeholder(&self) -> Option<Placeholder> {
        Placeholder::of(&self.state.record, self.head.system.clock.now())
    }

    /// Returns what stays in the store after the last save (WF-14).
    fn remains(&self) -> Option<Vec<u8>> {
        let may_keep = self.saves.existence.is_unwanted() && !self.state.record.is_deleting;
        self.placeholder().filter(|placeholder| may_keep && !placeholder.is_empty()).map(Placeholder::into_state)
    }

    /// Begins the deletion. It is saved, so that it continues after a restart.
    pub(super) fn delete(&mut self) {
        if !self.state.record.is_deleting {
            self.state.begin_deletion(self.head.system.clock.now());
            self.saves.may_change();
            self.saves.make_save_due();
        }
    }
}

/// Replaces the `stopping` hook and the last save of a deleted actor.
pub(crate) async fn erase(cell: Arc<dyn AnyCell>) -> Result {
    let head = cell.head();
    let Some(saves) = &head.saves else { return Ok(()) };
    let (waiter, saved) = oneshot::channel();
    let (version, committed) = saves.versions();
    let keeps_acknowledged = saves.policy.always || committed >= version;
    let remains = Workflow::open(&cell, saves).remains();
    saves.erase(&cell, remains, waiter);
    let outcome = saved.await.unwrap_or_else(|_| Err(Error::other("the result of the save was lost")));
    let askers = {
        let mut state = saves.workflow.lock();
        let releases = mem::take(&mut state.releases).into_iter().map(|(_, asker)| asker);
        Vec::from_iter(releases.chain(mem::take(&mut state.deleters)))
    };
    match outcome {
        Ok(()) => {
            head.system.backend().deleted(&cell);
            askers.into_iter().for_each(|asker| answer(asker, WorkflowReply::Done));
        }
        Err(error) => {
            tracing::warn!(actor = %head.label(), %error, "failed to delete an actor's state");
            if keeps_acknowledged {
                // The stored state remains, so the actor's end must not be reported as a loss.
                head.system.unsaved.forget(head);
            }
            askers.into_iter().for_each(|asker| asker.fail(error.clone()));
        }
    }
    Ok(())
}

/// Stops an actor that has no saved state, and frees its global name even if its type sets `on_stop = dormant`.
pub(crate) fn free_name_at_end(cell: &Arc<dyn AnyCell>) {
    if cell.head().identity.is_some() {
        cell.head().system.backend().deleted(cell);
    }
    cell::end(cell, false);
}

#[cfg(test)]
mod tests {
    use crate::{System, actor, data, message};
    use std::fs;

    #[message(reply = u64)]
    struct Add;

    #[data]
    #[derive(Default)]
    struct Total {
        value: u64,
    }

    #[actor("test.total", durable = "always")]
    impl Total {
        fn add(&mut self, _: Add) -> u64 {
            self.value += 1;
            self.value
        }
    }

    #[tokio::test]
    async fn a_failed_deletion_is_not_reported_as_lost_changes() {
        let folder = tempfile::tempdir().unwrap();
        let system = System::local().keep_states_in(folder.path()).unwrap();
        let total = system.named::<Total>("a");
        let file = folder.path().join("test.total%2fa.state");
        total.ask(Add).await.unwrap();
        fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).unwrap();
        system.delete(&total).await.unwrap_err();
        system.stop().await;
        system.inner.unsaved.check_nothing_lost().unwrap();
    }
}

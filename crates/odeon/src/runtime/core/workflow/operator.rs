//! Carries out an operator's requests about one delivery, reminder or task.

use super::{Workflow, requests::ASKERS_MAX};
use crate::{
    error::{Error, Result},
    runtime::core::ReplyHandle,
};
use odeon_cluster::workflow::{
    DeliveryId, Intervention, WorkflowReply,
    outbox::{InterventionError, RecallStatus},
};
use std::mem;

/// A request that waits for a delivery to be returned.
pub(super) struct PendingReturn {
    pub(super) id: DeliveryId,
    pub(super) asker: ReplyHandle,
    /// Whether the delivery has gone to the `returned` hook, or is kept as rejected.
    pub(super) is_returned: bool,
}

impl Workflow<'_> {
    pub(super) fn take_intervention(&mut self, intervention: &Intervention, asker: ReplyHandle) {
        match (self.intervene(intervention), intervention) {
            (Err(error), _) => asker.fail(error),
            (Ok(()), Intervention::ReturnDelivery { id, .. }) => {
                self.state.returns.push(PendingReturn { id: *id, asker, is_returned: false });
            }
            (Ok(()), _) => {
                self.saves.may_change();
                self.answer_after_commit(asker, Ok(WorkflowReply::Done));
            }
        }
    }

    fn intervene(&mut self, intervention: &Intervention) -> Result {
        let name = self.head.label();
        let state = &mut *self.state;
        let refused = |error| match error {
            InterventionError::Unknown(_) => Error::NoSuchActor(format!("{name}: {error}")),
            InterventionError::Behind(_)
            | InterventionError::InBacklog(_)
            | InterventionError::NotRejected(_)
            | InterventionError::Rejected(_) => Error::Unsupported(format!("{name}: {error}")),
        };
        let unknown = |key| Error::NoSuchActor(format!("{name} has no reminder {key:?}. See `odeon reminders`"));
        match intervention {
            Intervention::RetryDelivery(id) if state.record.rejected.contains_key(id) => {
                self.retry_rejected(Some(*id)).map_err(refused)
            }
            Intervention::RetryRejected | Intervention::DiscardRejected(None) if state.record.rejected.is_empty() => {
                Err(Error::NoSuchActor(format!("{name} has no rejected deliveries. See `odeon deliveries`")))
            }
            Intervention::RetryRejected => self.retry_rejected(None).map_err(refused),
            Intervention::DiscardRejected(id) => self.discard_rejected(*id).map_err(refused),
            Intervention::DismissDeletion => {
                let none =
                    || Error::NoSuchActor(format!("{name} has no cancelled deletion. See `odeon inspect {name}`"));
                state.record.cancelled_deletion.take().map(drop).ok_or_else(none)
            }
            Intervention::RetryDelivery(id) => state.outbox.retry(&state.record, *id).map_err(refused),
            Intervention::ReturnDelivery { .. } if state.returns.len() >= ASKERS_MAX => {
                Err(Error::Full(format!("too many requests are waiting for the deliveries of {name}")))
            }
            Intervention::ReturnDelivery { id, force } => {
                state.outbox.recall(&state.record, *id, *force).map_err(refused)
            }
            Intervention::RetryReminder(key) => {
                let reminder = state.record.reminders.get(key).ok_or_else(|| unknown(key))?;
                let now = self.head.system.clock.now();
                if reminder.due > now && reminder.failures == 0 {
                    return Err(Error::Unsupported(format!("{name}: the reminder {key:?} is not due yet")));
                }
                state.record.reminders.update(key, |reminder| reminder.retry_at = reminder.due.min(now));
                Ok(())
            }
            Intervention::RetryTask(key) => self.retry_task(key),
            Intervention::CancelTask(key) => self.cancel_task(key),
            Intervention::CancelReminder(key) => {
                state.new_reminders.remove(key);
                state.record.reminders.remove(key).map(drop).ok_or_else(|| unknown(key))
            }
        }
    }

    /// Answers the requests whose delivery has an outcome.
    pub(super) fn finish_returns(&mut self) {
        for pending in mem::take(&mut self.state.returns) {
            match self.state.outbox.recall_status(&self.state.record, pending.id) {
                RecallStatus::Pending => self.state.returns.push(pending),
                RecallStatus::Finished if pending.is_returned => {
                    self.answer_after_commit(pending.asker, Ok(WorkflowReply::Done));
                }
                RecallStatus::Finished => pending.asker.fail(Error::Unsupported(format!(
                    "the delivery {} has already taken effect, so it was not returned",
                    pending.id
                ))),
                RecallStatus::Failed(why) => pending.asker.fail(Error::Unsupported(format!(
                    "the delivery {} may have taken effect, and its receiver cannot confirm that it has not: {why}. To \
                     return it anyway, add --force",
                    pending.id
                ))),
            }
        }
    }
}

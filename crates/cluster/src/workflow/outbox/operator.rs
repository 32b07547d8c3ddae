//! Lets an operator retry a delivery, or return it to its sender.
//!
//! A delivery that may have arrived is *recalled*: its receiver commits a rejection, or reports that it has already taken effect.

use super::{
    Outbox,
    progress::{Progress, Stage},
};
use crate::workflow::{DeliveryId, RejectedDelivery, Rejection, WorkflowRecord};
use odeon_protocol::{Reason, Time};

/// Why an operator's request about a delivery is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InterventionError {
    /// The outbox has no such delivery.
    #[error("there is no unfinished delivery {0}. See `odeon deliveries`")]
    Unknown(DeliveryId),
    /// Deliveries finish in order.
    #[error("the earlier delivery {0} to the same receiver has to finish or be returned first")]
    Behind(DeliveryId),
    /// It has not entered the record.
    #[error("the delivery {0} is still in the backlog. Earlier deliveries have to finish or be returned first")]
    InBacklog(DeliveryId),
    /// It has no outcome yet.
    #[error(
        "the delivery {0} is not among the rejected ones, so it may still take effect. Run `odeon deliveries return` first"
    )]
    NotRejected(DeliveryId),
    /// It has left the outbox.
    #[error(
        "the delivery {0} was already rejected. Retry or discard it, or deploy a `returned` hook, which gets it within a minute"
    )]
    Rejected(DeliveryId),
}

/// The state of a delivery that an operator wants back.
#[derive(Debug, PartialEq, Eq)]
pub enum RecallStatus {
    /// It waits for the receiver, or for the sender's `returned` hook.
    Pending,
    /// The receiver could not be asked, for this reason. The delivery is retried as before.
    Failed(String),
    /// It has left the outbox.
    Finished,
}

/// Returns the rejection of a delivery that an operator has returned.
#[must_use]
pub fn returned_by_operator(may_have_run: bool) -> Rejection {
    Rejection::new(Reason::Unreachable, "an operator has returned the delivery", may_have_run)
}

/// Removes the rejected delivery with this id, or all of them.
///
/// # Errors
/// Fails if the id is not that of a rejected delivery.
pub fn remove_rejected(
    record: &mut WorkflowRecord,
    id: Option<DeliveryId>,
) -> Result<Vec<RejectedDelivery>, InterventionError> {
    let Some(id) = id else { return Ok(std::mem::take(&mut record.rejected).into_values().collect()) };
    match record.rejected.remove(&id) {
        Some(rejected) => Ok(vec![rejected]),
        None if record.outbox.get(&id).is_some_and(|open| open.message.is_some()) => {
            Err(InterventionError::NotRejected(id))
        }
        None => Err(InterventionError::Unknown(id)),
    }
}

impl Outbox {
    /// Makes the next attempt due at once.
    ///
    /// # Errors
    /// Fails unless it is the oldest unfinished delivery to its receiver.
    pub fn retry(&mut self, record: &WorkflowRecord, id: DeliveryId) -> Result<(), InterventionError> {
        self.first_to_its_receiver(record, id).map(|progress| progress.not_before = Time::ZERO)
    }

    /// Begins to return a delivery. With `force`, the receiver is not asked, so the delivery may also take effect.
    ///
    /// # Errors
    /// Fails like [`Self::retry`].
    pub fn recall(&mut self, record: &WorkflowRecord, id: DeliveryId, force: bool) -> Result<(), InterventionError> {
        let progress = self.first_to_its_receiver(record, id)?;
        let may_have_run = progress.stage == Stage::InFlight || record.outbox[&id].is_in_doubt;
        // A receipt that is never released would prevent the deletion of the receiver.
        let has_receipt = may_have_run && record.outbox[&id].is_to_durable;
        match progress.stage {
            Stage::Rejected { .. } => {}
            _ if may_have_run && !force => (progress.is_recalled, progress.not_before) = (true, Time::ZERO),
            _ => progress.stage = Stage::Rejected { rejection: returned_by_operator(may_have_run), has_receipt },
        }
        Ok(())
    }

    /// Returns the state of a delivery after [`Self::recall`].
    #[must_use]
    pub fn recall_status(&self, record: &WorkflowRecord, id: DeliveryId) -> RecallStatus {
        match record.outbox.get(&id).filter(|delivery| delivery.message.is_some()).zip(self.progress.get(&id)) {
            Some((_, Progress { is_recalled: true, .. } | Progress { stage: Stage::Rejected { .. }, .. })) => {
                RecallStatus::Pending
            }
            Some((delivery, _)) => RecallStatus::Failed(delivery.error.clone().unwrap_or_default()),
            None => RecallStatus::Finished,
        }
    }

    fn first_to_its_receiver(
        &mut self,
        record: &WorkflowRecord,
        id: DeliveryId,
    ) -> Result<&mut Progress, InterventionError> {
        if self.backlog.deliveries.contains_key(&id) {
            return Err(InterventionError::InBacklog(id));
        }
        if record.rejected.contains_key(&id) {
            return Err(InterventionError::Rejected(id));
        }
        let mut open = record.outbox.iter().filter(|(_, delivery)| delivery.message.is_some());
        let (_, wanted) = open.clone().find(|(other, _)| **other == id).ok_or(InterventionError::Unknown(id))?;
        match open.find(|(other, delivery)| **other < id && delivery.to == wanted.to) {
            Some((earlier, _)) => Err(InterventionError::Behind(*earlier)),
            None => self.progress.get_mut(&id).ok_or(InterventionError::Unknown(id)),
        }
    }
}

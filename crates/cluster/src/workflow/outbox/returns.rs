//! Hands rejected deliveries to the sender's `returned` hook.

use super::{Outbox, progress::Stage};
use crate::workflow::{Delivery, DeliveryId, Rejection, StoredMessage, WorkflowRecord};
use odeon_protocol::Address;

/// A delivery that goes to the sender's `returned` hook.
#[derive(Debug, PartialEq, Eq)]
pub struct ReturnedDelivery {
    /// Its id.
    pub id: DeliveryId,
    /// The receiver.
    pub to: Address,
    /// The message.
    pub message: StoredMessage,
    /// Why it is returned.
    pub rejection: Rejection,
}

impl Outbox {
    /// Returns the delivery that [`Self::take_returned`] would take.
    #[must_use]
    pub fn next_returned(&self) -> Option<DeliveryId> {
        self.progress.iter().find(|(_, progress)| matches!(progress.stage, Stage::Rejected { .. })).map(|(id, _)| *id)
    }

    /// Takes the next rejected delivery. The effect of the `returned` hook has to be part of the same `version`.
    pub fn take_returned(&mut self, record: &mut WorkflowRecord, version: u64) -> Option<ReturnedDelivery> {
        let (id, rejection, has_receipt) = self.progress.iter().find_map(|(id, progress)| match &progress.stage {
            Stage::Rejected { rejection, has_receipt } => Some((*id, rejection.clone(), *has_receipt)),
            Stage::Ready | Stage::InFlight => None,
        })?;
        let Delivery { to, message, .. } = record.outbox.get(&id)?.clone();
        self.finish(record, id, has_receipt, version);
        Some(ReturnedDelivery { id, to, message: message?, rejection })
    }
}

/// Records why the hook has failed. `record` is the one from before [`Outbox::take_returned`].
pub fn fail_returned_hook(record: &mut WorkflowRecord, id: DeliveryId, error: &str) {
    if let Some(delivery) = record.outbox.get_mut(&id) {
        let error = format!("it was rejected, and the sender's `returned` hook has failed: {error}");
        (delivery.error, delivery.has_hook_failed) = (Some(WorkflowRecord::shorten(&error)), true);
        delivery.failures = delivery.failures.saturating_add(1);
    }
}

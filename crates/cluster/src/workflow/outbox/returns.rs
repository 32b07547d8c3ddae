//! Hands rejected deliveries to the sender's `returned` hook, or keeps them if it has none (WF-12).

use super::{Outbox, progress::Stage, size_of_entry};
use crate::workflow::{Delivery, DeliveryId, RejectedDelivery, Rejection, StoredMessage, UnixMillis, WorkflowRecord};
use odeon_protocol::{Address, limits::REJECTED_BYTES};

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

    /// Moves the rejected deliveries to [`WorkflowRecord::rejected`] as part of `version`, and returns them. Those that do not fit stay
    /// in the outbox, whose backpressure then limits their number.
    pub fn keep_rejected(
        &mut self,
        record: &mut WorkflowRecord,
        version: u64,
        now: UnixMillis,
    ) -> Vec<ReturnedDelivery> {
        let mut kept = Vec::new();
        let mut size: usize = record.rejected.values().map(size_of_rejected).sum();
        while size < REJECTED_BYTES
            && let Some(is_to_durable) = self.next_returned().and_then(|id| Some(record.outbox.get(&id)?.is_to_durable))
            && let Some(returned) = self.take_returned(record, version)
        {
            let rejected = RejectedDelivery {
                to: returned.to.clone(),
                is_to_durable,
                message: returned.message.clone(),
                rejection: returned.rejection.clone(),
                at: now,
                was_offered: false,
            };
            size += size_of_rejected(&rejected);
            record.rejected.insert(returned.id, rejected);
            record.report_at = now;
            kept.push(returned);
        }
        for (delivery, progress) in record.outbox.values_mut().zip(self.progress.values()) {
            if matches!(progress.stage, Stage::Rejected { .. }) && delivery.error.as_deref() != Some(NO_ROOM) {
                delivery.error = Some(NO_ROOM.to_owned());
            }
        }
        kept
    }
}

const NO_ROOM: &str =
    "it was rejected, and waits until the sender's earlier rejected deliveries are retried or discarded";

fn size_of_rejected(rejected: &RejectedDelivery) -> usize {
    size_of_entry(rejected.to.name().map_or("", |name| name), &rejected.message) + rejected.rejection.text.len()
}

/// Takes the oldest delivery that was kept, for a build that has a `returned` hook. The effect of the hook has to be in the same save.
pub fn take_rejected(record: &mut WorkflowRecord) -> Option<ReturnedDelivery> {
    let (id, RejectedDelivery { to, message, rejection, .. }) = record.rejected.pop_first()?;
    Some(ReturnedDelivery { id, to, message, rejection })
}

/// Records why the hook has failed. `record` is the one from before [`Outbox::take_returned`].
pub fn fail_returned_hook(record: &mut WorkflowRecord, id: DeliveryId, error: &str) {
    if let Some(delivery) = record.outbox.get_mut(&id) {
        let error = format!("it was rejected, and the sender's `returned` hook has failed: {error}");
        delivery.error = Some(WorkflowRecord::shorten(&error));
        delivery.has_hook_failed = true;
        delivery.failures = delivery.failures.saturating_add(1);
    }
}

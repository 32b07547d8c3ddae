//! Decides when the deliveries in an actor's outbox are sent, repeated, returned and released (WF-1, WF-3, WF-4).
//!
//! The caller numbers the versions of the actor's state. Each change here names the first version that contains it, and
//! [`Outbox::poll`] is told the latest version that is committed.

use super::{
    Delivery, DeliveryId, Rejection, SentMessage, StoredMessage, WorkflowRecord, WorkflowReply, WorkflowRequest,
    backoff,
};
use odeon_protocol::{
    Address, Failure, Reason, Time,
    limits::{DELIVERIES_IN_FLIGHT_MAX, DELIVERY_LINGERS, OUTBOX_BYTES, OUTBOX_DELIVERIES},
    planted::{self, Fault},
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

/// The first retry is immediate, because the usual cause is that the receiver has just restarted. The second one waits for this long.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

/// What one instance knows about its outbox beyond the saved record.
#[derive(Debug, Default)]
pub struct Outbox {
    progress: BTreeMap<DeliveryId, Progress>,
    /// The number of deliveries that this instance has made.
    made: u64,
    /// The size of the messages in the outbox.
    bytes: usize,
}

#[derive(Debug, Default)]
struct Progress {
    /// The next request may be sent once this version is committed.
    needs: u64,
    stage: Stage,
    not_before: Time,
    /// When the last attempt with an unknown outcome was sent, at the latest.
    in_doubt_since: Option<Time>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Ready,
    InFlight,
    /// It waits for the sender's `returned` hook.
    Rejected {
        rejection: Rejection,
        has_receipt: bool,
    },
}

/// A request that the caller has to send. Its outcome goes to [`Outbox::answered`].
#[derive(Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The receiver.
    pub to: Address,
    /// The deliveries that it is about.
    pub ids: Vec<DeliveryId>,
    /// The request.
    pub request: WorkflowRequest,
}

/// A delivery that goes to the sender's `returned` hook.
#[derive(Debug, PartialEq, Eq)]
pub struct ReturnedDelivery {
    /// The receiver.
    pub to: Address,
    /// The message.
    pub message: StoredMessage,
    /// Why it is returned.
    pub rejection: Rejection,
}

/// How full an outbox is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is room.
    Low,
    /// It is half full, so receipts are released without delay.
    High,
    /// The actor takes no messages that could add deliveries, apart from deliveries and reminders. Otherwise two actors that deliver to each
    /// other would block each other.
    Full,
    /// It is twice as large as that. Deliveries and reminders wait too.
    Overfull,
}

/// The deliveries to one receiver that [`Outbox::poll`] has passed so far.
#[derive(Default)]
struct Lane {
    /// The last delivery that is in flight.
    previous: Option<DeliveryId>,
    /// Whether an earlier delivery has to be sent first.
    is_blocked: bool,
    /// Whether the receiver is known to keep receipts. Only then can it put several deliveries in flight into order.
    has_receipts: bool,
    /// The index of this poll's release among the attempts.
    release: Option<usize>,
}

impl Outbox {
    /// Continues with the outbox that an earlier instance has saved. That instance may have sent any of its messages.
    pub fn load(record: &mut WorkflowRecord, now: Time) -> Self {
        let mut outbox = Self::default();
        for (id, delivery) in &mut record.outbox {
            delivery.is_in_doubt |= delivery.message.is_some();
            outbox.bytes += delivery.message.as_ref().map_or(0, size_of_message);
            outbox.progress.insert(*id, Progress { in_doubt_since: Some(now), ..Progress::default() });
        }
        outbox
    }

    /// Adds a delivery that is part of `version`.
    pub fn add(&mut self, record: &mut WorkflowRecord, delivery: Delivery, epoch: u64, version: u64) {
        if let Some((last, _)) = record.outbox.last_key_value().filter(|_| self.made == 0) {
            // The last id is only this high if it was made in another cluster.
            record.epoch_offset = record.epoch_offset.max(last.epoch.saturating_add(1).saturating_sub(epoch));
        }
        self.made += 1;
        let id = DeliveryId { epoch: epoch.saturating_add(record.epoch_offset), number: self.made };
        self.bytes += delivery.message.as_ref().map_or(0, size_of_message);
        record.outbox.insert(id, delivery);
        let needs = if planted::is(Fault::DeliverBeforeSave) { 0 } else { version };
        self.progress.insert(id, Progress { needs, ..Progress::default() });
    }

    /// Returns how full the outbox is.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        match (2 * self.progress.len() / OUTBOX_DELIVERIES).max(2 * self.bytes / OUTBOX_BYTES) {
            0 => Pressure::Low,
            1 => Pressure::High,
            2 | 3 => Pressure::Full,
            _ => Pressure::Overfull,
        }
    }

    /// Returns the requests to send now.
    pub fn poll(&mut self, record: &WorkflowRecord, sender: &Arc<str>, committed: u64, now: Time) -> Vec<Attempt> {
        let (mut attempts, mut lanes) = (Vec::<Attempt>::new(), HashMap::<&Address, Lane>::new());
        let is_urgent = record.is_deleting || self.pressure() >= Pressure::High;
        let entries = record.outbox.values().zip(self.progress.values());
        let is_sent = |(delivery, progress): &(&Delivery, &Progress)| {
            progress.stage == Stage::InFlight && delivery.message.is_some()
        };
        let mut in_flight = entries.filter(is_sent).count();
        for ((id, delivery), progress) in record.outbox.iter().zip(self.progress.values_mut()) {
            let lane = lanes.entry(&delivery.to).or_default();
            let is_due = progress.stage == Stage::Ready && progress.needs <= committed && progress.not_before <= now;
            let Some(message) = &delivery.message else {
                lane.has_receipts = true;
                if is_due {
                    progress.stage = Stage::InFlight;
                    let index = *lane.release.get_or_insert_with(|| {
                        attempts.push(Attempt::release(&delivery.to, sender, is_urgent));
                        attempts.len() - 1
                    });
                    attempts[index].add_release(*id, delivery.is_in_doubt);
                }
                continue;
            };
            let is_next = !lane.is_blocked && (lane.previous.is_none() || lane.has_receipts);
            if is_due && is_next && in_flight < DELIVERIES_IN_FLIGHT_MAX {
                (progress.stage, in_flight) = (Stage::InFlight, in_flight + 1);
                let shape = record.shapes.get(&message.value.fingerprint).cloned().unwrap_or_default();
                let (sender, previous, message) =
                    (sender.clone(), lane.previous, SentMessage { message: message.clone(), shape });
                let request = WorkflowRequest::Deliver { sender, id: *id, previous, message };
                attempts.push(Attempt { to: delivery.to.clone(), ids: vec![*id], request });
            }
            match progress.stage {
                Stage::Ready => lane.is_blocked = true,
                Stage::InFlight => lane.previous = Some(*id),
                Stage::Rejected { .. } => {}
            }
        }
        attempts
    }

    /// Returns when the next retry is due.
    #[must_use]
    pub fn next_retry(&self, now: Time) -> Option<Time> {
        self.progress.values().map(|progress| progress.not_before).filter(|time| *time > now).min()
    }

    /// Takes the outcome of an [`Attempt`]. The changes of the record become part of `version`.
    pub fn answered(
        &mut self,
        record: &mut WorkflowRecord,
        ids: &[DeliveryId],
        outcome: &Result<WorkflowReply, Failure>,
        (version, now): (u64, Time),
    ) {
        for id in ids {
            let (Some(delivery), Some(progress)) = (record.outbox.get_mut(id), self.progress.get_mut(id)) else {
                continue;
            };
            let is_gone = |failure: &Failure| matches!(failure.reason, Reason::NoSuchActor | Reason::NotFound);
            match outcome {
                Err(failure) if delivery.message.is_none() && is_gone(failure) => {
                    self.finish(record, *id, false, version)
                }
                Ok(_) if delivery.message.is_none() => self.finish(record, *id, false, version),
                Ok(WorkflowReply::Delivered { has_receipt, rejection: None }) => {
                    self.finish(record, *id, *has_receipt, version);
                }
                Ok(WorkflowReply::Delivered { has_receipt, rejection: Some(rejection) }) => {
                    // Without a receipt, the receiver does not know the outcome of an earlier attempt.
                    let may_have_run = rejection.may_have_run || !has_receipt && delivery.is_in_doubt;
                    let rejection = Rejection { may_have_run, ..rejection.clone() };
                    progress.stage = Stage::Rejected { rejection, has_receipt: *has_receipt };
                }
                Err(failure) if is_gone(failure) && !progress.may_still_take_effect(delivery, now) => {
                    // A durable actor is not deleted while it has a receipt (WF-6), so it has not run the delivery.
                    let may_have_run = delivery.is_in_doubt && !delivery.is_to_durable;
                    let rejection = Rejection::new(failure.reason, &failure.text, may_have_run);
                    progress.stage = Stage::Rejected { rejection, has_receipt: false };
                }
                Err(failure) => progress.fail(delivery, &failure.text, failure.may_have_run, now),
                Ok(_) => progress.fail(delivery, "the receiver sent an unexpected reply", true, now),
            }
        }
    }

    /// Returns whether [`Self::take_returned`] would return a delivery.
    #[must_use]
    pub fn has_returned(&self) -> bool {
        self.progress.values().any(|progress| matches!(progress.stage, Stage::Rejected { .. }))
    }

    /// Takes the next rejected delivery. The effect of the `returned` hook has to be part of the same `version`.
    pub fn take_returned(&mut self, record: &mut WorkflowRecord, version: u64) -> Option<ReturnedDelivery> {
        let (id, rejection, has_receipt) = self.progress.iter().find_map(|(id, progress)| match &progress.stage {
            Stage::Rejected { rejection, has_receipt } => Some((*id, rejection.clone(), *has_receipt)),
            Stage::Ready | Stage::InFlight => None,
        })?;
        let Delivery { to, message, .. } = record.outbox.get(&id)?.clone();
        self.finish(record, id, has_receipt, version);
        Some(ReturnedDelivery { to, message: message?, rejection })
    }

    /// Drops the message, and also the entry unless the receiver has a receipt to release.
    fn finish(&mut self, record: &mut WorkflowRecord, id: DeliveryId, has_receipt: bool, version: u64) {
        let Some(delivery) = record.outbox.get_mut(&id) else { return };
        self.bytes -= delivery.message.take().as_ref().map_or(0, size_of_message);
        (delivery.failures, delivery.error) = (0, None);
        if has_receipt {
            let needs = if planted::is(Fault::ReleaseBeforeSave) { 0 } else { version };
            self.progress.insert(id, Progress { needs, ..Progress::default() });
        } else {
            record.outbox.remove(&id);
            self.progress.remove(&id);
        }
    }
}

impl Progress {
    fn fail(&mut self, delivery: &mut Delivery, error: &str, may_have_run: bool, now: Time) {
        let delay = if delivery.failures == 0 {
            Duration::ZERO
        } else {
            backoff(RETRY_DELAY, delivery.failures, RETRY_DELAY_MAX)
        };
        (self.stage, self.not_before) = (Stage::Ready, now + delay);
        (delivery.failures, delivery.error) =
            (delivery.failures.saturating_add(1), Some(WorkflowRecord::shorten(error)));
        if may_have_run && delivery.message.is_some() {
            (delivery.is_in_doubt, self.in_doubt_since) = (true, Some(now));
        }
    }

    /// Returns whether an earlier attempt could reach a durable receiver that is created again.
    fn may_still_take_effect(&self, delivery: &Delivery, now: Time) -> bool {
        delivery.is_to_durable && self.in_doubt_since.is_some_and(|since| now.since(since) < DELIVERY_LINGERS)
    }
}

impl Attempt {
    fn release(to: &Address, sender: &Arc<str>, is_urgent: bool) -> Self {
        // A release must not create a receiver that was deleted.
        let to = to.clone().existing();
        let request = WorkflowRequest::Release { sender: sender.clone(), deliveries: Vec::new(), is_urgent };
        Self { to, ids: Vec::new(), request }
    }

    fn add_release(&mut self, id: DeliveryId, is_in_doubt: bool) {
        self.ids.push(id);
        if let WorkflowRequest::Release { deliveries, .. } = &mut self.request {
            deliveries.push((id, is_in_doubt));
        }
    }
}

fn size_of_message(message: &StoredMessage) -> usize {
    message.name.len() + message.value.bytes.0.len()
}

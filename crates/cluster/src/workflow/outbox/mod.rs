//! Decides when the deliveries in an actor's outbox are sent, repeated, returned and released (WF-1, WF-3, WF-4).
//!
//! The caller numbers the versions of the actor's state. Each change here names the first version that contains it, and
//! [`Outbox::poll`] is told the latest version that is committed.

mod backlog;
mod operator;
mod pressure;
mod progress;
mod returns;
mod suspects;

pub(super) use backlog::Backlog;
pub use operator::{InterventionError, RecallStatus, remove_rejected, returned_by_operator};
pub use pressure::{Pressure, is_overfull, size_of_entry};
pub use returns::{ReturnedDelivery, fail_returned_hook, take_rejected};

use super::{
    Delivery, DeliveryId, Rejection, SentMessage, StoredMessage, WorkflowRecord, WorkflowReply, WorkflowRequest,
};
use odeon_protocol::{
    Address, Failure, Reason, Time,
    limits::DELIVERIES_IN_FLIGHT_MAX,
    planted::{self, Fault},
};
use pressure::Growth;
use progress::{Form, Progress, Stage, is_gone};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};
use suspects::Suspicion;

/// A delivery that is refused this often in a row has waited for more than two seconds.
const BLOCKED_FAILURES: u32 = 9;

/// What one instance knows about its outbox beyond the saved record.
#[derive(Debug, Default)]
pub struct Outbox {
    progress: BTreeMap<DeliveryId, Progress>,
    /// The number of deliveries that this instance has made.
    made: u64,
    /// The size of the messages in the record.
    bytes: usize,
    pub(super) backlog: Backlog,
    growth: Growth,
    /// Whether a receiver has refused a delivery since the outbox was last empty.
    was_refused: bool,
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

/// The deliveries to one receiver that [`Outbox::poll`] has passed so far.
#[derive(Default)]
struct Lane {
    /// The last delivery that is in flight.
    previous: Option<DeliveryId>,
    /// Whether this poll has sent it.
    is_previous_new: bool,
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
            outbox.bytes += size_of_delivery(delivery);
            outbox.progress.insert(*id, Progress { in_doubt_since: Some(now), ..Progress::default() });
        }
        outbox.suspect_loaded(record, now);
        outbox
    }

    /// Adds a delivery that is part of `version`.
    pub fn add(&mut self, record: &mut WorkflowRecord, delivery: Delivery, epoch: u64, version: u64) {
        let id = self.register(record, &delivery, epoch);
        self.insert(record, id, delivery, version);
    }

    /// Counts a new delivery, and returns its id.
    fn register(&mut self, record: &mut WorkflowRecord, delivery: &Delivery, epoch: u64) -> DeliveryId {
        self.note_growth(delivery);
        if self.made == 0
            && let Some(last) = (record.outbox.keys().next_back())
                .max(self.backlog.deliveries.keys().next_back())
                .max(record.rejected.keys().next_back())
        {
            // The last id is only this high if it was made in another cluster.
            record.epoch_offset = record.epoch_offset.max(last.epoch.saturating_add(1).saturating_sub(epoch));
        }
        self.made += 1;
        DeliveryId { epoch: epoch.saturating_add(record.epoch_offset), number: self.made }
    }

    fn insert(&mut self, record: &mut WorkflowRecord, id: DeliveryId, delivery: Delivery, version: u64) {
        self.bytes += size_of_delivery(&delivery);
        record.outbox.insert(id, delivery);
        let needs = if planted::is(Fault::DeliverBeforeSave) { 0 } else { version };
        self.progress.insert(id, Progress { needs, ..Progress::default() });
    }

    /// Returns whether some receiver keeps refusing, because it is full or is being deleted.
    #[must_use]
    pub fn is_blocked(&self, record: &WorkflowRecord) -> bool {
        let mut entries = record.outbox.values().zip(self.progress.values());
        entries.any(|(delivery, progress)| progress.is_refused && delivery.failures >= BLOCKED_FAILURES)
            && !planted::is(Fault::DeletionsWaitForEachOther)
    }

    /// Returns the requests to send now.
    pub fn poll(&mut self, record: &WorkflowRecord, sender: &Arc<str>, committed: u64, now: Time) -> Vec<Attempt> {
        let mut attempts = Vec::<Attempt>::new();
        let mut lanes = HashMap::<&Address, Lane>::new();
        let is_urgent = record.is_deleting || self.pressure() >= Pressure::High;
        let is_blocked = self.was_refused && (record.is_deleting || self.pressure() == Pressure::Overfull);
        let fill = is_blocked.then(|| self.fill());
        let entries = record.outbox.values().zip(self.progress.values());
        let is_sent = |(delivery, progress): &(&Delivery, &Progress)| {
            progress.stage == Stage::InFlight && delivery.message.is_some()
        };
        let mut in_flight = entries.filter(is_sent).count();
        let retries = self.next_after_timeouts(now);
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
            // After a failure behind another delivery, it waits until that one is answered or is sent again.
            let may_follow = lane.has_receipts && (!progress.has_followed || lane.is_previous_new);
            let is_next = !lane.is_blocked && (lane.previous.is_none() || may_follow);
            let has_turn = !progress.has_timed_out || progress.is_recalled || retries.contains(id);
            let has_room = has_turn && in_flight < DELIVERIES_IN_FLIGHT_MAX;
            lane.is_previous_new = is_due && is_next && has_room && !progress.awaits_announcement();
            if lane.is_previous_new {
                progress.stage = Stage::InFlight;
                in_flight += 1;
                let shape = record.shapes.get(&message.value.fingerprint).cloned().unwrap_or_default();
                let message = SentMessage { message: message.clone(), shape };
                let request = request(progress, sender.clone(), *id, lane.previous, message, fill);
                attempts.push(Attempt { to: delivery.to.clone(), ids: vec![*id], request });
            }
            match progress.stage {
                Stage::InFlight if delivery.failures == 0 && progress.suspicion == Suspicion::None => {
                    lane.previous = Some(*id)
                }
                // A delivery that has failed is retried alone, and so is a suspect.
                Stage::Ready | Stage::InFlight => lane.is_blocked = true,
                Stage::Rejected { .. } => {}
            }
        }
        attempts
    }

    /// Returns the deliveries that may be sent again after a timeout. They take turns in half of the window, because they would
    /// otherwise occupy all of it. Each is the first one for its receiver, because only those back off.
    fn next_after_timeouts(&self, now: Time) -> Vec<DeliveryId> {
        let mut places = DELIVERIES_IN_FLIGHT_MAX / 2;
        let mut due = Vec::new();
        for (id, progress) in self.progress.iter().filter(|(_, progress)| progress.has_timed_out) {
            match progress.stage {
                Stage::InFlight => places = places.saturating_sub(1),
                Stage::Ready if progress.not_before <= now => due.push((progress.not_before, *id)),
                Stage::Ready | Stage::Rejected { .. } => {}
            }
        }
        due.sort_unstable();
        due.into_iter().take(places).map(|(_, id)| id).collect()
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
        version: u64,
        now: Time,
    ) {
        for id in ids {
            let (Some(delivery), Some(progress)) = (record.outbox.get_mut(id), self.progress.get_mut(id)) else {
                continue;
            };
            match outcome {
                // An operator has returned the delivery by force while this attempt was in flight.
                Err(_) if progress.stage != Stage::InFlight => {}
                Ok(WorkflowReply::Delivered { .. }) if delivery.message.is_none() => {}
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
                Err(failure) => {
                    progress.fail(delivery, failure, now);
                    if delivery.message.is_some() && progress.stage == Stage::Ready {
                        progress.suspect(*id, delivery, failure, now);
                    }
                    self.was_refused |= progress.is_refused;
                }
                Ok(_) => {
                    let text = "the receiver sent an unexpected reply".to_owned();
                    progress.fail(delivery, &Failure { reason: Reason::Failed, text, may_have_run: true }, now);
                }
            }
        }
    }

    /// Drops the message, and also the entry unless the receiver has a receipt to release.
    fn finish(&mut self, record: &mut WorkflowRecord, id: DeliveryId, has_receipt: bool, version: u64) {
        let Some(delivery) = record.outbox.get_mut(&id) else { return };
        self.bytes -= delivery.message.take().as_ref().map_or(0, size_of_message);
        delivery.failures = 0;
        delivery.error = None;
        delivery.unfinished_attempts = 0;
        delivery.has_hook_failed = false;
        if has_receipt {
            let needs = if planted::is(Fault::ReleaseBeforeSave) { 0 } else { version };
            self.progress.insert(id, Progress { needs, ..Progress::default() });
        } else {
            record.outbox.remove(&id);
            self.progress.remove(&id);
            if !record.is_delivering() {
                self.was_refused = false;
                self.growth = Growth::default();
            }
        }
    }
}

/// Builds the next attempt of a delivery. `fill` is set if the sender is blocked.
fn request(
    progress: &mut Progress,
    sender: Arc<str>,
    id: DeliveryId,
    previous: Option<DeliveryId>,
    message: SentMessage,
    fill: Option<usize>,
) -> WorkflowRequest {
    let (form, request) = match fill {
        _ if progress.is_recalled => (Form::Recall, WorkflowRequest::Recall { sender, id }),
        Some(fill) => (Form::Blocked, WorkflowRequest::DeliverBlocked { sender, id, previous, message, fill }),
        None => (Form::Plain, WorkflowRequest::Deliver { sender, id, previous, message }),
    };
    progress.form = form;
    progress.has_followed = previous.is_some();
    request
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

fn size_of_delivery(delivery: &Delivery) -> usize {
    delivery.message.as_ref().map_or(0, size_of_message)
}

fn size_of_message(message: &StoredMessage) -> usize {
    message.name.len() + message.value.bytes.0.len()
}

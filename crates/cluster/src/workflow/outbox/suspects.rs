//! Finds the delivery whose handler crashes a process, and slows down its attempts (WF-8).
//!
//! A delivery is a *suspect* if a process may have ended while it was in flight. A suspect is sent alone, and backs off if that
//! happens again. Once it is late, each attempt is counted and committed in advance, because the crash may end the sender too.

use super::{
    Outbox,
    progress::{Form, Progress, Stage},
};
use crate::workflow::{Delivery, DeliveryId, UnixMillis, WorkflowRecord, crashes};
use odeon_protocol::{Failure, Reason, Time};
use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

/// It is shorter than that of a reminder, because the later deliveries to the same receiver wait.
const DELAY_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Suspicion {
    #[default]
    None,
    /// Until it is late, its attempts are counted only after they have failed.
    Early,
    /// It is not sent until its attempt is announced.
    Late,
    /// Its next attempt, or the one in flight, has been counted.
    Announced,
}

impl Outbox {
    /// Marks the suspects of a loaded outbox: the first delivery to each receiver, and all behind one that has unfinished attempts.
    pub(super) fn suspect_loaded(&mut self, record: &mut WorkflowRecord, now: Time) {
        let mut has_crashed = HashMap::new();
        let entries = record.outbox.iter_mut().zip(self.progress.values_mut());
        for ((id, delivery), progress) in entries.filter(|((_, delivery), _)| delivery.message.is_some()) {
            if has_crashed.get(&delivery.to).is_none_or(|has_crashed| *has_crashed) {
                progress.suspicion = Suspicion::Early;
                progress.not_before = now + delay(*id, delivery);
            }
            has_crashed.entry(delivery.to.clone()).or_insert(delivery.unfinished_attempts > 0);
            explain(delivery);
        }
    }

    /// Counts the attempts of the late suspects that are due, as part of `version`. Returns whether the record has changed.
    ///
    /// Call it before each [`Self::poll`]. `time` is the time of day.
    pub fn announce(&mut self, record: &mut WorkflowRecord, version: u64, now: Time, time: UnixMillis) -> bool {
        if self.progress.values().all(|progress| progress.suspicion == Suspicion::None) {
            return false;
        }
        let mut receivers = HashSet::new();
        let mut has_changed = false;
        let entries = record.outbox.values_mut().zip(self.progress.values_mut());
        for (delivery, progress) in entries.filter(|(delivery, _)| delivery.message.is_some()) {
            let is_first = receivers.insert(delivery.to.clone());
            if progress.stage != Stage::Ready {
                continue;
            }
            if progress.suspicion == Suspicion::Early && crashes::is_late(delivery.made_at, time) {
                progress.suspicion = Suspicion::Late;
            }
            if progress.suspicion == Suspicion::Late && is_first && progress.not_before <= now && !progress.is_recalled
            {
                delivery.unfinished_attempts = delivery.unfinished_attempts.saturating_add(1);
                progress.suspicion = Suspicion::Announced;
                progress.needs = version;
                has_changed = true;
            }
        }
        has_changed
    }

    /// Takes back the attempts that were counted in advance. Call it when the sender stops, because a stop is not a crash.
    pub fn withdraw(&mut self, record: &mut WorkflowRecord) {
        let entries = record.outbox.values_mut().zip(self.progress.values_mut());
        for (delivery, progress) in entries.filter(|(_, progress)| progress.suspicion == Suspicion::Announced) {
            delivery.unfinished_attempts = delivery.unfinished_attempts.saturating_sub(1);
            progress.suspicion = Suspicion::Late;
        }
    }
}

impl Progress {
    /// Returns whether the next attempt has to be announced first. A recall runs no handler.
    pub(super) fn awaits_announcement(&self) -> bool {
        self.suspicion == Suspicion::Late && !self.is_recalled
    }

    /// Updates the suspicion after an attempt has failed and its usual backoff is set.
    pub(super) fn suspect(&mut self, id: DeliveryId, delivery: &mut Delivery, failure: &Failure, now: Time) {
        let is_lost = failure.may_have_run && matches!(failure.reason, Reason::WorkerLost | Reason::HostLost);
        if is_lost && self.form != Form::Recall {
            // Waiting until it is late would let the backoff of the worker's restarts outgrow this one, so every restart would meet an attempt.
            if self.suspicion == Suspicion::Early && !self.has_followed {
                delivery.unfinished_attempts = delivery.unfinished_attempts.saturating_add(1);
            }
            // An operator's recall that waits for this attempt is sent at once.
            if !self.is_recalled {
                self.not_before = self.not_before.max(now + delay(id, delivery));
            }
            explain(delivery);
        } else if failure.reason == Reason::Failed {
            // The receiver's process has survived the handler.
            delivery.unfinished_attempts = 0;
        } else if self.suspicion == Suspicion::Announced {
            delivery.unfinished_attempts = delivery.unfinished_attempts.saturating_sub(1);
        }
        self.suspicion = if is_lost || delivery.unfinished_attempts > 0 { Suspicion::Early } else { Suspicion::None };
    }
}

fn delay(id: DeliveryId, delivery: &Delivery) -> Duration {
    let seed = [id.epoch, id.number, delivery.made_at].into_iter().flat_map(u64::to_le_bytes);
    match delivery.unfinished_attempts {
        0 => Duration::ZERO,
        attempts => crashes::delay(attempts.into(), DELAY_MAX, seed),
    }
}

/// Names the likely cause, unless it is known or there was only one unfinished attempt, which is usually an accident.
fn explain(delivery: &mut Delivery) {
    if let attempts @ 2.. = delivery.unfinished_attempts
        && !delivery.has_hook_failed
    {
        delivery.failures = delivery.failures.max(attempts.into());
        delivery.error = Some(format!(
            "{attempts} attempts have ended without an outcome, so its handler, or the sender's `returned` hook, may be \
             crashing a worker"
        ));
    }
}

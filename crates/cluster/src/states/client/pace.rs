//! Decides which replicas get a save at once. A quorum is enough for the reply, so the slowest replica gets larger batches a little later.
//!
//! - **PA-1.** A save is held back from a *spare* replica for at most [`SPARE_DELAY`].
//! - **PA-2.** A replica that has failed, or whose batch takes twice as long as the spare's usually do, becomes the spare.
//! - **PA-3.** While a slower member of the quorum is busy and still lacks a save, the faster ones wait for it too. Their syncs could
//!   not complete the save any sooner.

use crate::states::majority;
use odeon_protocol::Time;
use std::time::Duration;

pub(super) const SPARE_DELAY: Duration = Duration::from_millis(20);
/// The latency that is assumed after a failure. It falls again as batches succeed.
const FAILED_LATENCY: Duration = Duration::from_millis(100);

/// The time that a replica takes for a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReplicaLatency {
    /// A moving average. It is zero until the first answer, so a new replica is tried at once.
    usual: Duration,
    /// When the batch in flight was sent.
    sent_at: Option<Time>,
}

impl ReplicaLatency {
    pub(super) const fn sent(&mut self, now: Time) {
        self.sent_at = Some(now);
    }

    /// `counts` is whether the answer can be part of a quorum.
    pub(super) fn answered(&mut self, counts: bool, now: Time) {
        let took = self.sent_at.take().map_or(Duration::ZERO, |sent_at| now.since(sent_at));
        self.usual = match counts {
            true if self.usual.is_zero() => took,
            true => (3 * self.usual + took) / 4,
            false => self.usual.max(took).max(FAILED_LATENCY),
        };
    }

    fn expected(&self, now: Time) -> Duration {
        self.usual.max(self.sent_at.map_or(Duration::ZERO, |sent_at| now.since(sent_at) / 2))
    }
}

/// If the replica with the latency `own` is a spare, returns when that could change because another replica is late (PA-2).
pub(super) fn spare_until(
    own: ReplicaLatency,
    all: impl Iterator<Item = ReplicaLatency> + Clone,
    now: Time,
) -> Option<Time> {
    let own = own.expected(now);
    let faster = all.clone().filter(|other| other.expected(now) < own);
    let late_at = faster.clone().filter_map(|other| Some(other.sent_at? + 2 * own)).min();
    (faster.count() >= majority(all.count())).then(|| late_at.unwrap_or(now + SPARE_DELAY))
}

/// If the replica with the latency `own` is ahead of the quorum, returns when the member that it waits for will be late (PA-3).
///
/// `lacking` are the replicas to which its oldest waiting save has not been sent either.
pub(super) fn ahead_until(
    own: ReplicaLatency,
    lacking: impl Iterator<Item = ReplicaLatency>,
    all: impl Iterator<Item = ReplicaLatency> + Clone,
    now: Time,
) -> Option<Time> {
    let is_needed = |other: &ReplicaLatency| spare_until(*other, all.clone(), now).is_none();
    let slower = lacking.filter(|other| other.usual > own.usual).filter(is_needed);
    slower.filter_map(|other| Some(other.sent_at? + 2 * other.usual)).max()
}

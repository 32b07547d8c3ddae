//! The attempts of one delivery, and what follows from their failures.

use super::suspects::Suspicion;
use crate::workflow::{Delivery, Rejection, WorkflowRecord, backoff};
use odeon_protocol::{Failure, FailureDetail, Reason, Time, address::check_name, limits::DELIVERY_LINGERS};
use std::time::Duration;

/// The first retry is immediate, because the usual cause is that the receiver has just restarted. The second one waits for this long.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The longest delay after a failure that ends by itself, such as a full or unreachable receiver.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);
/// The longest delay after a failure that probably needs a new version, such as a panic.
const BROKEN_RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The next request may be sent once this version is committed.
    pub(super) needs: u64,
    pub(super) stage: Stage,
    pub(super) not_before: Time,
    /// When the last attempt with an unknown outcome was sent, at the latest.
    pub(super) in_doubt_since: Option<Time>,
    /// Whether the last attempt was sent behind another delivery in flight.
    pub(super) has_followed: bool,
    pub(super) form: Form,
    /// Whether the receiver refused the last attempt because it is full or is being deleted.
    pub(super) is_refused: bool,
    /// Whether the last attempt has occupied its place until its timeout.
    pub(super) has_timed_out: bool,
    /// Whether an operator wants the delivery back.
    pub(super) is_recalled: bool,
    pub(super) suspicion: Suspicion,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Ready,
    InFlight,
    /// It waits for the sender's `returned` hook.
    Rejected {
        rejection: Rejection,
        has_receipt: bool,
    },
}

/// The request of the last attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Form {
    #[default]
    Plain,
    Blocked,
    Recall,
}

pub(super) const fn is_gone(failure: &Failure) -> bool {
    matches!(failure.reason, Reason::NoSuchActor | Reason::NotFound)
}

impl Progress {
    /// Rejects the delivery or schedules its next attempt.
    pub(super) fn fail(&mut self, delivery: &mut Delivery, failure: &Failure, now: Time) {
        self.stage = Stage::Ready;
        self.is_recalled &= self.form != Form::Recall;
        if failure.may_have_run && delivery.message.is_some() {
            delivery.is_in_doubt = true;
            self.in_doubt_since = Some(now);
        }
        if delivery.message.is_some() && self.is_final(delivery, failure, now) {
            // A durable actor is not deleted while it has a receipt (WF-6), so it has not run the delivery.
            let may_have_run = is_gone(failure) && delivery.is_in_doubt && !delivery.is_to_durable;
            let rejection = Rejection::new(failure.reason, &failure.text, may_have_run);
            self.stage = Stage::Rejected { rejection, has_receipt: false };
        } else if !self.has_followed {
            // Otherwise the cause is probably the delivery before it, whose backoff delays both.
            self.back_off(delivery, failure, now);
        }
    }

    /// Returns whether no attempt can ever take effect.
    fn is_final(&self, delivery: &Delivery, failure: &Failure, now: Time) -> bool {
        match failure.reason {
            Reason::Protocol => delivery.to.name().is_some_and(|name| check_name(name).is_err()),
            // An earlier version of the receiver may have accepted the key, and an attempt in doubt with it.
            Reason::StartFailed => failure.detail() == Some(FailureDetail::KeyRejected) && !delivery.is_in_doubt,
            // An earlier attempt could reach a durable receiver that is created again.
            _ if is_gone(failure) && delivery.is_to_durable => {
                self.in_doubt_since.is_none_or(|since| now.since(since) >= DELIVERY_LINGERS)
            }
            _ => is_gone(failure),
        }
    }

    fn back_off(&mut self, delivery: &mut Delivery, Failure { reason, text, .. }: &Failure, now: Time) {
        let longest = match reason {
            _ if delivery.failures == 0 || self.is_recalled => Duration::ZERO,
            Reason::Failed | Reason::StartFailed | Reason::TooBig => BROKEN_RETRY_DELAY_MAX,
            Reason::NoSuchType | Reason::NoSuchActor | Reason::Unsupported => BROKEN_RETRY_DELAY_MAX,
            _ => RETRY_DELAY_MAX,
        };
        self.not_before = now + backoff(RETRY_DELAY, delivery.failures, longest);
        self.has_timed_out = *reason == Reason::Deadline && delivery.message.is_some();
        self.is_refused = matches!(reason, Reason::Full | Reason::ActorStopped);
        delivery.has_hook_failed = false;
        delivery.failures = delivery.failures.saturating_add(1);
        delivery.error = Some(WorkflowRecord::shorten(text));
    }
}

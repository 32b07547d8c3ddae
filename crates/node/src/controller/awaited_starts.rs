//! Delays the reply to `odeon create` until its anonymous actor has started. That actor has no parent who would learn of a failure.

use super::{CreationReply, Effects, Placement};
use odeon_protocol::{ExitCause, Reason, Serial, control::Refusal};
use std::{collections::BTreeMap, time::Duration};

/// A start that takes longer has accepted its arguments, so the creation succeeds.
const START_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct AwaitedStarts(BTreeMap<Serial, (Placement, CreationReply)>);

impl AwaitedStarts {
    pub(super) fn add(&mut self, effects: &Effects, placement: Placement, reply: CreationReply) {
        let serial = placement.place.serial;
        self.0.insert(serial, (placement, reply));
        effects.later(START_WAIT, move |controller| controller.awaited_starts.started(serial));
    }

    pub(super) fn started(&mut self, serial: Serial) {
        if let Some((placement, reply)) = self.0.remove(&serial) {
            reply(Ok(placement));
        }
    }

    pub(super) fn ended(&mut self, serial: Serial, cause: &ExitCause) {
        let ExitCause::NeverStarted(why) = cause else { return self.started(serial) };
        if let Some((_, reply)) = self.0.remove(&serial) {
            reply(Err(Refusal::new(Reason::StartFailed, why.clone())));
        }
    }
}

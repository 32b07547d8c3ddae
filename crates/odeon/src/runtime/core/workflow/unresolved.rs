//! Keeps the deliveries that no `returned` hook takes (WF-12), and reports what needs an operator.

use super::{Workflow, changes::Change};
use crate::error::Result;
use odeon_cluster::workflow::{
    CancellationCause, DeliveryId, RejectedDelivery, SentMessage, after,
    outbox::{InterventionError, remove_rejected},
};
use odeon_protocol::limits::REPORT_INTERVAL;

impl Workflow<'_> {
    /// Keeps the deliveries that were just rejected, if the actor has no `returned` hook. They prevent its deletion.
    pub(super) fn keep_rejected(&mut self) {
        if !self.head.kind.has_returned_hook && self.state.outbox.next_returned().is_some() {
            let next_version = self.saves.versions().0 + 1;
            let state = &mut *self.state;
            let kept = state.outbox.keep_rejected(&mut state.record, next_version, self.head.system.clock.now());
            if let Some(first) = kept.first() {
                tracing::warn!(
                    actor = %self.head.label(),
                    to = %first.to,
                    delivery = &*first.message.name,
                    error = first.rejection.text,
                    count = kept.len(),
                    "keeping a rejected delivery, because its sender has no `returned` hook. See `odeon deliveries`"
                );
                self.save_now();
            }
            for delivery in kept {
                let returned = self.returned_from(delivery);
                self.publish_returned(&returned);
            }
        }
    }

    /// Returns what a deletion would wait for until an operator acts.
    pub(super) fn obstacle_to_deletion(&self) -> Option<CancellationCause> {
        let record = &self.state.record;
        if !record.rejected.is_empty() {
            return Some(CancellationCause::Rejected);
        }
        let has_failure = record.tasks.index().failed > 0;
        (has_failure && !self.takes_failed_tasks()).then_some(CancellationCause::FailedTask)
    }

    /// Cancels a deletion that cannot finish by itself, because the actor takes no message meanwhile.
    pub(super) fn cancel_blocked_deletion(&mut self) {
        if self.state.record.is_deleting
            && let Some(cause) = self.obstacle_to_deletion()
        {
            self.cancel_deletion(&cause);
            self.save_now();
        }
    }

    fn save_now(&self) {
        self.saves.may_change();
        self.saves.make_save_due();
    }

    /// Asks the agent to watch this actor if it needs an operator. That is repeated, because the agent may have restarted.
    pub(super) fn report_unresolved(&mut self) {
        if self.state.record.rejected.is_empty() {
            self.state.returns_rejected_after = None;
        }
        if !self.state.record.needs_operator() {
            return;
        }
        let now = self.head.system.clock.now();
        let next = after(now, REPORT_INTERVAL);
        let record = &self.state.record;
        let for_hook = record.rejected.values().next().filter(|_| self.head.kind.has_returned_hook);
        let has_work_for_hook = for_hook.is_some();
        // A time after `next` remains if the clock was set back.
        let is_due = !(now + 1..=next).contains(&record.report_at) || for_hook.is_some_and(|first| !first.was_offered);
        if !is_due {
            return;
        }
        self.state.record.report_at = next;
        self.head.system.activity.delayed(self.head);
        let version = self.note_housekeeping(true);
        if has_work_for_hook {
            // This is committed first, so a hook that crashes runs only once in each interval.
            self.state.record.rejected.values_mut().for_each(|rejected| rejected.was_offered = true);
            self.state.returns_rejected_after = Some(version);
        }
    }

    /// Returns whether the `returned` hook can take a delivery that an earlier build has kept.
    pub(super) fn has_rejected_for_hook(&self) -> bool {
        self.state.returns_rejected_after.is_some_and(|version| version <= self.saves.versions().1)
            && !self.state.record.rejected.is_empty()
    }

    /// Makes one rejected delivery again, or all of them.
    pub(super) fn retry_rejected(&mut self, id: Option<DeliveryId>) -> Result<(), InterventionError> {
        let state = &mut *self.state;
        for RejectedDelivery { to, is_to_durable, message, .. } in remove_rejected(&mut state.record, id)? {
            let shape = state.record.shape_of(&message).cloned().unwrap_or_default();
            state.staged.push(Change::Deliver { to, is_to_durable, message: SentMessage { message, shape } });
        }
        self.saves.may_change();
        state.apply_staged(self.head, self.saves);
        Ok(())
    }

    /// Removes one rejected delivery, or all of them.
    pub(super) fn discard_rejected(&mut self, id: Option<DeliveryId>) -> Result<(), InterventionError> {
        let discarded = remove_rejected(&mut self.state.record, id)?.len();
        tracing::info!(actor = %self.head.label(), discarded, "discarding rejected deliveries for an operator");
        Ok(())
    }
}

//! This host's part of [the check before a planned stop](crate::stops).

use super::{Controller, Effects, Records, admin::AdminReply, inspector::Inspector, processes::ProcessTable};
use crate::stops::WorkerCheck;
use odeon_protocol::{
    Serial, WorkerId,
    activity::Discard,
    order::{PlannedStop, StopScope},
    state::UnsavedStates,
};

/// Asks workers for their unsaved actors, and permits them to lose changes.
pub(super) struct StopChecks<'a> {
    pub(super) effects: &'a Effects,
    pub(super) records: &'a Records,
    pub(super) inspector: &'a Inspector,
    pub(super) processes: &'a mut ProcessTable,
}

impl<'a> StopChecks<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            effects: &controller.effects,
            records: &controller.records,
            inspector: &controller.inspector,
            processes: &mut controller.processes,
        }
    }

    /// Prepares a check of these processes. If `discard` is set, it replaces their permission, and running the check tells them.
    pub(super) fn check_workers(
        &mut self,
        processes: &[WorkerId],
        only: Option<Serial>,
        discard: Option<Discard>,
    ) -> WorkerCheck {
        if let Some(discard) = discard {
            self.processes.set_discard(processes, discard);
        }
        let only_type = only.and_then(|serial| self.records.get(&serial)).map(|record| &*record.type_name);
        let reported = self.processes.unsaved_reports(processes, only_type);
        let workers = self.inspector.local_workers(self.processes, &|process| reported.contains_key(&process));
        WorkerCheck { workers, only, discard, holds_replies: None, reported }
    }

    pub(super) fn tell_discard(&mut self, processes: &[WorkerId], discard: Discard) {
        if !processes.is_empty() {
            let check = self.check_workers(processes, None, Some(discard));
            self.effects.begin(async move { check.run().await }, |_, _| {});
        }
    }
}

impl Controller {
    /// Answers with the unsaved actors that a stop affects, and remembers whether they may lose their changes.
    pub(super) fn check_stop(&mut self, stop: PlannedStop, reply: AdminReply<Vec<UnsavedStates>>) {
        let PlannedStop { scope, discards_unsaved, is_final, grace_ms } = stop;
        let only = match &scope {
            StopScope::Actor(name) => self.names.held(name),
            StopScope::Instance(place) => self.here.contains(*place).then_some(place.serial),
            _ => None,
        };
        let processes = self.processes.stopped_by(&scope, only.and_then(|serial| self.records.get(&serial)));
        let is_host = matches!(scope, StopScope::Host(_));
        let discard = match scope {
            // The rollout may still be refused, so its workers are told only when they retire.
            StopScope::Deployment(name, attempt) => {
                self.deployments.set_grace(&name, attempt, grace_ms);
                self.deployments.set_discarding(name, attempt, discards_unsaved);
                Discard::Nothing
            }
            _ if discards_unsaved => only.map_or(Discard::All, Discard::One),
            _ => Discard::Nothing,
        };
        // Another command does not withdraw the permission of a running drain.
        let is_applied = is_host || self.evacuation.drain_orders().is_none() || discard != Discard::Nothing;
        let check = StopChecks::of(self).check_workers(&processes, only, is_applied.then_some(discard));
        let check = WorkerCheck { holds_replies: Some(is_final), ..check };
        self.effects.answer(reply, async move { Ok(check.run().await) });
    }
}

//! This host's actors whose saves fail: its part of [the check before a planned stop](crate::stops), and the report of a loss.

use super::{Controller, admin::AdminReply, processes::WorkerProcess};
use crate::{
    host_query::{PlannedStop, StopScope},
    observe::events::event,
    stops::WorkerCheck,
};
use odeon_protocol::{Serial, WorkerId, activity::Discard, api::EventKind, state::UnsavedStates};
use std::collections::BTreeMap;

impl WorkerProcess {
    /// Returns why an actor must not be killed for its move. A worker's periodic report has only types, so this covers the whole type.
    pub(super) fn protects(&self, serial: Serial, type_name: &str) -> Option<&UnsavedStates> {
        self.unsaved.iter().find(|of| of.type_name == type_name && !self.discard.covers(serial))
    }

    /// Returns why the process must not be stopped.
    pub(super) fn protected(&self) -> Option<&UnsavedStates> {
        self.unsaved.iter().max_by_key(|of| of.seconds).filter(|_| self.discard != Discard::All)
    }
}

impl Controller {
    /// Answers with the unsaved actors that a stop affects, and remembers whether they may lose their changes.
    pub(super) fn check_stop(&mut self, stop: PlannedStop, reply: AdminReply) {
        let PlannedStop { scope, discards_unsaved, is_final } = stop;
        let only = match &scope {
            StopScope::Actor(name) => self.names.held(name),
            StopScope::Instance(place) => self.here.contains(*place).then_some(place.serial),
            _ => None,
        };
        let is_stopped = |process: WorkerId, worker: &WorkerProcess| {
            let unit = self.processes.units.get(&worker.unit);
            match &scope {
                StopScope::Actor(_) | StopScope::Instance(_) => {
                    only.is_some_and(|serial| self.records.in_process(process, serial).is_some())
                }
                StopScope::Worker(id) => {
                    let named = self.processes.unit_with_id(id).and_then(|named| self.processes.units.get(&named));
                    named.zip(unit).is_some_and(|(named, unit)| named.first == unit.first)
                }
                StopScope::Host(_) => true,
                StopScope::Deployment(name, _) => {
                    unit.is_some_and(|unit| unit.launch.version.is_some() && unit.launch.name == *name)
                }
            }
        };
        let stopped = self.processes.workers.iter().filter(|(process, worker)| is_stopped(**process, worker));
        let processes: Vec<_> = stopped.map(|(process, _)| *process).collect();
        let is_host = matches!(scope, StopScope::Host(_));
        let discard = match scope {
            // The rollout may still be refused, so its workers are told only when they retire.
            StopScope::Deployment(name, attempt) => {
                self.deployments.set_discarding(name, attempt, discards_unsaved);
                Discard::Nothing
            }
            _ if discards_unsaved => only.map_or(Discard::All, Discard::One),
            _ => Discard::Nothing,
        };
        let check = match is_host || self.evacuation.drain_orders().is_none() || discard != Discard::Nothing {
            true => self.set_discard(&processes, only, discard),
            // Another command does not withdraw the permission of a running drain.
            false => self.check_workers(&processes, only, None),
        };
        let check = WorkerCheck { holds_replies: Some(is_final), ..check };
        self.answer(reply, async move { Ok(check.run().await) });
    }

    /// Sets the actors of these processes that may lose their changes. Running the returned check tells the processes.
    pub(super) fn set_discard(
        &mut self,
        processes: &[WorkerId],
        only: Option<Serial>,
        discard: Discard,
    ) -> WorkerCheck {
        self.processes
            .workers
            .iter_mut()
            .filter(|(id, _)| processes.contains(id))
            .for_each(|(_, worker)| worker.discard = discard);
        self.check_workers(processes, only, Some(discard))
    }

    /// Prepares a check of these processes.
    fn check_workers(&self, processes: &[WorkerId], only: Option<Serial>, discard: Option<Discard>) -> WorkerCheck {
        let only_type = only.and_then(|serial| self.records.get(&serial)).map(|record| &*record.type_name);
        let asked =
            self.processes.workers.iter().filter(|(id, worker)| processes.contains(id) && !worker.durable.is_empty());
        let reported = asked.map(|(process, worker)| {
            let unsaved = worker.unsaved.iter().filter(|of| only_type.is_none_or(|only| only == of.type_name));
            (*process, unsaved.cloned().collect())
        });
        let reported: BTreeMap<_, _> = reported.collect();
        let workers = self.local_workers(|process| reported.contains_key(&process));
        WorkerCheck { workers, only, discard, holds_replies: None, reported }
    }

    /// Lets the actors of these processes move without the changes that they cannot save.
    pub(super) fn discard_unsaved(&mut self, mut processes: Vec<WorkerId>) {
        processes
            .retain(|process| self.processes.workers.get(process).is_some_and(|worker| worker.protected().is_some()));
        self.tell_discard(&processes, Discard::All);
    }

    pub(super) fn tell_discard(&mut self, processes: &[WorkerId], discard: Discard) {
        if !processes.is_empty() {
            let check = self.set_discard(processes, None, discard);
            self.begin(async move { check.run().await }, |_, _| {});
        }
    }

    /// Reports the loss if an unsaved actor is killed for its move, because a worker of an earlier release does not.
    pub(super) fn report_killed(&self, serial: Serial) {
        let Some(record) = self.records.get(&serial) else { return };
        let unsaved = self.processes.workers.get(&record.worker).into_iter().flat_map(|worker| &worker.unsaved);
        self.report_lost_changes(&unsaved.filter(|of| *of.type_name == *record.type_name).cloned().collect::<Vec<_>>());
    }

    /// Reports actors that have ended with changes that could not be saved.
    pub(super) fn report_lost_changes(&self, lost: &[UnsavedStates]) {
        for UnsavedStates { type_name, count, why, .. } in lost {
            let actors = if *count == 1 { "an actor has".to_owned() } else { format!("{count} actors have") };
            let host = &self.parts.config.name;
            let detail = format!("{actors} stopped on {host} and lost the changes since the last save: {why}");
            tracing::error!(r#type = type_name, "{detail}");
            self.parts.event_log.record_once(event(EventKind::ChangesLost, type_name, detail));
        }
    }
}

//! Tracks the actors whose saves fail, and the operator's permission to lose their changes.

use super::{ProcessTable, WorkerProcess};
use crate::controller::ActorRecord;
use odeon_protocol::{Serial, WorkerId, activity::Discard, erase::CollectTree, order::StopScope, state::UnsavedStates};
use std::collections::BTreeMap;

impl WorkerProcess {
    /// Returns why an actor must not be killed for its move. A worker's periodic report has only types, so this covers the whole type.
    fn protects(&self, serial: Serial, type_name: &str) -> Option<&UnsavedStates> {
        self.unsaved.iter().find(|of| of.type_name == type_name && !self.discard.covers(serial))
    }

    /// Returns why the process must not be stopped.
    pub(in crate::controller) fn protected(&self) -> Option<&UnsavedStates> {
        self.unsaved.iter().max_by_key(|of| of.seconds).filter(|_| self.discard != Discard::All)
    }
}

impl ProcessTable {
    /// Returns the processes that a planned stop affects. If it stops one actor, `only` is the record of that actor.
    pub(in crate::controller) fn stopped_by(&self, scope: &StopScope, only: Option<&ActorRecord>) -> Vec<WorkerId> {
        let is_stopped = |process: WorkerId, worker: &WorkerProcess| {
            let unit = self.units.get(&worker.unit);
            match scope {
                StopScope::Actor(_) | StopScope::Instance(_) => only.is_some_and(|record| record.worker == process),
                StopScope::Worker(id) => {
                    let named = self.unit_with_id(id).and_then(|named| self.units.get(&named));
                    named.zip(unit).is_some_and(|(named, unit)| named.first == unit.first)
                }
                StopScope::Host(_) => true,
                StopScope::Deployment(name, _) => {
                    unit.is_some_and(|unit| unit.launch.version.is_some() && unit.launch.name == *name)
                }
            }
        };
        self.workers
            .iter()
            .filter(|(process, worker)| is_stopped(**process, worker))
            .map(|(process, _)| *process)
            .collect()
    }

    /// Sets the actors of these processes that may lose their changes.
    pub(in crate::controller) fn set_discard(&mut self, processes: &[WorkerId], discard: Discard) {
        self.workers
            .iter_mut()
            .filter(|(id, _)| processes.contains(id))
            .for_each(|(_, worker)| worker.discard = discard);
    }

    /// Returns whether a process must not be stopped, because an actor would lose changes.
    pub(in crate::controller) fn is_protected(&self, process: WorkerId) -> bool {
        self.workers.get(&process).is_some_and(|worker| worker.protected().is_some())
    }

    /// Returns why an actor must not be killed for its move.
    pub(in crate::controller) fn protection_of(&self, serial: Serial, record: &ActorRecord) -> Option<&UnsavedStates> {
        self.workers.get(&record.worker)?.protects(serial, &record.type_name)
    }

    /// Returns the last report of an actor's worker about the actor's type.
    pub(in crate::controller) fn unsaved_like(&self, record: &ActorRecord) -> Vec<UnsavedStates> {
        let unsaved = self.workers.get(&record.worker).into_iter().flat_map(|worker| &worker.unsaved);
        unsaved.filter(|of| *of.type_name == *record.type_name).cloned().collect()
    }

    /// Returns the last reports of those of these processes that have durable types, optionally only for one type.
    pub(in crate::controller) fn unsaved_reports(
        &self,
        processes: &[WorkerId],
        only_type: Option<&str>,
    ) -> BTreeMap<WorkerId, Vec<UnsavedStates>> {
        let asked = self.workers.iter().filter(|(id, worker)| processes.contains(id) && !worker.durable.is_empty());
        let reported = asked.map(|(process, worker)| {
            let unsaved = worker.unsaved.iter().filter(|of| only_type.is_none_or(|only| only == of.type_name));
            (*process, unsaved.cloned().collect())
        });
        reported.collect_tree()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, add_worker, record, table, unsaved};

    #[test]
    fn the_permission_for_one_actor_protects_the_others_and_the_process() {
        let mut table = table();
        let record = record(Some("a/key"));
        table.unsaved_reported(PROCESS, vec![unsaved("a")]);
        let mut protected = |discard| {
            table.set_discard(&[PROCESS], discard);
            ([1, 2].map(|serial| table.protection_of(Serial(serial), &record).is_some()), table.is_protected(PROCESS))
        };
        assert_eq!(protected(Discard::One(Serial(1))), ([false, true], true));
        assert_eq!(protected(Discard::All), ([false, false], false));
        assert_eq!(protected(Discard::Nothing), ([true, true], true));
    }

    #[test]
    fn a_stop_affects_only_the_processes_in_its_scope() {
        let mut table = table();
        let other = WorkerId(9);
        let actor = StopScope::Actor("a/key".into());
        add_worker(&mut table, 4, other, &["a"]);
        assert_eq!(table.stopped_by(&StopScope::Host("h1".into()), None), [PROCESS, other]);
        assert_eq!(table.stopped_by(&StopScope::Worker("w4".into()), None), [other]);
        assert_eq!(table.stopped_by(&actor, Some(&record(Some("a/key")))), [PROCESS]);
        assert!(table.stopped_by(&actor, None).is_empty());
        assert!(
            table.stopped_by(&StopScope::Deployment("w".into(), None), None).is_empty(),
            "a --worker is not a deployment"
        );
    }
}

//! Finds the workers that a staged version would replace, and checks that they can hand their actors over.

use super::units::configured_with;
use crate::{
    controller::{
        ActorRecord,
        processes::{ProcessTable, UnitState, WorkerProcess, WorkerUnit},
        records::Records,
    },
    deployments::review::{ReviewError, Reviewed},
};
use odeon_protocol::{WorkerId, limits::MOVE_WAIT};

/// A staged version, and what it replaces on this host.
pub(super) struct Succession {
    pub(super) new: Reviewed,
    /// The workers to compare it with.
    pub(super) old: Vec<Reviewed>,
    /// All processes that it replaces.
    pub(super) processes: Vec<WorkerId>,
    /// Notes for the operator.
    pub(super) notes: Vec<String>,
}

fn running<'a>(table: &'a ProcessTable, unit: &WorkerUnit) -> Option<(WorkerId, &'a WorkerProcess)> {
    unit.worker.filter(|_| unit.state == UnitState::Running).and_then(|id| Some((id, table.workers.get(&id)?)))
}

fn reviewed(table: &ProcessTable, unit: &WorkerUnit) -> Reviewed {
    let process = running(table, unit);
    Reviewed {
        worker: process.map(|(id, _)| id),
        types: process.map(|(_, worker)| worker.types.clone()).unwrap_or_default(),
        schema: unit.schema.clone(),
    }
}

impl Succession {
    /// The unit `id` replaces the `offered` unit of its deployment, and the workers from `--worker` that have its types.
    pub(super) fn of(table: &ProcessTable, id: u32, offered: Option<u32>) -> Result<Self, ReviewError> {
        let new = table.units.get(&id).ok_or(ReviewError::WorkerExited)?;
        let mut old: Vec<_> = offered.and_then(|id| table.units.get(&id)).into_iter().collect();
        let mut notes = Vec::new();
        for (_, unit) in configured_with(&table.units, &new.types) {
            let path = unit.launch.program();
            if let Some(other) = unit.types.iter().find(|own| !new.types.contains(own)) {
                return Err(ReviewError::WorkerHasOtherType { path: path.to_owned(), other: other.clone() });
            }
            notes.push(format!("the version replaces the --worker {}. Remove that setting afterwards", path.display()));
            old.push(unit);
        }
        let is_embedded = |worker| table.unit_of(worker).is_none();
        if let Some(own) = new.types.iter().find(|own| table.types.workers(own).any(is_embedded)) {
            return Err(ReviewError::TypeIsEmbedded(own.clone()));
        }
        let replaced = old.iter().filter(|unit| unit.first != id).flat_map(|unit| table.siblings_of(unit.first));
        let processes = replaced.filter_map(|unit| table.units.get(&unit)?.worker).collect();
        // A refused build has not saved the stored states, so a comparison with it would prove nothing.
        old.retain(|unit| table.withheld().all(|(process, ..)| Some(process) != unit.worker));
        let old = old.into_iter().map(|unit| reviewed(table, unit)).collect();
        Ok(Self { new: reviewed(table, new), old, processes, notes })
    }

    /// Adds a note if the replaced processes have anonymous actors.
    pub(super) fn note_anonymous(&mut self, records: &Records, is_rollback: bool) {
        let is_anonymous = |record: &ActorRecord| {
            record.name.is_none() && record.troupe().is_none() && self.processes.contains(&record.worker)
        };
        if let count @ 1.. = records.iter().filter(|(_, record)| is_anonymous(record)).count() {
            let wait = if is_rollback { "a few seconds".to_owned() } else { format!("{} s", MOVE_WAIT.as_secs()) };
            self.notes.push(format!("anonymous actors cannot move, so {count} of them will be stopped after {wait}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{
        deployments::Service,
        processes::testing::{PROCESS, UNIT, add_worker},
    };

    const STAGED: u32 = 4;

    /// Returns a table with a `--worker` that has the `old` types, and a staged unit that has the type `a`.
    fn table(old: &[&str]) -> ProcessTable {
        let mut table = ProcessTable::default();
        add_worker(&mut table, UNIT, PROCESS, old);
        add_worker(&mut table, STAGED, WorkerId(9), &["a"]);
        table.units.get_mut(&STAGED).unwrap().service = Service::Staged;
        table
    }

    #[test]
    fn a_worker_is_replaced_only_by_a_version_with_all_of_its_types() {
        assert_eq!(Succession::of(&table(&["a"]), STAGED, None).unwrap().processes, [PROCESS]);
        assert!(Succession::of(&table(&["b"]), STAGED, None).unwrap().processes.is_empty());
        let refused = Succession::of(&table(&["a", "b"]), STAGED, None);
        assert!(matches!(refused, Err(ReviewError::WorkerHasOtherType { other, .. }) if other == "b"));
    }

    #[test]
    fn a_withheld_build_is_replaced_but_not_compared() {
        let mut table = table(&["a"]);
        assert_eq!(Succession::of(&table, STAGED, None).unwrap().old.len(), 1);
        table.gate.hold(PROCESS);
        let succession = Succession::of(&table, STAGED, None).unwrap();
        assert_eq!((succession.old.len(), succession.processes), (0, vec![PROCESS]));
    }
}

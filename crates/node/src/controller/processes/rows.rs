//! Describes this host's workers for operators and for other agents.

use super::{ProcessTable, UnitState};
use crate::workers::listeners::Listeners;
use odeon_protocol::{
    WorkerId,
    api::{BuildReview, WorkerRow},
};

impl ProcessTable {
    /// Returns the rows of `odeon workers`.
    pub(in crate::controller) fn worker_rows(&self, listeners: &Listeners) -> Vec<WorkerRow> {
        let rows = self.units.iter().map(|(id, unit)| {
            let worker = unit.worker.and_then(|worker| self.workers.get(&worker));
            let refused = self
                .refused_build(|process, _| Some(process) == unit.worker)
                .map(|why| format!("its build is refused: {why}"));
            let is_withheld = self.withheld().any(|(process, ..)| Some(process) == unit.worker);
            WorkerRow {
                review: is_withheld.then_some(if refused.is_some() {
                    BuildReview::Refused
                } else {
                    BuildReview::Pending
                }),
                id: WorkerId(*id).to_string(),
                name: worker.map_or_else(|| unit.launch.name.clone(), |worker| worker.name.clone()),
                path: unit.launch.command.path.display().to_string(),
                state: unit.state.word().to_owned(),
                pid: (unit.pid != 0).then_some(unit.pid),
                actors: worker.map_or(0, |worker| worker.actors),
                restarts: unit.starts.saturating_sub(1),
                types: unit.types.clone(),
                listeners: listeners.of(unit.first).into_iter().collect(),
                why: unit.why.clone().or(refused).or_else(|| unit.outdated.clone()),
                own_process: unit.dedicated,
                messages: worker.map(|worker| worker.reported_counts.to_json()),
            }
        });
        let attached = self.workers.iter().filter(|(_, worker)| worker.is_attached).map(|(id, worker)| WorkerRow {
            id: id.to_string(),
            name: worker.name.clone(),
            state: if worker.stopping { UnitState::Stopping } else { UnitState::Running }.word().to_owned(),
            pid: Some(worker.pid),
            actors: worker.actors,
            ..WorkerRow::default()
        });
        rows.chain(attached).collect()
    }
}

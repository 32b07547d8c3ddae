//! Carries out the decisions of [`Siblings`] for the processes of one worker.

use super::WorkerUnit;
use crate::{
    controller::Controller,
    workers::{AdmissionError, UnitOrder},
};
use odeon_cluster::{
    rollout::{ProcessState, RolloutEvent},
    siblings::{Resize, Siblings},
};
use odeon_protocol::{control::FromAgent, limits::WORKERS_MAX};

impl Controller {
    /// Sends an order to a unit and to its siblings. Returns `false` if the unit does not exist.
    pub(in crate::controller) fn order_siblings(&mut self, unit: u32, order: UnitOrder) -> bool {
        let Some(first) = self.processes.units.get(&unit).map(|unit| unit.first) else { return false };
        self.processes.siblings_of(first).into_iter().for_each(|unit| _ = self.order(unit, order));
        true
    }

    /// Starts or stops siblings, because the process of `unit` asks for `wanted` processes.
    pub(super) fn resize_siblings(&mut self, unit: u32, wanted: usize) -> Result<(), AdmissionError> {
        let Some(&WorkerUnit { first, service, ref launch, .. }) = self.processes.units.get(&unit) else {
            return Ok(());
        };
        let Resize { start, stop } =
            self.processes.siblings.get(&first).map(|all| all.resize(unit, wanted)).unwrap_or_default();
        if start > WORKERS_MAX.saturating_sub(self.processes.units.len()) {
            return Err(AdmissionError::TooManyProcesses(wanted));
        }
        for launch in vec![launch.clone(); start] {
            let (id, unit) = WorkerUnit::start(&self.parts.kit, launch, false);
            self.processes.units.insert(id, WorkerUnit { first, service, ..unit });
            self.processes.siblings.entry(first).and_modify(|siblings| siblings.launched(id));
        }
        stop.into_iter().for_each(|unit| _ = self.order(unit, UnitOrder::Stop));
        Ok(())
    }

    /// Records the state of a unit's process, and reports the state of its worker to the deployments.
    pub(super) fn process_changed(&mut self, unit: u32, state: ProcessState) {
        let Some(first) = self.processes.units.get(&unit).map(|unit| unit.first) else { return };
        for state in
            self.processes.siblings.get_mut(&first).map(|siblings| siblings.changed(unit, state)).unwrap_or_default()
        {
            self.deployments.broadcast(&RolloutEvent::Process(first, state));
        }
    }

    /// Lets the processes of a worker serve and take actors, if the worker is offered and no sibling is awaited.
    pub(in crate::controller) fn activate_siblings(&mut self, first: u32) {
        let siblings = self.processes.siblings.get(&first).filter(|siblings| siblings.is_running());
        let units = siblings.into_iter().flat_map(Siblings::units).filter_map(|unit| self.processes.units.get(&unit));
        let mut ready = Vec::new();
        for id in units.filter(|unit| unit.is_offered()).filter_map(|unit| unit.worker) {
            let Some(worker) = self.processes.workers.get_mut(&id).filter(|worker| worker.takes_actors()) else {
                continue;
            };
            if std::mem::take(&mut worker.is_staged) {
                self.parts.router.control(id, &FromAgent::Serve);
            }
            ready.push(id);
        }
        if !ready.is_empty() {
            self.offer_types(&ready);
        }
    }
}

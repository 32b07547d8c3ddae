//! Puts an admitted process to work.

use super::{NO_UNIT, ProcessTable, UnitState};
use crate::{
    controller::{Controller, Parts, Records, deployments::GATE_REQUEST, watch::tell_lease},
    observe::events::event,
};
use odeon_cluster::{Load, names::NameEvent, rollout::ProcessState};
use odeon_protocol::{
    WorkerId,
    api::EventKind,
    control::{FromAgent, Value},
};
use odeon_router::RouterHandle;
use odeon_sys::clock::now;
use tracing::info;

impl ProcessTable {
    /// Gives all workers the time of day that this host has chosen.
    pub(in crate::controller) fn tell_clock(&self, parts: &Parts) {
        for (id, _) in self.workers.iter().filter(|(_, worker)| worker.admitted) {
            parts.router.control(*id, &FromAgent::Clock(parts.workflows.clock()));
        }
    }

    /// Records which types of a worker are durable or stateless, and begins its review if it needs one.
    pub(in crate::controller) fn movable_reported(
        &mut self,
        router: &RouterHandle,
        process: WorkerId,
        durable: Vec<String>,
        stateless: Vec<String>,
    ) {
        if let Some(worker) = self.workers.get_mut(&process) {
            worker.durable = durable;
            worker.stateless = stateless;
        }
        if self.gate.awaits_description(process) {
            router.control(process, &FromAgent::Describe { request: GATE_REQUEST });
        }
    }

    /// Counts the actors of the workers, and tells the cluster about this host's load.
    pub(in crate::controller) fn publish_load(&mut self, records: &Records, parts: &Parts) {
        self.count_actors(records);
        parts.convention.set_load(Load {
            actors: self.workers.values().map(|worker| worker.actors).sum(),
            waiting: self.workers.values().map(|worker| worker.waiting).sum(),
            workers: u32::try_from(self.workers.len()).unwrap_or(u32::MAX),
            cores: parts.cores,
        });
    }
}

impl Controller {
    pub(in crate::controller) fn on_admitted(&mut self, id: WorkerId) {
        self.processes.count_processes(&self.parts.metrics);
        self.dead_letters.greet(id);
        let Some(worker) = self.processes.workers.get_mut(&id) else { return };
        worker.admitted = true;
        let shown = if worker.unit == NO_UNIT { id } else { WorkerId(worker.unit) };
        info!(worker = worker.name, id = %shown, pid = worker.pid, types = worker.types.len(), "worker registered");
        let detail = format!("{shown} started on {} with process id {}", self.parts.config.name, worker.pid);
        self.parts.event_log.record(event(EventKind::WorkerStarted, &worker.name, detail));
        let types = worker.types.clone();
        let unit = worker.unit;
        let dedicated = worker.dedicated;
        if worker.is_attached && self.evacuation.shutdown.is_some() {
            self.parts.router.control(id, &FromAgent::Stop);
        }
        self.parts.router.control(id, &FromAgent::Clock(self.parts.workflows.clock()));
        tell_lease(&self.parts.router, id, *self.parts.convention.lease().borrow());
        self.deployments.broadcast(&self.processes.process_changed(unit, ProcessState::Running));
        if let Some(unit) = self.processes.units.get_mut(&unit) {
            unit.state = UnitState::Running;
            unit.why = None;
            unit.crashes.started(now());
            unit.types = types.iter().map(|info| info.name.clone()).collect();
        }
        if dedicated {
            self.capabilities_changed();
            return self.dedicated_ready(unit, id);
        }
        self.processes.types.declare(&types);
        self.offer_process(id);
        self.reconcile_deployments();
    }

    /// Lets a process take actors, as far as its siblings and its review allow that.
    pub(in crate::controller) fn offer_process(&mut self, id: WorkerId) {
        let Some(worker) = self.processes.workers.get(&id).filter(|worker| !worker.dedicated) else { return };
        match self.processes.units.get(&worker.unit) {
            Some(unit) => self.activate_siblings(unit.first),
            None if worker.takes_actors() => self.offer_types(&[id]),
            None => {}
        }
    }

    /// Makes these processes available for new actors of their types.
    pub(super) fn offer_types(&mut self, processes: &[WorkerId]) {
        if !self.processes.offer_types(processes) {
            return;
        }
        self.capabilities_changed();
        self.report_registered();
        self.on_name(NameEvent::WorkersChanged);
    }

    pub(in crate::controller) fn on_capabilities(&mut self, process: WorkerId, capabilities: Vec<(String, Value)>) {
        if let Some(worker) = self.processes.workers.get_mut(&process) {
            worker.capabilities = capabilities;
            self.capabilities_changed();
        }
    }
}

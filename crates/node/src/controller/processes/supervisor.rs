//! Stops, restarts and kills this host's workers.

use super::{NO_UNIT, ProcessTable, orders::Ordered};
use crate::{
    controller::{Controller, Effects, HostFacts, capabilities::HostCapabilities, deployments::Deployments},
    workers::UnitOrder,
};
use odeon_cluster::evacuation::Evacuation;
use odeon_cluster::rollout::RolloutEvent;
use odeon_protocol::{
    Time, WorkerId,
    control::FromAgent,
    limits::{ATTACHED_STOP_GRACE, STOP_GRACE},
};
use std::collections::BTreeSet;
use tracing::{info, warn};

/// Gives orders to workers, and tells the rollouts and the cluster about those that stop.
pub(in crate::controller) struct Supervisor<'a> {
    pub(super) effects: &'a Effects,
    pub(super) processes: &'a mut ProcessTable,
    pub(super) deployments: &'a mut Deployments,
    pub(super) capabilities: &'a HostCapabilities,
    pub(super) evacuation: &'a Evacuation,
    pub(super) is_stopping: bool,
}

impl<'a> Supervisor<'a> {
    pub(in crate::controller) fn of(controller: &'a mut Controller) -> Self {
        Self {
            effects: &controller.effects,
            processes: &mut controller.processes,
            deployments: &mut controller.deployments,
            capabilities: &controller.capabilities,
            evacuation: &controller.evacuation,
            is_stopping: controller.stopping,
        }
    }

    fn facts(&self) -> HostFacts<'_> {
        HostFacts {
            effects: self.effects,
            capabilities: self.capabilities,
            processes: self.processes,
            evacuation: self.evacuation,
            is_stopping: self.is_stopping,
        }
    }

    /// Sends an order to a unit, if it exists.
    pub(in crate::controller) fn order(&mut self, unit: u32, order: UnitOrder) {
        let Ordered { events, leaving } = self.processes.order(unit, order, self.is_stopping);
        self.deployments.broadcast(&events);
        if let Some(process) = leaving {
            self.on_leaving(process);
        }
    }

    /// Sends an order to a unit and to its siblings. Returns `false` if the unit does not exist.
    pub(in crate::controller) fn order_siblings(&mut self, unit: u32, order: UnitOrder) -> bool {
        let Some(first) = self.processes.units.get(&unit).map(|unit| unit.first) else { return false };
        self.processes.siblings_of(first).into_iter().for_each(|unit| self.order(unit, order));
        true
    }

    /// Handles a worker that reports that it is stopping.
    pub(in crate::controller) fn on_said_leaving(&mut self, process: WorkerId) {
        if self.processes.workers.get(&process).is_some_and(|worker| !worker.stopping && !worker.dedicated) {
            self.deployments.tell(self.processes, process, RolloutEvent::Exiting);
        }
        self.on_leaving(process);
    }

    /// Handles a worker that begins to stop, for any reason.
    fn on_leaving(&mut self, process: WorkerId) {
        let Some(worker) = self.processes.workers.get_mut(&process) else { return };
        if !std::mem::replace(&mut worker.stopping, true) {
            // Place no more actors there.
            self.processes.types.remove(process);
            self.facts().publish();
        }
    }

    /// Stops a dedicated process after its actor has exited.
    pub(in crate::controller) fn release_dedicated(&mut self, worker: WorkerId) {
        let Some(state) = self.processes.workers.get(&worker).filter(|worker| worker.dedicated) else { return };
        let unit = state.unit;
        self.order(unit, UnitOrder::Stop);
    }

    pub(super) fn kill_unlinked(&mut self, unit: u32, process: WorkerId) {
        if self.processes.workers.get(&process).is_some_and(|worker| worker.ended.is_none()) {
            warn!(%process, "killing a worker that closed its link but did not exit");
            self.order(unit, UnitOrder::Kill);
        }
    }

    /// Kills the workers whose named actors have not paused since `pause_at`, because this host may no longer run those actors.
    pub(in crate::controller) fn kill_unpaused(&mut self, with_names: BTreeSet<WorkerId>, pause_at: Time) {
        let has_paused = |worker: &WorkerId| {
            self.processes.workers.get(worker).is_some_and(|worker| worker.paused_since == Some(pause_at))
        };
        let (paused, running): (BTreeSet<_>, BTreeSet<_>) = with_names.into_iter().partition(has_paused);
        if !paused.is_empty() {
            warn!(workers = paused.len(), "the lease was not renewed in time; named actors are paused");
        }
        self.kill_workers(running, "the lease was not renewed in time, and its named actors did not pause");
    }

    pub(in crate::controller) fn kill_workers(&mut self, workers: BTreeSet<WorkerId>, why: &str) {
        for worker in workers {
            let name = self.processes.workers.get(&worker).map_or("", |worker| &worker.name);
            warn!(%worker, name, "killing a worker: {why}");
            match self.processes.unit_of(worker) {
                Some(unit) => self.order(unit, UnitOrder::Kill),
                // An embedded or attached worker cannot be killed, so close its link.
                None => self.effects.router.detach(worker),
            }
        }
    }

    /// Asks the attached workers to stop. They come first, because their actors may save their data in those of other workers.
    pub(in crate::controller) fn stop_attached(&self) {
        for worker in self.processes.attached() {
            info!(%worker, "waiting for an attached worker to stop its actors");
            self.effects.router.control(worker, &FromAgent::Stop);
            self.effects.later(ATTACHED_STOP_GRACE, move |controller| controller.parts.router.detach(worker));
        }
    }

    /// Stops every unit. Each global name is released when its actor exits.
    pub(in crate::controller) fn stop_workers(&mut self) {
        info!(
            "stopping {} worker{}",
            self.processes.units.len(),
            if self.processes.units.len() == 1 { "" } else { "s" }
        );
        for unit in self.processes.units.keys().copied().collect::<Vec<_>>() {
            self.order(unit, UnitOrder::Stop);
        }
        let embedded: Vec<_> =
            self.processes.workers.iter().filter(|(_, worker)| worker.unit == NO_UNIT).map(|(id, _)| *id).collect();
        for worker in embedded {
            self.effects.router.control(worker, &FromAgent::Stop);
            self.effects.later(STOP_GRACE, move |controller| controller.parts.router.detach(worker));
        }
    }
}

//! Worker executables that are kept running.

use super::{UnitState, WorkerUnit};
use crate::{
    controller::{Controller, deployments::Service},
    workers::{self, Build, Kit, UnitOrder, WorkerLaunch},
};
use odeon_cluster::{
    names::NameEvent,
    rollout::{CrashLog, ProcessState, RolloutEvent},
};
use odeon_sys::clock::now;
use tokio::sync::mpsc;

impl WorkerUnit {
    /// Starts the task of a new unit, and returns the unit with its id.
    pub(super) fn start(kit: &Kit, launch: WorkerLaunch, dedicated: bool) -> (u32, Self) {
        // Units and processes share one sequence of ids, so that the id of one is never mistaken for the id of the other.
        let id = kit.next_id().0;
        (id, Self::new(id, launch.clone(), workers::start(kit, id, launch), dedicated))
    }

    pub(super) fn new(id: u32, launch: WorkerLaunch, orders: mpsc::Sender<UnitOrder>, dedicated: bool) -> Self {
        Self {
            first: id,
            service: if launch.version.is_some() && !dedicated { Service::Staged } else { Service::Offered },
            orders,
            launch,
            schema: None,
            crashes: CrashLog::default(),
            worker: None,
            pid: 0,
            starts: 0,
            build: Build::default(),
            state: UnitState::Starting,
            why: None,
            last_crash: String::new(),
            outdated: None,
            types: Vec::new(),
            dedicated,
        }
    }
}

impl Controller {
    pub(in crate::controller) fn on_unit_waits(&mut self, unit: u32, why: Option<String>) {
        self.process_changed(unit, why.clone().map_or(ProcessState::Starting, ProcessState::Crashed));
        let Some(state) = self.processes.units.get_mut(&unit) else { return };
        if let Some(why) = &why {
            state.last_crash.clone_from(why);
            state.crashes.crashed(now());
        }
        let first = state.first;
        let did_not_start = state.state != UnitState::Running && why.is_some();
        (state.state, state.worker, state.why) = (UnitState::Waiting, None, why);
        if did_not_start {
            // It is unknown when it will start.
            state.types.clear();
        }
        let failed = state.dedicated.then(|| state.why.clone().unwrap_or_else(|| "it exited".to_owned()));
        if let Some(why) = failed {
            // Do not restart a dedicated process, because its creation has failed.
            self.order(unit, UnitOrder::Stop);
            self.dedicated_failed(unit, &why);
        }
        // Its siblings may have been waiting for it.
        self.activate_siblings(first);
        self.report_registered();
        if did_not_start {
            self.on_name(NameEvent::WorkersChanged);
        }
    }

    pub(in crate::controller) fn on_unit_ended(&mut self, unit: u32) {
        if let Some(WorkerUnit { first, .. }) = self.processes.units.remove(&unit)
            && self.processes.siblings.get_mut(&first).is_some_and(|siblings| siblings.remove(unit))
        {
            self.processes.siblings.remove(&first);
            self.listeners.release(first);
            self.deployments.broadcast(&RolloutEvent::Ended(first));
        }
        self.reconcile_deployments();
        self.dedicated_failed(unit, "it was stopped");
        self.report_registered();
        self.on_name(NameEvent::WorkersChanged);
    }

    /// Sends an order to a unit. Returns `false` if the unit does not exist.
    pub(in crate::controller) fn order(&mut self, unit: u32, order: UnitOrder) -> bool {
        let Some(state) = self.processes.units.get_mut(&unit) else { return false };
        // A stopping agent admits no processes, so a restarted worker would be restarted over and over. An earlier order to stop
        // is final too.
        let is_leaving =
            self.stopping || self.processes.siblings.get(&state.first).is_some_and(|all| all.is_leaving(unit));
        let order = if is_leaving && order == UnitOrder::Restart { UnitOrder::Stop } else { order };
        let worker = state.worker.filter(|_| order != UnitOrder::Kill);
        // If the queue is full, the unit already has enough orders.
        let _ = state.orders.try_send(order);
        match order {
            UnitOrder::Stop => {
                state.state = UnitState::Stopping;
                self.processes.siblings.entry(state.first).and_modify(|siblings| siblings.leaves(unit));
            }
            UnitOrder::Restart => {
                state.state = UnitState::Waiting;
                self.process_changed(unit, ProcessState::Starting);
            }
            UnitOrder::Kill => {}
        }
        if let Some(worker) = worker {
            self.on_leaving(worker);
        }
        true
    }

    /// Publishes whether every configured worker is running, or what the agent is waiting for.
    pub(in crate::controller) fn report_registered(&self) {
        let is_missing =
            |unit: &&WorkerUnit| unit.is_offered() && matches!(unit.state, UnitState::Starting | UnitState::Waiting);
        let missing = self.processes.units.values().find(is_missing);
        let waiting = missing.map(|unit| match &unit.why {
            Some(why) => format!("worker {}: {why}", unit.launch.program().display()),
            None => format!("worker {} (starting)", unit.launch.program().display()),
        });
        let waiting = waiting.or_else(|| self.deployments.awaited.clone()).or_else(|| {
            let (_, type_name, _) = self.withheld().next()?;
            self.awaited_build().or_else(|| Some(format!("the review of the stored states of {type_name}")))
        });
        self.parts.registered.send_if_modified(|state| {
            let changed = *state != waiting;
            state.clone_from(&waiting);
            changed
        });
    }
}

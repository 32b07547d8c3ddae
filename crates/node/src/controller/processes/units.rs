//! Worker executables that are kept running.

use super::{UnitState, WorkerUnit};
use crate::{
    controller::{Controller, deployments::Service},
    workers::{self, Build, Kit, UnitOrder, WorkerLaunch},
};
use odeon_cluster::{
    names::NameEvent,
    rollout::{CrashLog, ProcessState, RolloutEvent},
    siblings::Siblings,
};
use odeon_protocol::WorkerId;
use odeon_sys::clock::now;

impl WorkerUnit {
    /// Starts the task of a new unit, and returns the unit with its id.
    pub(super) fn start(kit: &Kit, launch: WorkerLaunch, dedicated: bool) -> (u32, Self) {
        // Units and processes share one sequence of ids, so that the id of one is never mistaken for the id of the other.
        let id = kit.next_id().0;
        let unit = Self {
            first: id,
            service: if launch.version.is_some() && !dedicated { Service::Staged } else { Service::Offered },
            orders: workers::start(kit, id, launch.clone()),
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
        };
        (id, unit)
    }
}

impl Controller {
    /// Starts a worker executable. A `dedicated` unit runs one actor, and any other unit runs all actors of its types.
    pub(in crate::controller) fn start_unit(&mut self, launch: impl Into<WorkerLaunch>, dedicated: bool) -> u32 {
        let (id, unit) = WorkerUnit::start(&self.parts.kit, launch.into(), dedicated);
        self.units.insert(id, unit);
        self.siblings.insert(id, Siblings::new(id));
        id
    }

    pub(in crate::controller) fn on_unit_started(&mut self, id: u32, (worker, pid): (WorkerId, u32), build: Build) {
        if let Some(unit) = self.units.get_mut(&id) {
            self.siblings.entry(unit.first).and_modify(|siblings| siblings.launched(id));
            (unit.worker, unit.pid, unit.state) = (Some(worker), pid, UnitState::Starting);
            unit.build = build;
            unit.starts += 1;
            self.parts.metrics.workers_started.add(1);
        }
    }

    pub(in crate::controller) fn on_unit_waits(&mut self, unit: u32, why: Option<String>) {
        self.process_changed(unit, why.clone().map_or(ProcessState::Starting, ProcessState::Crashed));
        let Some(state) = self.units.get_mut(&unit) else { return };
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
        if let Some(WorkerUnit { first, .. }) = self.units.remove(&unit)
            && self.siblings.get_mut(&first).is_some_and(|siblings| siblings.remove(unit))
        {
            self.siblings.remove(&first);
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
        let Some(state) = self.units.get_mut(&unit) else { return false };
        // A stopping agent admits no processes, so a restarted worker would be restarted over and over. An earlier order to stop
        // is final too.
        let is_leaving = self.stopping || self.siblings.get(&state.first).is_some_and(|all| all.is_leaving(unit));
        let order = if is_leaving && order == UnitOrder::Restart { UnitOrder::Stop } else { order };
        let worker = state.worker.filter(|_| order != UnitOrder::Kill);
        // If the queue is full, the unit already has enough orders.
        let _ = state.orders.try_send(order);
        match order {
            UnitOrder::Stop => {
                state.state = UnitState::Stopping;
                self.siblings.entry(state.first).and_modify(|siblings| siblings.leaves(unit));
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

    /// Returns the unit that this process belongs to.
    pub(in crate::controller) fn unit_of(&self, worker: WorkerId) -> Option<u32> {
        self.units.iter().find(|(_, unit)| unit.worker == Some(worker)).map(|(unit, _)| *unit)
    }

    /// Returns the unit with the id that `odeon workers` shows.
    pub(in crate::controller) fn unit_with_id(&self, id: &str) -> Option<u32> {
        // Older agents used a different prefix for some ids.
        self.unit_numbered(id.strip_prefix(['w', 'u'])?.parse().ok()?)
    }

    /// Returns the unit with this number. Also accepts the number of a process, which older agents showed too.
    pub(in crate::controller) fn unit_numbered(&self, number: u32) -> Option<u32> {
        if self.units.contains_key(&number) { Some(number) } else { self.unit_of(WorkerId(number)) }
    }

    /// Publishes whether every configured worker is running, or what the agent is waiting for.
    pub(in crate::controller) fn report_registered(&self) {
        let is_missing =
            |unit: &&WorkerUnit| unit.is_offered() && matches!(unit.state, UnitState::Starting | UnitState::Waiting);
        let missing = self.units.values().find(is_missing);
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

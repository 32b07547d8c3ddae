//! Tracks the lifecycle of units: the orders that they get, and the decisions of [`Siblings`] for the processes of one worker.

use super::{ProcessTable, Service, UnitState, WorkerUnit};
use crate::workers::{self, AdmissionError, Build, Kit, UnitOrder, WorkerLaunch};
use odeon_cluster::{
    rollout::{CrashLog, ProcessState, RolloutEvent},
    siblings::{Resize, Siblings},
};
use odeon_protocol::{Time, WorkerId, limits::WORKERS_MAX};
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

/// The consequences of an order to a unit.
#[derive(Debug, Default)]
pub(super) struct Ordered {
    /// The events for the deployments.
    pub(super) events: Vec<RolloutEvent>,
    /// The process that now stops gracefully.
    pub(super) leaving: Option<WorkerId>,
}

/// A unit that waits before it launches its next process.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Backoff {
    /// The first unit of its worker.
    pub(super) first: u32,
    /// Whether its last process failed before it was admitted.
    pub(super) did_not_start: bool,
    /// If the unit is dedicated to one actor, why the creation of that actor fails.
    pub(super) dedicated_failure: Option<String>,
}

/// A process that may take actors.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReadyProcess {
    pub(super) id: WorkerId,
    /// Whether it still has to be told to serve.
    pub(super) was_staged: bool,
}

impl ProcessTable {
    /// Sends an order to a unit, if it exists.
    pub(super) fn order(&mut self, unit: u32, order: UnitOrder, is_agent_stopping: bool) -> Ordered {
        let Some(state) = self.units.get_mut(&unit) else { return Ordered::default() };
        // A stopping agent admits no processes, so a restarted worker would be restarted over and over. An earlier order to stop
        // is final too.
        let is_leaving = is_agent_stopping || self.siblings.get(&state.first).is_some_and(|all| all.is_leaving(unit));
        let order = if is_leaving && order == UnitOrder::Restart { UnitOrder::Stop } else { order };
        let mut ordered = Ordered { events: Vec::new(), leaving: state.worker.filter(|_| order != UnitOrder::Kill) };
        // If the queue is full, the unit already has enough orders.
        let _ = state.orders.try_send(order);
        match order {
            UnitOrder::Stop => {
                state.state = UnitState::Stopping;
                self.siblings.entry(state.first).and_modify(|siblings| siblings.leaves(unit));
            }
            UnitOrder::Restart => {
                state.state = UnitState::Waiting;
                ordered.events = self.process_changed(unit, ProcessState::Starting);
            }
            UnitOrder::Kill => {}
        }
        ordered
    }

    /// Records the state of a unit's process. Returns the events that report the state of its worker to the deployments.
    pub(super) fn process_changed(&mut self, unit: u32, state: ProcessState) -> Vec<RolloutEvent> {
        let Some(first) = self.units.get(&unit).map(|unit| unit.first) else { return Vec::new() };
        let states = self.siblings.get_mut(&first).map(|siblings| siblings.changed(unit, state)).unwrap_or_default();
        states.into_iter().map(|state| RolloutEvent::Process(first, state)).collect()
    }

    /// Records that a unit waits for its next launch. `why` is set if its last process has failed.
    pub(super) fn unit_waits(&mut self, unit: u32, why: Option<String>, now: Time) -> Option<Backoff> {
        let state = self.units.get_mut(&unit)?;
        if let Some(why) = &why {
            state.last_crash.clone_from(why);
            state.crashes.crashed(now);
        }
        let did_not_start = state.state != UnitState::Running && why.is_some();
        state.state = UnitState::Waiting;
        state.worker = None;
        state.why = why;
        if did_not_start {
            // It is unknown when it will start.
            state.types.clear();
        }
        let dedicated_failure = state.dedicated.then(|| state.why.clone().unwrap_or_else(|| "it exited".to_owned()));
        Some(Backoff { first: state.first, did_not_start, dedicated_failure })
    }

    /// Removes a unit that has ended. If it was the last one of its worker, returns the id of that worker's first unit.
    pub(super) fn remove_unit(&mut self, unit: u32) -> Option<u32> {
        let WorkerUnit { first, .. } = self.units.remove(&unit)?;
        if !self.siblings.get_mut(&first)?.remove(unit) {
            return None;
        }
        self.siblings.remove(&first);
        Some(first)
    }

    /// Starts siblings, because the process of `unit` asks for `wanted` processes. Returns the surplus units, which have to stop.
    pub(super) fn resize_siblings(&mut self, kit: &Kit, unit: u32, wanted: usize) -> Result<Vec<u32>, AdmissionError> {
        let Some(&WorkerUnit { first, service, ref launch, .. }) = self.units.get(&unit) else {
            return Ok(Vec::new());
        };
        let Resize { start, stop } = self.siblings.get(&first).map(|all| all.resize(unit, wanted)).unwrap_or_default();
        if start > WORKERS_MAX.saturating_sub(self.units.len()) {
            return Err(AdmissionError::TooManyProcesses(wanted));
        }
        for launch in vec![launch.clone(); start] {
            let (id, unit) = WorkerUnit::start(kit, launch, false);
            self.units.insert(id, WorkerUnit { first, service, ..unit });
            self.siblings.entry(first).and_modify(|siblings| siblings.launched(id));
        }
        Ok(stop)
    }

    /// Returns the processes of a worker that may take actors. There are none unless the worker is offered and no sibling is awaited.
    pub(super) fn activate_siblings(&mut self, first: u32) -> Vec<ReadyProcess> {
        let siblings = self.siblings.get(&first).filter(|siblings| siblings.is_running());
        let units = siblings.into_iter().flat_map(Siblings::units).filter_map(|unit| self.units.get(&unit));
        let mut ready = Vec::new();
        for id in units.filter(|unit| unit.is_offered()).filter_map(|unit| unit.worker) {
            if let Some(worker) = self.workers.get_mut(&id).filter(|worker| worker.takes_actors()) {
                ready.push(ReadyProcess { id, was_staged: std::mem::take(&mut worker.is_staged) });
            }
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, UNIT, add_worker, table};

    #[test]
    fn a_restart_becomes_a_stop_if_the_unit_or_the_agent_is_stopping() {
        let mut table = ProcessTable::default();
        let mut received = add_worker(&mut table, UNIT, PROCESS, &[]);
        let mut order = |order, is_agent_stopping| {
            let leaving = table.order(UNIT, order, is_agent_stopping).leaving;
            (received.try_recv().unwrap(), leaving)
        };
        assert_eq!(order(UnitOrder::Kill, false), (UnitOrder::Kill, None));
        assert_eq!(order(UnitOrder::Restart, false), (UnitOrder::Restart, Some(PROCESS)));
        assert_eq!(order(UnitOrder::Restart, true).0, UnitOrder::Stop);
        assert_eq!(order(UnitOrder::Restart, false).0, UnitOrder::Stop);
    }

    #[test]
    fn a_type_is_awaited_after_a_crash_but_not_after_a_failed_start() {
        let mut table = table();
        let mut fail = || {
            let backoff = table.unit_waits(UNIT, Some("it crashed".to_owned()), Time::ZERO).unwrap();
            (backoff.did_not_start, table.awaits_type("a"))
        };
        assert_eq!([fail(), fail()], [(false, true), (true, false)]);
    }

    #[test]
    fn a_staged_process_is_told_to_serve_once_and_only_if_it_is_offered() {
        let mut table = table();
        table.workers.get_mut(&PROCESS).unwrap().is_staged = true;
        table.units.get_mut(&UNIT).unwrap().service = Service::Staged;
        assert_eq!(table.activate_siblings(UNIT), []);
        table.units.get_mut(&UNIT).unwrap().service = Service::Offered;
        for was_staged in [true, false] {
            assert_eq!(table.activate_siblings(UNIT), [ReadyProcess { id: PROCESS, was_staged }]);
        }
    }
}

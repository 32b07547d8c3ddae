//! The table of this host's units, worker processes and clients.

use super::{ClientProcess, ReportedCounts, UnitState, WorkerProcess, WorkerUnit, counts::Messages};
use crate::{
    controller::{records::Records, types::Types},
    observe::metrics::Metrics,
    workers::{AdmissionError, Build, Kit, WorkerLaunch, listeners::Listeners},
};
use odeon_cluster::{rollout::start::BuildGate, siblings::Siblings, tiers::Deactivated};
use odeon_protocol::{
    Serial, Time, WorkerId,
    control::{ActorInfo, FromAgent, Hello},
    limits::{ACTORS_LISTED_MAX, BLOCKS_MAX, CLIENTS_MAX},
    state::UnsavedStates,
};
use odeon_router::RouterHandle;
use std::collections::BTreeMap;
use tracing::{info, warn};

/// What the agent knows about the processes of its host.
pub(in crate::controller) struct ProcessTable {
    pub(in crate::controller) units: BTreeMap<u32, WorkerUnit>,
    /// The units of each worker, by the id of the first one.
    pub(in crate::controller) siblings: BTreeMap<u32, Siblings>,
    pub(in crate::controller) workers: BTreeMap<WorkerId, WorkerProcess>,
    pub(in crate::controller) clients: BTreeMap<WorkerId, ClientProcess>,
    /// The types that each worker takes new actors for.
    pub(in crate::controller) types: Types,
    /// Holds back the types of workers whose builds have not passed their review.
    pub(in crate::controller) gate: BuildGate,
    /// The deactivated actors of all workers. Each worker also counts its own.
    pub(in crate::controller) deactivated: Deactivated,
    pub(super) messages: Messages,
    /// The next block of serial numbers that no process has had.
    next_block: u64,
}

impl Default for ProcessTable {
    fn default() -> Self {
        Self {
            units: BTreeMap::new(),
            siblings: BTreeMap::new(),
            workers: BTreeMap::new(),
            clients: BTreeMap::new(),
            types: Types::default(),
            gate: BuildGate::default(),
            deactivated: Deactivated::default(),
            messages: Messages::default(),
            next_block: Serial::TROUPES + 1,
        }
    }
}

/// Units.
impl ProcessTable {
    /// Starts a worker executable. A `dedicated` unit runs one actor, and any other unit runs all actors of its types.
    pub(in crate::controller) fn start_unit(
        &mut self,
        kit: &Kit,
        launch: impl Into<WorkerLaunch>,
        dedicated: bool,
    ) -> u32 {
        let (id, unit) = WorkerUnit::start(kit, launch.into(), dedicated);
        self.units.insert(id, unit);
        self.siblings.insert(id, Siblings::new(id));
        id
    }

    pub(in crate::controller) fn unit_started(&mut self, id: u32, worker: WorkerId, pid: u32, build: Build) {
        if let Some(unit) = self.units.get_mut(&id) {
            self.siblings.entry(unit.first).and_modify(|siblings| siblings.launched(id));
            unit.worker = Some(worker);
            unit.pid = pid;
            unit.state = UnitState::Starting;
            unit.build = build;
            unit.starts += 1;
        }
    }

    /// Returns the unit that this process belongs to.
    pub(in crate::controller) fn unit_of(&self, worker: WorkerId) -> Option<u32> {
        self.units.iter().find(|(_, unit)| unit.worker == Some(worker)).map(|(unit, _)| *unit)
    }

    /// Returns the unit with the id that `odeon workers` shows.
    pub(in crate::controller) fn unit_with_id(&self, id: &str) -> Option<u32> {
        self.unit_numbered(id.strip_prefix('w')?.parse().ok()?)
    }

    /// Returns the unit with this number.
    pub(in crate::controller) fn unit_numbered(&self, number: u32) -> Option<u32> {
        self.units.contains_key(&number).then_some(number)
    }

    /// Returns the units of the worker whose first unit is `first`.
    pub(in crate::controller) fn siblings_of(&self, first: u32) -> Vec<u32> {
        self.siblings.get(&first).into_iter().flat_map(Siblings::units).collect()
    }

    /// Returns the id of a process that `odeon workers` shows. A worker that is embedded in the agent has none but its own.
    pub(in crate::controller) fn shown_id(&self, process: WorkerId) -> WorkerId {
        self.unit_of(process).map_or(process, WorkerId)
    }
}

/// Processes.
impl ProcessTable {
    pub(in crate::controller) fn admit_client(&mut self, id: WorkerId, hello: &Hello) -> Result<(), AdmissionError> {
        if self.clients.len() >= CLIENTS_MAX {
            return Err(AdmissionError::TooManyClients);
        }
        let client = ClientProcess {
            name: hello.name.clone(),
            pid: hello.pid,
            reported_counts: ReportedCounts::default(),
            has_children: false,
            runs_system: false,
        };
        self.clients.insert(id, client);
        Ok(())
    }

    pub(in crate::controller) fn set_runs_system(&mut self, client: WorkerId, runs_system: bool) {
        self.clients.entry(client).and_modify(|client| client.runs_system = runs_system);
    }

    pub(in crate::controller) fn attached(&self) -> Vec<WorkerId> {
        self.workers.iter().filter(|(_, worker)| worker.is_attached).map(|(id, _)| *id).collect()
    }

    pub(in crate::controller) fn load_reported(&mut self, process: WorkerId, actors: u64, waiting: u64) {
        if let Some(worker) = self.workers.get_mut(&process) {
            worker.reported = actors;
            worker.waiting = waiting;
        }
    }

    /// Handles a worker's list of its actors. Returns the active ones, each with the id that `odeon workers` shows.
    pub(in crate::controller) fn listed(
        &mut self,
        process: WorkerId,
        actors: Vec<ActorInfo>,
    ) -> Vec<(WorkerId, ActorInfo)> {
        if let Some(worker) = self.workers.get_mut(&process) {
            if actors.len() < ACTORS_LISTED_MAX {
                worker.reported = actors.len() as u64;
            } else {
                warn!(worker = worker.name, "listing only the worker's first {ACTORS_LISTED_MAX} actors");
            }
        }
        let shown = self.shown_id(process);
        actors
            .into_iter()
            .filter(|actor| !self.deactivated.contains(actor.serial))
            .map(|actor| (shown, actor))
            .collect()
    }

    /// Records that the named actors of a process have paused because the lease expired at `pause_at`.
    pub(in crate::controller) fn paused(&mut self, process: WorkerId, pause_at: Time) {
        if let Some(worker) = self.workers.get_mut(&process) {
            worker.paused_since = Some(pause_at);
        }
    }

    pub(in crate::controller) fn unsaved_reported(&mut self, process: WorkerId, mut unsaved: Vec<UnsavedStates>) {
        if let Some(worker) = self.workers.get_mut(&process) {
            unsaved.retain(|of| worker.types.iter().any(|info| info.name == of.type_name));
            worker.unsaved = unsaved;
        }
    }

    /// This host's durable actors whose saves fail.
    pub(in crate::controller) fn unsaved(&self) -> Vec<UnsavedStates> {
        UnsavedStates::by_type(self.workers.values().flat_map(|worker| worker.unsaved.clone()))
    }

    pub(in crate::controller) fn own_load(&self) -> (u64, usize) {
        (self.workers.values().map(|worker| worker.actors).sum(), self.workers.len())
    }

    /// Updates the actor counts. Workers report theirs periodically, but the number of records is always current.
    pub(in crate::controller) fn count_actors(&mut self, records: &Records) {
        for (id, worker) in &mut self.workers {
            // The records of an attached worker are names, which need not have an actor.
            let recorded = if worker.is_attached { 0 } else { records.on_worker(*id) };
            worker.actors = worker.reported.max(recorded).saturating_sub(worker.deactivated);
        }
    }

    pub(in crate::controller) fn count_processes(&self, metrics: &Metrics) {
        metrics.workers.set(self.workers.len() as u64);
        metrics.clients.set(self.clients.len() as u64);
    }

    pub(in crate::controller) fn log_serving(&self, open: &Listeners, process: WorkerId) {
        if let Some(worker) = self.workers.get(&process) {
            let listeners = open.of(self.units.get(&worker.unit).map_or(worker.unit, |unit| unit.first));
            info!(worker = worker.name, ?listeners, "worker is serving");
        }
    }

    pub(in crate::controller) fn new_block(&mut self) -> u64 {
        self.next_block += 1;
        self.next_block - 1
    }

    /// Allocates a serial for an actor that is placed in this worker.
    pub(in crate::controller) fn next_serial(&mut self, router: &RouterHandle, worker: WorkerId) -> Option<Serial> {
        let full = self.workers.get(&worker)?.is_block_used_up();
        if full {
            let block = self.new_block();
            if !router.lease(block, worker) {
                return None;
            }
            self.workers.get_mut(&worker)?.take_block(block);
        }
        let worker = self.workers.get_mut(&worker)?;
        let serial = worker.next;
        worker.next = Serial(serial.0 + 1);
        // Count the actor now, so that the actors placed before the next report do not all go to this worker.
        worker.actors += 1;
        Some(serial)
    }

    pub(in crate::controller) fn lease_block(&mut self, router: &RouterHandle, process: WorkerId, request: u64) {
        let block = self.new_block();
        if router.lease(block, process) {
            return router.control(process, &FromAgent::Leased { request, block });
        }
        warn!(%process, "link closed: the process reached the limit of {BLOCKS_MAX} blocks of serial numbers");
        router.detach(process);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, UNIT, hello, table};
    use odeon_protocol::control::Role;

    #[test]
    fn a_unit_is_found_by_every_id_that_a_release_has_shown() {
        let table = table();
        assert_eq!(["w3", "w8"].map(|id| table.unit_with_id(id)), [Some(UNIT), None]);
        assert_eq!(["w4", "3", "w", ""].map(|id| table.unit_with_id(id)), [None; 4]);
        assert_eq!([PROCESS, WorkerId(9)].map(|process| table.shown_id(process)), [WorkerId(UNIT), WorkerId(9)]);
    }

    #[test]
    fn deactivated_actors_do_not_count_as_load() {
        let mut table = table();
        table.load_reported(PROCESS, 5, 0);
        table.workers.get_mut(&PROCESS).unwrap().deactivated = 2;
        table.count_actors(&Records::default());
        assert_eq!(table.own_load(), (3, 1));
    }

    #[test]
    fn clients_beyond_the_limit_are_refused_until_one_leaves() {
        let mut table = ProcessTable::default();
        let hello = hello(Role::Client);
        (0..CLIENTS_MAX as u32).for_each(|id| table.admit_client(WorkerId(id), &hello).unwrap());
        assert!(table.admit_client(WorkerId(u32::MAX), &hello).is_err());
        table.clients.pop_first();
        assert!(table.admit_client(WorkerId(u32::MAX), &hello).is_ok());
    }

    #[test]
    fn no_process_gets_the_block_of_the_troupes() {
        let mut table = ProcessTable::default();
        assert_eq!([table.new_block(), table.new_block()], [Serial::TROUPES + 1, Serial::TROUPES + 2]);
    }
}

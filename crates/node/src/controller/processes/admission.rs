//! Admits or refuses a process that sends its hello, and determines what the process may do afterwards.

use super::{NO_UNIT, UnitState, WorkerProcess};
use crate::{
    controller::{Controller, types::Types, watch::tell_lease},
    observe::events::event,
    workers::{AdmissionError, DEPLOYED_BUILD, HelloAnswer, ProcessGreeting, ProcessHello, UnitOrder},
};
use odeon_cluster::{names::NameEvent, rollout::ProcessState};
use odeon_protocol::{
    WorkerId,
    api::EventKind,
    control::{FromAgent, Role, Value, Welcome},
    limits::WORKERS_MAX,
    program::ProgramInfo,
};
use odeon_sys::clock::now;
use tracing::info;

impl Controller {
    pub(in crate::controller) fn on_hello(
        &mut self,
        id: WorkerId,
        greeting: ProcessGreeting,
        ProcessHello { mut hello, program, runs_system }: ProcessHello,
    ) -> Result<HelloAnswer, AdmissionError> {
        if self.stopping {
            return Err(AdmissionError::Stopping);
        }
        let block = self.processes.new_block();
        let placed_block = self.processes.new_block();
        let mut listeners = Vec::new();
        let mut descriptors = Vec::new();
        let mut dedicated = false;
        let mut is_staged = false;
        match (hello.role, greeting) {
            (Role::Worker, ProcessGreeting::Worker { unit, .. }) => {
                // Refuse a process that has already exited, because its exit would not be reported again.
                let state = self.processes.units.get(&unit).filter(|unit| unit.worker == Some(id));
                let first = state.ok_or(AdmissionError::Exited)?.first;
                if self.processes.workers.len() >= WORKERS_MAX {
                    return Err(AdmissionError::TooManyWorkers);
                }
                Types::check(&hello.types)?;
                dedicated = self.processes.units.get(&unit).is_some_and(|unit| unit.dedicated);
                if !dedicated {
                    let deployed = self.admit_deployed(unit, &mut hello)?;
                    descriptors = self.listeners.take(first, &hello.listeners, &deployed)?;
                    is_staged = self.admit_program(unit, program)?;
                    listeners = hello.listeners.iter().map(|(name, _)| name.clone()).collect();
                }
                let pid = if let ProcessGreeting::Worker { pid, .. } = greeting { pid } else { hello.pid };
                let worker =
                    WorkerProcess { is_staged, ..WorkerProcess::new(&hello, (unit, pid, dedicated), placed_block) };
                self.processes.workers.insert(id, worker);
            }
            (Role::Worker, ProcessGreeting::Embedded | ProcessGreeting::Client) => {
                Types::check(&hello.types)?;
                let mut worker = WorkerProcess::new(&hello, (NO_UNIT, hello.pid, false), placed_block);
                worker.is_attached = matches!(greeting, ProcessGreeting::Client);
                if worker.is_attached {
                    self.check_attachment()?;
                }
                self.processes.workers.insert(id, worker);
            }
            (Role::Worker, _) => {
                return Err(AdmissionError::NotStartedByAgent);
            }
            (_, ProcessGreeting::Remote(client)) => {
                self.remote_clients.check_room()?;
                self.processes.admit_client(id, &hello)?;
                self.remote_clients.add(id, client);
            }
            _ => self.processes.admit_client(id, &hello)?,
        }
        self.processes.set_runs_system(id, runs_system);
        let is_deployed = |unit| self.processes.units.get(&unit).is_some_and(|unit| unit.launch.version.is_some());
        if self.processes.workers.get(&id).is_some_and(|worker| !is_deployed(worker.unit)) {
            self.processes.gate.hold(id);
        }
        let welcome = Welcome {
            convention: self.parts.convention.id(),
            host: self.parts.config.name.clone(),
            node: self.here.node,
            boot: self.here.boot,
            worker: id,
            block,
            placed_block,
            listeners,
            capabilities: self.capabilities.effective().clone().into_iter().collect(),
            dedicated,
        };
        Ok(HelloAnswer { welcome: Box::new(welcome), name: hello.name, descriptors, is_staged })
    }

    fn check_attachment(&self) -> Result<(), AdmissionError> {
        if self.evacuation.shutdown.is_some() {
            return Err(AdmissionError::Stopping);
        }
        if self.processes.workers.len() >= WORKERS_MAX { Err(AdmissionError::TooManyWorkers) } else { Ok(()) }
    }

    /// Applies what a unit's process declares about its program. Returns whether the process has to wait before it serves.
    fn admit_program(&mut self, id: u32, program: ProgramInfo) -> Result<bool, AdmissionError> {
        let processes = program
            .processes
            .checked()
            .map_err(AdmissionError::InvalidProcessCount)?
            .on_host(self.parts.cores as usize);
        let surplus = self.processes.resize_siblings(&self.parts.kit, id, processes)?;
        surplus.into_iter().for_each(|unit| self.order(unit, UnitOrder::Stop));
        let unit = self.processes.units.get_mut(&id).ok_or(AdmissionError::Exited)?;
        unit.build = match (&unit.launch.version, program.built) {
            (Some(_), _) => DEPLOYED_BUILD,
            (None, Some(built)) => (built, 0),
            (None, None) => unit.build,
        };
        Ok(processes > 1 || !unit.is_offered())
    }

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

    /// Gives all workers the time of day that this host has chosen.
    pub(in crate::controller) fn on_clock(&self) {
        for (id, _) in self.processes.workers.iter().filter(|(_, worker)| worker.admitted) {
            self.parts.router.control(*id, &FromAgent::Clock(self.parts.workflows.clock()));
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

    pub(in crate::controller) fn on_movable(
        &mut self,
        process: WorkerId,
        durable: Vec<String>,
        stateless: Vec<String>,
    ) {
        if let Some(worker) = self.processes.workers.get_mut(&process) {
            worker.durable = durable;
            worker.stateless = stateless;
        }
        self.review_process(process);
    }

    /// Publishes this host's capabilities, actor types and draining status.
    pub(in crate::controller) fn publish_facts(&self) {
        let types = if self.evacuation.shutdown.is_some() { Default::default() } else { self.processes.types.names() };
        self.parts.convention.set_capabilities(self.capabilities.effective().clone());
        self.parts.convention.set_types(types);
        self.parts.convention.set_draining(self.evacuation.is_draining());
    }
}

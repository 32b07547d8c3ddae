//! Admits or refuses a process that sends its hello, and determines what the process may do afterwards.

use super::{ClientProcess, EMBEDDED, Said, UnitState, WorkerProcess};
use crate::{
    controller::{Controller, types::Types},
    observe::events::event,
    workers::{Build, DEPLOYED_BUILD, HelloAnswer, ProcessGreeting, ProcessHello},
};
use odeon_cluster::{
    names::NameEvent,
    rollout::{ProcessState, start::Admission},
};
use odeon_protocol::{
    Serial, WorkerId,
    api::EventKind,
    control::{FromAgent, Role, Value, Welcome},
    limits::{BLOCKS_MAX, CLIENTS_MAX, WORKERS_MAX},
    program::ProgramInfo,
};
use odeon_sys::clock::now;
use tracing::{info, warn};

impl Controller {
    pub(in crate::controller) fn on_hello(
        &mut self,
        id: WorkerId,
        greeting: ProcessGreeting,
        ProcessHello { mut hello, program, keeps_states, may_decline, reports_activity, has_workflows }: ProcessHello,
    ) -> Result<HelloAnswer, String> {
        if self.stopping {
            return Err("the agent is stopping".to_owned());
        }
        let (block, placed_block) = (self.new_block(), self.new_block());
        let (mut listeners, mut descriptors, mut dedicated) = (Vec::new(), Vec::new(), false);
        let mut is_staged = false;
        match (hello.role, greeting) {
            (Role::Worker, ProcessGreeting::Worker { unit, .. }) => {
                // Refuse a process that has already exited, because its exit would not be reported again.
                let state = self.units.get(&unit).filter(|unit| unit.worker == Some(id));
                let first = state.ok_or("its process has exited")?.first;
                if self.workers.len() >= WORKERS_MAX {
                    return Err(format!("this agent has reached its limit of {WORKERS_MAX} workers"));
                }
                Types::check(&hello.types)?;
                dedicated = self.units.get(&unit).is_some_and(|unit| unit.dedicated);
                if !dedicated {
                    let deployed = self.admit_deployed(unit, &mut hello, keeps_states)?;
                    descriptors = self.listeners.take(first, &hello.listeners, &deployed)?;
                    is_staged = self.admit_program(unit, program)?;
                    listeners = hello.listeners.iter().map(|(name, _)| name.clone()).collect();
                }
                let pid = if let ProcessGreeting::Worker { pid, .. } = greeting { pid } else { hello.pid };
                let worker =
                    WorkerProcess { is_staged, ..WorkerProcess::new(&hello, (unit, pid, dedicated), placed_block) };
                self.workers
                    .insert(id, WorkerProcess { keeps_states, may_decline, reports_activity, has_workflows, ..worker });
            }
            (Role::Worker, ProcessGreeting::Embedded) => {
                Types::check(&hello.types)?;
                let worker = WorkerProcess::new(&hello, (EMBEDDED, hello.pid, false), placed_block);
                self.workers
                    .insert(id, WorkerProcess { keeps_states, may_decline, reports_activity, has_workflows, ..worker });
            }
            (Role::Worker, _) => {
                return Err("workers must be started by their agent. Use `odeon run PATH` or --worker".to_owned());
            }
            (_, ProcessGreeting::Remote(client)) => {
                self.remote_clients.check_room()?;
                self.admit_client(id, &hello)?;
                self.remote_clients.add(id, client);
            }
            _ => self.admit_client(id, &hello)?,
        }
        let is_deployed = |unit| self.units.get(&unit).is_some_and(|unit| unit.launch.version.is_some());
        if keeps_states && self.workers.get(&id).is_some_and(|worker| !is_deployed(worker.unit)) {
            self.deployments.gate.hold(id);
        }
        let welcome = Welcome {
            convention: self.parts.convention.id(),
            host: self.parts.config.name.clone(),
            node: self.me(),
            boot: self.parts.convention.boot(),
            worker: id,
            block,
            placed_block,
            listeners,
            capabilities: self.capabilities().clone().into_iter().collect(),
            dedicated,
        };
        Ok(HelloAnswer { welcome: Box::new(welcome), name: hello.name, descriptors, is_staged })
    }

    /// Applies what a unit's process declares about its program. Returns whether the process has to wait before it serves.
    fn admit_program(&mut self, id: u32, program: ProgramInfo) -> Result<bool, String> {
        let processes = program.processes.checked()?.on_host(self.parts.cores as usize);
        self.resize_siblings(id, processes)?;
        let unit = self.units.get_mut(&id).ok_or("its process has exited")?;
        unit.build = match (&unit.launch.version, program.built) {
            (Some(_), _) => DEPLOYED_BUILD,
            (None, Some(built)) => (built, 0),
            (None, None) => unit.build,
        };
        Ok(processes > 1 || !unit.is_offered())
    }

    fn admit_client(&mut self, id: WorkerId, hello: &odeon_protocol::control::Hello) -> Result<(), String> {
        if self.clients.len() >= CLIENTS_MAX {
            return Err(format!("this agent has reached its limit of {CLIENTS_MAX} clients. Close some of them"));
        }
        let client =
            ClientProcess { name: hello.name.clone(), pid: hello.pid, said: Said::default(), has_children: false };
        self.clients.insert(id, client);
        Ok(())
    }

    pub(in crate::controller) fn on_admitted(&mut self, id: WorkerId) {
        self.count_processes();
        self.dead_letters.greet(id);
        let Some(worker) = self.workers.get_mut(&id) else { return };
        worker.admitted = true;
        let shown = if worker.unit == EMBEDDED { id } else { WorkerId(worker.unit) };
        info!(worker = worker.name, id = %shown, pid = worker.pid, types = worker.types.len(), "worker registered");
        let detail = format!("{shown} started on {} with process id {}", self.parts.config.name, worker.pid);
        self.parts.event_log.record(event(EventKind::WorkerStarted, &worker.name, detail));
        let (types, unit, dedicated) = (worker.types.clone(), worker.unit, worker.dedicated);
        self.tell_clock(id);
        self.tell_lease(id, *self.parts.convention.lease().borrow());
        self.process_changed(unit, ProcessState::Running);
        if let Some(unit) = self.units.get_mut(&unit) {
            (unit.state, unit.why) = (UnitState::Running, None);
            unit.crashes.started(now());
            unit.types = types.iter().map(|info| info.name.clone()).collect();
        }
        if dedicated {
            self.capabilities_changed();
            return self.dedicated_ready(unit, id);
        }
        self.types.declare(&types);
        self.offer_process(id);
        self.reconcile_deployments();
    }

    /// Lets a process take actors, as far as its siblings and its review allow that.
    pub(in crate::controller) fn offer_process(&mut self, id: WorkerId) {
        let Some(worker) = self.workers.get(&id).filter(|worker| !worker.dedicated) else { return };
        match self.units.get(&worker.unit) {
            Some(unit) => self.activate_siblings(unit.first),
            None if worker.takes_actors() => self.offer_types(&[id]),
            None => {}
        }
    }

    /// Gives all workers the time of day that this host has chosen.
    pub(in crate::controller) fn on_clock(&self) {
        self.workers.keys().for_each(|id| self.tell_clock(*id));
    }

    fn tell_clock(&self, id: WorkerId) {
        if self.workers.get(&id).is_some_and(|worker| worker.admitted && worker.has_workflows) {
            self.parts.router.control(id, &FromAgent::Clock(self.parts.workflows.clock()));
        }
    }

    /// Makes these processes available for new actors of their types.
    pub(super) fn offer_types(&mut self, processes: &[WorkerId]) {
        let gate = &self.deployments.gate;
        // Siblings take actors together (SI-1).
        if processes.iter().any(|id| gate.awaits_description(*id)) {
            return;
        }
        for (id, worker) in processes.iter().filter_map(|id| Some((*id, self.workers.get(id)?))) {
            let build = self.units.get(&worker.unit).map_or_else(Build::default, |unit| unit.build);
            let mut types = worker.types.clone();
            types.retain(|info| gate.admission(id, &info.name) == Admission::Open);
            self.types.remove(id);
            self.types.add((id, build), &types);
        }
        self.say_outdated();
        self.capabilities_changed();
        self.report_registered();
        self.on_name(NameEvent::WorkersChanged);
    }

    /// Warns about workers whose new actors are now started by a newer build.
    fn say_outdated(&mut self) {
        for unit in self.units.values_mut() {
            let types = unit.worker.map(|worker| self.types.outdated(worker).join(", ")).unwrap_or_default();
            let why = (!types.is_empty())
                .then(|| format!("a newer build on this host starts the new actors of these types: {types}"));
            if why != unit.outdated {
                why.iter().for_each(|why| warn!(worker = unit.launch.name.clone(), pid = unit.pid, "{why}"));
                unit.outdated = why;
            }
        }
    }

    pub(in crate::controller) fn on_listening(&self, process: WorkerId) {
        if let Some(worker) = self.workers.get(&process) {
            let listeners = self.listeners.of(self.units.get(&worker.unit).map_or(worker.unit, |unit| unit.first));
            info!(worker = worker.name, ?listeners, "worker is serving");
        }
    }

    pub(in crate::controller) fn on_lease(&mut self, process: WorkerId, request: u64) {
        let block = self.new_block();
        if self.parts.router.lease(block, process) {
            return self.parts.router.control(process, &FromAgent::Leased { request, block });
        }
        warn!(%process, "link closed: the process reached the limit of {BLOCKS_MAX} blocks of serial numbers");
        self.parts.router.detach(process);
    }

    pub(in crate::controller) fn on_capabilities(&mut self, process: WorkerId, capabilities: Vec<(String, Value)>) {
        if let Some(worker) = self.workers.get_mut(&process) {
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
        if let Some(worker) = self.workers.get_mut(&process) {
            (worker.durable, worker.stateless) = (durable, stateless);
        }
        self.review_process(process);
    }

    pub(in crate::controller) fn on_load(&mut self, process: WorkerId, actors: u64, waiting: u64) {
        if let Some(worker) = self.workers.get_mut(&process) {
            (worker.reported, worker.waiting) = (actors, waiting);
        }
    }

    /// Publishes this host's capabilities, actor types and draining status.
    pub(in crate::controller) fn publish_facts(&self) {
        let types = if self.evacuation.shutdown.is_some() { Default::default() } else { self.types.names() };
        self.parts.convention.set_capabilities(self.capabilities().clone());
        self.parts.convention.set_types(types);
        self.parts.convention.set_draining(self.evacuation.is_draining());
    }

    /// Allocates a serial for an actor that is placed in this worker.
    pub(in crate::controller) fn next_serial(&mut self, worker: WorkerId) -> Option<Serial> {
        let full = self.workers.get(&worker)?.is_block_used_up();
        if full {
            let block = self.new_block();
            if !self.parts.router.lease(block, worker) {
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

    /// Updates the actor counts. Workers report theirs periodically, but the number of records is always current.
    pub(in crate::controller) fn count_actors(&mut self) {
        for (id, worker) in &mut self.workers {
            worker.actors = worker.reported.max(self.records.on_worker(*id)).saturating_sub(worker.deactivated);
        }
    }

    pub(super) fn count_processes(&self) {
        self.parts.metrics.workers.set(self.workers.len() as u64);
        self.parts.metrics.clients.set(self.clients.len() as u64);
    }
}

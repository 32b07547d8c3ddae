//! Admits or refuses a process that sends its hello.

use super::{NO_UNIT, Supervisor, WorkerProcess, WorkerUnit};
use crate::{
    controller::{Controller, Parts, deployments::Service, remote::RemoteClients, types::Types},
    workers::{
        AdmissionError, DEPLOYED_BUILD, HelloAnswer, ProcessGreeting, ProcessHello, UnitOrder, WorkerLaunch,
        listeners::{DeployedListeners, Listeners},
    },
};
use odeon_protocol::{
    WorkerId,
    control::{Hello, Role, TypeInfo, Welcome},
    limits::WORKERS_MAX,
    program::ProgramInfo,
};
use tracing::warn;

/// Decides about new processes. It may stop the workers that a new one makes superfluous.
pub(in crate::controller) struct Admission<'a> {
    parts: &'a Parts,
    listeners: &'a mut Listeners,
    remote_clients: &'a mut RemoteClients,
    supervisor: Supervisor<'a>,
}

impl<'a> Admission<'a> {
    pub(in crate::controller) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            listeners: &mut controller.listeners,
            remote_clients: &mut controller.remote_clients,
            supervisor: Supervisor {
                effects: &controller.effects,
                processes: &mut controller.processes,
                deployments: &mut controller.deployments,
                capabilities: &controller.capabilities,
                evacuation: &controller.evacuation,
                is_stopping: controller.stopping,
            },
        }
    }

    pub(in crate::controller) fn admit(
        &mut self,
        id: WorkerId,
        greeting: ProcessGreeting,
        ProcessHello { mut hello, program, runs_system }: ProcessHello,
    ) -> Result<HelloAnswer, AdmissionError> {
        if self.supervisor.is_stopping {
            return Err(AdmissionError::Stopping);
        }
        let block = self.supervisor.processes.new_block();
        let placed_block = self.supervisor.processes.new_block();
        let mut listeners = Vec::new();
        let mut descriptors = Vec::new();
        let mut dedicated = false;
        let mut is_staged = false;
        match (hello.role, greeting) {
            (Role::Worker, ProcessGreeting::Worker { unit, .. }) => {
                // Refuse a process that has already exited, because its exit would not be reported again.
                let state = self.supervisor.processes.units.get(&unit).filter(|unit| unit.worker == Some(id));
                let first = state.ok_or(AdmissionError::Exited)?.first;
                if self.supervisor.processes.workers.len() >= WORKERS_MAX {
                    return Err(AdmissionError::TooManyWorkers);
                }
                Types::check(&hello.types)?;
                dedicated = self.supervisor.processes.units.get(&unit).is_some_and(|unit| unit.dedicated);
                if !dedicated {
                    let deployed = self.admit_deployed(unit, &mut hello)?;
                    descriptors = self.listeners.take(first, &hello.listeners, &deployed)?;
                    is_staged = self.admit_program(unit, program)?;
                    listeners = hello.listeners.iter().map(|(name, _)| name.clone()).collect();
                }
                let pid = if let ProcessGreeting::Worker { pid, .. } = greeting { pid } else { hello.pid };
                let worker =
                    WorkerProcess { is_staged, ..WorkerProcess::new(&hello, unit, pid, dedicated, placed_block) };
                self.supervisor.processes.workers.insert(id, worker);
            }
            (Role::Worker, ProcessGreeting::Embedded | ProcessGreeting::Client) => {
                Types::check(&hello.types)?;
                let mut worker = WorkerProcess::new(&hello, NO_UNIT, hello.pid, false, placed_block);
                worker.is_attached = matches!(greeting, ProcessGreeting::Client);
                if worker.is_attached {
                    self.check_attachment()?;
                }
                self.supervisor.processes.workers.insert(id, worker);
            }
            (Role::Worker, _) => {
                return Err(AdmissionError::NotStartedByAgent);
            }
            (_, ProcessGreeting::Remote(client)) => {
                self.remote_clients.check_room()?;
                self.supervisor.processes.admit_client(id, &hello)?;
                self.remote_clients.add(id, client);
            }
            _ => self.supervisor.processes.admit_client(id, &hello)?,
        }
        self.supervisor.processes.set_runs_system(id, runs_system);
        let is_deployed =
            |unit| self.supervisor.processes.units.get(&unit).is_some_and(|unit| unit.launch.version.is_some());
        if self.supervisor.processes.workers.get(&id).is_some_and(|worker| !is_deployed(worker.unit)) {
            self.supervisor.processes.gate.hold(id);
        }
        let welcome = Welcome {
            convention: self.parts.convention.id(),
            host: self.parts.config.name.clone(),
            node: self.parts.convention.me(),
            boot: self.parts.convention.boot(),
            worker: id,
            block,
            placed_block,
            listeners,
            capabilities: self.supervisor.capabilities.effective().clone().into_iter().collect(),
            dedicated,
        };
        Ok(HelloAnswer { welcome: Box::new(welcome), name: hello.name, descriptors, is_staged })
    }

    fn check_attachment(&self) -> Result<(), AdmissionError> {
        if self.supervisor.evacuation.shutdown.is_some() {
            return Err(AdmissionError::Stopping);
        }
        if self.supervisor.processes.workers.len() >= WORKERS_MAX {
            Err(AdmissionError::TooManyWorkers)
        } else {
            Ok(())
        }
    }

    /// Applies what a unit's process declares about its program. Returns whether the process has to wait before it serves.
    fn admit_program(&mut self, id: u32, program: ProgramInfo) -> Result<bool, AdmissionError> {
        let processes = program
            .processes
            .checked()
            .map_err(AdmissionError::InvalidProcessCount)?
            .on_host(self.parts.cores as usize);
        let surplus = self.supervisor.processes.resize_siblings(&self.parts.kit, id, processes)?;
        surplus.into_iter().for_each(|unit| self.supervisor.order(unit, UnitOrder::Stop));
        let unit = self.supervisor.processes.units.get_mut(&id).ok_or(AdmissionError::Exited)?;
        unit.build = match (&unit.launch.version, program.built) {
            (Some(_), _) => DEPLOYED_BUILD,
            (None, Some(built)) => (built, 0),
            (None, None) => unit.build,
        };
        Ok(processes > 1 || !unit.is_offered())
    }

    /// Decides whether the deployments admit the worker of this unit. A deployed worker gets the name of its deployment.
    fn admit_deployed(&mut self, id: u32, hello: &mut Hello) -> Result<DeployedListeners, AdmissionError> {
        let Some(launch) = self.supervisor.processes.units.get(&id).map(|unit| unit.launch.clone()) else {
            return Ok(DeployedListeners::default());
        };
        let shares_a_type = |unit: &WorkerUnit| hello.types.iter().any(|info| unit.types.contains(&info.name));
        let is_version = |unit: &WorkerUnit| match (&launch.version, &unit.launch.version) {
            (Some(_), Some(_)) => unit.launch.name == launch.name,
            (Some(_), None) => shares_a_type(unit),
            (None, _) => unit.service != Service::Offered && shares_a_type(unit),
        };
        let other_versions =
            self.supervisor.processes.units.values().filter(|unit| is_version(unit)).map(|unit| unit.first).collect();
        if let WorkerLaunch { name, version: Some(version), .. } = launch {
            hello.name = name;
            return Ok(DeployedListeners { other_versions, addresses: version.settings.listen.clone() });
        }
        let deployments = self.parts.convention.directory(|directory| directory.deployments().clone());
        let owner_of = |info: &TypeInfo| deployments.iter().find(|(_, record)| record.types.contains_key(&info.name));
        let Some((own, (owner, record))) = hello.types.iter().find_map(|info| Some((&info.name, owner_of(info)?)))
        else {
            return Ok(DeployedListeners { other_versions, ..DeployedListeners::default() });
        };
        if self.parts.config.workers.contains(&launch.command)
            && hello.types.iter().all(|info| record.types.contains_key(&info.name))
        {
            warn!(
                deployment = owner,
                "the deployment has replaced the worker {}. Remove its --worker setting",
                launch.program().display()
            );
            self.supervisor.order_siblings(id, UnitOrder::Stop);
        }
        Err(AdmissionError::TypeIsDeployed { type_name: own.clone(), owner: owner.clone() })
    }
}

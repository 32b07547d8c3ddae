//! Handles the requests about workers and deployments. Rollouts record their own events, and check their own stops.

use super::{Caller, Controller, Handler, command_event};
use crate::{
    config::WorkerCommand,
    deployments::{operator::Operator, report},
    workers::UnitOrder,
};
use odeon_protocol::{
    Reason, WorkerId,
    api::{Event, RunReply, WorkerReply, request},
    control::Refusal,
    order::{PlannedStop, StopScope},
};
use std::path::PathBuf;

impl Handler for request::Workers {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(Ok(controller.processes.worker_rows(&controller.listeners)));
    }
}

impl Handler for request::Run {
    fn event(&self, here: &str) -> Option<Event> {
        Some(command_event(here, &format!("run {}", self.path.display())))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(run_worker(controller, self.path, self.args));
    }
}

impl Handler for request::StopWorker {
    fn event(&self, here: &str) -> Option<Event> {
        Some(command_event(here, &format!("workers stop {}", self.id)))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::at_once(StopScope::Worker(self.id.clone()), self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(tell_worker(controller, &self.id, UnitOrder::Stop));
    }
}

impl Handler for request::RestartWorker {
    fn event(&self, here: &str) -> Option<Event> {
        Some(command_event(here, &format!("workers restart {}", self.id)))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::at_once(StopScope::Worker(self.id.clone()), self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(tell_worker(controller, &self.id, UnitOrder::Restart));
    }
}

impl Handler for request::Deploy {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, deployer(controller).deploy(*self.0, None));
    }
}

impl Handler for request::RollbackTo {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, deployer(controller).deploy(*self.request, Some(self.version)));
    }
}

impl Handler for request::Deployments {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, report::list(controller.parts.convention.clone()));
    }
}

impl Handler for request::History {
    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply(controller.parts.convention.directory(|directory| report::history(directory, &self.name)));
    }
}

impl Handler for request::Undeploy {
    fn event(&self, _: &str) -> Option<Event> {
        Some(command_event(&self.name, "undeploy"))
    }

    fn planned_stop(&self, _: &str) -> Option<PlannedStop> {
        Some(PlannedStop::at_once(StopScope::Deployment(self.name.clone(), None), self.discard_unsaved))
    }

    fn handle(self, controller: &mut Controller, caller: Caller<Self>) {
        caller.reply_after(controller, deployer(controller).undeploy(self.name));
    }
}

pub(super) fn deployer(controller: &Controller) -> Operator {
    let parts = &controller.parts;
    Operator { convention: parts.convention.clone(), builds: parts.builds.clone(), hosts: controller.hosts() }
}

fn run_worker(controller: &mut Controller, path: PathBuf, args: Vec<String>) -> Result<RunReply, Refusal> {
    if controller.parts.config.witness {
        return Err(Refusal::new(Reason::NoHost, "this host is a witness and runs no workers"));
    }
    if controller.stopping {
        return Err(Refusal::new(Reason::Unreachable, "the agent is stopping"));
    }
    let metadata = std::fs::metadata(&path);
    let executable = metadata.as_ref().is_ok_and(|file| {
        use std::os::unix::fs::PermissionsExt as _;
        file.is_file() && file.permissions().mode() & 0o111 != 0
    });
    if !executable {
        let why = metadata
            .map_or_else(|error| error.to_string(), |_| "the file is not executable. Run `chmod +x` on it".to_owned());
        return Err(Refusal::new(Reason::StartFailed, format!("{}: {why}", path.display())));
    }
    let unit =
        controller.processes.start_unit(&controller.parts.kit, WorkerCommand { path: path.clone(), args }, false);
    controller.report_registered();
    Ok(RunReply { id: WorkerId(unit).to_string(), path })
}

fn tell_worker(controller: &mut Controller, id: &str, order: UnitOrder) -> Result<WorkerReply, Refusal> {
    if controller.processes.attached().iter().any(|worker| worker.to_string() == id) {
        let text =
            format!("{id} was not started by the agent. To stop it, send SIGTERM to its process. See `odeon workers`");
        return Err(Refusal::new(Reason::Unsupported, text));
    }
    let unknown = || Refusal::new(Reason::NoSuchActor, format!("{id}: there is no such worker. See `odeon workers`"));
    let unit = controller.processes.unit_with_id(id).ok_or_else(unknown)?;
    if let Some(unit) = controller
        .processes
        .units
        .get(&unit)
        .filter(|unit| unit.launch.version.is_some() && unit.is_offered() && order == UnitOrder::Stop)
    {
        let text =
            format!("{id} belongs to a deployment and would be restarted. Use `odeon undeploy {}`", unit.launch.name);
        return Err(Refusal::new(Reason::Unsupported, text));
    }
    if controller.order_siblings(unit, order) { Ok(WorkerReply { id: id.to_owned() }) } else { Err(unknown()) }
}

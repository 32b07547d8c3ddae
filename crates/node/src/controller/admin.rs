//! Dispatches operator requests. Those that need none of the loop's state go to `operator`. The command line and HTTP use the same JSON.

use super::{Controller, reports::OwnHost};
use crate::{
    config::WorkerCommand,
    deployments::{operator::Operator, report},
    host_query::PlannedStop,
    observe::commands::event_of,
    operator::{Removal, TokenRequest},
    recovery::{BackupRequest, BackupTarget},
    workers::UnitOrder,
};
use odeon_protocol::{
    Address, Reason, WorkerId,
    access::Access,
    api::{DeleteReply, Event, ForgetReply, LogLevelReply, RunReply, StopReply, WorkerReply},
    control::{FromAgent, Refusal},
    limits::MOVE_WAIT,
    operator::OperatorCommand,
    peer::HostOrder,
};
use odeon_store::{KnownName, RowQuery};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// Events keep this much of a user's name.
const USER_BYTES_MAX: usize = 64;

/// The part of a request that names its author.
#[derive(Deserialize)]
struct Author {
    user: String,
}

/// Called once with the reply.
pub(crate) type AdminReply = Box<dyn FnOnce(Result<Value, Refusal>) + Send>;

/// Describes who has sent a request. The name of a user is the client's own claim.
fn author(json: &str, worker: Option<&str>, host: &str) -> String {
    match (serde_json::from_str(json), worker) {
        (Ok(Author { user }), _) => format!("{}@{host}", &user[..user.floor_char_boundary(USER_BYTES_MAX)]),
        (_, Some(worker)) => format!("the worker {worker} on {host}"),
        (_, None) => format!("a client on {host}"),
    }
}

impl Controller {
    pub(super) fn on_admin(&mut self, process: WorkerId, request: u64, json: &str) {
        let router = self.parts.router.clone();
        let reply: AdminReply = Box::new(move |result| {
            let result = result.map(|value| value.to_string());
            router.control(process, &FromAgent::Admin { request, result });
        });
        match serde_json::from_str(json) {
            Ok(command) => match self.remote_clients.access(process).check(Access::for_command(&command)) {
                Ok(()) => {
                    let host = self.remote_clients.origin(process).unwrap_or_else(|| self.parts.config.name.clone());
                    let worker = self.processes.workers.get(&process).map(|worker| worker.name.clone());
                    let client_gone = self.closings.entry(process).or_default().clone();
                    self.admin(command, &|| author(json, worker.as_deref(), &host), client_gone, reply);
                }
                Err(why) => reply(Err(Refusal::new(Reason::Unsupported, why))),
            },
            Err(error) => {
                reply(Err(Refusal::new(Reason::Protocol, format!("the operator request is not valid: {error}"))))
            }
        }
    }

    /// Executes an operator's command. If it changes something, an event records that and its `author`.
    ///
    /// Snapshots that the command takes end with `client_gone`.
    pub(crate) fn admin(
        &mut self,
        command: OperatorCommand,
        author: &dyn Fn() -> String,
        client_gone: CancellationToken,
        reply: AdminReply,
    ) {
        let Some(event) = event_of(&command, &self.parts.config.name) else {
            return self.execute(command, client_gone, reply);
        };
        let log = self.parts.event_log.clone();
        let event = Event { by: Some(author()), ..event };
        // These commands send many requests.
        let is_repeated = matches!(command, OperatorCommand::Rebalance { .. } | OperatorCommand::ImportState(_));
        let has_changed: fn(&Value) -> bool = match command {
            // A name that is held or unknown was not forgotten or deleted.
            OperatorCommand::Stop { forget: true, .. } => |reply| {
                // An anonymous actor has no name to forget, and is stopped instead.
                StopReply::deserialize(reply).is_ok_and(|reply| !reply.stopping.is_empty())
                    || ForgetReply::deserialize(reply).is_ok_and(|reply| reply.changed())
            },
            OperatorCommand::Delete { .. } => |reply| DeleteReply::deserialize(reply).is_ok_and(|reply| reply.deleted),
            _ => |_| true,
        };
        let record = move |result: Result<Value, Refusal>| {
            if result.as_ref().is_ok_and(has_changed) {
                if is_repeated { log.record_once(event) } else { log.record(event) }
            }
            reply(result);
        };
        let Some(stop) = PlannedStop::of(&command, &self.parts.config.name) else {
            return self.execute(command, client_gone, Box::new(record));
        };
        self.begin(stop.check(self.parts.convention.clone()), |controller, checked| match checked {
            Ok(_) => controller.execute(command, client_gone, Box::new(record)),
            Err(why) => record(Err(why)),
        });
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn execute(&mut self, command: OperatorCommand, client_gone: CancellationToken, reply: AdminReply) {
        let convention = self.parts.convention.clone();
        let states = self.parts.states.clone();
        let service = self.operator.clone();
        let deployer =
            || Operator { convention: convention.clone(), builds: self.parts.builds.clone(), hosts: self.hosts() };
        let workflows = || self.parts.workflows.clone();
        match command {
            OperatorCommand::Status => self.status(true, Box::new(|status| reply(Ok(json!(status))))),
            OperatorCommand::Hosts => {
                reply(Ok(json!(self.reporter.host_rows(OwnHost::new(&self.processes, self.capabilities.effective())))))
            }
            OperatorCommand::Names => self.answer(reply, self.reporter.observer().all_names()),
            OperatorCommand::Actors => {
                let all = self.all_actors();
                self.answer(reply, async move { Ok(all.await.items) });
            }
            OperatorCommand::List { list, query } => self.list(list, query, reply),
            OperatorCommand::Stats => self.answer(reply, self.reporter.observer().stats()),
            OperatorCommand::Inspect { target } => self.answer(reply, self.reporter.observer().inspect(target)),
            OperatorCommand::DescribeTypes { name } => {
                self.answer(reply, self.reporter.observer().describe_types(name))
            }
            OperatorCommand::Logs(query) => self.answer(reply, self.reporter.observer().logs(query)),
            OperatorCommand::Events(query) => self.answer(reply, self.reporter.observer().events(query)),
            OperatorCommand::DeadLetters => reply(Ok(json!(self.dead_letters.recent()))),
            OperatorCommand::Kill { target } => self.stop_actor(&target, true, reply),
            OperatorCommand::Delete { name, force } => self.answer(reply, workflows().delete(name, force)),
            OperatorCommand::Keys { type_name, after } => self.answer(reply, workflows().keys(type_name, after)),
            OperatorCommand::Reminders { type_name, after } => {
                self.answer(reply, workflows().reminders(type_name, after))
            }
            OperatorCommand::Tasks { type_name, after } => self.answer(reply, workflows().tasks(type_name, after)),
            OperatorCommand::Deliveries { stuck, after } => self.answer(reply, workflows().deliveries(stuck, after)),
            OperatorCommand::Intervene { name, intervention } => {
                let name = convention.directory(|directory| directory.stored_name(&name)).unwrap_or(name);
                self.answer(reply, workflows().intervene(name, intervention));
            }
            OperatorCommand::Troupes => reply(Ok(json!(self.troupes.rows()))),
            OperatorCommand::TroupeMembers { troupe } => self.troupe_members(troupe, reply),
            OperatorCommand::Workers => reply(Ok(json!(self.processes.worker_rows(&self.listeners)))),
            OperatorCommand::Types => reply(Ok(json!(self.processes.types.rows()))),
            OperatorCommand::Links => reply(Ok(json!(service.link_list()))),
            OperatorCommand::CloseLink { host } => reply(service.close_link(&host).map(|done| json!(done))),
            OperatorCommand::Health => {
                let workers = self.parts.registered.borrow().clone();
                reply(Ok(json!(self.reporter.health(&self.processes, workers))));
            }
            OperatorCommand::Doctor => self.doctor(reply),
            OperatorCommand::Run { path, args } => reply(self.run_worker(path, args).map(|done| json!(done))),
            OperatorCommand::StopWorker { id, .. } => {
                reply(self.tell_worker(&id, UnitOrder::Stop).map(|done| json!(done)))
            }
            OperatorCommand::RestartWorker { id, .. } => {
                reply(self.tell_worker(&id, UnitOrder::Restart).map(|done| json!(done)))
            }
            OperatorCommand::Stop { target, forget: true, .. } => self.answer(reply, workflows().forget(target)),
            OperatorCommand::Stop { target, .. } => self.stop_actor(&target, false, reply),
            OperatorCommand::CreateToken { role, ttl_ms, uses } => {
                let request = TokenRequest::new(role.as_deref(), ttl_ms, uses);
                self.answer(reply, async move { service.create_token(request?).await });
            }
            OperatorCommand::Tokens => reply(Ok(json!(service.token_list()))),
            OperatorCommand::RevokeToken { id } => self.answer(reply, service.revoke_token(id)),
            OperatorCommand::ChangeCapabilities { set, unset } => reply(self.capability_change(&set, unset)),
            OperatorCommand::Capabilities => {
                reply(Ok(json!(self.capabilities.rows(&self.parts.interpreters.capabilities()))))
            }
            OperatorCommand::LogLevel { level } => {
                self.parts.log_level.send_replace(level.clone());
                reply(Ok(json!(LogLevelReply { level })));
            }
            OperatorCommand::Evict { host, force, discard_unsaved } => {
                self.answer(reply, service.evict(host, Removal { force, discard_unsaved }))
            }
            OperatorCommand::Drain { host, dry_run: true, .. } => {
                self.answer(reply, service.order_host(host, HostOrder::DrainReport))
            }
            OperatorCommand::Drain { host, timeout_ms, .. } => {
                let within_ms = timeout_ms.unwrap_or(MOVE_WAIT.as_millis() as u32);
                self.answer(reply, service.order_host(host, HostOrder::Drain { within_ms }))
            }
            OperatorCommand::Undrain { host } => self.answer(reply, service.order_host(host, HostOrder::Undrain)),
            OperatorCommand::Move { target, host, .. } => self.answer(reply, service.move_name(target, host)),
            OperatorCommand::Rebalance { dry_run } => self.answer(reply, service.rebalance(!dry_run)),
            OperatorCommand::Upload { upload, bytes } => self.answer(reply, deployer().upload(upload, bytes)),
            OperatorCommand::Deploy(request) => self.answer(reply, deployer().deploy(*request, None)),
            OperatorCommand::RollbackTo { version, request } => {
                self.answer(reply, deployer().deploy(*request, Some(version)))
            }
            OperatorCommand::Undeploy { name, .. } => self.answer(reply, deployer().undeploy(name)),
            OperatorCommand::Deployments => self.answer(reply, report::list(convention)),
            OperatorCommand::History { name } => {
                reply(convention.directory(|directory| report::history(directory, &name)).map(|all| json!(all)))
            }
            OperatorCommand::StoredName { name } => {
                reply(Ok(json!(convention.directory(|directory| directory.stored_name(&name)))))
            }
            OperatorCommand::Leave { force, discard_unsaved } => self.leave(Removal { force, discard_unsaved }, reply),
            OperatorCommand::Backup { file, force, without_states, without_quorum } => {
                let target = BackupTarget::File { path: file, force };
                self.answer(reply, service.backup(BackupRequest { target, without_states, without_quorum }));
            }
            OperatorCommand::StreamBackup { without_states, without_quorum } => {
                reply(service.stream_backup(without_states, without_quorum, client_gone).map(|id| json!(id)))
            }
            OperatorCommand::ReadBackup { stream } => self.answer(reply, service.backup_streams.read(stream)),
            OperatorCommand::Progress => reply(Ok(json!(service.operations.list()))),
            OperatorCommand::States { after, whole } => {
                self.answer(reply, async move { states.list(after, whole).await })
            }
            OperatorCommand::Pages { request, cut } => self.answer(reply, service.pages(request, cut)),
            OperatorCommand::Rows { name, table, after, limit } => {
                let observer = self.reporter.observer();
                self.answer(reply, async move {
                    let hidden = observer.hidden_fields_of(&name).await?;
                    states.rows(&name, RowQuery { table, after, limit }, &hidden).await
                })
            }
            OperatorCommand::OpenCut => {
                self.answer(reply, async move { states.cuts.open(states.cut().await?, client_gone) })
            }
            OperatorCommand::CloseCut { cut } => reply(Ok(json!(states.cuts.close(cut)))),
            OperatorCommand::CheckImport(imported) => self.check_import(imported, reply),
            OperatorCommand::BeginImport(imported) => {
                let import = self.prepare_import(imported);
                self.answer(reply, async move { states.begin_import(import?).await });
            }
            OperatorCommand::AdoptStore { host } => self.answer(reply, service.adopt_store(host)),
            OperatorCommand::ShowState { name } => {
                let observer = self.reporter.observer();
                self.answer(reply, async move { states.show(&name, observer.hidden_fields_of(&name).await?).await })
            }
            OperatorCommand::ImportState(imported) => self.import_state(imported, reply),
            OperatorCommand::EndImport => self.answer(reply, async move { states.end_import().await }),
        }
    }
}

/// Workers and actors.
impl Controller {
    fn run_worker(&mut self, path: PathBuf, args: Vec<String>) -> Result<RunReply, Refusal> {
        if self.parts.config.witness {
            return Err(Refusal::new(Reason::NoHost, "this host is a witness and runs no workers"));
        }
        if self.stopping {
            return Err(Refusal::new(Reason::Unreachable, "the agent is stopping"));
        }
        let metadata = std::fs::metadata(&path);
        let executable = metadata.as_ref().is_ok_and(|file| {
            use std::os::unix::fs::PermissionsExt as _;
            file.is_file() && file.permissions().mode() & 0o111 != 0
        });
        if !executable {
            let why = metadata.map_or_else(
                |error| error.to_string(),
                |_| "the file is not executable. Run `chmod +x` on it".to_owned(),
            );
            return Err(Refusal::new(Reason::StartFailed, format!("{}: {why}", path.display())));
        }
        let unit = self.processes.start_unit(&self.parts.kit, WorkerCommand { path: path.clone(), args }, false);
        self.report_registered();
        Ok(RunReply { id: WorkerId(unit).to_string(), path })
    }

    fn tell_worker(&mut self, id: &str, order: UnitOrder) -> Result<WorkerReply, Refusal> {
        if self.processes.attached().iter().any(|worker| worker.to_string() == id) {
            let text = format!(
                "{id} was not started by the agent. To stop it, send SIGTERM to its process. See `odeon workers`"
            );
            return Err(Refusal::new(Reason::Unsupported, text));
        }
        let unknown =
            || Refusal::new(Reason::NoSuchActor, format!("{id}: there is no such worker. See `odeon workers`"));
        let unit = self.processes.unit_with_id(id).ok_or_else(unknown)?;
        if let Some(unit) = self
            .processes
            .units
            .get(&unit)
            .filter(|unit| unit.launch.version.is_some() && unit.is_offered() && order == UnitOrder::Stop)
        {
            let text = format!(
                "{id} belongs to a deployment and would be restarted. Use `odeon undeploy {}`",
                unit.launch.name
            );
            return Err(Refusal::new(Reason::Unsupported, text));
        }
        if self.order_siblings(unit, order) { Ok(WorkerReply { id: id.to_owned() }) } else { Err(unknown()) }
    }

    fn stop_actor(&mut self, target: &str, kill: bool, reply: AdminReply) {
        let target: Address = match target.parse() {
            Ok(target) => target,
            Err(error) => {
                let error: odeon_protocol::ParseAddressError = error;
                return reply(Err(Refusal::new(Reason::Protocol, error.to_string())));
            }
        };
        let Address::Named { name, .. } = &target else {
            self.end(&target, kill);
            return reply(Ok(json!(StopReply { stopping: target.to_string(), unplaced: false })));
        };
        let name = name.clone();
        let states = self.parts.states.clone();
        self.begin(async move { states.look_up(&name).await }, move |controller, record| match record {
            Ok(Some(known)) => {
                let unplaced = matches!(&known, KnownName::Recorded(record) if record.state.is_unplaced());
                // Stopping a dormant actor has no effect.
                if let KnownName::Recorded(record) = known
                    && let Some(holder) = record.holder
                {
                    // A signal for the name would wait while its actor is stopping, which may be where the actor is stuck.
                    let direct = (kill && !holder.serial.is_troupe()).then_some(Address::Direct(holder));
                    controller.end(direct.as_ref().unwrap_or(&target), kill);
                }
                reply(Ok(json!(StopReply { stopping: target.to_string(), unplaced })));
            }
            Ok(None) => {
                reply(Err(Refusal::new(Reason::NoSuchActor, format!("{target}: no actor holds this global name"))))
            }
            Err(why) => reply(Err(why)),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_author_is_the_claimed_user_or_else_the_process() {
        assert_eq!(author(r#"{"user":"ann"}"#, Some("poll"), "h1"), "ann@h1");
        assert_eq!(
            [Some("poll"), None].map(|worker| author("{}", worker, "h1")),
            ["the worker poll on h1", "a client on h1"]
        );
        let long = json!({ "user": "€".repeat(USER_BYTES_MAX) }).to_string();
        assert_eq!(author(&long, None, "h1"), format!("{}@h1", "€".repeat(USER_BYTES_MAX / 3)));
    }
}

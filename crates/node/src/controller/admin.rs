//! Handles operator requests, for example for lists, tokens and workers. The command line and HTTP use the same JSON requests and replies.

use super::{
    CALL_WAIT, Controller,
    drain::{drain_host, move_name, order_host},
    name_list::name_list,
    rebalance::rebalance_all,
    refusal,
};
use crate::{
    config::WorkerCommand,
    convention::{HostState, ProposeError},
    deployments::{operator::Operator, report},
    doctor,
    recovery::{BackupRequest, take_backup},
    states::{KnownName, StateKeeper, StoreStatus},
    task::boxed,
    workers::UnitOrder,
};
use odeon_cluster::Liveness;
use odeon_protocol::{
    Address, Direct, NodeId, Reason, WorkerId,
    control::{ActorInfo, FromAgent, Refusal, Value as Fact},
    directory::{Answer, Command, Denied, NameRecord, Role, TokenId},
    operator::OperatorCommand,
    peer::{HostOrder, PeerReply, PeerRequest},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::Instant;

/// The maximum wait for the local view of the name directory to catch up. It rarely lags this far behind.
const CAUGHT_UP: Duration = Duration::from_secs(2);

/// A host that gossip believes to be down gets only this long to list its actors.
const CALL_WAIT_IF_DOWN: Duration = Duration::from_millis(200);

/// The default lifetime of a join token.
const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);

/// Called once with the reply.
pub(crate) type AdminReply = Box<dyn FnOnce(Result<Value, Refusal>) + Send>;

impl Controller {
    pub(super) fn on_admin(&mut self, process: WorkerId, request: u64, json: &str) {
        let router = self.parts.router.clone();
        let reply: AdminReply = Box::new(move |result| {
            let result = result.map(|value| value.to_string());
            router.control(process, &FromAgent::Admin { request, result });
        });
        match serde_json::from_str(json) {
            Ok(command) => self.admin(command, reply),
            Err(error) => reply(Err(refusal(Reason::Protocol, format!("the operator request is not valid: {error}")))),
        }
    }

    /// Executes an operator's command.
    pub(crate) fn admin(&mut self, command: OperatorCommand, reply: AdminReply) {
        let (convention, states) = (self.parts.convention.clone(), self.parts.states.clone());
        let operator =
            || Operator { convention: convention.clone(), builds: self.parts.builds.clone(), hosts: self.hosts() };
        match command {
            OperatorCommand::Status => self.status(reply),
            OperatorCommand::Hosts => reply(Ok(self.host_list())),
            OperatorCommand::Names => self.answer(reply, name_list(convention, states)),
            OperatorCommand::Actors => self.actor_list(reply),
            OperatorCommand::Troupes => reply(Ok(self.troupe_list().into())),
            OperatorCommand::Workers => reply(Ok(self.worker_list())),
            OperatorCommand::Types => reply(Ok(self.type_list())),
            OperatorCommand::Links => reply(Ok(self.link_list())),
            OperatorCommand::CloseLink { host } => reply(self.close_link(&host)),
            OperatorCommand::Health => reply(Ok(self.health())),
            OperatorCommand::Doctor => self.doctor(reply),
            OperatorCommand::Run { path, args } => reply(self.run_worker(path, args)),
            OperatorCommand::StopWorker { id } => reply(self.tell_worker(&id, UnitOrder::Stop)),
            OperatorCommand::RestartWorker { id } => reply(self.tell_worker(&id, UnitOrder::Restart)),
            OperatorCommand::Stop { target, forget } => self.stop_actor(&target, forget, reply),
            OperatorCommand::CreateToken { role, ttl_ms, uses } => {
                self.create_token(role.as_deref(), (ttl_ms, uses), reply);
            }
            OperatorCommand::Tokens => reply(Ok(self.token_list())),
            OperatorCommand::RevokeToken { id } => self.revoke_token(&id, reply),
            OperatorCommand::ChangeCapabilities { set, unset } => reply(self.capability_change(&set, unset)),
            OperatorCommand::Capabilities => reply(Ok(self.capability_list())),
            OperatorCommand::LogLevel { level } => {
                self.parts.log_level.send_replace(level.clone());
                reply(Ok(json!({ "level": level })));
            }
            OperatorCommand::Evict { host, force } => self.evict(host, force, reply),
            OperatorCommand::Drain { host, dry_run: true, .. } => {
                self.answer(reply, order_host(convention, host, HostOrder::DrainReport))
            }
            OperatorCommand::Drain { host, timeout_ms, force, .. } => {
                self.answer(reply, drain_host(convention, host, timeout_ms, force))
            }
            OperatorCommand::Undrain { host } => self.answer(reply, order_host(convention, host, HostOrder::Undrain)),
            OperatorCommand::Move { target, host } => self.answer(reply, move_name(convention, states, target, host)),
            OperatorCommand::Rebalance { dry_run } => self.answer(reply, rebalance_all(convention, !dry_run)),
            OperatorCommand::Upload { upload, bytes } => self.answer(reply, operator().upload(upload, bytes)),
            OperatorCommand::Deploy(request) => self.answer(reply, operator().deploy(*request, None)),
            OperatorCommand::RollbackTo { version, request } => {
                self.answer(reply, operator().deploy(*request, Some(version)))
            }
            OperatorCommand::Undeploy { name } => self.answer(reply, operator().undeploy(name)),
            OperatorCommand::Deployments => self.answer(reply, report::list(convention)),
            OperatorCommand::History { name } => {
                reply(convention.directory(|directory| report::history(directory, &name)))
            }
            OperatorCommand::StoredName { name } => {
                reply(Ok(json!(convention.directory(|directory| directory.stored_name(&name)))))
            }
            OperatorCommand::Leave { force } => self.leave(force, reply),
            OperatorCommand::Backup { file, force, without_states } => {
                self.backup(BackupRequest { file, force, without_states }, reply);
            }
            OperatorCommand::Progress => reply(Ok(json!(self.operations.list()))),
            OperatorCommand::States { after, whole } => {
                self.answer(reply, async move { states.list(after, whole).await })
            }
            OperatorCommand::AdoptStore { host } => self.adopt_store(host.as_deref(), reply),
            OperatorCommand::ShowState { name } => self.answer(reply, async move { states.show(&name).await }),
            OperatorCommand::ImportState(imported) => self.import_state(imported, reply),
            OperatorCommand::EndImport => self.answer(reply, async move { states.end_import().await }),
            #[cfg(feature = "next-level")]
            OperatorCommand::Note { text } => self.note(text, reply),
        }
    }

    /// Runs a command in the background, and answers with its result.
    pub(super) fn answer(
        &self,
        reply: AdminReply,
        command: impl Future<Output = Result<Value, Refusal>> + Send + 'static,
    ) {
        self.begin(command, |_, result| reply(result));
    }

    /// Runs a command of the state store in the background, and answers with its result.
    pub(super) fn with_states<F: Future<Output = Result<Value, Refusal>> + Send + 'static>(
        &self,
        reply: AdminReply,
        command: impl FnOnce(StateKeeper) -> F,
    ) {
        self.answer(reply, command(self.parts.states.clone()));
    }
}

/// Lists.
impl Controller {
    fn status(&self, reply: AdminReply) {
        let states = self.parts.states.clone();
        let observed = async move { tokio::join!(states.status(), states.database_fault_now()) };
        self.begin(observed, |controller, (store, fault)| {
            reply(Ok(controller.status_with(store.as_ref(), fault.as_deref())))
        });
    }

    fn status_with(&self, store: Option<&StoreStatus>, database_fault: Option<&str>) -> Value {
        let states = match self.parts.states.database() {
            Some(database) => json!({
                "database": database,
                "available": database_fault.is_none(),
                "fault": database_fault,
                "hosts": [],
                "moving_to": [],
                "replicas": [],
            }),
            None => json!(store),
        };
        let status = self.parts.convention.status();
        let actors: u64 = self.parts.convention.hosts().iter().map(|host| host.load.actors).sum();
        json!({
            "convention": status.convention.to_string(),
            "leader": status.leader,
            "voters": status.voters,
            "stand_bys": status.stand_bys,
            "hosts": status.hosts,
            "up": status.up,
            "names": status.names,
            "actors": actors,
            "failover": status.failover && store.is_none_or(|store| store.may_lose > 0),
            "states": states,
            "suspicions": self.parts.convention.suspicions(),
            "missing_links": self.missing_links(),
            "host": self.parts.config.name,
            "messages": self.message_totals(),
        })
    }

    fn host_list(&self) -> Value {
        let mut members = self.parts.convention.members();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        // A host that has rejoined under its old name is listed only once.
        let here: BTreeSet<String> =
            members.iter().filter(|host| host.state != HostState::Left).map(|host| host.name.clone()).collect();
        members.retain(|host| host.state != HostState::Left || !here.contains(&host.name));
        let missing = self.parts.convention.missing_links();
        let entries = members.into_iter().map(|host| {
            let unreached: Vec<_> = missing.iter().filter(|link| link.from == host.name).map(|link| &link.to).collect();
            let (load, capabilities) = if host.node == self.me() {
                (self.own_load(), self.capabilities().clone())
            } else {
                ((host.load.actors, host.load.workers as usize), host.capabilities)
            };
            json!({
                "name": host.name,
                "id": host.node.to_string(),
                "boot": host.boot.to_string(),
                "state": host.state.word(),
                "role": host.role.word(),
                "address": host.address,
                "capabilities": capabilities.into_iter().map(|(key, value)| (key, fact(&value))).collect::<serde_json::Map<_, _>>(),
                "actors": load.0,
                "workers": load.1,
                "unreached": unreached,
                "round_trip_ms": host.round_trip.map(|time| time.as_secs_f64() * 1e3),
            })
        });
        entries.collect()
    }

    /// Returns the pairs of hosts that cannot reach each other, although other hosts reach both.
    fn missing_links(&self) -> Value {
        json!(self.parts.convention.missing_links())
    }

    fn own_load(&self) -> (u64, usize) {
        (self.workers.values().map(|worker| worker.actors).sum(), self.workers.len())
    }

    /// Lists the actors of all hosts that respond.
    fn actor_list(&mut self, reply: AdminReply) {
        let own = self.list_actors();
        let (me, boot) = (self.me(), self.parts.convention.boot());
        let others: Vec<_> = self.hosts().into_iter().filter(|host| host.node != me && host.load.workers > 0).collect();
        let (convention, own_name) = (self.parts.convention.clone(), self.parts.config.name.clone());
        let asked = others.into_iter().map(|host| {
            let convention = convention.clone();
            let is_down = matches!(host.liveness, Liveness::Suspect | Liveness::Down);
            let within = if is_down { CALL_WAIT_IF_DOWN } else { CALL_WAIT };
            tokio::spawn(boxed(async move {
                match convention.call(host.node, PeerRequest::Actors, within).await {
                    Ok(PeerReply::Actors(actors)) => actor_entries((host.node, host.boot), &host.name, &actors),
                    _ => Vec::new(),
                }
            }))
        });
        let asked: Vec<_> = asked.collect();
        let gathered = async move {
            let mut all = actor_entries((me, boot), &own_name, &own.await.unwrap_or_default());
            for host in asked {
                all.extend(host.await.unwrap_or_default());
            }
            all
        };
        self.begin(gathered, move |_, all| reply(Ok(all.into())));
    }

    fn worker_list(&self) -> Value {
        let entries = self.units.iter().map(|(id, unit)| {
            let worker = unit.worker.and_then(|worker| self.workers.get(&worker));
            json!({
                "id": WorkerId(*id).to_string(),
                "name": worker.map_or_else(|| unit.launch.name.clone(), |worker| worker.name.clone()),
                "path": unit.launch.command.path,
                "state": unit.state.word(),
                "pid": (unit.pid != 0).then_some(unit.pid),
                "actors": worker.map_or(0, |worker| worker.actors),
                "restarts": unit.starts.saturating_sub(1),
                "types": unit.types,
                "listeners": self.listeners.of(*id).into_iter().map(|(name, address)| (name, address.into())).collect::<serde_json::Map<_, _>>(),
                "why": unit.why.as_ref().or(unit.outdated.as_ref()),
                "own_process": unit.dedicated,
                "messages": worker.map(|worker| worker.said.to_json()),
            })
        });
        entries.collect()
    }

    fn type_list(&self) -> Value {
        let entries = self.types.infos().into_iter().map(|info| {
            let takes: Vec<_> = info.messages.iter().map(|message| message.name.clone()).collect();
            json!({ "type": info.name, "takes": takes, "requires": info.policy.requires })
        });
        entries.collect()
    }

    fn link_list(&self) -> Value {
        let entries = self.parts.convention.links().into_iter().map(|link| {
            json!({
                "host": self.host_name(link.node),
                "id": link.node.to_string(),
                "boot": link.boot.to_string(),
                "state": if link.connected { "up" } else { "down" },
                "queued": link.queued,
            })
        });
        entries.collect()
    }

    fn doctor(&self, reply: AdminReply) {
        let looked = doctor::gather(self.parts.convention.clone(), self.parts.config.data.clone(), self.disk.clone());
        let states = self.parts.states.clone();
        let medium = self.parts.convention.states_medium();
        self.begin(
            async move { tokio::join!(looked, states.database_fault(), states.status()) },
            move |controller, (facts, database_fault, store)| {
                let facts = doctor::DoctorFacts {
                    database: controller.parts.states.database(),
                    database_fault,
                    state_hosts: store.as_ref().map(|store| store.hosts.clone()).unwrap_or_default(),
                    store,
                    set_aside: medium.siblings().into_iter().filter(|name| name.ends_with("-states.redb")).collect(),
                    unsaved: controller.unsaved(),
                    ..facts
                };
                let facts = serde_json::to_value(facts);
                reply(facts.map_err(|error| refusal(Reason::Failed, error.to_string())));
            },
        );
    }

    fn health(&self) -> Value {
        let has_started = self.parts.metrics.has_started.load(Ordering::Relaxed);
        let (workers, replica) = (self.parts.registered.borrow().clone(), self.parts.states.waits_for(!has_started));
        let looping =
            self.units.values().find(|unit| unit.is_offered() && unit.crashes.is_looping(crate::convention::now()));
        let waiting = match has_started {
            true => looping
                .map(|unit| format!("the worker {}, which keeps crashing. See `odeon workers`", unit.launch.name))
                .or(replica),
            false if !self.parts.convention.is_ready() => workers.or_else(|| Some("cluster membership".to_owned())),
            false => workers.or(replica).or_else(|| Some("its state replica".to_owned())),
        };
        let ready = waiting.is_none();
        json!({ "ready": ready, "waiting_for": waiting, "missing_links": self.missing_links() })
    }
}

/// Workers and actors.
impl Controller {
    fn run_worker(&mut self, path: PathBuf, args: Vec<String>) -> Result<Value, Refusal> {
        if self.parts.config.witness {
            return Err(refusal(Reason::NoHost, "this host is a witness and runs no workers"));
        }
        if self.stopping {
            return Err(refusal(Reason::Unreachable, "the agent is stopping"));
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
            return Err(refusal(Reason::StartFailed, format!("{}: {why}", path.display())));
        }
        let unit = self.start_unit(WorkerCommand { path: path.clone(), args }, false);
        self.report_registered();
        Ok(json!({ "id": WorkerId(unit).to_string(), "path": path }))
    }

    fn tell_worker(&mut self, id: &str, order: UnitOrder) -> Result<Value, Refusal> {
        let unknown = || refusal(Reason::NoSuchActor, format!("{id}: there is no such worker. See `odeon workers`"));
        // Older agents used a different prefix for some ids.
        let number: u32 = id.strip_prefix(['w', 'u']).and_then(|number| number.parse().ok()).ok_or_else(unknown)?;
        let unit = self.unit_numbered(number).ok_or_else(unknown)?;
        if let Some(unit) = self
            .units
            .get(&unit)
            .filter(|unit| unit.launch.version.is_some() && unit.is_offered() && order == UnitOrder::Stop)
        {
            let text = format!(
                "{id} belongs to a deployment and would be restarted. Use `odeon undeploy {}`",
                unit.launch.name
            );
            return Err(refusal(Reason::Unsupported, text));
        }
        if self.order(unit, order) { Ok(json!({ "id": id })) } else { Err(unknown()) }
    }

    fn stop_actor(&mut self, target: &str, forget: bool, reply: AdminReply) {
        let target: Address = match target.parse() {
            Ok(target) => target,
            Err(error) => {
                let error: odeon_protocol::ParseAddressError = error;
                return reply(Err(refusal(Reason::Protocol, error.to_string())));
            }
        };
        let Address::Named { name, .. } = &target else {
            self.end(&target, false);
            return reply(Ok(json!({ "stopping": target.to_string() })));
        };
        let (name, asked) = (name.clone(), name.clone());
        let states = self.parts.states.clone();
        let read = async move {
            match forget {
                true => Ok(states.record_without_idle_holder(&name).await?.map(Box::new).map(KnownName::Recorded)),
                false => states.look_up(&name).await,
            }
        };
        self.begin(read, move |controller, record| match record {
            Ok(Some(KnownName::Recorded(record))) if forget => controller.forget_name(&record, reply),
            Ok(Some(known)) => {
                // Stopping a dormant actor has no effect.
                if matches!(known, KnownName::Recorded(record) if record.holder.is_some()) {
                    controller.end(&target, false);
                }
                reply(Ok(json!({ "stopping": target.to_string() })));
            }
            Ok(None) if forget => {
                controller.with_states(reply, |states| async move { states.delete_unrecorded(&asked).await });
            }
            Ok(None) => reply(Err(refusal(Reason::NoSuchActor, format!("{target}: no actor holds this global name")))),
            Err(why) => reply(Err(why)),
        });
    }

    /// Frees a name that has no holder.
    fn forget_name(&self, record: &NameRecord, reply: AdminReply) {
        let (name, epoch) = (record.name.clone(), record.epoch);
        if record.holder.is_some() {
            return reply(Ok(json!({ "free": false })));
        }
        // Delete the state first, so that a new actor under the freed name does not start with it.
        let (states, deleted) = (self.parts.states.clone(), name.clone());
        self.begin(async move { states.delete(&deleted, epoch).await }, move |controller, done| {
            if let Err(why) = done {
                return match why.reason {
                    // The actor was started in the meantime.
                    Reason::Fenced => reply(Ok(json!({ "free": false }))),
                    _ => reply(Err(why)),
                };
            }
            let command = Command::Forget { name: name.clone(), epoch };
            controller.propose(command, move |controller, answer| match answer {
                Ok(Answer::Done) => controller.answer_forgotten(name, epoch, Instant::now(), reply),
                Ok(_) => reply(Ok(json!({ "free": false }))),
                Err(error) => reply(Err(error.into())),
            });
        });
    }

    /// Replies once the local view of the name directory has caught up. Otherwise the next request could still find the name.
    fn answer_forgotten(&self, name: Arc<str>, epoch: u64, since: Instant, reply: AdminReply) {
        let is_known = |record: &NameRecord| record.epoch == epoch;
        let known = self.parts.convention.directory(|directory| directory.name(&name).is_some_and(is_known));
        if !known || since.elapsed() >= CAUGHT_UP {
            return reply(Ok(json!({ "free": true })));
        }
        self.later(CAUGHT_UP / 100, move |controller| controller.answer_forgotten(name, epoch, since, reply));
    }
}

/// Cluster administration.
impl Controller {
    fn create_token(&self, role: Option<&str>, (ttl_ms, uses): (Option<u64>, Option<u64>), reply: AdminReply) {
        let role = match role.unwrap_or("voter").parse::<Role>() {
            Ok(role) => role,
            Err(why) => return reply(Err(refusal(Reason::Protocol, why))),
        };
        let life = ttl_ms.map_or(TOKEN_LIFE, Duration::from_millis);
        let uses = uses.map(|uses| u32::try_from(uses).unwrap_or(u32::MAX));
        if life.is_zero() || uses == Some(0) {
            return reply(Err(refusal(
                Reason::Protocol,
                "a token's lifetime and number of uses must be greater than zero",
            )));
        }
        let convention = self.parts.convention.clone();
        let join = self.join_address();
        self.begin(async move { convention.create_token(role, life, uses).await }, move |_, made| {
            reply(made.map(|token| json!({ "token": token, "join": join })).map_err(Refusal::from));
        });
    }

    /// Returns the address that a joining host should connect to.
    fn join_address(&self) -> String {
        let me = self.me();
        let known =
            self.parts.convention.directory(|directory| directory.member(me).map(|member| member.address.clone()));
        known.unwrap_or_else(|| self.parts.convention.listens_on().to_string())
    }

    fn token_list(&self) -> Value {
        let entries = self.parts.convention.tokens().into_iter().map(|token| {
            json!({
                "id": token.id.to_string(),
                "role": token.role.word(),
                "admin": token.admin,
                "expires": token.expires,
                "uses_left": token.uses,
            })
        });
        entries.collect()
    }

    fn revoke_token(&self, id: &str, reply: AdminReply) {
        let unknown =
            |id: &str| refusal(Reason::NoSuchActor, format!("{id}: there is no such token. See `odeon token list`"));
        let id = match id.parse::<TokenId>().map_err(|_| unknown(id)) {
            Ok(id) => id,
            Err(why) => return reply(Err(why)),
        };
        let convention = self.parts.convention.clone();
        self.begin(async move { convention.revoke_token(id).await }, move |_, done| {
            reply(match done {
                Ok(()) => Ok(json!({ "revoked": id.to_string() })),
                Err(ProposeError::Denied(Denied::TokenUnknown(_))) => Err(unknown(&id.to_string())),
                Err(error) => Err(error.into()),
            });
        });
    }

    /// Writes a backup as the agent's user. That gives nothing away, because the caller may start programs as that user.
    fn backup(&self, request: BackupRequest, reply: AdminReply) {
        let (convention, builds) = (self.parts.convention.clone(), self.parts.builds.clone());
        let progress = self.operations.begin(format!("backup {}", request.file.display()));
        self.with_states(reply, |states| async move {
            take_backup(&convention, &states, &builds, request, &progress?).await
        });
    }

    fn close_link(&self, host: &str) -> Result<Value, Refusal> {
        if self.parts.convention.close_link(self.parts.convention.host_named(host)?) {
            return Ok(json!({ "closed": host }));
        }
        Err(refusal(Reason::Unreachable, format!("{host}: no data connection is open. See `odeon links`")))
    }
}

pub(super) fn fact(value: &Fact) -> Value {
    match value {
        Fact::Bool(value) => json!(value),
        Fact::Micros(micros) if micros % 1_000_000 == 0 => json!(micros / 1_000_000),
        Fact::Micros(micros) => json!(*micros as f64 / 1e6),
        Fact::Text(text) => json!(text),
    }
}

fn actor_entries(
    (node, boot): (NodeId, odeon_protocol::Boot),
    host: &str,
    actors: &[(WorkerId, ActorInfo)],
) -> Vec<Value> {
    let entries = actors.iter().map(|(worker, actor)| {
        let place = Direct { node, boot, serial: actor.serial };
        json!({
            "address": match &actor.global_name {
                Some(name) => Address::named(name.as_str(), false).to_string(),
                None => Address::Direct(place).to_string(),
            },
            "place": Address::Direct(place).to_string(),
            "type": actor.type_name,
            "name": actor.global_name,
            "host": host,
            "worker": worker.to_string(),
            "parent": actor.parent.some().map(|parent| Address::Direct(parent).to_string()),
            "mailbox": actor.mailbox,
            "handled": actor.handled,
            "epoch": actor.epoch,
        })
    });
    entries.collect()
}

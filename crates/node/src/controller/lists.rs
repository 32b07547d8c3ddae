//! Describes this agent's view of the cluster: its status, hosts, actors, workers and types.

use super::{Controller, admin::AdminReply, capabilities::fact};
use crate::doctor;
use odeon_cluster::Liveness;
use odeon_convention::{CALL_WAIT, HostState};
use odeon_protocol::{
    Address, Boot, Direct, NodeId, Reason, WorkerId,
    api::{
        ActorRow, BuildReview, DatabaseStatus, Health, HostRow, Page, StateStore, Status, StoreStatus, TypeRow,
        WorkerRow,
    },
    control::{ActorInfo, Refusal},
    peer::{PeerReply, PeerRequest},
    warnings::WithWarnings,
};
use odeon_sys::task::boxed;

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

/// A host that gossip believes to be down gets only this long to list its actors.
const CALL_WAIT_IF_DOWN: Duration = Duration::from_millis(200);

impl Controller {
    /// Without `asks_all`, the status has only the problems that this host sees by itself.
    pub(crate) fn status(&self, asks_all: bool, reply: impl FnOnce(Status) + Send + 'static) {
        let (states, cluster) = (self.parts.states.clone(), self.observer());
        let others = async move { if asks_all { Some(cluster.problems().await) } else { None } };
        let observed = async move { tokio::join!(states.status(), states.database_fault_now(), others) };
        self.begin(observed, |controller, (store, fault, others)| {
            let status = controller.status_with(store, fault);
            reply(controller.add_problems(status, others));
        });
    }

    fn status_with(&self, store: Option<StoreStatus>, fault: Option<String>) -> Status {
        let convention = &self.parts.convention;
        let status = convention.status();
        let failover = status.failover && store.as_ref().is_none_or(|store| store.may_lose > 0);
        let states = match self.parts.states.database() {
            Some(database) => Some(StateStore::Database(DatabaseStatus {
                database,
                available: fault.is_none(),
                fault,
                ..DatabaseStatus::default()
            })),
            None => store.map(StateStore::BuiltIn),
        };
        Status {
            convention: status.convention.to_string(),
            host: self.parts.config.name.clone(),
            leader: status.leader,
            voters: status.voters,
            stand_bys: status.stand_bys,
            hosts: status.hosts,
            up: status.up,
            names: status.names,
            actors: convention
                .hosts()
                .iter()
                .filter(|host| host.liveness != Liveness::Down)
                .map(|host| host.load.actors)
                .sum(),
            failover,
            states,
            suspicions: convention.suspicions(),
            missing_links: convention.missing_links(),
            messages: self.processes.message_totals(&self.parts.metrics),
            ..Status::default()
        }
    }

    pub(super) fn host_list(&self) -> Vec<HostRow> {
        let mut members = self.parts.convention.members();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        // A host that has rejoined under its old name is listed only once.
        let here: BTreeSet<String> =
            members.iter().filter(|host| host.state != HostState::Left).map(|host| host.name.clone()).collect();
        members.retain(|host| host.state != HostState::Left || !here.contains(&host.name));
        let missing = self.parts.convention.missing_links();
        let rows = members.into_iter().map(|host| {
            let ((actors, workers), capabilities) = if host.node == self.here.node {
                (self.processes.own_load(), self.capabilities.effective().clone())
            } else if matches!(host.state, HostState::Down | HostState::Left) {
                // Its last report is out of date.
                ((0, 0), host.capabilities)
            } else {
                ((host.load.actors, host.load.workers as usize), host.capabilities)
            };
            HostRow {
                unreached: missing.iter().filter(|link| link.from == host.name).map(|link| link.to.clone()).collect(),
                name: host.name,
                id: host.node.to_string(),
                boot: host.boot.to_string(),
                state: host.state.word().to_owned(),
                role: host.role.word().to_owned(),
                address: host.address,
                capabilities: capabilities.into_iter().map(|(key, value)| (key, fact(&value))).collect(),
                actors,
                workers,
                round_trip_ms: host.round_trip.map(|time| time.as_secs_f64() * 1e3),
            }
        });
        rows.collect()
    }

    /// Lists the actors of all hosts that respond.
    pub(super) fn all_actors(&mut self) -> impl Future<Output = Page<ActorRow>> + use<> {
        let own = self.list_actors();
        let (me, boot) = (self.here.node, self.here.boot);
        let others: Vec<_> = self.hosts().into_iter().filter(|host| host.node != me && !host.witness).collect();
        let (convention, own_name) = (self.parts.convention.clone(), self.parts.config.name.clone());
        let asked = others.into_iter().map(|host| {
            let convention = convention.clone();
            let is_down = matches!(host.liveness, Liveness::Suspect | Liveness::Down);
            let within = if is_down { CALL_WAIT_IF_DOWN } else { CALL_WAIT };
            tokio::spawn(boxed(async move {
                match convention.call(host.node, PeerRequest::Actors, within).await {
                    Ok(PeerReply::Actors(actors)) => Ok(actor_rows((host.node, host.boot), &host.name, actors)),
                    _ => Err(host.name),
                }
            }))
        });
        let asked: Vec<_> = asked.collect();
        async move {
            let mut all = Page::whole(actor_rows((me, boot), &own_name, own.await.unwrap_or_default()));
            for host in asked {
                match host.await {
                    Ok(Ok(actors)) => all.items.extend(actors),
                    Ok(Err(host)) => all.missing.push(host),
                    Err(_) => {}
                }
            }
            all
        }
    }

    pub(super) fn worker_list(&self) -> Vec<WorkerRow> {
        let rows = self.processes.units.iter().map(|(id, unit)| {
            let worker = unit.worker.and_then(|worker| self.processes.workers.get(&worker));
            let refused = self
                .processes
                .refused_build(|process, _| Some(process) == unit.worker)
                .map(|why| format!("its build is refused: {why}"));
            let is_withheld = self.processes.withheld().any(|(process, ..)| Some(process) == unit.worker);
            WorkerRow {
                review: is_withheld.then_some(if refused.is_some() {
                    BuildReview::Refused
                } else {
                    BuildReview::Pending
                }),
                id: WorkerId(*id).to_string(),
                name: worker.map_or_else(|| unit.launch.name.clone(), |worker| worker.name.clone()),
                path: unit.launch.command.path.display().to_string(),
                state: unit.state.word().to_owned(),
                pid: (unit.pid != 0).then_some(unit.pid),
                actors: worker.map_or(0, |worker| worker.actors),
                restarts: unit.starts.saturating_sub(1),
                types: unit.types.clone(),
                listeners: self.listeners.of(unit.first).into_iter().collect(),
                why: unit.why.clone().or(refused).or_else(|| unit.outdated.clone()),
                own_process: unit.dedicated,
                messages: worker.map(|worker| worker.reported_counts.to_json()),
            }
        });
        rows.collect()
    }

    pub(super) fn type_list(&self) -> Vec<TypeRow> {
        let rows = self.processes.types.infos().into_iter().map(|info| TypeRow {
            type_name: info.name,
            takes: info.messages.into_iter().map(|message| message.name).collect(),
            requires: info.policy.requires,
        });
        rows.collect()
    }

    pub(super) fn doctor(&self, reply: AdminReply) {
        let looked = doctor::gather(self.parts.convention.clone(), self.parts.config.data.clone(), self.disk.clone());
        let states = self.parts.states.clone();
        let medium = self.parts.convention.states_medium();
        self.begin(
            async move { tokio::join!(looked, states.database_fault(), states.status()) },
            move |controller, (facts, database_fault, store)| {
                let facts = doctor::DoctorFacts {
                    database: controller.parts.states.database(),
                    database_fault,
                    schema_problems: controller.parts.schemas.records().problems(odeon_sys::clock::unix_now()),
                    state_hosts: store.as_ref().map(|store| store.hosts.clone()).unwrap_or_default(),
                    store,
                    set_aside: medium.siblings().into_iter().filter(|name| name.ends_with("-states.redb")).collect(),
                    unsaved: controller.processes.unsaved(),
                    ..facts
                };
                let warnings = controller.parts.metrics.activity.lock().warnings();
                let facts = serde_json::to_value(WithWarnings { report: facts, warnings });
                reply(facts.map_err(|error| Refusal::new(Reason::Failed, error.to_string())));
            },
        );
    }

    pub(super) fn health(&self) -> Health {
        let has_started = self.parts.metrics.has_started.load(Ordering::Relaxed);
        let (workers, replica) = (self.parts.registered.borrow().clone(), self.parts.states.waits_for(!has_started));
        let looping = self
            .processes
            .units
            .values()
            .find(|unit| unit.is_offered() && unit.crashes.is_looping(odeon_sys::clock::now()));
        let waiting_for = match has_started {
            true => looping
                .map(|unit| format!("the worker {}, which keeps crashing. See `odeon workers`", unit.launch.name))
                .or_else(|| self.processes.awaited_build())
                .or(replica),
            false if !self.parts.convention.is_ready() => workers.or_else(|| Some("cluster membership".to_owned())),
            false => workers.or(replica).or_else(|| Some("its state replica".to_owned())),
        };
        Health { ready: waiting_for.is_none(), waiting_for, missing_links: self.parts.convention.missing_links() }
    }
}

pub(super) fn actor_rows(
    (node, boot): (NodeId, Boot),
    host: &str,
    actors: Vec<(WorkerId, ActorInfo)>,
) -> Vec<ActorRow> {
    let row = |(worker, actor): (WorkerId, ActorInfo)| {
        let place = Address::Direct(Direct { node, boot, serial: actor.serial }).to_string();
        ActorRow {
            address: actor.global_name.as_deref().map_or(place.clone(), |name| Address::named(name, false).to_string()),
            place,
            type_name: actor.type_name,
            name: actor.global_name,
            host: host.to_owned(),
            worker: worker.to_string(),
            parent: actor.parent.some().map(|parent| Address::Direct(parent).to_string()),
            mailbox: actor.mailbox,
            handled: actor.handled,
            epoch: actor.epoch,
        }
    };
    actors.into_iter().map(row).collect()
}

//! Gathers the reports that have to wait for other hosts or for the disk: the status, the list of all actors, and `odeon doctor`.

use super::{Controller, reports::OwnHost};
use crate::doctor;
use odeon_cluster::Liveness;
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, Boot, Direct, NodeId, WorkerId,
    api::{ActorRow, Page, Status},
    control::ActorInfo,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::boxed;
use std::time::Duration;

/// A host that gossip believes to be down gets only this long to list its actors.
const CALL_WAIT_IF_DOWN: Duration = Duration::from_millis(200);

impl Controller {
    /// Without `asks_all`, the status has only the problems that this host sees by itself.
    pub(crate) fn status(&self, asks_all: bool, reply: Box<dyn FnOnce(Status) + Send>) {
        self.effects.begin(self.reporter.observe_status(asks_all), |controller, observed| {
            let host = OwnHost::new(&controller.processes, controller.capabilities.effective());
            reply(controller.reporter.status(observed, host));
        });
    }

    /// Lists the actors of all hosts that respond.
    pub(super) fn all_actors(&mut self) -> impl Future<Output = Page<ActorRow>> + use<> {
        let own = self.list_actors();
        let me = self.here.node;
        let boot = self.here.boot;
        let others: Vec<_> = self.hosts().into_iter().filter(|host| host.node != me && !host.witness).collect();
        let convention = self.parts.convention.clone();
        let own_name = self.parts.config.name.clone();
        let asked = others.into_iter().map(|host| {
            let convention = convention.clone();
            let is_down = matches!(host.liveness, Liveness::Suspect | Liveness::Down);
            let within = if is_down { CALL_WAIT_IF_DOWN } else { CALL_WAIT };
            tokio::spawn(boxed(async move {
                match convention.call(host.node, PeerRequest::Actors, within).await {
                    Ok(PeerReply::Actors(actors)) => Ok(actor_rows(host.node, host.boot, &host.name, actors)),
                    _ => Err(host.name),
                }
            }))
        });
        let asked: Vec<_> = asked.collect();
        let attached = tokio::spawn(boxed(self.reporter.observer().attached_actors()));
        async move {
            let mut all = Page::whole(actor_rows(me, boot, &own_name, own.await.unwrap_or_default()));
            for host in asked {
                match host.await {
                    Ok(Ok(actors)) => all.items.extend(actors),
                    Ok(Err(host)) => all.missing.push(host),
                    Err(_) => {}
                }
            }
            let attached = attached.await.unwrap_or_default();
            all.map(|row| attached.get(&row.place).cloned().unwrap_or(row))
        }
    }

    pub(super) fn doctor(&self, reply: Box<dyn FnOnce(doctor::DoctorFacts) + Send>) {
        let looked = doctor::gather(self.parts.convention.clone(), self.parts.config.data.clone(), self.disk.clone());
        let states = self.parts.states.clone();
        let medium = self.parts.convention.states_medium();
        self.effects.begin(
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
                reply(facts);
            },
        );
    }
}

fn actor_rows(node: NodeId, boot: Boot, host: &str, actors: Vec<(WorkerId, ActorInfo)>) -> Vec<ActorRow> {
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
            ..ActorRow::default()
        }
    };
    actors.into_iter().map(row).collect()
}

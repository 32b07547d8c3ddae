//! Finds the next hosts of actors that leave this host, and reports those that have to stay.

use super::{
    ActorRecord, Controller, HostFacts, Parts, Records,
    choosing::WithHost,
    placer::{HostRequest, Placer},
    processes::ProcessTable,
};
use crate::stops;
use odeon_cluster::{HostView, evacuation::Moves};
use odeon_protocol::{
    NodeId, Reason, Serial,
    api::{DrainReport, StayingName},
    control::Refusal,
    erase::CollectTree,
    limits::DRAIN_NAMES_SHOWN,
};
use odeon_sys::clock::now;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the name of an actor whose move is blocked because it cannot be saved, and the cause.
pub(super) fn blocked_move(
    serial: Serial,
    records: &Records,
    processes: &ProcessTable,
    moves: &Moves,
) -> Option<(String, String)> {
    let record = records.get(&serial).filter(|_| moves.is_blocked(serial))?;
    let unsaved = processes.protection_of(serial, record)?;
    Some((record.label(serial).to_string(), format!("{}. {}", stops::describe(unsaved), stops::REMEDY)))
}

/// Chooses hosts for this host's running actors.
pub(super) struct Destinations<'a> {
    parts: &'a Parts,
    records: &'a Records,
    placer: &'a mut Placer<WithHost>,
    facts: HostFacts<'a>,
}

impl<'a> Destinations<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            records: &controller.records,
            placer: &mut controller.placer,
            facts: HostFacts {
                effects: &controller.effects,
                capabilities: &controller.capabilities,
                processes: &controller.processes,
                evacuation: &controller.evacuation,
                is_stopping: controller.stopping,
            },
        }
    }

    /// Chooses the next host for an actor that leaves this host. If `to` is set, only that host is considered.
    pub(super) fn next_host(
        &mut self,
        serial: Serial,
        to: Option<NodeId>,
        hosts: &[HostView],
    ) -> Result<NodeId, Refusal> {
        let bid = self.records.get(&serial).and_then(ActorRecord::bid);
        let mut spec = bid.ok_or_else(|| Refusal::new(Reason::NoSuchActor, "the actor has just exited"))?.spec();
        if let Some(on) = &spec.on {
            return Err(Refusal::new(Reason::NoHost, format!("it was created to run on {on} only")));
        }
        spec.on = to.map(|to| self.parts.convention.host_name(to));
        let mut not = self.facts.evacuation.moves.avoided(now());
        not.retain(|_| to.is_none());
        not.insert(self.facts.effects.here.node);
        let Some(behind) = self.hosts_behind(serial, hosts) else {
            return self.placer.choose(&HostRequest::new(spec, not), hosts, self.facts.processes);
        };
        not.extend(behind);
        self.placer.choose(&HostRequest::new(spec, not), hosts, self.facts.processes).map_err(|_| {
            let text = "it runs a version that is not on all hosts, and the earlier version could lose its values. Finish \
                        the rollout or roll it back first. See `odeon deployments`";
            Refusal::new(Reason::NoHost, text)
        })
    }

    /// Returns the hosts to which a durable actor must not move, because their version could lose its values.
    fn hosts_behind(&self, serial: Serial, hosts: &[HostView]) -> Option<Vec<NodeId>> {
        let record = self.records.get(&serial).filter(|record| record.is_durable(&self.facts.processes.workers))?;
        let launch = &self.facts.processes.units.get(&self.facts.processes.workers.get(&record.worker)?.unit)?.launch;
        let version = launch.version.as_ref()?;
        let behind = self.parts.convention.directory(|directory| directory.hosts_behind(&launch.name, version, hosts));
        (!behind.is_empty()).then_some(behind)
    }

    pub(super) fn drain_report(&mut self) -> DrainReport {
        let hosts = self.facts.hosts();
        let mut reasons = BTreeMap::new();
        let mut restarting = Vec::new();
        let mut staying = Vec::new();
        let mut moving = self.facts.evacuation.moves.pending();
        let named: Vec<Serial> = self.records.named().map(|(serial, _)| *serial).collect();
        for serial in &named {
            if let Some(blocked) =
                blocked_move(*serial, self.records, self.facts.processes, &self.facts.evacuation.moves)
            {
                moving -= 1;
                staying.push(blocked);
            }
            let Some(record) = self.records.get(serial).filter(|_| {
                !self.facts.evacuation.moves.has(*serial) && !self.facts.processes.deactivated.contains(*serial)
            }) else {
                continue;
            };
            let name = record.name.as_deref().unwrap_or_default().to_owned();
            let is_movable = record.is_movable(&self.facts.processes.workers);
            let kind = (record.type_name.clone(), record.policy.requires.clone(), record.on.clone());
            match reasons.entry(kind).or_insert_with(|| self.next_host(*serial, None, &hosts).err()) {
                Some(why) => staying.push((name, why.text.clone())),
                None => {
                    moving += 1;
                    restarting.extend((!is_movable).then_some(name));
                }
            }
        }
        let members = self.records.iter().filter(|(_, record)| record.troupe().is_some());
        let members: BTreeMap<_, _> =
            members.map(|(_, record)| (record.type_name.clone(), record.spec())).collect_tree();
        let not = BTreeSet::from([self.facts.effects.here.node]);
        let unserved = members.into_iter().filter(|(_, spec)| {
            self.placer.choose(&HostRequest::new(spec.clone(), not.clone()), &hosts, self.facts.processes).is_err()
        });
        let unserved: Vec<_> = unserved.map(|(type_name, _)| type_name.to_string()).collect();
        restarting.sort_unstable();
        staying.sort_unstable();
        DrainReport {
            host: self.parts.config.name.clone(),
            draining: self.facts.evacuation.is_draining(),
            moved: self.facts.evacuation.drained_names(),
            moving,
            deactivated: self.facts.processes.deactivated.count(),
            nameless: self.records.len() - named.len(),
            anew: restarting.len(),
            anew_names: restarting.into_iter().take(DRAIN_NAMES_SHOWN).collect(),
            unserved_troupes: unserved,
            unsaved: self.facts.processes.unsaved(),
            pinned: self.parts.convention.directory(|directory| directory.pinned_to(&self.parts.config.name)),
            staying: staying.len(),
            staying_names: staying
                .into_iter()
                .take(DRAIN_NAMES_SHOWN)
                .map(|(name, why)| StayingName { name, why })
                .collect(),
        }
    }
}

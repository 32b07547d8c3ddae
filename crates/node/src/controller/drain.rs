//! Carries out `odeon drain`, `undrain` and `move` on the affected host. `operator` forwards the commands to it from any agent.

use super::{Controller, admin::AdminReply, placer::HostRequest, processes::ProcessTable, records::Records};
use crate::stops;
use odeon_cluster::evacuation::{MoveKind, MovePlan, Moves};
use odeon_convention::{CALL_WAIT, ONE_MOVE};
use odeon_protocol::{
    NodeId, Reason, Serial,
    activity::Discard,
    api::{DrainReport, StayingName},
    control::Refusal,
    erase::CollectTree,
    limits::DRAIN_NAMES_SHOWN,
    order::MoveReport,
};
use odeon_sys::clock::now;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tracing::info;

/// The interval at which an awaited move is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the name of an actor whose move is blocked because it cannot be saved, and the cause.
fn blocked_move(
    serial: Serial,
    records: &Records,
    processes: &ProcessTable,
    moves: &Moves,
) -> Option<(String, String)> {
    let record = records.get(&serial).filter(|_| moves.is_blocked(serial))?;
    let unsaved = processes.protection_of(serial, record)?;
    Some((record.label(serial).to_string(), format!("{}. {}", stops::describe(unsaved), stops::REMEDY)))
}

/// The parts that run on the affected host.
impl Controller {
    pub(super) fn drain(&mut self, within: Duration) -> DrainReport {
        info!("draining this host");
        self.evacuation.drain(within, now());
        self.reconcile_drain();
        self.publish_facts();
        self.drain_report()
    }

    pub(super) fn undrain(&mut self) -> DrainReport {
        self.evacuation.undrain();
        self.tell_discard(&Vec::from_iter(self.processes.workers.keys().copied()), Discard::Nothing);
        self.publish_facts();
        self.drain_report()
    }

    /// Moves the actors that could not leave earlier, because they were starting or no other host was suitable.
    pub(super) fn reconcile_drain(&mut self) {
        let Some((plan, deadline)) = self.evacuation.drain_orders() else { return };
        self.end_anonymous(|_| true, deadline);
        self.plan_moves(self.records.named().map(|(serial, _)| *serial).collect::<Vec<_>>(), plan);
    }

    pub(super) fn drain_report(&mut self) -> DrainReport {
        let hosts = self.hosts();
        let mut reasons = BTreeMap::new();
        let mut anew = Vec::new();
        let mut staying = Vec::new();
        let mut moving = self.evacuation.moves.pending();
        let named: Vec<Serial> = self.records.named().map(|(serial, _)| *serial).collect();
        for serial in &named {
            if let Some(blocked) = blocked_move(*serial, &self.records, &self.processes, &self.evacuation.moves) {
                moving -= 1;
                staying.push(blocked);
            }
            let Some(record) = self
                .records
                .get(serial)
                .filter(|_| !self.evacuation.moves.has(*serial) && !self.processes.deactivated.contains(*serial))
            else {
                continue;
            };
            let name = record.name.as_deref().unwrap_or_default().to_owned();
            let is_movable = record.is_movable(&self.processes.workers);
            let kind = (record.type_name.clone(), record.policy.requires.clone(), record.on.clone());
            match reasons.entry(kind).or_insert_with(|| self.next_host(*serial, None, &hosts).err()) {
                Some(why) => staying.push((name, why.text.clone())),
                None => {
                    moving += 1;
                    anew.extend((!is_movable).then_some(name));
                }
            }
        }
        let members = self.records.iter().filter(|(_, record)| record.troupe().is_some());
        let members: BTreeMap<_, _> =
            members.map(|(_, record)| (record.type_name.clone(), record.spec())).collect_tree();
        let not = BTreeSet::from([self.here.node]);
        let unserved = members.into_iter().filter(|(_, spec)| {
            self.placer.choose(&HostRequest::new(spec.clone(), not.clone()), &hosts, &self.processes).is_err()
        });
        let unserved: Vec<_> = unserved.map(|(type_name, _)| type_name.to_string()).collect();
        anew.sort_unstable();
        staying.sort_unstable();
        DrainReport {
            host: self.parts.config.name.clone(),
            draining: self.evacuation.is_draining(),
            moved: self.evacuation.drained_names(),
            moving,
            deactivated: self.processes.deactivated.count(),
            nameless: self.records.len() - named.len(),
            anew: anew.len(),
            anew_names: anew.into_iter().take(DRAIN_NAMES_SHOWN).collect(),
            unserved_troupes: unserved,
            unsaved: self.processes.unsaved(),
            pinned: self.parts.convention.directory(|directory| directory.pinned_to(&self.parts.config.name)),
            staying: staying.len(),
            staying_names: staying
                .into_iter()
                .take(DRAIN_NAMES_SHOWN)
                .map(|(name, why)| StayingName { name, why })
                .collect(),
        }
    }

    /// If `to` is this host, it only waits for a move that is in progress.
    pub(super) fn move_held(&mut self, name: Arc<str>, to: NodeId, since: Instant, reply: AdminReply<MoveReport>) {
        if self.names.is_busy(&name) && since.elapsed() < CALL_WAIT {
            return self.later(POLL_INTERVAL, move |controller| controller.move_held(name, to, since, reply));
        }
        let Some(serial) = self.names.held(&name) else { return reply(Ok(MoveReport::default())) };
        if to == self.here.node {
            return self.answer_when_moved(serial, MoveReport::default(), reply);
        }
        if let Err(why) = self.next_host(serial, Some(to), &self.hosts()) {
            return reply(Err(Refusal::new(why.reason, format!("{name} was not moved: {why}"))));
        }
        let anew = self.records.get(&serial).is_some_and(|record| !record.is_movable(&self.processes.workers));
        self.plan_moves([serial], MovePlan { to: Some(to), within: ONE_MOVE, kind: MoveKind::Required });
        self.answer_when_moved(serial, MoveReport { anew }, reply);
    }

    fn answer_when_moved(&self, serial: Serial, report: MoveReport, reply: AdminReply<MoveReport>) {
        if let Some((name, why)) = blocked_move(serial, &self.records, &self.processes, &self.evacuation.moves) {
            return reply(Err(Refusal::new(Reason::NoHost, format!("{name} has not moved yet, because {why}"))));
        }
        match self.evacuation.moves.has(serial) {
            true => self.later(POLL_INTERVAL, move |controller| controller.answer_when_moved(serial, report, reply)),
            false => reply(Ok(report)),
        }
    }
}

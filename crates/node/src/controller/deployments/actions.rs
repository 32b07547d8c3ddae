//! Carries out the actions of a [`HostRollout`](odeon_cluster::rollout::HostRollout).

use super::{
    Service,
    grace::Grace,
    reviews::Reviews,
    units::{configured_with, family_of},
};
use crate::{
    config::WorkerCommand,
    controller::{
        ActorRecord, Controller, Supervisor,
        moves::Departures,
        processes::{ProcessTable, WorkerUnit},
        records::Records,
        unsaved::StopChecks,
    },
    workers::{BundleLaunch, UnitOrder, WorkerLaunch},
    workflows::Workflows,
};
use odeon_cluster::{
    Directory,
    evacuation::{Departure, MoveKind, MovePlan},
    names::NameEvent,
    rollout::{Census, Evacuate, Failure, RolloutAction, RolloutEvent},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Serial,
    activity::Discard,
    control::{FromAgent, Signal},
    order,
    rollout::FailureMark,
};
use odeon_sys::clock::now;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::timeout;
use tracing::info;

/// On each host, this many actors of each durable type start in a new version at once, so that its trial can detect failures.
const STARTED_PER_TYPE: usize = 500;
/// A slow state store delays the revert of a failing version by at most this long.
const POISONED_WAIT: Duration = Duration::from_secs(2);
/// The interval at which a name that is to be woken is checked, while its failure is still being recorded.
const WAKE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the failures that a new version has not caused.
///
/// The hosts remember only those of the current version since their agents started. A poisoned delivery or reminder may not have been
/// retried in that time, so the saved states are consulted too.
async fn known_failures(convention: ConventionHandle, workflows: Workflows, deployment: String) -> Vec<FailureMark> {
    let (answers, poisoned) = tokio::join!(
        convention.order_all(order::Failures(deployment)),
        timeout(POISONED_WAIT, workflows.poisoned_actors())
    );
    let remembered = answers.into_iter().flatten();
    remembered.chain(poisoned.iter().flatten().map(|actor| Failure::mark_of_panic(actor))).collect()
}

/// Splits the names of a retiring version into those that move, and those that become dormant if they are quiet.
fn split_for_rollout(records: &Records, processes: &ProcessTable, named: &[Serial]) -> (Vec<Serial>, Vec<Serial>) {
    let mut counts = BTreeMap::<&str, usize>::new();
    named.iter().copied().partition(|serial| {
        let may_be_released = |record: &&ActorRecord| record.parent.is_none() && record.is_durable(&processes.workers);
        records.get(serial).filter(may_be_released).is_none_or(|record| {
            if processes.deactivated.contains(*serial) {
                return false;
            }
            let count = counts.entry(&record.type_name).or_default();
            *count += 1;
            *count <= STARTED_PER_TYPE
        })
    })
}

impl Controller {
    pub(super) fn carry_out(&mut self, name: &str, action: RolloutAction) {
        match action {
            RolloutAction::Launch(version) => {
                let command =
                    WorkerCommand { path: self.parts.builds.path(version.build), args: version.settings.args.clone() };
                let python = self.fetches.interpreter(version.build);
                let folder = self.parts.builds.unpacked(version.build);
                let bundle = python.map(|python| BundleLaunch { python, folder });
                let launch = WorkerLaunch { name: name.to_owned(), command, version: Some(version.clone()), bundle };
                let id = self.processes.start_unit(&self.parts.kit, launch, false);
                self.deployments.handle(name, RolloutEvent::Launched(id, version));
            }
            RolloutAction::Offer(id) => {
                let Some(WorkerUnit { launch, schema, .. }) = self.processes.units.get(&id) else { return };
                if let Some(schema) = schema {
                    let generation = self.parts.convention.directory(Directory::version);
                    let records = self.parts.schemas.records().for_deployed(schema, generation);
                    self.parts.schemas.add(records);
                }
                self.processes.gate.outdate();
                let version = launch.version.as_ref().map(|version| version.number);
                info!(deployment = name, version, "version activated");
                self.processes
                    .units
                    .values_mut()
                    .filter(|unit| unit.first == id)
                    .for_each(|unit| unit.service = Service::Offered);
                self.activate_siblings(id);
            }
            RolloutAction::Retire(id) => {
                for unit in self.processes.units.values_mut().filter(|unit| unit.first == id) {
                    unit.service = Service::Retired;
                    if let Some(worker) = unit.worker {
                        self.processes.types.remove(worker);
                        self.parts.router.control(worker, &FromAgent::Retire);
                    }
                }
            }
            RolloutAction::Stop(id) | RolloutAction::Kill(id) => {
                let order = if action == RolloutAction::Stop(id) { UnitOrder::Stop } else { UnitOrder::Kill };
                family_of(&self.processes.units, id)
                    .into_iter()
                    .for_each(|(unit, _)| Supervisor::of(self).order(unit, order));
                Grace::of(self).announce_stop(name);
            }
            RolloutAction::Evacuate(id, order) => {
                let census = self.evacuate(name, id, order);
                self.deployments.handle(name, RolloutEvent::Counted(id, census));
            }
            RolloutAction::Check(id) => Reviews::of(self).review_version(name.to_owned(), id),
            RolloutAction::AskForFailures => {
                let name = name.to_owned();
                let known = known_failures(self.parts.convention.clone(), self.parts.workflows.clone(), name.clone());
                self.effects.begin(known, move |controller, marks| {
                    controller.deployments.handle(&name, RolloutEvent::OthersFailures(marks));
                    controller.reconcile_deployments();
                });
            }
            RolloutAction::Wake(names) => self.wake_dormant(names),
        }
    }

    fn wake_dormant(&mut self, names: Vec<Arc<str>>) {
        let (busy, settled): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| self.names.is_busy(name));
        for name in settled {
            self.on_name(NameEvent::Missed { name, starts: false, stale: true });
        }
        if !busy.is_empty() {
            self.effects.later(WAKE_INTERVAL, |controller| controller.wake_dormant(busy));
        }
    }

    /// Moves the names of a retiring unit to the offered version, or to other hosts if there is none.
    fn evacuate(&mut self, name: &str, id: u32, order: Evacuate) -> Census {
        let processes: Vec<_> =
            family_of(&self.processes.units, id).into_iter().filter_map(|(_, worker)| worker).collect();
        if order.is_abandoned
            || self.parts.convention.directory(|directory| self.deployments.is_discarding(directory, name))
        {
            // Let the actors move without the changes that they cannot save.
            let protected = processes.iter().copied().filter(|process| self.processes.is_protected(*process));
            let protected = Vec::from_iter(protected);
            StopChecks::of(self).tell_discard(&protected, Discard::All);
        }
        let Some(rollout) = self.deployments.by_name.get(name).map(|deployment| &deployment.rollout) else {
            return Census::default();
        };
        let is_own = |record: &ActorRecord| processes.contains(&record.worker);
        let me = self.here.node;
        let mut named = Vec::new();
        let mut starting = 0;
        let is_replaced = self
            .processes
            .units
            .get(&id)
            .is_some_and(|unit| configured_with(&self.processes.units, &unit.types).next().is_some());
        let offered = rollout.offered().and_then(|unit| self.processes.units.get(&unit));
        let offered_types = offered.map(|unit| unit.types.clone()).unwrap_or_default();
        let to = (rollout.duty().offered.is_some() || is_replaced).then_some(me);
        for (serial, record) in self.records.iter().filter(|(_, record)| is_own(record) && record.name.is_some()) {
            named.push(*serial);
            let (Some(since), Some(name)) = (rollout.starting_since(*serial), record.name.clone()) else { continue };
            starting += 1;
            if since <= order.started_before && to.is_some() && !self.evacuation.moves.has(*serial) {
                self.evacuation.moves.begin(
                    *serial,
                    Departure { name, to: me, signal: Signal::Kill, within: order.within, kind: MoveKind::Required },
                    now(),
                );
                self.effects.signal(*serial, &Signal::Kill);
            }
        }
        self.publish_facts();
        self.on_name(NameEvent::WorkersChanged);
        let (moved, released) = split_for_rollout(&self.records, &self.processes, &named);
        let plan = MovePlan { to, within: order.within, kind: MoveKind::Required };
        self.plan_moves(moved, plan);
        self.plan_moves(released, MovePlan { kind: MoveKind::Release, ..plan });
        Departures::of(self).end_anonymous(|record| is_own(record) && record.troupe().is_none(), order.anonymous_until);
        let is_replacing = self.replace_members(&processes, &offered_types, order);
        let actors: u64 = processes.iter().map(|process| self.records.on_worker(*process)).sum();
        let moves = &self.evacuation.moves;
        let releases = named.iter().filter(|serial| moves.kind_of(**serial) == Some(MoveKind::Release)).count();
        let restarts = moves.restarts();
        let is_awaited = named.iter().any(|serial| moves.has(*serial)) || actors > named.len() as u64;
        let has_unsaved = processes.iter().any(|process| self.processes.is_protected(*process));
        let has_open_requests = Grace::of(self).grant(name, id, &processes, order.grace_left, !is_awaited);
        Census {
            names: named.len(),
            releases,
            restarts,
            starting,
            is_awaited,
            has_unsaved,
            is_replacing,
            has_open_requests,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, record, table};
    use odeon_protocol::Time;

    #[test]
    fn only_a_sample_of_the_active_durable_actors_starts_in_the_new_version() {
        let mut records = Records::default();
        let mut processes = table();
        let serials = Vec::from_iter((0..STARTED_PER_TYPE as u64 + 2).map(Serial));
        serials.iter().for_each(|serial| records.insert(*serial, record(Some(&format!("a/{}", serial.0)))));
        assert!(split_for_rollout(&records, &processes, &serials).1.is_empty(), "the type is not durable");
        processes.workers.get_mut(&PROCESS).unwrap().durable = vec!["a".to_owned()];
        assert_eq!(split_for_rollout(&records, &processes, &serials).1, serials[STARTED_PER_TYPE..]);
        processes.deactivate(PROCESS, Serial(0), Time::ZERO);
        assert_eq!(split_for_rollout(&records, &processes, &serials).0, serials[1..=STARTED_PER_TYPE]);
    }
}

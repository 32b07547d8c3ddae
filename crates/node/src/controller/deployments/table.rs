//! The state of each deployment on this host.

use super::units::configured_with;
use crate::{
    builds::Fetches, controller::processes::ProcessTable, deployments::review::ReviewState, questions::WorkerQuestions,
    workers::WorkerLaunch,
};
use odeon_cluster::{
    directory::{Command, Directory},
    rollout::{HostRollout, RolloutEvent},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    WorkerId,
    deployment::{DeployStep, WorkerVersion},
    limits::DEPLOYMENTS_MAX,
    rollout::FailureMark,
};
use odeon_sys::clock::now;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The directory keeps this much of the reason why a rollout failed.
const WHY_BYTES: usize = 2000;

/// The deployments that this host knows.
pub(in crate::controller) struct Deployments {
    /// What the agent is waiting for before it is ready.
    pub(in crate::controller) awaited: Option<String>,
    pub(in crate::controller) questions: WorkerQuestions,
    /// The name of this host.
    pub(super) host_name: String,
    pub(super) by_name: BTreeMap<String, Deployment>,
    /// The deployments whose last command had `--discard-unsaved`, with the number of its rollout. An undeploy has no number.
    discarding: BTreeMap<String, Option<u64>>,
    /// The deployments whose last command had `--grace`, with the number of its rollout.
    graces: BTreeMap<String, (u64, Duration)>,
}

#[derive(Default)]
pub(super) struct Deployment {
    pub(super) rollout: HostRollout,
    /// Whether a step is being proposed.
    is_reporting: bool,
    pub(super) review: Arc<Mutex<ReviewState>>,
    /// The workers from `--worker` that the first version has replaced. They are started again if its rollout fails.
    replaced: Vec<WorkerLaunch>,
    /// The retiring units that have reported that they have no open requests.
    pub(super) finished: BTreeSet<u32>,
}

/// The action for the workers from `--worker` that have the types of a deployment.
pub(super) enum Replacement {
    /// The offered version replaces these units.
    Retire(Vec<(u32, WorkerLaunch)>),
    /// The first rollout has failed, so these workers have to run again.
    Restart(Vec<WorkerLaunch>),
}

impl Deployments {
    pub(in crate::controller) fn new(host_name: String) -> Self {
        Self {
            awaited: Some("cluster membership".to_owned()),
            questions: WorkerQuestions::default(),
            host_name,
            by_name: BTreeMap::new(),
            discarding: BTreeMap::new(),
            graces: BTreeMap::new(),
        }
    }

    /// Adds the deployments of the directory, and forgets removed ones whose units have ended. Returns the names of all that remain.
    pub(super) fn follow(&mut self, directory: &Directory) -> Vec<String> {
        self.by_name.retain(|name, deployment| {
            directory.deployments().contains_key(name) || deployment.rollout.unit_ids().next().is_some()
        });
        directory.deployments().keys().for_each(|name| _ = self.by_name.entry(name.clone()).or_default());
        self.awaited = None;
        self.by_name.keys().cloned().collect()
    }

    pub(super) fn handle(&mut self, name: &str, event: RolloutEvent) {
        if let Some(deployment) = self.by_name.get_mut(name) {
            deployment.rollout.handle(now(), event);
        }
    }

    /// Records whether the workers that this rollout or undeploy retires may lose the changes that they cannot save.
    pub(in crate::controller) fn set_discarding(&mut self, name: String, attempt: Option<u64>, discards: bool) {
        self.discarding.remove(&name);
        if self.discarding.len() > DEPLOYMENTS_MAX {
            self.discarding.pop_first();
        }
        self.discarding.extend(discards.then_some((name, attempt)));
    }

    pub(in crate::controller) fn set_grace(&mut self, name: &str, attempt: Option<u64>, millis: Option<u32>) {
        self.graces.remove(name);
        if self.graces.len() > DEPLOYMENTS_MAX {
            self.graces.pop_first();
        }
        let grace = millis.map(|millis| Duration::from_millis(millis.into()));
        self.graces.extend(attempt.zip(grace).map(|of| (name.to_owned(), of)));
    }

    pub(super) fn grace(&self, directory: &Directory, name: &str) -> Option<Duration> {
        let (attempt, grace) = self.graces.get(name)?;
        (directory.deployments().get(name)?.attempts == *attempt).then_some(*grace)
    }

    /// Records that a retiring unit has no open requests.
    pub(super) fn note_finished(&mut self, name: &str, unit: u32) {
        if let Some(Deployment { finished, rollout, .. }) = self.by_name.get_mut(name) {
            finished.insert(unit);
            finished.retain(|unit| rollout.unit_ids().any(|known| known == *unit));
        }
    }

    pub(super) fn is_discarding(&self, directory: &Directory, name: &str) -> bool {
        self.discarding.get(name) == Some(&directory.deployments().get(name).map(|record| record.attempts))
            || directory.running_entry(name).is_some_and(|entry| entry.terms.force)
    }

    /// Passes events to every deployment. Only the one that has the unit or the actor reacts to them.
    pub(in crate::controller) fn broadcast(&mut self, events: &[RolloutEvent]) {
        for event in events {
            self.by_name.values_mut().for_each(|deployment| deployment.rollout.handle(now(), event.clone()));
        }
    }

    /// Returns how the current version of a deployment has failed on this host.
    pub(in crate::controller) fn known_failures(&self, name: &str) -> Vec<FailureMark> {
        self.by_name.get(name).map(|deployment| deployment.rollout.known_failures()).unwrap_or_default()
    }

    /// Decides about the workers from `--worker` that a deployment replaces.
    pub(super) fn replacement(&mut self, name: &str, processes: &ProcessTable) -> Option<Replacement> {
        let deployment = self.by_name.get_mut(name)?;
        let duty = deployment.rollout.duty();
        if duty.current.is_some() {
            deployment.replaced.clear();
        }
        if duty.has_failed && duty.offered.is_none() {
            return Some(Replacement::Restart(std::mem::take(&mut deployment.replaced)));
        }
        let offered = processes.units.get(&deployment.rollout.offered()?)?;
        let replaced: Vec<_> =
            configured_with(&processes.units, &offered.types).map(|(id, unit)| (id, unit.launch.clone())).collect();
        if duty.current.is_none() {
            deployment.replaced.extend(replaced.iter().map(|(_, launch)| launch.clone()));
        }
        Some(Replacement::Retire(replaced))
    }

    /// Returns this host's next step of a rollout, unless one is being proposed. A step that is not committed is returned again later.
    pub(super) fn next_step(
        &mut self,
        directory: &Directory,
        name: &str,
        convention: &ConventionHandle,
        fetches: &Fetches,
    ) -> Option<Command> {
        let (deployment, record) = self.by_name.get_mut(name).zip(directory.deployments().get(name))?;
        if deployment.rollout.duty().offered.is_some() && deployment.rollout.offered().is_none() {
            self.awaited = Some(format!("the deployment {name}. See `odeon deployments`"));
        }
        let lost = record.rollout.as_ref().and_then(|rollout| directory.lost_to(rollout));
        let step = match (lost, deployment.rollout.step(convention.me(), |build| fetches.get(build))) {
            _ if deployment.is_reporting => return None,
            (Some(lost), _) => {
                DeployStep::Failed(format!("host {} was lost during the rollout", convention.host_name(lost)))
            }
            (None, Some(DeployStep::Failed(why))) => {
                DeployStep::Failed(format!("on {}: {}", self.host_name, &why[..why.floor_char_boundary(WHY_BYTES)]))
            }
            (None, step) => step?,
        };
        if let DeployStep::Failed(why) = &step
            && record.rollout.as_ref().is_none_or(|rollout| !rollout.dry_run)
        {
            tracing::warn!(deployment = name, "rollout failed: {why}");
        }
        deployment.is_reporting = true;
        Some(Command::Deploy { name: name.to_owned(), attempt: record.attempts, step })
    }

    /// Records that the proposal of a step has ended, whatever its result.
    pub(super) fn step_finished(&mut self, name: &str) {
        if let Some(deployment) = self.by_name.get_mut(name) {
            deployment.is_reporting = false;
        }
    }

    /// Passes an event about an actor to the deployment of its worker, if it has one.
    pub(in crate::controller) fn tell(
        &mut self,
        processes: &ProcessTable,
        worker: WorkerId,
        event: impl FnOnce(Arc<WorkerVersion>) -> RolloutEvent,
    ) {
        let unit = processes.workers.get(&worker).and_then(|worker| processes.units.get(&worker.unit));
        if let Some(WorkerLaunch { name, version: Some(version), .. }) = unit.map(|unit| &unit.launch) {
            self.handle(name, event(version.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_permission_to_discard_applies_only_to_the_command_that_gave_it() {
        let mut deployments = Deployments::new("h1".to_owned());
        let directory = Directory::default();
        let mut is_discarding = |attempt, discards| {
            deployments.set_discarding("poll".to_owned(), attempt, discards);
            deployments.is_discarding(&directory, "poll")
        };
        assert!(is_discarding(None, true));
        assert!(!is_discarding(None, false), "a later command withdraws it");
        assert!(!is_discarding(Some(3), true), "the permission of a rollout does not cover an undeploy");
    }
}

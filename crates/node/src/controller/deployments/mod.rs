//! Connects each deployment's [`HostRollout`] to this host's workers, and carries out its actions.

mod actions;
mod gate;
mod succession;
mod units;

pub(super) use gate::GATE_REQUEST;
pub(super) use units::Service;

use super::{ActorRecord, Controller, Parts, enqueue, watch::is_alone};
use crate::{
    builds::Fetches,
    controller::event::ControllerEvent,
    deployments::{
        report::{PLANS, host_entry},
        review::ReviewState,
    },
    questions::WorkerQuestions,
    stops,
    workers::WorkerLaunch,
};
use odeon_cluster::{
    directory::{Command, Directory, Role},
    evacuation::BLOCKED_AFTER,
    rollout::{DeployDuty, Failure, HostRollout, RolloutEvent},
};
use odeon_protocol::{
    ExitCause, FailureDetail, Reason, Serial, WorkerId,
    api::DeploymentHost,
    deployment::{DeployStep, WorkerVersion},
    directory::Proven,
    limits::DEPLOYMENTS_MAX,
    rollout::FailureMark,
};
use odeon_sys::{clock::now, queue::Queue, task::boxed};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

/// The directory keeps this much of the reason why a rollout failed.
const WHY_BYTES: usize = 2000;

/// The deployments that this host knows.
pub(super) struct Deployments {
    /// What the agent is waiting for before it is ready.
    pub(super) awaited: Option<String>,
    pub(super) questions: WorkerQuestions,

    fetches: Fetches,
    by_name: BTreeMap<String, Deployment>,
    /// The deployments whose last command had `--discard-unsaved`, with the number of its rollout. An undeploy has no number.
    discarding: BTreeMap<String, Option<u64>>,
}

#[derive(Default)]
struct Deployment {
    rollout: HostRollout,
    /// Whether a step is being proposed.
    is_reporting: bool,
    review: Arc<Mutex<ReviewState>>,
    /// The workers from `--worker` that the first version has replaced. They are started again if its rollout fails.
    replaced: Vec<WorkerLaunch>,
}

impl Deployments {
    /// The first reconciliation waits for a fresh view of the directory, because an old one would start an old version.
    pub(super) fn start(parts: &Parts, events: &Arc<Queue<ControllerEvent>>) -> Self {
        let events = events.clone();
        let notify = move || enqueue(&events, |controller| controller.reconcile_deployments());
        let fetches =
            Fetches::new(parts.builds.clone(), parts.convention.clone(), parts.interpreters.clone(), notify.clone());
        let (convention, stop, sweeping) = (parts.convention.clone(), parts.stop.clone(), fetches.clone());
        let background = async move {
            convention.ready().await;
            notify();
            sweeping.sweep().await;
        };
        tokio::spawn(boxed(async move { _ = stop.run_until_cancelled(background).await }));
        let awaited = Some("cluster membership".to_owned());
        Self {
            awaited,
            questions: WorkerQuestions::default(),

            fetches,
            by_name: BTreeMap::new(),
            discarding: BTreeMap::new(),
        }
    }

    fn handle(&mut self, name: &str, event: RolloutEvent) {
        if let Some(deployment) = self.by_name.get_mut(name) {
            deployment.rollout.handle(now(), event);
        }
    }

    /// Records whether the workers that this rollout or undeploy retires may lose the changes that they cannot save.
    pub(super) fn set_discarding(&mut self, name: String, attempt: Option<u64>, discards: bool) {
        self.discarding.remove(&name);
        if self.discarding.len() > DEPLOYMENTS_MAX {
            self.discarding.pop_first();
        }
        self.discarding.extend(discards.then_some((name, attempt)));
    }

    fn is_discarding(&self, directory: &Directory, name: &str) -> bool {
        self.discarding.get(name) == Some(&directory.deployments().get(name).map(|record| record.attempts))
            || directory.running_entry(name).is_some_and(|entry| entry.terms.force)
    }

    /// Passes events to every deployment. Only the one that has the unit or the actor reacts to them.
    pub(super) fn broadcast(&mut self, events: &[RolloutEvent]) {
        for event in events {
            self.by_name.values_mut().for_each(|deployment| deployment.rollout.handle(now(), event.clone()));
        }
    }

    /// Returns how the current version of a deployment has failed on this host.
    pub(super) fn known_failures(&self, name: &str) -> Vec<FailureMark> {
        self.by_name.get(name).map(|deployment| deployment.rollout.known_failures()).unwrap_or_default()
    }
}

/// Returns the failure that an actor's exit counts as for its version. An invalid key that a caller made up is not the version's fault.
pub(super) fn failure_of(
    directory: &Directory,
    record: &ActorRecord,
    serial: Serial,
    cause: &ExitCause,
) -> Option<Failure> {
    let has_run =
        || record.name.as_ref().and_then(|name| directory.name(name)).is_some_and(|name| name.proven != Proven::Never);
    match cause {
        ExitCause::NeverStarted(why)
            if FailureDetail::of(Reason::StartFailed, why) == Some(FailureDetail::KeyRejected) && !has_run() =>
        {
            None
        }
        ExitCause::Panicked(_) | ExitCause::NeverStarted(_) => {
            Some(Failure::new(&record.label(serial), &record.type_name, &cause.to_string()))
        }
        _ => None,
    }
}

impl Controller {
    /// Takes the next steps for every deployment. It may be called at any time.
    pub(super) fn reconcile_deployments(&mut self) {
        if self.evacuation.shutdown.is_some() || !self.parts.convention.is_ready() {
            return;
        }
        let (directory, me) = (self.parts.convention.directory(Directory::without_secrets), self.here.node);
        let (needed, fetches) = (directory.needed_builds(), self.deployments.fetches.clone());
        fetches.keep_only(&needed);
        if directory.member(me).is_some_and(|me| me.role == Role::Voter) {
            // Voters keep the builds for hosts that join later, and for a rollback.
            needed.into_iter().for_each(|build| drop(fetches.get(build)));
        }
        let by_name = &mut self.deployments.by_name;
        by_name.retain(|name, deployment| {
            directory.deployments().contains_key(name) || deployment.rollout.unit_ids().next().is_some()
        });
        directory.deployments().keys().for_each(|name| _ = by_name.entry(name.clone()).or_default());
        self.deployments.awaited = None;
        for name in self.deployments.by_name.keys().cloned().collect::<Vec<_>>() {
            let duty = if self.parts.config.witness {
                DeployDuty::default()
            } else {
                DeployDuty::of(&directory, &name, me, self.capabilities.effective())
            };
            while let Some(deployment) = self.deployments.by_name.get_mut(&name) {
                let actions = deployment.rollout.reconcile(now(), duty.clone(), |build| fetches.get(build));
                let is_settled = actions.is_empty();
                actions.into_iter().for_each(|action| self.carry_out(&name, action));
                if !self.replace_configured_workers(&name) && is_settled {
                    break;
                }
            }
            self.report_step(&directory, name);
        }
        self.report_registered();
    }

    /// Proposes this host's next step of a rollout. A step that is not committed is proposed again later.
    fn report_step(&mut self, directory: &Directory, name: String) {
        let (me, Deployments { fetches, by_name, awaited, .. }) = (self.here.node, &mut self.deployments);
        let Some((deployment, record)) = by_name.get_mut(&name).zip(directory.deployments().get(&name)) else { return };
        if deployment.rollout.duty().offered.is_some() && deployment.rollout.offered().is_none() {
            *awaited = Some(format!("the deployment {name}. See `odeon deployments`"));
        }
        let lost = record.rollout.as_ref().and_then(|rollout| directory.lost_to(rollout));
        let step = match (lost, deployment.rollout.step(me, |build| fetches.get(build))) {
            _ if deployment.is_reporting => return,
            (Some(lost), _) => DeployStep::Failed(format!(
                "host {} was lost during the rollout",
                self.parts.convention.host_name(lost)
            )),
            (None, Some(DeployStep::Failed(why))) => DeployStep::Failed(format!(
                "on {}: {}",
                self.parts.config.name,
                &why[..why.floor_char_boundary(WHY_BYTES)]
            )),
            (None, Some(step)) => step,
            (None, None) => return,
        };
        if let DeployStep::Failed(why) = &step
            && record.rollout.as_ref().is_none_or(|rollout| !rollout.dry_run)
        {
            tracing::warn!(deployment = name, "rollout failed: {why}");
        }
        deployment.is_reporting = true;
        self.propose(
            Command::Deploy { name: name.clone(), attempt: record.attempts, step },
            Box::new(move |controller, _| {
                controller.deployments.by_name.entry(name).and_modify(|deployment| deployment.is_reporting = false);
            }),
        );
    }

    /// Passes an event about an actor to the deployment of its worker, if it has one.
    pub(super) fn tell_rollout(&mut self, worker: WorkerId, event: impl FnOnce(Arc<WorkerVersion>) -> RolloutEvent) {
        let unit = self.processes.workers.get(&worker).and_then(|worker| self.processes.units.get(&worker.unit));
        if let Some(WorkerLaunch { name, version: Some(version), .. }) = unit.map(|unit| &unit.launch) {
            self.deployments.handle(name, event(version.clone()));
        }
    }

    /// Explains why a retired version keeps running, if the cause is an actor that cannot be saved.
    fn blocked_retirement(&self, name: &str, rollout: &HostRollout) -> Option<String> {
        let is_retired = |id: &u32| self.processes.units.get(id).is_some_and(|unit| unit.service == Service::Retired);
        let processes =
            rollout.unit_ids().filter(is_retired).flat_map(|id| units::family_of(&self.processes.units, id));
        let mut unsaved = processes.filter_map(|(_, process)| self.processes.workers.get(&process?)?.protected());
        let cause = stops::describe(unsaved.find(|of| of.seconds >= BLOCKED_AFTER.as_secs())?);
        let is_discarding =
            self.parts.convention.directory(|directory| self.deployments.is_discarding(directory, name));
        // It must not advise to repeat the command, because a second rollback would go back one more version.
        let remedy = "The host continues by itself once that is fixed. To give up an actor's changes since its last save, \
                      run `odeon stop NAME --discard-unsaved`";
        (!is_discarding).then(|| format!("waiting to stop the previous worker, because {cause}. {remedy}"))
    }

    /// Returns this host's status and plan for each deployment.
    pub(super) fn deployment_report(&mut self) -> Value {
        self.reconcile_deployments();
        let mut report = json!({ PLANS: {} });
        for (name, Deployment { rollout, review, .. }) in &self.deployments.by_name {
            let review = review.lock();
            report[PLANS][name] = json!(review.plan);
            let Some(mut status) = rollout.status(|build| self.deployments.fetches.get(build)) else { continue };
            if is_alone(&self.parts.convention) && status.state != "stopping" {
                (status.state, status.detail) =
                    ("waiting", "waiting for a quorum of voters. See `odeon hosts`".to_owned());
            } else if let Some(detail) = self.blocked_retirement(name, rollout) {
                (status.state, status.detail) = (DeploymentHost::BLOCKED, detail);
            } else if let (Some(progress), "checking") = (&review.progress, status.state) {
                status.detail = format!("{}: {progress}", status.detail);
            } else if let (Some(stuck), "moving" | "stopping") =
                (self.parts.metrics.activity.lock().stuck().next(), status.state)
            {
                status.detail = format!(
                    "{}. {} is stuck in {}. See `odeon inspect`",
                    status.detail, stuck.actor, stuck.running.message
                );
            }
            let is_rolling_out = |directory: &Directory| {
                directory.deployments().get(name).is_some_and(|record| record.rollout.is_some())
            };
            report[name] =
                json!(host_entry(&self.parts.config.name, status, self.parts.convention.directory(is_rolling_out)));
        }
        report
    }
}

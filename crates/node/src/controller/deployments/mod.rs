//! Connects each deployment's [`HostRollout`](odeon_cluster::rollout::HostRollout) to this host's workers, and carries out its actions.

mod actions;
mod gate;
mod grace;
mod mixed;
mod reviews;
mod status;
mod succession;
mod table;
mod units;

pub(super) use gate::GATE_REQUEST;
pub(super) use mixed::{Description, LoadCheck};
pub(super) use table::Deployments;
pub(super) use units::Service;

use super::{ActorRecord, Controller, Parts, enqueue};
use crate::{builds::Fetches, controller::event::ControllerEvent};
use odeon_cluster::{
    directory::{Directory, Role},
    rollout::{DeployDuty, Failure},
};
use odeon_protocol::{ExitCause, FailureDetail, Reason, Serial, directory::Proven};
use odeon_sys::{clock::now, queue::Queue, task::boxed};
use std::sync::Arc;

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

/// Starts the task that fetches builds, and schedules the first reconciliation.
///
/// That reconciliation waits for a fresh view of the directory, because an old one would start an old version.
pub(super) fn start_fetching(parts: &Parts, events: &Arc<Queue<ControllerEvent>>) -> Fetches {
    let events = events.clone();
    let notify = move || enqueue(&events, |controller| controller.reconcile_deployments());
    let fetches =
        Fetches::new(parts.builds.clone(), parts.convention.clone(), parts.interpreters.clone(), notify.clone());
    let convention = parts.convention.clone();
    let stop = parts.stop.clone();
    let sweeping = fetches.clone();
    let background = async move {
        convention.ready().await;
        notify();
        sweeping.sweep().await;
    };
    tokio::spawn(boxed(async move { _ = stop.run_until_cancelled(background).await }));
    fetches
}

impl Controller {
    /// Takes the next steps for every deployment. It may be called at any time.
    pub(super) fn reconcile_deployments(&mut self) {
        if self.evacuation.shutdown.is_some() || !self.parts.convention.is_ready() {
            return;
        }
        let directory = self.parts.convention.directory(Directory::without_secrets);
        let me = self.here.node;
        let needed = directory.needed_builds();
        let fetches = self.fetches.clone();
        fetches.keep_only(&needed);
        if directory.member(me).is_some_and(|me| me.role == Role::Voter) {
            // Voters keep the builds for hosts that join later, and for a rollback.
            needed.into_iter().for_each(|build| drop(fetches.get(build)));
        }
        for name in self.deployments.follow(&directory) {
            let duty = if self.parts.config.witness {
                DeployDuty::default()
            } else {
                let grace = self.deployments.grace(&directory, &name);
                DeployDuty { grace, ..DeployDuty::of(&directory, &name, me, self.capabilities.effective()) }
            };
            while let Some(deployment) = self.deployments.by_name.get_mut(&name) {
                let actions = deployment.rollout.reconcile(now(), duty.clone(), |build| fetches.get(build));
                let is_settled = actions.is_empty();
                actions.into_iter().for_each(|action| self.carry_out(&name, action));
                if !self.replace_configured_workers(&name) && is_settled {
                    break;
                }
            }
            if let Some(step) = self.deployments.next_step(&directory, &name, &self.parts.convention, &fetches) {
                self.effects.propose(step, Box::new(move |controller, _| controller.deployments.step_finished(&name)));
            }
        }
        self.reporter.deployment_problems = self.deployments.problems(&directory, &fetches);
        self.report_registered();
    }
}

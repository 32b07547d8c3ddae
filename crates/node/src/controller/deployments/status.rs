//! This host's part of `odeon deployments`.

use super::{
    Service,
    table::{Deployment, Deployments},
    units::family_of,
};
use crate::{
    builds::Fetches,
    controller::{processes::ProcessTable, watch::is_alone},
    deployments::report::host_entry,
    observe::metrics::Metrics,
    stops,
};
use odeon_cluster::{
    Directory,
    evacuation::BLOCKED_AFTER,
    problems::host::{missing_build, outdated_deployment, stopped_rollout},
    rollout::HostRollout,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    api::{DeploymentHost, Problem},
    order::DeploymentReport,
};
use std::collections::BTreeMap;

impl Deployments {
    /// Returns this host's status and plan for each deployment.
    pub(in crate::controller) fn report(
        &self,
        convention: &ConventionHandle,
        fetches: &Fetches,
        processes: &ProcessTable,
        metrics: &Metrics,
    ) -> BTreeMap<String, DeploymentReport> {
        let mut reports = BTreeMap::<String, DeploymentReport>::new();
        for (name, Deployment { rollout, review, .. }) in &self.by_name {
            let review = review.lock();
            let report = reports.entry(name.clone()).or_default();
            report.plan.clone_from(&review.plan);
            let Some(mut status) = rollout.status(|build| fetches.get(build)) else { continue };
            if is_alone(convention) && status.state != "stopping" {
                status.state = "waiting";
                status.detail = "waiting for a quorum of voters. See `odeon hosts`".to_owned();
            } else if let Some(detail) = self.blocked_retirement(name, rollout, convention, processes) {
                status.state = DeploymentHost::BLOCKED;
                status.detail = detail;
            } else if let (Some(progress), "checking") = (&review.progress, status.state) {
                status.detail = format!("{}: {progress}", status.detail);
            } else if let (Some(stuck), "moving" | "stopping") = (metrics.activity.lock().stuck().next(), status.state)
            {
                status.detail =
                    format!("{}. In {}, {}. See `odeon inspect`", status.detail, stuck.actor, stuck.running);
            }
            let is_rolling_out = |directory: &Directory| {
                directory.deployments().get(name).is_some_and(|record| record.rollout.is_some())
            };
            report.status = Some(host_entry(&self.host_name, status, convention.directory(is_rolling_out)));
        }
        reports
    }

    /// Returns a problem for each deployment that needs rebuilding, or whose build this host cannot get.
    pub(super) fn problems(&self, directory: &Directory, fetches: &Fetches) -> Vec<Problem> {
        let problem = |(name, Deployment { rollout, .. }): (&String, &Deployment)| {
            let outdated = rollout.needs_rebuilding().map(|(_, why)| outdated_deployment(name, why));
            outdated.or_else(|| Some(missing_build(&self.host_name, name, &fetches.failure(rollout.awaited_build()?)?)))
        };
        let stopped = directory.deployments().iter().filter(|(_, record)| record.rollout.is_none());
        let stopped = stopped.filter_map(|(name, _)| {
            let (version, _) = directory.history_of(name)?.stopped.last()?;
            Some(stopped_rollout(name, version.number))
        });
        self.by_name.iter().filter_map(problem).chain(stopped).collect()
    }

    /// Explains why a retired version keeps running, if the cause is an actor that cannot be saved.
    fn blocked_retirement(
        &self,
        name: &str,
        rollout: &HostRollout,
        convention: &ConventionHandle,
        processes: &ProcessTable,
    ) -> Option<String> {
        let is_retired = |id: &u32| processes.units.get(id).is_some_and(|unit| unit.service == Service::Retired);
        let retired = rollout.unit_ids().filter(is_retired).flat_map(|id| family_of(&processes.units, id));
        let mut unsaved = retired.filter_map(|(_, process)| processes.workers.get(&process?)?.protected());
        let cause = stops::describe(unsaved.find(|of| of.seconds >= BLOCKED_AFTER.as_secs())?);
        let is_discarding = convention.directory(|directory| self.is_discarding(directory, name));
        // Do not suggest repeating the command, because a second rollback would go back one more version.
        let remedy = "The host continues by itself once that is fixed. To give up an actor's changes since its last save, \
                      run `odeon stop NAME --discard-unsaved`";
        (!is_discarding).then(|| format!("waiting to stop the previous worker, because {cause}. {remedy}"))
    }
}

//! Collects the observations for [`odeon_cluster::problems`], which turns them into the list of problems.

use super::{OwnHost, Reporter};
use crate::{
    controller::processes::{ProcessTable, UnitState},
    observe::Answers,
};
use odeon_cluster::problems::{self, FirstSeen, host, store, verdict};
use odeon_protocol::{
    api::{EventKind, Problem, ProblemKind, Severity, Status},
    order::HostProblems,
};
use odeon_sys::{
    clock::{unix_millis, unix_now},
    reserve,
};

/// The ages of the problems, in groups that are observed at different times.
#[derive(Default)]
pub(super) struct ProblemAges {
    own: FirstSeen,
    membership: FirstSeen,
    store: FirstSeen,
    silence: FirstSeen,
}

impl ProblemAges {
    /// Adds the problems and resources of all hosts to a status. `others` are the answers of the other hosts, if they were asked.
    pub(super) fn complete(
        &mut self,
        mut status: Status,
        membership: Vec<Problem>,
        own: HostProblems,
        others: Option<Answers<HostProblems>>,
    ) -> Status {
        let mut found = membership;
        let mut parts = vec![(status.host.clone(), own)];
        let now = unix_millis();
        if let Some(Answers { given, mut missing }) = others {
            missing.retain(|host| found.iter().all(|known| known.subject != *host));
            let silent = missing.iter().map(|host| problems::of_silent_host(host)).collect();
            found.extend(self.silence.stamp(silent, &status.host, now));
            parts.extend(given);
        }
        found.extend(self.store.stamp(status.states.iter().flat_map(store::problems).collect(), &status.host, now));
        for (host, part) in parts {
            found.extend(part.problems);
            // A voter on a full disk works only until one of its files has to grow.
            status.failover &=
                !(status.voters.contains(&host) && part.resources.disk_free_bytes.is_some_and(reserve::is_full));
            status.resources.insert(host, part.resources);
        }
        // A voter whose disk hangs is up, but commits nothing.
        status.failover &=
            !found.iter().any(|it| it.kind == ProblemKind::SlowDisk && it.severity == Severity::Critical);
        status.problems = problems::combine(found);
        status.verdict = verdict::of(&status);
        status
    }
}

impl Reporter {
    /// Returns the problems that only this host can see.
    pub(in crate::controller) fn own_problems(&mut self, processes: &ProcessTable) -> HostProblems {
        let name = &*self.config.name;
        let now = unix_millis();
        let resources = *self.metrics.resources.lock();
        let mut found = self.workflows.problems();
        for unit in processes.units.values().filter(|unit| unit.is_offered() && unit.state != UnitState::Stopping) {
            // A worker that has failed to start has no types.
            let is_failing =
                unit.crashes.is_looping(odeon_sys::clock::now()) || unit.why.is_some() && unit.types.is_empty();
            found.extend(
                is_failing.then(|| host::failing_worker(name, &unit.launch.name, unit.starts, &unit.last_crash)),
            );
        }
        found.extend(processes.refused_build(|_, _| true).map(|why| host::refused_build(name, &why)));
        found.extend_from_slice(&self.deployment_problems);
        found.extend(processes.unsaved().iter().map(|of| host::unsaved(name, of, now)));
        let losses = self.event_log.recent(EventKind::ChangesLost, host::LOSS_REPORTED_FOR);
        found.extend(losses.iter().map(host::lost_changes));
        found.extend(self.schemas.records().problems(unix_now()).iter().map(|text| host::schema_change(text)));
        found.extend(self.states.table_problems());
        found.extend(self.convention.seed_problems());
        let backup_failure = self.metrics.backups.lock().as_ref().and_then(|backups| backups.failure.clone());
        found.extend(backup_failure.map(|why| host::failed_backup(name, &why.text)));
        found.extend(host::of_disk(name, &resources, self.convention.write_latency()));
        found.extend(self.metrics.activity.lock().problems(name, now));
        HostProblems { problems: problems::combine(self.ages.own.stamp(found, name, now)), resources }
    }

    pub(super) fn membership_problems(&mut self, own: OwnHost<'_>) -> Vec<Problem> {
        let name = &self.config.name;
        let convention = &self.convention;
        let has_leader = convention.status().leader.is_some();
        let mut found = problems::of_membership(name, has_leader, &self.host_rows(own), &convention.missing_links());
        for down in found.iter_mut().filter(|it| it.kind == ProblemKind::HostDown && convention.has_forked(&it.subject))
        {
            *down = problems::of_fork(&down.subject);
        }
        convention.directory(|directory| {
            found.extend(
                directory.missing_hosts().map(|host| problems::of_missing_host(host, &directory.pinned_to(host))),
            );
        });
        self.ages.membership.stamp(found, name, unix_millis())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::api::HostResources;

    fn status() -> Status {
        Status { host: "h1".to_owned(), voters: vec!["h2".to_owned()], failover: true, ..Status::default() }
    }

    #[test]
    fn only_the_full_disk_of_a_voter_rules_out_a_failover() {
        let failover = |host: &str| {
            let resources = HostResources { disk_free_bytes: Some(0), ..HostResources::default() };
            let given = vec![(host.to_owned(), HostProblems { problems: Vec::new(), resources })];
            let others = Some(Answers { given, missing: Vec::new() });
            ProblemAges::default().complete(status(), Vec::new(), HostProblems::default(), others).failover
        };
        assert_eq!(["h2", "h3"].map(failover), [false, true]);
    }

    #[test]
    fn a_host_with_a_known_problem_is_not_also_reported_as_silent() {
        let others = Some(Answers { given: Vec::new(), missing: vec!["h2".to_owned(), "h3".to_owned()] });
        let status =
            ProblemAges::default().complete(status(), vec![problems::of_fork("h2")], HostProblems::default(), others);
        let silent = status.problems.iter().filter(|problem| problem.kind == ProblemKind::HostSilent);
        assert_eq!(Vec::from_iter(silent.map(|problem| &*problem.subject)), ["h3"]);
    }
}

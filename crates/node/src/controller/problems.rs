//! Collects the observations for [`odeon_cluster::problems`], which turns them into the list of problems.

use super::{Controller, processes::UnitState};
use crate::{host_query::HostProblems, observe::Answers};
use odeon_cluster::problems::{self, FirstSeen, host, store};
use odeon_protocol::api::{EventKind, Problem, ProblemKind, Severity, Status};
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

impl Controller {
    /// Returns the problems that only this host can see.
    pub(super) fn own_problems(&mut self) -> HostProblems {
        let (name, now, resources) = (&*self.parts.config.name, unix_millis(), *self.parts.metrics.resources.lock());
        let mut found = self.parts.workflows.problems();
        for unit in self.processes.units.values().filter(|unit| unit.is_offered() && unit.state != UnitState::Stopping)
        {
            // A worker that has failed to start has no types.
            let is_failing =
                unit.crashes.is_looping(odeon_sys::clock::now()) || unit.why.is_some() && unit.types.is_empty();
            found.extend(
                is_failing.then(|| host::failing_worker(name, &unit.launch.name, unit.starts, &unit.last_crash)),
            );
        }
        found.extend(self.processes.refused_build(|_, _| true).map(|why| host::refused_build(name, &why)));
        found.extend(self.processes.unsaved().iter().map(|of| host::unsaved(name, of, now)));
        let losses = self.parts.event_log.recent(EventKind::ChangesLost, host::LOSS_REPORTED_FOR);
        found.extend(losses.iter().map(host::lost_changes));
        found.extend(self.parts.schemas.records().problems(unix_now()).iter().map(|text| host::schema_change(text)));
        found.extend(host::of_disk(name, &resources, self.parts.convention.write_latency()));
        found.extend(self.parts.metrics.activity.lock().problems(name, now));
        HostProblems { problems: problems::combine(self.observing.ages.own.stamp(found, name, now)), resources }
    }

    pub(super) fn membership_problems(&mut self) -> Vec<Problem> {
        let (name, convention) = (&self.parts.config.name, &self.parts.convention);
        let has_leader = convention.status().leader.is_some();
        let mut found = problems::of_membership(name, has_leader, &self.host_list(), &convention.missing_links());
        for down in found.iter_mut().filter(|it| it.kind == ProblemKind::HostDown && convention.has_forked(&it.subject))
        {
            *down = problems::of_fork(&down.subject);
        }
        convention.directory(|directory| {
            found.extend(
                directory.missing_hosts().map(|host| problems::of_missing_host(host, &directory.pinned_to(host))),
            );
        });
        self.observing.ages.membership.stamp(found, name, unix_millis())
    }

    /// Completes a status. `others` are the answers of the other hosts, if they were asked.
    pub(super) fn add_problems(&mut self, mut status: Status, others: Option<Answers<HostProblems>>) -> Status {
        let (mut found, mut parts) = (self.membership_problems(), vec![(status.host.clone(), self.own_problems())]);
        let (ages, now) = (&mut self.observing.ages, unix_millis());
        if let Some(Answers { given, mut missing }) = others {
            missing.retain(|host| found.iter().all(|known| known.subject != *host));
            let silent = missing.iter().map(|host| problems::of_silent_host(host)).collect();
            found.extend(ages.silence.stamp(silent, &status.host, now));
            parts.extend(given);
        }
        found.extend(ages.store.stamp(status.states.iter().flat_map(store::problems).collect(), &status.host, now));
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
        Status { problems: problems::combine(found), ..status }
    }
}

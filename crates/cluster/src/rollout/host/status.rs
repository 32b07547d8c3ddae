//! Describes a host's phase for `odeon deployments`.

use super::{BuildState, HostRollout, Phase, ProcessState, Retirement, Unit};
use odeon_protocol::{api::DeploymentHost, deployment::BuildId};

/// What one host does about one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostStatus {
    /// A fixed term, for scripts.
    pub state: &'static str,
    /// A line for people, which follows the host's name.
    pub detail: String,
    /// The number of the offered version.
    pub version: Option<u64>,
    /// How many names have moved to it.
    pub moved: u64,
    /// The p50 and p99 of their downtime, in milliseconds.
    pub downtime: Option<(u64, u64)>,
}

impl Unit {
    fn moved(&self) -> u64 {
        self.downtimes.values().sum()
    }

    fn downtime(&self) -> Option<(u64, u64)> {
        let percentile = |percent: u64| {
            let wanted = self.moved() * percent / 100;
            let mut seen = 0;
            self.downtimes.iter().find_map(|(millis, count)| {
                seen += count;
                (seen > wanted).then_some(*millis)
            })
        };
        percentile(50).zip(percentile(99))
    }
}

impl HostRollout {
    /// Returns the status, or `None` if the host has nothing to do with the deployment.
    #[must_use]
    pub fn status(&self, build: impl Fn(BuildId) -> BuildState) -> Option<HostStatus> {
        let (state, detail) = self.state(build)?;
        let offered = self.units.values().find(|unit| unit.is_offered);
        Some(HostStatus {
            state,
            detail,
            version: offered.map(|unit| unit.version.number),
            moved: offered.map_or(0, Unit::moved),
            downtime: offered.and_then(Unit::downtime),
        })
    }

    /// Returns the build that this host should be serving, if it has started no worker with it yet.
    #[must_use]
    pub fn awaited_build(&self) -> Option<BuildId> {
        self.duty.offered.as_ref().filter(|version| self.unit_of(version).is_none()).map(|version| version.build)
    }

    fn state(&self, build: impl Fn(BuildId) -> BuildState) -> Option<(&'static str, String)> {
        let Some(version) = self.duty.staged.as_ref().or(self.duty.offered.as_ref()) else {
            if !self.has_switched() {
                return Some(("stopping", "stopping the worker".to_owned()));
            }
            let (number, why) = self.needs_rebuilding()?;
            return Some((DeploymentHost::NEEDS_REBUILDING, format!("version {number} needs rebuilding: {why}")));
        };
        let it = format!("version {}", version.number);
        if self.why_outdated(version).is_some() {
            return Some(("failed", format!("rejected {it}")));
        }
        let Some((_, unit)) = self.unit_of(version) else {
            return Some(match build(version.build) {
                BuildState::Unusable(why) => ("failed", why),
                BuildState::Fetching(bytes) => {
                    ("fetching", format!("fetching {it}: {} %", bytes * 5 / version.build.bytes.max(1) * 20))
                }
                BuildState::Ready => ("starting", format!("preparing {it}")),
            });
        };
        let names_left: usize = self.retiring.values().map(Retirement::names).sum();
        let grace = self.retiring.values().find_map(Retirement::grace_in_use);
        let grace = grace
            .map(|grace| format!(", with {} s for their replies, streams and tasks", grace.as_secs()))
            .unwrap_or_default();
        Some(match (&unit.process, &unit.phase) {
            (ProcessState::Crashed(why), _) => ("failed", format!("{it}: {why}")),
            (ProcessState::Starting, _) => ("starting", format!("starting {it}")),
            (_, Phase::Failed(_)) => ("failed", format!("rejected {it}")),
            (_, Phase::Starting | Phase::Checking) => ("checking", format!("checking {it}")),
            (_, Phase::Checked(_)) => ("checked", format!("checked {it}")),
            _ if names_left > 0 => ("moving", format!("moving actors to {it}: {names_left} left{grace}")),
            (_, Phase::Switching(_)) => ("moving", format!("waiting for the actors of {it} to start")),
            (_, Phase::Trial(_)) => ("trial", format!("monitoring {it}")),
            _ if !self.has_switched() => ("stopping", format!("running {it}, stopping the other version")),
            _ => match unit.downtime() {
                Some((p50, p99)) => {
                    let moved = unit.moved();
                    ("running", format!("running {it} (actors moved: {moved}, downtime: p50 {p50} ms, p99 {p99} ms)"))
                }
                None => ("running", format!("running {it}")),
            },
        })
    }
}

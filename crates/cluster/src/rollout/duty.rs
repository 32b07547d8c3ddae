//! What the directory asks of one host for one deployment. A revert, a late join and a restart are all derived from it.

use crate::{Directory, Requirement, capability::Map, directory::all_are};
use odeon_protocol::{
    NodeId,
    deployment::{RolloutRecord, RolloutStage, WorkerVersion},
    limits::MEMBER_START_TIMEOUT,
    rollout::RolloutTerms,
};
use std::{sync::Arc, time::Duration};

/// After its names have moved, a host runs the new version for at least this long before the next host follows.
const TRIAL_MIN: Duration = Duration::from_millis(500);
/// The time for an actor to start, unless the rollout has a trial.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// What one host has to run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeployDuty {
    /// The deployment's current version, also if this host does not run it.
    pub current: Option<Arc<WorkerVersion>>,
    /// The version that takes the new actors.
    pub offered: Option<Arc<WorkerVersion>>,
    /// A version that runs beside it without actors.
    pub staged: Option<Arc<WorkerVersion>>,
    /// The rollout, if this host takes part in one.
    pub rollout: Option<RolloutDuty>,
    /// Whether the deployment exists, but has neither a version nor a rollout.
    pub has_failed: bool,
    /// The `--grace` of the last rollout. The directory does not have it, so the host adds it.
    pub grace: Option<Duration>,
}

/// One host's part in a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolloutDuty {
    /// The rollout's number.
    pub attempt: u64,
    /// Its version.
    pub version: Arc<WorkerVersion>,
    /// What this host has reported.
    pub stage: RolloutStage,
    /// Whether this host is the first one, which checks the stored states.
    pub is_first: bool,
    /// How long this host has to run the version without a failure.
    pub trial: Duration,
    /// How long an actor may take to start.
    pub start_timeout: Duration,
    /// See [`RolloutRecord::no_way_back`].
    pub no_way_back: bool,
    /// The operator's options.
    pub terms: RolloutTerms,
}

/// Returns whether it is the turn of the host at this position, or has been. A rollback without a canary switches all hosts at once.
pub(crate) fn has_switched(rollout: &RolloutRecord, terms: &RolloutTerms, at: usize) -> bool {
    let before = if terms.is_rollback { at.min(usize::from(rollout.trial_ms > 0)) } else { at };
    all_are(&rollout.hosts, RolloutStage::Checked) && all_are(&rollout.hosts[..before], RolloutStage::Done)
}

impl DeployDuty {
    /// Returns how long a troupe member may take to start. That is longer than for other actors, because its predecessor serves meanwhile.
    pub(super) fn member_start_timeout(&self) -> Duration {
        let of_rollout = self.rollout.as_ref().map(|rollout| rollout.start_timeout);
        of_rollout.into_iter().chain(self.grace).fold(MEMBER_START_TIMEOUT, Duration::max)
    }

    /// Returns the duty of a host with these capabilities.
    #[must_use]
    pub fn of(directory: &Directory, name: &str, node: NodeId, capabilities: &Map) -> Self {
        let Some(record) = directory.deployments().get(name) else { return Self::default() };
        let fits = |version: &Arc<WorkerVersion>| {
            version.settings.requires.parse::<Requirement>().is_ok_and(|requires| requires.fits(capabilities))
        };
        let stopped = directory
            .history_of(name)
            .and_then(|history| history.stopped.iter().find(|(_, hosts)| hosts.contains(&node)));
        let mut duty = Self {
            current: record.current.clone(),
            offered: stopped.map(|(version, _)| version).or(record.current.as_ref()).cloned().filter(fits),
            has_failed: record.current.is_none() && record.rollout.is_none(),
            ..Self::default()
        };
        let Some(rollout) = &record.rollout else { return duty };
        let Some(at) = rollout.hosts.iter().position(|host| host.node == node) else { return duty };
        let terms = directory.running_entry(name).map(|entry| entry.terms.clone()).unwrap_or_default();
        let side = if has_switched(rollout, &terms, at) { &mut duty.offered } else { &mut duty.staged };
        *side = Some(rollout.version.clone());
        let trial = Duration::from_millis(rollout.trial_ms.into());
        duty.rollout = Some(RolloutDuty {
            attempt: record.attempts,
            version: rollout.version.clone(),
            stage: rollout.hosts[at].stage,
            is_first: at == 0,
            trial: if at == 0 { trial.max(TRIAL_MIN) } else { TRIAL_MIN },
            start_timeout: if trial.is_zero() { START_TIMEOUT } else { trial.max(START_TIMEOUT_MIN) },
            no_way_back: rollout.no_way_back,
            terms,
        });
        duty
    }
}

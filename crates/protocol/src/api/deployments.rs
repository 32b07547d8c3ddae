//! Deployments and their history.

use crate::rollout::PlanItem;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One deployment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deployment {
    /// Its name.
    pub name: String,
    /// The number of the current version.
    pub version: Option<u64>,
    /// The id of that version's executable.
    pub build: Option<String>,
    /// The requirement that its hosts must meet.
    pub requires: Option<String>,
    /// The number of the previous version.
    pub previous: Option<u64>,
    /// The number of the version that is being rolled out.
    pub next: Option<u64>,
    /// Whether hosts are still checking that version.
    pub checking: bool,
    /// The number of rollouts so far.
    pub attempt: u64,
    /// Whether the last rollout is a dry run. `error` is then the reason why the version would be refused.
    pub dry_run: bool,
    /// Its actor types.
    pub types: Vec<String>,
    /// Why the last rollout failed.
    pub error: Option<String>,
    /// The plan of the last rollout, once a host has computed it.
    pub plan: Option<Vec<PlanItem>>,
    /// The hosts that take part and have answered.
    pub hosts: Vec<DeploymentHost>,
    /// The hosts that still run the version of a stopped rollout.
    pub stopped_on: Vec<String>,
    /// If the last rollout is the automatic rollback after a failed one, why that one failed.
    pub rollback_cause: Option<String>,
}

/// One host's part in a deployment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeploymentHost {
    /// The host.
    pub host: String,
    /// The version that starts its new actors.
    pub version: Option<u64>,
    /// `fetching`, `starting`, `checking`, `checked`, `moving`, `trial`, `stopping`, `running`, `waiting`, `failed` or `needs rebuilding`.
    pub state: String,
    /// The same for people.
    pub detail: String,
    /// Whether it has nothing left to do.
    pub settled: bool,
    /// The number of actors that have moved to that version.
    pub moved: u64,
    /// The p50 of their downtime.
    pub silence_p50_ms: Option<u64>,
    /// The p99 of their downtime.
    pub silence_p99_ms: Option<u64>,
}

impl DeploymentHost {
    /// The state of a host whose previous version keeps running, because one of its actors cannot be saved.
    pub const BLOCKED: &str = "blocked";
    /// The state of a host whose version was built for another protocol, and therefore does not run.
    pub const NEEDS_REBUILDING: &str = "needs rebuilding";

    /// Returns the version that a host's [`detail`](Self::detail) reports as running. The progress of a rollout has only that text.
    #[must_use]
    pub fn running_version(detail: &str) -> Option<u64> {
        detail.strip_prefix("running version ")?.split([' ', ',']).next()?.parse().ok()
    }
}

/// One entry in the history of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rollout {
    /// The number of the version.
    pub version: u64,
    /// The id of its executable.
    pub build: String,
    /// When the rollout began, in seconds since 1970.
    pub time: Option<u64>,
    /// The user and the host that began it.
    pub who: Option<String>,
    /// The settings of the version.
    pub settings: RolloutSettings,
    /// Whether it was a rollback.
    pub rollback: bool,
    /// Whether it used `--force`.
    pub force: bool,
    /// Whether it used `--allow-data-loss`.
    pub allow_data_loss: bool,
    /// `running`, `deployed`, `rolled back`, `failed`, `aborted` or `stopped`.
    pub outcome: String,
    /// Why it failed, or who ended it.
    pub detail: Option<String>,
}

/// The settings of a version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RolloutSettings {
    /// The requirement that its hosts must meet.
    pub requires: String,
    /// Its arguments.
    pub args: Vec<String>,
    /// The names of its environment variables. Their values are left out, because they may be secrets.
    pub env: Vec<String>,
    /// The addresses of its listeners, by name.
    pub listen: BTreeMap<String, String>,
    /// The memory limit of each process in bytes, or 0.
    pub memory: u64,
}

//! `odeon deployments`: what the directory declares, and what each host reports.

use odeon_cluster::{Directory, rollout::HostStatus};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Reason,
    api::{Deployment, DeploymentHost, Rollout, RolloutSettings},
    control::Refusal,
    deployment::{DeploymentRecord, RolloutStage},
    directory::Standing,
    erase::CollectTree,
    order::{self, DeploymentReport},
    rollout::{HistoryEntry, RolloutOutcome},
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns one host's entry for a deployment.
pub(crate) fn host_entry(host: &str, status: HostStatus, is_rolling_out: bool) -> DeploymentHost {
    DeploymentHost {
        host: host.to_owned(),
        version: status.version,
        state: status.state.to_owned(),
        detail: status.detail,
        settled: !is_rolling_out && matches!(status.state, "running" | "failed" | DeploymentHost::NEEDS_REBUILDING),
        moved: status.moved,
        silence_p50_ms: status.downtime.map(|(p50, _)| p50),
        silence_p99_ms: status.downtime.map(|(_, p99)| p99),
    }
}

pub(crate) async fn list(convention: ConventionHandle) -> Result<Vec<Deployment>, Refusal> {
    // The directory is read first, so that the hosts' plans are at least as new as the stages in it.
    let directory = convention.directory(Directory::without_secrets);
    let reports = convention.order_all(order::Deployments).await;
    let entry = |(name, record): (&String, &std::sync::Arc<DeploymentRecord>)| {
        let stopped =
            directory.history_of(name).into_iter().flat_map(|history| &history.stopped).flat_map(|(_, hosts)| hosts);
        let is_member = |host: &&NodeId| directory.member(**host).is_some_and(|member| member.standing == Standing::In);
        let stopped_on = stopped.filter(is_member).map(|host| convention.host_name(*host)).collect();
        let dry_run = directory.is_last_rollout_dry(name);
        let rollback_cause = directory.cause_of_rollback(name).map(str::to_owned);
        Deployment { dry_run, stopped_on, rollback_cause, ..deployment_entry(name, record, &reports) }
    };
    Ok(directory.deployments().iter().map(entry).collect())
}

fn deployment_entry(name: &str, record: &DeploymentRecord, hosts: &[BTreeMap<String, DeploymentReport>]) -> Deployment {
    let reports: Vec<_> = hosts.iter().filter_map(|reports| reports.get(name)).collect();
    let plans = reports.iter().filter_map(|report| report.plan.as_ref());
    let plans: Vec<_> = plans.filter(|plan| plan.attempt == record.attempts).collect();
    let plan: BTreeSet<_> = plans.iter().flat_map(|plan| &plan.items).collect_tree();
    let current = record.current.as_ref();
    let rollout = record.rollout.as_ref();
    Deployment {
        name: name.to_owned(),
        version: current.map(|version| version.number),
        build: current.map(|version| version.build.to_string()),
        requires: current.map(|version| version.settings.requires.clone()),
        previous: record.previous.as_ref().map(|version| version.number),
        next: rollout.map(|rollout| rollout.version.number),
        checking: rollout.is_some_and(|rollout| rollout.hosts.iter().any(|host| host.stage == RolloutStage::Preparing)),
        attempt: record.attempts,
        dry_run: false,
        types: record.types.keys().map(ToString::to_string).collect(),
        error: record.error.clone(),
        plan: (!plans.is_empty()).then(|| plan.into_iter().cloned().collect()),
        hosts: reports.iter().filter_map(|report| report.status.clone()).collect(),
        stopped_on: Vec::new(),
        rollback_cause: None,
    }
}

/// Returns the recent rollouts of a deployment, the oldest first.
pub(crate) fn history(directory: &Directory, name: &str) -> Result<Vec<Rollout>, Refusal> {
    let unknown =
        || Refusal::new(Reason::NoSuchActor, format!("{name}: there is no such deployment. See `odeon deployments`"));
    let record = directory.deployments().get(name).ok_or_else(unknown)?;
    let without_history = || {
        let versions = record.previous.iter().chain(&record.current).cloned();
        versions
            .map(|version| HistoryEntry { version, outcome: RolloutOutcome::Deployed, ..HistoryEntry::default() })
            .collect()
    };
    let entries: Vec<_> = directory.history_of(name).map_or_else(without_history, |history| history.entries.clone());
    Ok(entries.iter().map(history_entry).collect())
}

fn history_entry(HistoryEntry { version, terms, outcome, .. }: &HistoryEntry) -> Rollout {
    let (outcome, detail) = match outcome {
        RolloutOutcome::Running => ("running", None),
        RolloutOutcome::Deployed => ("deployed", None),
        RolloutOutcome::RolledBack => ("rolled back", None),
        RolloutOutcome::Failed(why) => ("failed", Some(why.clone())),
        RolloutOutcome::Aborted(by) => ("aborted", Some(format!("by {by}"))),
        RolloutOutcome::Stopped(by) => ("stopped", Some(format!("by {by}"))),
    };
    let settings = &version.settings;
    Rollout {
        version: version.number,
        build: version.build.to_string(),
        time: Some(terms.time).filter(|time| *time > 0),
        who: Some(terms.by.clone()).filter(|by| !by.is_empty()),
        settings: RolloutSettings {
            requires: settings.requires.clone(),
            args: settings.args.clone(),
            env: settings.env.keys().cloned().collect(),
            listen: settings.listen.clone(),
            memory: settings.memory,
        },
        rollback: terms.is_rollback,
        force: terms.force,
        allow_data_loss: terms.allow_data_loss,
        outcome: outcome.to_owned(),
        detail,
    }
}

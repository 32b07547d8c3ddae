//! `odeon deployments [NAME] [--history]`.

use crate::{
    client::AgentClient,
    commands::lists::print_done,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::api::{Deployment, Rollout, RolloutSettings, request};
use serde_json::json;
use std::time::SystemTime;

pub(crate) async fn list(client: &AgentClient, name: Option<String>, as_json: bool) -> CommandOutcome {
    let mut all: Vec<Deployment> = client.call(request::Deployments).await?;
    // A deployment that has never had a version is shown only when it is named.
    all.retain(|one| match &name {
        Some(name) => one.name == *name,
        None => one.version.is_some() || one.next.is_some() || !one.stopped_on.is_empty(),
    });
    if let Some(name) = name.filter(|_| all.is_empty()) {
        return Err(CommandFailure::new(
            ExitStatus::NotFound,
            format!("{name}: there is no such deployment. See `odeon deployments`"),
        ));
    }
    let lines: Vec<_> = all.iter().flat_map(describe).collect();
    print_done(&all, as_json, &if all.is_empty() { "nothing is deployed".to_owned() } else { lines.join("\n") });
    Ok(())
}

fn describe(one: &Deployment) -> Vec<String> {
    let number = |version: Option<u64>| version.map(|version| version.to_string());
    let facts = [
        ("version", number(one.version)),
        ("build", one.build.clone()),
        ("previous", number(one.previous)),
        ("next", number(one.next)),
        ("requires", one.requires.clone().filter(|requires| !requires.is_empty())),
    ];
    let facts: String = facts.into_iter().filter_map(|(key, value)| Some(format!("  {key} {}", value?))).collect();
    let mut lines = vec![format!("{}{facts}", one.name)];
    lines.extend(one.hosts.iter().map(|host| format!("  {}: {}", host.host, host.detail)));
    lines.extend(one.rollback_cause.iter().map(|why| format!("  the last rollout failed: {why}")));
    let failed = match one.rollback_cause {
        Some(_) => "its automatic rollback failed",
        None if one.dry_run => "the last dry run did not pass, and changed nothing",
        None => "the last rollout failed",
    };
    lines.extend(one.error.iter().map(|why| format!("  {failed}: {why}")));
    if !one.stopped_on.is_empty() {
        lines.push(format!("  a stopped version stays on {} until you deploy or roll back", one.stopped_on.join(", ")));
    }
    lines
}

pub(crate) async fn history(client: &AgentClient, name: String, as_json: bool) -> CommandOutcome {
    let rollouts: Vec<Rollout> = client.call(request::History { name }).await?;
    let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_secs());
    let rows: Vec<_> = rollouts.iter().map(|rollout| history_row(rollout, now)).collect();
    if as_json || rows.is_empty() {
        print_done(&rollouts, as_json, "this deployment has had no rollouts");
    } else {
        output::table(&["VERSION", "BUILD", "TIME", "WHO", "SETTINGS", "OUTCOME"], &rows);
    }
    Ok(())
}

fn history_row(rollout: &Rollout, now: u64) -> Vec<String> {
    let flags =
        [(rollout.rollback, "a rollback"), (rollout.force, "--force"), (rollout.allow_data_loss, "--allow-data-loss")];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text);
    let outcome: Vec<_> = [&*rollout.outcome].into_iter().chain(flags).chain(rollout.detail.as_deref()).collect();
    let time = rollout.time.map(|time| format!("{} ago", output::span(now.saturating_sub(time))));
    let [time, who, settings] =
        [time, rollout.who.clone(), settings(&rollout.settings)].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    vec![rollout.version.to_string(), rollout.build.clone(), time, who, settings, outcome.join(", ")]
}

/// Describes the settings that differ from the defaults.
fn settings(settings: &RolloutSettings) -> Option<String> {
    let mut set = json!(settings);
    set.as_object_mut()?.retain(|_, value| *value != 0 && !output::cell(value).is_empty());
    Some(output::cell(&set)).filter(|text| !text.is_empty())
}

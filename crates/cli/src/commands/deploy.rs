//! `odeon deploy`, `rollback`, `apply`, `deployments`, `undeploy`.

use crate::{
    args::deploy::{DeployArgs, RolloutArgs, size},
    client::AgentClient,
    commands::{
        doctor::convention::many,
        lists::print_done,
        settings::{at_home, bare},
    },
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon::{Deploy, Deployed, Reason, System};
use odeon_protocol::operator::OperatorCommand;
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub(crate) async fn deploy(system: &System, args: DeployArgs, as_json: bool) -> CommandOutcome {
    let mut deploy =
        system.deploy(args.name, if args.path == Path::new("-") { "/dev/stdin".into() } else { args.path });
    deploy = args.requires.into_iter().fold(deploy, Deploy::requires);
    deploy = args.args.into_iter().fold(deploy, Deploy::args);
    deploy = args.env.into_iter().fold(deploy, Deploy::env);
    deploy = args.listen.into_iter().fold(deploy, Deploy::listen);
    one(args.memory.into_iter().fold(deploy, Deploy::memory), &args.rollout, as_json).await
}

pub(crate) async fn one(deploy: Deploy, how: &RolloutArgs, as_json: bool) -> CommandOutcome {
    let deployed = roll_out(deploy, how, as_json).await?;
    if as_json {
        output::json(&json!(deployed));
    }
    Ok(())
}

async fn roll_out(mut deploy: Deploy, how: &RolloutArgs, as_json: bool) -> Result<Deployed, CommandFailure> {
    let say = |text: String| if as_json { output::note(text) } else { output::line(text) };
    if let Some(canary) = &how.canary {
        deploy = deploy.canary(canary, how.trial);
    }
    let rollout = deploy.dry_run(how.dry_run).no_way_back(how.no_way_back).begin().await.map_err(failure)?;
    let Deployed { name, version, hosts, changes, anew, .. } = rollout.plan().clone();
    if changes.is_empty() {
        say(format!("{name}: version {version} is just that: nothing changes"));
        return Ok(rollout.plan().clone());
    }
    say(format!("{name}: version {version} for {}: {}", hosts.join(", "), changes.join(", ")));
    for (type_name, count) in anew {
        say(format!(
            "  {} of {type_name} will begin anew: it is neither durable nor stateless",
            many(count as usize, "global name")
        ));
    }
    let deployed = rollout.finish(|host, does| say(format!("  {host} {does}"))).await.map_err(failure)?;
    say(format!(
        "{name}: version {version} {}",
        if how.dry_run { "starts and fits; nothing was changed" } else { "runs" }
    ));
    Ok(deployed)
}

fn failure(error: odeon::Error) -> CommandFailure {
    let text = format!("deploy: {}", error.text());
    match error.reason() {
        Reason::Decode => CommandFailure::usage(text),
        Reason::Unreachable => CommandFailure::new(
            ExitStatus::NoAgent,
            format!("{text}: `odeon deployments` on another host says what became of it"),
        ),
        reason => CommandFailure::reason(reason, text),
    }
}

/// One table of the file that is applied. What it does not say is as by default.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct DeclaredWorker {
    /// From the file's folder.
    path: PathBuf,
    requires: String,
    args: Vec<toml::Value>,
    env: BTreeMap<String, toml::Value>,
    listen: BTreeMap<String, String>,
    memory: Option<String>,
}

/// All of the file is read before the first deployment begins; the first that fails ends it.
pub(crate) async fn apply(system: &System, file: &Path, how: &RolloutArgs, as_json: bool) -> CommandOutcome {
    let wrong = |why: String| CommandFailure::usage(format!("apply: {}: {why}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    let declared: BTreeMap<String, DeclaredWorker> = toml::from_str(&text).map_err(|error| {
        wrong(format!(
            "line {}: {}",
            error.span().map_or(1, |span| text[..span.start].matches('\n').count() + 1),
            error.message()
        ))
    })?;
    if declared.is_empty() {
        return Err(wrong("it declares nothing: write `[NAME]`, and `path = \"…\"` below it".to_owned()));
    }
    let mut deploys = Vec::new();
    for (name, worker) in declared {
        let path = file.parent().unwrap_or(file).join(at_home(worker.path));
        if !path.is_file() {
            return Err(wrong(format!("[{name}]: {path:?} is no file: `path` is the worker's executable")));
        }
        let memory =
            size(worker.memory.as_deref().unwrap_or("0")).map_err(|why| wrong(format!("[{name}]: memory: {why}")))?;
        let deploy = system.deploy(name, path).requires(worker.requires).listen(worker.listen).memory(memory);
        deploys.push(
            deploy.args(worker.args.iter().map(bare)).env(worker.env.iter().map(|(key, value)| (key, bare(value)))),
        );
    }
    let mut done = Vec::new();
    for deploy in deploys {
        done.push(roll_out(deploy, how, as_json).await?);
    }
    if as_json {
        output::json(&json!(done));
    }
    Ok(())
}

pub(crate) async fn list(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let (all, mut lines) = (client.admin(OperatorCommand::Deployments).await?, Vec::new());
    // Not those that have only had a dry run.
    let is_real = |one: &&serde_json::Value| ["version", "next", "error"].iter().any(|key| !one[key].is_null());
    let all: Vec<_> = all.as_array().into_iter().flatten().filter(is_real).collect();
    for one in &all {
        let known = ["version", "build", "previous", "next", "requires"]
            .into_iter()
            .filter(|key| !one[key].is_null() && one[key] != "");
        lines.push(
            known.fold(output::cell(&one["name"]), |line, key| format!("{line}  {key} {}", output::cell(&one[key]))),
        );
        let hosts = one["hosts"].as_array().into_iter().flatten();
        lines.extend(hosts.map(|host| format!("  {} {}", output::cell(&host["host"]), output::cell(&host["detail"]))));
        lines.extend(one["error"].as_str().map(|why| format!("  the last rollout failed: {why}")));
    }
    print_done(&json!(all), as_json, &if all.is_empty() { "nothing is deployed".to_owned() } else { lines.join("\n") });
    Ok(())
}

pub(crate) async fn undeploy(client: &AgentClient, name: String, as_json: bool) -> CommandOutcome {
    let text = format!("the workers of {name} stop; its global names and their states stay");
    print_done(&client.admin(OperatorCommand::Undeploy { name }).await?, as_json, &text);
    Ok(())
}

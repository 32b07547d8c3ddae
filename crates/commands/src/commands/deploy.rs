//! `odeon deploy`, `rollback`, `apply` and `undeploy`.

use crate::{
    args::deploy::{DeployArgs, ParseSizeError, RolloutArgs, size},
    client::{AgentClient, INTERRUPTED},
    commands::{
        doctor::convention::many,
        lists::print_done,
        settings::{at_home, bare},
    },
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
    python::{Deployable, ProgramError},
};
use odeon::{Deploy, Deployed, Reason, System};
use odeon_protocol::{
    FailureDetail,
    advice::in_python_terms,
    api::{DeploymentHost, request},
};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

const CANARY_TRIAL: Duration = Duration::from_secs(10);

pub(crate) async fn deploy(
    system: &System,
    name: String,
    path: PathBuf,
    args: DeployArgs,
    as_json: bool,
) -> CommandOutcome {
    let build = Deployable::prepare(path, args.no_dependencies).await;
    let build = build.map_err(|why| CommandFailure::failed(format!("deploy: {why}")))?;
    let mut deploy = system.deploy(name, build.path());
    deploy = args.requires.into_iter().fold(deploy, Deploy::requires);
    deploy = args.args.into_iter().fold(deploy, Deploy::args);
    deploy = deploy.unset_env(args.unset_env).env(args.env);
    deploy = args.listen.into_iter().fold(deploy, Deploy::listen);
    one(args.memory.into_iter().fold(deploy, Deploy::memory), Some(&build), &args.rollout, as_json).await
}

pub(crate) async fn rollback(
    system: &System,
    name: String,
    to: Option<u64>,
    how: &RolloutArgs,
    as_json: bool,
) -> CommandOutcome {
    one(to.into_iter().fold(system.rollback(name), Deploy::to_version), None, how, as_json).await
}

async fn one(deploy: Deploy, build: Option<&Deployable>, how: &RolloutArgs, as_json: bool) -> CommandOutcome {
    let deployed = roll_out(deploy, build, how, as_json).await?;
    if as_json {
        output::json(&json!(deployed));
    }
    Ok(())
}

fn with_options(mut deploy: Deploy, how: &RolloutArgs) -> Deploy {
    deploy = how.trial.into_iter().fold(deploy, Deploy::trial);
    deploy = how.grace.into_iter().fold(deploy, Deploy::grace);
    if let Some(canary) = &how.canary {
        deploy = deploy.canary(canary, how.trial.unwrap_or(CANARY_TRIAL));
    }
    deploy = deploy.discard_unsaved(how.discard_unsaved);
    deploy.dry_run(how.dry_run).no_way_back(how.no_way_back).allow_data_loss(how.allow_data_loss).force(how.force)
}

async fn roll_out(
    deploy: Deploy,
    build: Option<&Deployable>,
    how: &RolloutArgs,
    as_json: bool,
) -> Result<Deployed, CommandFailure> {
    let translate = if matches!(build, Some(Deployable::Packed(_))) { in_python_terms } else { str::to_owned };
    let say = |text: String| if as_json { output::note(translate(&text)) } else { output::line(translate(&text)) };
    let failure = |error| {
        let CommandFailure { code, text, .. } = failure(error);
        CommandFailure::new(code, translate(&text))
    };
    let mut rollout = with_options(deploy, how).begin().await.map_err(failure)?;
    let Deployed { name, version, hosts, changes, aborted, .. } = rollout.plan().clone();
    let progress = |host: &str, detail: &str| {
        // The figures that follow any other version belong to an earlier rollout.
        let is_earlier = DeploymentHost::running_version(detail).is_some_and(|running| running != version);
        say(format!("  {host}: {}", detail.split_once(" (").filter(|_| is_earlier).map_or(detail, |(state, _)| state)));
    };
    if changes.is_empty() {
        say(match aborted {
            true => format!("{name}: the rollout was aborted, and version {version} is running"),
            false => {
                format!("{name}: already at version {version} with the same build and settings; nothing to deploy")
            }
        });
        return Ok(rollout.plan().clone());
    }
    let what =
        if aborted && version == 0 { String::new() } else { format!("version {version} for {}: ", hosts.join(", ")) };
    say(format!("{name}: {what}{}", changes.join(", ")));
    let finished = async {
        plan_lines(rollout.review(progress).await?).into_iter().for_each(say);
        rollout.finish(progress).await
    };
    let deployed = tokio::select! {
        deployed = finished => deployed.map_err(failure)?,
        Ok(()) = crate::signals::wait() => {
            output::note(format!("interrupted. The rollout continues: `odeon deployments` shows it, and `odeon rollback {name}` aborts it"));
            std::process::exit(INTERRUPTED)
        }
    };
    say(match (how.dry_run, aborted) {
        (true, true) => format!("{name}: this was a dry run, so the rollout continues"),
        (true, false) => format!("{name}: version {version} starts and passes the checks; nothing was changed"),
        (false, _) if version == 0 => format!("{name}: no version is deployed"),
        (false, _) => format!("{name}: version {version} is running"),
    });
    Ok(deployed)
}

fn plan_lines(Deployed { anew, plan, rollback, version, .. }: &Deployed) -> Vec<String> {
    let anew = anew.iter().map(|(type_name, count)| {
        format!(
            "{} of {type_name} will restart with empty state, because the type is neither durable nor stateless",
            many(*count as usize, "global name")
        )
    });
    let mut lines: Vec<_> = plan.iter().cloned().chain(anew).collect();
    let Some(rollback) = rollback else { return lines.iter().map(|line| format!("  {line}")).collect() };
    if lines.is_empty() {
        lines.push("no state, message or actor is affected".to_owned());
    }
    if *version > 1 {
        lines.push(format!("a later rollback is {rollback}"));
    }
    ["plan:".to_owned()].into_iter().chain(lines.iter().map(|line| format!("  - {line}"))).collect()
}

fn failure(error: odeon::Error) -> CommandFailure {
    let text = format!("deploy: {}", error.text());
    match error.reason() {
        Reason::Decode => CommandFailure::usage(text),
        Reason::Unreachable => CommandFailure::new(
            ExitStatus::NoAgent,
            format!("{text}. Run `odeon deployments` on another host to see the outcome"),
        ),
        reason => CommandFailure::reason(reason, text),
    }
}

/// One table of the file for `odeon apply`. Omitted keys have their default values.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct DeclaredWorker {
    /// Relative to the folder of the file.
    path: PathBuf,
    requires: String,
    args: Vec<toml::Value>,
    env: BTreeMap<String, toml::Value>,
    listen: BTreeMap<String, String>,
    memory: Option<String>,
    no_dependencies: bool,
}

/// The reason why a [`DeclaredWorker`] cannot be deployed.
#[derive(Debug, thiserror::Error)]
enum TableError {
    #[error("{0:?} is not a file. Set `path` to the worker's executable or Python program")]
    NotAFile(PathBuf),
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error("the {} {value} would not reach the worker as it is written. Put it in quotes", value.type_str())]
    Unquoted { value: toml::Value },
    #[error("memory: {0}")]
    Memory(#[from] ParseSizeError),
}

impl DeclaredWorker {
    async fn prepare(&self, file: &Path) -> Result<Deployable, TableError> {
        let path = file.parent().unwrap_or(file).join(at_home(self.path.clone()));
        if !(path.is_file() || path.is_dir()) || self.path.as_os_str().is_empty() {
            return Err(TableError::NotAFile(path));
        }
        Ok(Deployable::prepare(path, self.no_dependencies).await?)
    }

    fn to_deploy(&self, system: &System, name: &str, path: PathBuf) -> Result<Deploy, TableError> {
        let is_exact = |value: &&toml::Value| value.is_str() || value.is_integer() || value.is_bool();
        if let Some(value) = self.args.iter().chain(self.env.values()).find(|value| !is_exact(value)) {
            return Err(TableError::Unquoted { value: value.clone() });
        }
        let memory = size(self.memory.as_deref().unwrap_or("0"))?;
        let deploy = system.deploy(name, path).requires(&self.requires).listen(&self.listen).memory(memory).clear_env();
        Ok(deploy.args(self.args.iter().map(bare)).env(self.env.iter().map(|(key, value)| (key, bare(value)))))
    }
}

/// Checks every table before the first deployment begins. The first deployment that fails ends the command.
pub(crate) async fn apply(system: &System, file: &Path, how: &RolloutArgs, as_json: bool) -> CommandOutcome {
    let wrong = |why: String| CommandFailure::usage(format!("apply: {}: {why}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    let declared: BTreeMap<String, DeclaredWorker> =
        toml::from_str(&text).map_err(|error| wrong(crate::toml_errors::explain(&error, &text)))?;
    if declared.is_empty() {
        return Err(wrong("the file declares no deployment. Add a `[NAME]` table with `path = \"…\"`".to_owned()));
    }
    let mut builds = BTreeMap::new();
    for (name, worker) in &declared {
        builds.insert(name, worker.prepare(file).await.map_err(|why| wrong(format!("[{name}]: {why}")))?);
    }
    let to_deploy = |(name, worker): (&String, &DeclaredWorker)| {
        worker.to_deploy(system, name, builds[name].path()).map_err(|why| wrong(format!("[{name}]: {why}")))
    };
    let deploys = declared.iter().map(to_deploy).collect::<Result<Vec<_>, _>>()?;
    // The first table is checked by its own rollout.
    for (at, table) in declared.iter().enumerate().skip(1).filter(|_| !how.dry_run) {
        output::note(format!("{}: checking before anything is deployed", table.0));
        let Err(error) = with_options(to_deploy(table)?, &RolloutArgs { dry_run: true, ..how.clone() }).await else {
            continue;
        };
        // An earlier table may hand a type over to this one.
        let is_handed_over = match FailureDetail::of(error.reason(), &error.text()) {
            Some(FailureDetail::TypeOwned { owner }) => declared.keys().take(at).any(|earlier| earlier == owner),
            _ => false,
        };
        if !is_handed_over {
            let CommandFailure { code, text, .. } = failure(error);
            return Err(CommandFailure::new(
                code,
                format!("{text}. The check of [{}] failed, so nothing was deployed", table.0),
            ));
        }
    }
    let mut done = Vec::new();
    for (deploy, build) in deploys.into_iter().zip(builds.values()) {
        done.push(roll_out(deploy, Some(build), how, as_json).await?);
    }
    if as_json {
        output::json(&json!(done));
    }
    Ok(())
}

pub(crate) async fn undeploy(
    client: &AgentClient,
    name: String,
    discard_unsaved: bool,
    as_json: bool,
) -> CommandOutcome {
    let text = format!("stopping the workers of {name}. Its global names and their states are kept");
    print_done(&client.call_json(request::Undeploy { name, discard_unsaved }).await?, as_json, &text);
    Ok(())
}

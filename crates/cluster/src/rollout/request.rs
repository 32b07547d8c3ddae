//! Decides what the directory is asked for when an operator runs `odeon deploy` or `odeon rollback`.

use crate::{Directory, HostView, Liveness, Requirement, directory::Denied};
use odeon_protocol::{
    NodeId, Reason,
    control::Refusal,
    deployment::{
        BuildId, DeployRequest, DeployedTypes, DeploymentRecord, RolloutHost, RolloutRecord, RolloutStage,
        WorkerSettings, WorkerVersion,
    },
    rollout::{HistoryEntry, RolloutOutcome, RolloutTerms},
};
use std::{collections::BTreeMap, sync::Arc};

/// A warning names at most this many actors.
const NAMES_SHOWN: usize = 5;

/// The build that an operator wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A build that was uploaded.
    Build(BuildId),
    /// The last version that was not rolled back.
    Previous,
    /// The version with this number.
    Version(u64),
}

/// An operator's request.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The deployment, its settings and the options.
    pub options: &'a DeployRequest,
    /// What is deployed.
    pub target: Target,
    /// The host that goes first.
    pub canary: Option<NodeId>,
    /// See [`RolloutTerms::by`].
    pub by: String,
    /// See [`RolloutTerms::time`].
    pub time: u64,
}

/// What the agent has to do about a request.
#[derive(Clone, Debug)]
pub enum Response {
    /// Nothing changes.
    Unchanged(Announcement),
    /// Begin the rollout with this number.
    Begin(u64, Box<RolloutRecord>, RolloutTerms, Announcement),
    /// Abort the running rollout with this number first.
    Abort(u64),
    /// Remove the version of the stopped first rollout with this number.
    Discard(u64),
    /// The same rollout or rollback is already running, with this number.
    Running(u64, Announcement),
}

/// The part of the plan that is known before any host has started the version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// The version that runs afterwards.
    pub version: Arc<WorkerVersion>,
    /// The hosts, in their order.
    pub hosts: Vec<NodeId>,
    /// The differences in build and settings.
    pub changes: Vec<String>,
    /// How many running actors of each type restart with empty state.
    pub anew: BTreeMap<Arc<str>, u64>,
    /// Other consequences for actors.
    pub warnings: Vec<String>,
}

fn refusal(reason: Reason, text: String) -> Refusal {
    Refusal { reason, text }
}

/// Decides about a request.
///
/// # Errors
/// The name or the requirement is invalid, the version is unknown, no host can run it, or another rollout is running.
pub fn respond(directory: &Directory, hosts: &[HostView], request: &Request<'_>) -> Result<Response, Refusal> {
    let options = request.options;
    let name = &request.options.name;
    if name.is_empty() || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter)) {
        let text = format!("{name:?} is not a valid deployment name. Use letters, digits, `-`, `_` and `.`");
        return Err(refusal(Reason::Decode, text));
    }
    if !matches!(request.target, Target::Build(_)) && !directory.deployments().contains_key(name) {
        return Err(refusal(
            Reason::NoSuchActor,
            format!("{name}: there is no such deployment. See `odeon deployments`"),
        ));
    }
    let record = directory.deployments().get(name).cloned().unwrap_or_default();
    let current = record.current.clone().unwrap_or_default();
    let is_rollback = !matches!(request.target, Target::Build(_));
    if let Some(running) = &record.rollout {
        return interrupt(directory, request, record.attempts, running);
    }
    let stopped = directory.history_of(name).map_or(&[][..], |history| &history.stopped);
    let base = match request.target {
        Target::Build(build) => Arc::new(WorkerVersion { build, ..(*current).clone() }),
        Target::Previous if !stopped.is_empty() && record.current.is_some() => current.clone(),
        Target::Previous if !stopped.is_empty() && options.force && !options.dry_run => {
            return Ok(Response::Discard(record.attempts));
        }
        Target::Previous if !stopped.is_empty() => {
            let text = format!(
                "{name}: the first rollout is stopped, and the hosts that have switched keep its version. Any --worker that it has replaced \
                 may not read what it has stored. Deploy another build, or run `odeon rollback {name} --force`"
            );
            return Err(refusal(Reason::NoHost, text));
        }
        Target::Previous => {
            let earlier = previous(directory, name, &record)?;
            refuse_second_loss(directory, options, earlier.number)?;
            earlier
        }
        Target::Version(number) => numbered(directory, name, number)?,
    };
    let mut version = WorkerVersion {
        number: current.number,
        build: base.build,
        settings: over(base.settings.clone(), options.clone()),
    };
    version.number += u64::from(version != *current);
    let mut changes = differences(&current, &version);
    if is_rollback && !changes.is_empty() {
        changes.insert(0, format!("rolls back to version {}", base.number));
    }
    changes.extend(stopped.iter().map(|(version, _)| format!("replaces the stopped version {}", version.number)));
    changes.dedup();
    // The first host compares the new version with the one that it runs.
    let first = request.canary.or_else(|| stopped.iter().flat_map(|(_, hosts)| hosts).copied().next());
    let chosen = choose_hosts(hosts, &version, first, request.canary.is_some())?;
    let announcement = Announcement {
        hosts: chosen.iter().map(|host| host.node).collect(),
        anew: restarting_empty(directory, &record.types),
        warnings: stranded(directory, &record.types, &chosen).into_iter().collect(),
        version: Arc::new(version),
        changes,
    };
    if announcement.changes.is_empty() {
        return Ok(Response::Unchanged(announcement));
    }
    let DeployRequest { allow_data_loss, force, .. } = *options;
    let terms = RolloutTerms { allow_data_loss, force, is_rollback, by: request.by.clone(), time: request.time };
    Ok(Response::Begin(record.attempts + 1, rollout(directory, options, &announcement).into(), terms, announcement))
}

/// Decides about a request that arrives during a rollout.
fn interrupt(
    directory: &Directory,
    request: &Request<'_>,
    attempt: u64,
    running: &RolloutRecord,
) -> Result<Response, Refusal> {
    let options = request.options;
    let name = &request.options.name;
    let is_reverting = directory.running_entry(name).is_some_and(|entry| entry.terms.is_rollback) && !running.dry_run;
    // Running the command twice must not bring the bad version back. A rollback with a trial can be aborted like a deploy.
    let is_repeated = !options.dry_run && !options.force && (running.trial_ms == 0 || options.trial_ms.is_some());
    let follow = |what: &str| {
        let version = running.version.clone();
        let hosts = running.hosts.iter().map(|host| host.node).collect();
        let changes = vec![format!("this {what} is already running")];
        Ok(Response::Running(attempt, Announcement { version, hosts, changes, ..Announcement::default() }))
    };
    let current = directory.deployments().get(name).and_then(|record| record.current.clone()).unwrap_or_default();
    let is_same_rollout = |build| {
        let is_same_version = build == running.version.build
            && over(current.settings.clone(), options.clone()) == running.version.settings;
        is_same_version && !options.dry_run && !running.dry_run
    };
    match request.target {
        Target::Build(build) if is_same_rollout(build) => follow("rollout"),
        Target::Build(_) => Err(Denied::RollingOut(name.clone()).into()),
        Target::Previous if is_reverting && is_repeated => follow("rollback"),
        Target::Previous => Ok(Response::Abort(attempt)),
        Target::Version(number) => numbered(directory, name, number).map(|_| Response::Abort(attempt)),
    }
}

fn rollout(directory: &Directory, options: &DeployRequest, announcement: &Announcement) -> RolloutRecord {
    let members = announcement.hosts.iter().filter_map(|host| directory.member(*host));
    let stage = RolloutStage::Preparing;
    RolloutRecord {
        version: announcement.version.clone(),
        hosts: members
            .map(|of| RolloutHost { node: of.node, boot: of.boot, generation: of.generation, stage })
            .collect(),
        trial_ms: options.trial_ms.unwrap_or(0),
        dry_run: options.dry_run,
        no_way_back: options.no_way_back,
        types: DeployedTypes::new(),
    }
}

fn entries<'a>(directory: &'a Directory, name: &str) -> impl Iterator<Item = &'a HistoryEntry> {
    directory.history_of(name).into_iter().flat_map(|history| history.entries.iter().rev())
}

/// Refuses a rollback that accepts a loss just after another one has, because the command may have been repeated by mistake.
fn refuse_second_loss(directory: &Directory, options: &DeployRequest, target: u64) -> Result<(), Refusal> {
    let name = &options.name;
    let last = entries(directory, name).find(|entry| entry.outcome == RolloutOutcome::Deployed);
    let has_accepted_loss = last.is_some_and(|entry| entry.terms.is_rollback && entry.terms.allow_data_loss);
    if !has_accepted_loss || !options.allow_data_loss || options.dry_run {
        return Ok(());
    }
    let text = format!(
        "{name} has already been rolled back with --allow-data-loss, and another rollback could lose other values. To go \
         back further, add `--to {target}`"
    );
    Err(refusal(Reason::NoHost, text))
}

/// Returns the newest version that differs from the current one, and from every version that was rolled back since it ran.
fn previous(directory: &Directory, name: &str, record: &DeploymentRecord) -> Result<Arc<WorkerVersion>, Refusal> {
    let mut skipped: Vec<_> = record.current.iter().collect();
    for HistoryEntry { version, outcome, .. } in entries(directory, name) {
        let is_skipped =
            skipped.iter().any(|other| (other.build, &other.settings) == (version.build, &version.settings));
        match outcome {
            RolloutOutcome::RolledBack => skipped.push(version),
            RolloutOutcome::Deployed if !is_skipped => return Ok(version.clone()),
            _ => {}
        }
    }
    record.previous.clone().filter(|_| directory.history_of(name).is_none()).ok_or_else(|| {
        let advice = match skipped.len() {
            0 | 1 => "See `odeon deployments`".to_owned(),
            _ => {
                format!("The others were rolled back. See `odeon deployments {name} --history`, and name one with --to")
            }
        };
        refusal(Reason::NoSuchActor, format!("{name} has no version to roll back to. {advice}"))
    })
}

fn numbered(directory: &Directory, name: &str, number: u64) -> Result<Arc<WorkerVersion>, Refusal> {
    let deployed = entries(directory, name)
        .filter(|entry| matches!(entry.outcome, RolloutOutcome::Deployed | RolloutOutcome::RolledBack));
    let known =
        directory.deployments().get(name).into_iter().flat_map(|record| record.current.iter().chain(&record.previous));
    known.chain(deployed.map(|entry| &entry.version)).find(|version| version.number == number).cloned().ok_or_else(
        || {
            refusal(
                Reason::NoSuchActor,
                format!("{name} has no version {number}. See `odeon deployments {name} --history`"),
            )
        },
    )
}

/// Returns the hosts that are up and meet the requirement. The others take the version when they return.
fn choose_hosts<'a>(
    hosts: &'a [HostView],
    version: &WorkerVersion,
    first: Option<NodeId>,
    is_canary: bool,
) -> Result<Vec<&'a HostView>, Refusal> {
    let requires = version.settings.requires.parse::<Requirement>();
    let requires = requires.map_err(|error| refusal(Reason::Decode, error.to_string()))?;
    let fits = |host: &&HostView| !host.witness && host.liveness == Liveness::Up && requires.fits(&host.capabilities);
    let mut hosts: Vec<_> = hosts.iter().filter(fits).collect();
    hosts.sort_by_key(|host| (Some(host.node) != first, &host.name));
    if hosts.first().is_none_or(|host| is_canary && Some(host.node) != first) {
        let who = if is_canary { "the canary must be a host that" } else { "there is no host that" };
        let text = format!("{who} is up and meets the requirement {:?}. See `odeon hosts`", requires.text());
        return Err(refusal(Reason::NoHost, text));
    }
    Ok(hosts)
}

fn restarting_empty(directory: &Directory, types: &DeployedTypes) -> BTreeMap<Arc<str>, u64> {
    let mut counts = BTreeMap::new();
    for record in directory
        .names()
        .filter(|record| record.holder.is_some() && types.get(&*record.declaration.type_name) == Some(&false))
    {
        *counts.entry(record.declaration.type_name.clone()).or_default() += 1;
    }
    counts
}

/// Returns a warning about the global names that none of these hosts may run.
fn stranded(directory: &Directory, types: &DeployedTypes, hosts: &[&HostView]) -> Option<String> {
    let mut has_host = BTreeMap::new();
    let names =
        directory.names().filter(|record| types.contains_key(&*record.declaration.type_name)).filter(|record| {
            let on = &record.declaration.on;
            let requires = &record.declaration.policy.requires;
            !*has_host.entry((on, requires)).or_insert_with(|| {
                let requires = requires.parse::<Requirement>();
                let is_named =
                    |host: &HostView| on.as_ref().is_none_or(|on| *on == host.name || *on == host.node.to_string());
                hosts.iter().any(|host| {
                    is_named(host) && requires.as_ref().is_ok_and(|requires| requires.fits(&host.capabilities))
                })
            })
        });
    let names: Vec<&str> = names.map(|record| &*record.name).collect();
    let (shown, more) = names.split_at(names.len().min(NAMES_SHOWN));
    let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
    let consequence =
        "will not run, because it is pinned to a host or has a requirement that this version's hosts do not meet";
    (!names.is_empty()).then(|| format!("{}{more} {consequence}", shown.join(", ")))
}

fn over(before: WorkerSettings, request: DeployRequest) -> WorkerSettings {
    let mut env = if request.clears_env { BTreeMap::new() } else { before.env };
    for (name, value) in request.env {
        match value {
            Some(value) => env.insert(name, value),
            None => env.remove(&name),
        };
    }
    WorkerSettings {
        requires: request.requires.unwrap_or(before.requires),
        args: request.args.unwrap_or(before.args),
        env,
        listen: request.listen.unwrap_or(before.listen),
        memory: request.memory.unwrap_or(before.memory),
    }
}

fn differences(old: &WorkerVersion, new: &WorkerVersion) -> Vec<String> {
    let had = &old.settings;
    let has = &new.settings;
    let all = [
        (
            old.build != new.build,
            format!("build {} ({:.1} MiB)", new.build, new.build.bytes as f64 / f64::from(1 << 20)),
        ),
        (had.requires != has.requires, format!("requires {:?}", has.requires)),
        (had.args != has.args, format!("args {:?}", has.args)),
        (had.memory != has.memory, format!("memory {} MiB", has.memory >> 20)),
    ];
    let mut changes: Vec<_> = all.into_iter().filter_map(|(differs, text)| differs.then_some(text)).collect();
    for (setting, had, has) in [("env", &had.env, &has.env), ("listen", &had.listen, &has.listen)] {
        for (key, value) in has.iter().filter(|(key, value)| had.get(*key) != Some(value)) {
            // The values of the environment may be secrets.
            let what = if setting == "listen" {
                value
            } else if had.contains_key(key) {
                "is changed"
            } else {
                "is set"
            };
            changes.push(format!("{setting} {key} {what}"));
        }
        changes
            .extend(had.keys().filter(|key| !has.contains_key(*key)).map(|key| format!("{setting} {key} is removed")));
    }
    changes
}

//! Rolling deployments to the whole convention (cluster). `odeon deploy` uses this API.

use super::System;
use crate::{
    error::{Error, Result},
    runtime::backend::BoxFuture,
};
use odeon_protocol::{
    Reason,
    api::{DeployReply, Deployment, DeploymentHost},
    deployment::DeployRequest,
    limits::{BUILD_BYTES_MAX, LARGE_FRAME_BYTES},
    operator::OperatorCommand,
    rollout::{PlanItem, Severity},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

/// The interval at which a rollout's status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The bytes in one request of an upload. The request just avoids being a large frame, which would need a round trip for every 16 KiB.
const UPLOAD_CHUNK_BYTES: usize = LARGE_FRAME_BYTES - 1024;

impl System {
    /// Returns a builder that deploys the executable at `path` under the given name. The file may also be a Python program
    /// that `python -m odeon.bundle` has packed.
    ///
    /// The hosts that meet the requirements switch from the previous version one at a time. Named actors continue in the new version
    /// with their saved states. Settings that you do not specify keep their previous values.
    ///
    /// This program's host must have joined the cluster with a voter token.
    pub fn deploy(&self, name: impl Into<String>, path: impl Into<PathBuf>) -> Deploy {
        Deploy { path: Some(path.into()), ..self.rollback(name) }
    }

    /// Returns a builder that aborts the running rollout. If none is running, it deploys the last version that was not rolled back.
    pub fn rollback(&self, name: impl Into<String>) -> Deploy {
        Deploy {
            system: self.clone(),
            path: None,
            version: None,
            request: DeployRequest { name: name.into(), user: std::env::var("USER").ok(), ..DeployRequest::default() },
        }
    }

    async fn operate(&self, command: OperatorCommand) -> Result<Value> {
        serde_json::from_str(&self.inner.backend().operate(&command).await?).map_err(Error::other)
    }

    async fn upload(&self, path: &Path) -> Result<Option<u32>> {
        let wrong = |error: std::io::Error| {
            Error::other(format!("cannot read {}: {error}. Specify the path of a worker executable", path.display()))
        };
        let mut file = File::open(path).map_err(wrong)?;
        let mut upload = None;
        let bytes = file.metadata().map_err(wrong)?.len();
        if bytes > BUILD_BYTES_MAX {
            let text = format!(
                "{} is {bytes} bytes, but the limit is {BUILD_BYTES_MAX}. Reduce its size with `strip`",
                path.display()
            );
            return Err(Error::new(Reason::TooBig, text));
        }
        loop {
            let mut chunk = Vec::with_capacity(UPLOAD_CHUNK_BYTES);
            file.by_ref().take(UPLOAD_CHUNK_BYTES as u64).read_to_end(&mut chunk).map_err(wrong)?;
            let is_last = chunk.len() < UPLOAD_CHUNK_BYTES;
            upload = Some(self.inner.backend().upload(upload, chunk.into()).await?);
            if is_last {
                return Ok(upload);
            }
        }
    }
}

/// A builder for a deployment or rollback.
///
/// Await it to run the rollout to completion, or call [`begin`](Self::begin) to start the rollout without waiting.
#[derive(Debug)]
#[must_use = "nothing is deployed unless you `.await` this"]
pub struct Deploy {
    system: System,
    path: Option<PathBuf>,
    version: Option<u64>,
    request: DeployRequest,
}

fn pairs(pairs: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> BTreeMap<String, String> {
    pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

impl Deploy {
    /// Restricts the deployment to hosts whose capabilities meet `requirement`.
    pub fn requires(mut self, requirement: impl Into<String>) -> Self {
        self.request.requires = Some(requirement.into());
        self
    }

    /// Sets the worker's command-line arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.request.args = Some(args.into_iter().map(Into::into).collect());
        self
    }

    /// Sets environment variables for the worker, in addition to those of the agent. Every host in the cluster can read them.
    ///
    /// The variables of the current version stay, unless you [remove](Self::unset_env) them.
    pub fn env(mut self, variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        self.request.env.extend(variables.into_iter().map(|(name, value)| (name.into(), Some(value.into()))));
        self
    }

    /// Removes these environment variables of the current version.
    pub fn unset_env(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.request.env.extend(names.into_iter().map(|name| (name.into(), None)));
        self
    }

    /// Removes all environment variables of the current version that [`env`](Self::env) does not set.
    pub fn clear_env(mut self) -> Self {
        self.request.clears_env = true;
        self
    }

    /// Overrides the addresses of the worker's listeners. Each item is a listener name and an address.
    pub fn listen(mut self, addresses: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        self.request.listen = Some(pairs(addresses));
        self
    }

    /// Limits the memory that each worker process may allocate, in bytes. Zero means no limit.
    pub fn memory(mut self, bytes: u64) -> Self {
        self.request.memory = Some(bytes);
        self
    }

    /// Deploys to `host` first. The other hosts follow once it has run the version for the [`trial`](Self::trial) period.
    pub fn canary(mut self, host: impl Into<String>, trial: Duration) -> Self {
        self.request.canary = Some(host.into());
        self.trial(trial)
    }

    /// Sets how long the first host must run the version without a failure. This is also the time limit for an actor to start.
    pub fn trial(mut self, trial: Duration) -> Self {
        self.request.trial_ms = Some(trial.as_millis().try_into().unwrap_or(u32::MAX));
        self
    }

    /// Sets how long the replaced workers may finish their requests, streams and tasks. The default is 30 s, and none for a rollback.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.request.grace_ms = Some(grace.as_millis().try_into().unwrap_or(u32::MAX));
        self
    }

    /// Sets the version that a rollback returns to, even if that version was rolled back. This is ignored when deploying a file.
    pub fn to_version(mut self, version: u64) -> Self {
        self.version = Some(version);
        self
    }

    /// Sets whether to accept a plan that contains a suspected rename or an overwritten value.
    pub fn allow_data_loss(mut self, allow: bool) -> Self {
        self.request.allow_data_loss = allow;
        self
    }

    /// Proceeds even if actors have changes that cannot be saved. They continue from their last save. The schema checks stay on.
    pub fn discard_unsaved(mut self, discard: bool) -> Self {
        self.request.discard_unsaved = discard;
        self
    }

    /// Sets whether to skip the compatibility and health checks. Use this only in emergencies.
    pub fn force(mut self, force: bool) -> Self {
        self.request.force = force;
        self
    }

    /// Sets whether the hosts only start and check the version, without switching to it.
    pub fn dry_run(mut self, dry_run: bool) -> Self {
        self.request.dry_run = dry_run;
        self
    }

    /// Sets whether to proceed even if the current version cannot read the data that the new version writes.
    ///
    /// In that case, a failed rollout is not rolled back.
    pub fn no_way_back(mut self, no_way_back: bool) -> Self {
        self.request.no_way_back = no_way_back;
        self
    }

    /// Starts the rollout and returns without waiting for it. The rollout continues in the background.
    ///
    /// Use this from an actor that the rollout replaces, because that actor must not wait for the rollout to finish.
    ///
    /// # Errors
    ///
    /// Fails if the file is not an executable, no host meets the requirements, or another rollout with this name is in progress.
    pub async fn begin(self) -> Result<Rollout> {
        let Self { system, path, version, mut request } = self;
        if let Some(path) = path {
            request.upload = system.upload(&path).await?;
        }
        let is_rollback = request.upload.is_none();
        let command = match version {
            Some(version) => OperatorCommand::RollbackTo { version, request: request.into() },
            None => OperatorCommand::Deploy(request.into()),
        };
        let begun = system.operate(command).await?;
        let plan = Deployed::deserialize(&begun).map_err(Error::other)?;
        Ok(Rollout {
            system,
            attempt: DeployReply::deserialize(&begun).map_err(Error::other)?.attempt,
            is_rollback,
            has_switched: false,
            plan,
            reported: BTreeMap::new(),
        })
    }
}

impl IntoFuture for Deploy {
    type Output = Result<Deployed>;
    type IntoFuture = BoxFuture<'static, Result<Deployed>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.begin().await?.finish(|_, _| {}).await })
    }
}

/// A description of the changes that a deployment makes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deployed {
    /// The name of the deployment.
    pub name: String,
    /// The version number.
    pub version: u64,
    /// A prefix of the executable's hash.
    pub build: String,
    /// The hosts, in rollout order.
    pub hosts: Vec<String>,
    /// Human-readable differences from the previous version. If this is empty, the previous version is identical and keeps running.
    pub changes: Vec<String>,
    /// For each actor type that is neither durable nor stateless, the number of named actors that restart with empty state.
    pub anew: BTreeMap<String, u64>,
    /// The effects on states, messages and actors, one per line. The list is complete after [`Rollout::review`].
    #[serde(default)]
    pub plan: Vec<String>,
    /// Whether a rollback stays possible: `possible`, `conditional` or `impossible`. It is `None` until the versions are compared.
    #[serde(default)]
    pub rollback: Option<String>,
    /// Whether a running rollout was aborted.
    #[serde(default)]
    pub aborted: bool,
}

/// A handle to a rollout in progress. Dropping the handle does not affect the rollout.
#[derive(Debug)]
pub struct Rollout {
    system: System,
    attempt: Option<u64>,
    is_rollback: bool,
    /// Whether the rollout has continued after its checks.
    has_switched: bool,
    plan: Deployed,
    /// The last status reported for each host.
    reported: BTreeMap<String, String>,
}

impl Rollout {
    /// Returns the changes that this rollout will make.
    #[must_use]
    pub fn plan(&self) -> &Deployed {
        &self.plan
    }

    /// Waits until the hosts have checked the version, and returns the complete plan. [`Self::finish`] reports whether it was accepted.
    ///
    /// `progress` is called with a host's name and status whenever that status changes.
    ///
    /// # Errors
    ///
    /// Returns [`Error::StartFailed`] if the deployment was removed or deployed again in the meantime.
    pub async fn review(&mut self, mut progress: impl FnMut(&str, &str)) -> Result<&Deployed> {
        if self.attempt.is_some() && self.plan.rollback.is_none() && !self.plan.aborted {
            let attempt = self.attempt;
            let is_checked = |now: &Deployment| !now.checking || Some(now.attempt) != attempt;
            let checked = self.poll_until(&mut progress, is_checked, false).await?;
            self.has_switched = checked.next.is_some();
            if let Some(items) = checked.plan.filter(|_| Some(checked.attempt) == attempt) {
                self.plan.add(&items);
            }
        }
        Ok(&self.plan)
    }

    /// Waits for the rollout to finish. `progress` is called as in [`Self::review`].
    ///
    /// # Errors
    ///
    /// - [`Error::StartFailed`] if the rollout was refused or reverted. The text gives the reason and the version that is now running.
    /// - [`Error::NoHost`] if a rollback stopped a rollout but cannot revert it.
    pub async fn finish(mut self, mut progress: impl FnMut(&str, &str)) -> Result<Deployed> {
        if self.attempt.is_none() {
            return Ok(self.plan);
        }
        self.review(&mut progress).await?;
        let is_settled = |now: &Deployment| now.next.is_none() && now.hosts.iter().all(|host| host.settled);
        let now = self.poll_until(&mut progress, is_settled, true).await?;
        let name = &self.plan.name;
        if let Some(host) = now.hosts.iter().find(|host| self.plan.aborted && host.state == "failed") {
            let detail = &host.detail;
            let host = &host.host;
            return Err(Error::StartFailed(format!(
                "{name}: the rollout was aborted, but {host} cannot return to the old version and may still run \
                 the new one: {detail}"
            )));
        }
        let error = match (now.rollback_cause.filter(|_| Some(now.attempt) != self.attempt), now.error) {
            (Some(cause), Some(why)) => Some(format!("{cause}. It was not reverted: {why}")),
            (cause, error) => cause.or(error),
        };
        let Some(error) = error.filter(|_| !self.plan.aborted) else { return Ok(self.plan) };
        let runs = now.version.map_or_else(|| "no version".to_owned(), |number| format!("version {number}"));
        let stopped = now.stopped_on;
        if stopped.is_empty() {
            let warning = match self.has_switched && self.plan.rollback.as_deref() == Some("conditional") {
                true => {
                    ". An actor that has stored a value which that version cannot read will not start until you deploy again"
                }
                false => "",
            };
            let outcome = if now.hosts.iter().any(|host| host.state == DeploymentHost::NEEDS_REBUILDING) {
                format!("Currently, {runs} still needs rebuilding")
            } else if now.version.is_some() {
                format!("Currently, {runs} is running")
            } else {
                "Nothing was deployed".to_owned()
            };
            return Err(Error::StartFailed(format!("{name}: {error}. {outcome}{warning}")));
        }
        let flag = match now.plan.iter().flatten().map(|item| item.severity).min() {
            Some(Severity::Incompatible) => " --force",
            Some(Severity::DataLoss) => " --allow-data-loss",
            _ => "",
        };
        let text = format!(
            "{name}: {error}. The stopped version stays on {}, and the other hosts run {runs}. Deploy a version that reads the \
             states of both, or run `odeon rollback {name}{flag}`",
            stopped.join(", ")
        );
        Err(if self.is_rollback { Error::NoHost(text) } else { Error::StartFailed(text) })
    }

    /// Returns the deployment's entry once it satisfies the condition. `reports_last` includes that entry in the progress.
    async fn poll_until(
        &mut self,
        progress: &mut impl FnMut(&str, &str),
        is_done: impl Fn(&Deployment) -> bool,
        reports_last: bool,
    ) -> Result<Deployment> {
        loop {
            let all = self.system.operate(OperatorCommand::Deployments).await?;
            let name = &self.plan.name;
            let all = Vec::<Deployment>::deserialize(all).map_err(Error::other)?;
            let is_own = |one: &&Deployment| {
                let is_own_rollback = one.rollback_cause.is_some() && Some(one.attempt - 1) == self.attempt;
                Some(one.attempt) == self.attempt || is_own_rollback
            };
            let now = all.iter().filter(|one| one.name == *name).find(is_own);
            let now = now.ok_or_else(|| {
                Error::StartFailed(format!(
                    "{name} was removed, rolled back or redeployed in the meantime. See `odeon deployments`"
                ))
            })?;
            // During the checks, a host can only be blocked by an earlier rollout, and this one may release it.
            if let Some(host) = now.hosts.iter().find(|host| host.state == DeploymentHost::BLOCKED && !now.checking) {
                return Err(Error::NoHost(format!("{name}: {} is {}", host.host, host.detail)));
            }
            let reports = now.hosts.iter().map(|host| (&*host.host, &*host.detail));
            for (host, does) in reports.filter(|_| reports_last || !is_done(now)) {
                if self.reported.insert(host.to_owned(), does.to_owned()).is_none_or(|before| before != does) {
                    progress(host, does);
                }
            }
            if is_done(now) {
                return Ok(now.clone());
            }
            // It sleeps on the system's runtime, because the caller may have none.
            self.system.spawn(async { tokio::time::sleep(POLL_INTERVAL).await }).await.map_err(Error::other)?;
        }
    }
}

impl Deployed {
    fn add(&mut self, items: &[PlanItem]) {
        let line = |PlanItem { severity, subject, text }: &PlanItem| match severity {
            Severity::Incompatible => format!("INCOMPATIBLE: {subject}: {text}"),
            Severity::DataLoss => format!("DATA LOSS: {subject}: {text}"),
            Severity::NoRollback => format!("NO ROLLBACK: {subject}: {text}"),
            Severity::Note | Severity::RollbackCondition => format!("{subject}: {text}"),
        };
        self.plan.extend(items.iter().map(line));
        let has = |severity| items.iter().any(|item| item.severity == severity);
        let rollback = match (has(Severity::NoRollback), has(Severity::RollbackCondition)) {
            (true, _) => "impossible",
            (false, true) => "conditional",
            (false, false) => "possible",
        };
        self.rollback = Some(rollback.to_owned());
    }
}

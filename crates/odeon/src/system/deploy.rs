//! New code for the whole convention, from a program. `odeon deploy` is such a program.

use super::System;
use crate::{
    error::{Error, Result},
    outside::BoxFuture,
};
use odeon_protocol::{
    Reason,
    deployment::DeployRequest,
    limits::{BUILD_BYTES_MAX, BUILD_CHUNK_BYTES},
    operator::OperatorCommand,
    state::hex,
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

/// Between two looks at a rollout.
const LOOK: Duration = Duration::from_millis(100);

impl System {
    /// Deploys the executable at `path` under that name: every host that fits runs it, one after the other in place of the version
    /// before, and global names go on in it with their states. Settings that are not given stay as they were.
    ///
    /// The host of this program has to have joined with a voter's token.
    pub fn deploy(&self, name: impl Into<String>, path: impl Into<PathBuf>) -> Deploy {
        Deploy { path: Some(path.into()), ..self.rollback(name) }
    }

    /// Deploys the version before the present one again.
    pub fn rollback(&self, name: impl Into<String>) -> Deploy {
        Deploy {
            system: self.clone(),
            path: None,
            request: DeployRequest { name: name.into(), ..DeployRequest::default() },
        }
    }

    async fn operate(&self, command: OperatorCommand) -> Result<Value> {
        serde_json::from_str(&self.inner.outside().operate(&command).await?).map_err(Error::other)
    }

    async fn upload(&self, path: &Path) -> Result<Option<u32>> {
        let wrong = |error: std::io::Error| {
            Error::other(format!("{}: {error}: give the path of a worker's executable", path.display()))
        };
        let (mut file, mut upload) = (File::open(path).map_err(wrong)?, None);
        let bytes = file.metadata().map_err(wrong)?.len();
        if bytes > BUILD_BYTES_MAX {
            let text = format!("{} has {bytes} bytes, allowed are {BUILD_BYTES_MAX}: `strip` it", path.display());
            return Err(Error::new(Reason::TooBig, text));
        }
        loop {
            let mut chunk = Vec::new();
            file.by_ref().take(BUILD_CHUNK_BYTES as u64).read_to_end(&mut chunk).map_err(wrong)?;
            let taken = self.operate(OperatorCommand::Upload { upload, bytes: hex(&chunk) }).await?;
            upload = Some(u32::deserialize(&taken["upload"]).map_err(Error::other)?);
            if chunk.len() < BUILD_CHUNK_BYTES {
                return Ok(upload);
            }
        }
    }
}

/// A deployment; say more, then await it, or only [`begin`](Self::begin) it.
#[derive(Debug)]
#[must_use = "nothing is deployed until it is awaited"]
pub struct Deploy {
    system: System,
    path: Option<PathBuf>,
    request: DeployRequest,
}

fn pairs(pairs: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> BTreeMap<String, String> {
    pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

impl Deploy {
    /// Only on hosts with these capabilities.
    pub fn requires(mut self, requirement: impl Into<String>) -> Self {
        self.request.requires = Some(requirement.into());
        self
    }

    /// The worker's arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.request.args = Some(args.into_iter().map(Into::into).collect());
        self
    }

    /// Its environment, besides the agent's. Every host of the convention can read it.
    pub fn env(mut self, variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        self.request.env = Some(pairs(variables));
        self
    }

    /// Addresses of its listeners by name, in place of those that it declares.
    pub fn listen(mut self, addresses: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        self.request.listen = Some(pairs(addresses));
        self
    }

    /// Bytes that each of its processes may allocate; 0 for any number.
    pub fn memory(mut self, bytes: u64) -> Self {
        self.request.memory = Some(bytes);
        self
    }

    /// That host goes first; the others follow once it has run the version for so long without a crash.
    pub fn canary(mut self, host: impl Into<String>, trial: Duration) -> Self {
        (self.request.canary, self.request.trial_ms) =
            (Some(host.into()), Some(trial.as_millis().try_into().unwrap_or(u32::MAX)));
        self
    }

    /// Whether every host only starts and checks the version.
    pub fn dry_run(mut self, dry_run: bool) -> Self {
        self.request.dry_run = dry_run;
        self
    }

    /// Whether it goes ahead though the present version cannot read what the new one writes. A failure is not taken back then.
    pub fn no_way_back(mut self, no_way_back: bool) -> Self {
        self.request.no_way_back = no_way_back;
        self
    }

    /// Begins the rollout, which goes on by itself. For an actor that is itself replaced by it, and so must not wait.
    ///
    /// # Errors
    /// The file is no executable, no host fits, or another rollout of that name is under way.
    pub async fn begin(self) -> Result<Rollout> {
        let Self { system, path, mut request } = self;
        if let Some(path) = path {
            request.upload = system.upload(&path).await?;
        }
        let begun = system.operate(OperatorCommand::Deploy(request.into())).await?;
        Ok(Rollout {
            system,
            attempt: begun["attempt"].as_u64(),
            plan: Deployed::deserialize(&begun).map_err(Error::other)?,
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

/// What a deployment changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deployed {
    /// Its name.
    pub name: String,
    /// The number of the version.
    pub version: u64,
    /// The beginning of the executable's hash.
    pub build: String,
    /// In their order.
    pub hosts: Vec<String>,
    /// What differs from the version before, in words; nothing if that is the same, and stays.
    pub changes: Vec<String>,
    /// How many global names of each type begin anew, since it is neither durable nor stateless.
    pub anew: BTreeMap<String, u64>,
}

/// A deployment under way. Dropping this changes nothing about it.
#[derive(Debug)]
pub struct Rollout {
    system: System,
    attempt: Option<u64>,
    plan: Deployed,
}

impl Rollout {
    /// What it is going to change.
    #[must_use]
    pub fn plan(&self) -> &Deployed {
        &self.plan
    }

    /// Waits for its end. `progress` is called with a host's name and what that does, whenever this changes.
    ///
    /// # Errors
    /// [`Error::StartFailed`] with why it was refused or taken back, and what runs now.
    pub async fn finish(self, mut progress: impl FnMut(&str, &str)) -> Result<Deployed> {
        let Some(attempt) = self.attempt else { return Ok(self.plan) };
        let (name, mut said) = (&self.plan.name, BTreeMap::new());
        loop {
            let all = self.system.operate(OperatorCommand::Deployments).await?;
            let now =
                all.as_array().into_iter().flatten().find(|one| one["name"] == **name && one["attempt"] == attempt);
            let now =
                now.ok_or_else(|| Error::StartFailed(format!("{name} was removed or deployed again meanwhile")))?;
            let hosts = || now["hosts"].as_array().into_iter().flatten();
            for (host, does) in hosts().filter_map(|host| host["host"].as_str().zip(host["detail"].as_str())) {
                if said.insert(host.to_owned(), does.to_owned()).is_none_or(|before| before != does) {
                    progress(host, does);
                }
            }
            if now["next"].is_null() && hosts().all(|host| host["settled"] == true) {
                let Some(error) = now["error"].as_str() else { return Ok(self.plan) };
                let runs = now["version"]
                    .as_u64()
                    .map_or_else(|| "nothing of it".to_owned(), |number| format!("version {number}"));
                return Err(Error::StartFailed(format!("{name}: {error}; {runs} runs")));
            }
            // On the system's runtime: the caller need have none.
            self.system.spawn(async { tokio::time::sleep(LOOK).await }).await.map_err(Error::other)?;
        }
    }
}

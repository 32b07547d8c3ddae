//! `odeon dev --reload`: builds a program and runs `odeon deploy` whenever its sources change.

use super::{
    children::{Outcome, run_deploy, run_to_end},
    one_word,
    program::{Kind, Program},
    sources::{ENTRIES_MAX, Snapshot},
};
use crate::{client::AgentClient, local_hosts::socket_of, output};
use odeon_protocol::api::request;
use serde::Deserialize;
use std::{collections::BTreeSet, io, path::PathBuf, time::Duration};
use tokio::{process::Command, time::sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Files have to stay unchanged for this long, because editors and Git write in several steps.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// The reason why a change is not running.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error("cannot run `{0}`: {1}")]
    Spawn(&'static str, io::Error),
    #[error("the build failed")]
    Build,
    #[error("the folder has {0} executables. Give the path of the worker's executable, and run `cargo build` yourself")]
    Executables(usize),
    #[error("{} no longer exists. Restart `odeon dev` with the new path", .0.display())]
    Gone(PathBuf),
    #[error("the deployment failed")]
    Deploy,
    #[error(
        "the deployment was refused. Change the code, or add the flag that the error names to `odeon {0}`, or restart \
         `odeon dev` with --fresh to discard all states"
    )]
    Refused(String),
}

/// Deploys every program now and after each change. It never returns.
pub(super) async fn run(programs: Vec<Program>, hosts: u8) {
    let mut all: Vec<_> = programs.into_iter().map(Watched::new).collect();
    loop {
        sleep(POLL_INTERVAL).await;
        for watched in &mut all {
            watched.poll(hosts).await;
        }
    }
}

struct Watched {
    program: Program,
    /// The program's own root, followed by the folders of its local dependencies.
    roots: Vec<PathBuf>,
    /// The sources at the start of the last attempt to deploy.
    attempted: Snapshot,
    attempts: u64,
    has_reported_waiting: bool,
    /// The hosts that have been seen running since the end of the last attempt.
    known_hosts: BTreeSet<String>,
}

impl Watched {
    fn new(program: Program) -> Self {
        let roots = vec![program.root().to_owned()];
        if Snapshot::of(&roots).is_truncated {
            let folder = program.root().display();
            output::note(format!("{folder} has over {ENTRIES_MAX} files, so some changes will not be noticed"));
        }
        Self {
            program,
            roots,
            attempted: Snapshot::default(),
            attempts: 0,
            has_reported_waiting: false,
            known_hosts: BTreeSet::new(),
        }
    }

    async fn poll(&mut self, hosts: u8) {
        let sources = Snapshot::of(&self.roots);
        let Some(changed) = sources.difference(&self.attempted) else { return };
        sleep(QUIET_TIME).await;
        if Snapshot::of(&self.roots) != sources {
            return;
        }
        let name = self.program.name.clone();
        let agents = running_agents(hosts).await;
        let Some((host, agent)) = agents.first().filter(|_| agents.len() * 2 > usize::from(hosts.min(3))) else {
            if !std::mem::replace(&mut self.has_reported_waiting, true) {
                output::note(format!("{name}: too many hosts are down, so the change waits for `odeon dev --restart`"));
            }
            return;
        };
        if self.attempted != Snapshot::default() && self.program.path.exists() {
            output::note(format!("{name}: {} has changed", changed.display()));
        }
        self.attempted = sources;
        self.attempts += 1;
        self.has_reported_waiting = false;
        self.known_hosts.extend(agents.iter().map(|(host, _)| host.clone()));
        let result = self.deploy(host).await;
        let mut stopped = self.take_stopped_host(hosts).await;
        if agent.call(request::Health).await.is_err() {
            stopped = Some(host.clone());
        }
        match (result, stopped) {
            (Ok(()), _) => show_listeners(&agents).await,
            (Err(ReloadError::Deploy), Some(stopped)) => {
                self.attempted = Snapshot::default();
                return output::note(format!("{name}: {stopped} has stopped, so the deployment is repeated"));
            }
            (Err(why), _) => output::note(format!("{name}: {why}")),
        }
        output::note(format!("{name}: watching for changes"));
    }

    /// Returns a host that has stopped since the previous attempt. A rollout includes it until its lease ends, and then fails.
    async fn take_stopped_host(&mut self, hosts: u8) -> Option<String> {
        let running = running_agents(hosts).await.into_iter().map(|(host, _)| host).collect();
        let known = std::mem::replace(&mut self.known_hosts, running);
        known.difference(&self.known_hosts).next().cloned()
    }

    fn watch(&mut self, folders: impl IntoIterator<Item = PathBuf>) {
        for folder in folders {
            if !self.roots.iter().any(|root| folder.starts_with(root)) {
                self.attempted.include(std::slice::from_ref(&folder));
                self.roots.push(folder);
            }
        }
    }

    async fn deploy(&mut self, host: &str) -> Result<(), ReloadError> {
        if !self.program.path.exists() {
            return Err(ReloadError::Gone(self.program.path.clone()));
        }
        let path = if self.program.kind == Kind::Crate { self.build().await? } else { self.program.path.clone() };
        // A browser's open stream would delay every change by the default grace period.
        let words = ["--host", host, "deploy", &self.program.name, &path.to_string_lossy(), "--grace=1s"];
        let mut words = Vec::from(words.map(str::to_owned));
        if self.program.kind == Kind::Python {
            // The hosts use this virtualenv, and installing its packages again would take most of the time.
            words.push("--no-dependencies".to_owned());
            self.watch(self.program.python_dependencies().unwrap_or_default());
            // A changed dependency does not change the bundle, so a variable makes the version differ.
            words.extend((self.roots.len() > 1).then(|| format!("--env=RELOAD_NUMBER={}", self.attempts)));
        }
        let cannot_run = |error| ReloadError::Spawn("odeon deploy", error);
        let mut outcome = run_deploy(&words, &self.program.args).await.map_err(cannot_run)?;
        // The flag is not always passed, because it also keeps a crashing version from being reverted.
        if outcome == Outcome::NeedsNoWayBack {
            output::note(format!("{}: repeating the deployment with --no-way-back", self.program.name));
            words.push("--no-way-back".to_owned());
            outcome = run_deploy(&words, &self.program.args).await.map_err(cannot_run)?;
        }
        match outcome {
            Outcome::Running => Ok(()),
            Outcome::Refused => {
                Err(ReloadError::Refused(Vec::from_iter(words.iter().map(|word| one_word(word))).join(" ")))
            }
            Outcome::Failed | Outcome::NeedsNoWayBack => Err(ReloadError::Deploy),
        }
    }

    /// Runs Cargo, and returns the executable.
    async fn build(&mut self) -> Result<PathBuf, ReloadError> {
        let mut command = Command::new("cargo");
        command.args(["build", "--message-format=json-render-diagnostics"]).current_dir(&self.program.path);
        let mut artifacts: Vec<Artifact> = Vec::new();
        let ran = run_to_end(&mut command, |line| artifacts.extend(serde_json::from_str(&line).ok())).await;
        let status = ran.map_err(|error| ReloadError::Spawn("cargo", error))?;
        let local = artifacts.iter().filter(|artifact| artifact.package_id.starts_with("path+"));
        self.watch(local.filter_map(|artifact| Some(artifact.manifest_path.parent()?.to_owned())));
        // The first build creates this file, which must not count as a change.
        self.attempted.include(&[self.program.path.join("Cargo.lock")]);
        let executables: Vec<_> = artifacts.into_iter().filter_map(|artifact| artifact.executable).collect();
        match &executables[..] {
            _ if !status.success() => Err(ReloadError::Build),
            [executable] => Ok(executable.clone()),
            others => Err(ReloadError::Executables(others.len())),
        }
    }
}

/// A message of Cargo about a target that it has built.
#[derive(Deserialize)]
struct Artifact {
    package_id: String,
    manifest_path: PathBuf,
    executable: Option<PathBuf>,
}

async fn running_agents(hosts: u8) -> Vec<(String, AgentClient)> {
    let mut agents = Vec::new();
    for host in (1..=hosts).map(|number| format!("h{number}")) {
        agents.extend(AgentClient::connect(&socket_of(&host)).await.map(|client| (host, client)));
    }
    agents
}

async fn show_listeners(agents: &[(String, AgentClient)]) {
    for (host, client) in agents {
        let workers: Vec<_> = client.call(request::Workers).await.unwrap_or_default();
        for (name, address) in BTreeSet::from_iter(workers.into_iter().flat_map(|worker| worker.listeners)) {
            output::note(format!("  {host}: {name} listens on {address}"));
        }
    }
}

//! `odeon deploy`, `rollback` and `undeploy`, on the host that is asked.

use super::report;
use crate::{builds::BuildStore, stops};
use odeon_cluster::{
    HostView,
    directory::{Command, Denied, Directory, Role},
    rollout::{Announcement, BuildHosts, Request, Response, Target, respond},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Reason,
    api::{DeployReply, DeploymentHost, UndeployReply},
    control::Refusal,
    deployment::{DeployRequest, DeployStep, RolloutRecord},
    erase::CollectTree,
    order::{PlannedStop, StopScope},
    rollout::{RolloutStep, RolloutTerms},
    state::StateBytes,
};
use odeon_sys::clock::unix_now;
use std::time::Duration;
use tokio::time::timeout;

/// The time for this agent's view of the directory to include a command that it has proposed.
const CATCH_UP: Duration = Duration::from_secs(5);
/// The history keeps this much of a user's name.
const USER_BYTES_MAX: usize = 64;

/// Carries out one command.
pub(crate) struct Operator {
    pub(crate) convention: ConventionHandle,
    pub(crate) builds: BuildStore,
    pub(crate) hosts: Vec<HostView>,
}

impl Operator {
    fn check_role(&self) -> Result<(), Refusal> {
        let is_voter =
            |directory: &Directory| directory.member(self.convention.me()).is_some_and(|me| me.role == Role::Voter);
        let text = "only a host that joined with a voter token may deploy. Run the command on such a host";
        if self.convention.directory(is_voter) { Ok(()) } else { Err(Refusal::new(Reason::NoHost, text)) }
    }

    pub(crate) async fn upload(self, upload: Option<u32>, bytes: StateBytes) -> Result<u32, Refusal> {
        self.check_role()?;
        Ok(self.builds.append(upload, bytes).await?)
    }

    pub(crate) async fn undeploy(self, name: String) -> Result<UndeployReply, Refusal> {
        self.check_role()?;
        if !self.convention.directory(|directory| directory.deployments().contains_key(&name)) {
            return Err(Refusal::new(
                Reason::NoSuchActor,
                format!("{name}: there is no such deployment. See `odeon deployments`"),
            ));
        }
        let command = Command::Deploy { name: name.clone(), attempt: 0, step: DeployStep::Remove };
        self.commit(command, |directory| !directory.deployments().contains_key(&name)).await?;
        Ok(UndeployReply { removed: name })
    }

    /// Stores the uploaded build, and adds its interpreter to the requirement. Returns any warning for the plan too.
    async fn target(
        &self,
        options: &mut DeployRequest,
        version: Option<u64>,
    ) -> Result<(Target, Option<String>), Refusal> {
        let Some(upload) = options.upload else { return Ok((version.map_or(Target::Previous, Target::Version), None)) };
        let (build, platform) = self.builds.keep(upload).await?;
        let current =
            self.convention.directory(|directory| directory.deployments().get(&options.name)?.current.clone());
        let requires = options.requires.take().unwrap_or_else(|| current.unwrap_or_default().settings.requires.clone());
        let BuildHosts { requires, warning } = BuildHosts::of(platform.python, &requires, &self.hosts)?;
        options.requires = Some(requires);
        Ok((Target::Build(build), warning))
    }

    /// Deploys the uploaded build. Without one it rolls back, to `version` if that is given.
    pub(crate) async fn deploy(self, mut options: DeployRequest, version: Option<u64>) -> Result<DeployReply, Refusal> {
        self.check_role()?;
        let (target, warning) = self.target(&mut options, version).await?;
        let user =
            options.user.as_deref().map(|user| format!("{}@", &user[..user.floor_char_boundary(USER_BYTES_MAX)]));
        let by = format!("{}{}", user.unwrap_or_default().replace(char::is_control, " "), self.convention.name());
        let canary = options.canary.as_deref().map(|host| self.convention.host_named(host)).transpose()?;
        let request = Request { options: &options, target, canary, by, time: unix_now() };
        let name = &options.name;
        let mut has_aborted = false;
        loop {
            let directory = self.convention.directory(Directory::clone);
            let response = respond(&directory, &self.hosts, &request)?;
            self.check_stop(&directory, &response, &options, has_aborted).await?;
            let (attempt, announcement) = match response {
                Response::Abort(_) if has_aborted => return Err(Denied::RollingOut(name.clone()).into()),
                Response::Abort(attempt) => {
                    let record = &directory.deployments()[name];
                    let running = record.rollout.clone().unwrap_or_default();
                    let warnings = self.abort_warnings(&options, attempt).await;
                    let is_reverted = options.dry_run || self.abort(name, attempt, &request.by).await?;
                    has_aborted = true;
                    // `--force` replaces a rollback that is running, for example while that checks the states.
                    let is_replaced =
                        options.force && directory.running_entry(name).is_some_and(|entry| entry.terms.is_rollback);
                    if !(options.dry_run
                        || is_reverted && target == Target::Previous && !running.dry_run && !is_replaced)
                    {
                        continue;
                    }
                    let version = record.current.clone().unwrap_or_default();
                    let hosts = running.hosts.iter().map(|host| host.node).collect();
                    let verb = if options.dry_run { "would be" } else { "is" };
                    let changes = vec![format!("the rollout of version {} {verb} aborted", running.version.number)];
                    (
                        (!options.dry_run).then_some(attempt),
                        Announcement { version, hosts, changes, warnings, ..Announcement::default() },
                    )
                }
                Response::Discard(attempt) => {
                    let command = Command::Rollout { name: name.clone(), attempt, step: RolloutStep::Discard };
                    self.commit(command, |directory| {
                        directory.history_of(name).is_none_or(|history| history.stopped.is_empty())
                    })
                    .await?;
                    has_aborted = true;
                    (
                        Some(attempt),
                        Announcement {
                            changes: vec!["the stopped version is removed".to_owned()],
                            ..Announcement::default()
                        },
                    )
                }
                Response::Unchanged(announcement) => {
                    if !has_aborted {
                        self.check_runnable(name).await?;
                    }
                    (None, announcement)
                }
                Response::Running(attempt, announcement) => (Some(attempt), announcement),
                Response::Begin(attempt, rollout, terms, mut announcement) => {
                    announcement.warnings.extend(warning);
                    self.begin(name, attempt, rollout, terms).await?;
                    return Ok(self.reply(name, Some(attempt), &announcement, false));
                }
            };
            return Ok(self.reply(name, attempt, &announcement, has_aborted));
        }
    }

    /// Refuses to report success for a current version that needs rebuilding.
    async fn check_runnable(&self, name: &str) -> Result<(), Refusal> {
        let deployments = report::list(self.convention.clone()).await?;
        let mut hosts = deployments.iter().filter(|deployment| deployment.name == name).flat_map(|found| &found.hosts);
        match hosts.find(|host| host.state == DeploymentHost::NEEDS_REBUILDING) {
            Some(host) => Err(Refusal::new(Reason::StartFailed, format!("{name}: {}", host.detail))),
            None => Ok(()),
        }
    }

    /// Checks that the running version can be stopped. The rollback that completes an abort always proceeds.
    async fn check_stop(
        &self,
        directory: &Directory,
        response: &Response,
        options: &DeployRequest,
        has_aborted: bool,
    ) -> Result<(), Refusal> {
        let discards_unsaved = options.discard_unsaved || options.force || has_aborted;
        let attempt = match response {
            _ if options.dry_run && discards_unsaved => return Ok(()),
            Response::Begin(attempt, ..) => Some(*attempt),
            // The command is repeated in order to release a blocked host.
            _ if options.discard_unsaved => directory.deployments().get(&options.name).map(|record| record.attempts),
            _ => return Ok(()),
        };
        let scope = StopScope::Deployment(options.name.clone(), attempt);
        let stop = PlannedStop { scope, discards_unsaved, is_final: false, grace_ms: options.grace_ms };
        stops::check(stop, self.convention.clone()).await.map(drop)
    }

    /// An abort proceeds although actors cannot be saved, so it names them.
    async fn abort_warnings(&self, options: &DeployRequest, attempt: u64) -> Vec<String> {
        let scope = StopScope::Deployment(options.name.clone(), Some(attempt));
        let stop = PlannedStop {
            scope,
            discards_unsaved: options.discard_unsaved && !options.dry_run,
            is_final: false,
            grace_ms: options.grace_ms,
        };
        let warn =
            |cause| format!("DATA LOSS: {cause}. If the actor runs in the aborted version, it loses those changes");
        stops::causes(&stop, self.convention.clone()).await.into_iter().map(warn).collect()
    }

    async fn begin(
        &self,
        name: &str,
        attempt: u64,
        rollout: Box<RolloutRecord>,
        terms: RolloutTerms,
    ) -> Result<(), Refusal> {
        let command = Command::Rollout { name: name.to_owned(), attempt, step: RolloutStep::Begin(rollout, terms) };
        self.commit(command, |directory| {
            directory.deployments().get(name).is_some_and(|record| record.attempts >= attempt)
        })
        .await
    }

    /// Aborts a rollout. Returns whether that has reverted every host, so that no further rollout is needed.
    async fn abort(&self, name: &str, attempt: u64, by: &str) -> Result<bool, Refusal> {
        let before = self
            .convention
            .directory(|directory| directory.deployments().get(name).and_then(|record| record.current.clone()));
        let command = Command::Rollout { name: name.to_owned(), attempt, step: RolloutStep::Abort(by.to_owned()) };
        let has_ended = |directory: &Directory| {
            directory.deployments().get(name).is_none_or(|record| record.attempts > attempt || record.rollout.is_none())
        };
        self.commit(command, has_ended).await?;
        // The rollout may also have finished just before the command.
        Ok(self.convention.directory(|directory| {
            directory.deployments().get(name).and_then(|record| record.current.clone()) == before
                && directory.history_of(name).is_none_or(|history| history.stopped.is_empty())
        }))
    }

    /// Proposes a command and waits until this agent's view includes it, because the caller reads that view next.
    async fn commit(&self, command: Command, is_applied: impl Fn(&Directory) -> bool) -> Result<(), Refusal> {
        let mut changes = self.convention.changes();
        self.convention.propose(command).await?;
        let caught_up = async { while !self.convention.directory(&is_applied) && changes.changed().await.is_ok() {} };
        drop(timeout(CATCH_UP, caught_up).await);
        Ok(())
    }

    fn reply(&self, name: &str, attempt: Option<u64>, announcement: &Announcement, aborted: bool) -> DeployReply {
        let Announcement { version, hosts, changes, anew, warnings } = announcement;
        DeployReply {
            name: name.to_owned(),
            attempt,
            version: version.number,
            build: version.build.to_string(),
            hosts: hosts.iter().map(|host| self.convention.host_name(*host)).collect(),
            changes: changes.clone(),
            anew: anew.iter().map(|(type_name, count)| (type_name.to_string(), *count)).collect_tree(),
            plan: warnings.clone(),
            aborted,
        }
    }
}

//! Checks a staged version: its types belong to nobody else, and its plan is acceptable under the operator's terms.

use super::{schemas::SchemaFile, trials::StateTrials};
use crate::{
    questions::WorkerQuestions,
    stops::{self, WorkerCheck},
};
use odeon_cluster::{
    Directory, Liveness,
    directory::Command,
    rollout::{Plan, RemovedTypes, RenameRule, RolloutDuty, StateScan, WorkerSchema},
    states::ListedState,
    workflow::overflow::with_all_messages,
};
use odeon_convention::{ConventionHandle, ProposeError};
use odeon_protocol::{
    WorkerId,
    control::{FromAgent, Refusal, ToAgent, TypeInfo},
    deployment::RolloutStage,
    failure_detail::TYPE_OWNED,
    limits::STOP_GRACE,
    order::HostPlan,
    rollout::{PlanItem, RolloutStep, Severity},
    state::StateSave,
};
use odeon_router::RouterHandle;
use odeon_store::StateKeeper;
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    task::yield_now,
    time::{Instant, timeout},
};

/// The running version gets less time to answer than the new one, because a hung worker must not delay its replacement.
const OLD_WORKER_TIMEOUT: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The scan lets other tasks run after this many names or states.
const CHECKS_PER_TURN: usize = 256;

/// Why a rollout must not proceed on this host.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReviewError {
    #[error("the new version's worker has exited")]
    WorkerExited,
    #[error("its types are provided by the --worker {}, which also has the type {other}. Deploy a build with all of them", .path.display())]
    WorkerHasOtherType { path: PathBuf, other: String },
    #[error("the type {0} is provided by a worker inside the agent, which cannot be replaced")]
    TypeIsEmbedded(String),
    #[error("the type {name} {TYPE_OWNED}{owner}")]
    TypeIsOwned { name: String, owner: String },
    #[error(
        "the type {name} is provided by a --worker on host {host}, where this version does not run. Stop that worker first \
         (see `odeon workers`)"
    )]
    TypeRunsElsewhere { name: String, host: String },
    #[error("the new version did not describe its types")]
    NotDescribed,
    #[error("the stored states cannot be read: {0}. In an emergency, --force skips this check")]
    StatesUnreadable(Refusal),
    /// The plan is not acceptable under the operator's terms.
    #[error("{0}")]
    PlanRefused(String),
    #[error(transparent)]
    NotRecorded(ProposeError),
}

/// What the latest review of a deployment shows to operators.
#[derive(Default)]
pub(crate) struct ReviewState {
    pub(crate) progress: Option<String>,
    pub(crate) plan: Option<HostPlan>,
}

/// A worker that takes part in a review.
#[derive(Clone)]
pub(crate) struct Reviewed {
    /// Its process, if it is running.
    pub(crate) worker: Option<WorkerId>,
    pub(crate) types: Vec<TypeInfo>,
    /// Its schema, if an earlier review has asked for it.
    pub(crate) schema: Option<Arc<WorkerSchema>>,
}

/// One review.
pub(crate) struct Review {
    pub(crate) convention: ConventionHandle,
    pub(crate) router: RouterHandle,
    pub(crate) states: StateKeeper,
    pub(crate) questions: WorkerQuestions,
    pub(crate) schemas: SchemaFile,
    pub(crate) state: Arc<Mutex<ReviewState>>,
    pub(crate) name: String,
    pub(crate) duty: RolloutDuty,
    /// The number of the current version, if it needs rebuilding. The new one is then reviewed like a first version.
    pub(crate) outdated: Option<u64>,
    pub(crate) new: Reviewed,
    /// The offered version, or the workers from `--worker` that the new version replaces.
    pub(crate) old: Vec<Reviewed>,
    /// Notes about this host's workers and actors.
    pub(crate) notes: Vec<String>,
    /// The check of the old workers, and whether they may lose the changes that they cannot save.
    pub(crate) unsaved: WorkerCheck,
    pub(crate) discards_unsaved: bool,
}

impl Review {
    /// Returns the new version's schema, or why the rollout must not proceed.
    pub(crate) async fn run(self) -> Result<Arc<WorkerSchema>, ReviewError> {
        *self.state.lock() = ReviewState::default();
        let directory = self.convention.directory(Directory::without_secrets);
        self.check_owners(&directory)?;
        let new = self.schema(&self.new, STOP_GRACE).await.ok_or(ReviewError::NotDescribed)?;
        let mut old = None;
        for worker in &self.old {
            if let Some(schema) = self.schema(worker, OLD_WORKER_TIMEOUT).await {
                old.get_or_insert_with(WorkerSchema::default).extend(&schema);
            }
        }
        let has_version = self.outdated.is_none()
            && directory.deployments().get(&self.name).is_some_and(|record| record.current.is_some());
        let is_next_version = has_version || !self.old.is_empty();
        let rule = if is_next_version { RenameRule::AnyTypes } else { RenameRule::CompatibleTypes };
        let mut plan = old.as_ref().map(|old| Plan::compare(old, &new)).unwrap_or_default();
        self.notes.iter().for_each(|note| plan.add(Severity::Note, self.convention.name(), note));
        if self.duty.is_first {
            self.check_removed_types(&directory, &mut plan).await?;
            if old.is_none() && has_version {
                let text = "it is not running or not responding here, so this host has not compared its messages or \
                     checked that a rollback is possible";
                plan.add(
                    Severity::RollbackCondition,
                    format!("the running version on {}", self.convention.name()),
                    text,
                );
            }
        }
        if self.duty.terms.force {
            plan.add(
                Severity::Note,
                "--force",
                "no stored value is checked. An actor whose state is incompatible will not start",
            );
        } else if self.duty.is_first {
            let stopped = directory.history_of(&self.name).map_or(&[][..], |history| &history.stopped);
            // A host that has not switched cannot tell which of the stopped version's values are in use.
            let knows_states =
                stopped.is_empty() || stopped.iter().any(|(_, hosts)| hosts.contains(&self.convention.me()));
            let scan = StateScan::new(old.as_ref().filter(|_| knows_states), &new, !stopped.is_empty());
            let returning = match self.duty.terms.is_rollback {
                true => new.names().into_iter().collect(),
                false => self.schemas.records().returning(&new),
            };
            let scanned = self.scan(&directory, scan.under(rule).returning(returning).with_stored_messages()).await;
            self.state.lock().progress = None;
            scanned?.finish(&mut plan);
        }
        let unsaved = self.check_unsaved(&directory, &mut plan).await;
        let items = plan.items().map(|item| PlanItem { text: new.translate(&item.text), ..item.clone() });
        let items = items.chain(self.outdated.map(no_rollback_to)).collect();
        self.state.lock().plan = Some(HostPlan { attempt: self.duty.attempt, items });
        if let Some(why) = plan.refusal(&self.duty.terms, self.duty.no_way_back).or(unsaved) {
            self.wait_for_first_host().await;
            return Err(ReviewError::PlanRefused(new.translate(&why)));
        }
        self.record_findings(&directory, &plan, &new).await?;
        Ok(new)
    }

    /// Tells the directory what a revert has to know, and the former names of the types.
    async fn record_findings(&self, directory: &Directory, plan: &Plan, new: &WorkerSchema) -> Result<(), ReviewError> {
        let is_reversible = plan.is_reversible();
        let type_names = new.type_names();
        if directory.running_entry(&self.name).is_some() && !(is_reversible && type_names.is_empty()) {
            self.record(RolloutStep::Reviewed { is_reversible, type_names }).await?;
        }
        if plan.is_revert_lossy() {
            self.record(RolloutStep::RevertLosesValues).await?;
        }
        Ok(())
    }

    async fn record(&self, step: RolloutStep) -> Result<(), ReviewError> {
        let command = Command::Rollout { name: self.name.clone(), attempt: self.duty.attempt, step };
        self.convention.propose(command).await.map(drop).map_err(ReviewError::NotRecorded)
    }

    /// Lists the actors that cannot be saved, and returns the refusal. The command has checked that too, but it could not know
    /// which `--worker` the version replaces, and a long scan may have followed.
    async fn check_unsaved(&self, directory: &Directory, plan: &mut Plan) -> Option<String> {
        let unsaved: Vec<_> = self.unsaved.run().await.iter().map(stops::describe).collect();
        for text in &unsaved {
            plan.add(Severity::Note, self.convention.name(), format!("{text}. The rollout would lose those changes"));
        }
        let is_dry_run = directory.deployments().get(&self.name)?.rollout.as_ref()?.dry_run;
        let refused = unsaved.first().filter(|_| !(self.discards_unsaved || is_dry_run))?;
        Some(format!("{refused}. {}", stops::REMEDY))
    }

    /// Lets the first host refuse first, because only its plan covers the stored states.
    async fn wait_for_first_host(&self) {
        let mut changes = self.convention.changes();
        let is_checking = |directory: &Directory| {
            let record = directory.deployments().get(&self.name).filter(|record| record.attempts == self.duty.attempt);
            record
                .and_then(|record| record.rollout.as_ref()?.hosts.first())
                .is_some_and(|first| first.stage == RolloutStage::Preparing)
        };
        while !self.duty.is_first && self.convention.directory(is_checking) && changes.changed().await.is_ok() {}
    }

    /// Checks that no other deployment has the types, and no `--worker` on a host that takes no part in the rollout.
    fn check_owners(&self, directory: &Directory) -> Result<(), ReviewError> {
        let record = directory.deployments().get(&self.name).cloned().unwrap_or_default();
        let takes_part = |node| record.rollout.iter().flat_map(|rollout| &rollout.hosts).any(|host| host.node == node);
        let mut hosts = self.convention.hosts();
        hosts.retain(|host| host.liveness == Liveness::Up && !takes_part(host.node));
        for TypeInfo { name, .. } in self.new.types.iter().filter(|info| !record.types.contains_key(&info.name)) {
            if let Some(owner) = directory.owner_of(name).filter(|owner| *owner != self.name) {
                return Err(ReviewError::TypeIsOwned { name: name.clone(), owner: owner.to_owned() });
            }
            if let Some(host) = hosts.iter().find(|host| host.types.contains(&**name)) {
                return Err(ReviewError::TypeRunsElsewhere { name: name.clone(), host: host.name.clone() });
            }
        }
        Ok(())
    }

    async fn check_removed_types(&self, directory: &Directory, plan: &mut Plan) -> Result<(), ReviewError> {
        let mut removed = RemovedTypes::new(directory, &self.name, &self.new.types);
        if removed.needs_states() && !self.duty.terms.force {
            let mut pages = self.states.all_pages(false);
            while let Some(states) = pages.next().await.map_err(ReviewError::StatesUnreadable)? {
                states.iter().for_each(|listed| removed.check_state(&listed.save));
            }
        }
        removed.finish(plan);
        Ok(())
    }

    async fn scan<'a>(&self, directory: &Directory, mut scan: StateScan<'a>) -> Result<StateScan<'a>, ReviewError> {
        let names: Vec<_> = directory.names().collect();
        for records in names.chunks(CHECKS_PER_TURN) {
            records.iter().for_each(|record| {
                scan.check_args(&record.name, &record.declaration.type_name, &record.declaration.args)
            });
            yield_now().await;
        }
        if !scan.needs_states() || self.states.is_unused() {
            return Ok(scan);
        }
        let replicas = self.states.status().await.map(|store| store.replicas).unwrap_or_default();
        let total = replicas.iter().map(|replica| replica.states).max();
        let trials =
            StateTrials { router: self.router.clone(), questions: self.questions.clone(), worker: self.new.worker };
        let mut pages = self.states.all_pages(true);
        let mut count = 0;
        let mut reported = Instant::now() - PROGRESS_INTERVAL;
        while let Some(states) = pages.next().await.map_err(ReviewError::StatesUnreadable)? {
            check_page(&self.states, &states, |save, state| scan.check_state(&save.name, &save.type_name, state))
                .await
                .map_err(ReviewError::StatesUnreadable)?;
            let tried = trials.of_page(&states, |type_name, state| scan.needs_trial(type_name, state)).await;
            for (save, state, trial) in tried.map_err(ReviewError::StatesUnreadable)? {
                scan.add_trial(&save.name, &save.type_name, state, trial);
            }
            for ListedState { save, .. } in &states {
                if let Some((pages, state)) = self.states.pages_of(save) {
                    self.state.lock().progress =
                        Some(format!("{}, and the tables of {}", progress(count, total), save.name));
                    scan.check_tables(&pages, state).await.map_err(ReviewError::StatesUnreadable)?;
                }
            }
            count += states.len() as u64;
            let is_running = |directory: &Directory| {
                directory
                    .deployments()
                    .get(&self.name)
                    .is_some_and(|record| record.attempts == self.duty.attempt && record.rollout.is_some())
            };
            if !self.convention.directory(is_running) {
                break;
            }
            if reported.elapsed() >= PROGRESS_INTERVAL {
                self.state.lock().progress = Some(progress(count, total));
                reported = Instant::now();
            }
        }
        Ok(scan)
    }

    async fn schema(&self, worker: &Reviewed, within: Duration) -> Option<Arc<WorkerSchema>> {
        if worker.schema.is_some() {
            return worker.schema.clone();
        }
        let ToAgent::Described { description, .. } =
            self.ask(worker, within, |request| FromAgent::Describe { request }).await?
        else {
            return None;
        };
        Some(Arc::new(WorkerSchema::new(description)))
    }

    async fn ask(
        &self,
        worker: &Reviewed,
        within: Duration,
        question: impl FnOnce(u64) -> FromAgent,
    ) -> Option<ToAgent> {
        let worker = worker.worker?;
        let (request, answer) = self.questions.open(worker);
        self.router.try_send_control(worker, &question(request)).then_some(())?;
        timeout(within, answer).await.ok()?.ok()
    }
}

/// Tells the operator that a version cannot return. This needs no flag, because the rollout does not cause it.
fn no_rollback_to(outdated: u64) -> PlanItem {
    let text = "it was built for another protocol, so it cannot run again".to_owned();
    PlanItem { severity: Severity::NoRollback, subject: format!("version {outdated}"), text }
}

/// Passes each state of a page to `check`, and lets other tasks run in between.
pub(super) async fn check_page(
    states: &StateKeeper,
    page: &[ListedState],
    mut check: impl FnMut(&StateSave, &[u8]),
) -> Result<(), Refusal> {
    for listed in page.chunks(CHECKS_PER_TURN) {
        for ListedState { save, .. } in listed {
            match states.pages_of(save) {
                Some((pages, state)) => {
                    check(save, with_all_messages(&pages, state).await?.as_deref().unwrap_or(state))
                }
                None => save.state.iter().for_each(|state| check(save, &state.0)),
            }
        }
        yield_now().await;
    }
    Ok(())
}

fn progress(count: u64, total: Option<u64>) -> String {
    const WIDTH: u64 = 20;
    let Some(total) = total.map(|total| total.max(count).max(1)) else { return format!("{count} stored states") };
    let done = (count * WIDTH / total) as usize;
    format!("[{}{}] {count} of {total} stored states", "#".repeat(done), "-".repeat(WIDTH as usize - done))
}

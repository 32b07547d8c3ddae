//! The versions of one deployment on one host. Events go in, and [`HostRollout::reconcile`] returns the actions.
//!
//! ```text
//!  Starting ─▶ Checking ─▶ Checked ─▶ Switching ─▶ Trial ─▶ Passed ─▶ Active ─▶ retiring
//!      └───────────┴──────────┴───────────┴──────────┴─────────┴─▶ Failed ─────────┘
//! ```
//!
//! A version that is not part of a rollout goes from `Starting` to `Active`.
//!
//! - **HR-1.** One version is offered at a time. The next one is running before it takes that place.
//! - **HR-2.** A host has finished its step when the moved actors have started and the trial has passed without a failure. Quiet actors
//!   become dormant during the trial, and the step waits for them too.
//! - **HR-3.** A failure counts only if the current version does not fail in the same way on any host.
//! - **HR-4.** A version that is being reverted cannot delay that for more than a few seconds.
//! - **HR-5.** A version keeps running while one of its actors cannot be saved, unless its own rollout has failed or was aborted.
//! - **HR-6.** A troupe member serves until its successor has started. A replaced version then has a grace period for its open requests.
//! - **HR-7.** A version that was built for another protocol is not started again. Its rollout fails, and otherwise the host runs nothing.
//! - **HR-8.** A named actor that has failed in a version which is then reverted starts again, without waiting for a message.

mod casualties;
mod retirement;
mod status;
#[cfg(test)]
mod tests;

pub use retirement::{Census, Evacuate};
pub use status::HostStatus;

use super::{DeployDuty, Failure, RolloutDuty, duty::START_TIMEOUT, health::FailureLog};
use casualties::Casualties;
use odeon_protocol::{
    NodeId, Serial, Time,
    deployment::{BuildId, DeployStep, DeployedTypes, RolloutStage, WorkerVersion},
    rollout::FailureMark,
};
use retirement::{Cause, Retirement};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

/// The failures that may wait for the other hosts' answers. Later ones are only counted.
const SUSPECTS_MAX: usize = 64;

/// Whether a build can be run on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BuildState {
    /// It is being fetched, and this many bytes have arrived.
    Fetching(u64),
    /// It is here.
    Ready,
    /// It cannot be fetched or run, for this reason.
    Unusable(String),
}

/// The process of a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// It has not registered yet, or it is about to be restarted.
    Starting,
    /// It has registered.
    Running,
    /// It has crashed or did not start, for this reason.
    Crashed(String),
}

/// What has happened on the host. A unit is a worker executable that the agent keeps running.
#[derive(Clone, Debug)]
pub enum RolloutEvent {
    /// The unit was started for [`RolloutAction::Launch`].
    Launched(u32, Arc<WorkerVersion>),
    /// The offered version replaces this unit, which was started with `--worker`.
    Replaces(u32),
    /// The unit's process has changed.
    Process(u32, ProcessState),
    /// A process of this version has begun to exit without being told to. Its [`RolloutEvent::Process`] follows.
    Exiting(Arc<WorkerVersion>),
    /// The unit's process was built for another protocol, as this text explains. The unit ends.
    OtherProtocol(u32, String),
    /// The unit is gone.
    Ended(u32),
    /// The result of [`RolloutAction::Check`] in this attempt.
    Checked(u32, u64, Result<DeployedTypes, String>),
    /// The result of [`RolloutAction::Evacuate`].
    Counted(u32, Census),
    /// The result of [`RolloutAction::AskForFailures`].
    OthersFailures(Vec<FailureMark>),
    /// An actor of this version begins to start.
    ActorStarting {
        /// The actor.
        serial: Serial,
        /// Its version.
        version: Arc<WorkerVersion>,
        /// Its global name, or else its address.
        label: Arc<str>,
        /// Its type.
        type_name: Arc<str>,
        /// Whether it is a member of a troupe.
        is_member: bool,
    },
    /// The actor has started, or has ended.
    ActorSettled(Serial),
    /// An actor of this version has failed.
    ActorFailed(Arc<WorkerVersion>, Failure),
    /// The actor with this global name has stopped because of such a failure.
    NameFailed(Arc<WorkerVersion>, Arc<str>),
    /// A name has moved to this version, with this downtime.
    Moved(Arc<WorkerVersion>, Duration),
    /// The last pending move from this host has finished.
    MovesFinished,
}

/// What the host has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutAction {
    /// Start a unit, and answer with [`RolloutEvent::Launched`] before the next reconciliation.
    Launch(Arc<WorkerVersion>),
    /// Compare the unit's version with the offered one.
    Check(u32),
    /// Let the unit take the new actors of its types.
    Offer(u32),
    /// Give the unit no more actors.
    Retire(u32),
    /// Move the unit's actors away, and count those that are left.
    Evacuate(u32, Evacuate),
    /// Stop the unit.
    Stop(u32),
    /// Kill the unit's processes.
    Kill(u32),
    /// Ask the other hosts how the current version has failed there.
    AskForFailures,
    /// Start the actors with these names if they are dormant.
    Wake(Vec<Arc<str>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Checking,
    Checked(DeployedTypes),
    /// Names move to it. Since this time, only those that become dormant are left in the previous version.
    Switching(Option<Time>),
    Trial(Time),
    /// It waits for the later hosts.
    Passed,
    Active,
    Failed(String),
}

/// A version that is staged or offered.
#[derive(Debug)]
struct Unit {
    version: Arc<WorkerVersion>,
    /// The rollout that it takes part in, or took part in last.
    attempt: Option<u64>,
    phase: Phase,
    is_offered: bool,
    process: ProcessState,
    /// How many names had each downtime, in milliseconds, when they moved to it.
    downtimes: BTreeMap<u64, u64>,
}

#[derive(Debug)]
struct StartingActor {
    version: Arc<WorkerVersion>,
    since: Time,
    label: Arc<str>,
    type_name: Arc<str>,
    is_member: bool,
    is_overdue: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct HostRollout {
    duty: DeployDuty,
    units: BTreeMap<u32, Unit>,
    retiring: BTreeMap<u32, Retirement>,
    starting: BTreeMap<Serial, StartingActor>,
    /// The versions of the duty that were built for another protocol, with the explanation.
    outdated: Vec<(Arc<WorkerVersion>, String)>,
    /// The one of them that this host would otherwise offer.
    withheld: Option<Arc<WorkerVersion>>,
    /// The failures of the current version on this host.
    baseline: FailureLog,
    /// The failures of the rollout's version, those of them that have not been judged, and what the other hosts have answered.
    failures: FailureLog,
    suspects: Vec<Failure>,
    others: BTreeSet<FailureMark>,
    /// The number of suspects for which the other hosts are being asked.
    asked_for: Option<usize>,
    casualties: Casualties,
}

impl HostRollout {
    /// Records an event.
    pub fn handle(&mut self, now: Time, event: RolloutEvent) {
        match event {
            RolloutEvent::Launched(id, version) => {
                let attempt = self.rollout_of(&version).map(|rollout| rollout.attempt);
                let phase = Phase::Starting;
                let process = ProcessState::Starting;
                let downtimes = BTreeMap::new();
                self.units.insert(id, Unit { version, attempt, phase, is_offered: false, process, downtimes });
            }
            RolloutEvent::Replaces(id) => {
                self.retiring.insert(id, Retirement::new(now, true, Cause::Replaced, &self.duty));
            }
            RolloutEvent::Process(id, process) => self.process_changed(id, process),
            RolloutEvent::Exiting(version) => {
                // An exit can take longer than the trial, and only then is its cause known.
                let is_on_trial = |unit: &&mut Unit| unit.version == version && unit.phase != Phase::Active;
                self.units.values_mut().filter(is_on_trial).for_each(|unit| unit.process = ProcessState::Starting);
            }
            RolloutEvent::OtherProtocol(id, why) => {
                self.outdated.extend(self.units.remove(&id).map(|unit| (unit.version, why)));
            }
            RolloutEvent::Ended(id) => drop((self.units.remove(&id), self.retiring.remove(&id))),
            RolloutEvent::Checked(id, attempt, result) => {
                if let Some(unit) = self
                    .units
                    .get_mut(&id)
                    .filter(|unit| unit.attempt == Some(attempt) && unit.phase == Phase::Checking)
                {
                    unit.phase = result.map_or_else(Phase::Failed, Phase::Checked);
                }
            }
            RolloutEvent::Counted(id, census) => self.counted(now, id, census),
            RolloutEvent::MovesFinished => self.retiring.values_mut().for_each(|unit| unit.count_soon(now)),
            RolloutEvent::OthersFailures(marks) => self.judge_suspects(marks),
            RolloutEvent::ActorStarting { serial, version, label, type_name, is_member } => {
                self.starting.insert(
                    serial,
                    StartingActor { version, since: now, label, type_name, is_member, is_overdue: false },
                );
            }
            RolloutEvent::ActorSettled(serial) => drop(self.starting.remove(&serial)),
            RolloutEvent::ActorFailed(version, failure) => self.actor_failed(&version, failure),
            RolloutEvent::NameFailed(version, name) => self.casualties.add(name, version),
            RolloutEvent::Moved(version, downtime) => {
                if let Some(unit) = self.units.values_mut().find(|unit| unit.version == version) {
                    *unit.downtimes.entry(downtime.as_millis() as u64).or_default() += 1;
                }
            }
        }
    }

    /// Takes the host's duty, and returns what it has to do now. `build` returns the state of a build, and may begin to fetch it.
    pub fn reconcile(
        &mut self,
        now: Time,
        duty: DeployDuty,
        build: impl Fn(BuildId) -> BuildState,
    ) -> Vec<RolloutAction> {
        if duty.current != self.duty.current {
            // The failures of earlier versions excuse nothing. The rollout's version has usually just become the current one.
            self.baseline = mem::take(&mut self.failures);
        }
        if duty.rollout.as_ref().map(|rollout| rollout.attempt)
            != self.duty.rollout.as_ref().map(|rollout| rollout.attempt)
        {
            (self.failures, self.suspects, self.others) = Default::default();
        }
        self.duty = duty;
        self.withhold_outdated();
        let mut actions = Vec::new();
        self.assign_roles(now, &mut actions);
        let mut missing: Vec<_> = self.duty.offered.iter().chain(&self.duty.staged).collect();
        missing.dedup();
        missing.retain(|version| self.why_outdated(version).is_none());
        missing.retain(|version| self.unit_of(version).is_none() && build(version.build) == BuildState::Ready);
        actions.extend(missing.into_iter().cloned().map(RolloutAction::Launch));
        self.time_out_starts(now);
        if !self.suspects.is_empty() && self.asked_for.is_none() {
            self.asked_for = Some(self.suspects.len());
            actions.push(RolloutAction::AskForFailures);
        }
        actions.extend(self.retiring.iter_mut().filter_map(|(id, unit)| unit.next_action(*id, now)));
        actions.extend(self.advance(now));
        actions.extend(self.wake_casualties());
        actions
    }

    /// Returns what this host has to report to the directory. It is repeated until the duty shows it.
    #[must_use]
    pub fn step(&self, me: NodeId, build: impl Fn(BuildId) -> BuildState) -> Option<DeployStep> {
        let rollout = self.duty.rollout.as_ref()?;
        if let Some(why) = self.why_outdated(&rollout.version) {
            return Some(DeployStep::Failed(format!("version {} needs rebuilding: {why}", rollout.version.number)));
        }
        let Some((_, unit)) = self.unit_of(&rollout.version) else {
            let BuildState::Unusable(why) = build(rollout.version.build) else { return None };
            return Some(DeployStep::Failed(why));
        };
        match (&unit.phase, rollout.stage) {
            (Phase::Failed(why), _) => Some(DeployStep::Failed(why.clone())),
            _ if unit.process != ProcessState::Running => None,
            (Phase::Checked(types), RolloutStage::Preparing) => Some(DeployStep::Checked(me, types.clone())),
            (Phase::Passed, RolloutStage::Checked) => Some(DeployStep::Done(me)),
            _ => None,
        }
    }

    /// Returns the duty of the last reconciliation.
    #[must_use]
    pub const fn duty(&self) -> &DeployDuty {
        &self.duty
    }

    /// Returns the unit that takes the new actors.
    #[must_use]
    pub fn offered(&self) -> Option<u32> {
        self.units.iter().find(|(_, unit)| unit.is_offered).map(|(id, _)| *id)
    }

    /// Returns every unit, including those that retire.
    pub fn unit_ids(&self) -> impl Iterator<Item = u32> {
        self.units.keys().chain(self.retiring.keys()).copied()
    }

    /// Returns since when an actor has been starting.
    #[must_use]
    pub fn starting_since(&self, serial: Serial) -> Option<Time> {
        self.starting.get(&serial).map(|actor| actor.since)
    }

    /// Returns the failures of the current version on this host.
    #[must_use]
    pub fn known_failures(&self) -> Vec<FailureMark> {
        self.baseline.marks().collect()
    }

    /// Returns the number of the version that this host cannot offer because of its protocol, and the explanation.
    #[must_use]
    pub fn needs_rebuilding(&self) -> Option<(u64, &str)> {
        let version = self.withheld.as_ref()?;
        Some((version.number, self.why_outdated(version)?))
    }

    fn why_outdated(&self, version: &Arc<WorkerVersion>) -> Option<&str> {
        self.outdated.iter().find(|(outdated, _)| outdated == version).map(|(_, why)| &**why)
    }

    /// Removes an outdated version from the duty, so that the host behaves as before a first rollout (HR-7).
    fn withhold_outdated(&mut self) {
        let DeployDuty { current, offered, staged, .. } = &mut self.duty;
        self.outdated
            .retain(|(version, _)| current.iter().chain(&*offered).chain(&*staged).any(|named| named == version));
        self.withheld = offered.take_if(|offered| self.outdated.iter().any(|(version, _)| version == offered));
    }

    fn unit_of(&self, version: &Arc<WorkerVersion>) -> Option<(u32, &Unit)> {
        self.units.iter().find(|(_, unit)| unit.version == *version).map(|(id, unit)| (*id, unit))
    }

    fn rollout_of(&self, version: &Arc<WorkerVersion>) -> Option<&RolloutDuty> {
        self.duty.rollout.as_ref().filter(|rollout| rollout.version == *version)
    }

    /// Returns whether the earlier versions have ended, or run only anonymous actors.
    fn has_switched(&self) -> bool {
        self.retiring.values().all(Retirement::has_handed_over)
    }

    fn counted(&mut self, now: Time, id: u32, census: Census) {
        let Some(retirement) = self.retiring.get_mut(&id) else { return };
        let has_late_moves = retirement.has_late_moves(census);
        retirement.counted(now, census);
        if has_late_moves {
            self.repeat_trial();
        }
    }

    /// Makes the trial cover the actors that have started in the new version instead of becoming dormant.
    fn repeat_trial(&mut self) {
        let has_begun = |unit: &&mut Unit| matches!(unit.phase, Phase::Switching(_) | Phase::Trial(_));
        self.units.values_mut().filter(has_begun).for_each(|unit| unit.phase = Phase::Switching(None));
    }

    fn process_changed(&mut self, id: u32, process: ProcessState) {
        if let Some(retirement) = self.retiring.get_mut(&id) {
            retirement.process_changed(process == ProcessState::Running);
            if retirement.names() > 0 {
                self.repeat_trial();
            }
            return;
        }
        let Some(unit) = self.units.get_mut(&id) else { return };
        if let (ProcessState::Crashed(why), false) = (&process, matches!(unit.phase, Phase::Active | Phase::Failed(_)))
        {
            unit.phase = Phase::Failed(why.clone());
        }
        unit.process = process;
    }

    /// Offers the version that the duty names, and retires those that it does not name (HR-1).
    fn assign_roles(&mut self, now: Time, actions: &mut Vec<RolloutAction>) {
        let DeployDuty { offered, staged, rollout, .. } = &self.duty;
        let next = offered.as_ref().and_then(|version| self.unit_of(version));
        let next = next.filter(|(_, unit)| unit.process == ProcessState::Running).map(|(id, _)| id);
        let is_obsolete = |unit: &Unit| match unit.is_offered {
            _ if Some(&unit.version) == offered.as_ref() => false,
            true => next.is_some() || offered.is_none(),
            false => {
                Some(&unit.version) != staged.as_ref()
                    || unit.attempt != rollout.as_ref().map(|rollout| rollout.attempt)
            }
        };
        for (id, unit) in self.units.extract_if(.., |_, unit| is_obsolete(unit)) {
            let cause = match rollout {
                _ if unit.phase != Phase::Active => Cause::Abandoned,
                Some(rollout) if rollout.terms.is_rollback => Cause::RolledBack,
                _ => Cause::Replaced,
            };
            self.retiring.insert(id, Retirement::new(now, unit.process == ProcessState::Running, cause, &self.duty));
            actions.push(RolloutAction::Retire(id));
        }
        for (id, unit) in &mut self.units {
            if next == Some(*id) && !mem::replace(&mut unit.is_offered, true) {
                actions.push(RolloutAction::Offer(*id));
            }
            match rollout.as_ref().filter(|rollout| rollout.version == unit.version) {
                // A version that is already running is checked again when a new rollout names it.
                Some(rollout) if unit.attempt != Some(rollout.attempt) => {
                    unit.attempt = Some(rollout.attempt);
                    unit.phase = Phase::Starting;
                }
                None if next == Some(*id) => unit.phase = Phase::Active,
                _ => {}
            }
        }
    }

    /// Takes the rollout's version to its next phase (HR-2).
    fn advance(&mut self, now: Time) -> Option<RolloutAction> {
        let rollout = self.duty.rollout.as_ref()?;
        let has_moved = self.retiring.values().all(Retirement::only_releases);
        let has_released = self.retiring.values().all(|retirement| retirement.names() == 0);
        let (id, unit) = self
            .units
            .iter_mut()
            .find(|(_, unit)| unit.version == rollout.version && unit.process == ProcessState::Running)?;
        let has_started = |until: Time| {
            let is_awaited =
                |actor: &StartingActor| actor.version == rollout.version && actor.since <= until && !actor.is_overdue;
            rollout.terms.force || self.suspects.is_empty() && !self.starting.values().any(is_awaited)
        };
        loop {
            unit.phase = match unit.phase {
                Phase::Starting if rollout.stage == RolloutStage::Preparing => {
                    unit.phase = Phase::Checking;
                    return Some(RolloutAction::Check(*id));
                }
                Phase::Starting | Phase::Checked(_) if unit.is_offered && self.duty.staged.is_none() => {
                    Phase::Switching(None)
                }
                Phase::Switching(None) if has_moved => Phase::Switching(Some(now)),
                Phase::Switching(Some(since)) if has_started(since) => Phase::Trial(now + rollout.trial),
                Phase::Trial(until) if now >= until && has_released && has_started(until) => Phase::Passed,
                _ => return None,
            };
        }
    }

    /// See HR-8.
    fn wake_casualties(&mut self) -> Option<RolloutAction> {
        if let Some(current) = &self.duty.current {
            self.casualties.forget_in(current);
        }
        let offered = self.units.values().find(|unit| unit.is_offered)?;
        let names = self.casualties.take_for(&offered.version);
        (!names.is_empty()).then_some(RolloutAction::Wake(names))
    }

    fn time_out_starts(&mut self, now: Time) {
        let timeout = self.duty.rollout.as_ref().map_or(START_TIMEOUT, |rollout| rollout.start_timeout);
        let timeout = |actor: &StartingActor| if actor.is_member { self.duty.member_start_timeout() } else { timeout };
        let mut overdue = Vec::new();
        for actor in
            self.starting.values_mut().filter(|actor| !actor.is_overdue && now.since(actor.since) >= timeout(actor))
        {
            actor.is_overdue = true;
            let cause = format!(
                "has not started after {} s. If its start is meant to take longer, pass a longer {}",
                timeout(actor).as_secs(),
                if actor.is_member { "--grace" } else { "--trial" }
            );
            overdue.push((actor.version.clone(), Failure::new(&actor.label, &actor.type_name, &cause)));
        }
        overdue.into_iter().for_each(|(version, failure)| self.actor_failed(&version, failure));
    }

    fn actor_failed(&mut self, version: &Arc<WorkerVersion>, failure: Failure) {
        if self.duty.current.as_ref() == Some(version) {
            return self.baseline.add(failure.mark);
        }
        if self.rollout_of(version).is_some_and(|rollout| !rollout.terms.force) {
            self.failures.add(failure.mark);
            if !self.is_excused(failure.mark) && self.suspects.len() < SUSPECTS_MAX {
                self.suspects.push(failure);
            }
        }
    }

    fn is_excused(&self, mark: FailureMark) -> bool {
        self.failures.is_excused(mark, &self.baseline.marks().chain(self.others.iter().copied()).collect())
    }

    /// Fails the rollout's version unless the current one fails in the same ways (HR-3).
    fn judge_suspects(&mut self, others: Vec<FailureMark>) {
        self.others.extend(others);
        let count = self.asked_for.take().unwrap_or(0).min(self.suspects.len());
        let judged: Vec<_> = self.suspects.drain(..count).collect();
        let Some(failure) = judged.into_iter().find(|failure| !self.is_excused(failure.mark)) else { return };
        let version = self.duty.rollout.as_ref().map(|rollout| &rollout.version);
        if let Some(unit) = self
            .units
            .values_mut()
            .find(|unit| Some(&unit.version) == version && !matches!(unit.phase, Phase::Failed(_)))
        {
            unit.phase = Phase::Failed(failure.text);
        }
    }
}

//! The history of each deployment, and aborting a rollout.
//!
//! An abort reverts the hosts that have switched. If the current version might not read what they have written, they keep the new
//! version instead. A later rollout of the current version then checks the stored states before it reverts them.

use super::{Change, Decision, Denied, Directory, names::check_size, reverts::keep_switched};
use odeon_protocol::{
    control::encode,
    deployment::{BuildId, DeployStep, DeploymentRecord, RolloutRecord},
    limits::{DEPLOY_STEP_BYTES_MAX, HISTORY_BUILDS_MAX, HISTORY_BYTES_MAX, HISTORY_ENTRIES_MAX},
    rollout::{DeploymentHistory, HistoryEntry, Revert, RolloutOutcome, RolloutStep, RolloutTerms},
};
use std::sync::Arc;

/// The history keeps this much of the reason for a failure.
const WHY_BYTES: usize = 300;
/// A deployment that never had a version is removed when another rollout begins at least this much later.
const FAILED_KEPT_SECONDS: u64 = 600;

impl Directory {
    /// Returns the history of a deployment. There is none until a rollout begins with every host upgraded.
    #[must_use]
    pub fn history_of(&self, name: &str) -> Option<&DeploymentHistory> {
        self.state.histories.get(name).map(|history| &**history)
    }

    /// Returns the entry of the running rollout.
    #[must_use]
    pub fn running_entry(&self, name: &str) -> Option<&HistoryEntry> {
        self.history_of(name)?.entries.last().filter(|entry| entry.outcome == RolloutOutcome::Running)
    }

    /// Returns whether the running rollout, or else the last one, is a dry run. Only a dry run ends without an entry in the history.
    #[must_use]
    pub fn is_last_rollout_dry(&self, name: &str) -> bool {
        let Some(record) = self.deployments().get(name) else { return false };
        let lacks_entry =
            |history: &DeploymentHistory| history.entries.last().is_none_or(|entry| entry.attempt != record.attempts);
        record
            .rollout
            .as_ref()
            .map_or_else(|| self.history_of(name).is_some_and(lacks_entry), |rollout| rollout.dry_run)
    }

    /// Returns the name under which a type, or a global name that begins with a type, is stored. It differs for a renamed type.
    #[must_use]
    pub fn stored_name(&self, name: &str) -> Option<String> {
        let (type_name, key) = name.split_at(name.find('/').unwrap_or(name.len()));
        let stored = self.state.histories.values().find_map(|history| history.type_names.get(type_name))?;
        (self.owner_of(type_name).is_none() && self.name(name).is_none()).then(|| format!("{stored}{key}"))
    }

    /// Returns the builds that hosts run, and those to which a plain rollback returns.
    #[must_use]
    pub fn needed_builds(&self) -> Vec<BuildId> {
        let declared = self.deployments().values().flat_map(|record| {
            record.current.iter().chain(&record.previous).chain(record.rollout.iter().map(|rollout| &rollout.version))
        });
        let stopped =
            self.state.histories.values().flat_map(|history| history.stopped.iter().map(|(version, _)| version));
        declared.chain(stopped).map(|version| version.build).collect()
    }

    /// Returns the builds of the most recent versions of each deployment.
    #[must_use]
    pub fn recent_builds(&self) -> Vec<BuildId> {
        let recent = |history: &Arc<DeploymentHistory>| {
            let mut builds = Vec::new();
            for entry in history.entries.iter().rev() {
                let has_run = matches!(entry.outcome, RolloutOutcome::Deployed | RolloutOutcome::RolledBack);
                if has_run && builds.len() < HISTORY_BUILDS_MAX && !builds.contains(&entry.version.build) {
                    builds.push(entry.version.build);
                }
            }
            builds
        };
        self.state.histories.values().flat_map(recent).collect()
    }

    pub(super) fn change_rollout(&self, name: &str, attempt: u64, step: &RolloutStep) -> Result<Decision, Denied> {
        check_size("the deployment", encode(step).len(), DEPLOY_STEP_BYTES_MAX)?;
        let mut history = self.history_of(name).cloned().unwrap_or_default();
        let mut record = self.deployments().get(name).map(|record| (**record).clone()).unwrap_or_default();
        let running = record.rollout.clone().filter(|_| record.attempts == attempt);
        match (step, running) {
            (RolloutStep::Begin(rollout, terms), _) => return self.begin_rollout(name, attempt, rollout, terms),
            (RolloutStep::Discard, None) if record.attempts == attempt && record.current.is_none() => {
                history.stopped.clear()
            }
            (RolloutStep::Discard, _) | (_, None) => return Ok(Decision::done(Vec::new())),
            (RolloutStep::Reviewed { is_reversible, type_names }, Some(rollout)) => {
                if !is_reversible {
                    note_revert(&mut history, attempt, Revert::NeedsCheck);
                }
                if !rollout.dry_run {
                    history.type_names.extend(type_names.clone());
                }
            }
            (RolloutStep::RevertLosesValues, Some(_)) => note_revert(&mut history, attempt, Revert::LosesValues),
            (RolloutStep::Abort(by), Some(rollout)) => {
                abort(&mut history, attempt, &rollout, by);
                record.rollout = None;
                record.error = Some(format!("the rollout was aborted by {by}"));
            }
        }
        Ok(self.change_deployment(name, record, Some(history)))
    }

    fn begin_rollout(
        &self,
        name: &str,
        attempt: u64,
        rollout: &RolloutRecord,
        terms: &RolloutTerms,
    ) -> Result<Decision, Denied> {
        let record = self.record_after(name, attempt, &DeployStep::Begin(rollout.clone().into()))?.unwrap_or_default();
        let mut history = self.history_of(name).cloned().unwrap_or_default();
        if history.entries.last().is_some_and(|entry| entry.attempt == attempt) {
            return Ok(Decision::done(Vec::new()));
        }
        // These versions were deployed before every host was upgraded.
        for version in record.previous.iter().chain(&record.current).filter(|_| self.history_of(name).is_none()) {
            history.entries.push(HistoryEntry {
                version: version.clone(),
                outcome: RolloutOutcome::Deployed,
                ..HistoryEntry::default()
            });
        }
        history.entries.push(HistoryEntry {
            attempt,
            version: rollout.version.clone(),
            terms: terms.clone(),
            ..HistoryEntry::default()
        });
        if !rollout.dry_run {
            trim(&mut history.entries, &record);
        }
        let mut decision = self.change_deployment(name, record, Some(history));
        for other in self.deployments().keys().filter(|other| *other != name && self.is_abandoned(other, terms.time)) {
            decision.changes.extend([Change::Deployment(other.clone(), None), Change::History(other.clone(), None)]);
        }
        Ok(decision)
    }

    /// Returns whether a deployment has never had a version, for example because its name was mistyped.
    fn is_abandoned(&self, name: &str, now: u64) -> bool {
        let is_unused =
            self.deployments().get(name).is_some_and(|record| record.current.is_none() && record.rollout.is_none());
        let is_recent = |history: &DeploymentHistory| {
            !history.stopped.is_empty()
                || history.entries.last().is_some_and(|entry| entry.terms.time + FAILED_KEPT_SECONDS > now)
        };
        is_unused && !self.history_of(name).is_some_and(is_recent)
    }

    /// Returns the history with the outcome of a rollout that this record ends.
    pub(super) fn history_after(&self, name: &str, after: &DeploymentRecord) -> Option<DeploymentHistory> {
        let before = self.deployments().get(name)?;
        let mut history = self.history_of(name)?.clone();
        let ended = before.rollout.as_ref().filter(|_| after.rollout.is_none())?;
        let mut entry = history.entries.pop_if(|entry| entry.attempt == before.attempts)?;
        if ended.dry_run {
            return Some(history);
        }
        entry.outcome = match &after.error {
            Some(why) if after.current == before.current => {
                RolloutOutcome::Failed(why[..why.floor_char_boundary(WHY_BYTES)].to_owned())
            }
            _ => RolloutOutcome::Deployed,
        };
        if entry.outcome == RolloutOutcome::Deployed {
            history.stopped.clear();
            let is_replaced = |old: &&mut HistoryEntry| {
                old.outcome == RolloutOutcome::Deployed && Some(&old.version) == before.current.as_ref()
            };
            if entry.terms.is_rollback && after.current != before.current {
                history.entries.iter_mut().filter(is_replaced).for_each(|old| old.outcome = RolloutOutcome::RolledBack);
            }
        }
        history.entries.push(entry);
        Some(history)
    }

    /// Returns the changes that lead to this record and history.
    pub(super) fn change_deployment(
        &self,
        name: &str,
        record: DeploymentRecord,
        history: Option<DeploymentHistory>,
    ) -> Decision {
        let is_same =
            self.deployments().get(name).map_or(record == DeploymentRecord::default(), |known| **known == record);
        let record = (!is_same).then(|| Change::Deployment(name.to_owned(), Some(Arc::new(record))));
        let history = history.filter(|history| self.history_of(name) != Some(history));
        Decision::done(
            record
                .into_iter()
                .chain(history.map(|history| Change::History(name.to_owned(), Some(history.into()))))
                .collect(),
        )
    }
}

/// Applies the limits of the history. Failed rollouts go first, and the versions that a plain rollback needs always stay.
pub(super) fn trim(entries: &mut Vec<HistoryEntry>, record: &DeploymentRecord) {
    let is_failed =
        |entry: &HistoryEntry| matches!(entry.outcome, RolloutOutcome::Failed(_) | RolloutOutcome::Aborted(_));
    let is_needed = |entry: &HistoryEntry| {
        let is_kept = record.current.iter().chain(&record.previous).any(|version| *version == entry.version);
        entry.outcome == RolloutOutcome::Running || is_kept && !is_failed(entry)
    };
    while entries.len() > HISTORY_ENTRIES_MAX || encode(entries).len() > HISTORY_BYTES_MAX {
        let old_failure = entries[..entries.len() / 2].iter().position(is_failed);
        let is_repeated =
            |at: usize| entries[at + 1..].iter().any(|later| is_needed(later) && later.version == entries[at].version);
        let Some(at) =
            old_failure.or_else(|| (0..entries.len()).find(|at| !is_needed(&entries[*at]) || is_repeated(*at)))
        else {
            return;
        };
        entries.remove(at);
    }
}

fn note_revert(history: &mut DeploymentHistory, attempt: u64, revert: Revert) {
    if let Some(entry) = history.entries.last_mut().filter(|entry| entry.attempt == attempt) {
        entry.revert = entry.revert.max(revert);
    }
}

fn abort(history: &mut DeploymentHistory, attempt: u64, rollout: &RolloutRecord, by: &str) {
    let entry = history.entries.pop_if(|entry| entry.attempt == attempt);
    if rollout.dry_run {
        return;
    }
    let mut entry =
        entry.unwrap_or_else(|| HistoryEntry { attempt, version: rollout.version.clone(), ..HistoryEntry::default() });
    entry.outcome = RolloutOutcome::Aborted(by.to_owned());
    if (rollout.no_way_back || entry.revert != Revert::Safe) && keep_switched(history, rollout, &entry.terms) {
        entry.outcome = RolloutOutcome::Stopped(by.to_owned());
    }
    history.entries.push(entry);
}

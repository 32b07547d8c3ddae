//! What follows a failed rollout if a revert would lose values that its version has stored.
//!
//! The hosts that have switched keep that version, and a rollback begins in the same step. It checks the stored states like any other
//! rollback, so it is refused if one of them is affected.

use super::{Directory, all_are};
use crate::{
    HostView,
    rollout::{DeployDuty, has_switched},
};
use odeon_protocol::{
    NodeId,
    deployment::{DeploymentRecord, RolloutHost, RolloutRecord, RolloutStage, WorkerVersion},
    rollout::{DeploymentHistory, HistoryEntry, Revert, RolloutOutcome, RolloutTerms},
};

/// Takes the place of the operator in the terms of such a rollback. An operator's name always has that of a host.
const AUTOMATIC: &str = "(automatic)";

/// Lets the hosts that have switched keep the version of a rollout that ends. Returns whether there are any.
pub(super) fn keep_switched(history: &mut DeploymentHistory, rollout: &RolloutRecord, terms: &RolloutTerms) -> bool {
    let switched = (0..rollout.hosts.len()).filter(|at| has_switched(rollout, terms, *at));
    let switched: Vec<_> = switched.map(|at| rollout.hosts[at].node).collect();
    if switched.is_empty() {
        return false;
    }
    history.stopped.retain_mut(|(_, hosts)| {
        hosts.retain(|host| !switched.contains(host));
        !hosts.is_empty()
    });
    history.stopped.push((rollout.version.clone(), switched));
    true
}

const fn accepts_loss(terms: &RolloutTerms) -> bool {
    terms.allow_data_loss || terms.force
}

impl Directory {
    /// Returns whether any rollout is running or has stopped.
    #[must_use]
    pub fn has_unfinished_rollout(&self) -> bool {
        let has_stopped = |name: &str| self.history_of(name).is_some_and(|history| !history.stopped.is_empty());
        self.deployments().iter().any(|(name, record)| record.rollout.is_some() || has_stopped(name))
    }

    /// Returns the hosts whose version could lose values that `writer` has stored.
    #[must_use]
    pub fn hosts_behind(&self, name: &str, writer: &WorkerVersion, hosts: &[HostView]) -> Vec<NodeId> {
        if self.deployments().get(name).is_none_or(|record| record.current.as_deref() == Some(writer)) {
            return Vec::new();
        }
        let is_behind = |host: &&HostView| {
            let offered = DeployDuty::of(self, name, host.node, &host.capabilities).offered;
            offered.is_some_and(|reader| *reader != *writer && self.may_lose_values(name, &reader))
        };
        hosts.iter().filter(is_behind).map(|host| host.node).collect()
    }

    /// Returns whether a worker of this version could lose values that another version has stored, without an operator's consent.
    #[must_use]
    pub fn may_lose_values(&self, name: &str, reader: &WorkerVersion) -> bool {
        let Some(history) = self.history_of(name) else { return false };
        let is_stopped = history.stopped.iter().any(|(version, _)| **version != *reader);
        let rollout = self.deployments().get(name).and_then(|record| record.rollout.as_ref());
        let Some((entry, rollout)) = self.running_entry(name).zip(rollout).filter(|(_, rollout)| !rollout.dry_run)
        else {
            return is_stopped;
        };
        let has_switched = all_are(&rollout.hosts, RolloutStage::Checked);
        if *rollout.version == *reader {
            return is_stopped && !(has_switched && accepts_loss(&entry.terms));
        }
        is_stopped || entry.revert == Revert::LosesValues && !accepts_loss(&entry.terms)
    }

    /// Returns why a rollout has failed, if the last rollout of the deployment is the rollback that has followed.
    #[must_use]
    pub fn cause_of_rollback(&self, name: &str) -> Option<&str> {
        let [.., failed, last] = &self.history_of(name)?.entries[..] else { return None };
        let RolloutOutcome::Failed(why) = &failed.outcome else { return None };
        let is_automatic = last.terms.by == AUTOMATIC && last.attempt == self.deployments().get(name)?.attempts;
        is_automatic.then_some(why)
    }

    /// Takes the record and the history after a step, and stops the rollout if that step has made it fail and a revert could lose values.
    pub(super) fn stop_if_lossy(&self, name: &str, record: &mut DeploymentRecord, history: &mut DeploymentHistory) {
        let Some(ended) = self.deployments().get(name).and_then(|before| before.rollout.as_ref()) else { return };
        let is_lossy = |entry: &&HistoryEntry| {
            let has_failed = entry.attempt == record.attempts && matches!(entry.outcome, RolloutOutcome::Failed(_));
            has_failed && entry.revert == Revert::LosesValues && !accepts_loss(&entry.terms)
        };
        let Some(HistoryEntry { terms, .. }) = history.entries.last().filter(is_lossy).cloned() else { return };
        // A failed rollback of a stopped version returns to that version, and is not repeated.
        if record.current.as_ref() == Some(&ended.version) || !keep_switched(history, ended, &terms) {
            return;
        }
        let Some(rollback) = self.rollback_after(ended, record) else { return };
        record.attempts += 1;
        history.entries.push(HistoryEntry {
            attempt: record.attempts,
            version: rollback.version.clone(),
            terms: RolloutTerms { is_rollback: true, by: AUTOMATIC.to_owned(), ..terms },
            ..HistoryEntry::default()
        });
        record.rollout = Some(rollback);
        record.error = None;
        super::rollouts::trim(&mut history.entries, record);
    }

    /// Returns a rollout of the current version to those hosts of the failed one that are up.
    fn rollback_after(&self, failed: &RolloutRecord, record: &DeploymentRecord) -> Option<RolloutRecord> {
        // The directory does not know which hosts meet another requirement.
        let version = record.current.clone().filter(|now| now.settings.requires == failed.version.settings.requires)?;
        let up = failed.hosts.iter().filter_map(|host| {
            let member = self.member(host.node)?;
            // A host loses its lease some time before it is declared dead.
            let has_lost_lease = member.boot == host.boot && member.generation != host.generation;
            (member.hosts_actors() && !has_lost_lease).then_some(member)
        });
        let stage = RolloutStage::Preparing;
        let hosts = up.map(|of| RolloutHost { node: of.node, boot: of.boot, generation: of.generation, stage });
        let hosts: Vec<_> = hosts.collect();
        (!hosts.is_empty()).then(|| RolloutRecord { version, hosts, ..RolloutRecord::default() })
    }
}

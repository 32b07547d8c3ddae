//! Deployments and their rollouts.
//!
//! A rollout has no coordinator. Each host reads its [`DeployDuty`](crate::rollout::DeployDuty) from the directory and reports its
//! progress. First all hosts prepare, and then they switch to the new version one at a time.
//!
//! ```text
//!  Begin ──▶ all hosts prepare ── Checked by each ──▶ the hosts switch one after the other ── Done by each ──▶ current
//!                  └──────────────── Failed ───────────────────┴──▶ every host runs the version that was current at Begin
//! ```

use super::{Change, Decision, Denied, Directory, Role, names::check_size};
use odeon_protocol::{
    NodeId,
    control::encode,
    deployment::{DeployStep, DeploymentRecord, RolloutHost, RolloutRecord, RolloutStage},
    failure_detail::TYPE_OWNED,
    limits::{DEPLOY_STEP_BYTES_MAX, DEPLOYMENTS_MAX, HOST_NAME_BYTES_MAX},
};
use std::{collections::BTreeMap, sync::Arc};

pub(crate) fn all_are(hosts: &[RolloutHost], stage: RolloutStage) -> bool {
    hosts.iter().all(|host| host.stage >= stage)
}

impl Directory {
    /// Returns the deployments by name.
    #[must_use]
    pub fn deployments(&self) -> &BTreeMap<String, Arc<DeploymentRecord>> {
        &self.state.deployments
    }

    /// Returns the deployment that owns an actor type, or will own it after its rollout.
    #[must_use]
    pub fn owner_of(&self, type_name: &str) -> Option<&str> {
        let has = |record: &DeploymentRecord| {
            record.types.contains_key(type_name)
                || record.rollout.as_ref().is_some_and(|rollout| rollout.types.contains_key(type_name))
        };
        self.deployments().iter().find(|(_, record)| has(record)).map(|(name, _)| &**name)
    }

    /// Returns a host of the rollout that has stopped, restarted or lost its lease since the rollout began.
    #[must_use]
    pub fn lost_to(&self, rollout: &RolloutRecord) -> Option<NodeId> {
        let lives = |host: &RolloutHost| {
            self.member(host.node)
                .is_some_and(|now| now.hosts_actors() && (now.boot, now.generation) == (host.boot, host.generation))
        };
        rollout.hosts.iter().find(|host| !lives(host)).map(|host| host.node)
    }

    /// Returns whether a host may end a rollout. Hosts that take no part in it may only report that one of its hosts is lost.
    #[must_use]
    pub fn may_fail_rollout(&self, from: NodeId, name: &str) -> bool {
        let Some(rollout) = self.deployments().get(name).and_then(|record| record.rollout.as_ref()) else {
            return true;
        };
        rollout.hosts.iter().any(|host| host.node == from)
            || self.member(from).is_some_and(|member| member.role == Role::Voter)
            || self.lost_to(rollout).is_some()
    }

    pub(super) fn deploy(&self, name: &str, attempt: u64, step: &DeployStep) -> Result<Decision, Denied> {
        let Some(mut record) = self.record_after(name, attempt, step)? else {
            let history = self.history_of(name).map(|_| Change::History(name.to_owned(), None));
            return Ok(Decision::done(
                [Change::Deployment(name.to_owned(), None)].into_iter().chain(history).collect(),
            ));
        };
        let mut history = self.history_after(name, &record);
        if let Some(history) = &mut history {
            self.stop_if_lossy(name, &mut record, history);
        }
        Ok(self.change_deployment(name, record, history))
    }

    /// Returns the deployment's record after a step, or `None` if the step removes it.
    pub(super) fn record_after(
        &self,
        name: &str,
        attempt: u64,
        step: &DeployStep,
    ) -> Result<Option<DeploymentRecord>, Denied> {
        check_size("the deployment name", name.len(), HOST_NAME_BYTES_MAX)?;
        check_size("the deployment", encode(step).len(), DEPLOY_STEP_BYTES_MAX)?;
        let known = self.deployments().get(name);
        let mut record = known.map(|known| (**known).clone()).unwrap_or_default();
        match (step, record.rollout.take()) {
            (DeployStep::Remove, _) => return Ok(None),
            (DeployStep::Begin(_), _) if known.is_none() && self.deployments().len() >= DEPLOYMENTS_MAX => {
                return Err(Denied::TooMany { what: "deployments".to_owned(), max: DEPLOYMENTS_MAX as u64 });
            }
            (DeployStep::Begin(new), None) if attempt == record.attempts + 1 => {
                record.attempts = attempt;
                record.rollout = Some((**new).clone());
                record.error = None;
            }
            // The same step was proposed again after a change of leader.
            (DeployStep::Begin(new), Some(begun))
                if (attempt, &new.version, new.dry_run) == (record.attempts, &begun.version, begun.dry_run) =>
            {
                record.rollout = Some(begun);
            }
            (DeployStep::Begin(_), _) => return Err(Denied::RollingOut(name.to_owned())),
            (_, Some(rollout)) if attempt == record.attempts => self.roll(name, &mut record, rollout, step),
            (_, other) => record.rollout = other,
        }
        Ok(Some(record))
    }

    fn roll(&self, name: &str, record: &mut DeploymentRecord, mut rollout: RolloutRecord, step: &DeployStep) {
        let had_stepped = all_are(&rollout.hosts, RolloutStage::Checked);
        let mut reach = |node: NodeId, stage: RolloutStage| {
            rollout
                .hosts
                .iter_mut()
                .filter(|host| host.node == node)
                .for_each(|host| host.stage = stage.max(host.stage));
        };
        match step {
            DeployStep::Checked(node, types) => {
                reach(*node, RolloutStage::Checked);
                let taken =
                    types.keys().find_map(|own| Some((own, self.owner_of(own).filter(|owner| *owner != name)?)));
                record.error = taken.map(|(own, owner)| format!("the type {own} {TYPE_OWNED}{owner}"));
                rollout.types.extend(types.clone());
            }
            DeployStep::Done(node) if had_stepped => reach(*node, RolloutStage::Done),
            DeployStep::Failed(why) => record.error = Some(why.clone()),
            _ => {}
        }
        let has_failed = record.error.is_some();
        // With `no_way_back`, the old version cannot read the states that the new one has already saved.
        if all_are(&rollout.hosts, RolloutStage::Done) || has_failed && had_stepped && rollout.no_way_back {
            record.types = rollout.types;
            // A stopped rollout is reverted by rolling out the current version again.
            if record.current.as_ref() != Some(&rollout.version) {
                record.previous = record.current.replace(rollout.version);
            }
        } else if !(has_failed || rollout.dry_run && all_are(&rollout.hosts, RolloutStage::Checked)) {
            record.rollout = Some(rollout);
        }
    }
}

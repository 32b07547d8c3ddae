//! Deployments and their rollouts. Nobody conducts a rollout: each host reads its [`DeployDuty`] here, and reports.
//!
//! ```text
//!  Begin ──▶ all hosts prepare ── Checked by each ──▶ one host after the other steps over ── Done by each ──▶ current
//!                  └──────────────── Failed ───────────────────┴──▶ every host runs what was current before
//! ```

use super::{Change, Decision, Denied, Directory, names::check_size};
use crate::{Requirement, capability::Map};
use odeon_protocol::{
    NodeId,
    control::encode,
    deployment::{DeployStep, DeploymentRecord, RolloutHost, RolloutRecord, RolloutStage, WorkerVersion},
    limits::{DEPLOY_STEP_BYTES_MAX, DEPLOYMENTS_MAX, HOST_NAME_BYTES_MAX},
};
use std::{collections::BTreeMap, sync::Arc};

/// What one host is to do about one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeployDuty {
    /// The version whose types it offers.
    pub offered: Option<Arc<WorkerVersion>>,
    /// One that runs beside it, without being offered.
    pub staged: Option<Arc<WorkerVersion>>,
    /// How far it is, if it takes part in a rollout.
    pub stage: Option<RolloutStage>,
}

impl DeployDuty {
    /// Of a host with these capabilities.
    #[must_use]
    pub fn of(record: &DeploymentRecord, node: NodeId, capabilities: &Map) -> Self {
        let fits = |version: &Arc<WorkerVersion>| {
            version.settings.requires.parse::<Requirement>().is_ok_and(|requires| requires.fits(capabilities))
        };
        let offered = record.current.clone().filter(fits);
        let place = |rollout: &RolloutRecord| rollout.hosts.iter().position(|host| host.node == node);
        let Some((rollout, at)) = record.rollout.as_ref().and_then(|rollout| Some((rollout, place(rollout)?))) else {
            return Self { offered, ..Self::default() };
        };
        let (new, stage) = (Some(rollout.version.clone()), Some(rollout.hosts[at].stage));
        match all_are(&rollout.hosts, RolloutStage::Checked) && all_are(&rollout.hosts[..at], RolloutStage::Done) {
            true => Self { offered: new, staged: None, stage },
            false => Self { offered, staged: new, stage },
        }
    }
}

fn all_are(hosts: &[RolloutHost], stage: RolloutStage) -> bool {
    hosts.iter().all(|host| host.stage >= stage)
}

impl Directory {
    /// By name.
    #[must_use]
    pub fn deployments(&self) -> &BTreeMap<String, Arc<DeploymentRecord>> {
        &self.state.deployments
    }

    /// The deployment that has an actor type, or is about to.
    #[must_use]
    pub fn owner_of(&self, type_name: &str) -> Option<&str> {
        let has = |record: &DeploymentRecord| {
            record.types.contains_key(type_name)
                || record.rollout.as_ref().is_some_and(|rollout| rollout.types.contains_key(type_name))
        };
        self.deployments().iter().find(|(_, record)| has(record)).map(|(name, _)| &**name)
    }

    /// A host of the rollout that has ended, started anew or lost its lease since that began.
    #[must_use]
    pub fn lost_to(&self, rollout: &RolloutRecord) -> Option<NodeId> {
        let lives = |host: &RolloutHost| {
            self.member(host.node)
                .is_some_and(|now| now.hosts_actors() && (now.boot, now.generation) == (host.boot, host.generation))
        };
        rollout.hosts.iter().find(|host| !lives(host)).map(|host| host.node)
    }

    pub(super) fn deploy(&self, name: &str, attempt: u64, step: &DeployStep) -> Result<Decision, Denied> {
        check_size("the deployment's name", name.len(), HOST_NAME_BYTES_MAX)?;
        check_size("the deployment", encode(step).len(), DEPLOY_STEP_BYTES_MAX)?;
        let known = self.deployments().get(name);
        let before = known.map(|known| (**known).clone()).unwrap_or_default();
        let mut record = before.clone();
        match (step, record.rollout.take()) {
            (DeployStep::Remove, _) => return Ok(Decision::done(vec![Change::Deployment(name.to_owned(), None)])),
            (DeployStep::Begin(_), _) if known.is_none() && self.deployments().len() >= DEPLOYMENTS_MAX => {
                return Err(Denied::TooMany { what: "deployments".to_owned(), max: DEPLOYMENTS_MAX as u64 });
            }
            (DeployStep::Begin(new), None) if attempt == record.attempts + 1 => {
                (record.attempts, record.rollout, record.error) = (attempt, Some((**new).clone()), None);
            }
            // Proposed once more, as the leader has changed.
            (DeployStep::Begin(new), Some(begun))
                if (attempt, &new.version, new.dry_run) == (record.attempts, &begun.version, begun.dry_run) =>
            {
                record.rollout = Some(begun);
            }
            (DeployStep::Begin(_), _) => return Err(Denied::RollingOut(name.to_owned())),
            (_, Some(rollout)) if attempt == record.attempts => self.roll(name, &mut record, rollout, step),
            (_, other) => record.rollout = other,
        }
        let change = (record != before).then(|| Change::Deployment(name.to_owned(), Some(Arc::new(record))));
        Ok(Decision::done(change.into_iter().collect()))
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
                record.error = taken.map(|(own, owner)| format!("the type {own} belongs to the deployment {owner}"));
                rollout.types.extend(types.clone());
            }
            DeployStep::Done(node) if had_stepped => reach(*node, RolloutStage::Done),
            DeployStep::Failed(why) => record.error = Some(why.clone()),
            _ => {}
        }
        let has_failed = record.error.is_some();
        // Without a way back the old version could not read what the new one has saved by now.
        if all_are(&rollout.hosts, RolloutStage::Done) || has_failed && had_stepped && rollout.no_way_back {
            (record.previous, record.types) = (record.current.replace(rollout.version), rollout.types);
        } else if !(has_failed || rollout.dry_run && all_are(&rollout.hosts, RolloutStage::Checked)) {
            record.rollout = Some(rollout);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Answer, Command},
        testing::{founded, node},
    };
    use DeployStep::{Done, Failed};
    use odeon_protocol::Boot;

    fn rollout(number: u64) -> RolloutRecord {
        let host =
            |host| RolloutHost { node: node(host), boot: Boot(1), generation: 1, stage: RolloutStage::Preparing };
        let version = Arc::new(WorkerVersion { number, ..WorkerVersion::default() });
        RolloutRecord { version, hosts: vec![host(1), host(2)], ..RolloutRecord::default() }
    }

    /// Answers which versions hosts 1 to 3 offer then.
    fn say(directory: &mut Directory, name: &str, attempt: u64, step: DeployStep) -> [u64; 3] {
        assert_eq!(directory.apply(&Command::Deploy { name: name.into(), attempt, step }).answer, Answer::Done);
        let duty = |host| DeployDuty::of(&directory.deployments()[name], node(host), &Map::new());
        [1, 2, 3].map(|host| duty(host).offered.map_or(0, |version| version.number))
    }

    fn checked(directory: &mut Directory, name: &str, rollout: RolloutRecord) -> [u64; 3] {
        let attempt = rollout.version.number;
        let before = say(directory, name, attempt, DeployStep::Begin(rollout.into()));
        assert_eq!(say(directory, name, attempt, DeployStep::Checked(node(1), [("t".into(), true)].into())), before);
        say(directory, name, attempt, DeployStep::Checked(node(2), [("t".into(), true)].into()))
    }

    fn deployed() -> Directory {
        let mut directory = founded();
        assert_eq!(checked(&mut directory, "a", rollout(1)), [1, 0, 0]);
        assert_eq!(say(&mut directory, "a", 1, Done(node(1))), [1, 1, 0]);
        assert_eq!(say(&mut directory, "a", 1, Done(node(2))), [1, 1, 1]);
        directory
    }

    #[test]
    fn a_rollout_that_fails_is_taken_back_if_there_is_a_way() {
        for (no_way_back, after) in [(false, [1; 3]), (true, [2; 3])] {
            let mut directory = deployed();
            checked(&mut directory, "a", RolloutRecord { no_way_back, ..rollout(2) });
            assert_eq!(say(&mut directory, "a", 1, Failed("of the one before".into())), [2, 1, 1]);
            assert_eq!(say(&mut directory, "a", 2, Failed("crashed".into())), after);
            assert_eq!(say(&mut directory, "a", 2, Done(node(1))), after);
        }
    }

    #[test]
    fn a_dry_run_changes_nothing_and_one_rollout_runs_at_a_time() {
        let mut directory = deployed();
        assert_eq!(checked(&mut directory, "a", RolloutRecord { dry_run: true, ..rollout(2) }), [1; 3]);
        checked(&mut directory, "a", rollout(3));
        assert_eq!(say(&mut directory, "a", 3, DeployStep::Begin(rollout(3).into())), [3, 1, 1]);
        for attempt in [3, 4] {
            let second = Command::Deploy { name: "a".into(), attempt, step: DeployStep::Begin(rollout(4).into()) };
            assert_eq!(directory.apply(&second).answer, Answer::Denied(Denied::RollingOut("a".into())));
        }
    }

    #[test]
    fn a_type_has_one_owner() {
        let mut directory = deployed();
        assert_eq!(checked(&mut directory, "b", rollout(1)), [0; 3]);
        assert_eq!(directory.deployments()["b"].error.as_deref(), Some("the type t belongs to the deployment a"));
    }
}

//! Asks durable actors while their worker is redeployed, both without faults and with a process killed during some phase.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{checks::Trouble, programs::Workload, savers::SAVERS};
use odeon_cluster::{capability::Map, rollout::DeployDuty};
use odeon_protocol::{
    deployment::{DeployRequest, DeploymentRecord, RolloutStage},
    erase::boxed,
    operator::OperatorCommand,
};
use std::{sync::Arc, time::Duration};

const NAME: &str = "savers";

impl ConventionWorld {
    pub(in crate::convention) fn deployments(&mut self, has_siblings: bool) -> Result<(), String> {
        self.quiet = true;
        self.machines.iter_mut().for_each(|machine| machine.workload = Workload::Deployed);
        self.form()?;
        self.idle_for(300)?;
        let last = 2 + u64::from(self.random.chance(25));
        let sync = Duration::from_millis(1 + self.random.below(20));
        self.machines.iter().for_each(|machine| machine.states.set_sync(sync));
        for version in 1..last {
            self.deploy(version, has_siblings);
            self.put_until(if version == 1 { 0 } else { 40 }, |world| world.is_rolled_out(version))?;
            if let Some(error) = &self.record(0).error {
                return Err(format!("nothing is broken, and version {version} fails: {error}"));
            }
        }
        self.deploy(last, has_siblings);
        let host = self.random.below(3) as usize;
        let phase = self.random.below(4);
        self.put_until(5, |world| world.phase(host, last) >= Some(phase))?;
        let longest = self.random.one(&[30, 100, 600]).unwrap_or(1);
        let until = self.now + Duration::from_millis(self.random.below(longest));
        self.put_until(20, |world| world.now >= until)?;
        self.checks.saved.trouble = Trouble::Crash(self.now);
        self.kill_one(host, last)?;
        self.put_until(2, |world| world.is_rolled_out(last))?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.until_savers_answer()
    }

    fn deploy(&mut self, version: u64, has_siblings: bool) {
        let processes = has_siblings.then(|| 2 + self.random.below(2));
        let args = Some([version].into_iter().chain(processes).map(|number| number.to_string()).collect());
        self.tell(format!("version {version} is deployed"));
        let machine = &self.machines[self.random.below(3) as usize];
        let Some(agent) = machine.process.as_ref().map(|process| process.agent.clone()) else { return };
        let executable = [&b"\x7fELF"[..], &[0; 60], &version.to_le_bytes()].concat();
        let deployed = async move {
            let upload = Some(agent.upload(executable).await?);
            agent
                .operate(OperatorCommand::Deploy(
                    DeployRequest { name: NAME.into(), upload, args, ..DeployRequest::default() }.into(),
                ))
                .await
        };
        machine.within(|_| tokio::spawn(boxed(deployed)));
    }

    /// Kills the old worker, the new worker, the agent or the leader.
    fn kill_one(&mut self, host: usize, version: u64) -> Result<(), String> {
        let leader = self.machines.iter().position(|machine| Some(machine.name()) == self.leader).unwrap_or(host);
        let victim = self.random.below(4);
        self.tell(format!(
            "{} is killed; h{} is concerned",
            ["its agent", "the leader", "its old worker", "its new worker"][victim as usize],
            host + 1
        ));
        if let Some(host) = [host, leader].get(victim as usize) {
            self.kill(*host);
            return self.start(*host, false);
        }
        let mut programs = self.machines[host].programs.lock();
        let version = (version + victim - 3).to_string();
        let mut siblings: Vec<_> =
            programs.iter_mut().filter(|program| program.args.first() == Some(&version)).collect();
        let chosen = if siblings.len() > 1 { self.random.below(siblings.len() as u64) as usize } else { 0 };
        siblings.get_mut(chosen).into_iter().for_each(|program| program.kill());
        Ok(())
    }

    /// Runs until `is_over` holds. In each step, it asks a durable actor with a probability of `percent`.
    fn put_until(&mut self, percent: u64, is_over: impl Fn(&Self) -> bool) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        while !is_over(self) {
            if self.now > until {
                return Err(format!(
                    "a deployment does not go on: {:?}; hosts run {:?}",
                    self.record(0),
                    [0, 1, 2].map(|host| self.versions(host))
                ));
            }
            let asker = self.random.below(3) as usize;
            let key = SAVERS.start + self.random.below(SAVERS.end - SAVERS.start);
            // This skips the actors that retire after each message, because they could not keep up.
            if self.random.chance(percent) && key % 3 != 2 {
                self.put(asker, key);
            }
            self.step()?;
        }
        Ok(())
    }

    fn record(&self, host: usize) -> Arc<DeploymentRecord> {
        self.machines[host]
            .within(|handle| handle.directory(|directory| directory.deployments().get(NAME).cloned()))
            .flatten()
            .unwrap_or_default()
    }

    fn versions(&self, host: usize) -> Vec<String> {
        self.machines[host]
            .programs
            .lock()
            .iter()
            .filter(|program| !program.is_killed())
            .flat_map(|program| program.args.clone())
            .collect()
    }

    /// Returns a host's phase in a rollout: preparing, waiting for its turn, switching or done.
    fn phase(&self, host: usize, attempt: u64) -> Option<u64> {
        Some(self.record(host)).filter(|record| record.attempts == attempt)?;
        let duty = self.machines[host]
            .within(|handle| handle.directory(|directory| DeployDuty::of(directory, NAME, handle.me(), &Map::new())))?;
        Some(match duty.rollout.map(|rollout| rollout.stage) {
            Some(RolloutStage::Preparing) => 0,
            Some(RolloutStage::Checked) => 1 + u64::from(duty.staged.is_none()),
            _ => 3,
        })
    }

    /// That rollout is over, and every host runs all processes of the current version and no other.
    fn is_rolled_out(&self, attempt: u64) -> bool {
        (0..3).all(|host| {
            let record = self.record(host);
            record.attempts == attempt
                && record.rollout.is_none()
                && record.current.as_ref().is_some_and(|current| {
                    let args = &current.settings.args;
                    let processes = args.get(1).and_then(|count| count.parse().ok()).unwrap_or(1);
                    vec![args.clone(); processes].concat() == self.versions(host)
                })
        })
    }
}

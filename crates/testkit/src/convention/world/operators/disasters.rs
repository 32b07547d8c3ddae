//! The operator's answers to the loss of a majority: recovering and restoring.

use super::Operator;
use odeon_cluster::{Directory, lease::TIMING};
use odeon_protocol::operator::OperatorCommand;
use serde_json::Value;

impl Operator<'_> {
    /// A replica that the status shows as caught up has every save.
    pub(super) fn recover(&mut self, host: usize) -> Result<bool, String> {
        self.world.until_agreed(2 * super::AGREEMENT_TIMEOUT)?;
        let status = self.until_caught_up()?;
        let name = Value::from(self.world.machines[host].name());
        let lists = |hosts: &Value| hosts.as_array().is_some_and(|hosts| hosts.contains(&name));
        if !lists(&status["states"]["hosts"]) || !lists(&status["voters"]) && !lists(&status["stand_bys"]) {
            return Ok(false);
        }
        if status["states"]["hosts"].as_array().is_some_and(|hosts| hosts.len() == 2) {
            // Both replicas of a pair have every save at any moment.
            self.hot_keys = super::SAVERS.collect();
            self.pass(500)?;
        }
        self.world.kill(host);
        self.members().into_iter().filter(|other| *other != host).for_each(|other| self.destroy(other));
        self.pass(TIMING.regrant.as_millis() as u64)?;
        self.world.tell(format!("h{} is recovered", host + 1));
        if !self.world.machines[host].recover()? {
            return Err(format!("the status showed h{} as complete, but `odeon recover` does not", host + 1));
        }
        self.old_disks.clear();
        self.world.start(host, false)?;
        self.until_ready(host)?;
        self.evict_destroyed(host)?;
        self.world.until_savers_answer().map(|()| true)
    }

    pub(super) fn back_up_and_restore(&mut self) -> Result<bool, String> {
        let file = self.world.data.path().join("backup");
        let Some(voter) = self.world.current_leader() else { return Ok(false) };
        self.hot_keys = super::SAVERS.collect();
        self.pass(300)?;
        let began = self.world.checks.saved.promises();
        let backup = self.command(
            voter,
            OperatorCommand::Backup { file: file.clone(), force: true, without_states: false, without_quorum: true },
        )?;
        if !backup.is_ok_and(|backup| backup["consistent"] == true) {
            return Ok(false);
        }
        self.pass(300)?;
        self.members().into_iter().for_each(|host| self.destroy(host));
        self.pass(TIMING.regrant.as_millis() as u64)?;
        let host = self.world.random.below(self.world.machines.len() as u64) as usize;
        self.world.tell(format!("the backup is restored on h{}", host + 1));
        self.world.machines[host].restore(file)?;
        self.world.machines[host].is_spare = false;
        self.world.checks.saved.rewind(began);
        self.world.start(host, false)?;
        self.until_ready(host)?;
        self.evict_destroyed(host)?;
        self.world.until_savers_answer()?;
        self.world.checks.saved.check_cut().map(|()| true)
    }

    /// A recovery evicts only the voters and standbys, because other hosts may have survived. Here none has, and their names are needed again.
    fn evict_destroyed(&mut self, survivor: usize) -> Result<(), String> {
        let names = self.world.machines[survivor].within(|handle| {
            let others = |directory: &Directory| {
                directory.hosts().filter(|host| host.node != handle.me()).map(|host| host.name.clone()).collect()
            };
            handle.directory::<Vec<String>>(others)
        });
        for host in names.unwrap_or_default() {
            self.command(survivor, OperatorCommand::Evict { host, force: true, discard_unsaved: false })?
                .map_err(|why| why.text)?;
        }
        Ok(())
    }
}

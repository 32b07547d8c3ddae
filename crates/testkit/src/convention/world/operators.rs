//! An operator changes the cluster while durable actors save.
//!
//! The operator does not wait for the cluster to settle. Like a real one, it destroys a host or a disk whenever `odeon status` says that
//! this is tolerable.
//!
//! - **OP-1.** No acknowledged save is lost (`checks::saved`), and a restored backup is a consistent cut.
//! - **OP-2.** A replica never erases its states, and the store is available again after a host has left.
//! - **OP-3.** When saves pause, the replicas converge.

mod disasters;
mod replicas;

use super::{AGREEMENT_TIMEOUT, ConventionWorld, admission::Newcomer, breaking::ActiveFault};
use crate::convention::{
    ConventionFault, OPERATIONS, Operation, checks::Trouble, machine::CommandResult, savers::SAVERS,
};
use odeon_node::convention::SimulatedDisk;
use odeon_protocol::{Time, control::Refusal, operator::OperatorCommand};
use replicas::ReplicaWatch;
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

const ACTIONS: u32 = 14;
/// The time for every actor to commit its first change.
const FIRST_SAVES_MS: u64 = 1000;

/// The world with the operator's own state.
struct Operator<'a> {
    world: &'a mut ConventionWorld,
    /// The keys that are being asked. The other actors are cold, so no load repairs their replicas.
    hot_keys: Vec<u64>,
    watch: ReplicaWatch,
    /// A copy of each host's state disk from before its last start.
    old_disks: BTreeMap<usize, SimulatedDisk>,
}

impl ConventionWorld {
    pub(in crate::convention) fn operators(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.checks.saved.trouble = Trouble::Any;
        let members = 1 + self.random.below(4) as usize;
        self.machines[members..].iter_mut().for_each(|machine| machine.is_spare = true);
        self.form()?;
        self.until_savers_answer()?;
        let mut operator =
            Operator { world: self, hot_keys: Vec::new(), watch: ReplicaWatch::default(), old_disks: BTreeMap::new() };
        // An actor with `within` is deleted again if a crash loses its first save, and OP-2 assumes that nothing is deleted.
        operator.pass(FIRST_SAVES_MS)?;
        for _ in 0..ACTIONS {
            operator.act()?;
        }
        operator.settle()?;
        self.until_savers_answer()
    }
}

impl Operator<'_> {
    fn act(&mut self) -> Result<(), String> {
        let random = &mut self.world.random;
        self.hot_keys = SAVERS.filter(|_| random.chance(50)).collect();
        let operation = random.one(&OPERATIONS).unwrap_or(Operation::Join);
        let pause = random.one(&[0, 0, 300, 2000]);
        self.pass(pause.unwrap_or(0))?;
        let members = self.members();
        let host = self.world.random.one(&members).ok_or("no host is left")?;
        self.world.tell(format!("the operator considers {operation:?} of h{}", host + 1));
        let is_done = match operation {
            Operation::Join => self.join(None)?,
            Operation::Leave | Operation::Evict => {
                members.len() > 1 && self.remove(host, operation == Operation::Evict)?
            }
            Operation::InterruptedLeave => members.len() > 1 && self.interrupt_leave(host)?,
            Operation::Replace => self.replace(host)?,
            Operation::Restart => self.restart(host).map(|()| true)?,
            Operation::BreakDisk => self.break_disk(host)?,
            Operation::WipeDisk => self.swap_disk(host, Some(SimulatedDisk::default()))?,
            Operation::RestoreOldDisk => self.swap_disk(host, self.old_disks.get(&host).cloned())?,
            Operation::Recover => self.recover(host)?,
            Operation::BackUpAndRestore => self.back_up_and_restore()?,
        };
        if is_done {
            *self.world.report.operations.entry(operation).or_default() += 1;
        }
        if self.world.random.chance(15) { self.settle() } else { Ok(()) }
    }

    fn members(&self) -> Vec<usize> {
        (0..self.world.machines.len()).filter(|host| !self.world.machines[*host].is_spare).collect()
    }

    fn another_than(&mut self, host: usize) -> usize {
        let others: Vec<_> = self.members().into_iter().filter(|other| *other != host).collect();
        self.world.random.one(&others).unwrap_or(host)
    }

    /// Lets time pass under load.
    fn pass(&mut self, millis: u64) -> Result<(), String> {
        for _ in 0..millis.div_ceil(2) {
            self.world.step()?;
            if self.world.is_each(60) {
                let members = self.members();
                if let Some((asker, key)) = self.world.random.one(&members).zip(self.world.random.one(&self.hot_keys)) {
                    self.world.put(asker, key);
                }
            }
            if self.world.is_each(50) {
                self.watch.poll(&self.world.machines)?;
            }
        }
        Ok(())
    }

    fn wait_for(&mut self, result: &CommandResult) -> Result<Result<Value, Refusal>, String> {
        let until = self.world.now + 3 * AGREEMENT_TIMEOUT;
        while self.world.now < until {
            if let Some(result) = result.lock().take() {
                return Ok(result);
            }
            self.pass(2)?;
        }
        Err("a command does not return".to_owned())
    }

    fn command(&mut self, host: usize, command: OperatorCommand) -> Result<Result<Value, Refusal>, String> {
        let result = self.world.machines[host].command(command);
        self.wait_for(&result)
    }

    fn status(&mut self, host: usize) -> Result<Value, String> {
        self.command(host, OperatorCommand::Status)?.map_err(|why| why.text)
    }

    /// Waits until a host's `odeon health` succeeds, as a start script does.
    fn until_ready(&mut self, host: usize) -> Result<(), String> {
        let until = self.world.now + AGREEMENT_TIMEOUT;
        loop {
            let health = self.command(host, OperatorCommand::Health)?.map_err(|why| why.text)?;
            match health["ready"] == true {
                true => return Ok(()),
                false if self.world.now > until => {
                    return Err(format!("h{} is not ready: {health}; {}", host + 1, self.status(host)?["states"]));
                }
                false => self.pass(20)?,
            }
        }
    }

    fn join(&mut self, place: Option<usize>) -> Result<bool, String> {
        let spare = place.or_else(|| self.world.machines.iter().position(|machine| machine.is_spare));
        let Some(host) = spare else { return Ok(false) };
        // A slow disk keeps the new replica incomplete while the operator continues.
        let sync = self.world.random.one(&[1, 1, 40, 400]).unwrap_or(1);
        self.world.machines[host].states.set_sync(Duration::from_millis(sync));
        self.world.admit(Newcomer::new(host, None))?;
        self.world.start(host, false)?;
        self.world.machines[host].is_spare = false;
        let until = self.world.now + AGREEMENT_TIMEOUT;
        while self.world.machines[host].within(|handle| handle.is_ready()) != Some(true) && self.world.now < until {
            self.pass(10)?;
        }
        Ok(true)
    }

    /// Destroys a host with its disks.
    fn destroy(&mut self, host: usize) {
        self.world.tell(format!("h{} is destroyed", host + 1));
        self.world.kill(host);
        let machine = &mut self.world.machines[host];
        machine.wipe();
        machine.is_spare = true;
        machine.is_leaving = false;
        self.watch.forget(host);
        self.old_disks.remove(&host);
    }

    fn remove(&mut self, host: usize, evicts: bool) -> Result<bool, String> {
        self.world.machines[host].is_leaving = true;
        let other = self.another_than(host);
        let name = self.world.machines[host].name();
        let removed = match evicts {
            true => self.command(other, OperatorCommand::Evict { host: name, force: false, discard_unsaved: false })?,
            false => self.command(host, OperatorCommand::Leave { force: false, discard_unsaved: false })?,
        };
        self.world.tell(format!("the removal returns {removed:?}"));
        if removed.is_err() {
            self.world.machines[host].is_leaving = false;
            return Ok(false);
        }
        // The operator switches the host off at once, or waits for its agent to stop.
        let until = self.world.now + if self.world.random.chance(50) { Duration::ZERO } else { AGREEMENT_TIMEOUT };
        while self.world.machines[host].process.is_some() && self.world.now < until {
            self.pass(10)?;
        }
        self.destroy(host);
        self.until_status(other, "the store is available after a removal", |status| {
            status["states"]["available"] == true && status["leader"].is_string()
        })?;
        Ok(true)
    }

    fn interrupt_leave(&mut self, host: usize) -> Result<bool, String> {
        let node = self.world.machines[host].key().node();
        let is_moving = |world: &ConventionWorld| {
            let looks =
                |directory: &odeon_cluster::Directory| directory.is_retiring(node) && directory.replicas().has(node);
            world.machines[host].within(|handle| handle.directory(looks)) == Some(true)
        };
        let keeps_a_replica =
            self.world.machines[host].within(|handle| handle.directory(|directory| directory.replicas().has(node)));
        if keeps_a_replica != Some(true) {
            return Ok(false);
        }
        self.world.machines[host].is_leaving = true;
        let result = self.world.machines[host].command(OperatorCommand::Leave { force: false, discard_unsaved: false });
        while result.lock().is_none() && !is_moving(self.world) {
            self.pass(2)?;
        }
        if result.lock().as_ref().is_some_and(Result::is_ok) {
            while self.world.machines[host].process.is_some() {
                self.pass(10)?;
            }
            self.destroy(host);
            return Ok(false);
        }
        self.world.machines[host].is_leaving = false;
        self.restart(host).map(|()| true)
    }

    fn replace(&mut self, host: usize) -> Result<bool, String> {
        let other = self.another_than(host);
        if self.status(other)?["failover"] != true {
            return Ok(false);
        }
        let evict =
            OperatorCommand::Evict { host: self.world.machines[host].name(), force: false, discard_unsaved: false };
        self.destroy(host);
        let pause = self.world.random.below(3000);
        let until = self.world.now + AGREEMENT_TIMEOUT;
        self.pass(pause)?;
        while let Err(why) = self.command(other, evict.clone())? {
            if self.world.now > until {
                return Err(format!("h{} cannot be evicted, although its loss was tolerable: {why}", host + 1));
            }
            self.pass(100)?;
        }
        self.join(Some(host))
    }

    /// Keeps a host down for a while, under load.
    fn keep_down(&mut self, host: usize, millis: u64) -> Result<(), String> {
        // The entry tells the other checks that the host is away. It is removed below, before it would start the host.
        let until = Time::ZERO + Duration::from_secs(1 << 30);
        self.world.active.push(ActiveFault { fault: ConventionFault::Kill, host, other: host, until });
        self.world.update_paths();
        self.pass(millis)?;
        self.world.active.clear();
        self.world.update_paths();
        self.world.start(host, false)
    }

    fn restart(&mut self, host: usize) -> Result<(), String> {
        self.world.tell(format!("h{} loses its power", host + 1));
        self.world.machines[host].states.cut_power(0);
        self.world.lose_power(host);
        let disk = &self.world.machines[host].states;
        let random = &mut self.world.random;
        disk.restore_power(|| random.chance(50));
        self.old_disks.entry(host).or_insert_with(|| disk.duplicate());
        let down = self.world.random.below(5000);
        self.keep_down(host, down)?;
        self.until_ready(host)
    }

    fn break_disk(&mut self, host: usize) -> Result<bool, String> {
        let disk = self.world.machines[host].states.clone();
        match self.world.random.chance(50) {
            true => disk.set_full(true),
            false => disk.fail_syncs(Some(self.world.random.below(4) as u32)),
        }
        let lasts = 500 + self.world.random.below(4000);
        self.pass(lasts)?;
        disk.set_full(false);
        disk.fail_syncs(None);
        Ok(true)
    }

    fn swap_disk(&mut self, host: usize, disk: Option<SimulatedDisk>) -> Result<bool, String> {
        let other = self.another_than(host);
        let may_lose = self.status(other)?["states"]["may_lose"].as_u64().unwrap_or(0);
        let Some(disk) = disk.filter(|_| may_lose > 0) else { return Ok(false) };
        self.world.tell(format!("h{} gets another state disk", host + 1));
        self.world.kill(host);
        self.world.machines[host].states = disk.duplicate();
        self.watch.forget(host);
        let down = self.world.random.below(1000);
        self.keep_down(host, down)?;
        self.until_ready(host).map(|()| true)
    }

    fn until_status(&mut self, host: usize, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value, String> {
        let until = self.world.now + 3 * AGREEMENT_TIMEOUT;
        loop {
            let status = self.status(host)?;
            match holds(&status) {
                true => return Ok(status),
                false if self.world.now > until => {
                    return Err(format!("it is not true that {what}: {}", status["states"]));
                }
                false => self.pass(50)?,
            }
        }
    }

    /// Pauses the load until `odeon status` shows no lag, and checks that this is true. Returns that status.
    fn until_caught_up(&mut self) -> Result<Value, String> {
        self.hot_keys.clear();
        self.world.until_nothing_is_open(2 * AGREEMENT_TIMEOUT)?;
        // Idle actors stop, and lazy ones save.
        self.pass(2000)?;
        let until = self.world.now + AGREEMENT_TIMEOUT;
        loop {
            let status = self.until_no_lag_is_shown()?;
            self.pass(100)?;
            match self.watch.check_convergence() {
                // Writes also begin without load, for example when a name of a removed host is placed again and its state is loaded.
                Err(_) if self.watch.has_just_written() && self.world.now < until => {}
                checked => return checked.map(|()| status),
            }
        }
    }

    fn until_no_lag_is_shown(&mut self) -> Result<Value, String> {
        let host = self.members()[0];
        let members = self.members().len();
        let count = if members < 3 { members } else { odeon_cluster::voters::size(members) };
        self.until_status(host, "the replicas catch up", |status| {
            let replicas = status["states"]["replicas"].as_array().map_or(&[][..], Vec::as_slice);
            let is_well =
                |replica: &Value| replica["complete"] == true && replica["behind"] == 0 && replica["fault"].is_null();
            replicas.len() == count && replicas.iter().all(is_well) && status["states"]["moving_to"][0].is_null()
        })
    }

    fn settle(&mut self) -> Result<(), String> {
        self.world.until_agreed(2 * AGREEMENT_TIMEOUT)?;
        self.until_caught_up().map(drop)
    }
}

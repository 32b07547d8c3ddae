//! Asks durable actors while they move and while faults are injected.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{
    checks::Trouble,
    savers::{SAVERS, create_witness, name_of, put},
};
use odeon_protocol::operator::OperatorCommand;
use std::time::Duration;

impl ConventionWorld {
    pub(in crate::convention) fn durable_actors(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.form()?;
        self.in_some_worker(create_witness);
        self.idle_for(300)?;
        // One host is drained and restarted while the others send asks.
        let leaving = self.random.below(3) as usize;
        let askers = [(leaving + 1) % 3, (leaving + 2) % 3];
        let host = self.machines[leaving].name();
        self.put_for(1000, &askers)?;
        self.operate(OperatorCommand::Drain {
            host: host.clone(),
            timeout_ms: None,
            dry_run: false,
            discard_unsaved: false,
        });
        self.put_for(500, &askers)?;
        self.operate(OperatorCommand::Undrain { host });
        self.put_for(700, &askers)?;
        self.tell(format!("h{} is stopped", leaving + 1));
        self.machines[leaving].stop();
        let until = self.now + AGREEMENT_TIMEOUT;
        while self.machines[leaving].process.is_some() && self.now < until {
            self.put_for(100, &askers)?;
        }
        self.start(leaving, false)?;
        self.put_for(1000, &askers)?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.put_for(500, &askers)?;

        self.checks.saved.trouble = Trouble::Crash(self.now);
        self.kill(askers[0]);
        self.start(askers[0], false)?;
        self.put_for(2000, &[0, 1, 2])?;

        self.checks.saved.trouble = Trouble::Any;
        for _ in 0..4 {
            self.in_some_worker(create_witness);
            self.inject();
            self.put_for(1500, &[0, 1, 2])?;
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.until_savers_answer()?;
        if self.checks.saved.observed == 0 {
            return Err("no witness has observed a change".to_owned());
        }
        Ok(())
    }

    pub(super) fn operate(&mut self, command: OperatorCommand) {
        self.tell(format!("{command:?}"));
        self.machines[self.random.below(3) as usize].operate(command);
    }

    pub(super) fn idle_for(&mut self, millis: u64) -> Result<(), String> {
        (0..millis / 2).try_for_each(|_| self.step())
    }

    /// Makes these hosts ask durable actors for `millis`, and occasionally moves one of the actors.
    pub(super) fn put_for(&mut self, millis: u64, askers: &[usize]) -> Result<(), String> {
        let until = self.now + Duration::from_millis(millis);
        while self.now < until {
            let key = SAVERS.start + self.random.below(SAVERS.end - SAVERS.start);
            if self.random.chance(15) {
                let host = format!("h{}", 1 + self.random.below(3));
                self.operate(OperatorCommand::Move { target: name_of(key), host, discard_unsaved: false });
            }
            let pause = self.random.below(40);
            self.idle_for(pause)?;
            let asker = self.random.one(askers).unwrap_or_default();
            self.put(asker, key);
            self.idle_for(40)?;
        }
        Ok(())
    }

    pub(super) fn put(&self, asker: usize, key: u64) {
        let machine = &self.machines[asker];
        let put = |system| put(system, key, self.checks.saved.witness.clone());
        machine.within(|_| machine.programs.lock().first_mut().map(|program| program.spawn(put)));
    }

    pub(super) fn until_savers_answer(&mut self) -> Result<(), String> {
        self.until_these_answer(&Vec::from_iter(SAVERS))
    }

    pub(super) fn until_these_answer(&mut self, keys: &[u64]) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        while self.now < until {
            self.until_nothing_is_open(AGREEMENT_TIMEOUT)?;
            let wanted = self.checks.saved.answered + keys.len() as u64;
            let asker = self.machines.iter().position(|machine| !machine.is_spare).unwrap_or_default();
            keys.iter().for_each(|key| self.put(asker, *key));
            self.until_nothing_is_open(AGREEMENT_TIMEOUT)?;
            if self.checks.saved.answered == wanted {
                return Ok(());
            }
        }
        Err("all is well, and some durable actor does not answer".to_owned())
    }
}

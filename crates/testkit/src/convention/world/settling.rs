//! Runs after the faults have healed, until all hosts agree, nothing is in flight, and every name responds.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{
    actors::{Attempt, NAMES},
    checks::{disagreement, without_holder},
    machine::{KeptMessages, SimulatedHost},
    stage,
};
use odeon_protocol::balance::balance;
use std::{collections::BTreeSet, time::Duration};

/// The number of tells before each ask, after all faults have healed.
const TELLS: u64 = 2;

impl ConventionWorld {
    /// Waits until a host that has lost its disk is admitted again, if there is one.
    pub(super) fn until_newcomer_is_admitted(&mut self) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        while let Some(newcomer) = &self.newcomer {
            if self.now > until {
                return Err(format!("h{} is not let in within {AGREEMENT_TIMEOUT:?}", newcomer.host + 1));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Waits until every host is running, holds its lease and agrees with all others.
    pub(super) fn until_agreed(&mut self, within: Duration) -> Result<(), String> {
        self.until_none(within, "there is no agreement", disagreement)
    }

    /// Waits until `wrong` finds no problem.
    fn until_none(
        &mut self,
        within: Duration,
        what: &str,
        wrong: fn(&[SimulatedHost]) -> Option<String>,
    ) -> Result<(), String> {
        let until = self.now + within;
        while let Some(why) = wrong(&self.machines) {
            if self.now > until {
                return Err(format!("after {within:?} {what}: {why}"));
            }
            for _ in 0..25 {
                self.step()?;
            }
        }
        Ok(())
    }

    /// Asks every name from every host. Each must reply, and no message may remain outstanding.
    pub(super) fn all_answer(&mut self, within: Duration) -> Result<(), String> {
        self.quiet = true;
        stage::calm();
        self.until_nothing_is_open(within)?;
        // The actors must start without being sent a message.
        self.until_none(within, "the actor of a name does not live", without_holder)?;
        // Wait until every controller has seen the last change, and until the one-second backoff has expired for a
        // troupe whose member failed to start during the faults.
        for _ in 0..550 {
            self.step()?;
        }
        let failed = self.checks.ledger.failed;
        self.checks.ledger.calm_from(stage::number());
        for (host, machine) in self.machines.iter().enumerate() {
            for key in 0..NAMES {
                let attempt = Attempt { number: stage::number(), key, born_on: None, tells: TELLS, shares: key < 2 };
                if !machine.attempt(key, attempt) {
                    return Err(format!("nobody on h{} can ask for a name", host + 1));
                }
            }
        }
        self.until_nothing_is_open(within)?;
        self.every_message_has_ended()?;
        match self.checks.ledger.failed - failed {
            0 => Ok(()),
            failed => Err(format!("{failed} asks failed although all was well")),
        }
    }

    /// Checks that every message has an outcome, both in the observed events and in the counters of all processes.
    fn every_message_has_ended(&self) -> Result<(), String> {
        self.checks.ledger.all_have_ended(&self.pids())?;
        let mut processes = stage::take_ended();
        processes.extend(self.machines.iter().flat_map(SimulatedHost::accounts));
        balance(&processes, 0).map(drop).map_err(|faults| faults.join("; "))
    }

    pub(super) fn until_nothing_is_open(&mut self, within: Duration) -> Result<(), String> {
        let until = self.now + within;
        loop {
            for _ in 0..25 {
                self.step()?;
            }
            let pids = self.pids();
            let open = self.checks.ledger.open(&pids);
            let flows: u64 = self.machines.iter().map(SimulatedHost::flows).sum();
            let child = self.checks.children.open(&pids);
            let kept: Vec<_> = self.machines.iter().map(SimulatedHost::kept).collect();
            if open.is_none()
                && child.is_none()
                && flows == 0
                && kept.iter().all(|kept| *kept == KeptMessages::default())
            {
                return Ok(());
            }
            if self.now > until {
                return Err(format!(
                    "after {within:?} a user is not done with {open:?}, nobody was told of the end of child {child:?}, \
                     {flows} flows are known and agents keep {kept:?}; {:?}",
                    self.machines.iter().flat_map(|of| [of.open_flows(), of.full_links()].concat()).collect::<Vec<_>>()
                ));
            }
        }
    }

    /// Returns the ids of the running worker processes.
    pub(super) fn pids(&self) -> BTreeSet<u32> {
        self.machines.iter().flat_map(SimulatedHost::pids).collect()
    }
}

//! Checks the voter set while hosts join, leave and stay unreachable.

use super::{AGREEMENT_TIMEOUT, ConventionWorld, breaking::ActiveFault};
use crate::convention::faults::ConventionFault;
use odeon_cluster::directory::{Command, TokenId};
use odeon_protocol::{Time, control::Value, erase::boxed};
use std::{collections::BTreeSet, time::Duration};

/// The zones of the hosts.
const ZONES: [&str; 4] = ["a", "a", "b", "c"];
/// One of three voters keeps its vote if it is silent for this long.
const SHORT: Duration = Duration::from_secs(8);
/// A silent voter is replaced within this time.
const LONG: Duration = Duration::from_secs(14);
/// The maximum time for a change of voters without other faults.
const CHANGE: Duration = Duration::from_secs(2);

impl ConventionWorld {
    /// Two hosts are lost permanently, one after the other. The others continue, because a standby has replaced the first one.
    pub(in crate::convention) fn voters_lost(&mut self) -> Result<(), String> {
        self.form()?;
        for (machine, zone) in self.machines.iter().zip(ZONES) {
            machine.within(|handle| handle.set_capabilities([("zone".into(), Value::Text(zone.into()))].into()));
        }
        self.until_voters("no two of a zone vote", AGREEMENT_TIMEOUT, |voters| {
            let zones: BTreeSet<&str> = voters.iter().map(|voter| ZONES[*voter]).collect();
            zones.len() == 3
        })?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        let before = self.voters();
        let blip = self.a_follower()?;
        self.active.push(ActiveFault { fault: ConventionFault::Cut, host: blip, other: blip, until: self.now + SHORT });
        self.update_paths();
        self.run_for(SHORT)?;
        if self.voters() != before {
            return Err(format!("h{} was silent for a moment, and {:?} vote", blip + 1, self.voters()));
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        if self.voters() != before {
            return Err(format!("h{} is back, and {:?} vote", blip + 1, self.voters()));
        }
        let first = self.a_follower()?;
        self.lose(first)?;
        self.until_voters("a lost voter is replaced", LONG, |voters| voters.len() == 3 && !voters.contains(&first))?;
        let second = self.a_follower()?;
        self.lose(second)?;
        let granted = self.checks.granted;
        self.run_for(LONG)?;
        if self.checks.granted == granted {
            return Err("after the second loss no name is granted".into());
        }
        Ok(())
    }

    /// A voter's disk is full. A standby must replace it, and it must become a standby itself once it has space.
    pub(in crate::convention) fn voter_full(&mut self) -> Result<(), String> {
        self.form()?;
        let full = self.a_follower()?;
        self.tell(format!("the disk of h{} is full", full + 1));
        self.machines[full].disk.set_full(true);
        self.until_voters("a voter whose disk is full is replaced", LONG, |voters| {
            voters.len() == 3 && !voters.contains(&full)
        })?;
        self.machines[full].disk.set_full(false);
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        match self.voters().contains(&full) {
            true => Err(format!("h{} votes again, though nobody was lost", full + 1)),
            false => Ok(()),
        }
    }

    /// Proposes a command, so that the log has to be written.
    fn write(&self) {
        let leader = self.machines.iter().find(|machine| Some(machine.name()) == self.leader);
        let write = |handle: &odeon_node::convention::ConventionHandle| {
            let handle = handle.clone();
            // A leader that was cut off does not reply.
            tokio::spawn(boxed(async move { drop(handle.propose(Command::RevokeToken { token: TokenId(1) }).await) }));
        };
        leader.map(|machine| machine.within(write));
    }

    /// Returns the voters, according to the leader.
    fn voters(&self) -> BTreeSet<usize> {
        let leader = self.machines.iter().find(|machine| Some(machine.name()) == self.leader);
        let voters = leader.and_then(|machine| machine.within(|handle| handle.status().voters)).unwrap_or_default();
        self.machines
            .iter()
            .enumerate()
            .filter(|(_, machine)| voters.contains(&machine.name()))
            .map(|of| of.0)
            .collect()
    }

    /// Chooses a voter that is not the leader.
    fn a_follower(&mut self) -> Result<usize, String> {
        let mut followers = self.voters();
        followers.retain(|host| Some(self.machines[*host].name()) != self.leader);
        let followers: Vec<usize> = followers.into_iter().collect();
        self.random.one(&followers).ok_or_else(|| "nobody follows".into())
    }

    fn lose(&mut self, host: usize) -> Result<(), String> {
        self.tell(format!("h{} is lost", host + 1));
        self.kill(host);
        let until = Time::ZERO + Duration::from_secs(1 << 30);
        self.active.push(ActiveFault { fault: ConventionFault::Kill, host, other: host, until });
        self.update_paths();
        self.step()
    }

    fn run_for(&mut self, span: Duration) -> Result<(), String> {
        let until = self.now + span;
        while self.now < until {
            self.step()?;
            if self.is_each(1000) {
                self.write();
            }
            self.watch_voters()?;
        }
        Ok(())
    }

    /// Checks that the number of voters is even only during a change.
    fn watch_voters(&mut self) -> Result<(), String> {
        let voters = self.voters();
        if voters.is_empty() || voters.len() % 2 == 1 {
            self.even = None;
            return Ok(());
        }
        match self.now.since(*self.even.get_or_insert(self.now)) {
            lasts if lasts > CHANGE => Err(format!("for {lasts:?} an even number votes: {voters:?}")),
            _ => Ok(()),
        }
    }

    fn until_voters(
        &mut self,
        what: &str,
        within: Duration,
        are: impl Fn(&BTreeSet<usize>) -> bool,
    ) -> Result<(), String> {
        let until = self.now + within;
        while !are(&self.voters()) {
            if self.now > until {
                return Err(format!("not within {within:?}: {what}; {:?} vote", self.voters()));
            }
            self.run_for(Duration::from_millis(50))?;
        }
        Ok(())
    }
}

//! Outages of all hosts at once, caused by a network failure or a power failure.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{checks::may_run, faults::ConventionFault, world::breaking::ActiveFault};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The time for names to be granted before all hosts are killed.
const WARM_UP: Duration = Duration::from_secs(10);
/// Longer than any run.
const FAR: Duration = Duration::from_secs(3600);

impl ConventionWorld {
    /// Cuts all hosts off from each other for `lasts`.
    pub(in crate::convention) fn outage(&mut self, lasts: Duration) -> Result<(), String> {
        self.form()?;
        let until = self.now + lasts;
        let cut = |host| ActiveFault { fault: ConventionFault::Cut, host, other: host, until };
        self.active.extend((0..self.machines.len()).map(cut));
        self.update_paths();
        while self.now <= until {
            self.step()?;
        }
        self.until_agreed(AGREEMENT_TIMEOUT)
    }

    /// Every packet takes 80 ms from the start. No host may lose its lease, and the leader must not change.
    pub(in crate::convention) fn far_apart(&mut self) -> Result<(), String> {
        let far = |host| ActiveFault { fault: ConventionFault::Late, host, other: 1, until: self.now + FAR };
        self.active.extend((0..self.machines.len()).map(far).collect::<Vec<_>>());
        self.update_paths();
        self.form()?;
        let until = self.now + WARM_UP * 3;
        let lost = self.checks.leases_lost;
        let leader = self.current_leader();
        while self.now < until {
            self.step()?;
            if self.checks.leases_lost > lost || self.current_leader() != leader {
                return Err("a lease was lost, or the leader, by the distance alone".to_owned());
            }
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// One host and the leader cannot reach each other for `lasts`, but all others reach both. No host may lose its
    /// lease or its names.
    pub(in crate::convention) fn cut_from_leader(&mut self, lasts: Duration) -> Result<(), String> {
        self.form()?;
        let leader = self.current_leader().ok_or("nobody leads")?;
        let host = (leader + 1 + self.random.below(self.machines.len() as u64 - 1) as usize) % self.machines.len();
        let until = self.now + lasts;
        let lost = self.checks.leases_lost;
        self.tell(format!("h{} and h{}, which leads, do not reach each other", host + 1, leader + 1));
        self.active.push(ActiveFault { fault: ConventionFault::Split, host, other: leader, until });
        self.update_paths();
        while self.now <= until {
            self.step()?;
            if self.checks.leases_lost > lost || may_run(&self.machines[host]).is_none() {
                return Err(format!("h{} lost its lease", host + 1));
            }
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// Every machine is killed or loses power. They restart after `lasts`, in random order.
    pub(in crate::convention) fn down_and_up(&mut self, lasts: Duration) -> Result<(), String> {
        self.form()?;
        let until = self.now + WARM_UP;
        while self.now < until {
            self.step()?;
        }
        // An actor that receives messages may stop, which frees its name.
        self.quiet = true;
        self.until_nothing_is_open(AGREEMENT_TIMEOUT)?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        let declared = self.declared();
        for host in 0..self.machines.len() {
            if self.random.chance(50) { self.kill(host) } else { self.lose_power(host) }
        }
        self.now = self.now + lasts;
        self.machines.iter_mut().for_each(|machine| machine.stand(lasts, false));
        let mut down: Vec<_> = (0..self.machines.len()).collect();
        while !down.is_empty() {
            let host = down.swap_remove(self.random.below(down.len() as u64) as usize);
            self.start(host, false)?;
            let until = self.now + Duration::from_millis(self.random.below(3000));
            while self.now < until {
                self.step()?;
            }
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        let again = self.declared();
        if declared.is_empty() || declared != again {
            return Err(format!("declared were {declared:?}, and are {again:?}"));
        }
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// Returns the names that the first host knows.
    fn declared(&self) -> BTreeSet<Arc<str>> {
        let names = |machine: &super::SimulatedHost| {
            machine.within(|handle| handle.directory(|all| all.names().map(|name| name.name.clone()).collect()))
        };
        self.machines.first().and_then(names).unwrap_or_default()
    }
}

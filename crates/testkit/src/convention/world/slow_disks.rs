//! Slows down the disks of all hosts, as a cloud provider does when it throttles them, or only the leader's.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::checks::may_run;
use std::time::Duration;

const LASTS: Duration = Duration::from_secs(20);

impl ConventionWorld {
    pub(super) fn set_disks(&self, sync: Duration) {
        self.machines.iter().for_each(|machine| machine.disk.set_sync(sync));
    }

    pub(super) fn slow_down_disks(&mut self) {
        // A real write to the log has two syncs, and a simulated one has one.
        let sync = Duration::from_millis(150 + self.random.below(700));
        self.tell(format!("every disk takes {sync:?}"));
        self.set_disks(sync);
    }

    /// The leader stays, every host keeps its lease, and names are granted. Then a killed leader is replaced.
    pub(in crate::convention) fn slow_disks(&mut self) -> Result<(), String> {
        self.form()?;
        let leader = self.current_leader().ok_or("there is no leader")?;
        let granted = self.checks.granted;
        self.slow_down_disks();
        let until = self.now + LASTS;
        while self.now < until {
            self.idle_for(20)?;
            if self.current_leader() != Some(leader) || self.machines.iter().any(|machine| may_run(machine).is_none()) {
                return Err("slow disks have cost the leader or a lease".into());
            }
        }
        if self.checks.granted == granted {
            return Err("no name was granted on slow disks".into());
        }
        self.kill(leader);
        self.until_another_leads(leader)?;
        self.set_disks(Duration::from_millis(1));
        self.start(leader, false)?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// A leader with the only slow disk hands over, and no lease is lost.
    pub(in crate::convention) fn slow_leader(&mut self) -> Result<(), String> {
        self.form()?;
        let leader = self.current_leader().ok_or("there is no leader")?;
        let lost = self.checks.leases_lost;
        self.machines[leader].disk.set_sync(Duration::from_millis(400));
        self.until_another_leads(leader)?;
        self.idle_for(5000)?;
        if self.checks.leases_lost > lost { Err("the handover has cost a lease".into()) } else { Ok(()) }
    }

    /// The leader of three voters is killed, and only the survivor with a slow disk has the whole log.
    pub(in crate::convention) fn slow_successor(&mut self) -> Result<(), String> {
        self.form()?;
        let leader = self.current_leader().ok_or("there is no leader")?;
        let offset = 1 + self.random.below(2) as usize;
        let lagging = (leader + offset) % 3;
        let slow = (leader + 3 - offset) % 3;
        self.kill(lagging);
        self.idle_for(5000)?;
        self.kill(leader);
        self.machines[slow].disk.set_sync(Duration::from_millis(150 + self.random.below(400)));
        self.start(lagging, false)?;
        self.until_another_leads(leader)
    }

    fn until_another_leads(&mut self, former: usize) -> Result<(), String> {
        let until = self.now + LASTS;
        while self.leader == Some(self.machines[former].name()) {
            if self.now > until {
                return Err(format!("no host has taken over from h{}", former + 1));
            }
            self.step()?;
        }
        Ok(())
    }
}

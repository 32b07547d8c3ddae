//! Injects and heals faults.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::{
    checks::may_run,
    faults::{ConventionFault, LIGHT, faults_of},
    programs::WorkerProgram,
};
use odeon_protocol::Time;
use std::time::Duration;

/// The unit of packet delay. `Lasting::other` selects a multiple of up to five.
const LATE: Duration = Duration::from_millis(40);

/// An active fault.
pub(super) struct ActiveFault {
    pub(super) fault: ConventionFault,
    pub(super) host: usize,
    pub(super) other: usize,
    pub(super) until: Time,
}

impl ConventionWorld {
    pub(super) fn end_faults(&mut self) -> Result<(), String> {
        while let Some(over) = self.active.iter().position(|active| active.until <= self.now) {
            let active = self.active.swap_remove(over);
            self.heal(&active)?;
        }
        Ok(())
    }

    fn choose(&mut self) -> (ConventionFault, usize) {
        let leader = self.machines.iter().position(|machine| Some(machine.name()) == self.leader);
        let any = self.random.below(self.machines.len() as u64) as usize;
        let all = faults_of(self.seed);
        if self.calm {
            let away = self.active.iter().any(|active| active.fault.is_outage());
            let faults = if Some(any) == leader || away { &LIGHT[..] } else { all };
            return (self.random.one(faults).unwrap_or(ConventionFault::Lossy), any);
        }
        let host = leader.filter(|_| self.random.chance(40)).unwrap_or(any);
        (self.random.one(all).unwrap_or(ConventionFault::Lossy), host)
    }

    /// Returns whether this fault cannot be injected on the host now. Only one disk is lost, because until all hosts
    /// agree again, a second loss could leave no majority that has the log.
    pub(super) fn is_busy(&self, fault: ConventionFault, host: usize) -> bool {
        let mut there = self.active.iter().filter(|active| active.host == host);
        match fault {
            _ if self.newcomer.as_ref().is_some_and(|newcomer| newcomer.host == host) => true,
            // Replacing a host leaves a single voter for a while, and a wrong clock is only tolerated among three.
            ConventionFault::LostDisk if self.machines.iter().any(|machine| machine.has_wrong_clock) => true,
            ConventionFault::LostDisk => there.next().is_some() || self.has_lost_disk(),
            _ => there.any(|active| active.fault == fault || !self.machines[host].runs()),
        }
    }

    fn has_lost_disk(&self) -> bool {
        self.report.faults.contains_key(&ConventionFault::LostDisk)
    }

    /// Injects a random fault.
    pub(super) fn inject(&mut self) {
        let (fault, host) = self.choose();
        let other = self.any_host_but(host);
        if self.is_busy(fault, host) {
            return;
        }
        let lasts = if self.calm { fault.lasts_long(&mut self.random) } else { fault.lasts(&mut self.random) };
        self.begin_fault(fault, host, other, lasts);
    }

    pub(super) fn any_host_but(&mut self, host: usize) -> usize {
        let hosts = self.machines.len();
        (host + 1 + self.random.below(hosts as u64 - 1) as usize) % hosts
    }

    /// Injects a fault, which is healed after `lasts`.
    pub(super) fn begin_fault(&mut self, fault: ConventionFault, host: usize, other: usize, lasts: Duration) {
        self.tell(format!("{fault:?} h{} (h{}) for {lasts:?}", host + 1, other + 1));
        *self.report.faults.entry(fault).or_default() += 1;
        match fault {
            ConventionFault::Freeze | ConventionFault::Suspend => {
                self.machines[host].frozen = true;
                self.machines[host].workers_frozen = true;
            }
            ConventionFault::FreezeAgent => self.machines[host].frozen = true,
            ConventionFault::FreezeWorkers => self.machines[host].workers_frozen = true,
            ConventionFault::Kill | ConventionFault::LostDisk => self.kill(host),
            ConventionFault::KillWorker => self.machines[host].programs.lock().iter_mut().for_each(WorkerProgram::kill),
            ConventionFault::PowerCut => self.machines[host].disk.cut_power(self.random.below(60) as u32),
            ConventionFault::Stop => self.machines[host].stop(),
            ConventionFault::SlowDisk => {
                let takes = Duration::from_millis(50 + self.random.below(500));
                self.machines[host].disk.set_sync(takes);
            }
            ConventionFault::FullDisk => self.machines[host].disk.set_full(true),
            _ => {}
        }
        self.active.push(ActiveFault { fault, host, other, until: self.now + lasts });
        self.update_paths();
    }

    pub(super) fn heal(&mut self, over: &ActiveFault) -> Result<(), String> {
        self.tell(format!("{:?} of h{} is over", over.fault, over.host + 1));
        match over.fault {
            ConventionFault::Freeze | ConventionFault::Suspend => {
                self.machines[over.host].frozen = false;
                self.machines[over.host].workers_frozen = false;
            }
            ConventionFault::FreezeAgent => self.machines[over.host].frozen = false,
            ConventionFault::FreezeWorkers => self.machines[over.host].workers_frozen = false,
            ConventionFault::PowerCut => {
                self.lose_power(over.host);
                self.start(over.host, false)?;
            }
            ConventionFault::Kill | ConventionFault::Stop => {
                // The agent may still be stopping, or the end of another fault may have restarted it.
                self.kill(over.host);
                self.start(over.host, false)?;
            }
            ConventionFault::LostDisk => self.newcomer = Some(self.replace_disk(over.host)),
            ConventionFault::SlowDisk => self.machines[over.host].disk.set_sync(Duration::from_millis(1)),
            ConventionFault::FullDisk => self.machines[over.host].disk.set_full(false),
            _ => {}
        }
        self.update_paths();
        Ok(())
    }

    /// Makes the leader's disk unresponsive or full for `lasts`. Another host must become the leader, and the first
    /// must keep its lease.
    pub(in crate::convention) fn stuck_disk(&mut self, fault: ConventionFault, lasts: Duration) -> Result<(), String> {
        self.form()?;
        let led = self.leader.clone().ok_or("nobody leads")?;
        let host = self.machines.iter().position(|machine| machine.name() == led).ok_or("the leader is no host")?;
        match fault {
            ConventionFault::FullDisk => self.machines[host].disk.set_full(true),
            _ => self.machines[host].disk.set_sync(lasts),
        }
        let until = self.now + lasts;
        while self.now < until {
            self.step()?;
        }
        if self.leader.as_ref() == Some(&led) {
            return Err(format!("{led} leads still, and its disk is stuck"));
        }
        if may_run(&self.machines[host]).is_none() {
            return Err(format!("{led} holds no lease: it does not find who leads instead"));
        }
        self.machines[host].disk.set_full(false);
        self.machines[host].disk.set_sync(Duration::from_millis(1));
        self.until_agreed(AGREEMENT_TIMEOUT)
    }

    /// Updates the network paths and the absences from the active faults.
    pub(super) fn update_paths(&mut self) {
        self.paths.cut.clear();
        self.paths.loss.clear();
        self.paths.late.clear();
        self.paths.repeated.clear();
        let addresses: Vec<_> = self.machines.iter().map(|machine| machine.address).collect();
        for ActiveFault { fault, host, other, .. } in &self.active {
            let me = addresses[*host];
            let others = addresses.iter().filter(|address| **address != addresses[*host]);
            match fault {
                ConventionFault::Cut => self.paths.cut.extend(others.flat_map(|other| [(me, *other), (*other, me)])),
                ConventionFault::Deaf => self.paths.cut.extend(others.map(|other| (*other, me))),
                ConventionFault::Mute => self.paths.cut.extend(others.map(|other| (me, *other))),
                ConventionFault::Split => self.paths.cut.extend([(me, addresses[*other]), (addresses[*other], me)]),
                ConventionFault::OneWaySplit => _ = self.paths.cut.insert((me, addresses[*other])),
                ConventionFault::Repeat => _ = self.paths.repeated.insert(me),
                ConventionFault::Lossy => {
                    self.paths.loss.extend(others.flat_map(|other| [((me, *other), 25), ((*other, me), 25)]))
                }
                ConventionFault::Late => {
                    let late = LATE * (1 + *other as u32);
                    self.paths.late.extend(others.flat_map(|other| [((me, *other), late), ((*other, me), late)]));
                }
                ConventionFault::Freeze
                | ConventionFault::FreezeAgent
                | ConventionFault::FreezeWorkers
                | ConventionFault::Suspend
                | ConventionFault::Kill
                | ConventionFault::KillWorker
                | ConventionFault::PowerCut
                | ConventionFault::Stop
                | ConventionFault::SlowDisk
                | ConventionFault::FullDisk
                | ConventionFault::LostDisk => {}
            }
        }
        // After a disk was lost, there may be a single voter. Any host that it cannot reach is then absent.
        let anybody = self.has_lost_disk();
        for (host, was) in self.away.iter_mut().enumerate() {
            let away = self.active.iter().any(|active| match active.fault {
                ConventionFault::Split | ConventionFault::OneWaySplit => active.host == host || active.other == host,
                // The delayed host may be the leader, which no host can then reach.
                ConventionFault::Late => true,
                fault => (active.host == host || anybody) && fault.is_outage(),
            });
            was.update(away, self.now);
        }
    }
}

//! Injects and heals the faults of the message scenario.

use super::ConventionWorld;
use crate::convention::{
    programs::WorkerProgram,
    stage::{self, Slowdown},
    traffic::{
        NAMED,
        faults::{PHASES, TimedFault, TrafficFault, duration_of},
        receivers::name_of,
    },
};
use odeon_node::convention::ConventionHandle;
use odeon_protocol::{Time, operator::OperatorCommand};
use std::time::Duration;

/// After a one-way cut, a connection may be open at only one end. That end notices it within this time, through its idle timeout.
const HALF_OPEN_MILLIS: u64 = 4000;

impl ConventionWorld {
    /// Injects a fault, unless the host is down, frozen or already has that fault.
    pub(super) fn inject_in_traffic(&mut self, fault: TrafficFault, host: usize) -> Result<(), String> {
        let is_busy = matches!(fault, TrafficFault::Cluster(fault) if self.is_busy(fault, host));
        if is_busy || !self.machines[host].runs() {
            return Ok(());
        }
        self.count_phases(fault);
        let other = self.any_host_but(host);
        match fault {
            TrafficFault::Cluster(fault) => {
                let lasts = duration_of(fault, &mut self.random);
                self.begin_fault(fault, host, other, lasts);
            }
            TrafficFault::Close => self.close_link(host, other),
            TrafficFault::Restart => self.restart(host)?,
            TrafficFault::FreezeOneWorker => self.freeze_one_worker(host),
            TrafficFault::KillOneWorker => self.kill_one_worker(host),
            TrafficFault::SlowReceiver => self.slow_down_receiver(),
            TrafficFault::StopReceiver => self.stop_receiver(),
            TrafficFault::MoveReceiver => self.move_receiver(host),
        }
        Ok(())
    }

    /// Heals all faults, and waits until the connections that they have broken are closed.
    pub(super) fn heal_traffic_faults(&mut self) -> Result<(), String> {
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        for machine in &self.machines {
            machine.programs.lock().iter_mut().for_each(|program| program.frozen_until = Time::ZERO);
        }
        self.tell("all is well again".into());
        self.idle_for(HALF_OPEN_MILLIS)
    }

    fn count_phases(&mut self, fault: TrafficFault) {
        for phase in PHASES {
            if !self.hosts_in(phase).is_empty() {
                *self.checks.traffic.report.faults.entry(TimedFault { fault, phase }).or_default() += 1;
            }
        }
    }

    /// Makes an agent close its data connections to another one.
    pub(super) fn close_link(&mut self, host: usize, other: usize) {
        let Some(node) = self.machines[other].within(ConventionHandle::me) else { return };
        if self.machines[host].runs() {
            self.tell(format!("h{} closes its link to h{}", host + 1, other + 1));
            self.machines[host].within(|handle| handle.close_link(node));
        }
    }

    /// The other agents redial, and so can reach the new incarnation before the directory tells them that the old one has ended.
    fn restart(&mut self, host: usize) -> Result<(), String> {
        self.tell(format!("h{} is killed", host + 1));
        self.kill(host);
        self.start(host, false)?;
        for other in (0..self.machines.len()).filter(|other| *other != host) {
            self.close_link(other, host);
        }
        Ok(())
    }

    fn freeze_one_worker(&mut self, host: usize) {
        let lasts = Duration::from_millis(50 + self.random.below(12_000));
        let until = self.now + lasts;
        if let Some(pid) = self.with_any_process(host, |program| program.frozen_until = until) {
            self.tell(format!("process {pid} of h{} is frozen for {lasts:?}", host + 1));
        }
    }

    pub(super) fn kill_one_worker(&mut self, host: usize) {
        if let Some(pid) = self.with_any_process(host, WorkerProgram::kill) {
            self.tell(format!("process {pid} of h{} is killed", host + 1));
        }
    }

    fn slow_down_receiver(&mut self) {
        let key = self.any_receiver();
        let delay = Duration::from_millis(1 + self.random.below(300));
        let total = Duration::from_millis(500 + self.random.below(8_000));
        self.tell(format!("receiver {key} delays each message by {delay:?}, for {total:?} in total"));
        stage::slow_down(key, Slowdown { delay, total });
    }

    pub(super) fn stop_receiver(&mut self) {
        let target = self.any_name();
        self.operate(OperatorCommand::Stop { target, discard_unsaved: false });
    }

    fn move_receiver(&mut self, host: usize) {
        let target = self.any_name();
        let host = self.machines[host].name();
        self.operate(OperatorCommand::Move { target, host, discard_unsaved: false });
    }

    fn any_name(&mut self) -> String {
        name_of(NAMED.start + self.random.below(NAMED.end - NAMED.start))
    }

    pub(super) fn any_host(&mut self) -> usize {
        self.random.below(self.machines.len() as u64) as usize
    }

    /// Calls a function with one of a host's processes, and returns the id of that process.
    pub(super) fn with_any_process(&mut self, host: usize, change: impl FnOnce(&mut WorkerProgram)) -> Option<u32> {
        let machine = &self.machines[host];
        let pid = self.random.one(&machine.pids())?;
        machine.within(|_| machine.programs.lock().iter_mut().find(|program| program.pid == pid).map(change));
        Some(pid)
    }
}

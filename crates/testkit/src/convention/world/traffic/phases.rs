//! Detects the phases in which faults are injected, and provokes those that rarely occur by themselves.

use super::ConventionWorld;
use crate::convention::{
    machine::SimulatedHost,
    programs::WorkerProgram,
    traffic::{faults::FaultPhase, senders::SendPlan},
};
use std::{collections::BTreeMap, time::Duration};

/// How long a fault waits for its phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(1);

impl ConventionWorld {
    /// Runs until a host is in this phase or the wait times out. Returns the host for the fault, which is often the one in the phase.
    pub(super) fn until_phase(&mut self, phase: FaultPhase) -> Result<usize, String> {
        if self.hosts_in(phase).is_empty() {
            self.provoke(phase);
        }
        let until = self.now + PHASE_TIMEOUT;
        while self.hosts_in(phase).is_empty() && self.now < until {
            self.step_with_traffic()?;
        }
        let hosts = self.hosts_in(phase);
        let host = self.random.one(&hosts).filter(|_| self.random.chance(50));
        Ok(host.unwrap_or_else(|| self.any_host()))
    }

    /// Returns the hosts that are in this phase.
    pub(super) fn hosts_in(&self, phase: FaultPhase) -> Vec<usize> {
        (0..self.machines.len()).filter(|host| self.is_in(&self.machines[*host], phase)).collect()
    }

    fn is_in(&self, machine: &SimulatedHost, phase: FaultPhase) -> bool {
        let runs_one_of = |actors: &BTreeMap<u64, u32>| {
            let processes = machine.pids();
            actors.values().any(|process| processes.contains(process))
        };
        match phase {
            FaultPhase::Flowing => machine.programs.lock().iter().any(WorkerProgram::has_outstanding),
            FaultPhase::WindowFull => runs_one_of(&self.checks.traffic.waiting),
            FaultPhase::Unplaced => machine.kept().held > 0,
            FaultPhase::Stopping => runs_one_of(&self.checks.traffic.stopping),
            FaultPhase::Unconnected => {
                let links = machine.within(|handle| handle.links()).unwrap_or_default();
                links.iter().any(|link| !link.connected)
            }
            FaultPhase::Fencing => machine.programs.lock().iter().any(WorkerProgram::is_fencing),
            FaultPhase::Large => machine.programs.lock().iter().any(WorkerProgram::receives_large_frame),
        }
    }

    fn provoke(&mut self, phase: FaultPhase) {
        let host = self.any_host();
        match phase {
            FaultPhase::Flowing | FaultPhase::WindowFull => {
                let plan = self.burst();
                self.start_sender(plan);
            }
            FaultPhase::Unplaced | FaultPhase::Stopping => self.stop_receiver(),
            FaultPhase::Unconnected => {
                let other = self.any_host_but(host);
                self.close_link(host, other);
            }
            FaultPhase::Fencing => self.kill_one_worker(host),
            FaultPhase::Large => {
                let plan = SendPlan { count: 6, large_every: Some(2), ..self.stream() };
                self.start_sender(plan);
            }
        }
    }
}

//! Numbered messages under faults that are timed to hit them. Every message must be handled at most once, keep its order and have
//! exactly one outcome.

mod injecting;
mod phases;
mod workload;

use super::{AGREEMENT_TIMEOUT, ConventionWorld, FAULT_PERIOD};
use crate::convention::{
    programs::Workload,
    traffic::faults::{PHASES, TRAFFIC_FAULTS},
};
use std::{collections::BTreeSet, time::Duration};

/// The longest time between two faults.
const PAUSE_MILLIS: u64 = 4000;

impl ConventionWorld {
    pub(in crate::convention) fn traffic(&mut self) -> Result<(), String> {
        self.quiet = true;
        self.machines.iter_mut().for_each(|machine| machine.workload = Workload::Traffic);
        self.form()?;
        let first_processes = self.pids();
        self.send_for(Duration::from_secs(1))?;
        let until = self.now + FAULT_PERIOD;
        while self.now < until {
            let fault = self.random.one(&TRAFFIC_FAULTS).expect("there are faults");
            let phase = self.random.one(&PHASES).expect("there are phases");
            let host = self.until_phase(phase)?;
            self.inject_in_traffic(fault, host)?;
            let pause = self.random.below(PAUSE_MILLIS);
            self.send_for(Duration::from_millis(pause))?;
        }
        self.heal_traffic_faults()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)?;
        self.count_outcomes();
        self.check_reports(&first_processes)
    }

    fn count_outcomes(&mut self) {
        let ledger = &self.checks.ledger;
        let report = &mut self.checks.traffic.report;
        report.sent = ledger.count_sent();
        report.returned = ledger.count_returned();
        report.lost = ledger.lost.values().map(|lost| lost.count).sum();
    }

    /// Checks the reports of returned and lost messages. `first_processes` has the processes that ran before the first fault.
    fn check_reports(&self, first_processes: &BTreeSet<u32>) -> Result<(), String> {
        let running = self.pids();
        self.checks.ledger.check_reports(&running)?;
        let has_lost_process_or_lease = !first_processes.is_subset(&running) || self.checks.leases_lost > 0;
        for (_, key) in self.checks.ledger.lost.keys() {
            self.checks.traffic.check_loss(*key, &running, has_lost_process_or_lease)?;
        }
        Ok(())
    }
}

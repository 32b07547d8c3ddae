//! Keeps the set of deactivated actors consistent with the count of each worker, and decides which actors may be deactivated.

use super::ProcessTable;
use odeon_cluster::{directory::Declaration, tiers::Release};
use odeon_protocol::{Serial, Time, WorkerId};

impl ProcessTable {
    /// Returns whether a worker deactivates this actor when it is idle.
    ///
    /// An idle actor with a parent or a dedicated process stops instead, because the parent is notified and the process exits.
    pub(in crate::controller) fn may_deactivate(&self, worker: WorkerId, declaration: &Declaration) -> bool {
        let is_idle_type = |name: &String| **name == *declaration.type_name;
        let sets_idle = self.workers.get(&worker).is_some_and(|worker| worker.idle_types.iter().any(is_idle_type));
        sets_idle && declaration.parent.is_none() && !declaration.policy.own_process
    }

    /// Records that an actor was deactivated. Returns `false` if that was already known, or if its process is gone.
    pub(in crate::controller) fn deactivate(&mut self, process: WorkerId, serial: Serial, now: Time) -> bool {
        let Some(worker) = self.workers.get_mut(&process) else { return false };
        let is_new = self.deactivated.insert(serial, now);
        worker.deactivated += u64::from(is_new);
        is_new
    }

    /// Forgets that an actor is deactivated. Returns `None` if it was not.
    pub(in crate::controller) fn end_deactivation(&mut self, process: WorkerId, serial: Serial) -> Option<Release> {
        let release = self.deactivated.remove(serial)?;
        if let Some(worker) = self.workers.get_mut(&process) {
            worker.deactivated -= 1;
        }
        Some(release)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, table};

    #[test]
    fn repeated_reports_count_a_deactivated_actor_once() {
        let mut table = table();
        let serial = Serial(5);
        assert!(!table.deactivate(WorkerId(99), serial, Time::ZERO));
        assert!(table.deactivate(PROCESS, serial, Time::ZERO) && !table.deactivate(PROCESS, serial, Time::ZERO));
        assert_eq!(table.workers[&PROCESS].deactivated, 1);
        assert!(table.end_deactivation(PROCESS, serial).is_some() && table.end_deactivation(PROCESS, serial).is_none());
        assert_eq!(table.workers[&PROCESS].deactivated, 0);
    }
}

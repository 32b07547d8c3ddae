//! **CC-1.** A host may run named actors under a lease only as long as no voter has logged that lease's end.

use crate::convention::machine::SimulatedHost;
use odeon_protocol::{Boot, NodeId};
use std::collections::BTreeMap;

/// The newest state of each member that any voter has logged: its incarnation, its lease generation, and whether it is
/// dead.
#[derive(Debug, Default)]
pub(super) struct LeasesCheck(BTreeMap<NodeId, (Boot, u64, bool)>);

/// Returns the lease under which a host may run its named actors now.
pub(in crate::convention) fn may_run(machine: &SimulatedHost) -> Option<(NodeId, Boot, u64)> {
    let process = machine.process.as_ref().filter(|_| !machine.workers_frozen)?;
    let lease = *process.lease.borrow();
    let may = !lease.lost && machine.lease_clock() < lease.pause_at;
    may.then(|| (process.handle.me(), process.handle.boot(), lease.generation))
}

impl LeasesCheck {
    /// Records a member's state in a view. It returns the number of newly lost leases, and whether the incarnation was
    /// just declared dead.
    pub(super) fn logged(&mut self, node: NodeId, boot: Boot, generation: u64, dead: bool) -> (u64, bool) {
        let newest = self.0.entry(node).or_insert((boot, generation, dead));
        let lost = if newest.0 == boot { generation.saturating_sub(newest.1) } else { 0 };
        let given_up = dead && newest.0 == boot && !newest.2;
        *newest = (*newest).max((boot, generation, dead));
        (lost, given_up)
    }

    pub(super) fn check(&self, machines: &[SimulatedHost]) -> Result<(), String> {
        for machine in machines {
            // A host leaves only after its workers have stopped.
            let has_left = machine.is_leaving && machine.pids().is_empty();
            let Some((node, boot, generation)) = may_run(machine).filter(|_| !has_left) else { continue };
            let newest = self.0.get(&node).filter(|newest| (newest.0, newest.1) > (boot, generation));
            if let Some((newest, now, _)) = newest {
                let name = machine.name();
                return Err(format!(
                    "{name} may run its named actors under boot {boot}, generation {generation}; logged are {newest}, {now}"
                ));
            }
        }
        Ok(())
    }
}

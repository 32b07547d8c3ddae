//! **CC-4.** After all faults have healed, every host runs, holds its lease, and has the same view as the others.

use super::may_run;
use crate::convention::machine::SimulatedHost;
use odeon_cluster::voters;
use odeon_node::convention::ConventionHandle;

/// Describes the first disagreement between the hosts, if there is one.
pub(in crate::convention) fn disagreement(machines: &[SimulatedHost]) -> Option<String> {
    let mut known = Vec::new();
    let machines = machines.iter().filter(|machine| !machine.is_spare).collect::<Vec<_>>();
    for machine in &machines {
        if may_run(machine).is_none() {
            return Some(format!("{} holds no lease", machine.name()));
        }
        // Once a host is ready, the change of voters that its arrival caused is committed.
        if machine.within(ConventionHandle::is_ready) != Some(true) {
            return Some(format!("{} is not ready", machine.name()));
        }
        if !machine.has_users() {
            return Some(format!("nobody on {} can use a name", machine.name()));
        }
        let says = machine.within(|handle| {
            let status = handle.status();
            (handle.directory(|directory| directory.version()), status.leader, status.voters.len(), status.up)
        });
        known.extend(says.map(|says| (machine.name(), says)));
    }
    let (first, (version, leader, ..)) = known.first()?;
    known.iter().find_map(|(name, says)| {
        let hosts = machines.len();
        let up = says.3;
        if says.0 != *version || says.1 != *leader || leader.is_none() {
            return Some(format!("{first} knows version {version} and leader {leader:?}, {name} {says:?}"));
        }
        let is_wrong = says.2 != voters::size(hosts) || up != hosts;
        is_wrong.then(|| format!("{name} knows {} voters and {up} hosts up", says.2))
    })
}

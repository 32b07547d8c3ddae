//! Computes how many actors one host should give to each of the others.

use odeon_protocol::NodeId;
use std::collections::BTreeMap;

/// A host receives actors only if it lacks at least this many, and at least one in [`TOLERANCE`] of its share.
const DEFICIT_MIN: u128 = 4;
const TOLERANCE: u128 = 10;

/// A host that can run some kind of actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostShare {
    /// The host.
    pub node: NodeId,
    /// The number of global names that it holds, of any type.
    pub names: u64,
    /// Its CPU cores, which determine its share.
    pub cores: u32,
}

/// Returns how many actors `me` gives to each host, and the most that it may give in total.
///
/// All hosts compute the same numbers from the same list, so together they fill each deficit exactly once.
pub(super) fn quotas(me: NodeId, hosts: &[HostShare]) -> (BTreeMap<NodeId, u64>, u64) {
    let cores_of = |host: &HostShare| u128::from(host.cores.max(1));
    let cores: u128 = hosts.iter().map(cores_of).sum();
    let names: u128 = hosts.iter().map(|host| u128::from(host.names)).sum();
    // Surpluses are multiplied by `cores`, so that they are whole numbers.
    let surplus_of = |host: &HostShare| (u128::from(host.names) * cores).saturating_sub(names * cores_of(host));
    let sum_of = |is_counted: &dyn Fn(NodeId) -> bool| -> u128 {
        hosts.iter().filter(|host| is_counted(host.node)).map(surplus_of).sum()
    };
    let before = sum_of(&|node| node < me);
    let own = sum_of(&|node| node == me);
    let total = sum_of(&|_| true);
    if own == 0 {
        return (BTreeMap::new(), 0);
    }
    let quota = |host: &HostShare| {
        let share = names * cores_of(host) / cores;
        let deficit = share.saturating_sub(u128::from(host.names));
        let count = deficit * (before + own) / total - deficit * before / total;
        (deficit >= DEFICIT_MIN.max(share / TOLERANCE) && count > 0).then_some((host.node, count as u64))
    };
    (hosts.iter().filter_map(quota).collect(), own.div_ceil(cores) as u64)
}

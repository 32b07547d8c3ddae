//! The rows of `odeon hosts`.

use super::OwnHost;
use crate::controller::capabilities::fact;
use odeon_convention::{HostState, HostStatus};
use odeon_protocol::{
    NodeId,
    api::{HostRow, MissingLink},
    erase::CollectTree,
};
use std::collections::BTreeSet;

/// Lists the members by name. The row of the host `me` shows its current state.
pub(super) fn rows(
    mut members: Vec<HostStatus>,
    missing: &[MissingLink],
    me: NodeId,
    own: OwnHost<'_>,
) -> Vec<HostRow> {
    members.sort_by(|one, other| one.name.cmp(&other.name));
    // A host that has rejoined under its old name is listed only once.
    let present: BTreeSet<String> =
        members.iter().filter(|host| host.state != HostState::Left).map(|host| host.name.clone()).collect_tree();
    members.retain(|host| host.state != HostState::Left || !present.contains(&host.name));
    let rows = members.into_iter().map(|host| {
        let ((actors, workers), capabilities) = if host.node == me {
            (own.processes.own_load(), own.capabilities.clone())
        } else if matches!(host.state, HostState::Down | HostState::Left) {
            // Its last report is out of date.
            ((0, 0), host.capabilities)
        } else {
            ((host.load.actors, host.load.workers as usize), host.capabilities)
        };
        HostRow {
            unreached: missing.iter().filter(|link| link.from == host.name).map(|link| link.to.clone()).collect(),
            name: host.name,
            id: host.node.to_string(),
            boot: host.boot.to_string(),
            state: host.state.word().to_owned(),
            role: host.role.word().to_owned(),
            address: host.address,
            capabilities: capabilities.into_iter().map(|(key, value)| (key, fact(&value))).collect_tree(),
            actors,
            workers,
            round_trip_ms: host.round_trip.map(|time| time.as_secs_f64() * 1e3),
        }
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::table;
    use odeon_cluster::{Load, capability::Map};
    use odeon_convention::HostRole;
    use odeon_protocol::Boot;

    fn member(node: u64, name: &str, state: HostState) -> HostStatus {
        HostStatus {
            node: NodeId(node),
            boot: Boot(1),
            name: name.to_owned(),
            role: HostRole::Member,
            state,
            address: String::new(),
            capabilities: Map::new(),
            load: Load { actors: 0, waiting: 0, workers: 7, cores: 1 },
            round_trip: None,
        }
    }

    #[test]
    fn each_host_is_listed_once_and_without_an_outdated_load() {
        let members = vec![
            member(4, "c", HostState::Down),
            member(2, "b", HostState::Left),
            member(3, "b", HostState::Up),
            member(1, "a", HostState::Up),
        ];
        let rows = rows(members, &[], NodeId(1), OwnHost::new(&table(), &Map::new()));
        assert_eq!(Vec::from_iter(rows.iter().map(|row| (&*row.name, row.workers))), [("a", 1), ("b", 7), ("c", 0)]);
    }
}

//! The behavior of a host while it believes that it is the leader.

use odeon_cluster::{
    Directory,
    directory::Command,
    host::{HostView, Liveness},
    lease::LeaseTable,
    placement::{PlacementQuery, RecentPlacements, spread},
    requirement::Requirement,
};
use odeon_protocol::{NodeId, Time};
use std::{collections::BTreeSet, time::Duration};

const ADOPT_EVERY: Duration = Duration::from_millis(500);

/// The state of a leader. It exists for as long as the host believes that its term lasts.
#[derive(Debug)]
pub(crate) struct Lead {
    pub(crate) term: u64,
    pub(crate) leases: LeaseTable,
    adopt_at: Time,
}

/// A name and the host that is to take it over.
pub(crate) struct Takeover {
    pub(crate) name: std::sync::Arc<str>,
    pub(crate) epoch: u64,
    pub(crate) host: NodeId,
}

impl Lead {
    pub(crate) fn new(term: u64, leases: LeaseTable) -> Self {
        Self { term, leases, adopt_at: Time::ZERO }
    }

    /// Returns the commands that the leader proposes for expired leases.
    pub(crate) fn expired(&mut self, directory: &Directory, clock: Time) -> Vec<Command> {
        self.leases.expired(directory, clock)
    }

    /// Spreads unplaced names over hosts that renew their leases.
    pub(crate) fn take_over(
        &mut self,
        directory: &Directory,
        clock: Time,
        random: u64,
        fill: impl Fn(&mut HostView),
    ) -> Vec<Takeover> {
        if clock < self.adopt_at || directory.unplaced().len() == 0 {
            return Vec::new();
        }
        self.adopt_at = clock + ADOPT_EVERY;
        let hosts: Vec<HostView> = directory
            .hosts()
            .filter(|member| member.hosts_actors())
            .map(|member| {
                let silent = self.leases.silent_for(member.node, clock);
                let liveness = if silent < Duration::from_secs(1) { Liveness::Up } else { Liveness::Down };
                let mut view = HostView {
                    node: member.node,
                    boot: member.boot,
                    name: member.name.clone(),
                    liveness,
                    ..HostView::default()
                };
                fill(&mut view);
                view
            })
            .collect();
        let (anywhere, nowhere) = (Requirement::anywhere(), BTreeSet::new());
        let records: Vec<_> = directory.unplaced().collect();
        let wanted: Vec<_> = records
            .iter()
            .map(|record| PlacementQuery {
                not: &nowhere,
                ..PlacementQuery::new(&record.declaration.type_name, &anywhere)
            })
            .collect();
        let chosen = spread(&wanted, &hosts, &mut RecentPlacements::default(), random);
        let pairs = records.into_iter().zip(chosen);
        pairs
            .filter_map(|(record, host)| {
                Some(Takeover { name: record.name.clone(), epoch: record.epoch, host: host?.node })
            })
            .collect()
    }
}

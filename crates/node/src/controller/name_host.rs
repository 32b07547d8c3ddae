//! The read-only view of this host on which [`odeon_cluster::names`] bases its decisions.

use super::{
    Here, Placement, Records,
    capabilities::HostCapabilities,
    processes::{ProcessTable, WorkerProcess},
    watch::{Watched, is_alone},
};
use crate::config::AgentConfig;
use odeon_cluster::{
    directory::{Directory, NameRecord},
    names::NameContext,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Direct, NodeId, Serial, WorkerId,
    control::{Policy, Refusal, Spec},
};
use odeon_router::RouterHandle;
use std::sync::Arc;

/// See the module documentation.
pub(super) struct NameHost<'a> {
    pub(super) here: Here,
    pub(super) config: &'a AgentConfig,
    pub(super) convention: &'a ConventionHandle,
    pub(super) router: &'a RouterHandle,
    pub(super) capabilities: &'a HostCapabilities,
    pub(super) processes: &'a ProcessTable,
    pub(super) records: &'a Records,
    pub(super) watched: &'a Watched,
    pub(super) is_stopping: bool,
}

impl NameContext for NameHost<'_> {
    fn node(&self) -> NodeId {
        self.here.node
    }

    fn name_of(&self, node: NodeId) -> String {
        if node == self.here.node { self.config.name.clone() } else { self.convention.host_name(node) }
    }

    fn is_here(&self, place: Direct) -> bool {
        self.here.contains(place)
    }

    fn is_over(&self, place: Direct) -> bool {
        self.watched.is_dead(place.node, place.boot)
    }

    fn has_archive(&self) -> bool {
        self.convention.directory(Directory::has_archive)
    }

    fn signal_waits(&self, name: &str) -> bool {
        self.router.signal_waits(name)
    }

    fn record(&self, name: &str) -> Option<NameRecord> {
        self.convention.directory(|directory| directory.name(name).cloned())
    }

    fn holder(&self, name: &str) -> Option<Direct> {
        self.convention.directory(|directory| directory.name(name)?.holder)
    }

    fn epoch(&self) -> u64 {
        self.convention.directory(Directory::epoch)
    }

    fn placement(&self, serial: Serial) -> Option<Placement> {
        self.records.get(&serial).map(|record| record.placement(self.here.place(serial), &self.config.name))
    }

    fn type_of(&self, serial: Serial) -> Option<Arc<str>> {
        self.records.get(&serial).map(|record| record.type_name.clone())
    }

    fn is_ending(&self, serial: Serial) -> bool {
        let Some(record) = self.records.get(&serial) else { return true };
        record.policy.troupe.is_none() && self.router.process_of(self.here.place(serial)).is_none()
    }

    fn takes_actors(&self, worker: WorkerId) -> bool {
        self.processes.workers.get(&worker).is_some_and(WorkerProcess::takes_actors)
    }

    fn runs(&self, type_name: &str) -> bool {
        self.processes.runs_type(type_name)
    }

    fn awaits(&self, type_name: &str) -> bool {
        self.processes.awaits_type(type_name)
    }

    fn fits(&self, spec: &Spec) -> Result<(), Refusal> {
        self.capabilities.check(spec, &self.processes.types, self.config)
    }

    fn policy(&self, spec: &Spec) -> Policy {
        self.processes.types.policy_of(spec)
    }

    fn knows_no_policy(&self, spec: &Spec) -> bool {
        self.processes.types.lacks_policy(spec)
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    fn is_fenced(&self) -> bool {
        self.watched.names_are_lost
    }

    fn is_alone(&self) -> bool {
        is_alone(self.convention)
    }
}

//! What this host tells the cluster about itself. Its own decisions use these facts before gossip has spread them.

use super::{Controller, Effects, capabilities::HostCapabilities, processes::ProcessTable};
use odeon_cluster::{HostView, evacuation::Evacuation};

/// The sources of this host's capabilities, actor types and draining status.
#[derive(Clone, Copy)]
pub(super) struct HostFacts<'a> {
    pub(super) effects: &'a Effects,
    pub(super) capabilities: &'a HostCapabilities,
    pub(super) processes: &'a ProcessTable,
    pub(super) evacuation: &'a Evacuation,
    pub(super) is_stopping: bool,
}

impl<'a> HostFacts<'a> {
    pub(super) fn of(controller: &'a Controller) -> Self {
        let Controller { effects, capabilities, processes, evacuation, stopping, .. } = controller;
        Self { effects, capabilities, processes, evacuation, is_stopping: *stopping }
    }

    pub(super) fn publish(&self) {
        let convention = &self.effects.convention;
        let types = if self.evacuation.shutdown.is_some() { Default::default() } else { self.processes.types.names() };
        convention.set_capabilities(self.capabilities.effective().clone());
        convention.set_types(types);
        convention.set_draining(self.evacuation.is_draining());
    }

    /// Returns the hosts for placement, with a current entry for the local host.
    pub(super) fn hosts(&self) -> Vec<HostView> {
        let mut hosts = self.effects.convention.hosts();
        self.update_own_host(&mut hosts);
        hosts
    }

    pub(super) fn update_own_host(&self, hosts: &mut [HostView]) {
        let me = self.effects.here.node;
        let Some(own) = hosts.iter_mut().find(|host| host.node == me) else { return };
        own.draining = self.evacuation.is_draining();
        // Usually nothing has changed.
        if self.is_stopping {
            own.types.clear();
        } else if !self.processes.types.are(&own.types) {
            own.types = self.processes.types.names();
        }
        if own.capabilities != *self.capabilities.effective() {
            own.capabilities.clone_from(self.capabilities.effective());
        }
    }
}

impl Controller {
    /// See [`HostFacts::publish`].
    pub(super) fn publish_facts(&self) {
        HostFacts::of(self).publish();
    }
}

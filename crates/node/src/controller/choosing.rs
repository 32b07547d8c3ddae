//! Chooses the host for an actor. The choice may have to wait for more information about the hosts, or for a host that meets the
//! requirements.
//!
//! - **W-1.** All creations that wait for a host are in one list. They are retried when the capabilities or actor types of a host change.

use super::{
    Controller,
    create::may_try_another,
    placer::{CachedHosts, HostRequest},
};
use odeon_cluster::{HostView, Liveness, names::wait_of, placement::NoHost};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    NodeId, Reason,
    control::{Refusal, Spec},
};
use std::time::Duration;

/// Information about hosts spreads within about a second. It is polled for this long, at intervals of `FACTS_PAUSE`.
const FACTS_WAIT: Duration = Duration::from_millis(1200);
const FACTS_PAUSE: Duration = Duration::from_millis(100);

/// Called with the chosen host, or with the reason why there is none.
pub(super) type WithHost = Box<dyn FnOnce(&mut Controller, Result<(NodeId, HostRequest), Refusal>) + Send>;

impl Controller {
    /// Chooses a host for an actor and calls `then`. If no host is suitable, it waits briefly, because capabilities take a moment to spread
    /// and a new agent may not have joined yet. It waits longer if the creator's timeout allows that.
    pub(super) fn choose_host(&mut self, wanted: HostRequest, then: WithHost) {
        let mut cached = self.placer.take_hosts().unwrap_or_else(|| CachedHosts::new(self.parts.convention.hosts()));
        self.update_own_host(&mut cached.hosts);
        if let Ok(host) = self.choose(&wanted, &cached.hosts) {
            self.placer.keep_hosts(cached);
            return self.chosen(wanted, Ok(host), then);
        }
        let hosts = self.hosts();
        match self.choose(&wanted, &hosts) {
            Err(why) if may_try_another(&why) && self.may_learn(&wanted, &hosts) => {
                self.later(FACTS_PAUSE, move |controller| controller.choose_host(wanted, then));
            }
            chosen => self.chosen(wanted, chosen, then),
        }
    }

    /// Retries the waiting creations, because the hosts may have changed.
    pub(super) fn retry_waiting_creations(&mut self) {
        let waiting = self.placer.take_waiting();
        if waiting.is_empty() {
            return;
        }
        let hosts = self.hosts();
        for (wanted, then) in waiting {
            let chosen = self.choose(&wanted, &hosts);
            self.chosen(wanted, chosen, then);
        }
    }

    fn chosen(&mut self, wanted: HostRequest, chosen: Result<NodeId, Refusal>, then: WithHost) {
        match chosen {
            Err(why) if may_try_another(&why) && !self.stopping && self.placer.may_wait(&wanted) => {
                self.placer.wait(wanted, then)
            }
            chosen => then(self, chosen.map(|host| (host, wanted.spent()))),
        }
    }

    /// Returns whether waiting may yield more information about the hosts.
    fn may_learn(&self, wanted: &HostRequest, hosts: &[HostView]) -> bool {
        let (waited, me) = (wanted.since.elapsed(), self.here.node);
        if !hosts.iter().any(|host| host.node == me) {
            return waited < CALL_WAIT;
        }
        if !self.processes.runs_type(&wanted.spec.type_name) && self.processes.awaits_type(&wanted.spec.type_name) {
            // The type's worker is restarting on this host. Its review may take longer than that.
            return waited < CALL_WAIT
                || waited < wait_of(&wanted.spec) && self.processes.reviews_type(&wanted.spec.type_name);
        }
        waited < FACTS_WAIT && hosts.iter().filter(|host| host.liveness != Liveness::Down).count() > 1
    }

    pub(super) fn choose(&mut self, wish: &HostRequest, hosts: &[HostView]) -> Result<NodeId, Refusal> {
        let requires = self.processes.types.requires_of(&wish.spec)?;
        self.placer.choose(wish, &requires, hosts).map_err(|none| self.no_host(&wish.spec, &none, hosts))
    }

    fn no_host(&self, spec: &Spec, none: &NoHost, hosts: &[HostView]) -> Refusal {
        let type_name = &spec.type_name;
        if let Some(why) = self.processes.refused_build(|_, name| name == &**type_name) {
            return Refusal::new(Reason::NoHost, format!("the build on {} is refused: {why}", self.parts.config.name));
        }
        if self.processes.reviews_type(type_name) {
            return Refusal::new(
                Reason::NoHost,
                format!("the stored states of {type_name} are still being reviewed. See `odeon health`"),
            );
        }
        let known =
            hosts.iter().any(|host| host.types.contains(type_name)) || self.processes.types.policy(type_name).is_some();
        if known {
            return none.clone().into();
        }
        let text = format!(
            "no worker on any host runs the type {type_name}. Check the name with `odeon types`, or deploy a worker \
             that lists it in `worker![..]`"
        );
        Refusal::new(Reason::NoSuchType, text)
    }

    /// Returns the hosts for placement, with a current entry for the local host.
    pub(super) fn hosts(&self) -> Vec<HostView> {
        let mut hosts = self.parts.convention.hosts();
        self.update_own_host(&mut hosts);
        hosts
    }

    fn update_own_host(&self, hosts: &mut [HostView]) {
        let me = self.here.node;
        let Some(own) = hosts.iter_mut().find(|host| host.node == me) else { return };
        own.draining = self.evacuation.is_draining();
        // Usually nothing has changed.
        if self.stopping {
            own.types.clear();
        } else if !self.processes.types.are(&own.types) {
            own.types = self.processes.types.names();
        }
        if own.capabilities != *self.capabilities.effective() {
            own.capabilities.clone_from(self.capabilities.effective());
        }
    }
}

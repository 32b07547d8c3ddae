//! Chooses the host for an actor. The choice may have to wait for more information about the hosts, or for a host that meets the
//! requirements.
//!
//! - **W-1.** All creations that wait for a host are in one list. They are retried when the capabilities or actor types of a host change.

use super::{Controller, create::may_try_another};
use odeon_cluster::{
    HostView, Liveness,
    names::wait_of,
    placement::{self, NoHost, PlacementQuery},
};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    NodeId, Reason,
    control::{Refusal, Spec},
    limits::{CREATIONS_WAITING_MAX, TELL_WAIT},
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// Information about hosts spreads within about a second. It is polled for this long, at intervals of `FACTS_PAUSE`.
const FACTS_WAIT: Duration = Duration::from_millis(1200);
const FACTS_PAUSE: Duration = Duration::from_millis(100);
/// The maximum age of the cached hosts when one is chosen. If none of them is suitable, the current list is checked.
const HOSTS_AGE: Duration = Duration::from_millis(10);

/// A request for a host.
pub(super) struct Wish {
    pub(super) spec: Spec,
    /// Hosts that refused it.
    pub(super) not: BTreeSet<NodeId>,
    /// The host that a troupe's members prefer.
    pub(super) own: Option<NodeId>,
    pub(super) since: Instant,
}

impl Wish {
    pub(super) fn new(spec: Spec, not: BTreeSet<NodeId>) -> Self {
        Self { spec, not, own: None, since: Instant::now() }
    }

    /// Subtracts the time spent waiting for a host from the creator's timeout.
    fn spent(mut self) -> Self {
        let left = wait_of(&self.spec).saturating_sub(self.since.elapsed());
        if !host_wait(&self.spec).is_zero() {
            self.spec.remaining_ms = u32::try_from(left.max(TELL_WAIT).as_millis()).unwrap_or(u32::MAX);
        }
        self
    }
}

/// Called with the chosen host, or with the reason why there is none.
type WithHost = Box<dyn FnOnce(&mut Controller, Result<(NodeId, Wish), Refusal>) + Send>;

/// The cached list of hosts, and when it was read.
pub(super) type HostsSeen = Option<(Instant, Vec<HostView>)>;

/// Creations that wait for a host that meets their requirements.
#[derive(Default)]
pub(super) struct WaitingCreations(Vec<(Wish, WithHost)>);

impl Controller {
    /// Chooses a host for an actor and calls `then`. If no host is suitable, it waits briefly, because capabilities take a moment to spread
    /// and a new agent may not have joined yet. It waits longer if the creator's timeout allows that.
    pub(super) fn choose_host(&mut self, wanted: Wish, then: WithHost) {
        let (since, hosts) = self.recent_hosts();
        if let Ok(host) = self.choose(&wanted, &hosts) {
            self.seen_hosts = Some((since, hosts));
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
    pub(super) fn look_for_hosts(&mut self) {
        if self.waiting_for_host.0.is_empty() {
            return;
        }
        let hosts = self.hosts();
        for (mut wanted, then) in std::mem::take(&mut self.waiting_for_host.0) {
            // The hosts that refused it may have changed.
            wanted.not.clear();
            let chosen = self.choose(&wanted, &hosts);
            self.chosen(wanted, chosen, then);
        }
    }

    fn chosen(&mut self, wanted: Wish, chosen: Result<NodeId, Refusal>, then: WithHost) {
        match chosen {
            Err(why) if may_try_another(&why) && self.may_wait(&wanted) => self.waiting_for_host.0.push((wanted, then)),
            chosen => then(self, chosen.map(|host| (host, wanted.spent()))),
        }
    }

    /// Returns whether waiting may yield more information about the hosts.
    fn may_learn(&self, wanted: &Wish, hosts: &[HostView]) -> bool {
        let (waited, me) = (wanted.since.elapsed(), self.me());
        if !hosts.iter().any(|host| host.node == me) {
            return waited < CALL_WAIT;
        }
        if !self.runs_type(&wanted.spec.type_name) && self.awaits_type(&wanted.spec.type_name) {
            // The type's worker is restarting on this host. Its review may take longer than that.
            return waited < CALL_WAIT || waited < wait_of(&wanted.spec) && self.reviews_type(&wanted.spec.type_name);
        }
        waited < FACTS_WAIT && hosts.iter().filter(|host| host.liveness != Liveness::Down).count() > 1
    }

    /// Returns whether the creation may keep waiting for a suitable host.
    fn may_wait(&self, wanted: &Wish) -> bool {
        let room = self.waiting_for_host.0.len() < CREATIONS_WAITING_MAX;
        room && !self.stopping && wanted.since.elapsed() < host_wait(&wanted.spec)
    }

    pub(super) fn choose(&mut self, wish: &Wish, hosts: &[HostView]) -> Result<NodeId, Refusal> {
        let Wish { spec, not, own, .. } = wish;
        let requires = self.requires_of(spec)?;
        let near = spec.near.map(|near| near.node);
        let (type_name, on) = (&spec.type_name, spec.on.as_deref());
        let wanted = PlacementQuery { type_name, requires: &requires, on, near, own: *own, not };
        match placement::choose(&wanted, hosts, &self.recent, odeon_sys::clock::random()) {
            Ok(host) => {
                self.recent.placed(host.node, host.load_version);
                Ok(host.node)
            }
            Err(none) => Err(self.no_host(spec, &none, hosts)),
        }
    }

    fn no_host(&self, spec: &Spec, none: &NoHost, hosts: &[HostView]) -> Refusal {
        let type_name = &spec.type_name;
        if let Some(why) = self.refused_build(|_, name| name == &**type_name) {
            return Refusal::new(Reason::NoHost, format!("the build on {} is refused: {why}", self.parts.config.name));
        }
        if self.reviews_type(type_name) {
            return Refusal::new(
                Reason::NoHost,
                format!("the stored states of {type_name} are still being reviewed. See `odeon health`"),
            );
        }
        let known = hosts.iter().any(|host| host.types.contains(type_name)) || self.types.policy(type_name).is_some();
        if known {
            return none.clone().into();
        }
        let text = format!(
            "no worker on any host runs the type {type_name}. Check the name with `odeon types`, or deploy a worker \
             that lists it in `worker![..]`"
        );
        Refusal::new(Reason::NoSuchType, text)
    }

    /// Returns the hosts as they were at most [`HOSTS_AGE`] ago, because thousands of actors may be placed in a second. The local host's
    /// entry is always current.
    fn recent_hosts(&mut self) -> (Instant, Vec<HostView>) {
        match self.seen_hosts.take() {
            Some((since, mut hosts)) if since.elapsed() < HOSTS_AGE => {
                self.look_at_own(&mut hosts);
                (since, hosts)
            }
            _ => (Instant::now(), self.hosts()),
        }
    }

    /// Returns the hosts for placement, with a current entry for the local host.
    pub(super) fn hosts(&self) -> Vec<HostView> {
        let mut hosts = self.parts.convention.hosts();
        self.look_at_own(&mut hosts);
        hosts
    }

    fn look_at_own(&self, hosts: &mut [HostView]) {
        let me = self.me();
        let Some(own) = hosts.iter_mut().find(|host| host.node == me) else { return };
        own.draining = self.evacuation.is_draining();
        // Usually nothing has changed.
        if self.stopping {
            own.types.clear();
        } else if !self.types.are(&own.types) {
            own.types = self.types.names();
        }
        if own.capabilities != *self.capabilities() {
            own.capabilities.clone_from(self.capabilities());
        }
    }
}

/// Returns how long a creation waits for a suitable host. This is the part of the creator's timeout that exceeds the default.
fn host_wait(spec: &Spec) -> Duration {
    wait_of(spec).saturating_sub(TELL_WAIT)
}

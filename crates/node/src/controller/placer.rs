//! Chooses hosts, and remembers the recent choices, the cached hosts, and the creations that wait for a suitable host.

use super::processes::ProcessTable;
use odeon_cluster::{
    HostView, Liveness,
    names::wait_of,
    placement::{self, NoHost, PlacementQuery, RecentPlacements},
};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    NodeId, Reason,
    control::{Refusal, Spec},
    limits::{CREATIONS_WAITING_MAX, TELL_WAIT},
};
use odeon_sys::clock::random;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// The maximum age of the cached hosts when one is chosen. If none of them is suitable, the current list is checked.
const HOSTS_AGE: Duration = Duration::from_millis(10);

/// Information about hosts spreads within about a second, so a creation waits this long for it.
const FACTS_WAIT: Duration = Duration::from_millis(1200);

/// A request for a host.
pub(super) struct HostRequest {
    pub(super) spec: Spec,
    /// Hosts that refused it.
    pub(super) not: BTreeSet<NodeId>,
    /// The host that a troupe's members prefer.
    pub(super) own: Option<NodeId>,
    pub(super) since: Instant,
}

impl HostRequest {
    pub(super) fn new(spec: Spec, not: BTreeSet<NodeId>) -> Self {
        Self { spec, not, own: None, since: Instant::now() }
    }

    /// Returns whether waiting may yield more information about the hosts.
    pub(super) fn may_learn(&self, me: NodeId, hosts: &[HostView], processes: &ProcessTable) -> bool {
        let waited = self.since.elapsed();
        if !hosts.iter().any(|host| host.node == me) {
            return waited < CALL_WAIT;
        }
        if !processes.runs_type(&self.spec.type_name) && processes.awaits_type(&self.spec.type_name) {
            // The type's worker is restarting on this host. Its review may take longer than that.
            return waited < CALL_WAIT || waited < wait_of(&self.spec) && processes.reviews_type(&self.spec.type_name);
        }
        waited < FACTS_WAIT && hosts.iter().filter(|host| host.liveness != Liveness::Down).count() > 1
    }

    /// Subtracts the time spent waiting for a host from the creator's timeout.
    pub(super) fn spent(mut self) -> Self {
        let left = wait_of(&self.spec).saturating_sub(self.since.elapsed());
        if !host_wait(&self.spec).is_zero() {
            self.spec.remaining_ms = u32::try_from(left.max(TELL_WAIT).as_millis()).unwrap_or(u32::MAX);
        }
        self
    }
}

/// The hosts as they were a moment ago. They are cached, because thousands of actors may be placed in a second.
pub(super) struct CachedHosts {
    pub(super) hosts: Vec<HostView>,
    read_at: Instant,
}

impl CachedHosts {
    pub(super) fn new(hosts: Vec<HostView>) -> Self {
        Self { hosts, read_at: Instant::now() }
    }
}

/// Chooses hosts. `T` is what continues a waiting creation.
pub(super) struct Placer<T> {
    /// The name of this host.
    host_name: String,
    recent: RecentPlacements,
    cached: Option<CachedHosts>,
    waiting: Vec<(HostRequest, T)>,
}

impl<T> Placer<T> {
    pub(super) fn new(host_name: String) -> Self {
        Self { host_name, recent: RecentPlacements::default(), cached: None, waiting: Vec::new() }
    }

    /// Chooses a host, and counts the actor there until that host reports its load again.
    pub(super) fn choose(
        &mut self,
        wanted: &HostRequest,
        hosts: &[HostView],
        processes: &ProcessTable,
    ) -> Result<NodeId, Refusal> {
        let HostRequest { spec, not, own, .. } = wanted;
        let requires = processes.types.requires_of(spec)?;
        let type_name = &spec.type_name;
        let on = spec.on.as_deref();
        let near = spec.near.map(|near| near.node);
        let query = PlacementQuery { type_name, requires: &requires, on, near, own: *own, not };
        let host = placement::choose(&query, hosts, &self.recent, random())
            .map_err(|none| self.no_host(spec, &none, hosts, processes))?;
        self.recent.placed(host.node, host.load_version);
        Ok(host.node)
    }

    /// Explains why no host was found, with the most specific cause that this host knows.
    fn no_host(&self, spec: &Spec, none: &NoHost, hosts: &[HostView], processes: &ProcessTable) -> Refusal {
        let type_name = &spec.type_name;
        if let Some(why) = processes.refused_build(|_, name| name == &**type_name) {
            return Refusal::new(Reason::NoHost, format!("the build on {} is refused: {why}", self.host_name));
        }
        if processes.reviews_type(type_name) {
            return Refusal::new(
                Reason::NoHost,
                format!("the stored states of {type_name} are still being reviewed. See `odeon health`"),
            );
        }
        let known =
            hosts.iter().any(|host| host.types.contains(type_name)) || processes.types.policy(type_name).is_some();
        if known {
            return none.clone().into();
        }
        let text = format!(
            "no worker on any host runs the type {type_name}. Check the name with `odeon types`, or deploy a worker \
             that lists it in `worker![..]` or `odeon.run(..)`"
        );
        Refusal::new(Reason::NoSuchType, text)
    }

    /// Forgets the placements on all other hosts than these.
    pub(super) fn keep_only(&mut self, hosts: &[HostView]) {
        self.recent.keep_only(hosts);
    }

    /// Takes the cached hosts, unless they are older than [`HOSTS_AGE`].
    pub(super) fn take_hosts(&mut self) -> Option<CachedHosts> {
        self.cached.take().filter(|cached| cached.read_at.elapsed() < HOSTS_AGE)
    }

    pub(super) fn keep_hosts(&mut self, cached: CachedHosts) {
        self.cached = Some(cached);
    }

    /// Returns whether the creation may keep waiting for a suitable host.
    pub(super) fn may_wait(&self, wanted: &HostRequest) -> bool {
        self.waiting.len() < CREATIONS_WAITING_MAX && wanted.since.elapsed() < host_wait(&wanted.spec)
    }

    pub(super) fn wait(&mut self, wanted: HostRequest, then: T) {
        self.waiting.push((wanted, then));
    }

    /// Takes the waiting creations for another attempt. The hosts that refused them are asked again, because they may have changed.
    pub(super) fn take_waiting(&mut self) -> Vec<(HostRequest, T)> {
        self.waiting.iter_mut().for_each(|(wanted, _)| wanted.not.clear());
        std::mem::take(&mut self.waiting)
    }
}

/// Returns how long a creation waits for a suitable host. This is the part of the creator's timeout that exceeds the default.
fn host_wait(spec: &Spec) -> Duration {
    wait_of(spec).saturating_sub(TELL_WAIT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, UNIT, add_worker};
    use odeon_cluster::names::by_key;
    use tokio::time::advance;

    fn request(timeout: Duration) -> HostRequest {
        HostRequest::new(
            Spec { remaining_ms: timeout.as_millis() as u32, ..by_key("t/key").unwrap() },
            [NodeId(2)].into(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_creation_waits_only_for_the_part_of_its_timeout_beyond_the_default() {
        let placer = Placer::<()>::new("h1".into());
        let patient = request(TELL_WAIT * 3);
        assert!(!placer.may_wait(&request(TELL_WAIT)) && placer.may_wait(&patient));
        advance(TELL_WAIT * 2).await;
        assert!(!placer.may_wait(&patient));
        assert_eq!(wait_of(&patient.spent().spec), TELL_WAIT);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_creations_are_limited_and_try_every_host_again() {
        let mut placer = Placer::new("h1".into());
        (0..CREATIONS_WAITING_MAX).for_each(|_| placer.wait(request(TELL_WAIT * 2), ()));
        assert!(!placer.may_wait(&request(TELL_WAIT * 2)));
        assert!(placer.take_waiting().iter().all(|(request, ())| request.not.is_empty()));
        assert!(placer.may_wait(&request(TELL_WAIT * 2)));
    }

    #[tokio::test(start_paused = true)]
    async fn using_the_cached_hosts_does_not_renew_them() {
        let mut placer = Placer::<()>::new("h1".into());
        placer.keep_hosts(CachedHosts::new(Vec::new()));
        advance(HOSTS_AGE / 2).await;
        let cached = placer.take_hosts().unwrap();
        placer.keep_hosts(cached);
        advance(HOSTS_AGE / 2).await;
        assert!(placer.take_hosts().is_none());
    }

    #[test]
    fn a_refusal_distinguishes_an_unknown_type_from_one_under_review() {
        let mut placer = Placer::<()>::new("h1".into());
        let mut processes = ProcessTable::default();
        assert_eq!(placer.choose(&request(TELL_WAIT), &[], &processes).unwrap_err().reason, Reason::NoSuchType);
        add_worker(&mut processes, UNIT, PROCESS, &["t"]);
        processes.gate.hold(PROCESS);
        assert!(placer.choose(&request(TELL_WAIT), &[], &processes).unwrap_err().text.contains("still being reviewed"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_creation_waits_briefly_for_news_of_other_hosts() {
        let hosts = [1, 2].map(|node| HostView { node: NodeId(node), liveness: Liveness::Up, ..HostView::default() });
        let request = request(TELL_WAIT);
        let processes = ProcessTable::default();
        assert!(
            request.may_learn(NodeId(1), &hosts, &processes) && !request.may_learn(NodeId(1), &hosts[..1], &processes)
        );
        advance(FACTS_WAIT).await;
        assert!(!request.may_learn(NodeId(1), &hosts, &processes));
    }
}

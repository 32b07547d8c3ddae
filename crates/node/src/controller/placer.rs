//! The memory of placement: recent choices, the cached hosts, and the creations that wait for a suitable host.

use odeon_cluster::{
    HostView, Requirement,
    names::wait_of,
    placement::{self, NoHost, PlacementQuery, RecentPlacements},
};
use odeon_protocol::{
    NodeId,
    control::Spec,
    limits::{CREATIONS_WAITING_MAX, TELL_WAIT},
};
use odeon_sys::clock::random;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// The maximum age of the cached hosts when one is chosen. If none of them is suitable, the current list is checked.
const HOSTS_AGE: Duration = Duration::from_millis(10);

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
    recent: RecentPlacements,
    cached: Option<CachedHosts>,
    waiting: Vec<(HostRequest, T)>,
}

impl<T> Default for Placer<T> {
    fn default() -> Self {
        Self { recent: RecentPlacements::default(), cached: None, waiting: Vec::new() }
    }
}

impl<T> Placer<T> {
    /// Chooses a host, and counts the actor there until that host reports its load again.
    pub(super) fn choose(
        &mut self,
        wish: &HostRequest,
        requires: &Requirement,
        hosts: &[HostView],
    ) -> Result<NodeId, NoHost> {
        let HostRequest { spec, not, own, .. } = wish;
        let (type_name, on, near) = (&spec.type_name, spec.on.as_deref(), spec.near.map(|near| near.node));
        let query = PlacementQuery { type_name, requires, on, near, own: *own, not };
        let host = placement::choose(&query, hosts, &self.recent, random())?;
        self.recent.placed(host.node, host.load_version);
        Ok(host.node)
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
    pub(super) fn may_wait(&self, wish: &HostRequest) -> bool {
        self.waiting.len() < CREATIONS_WAITING_MAX && wish.since.elapsed() < host_wait(&wish.spec)
    }

    pub(super) fn wait(&mut self, wish: HostRequest, then: T) {
        self.waiting.push((wish, then));
    }

    /// Takes the waiting creations for another attempt. The hosts that refused them are asked again, because they may have changed.
    pub(super) fn take_waiting(&mut self) -> Vec<(HostRequest, T)> {
        self.waiting.iter_mut().for_each(|(wish, _)| wish.not.clear());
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
    use odeon_cluster::names::by_key;
    use tokio::time::advance;

    fn wish(timeout: Duration) -> HostRequest {
        HostRequest::new(
            Spec { remaining_ms: timeout.as_millis() as u32, ..by_key("t/key").unwrap() },
            [NodeId(2)].into(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_creation_waits_only_for_the_part_of_its_timeout_beyond_the_default() {
        let (placer, patient) = (Placer::<()>::default(), wish(TELL_WAIT * 3));
        assert!(!placer.may_wait(&wish(TELL_WAIT)) && placer.may_wait(&patient));
        advance(TELL_WAIT * 2).await;
        assert!(!placer.may_wait(&patient));
        assert_eq!(wait_of(&patient.spent().spec), TELL_WAIT);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_creations_are_limited_and_try_every_host_again() {
        let mut placer = Placer::default();
        (0..CREATIONS_WAITING_MAX).for_each(|_| placer.wait(wish(TELL_WAIT * 2), ()));
        assert!(!placer.may_wait(&wish(TELL_WAIT * 2)));
        assert!(placer.take_waiting().iter().all(|(wish, ())| wish.not.is_empty()));
        assert!(placer.may_wait(&wish(TELL_WAIT * 2)));
    }

    #[tokio::test(start_paused = true)]
    async fn using_the_cached_hosts_does_not_renew_them() {
        let mut placer = Placer::<()>::default();
        placer.keep_hosts(CachedHosts::new(Vec::new()));
        advance(HOSTS_AGE / 2).await;
        let cached = placer.take_hosts().unwrap();
        placer.keep_hosts(cached);
        advance(HOSTS_AGE / 2).await;
        assert!(placer.take_hosts().is_none());
    }
}

//! Watching cluster membership, and changing this host's capabilities at run time.

use super::{Capability, System, SystemInner};
use crate::error::{Error, Result};
use odeon_cluster::capability;
use odeon_protocol::{Direct, HostInfo, NodeId, limits::HOST_WATCHERS_MAX};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::Future,
    sync::{Arc, Weak},
};
use tokio::sync::{Notify, watch};

/// A host in the convention (cluster).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Host {
    /// The name of the host.
    pub name: String,
    /// The incarnation of the host's agent. It increases each time the agent starts.
    pub boot: u64,
    /// Whether the host is suspected of having failed, because it has not been heard from recently.
    pub suspect: bool,
    /// Whether the host accepts no new actors, because it is stopping or being drained.
    pub draining: bool,
    /// The capabilities of the host.
    pub capabilities: BTreeMap<String, Capability>,
}

impl From<HostInfo> for Host {
    fn from(info: HostInfo) -> Self {
        let capabilities = info.capabilities.into_iter().map(|(key, value)| (key, Capability(value)));
        Self {
            name: info.name,
            boot: info.boot.0,
            suspect: info.suspect,
            draining: info.draining,
            capabilities: capabilities.collect(),
        }
    }
}

/// A change in cluster membership, yielded by [`Hosts`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostChange {
    /// The host is available. This is reported for each initial host and whenever a host joins, reconnects or changes.
    ///
    /// If `boot` is higher than before, the host's agent has restarted and the actors that ran there are gone.
    ///
    /// A host that is suspected of having failed still counts as available.
    Here(Host),
    /// The host has been unresponsive for long enough to be considered down.
    ///
    /// Its actors may still be running, because the cause may be a network partition. `Here` follows if the host reconnects, and `Gone`
    /// follows if it is declared dead.
    ///
    /// Its global names move to other hosts. A stopped agent also counts as unreachable until it restarts or is declared dead.
    Unreachable(Host),
    /// The host has left, was removed, or was declared dead after 30 seconds without contact. Contains its last known state.
    Gone(Host),
}

impl System {
    /// Subscribes to changes in the hosts of the convention (cluster).
    ///
    /// The subscription first yields every available host, including this one. It then yields a change whenever a host joins, changes
    /// its capabilities, becomes unreachable or leaves. Under [`System::local`], there is only one host.
    ///
    /// Changes arrive within about a second. If a host changes several times before you read the subscription, only its latest state is
    /// reported, so at most one change per host is buffered.
    ///
    /// In an actor, read the subscription in a task: `ctx.spawn(async move { while let Some(change) = hosts.next().await {..} })`.
    ///
    /// # Errors
    ///
    /// Returns `Error::Other` if this process already has 64 subscriptions, or if the system has stopped or lost its agent.
    pub fn hosts(&self) -> Result<Hosts> {
        let hosts = {
            let mut seen = self.inner.hosts.0.lock();
            let Some(seen) = seen.as_mut() else {
                return Err(Error::other("cannot watch hosts, because the system has stopped or lost its agent"));
            };
            seen.watchers.retain(|watcher| watcher.strong_count() > 0);
            if seen.watchers.len() == HOST_WATCHERS_MAX {
                let text = format!(
                    "this process has reached its limit of {HOST_WATCHERS_MAX} host watchers. Drop the unused ones"
                );
                return Err(Error::other(text));
            }
            let waiting = Mutex::new(seen.known.keys().copied().collect());
            let watcher = Arc::new(Watcher { waiting, news: Notify::new() });
            seen.watchers.push(Arc::downgrade(&watcher));
            Hosts { watcher, told: BTreeMap::new(), system: Arc::downgrade(&self.inner) }
        };
        self.inner.backend().watch_hosts();
        Ok(hosts)
    }

    /// Sets a capability of this host until its agent restarts, replacing any previous value. This is equivalent to
    /// `odeon capability set`.
    ///
    /// Other hosts see the change within a second. Actors on this host whose requirements are no longer met are stopped with
    /// [`ExitCause::Unfit`](crate::ExitCause::Unfit), and creations that were waiting for a matching host proceed.
    ///
    /// Under [`System::local`], the change affects later creations only, and existing actors keep running.
    ///
    /// A host can have up to 128 capabilities, with keys of up to 64 bytes and strings of up to 256 bytes. A capability that was set at run time
    /// survives a reload of the configuration, unless the file has changed the same key.
    ///
    /// # Effects of a change
    ///
    /// These apply to every change of a capability, whatever its source:
    ///
    /// - The change is announced immediately. A host that misses the announcement learns of it in the following rounds, which run about once a
    ///   second.
    /// - An actor whose requirement is no longer met handles its queued messages first, and is killed if it has not stopped after 10 s. It stops
    ///   even if the host meets the requirement again a moment later, and its restart policy does not apply. The agent logs which actors it
    ///   stopped.
    /// - A named actor restarts on a suitable host under a new epoch. If there is none, the leader places it as soon as there is one. A message
    ///   or a creation triggers an immediate attempt, whose error lists what each host lacks.
    /// - Members of a troupe stop in the same way, and the troupe starts new ones on suitable hosts when it needs them. The troupe itself stays.
    /// - Actors without a requirement are never affected.
    ///
    /// # Errors
    ///
    /// Fails if the key or value is invalid, the host has too many capabilities, or the connection to the agent is lost.
    pub fn set_capability<V: Into<Capability>>(
        &self,
        key: &str,
        value: V,
    ) -> impl Future<Output = Result> + Send + use<V> {
        self.inner.clone().change_capability(key.to_owned(), Some(value.into()))
    }

    /// Removes a capability from this host until its agent restarts, regardless of how it was set. See [`System::set_capability`].
    ///
    /// # Errors
    ///
    /// Fails if the host does not have this capability or the connection to the agent is lost.
    pub fn unset_capability(&self, key: &str) -> impl Future<Output = Result> + Send + use<> {
        self.inner.clone().change_capability(key.to_owned(), None)
    }
}

impl SystemInner {
    async fn change_capability(self: Arc<Self>, key: String, value: Option<Capability>) -> Result {
        let value = value.map(|Capability(value)| value);
        if let Some(value) = &value {
            capability::collect([(key.clone(), value.clone())]).map_err(Error::other)?;
        }
        Ok(self.backend().change_capability(key, value).await?)
    }
}

/// A subscription to changes in cluster membership, returned by [`System::hosts`].
pub struct Hosts {
    watcher: Arc<Watcher>,
    /// The last reported state of each host that has not been reported as gone.
    told: BTreeMap<NodeId, HostInfo>,
    system: Weak<SystemInner>,
}

impl Hosts {
    /// Waits for the next change. Returns `None` once the system has stopped or lost its agent.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<HostChange> {
        loop {
            match self.look() {
                HostsLook::Change(change) => return Some(change),
                // A change that arrived after the check completes this wait immediately.
                HostsLook::Nothing => self.watcher.news.notified().await,
                HostsLook::Over => return None,
            }
        }
    }

    /// Returns the next change if one is available, without waiting.
    pub fn try_next(&mut self) -> Option<HostChange> {
        match self.look() {
            HostsLook::Change(change) => Some(change),
            HostsLook::Nothing | HostsLook::Over => None,
        }
    }

    fn look(&mut self) -> HostsLook {
        let Some(system) = self.system.upgrade() else { return HostsLook::Over };
        let seen = system.hosts.0.lock();
        let Some(seen) = seen.as_ref() else { return HostsLook::Over };
        let mut waiting = self.watcher.waiting.lock();
        while let Some(node) = waiting.pop_first() {
            let told = self.told.get(&node);
            // Report an unreachable incarnation only to watchers that have already seen it.
            let matters = |host: &&HostInfo| !host.unreachable || told.is_some_and(|told| told.boot == host.boot);
            match seen.known.get(&node).filter(matters) {
                Some(host) if told == Some(host) => {}
                Some(host) => {
                    self.told.insert(node, host.clone());
                    let change = if host.unreachable { HostChange::Unreachable } else { HostChange::Here };
                    return HostsLook::Change(change(host.clone().into()));
                }
                None => {
                    if let Some(host) = self.told.remove(&node) {
                        return HostsLook::Change(HostChange::Gone(host.into()));
                    }
                }
            }
        }
        HostsLook::Nothing
    }
}

impl fmt::Debug for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hosts").field("told", &self.told.len()).finish_non_exhaustive()
    }
}

enum HostsLook {
    Change(HostChange),
    Nothing,
    Over,
}

struct Watcher {
    /// The hosts with unreported changes. Their state is looked up when the change is read.
    waiting: Mutex<BTreeSet<NodeId>>,
    news: Notify,
}

/// This process's view of the hosts, or `None` once it receives no more updates.
pub(crate) struct SeenHosts(Mutex<Option<KnownHosts>>, watch::Sender<()>);

#[derive(Default)]
struct KnownHosts {
    /// The hosts that are available or unreachable.
    known: BTreeMap<NodeId, HostInfo>,
    /// The hosts that have had no update since the connection to the agent was lost.
    unheard: BTreeSet<NodeId>,
    watchers: Vec<Weak<Watcher>>,
}

impl Default for SeenHosts {
    fn default() -> Self {
        Self(Mutex::new(Some(KnownHosts::default())), watch::Sender::new(()))
    }
}

impl SeenHosts {
    /// Records the current state of an available or unreachable host.
    pub(crate) fn known(&self, info: HostInfo) {
        let node = info.node;
        self.change(node, |known| drop(known.insert(node, info)));
    }

    /// Returns a receiver that is notified whenever a host changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.1.subscribe()
    }

    /// Returns whether the agent of this address responds, or `None` if its incarnation is unknown or gone.
    pub(crate) fn is_reachable(&self, place: Direct) -> Option<bool> {
        self.0
            .lock()
            .as_ref()?
            .known
            .get(&place.node)
            .filter(|host| host.boot == place.boot)
            .map(|host| !host.unreachable)
    }

    /// Records that a host is gone.
    pub(crate) fn gone(&self, node: NodeId) {
        self.change(node, |known| drop(known.remove(&node)));
    }

    /// Marks every host as unreachable until the connection to the agent is restored.
    pub(crate) fn cut_off(&self) {
        let known = self.0.lock().as_ref().map(|seen| seen.known.clone()).unwrap_or_default();
        for info in known.values() {
            self.known(HostInfo { unreachable: true, ..info.clone() });
        }
        if let Some(seen) = self.0.lock().as_mut() {
            seen.unheard.extend(known.into_keys());
        }
    }

    /// Marks the hosts that the agent has not reported since the reconnection as gone.
    pub(crate) fn forget_unheard(&self) {
        let unheard = self.0.lock().as_mut().map(|seen| std::mem::take(&mut seen.unheard)).unwrap_or_default();
        unheard.into_iter().for_each(|node| self.gone(node));
    }

    fn change(&self, node: NodeId, change: impl FnOnce(&mut BTreeMap<NodeId, HostInfo>)) {
        let mut seen = self.0.lock();
        let Some(seen) = seen.as_mut() else { return };
        change(&mut seen.known);
        seen.unheard.remove(&node);
        self.1.send_replace(());
        for watcher in seen.watchers.iter().filter_map(Weak::upgrade) {
            watcher.waiting.lock().insert(node);
            watcher.news.notify_one();
        }
    }

    /// Closes all subscriptions.
    pub(crate) fn close(&self) {
        let seen = self.0.lock().take();
        for watcher in seen.iter().flat_map(|seen| &seen.watchers).filter_map(Weak::upgrade) {
            watcher.news.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Boot;

    const NODE: NodeId = NodeId(7);

    fn info(boot: u64, unreachable: bool) -> HostInfo {
        HostInfo {
            node: NODE,
            boot: Boot(boot),
            name: "h7".into(),
            suspect: false,
            draining: false,
            capabilities: Vec::new(),
            unreachable,
        }
    }

    /// Returns a system and a watcher that has already seen its only host.
    fn watching() -> (System, Hosts) {
        let system = System::local();
        let mut hosts = system.hosts().expect("it runs");
        assert!(matches!(hosts.try_next(), Some(HostChange::Here(_))));
        (system, hosts)
    }

    #[tokio::test]
    async fn an_unreachable_host_recovers_or_is_removed() {
        let (system, mut hosts) = watching();
        let seen = &system.inner.hosts;
        let mut hears = |now: Option<HostInfo>| {
            match now {
                Some(host) => seen.known(host),
                None => seen.gone(NODE),
            }
            let change = hosts.try_next();
            assert_eq!(hosts.try_next(), None, "one change at a time");
            change
        };
        let host = |boot| Host::from(info(boot, false));
        assert_eq!(hears(Some(info(1, true))), None, "it was never there");
        assert_eq!(hears(Some(info(1, false))), Some(HostChange::Here(host(1))));
        assert_eq!(hears(Some(info(1, true))), Some(HostChange::Unreachable(host(1))));
        assert_eq!(hears(Some(info(1, false))), Some(HostChange::Here(host(1))), "it is heard again");
        assert_eq!(hears(Some(info(1, true))), Some(HostChange::Unreachable(host(1))));
        assert_eq!(hears(Some(info(2, false))), Some(HostChange::Here(host(2))), "it has restarted");
        assert_eq!(hears(Some(info(3, true))), Some(HostChange::Gone(host(2))), "its next start was never there");
        assert_eq!(hears(Some(info(3, false))), Some(HostChange::Here(host(3))));
        assert_eq!(hears(Some(info(3, true))), Some(HostChange::Unreachable(host(3))));
        assert_eq!(hears(None), Some(HostChange::Gone(host(3))), "it is given up");
        system.stop().await;
    }

    #[tokio::test]
    async fn a_slow_watcher_gets_the_current_state_of_a_host() {
        let (system, mut hosts) = watching();
        let seen = &system.inner.hosts;
        seen.known(info(1, false));
        assert!(matches!(hosts.try_next(), Some(HostChange::Here(_))));
        [info(1, true), info(1, false)].into_iter().for_each(|info| seen.known(info));
        assert_eq!(hosts.try_next(), None, "it is as it was");
        seen.known(info(1, true));
        seen.gone(NODE);
        seen.known(info(2, false));
        assert_eq!(hosts.try_next(), Some(HostChange::Here(info(2, false).into())));
        assert_eq!(hosts.try_next(), None);
        system.stop().await;
    }

    #[tokio::test]
    async fn dropping_a_watcher_makes_room_at_the_limit() {
        let system = System::local();
        let mut watchers: Vec<_> = (0..HOST_WATCHERS_MAX).map(|_| system.hosts().unwrap()).collect();
        assert!(system.hosts().is_err());
        drop(watchers.pop());
        assert!(matches!(system.hosts().unwrap().try_next(), Some(HostChange::Here(_))));
        system.stop().await;
    }
}

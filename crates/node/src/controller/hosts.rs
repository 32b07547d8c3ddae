//! Sends host events to the processes that watch hosts, and logs which hosts are down.
//!
//! A watcher first receives the current hosts. It then receives an event whenever a host joins, changes, becomes unreachable or is gone.
//!
//! - **H-1.** The pending events of a process are a set of hosts, so a slow reader receives only the latest state of each host.
//! - **H-2.** A host is present while it is a member and is not considered down. The local host is always present. A host that is
//!   considered down is reported as cut off, and as gone only after the directory declares its incarnation dead.
//! - **H-3.** Nothing is stored while there are no watchers.

use super::Controller;
use odeon_cluster::{HostView, Liveness};
use odeon_protocol::{HostInfo, NodeId, WorkerId, control::FromAgent, erase::CollectTree};
use std::collections::{BTreeMap, BTreeSet};
use tracing::{info, warn};

/// The watching processes and the last known state of the hosts.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    /// For each watcher, the hosts that it still has to be notified about.
    waiting: BTreeMap<WorkerId, BTreeSet<NodeId>>,
    /// The hosts that are present or cut off.
    known: BTreeMap<NodeId, HostInfo>,
    /// The hosts that have been logged as down.
    down: BTreeSet<NodeId>,
}

impl Watchers {
    /// Adds a watcher, which will be notified about all known hosts.
    pub(super) fn add(&mut self, process: WorkerId) {
        let all = self.known.keys().copied().collect();
        self.waiting.entry(process).or_insert(all);
    }

    pub(super) fn remove(&mut self, process: WorkerId) {
        self.waiting.remove(&process);
        if self.waiting.is_empty() {
            self.known.clear();
        }
    }

    /// Logs the hosts that have gone down or come up again since the last check.
    pub(super) fn log_liveness_changes(&mut self, hosts: &[HostView]) {
        let (down, again) = self.update_down(hosts);
        down.into_iter().for_each(|host| warn!("host {host} is down (not responding)"));
        again.into_iter().for_each(|host| info!("host {host} is up again"));
    }

    /// Updates the set of hosts that are down. Returns the hosts that have gone down and those that are up again.
    fn update_down<'a>(&mut self, hosts: &'a [HostView]) -> (Vec<&'a str>, Vec<&'a str>) {
        let before = std::mem::take(&mut self.down);
        let was_down = |host: &&HostView| before.contains(&host.node);
        // A restarting host counts as down until it is up.
        let is_down = |host: &&HostView| match host.liveness {
            Liveness::Down => true,
            Liveness::Up => false,
            Liveness::Suspect | Liveness::Unknown => was_down(host),
        };
        self.down = hosts.iter().filter(is_down).map(|host| host.node).collect_tree();
        let new = hosts.iter().filter(|host| is_down(host) && !was_down(host));
        let again = hosts.iter().filter(|host| was_down(host) && !is_down(host));
        (new.map(|host| &*host.name).collect(), again.map(|host| &*host.name).collect())
    }

    /// Stores the current hosts, and queues a notification about each difference for every watcher.
    fn see(&mut self, now: BTreeMap<NodeId, HostInfo>) {
        let before = std::mem::replace(&mut self.known, now);
        let gone = before.keys().filter(|node| !self.known.contains_key(node));
        let new = self.known.iter().filter(|(node, host)| before.get(node) != Some(host)).map(|(node, _)| node);
        let differs: BTreeSet<NodeId> = gone.chain(new).copied().collect_tree();
        self.waiting.values_mut().for_each(|waiting| waiting.extend(&differs));
    }

    /// Sends the pending notifications with `send`, which returns whether there was room. Unsent notifications stay pending.
    fn tell(&mut self, mut send: impl FnMut(WorkerId, &FromAgent) -> bool) {
        let known = &self.known;
        for (process, waiting) in &mut self.waiting {
            while let Some(node) = waiting.first().copied() {
                let message = match known.get(&node) {
                    Some(host) => FromAgent::Host(Box::new(host.clone())),
                    None => FromAgent::HostGone { node },
                };
                if !send(*process, &message) {
                    break;
                }
                waiting.remove(&node);
            }
        }
    }
}

impl Controller {
    /// Checks the hosts, and notifies the watchers of changes.
    pub(super) fn notify_watchers(&mut self) {
        if self.watchers.waiting.is_empty() {
            return;
        }
        let me = self.here.node;
        let known = self.hosts().into_iter().filter_map(|host| info(host, me));
        self.watchers.see(known.map(|host| (host.node, host)).collect_tree());
        let router = &self.parts.router;
        self.watchers.tell(|process, message| router.control_if_room(process, message));
    }
}

/// Returns the information that watchers get about a host, or `None` if it was declared dead or only the name directory knows it.
fn info(host: HostView, me: NodeId) -> Option<HostInfo> {
    let own = host.node == me;
    if !own && (host.dead || host.liveness == Liveness::Unknown) {
        return None;
    }
    Some(HostInfo {
        node: host.node,
        boot: host.boot,
        name: host.name,
        suspect: host.liveness == Liveness::Suspect,
        draining: host.draining,
        capabilities: host.capabilities.into_iter().collect(),
        unreachable: !own && host.liveness == Liveness::Down,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, control::Value};

    const ME: NodeId = NodeId(1);

    fn hosts(of: &[(u64, bool)]) -> BTreeMap<NodeId, HostInfo> {
        let host = |(number, gpu): &(u64, bool)| {
            let view = HostView {
                node: NodeId(*number),
                boot: Boot(1),
                liveness: Liveness::Up,
                capabilities: [("gpu".to_owned(), Value::Bool(*gpu))].into(),
                ..HostView::default()
            };
            info(view, ME).map(|host| (host.node, host))
        };
        of.iter().filter_map(host).collect()
    }

    fn notified(watchers: &mut Watchers, room: usize) -> Vec<(u32, u64, bool)> {
        let mut notified = Vec::new();
        watchers.tell(|process, message| {
            let room = notified.len() < room;
            if room {
                notified.push(match message {
                    FromAgent::Host(host) => (process.0, host.node.0, true),
                    FromAgent::HostGone { node } => (process.0, node.0, false),
                    other => panic!("{other:?}"),
                });
            }
            room
        });
        notified
    }

    #[test]
    fn a_watcher_receives_the_current_hosts_and_then_the_changes() {
        let mut watchers = Watchers::default();
        watchers.add(WorkerId(1));
        watchers.see(hosts(&[(1, false), (2, false)]));
        assert_eq!(notified(&mut watchers, 9), [(1, 1, true), (1, 2, true)]);
        watchers.add(WorkerId(2));
        assert_eq!(notified(&mut watchers, 9), [(2, 1, true), (2, 2, true)]);
        watchers.see(hosts(&[(1, true), (3, false)]));
        assert_eq!(notified(&mut watchers, 3), [(1, 1, true), (1, 2, false), (1, 3, true)]);
        assert_eq!(notified(&mut watchers, 9), [(2, 1, true), (2, 2, false), (2, 3, true)]);
        watchers.see(hosts(&[(1, true), (3, false)]));
        assert_eq!(notified(&mut watchers, 9), [], "nothing has changed");
    }

    #[test]
    fn an_unreachable_host_is_gone_only_once_it_is_declared_dead() {
        let mut watchers = Watchers::default();
        watchers.add(WorkerId(1));
        let mut hears = |liveness, dead| {
            let host = HostView { node: NodeId(2), liveness, dead, ..HostView::default() };
            watchers.see(info(host, ME).map(|host| (host.node, host)).into_iter().collect());
            let mut heard = "nothing";
            watchers.tell(|_, message| {
                heard = match message {
                    FromAgent::Host(host) if host.unreachable => "unreachable",
                    FromAgent::Host(_) => "here",
                    FromAgent::HostGone { .. } => "gone",
                    other => panic!("{other:?}"),
                };
                true
            });
            heard
        };
        assert_eq!(hears(Liveness::Unknown, false), "nothing", "only the directory knows it");
        assert_eq!(hears(Liveness::Up, false), "here");
        assert_eq!(hears(Liveness::Down, false), "unreachable");
        assert_eq!(hears(Liveness::Up, false), "here", "it is heard again");
        assert_eq!(hears(Liveness::Down, false), "unreachable");
        assert_eq!(hears(Liveness::Down, true), "gone");
        let own = info(HostView { node: ME, liveness: Liveness::Down, dead: true, ..HostView::default() }, ME);
        assert!(own.is_some_and(|own| !own.unreachable), "this host is always there");
    }

    #[test]
    fn a_host_is_logged_once_when_it_goes_down_and_once_when_it_recovers() {
        let mut watchers = Watchers::default();
        let mut look = |liveness| {
            let host = HostView { node: NodeId(2), name: "h2".into(), liveness, ..HostView::default() };
            let (down, again) = watchers.update_down(std::slice::from_ref(&host));
            (down.len(), again.len())
        };
        let states = [Liveness::Unknown, Liveness::Up, Liveness::Suspect, Liveness::Down, Liveness::Down];
        assert_eq!(states.map(&mut look), [(0, 0), (0, 0), (0, 0), (1, 0), (0, 0)]);
        assert_eq!([Liveness::Unknown, Liveness::Up, Liveness::Up].map(&mut look), [(0, 0), (0, 1), (0, 0)]);
        assert_eq!(watchers.update_down(&[]), (Vec::new(), Vec::new()));
    }

    #[test]
    fn a_slow_watcher_has_at_most_one_pending_event_for_each_host() {
        let mut watchers = Watchers::default();
        watchers.add(WorkerId(1));
        for round in 0..100 {
            watchers.see(hosts(&[(1, round % 2 == 0), (2, true)]));
            assert_eq!(notified(&mut watchers, 0), []);
        }
        watchers.see(hosts(&[(1, true)]));
        assert_eq!(notified(&mut watchers, 9), [(1, 1, true), (1, 2, false)]);
        watchers.remove(WorkerId(1));
        assert!(watchers.known.is_empty());
    }
}

//! The bookkeeping behind the rules CE-1 to CE-3. It does no I/O.

use crate::controller::{Here, pending_notices::PendingNotices};
use odeon_protocol::{
    Address, Boot, Direct, ExitCause, NodeId, limits::CHILD_ENDS_KEPT, peer::ChildEnd, simulated::RandomState,
};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// One run of an agent.
pub(super) type Incarnation = (NodeId, Boot);

/// The maximum number of exit notifications in one request.
const ENDS_AT_ONCE: usize = 256;

/// The parents and children that are on different hosts.
#[derive(Debug, Default)]
pub(in crate::controller) struct Children {
    /// The remote children of local actors, by host.
    away: HashMap<NodeId, Vec<RemoteChild>, RandomState>,
    pub(super) creations: Creations,
    /// The exit notifications of local children, by the agent incarnation that runs their parents.
    outgoing: BTreeMap<Incarnation, PendingNotices<ChildEnd>>,
    /// For each host, its incarnation and the number of the next expected notification.
    taken: BTreeMap<NodeId, (Boot, u64)>,
}

#[derive(Debug)]
struct RemoteChild {
    parent: Direct,
    child: Address,
    boot: Boot,
}

/// Where an exit notification goes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// The parent is on this host.
    Local(ChildEnd),
    /// The notification waits to be sent to this agent.
    Queued(Incarnation),
    /// The queue for the parent's host is full.
    Overflow(ChildEnd),
    /// The parent belonged to an earlier incarnation of this agent.
    Nowhere,
}

/// Creations by local actors that have no reply yet.
#[derive(Debug, Default)]
pub(super) struct Creations {
    newest: u64,
    open: BTreeSet<u64>,
    /// The exits of unknown children, each with the number of the newest creation at that time.
    early: VecDeque<(u64, Direct, Address)>,
}

impl Creations {
    pub(super) fn begin(&mut self) -> u64 {
        self.newest += 1;
        self.open.insert(self.newest);
        self.newest
    }

    pub(super) fn end(&mut self, creation: u64) {
        self.open.remove(&creation);
        let oldest = self.open.first().copied().unwrap_or(u64::MAX);
        while self.early.front().is_some_and(|(newest, ..)| *newest < oldest) {
            self.early.pop_front();
        }
    }

    /// Records the exit of an unknown child, because the reply to its creation may still be in flight.
    fn ended(&mut self, parent: Direct, child: &Address) {
        if !self.open.is_empty() {
            self.early.push_back((self.newest, parent, child.clone()));
        }
    }

    /// Returns whether the child has already exited, and removes that record.
    fn has_ended(&mut self, parent: Direct, child: &Address) -> bool {
        let at = self.early.iter().position(|(_, of, ended)| *of == parent && ended == child);
        at.is_some_and(|at| self.early.remove(at).is_some())
    }
}

impl Children {
    /// Records a child of a local actor that was placed on another host, unless it has already exited (CE-3). If the incarnation at
    /// `place` is dead, returns the notification for the parent instead.
    pub(super) fn placed(&mut self, parent: Direct, child: Address, place: Direct, is_dead: bool) -> Option<ChildEnd> {
        if self.creations.has_ended(parent, &child) {
            return None;
        }
        if is_dead {
            return Some(ChildEnd { parent, child, cause: ExitCause::HostLost });
        }
        self.away.entry(place.node).or_default().push(RemoteChild { parent, child, boot: place.boot });
        None
    }

    /// Forgets a remote child, and returns whether it was known.
    fn forget(&mut self, parent: Direct, child: &Address) -> bool {
        self.away.values_mut().any(|children| {
            let at = children.iter().position(|away| away.parent == parent && away.child == *child);
            at.map(|at| children.swap_remove(at)).is_some()
        })
    }

    /// Records that the host of a remote child has reported its exit.
    pub(super) fn exited(&mut self, parent: Direct, child: &Address) {
        if !self.forget(parent, child) {
            self.creations.ended(parent, child);
        }
    }

    /// Decides where the exit notification of a local child goes, and queues it if the parent is on another host.
    pub(super) fn route(&mut self, here: Here, end: ChildEnd) -> Route {
        if here.contains(end.parent) {
            self.forget(end.parent, &end.child);
            return Route::Local(end);
        }
        if end.parent.node == here.node {
            return Route::Nowhere;
        }
        let to = (end.parent.node, end.parent.boot);
        let outgoing = self.outgoing.entry(to).or_default();
        if outgoing.len() == CHILD_ENDS_KEPT {
            return Route::Overflow(end);
        }
        outgoing.push(end);
        Route::Queued(to)
    }

    /// Returns the next notifications for an agent and the number of the first, unless a batch is in flight.
    pub(super) fn begin_batch(&mut self, to: Incarnation) -> Option<(u64, Vec<ChildEnd>)> {
        self.outgoing.get_mut(&to)?.begin(ENDS_AT_ONCE)
    }

    /// Ends the batch in flight, of which `count` notifications were acknowledged. Returns `false` if that agent has died meanwhile.
    pub(super) fn end_batch(&mut self, to: Incarnation, count: usize) -> bool {
        self.outgoing.get_mut(&to).map(|outgoing| outgoing.end(count)).is_some()
    }

    /// Returns the notifications of a batch that were not accepted before. `first` is the number of the first.
    pub(super) fn accept(&mut self, (from, boot): Incarnation, first: u64, ends: Vec<ChildEnd>) -> Vec<ChildEnd> {
        let taken = self.taken.entry(from).or_default();
        if taken.0 > boot {
            return Vec::new();
        }
        let next = if taken.0 == boot { taken.1 } else { 0 };
        *taken = (boot, next.max(first.saturating_add(ends.len() as u64)));
        ends.into_iter().skip(next.saturating_sub(first) as usize).collect()
    }

    /// Forgets an incarnation and all earlier ones of its host. Returns the notifications for the children that were lost.
    pub(in crate::controller) fn host_dead(&mut self, node: NodeId, boot: Boot) -> Vec<ChildEnd> {
        self.outgoing.retain(|(of, start), _| *of != node || *start > boot);
        let lost = self.away.entry(node).or_default().extract_if(.., |away| away.boot <= boot);
        lost.map(|away| ChildEnd { parent: away.parent, child: away.child, cause: ExitCause::HostLost }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Serial;

    fn place(node: u64, serial: u64) -> Direct {
        Direct { node: NodeId(node), boot: Boot(1), serial: Serial(serial) }
    }

    fn end(child: u64) -> ChildEnd {
        ChildEnd { parent: place(1, 7), child: Address::Direct(place(2, child)), cause: ExitCause::HostLost }
    }

    #[test]
    fn a_repeated_notification_is_accepted_once() {
        let mut children = Children::default();
        let mut accept = |boot, first, ends: &[u64]| {
            children.accept((NodeId(2), Boot(boot)), first, ends.iter().copied().map(end).collect())
        };
        assert_eq!(accept(1, 0, &[1, 2]), [end(1), end(2)]);
        assert_eq!(accept(1, 0, &[1, 2, 3]), [end(3)]);
        assert_eq!(accept(2, 0, &[4]), [end(4)], "a new incarnation counts from 0");
        assert_eq!(accept(1, 3, &[5]), [], "an earlier incarnation is ignored");
    }

    #[test]
    fn a_dead_incarnation_loses_its_children_once_and_those_of_a_later_one_stay() {
        let mut children = Children::default();
        let parent = place(1, 7);
        let old = place(2, 1);
        let new = Direct { boot: Boot(2), ..place(2, 1) };
        [old, new].into_iter().for_each(|child| drop(children.placed(parent, Address::Direct(child), child, false)));
        assert_eq!(children.host_dead(NodeId(2), Boot(1)), [end(1)]);
        assert_eq!(children.host_dead(NodeId(2), Boot(1)), []);
        assert!(children.forget(parent, &Address::Direct(new)));
    }

    /// Otherwise its exit would be reported a second time when its host is lost.
    #[test]
    fn a_child_that_ended_before_its_creation_was_answered_is_not_remembered() {
        let parent = place(1, 7);
        let child = Address::Direct(place(2, 1));
        let another = Address::Direct(place(2, 2));
        let mut creations = Creations::default();
        let first = creations.begin();
        let second = creations.begin();
        creations.ended(parent, &child);
        assert!(!creations.has_ended(parent, &another) && !creations.has_ended(place(1, 8), &child));
        assert!(creations.has_ended(parent, &child) && !creations.has_ended(parent, &child), "asked once");
        creations.ended(parent, &another);
        creations.end(first);
        assert!(!creations.early.is_empty(), "the other creation may be that of this child");
        creations.end(second);
        assert!(creations.early.is_empty(), "no creation is left that could ask for it");
        creations.ended(parent, &child);
        assert!(creations.early.is_empty(), "no creation is in flight");
    }

    #[test]
    fn a_child_on_a_dead_host_is_reported_at_once_and_not_again() {
        let mut children = Children::default();
        assert_eq!(children.placed(place(1, 7), Address::Direct(place(2, 1)), place(2, 1), true), Some(end(1)));
        assert_eq!(children.host_dead(NodeId(2), Boot(1)), []);
    }

    #[test]
    fn a_notification_is_queued_only_for_a_parent_on_another_host() {
        let route = |node, boot| Children::default().route(Here { node: NodeId(node), boot: Boot(boot) }, end(1));
        assert_eq!(
            [route(1, 1), route(1, 2), route(2, 1)],
            [Route::Local(end(1)), Route::Nowhere, Route::Queued((NodeId(1), Boot(1)))]
        );
    }
}

//! Notifies a parent exactly once when a child on another host exits.
//!
//! The child's host keeps the exit notification until the parent's host acknowledges it or that host's incarnation is dead. The parent's
//! host records where the children of its actors run. If the incarnation of a child's host dies, the parent's host reports the loss itself.
//!
//! - **CE-1.** Notifications from one agent incarnation to another are numbered and sent one batch at a time. None is accepted twice.
//! - **CE-2.** Notifications from a dead incarnation are ignored, because its children have already been reported as lost.
//! - **CE-3.** If a child's exit arrives before the reply to its creation, the late reply does not register the child.
//! - **CE-4.** An anonymous child stops when its parent exits, whatever the reason for the exit.

use super::{Controller, CreationReply, RETRY_DELAY, pending_notices::PendingNotices};
use crate::controller::event::{Continuation, ControllerEvent};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, Boot, Direct, ExitCause, NodeId,
    control::{FromAgent, Spec},
    limits::CHILD_ENDS_KEPT,
    peer::{ChildEnd, PeerReply, PeerRequest},
    simulated::RandomState,
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    mem,
};
use tracing::info;

/// The maximum number of exit notifications in one request.
const ENDS_AT_ONCE: usize = 256;

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Children {
    /// The remote children of local actors, by host.
    away: HashMap<NodeId, Vec<RemoteChild>, RandomState>,
    creations: Creations,
    /// The exit notifications of local children, by the agent incarnation that runs their parents.
    outgoing: BTreeMap<(NodeId, Boot), PendingNotices<ChildEnd>>,
    /// For each host, its incarnation and the number of the next expected notification.
    taken: BTreeMap<NodeId, (Boot, u64)>,
}

#[derive(Debug)]
struct RemoteChild {
    parent: Direct,
    child: Address,
    boot: Boot,
}

/// Creations by local actors that have no reply yet.
#[derive(Debug, Default)]
struct Creations {
    newest: u64,
    open: BTreeSet<u64>,
    /// The exits of unknown children, each with the number of the newest creation at that time.
    early: VecDeque<(u64, Direct, Address)>,
}

impl Creations {
    fn begin(&mut self) -> u64 {
        self.newest += 1;
        self.open.insert(self.newest);
        self.newest
    }

    fn end(&mut self, creation: u64) {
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
    /// Forgets a remote child, and returns whether it was known.
    fn forget(&mut self, parent: Direct, child: &Address) -> bool {
        self.away.values_mut().any(|children| {
            let at = children.iter().position(|away| away.parent == parent && away.child == *child);
            at.map(|at| children.swap_remove(at)).is_some()
        })
    }
}

impl Controller {
    /// Remembers a child that is placed on another host, so that its parent learns of that host's loss.
    pub(super) fn notice_away(&mut self, spec: &Spec, reply: CreationReply) -> CreationReply {
        let parent = spec.parent;
        if !self.is_here(parent) {
            return reply;
        }
        let (me, events, creation) = (self.me(), self.events.clone(), self.children.creations.begin());
        Box::new(move |result| {
            let away = result.as_ref().ok().filter(|placement| {
                placement.placed.created && placement.place.node != me && !placement.place.is_none()
            });
            let away = away.map(|placement| (placement.place, placement.placed.address.clone()));
            let note = move |controller: &mut Self| {
                if let Some((place, child)) = away {
                    controller.lives_away(parent, place, child);
                }
                controller.children.creations.end(creation);
            };
            events.push(ControllerEvent::Done(Continuation(Box::new(note))));
            reply(result);
        })
    }

    fn lives_away(&mut self, parent: Direct, place: Direct, child: Address) {
        if self.children.creations.has_ended(parent, &child) {
            return;
        }
        if self.is_dead(place.node, place.boot) {
            return self.tell_end(parent, child, ExitCause::HostLost);
        }
        self.children.away.entry(place.node).or_default().push(RemoteChild { parent, child, boot: place.boot });
    }

    /// Stops the local anonymous children and troupe members whose parent or troupe was lost with its host or process. Nothing else would
    /// stop them.
    pub(super) fn orphaned(&mut self, lost: impl Fn(Direct) -> bool) {
        let orphans = self.records.iter().filter(|(_, record)| record.name.is_none() && lost(record.parent));
        let mut orphans: Vec<_> = orphans.map(|(serial, _)| self.place(*serial)).collect();
        orphans.sort_unstable();
        for orphan in orphans {
            info!(%orphan, "stopping an actor whose parent or troupe was lost");
            self.end(&Address::Direct(orphan), false);
        }
        self.troupes_orphaned(lost);
    }

    /// Notifies a local or remote parent that a child on this host has exited.
    pub(super) fn child_exited(&mut self, parent: Direct, child: Address, cause: ExitCause) {
        if parent.is_none() || self.is_dead(parent.node, parent.boot) {
            return;
        }
        if self.is_here(parent) {
            self.children.forget(parent, &child);
            return self.tell_end(parent, child, cause);
        }
        if parent.node == self.me() {
            return;
        }
        let to = (parent.node, parent.boot);
        let outgoing = self.children.outgoing.entry(to).or_default();
        if outgoing.len() == CHILD_ENDS_KEPT {
            return tracing::error!(%parent, %child, "exit notification dropped: queue to parent's host is full");
        }
        outgoing.push(ChildEnd { parent, child, cause });
        self.send_ends(to);
    }

    /// Sends the next batch of exit notifications, unless a batch is in flight.
    fn send_ends(&mut self, to: (NodeId, Boot)) {
        let (convention, boot) = (self.parts.convention.clone(), self.parts.convention.boot());
        let batch = self.children.outgoing.get_mut(&to).and_then(|outgoing| outgoing.begin(ENDS_AT_ONCE));
        let Some((first, ends)) = batch else { return };
        let count = ends.len();
        let request = PeerRequest::ChildrenEnded { boot, of: to.1, first, ends };
        self.begin(async move { convention.call(to.0, request, CALL_WAIT).await }, move |controller, answer| {
            let Some(outgoing) = controller.children.outgoing.get_mut(&to) else { return };
            if matches!(answer, Ok(PeerReply::Done)) {
                outgoing.end(count);
                controller.send_ends(to);
            } else {
                outgoing.end(0);
                controller.later(RETRY_DELAY, move |controller| controller.send_ends(to));
            }
        });
    }

    /// Handles another agent incarnation's exit notifications for children of local actors.
    pub(super) fn take_ends(&mut self, (from, boot): (NodeId, Boot), of: Boot, (first, ends): (u64, Vec<ChildEnd>)) {
        if self.is_dead(from, boot) || of != self.parts.convention.boot() {
            return;
        }
        let taken = self.children.taken.entry(from).or_default();
        if taken.0 < boot {
            *taken = (boot, 0);
        }
        let next = taken.1;
        if taken.0 > boot {
            return;
        }
        taken.1 = next.max(first.saturating_add(ends.len() as u64));
        for ChildEnd { parent, child, cause } in ends.into_iter().skip(next.saturating_sub(first) as usize) {
            if !self.is_here(parent) {
                continue;
            }
            if !self.children.forget(parent, &child) {
                self.children.creations.ended(parent, &child);
            }
            self.tell_end(parent, child, cause);
        }
    }

    /// Handles the death of a host's incarnation. The children there are lost, and so are the parents there of local children.
    pub(super) fn children_lost(&mut self, node: NodeId, boot: Boot) {
        self.children.outgoing.retain(|(of, start), _| *of != node || *start > boot);
        let away = self.children.away.entry(node).or_default();
        let (lost, kept) = mem::take(away).into_iter().partition(|away| away.boot <= boot);
        *away = kept;
        let lost: Vec<RemoteChild> = lost;
        for RemoteChild { parent, child, .. } in lost {
            self.tell_end(parent, child, ExitCause::HostLost);
        }
    }

    fn tell_end(&mut self, parent: Direct, child: Address, cause: ExitCause) {
        tracing::debug!(%parent, %child, %cause, "notifying the parent of a child's exit");
        match child {
            Address::Direct(member) if self.is_troupe_here(parent) => {
                if let ExitCause::NeverStarted(why) = &cause {
                    self.member_failed(parent, why);
                }
                self.member_ended(parent, member);
            }
            child => {
                if let Some(process) = self.parts.router.process_of(parent) {
                    self.parts.router.control(process, &FromAgent::ChildExited { parent, child, cause });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Serial;

    fn place(node: u64, serial: u64) -> Direct {
        Direct { node: NodeId(node), boot: Boot(1), serial: Serial(serial) }
    }

    /// Otherwise its exit would be reported a second time when its host is lost.
    #[test]
    fn a_child_that_ended_before_its_creation_was_answered_is_not_remembered() {
        let (parent, child, another) = (place(1, 7), Address::Direct(place(2, 1)), Address::Direct(place(2, 2)));
        let mut creations = Creations::default();
        let (first, second) = (creations.begin(), creations.begin());
        creations.ended(parent, &child);
        assert!(!creations.has_ended(parent, &another) && !creations.has_ended(place(1, 8), &child));
        assert!(creations.has_ended(parent, &child) && !creations.has_ended(parent, &child), "asked once");
        creations.ended(parent, &another);
        creations.end(first);
        assert!(!creations.early.is_empty(), "the other creation may be that of this child");
        creations.end(second);
        assert!(creations.early.is_empty(), "nobody asks for it any more");
        creations.ended(parent, &child);
        assert!(creations.early.is_empty(), "none is under way");
    }
}

//! Notifies a parent exactly once when a child on another host exits.
//!
//! The child's host keeps the exit notification until the parent's host acknowledges it or that host's incarnation is dead. The parent's
//! host records where the children of its actors run. If the incarnation of a child's host dies, the parent's host reports the loss itself.
//!
//! - **CE-1.** Notifications from one agent incarnation to another are numbered and sent one batch at a time. None is accepted twice.
//! - **CE-2.** Notifications from a dead incarnation are ignored, because its children have already been reported as lost.
//! - **CE-3.** If a child's exit arrives before the reply to its creation, the late reply does not register the child.
//! - **CE-4.** An anonymous child stops when its parent exits, whatever the reason for the exit.

mod table;

pub(super) use table::Children;

use super::{Controller, CreationReply, Effects, RETRY_DELAY, enqueue, troupes::TroupeEvent};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, Boot, Direct, ExitCause,
    control::{FromAgent, Spec},
    peer::{ChildEnd, PeerReply, PeerRequest},
};
use table::{Incarnation, Route};
use tracing::info;

impl Children {
    /// Remembers a child that is placed on another host, so that its parent learns of that host's loss.
    pub(super) fn track_remote(&mut self, effects: &Effects, spec: &Spec, reply: CreationReply) -> CreationReply {
        let parent = spec.parent;
        if !effects.here.contains(parent) {
            return reply;
        }
        let me = effects.here.node;
        let events = effects.events.clone();
        let creation = self.creations.begin();
        Box::new(move |result| {
            let away = result.as_ref().ok().filter(|placement| {
                placement.placed.created && placement.place.node != me && !placement.place.is_none()
            });
            let away = away.map(|placement| (placement.place, placement.placed.address.clone()));
            let note = move |controller: &mut Controller| {
                if let Some((place, child)) = away {
                    controller.note_remote_child(parent, child, place);
                }
                controller.children.creations.end(creation);
            };
            enqueue(&events, note);
            reply(result);
        })
    }

    /// Sends the next batch of exit notifications, unless a batch is in flight.
    fn send_ends(&mut self, effects: &Effects, to: Incarnation) {
        let boot = effects.here.boot;
        let Some((first, ends)) = self.begin_batch(to) else { return };
        let count = ends.len();
        let request = PeerRequest::ChildrenEnded { boot, of: to.1, first, ends };
        effects.call(
            to.0,
            request,
            CALL_WAIT,
            Box::new(move |controller, answer| {
                let has_arrived = matches!(answer, Ok(PeerReply::Done));
                match controller.children.end_batch(to, if has_arrived { count } else { 0 }) {
                    true if has_arrived => controller.children.send_ends(&controller.effects, to),
                    true => controller
                        .effects
                        .later(RETRY_DELAY, move |controller| controller.children.send_ends(&controller.effects, to)),
                    false => {}
                }
            }),
        );
    }
}

impl Controller {
    pub(super) fn note_remote_child(&mut self, parent: Direct, child: Address, place: Direct) {
        let is_dead = self.watched.is_dead(place.node, place.boot);
        if let Some(lost) = self.children.placed(parent, child, place, is_dead) {
            self.tell_end(lost);
        }
    }

    /// Stops the local anonymous children and troupe members whose parent or troupe was lost with its host or process. Nothing else would
    /// stop them.
    pub(super) fn orphaned(&mut self, lost: &dyn Fn(Direct) -> bool) {
        let orphans = self.records.iter().filter(|(_, record)| record.name.is_none() && lost(record.parent));
        let mut orphans: Vec<_> = orphans.map(|(serial, _)| self.here.place(*serial)).collect();
        orphans.sort_unstable();
        for orphan in orphans {
            info!(%orphan, "stopping an actor whose parent or troupe was lost");
            self.end(&Address::Direct(orphan), false);
        }
        for serial in self.troupes.orphans(lost) {
            self.on_troupe(TroupeEvent::Stop { serial, kill: false });
        }
    }

    /// Notifies a local or remote parent that a child on this host has exited.
    pub(super) fn child_exited(&mut self, parent: Direct, child: Address, cause: ExitCause) {
        if parent.is_none() || self.watched.is_dead(parent.node, parent.boot) {
            return;
        }
        match self.children.route(self.here, ChildEnd { parent, child, cause }) {
            Route::Local(end) => self.tell_end(end),
            Route::Queued(to) => self.children.send_ends(&self.effects, to),
            Route::Overflow(ChildEnd { child, .. }) => {
                tracing::error!(%parent, %child, "exit notification dropped: queue to parent's host is full")
            }
            Route::Nowhere => {}
        }
    }

    /// Handles another agent incarnation's exit notifications for children of local actors.
    pub(super) fn take_ends(&mut self, from: Incarnation, of: Boot, first: u64, ends: Vec<ChildEnd>) {
        if self.watched.is_dead(from.0, from.1) || of != self.here.boot {
            return;
        }
        for end in self.children.accept(from, first, ends) {
            if self.here.contains(end.parent) {
                self.children.exited(end.parent, &end.child);
                self.tell_end(end);
            }
        }
    }

    /// Notifies a local parent, which may be a troupe.
    pub(super) fn tell_end(&mut self, ChildEnd { parent, child, cause }: ChildEnd) {
        tracing::debug!(%parent, %child, %cause, "notifying the parent of a child's exit");
        match child {
            Address::Direct(member) if self.troupes.keeps(parent) => {
                if let ExitCause::NeverStarted(why) = cause {
                    self.on_troupe(TroupeEvent::MemberFailed { troupe: parent, why });
                }
                self.on_troupe(TroupeEvent::MemberEnded { troupe: parent, member });
            }
            child => {
                if let Some(process) = self.parts.router.process_of(parent) {
                    self.parts.router.control(process, &FromAgent::ChildExited { parent, child, cause });
                }
            }
        }
    }
}

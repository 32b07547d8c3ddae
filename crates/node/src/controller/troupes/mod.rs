//! Carries out the decisions of [`Troupes`], which adds members to a troupe (pool) while all are busy, and retires idle members.

mod events;
mod machine;
mod remote;
mod replacing;
#[cfg(test)]
mod tests;

pub(super) use events::TroupeEvent;
pub(super) use machine::Troupes;
pub(super) use replacing::Successors;

use super::{ActorRecord, Controller, CreationReply, create::Unnamed, enqueue};
use events::{GrantedName, TroupeAction, Waiter};
use machine::RETIRE_AFTER;
use odeon_cluster::{Liveness, names::NameEvent};
use odeon_protocol::{
    Direct, NodeId, Reason, Serial, WorkerId,
    control::{Refusal, Spec, encode},
};
use odeon_router::Why;
use std::{collections::BTreeSet, sync::Arc};

impl Controller {
    /// Handles an event that concerns a troupe of this agent.
    pub(super) fn on_troupe(&mut self, event: TroupeEvent) {
        self.troupes.handle(event).into_iter().for_each(|action| self.act_on_troupe(action));
    }

    /// Removes the members that were lost with their host or process.
    pub(super) fn members_lost(&mut self, lost: &dyn Fn(Direct) -> bool) {
        self.troupes.members_lost(lost).into_iter().for_each(|action| self.act_on_troupe(action));
    }

    fn act_on_troupe(&mut self, action: TroupeAction) {
        let router = &self.parts.router;
        match action {
            TroupeAction::Publish { troupe, members, has_room } => router.troupe(troupe, &members, has_room),
            TroupeAction::ReturnMessages { troupe, why } => {
                router.troupe_missing(troupe, &Why::not_run(why.reason, why.text))
            }
            TroupeAction::Signal { members, signal } => {
                let body = encode(&signal);
                members.into_iter().for_each(|member| router.signal(member, None, &body));
            }
            TroupeAction::AddMember { spec, purpose } => {
                let serial = spec.parent.serial;
                let events = self.events.clone();
                // The result is queued, so the troupes do not change while the remaining actions are carried out.
                let reply: CreationReply = Box::new(move |result| {
                    let result = result.map(|placement| placement.place);
                    enqueue(&events, move |controller| {
                        controller.on_troupe(TroupeEvent::MemberPlaced { serial, purpose, result })
                    });
                });
                let reply = self.children.track_remote(&self.effects, &spec, reply);
                self.place_unnamed(Unnamed::Member, *spec, BTreeSet::new(), reply);
            }
            TroupeAction::CountWaiting { serial, name } => {
                let waiting = router.held_for_name(&name.name);
                self.on_troupe(TroupeEvent::Counted { serial, name, waiting });
            }
            TroupeAction::After(wait, event) => self.effects.later(wait, |controller| controller.on_troupe(event)),
            TroupeAction::Reply(reply) | TroupeAction::Wake { waiter: Waiter::Creator(reply), .. } => reply(),
            TroupeAction::Wake { serial, waiter: Waiter::Name(GrantedName { name, epoch }) } => {
                enqueue(&self.events, move |controller| {
                    if controller.troupes.keeps(controller.here.place(serial)) {
                        controller.on_name(NameEvent::Started { name, serial, epoch });
                    }
                });
            }
            TroupeAction::Wake { serial, waiter: Waiter::Listing(reply) } => enqueue(&self.events, move |controller| {
                let is_down = |node| controller.parts.convention.liveness(node) == Liveness::Down;
                reply(controller.troupes.reachable_members(serial, &is_down));
            }),
            TroupeAction::StartFailed { serial, name: GrantedName { name, epoch }, why } => {
                // If the record is gone, the troupe was stopped in the meantime, and the name may have a new holder.
                if self.records.remove(serial).is_some() {
                    self.on_name(NameEvent::StartFailed { name, epoch, why });
                }
            }
            TroupeAction::Stopped { serial, name } => {
                if let (Some(name), Some(record)) = (name, self.records.remove(serial)) {
                    self.on_name(NameEvent::Stopped { name, epoch: record.epoch, dormant: false });
                }
            }
            TroupeAction::Dropped { serial, name } => {
                self.records.remove(serial);
                if let Some(name) = name {
                    let why = Refusal::new(Reason::Fenced, format!("{name}: this host lost its lease"));
                    self.on_name(NameEvent::TroupeDropped { name, why });
                }
            }
        }
    }

    /// Starts a troupe under a global name that was granted to this host.
    pub(super) fn start_named_troupe(&mut self, name: &Arc<str>, serial: Serial, record: ActorRecord) {
        let spec = Box::new(Spec { parent: Direct::NONE, ..record.spec() });
        let policy = record.policy.clone();
        let name = GrantedName { name: name.clone(), epoch: record.epoch };
        // The troupe lives in the agent, not in a worker.
        self.records.insert(serial, ActorRecord { worker: WorkerId(0), ..record });
        self.on_troupe(TroupeEvent::Start { serial, spec, policy, name });
    }

    /// Moves a troupe's name to another host, which starts new members. The old members handle the messages that are in flight to them.
    pub(super) fn move_troupe(&mut self, serial: Serial, to: NodeId) {
        if !self.troupes.keeps(self.here.place(serial)) {
            return;
        }
        let Some(record) = self.records.remove(serial) else { return };
        self.troupes.forget_name(serial);
        self.restart_on(&record, to);
        self.effects
            .later(RETIRE_AFTER, move |controller| controller.on_troupe(TroupeEvent::Stop { serial, kill: false }));
    }

    /// Retires idle members, replaces lost ones, and refreshes the member lists of remote troupes.
    pub(super) fn reconcile_troupes(&mut self) {
        for serial in self.troupes.serials() {
            let used = self.parts.router.troupe_used(self.here.place(serial));
            self.on_troupe(TroupeEvent::Used { serial, used, idle_for: self.parts.config.troupe_idle });
        }
        let is_down = |node| self.parts.convention.liveness(node) == Liveness::Down;
        self.troupes.grow_stranded(&is_down).into_iter().for_each(|action| self.act_on_troupe(action));
        let now = self.troupes.now();
        if self.troupes.lookups.take_refresh(now) {
            for troupe in self.parts.router.troupes_in_use() {
                if !self.here.contains(troupe) {
                    self.refresh_troupe(troupe, false);
                }
            }
        }
    }
}

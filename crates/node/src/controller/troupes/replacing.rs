//! Carries out the decisions of [`Replacements`](odeon_cluster::troupe::Replacements).

use super::Troupes;
use crate::controller::{ActorRecord, Controller, Effects, Records};
use odeon_cluster::{
    rollout::{Evacuate, RolloutEvent},
    troupe::ReplaceAction,
};
use odeon_protocol::{
    Address, ExitCause, Serial, WorkerId,
    control::Signal,
    order::{self, MemberSwap},
};
use odeon_sys::clock::now;

/// Tells the keepers of troupes about the successors that have started on this host.
pub(in crate::controller) struct Successors<'a> {
    effects: &'a Effects,
    records: &'a Records,
    troupes: &'a mut Troupes,
}

impl<'a> Successors<'a> {
    pub(in crate::controller) fn of(controller: &'a mut Controller) -> Self {
        Self { effects: &controller.effects, records: &controller.records, troupes: &mut controller.troupes }
    }

    /// Tells the troupe's keeper of a member that has started, if it is a successor.
    pub(in crate::controller) fn member_started(&mut self, serial: Serial) {
        if let Some(member) = self.troupes.replacements.started(serial) {
            self.announce(member, serial, Signal::Stop);
        }
    }

    fn announce(&self, member: Serial, serial: Serial, if_refused: Signal) {
        let Some(troupe) = self.records.get(&serial).and_then(ActorRecord::troupe) else { return };
        let swap =
            MemberSwap { troupe, member: self.effects.here.place(member), successor: self.effects.here.place(serial) };
        let convention = self.effects.convention.clone();
        self.effects.begin(
            async move { convention.order(troupe.node, order::ReplaceMember(swap)).await },
            move |controller, answer| {
                if controller.records.get(&serial).is_none() {
                    // The keeper may have heard of the exit before it knew the successor.
                    controller.child_exited(troupe, Address::Direct(swap.successor), ExitCause::Stopped);
                } else if answer != Ok(true) {
                    // A keeper that has refused adds a member when it needs one.
                    controller.effects.signal(serial, &if_refused);
                }
                controller.troupes.replacements.finish(member);
                controller.deployments.broadcast(&[RolloutEvent::MovesFinished]);
            },
        );
    }
}

/// The side of the member's host.
impl Controller {
    /// Takes the next step for each member in these retiring processes. Returns whether any of them waits for its successor.
    pub(in crate::controller) fn replace_members(
        &mut self,
        processes: &[WorkerId],
        offered_types: &[String],
        order: Evacuate,
    ) -> bool {
        let members =
            self.records.iter().filter(|(_, record)| record.troupe().is_some() && processes.contains(&record.worker));
        let is_replaceable = |record: &ActorRecord| {
            !self.evacuation.is_draining() && offered_types.iter().any(|name| **name == *record.type_name)
        };
        let mut members = Vec::from_iter(members.map(|(serial, record)| (*serial, is_replaceable(record))));
        members.sort_unstable();
        let mut is_replacing = self.troupes.replacements.is_refilling();
        for (member, is_replaceable) in members {
            let action = self.troupes.replacements.next_action(
                member,
                order.successor_timeout.filter(|_| is_replaceable),
                now(),
            );
            let stops_first = is_replaceable && order.successor_timeout.is_none();
            is_replacing |=
                action != ReplaceAction::Stop || stops_first && self.troupes.replacements.stop_first(member, now());
            match action {
                ReplaceAction::Wait => {}
                ReplaceAction::Place => self.place_successor(member),
                ReplaceAction::Kill(successor) => self.effects.signal(successor, &Signal::Kill),
                ReplaceAction::Stop => {
                    let signal = self.evacuation.end_anonymous(member, true, order.anonymous_until, now());
                    signal.iter().for_each(|signal| self.effects.signal(member, signal));
                }
            }
        }
        is_replacing
    }

    fn place_successor(&mut self, member: Serial) {
        let Some(spec) = self.records.get(&member).map(ActorRecord::spec) else { return };
        self.place_here_then(spec, move |controller, placed| {
            let successor = placed.ok().map(|placement| placement.place.serial);
            let unwanted = controller.troupes.replacements.placed(member, successor, now());
            unwanted.into_iter().for_each(|successor| controller.effects.signal(successor, &Signal::Kill));
        });
    }

    /// Continues or forgets the replacement in which an actor that has ended took part.
    pub(in crate::controller) fn member_ended(&mut self, serial: Serial, record: &ActorRecord) {
        if self.troupes.replacements.begin_refill(serial) {
            self.place_here_then(record.spec(), move |controller, placed| {
                controller.troupes.replacements.finish_refill();
                placed
                    .into_iter()
                    .for_each(|placed| Successors::of(controller).announce(serial, placed.place.serial, Signal::Kill));
            });
        }
        if let Some(successor) = self.troupes.replacements.ended(serial, now()) {
            self.effects.signal(successor, &Signal::Kill);
        }
    }
}

/// The keeper's side.
impl Controller {
    /// Returns whether the successor has become a member.
    pub(in crate::controller) fn swap_member(&mut self, swap: MemberSwap) -> bool {
        let Some(actions) = self.troupes.swap(swap) else { return false };
        actions.into_iter().for_each(|action| self.act_on_troupe(action));
        if !self.here.contains(swap.successor) {
            self.note_remote_child(swap.troupe, Address::Direct(swap.successor), swap.successor);
        }
        true
    }
}

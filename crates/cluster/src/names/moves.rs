//! Moves a name to a host that its current holder has chosen.
//!
//! After the old instance has stopped, the directory records the target host, which is then asked to claim the name. The name stays with
//! the old host until the claim succeeds. Meanwhile messages wait on the old host, and no other host tries to place the actor. If the
//! target does not start the actor, the old host restarts it.

use super::{Bid, NameAction, NameContext, NameStep, NameTurn, Then};
use crate::directory::Command;
use odeon_protocol::{NodeId, peer::Adoption};
use std::sync::Arc;

impl<R, H: NameContext> NameTurn<'_, R, H> {
    pub(super) fn leaves(&mut self, bid: Bid, to: NodeId) {
        let name = bid.name.clone();
        let epoch = bid.follows;
        self.names.held.remove(&name);
        self.names.forget_failures(&name);
        self.act(NameAction::Unresolved { name: name.clone(), epoch });
        self.step_or_new(&name, NameStep::Releasing);
        self.tell(Command::HandOver { name, epoch, to }, Then::HandedOver { bid, to });
    }

    pub(super) fn handed_over(&mut self, bid: Bid, to: NodeId, is_noted: bool) {
        if !is_noted {
            // There is no quorum, the lease is lost, or some agents do not support the command. The leader finds a host instead.
            return self.give_up(bid);
        }
        let Bid { name, declaration, follows: epoch } = bid;
        self.step_or_new(&name, NameStep::Offering(epoch));
        self.revives(&name);
        self.act(NameAction::Offer { to, adoption: Adoption { name, epoch, declaration } });
    }

    /// Only the directory knows whether the other host has the name now.
    pub(super) fn offered(&mut self, name: &Arc<str>, epoch: u64) {
        if self.work(name).is_some_and(|work| matches!(work.step, NameStep::Offering(of) if of == epoch)) {
            self.read(name, true);
        }
    }
}

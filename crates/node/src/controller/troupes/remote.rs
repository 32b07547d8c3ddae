//! Sends the requests about a troupe (pool) to the agent that keeps it, which may be this one.

use super::{TroupeEvent, Troupes, machine::no_such_troupe};
use crate::controller::{Controller, Effects, RETRY_DELAY, admin::AdminReply, watch::Watched};
use odeon_cluster::troupe::{Lookup, LookupOutcome};
use odeon_convention::{CALL_WAIT, CallError};
use odeon_protocol::{
    Address, Direct, Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_router::Why;

fn unexpected(reply: &PeerReply) -> Refusal {
    Refusal::new(Reason::Protocol, format!("unexpected reply from the troupe's host: {reply:?}"))
}

/// Keeps the router informed about the members of troupes on other hosts.
struct MemberLookups<'a> {
    effects: &'a Effects,
    watched: &'a Watched,
    troupes: &'a mut Troupes,
}

impl<'a> MemberLookups<'a> {
    fn of(controller: &'a mut Controller) -> Self {
        Self { effects: &controller.effects, watched: &controller.watched, troupes: &mut controller.troupes }
    }

    fn refresh(&mut self, troupe: Direct, grow: bool) {
        let now = self.troupes.now();
        if let Some(lookup) = self.troupes.lookups.begin(troupe, grow, now) {
            self.ask_keeper(lookup);
        }
    }

    /// Asks another host for the members of its troupe, and reports which members this host has used.
    fn ask_keeper(&self, lookup: Lookup) {
        let Lookup { troupe, grow, .. } = lookup;
        let request = PeerRequest::Troupe { troupe, grow, used: self.effects.router.troupe_used(troupe) };
        let within = lookup.time_left(self.troupes.now()).unwrap_or(CALL_WAIT);
        self.effects.call(
            troupe.node,
            request,
            within,
            Box::new(|controller, answer| MemberLookups::of(controller).on_keeper_reply(lookup, answer)),
        );
    }

    fn on_keeper_reply(&mut self, lookup: Lookup, answer: Result<PeerReply, CallError>) {
        let troupe = lookup.troupe;
        let router = &self.effects.router;
        let now = self.troupes.now();
        if let Ok(PeerReply::Troupe { members, room }) = answer {
            let wants_more = room && router.held_for_troupe(troupe) > members.len();
            match self.troupes.lookups.answered(lookup, members, wants_more, now) {
                LookupOutcome::Repeat(lookup) => self.ask_keeper(lookup),
                LookupOutcome::Finished { members, grow_next } => {
                    router.troupe(troupe, &members, room);
                    if grow_next {
                        self.refresh(troupe, true);
                    }
                }
            }
            return;
        }
        let known = self.troupes.lookups.failed(lookup);
        let why = match answer {
            Ok(PeerReply::Refused(why)) | Err(CallError::Refused(why)) => why,
            Ok(other) => unexpected(&other),
            Err(error) if self.watched.is_dead(troupe.node, troupe.boot) => error.into(),
            Err(_) if !known.is_empty() => return router.troupe(troupe, &known, true),
            Err(error) => {
                let why = Refusal::from(error);
                return router.keeper_unreached(troupe, &Why::not_run(why.reason, why.text));
            }
        };
        router.troupe_missing(troupe, &Why::not_run(why.reason, why.text));
    }
}

impl Controller {
    /// Updates the router's list of members. If `grow` is set, also requests another member.
    pub(in crate::controller) fn refresh_troupe(&mut self, troupe: Direct, grow: bool) {
        if self.here.contains(troupe) {
            return self.on_troupe(TroupeEvent::RouterAsks { serial: troupe.serial, grow });
        }
        MemberLookups::of(self).refresh(troupe, grow);
    }

    /// Stops or kills all members of a troupe. The request to another host is repeated until it arrives or that host is gone.
    pub(in crate::controller) fn end_troupe(&mut self, troupe: Direct, kill: bool) {
        if self.here.contains(troupe) {
            return self.on_troupe(TroupeEvent::Stop { serial: troupe.serial, kill });
        }
        if troupe.node == self.here.node {
            // The troupe belonged to an earlier incarnation and is gone.
            return;
        }
        let request = PeerRequest::End { target: Address::Troupe(troupe), kill };
        self.effects.call(
            troupe.node,
            request,
            CALL_WAIT,
            Box::new(move |controller, answer| {
                let is_host = controller.parts.convention.directory(|all| all.member(troupe.node).is_some());
                if answer.is_err() && is_host && !controller.watched.is_dead(troupe.node, troupe.boot) {
                    controller.effects.later(RETRY_DELAY, move |controller| controller.end_troupe(troupe, kill));
                }
            }),
        );
    }

    /// Lists the members of a troupe for a program that routes by key or broadcasts.
    pub(in crate::controller) fn troupe_members(&mut self, troupe: Direct, reply: AdminReply<Vec<Direct>>) {
        if troupe.node == self.here.node {
            return self.on_troupe(TroupeEvent::ListMembers { troupe, reply });
        }
        let convention = self.parts.convention.clone();
        let is_member = convention.directory(|directory| directory.member(troupe.node).is_some());
        if !is_member || self.watched.is_dead(troupe.node, troupe.boot) {
            return reply(Err(no_such_troupe(troupe)));
        }
        self.effects.answer(reply, async move {
            match convention.call(troupe.node, PeerRequest::TroupeMembers(troupe), CALL_WAIT).await? {
                PeerReply::Troupe { members, .. } => Ok(members),
                PeerReply::Refused(why) => Err(why),
                other => Err(unexpected(&other)),
            }
        });
    }
}

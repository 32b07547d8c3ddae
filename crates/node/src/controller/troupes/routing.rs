//! Gives the member lists of troupes (pools) to this host's router and to other agents.
//!
//! An agent requests the list from the host that keeps the troupe. Each request also reports which members that agent has used.

use super::IDLE_MEMBERS_WAIT;
use crate::controller::Controller;
use odeon_cluster::troupe::KeptTroupe;
use odeon_convention::{CALL_WAIT, CallError};
use odeon_protocol::{
    Direct, Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_router::Why;
use tokio::time::Instant;
use tracing::warn;

impl Controller {
    /// Updates the router's list of members. If `grow` is set, also requests another member.
    pub(in crate::controller) fn refresh_troupe(&mut self, troupe: Direct, grow: bool) {
        if self.here.contains(troupe) {
            return self.refresh_own(troupe, grow);
        }
        if let Some(grow_then) = self.troupes.asking.get_mut(&troupe) {
            *grow_then |= grow;
            return;
        }
        self.ask_keeper(troupe, grow, (Vec::new(), Instant::now() + IDLE_MEMBERS_WAIT));
    }

    /// Asks another host for the members of its troupe. If more messages wait for that answer than there are members, it asks again as
    /// long as the troupe grows beyond the `known` members.
    fn ask_keeper(&mut self, troupe: Direct, grow: bool, (known, until): (Vec<Direct>, Instant)) {
        self.troupes.asking.insert(troupe, false);
        let used = self.parts.router.troupe_used(troupe);
        let (convention, request) = (self.parts.convention.clone(), PeerRequest::Troupe { troupe, grow, used });
        let within = if known.is_empty() { CALL_WAIT } else { until.saturating_duration_since(Instant::now()) };
        let asked = async move { convention.call(troupe.node, request, within).await };
        self.begin(asked, move |controller, answer| {
            let grow_then = controller.troupes.asking.remove(&troupe) == Some(true);
            let why = match answer {
                Ok(PeerReply::Troupe { members, room }) => {
                    let is_growing = room && members.len() > known.len() && Instant::now() < until;
                    if is_growing && controller.parts.router.held_for_troupe(troupe) > members.len() {
                        return controller.ask_keeper(troupe, true, (members, until));
                    }
                    controller.parts.router.troupe(troupe, &members, room);
                    if grow_then && !grow {
                        controller.refresh_troupe(troupe, true);
                    }
                    return;
                }
                Ok(PeerReply::Refused(why)) => why,
                Ok(other) => {
                    Refusal::new(Reason::Protocol, format!("unexpected reply from the troupe's host: {other:?}"))
                }
                Err(CallError::Refused(why)) => why,
                Err(error) if !controller.is_dead(troupe.node, troupe.boot) => {
                    if !known.is_empty() {
                        return controller.parts.router.troupe(troupe, &known, true);
                    }
                    let why = Refusal::from(error);
                    return controller.parts.router.keeper_unreached(troupe, &Why::not_run(why.reason, why.text));
                }
                Err(error) => error.into(),
            };
            controller.parts.router.troupe_missing(troupe, &Why::not_run(why.reason, why.text));
        });
    }

    fn refresh_own(&mut self, troupe: Direct, grow: bool) {
        let serial = troupe.serial;
        if self.troupes.kept.get(serial).is_none() {
            let why = Why::not_run(Reason::NoSuchActor, format!("odeon:troupe/{troupe}: there is no such troupe"));
            return self.parts.router.troupe_missing(troupe, &why);
        }
        if !grow {
            return self.publish_troupe(serial);
        }
        self.grow(
            serial,
            Box::new(move |controller, grown| {
                let empty = controller.troupes.kept.get(serial).is_none_or(KeptTroupe::is_empty);
                match grown {
                    Err(why) if empty => {
                        controller.parts.router.troupe_missing(troupe, &Why::not_run(why.reason, why.text));
                    }
                    Err(why) => {
                        warn!(%troupe, "failed to add a member to the troupe: {why}");
                        controller.publish_troupe(serial);
                    }
                    Ok(()) => controller.publish_troupe(serial),
                }
            }),
        );
    }

    /// Another agent asks for the members of a troupe kept here.
    pub(in crate::controller) fn troupe_for_peer(
        &mut self,
        troupe: Direct,
        grow: bool,
        used: &[Direct],
        reply: Box<dyn FnOnce(PeerReply) + Send>,
    ) {
        self.troupes.note_used(troupe.serial, used);
        let known = self.is_troupe_here(troupe);
        if !known {
            return reply(PeerReply::Refused(Refusal::new(
                Reason::NoSuchActor,
                format!("odeon:troupe/{troupe}: there is no such troupe"),
            )));
        }
        let serial = troupe.serial;
        let answer = move |controller: &mut Self, grown: Result<(), Refusal>| {
            let Some(kept) = controller.troupes.kept.get(serial) else {
                return reply(PeerReply::Refused(Refusal::new(Reason::ActorStopped, "the troupe was stopped")));
            };
            match grown {
                Err(why) if kept.is_empty() => reply(PeerReply::Refused(why)),
                _ => reply(PeerReply::Troupe { members: kept.places(), room: kept.has_room(controller.troupes.now()) }),
            }
        };
        if grow { self.grow(serial, Box::new(answer)) } else { answer(self, Ok(())) }
    }
}

//! Lists the members of a troupe (pool) for programs that route by key or broadcast.
//!
//! Such programs send to the members directly, so the router cannot see that the troupe is in use. Each request therefore counts as a use
//! of all members, and replaces the members that were lost.

use super::IDLE_MEMBERS_WAIT;
use crate::controller::{Controller, admin::AdminReply, enqueue};
use odeon_cluster::Liveness;
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Direct, Reason,
    control::Refusal,
    level::LIVE_LEVEL,
    peer::{PeerReply, PeerRequest},
};
use serde_json::json;
use tokio::time::Instant;

type MembersReply = Box<dyn FnOnce(Result<Vec<Direct>, Refusal>) + Send>;

impl Controller {
    pub(in crate::controller) fn troupe_members(&mut self, troupe: Direct, reply: AdminReply) {
        if troupe.node == self.here.node {
            return self
                .own_troupe_members(troupe, Box::new(move |members| reply(members.map(|members| json!(members)))));
        }
        let convention = self.parts.convention.clone();
        let level = convention.directory(|directory| directory.member(troupe.node).map(|host| host.level));
        match level.filter(|_| !self.is_dead(troupe.node, troupe.boot)) {
            None => reply(Err(no_such_troupe(troupe))),
            Some(..LIVE_LEVEL) => {
                let text = format!(
                    "the troupe's host {} runs an older Odeon release",
                    self.parts.convention.host_name(troupe.node)
                );
                reply(Err(Refusal::new(Reason::Unsupported, text)));
            }
            Some(_) => self.answer(reply, async move {
                match convention.call(troupe.node, PeerRequest::TroupeMembers(troupe), CALL_WAIT).await? {
                    PeerReply::Troupe { members, .. } => Ok(members),
                    PeerReply::Refused(why) => Err(why),
                    other => Err(Refusal::new(
                        Reason::Protocol,
                        format!("unexpected reply from the troupe's host: {other:?}"),
                    )),
                }
            }),
        }
    }

    pub(in crate::controller) fn own_troupe_members(&mut self, troupe: Direct, reply: MembersReply) {
        let Some(kept) = self.troupes.kept.get(troupe.serial).filter(|_| self.here.contains(troupe)) else {
            return reply(Err(no_such_troupe(troupe)));
        };
        let (members, missing) = (kept.places(), kept.missing());
        self.troupes.note_used(troupe.serial, &members);
        (0..missing).for_each(|_| self.grow(troupe.serial, Box::new(|_, _| {})));
        let events = self.events.clone();
        let answer = move |controller: &mut Self| reply(controller.reachable_members(troupe));
        self.once_grown(troupe.serial, Instant::now() + IDLE_MEMBERS_WAIT, Box::new(move || enqueue(&events, answer)));
    }

    fn reachable_members(&self, troupe: Direct) -> Result<Vec<Direct>, Refusal> {
        let kept = self.troupes.kept.get(troupe.serial).ok_or_else(|| no_such_troupe(troupe))?;
        let mut members = kept.places();
        members.retain(|member| {
            member.node == self.here.node || self.parts.convention.liveness(member.node) != Liveness::Down
        });
        let none = || Refusal::new(Reason::Unreachable, format!("odeon:troupe/{troupe} has no reachable member"));
        if members.is_empty() { Err(kept.backoff(self.troupes.now()).unwrap_or_else(none)) } else { Ok(members) }
    }
}

fn no_such_troupe(troupe: Direct) -> Refusal {
    Refusal::new(Reason::NoSuchActor, format!("odeon:troupe/{troupe}: there is no such troupe"))
}

//! `odeon leave` and `odeon evict`. Both move the host's state replica away first. That may take minutes, so they then check
//! again that its actors can be saved.

use super::{Controller, admin::AdminReply};
use crate::{
    host_query::{PlannedStop, StopScope},
    observe::events::event,
};
use odeon_cluster::Liveness;
use odeon_protocol::{Reason, api::EventKind, control::Refusal};
use serde_json::json;

impl Controller {
    pub(super) fn evict(&self, host: String, force: bool, discards_unsaved: bool, reply: AdminReply) {
        let (convention, node) = (self.parts.convention.clone(), self.parts.convention.host_named(&host));
        let progress = self.operations.begin(format!("evict {host}{}", if force { " --force" } else { "" }));
        let (events, discards_unsaved) = (self.parts.event_log.clone(), discards_unsaved || force);
        let stop = PlannedStop { scope: StopScope::Host(host.clone()), discards_unsaved, is_final: true };
        self.with_states(reply, |states| async move {
            let (node, progress) = (node?, progress?);
            if !force {
                convention.may_evict(node)?;
                states.hand_over(node, &progress).await?;
            }
            // The others may need the vote of a running host in order to replace it.
            let is_running = node != convention.me() && convention.liveness(node) == Liveness::Up;
            let evicted = async {
                let lost = stop.check(convention.clone()).await?;
                convention.evict(node).await?;
                // The events of the evicted host are no longer part of `odeon events`.
                for cause in lost {
                    events.record(event(
                        EventKind::ChangesLost,
                        &host,
                        format!("the eviction has lost changes: {cause}"),
                    ));
                }
                Ok(())
            };
            if let Err(why) = evicted.await {
                states.cancel_handover(node).await;
                return Err(why);
            }
            if is_running && !force && !convention.until_vote_has_moved(node).await {
                let text = format!("{host} was evicted, but no other host has taken its vote. Run `odeon doctor`");
                return Err(Refusal::new(Reason::NoQuorum, text));
            }
            Ok(json!({ "evicted": host, "pinned": convention.directory(|directory| directory.pinned_to(&host)) }))
        });
    }

    /// Stops every actor, leaves the cluster and replies. The agent then exits.
    pub(super) fn leave(&self, force: bool, discards_unsaved: bool, reply: AdminReply) {
        let (convention, states) = (self.parts.convention.clone(), self.parts.states.clone());
        let progress = self.operations.begin(format!("leave{}", if force { " --force" } else { "" }));
        let stop =
            PlannedStop { scope: StopScope::Host(convention.name().to_owned()), discards_unsaved, is_final: true };
        let prepared = async move {
            let progress = progress?;
            convention.may_leave().await?;
            if !force {
                states.hand_over(convention.me(), &progress).await?;
                let is_saved = stop.check(convention.clone()).await;
                // Another host may have left meanwhile.
                if let Err(why) = convention.may_leave().await.map_err(Refusal::from).and(is_saved) {
                    states.cancel_handover(convention.me()).await;
                    return Err(why);
                }
            }
            Ok(())
        };
        self.begin(prepared, |controller, prepared: Result<(), Refusal>| match prepared {
            Ok(()) if controller.leaving.is_none() => {
                controller.leaving = Some(reply);
                controller.parts.stop.cancel();
            }
            Ok(()) => reply(Err(Refusal::new(Reason::Protocol, "this host is already leaving"))),
            Err(why) => reply(Err(why)),
        });
    }
}

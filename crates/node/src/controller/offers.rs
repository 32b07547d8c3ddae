//! Asks other hosts to adopt the names that this host has handed over.

use super::{Effects, enqueue};
use odeon_cluster::names::NameEvent;
use odeon_protocol::{
    NodeId, Reason,
    control::Refusal,
    peer::{Adoption, PeerReply, PeerRequest},
};
use odeon_sys::clock::now;
use std::{collections::BTreeMap, mem, time::Duration};
use tracing::warn;

/// The time for the next host to start the actors. After that, the directory tells whether it has their names.
const OFFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The names that wait to be offered. They go to each host in one request.
#[derive(Default)]
pub(super) struct Offers {
    by_host: BTreeMap<NodeId, Vec<Adoption>>,
}

impl Offers {
    /// Asks a host to adopt a name, together with those that follow in this turn of the loop.
    pub(super) fn add(&mut self, effects: &Effects, to: NodeId, adoption: Adoption) {
        if self.by_host.is_empty() {
            enqueue(&effects.events, |controller| controller.offers.send(&controller.effects));
        }
        self.by_host.entry(to).or_default().push(adoption);
    }

    fn send(&mut self, effects: &Effects) {
        for (to, adoptions) in mem::take(&mut self.by_host) {
            effects.call(
                to,
                PeerRequest::Adopt(adoptions.clone()),
                OFFER_TIMEOUT,
                Box::new(move |controller, answer| {
                    let refused = match answer {
                        Ok(PeerReply::Adopted { refused }) => {
                            // A host that is stopping or draining has not tried to start them.
                            let has_failed =
                                |why: &Refusal| !matches!(why.reason, Reason::Unreachable | Reason::NoHost);
                            for (name, why) in refused.iter().filter(|(_, why)| has_failed(why)) {
                                warn!(
                                    name = &**name,
                                    host = controller.parts.convention.host_name(to),
                                    "the actor failed to start on its new host: {why}"
                                );
                            }
                            refused.len()
                        }
                        _ => adoptions.len(),
                    };
                    if refused > 0 {
                        controller.rebalancing.decisions.refused(to, now());
                    }
                    if refused == adoptions.len() {
                        controller.evacuation.moves.avoid(to, now());
                    }
                    for Adoption { name, epoch, .. } in adoptions {
                        controller.on_name(NameEvent::Offered { name, epoch });
                    }
                }),
            );
        }
    }
}

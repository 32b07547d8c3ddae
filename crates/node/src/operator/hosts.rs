//! Commands that address a host or the link to it.
//!
//! `odeon leave` and `odeon evict` move the host's state replica away first. That may take minutes, so they then check again that
//! its actors can be saved.

use super::OperatorService;
use crate::{observe::events::event, stops};
use odeon_cluster::Liveness;
use odeon_protocol::{
    NodeId, Reason,
    api::{CloseLinkReply, EventKind, EvictReply, LinkRow},
    control::Refusal,
    order::{Order, PlannedStop, StopScope},
};

/// The flags of a command that removes a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Removal {
    pub(crate) force: bool,
    pub(crate) discard_unsaved: bool,
}

impl Removal {
    /// Returns the command as `odeon status` shows it while it runs.
    fn label(self, command: &str) -> String {
        format!("{command}{}", if self.force { " --force" } else { "" })
    }

    fn stop(self, host: &str) -> PlannedStop {
        let discards_unsaved = self.discard_unsaved || self.force;
        PlannedStop::at_once(StopScope::Host(host.to_owned()), discards_unsaved)
    }
}

impl OperatorService {
    /// Sends an order to the host with this name.
    pub(crate) async fn order_host<O: Order>(self, host: String, order: O) -> Result<O::Report, Refusal> {
        self.convention.order(self.convention.host_named(&host)?, order).await
    }

    pub(crate) async fn evict(self, host: String, removal: Removal) -> Result<EvictReply, Refusal> {
        let convention = &self.convention;
        let states = &self.states;
        let node = convention.host_named(&host)?;
        let progress = self.operations.begin(removal.label(&format!("evict {host}")))?;
        if !removal.force {
            convention.may_evict(node)?;
            states.hand_over(node, &progress).await?;
        }
        // The others may need the vote of a running host in order to replace it.
        let is_running = node != convention.me() && convention.liveness(node) == Liveness::Up;
        if let Err(why) = self.check_and_evict(node, &host, removal).await {
            states.cancel_handover(node).await;
            return Err(why);
        }
        if is_running && !removal.force && !convention.until_vote_has_moved(node).await {
            let text = format!("{host} was evicted, but no other host has taken its vote. Run `odeon doctor`");
            return Err(Refusal::new(Reason::NoQuorum, text));
        }
        Ok(EvictReply { pinned: convention.directory(|directory| directory.pinned_to(&host)), evicted: host })
    }

    async fn check_and_evict(&self, node: NodeId, host: &str, removal: Removal) -> Result<(), Refusal> {
        let lost = stops::check(removal.stop(host), self.convention.clone()).await?;
        self.convention.evict(node).await?;
        // The events of the evicted host are no longer part of `odeon events`.
        for cause in lost {
            self.event_log.record(event(
                EventKind::ChangesLost,
                host,
                format!("the eviction has lost changes: {cause}"),
            ));
        }
        Ok(())
    }

    /// Returns once this host can stop its actors and leave the cluster without a loss.
    pub(crate) async fn prepare_to_leave(self, removal: Removal) -> Result<(), Refusal> {
        let convention = &self.convention;
        let states = &self.states;
        let progress = self.operations.begin(removal.label("leave"))?;
        convention.may_leave().await?;
        if !removal.force {
            states.hand_over(convention.me(), &progress).await?;
            let is_saved = stops::check(removal.stop(convention.name()), convention.clone()).await;
            // Another host may have left meanwhile.
            if let Err(why) = convention.may_leave().await.map_err(Refusal::from).and(is_saved) {
                states.cancel_handover(convention.me()).await;
                return Err(why);
            }
        }
        Ok(())
    }

    pub(crate) fn link_list(&self) -> Vec<LinkRow> {
        let rows = self.convention.links().into_iter().map(|link| LinkRow {
            host: self.convention.host_name(link.node),
            id: link.node.to_string(),
            boot: link.boot.to_string(),
            state: if link.connected { "up" } else { "down" }.to_owned(),
            queued: link.queued,
        });
        rows.collect()
    }

    pub(crate) fn close_link(&self, host: &str) -> Result<CloseLinkReply, Refusal> {
        if self.convention.close_link(self.convention.host_named(host)?) {
            return Ok(CloseLinkReply { closed: host.to_owned() });
        }
        Err(Refusal::new(Reason::Unreachable, format!("{host}: no data connection is open. See `odeon links`")))
    }
}

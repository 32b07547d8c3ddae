//! Passes the losses of a stopping agent to another host, because status and events come only from the hosts that are up.

use super::events::{EventLog, event};
use odeon_cluster::Liveness;
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    api::EventKind,
    limits::{PROBLEMS_PER_KIND_MAX, STOP_GRACE},
    order::{self, Loss},
};
use std::time::Duration;
use tokio::time::timeout;

/// An agent's stop takes less than this.
const RECENT: Duration = STOP_GRACE.saturating_mul(4);
const HOSTS_TRIED: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the recent events `changes_lost` to the first other host that takes them.
pub(crate) async fn hand_over(log: &EventLog, convention: &ConventionHandle) {
    let recent = log.recent(EventKind::ChangesLost, RECENT).into_iter().rev();
    let losses = Vec::from_iter(recent.map(|event| Loss { subject: event.subject, detail: event.detail }));
    if losses.is_empty() {
        return;
    }
    let mut hosts = convention.hosts();
    hosts.retain(|host| host.node != convention.me() && host.liveness == Liveness::Up);
    for host in hosts.iter().take(HOSTS_TRIED) {
        let sent = convention.order(host.node, order::RecordLosses(losses.clone()));
        if let Ok(Ok(())) = timeout(ANSWER_TIMEOUT, sent).await {
            return;
        }
    }
}

/// Records the losses of another host.
pub(crate) fn record(log: &EventLog, losses: Vec<Loss>) {
    for Loss { subject, detail } in losses.into_iter().take(PROBLEMS_PER_KIND_MAX) {
        log.record_once(event(EventKind::ChangesLost, subject, detail));
    }
}

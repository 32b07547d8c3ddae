//! Sends orders to the controllers of other hosts.

use crate::ConventionHandle;
use odeon_cluster::Liveness;
use odeon_protocol::{
    NodeId, Reason,
    control::Refusal,
    limits::{MOVE_WAIT, STOP_GRACE},
    order::{HostOrder, HostReport, Order},
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::boxed;
use std::{fmt::Debug, time::Duration};
use tokio::time::timeout;

/// The default timeout of a request to another agent.
pub const CALL_WAIT: Duration = Duration::from_secs(5);
/// The time limit for moving one actor. It is shorter than the timeout of the operator's command.
pub const ONE_MOVE: Duration = MOVE_WAIT.saturating_sub(STOP_GRACE);
/// A host that gossip suspects is probably dead. It is still asked, because it may only be slow.
pub const SUSPECT_WAIT: Duration = Duration::from_millis(200);
/// When all hosts are asked, one that does not answer within this time is left out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl ConventionHandle {
    /// Sends an order to a host, and returns its report.
    ///
    /// # Errors
    /// Fails if the host is unreachable, or refuses the order.
    pub async fn order<O: Order>(&self, node: NodeId, order: O) -> Result<O::Report, Refusal> {
        let report = self.send_order(node, order.into_order()).await?;
        O::unpack(report).ok_or_else(|| unexpected(node, &"the report of another order"))
    }

    /// Sends an order to every host that is up. Returns the reports in the order of the hosts' names.
    pub async fn order_all<O: Order>(&self, order: O) -> Vec<O::Report> {
        let reports = self.send_order_to_all(order.into_order()).await;
        reports.into_iter().filter_map(O::unpack).collect()
    }

    /// Does the same as [`Self::order`] for an order of any type.
    ///
    /// # Errors
    /// Fails if the host is unreachable, or refuses the order.
    pub async fn send_order(&self, node: NodeId, order: HostOrder) -> Result<HostReport, Refusal> {
        let within = if matches!(order, HostOrder::Move { .. }) { ONE_MOVE + CALL_WAIT } else { CALL_WAIT };
        match self.call(node, PeerRequest::Order(Box::new(order)), within).await? {
            PeerReply::Report(report) => Ok(*report),
            PeerReply::Refused(why) => Err(why),
            other => Err(unexpected(node, &other)),
        }
    }

    async fn send_order_to_all(&self, order: HostOrder) -> Vec<HostReport> {
        let mut hosts = self.hosts();
        hosts.retain(|host| host.liveness != Liveness::Down);
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        // Operators read reports during incidents, so a report does not wait long for a host that is probably dead.
        let is_report = matches!(order, HostOrder::Deployments);
        let ask = |node, liveness| {
            let within = if is_report && liveness == Liveness::Suspect { SUSPECT_WAIT } else { ANSWER_TIMEOUT };
            let convention = self.clone();
            let order = order.clone();
            tokio::spawn(boxed(async move { timeout(within, convention.send_order(node, order)).await }))
        };
        let mut answers = Vec::new();
        for asked in hosts.iter().map(|host| ask(host.node, host.liveness)).collect::<Vec<_>>() {
            if let Ok(Ok(Ok(answer))) = asked.await {
                answers.push(answer);
            }
        }
        answers
    }
}

fn unexpected(node: NodeId, reply: &dyn Debug) -> Refusal {
    Refusal::new(Reason::Protocol, format!("unexpected reply from host {node}: {reply:?}"))
}

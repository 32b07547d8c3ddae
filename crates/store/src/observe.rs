//! Asks the replicas for their reports, and describes the store for operators.

use odeon_cluster::{
    Liveness,
    states::{Condition, ReplicaReply, ReplicaReport, ReplicaRequest, ReplicaView, StoreHealth},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId,
    api::{ReplicaStatus, StoreStatus},
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::boxed;
use std::{collections::BTreeMap, time::Duration};
use tokio::task::JoinSet;

const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A host that gossip believes to be down is asked too, because it may have just restarted. It delays nothing noticeably.
const REPORT_TIMEOUT_IF_DOWN: Duration = Duration::from_millis(100);

/// Returns whether a replica can be merged under this number.
pub(crate) const fn is_source(report: &ReplicaReport, number: u64) -> bool {
    report.number == number && report.condition.is_intact()
}

/// Returns a replica's report, or `None` if it does not answer in time.
pub(crate) async fn report_of(convention: &ConventionHandle, node: NodeId) -> Option<ReplicaReport> {
    let is_down = node != convention.me() && matches!(convention.liveness(node), Liveness::Suspect | Liveness::Down);
    let within = if is_down { REPORT_TIMEOUT_IF_DOWN } else { REPORT_TIMEOUT };
    match convention.call(node, PeerRequest::Replica(ReplicaRequest::Report), within).await.ok()? {
        PeerReply::Replica(ReplicaReply::Report(report)) => Some(report),
        _ => Some(ReplicaReport::default()),
    }
}

/// Asks hosts in parallel, until the answers are enough or every host has answered or failed.
pub(crate) async fn gather<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
    nodes: &[NodeId],
    ask: impl Fn(NodeId) -> F,
    is_enough: impl Fn(&BTreeMap<NodeId, T>) -> bool,
) -> BTreeMap<NodeId, T> {
    let mut asked = JoinSet::new();
    let mut answers = BTreeMap::new();
    for node in nodes.iter().copied().filter(|_| !is_enough(&answers)) {
        let answer = ask(node);
        asked.spawn(boxed(async move { Some((node, answer.await?)) }));
    }
    while !is_enough(&answers)
        && let Some(answer) = asked.join_next().await
    {
        answers.extend(answer.ok().flatten());
    }
    answers
}

pub(crate) async fn reports_until(
    convention: &ConventionHandle,
    nodes: &[NodeId],
    is_enough: impl Fn(&BTreeMap<NodeId, ReplicaReport>) -> bool,
) -> BTreeMap<NodeId, ReplicaReport> {
    let ask = |node| {
        let convention = convention.clone();
        async move { report_of(&convention, node).await }
    };
    gather(nodes, ask, is_enough).await
}

/// Asks every replica, and evaluates the answers.
pub(crate) async fn health(convention: &ConventionHandle) -> (ReplicaView, StoreHealth) {
    let view = convention.directory(odeon_cluster::Directory::replicas);
    let reports = reports_until(convention, &view.members(), |_| false).await;
    let health = StoreHealth::new(&view, &reports);
    (view, health)
}

pub(crate) async fn status(convention: &ConventionHandle) -> StoreStatus {
    let (view, health) = health(convention).await;
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| convention.host_name(*node)).collect();
    let replicas = health.replicas.into_iter().map(|replica| {
        let up = replica.report.is_some();
        let report = replica.report.unwrap_or_default();
        ReplicaStatus {
            host: convention.host_name(replica.node),
            up,
            complete: replica.is_complete,
            behind: up.then_some(replica.behind),
            lost_data: report.condition == Condition::Lost && view.copies.now.contains(&replica.node),
            fault: report.fault,
            states: report.states,
            bytes: report.bytes,
        }
    });
    StoreStatus {
        hosts: names(&view.copies.now),
        moving_to: names(&view.copies.next),
        replicas: replicas.collect(),
        may_lose: health.may_lose,
        available: health.is_available && !view.record.awaits_import,
        recoverable: health.has_sources,
        awaits_import: convention.directory(odeon_cluster::Directory::awaits_import),
    }
}

//! The parts of deployments that wait for other hosts, workers or the state store. The decisions are in [`odeon_cluster::rollout`], and
//! `controller::deployments` connects them to this host's workers.
//!
//! | module | job |
//! |---|---|
//! | `operator` | `odeon deploy`, `rollback` and `undeploy`, on the host that is asked |
//! | `review` | compares a staged version with the running one and with the stored states |
//! | `schemas` | records the schemas of durable types, and reviews a worker that starts without a rollout |
//! | `report` | `odeon deployments` |

pub(crate) mod operator;
pub(crate) mod report;
pub(crate) mod review;
pub(crate) mod schemas;

use crate::{controller::send_order, convention::ConventionHandle, task::boxed};
use odeon_cluster::Liveness;
use odeon_protocol::peer::HostOrder;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// A host that does not answer within this time is left out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends an order to every host that is up and has this feature level. Returns the answers in the order of the hosts' names.
pub(crate) async fn ask_hosts(convention: &ConventionHandle, order: HostOrder, level: u16) -> Vec<Value> {
    let mut hosts = convention.hosts();
    let has_level =
        |node| convention.directory(|directory| directory.member(node).is_some_and(|member| member.level >= level));
    hosts.retain(|host| host.liveness != Liveness::Down && has_level(host.node));
    hosts.sort_by(|one, other| one.name.cmp(&other.name));
    // Operators read reports during incidents, so a report does not wait long for a host that is probably dead.
    let is_report = matches!(order, HostOrder::DeploymentReport);
    let ask = |node, liveness| {
        let within =
            if is_report && liveness == Liveness::Suspect { crate::observe::SUSPECT_WAIT } else { ANSWER_TIMEOUT };
        let (convention, order) = (convention.clone(), order.clone());
        tokio::spawn(boxed(async move { timeout(within, send_order(&convention, node, order)).await }))
    };
    let mut answers = Vec::new();
    for asked in hosts.iter().map(|host| ask(host.node, host.liveness)).collect::<Vec<_>>() {
        if let Ok(Ok(Ok(answer))) = asked.await {
            answers.push(answer);
        }
    }
    answers
}

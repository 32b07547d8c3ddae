//! Answers the operator's questions about the whole cluster. Any agent asks all hosts in parallel, and names those that do not answer.
//!
//! | module | responsibility |
//! |---|---|
//! | `cluster` | collects and combines the answers of the hosts |
//! | `inspect`, `names` | do the same for one actor, and for a page of global names |
//! | `host` | answers for this host, by asking its workers |
//! | `activity`, `stats`, `prometheus` | the figures of this host's handlers, their sum over the hosts, and their metrics |
//! | `metrics` | the agent's counters, and the text of `/metrics` |
//! | `families`, `exposition` | the declarations of the other metrics, and the text format of Prometheus |
//! | `journal`, `events`, `letters` | this host's recent log lines, events and dead letters |
//! | `resources` | this host's processors, memory and disk |
//! | `traces` | samples and exports OpenTelemetry spans |
//! | `changes` | turns changes of the cluster into events |

pub(crate) mod activity;
pub(crate) mod changes;
mod cluster;
pub(crate) mod events;
mod exposition;
mod families;
pub(crate) mod host;
mod inspect;
mod journal;
pub(crate) mod letters;
pub(crate) mod losses;
pub(crate) mod metrics;
mod names;
pub(crate) mod prometheus;
pub(crate) mod resources;
mod stats;
pub(crate) mod traces;

pub use journal::RecentLog;
pub use metrics::metric_families;
pub use traces::{OtlpEndpoint, OtlpEndpointError};

use odeon_cluster::{HostView, Liveness};
use odeon_convention::{ConventionHandle, SUSPECT_WAIT};
use odeon_protocol::{
    NodeId,
    order::{HostOrder, HostReport, Order},
};
use odeon_store::StateKeeper;
use odeon_sys::task::boxed;
use std::time::Duration;
use tokio::time::timeout;

/// A host that takes longer is left out, so that an answer takes less than a second even when a host has just died.
const HOST_WAIT: Duration = Duration::from_millis(750);

/// The answers of the hosts to one order.
pub(crate) struct Answers<T> {
    /// Each with the name of its host, in the order of the names.
    pub(crate) given: Vec<(String, T)>,
    pub(crate) missing: Vec<String>,
}

impl<T> Answers<T> {
    fn unpack(reports: Vec<(String, Option<HostReport>)>, unpack: fn(HostReport) -> Option<T>) -> Self {
        let mut given = Vec::new();
        let mut missing = Vec::new();
        for (host, report) in reports {
            match report.and_then(unpack) {
                Some(answer) => given.push((host, answer)),
                None => missing.push(host),
            }
        }
        Self { given, missing }
    }
}

/// Asks the hosts of a cluster.
#[derive(Clone)]
pub(crate) struct Observer {
    pub(crate) convention: ConventionHandle,
    pub(crate) states: StateKeeper,
}

impl Observer {
    async fn ask_all<O: Order>(&self, order: O) -> Answers<O::Report> {
        self.ask(order, |_| true).await
    }

    async fn ask<O: Order>(&self, order: O, is_asked: impl Fn(NodeId) -> bool) -> Answers<O::Report> {
        let mut hosts = self.convention.hosts();
        hosts.retain(|host| is_asked(host.node));
        Answers::unpack(self.send(order.into_order(), hosts).await, O::unpack)
    }

    /// Returns the name of each host, and its report if that has arrived in time.
    async fn send(&self, order: HostOrder, mut hosts: Vec<HostView>) -> Vec<(String, Option<HostReport>)> {
        let wait = match order {
            HostOrder::DescribeTypes(_) => HOST_WAIT + host::DESCRIPTION_WAIT,
            _ => HOST_WAIT,
        };
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        let asked = hosts.into_iter().map(|host| {
            let convention = self.convention.clone();
            let order = order.clone();
            let node = host.node;
            let can_answer = node == convention.me() || host.liveness != Liveness::Down;
            let within = if host.liveness == Liveness::Suspect { SUSPECT_WAIT } else { wait };
            let answer = async move { timeout(within, convention.send_order(node, order)).await.ok()?.ok() };
            (host.name, can_answer.then(|| tokio::spawn(boxed(answer))))
        });
        let asked = asked.collect::<Vec<_>>();
        let mut answers = Vec::new();
        for (host, task) in asked {
            answers.push((host, if let Some(task) = task { task.await.ok().flatten() } else { None }));
        }
        answers
    }
}

//! Answers the operator's questions about the whole cluster. Any agent asks all hosts in parallel, and names those that do not answer.
//!
//! | module | responsibility |
//! |---|---|
//! | `cluster` | collects and combines the answers of the hosts |
//! | `inspect`, `names` | do the same for one actor, and for a page of global names |
//! | `host` | answers for this host, by asking its workers |
//! | `activity`, `stats`, `prometheus` | the figures of this host's handlers, their sum over the hosts, and their metrics |
//! | `metrics` | the agent's counters, and the text of `/metrics` |
//! | `journal`, `events`, `letters` | this host's recent log lines, events and dead letters |
//! | `resources` | this host's processors, memory and disk |
//! | `traces` | samples and exports OpenTelemetry spans |
//! | `changes`, `commands` | turn changes of the cluster and operators' commands into events |

pub(crate) mod activity;
pub(crate) mod changes;
mod cluster;
pub(crate) mod commands;
pub(crate) mod events;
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
pub use traces::{OtlpEndpoint, OtlpEndpointError};

use crate::host_query::HostQuery;
use odeon_cluster::Liveness;
use odeon_convention::{ConventionHandle, SUSPECT_WAIT};
use odeon_protocol::{NodeId, peer::HostOrder};
use odeon_store::StateKeeper;
use odeon_sys::task::boxed;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout;

/// A host that takes longer is left out, so that an answer takes less than a second even when a host has just died.
const HOST_WAIT: Duration = Duration::from_millis(750);

/// The answers of the hosts to one query.
pub(crate) struct Answers<T> {
    /// Each with the name of its host, in the order of the names.
    pub(crate) given: Vec<(String, T)>,
    pub(crate) missing: Vec<String>,
}

/// Asks the hosts of a cluster.
#[derive(Clone)]
pub(crate) struct Observer {
    pub(crate) convention: ConventionHandle,
    pub(crate) states: StateKeeper,
}

impl Observer {
    async fn ask_all<T: DeserializeOwned>(&self, query: &HostQuery) -> Answers<T> {
        self.ask(query, |_| true).await
    }

    async fn ask<T: DeserializeOwned>(&self, query: &HostQuery, is_asked: impl Fn(NodeId) -> bool) -> Answers<T> {
        let mut hosts = self.convention.hosts();
        let order = HostOrder::Query(json!(query).to_string());
        let wait = match query {
            HostQuery::DescribeTypes(_) => HOST_WAIT + host::DESCRIPTION_WAIT,
            _ => HOST_WAIT,
        };
        hosts.retain(|host| is_asked(host.node));
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        let asked = hosts.into_iter().map(|host| {
            let convention = self.convention.clone();
            let order = order.clone();
            let node = host.node;
            let can_answer = node == convention.me() || host.liveness != Liveness::Down;
            let within = if host.liveness == Liveness::Suspect { SUSPECT_WAIT } else { wait };
            let answer = async move { timeout(within, convention.order(node, order)).await.ok()?.ok() };
            (host.name, can_answer.then(|| tokio::spawn(boxed(answer))))
        });
        let asked = asked.collect::<Vec<_>>();
        let mut answers = Vec::new();
        for (host, task) in asked {
            answers.push((host, if let Some(task) = task { task.await.ok().flatten() } else { None }));
        }
        let mut given = Vec::new();
        let mut missing = Vec::new();
        for (host, answer) in answers {
            match answer.and_then(|answer| serde_json::from_value(answer).ok()) {
                Some(answer) => given.push((host, answer)),
                None => missing.push(host),
            }
        }
        Answers { given, missing }
    }
}

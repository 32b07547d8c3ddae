//! The check before every planned stop of actors. It refuses the stop if an actor has changes that cannot be saved.
//!
//! Any agent asks the affected hosts, and each of those has its workers save their changes now. The same request tells the hosts
//! whether the operator has passed `--discard-unsaved`, because they check again before they end an actor that is moving.
//!
//! A stop without a move cannot be called off halfway. Instead, its actors reply only after their saves from the check onwards.

use crate::observe::host::LocalWorkers;
use odeon_cluster::{HostView, Liveness};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Reason, Serial, WorkerId,
    activity::{Discard, WorkerQuery},
    control::Refusal,
    order::{self, PlannedStop, StopScope},
    state::UnsavedStates,
};
use odeon_sys::task::boxed;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// A host that takes longer cannot refuse the stop, because operators also stop things in order to repair such a host.
const HOST_WAIT: Duration = Duration::from_secs(2);
/// A refusal has at most this many causes.
const CAUSES_SHOWN: usize = 5;

/// Refuses if an actor would lose changes, unless the operator has accepted that. Returns the accepted losses.
pub(crate) async fn check(stop: PlannedStop, convention: ConventionHandle) -> Result<Vec<String>, Refusal> {
    let found = causes(&stop, convention.clone()).await;
    if found.is_empty() || stop.discards_unsaved {
        return Ok(found);
    }
    if stop.is_final {
        // This tells the actors that they keep running.
        causes(&PlannedStop { is_final: false, ..stop }, convention).await;
    }
    Err(Refusal::new(Reason::NoHost, format!("nothing was stopped, because {}. {REMEDY}", found.join(". Also, "))))
}

/// Asks the hosts, and describes the actors that cannot be saved.
pub(crate) async fn causes(stop: &PlannedStop, convention: ConventionHandle) -> Vec<String> {
    let mut hosts = convention.hosts();
    hosts.retain(|host| {
        (host.liveness != Liveness::Down || host.node == convention.me())
            && affects(&stop.scope, &convention, host.node)
    });
    let ask = |HostView { name, node, .. }| {
        let convention = convention.clone();
        let order = order::CheckStop(stop.clone());
        let answer = async move { convention.order(node, order).await.ok() };
        (name, tokio::spawn(boxed(timeout(HOST_WAIT, answer))))
    };
    let mut causes = Vec::new();
    for (host, answer) in hosts.into_iter().map(ask).collect::<Vec<_>>() {
        if let Ok(Ok(Some(unsaved))) = answer.await {
            causes.extend(unsaved.iter().map(|of| format!("on {host}, {}", describe(of))));
        }
    }
    causes.truncate(CAUSES_SHOWN);
    causes
}

fn affects(scope: &StopScope, convention: &ConventionHandle, node: NodeId) -> bool {
    match scope {
        StopScope::Actor(name) => {
            convention.directory(|directory| directory.name(name)?.holder).is_some_and(|holder| holder.node == node)
        }
        StopScope::Instance(place) => place.node == node,
        StopScope::Worker(_) => node == convention.me(),
        StopScope::Host(host) => convention.host_named(host).is_ok_and(|named| named == node),
        StopScope::Deployment(..) => true,
    }
}

/// The advice that follows a refusal.
pub(crate) const REMEDY: &str =
    "Fix that, or repeat the command with --discard-unsaved, which loses the changes since the last save";

pub(crate) fn describe(UnsavedStates { type_name, count, why, .. }: &UnsavedStates) -> String {
    match count {
        1 => format!("an actor of {type_name} has changes that cannot be saved: {why}"),
        _ => format!("{count} actors of {type_name} have changes that cannot be saved. For example: {why}"),
    }
}

/// One host's part of a check.
pub(crate) struct WorkerCheck {
    pub(crate) workers: LocalWorkers,
    /// The fields of [`WorkerQuery::Unsaved`].
    pub(crate) only: Option<Serial>,
    pub(crate) discard: Option<Discard>,
    pub(crate) holds_replies: Option<bool>,
    /// The last periodic reports. They stand in for a worker that is slow.
    pub(crate) reported: BTreeMap<WorkerId, Vec<UnsavedStates>>,
}

impl WorkerCheck {
    pub(crate) async fn run(&self) -> Vec<UnsavedStates> {
        let query = WorkerQuery::Unsaved { only: self.only, discard: self.discard, holds_replies: self.holds_replies };
        let answers = self.workers.ask::<Vec<UnsavedStates>>(query).await.into_iter();
        let known =
            answers.filter_map(|(worker, answer)| answer.or_else(|| self.reported.get(&worker.process).cloned()));
        UnsavedStates::by_type(known.flatten())
    }
}

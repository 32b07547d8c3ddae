//! Describes the cluster for operators, as this agent sees it: its status, hosts, health and problems.

mod hosts;
mod problems;

use super::{Parts, processes::ProcessTable, watch::is_alone};
use crate::{
    config::AgentConfig,
    deployments::schemas::SchemaFile,
    observe::{Answers, Observer, changes::ClusterView, events::EventLog, metrics::Metrics},
    workflows::Workflows,
};
use odeon_cluster::{Liveness, capability::Map};
use odeon_convention::{ClusterStamp, ConventionHandle};
use odeon_protocol::{
    Time,
    api::{DatabaseStatus, Health, HostRow, Problem, StateStore, Status, StoreStatus},
    order::HostProblems,
};
use odeon_store::StateKeeper;
use problems::ProblemAges;
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The precision of the ages of the store's problems.
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Builds the reports. It remembers when each problem began, and how the cluster looked at the last tick.
pub(super) struct Reporter {
    config: Arc<AgentConfig>,
    convention: ConventionHandle,
    states: StateKeeper,
    workflows: Workflows,
    schemas: SchemaFile,
    metrics: Arc<Metrics>,
    event_log: EventLog,
    /// The deployments that could not run at the last reconciliation.
    pub(super) deployment_problems: Vec<Problem>,
    ages: ProblemAges,
    store_checked: Time,
    /// The cluster as it was at the last tick, once the agent has joined it.
    view: Option<ClusterView>,
    /// The stamp at the last tick, and whether this host was without a quorum.
    stamp: Option<(ClusterStamp, bool)>,
}

/// This host's current state, which is newer than what it has published to the cluster.
#[derive(Clone, Copy)]
pub(super) struct OwnHost<'a> {
    processes: &'a ProcessTable,
    capabilities: &'a Map,
}

impl<'a> OwnHost<'a> {
    pub(super) const fn new(processes: &'a ProcessTable, capabilities: &'a Map) -> Self {
        Self { processes, capabilities }
    }
}

/// The parts of a status that have to be awaited.
pub(super) struct ObservedStatus {
    store: Option<StoreStatus>,
    /// The fault of the database.
    fault: Option<String>,
    /// The answers of the other hosts, if they were asked.
    others: Option<Answers<HostProblems>>,
}

impl Reporter {
    pub(super) fn new(parts: &Parts) -> Self {
        Self {
            config: parts.config.clone(),
            convention: parts.convention.clone(),
            states: parts.states.clone(),
            workflows: parts.workflows.clone(),
            schemas: parts.schemas.clone(),
            metrics: parts.metrics.clone(),
            event_log: parts.event_log.clone(),
            deployment_problems: Vec::new(),
            ages: ProblemAges::default(),
            store_checked: odeon_sys::clock::now(),
            view: None,
            stamp: None,
        }
    }

    /// Returns a handle for querying all hosts.
    pub(super) fn observer(&self) -> Observer {
        Observer { convention: self.convention.clone(), states: self.states.clone() }
    }

    /// Asks the state store, and with `asks_all` also the other hosts, for their parts of the status.
    pub(super) fn observe_status(&self, asks_all: bool) -> impl Future<Output = ObservedStatus> + use<> {
        let states = self.states.clone();
        let cluster = self.observer();
        let others = async move { if asks_all { Some(cluster.problems().await) } else { None } };
        async move {
            let (store, fault, others) = tokio::join!(states.status(), states.database_fault_now(), others);
            ObservedStatus { store, fault, others }
        }
    }

    /// Returns the status of the cluster, with the problems that this host sees and those that the others have reported.
    pub(super) fn status(&mut self, observed: ObservedStatus, host: OwnHost<'_>) -> Status {
        let ObservedStatus { store, fault, others } = observed;
        let convention = &self.convention;
        let status = convention.status();
        let failover = status.failover && store.as_ref().is_none_or(|store| store.may_lose > 0);
        let states = match self.states.database() {
            Some(database) => Some(StateStore::Database(DatabaseStatus {
                database,
                available: fault.is_none(),
                fault,
                ..DatabaseStatus::default()
            })),
            None => store.map(StateStore::BuiltIn),
        };
        let status = Status {
            convention: status.convention.to_string(),
            host: self.config.name.clone(),
            leader: status.leader,
            voters: status.voters,
            stand_bys: status.stand_bys,
            hosts: status.hosts,
            up: status.up,
            names: status.names,
            actors: convention
                .hosts()
                .iter()
                .filter(|host| host.liveness == Liveness::Up)
                .map(|host| host.load.actors)
                .sum(),
            failover,
            states,
            suspicions: convention.suspicions(),
            missing_links: convention.missing_links(),
            messages: host.processes.message_totals(&self.metrics),
            ..Status::default()
        };
        let membership = self.membership_problems(host);
        let own = self.own_problems(host.processes);
        self.ages.complete(status, membership, own, others)
    }

    pub(super) fn host_rows(&self, host: OwnHost<'_>) -> Vec<HostRow> {
        hosts::rows(self.convention.members(), &self.convention.missing_links(), self.convention.me(), host)
    }

    /// Returns whether this host is ready. `workers` is what the agent is waiting for before all of its workers are registered.
    pub(super) fn health(&self, processes: &ProcessTable, workers: Option<String>) -> Health {
        let has_started = self.metrics.has_started.load(Ordering::Relaxed);
        let replica = self.states.waits_for(!has_started);
        let looping =
            processes.units.values().find(|unit| unit.is_offered() && unit.crashes.is_looping(odeon_sys::clock::now()));
        let waiting_for = match has_started {
            _ if self.metrics.will_stop.load(Ordering::Relaxed) => Some("the agent is stopping".to_owned()),
            true => looping
                .map(|unit| format!("the worker {}, which keeps crashing. See `odeon workers`", unit.launch.name))
                .or_else(|| processes.awaited_build())
                .or(replica),
            false if !self.convention.is_ready() => workers.or_else(|| Some("cluster membership".to_owned())),
            false => workers.or(replica).or_else(|| Some("its state replica".to_owned())),
        };
        Health { ready: waiting_for.is_none(), waiting_for, missing_links: self.convention.missing_links() }
    }

    /// Returns whether it is time to take a status that no one has asked for. That records when the store's problems begin and end.
    pub(super) fn take_store_check(&mut self) -> bool {
        let now = odeon_sys::clock::now();
        let is_due = self.view.is_some() && now.since(self.store_checked) >= STORE_CHECK_INTERVAL;
        if is_due {
            self.store_checked = now;
        }
        is_due
    }

    /// Returns whether the cluster may have changed since the last call.
    pub(super) fn take_cluster_change(&mut self) -> bool {
        let now = Some((self.convention.stamp(), is_alone(&self.convention)));
        std::mem::replace(&mut self.stamp, now) != self.stamp
    }

    /// Records when each problem of this host begins.
    pub(super) fn record_own_problems(&mut self, processes: &ProcessTable) {
        if self.view.is_some() {
            drop(self.own_problems(processes));
        }
    }

    /// Records the changes of the cluster since the last tick.
    pub(super) fn record_changes(&mut self, host: OwnHost<'_>) {
        if !self.event_log.is_persistent() || self.view.is_none() && !self.convention.is_ready() {
            return;
        }
        // This records when each problem begins.
        drop(self.membership_problems(host));
        let now = ClusterView::of(&self.convention, !is_alone(&self.convention));
        let events = self.view.get_or_insert_with(|| now.clone()).advance(now);
        events.into_iter().for_each(|event| self.event_log.record(event));
    }
}

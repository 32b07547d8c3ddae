//! The agent's counters, as `/metrics` shows them.

use super::{activity::HostActivity, exposition::MetricWriter, families};
use odeon_protocol::{Counts, control::Refusal, state::UnsavedStates};
use odeon_router::{ByReason, RouterMetrics};
use odeon_store::{KeptStates, ReplicaStatus, StoreMetrics, StoreStatus};
use odeon_sys::{
    counter::{MetricFamily, Sample},
    metrics,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, SystemTime},
};

/// The condition of this host's scheduled backups.
#[derive(Debug)]
pub(crate) struct BackupStatus {
    pub(crate) interval: Duration,
    /// When the newest complete backup began.
    pub(crate) newest: Option<SystemTime>,
    /// Why the last attempt has failed.
    pub(crate) failure: Option<Refusal>,
}

/// Returns the description of every metric that an agent exports.
#[must_use]
pub fn metric_families() -> Vec<&'static MetricFamily> {
    let counted = Metrics::default().samples_of_all_layers().into_iter().map(|sample| sample.family);
    counted.chain(families::ALL).collect()
}

fn render_returned(text: &mut String, returned: &ByReason) {
    let mut metric = MetricWriter::begin(text, &families::RETURNED_FOR);
    for (reason, count) in returned.all() {
        metric.series(&[reason.word()], count);
    }
}

fn render_backups(text: &mut String, backups: Option<&BackupStatus>) {
    let Some(BackupStatus { interval, newest, .. }) = backups else { return };
    MetricWriter::begin(text, &families::BACKUP_INTERVAL_SECONDS).value(interval.as_secs());
    if let Some(age) = newest.map(|newest| newest.elapsed().unwrap_or_default()) {
        MetricWriter::begin(text, &families::BACKUP_AGE_SECONDS).value(age.as_secs());
    }
}

fn render_kept(text: &mut String, kept: &BTreeMap<Arc<str>, KeptStates>) {
    if kept.is_empty() {
        return;
    }
    let mut gauge = |family: &MetricFamily, read: fn(&KeptStates) -> u64| {
        let mut metric = MetricWriter::begin(text, family);
        for (type_name, states) in kept {
            metric.series(&[type_name], read(states));
        }
    };
    gauge(&families::STATES, |states| states.count);
    gauge(&families::STATE_BYTES, |states| states.bytes);
}

fn render_unsaved(text: &mut String, unsaved: &[UnsavedStates]) {
    if unsaved.is_empty() {
        return;
    }
    let mut gauge = |family: &MetricFamily, read: fn(&UnsavedStates) -> u64| {
        let mut metric = MetricWriter::begin(text, family);
        for states in unsaved {
            metric.series(&[&states.type_name], read(states));
        }
    };
    gauge(&families::STATES_UNSAVED, |states| states.count);
    gauge(&families::STATES_UNSAVED_BYTES, |states| states.bytes);
    gauge(&families::STATES_UNSAVED_SECONDS, |states| states.seconds);
}

/// Renders the observed condition of the built-in state store.
pub(crate) fn render_store(text: &mut String, store: &StoreStatus) {
    MetricWriter::begin(text, &families::STATES_AVAILABLE).value(u64::from(store.available));
    MetricWriter::begin(text, &families::STATES_MAY_LOSE).value(store.may_lose);
    let mut gauge = |family: &MetricFamily, read: fn(&ReplicaStatus) -> Option<u64>| {
        let mut metric = MetricWriter::begin(text, family);
        for replica in &store.replicas {
            if let Some(value) = read(replica) {
                metric.series(&[&replica.host], value);
            }
        }
    };
    gauge(&families::STATE_REPLICA_UP, |replica| Some(replica.up.into()));
    gauge(&families::STATE_REPLICA_COMPLETE, |replica| Some(replica.complete.into()));
    gauge(&families::STATE_REPLICA_BEHIND, |replica| replica.behind);
    gauge(&families::STATE_REPLICA_FAILING, |replica| Some(replica.fault.is_some().into()));
}

impl Metrics {
    /// Renders the metrics of all layers in the Prometheus text format.
    pub(crate) fn render(&self) -> String {
        let mut text = String::new();
        for sample in self.samples_of_all_layers() {
            MetricWriter::begin(&mut text, sample.family).value(sample.value);
        }
        render_returned(&mut text, &self.router.returned_for);
        render_kept(&mut text, &self.store.states.lock());
        render_unsaved(&mut text, &self.unsaved.lock());
        render_backups(&mut text, self.backups.lock().as_ref());
        text
    }

    fn samples_of_all_layers(&self) -> Vec<Sample> {
        [self.samples(), self.router.samples(), self.store.samples()].concat()
    }

    /// Updates the message metrics from the counts of this host's running and exited processes.
    pub(crate) fn set_messages(&self, living: &Counts, ended: &Counts) {
        let mut all = living.clone();
        all.add(ended);
        for (metric, count) in [
            (&self.messages_accepted, all.accepted),
            (&self.messages_settled, all.settled),
            (&self.messages_returned, all.all_returned()),
            (&self.messages_unsettled, all.unsettled),
            (&self.messages_doubtful, all.doubtful),
            (&self.messages_beside, all.beside),
            (&self.messages_taken, all.taken),
            (&self.messages_handled, all.handled),
            (&self.messages_given_back, all.given_back),
            (&self.messages_unknown, ended.outstanding),
        ] {
            metric.raise(count);
        }
        self.messages_outstanding.set(living.outstanding);
        self.messages_waiting.set(living.waiting);
    }
}

metrics! {
    /// Everything that the agent counts.
    pub(crate) struct Metrics {
        pub(crate) router: Arc<RouterMetrics>,
        pub(crate) store: Arc<StoreMetrics>,
        /// Durable actors of this host whose saves fail.
        pub(crate) unsaved: Mutex<Vec<UnsavedStates>>,
        /// The figures of the handlers of this host's workers.
        pub(crate) activity: Mutex<HostActivity>,
        /// The last sample of this host's resources.
        pub(crate) resources: Mutex<odeon_protocol::api::HostResources>,
        /// It is `None` if this host has no schedule.
        pub(crate) backups: Mutex<Option<BackupStatus>>,
        /// Whether the agent has been ready since its start.
        pub(crate) has_started: AtomicBool,
        /// Whether the agent is about to stop, so that load balancers should avoid it.
        pub(crate) will_stop: AtomicBool,
    }
    "Hosts and workers" {
        /// 1 if the agent is ready, as in `/readyz`. It is also 0 if the agent cannot determine its status within 2 s.
        gauge ready,
        /// Hosts that this agent considers up.
        gauge hosts_up,
        /// Times that a host was suspected of being down.
        counter suspicions,
        /// Pairs of hosts in which one cannot reach the other, although other hosts reach both.
        gauge missing_links,
        /// Workers that are connected to this agent.
        gauge workers,
        /// Worker processes that the agent has started.
        counter workers_started,
        /// Worker processes that exited without being asked to.
        counter workers_lost,
        /// Clients that are connected to this agent.
        gauge clients,
        /// Requests to the agent's HTTP API that passed access control.
        counter http_requests,
    }
    "Actors and global names" {
        /// Actors that this agent has started on this host. Plain anonymous actors that a worker creates locally are not included.
        gauge records,
        /// Global names that were granted to this host.
        counter names_granted,
        /// Planned moves of global names away from this host that have finished.
        counter names_moved,
        /// Actors that rebalancing has asked to leave this host.
        counter actors_rebalanced,
        /// Durable actors of this host that are deactivated and keep their grant.
        gauge actors_deactivated,
        /// Deactivated actors that were reactivated without a new grant.
        counter actors_reactivated,
    }
    "Messages sent" {
        /// Messages from this host's processes to other processes that were accepted for delivery.
        counter messages_accepted,
        /// Accepted messages that the receiver finished, and asks that got a reply. The reply can be an error.
        counter messages_settled,
        /// Accepted messages that were returned to their sender.
        counter messages_returned,
        /// Accepted messages that were reported as lost, because the receiver's process or host failed or the sender lost its agent.
        counter messages_unsettled,
        /// Accepted messages that were still in flight in the last report of a sending process that has exited.
        counter messages_unknown,
        /// Accepted messages that are in flight.
        gauge messages_outstanding,
        /// The returned messages that may have arrived anyway, because their host became unreachable.
        counter messages_doubtful,
        /// Messages that bypassed flow control because they could not wait. Their outcome is not tracked, and they do not count as
        /// accepted.
        counter messages_beside,
    }
    "Messages received" {
        /// Messages that this host's processes received from other processes for an existing actor.
        counter messages_taken,
        /// Received messages whose handler finished, and asks that were replied to.
        counter messages_handled,
        /// Received messages that were sent back unhandled, and tells whose handler failed. Some are then delivered to another actor.
        counter messages_given_back,
        /// Received messages that are queued or being handled.
        gauge messages_waiting,
    }
    "Routing" {
        /// Dead letters that a listener missed because its queue was full.
        counter letters_missed,
    }
    "Reminders and deliveries" {
        /// Attempts of this host, while it leads, to wake an actor whose reminder, delivery or expiry is due.
        counter actors_woken,
        /// Calls of `run_task` that started nothing, because an unfinished task had their key.
        counter task_runs_skipped,
        /// How long ago the oldest unfinished reminder, delivery or expiry became due. Take the maximum over all hosts. Less than 2 s is
        /// reported as 0.
        gauge overdue_seconds,
        /// By how much this host's clock differs from the voters' clocks, which it follows instead.
        gauge clock_correction_seconds,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Reason;

    #[test]
    fn counters_and_gauges_have_help_and_kind() {
        let metrics = Metrics::default();
        metrics.router.returned.add(3);
        metrics.ready.set(1);
        let text = metrics.render();
        assert!(text.contains("# TYPE odeon_returned_total counter\nodeon_returned_total 3\n"), "{text}");
        assert!(text.contains("# TYPE odeon_ready gauge\nodeon_ready 1\n"), "{text}");
        metrics.router.returned_for.add(Reason::NoSuchActor);
        metrics.router.returned_for.add(Reason::Taken);
        metrics.router.returned_for.add(Reason::Taken);
        let text = metrics.render();
        assert!(text.contains("\nodeon_returned_for_total{reason=\"no_such_actor\"} 1\n"), "{text}");
        assert!(text.ends_with("odeon_returned_for_total{reason=\"name_taken\"} 2\n"), "{text}");
        *metrics.store.states.lock() = [("poll.question".into(), KeptStates { count: 2, bytes: 300 })].into();
        let text = metrics.render();
        assert!(text.contains("\nodeon_states{type=\"poll.question\"} 2\n"), "{text}");
        assert!(text.ends_with("odeon_state_bytes{type=\"poll.question\"} 300\n"), "{text}");
    }

    #[test]
    fn a_label_has_only_the_escapes_that_prometheus_knows() {
        let metrics = Metrics::default();
        *metrics.store.states.lock() = [("cafe\u{301}\t\"\\\n".into(), KeptStates { count: 2, bytes: 300 })].into();
        let text = metrics.render();
        assert!(text.contains("\nodeon_states{type=\"cafe\u{301}\t\\\"\\\\\\n\"} 2\n"), "{text}");
    }

    #[test]
    fn totals_over_processes_never_decrease() {
        let metrics = Metrics::default();
        let counts = |accepted, outstanding| Counts { accepted, outstanding, ..Counts::default() };
        metrics.set_messages(&counts(5, 2), &counts(4, 1));
        // A message that was refused after it got its sequence number is no longer counted.
        metrics.set_messages(&counts(4, 0), &counts(4, 1));
        let all = [&metrics.messages_accepted, &metrics.messages_unknown, &metrics.messages_outstanding];
        assert_eq!(all.map(|number| number.get()), [9, 1, 0]);
    }
}

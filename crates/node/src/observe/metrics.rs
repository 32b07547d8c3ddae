//! The agent's counters, as `/metrics` shows them.

use crate::observe::activity::HostActivity;
use odeon_protocol::{Counts, control::Refusal, state::UnsavedStates};
use odeon_router::{ByReason, RouterMetrics};
use odeon_store::{KeptStates, ReplicaStatus, StoreMetrics, StoreStatus};
use odeon_sys::{counter::Sample, metrics};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fmt::Write as _,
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

impl Metrics {
    /// Renders the metrics of all layers in the Prometheus text format.
    pub(crate) fn render(&self) -> String {
        let mut text = String::new();
        for sample in [self.router.samples(), self.samples(), self.store.samples()].concat() {
            render_sample(&mut text, sample);
        }
        render_returned(&mut text, &self.router.returned_for);
        render_kept(&mut text, &self.store.states.lock());
        render_unsaved(&mut text, &self.unsaved.lock());
        render_backups(&mut text, self.backups.lock().as_ref());
        text
    }
}

fn render_sample(text: &mut String, Sample { kind, name, help, value }: Sample) {
    let suffix = if kind == "counter" { "_total" } else { "" };
    // Writing to a String does not fail.
    let _ = writeln!(
        text,
        "# HELP odeon_{name}{suffix} {help}\n# TYPE odeon_{name}{suffix} {kind}\nodeon_{name}{suffix} {value}"
    );
}

fn render_returned(text: &mut String, returned: &ByReason) {
    text.push_str("# HELP odeon_returned_for_total Messages that this agent returned to their senders, by reason.\n");
    text.push_str("# TYPE odeon_returned_for_total counter\n");
    for (reason, count) in returned.all() {
        // As above.
        let _ = writeln!(text, "odeon_returned_for_total{{reason=\"{}\"}} {count}", reason.word());
    }
}

fn render_backups(text: &mut String, backups: Option<&BackupStatus>) {
    let Some(BackupStatus { interval, newest, .. }) = backups else { return };
    let mut gauge = |name, help, value: u64| render_sample(text, Sample { kind: "gauge", name, help, value });
    gauge("backup_interval_seconds", "The interval of this host's scheduled backups.", interval.as_secs());
    if let Some(age) = newest.map(|newest| newest.elapsed().unwrap_or_default()) {
        gauge("backup_age_seconds", "The age of this host's newest scheduled backup.", age.as_secs());
    }
}

fn render_kept(text: &mut String, kept: &BTreeMap<Arc<str>, KeptStates>) {
    let mut metric = |name: &str, help: &str, of: fn(&KeptStates) -> u64| {
        by_type(text, name, help, kept.iter().map(|(type_name, kept)| (&**type_name, of(kept))));
    };
    metric("states", "States in this host's replica, or in Postgres, by actor type.", |kept| kept.count);
    metric("state_bytes", "Size of the stored states in bytes, by actor type.", |kept| kept.bytes);
}

fn render_unsaved(text: &mut String, unsaved: &[UnsavedStates]) {
    let mut metric = |name: &str, help: &str, of: fn(&UnsavedStates) -> u64| {
        by_type(text, name, help, unsaved.iter().map(|unsaved| (&*unsaved.type_name, of(unsaved))));
    };
    metric("states_unsaved", "Durable actors on this host whose last save failed, by type.", |of| of.count);
    metric("states_unsaved_bytes", "Size in bytes of the states whose last save failed, by type.", |of| of.bytes);
    metric("states_unsaved_seconds", "Longest time for which a state has not been saved, by type.", |of| of.seconds);
}

/// Renders the observed condition of the built-in state store.
pub(crate) fn render_store(text: &mut String, store: &StoreStatus) {
    let mut gauge = |name, help, value: u64| render_sample(text, Sample { kind: "gauge", name, help, value });
    gauge("states_available", "1 if durable actors can start and save.", store.available.into());
    gauge("states_may_lose", "Hosts that can be lost now without losing a committed save.", store.may_lose as u64);
    let mut gauge = |name: &str, help: &str, of: fn(&ReplicaStatus) -> Option<u64>| {
        let _ = writeln!(text, "# HELP odeon_state_replica_{name} {help}\n# TYPE odeon_state_replica_{name} gauge");
        for (replica, value) in store.replicas.iter().filter_map(|replica| Some((replica, of(replica)?))) {
            let _ = writeln!(text, "odeon_state_replica_{name}{{host={}}} {value}", label(&replica.host));
        }
    };
    gauge("up", "1 if the replica is reachable.", |replica| Some(replica.up.into()));
    gauge("complete", "1 if the replica counts toward quorums.", |replica| Some(replica.complete.into()));
    gauge("behind", "States that the replica is known to lack.", |replica| replica.behind);
    gauge("failing", "1 if the replica cannot write to its disk.", |replica| Some(replica.fault.is_some().into()));
}

/// Renders a gauge with one series for each actor type, or nothing if there are no values.
fn by_type<'a>(text: &mut String, name: &str, help: &str, values: impl Iterator<Item = (&'a str, u64)>) {
    for (at, (type_name, value)) in values.enumerate() {
        if at == 0 {
            // As above.
            let _ = writeln!(text, "# HELP odeon_{name} {help}\n# TYPE odeon_{name} gauge");
        }
        let _ = writeln!(text, "odeon_{name}{{type={}}} {value}", label(type_name));
    }
}

/// Quotes the value of a label. Prometheus knows only these three escapes, and rejects the whole page if it finds another one.
pub(crate) fn label(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

impl Metrics {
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
    /// Messages from this host's processes to other processes that were accepted for delivery.
    counter messages_accepted,
    /// Accepted messages that the receiver finished or replied to.
    counter messages_settled,
    /// Accepted messages that were returned to their sender.
    counter messages_returned,
    /// Accepted messages that were reported as lost, so their outcome is unknown.
    counter messages_unsettled,
    /// Accepted messages that were still in flight in the last report of a sending process that has exited.
    counter messages_unknown,
    /// Accepted messages that are in flight.
    gauge messages_outstanding,
    /// Returned messages that may have arrived anyway, because their host became unreachable.
    counter messages_doubtful,
    /// Messages that bypassed flow control. They do not count as accepted.
    counter messages_beside,
    /// Messages that this host's processes received from other processes.
    counter messages_taken,
    /// Received messages that were handled.
    counter messages_handled,
    /// Received messages that were sent back unhandled, and tells whose handler failed.
    counter messages_given_back,
    /// Received messages that are queued or being handled.
    gauge messages_waiting,
    /// Dead letters that a listener missed because its queue was full.
    counter letters_missed,
    /// Worker processes that exited without being asked to.
    counter workers_lost,
    /// Worker processes started.
    counter workers_started,
    /// Global names granted to this host.
    counter names_granted,
    /// Planned moves of global names away from this host that have finished.
    counter names_moved,
    /// Actors that rebalancing has asked to leave this host.
    counter actors_rebalanced,
    /// Durable actors of this host that are deactivated and keep their grant.
    gauge actors_deactivated,
    /// Deactivated actors that were reactivated without a new grant.
    counter actors_reactivated,
    /// Attempts of this host, while it leads, to wake an actor whose reminder, delivery or expiry is due.
    counter actors_woken,
    /// Calls of `run_task` that started nothing, because an unfinished task had their key.
    counter task_runs_skipped,
    /// How many seconds ago the oldest unfinished reminder, delivery or expiry became due. Take the maximum over all hosts.
    gauge overdue_seconds,
    /// By how many seconds this host's clock differs from the voters' clocks, which it follows instead.
    gauge clock_correction_seconds,
    /// HTTP requests that passed access control.
    counter http_requests,
    /// Workers that are connected to this agent.
    gauge workers,
    /// Clients that are connected to this agent.
    gauge clients,
    /// Actors that this agent has started on this host. Anonymous actors that a worker creates locally are not included.
    gauge records,
    /// Times that a host was suspected of being down.
    counter suspicions,
    /// Hosts that this agent considers up.
    gauge hosts_up,
    /// Pairs of hosts in which one cannot reach the other, although other hosts reach both.
    gauge missing_links,
    /// 1 if the agent is ready.
    gauge ready,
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

//! Counts the messages of this host's processes by outcome, based on the latest report of each process.
//!
//! When a process exits, its last counts stay in the totals. Messages that were outstanding in its last report have an *unknown* outcome.
//! The same is true of everything that it sent, accepted or handled after that report.

use super::ProcessTable;
use crate::observe::metrics::Metrics;
use odeon_protocol::{Counts, WorkerId, erase::CollectTree};
use serde_json::{Map, Value, json};
use std::collections::VecDeque;
use tracing::error;

/// How many exited processes are listed individually.
const ENDED_NAMED: usize = 16;

/// The latest report of a process.
#[derive(Debug, Default)]
pub(in crate::controller) struct ReportedCounts {
    counts: Counts,
    /// Whether inconsistent counts have been logged. They are logged only once.
    unbalanced: bool,
}

impl ReportedCounts {
    pub(super) const fn has_received(&self) -> bool {
        self.counts.taken > 0
    }

    pub(in crate::controller) fn to_json(&self) -> Value {
        to_json(&self.counts).into()
    }
}

/// Sums over processes.
#[derive(Debug, Default)]
pub(in crate::controller) struct Messages {
    /// The totals of the processes that have exited.
    ended: Counts,
    /// The number of processes that have exited.
    processes: u64,
    /// The most recent exited processes that had messages.
    last: VecDeque<Value>,
    /// Whether anything has changed since the metrics were set.
    changed: bool,
}

impl Messages {
    /// Adds the counts of a process that has exited.
    pub(super) fn end(&mut self, process: WorkerId, name: &str, pid: u32, reported_counts: ReportedCounts) {
        self.processes += 1;
        if reported_counts.counts == Counts::default() {
            return;
        }
        self.ended.add(&reported_counts.counts);
        self.changed = true;
        if self.last.len() == ENDED_NAMED {
            self.last.pop_front();
        }
        let id = process.to_string();
        let messages = ended_to_json(&reported_counts.counts);
        self.last.push_back(json!({ "id": id, "name": name, "pid": pid, "messages": messages }));
    }
}

impl ProcessTable {
    pub(in crate::controller) fn counts_reported(&mut self, process: WorkerId, counts: &Counts) {
        let (name, reported_counts) = if let Some(worker) = self.workers.get_mut(&process) {
            (&worker.name, &mut worker.reported_counts)
        } else if let Some(client) = self.clients.get_mut(&process) {
            (&client.name, &mut client.reported_counts)
        } else {
            return;
        };
        // Adding merges repeated entries for the same reason.
        reported_counts.counts = Counts::default();
        reported_counts.counts.add(counts);
        self.messages.changed = true;
        if let Err(why) = reported_counts.counts.check()
            && !std::mem::replace(&mut reported_counts.unbalanced, true)
        {
            error!(%process, name, "the message counts of a process are inconsistent: {why}");
        }
    }

    fn clients_counts(&self) -> Counts {
        let mut counts = Counts::default();
        self.clients.values().for_each(|client| counts.add(&client.reported_counts.counts));
        counts
    }

    /// Sets the metrics, if anything has changed.
    pub(in crate::controller) fn sum_messages(&mut self, metrics: &Metrics) {
        if std::mem::take(&mut self.messages.changed) {
            let mut living = self.clients_counts();
            self.workers.values().for_each(|worker| living.add(&worker.reported_counts.counts));
            metrics.set_messages(&living, &self.messages.ended);
        }
    }

    /// Returns this host's message counts, except for those of running workers.
    pub(in crate::controller) fn message_totals(&self, metrics: &Metrics) -> Value {
        let returned: Map<_, _> =
            metrics.router.returned_for.all().map(|(reason, count)| word(reason, count)).collect();
        let mut ended = ended_to_json(&self.messages.ended);
        ended.insert("processes".to_owned(), self.messages.processes.into());
        ended.insert("last".to_owned(), self.messages.last.iter().cloned().collect());
        json!({
            "clients": to_json(&self.clients_counts()),
            "ended": ended,
            "agent": {
                "client_messages": metrics.router.client_messages.get(),
                "held": metrics.router.held.get(),
                "returned": returned,
            },
        })
    }
}

fn word(reason: odeon_protocol::Reason, count: u64) -> (String, Value) {
    (reason.word().to_owned(), count.into())
}

fn to_json(counts: &Counts) -> Map<String, Value> {
    let returned: Map<_, _> = counts.returned.iter().map(|(reason, count)| word(*reason, *count)).collect_tree();
    let numbers = [
        ("accepted", counts.accepted),
        ("settled", counts.settled),
        ("unsettled", counts.unsettled),
        ("outstanding", counts.outstanding),
        ("doubtful", counts.doubtful),
        ("beside", counts.beside),
        ("taken", counts.taken),
        ("handled", counts.handled),
        ("given_back", counts.given_back),
        ("waiting", counts.waiting),
    ];
    let numbers = numbers.into_iter().map(|(name, count)| (name.to_owned(), count.into()));
    numbers.chain([("returned".to_owned(), returned.into())]).collect_tree()
}

/// Messages that were outstanding when a process exited are reported as unknown.
fn ended_to_json(counts: &Counts) -> Map<String, Value> {
    let mut map = to_json(counts);
    if let Some(outstanding) = map.remove("outstanding") {
        map.insert("unknown".to_owned(), outstanding);
    }
    map
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Reason;

    #[test]
    fn the_last_counts_of_an_exited_process_stay_in_the_totals() {
        let mut messages = Messages::default();
        let returned = vec![(Reason::Full, 2)];
        let counts = Counts { accepted: 9, settled: 3, returned, outstanding: 4, ..Counts::default() };
        for number in 0..20 {
            let reported_counts = ReportedCounts { counts: counts.clone(), unbalanced: false };
            messages.end(WorkerId(number), "w", 100 + number, reported_counts);
            messages.end(WorkerId(100 + number), "silent", 1, ReportedCounts::default());
        }
        assert_eq!((messages.processes, messages.last.len()), (40, ENDED_NAMED));
        assert_eq!((messages.ended.accepted, messages.ended.check()), (180, Ok(())));
        let last = &messages.last[ENDED_NAMED - 1];
        let sums = ended_to_json(&messages.ended);
        assert_eq!((&last["pid"], &last["messages"]["unknown"]), (&json!(119), &json!(4)));
        assert_eq!((&sums["unknown"], &sums["returned"]), (&json!(80), &json!({ "full": 40 })));
        assert!(!sums.contains_key("outstanding"));
    }
}

//! Reads the saved states of the actors on the [`Watchlist`](odeon_cluster::problems::Watchlist).

use super::Workflows;
use odeon_protocol::{
    activity::Activity,
    api::{Problem, ProblemKind},
    order::WakeErrors,
};
use std::{sync::atomic::Ordering, time::Duration};
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

impl Workflows {
    /// Takes the suspects in a worker's report, and counts its skipped runs.
    pub(crate) fn suspect(&self, report: &Activity) {
        self.metrics.task_runs_skipped.add(report.skipped_runs);
        let now = self.now();
        let mut watchlist = self.watchlist.lock();
        report.delayed.iter().for_each(|name| watchlist.suspect(name, now));
        report.large.iter().for_each(|name| watchlist.suspect_large(name, now));
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.watchlist.lock().problems().cloned().collect()
    }

    pub(crate) fn wake_errors(&self) -> WakeErrors {
        self.watchlist.lock().wake_errors().clone()
    }

    /// Updates the metric with the age of the oldest work in the due index or on the watchlist.
    pub(super) fn publish_overdue(&self) {
        let not_due = [ProblemKind::LargeState, ProblemKind::RejectedDelivery, ProblemKind::CancelledDeletion];
        let stuck = self.problems().into_iter().filter(|problem| !not_due.contains(&problem.kind));
        let oldest = stuck.map(|problem| problem.since).fold(self.oldest_due.load(Ordering::Relaxed), u64::min);
        self.metrics.overdue_seconds.set(self.now().saturating_sub(oldest) / 1000);
    }
}

pub(super) async fn run(workflows: &Workflows) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let suspects = workflows.watchlist.lock().begin_checks(workflows.now());
        for name in suspects {
            // The last findings stay while the store is unavailable, which is a problem of its own.
            let Ok(save) = workflows.states.read(name.clone()).await else { continue };
            let state = save.and_then(|save| save.state).unwrap_or_default();
            workflows.watchlist.lock().check(&name, &state.0, workflows.now());
        }
        workflows.publish_overdue();
    }
}

//! Keeps the figures that this host's workers report about their handlers. Times are milliseconds since 1970, and are passed in.

use odeon_cluster::problems::host;
use odeon_protocol::{
    WorkerId,
    activity::{Activity, ActorActivity, HandlerActivity},
    api::{HandlerFailure, Problem, StuckHandler},
    erase::CollectTree,
    limits::HANDLER_SERIES_MAX,
    order::{HandlerTotals, HostStats},
};
use std::collections::{BTreeMap, VecDeque};

/// Rates and percentiles cover this period.
pub(super) const WINDOW_MS: u64 = 10_000;
pub(super) const STEP_MS: u64 = 5000;
pub(super) const STEPS: u64 = 120;
/// The lengths of the lists of actors and failures in an answer.
pub(super) const LISTED: usize = 20;
const FAILURES_KEPT: usize = 1000;
/// Bounds the number of reports in the window, in case the clock does not advance.
const REPORTS_KEPT: usize = 4096;
/// The type and message under which handlers beyond the limit are counted.
const OTHER: &str = "(other)";

pub(super) type Series = BTreeMap<(String, String), HandlerActivity>;

/// The figures of one host.
#[derive(Debug, Default)]
pub(crate) struct HostActivity {
    /// Since the agent started.
    pub(super) totals: Series,
    /// The reports of the window, each with its time.
    window: VecDeque<(u64, Activity)>,
    /// The sum over all handlers, by the time at which a step begins.
    history: BTreeMap<u64, HandlerActivity>,
    failures: VecDeque<HandlerFailure>,
    stuck: BTreeMap<WorkerId, Vec<StuckHandler>>,
}

pub(super) fn add_to(series: &mut Series, figures: &HandlerActivity) {
    series.entry((figures.type_name.clone(), figures.message.clone())).or_default().merge(figures);
}

impl HostActivity {
    /// Adds a worker's report, and returns the handlers that are newly stuck.
    pub(crate) fn add(&mut self, worker: WorkerId, mut report: Activity, now: u64) -> Vec<StuckHandler> {
        for figures in &mut report.handlers {
            if self.totals.len() >= HANDLER_SERIES_MAX
                && !self.totals.contains_key(&(figures.type_name.clone(), figures.message.clone()))
            {
                figures.type_name = OTHER.to_owned();
                figures.message = OTHER.to_owned();
            }
            add_to(&mut self.totals, figures);
            self.history.entry(now - now % STEP_MS).or_default().merge(figures);
        }
        self.history.retain(|step, _| step.abs_diff(now) <= (STEPS + 1) * STEP_MS);
        self.failures.extend(report.failures.drain(..));
        self.failures.drain(..self.failures.len().saturating_sub(FAILURES_KEPT));
        let mut newly_stuck = Vec::new();
        if let Some(stuck) = report.stuck.take() {
            let before = self.stuck.insert(worker, stuck.clone()).unwrap_or_default();
            newly_stuck.extend(stuck.into_iter().filter(|one| before.iter().all(|known| known.actor != one.actor)));
        }
        self.window.push_back((now, report));
        while self.window.len() > REPORTS_KEPT
            || self.window.front().is_some_and(|(at, _)| at.abs_diff(now) >= WINDOW_MS)
        {
            self.window.pop_front();
        }
        newly_stuck
    }

    pub(crate) fn forget_worker(&mut self, worker: WorkerId) {
        self.stuck.remove(&worker);
    }

    pub(crate) fn stuck(&self) -> impl Iterator<Item = &StuckHandler> {
        self.stuck.values().flatten()
    }

    /// Returns the stuck handlers, the overloaded actors and the failing tables of the host with this name.
    pub(crate) fn problems(&self, name: &str, now: u64) -> Vec<Problem> {
        let mut refused = BTreeMap::<&str, u64>::new();
        let recent = self.window.iter().filter(|(at, _)| at.abs_diff(now) < WINDOW_MS);
        let tables = BTreeMap::from_iter(recent.clone().flat_map(|(_, report)| &report.table_errors));
        let tables = tables.into_iter().map(|(actor, why)| host::failing_table(name, actor, why));
        for (actor, count) in recent.flat_map(|(_, report)| &report.refused) {
            refused.entry(actor).and_modify(|sum| *sum = sum.saturating_add(*count)).or_insert(*count);
        }
        let overloaded = refused.into_iter().map(|(actor, count)| host::overloaded(name, actor, count));
        let stuck = self.stuck().map(|stuck| host::stuck_handler(stuck, now));
        stuck.chain(overloaded).chain(tables).collect()
    }

    /// Returns an actor's failures, the newest first.
    pub(crate) fn failures_of(&self, actor: &str) -> Vec<HandlerFailure> {
        self.failures.iter().rev().filter(|failure| failure.actor == actor).take(LISTED).cloned().collect()
    }

    pub(crate) fn stats(&self, now: u64) -> HostStats {
        let mut recent = Series::new();
        let mut actors = BTreeMap::<&str, ActorActivity>::new();
        for (_, report) in self.window.iter().filter(|(at, _)| at.abs_diff(now) < WINDOW_MS) {
            report.handlers.iter().for_each(|figures| add_to(&mut recent, figures));
            for actor in &report.actors {
                let sum = actors.entry(&actor.actor).or_insert_with(|| ActorActivity {
                    count: 0,
                    seconds: 0.0,
                    ..actor.clone()
                });
                sum.count = sum.count.saturating_add(actor.count);
                sum.seconds += actor.seconds;
            }
        }
        let handlers = self.totals.iter().map(|(key, total)| {
            let (type_name, message) = key.clone();
            let recent = HandlerActivity { type_name, message, ..recent.remove(key).unwrap_or_default() };
            HandlerTotals { recent, count: total.count, errors: total.errors }
        });
        let mut actors: Vec<_> = actors.into_values().collect();
        actors.sort_by_key(|actor| std::cmp::Reverse(actor.count));
        if let Some(others) = actors.get_mut(LISTED..) {
            others.sort_by(|one, other| other.mean().total_cmp(&one.mean()));
        }
        actors.truncate(2 * LISTED);
        let without_queue = |(step, sum): (&u64, &HandlerActivity)| {
            (*step, HandlerActivity { queue: Default::default(), ..sum.clone() })
        };
        HostStats {
            handlers: handlers.collect(),
            actors,
            history: self.history.iter().map(without_queue).collect_tree(),
            failures: self.failures.iter().rev().take(LISTED).cloned().collect(),
            stuck: self.stuck().cloned().collect(),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns a report of `count` messages that took a millisecond each.
    pub(in crate::observe) fn report(message: &str, count: u64) -> Activity {
        let mut figures =
            HandlerActivity { type_name: "t".into(), message: message.into(), count, errors: 1, ..Default::default() };
        figures.handler.add(1_000_000, count);
        let actor =
            ActorActivity { actor: format!("t/{message}"), type_name: "t".into(), count, seconds: count as f64 / 1e3 };
        Activity { handlers: vec![figures], actors: vec![actor], ..Activity::default() }
    }

    #[test]
    fn the_number_of_series_is_bounded_and_no_message_is_lost() {
        let mut host = HostActivity::default();
        (0..2000).for_each(|number| drop(host.add(WorkerId(1), report(&format!("m{number}"), 3), number * 1000)));
        assert_eq!(host.totals.len(), HANDLER_SERIES_MAX + 1);
        assert_eq!(host.totals.values().map(|total| total.count).sum::<u64>(), 6000);
        assert!(host.window.len() == 10 && host.history.len() <= STEPS as usize + 2);
    }

    #[test]
    fn a_handler_is_newly_stuck_once_and_is_forgotten_with_its_worker() {
        let mut host = HostActivity::default();
        let stuck = Activity { stuck: Some(vec![StuckHandler::default()]), ..Activity::default() };
        let news = [stuck.clone(), report("m", 1), stuck].map(|report| host.add(WorkerId(1), report, 0).len());
        assert_eq!((news, host.stuck().count()), ([1, 0, 0], 1));
        host.forget_worker(WorkerId(1));
        assert_eq!(host.stuck().count(), 0);
    }
}

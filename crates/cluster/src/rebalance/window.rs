//! Turns the workers' reports into the sustained work of a host and of its hot actors. Work is in microseconds of CPU time per second.

use odeon_protocol::{Serial, Time, WorkerId, activity::Work, erase::CollectTree, limits::HOT_ACTORS_MAX};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// A worker reports once a second, unless it is idle.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
const REPORTS_MAX: usize = 10;
/// Work counts if this many reports have reached it. So a burst does not count, and neither does a sample that was preempted.
const REPORTS_MIN: usize = 5;
/// An actor with less work is not hot. This is about ten messages a second.
const HOT_WORK_MIN: u64 = 500;

/// The recent reports of each worker.
#[derive(Debug, Default)]
pub(super) struct WorkWindow(BTreeMap<WorkerId, VecDeque<(Time, Work)>>);

fn sustained(mut seconds: Vec<u64>) -> u64 {
    seconds.sort_unstable();
    seconds.iter().rev().nth(REPORTS_MIN - 1).copied().unwrap_or(0)
}

impl WorkWindow {
    pub(super) fn add(&mut self, worker: WorkerId, mut work: Work, now: Time) {
        work.actors.truncate(HOT_ACTORS_MAX);
        let reports = self.0.entry(worker).or_default();
        reports.truncate(REPORTS_MAX - 1);
        reports.push_front((now, work));
        self.0.retain(|_, reports| reports.front().is_some_and(|(at, _)| now.since(*at) < WINDOW));
    }

    fn workers(&self, now: Time) -> impl Iterator<Item = impl Iterator<Item = &Work>> {
        let is_recent = move |(at, _): &&(Time, Work)| now.since(*at) < WINDOW;
        self.0.values().map(move |reports| reports.iter().filter(is_recent).map(|(_, work)| work))
    }

    pub(super) fn total(&self, now: Time) -> u64 {
        let of_workers = self.workers(now).map(|reports| sustained(reports.map(|work| work.micros).collect()));
        of_workers.fold(0, u64::saturating_add)
    }

    /// Returns the movable actors with enough work.
    pub(super) fn hot_actors(&self, now: Time) -> BTreeMap<Serial, u64> {
        self.workers(now).flat_map(|reports| hot_actors_of(&Vec::from_iter(reports))).collect_tree()
    }
}

/// Returns the hot actors of one worker.
///
/// One actor's reports vary more than their sum, so the actors' own levels can add up to much less than the level of the sum. A host
/// would then give away too many of them. Their figures are therefore scaled to add up to that level.
fn hot_actors_of(reports: &[&Work]) -> BTreeMap<Serial, u64> {
    let mut seconds = BTreeMap::<Serial, Vec<u64>>::new();
    for (serial, micros) in reports.iter().flat_map(|work| &work.actors) {
        seconds.entry(*serial).or_default().push(*micros);
    }
    let levels = seconds.into_iter().map(|(serial, seconds)| (serial, sustained(seconds)));
    let mut hot: BTreeMap<_, _> = levels.filter(|(_, work)| *work >= HOT_WORK_MIN).collect_tree();
    let of_hot = |work: &&Work| {
        let micros = work.actors.iter().filter(|(serial, _)| hot.contains_key(serial)).map(|(_, micros)| *micros);
        micros.fold(0, u64::saturating_add)
    };
    let together = sustained(reports.iter().map(of_hot).collect());
    let apart: u128 = hot.values().map(|work| u128::from(*work)).sum();
    for work in hot.values_mut() {
        *work = u64::try_from(u128::from(*work) * u128::from(together) / apart).unwrap_or(together);
    }
    hot
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sustained_work_counts() {
        let mut window = WorkWindow::default();
        let at = |second| Time::ZERO + Duration::from_secs(second);
        for second in 0..30 {
            let burst = if second % 10 < 4 { 900_000 } else { 0 };
            let actors = vec![(Serial(1), 2000), (Serial(2), burst), (Serial(3), 100)];
            window.add(WorkerId(1), Work { micros: 2100 + burst, actors }, at(second));
            window.add(WorkerId(2), Work { micros: 50, actors: Vec::new() }, at(second));
            assert_eq!(window.total(at(second)), if second < 4 { 0 } else { 2150 });
        }
        assert_eq!(window.hot_actors(at(30)), BTreeMap::from([(Serial(1), 2000)]));
        assert_eq!((window.total(at(35)), window.hot_actors(at(35)).len()), (0, 0));
    }
}

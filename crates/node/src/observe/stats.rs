//! Adds up the statistics of the hosts.

use super::activity::{LISTED, STEP_MS, STEPS, Series, WINDOW_MS, add_to};
use odeon_protocol::{
    activity::{ActorActivity, HandlerActivity},
    api::{ActorLoad, HandlerStats, Stats, StatsPoint},
    order::{HandlerTotals, HostStats},
};
use std::{cmp::Reverse, collections::BTreeMap};

fn per_second(count: u64, millis: u64) -> f64 {
    count as f64 * 1e3 / millis as f64
}

/// Combines the parts of the hosts, each of which comes with its name. `now` is in milliseconds since 1970.
pub(super) fn combine(hosts: Vec<(String, HostStats)>, now: u64) -> Stats {
    let mut stats =
        Stats { window_ms: WINDOW_MS, handlers: handlers(&hosts), history: history(&hosts, now), ..Stats::default() };
    for (host, part) in hosts {
        let load = |actor: ActorActivity| ActorLoad {
            rate: per_second(actor.count, WINDOW_MS),
            handler_ms: actor.mean() * 1e3,
            actor: actor.actor,
            type_name: actor.type_name,
            host: host.clone(),
        };
        stats.busiest.extend(part.actors.into_iter().map(load));
        stats.stuck.extend(part.stuck);
        stats.failures.extend(part.failures);
    }
    stats.slowest.clone_from(&stats.busiest);
    stats.busiest.sort_by(|one, other| other.rate.total_cmp(&one.rate));
    stats.slowest.sort_by(|one, other| other.handler_ms.total_cmp(&one.handler_ms));
    stats.stuck.sort_by_key(|stuck| Reverse(stuck.running.for_ms));
    stats.failures.sort_by_key(|failure| Reverse(failure.time));
    stats.busiest.truncate(LISTED);
    stats.slowest.truncate(LISTED);
    stats.failures.truncate(LISTED);
    stats
}

fn handlers(hosts: &[(String, HostStats)]) -> Vec<HandlerStats> {
    let mut recent = Series::new();
    let mut totals = Series::new();
    for HandlerTotals { recent: figures, count, errors } in hosts.iter().flat_map(|(_, part)| &part.handlers) {
        add_to(&mut recent, figures);
        add_to(&mut totals, &HandlerActivity { count: *count, errors: *errors, ..figures.clone() });
    }
    let rows =
        recent.into_iter().zip(totals.into_values()).map(|(((type_name, message), recent), total)| HandlerStats {
            type_name,
            message,
            rate: per_second(recent.count, WINDOW_MS),
            error_rate: per_second(recent.errors, WINDOW_MS),
            total: total.count,
            errors: total.errors,
            queue_ms: recent.queue.percentiles(),
            handler_ms: recent.handler.percentiles(),
        });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by(|one, other| other.rate.total_cmp(&one.rate));
    rows
}

/// Returns the finished steps, from the first one with any activity.
fn history(hosts: &[(String, HostStats)], now: u64) -> Vec<StatsPoint> {
    let mut sums = BTreeMap::<u64, HandlerActivity>::new();
    hosts.iter().flat_map(|(_, part)| &part.history).for_each(|(step, sum)| sums.entry(*step).or_default().merge(sum));
    let current = now - now % STEP_MS;
    let first = sums.keys().next().map_or(current, |first| current.saturating_sub(STEPS * STEP_MS).max(*first));
    let point = |time| {
        let sum = sums.remove(&time).unwrap_or_default();
        let rate = per_second(sum.count, STEP_MS);
        let error_rate = per_second(sum.errors, STEP_MS);
        StatsPoint { time, rate, error_rate, handler_ms: sum.handler.percentiles() }
    };
    (first..current).step_by(STEP_MS as usize).map(point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::activity::{HostActivity, tests::report};
    use odeon_protocol::WorkerId;

    #[test]
    fn rates_cover_the_window_on_all_hosts_and_totals_cover_everything() {
        let mut one = HostActivity::default();
        let mut other = HostActivity::default();
        one.add(WorkerId(1), report("Old", 50), 101_000);
        for now in (111_000..=120_000).step_by(1000) {
            one.add(WorkerId(1), report("Hot", 100), now);
            other.add(WorkerId(1), report("Hot", 20), now);
        }
        let stats = combine(vec![("h1".into(), one.stats(120_500)), ("h2".into(), other.stats(120_500))], 120_500);
        let rows: Vec<_> = stats.handlers.iter().map(|row| (&*row.message, row.rate, row.total, row.errors)).collect();
        assert_eq!(rows, [("Hot", 120.0, 1200, 20), ("Old", 0.0, 50, 1)]);
        assert!(stats.handlers[0].handler_ms.is_some() && stats.handlers[1].handler_ms.is_none());
        assert_eq!(
            stats.busiest.iter().map(|load| (&*load.host, load.rate)).collect::<Vec<_>>(),
            [("h1", 100.0), ("h2", 20.0)]
        );
        assert_eq!(stats.history.iter().map(|point| point.rate).collect::<Vec<_>>(), [10.0, 0.0, 96.0, 120.0]);
    }
}

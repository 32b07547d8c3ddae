//! The code that `odeon bench` measures: the in-process benchmarks, and the workers for those between processes.
//!
//! It is not in `odeon-commands`, because that crate is optimized for size.
//!
//! Each in-process benchmark creates its own system, performs one warm-up run and several measured runs, and returns the medians. Use a release
//! build, because results from a debug build are not meaningful.

mod actors;
mod between;
mod paths;

pub use between::{ask_by_http, driver_worker, durable_worker, echo_worker};
pub use paths::{ask, busy, create, crowd, fan_in, idle, lifecycle, ring, tell};

use std::time::Instant;

/// One benchmark result, with the median, minimum and maximum of several runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// The name of the benchmark, such as `local.tell`.
    pub path: &'static str,
    /// The measured quantity, such as `rate`.
    pub metric: &'static str,
    /// The median.
    pub value: f64,
    /// The unit, such as `1/s` or `µs`.
    pub unit: &'static str,
    /// The number of runs.
    pub runs: u32,
    /// The minimum.
    pub min: f64,
    /// The maximum.
    pub max: f64,
}

impl Metric {
    fn of(path: &'static str, metric: &'static str, unit: &'static str, mut values: Vec<f64>) -> Self {
        values.sort_by(f64::total_cmp);
        let min = values.first().copied().unwrap_or(0.0);
        let max = values.last().copied().unwrap_or(0.0);
        let value = values.get(values.len() / 2).copied().unwrap_or(0.0);
        Self { path, metric, value, unit, runs: values.len() as u32, min, max }
    }
}

/// The size of the benchmarks. The performance targets assume a `size` of 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    /// The number of runs after the warm-up run.
    pub runs: u32,
    /// Multiplies the number of messages or actors of a run.
    pub size: f64,
}

impl Default for Scale {
    fn default() -> Self {
        Self { runs: 5, size: 1.0 }
    }
}

impl Scale {
    fn count(self, full: u64) -> u64 {
        ((full as f64 * self.size) as u64).max(1)
    }
}

/// Runs all benchmarks in this module.
#[must_use]
pub fn all(scale: Scale) -> Vec<Metric> {
    [tell, fan_in, crowd, ask, ring, create, lifecycle, idle, busy].iter().flat_map(|path| path(scale)).collect()
}

/// Returns the number of operations per second since `began`.
fn rate(count: u64, began: Instant) -> f64 {
    count as f64 / began.elapsed().as_secs_f64()
}

/// Returns the quantile `share` of the sorted samples.
fn at(sorted: &[f64], share: f64) -> f64 {
    let place = (sorted.len() as f64 * share) as usize;
    sorted.get(place.min(sorted.len().saturating_sub(1))).copied().unwrap_or(0.0)
}

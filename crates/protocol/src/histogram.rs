//! A histogram of durations that can be merged across workers and hosts.

use crate::api::Percentiles;
use serde::{Deserialize, Serialize};

/// Counts durations in buckets whose upper bounds are 1 µs, 2 µs, 4 µs and so on. The last bucket has no bound.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Histogram {
    /// The counts, without the empty buckets at the end.
    buckets: Vec<u64>,
    /// The sum of all durations.
    pub seconds: f64,
}

impl Histogram {
    /// The number of buckets that have a bound. The largest bound is 67 s.
    pub const BOUNDED: usize = 27;

    /// Returns the upper bound of a bucket in seconds.
    #[must_use]
    pub fn bound(bucket: usize) -> f64 {
        (1_u64 << bucket) as f64 / 1e6
    }

    /// Adds a sample that stands for `weight` durations.
    pub fn add(&mut self, nanos: u64, weight: u64) {
        let bucket = nanos.div_ceil(1000).next_power_of_two().ilog2() as usize;
        self.add_to(bucket, weight);
        self.seconds += nanos as f64 * weight as f64 / 1e9;
    }

    fn add_to(&mut self, bucket: usize, count: u64) {
        let bucket = bucket.min(Self::BOUNDED);
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] = self.buckets[bucket].saturating_add(count);
    }

    /// Adds all durations of another histogram.
    pub fn merge(&mut self, other: &Self) {
        other.buckets.iter().enumerate().for_each(|(bucket, count)| self.add_to(bucket, *count));
        self.seconds += other.seconds;
    }

    /// Returns the number of durations in this bucket and the ones below it.
    #[must_use]
    pub fn count_up_to(&self, bucket: usize) -> u64 {
        self.buckets.iter().take(bucket + 1).fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Returns the number of all durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count_up_to(Self::BOUNDED)
    }

    /// Estimates the percentiles, or returns `None` if the histogram is empty.
    #[must_use]
    pub fn percentiles(&self) -> Option<Percentiles> {
        Some(Percentiles { p50: self.quantile(0.5)? * 1e3, p99: self.quantile(0.99)? * 1e3 })
    }

    /// Interpolates linearly within the bucket that contains the quantile.
    fn quantile(&self, share: f64) -> Option<f64> {
        let rank = self.count() as f64 * share;
        let reaches = |bucket: &usize| rank > 0.0 && self.count_up_to(*bucket) as f64 >= rank;
        let bucket = (0..=Self::BOUNDED).find(reaches)?;
        let (below, from) =
            bucket.checked_sub(1).map_or((0, 0.0), |below| (self.count_up_to(below), Self::bound(below)));
        Some(from + (Self::bound(bucket) - from) * (rank - below as f64) / *self.buckets.get(bucket)? as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_follow_the_weights_of_merged_samples() {
        let mut fast = Histogram::default();
        let mut slow = Histogram::default();
        assert_eq!(fast.percentiles(), None);
        fast.add(100_000, 980);
        slow.add(300_000_000, 20);
        fast.merge(&slow);
        let Percentiles { p50, p99 } = fast.percentiles().unwrap();
        assert!((0.064..=0.128).contains(&p50) && (262.0..=525.0).contains(&p99), "{p50} {p99}");
        assert!(fast.count() == 1000 && (fast.seconds - 6.098).abs() < 1e-9);
    }

    #[test]
    fn a_duration_on_a_bound_belongs_to_the_lower_bucket() {
        let mut histogram = Histogram::default();
        [0, 1000, 1001, 2000, u64::MAX].into_iter().for_each(|nanos| histogram.add(nanos, 1));
        let counts = [0, 1, Histogram::BOUNDED - 1, Histogram::BOUNDED].map(|bucket| histogram.count_up_to(bucket));
        assert_eq!(counts, [2, 4, 4, 5]);
    }
}

//! Counters and gauges. Each layer of the agent declares its own with [`metrics!`](crate::metrics), and the top layer exports them.

use std::sync::atomic::{AtomicU64, Ordering};

/// The value of a counter or a gauge.
#[derive(Debug, Default)]
pub struct Number(AtomicU64);

impl Number {
    /// Adds to the value.
    #[inline]
    pub fn add(&self, by: u64) {
        self.0.fetch_add(by, Ordering::Relaxed);
    }

    /// Replaces the value.
    #[inline]
    pub fn set(&self, to: u64) {
        self.0.store(to, Ordering::Relaxed);
    }

    /// Raises the value to a total that was computed elsewhere. It never decreases.
    pub fn raise(&self, to: u64) {
        self.0.fetch_max(to, Ordering::Relaxed);
    }

    /// Returns the value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The description of a metric, which all of its series share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricFamily {
    /// The section of `docs/metrics.md` that lists it.
    pub topic: &'static str,
    /// Its type in Prometheus, which is `counter`, `gauge` or `histogram`.
    pub kind: &'static str,
    /// Its name in the declaration.
    pub short_name: &'static str,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// The doc comment of its declaration.
    pub help: &'static str,
}

impl MetricFamily {
    /// Returns its name in Prometheus.
    #[must_use]
    pub fn name(&self) -> String {
        let suffix = if self.kind == "counter" { "_total" } else { "" };
        format!("odeon_{}{suffix}", self.short_name)
    }
}

/// The current value of a metric without labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Its description.
    pub family: &'static MetricFamily,
    /// Its value.
    pub value: u64,
}

/// Builds a [`MetricFamily`] from the parts of a declaration. The last part is the lines of its doc comment.
#[macro_export]
macro_rules! metric_family {
    ($topic:literal, $kind:ident $name:ident [$($label:ident)*] $($help:literal)+) => {
        $crate::counter::MetricFamily {
            topic: $topic,
            kind: stringify!($kind),
            short_name: stringify!($name),
            labels: &[$(stringify!($label)),*],
            help: concat!($($help),+).trim_ascii(),
        }
    };
}

/// Declares a struct with a [`Number`] for each `counter` and `gauge`, and a method `samples` that reads them all.
///
/// The metrics are grouped by their section of `docs/metrics.md`. A doc comment is the help text there and in `/metrics`.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$about:meta])* $visibility:vis struct $type:ident { $($fields:tt)* }
        $($topic:literal { $($(#[doc = $help:literal])+ $kind:ident $name:ident,)+ })+
    ) => {
        $(#[$about])*
        #[derive(Debug, Default)]
        $visibility struct $type {
            $($($(#[doc = $help])+ $visibility $name: $crate::counter::Number,)+)+
            $($fields)*
        }

        impl $type {
            /// Reads every counter and gauge.
            $visibility fn samples(&self) -> Vec<$crate::counter::Sample> {
                vec![$($($crate::counter::Sample {
                    family: const { &$crate::metric_family!($topic, $kind $name [] $($help)+) },
                    value: self.$name.get(),
                }),+),+]
            }
        }
    };
}

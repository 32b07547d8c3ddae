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

/// The current value of a metric, with its description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Either `counter` or `gauge`.
    pub kind: &'static str,
    /// The name of its field.
    pub name: &'static str,
    /// The doc comment of its field.
    pub help: &'static str,
    /// Its value.
    pub value: u64,
}

/// Declares a struct with a [`Number`] for each `counter` and `gauge`, and a method `samples` that reads them all.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$about:meta])* $visibility:vis struct $type:ident { $($fields:tt)* }
        $($(#[doc = $help:literal])+ $kind:ident $name:ident,)*
    ) => {
        $(#[$about])*
        #[derive(Debug, Default)]
        $visibility struct $type {
            $($(#[doc = $help])+ $visibility $name: $crate::counter::Number,)*
            $($fields)*
        }

        impl $type {
            /// Reads every counter and gauge.
            $visibility fn samples(&self) -> Vec<$crate::counter::Sample> {
                vec![$($crate::counter::Sample {
                    kind: stringify!($kind),
                    name: stringify!($name),
                    help: concat!($($help),+).trim(),
                    value: self.$name.get(),
                }),*]
            }
        }
    };
}

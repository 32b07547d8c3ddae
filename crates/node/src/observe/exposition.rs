//! Writes metrics in the text format of Prometheus. Writing to a `String` does not fail, so the results are ignored.

use odeon_protocol::histogram::Histogram;
use odeon_sys::counter::MetricFamily;
use std::fmt::{Display, Write as _};

/// Writes the series of one metric.
pub(super) struct MetricWriter<'a> {
    text: &'a mut String,
    name: String,
    labels: &'static [&'static str],
}

impl<'a> MetricWriter<'a> {
    /// Writes the help text and the type, which precede the series.
    pub(super) fn begin(text: &'a mut String, family: &MetricFamily) -> Self {
        let name = family.name();
        _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {}", family.help, family.kind);
        Self { text, name, labels: family.labels }
    }

    /// Writes the value of a metric without labels.
    pub(super) fn value(&mut self, value: impl Display) {
        _ = writeln!(self.text, "{} {value}", self.name);
    }

    /// Writes one series. The values of the labels are in the order of their declaration.
    pub(super) fn series(&mut self, label_values: &[&str], value: impl Display) {
        let labels = self.format_labels(label_values);
        _ = writeln!(self.text, "{}{{{labels}}} {value}", self.name);
    }

    /// Writes every second bucket from 16 µs on, to keep the number of series low.
    pub(super) fn histogram(&mut self, label_values: &[&str], histogram: &Histogram) {
        let labels = self.format_labels(label_values);
        let Self { text, name, .. } = self;
        for bucket in (4..Histogram::BOUNDED).step_by(2) {
            let bound = Histogram::bound(bucket);
            _ = writeln!(text, "{name}_bucket{{{labels},le=\"{bound}\"}} {}", histogram.count_up_to(bucket));
        }
        let count = histogram.count();
        _ = writeln!(text, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
        _ = writeln!(text, "{name}_sum{{{labels}}} {}", histogram.seconds);
        _ = writeln!(text, "{name}_count{{{labels}}} {count}");
    }

    fn format_labels(&self, values: &[&str]) -> String {
        let pairs = self.labels.iter().zip(values).map(|(label, value)| format!("{label}=\"{}\"", escape(value)));
        pairs.collect::<Vec<_>>().join(",")
    }
}

/// Prometheus knows only these three escapes, and rejects the whole page if it finds another one.
fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

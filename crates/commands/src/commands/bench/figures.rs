//! Benchmark results and the targets that they are compared with.

use crate::{failure::CommandFailure, output};
use odeon_bench::Metric;
use serde_json::{Value, json};
use std::path::Path;

/// One figure: the median of its runs, and their extremes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Figure {
    pub(super) path: String,
    pub(super) metric: String,
    pub(super) unit: String,
    /// The value of each run, in ascending order.
    values: Vec<f64>,
    /// The number of runs. It differs from the length of `values` if only the median and the extremes are known.
    runs: u64,
}

/// The target for a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
enum FigureTarget {
    AtLeast(f64),
    AtMost(f64),
}

/// For release builds on two cores.
const TARGETS: [(&str, &str, FigureTarget); 25] = [
    ("local.tell", "rate", FigureTarget::AtLeast(20e6)),
    ("local.fanin", "rate", FigureTarget::AtLeast(18e6)),
    ("local.ask", "p50", FigureTarget::AtMost(0.25)),
    ("local.ask", "p99", FigureTarget::AtMost(0.6)),
    ("local.ring", "hop", FigureTarget::AtMost(115.0)),
    ("local.create", "rate", FigureTarget::AtLeast(2e6)),
    ("local.lifecycle", "rate", FigureTarget::AtLeast(1.3e6)),
    ("local.idle", "memory", FigureTarget::AtMost(390.0)),
    ("local.idle", "cpu", FigureTarget::AtMost(1.0)),
    ("local.busy", "p50", FigureTarget::AtMost(20.0)),
    ("local.busy", "p99", FigureTarget::AtMost(100.0)),
    ("host.tell", "rate", FigureTarget::AtLeast(2.3e6)),
    ("host.ask", "p50", FigureTarget::AtMost(45.0)),
    ("host.ask1000", "rate", FigureTarget::AtLeast(0.8e6)),
    ("hosts.tell", "rate", FigureTarget::AtLeast(1.5e6)),
    ("hosts.ask", "p50", FigureTarget::AtMost(120.0)),
    ("hosts.ask1000", "rate", FigureTarget::AtLeast(0.45e6)),
    ("embedded.ask", "p50", FigureTarget::AtMost(60.0)),
    ("durable.wake", "p50", FigureTarget::AtMost(500.0)),
    // A figure without its own target uses the target of a path that does more work.
    ("local.ring", "rate", FigureTarget::AtLeast(1e9 / 115.0)),
    ("local.crowd", "rate", FigureTarget::AtLeast(1e9 / 115.0)),
    ("host.crowd", "rate", FigureTarget::AtLeast(0.8e6)),
    ("embedded.tell", "rate", FigureTarget::AtLeast(1.5e6)),
    ("embedded.ask1000", "rate", FigureTarget::AtLeast(0.45e6)),
    ("embedded.ask", "rate", FigureTarget::AtLeast(1e6 / 60.0)),
];

impl Figure {
    /// Creates a figure from the values of its runs. `values` must not be empty.
    pub(super) fn of(path: &str, metric: &str, unit: &str, mut values: Vec<f64>) -> Self {
        values.sort_by(f64::total_cmp);
        let runs = values.len() as u64;
        Self { path: path.to_owned(), metric: metric.to_owned(), unit: unit.to_owned(), values, runs }
    }

    /// Combines the figures of several processes, treating each median as one run. A single figure is returned unchanged.
    pub(super) fn merged(mut each: Vec<Self>) -> Option<Self> {
        let last = each.pop()?;
        if each.is_empty() {
            return Some(last);
        }
        let values = each.iter().chain([&last]).map(Self::value).collect();
        Some(Self::of(&last.path, &last.metric, &last.unit, values))
    }

    pub(super) fn value(&self) -> f64 {
        self.values.get(self.values.len() / 2).copied().unwrap_or_default()
    }

    fn min(&self) -> f64 {
        self.values.first().copied().unwrap_or_default()
    }

    fn max(&self) -> f64 {
        self.values.last().copied().unwrap_or_default()
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "path": self.path, "metric": self.metric, "value": self.value(), "unit": self.unit, "runs": self.runs,
            "min": self.min(), "max": self.max(),
        })
    }

    /// Parses the output of [`Figure::json`].
    pub(super) fn from_json(value: &Value) -> Option<Self> {
        let number = |field: &str| value[field].as_f64();
        let text = |field: &str| value[field].as_str().map(str::to_owned);
        Some(Self {
            path: text("path")?,
            metric: text("metric")?,
            unit: text("unit")?,
            values: vec![number("min")?, number("value")?, number("max")?],
            runs: value["runs"].as_u64()?,
        })
    }

    fn row(&self) -> Vec<String> {
        let show = |value| readable(value, &self.unit);
        let target = TARGETS.iter().find(|(path, metric, _)| (*path, *metric) == (&*self.path, &*self.metric));
        let (target, verdict) = match target.map(|(_, _, target)| *target) {
            Some(FigureTarget::AtLeast(least)) => (format!("≥ {}", show(least)), verdict(self.value() >= least)),
            Some(FigureTarget::AtMost(most)) => (format!("≤ {}", show(most)), verdict(self.value() <= most)),
            None => (String::new(), ""),
        };
        let spread = format!("{} … {}", show(self.min()), show(self.max()));
        let path = self.path.clone();
        let metric = self.metric.clone();
        let runs = self.runs.to_string();
        vec![path, metric, show(self.value()), target, verdict.to_owned(), spread, runs]
    }
}

impl Figure {
    /// Returns the table cells for the earlier value of this figure and for the change.
    fn beside(&self, before: &[Self]) -> [String; 2] {
        let earlier = before.iter().find(|figure| (&figure.path, &figure.metric) == (&self.path, &self.metric));
        earlier.filter(|earlier| earlier.value() != 0.0).map_or_else(Default::default, |earlier| {
            let change = (self.value() / earlier.value() - 1.0) * 100.0;
            [readable(earlier.value(), &self.unit), format!("{change:+.0} %")]
        })
    }
}

impl From<Metric> for Figure {
    fn from(metric: Metric) -> Self {
        Self {
            path: metric.path.to_owned(),
            metric: metric.metric.to_owned(),
            unit: metric.unit.to_owned(),
            values: vec![metric.min, metric.value, metric.max],
            runs: metric.runs.into(),
        }
    }
}

const fn verdict(met: bool) -> &'static str {
    if met { "met" } else { "missed" }
}

/// Formats a value, for example as `15.2 M/s`, `812 k/s`, `0.23 µs` or `225 B`.
fn readable(value: f64, unit: &str) -> String {
    let (value, unit) = match unit {
        "1/s" if value >= 1e6 => (value / 1e6, "M/s"),
        "1/s" if value >= 1e3 => (value / 1e3, "k/s"),
        "1/s" => (value, "/s"),
        other => (value, other),
    };
    let digits = if value.abs() < 10.0 { 2 } else { usize::from(value.abs() < 100.0) };
    format!("{value:.digits$} {unit}")
}

/// Reads the figures that an earlier run wrote with `--json`.
pub(super) fn read(file: &Path) -> Result<Vec<Figure>, CommandFailure> {
    let wrong = |why: String| CommandFailure::usage(format!("bench: {}: {why}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    let text = text.trim_start_matches('\u{feff}');
    let list: Vec<Value> = serde_json::from_str(text)
        .map_err(|error| wrong(format!("not the output of `odeon bench --json`: {error}")))?;
    let figures: Option<Vec<_>> = list.iter().map(Figure::from_json).collect();
    figures.ok_or_else(|| wrong("not the output of `odeon bench --json`: a field is missing".to_owned()))
}

/// Prints the figures with their targets, and compares them with `before` unless that is empty.
pub(super) fn print(figures: &[Figure], before: &[Figure]) {
    let mut titles = vec!["PATH", "METRIC", "MEDIAN", "TARGET", "", "MIN … MAX", "RUNS"];
    let mut rows: Vec<_> = figures.iter().map(Figure::row).collect();
    if !before.is_empty() {
        titles.splice(3..3, ["BEFORE", "CHANGE"]);
        for (row, figure) in rows.iter_mut().zip(figures) {
            row.splice(3..3, figure.beside(before));
        }
    }
    output::table(&titles, &rows);
    output::line("\ntargets are for release builds on two otherwise idle cores");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_between_the_extremes() {
        let figure = Figure::of("host.ask", "p50", "µs", vec![50.0, 40.0, 60.0]);
        assert_eq!(figure.json()["value"], 50.0);
        let again = Figure::from_json(&figure.json()).expect("what was written");
        assert_eq!((again.value(), again.min(), again.max(), again.runs), (50.0, 40.0, 60.0, 3));
        assert_eq!(figure.row()[3..5], ["≤ 45.0 µs", "missed"]);
    }

    #[test]
    fn the_median_of_each_process_counts_as_one_run() {
        let one = |value| Figure::of("local.idle", "memory", "B", vec![value]);
        let merged = Figure::merged(vec![one(3.0), one(1.0), one(2.0)]).expect("three");
        assert_eq!((merged.value(), merged.runs), (2.0, 3));
        assert_eq!(Figure::merged(Vec::new()), None);
    }

    #[test]
    fn an_earlier_run_is_parsed_and_compared() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("before.json");
        let earlier = Figure::of("host.ask", "p50", "µs", vec![80.0]);
        std::fs::write(&file, format!("\u{feff}{}", Value::Array(vec![earlier.json()]))).expect("written");
        let now = Figure::of("host.ask", "p50", "µs", vec![60.0]);
        assert_eq!(now.beside(&read(&file).expect("as written")), ["80.0 µs", "-25 %"]);
        assert_eq!(Figure::of("host.tell", "rate", "1/s", vec![1.0]).beside(&[earlier]), ["", ""]);
        std::fs::write(&file, "{}").expect("written");
        assert!(read(&file).expect_err("no list").text.contains("odeon bench --json"));
    }

    #[test]
    fn values_are_short() {
        assert_eq!(readable(15_234_000.0, "1/s"), "15.2 M/s");
        assert_eq!(readable(812_000.0, "1/s"), "812 k/s");
        assert_eq!(readable(0.231, "µs"), "0.23 µs");
        assert_eq!(readable(225.0, "B"), "225 B");
    }
}

//! Generates the tables of `docs/metrics.md` from the declarations of the metrics.

use super::page::{self, Parts};
use odeon_node::metric_families;

const HEADS: [&str; 4] = ["metric", "type", "labels", "meaning"];

#[test]
fn the_reference_page_is_current() {
    let mut parts = Parts::default();
    for family in metric_families() {
        let name = format!("`{}`", family.name());
        let labels: Vec<_> = family.labels.iter().map(|label| format!("`{label}`")).collect();
        parts.add_row(family.topic, &HEADS, &[&name, family.kind, &labels.join(", "), family.help]);
    }
    parts.assert_current("metrics.md");
}

#[test]
fn the_manual_mentions_only_metrics_that_exist() {
    let names: Vec<_> = metric_families().iter().map(|family| family.name()).collect();
    let monitoring = page::read("monitoring.md");
    let alerts = monitoring.split("\n## ").find(|section| section.starts_with("Metrics and alerts")).unwrap();
    let text = page::read("metrics.md") + alerts;
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    for word in words.filter(|word| word.starts_with("odeon_")) {
        assert!(names.iter().any(|name| name == word), "the manual mentions the unknown metric {word}");
    }
}

//! Renders the figures of this host's handlers, its problems and its resources as Prometheus metrics.

use super::{activity::HostActivity, exposition::MetricWriter, families};
use odeon_protocol::{
    activity::HandlerActivity,
    api::{HostResources, Problem, Severity},
};
use odeon_sys::counter::MetricFamily;
use std::collections::BTreeMap;

pub(crate) fn render(text: &mut String, activity: &HostActivity) {
    let mut by_handler = |family: &MetricFamily, write: fn(&mut MetricWriter<'_>, &[&str], &HandlerActivity)| {
        let mut metric = MetricWriter::begin(text, family);
        for ((type_name, message), total) in &activity.totals {
            write(&mut metric, &[type_name, message], total);
        }
    };
    by_handler(&families::HANDLER_MESSAGES, |metric, labels, total| metric.series(labels, total.count));
    by_handler(&families::HANDLER_ERRORS, |metric, labels, total| metric.series(labels, total.errors));
    by_handler(&families::HANDLER_DURATION_SECONDS, |metric, labels, total| metric.histogram(labels, &total.handler));
    by_handler(&families::HANDLER_QUEUE_SECONDS, |metric, labels, total| metric.histogram(labels, &total.queue));
    MetricWriter::begin(text, &families::HANDLERS_STUCK).value(activity.stuck().count());
}

pub(crate) fn render_problems(text: &mut String, problems: &[Problem]) {
    let mut counts = BTreeMap::<(String, Severity), usize>::new();
    for problem in problems {
        *counts.entry((problem.kind.word(), problem.severity)).or_default() += 1;
    }
    let mut metric = MetricWriter::begin(text, &families::PROBLEMS);
    for ((kind, severity), count) in counts {
        metric.series(&[&kind, severity.word()], count);
    }
}

pub(crate) fn render_resources(text: &mut String, resources: HostResources) {
    let bytes = |bytes: Option<u64>| bytes.map(|bytes| bytes as f64);
    let mut gauge = |family: &MetricFamily, value: Option<f64>| {
        let mut metric = MetricWriter::begin(text, family);
        if let Some(value) = value {
            metric.value(value);
        }
    };
    gauge(&families::HOST_CPU_BUSY_RATIO, resources.cpu_percent.map(|busy| busy as f64 / 100.0));
    gauge(&families::HOST_MEMORY_BYTES, bytes(resources.memory_bytes));
    gauge(&families::HOST_MEMORY_FREE_BYTES, bytes(resources.memory_free_bytes));
    gauge(&families::HOST_DISK_BYTES, bytes(resources.disk_bytes));
    gauge(&families::HOST_DISK_FREE_BYTES, bytes(resources.disk_free_bytes));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::activity::tests::report;
    use odeon_protocol::WorkerId;

    #[test]
    fn buckets_are_cumulative_and_labels_are_escaped() {
        let mut host = HostActivity::default();
        let mut text = String::new();
        host.add(WorkerId(1), report("a\"b", 7), 0);
        render(&mut text, &host);
        for line in [
            r#"odeon_handler_messages_total{type="t",message="a\"b"} 7"#,
            r#"odeon_handler_duration_seconds_bucket{type="t",message="a\"b",le="0.000256"} 0"#,
            r#"odeon_handler_duration_seconds_bucket{type="t",message="a\"b",le="0.001024"} 7"#,
            r#"odeon_handler_duration_seconds_bucket{type="t",message="a\"b",le="+Inf"} 7"#,
        ] {
            assert!(text.lines().any(|rendered| rendered == line), "{line} is not in {text}");
        }
    }
}

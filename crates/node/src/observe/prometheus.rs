//! Renders the figures of this host's handlers, its problems and its resources as Prometheus metrics.

use super::activity::HostActivity;
use crate::observe::metrics::label;
use odeon_protocol::{
    activity::HandlerActivity,
    api::{HostResources, Problem, Severity},
    histogram::Histogram,
};
use std::{collections::BTreeMap, fmt::Write as _};

const MESSAGES: &str = "# HELP odeon_handler_messages_total Messages whose handler has begun, by actor type and message.\n\
    # TYPE odeon_handler_messages_total counter\n";
const ERRORS: &str = "# HELP odeon_handler_errors_total Errors and panics of handlers, by actor type and message.\n\
    # TYPE odeon_handler_errors_total counter\n";
const DURATION: &str = "# HELP odeon_handler_duration_seconds Time in the handler including its awaits, estimated from samples.\n\
    # TYPE odeon_handler_duration_seconds histogram\n";
const QUEUE: &str = "# HELP odeon_handler_queue_seconds Time in the mailbox, estimated from samples.\n\
    # TYPE odeon_handler_queue_seconds histogram\n";
const STUCK: &str = "# HELP odeon_handlers_stuck Handlers that have been running for ten seconds or more.\n\
    # TYPE odeon_handlers_stuck gauge\n";

pub(crate) fn render(text: &mut String, activity: &HostActivity) {
    let labels =
        |(type_name, message): &(String, String)| format!("type={},message={}", label(type_name), label(message));
    let series: Vec<(String, &HandlerActivity)> =
        activity.totals.iter().map(|(key, total)| (labels(key), total)).collect();
    // Writing to a String does not fail.
    text.push_str(MESSAGES);
    series.iter().for_each(|(labels, of)| _ = writeln!(text, "odeon_handler_messages_total{{{labels}}} {}", of.count));
    text.push_str(ERRORS);
    series.iter().for_each(|(labels, of)| _ = writeln!(text, "odeon_handler_errors_total{{{labels}}} {}", of.errors));
    text.push_str(DURATION);
    series.iter().for_each(|(labels, of)| histogram(text, "odeon_handler_duration_seconds", labels, &of.handler));
    text.push_str(QUEUE);
    series.iter().for_each(|(labels, of)| histogram(text, "odeon_handler_queue_seconds", labels, &of.queue));
    _ = writeln!(text, "{STUCK}odeon_handlers_stuck {}", activity.stuck().count());
}

pub(crate) fn render_problems(text: &mut String, problems: &[Problem]) {
    let mut counts = BTreeMap::<(String, Severity), usize>::new();
    problems.iter().for_each(|problem| *counts.entry((problem.kind.word(), problem.severity)).or_default() += 1);
    text.push_str(
        "# HELP odeon_problems Problems that this host observes, by kind and severity.\n# TYPE odeon_problems gauge\n",
    );
    for ((kind, severity), count) in counts {
        _ = writeln!(text, "odeon_problems{{kind={},severity={}}} {count}", label(&kind), label(severity.word()));
    }
}

pub(crate) fn render_resources(text: &mut String, of: HostResources) {
    let bytes = |bytes: Option<u64>| bytes.map(|bytes| bytes as f64);
    let mut gauge = |name: &str, help: &str, value: Option<f64>| {
        _ = writeln!(text, "# HELP odeon_{name} {help}\n# TYPE odeon_{name} gauge");
        value.into_iter().for_each(|value| _ = writeln!(text, "odeon_{name} {value}"));
    };
    let busy = of.cpu_percent.map(|busy| busy as f64 / 100.0);
    gauge("host_cpu_busy_ratio", "The busy share of the machine's processors.", busy);
    gauge("host_memory_bytes", "The memory of the machine, or the limit of the container.", bytes(of.memory_bytes));
    gauge("host_memory_free_bytes", "The available memory.", bytes(of.memory_free_bytes));
    gauge("host_disk_bytes", "The size of the data directory's file system.", bytes(of.disk_bytes));
    gauge("host_disk_free_bytes", "The available space in the data directory.", bytes(of.disk_free_bytes));
}

/// Renders every second bucket from 16 µs on, to keep the number of series low.
fn histogram(text: &mut String, name: &str, labels: &str, histogram: &Histogram) {
    for bucket in (4..Histogram::BOUNDED).step_by(2) {
        _ = writeln!(
            text,
            "{name}_bucket{{{labels},le=\"{}\"}} {}",
            Histogram::bound(bucket),
            histogram.count_up_to(bucket)
        );
    }
    let count = histogram.count();
    let sum = histogram.seconds;
    _ = writeln!(text, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
    _ = writeln!(text, "{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}");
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

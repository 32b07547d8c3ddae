//! Checks the metrics, the alert rules, the OpenAPI document and the traces with the tools that consume them.

use super::Office;
use crate::harness::{http, http_with, wait_for};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    process::{Command, Stdio},
    sync::mpsc,
    thread,
};

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

/// Runs a tool with this input, and fails unless it succeeds.
#[track_caller]
fn accepts(tool: &[&str], input: &str) {
    let mut command = Command::new(tool[0]);
    command.args(&tool[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{}: {error}", tool[0]));
    child.stdin.take().expect("it is piped").write_all(input.as_bytes()).expect("it reads its input");
    let output = child.wait_with_output().expect("it ends");
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{tool:?}: {out}{err}");
}

#[test]
#[ignore = "needs promtool and openapi-spec-validator"]
fn the_standard_tools_accept_the_metrics_the_rules_and_the_api() {
    let office = Office::start(1, &[]);
    (0..3).for_each(|_| drop(office.h1().ask("probe.desk/a", "Note", r#"{"noteText": "x"}"#)));
    let count = r#"odeon_handler_messages_total{type="probe.desk",message="probe.Note"} 3"#;
    let metrics =
        wait_for("the count", || Some(http(&office.address, "GET /metrics", "").1).filter(|text| text.contains(count)));
    accepts(&["promtool", "check", "metrics"], &metrics);
    accepts(&["promtool", "check", "rules", &format!("{DEPLOY}/prometheus-alerts.yaml")], "");

    // Each query of the Grafana dashboard is checked as a recording rule.
    let grafana: Value =
        serde_json::from_slice(&fs::read(format!("{DEPLOY}/grafana-dashboard.json")).expect("it exists"))
            .expect("JSON");
    let targets =
        grafana["panels"].as_array().into_iter().flatten().filter_map(|panel| panel["targets"].as_array()).flatten();
    let rule = |target: &Value| {
        format!("  - record: panel\n    expr: {}\n", target["expr"].to_string().replace("$__rate_interval", "5m"))
    };
    let rules: String = targets.map(rule).collect();
    assert!(rules.lines().count() > 20, "{rules}");
    accepts(
        &["promtool", "check", "rules", "--lint=none", "/dev/stdin"],
        &format!("groups:\n- name: panels\n  rules:\n{rules}"),
    );

    let api = office.get("/openapi.json");
    let note =
        &api["paths"]["/v1/ask/probe.desk/{key}/probe.Note"]["post"]["requestBody"]["content"]["application/json"];
    assert_eq!(note["schema"]["required"], serde_json::json!(["noteText"]), "{api}");
    accepts(&["openapi-spec-validator", "-"], &api.to_string());
}

/// Starts an OTLP receiver. Returns its URL, and a channel with each span and the host that has sent it.
fn collector() -> (String, mpsc::Receiver<(String, Value)>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (sender, spans) = mpsc::channel();
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    thread::spawn(move || {
        for stream in listener.incoming().take(100).flatten() {
            let mut request = BufReader::new(&stream);
            let head: Vec<_> =
                request.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            assert!(
                head[0].starts_with("POST /v1/traces ") && head.contains(&"content-type: application/json".to_owned()),
                "{head:?}"
            );
            let length =
                head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).expect("a length");
            let document: Value = serde_json::from_reader(request.take(length)).expect("JSON");
            (&stream).write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").expect("the agent waits");
            let resource = &document["resourceSpans"][0];
            let host = resource["resource"]["attributes"][1]["value"]["stringValue"].as_str().expect("a host");
            let spans = resource["scopeSpans"][0]["spans"].as_array().into_iter().flatten();
            spans.for_each(|span| drop(sender.send((host.to_owned(), span.clone()))));
        }
    });
    (url, spans)
}

#[test]
fn an_ask_across_two_hosts_is_one_connected_trace() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let (url, spans) = collector();
    let office = Office::start(2, &["--otlp-endpoint", &url, "--trace-sample", "0"]);
    [("front", "h1"), ("back", "h2")].into_iter().for_each(|(key, host)| office.seat(key, host));
    let ask = |message: &str, header: &str| {
        http_with(
            &office.address,
            &format!("POST /v1/ask/probe.desk/front/{message}"),
            header,
            r#"{"to": "back", "millis": 20}"#,
        )
        .0
    };
    assert_eq!(ask("Delegate", ""), 200, "this one is not sampled");
    assert_eq!(ask("Delegate", &format!("traceparent: 00-{TRACE}-00f067aa0ba902b7-01\r\n")), 200);
    let mut by_parent = BTreeMap::new();
    wait_for("three spans", || {
        by_parent.extend(spans.try_iter().map(|(host, span)| (span["parentSpanId"].to_string(), (host, span))));
        (by_parent.len() >= 3).then_some(())
    });
    let mut parent = Value::from("00f067aa0ba902b7");
    for expected in [("h1", "POST /v1/ask"), ("h1", "probe.Delegate"), ("h2", "probe.Nap")] {
        let (host, span) =
            by_parent.remove(&parent.to_string()).unwrap_or_else(|| panic!("no {expected:?} in {by_parent:?}"));
        assert_eq!(
            (&*host, span["name"].as_str(), span["traceId"].as_str()),
            (expected.0, Some(expected.1), Some(TRACE))
        );
        let [start, end] = ["startTimeUnixNano", "endTimeUnixNano"].map(|key| span[key].as_str()?.parse::<u64>().ok());
        assert!(start.map(|start| start + 20_000_000) <= end && start.is_some(), "each span includes the nap: {span}");
        parent = span["spanId"].clone();
    }
    assert!(by_parent.is_empty(), "{by_parent:?}");
}

#[test]
#[ignore = "needs schemathesis"]
fn generated_requests_get_the_responses_that_the_api_describes() {
    let office = Office::start(1, &[]);
    office.h1().ask("probe.desk/a", "Note", r#"{"noteText": "x"}"#);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/monitoring/schemathesis.sh");
    accepts(&["bash", script, &format!("http://{}", office.address)], "");
}

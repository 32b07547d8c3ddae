//! Accepted work finishes or is reported. `.ci/long progress` runs the tests in `floods`, `rates` and `slow_disks`.

mod crashes;
mod floods;
pub(crate) mod incidents;
mod operations;
mod rates;
mod slow_disks;

use crate::{
    harness::{Agent, Convention, executable, free_address, http, http_with, wait_for},
    storage::text,
    workflows::read,
};
use serde_json::{Value, json};

pub(crate) fn deploy(agent: &Agent) {
    agent.json(&["deploy", "pressure", text(&executable("probe")), "--", "pressure"]);
}

fn start() -> Convention {
    let convention = Convention::start(3, &[]);
    deploy(&convention.agents[0]);
    convention
}

fn hub(key: impl std::fmt::Display) -> String {
    format!("probe.hub/{key}")
}

#[track_caller]
fn fan(agent: &Agent, key: &str, fields: &Value) {
    agent.ask(&hub(key), "Fan", &fields.to_string());
}

#[track_caller]
fn until_tally(agent: &Agent, key: &str, field: &str, expected: impl Into<Value>) {
    let expected = expected.into();
    wait_for(&format!("{field} of {key} to be {expected}"), || {
        (read(agent, &hub(key), "Tally")[field] == expected).then_some(())
    });
}

fn problems(agent: &Agent) -> Vec<Value> {
    agent.json(&["status"])["problems"].as_array().cloned().unwrap_or_default()
}

#[test]
fn deliveries_in_cycles_all_arrive() {
    let convention = start();
    let h1 = &convention.agents[0];
    for sender in 0..8 {
        let route = if sender % 2 == 0 { ["a", "b"] } else { ["b", "a"] }.map(hub);
        fan(h1, &sender.to_string(), &json!({ "count": 400, "route": route, "bytes": 300 }));
    }
    fan(h1, "asker", &json!({ "count": 400, "route": [hub("answerer"), hub("asker")], "bytes": 2000 }));
    fan(h1, "self", &json!({ "count": 1, "route": [hub("self")], "bytes": 270_000 }));
    for (key, count) in [("a", 1600), ("b", 1600), ("asker", 400), ("self", 1)] {
        until_tally(h1, key, "arrived", count);
    }
    wait_for("the outboxes to be empty", || (h1.json(&["deliveries"]) == json!([])).then_some(()));
}

#[test]
fn a_delivery_to_an_invalid_key_is_returned_as_not_run() {
    let convention = start();
    let h1 = &convention.agents[0];
    for receiver in [hub("99\n"), hub("9".repeat(600)), hub("9".repeat(6000)), "probe.numbered/abc".to_owned()] {
        fan(h1, "sender", &json!({ "count": 2, "route": [receiver] }));
    }
    until_tally(h1, "sender", "returned", vec![false; 8]);
}

#[test]
fn a_read_returns_to_the_last_save_after_an_ask_has_made_the_state_too_large() {
    let convention = start();
    for (agent, round) in convention.agents.iter().zip(1..) {
        agent.ask("probe.saver/a", "Pad", r#"{"bytes": 1}"#);
        assert!(agent.odeon(&["ask", "probe.saver/a", "Pad", r#"{"bytes": 2000000}"#]).err.contains("the limit is"));
        assert_eq!(agent.ask("probe.saver/a", "Tally", "")["arrived"], round);
    }
    assert!(!convention.agents[0].odeon(&["events"]).out.contains("lost"));
}

#[test]
fn huge_arguments_are_refused_without_being_parsed() {
    let address = free_address("127.0.0.1");
    let convention = Convention::one(&["--http", &address]);
    deploy(&convention.agents[0]);
    let peak = || crate::harness::status_of(convention.agents[0].pid(), "VmHWM:").expect("the agent runs") >> 10;
    let before = peak();
    for mebibytes in [16, 8] {
        let args = vec![r#"{"a":0}"#; mebibytes << 17].join(",");
        let body = format!(r#"{{"type": "probe.single", "name": "huge", "args": [{args}]}}"#);
        assert_eq!(http(&address, "POST /v1/actors", &body).0, 413);
    }
    assert!(peak() < before + 200, "the agent has grown from {before} to {} MiB", peak());
    let (status, head, _) =
        http_with(&address, "POST /v1/actors", "", r#"{"type": "probe.single", "requires": "gpu"}"#);
    assert!(status == 503 && head.contains("retry-after: 1"), "{head}");
    for name in ["null", r#""wrong""#] {
        let body = format!(r#"{{"type": "probe.single", "name": {name}, "args": [[1.5]]}}"#);
        let (status, _, error) = http_with(&address, "POST /v1/actors", "", &body);
        assert!(status == 422 && error.contains("the arguments are rejected"), "{status}: {error}");
    }
}

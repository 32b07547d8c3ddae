//! A process stops while an actor has more messages from that same process than it can handle in time. Nobody else has these messages.
//!
//! `python/tests/test_long_queues.py` has the same tests for Python.

use crate::harness::{Convention, executable, terminate, wait_for};
use serde_json::json;
use std::fs;

/// At 25 a second, they take longer than a worker has to stop.
const COUNT: u64 = 600;

/// Calls `stop` when the messages are queued on h2, and checks that each of them is handled once and in order.
fn nothing_is_lost(stop: impl FnOnce(&mut Convention)) {
    let logs = tempfile::tempdir().expect("a folder");
    let worker = format!("env PROBE_LOG={} {}", logs.path().display(), executable("probe").display());
    let mut convention = Convention::start(3, &["--worker", &worker]);
    let h1 = &convention.agents[0];
    for (kind, name) in [("probe.relay", "relay"), ("probe.sequence", "slow")] {
        h1.json(&["create", kind, "--name", name]);
        wait_for("the move", || (h1.odeon(&["move", name, "h2"]).code == 0).then_some(()));
    }
    h1.json(&["tell", "slow", "Slow", r#"{"per_second": 25}"#, "--settled"]);
    h1.json(&["tell", "relay", "Send", &json!({"to": "slow", "count": COUNT}).to_string()]);
    let handled = || -> u64 {
        let files = fs::read_dir(logs.path()).expect("it is there").flatten();
        files.filter_map(|file| fs::read(file.path()).ok()?.try_into().ok()).map(u64::from_le_bytes).sum()
    };
    wait_for("the queue", || (h1.json(&["inspect", "slow"])["mailbox"].as_u64()? + handled() >= COUNT).then_some(()));

    stop(&mut convention);
    wait_for("all messages", || (handled() >= COUNT).then_some(()));
    let report = convention.agents[0].ask("slow", "Gaps", "");
    assert!(report["received"].as_u64() > Some(COUNT / 2), "the next instance has the rest: {report}");
    assert!(report["gaps"] == 0 && report["reordered"] == 0 && handled() == COUNT, "{report}");
    assert!(!convention.agents[1].log().contains("killing a worker"));
}

#[test]
fn the_next_instance_gets_the_queue_when_its_agent_stops() {
    nothing_is_lost(|convention| {
        terminate(convention.agents[1].pid());
        assert_eq!(convention.agents[1].ends().code, 0);
    });
}

#[test]
fn the_next_instance_gets_the_queue_when_its_worker_restarts() {
    nothing_is_lost(|convention| drop(convention.agents[1].json(&["workers", "restart", "w1"])));
}

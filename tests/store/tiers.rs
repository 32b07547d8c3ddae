//! Deactivated and archived actors, with real processes.

use super::{PROBE, text};
use crate::harness::{Agent, Convention, wait_for};
use serde_json::{Value, json};

fn sleepers() -> String {
    format!("{} sleepers", *PROBE)
}

fn ask(agent: &Agent, key: &str, message: &str) -> Value {
    agent.ask(&format!("probe.sleeper/{key}"), message, "{}")
}

/// Waits until `odeon names` lists the actor as dormant and as archived or not, and returns its entry.
#[track_caller]
fn until_dormant(agent: &Agent, key: &str, is_archived: bool) -> Value {
    let is_wanted = |entry: &&Value| {
        entry["name"] == format!("probe.sleeper/{key}")
            && entry["state"] == "dormant"
            && entry["archived"] == is_archived
    };
    wait_for("the actor to be dormant", || agent.json(&["names"]).as_array()?.iter().find(is_wanted).cloned())
}

#[test]
fn a_deactivated_actor_keeps_its_grant_until_an_operator_needs_the_name() {
    let convention = Convention::start(2, &["--worker", &sleepers()]);
    let agent = &convention.agents[0];
    // The first grant can precede the worker's list of types that set `idle`.
    ask(agent, "first", "Bump");
    let first = ask(agent, "a", "Bump")["epoch"].as_u64().unwrap();
    for wakes in 1..=2 {
        assert_eq!(until_dormant(agent, "a", false)["epoch"], first);
        assert_eq!(ask(agent, "a", "Peek"), json!({ "count": 1, "stops": wakes, "epoch": first + wakes }));
    }
    until_dormant(agent, "a", false);
    until_dormant(agent, "first", false);
    assert_eq!(agent.json(&["actors"]), json!([]));

    let file = agent.data.join("export");
    agent.json(&["state", "export", text(&file)]);
    assert_eq!(ask(agent, "a", "Bump")["count"], 2);
    until_dormant(agent, "a", false);
    agent.json(&["state", "import", text(&file)]);
    let imported = ask(agent, "a", "Peek");
    assert!(imported["count"] == 1 && imported["epoch"].as_u64().unwrap() >= first + 64, "{imported}");

    until_dormant(agent, "a", false);
    agent.json(&["state", "forget", "probe.sleeper/a"]);
    assert_eq!(ask(agent, "a", "Peek")["count"], 0);
}

#[test]
fn an_archived_actor_has_no_record_and_is_still_found() {
    let args = ["--worker", &sleepers(), "--archive-after", "100ms", "--dormant-max", "0"];
    let mut convention = Convention::start(1, &args);
    let agent = &convention.agents[0];
    let first = ask(agent, "a", "Bump")["epoch"].as_u64().unwrap();
    ask(agent, "b", "Bump");
    // A stopped actor is not deactivated, so the leader archives it.
    agent.json(&["stop", "probe.sleeper/b"]);
    ["a", "b"].into_iter().for_each(|key| drop(until_dormant(agent, key, true)));
    assert_eq!(agent.json(&["status"])["names"], 0);

    convention.agents[0].kill();
    convention.agents[0].again(&args);
    convention.agents[0].ready();
    let agent = &convention.agents[0];
    let seek = |key: &str| agent.ask("probe.sleeper/seeker", "Seek", &json!({ "key": key }).to_string());
    let found = seek("a");
    assert!(found["count"] == 1 && found["epoch"].as_u64().unwrap() > first, "{found}");
    assert_eq!(seek("unknown"), Value::Null);

    agent.json(&["stop", "probe.sleeper/b"]);
    assert_eq!(agent.json(&["move", "probe.sleeper/b", &agent.name])["host"], *agent.name);
    until_dormant(agent, "b", true);
    agent.json(&["state", "forget", "probe.sleeper/b"]);
    assert_eq!(seek("b"), Value::Null);
    assert_eq!(agent.odeon(&["state", "forget", "probe.sleeper/b"]).code, 4);
}

//! Deactivated and archived actors, with real processes. The parameter `store` holds the flags that select the state store.

use super::{PROBE, text};
use crate::harness::{Agent, Convention, wait_for};
use serde_json::{Value, json};

const ARCHIVES_AT_ONCE: [&str; 4] = ["--archive-after", "100ms", "--dormant-max", "0"];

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
    deactivate_and_wake(&[]);
}

pub(crate) fn deactivate_and_wake(store: &[&str]) {
    let convention = Convention::start(2, &[&["--worker", &sleepers()], store].concat());
    let agent = &convention.agents[0];
    // The first grant can precede the worker's list of types that set `idle`.
    ask(agent, "first", "Bump");
    let first = ask(agent, "a", "Bump")["epoch"].as_u64().expect("an epoch");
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
    let exported = std::fs::read(&file).expect("the export");
    for (command, flag) in [("export", "--overwrite"), ("import", "--replace")] {
        let refused = agent.odeon(&["state", command, text(&file)]);
        assert!(refused.code == 1 && refused.err.contains(flag), "{refused:?}");
    }
    assert_eq!(std::fs::read(&file).expect("the export"), exported);
    assert_eq!(agent.json(&["state", "show", "probe.sleeper/a"])["count"], 2);
    agent.json(&["state", "import", "--replace", text(&file)]);
    // The same states replace nothing.
    agent.json(&["state", "import", text(&file)]);
    let imported = ask(agent, "a", "Peek");
    assert!(imported["count"] == 1 && imported["epoch"].as_u64().expect("an epoch") >= first + 64, "{imported}");

    until_dormant(agent, "a", false);
    agent.json(&["state", "forget", "probe.sleeper/a"]);
    assert_eq!(ask(agent, "a", "Peek")["count"], 0);
}

#[test]
fn an_archived_actor_has_no_record_and_is_still_found() {
    archive_and_find(&[]);
}

pub(crate) fn archive_and_find(store: &[&str]) {
    let worker = sleepers();
    let args = [&["--worker", &worker], &ARCHIVES_AT_ONCE[..], store].concat();
    let mut convention = Convention::start(1, &args);
    let agent = &convention.agents[0];
    let first = ask(agent, "a", "Bump")["epoch"].as_u64().expect("an epoch");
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
    assert!(found["count"] == 1 && found["epoch"].as_u64().expect("an epoch") > first, "{found}");
    assert_eq!(seek("unknown"), Value::Null);

    agent.json(&["stop", "probe.sleeper/b"]);
    assert_eq!(agent.json(&["move", "probe.sleeper/b", &agent.name])["host"], *agent.name);
    until_dormant(agent, "b", true);
    agent.json(&["state", "forget", "probe.sleeper/b"]);
    assert_eq!(seek("b"), Value::Null);
    assert_eq!(agent.odeon(&["state", "forget", "probe.sleeper/b"]).code, 4);
}

#[test]
fn the_list_of_names_fails_while_the_archived_actors_cannot_be_read() {
    let mut convention = Convention::start(3, &[&["--worker", &sleepers()][..], &ARCHIVES_AT_ONCE].concat());
    ask(&convention.agents[0], "a", "Bump");
    until_dormant(&convention.agents[0], "a", true);
    let status = || convention.agents[0].json(&["status"]);
    wait_for("failover", || (status()["failover"] == true).then_some(()));
    convention.agents[1..].iter_mut().for_each(Agent::kill);
    for command in [&["names"][..], &["names", "--limit", "10"]] {
        let listed = convention.agents[0].odeon(command);
        assert!(listed.code != 0 && listed.err.contains("archived actors"), "{listed:?}");
    }
}

#[test]
fn a_version_that_lacks_the_type_of_archived_actors_is_refused() {
    deploy_without_an_archived_type(&[]);
}

pub(crate) fn deploy_without_an_archived_type(store: &[&str]) {
    let convention = Convention::start(1, &[&ARCHIVES_AT_ONCE, store].concat());
    let agent = &convention.agents[0];
    let deploy = |worker| agent.odeon(&["deploy", "sleepers", &PROBE, "--", worker]);
    assert_eq!(deploy("sleepers").code, 0);
    for key in ["a", "b"] {
        ask(agent, key, "Bump");
        until_dormant(agent, key, true);
    }
    let refused = deploy("board-v1");
    let text = "lacks the type probe.sleeper, which global names still use (2 in total";
    assert!(refused.code != 0 && (refused.out.contains(text) || refused.err.contains(text)), "{refused:?}");

    ["probe.sleeper/a", "probe.sleeper/b"].into_iter().for_each(|name| drop(agent.json(&["state", "forget", name])));
    assert_eq!(deploy("board-v1").code, 0);
}

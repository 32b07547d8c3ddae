//! Tests operator commands on the built-in state store, with real processes.

pub(crate) mod backups;
pub(crate) mod failover;
mod fork;
pub(crate) mod format_2;
pub(crate) mod format_3;
pub(crate) mod format_4;
mod lifecycle;
pub(crate) mod load;
mod old_voter;
mod removal;
mod repair;
pub(crate) mod tiers;

use crate::harness::{Agent, Convention, executable, odeon, wait_for};
use serde_json::{Value, json};
use std::{path::Path, sync::LazyLock};

static PROBE: LazyLock<String> = LazyLock::new(|| text(&executable("probe")).to_owned());

pub(crate) fn worker() -> [&'static str; 2] {
    ["--worker", PROBE.as_str()]
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// The name of a counter that saves before it replies.
pub(crate) fn counter(key: impl std::fmt::Display) -> String {
    format!("probe.careful/{key}")
}

#[track_caller]
pub(crate) fn raise(agent: &Agent, key: impl std::fmt::Display, by: i64) -> Value {
    agent.ask(&counter(key), "Raise", &json!({ "by": by }).to_string())
}

/// Returns a counter's value, once it answers.
#[track_caller]
pub(crate) fn value(agent: &Agent, key: impl std::fmt::Display) -> i64 {
    let name = counter(key);
    wait_for(&format!("{name} to answer"), || {
        let ran = agent.odeon(&["ask", &name, "Look", "--timeout", "2s"]);
        (ran.code == 0).then(|| ran.json()["value"].as_i64().expect("a number"))
    })
}

fn states(agent: &Agent) -> Value {
    agent.json(&["status"])["states"].take()
}

/// Waits until `odeon status` shows this many replicas and no problem with any of them.
#[track_caller]
pub(crate) fn until_replicated(agent: &Agent, count: usize) {
    wait_for(&format!("{count} healthy replicas"), || {
        let states = states(agent);
        let is_healthy = |replica: &Value| replica["complete"] == true && replica["behind"] == 0;
        let has_settled = states["hosts"].as_array()?.len() == count && states["moving_to"] == json!([]);
        (has_settled && states["replicas"].as_array().into_iter().flatten().all(is_healthy)).then_some(())
    });
}

/// Three hosts, each of which has the counter `a` with the value 100.
fn three_with_a_counter() -> Convention {
    let convention = Convention::start(3, &worker());
    raise(&convention.agents[0], "a", 100);
    until_replicated(&convention.agents[0], 3);
    // The reply needs only a quorum, and a replica is not behind while a save is on its way there. The state grows with the value.
    wait_for("every replica to have the save", || {
        let states = states(&convention.agents[0]);
        let replicas = states["replicas"].as_array()?;
        replicas.iter().all(|replica| replica["bytes"] == replicas[0]["bytes"]).then_some(())
    });
    convention
}

/// Kills every host, recovers one, and starts it. Returns the output of `odeon recover`.
#[track_caller]
fn recover_on(convention: &mut Convention, survivor: usize) -> String {
    convention.agents.iter_mut().for_each(Agent::kill);
    let agent = &mut convention.agents[survivor];
    let recovered = odeon(&["recover", "--yes", "--data", text(&agent.data)]);
    assert_eq!(recovered.code, 0, "{recovered:?}");
    agent.again(&worker());
    agent.ready();
    recovered.out
}

//! Deliveries, reminders, tasks, idempotency keys and deletion on real processes. `.ci/long workflows` runs the tests in `scale`.

pub(crate) mod clients;
mod large;
mod operations;
pub(crate) mod payments;
mod scale;
pub(crate) mod tasks;
pub(crate) mod transfers;

use crate::{
    harness::{Agent, Convention, executable, kill, wait_for},
    storage::text,
};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

/// Starts hosts that run the probe's workflow actors as the deployment `flows`.
pub(crate) fn start(hosts: u8, agent_args: &[&str]) -> Convention {
    let convention = Convention::start(hosts, agent_args);
    deploy(&convention.agents[0], "flows", "v1");
    convention
}

#[track_caller]
fn deploy(agent: &Agent, name: &str, version: &str) {
    agent.json(&["deploy", name, text(&executable("probe")), "--", "workflows", version]);
}

/// Kills a host's workers or its agent, depending on the round.
pub(crate) fn crash(agent: &mut Agent, round: usize, agent_args: &[&str]) {
    if round % 4 < 2 {
        let workers = wait_for("a worker", || Some(agent.children()).filter(|workers| !workers.is_empty()));
        workers.into_iter().for_each(kill);
    } else {
        agent.kill();
        agent.again(agent_args);
        agent.ready();
    }
}

pub(crate) fn unix_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis() as u64
}

/// Returns the reply to a message without fields, once the actor replies.
#[track_caller]
pub(crate) fn read(agent: &Agent, name: &str, message: &str) -> Value {
    wait_for(&format!("{name} to reply"), || {
        let ran = agent.odeon(&["ask", name, message, "--timeout", "2s"]);
        (ran.code == 0).then(|| ran.json())
    })
}

#[track_caller]
pub(crate) fn set_alarm(agent: &Agent, key: &str, at: u64) {
    agent.ask(&format!("probe.alarm/{key}"), "SetAlarm", &json!({ "at": at }).to_string());
}

/// Waits until no reminder is left. That wakes no actor.
#[track_caller]
pub(crate) fn until_no_reminder_is_left(agent: &Agent) {
    wait_for("all reminders to fire", || {
        let listed = agent.odeon(&["reminders", "--limit", "1", "--json"]);
        (listed.code == 0 && listed.json() == json!([])).then_some(())
    });
}

/// Checks that dormant actors get their reminders after all hosts were killed.
pub(crate) fn reminders_survive_an_outage(agent_args: &[&str]) {
    let mut convention = start(3, agent_args);
    let due = unix_millis() + 4000;
    ["a", "b", "c"].into_iter().for_each(|key| set_alarm(&convention.agents[0], key, due));
    assert_eq!(convention.agents[1].json(&["reminders", "--type", "probe.alarm"])[2]["due"], due);
    convention.agents.iter_mut().for_each(Agent::kill);
    convention.agents.iter_mut().for_each(|agent| agent.again(agent_args));
    until_no_reminder_is_left(&convention.agents[2]);
    for key in ["a", "b", "c"] {
        let alarm = read(&convention.agents[0], &format!("probe.alarm/{key}"), "Rings");
        assert!(alarm["rings"] == 1 && alarm["late_ms"] != u64::MAX, "{alarm}");
    }
}

#[test]
fn reminders_survive_an_outage_of_all_hosts() {
    reminders_survive_an_outage(&[]);
}

#[test]
fn transfers_stay_exact_while_workers_and_hosts_are_killed() {
    transfers::under_faults(transfers::SHORT, &[]);
}

//! A delivery or a reminder whose handler ends its process is named, and the other actors of its worker continue.

use super::*;
use crate::{harness::wait_within, workflows::unix_millis};
use std::{fs, time::Duration};

/// One host is the hardest case, because every crash also ends the sender.
fn crash_until_named(begin: impl Fn(&Agent, &str), kind: &str) -> (Convention, Value) {
    let convention = Convention::one(&[]);
    let h1 = &convention.agents[0];
    let flaw = convention.agents[0].data.join("flaw");
    deploy(h1);
    fs::write(&flaw, "abort").expect("the directory exists");
    begin(h1, text(&flaw));
    let is_named = |it: &Value| it["kind"] == kind && it["cause"].to_string().contains("may be crashing");
    let problem = wait_within(Duration::from_secs(120), kind, || problems(h1).into_iter().find(is_named));
    (convention, problem)
}

/// Repeats a command, because the worker may be restarting.
fn until_done(agent: &Agent, command: &[&str]) {
    wait_within(Duration::from_secs(120), command[0], || (agent.odeon(command).code == 0).then_some(()));
}

#[test]
fn a_delivery_that_crashes_its_worker_is_named_and_can_be_returned() {
    let begin = |h1: &Agent, flaw: &str| {
        h1.odeon(&[
            "ask",
            &hub("sender"),
            "Fan",
            &json!({ "count": 1, "route": [hub("victim")], "poison": flaw }).to_string(),
        ]);
    };
    let (convention, problem) = crash_until_named(begin, "stuck_delivery");
    let h1 = &convention.agents[0];
    assert_eq!(problem["subject"], hub("sender"));
    until_done(h1, &["ask", &hub("bystander"), "Tally"]);
    let id = h1.json(&["deliveries"])[0]["id"].take();
    until_done(h1, &["deliveries", "return", &hub("sender"), id.as_str().unwrap()]);
    until_tally(h1, "sender", "returned", [false]);
    fan(h1, "sender", &json!({ "count": 2, "route": [hub("victim")] }));
    until_tally(h1, "victim", "arrived", 2);
}

#[test]
fn a_delivery_from_another_host_lets_the_worker_recover_between_its_crashes() {
    let convention = start();
    let h1 = &convention.agents[0];
    let flaw = convention.agents[0].data.join("flaw");
    for (key, host) in [("sender", "h1"), ("victim", "h3"), ("bystander", "h3")] {
        h1.json(&["create", "probe.hub", "--name", &hub(key), "--on", host]);
    }
    fs::write(&flaw, "abort").unwrap();
    fan(h1, "sender", &json!({ "count": 3, "route": [hub("victim")], "poison": flaw }));
    let is_blamed = |row: &Value| row["error"].to_string().contains("3 attempts have ended");
    wait_within(Duration::from_secs(60), "the third attempt", || is_blamed(&h1.json(&["deliveries"])[0]).then_some(()));
    // The next attempt is at least 10 s away, and the worker's backoff has been reset.
    assert_eq!(h1.ask(&hub("bystander"), "Tally", "")["arrived"], 0);
    assert!(convention.agents[2].json(&["workers"])[0]["restarts"].as_u64() <= Some(5));
}

#[test]
fn a_reminder_that_crashes_its_worker_is_named_and_runs_after_a_fix() {
    let begin = |h1: &Agent, flaw: &str| {
        h1.ask(&hub("planner"), "Plan", &json!({ "at": unix_millis() + 1000, "poison": flaw }).to_string());
    };
    let (convention, problem) = crash_until_named(begin, "stuck_reminder");
    let h1 = &convention.agents[0];
    assert_eq!(problem["subject"], hub("planner"));
    until_done(h1, &["ask", &hub("bystander"), "Tally"]);
    fs::remove_file(h1.data.join("flaw")).unwrap();
    until_done(h1, &["ask", &hub("planner"), "Tally"]);
    until_tally(h1, "planner", "toiled", 1);
}

#[test]
fn a_returned_hook_that_fails_is_named_and_takes_effect_once_after_a_fix() {
    let convention = Convention::one(&[]);
    let h1 = &convention.agents[0];
    let flaw = convention.agents[0].data.join("flaw");
    deploy(h1);
    fs::write(&flaw, "panic").unwrap();
    // That receiver has no handler for a load, so it rejects the delivery.
    fan(h1, "sender", &json!({ "count": 1, "route": ["probe.saver/1"], "hook_poison": flaw }));
    let is_stuck = |problem: &Value| problem["kind"] == "stuck_delivery";
    let problem = wait_within(Duration::from_secs(60), "the problem", || problems(h1).into_iter().find(is_stuck));
    let cause = problem["cause"].to_string();
    let remedy = problem["remedy"].to_string();
    assert!(cause.contains("`returned` hook has failed") && cause.contains("is poisoned"), "{problem}");
    assert!(remedy.contains("a fix for the hook") && !remedy.contains("deliveries return"), "{problem}");
    fs::remove_file(&flaw).unwrap();
    wait_within(Duration::from_secs(120), "the retry", || (h1.json(&["deliveries"]) == json!([])).then_some(()));
    until_tally(h1, "sender", "returned", [false]);
}

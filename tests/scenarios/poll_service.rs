//! The poll service under three agents, over HTTP.

use crate::{
    boards::{names_on, runs},
    deploying::says,
    harness::{Agent, Convention, executable, http, wait_for},
};
use serde_json::Value;
use std::process::{Child, Command, Stdio};

/// Starts three hosts with the poll, with the archive on the first, and returns the addresses of their HTTP frontends.
pub(crate) fn poll_on_three(environment: &str) -> (Convention, Vec<String>) {
    let command = format!("/usr/bin/env {environment} {}", executable("poll").display());
    let worker = ["--worker", command.trim(), "--worker-listen", "poll=127.0.0.1:0"];
    let mut convention = Convention::one(&[&worker[..], &["--capability", "archive=true"]].concat());
    let token = convention.token("voter");
    convention.spawn(&token, &worker);
    convention.spawn(&token, &worker);
    convention.agents[1..].iter_mut().for_each(|agent| agent.ready());
    let front = |agent: &Agent| {
        let workers = wait_for("the worker to serve", || {
            let workers = agent.json(&["workers"]);
            workers[0]["listeners"]["poll"].is_string().then_some(workers)
        });
        // Its `serve` creates a troupe before the host has joined the cluster. The call waits, and then succeeds.
        assert_eq!(workers[0]["restarts"], 0, "{}: {}", agent.name, agent.log());
        workers[0]["listeners"]["poll"].as_str().expect("an address").to_owned()
    };
    let fronts = convention.agents.iter().map(front).collect();
    (convention, fronts)
}

#[test]
fn every_frontend_accepts_responses_and_shows_all_of_them() {
    let (_convention, fronts) = poll_on_three("");
    let response = r#"{"question": "lunch?", "answer": "soup", "respondent": {"age": "30-39"}}"#;
    for front in &fronts {
        assert_eq!(http(front, "POST /response", response), (201, String::new()));
    }
    for front in &fronts {
        let (status, body) = http(front, "GET /analytics/lunch%3F", "");
        let analytics: Value = serde_json::from_str(&body).expect("JSON");
        assert_eq!((status, &analytics["total"]), (200, &3.into()), "{body}");
    }
    assert_eq!(http(&fronts[1], "GET /analytics/never", "").0, 404);
}

/// Every 20 ms, each question that was used is stopped, and the next response restarts it on any host. Hosts that place
/// names on each other at the same time must not deadlock.
#[test]
fn every_response_is_counted_once_while_questions_move() {
    let (convention, fronts) = poll_on_three("POLL_HEARTBEAT=20ms POLL_KEEP=0");
    let survey = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/poll/data/anes96.csv");
    let mut replay = Command::new(executable("poll"));
    replay.args(["replay", survey, "--polls", "6", "--verify", "--json"]);
    for front in &fronts {
        replay.args(["--url", &format!("http://{front}")]);
    }
    let output = replay.output().expect("poll starts");
    let said = String::from_utf8_lossy(&output.stdout);
    let report: Value = serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    let accepted = &report["accepted"];
    let failures = &report["failures"];
    let mismatches = &report["mismatches"];
    let logs = || convention.agents.iter().map(|agent| format!("{}:\n{}", agent.name, agent.log())).collect::<String>();
    assert_eq!((accepted, failures, mismatches), (&5_664.into(), &0.into(), &0.into()), "{report}\n{}", logs());
    let names = convention.agents[0].json(&["names"]);
    let epochs = names.as_array().expect("a list").iter().filter_map(|name| name["epoch"].as_u64());
    // Each restart is a grant, which uses the cluster's next epoch. Six questions have each stopped at least 20 times.
    assert!(epochs.max() > Some(6 * 20), "{names}");
}

/// Starts three hosts, and deploys the poll to them.
fn deployed_poll() -> Convention {
    let convention = Convention::start(3, &ARCHIVE);
    let poll = executable("poll").display().to_string();
    says(
        &convention.agents[0].odeon(&["deploy", "poll", &poll, "--listen", "poll=127.0.0.1:0"]),
        true,
        "version 1 is running",
    );
    convention
}

const ARCHIVE: [&str; 2] = ["--capability", "archive=true"];

fn front_of(agent: &Agent) -> String {
    wait_for("a front", || Some(agent.json(&["workers"])[0]["listeners"]["poll"].as_str()?.to_owned()))
}

/// Starts an open-loop load on the HTTP frontends of these hosts, and waits until it is running.
fn load<'a>(agents: impl Iterator<Item = &'a Agent>, words: &str) -> Child {
    let fronts: Vec<_> = agents.map(front_of).collect();
    let watched = || http(&fronts[0], "GET /analytics/load,%20watched%200", "");
    let before = watched();
    let mut command = Command::new(executable("poll"));
    command
        .args(["load", "--json", "--polls", "100"])
        .args(words.split(' '))
        .args(fronts.iter().map(|front| format!("--url=http://{front}")));
    let load = command.stdout(Stdio::piped()).spawn().expect("poll starts");
    wait_for("the load to begin", || (watched() != before).then_some(()));
    load
}

/// Returns the numbers of failed requests, and of responses that were counted without a 201 reply. No acknowledged
/// response may be missing.
fn ledger(load: Child) -> (u64, u64) {
    let measured: Value = serde_json::from_slice(&load.wait_with_output().expect("it ends").stdout).expect("JSON");
    println!("{measured}");
    let [failures, counted, accepted, opened] =
        ["failures", "counted", "accepted", "opened"].map(|key| measured[key].as_u64().expect("a number"));
    (failures, counted.checked_sub(accepted + opened).expect("all that was answered is counted"))
}

/// `POLL_NEXT` selects another build, and `POLL_RATE` sets the responses per second.
#[test]
fn a_new_version_takes_the_fronts_over_without_a_failed_request() {
    let convention = deployed_poll();
    let next = std::env::var("POLL_NEXT").unwrap_or_else(|_| executable("poll").display().to_string());
    let rate = std::env::var("POLL_RATE").unwrap_or_else(|_| "500".to_owned());
    for command in [&["deploy", "poll", &next, "--env", "VERSION=2"][..], &["rollback", "poll"]] {
        let load = load(convention.agents.iter(), &format!("--rate {rate} --seconds 10 --no-retries"));
        says(&convention.agents[0].odeon(command), true, "actors moved");
        assert_eq!(ledger(load), (0, 0));
        // All polls get the same responses, and the hosts switch versions at different times.
        let front = front_of(&convention.agents[0]);
        let tally =
            |poll| http(&front, &format!("GET /analytics/load%20{poll}"), "").1.replace(&format!("load {poll}"), "");
        (1..100).for_each(|poll| assert_eq!(tally(poll), tally(0)));
        assert!(tally(0).contains("total"));
    }
}

#[test]
fn acknowledged_responses_outlive_the_host_with_most_questions() {
    let mut convention = deployed_poll();
    for _ in 0..runs(1) {
        let agents = &mut convention.agents;
        let load = load(agents.iter(), "--rate 500 --seconds 2");
        let victim = (0..3).max_by_key(|at| names_on(&agents[0], &agents[*at].name)).unwrap();
        agents[victim].kill();
        let (failures, unanswered) = ledger(load);
        assert!(unanswered <= failures);
        agents[victim].again(&ARCHIVE);
        agents[victim].ready();
    }
}

//! Deployments wait for troupe members that start slowly, and for slow replies and streams.

use super::says;
use crate::{
    harness::{Agent, Convention, Ran, executable, wait_for},
    storage::text,
};
use serde_json::json;
use std::{thread, time::Duration};

const POOL: &str = "probe.model/pool";

fn deploy(agent: &Agent, version: &str, start_ms: u64, options: &[&str]) -> Ran {
    agent.odeon(
        &[&["deploy", "slow", text(&executable("probe"))], options, &["--", "slow", version, &start_ms.to_string()]]
            .concat(),
    )
}

fn ask(agent: &Agent, name: &str, message: &str, millis: u64) -> Ran {
    let timeout = format!("{}ms", millis + 5000);
    agent.odeon(&["ask", name, message, &json!({ "millis": millis }).to_string(), "--timeout", &timeout])
}

fn start() -> Convention {
    let convention = Convention::start(2, &[]);
    says(&deploy(&convention.agents[0], "v1", 0, &[]), true, "");
    says(&ask(&convention.agents[0], POOL, "Think", 0), true, "v1");
    convention
}

/// Only the host of a troupe's address lists it.
fn members(convention: &Convention) -> Option<usize> {
    convention.agents.iter().find_map(|agent| agent.json(&["troupes"])[0]["members"].as_array().map(Vec::len))
}

/// Deploys while quick and slow requests for the pool keep arriving at both hosts, and checks that none of them fails.
fn deploy_under_requests(convention: &Convention, version: &str, start_ms: u64, reply_ms: u64) -> Ran {
    thread::scope(|scope| {
        let deploying = scope.spawn(|| deploy(&convention.agents[0], version, start_ms, &[]));
        for (round, agent) in convention.agents.iter().cycle().enumerate().take_while(|_| !deploying.is_finished()) {
            says(&ask(agent, POOL, "Think", 100), true, "v");
            if round % 15 == 0 {
                scope.spawn(move || says(&ask(agent, POOL, "Think", reply_ms), true, "v"));
            }
        }
        deploying.join().expect("the deploy has run")
    })
}

fn nothing_is_cut_off(start_ms: u64, reply_ms: u64) {
    let convention = start();
    let h1 = &convention.agents[0];
    // The first host switches first.
    for key in ["replies", "streams"] {
        h1.json(&["create", "probe.thinker", "--name", &format!("probe.thinker/{key}"), "--on", "h1"]);
    }
    thread::scope(|scope| {
        scope.spawn(|| says(&ask(h1, "probe.thinker/replies", "Think", reply_ms), true, "v1"));
        scope.spawn(|| says(&ask(h1, "probe.thinker/streams", "Recite", reply_ms), true, "8\n9"));
        wait_for("the slow request", || (h1.json(&["inspect", "probe.thinker/replies"])["handled"] == 1).then_some(()));
        says(&deploy_under_requests(&convention, "v2", start_ms, reply_ms), true, "");
    });
    convention.agents.iter().for_each(|agent| says(&ask(agent, POOL, "Think", 0), true, "v2"));
    assert_eq!(members(&convention), Some(2));
    wait_for("the old workers to stop", || {
        convention.agents.iter().all(|agent| agent.children().len() == 1).then_some(())
    });
}

#[test]
fn a_deploy_waits_for_slow_starts_replies_and_streams() {
    nothing_is_cut_off(6000, 12_000);
}

#[test]
#[ignore = "long: .ci/long deployments"]
fn a_deploy_waits_for_starts_of_25_seconds_and_replies_of_20() {
    nothing_is_cut_off(25_000, 20_000);
}

#[test]
fn the_old_members_keep_serving_if_the_new_ones_fail_to_start() {
    let convention = start();
    says(&deploy_under_requests(&convention, "broken", 1000, 0), false, "the model is damaged");
    wait_for("the revert to finish", || {
        says(&ask(&convention.agents[1], POOL, "Think", 100), true, "v1");
        convention.agents.iter().all(|agent| agent.children().len() == 1).then_some(())
    });
}

#[test]
fn a_declared_actor_starts_in_each_version_and_an_endless_stream_ends_with_the_grace_period() {
    let convention = start();
    let h1 = &convention.agents[0];
    let until_started_in = |version: &str| {
        wait_for("the declared actor to start and become idle", || {
            let detail =
                Some(h1.odeon(&["inspect", "probe.thinker/declared", "--json"])).filter(|ran| ran.code == 0)?.json();
            (detail["state"]["version"] == version && detail["status"] == "dormant").then_some(())
        });
    };
    until_started_in("v1");
    let (_following, items) = h1.follow(&["ask", "probe.thinker/endless", "Recite", r#"{"millis": 36000000}"#]);
    assert!(items.recv_timeout(Duration::from_secs(30)).is_ok());
    says(&deploy(h1, "v2", 0, &["--grace", "1s"]), true, "");
    assert_eq!(items.recv_timeout(Duration::from_secs(30)), Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
    until_started_in("v2");
}

#[test]
fn without_a_grace_period_a_quiet_troupe_keeps_its_size_and_a_failed_start_is_reverted() {
    let convention = start();
    let h1 = &convention.agents[0];
    says(&deploy(h1, "v2", 1000, &["--grace", "0s"]), true, "");
    assert_eq!(members(&convention), Some(2));
    says(&deploy(h1, "broken", 1000, &["--grace", "0s"]), false, "the model is damaged");
    wait_for("the failed member to be replaced", || (members(&convention) == Some(2)).then_some(()));
    says(&ask(h1, POOL, "Think", 0), true, "v2");
}

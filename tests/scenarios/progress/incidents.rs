//! Stages incidents side by side, and checks that `status`, `doctor` and the metrics behind the alerts name each of them.

use super::*;
use crate::{
    harness::{PATIENCE, kill},
    workflows::unix_millis,
};
use std::{fs, time::Instant};

/// Waits until the overview at an HTTP address shows a text.
type OverviewCheck = Box<dyn Fn(&str, &str)>;

/// Three hosts with their HTTP addresses.
struct Cluster {
    overview: OverviewCheck,
    convention: Convention,
    addresses: Vec<String>,
}

impl Cluster {
    fn start(overview: OverviewCheck) -> Self {
        let addresses = Vec::from_iter((0..3).map(|_| free_address("127.0.0.1")));
        let mut convention = Convention::one(&["--http", &addresses[0]]);
        let token = convention.token("voter");
        addresses[1..].iter().for_each(|address| convention.spawn(&token, &["--http", address]).ready());
        deploy(&convention.agents[0]);
        Self { overview, convention, addresses }
    }

    /// Waits at most 30 s for problems, each given by its kind, its subject and a part of its cause.
    #[track_caller]
    fn until_reported(&self, expected: &[(&str, &str, &str)]) {
        let h1 = &self.convention.agents[0];
        let began = Instant::now();
        for (kind, subject, cause) in expected {
            let matches = |problem: &Value| {
                let has = |field: &str, part| problem[field].as_str().is_some_and(|text| text.contains(part));
                problem["kind"] == *kind && has("subject", *subject) && has("cause", *cause)
            };
            wait_for(&format!("{kind} of {subject}"), || {
                let all = problems(h1);
                assert!(began.elapsed() < PATIENCE, "{kind} of {subject} is not in {all:#?}");
                all.iter().any(matches).then_some(())
            });
        }
        let metrics = String::from_iter(self.addresses.iter().map(|address| http(address, "GET /metrics", "").1));
        let status = h1.odeon(&["status"]).out;
        let doctor = h1.odeon(&["doctor"]).out;
        for (kind, _, cause) in expected {
            assert!(metrics.contains(&format!("odeon_problems{{kind=\"{kind}\"")), "no metric has {kind}");
            assert!(status.contains(cause), "{cause} is not in {status}");
            assert!(doctor.lines().any(|line| line.starts_with("LOOK") && line.contains(cause)), "{cause}: {doctor}");
            (self.overview)(&self.addresses[0], cause);
        }
    }

    /// The disk of the test's own machine may be slow or full.
    #[track_caller]
    fn until_healthy(&self) {
        let is_of_the_machine = |problem: &Value| problem["kind"] == "slow_disk" || problem["kind"] == "disk_full";
        wait_for("the problems to end", || {
            problems(&self.convention.agents[0]).iter().all(is_of_the_machine).then_some(())
        });
    }
}

/// Returns the oldest stuck delivery of a hub.
#[track_caller]
fn stuck_id(agent: &Agent, key: &str) -> String {
    let rows = agent.json(&["deliveries", "--stuck"]);
    let row = rows.as_array().into_iter().flatten().find(|row| row["sender"] == hub(key)).expect("a stuck delivery");
    assert!(row["age_ms"].as_u64() >= Some(15_000) && row["message"] == "probe.Load", "{row}");
    row["id"].as_str().expect("an id").to_owned()
}

#[test]
fn stuck_work_is_reported_until_an_operator_resolves_it() {
    stage_stuck_work(Box::new(|_, _| {}));
}

pub(crate) fn stage_stuck_work(overview: OverviewCheck) {
    let cluster = Cluster::start(overview);
    let h1 = &cluster.convention.agents[0];
    let flaw = h1.data.join("flaw");
    fs::write(&flaw, "").expect("the directory exists");
    cluster.until_healthy();
    h1.ask(&hub("blocked"), "Plan", &json!({ "at": unix_millis() + 3000, "blocker": flaw }).to_string());
    h1.json(&["stop", &hub("blocked")]);
    fan(h1, "poisoner", &json!({ "count": 2, "route": [hub("victim")], "poison": flaw }));
    fan(h1, "leaver", &json!({ "count": 1, "route": ["probe.unknown/1"], "leaves": true }));
    h1.ask("probe.alarm/a", "SetAlarm", &json!({ "at": unix_millis(), "panics": true }).to_string());
    h1.ask("probe.saver/large", "Pad", r#"{"bytes": 800000}"#);
    h1.odeon(&["ask", "probe.lazy_saver/unsaved", "Pad", r#"{"bytes": 2000000}"#]);
    h1.json(&["tell", "probe.single/stuck", "Toil", r#"{"millis": 600000}"#]);
    cluster.until_reported(&[
        ("stuck_delivery", "poisoner", "the load is poisoned"),
        ("stuck_delivery", "leaver", "no worker on any host runs the type probe.unknown"),
        ("stuck_deletion", "leaver", "it waits for its delivery to probe.unknown/1"),
        ("stuck_reminder", "probe.alarm/a", "this alarm always panics"),
        ("stuck_reminder", "blocked", "the hub is blocked"),
        ("large_state", "probe.saver/large", "781 KiB"),
        ("unsaved_states", "probe.lazy_saver", "the limit is 1048576"),
        ("stuck_handler", "probe.single/stuck", "probe.Toil"),
    ]);
    for command in [&["reminders"][..], &["inspect", &hub("blocked")], &["logs", "--actor", &hub("blocked")]] {
        let ran = cluster.convention.agents[2].odeon(command);
        assert!(ran.out.contains("the hub is blocked"), "{command:?}: {ran:?}");
    }

    let first = stuck_id(h1, "poisoner");
    h1.json(&["deliveries", "return", &hub("poisoner"), &first]);
    assert_eq!(read(h1, &hub("poisoner"), "Tally")["returned"], json!([false]));
    assert_eq!(h1.odeon(&["deliveries", "return", &hub("poisoner"), &first]).code, 4);
    h1.json(&["deliveries", "retry", &hub("poisoner"), &stuck_id(h1, "poisoner")]);
    // After a restart, the sender cannot know that no attempt has arrived.
    let leaver = hub("leaver");
    let id = stuck_id(h1, "leaver");
    let epoch = h1.json(&["inspect", &leaver])["epoch"].clone();
    h1.json(&["stop", &leaver]);
    wait_for("the sender to restart", || {
        h1.odeon(&["deliveries", "retry", &leaver, &id]);
        (h1.json(&["inspect", &leaver])["epoch"] != epoch).then_some(())
    });
    let refused = h1.odeon(&["deliveries", "return", &leaver, &id]);
    assert!(refused.code == 6 && refused.err.contains("--force"), "{refused:?}");
    let forced =
        http(&cluster.addresses[1], &format!("POST /v1/deliveries/return?actor={leaver}&id={id}&force=true"), "");
    assert_eq!((forced.0, &read(h1, &leaver, "Tally")["returned"]), (200, &json!([true])));
    cluster.until_reported(&[("cancelled_deletion", "leaver", "one of its deliveries was returned to it")]);
    h1.json(&["delete", "--dismiss", &leaver]);
    h1.json(&["reminders", "cancel", "probe.alarm/a", "ring"]);
    h1.json(&["stop", "--kill", "probe.single/stuck"]);
    for saver in ["probe.saver/large", "probe.lazy_saver/unsaved"] {
        h1.ask(saver, "Pad", r#"{"bytes": 1}"#);
    }
    fs::remove_file(flaw).expect("the file exists");
    until_tally(h1, "blocked", "toiled", 1);
    until_tally(h1, "victim", "arrived", 1);
    cluster.until_healthy();
}

#[test]
fn a_crashing_worker_a_lost_host_and_a_lost_quorum_are_reported() {
    stage_losses(Box::new(|_, _| {}));
}

pub(crate) fn stage_losses(overview: OverviewCheck) {
    let mut cluster = Cluster::start(overview);
    read(&cluster.convention.agents[0], &hub("a"), "Tally");
    let resources = &cluster.convention.agents[0].json(&["status"])["resources"]["h3"];
    assert!(["memory_free_bytes", "disk_free_bytes"].iter().all(|field| resources[field].is_u64()), "{resources}");
    let h2 = &cluster.convention.agents[1];
    let mut killed = 0;
    for _ in 0..3 {
        killed = wait_for("the worker to run", || {
            let worker = &h2.json(&["workers"])[0];
            worker["pid"].as_u64().filter(|pid| *pid != killed && worker["state"] == "running")
        });
        kill(killed);
    }
    cluster.until_reported(&[("worker_failing", "pressure on h2", "signal 9")]);
    cluster.addresses.truncate(1);
    cluster.convention.agents[2].kill();
    cluster.until_reported(&[("host_down", "h3", "is down"), ("replica", "h3", "h3 does not respond")]);
    cluster.convention.agents[1].kill();
    cluster
        .until_reported(&[("no_leader", "h1", "quorum of the voters"), ("store_unavailable", "states", "UNAVAILABLE")]);
}

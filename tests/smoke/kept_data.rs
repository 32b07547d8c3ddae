//! Checks that this release reads all data that earlier releases wrote. See `../data/README.md`.

use crate::harness::{Agent, copy_of_data, executable, free_address, wait_for};
use std::{fs, path::Path, process::Command};

#[test]
fn a_data_directory_of_format_1_opens() {
    await_progress(copy_of_data("1").path());
}

fn await_progress(place: &Path) {
    let archive = place.join("poll.sqlite");
    let poll = format!("/usr/bin/env POLL_ARCHIVE={} {}", archive.display(), executable("poll").display());
    let probe = executable("probe").display().to_string();
    let workers = ["--worker", &probe, "--worker", &poll, "--worker-listen", "poll=127.0.0.1:0"];
    let arguments = [&workers[..], &["--capability", "archive=true"]].concat();
    let mut first = Agent::spawn_at("h1", &free_address("127.0.9.1"), &place.join("h1"), &arguments);
    first.ready();

    assert_eq!(first.json(&["status"])["convention"], "7cf7b8eeb16fa00d");
    let names = first.json(&["names"]);
    let of = |name: &str| names.as_array().expect("a list").iter().find(|record| record["name"] == name).cloned();
    for name in ["board", "probe.counter/sleeping"] {
        let record = of(name).unwrap_or_else(|| panic!("{name}: {names}"));
        assert_eq!(record["type"], "probe.counter", "{names}");
        let answer = first.ask(name, "Get", "");
        assert!(answer["value"] == 0 && answer["epoch"].as_u64() > Some(2), "it restarts with empty state: {answer}");
    }

    let token = fs::read_to_string(place.join("token")).expect("it was copied");
    let join = ["--join", &first.quic, "--token", token.trim()];
    let mut second = Agent::spawn_at("h2", &free_address("127.0.9.2"), &place.join("h2"), &join);
    second.ready();
    assert_eq!(second.json(&["hosts"]).as_array().map(Vec::len), Some(2));

    let front = wait_for("the poll to serve", || {
        let workers = first.json(&["workers"]);
        let listeners = workers.as_array()?.iter().find_map(|worker| worker["listeners"]["poll"].as_str());
        listeners.map(str::to_owned)
    });
    let survey = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/poll/data/anes96.csv");
    let verify = ["verify", survey, "--polls", "1", "--url", &format!("http://{front}")];
    let said = Command::new(executable("poll")).args(verify).output().expect("poll starts");
    // The command would fail if it had compared nothing.
    assert!(said.status.success() && String::from_utf8_lossy(&said.stdout).contains("0 mismatches"), "{said:?}");
}

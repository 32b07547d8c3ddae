//! The data in `data/4` opens with all its content. `python/tests/test_kept_data.py` runs the Python actor.

use super::{format_3, *};
use crate::{
    harness::copy_of_data,
    workflows::{payments::Payments, read},
};

const JOURNAL: &str = "probe.journal/a";

pub(crate) fn start(data: &Path, args: &[&str]) -> Agent {
    format_3::start(data, &[&["--worker", &format!("{} journal v1", *PROBE)], args].concat())
}

/// Returns the first row of a list that belongs to an actor and has this key.
#[track_caller]
fn row(agent: &Agent, list: &str, name: &str, key: &str) -> Value {
    wait_for(&format!("{key} of {name} in the {list}"), || {
        agent.json(&[list]).as_array()?.iter().find(|row| row["name"] == name && row["key"] == key).cloned()
    })
}

/// `last` is the value of the counter that was raised again just before the agent was killed.
#[track_caller]
pub(crate) fn assert_complete(agent: &Agent, last: i64) {
    format_3::assert_complete(agent, last);
    assert_eq!(agent.ask(JOURNAL, "Audit", "null"), 400);
    assert_eq!(agent.json(&["state", "check"]), json!({ "tables": 2, "rows": 700, "lost": [] }));

    let schedule = row(agent, "reminders", "club.member/0", "tick");
    assert_eq!([&schedule["cron"], &schedule["zone"]], ["* * * * * *", "Europe/Berlin"]);
    row(agent, "tasks", "club.member/0", "fee");

    let task = row(agent, "tasks", "probe.order/a", "0");
    let payments = Payments::start(0, 0);
    agent.json(&["run", "/usr/bin/env", &format!("PROBE_PAYMENTS={}", payments.address), PROBE.as_str(), "orders"]);
    wait_for("the task to finish under its id", || {
        (read(agent, "probe.order/a", "Outcomes") == json!([task["id"]])).then_some(())
    });
}

#[track_caller]
pub(crate) fn assert_has_deployment(agent: &Agent, scores: u64) {
    let history = agent.json(&["deployments", "boards", "--history"]);
    assert_eq!([&history[0]["version"], &history[1]["version"]], [1, 2]);
    assert_eq!(history[1]["settings"]["env"], json!(["SEASON"]));
    agent.json(&["deploy", "boards", PROBE.as_str(), "--", "board-v1"]);
    assert_eq!(agent.ask("probe.board/a", "Score", r#"{"player": "ann", "points": 1}"#)["scores"], scores + 1);
}

#[test]
fn a_data_directory_opens_and_replays_its_write_ahead_log() {
    let data = copy_of_data("4");
    let agent = start(&data.path().join("h1"), &[]);
    assert_complete(&agent, 2);
    assert_has_deployment(&agent, 1);
}

#[test]
fn a_backup_is_restored_with_its_states_and_deployments() {
    let data = copy_of_data("4");
    let [backup, restored] = ["backup", "restored"].map(|name| data.path().join(name));
    let ran = odeon(&["restore", text(&backup), "--data", text(&restored), "--name", "h1", "--force"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let agent = start(&restored, &[]);
    assert_complete(&agent, 1);
    assert_has_deployment(&agent, 1);
}

#[test]
fn an_export_is_imported_into_a_new_cluster() {
    let data = copy_of_data("4");
    let agent = start(&data.path().join("new"), &["--bootstrap"]);
    assert_eq!(agent.json(&["state", "import", text(&data.path().join("export.jsonl"))])["states"], 12);
    assert_complete(&agent, 1);
}

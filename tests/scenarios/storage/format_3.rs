//! The data in `data/3` opens with all its content. `python/tests/test_kept_data.py` opens the Python states and the bundle.

use super::{format_2, *};
use crate::{
    harness::{Following, Ran, copy_of_data, free_address},
    workflows::read,
};
use odeon_protocol::{
    shape::begin_state,
    state::unhex,
    workflow::{WORKFLOW_FIELD, WorkflowRecord, append_serialized},
};
use std::{fs, net::TcpStream, process::Command};

const YEAR_2100: u64 = 4_102_444_800_000;

pub(crate) fn start(data: &Path, args: &[&str]) -> Agent {
    let [flows, sleepers] = ["workflows v1", "sleepers"].map(|words| format!("{} {words}", *PROBE));
    format_2::start(data, &[&["--worker", &flows, "--worker", &sleepers], args].concat())
}

fn saved_record(agent: &Agent, name: &str) -> WorkflowRecord {
    let export = agent.odeon(&["state", "export", "-"]).out;
    let line =
        export.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()).find(|line| line["name"] == name);
    let record = line.and_then(|line| unhex(line["shapes"][WORKFLOW_FIELD].as_str()?)).expect("it has a record");
    let mut state = Vec::new();
    begin_state(&mut state);
    append_serialized(&mut state, &record);
    WorkflowRecord::of_state(&state).ok().flatten().expect("the record is readable")
}

/// `last` is the value of the counter that was raised again just before the agent was killed.
#[track_caller]
pub(crate) fn assert_complete(agent: &Agent, last: i64) {
    assert_eq!(["1", "deleted", "last"].map(|key| value(agent, key)), [10, 0, last]);
    assert_eq!(read(agent, "probe.sleeper/archived", "Peek")["count"], 2);

    // The key has expired by now, so a test in `clocks` repeats its ask on the day on which it was used.
    assert_eq!(agent.ask(&counter("keyed"), "Raise", r#"{"by": 0}"#), 8);
    let [reply] = &Vec::from(saved_record(agent, &counter("keyed")).replies)[..] else { panic!("one stored reply") };
    assert_eq!(
        (&*reply.key, reply.outcome.clone().and_then(Result::ok).map(|it| it.bytes)),
        ("once", Some(b"7".to_vec().into()))
    );

    let reminders = wait_for("the overdue reminder to fire", || {
        let mut list = agent.json(&["reminders"]).as_array()?.clone();
        list.retain(|reminder| reminder["name"].as_str().is_some_and(|name| name.starts_with("probe.")));
        (list.len() == 1).then_some(list)
    });
    assert_eq!(reminders[0]["due"], YEAR_2100);
    assert_eq!(
        ["overdue", "later"].map(|key| read(agent, &format!("probe.alarm/{key}"), "Rings")["rings"].take()),
        [1, 0]
    );

    let balance = |key: &str| read(agent, &format!("probe.payer/{key}"), "Totals")["balance"].take();
    assert_eq!(["ann", "bob"].map(balance), [-530, 30]);
    // This worker has the receiver of the pending delivery. It refuses the message, so the sender refunds the amount in it.
    agent.json(&["run", PROBE.as_str(), "workflows", "changed"]);
    wait_for("the pending delivery to be returned", || (balance("ann") == -30).then_some(()));
}

#[track_caller]
fn assert_has_deployment(agent: &Agent, fixtures: &Path) {
    assert_eq!(agent.json(&["deployments"])[0]["name"], "boards");
    let bundle = fs::read(fixtures.join("boards.bundle")).expect("it was copied");
    let mut builds = fs::read_dir(agent.data.join("builds")).expect("it is there").flatten();
    assert!(builds.any(|build| fs::read(build.path()).is_ok_and(|bytes| bytes == bundle)));
}

#[test]
fn a_data_directory_opens_and_replays_its_write_ahead_log() {
    let data = copy_of_data("3");
    let agent = start(&data.path().join("h1"), &[]);
    let names = agent.json(&["names"]);
    let is_archived = |row: &Value| row["name"] == "probe.sleeper/archived" && row["archived"] == true;
    assert!(names.as_array().expect("a list").iter().any(is_archived), "{names}");
    assert_complete(&agent, 2);
    assert_has_deployment(&agent, data.path());
}

#[test]
fn a_backup_is_restored_with_its_states_and_deployments() {
    let data = copy_of_data("3");
    let [backup, restored] = ["backup", "restored"].map(|name| data.path().join(name));
    let ran = odeon(&["restore", text(&backup), "--data", text(&restored), "--name", "h1", "--force"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let agent = start(&restored, &[]);
    assert_complete(&agent, 1);
    assert_has_deployment(&agent, data.path());
}

#[test]
fn an_export_is_imported_into_a_new_cluster() {
    let data = copy_of_data("3");
    let agent = start(&data.path().join("new"), &["--bootstrap"]);
    assert_eq!(agent.json(&["state", "import", text(&data.path().join("export.jsonl"))])["states"], 8);
    assert_complete(&agent, 1);
}

#[test]
fn a_standalone_state_folder_opens() {
    let data = copy_of_data("3");
    let address = free_address("127.0.0.1");
    let mut service = Command::new(executable("poll"));
    service
        .env_clear()
        .env("ODEON_DATA", data.path().join("poll"))
        .envs([("POLL_ARCHIVE", "off"), ("POLL_LISTEN", address.as_str())]);
    let _service = Following::start(&mut service);
    wait_for("the poll to serve", || TcpStream::connect(&address).ok());
    let survey = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/poll/data/anes96.csv");
    let verify = ["verify", survey, "--polls", "1", "--url", &format!("http://{address}")];
    let ran = Ran::new(Command::new(executable("poll")).args(verify).output().expect("poll starts"));
    assert!(ran.code == 0 && ran.out.contains("0 mismatches"), "{ran:?}");
}

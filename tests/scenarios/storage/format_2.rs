//! The data directory, the backup and the export in `data/2` open with all their content.

use super::*;
use crate::harness::{copy_of_data, free_address};

pub(crate) fn start(data: &Path, args: &[&str]) -> Agent {
    let mut agent = Agent::spawn_at("h1", &free_address("127.0.9.3"), data, args);
    agent.ready();
    agent
}

#[track_caller]
pub(crate) fn assert_complete(agent: &Agent) {
    let states = agent.json(&["state", "list"]);
    let is_large = |state: &Value| state["bytes"].as_u64() > Some(5000);
    assert_eq!(states.as_array().expect("a list").iter().map(is_large).collect::<Vec<_>>(), [false, false, true]);
    assert_eq!(["1", "2", "3", "deleted"].map(|key| value(agent, key)), [10, 20, 30, 0]);
}

#[test]
fn a_data_directory_opens_with_its_states() {
    let data = copy_of_data("2");
    let mut agent = start(&data.path().join("h1"), &worker());
    assert_complete(&agent);
    assert_eq!(raise(&agent, 1, 1), 11);
    agent.kill();
    agent.again(&worker());
    assert_eq!([1, 2].map(|key| value(&agent, key)), [11, 20]);
}

#[test]
fn a_backup_is_restored_and_its_export_is_imported() {
    let data = copy_of_data("2");
    let [backup, export, restored] = ["backup", "export.jsonl", "restored"].map(|name| data.path().join(name));
    let ran = odeon(&["restore", text(&backup), "--data", text(&restored), "--name", "h1", "--force"]);
    assert!(ran.code == 0 && ran.out.contains("NOT restored"), "{ran:?}");
    let agent = start(&restored, &worker());
    assert_eq!(agent.json(&["state", "import", text(&export)])["states"], 3);
    assert_complete(&agent);
}

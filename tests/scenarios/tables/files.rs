//! Listing, exporting and importing rows.

use super::*;
use serde_json::json;
use std::fs;

/// Checks that an export has the rows and the other fields of one moment, and that an import replaces a running actor's table.
pub(crate) fn export_and_import_under_load(agent: &Agent) {
    let file = agent.data.join("states.jsonl");
    let writer = Writer::start(agent);
    agent.json(&["state", "export", text(&file)]);
    writer.continues();
    drop(writer);
    let rows = fs::read_to_string(&file).expect("the export").lines().count() as u64 - 2;
    assert!(audit(agent) > rows);
    for _ in 0..2 {
        assert_eq!(agent.json(&["state", "import", "--replace", text(&file)])["states"], 1);
        assert_eq!(audit(agent), rows);
    }
    assert_eq!(agent.json(&["state", "check"]), json!({ "tables": 1, "rows": rows, "lost": [] }));
}

#[test]
fn rows_of_two_versions_are_exported_and_imported_and_the_replaced_ones_are_swept() {
    let convention = start(3, &[], 5000);
    let agent = &convention.agents[0];
    until_replicated(agent, 3);
    says(&deploy(agent, "v2"), true, "version 2 is running");
    export_and_import_under_load(agent);
    says(&deploy(agent, "v1"), false, "would be lost in each row that is replaced");
    let probe = executable("probe");
    let accepted = agent.odeon(&["deploy", "journal", text(&probe), "--allow-data-loss", "--", "journal", "v1"]);
    says(&accepted, true, "version 3 is running");
    let rows = audit(agent);
    wait_for("the replaced tables to be deleted", || stored_bytes(agent).filter(|bytes| *bytes < 150 * rows));
    assert_eq!(agent.json(&["state", "check"])["rows"], rows);
}

#[test]
fn rows_are_listed_in_pages_and_an_incomplete_export_is_refused() {
    let convention = start(1, &[], 3000);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    assert_eq!(agent.json(&["state", "list"]).as_array().map(Vec::len), Some(1));
    let page = agent.json(&["state", "rows", JOURNAL, "--after", "1997", "--limit", "1000"]);
    assert_eq!((&page["rows"][0]["value"]["number"], &page["next"]), (&json!(1998), &json!(2997)));
    assert_eq!(
        agent.json(&["state", "rows", JOURNAL, "entries", "--after", "2997", "--limit", "2"])["next"],
        json!(null)
    );
    says(&agent.odeon(&["state", "rows", JOURNAL, "other"]), false, "entries");
    says(&agent.odeon(&["state", "rows", JOURNAL, "--after", "abc"]), false, "the key does not fit");

    agent.json(&["state", "export", text(&file)]);
    let exported = fs::read_to_string(&file).unwrap();
    let without = |number| exported.replace(exported.lines().nth(number).unwrap(), "");
    for (damaged, problem) in [
        (without(0), "does not follow a state"),
        (without(7), "it has 2999 rows of tables, but its last line declares 3000"),
        (without(3001), "truncated"),
        (exported.replace("\"number\":9,", "\"number\":-9,"), "line 11: the value does not fit"),
        (exported.replace("\"number\":9,", "\"number\":9,\"size\":1,"), "has no field `size`"),
    ] {
        fs::write(&file, damaged).unwrap();
        says(&agent.odeon(&["state", "import", "--replace", text(&file)]), false, problem);
    }
    assert_eq!(audit(agent), 3000);
}

//! The pages of tables in Postgres.

use super::{doctor_says, server::Postgres};
use crate::{
    deploying::says,
    harness::wait_for,
    storage::text,
    tables::{JOURNAL, export_and_import_under_load, start},
};

#[test]
#[ignore = "needs Postgres"]
fn a_table_is_exported_loses_a_page_is_repaired_and_is_deleted() {
    let server = Postgres::new();
    let convention = start(1, &["--state", &server.url()], 5000);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("rest.jsonl");
    export_and_import_under_load(agent);

    // The new table is not in the worker's cache.
    agent.json(&["state", "import", "--replace", text(&agent.data.join("states.jsonl"))]);
    server.sql("DELETE FROM odeon_states WHERE name LIKE '%/3.0'");
    says(&agent.odeon(&["ask", JOURNAL, "Audit"]), false, "a table is damaged");
    doctor_says(agent, "a table of probe.journal/a on h1 is failing");
    doctor_says(agent, "the table `entries` of probe.journal/a has lost rows");
    says(&agent.odeon(&["backup", text(&file.with_extension("backup"))]), true, "the backup lacks some rows");
    says(&agent.odeon(&["state", "check"]), false, "table `entries`: the keys from");
    says(&agent.odeon(&["state", "export", text(&file)]), false, "--skip-lost-rows");
    says(&agent.odeon(&["state", "export", text(&file), "--skip-lost-rows"]), true, "page 3.0 is missing");
    agent.json(&["state", "import", "--replace", text(&file)]);
    says(&agent.odeon(&["state", "check"]), true, "none is lost");
    assert_eq!(agent.ask(JOURNAL, "ReadRow", "4999"), 4999);
    wait_for("the problem to end", || (!agent.odeon(&["doctor"]).out.contains("has lost rows")).then_some(()));

    agent.json(&["delete", JOURNAL]);
    wait_for("the pages to be deleted", || {
        (server.query("SELECT count(state) FROM odeon_states").trim() == "0").then_some(())
    });
}

#[test]
#[ignore = "needs Postgres"]
fn a_backlog_is_counted_reviewed_exported_and_imported() {
    let server = Postgres::new();
    crate::tables::overflow::backlog_survives_an_export(&["--state", &server.url()]);
}

#[test]
#[ignore = "needs Postgres"]
fn older_pages_replace_those_of_a_lost_flush_and_pages_without_a_state_are_reported() {
    let server = Postgres::new();
    let convention = start(1, &["--state", &server.url()], 3000);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("rest.jsonl");
    agent.ask(JOURNAL, "Append", "3000");
    agent.ask(JOURNAL, "Append", "0");
    agent.json(&["stop", JOURNAL]);
    // These are the pages that the second flush has rewritten.
    server.sql("DELETE FROM odeon_states WHERE name LIKE '%.1'");
    says(&agent.odeon(&["state", "check"]), false, "the whole table cannot be read");
    says(&agent.odeon(&["state", "export", text(&file), "--use-older-rows"]), true, "has 3000 rows of that range");

    server.sql(&format!("DELETE FROM odeon_states WHERE name = '{JOURNAL}'"));
    doctor_says(agent, "probe.journal/a has rows but no readable state");
    agent.json(&["state", "import", text(&file)]);
    assert_eq!(agent.ask(JOURNAL, "ReadRow", "2999"), 2999);
    wait_for("the problem to end", || (!agent.odeon(&["doctor"]).out.contains("no readable state")).then_some(()));
}

#[test]
#[ignore = "needs Postgres"]
fn an_outage_fails_the_read_of_an_ask_but_is_not_recorded_as_the_outcome_of_a_message() {
    let server = Postgres::new();
    let convention = start(1, &["--state", &server.url()], 3000);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    // The imported table is not in the worker's cache.
    agent.json(&["state", "export", text(&file)]);
    agent.json(&["state", "import", "--replace", text(&file)]);
    agent.ask(JOURNAL, "ReadRow", "0");
    server.crash();
    let ask =
        |options: &[&str]| agent.odeon(&[&["ask", JOURNAL, "ReadRow", "2000", "--timeout", "15s"], options].concat());
    says(&ask(&[]), false, "127.0.0.1");
    assert_ne!(ask(&["--idempotency-key", "k"]).code, 0);
    server.start();
    says(&ask(&["--idempotency-key", "k"]), true, "2000");
}

#[test]
#[ignore = "needs Postgres"]
fn a_replaced_table_is_swept_although_an_instance_has_failed_during_its_load() {
    let server = Postgres::new();
    let convention = start(1, &["--state", &server.url()], 3000);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    server.sql(&format!("CREATE TABLE replaced AS SELECT * FROM odeon_states WHERE name <> '{JOURNAL}'"));
    agent.json(&["state", "export", text(&file)]);
    agent.json(&["state", "import", "--replace", text(&file)]);
    let pages = "FROM odeon_states WHERE name IN (SELECT name FROM replaced)";
    let is_swept = || (server.query(&format!("SELECT count(state) {pages}")) == "0").then_some(());
    wait_for("the first sweep", is_swept);
    server.sql(&format!("UPDATE odeon_states SET promised = promised + 1 WHERE name = '{JOURNAL}'"));
    server.sql(&format!("DELETE {pages}; INSERT INTO odeon_states SELECT * FROM replaced"));
    wait_for("the second sweep", is_swept);
    assert_eq!(agent.ask(JOURNAL, "Audit", "null"), 3000);
}

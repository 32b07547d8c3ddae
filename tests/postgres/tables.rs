//! The pages of tables in Postgres.

use super::{doctor_says, server::Postgres};
use crate::{
    deployments::says,
    harness::wait_for,
    store::text,
    tables::{JOURNAL, export_and_import_under_load, start},
};

#[test]
#[ignore = "needs Postgres"]
fn a_table_is_exported_loses_a_page_is_repaired_and_is_deleted() {
    let server = Postgres::new();
    let convention = start(1, &["--state", &server.url()], 5000);
    let (agent, file) = (&convention.agents[0], convention.agents[0].data.join("rest.jsonl"));
    export_and_import_under_load(agent);

    // The new table is not in the worker's cache.
    agent.json(&["state", "import", "--replace", text(&agent.data.join("states.jsonl"))]);
    server.sql("DELETE FROM odeon_states WHERE name LIKE '%/3.0'");
    says(&agent.odeon(&["ask", JOURNAL, "Audit"]), false, "a table is damaged");
    doctor_says(agent, "a table of probe.journal/a on h1 is failing");
    says(&agent.odeon(&["state", "check"]), false, "table `entries`: the keys from");
    says(&agent.odeon(&["state", "export", text(&file)]), false, "--skip-lost-rows");
    says(&agent.odeon(&["state", "export", text(&file), "--skip-lost-rows"]), true, "page 3.0 is missing");
    agent.json(&["state", "import", "--replace", text(&file)]);
    says(&agent.odeon(&["state", "check"]), true, "none is lost");
    assert_eq!(agent.ask(JOURNAL, "ReadRow", "4999"), 4999);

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

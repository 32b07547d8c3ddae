//! Durability under unsafe server settings, bad requests, and metrics.

use super::{backups::with_state, pooler::Pooler, server::Postgres};
use crate::{
    boards::{score, worker},
    harness::{Agent, Convention, copy_of_data, free_address, http, wait_for},
    storage::{counter, format_2, raise},
};

const SCORE: &str = r#"{"player": "ann", "points": 1}"#;

/// Makes the server acknowledge commits that it writes to disk only ten seconds later.
fn commit_lazily(server: &Postgres) {
    server.sql("ALTER SYSTEM SET wal_writer_delay = '10s'");
    server.set("synchronous_commit = off");
}

/// Adds scores to a board that already has one, crashes the server, and checks that none was lost.
fn assert_scores_survive_a_crash(server: &Postgres, agent: &Agent) {
    for scores in 2..=10 {
        assert_eq!(score(agent, "probe.board/a", 0)["scores"], scores);
    }
    server.crash();
    server.start();
    let shown = wait_for("the state to be readable", || {
        Some(agent.odeon(&["state", "show", "probe.board/a"])).filter(|shown| shown.code == 0)
    });
    assert_eq!(shown.json()["scores"], 10);
}

#[test]
#[ignore = "needs Postgres"]
fn saves_are_durable_after_a_reload_turns_synchronous_commit_off() {
    let server = Postgres::new();
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url()]);
    score(&convention.agents[0], "probe.board/a", 0);
    commit_lazily(&server);
    assert_scores_survive_a_crash(&server, &convention.agents[0]);
}

#[test]
#[ignore = "needs Postgres"]
fn saves_are_durable_when_a_pooler_replaces_the_server_connection() {
    let server = Postgres::new();
    commit_lazily(&server);
    let pooler = Pooler::new(&server);
    let convention = Convention::one(&["--worker", &worker(1), "--state", &pooler.url("postgres")]);
    score(&convention.agents[0], "probe.board/a", 0);
    server.run("psql", &[&pooler.url("pgbouncer"), "-Xc", "RECONNECT"]);
    assert_scores_survive_a_crash(&server, &convention.agents[0]);
}

#[test]
#[ignore = "needs Postgres"]
fn no_setting_leaks_to_other_clients_of_a_pooler() {
    let server = Postgres::new();
    let pooler = Pooler::new(&server);
    let convention = Convention::one(&["--worker", &worker(1), "--state", &pooler.url("postgres")]);
    score(&convention.agents[0], "probe.board/a", 0);
    // PgBouncer sets `application_name` for each client.
    let leaked = "SELECT name FROM pg_settings WHERE setting <> reset_val AND source = 'session' \
        AND name <> 'application_name'";
    assert_eq!(server.run("psql", &[&pooler.url("postgres"), "-XAtc", leaked]), "");

    let data = tempfile::tempdir().expect("a folder");
    let wrong = pooler.url("postgres").replace("hush", "wrong");
    let ran = Agent::fails("h1", "127.0.0.1", data.path(), &["--bootstrap", "--state", &wrong]);
    assert!(ran.code == 6 && ran.err.contains("Check the user and password"), "{ran:?}");
}

#[test]
#[ignore = "needs Postgres"]
fn a_database_that_cannot_store_every_name_is_refused_at_start() {
    let server = Postgres::new();
    server.sql("CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0");
    let data = tempfile::tempdir().expect("a folder");
    let url = format!("{}?dbname=latin", server.url());
    let ran = Agent::fails("h1", "127.0.0.1", data.path(), &["--bootstrap", "--state", &url]);
    assert!(ran.code == 6 && ran.err.contains("LATIN1") && ran.err.contains("--encoding=UTF8"), "{ran:?}");
}

#[test]
#[ignore = "needs Postgres"]
fn existing_tables_open_in_a_database_with_another_encoding() {
    let server = Postgres::new();
    let data = copy_of_data("2");
    server.sql("CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0");
    let url = format!("{}?dbname=latin", server.url());
    let dump = std::fs::read_to_string(data.path().join("postgres.sql")).expect("it is there");
    server.run("psql", &[&url, "-Xc", &dump]);
    let agent = format_2::start(&data.path().join("postgres-h1"), &with_state(&url));
    format_2::assert_complete(&agent);
    let refused = agent.odeon(&["state", "show", &counter("€")]);
    assert!(refused.code != 0 && refused.err.contains("LATIN1") && refused.err.contains("pg_dump"), "{refused:?}");
    assert_eq!(raise(&agent, "é", 5), 5);
}

#[test]
#[ignore = "needs Postgres"]
fn a_request_that_the_server_refuses_does_not_fail_the_others() {
    let server = Postgres::new();
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url()]);
    let agent = &convention.agents[0];
    score(agent, "probe.board/€", 0);
    server.sql("ALTER TABLE odeon_states ADD CONSTRAINT refuses_bad CHECK (name <> 'probe.board/bad')");

    // The agent retries this load for five seconds, in the same batches as the following save.
    let _bad = agent.follow(&["ask", "probe.board/bad", "Score", SCORE]);
    wait_for("the server to refuse it", || server.read("log").contains("refuses_bad").then_some(()));
    assert_eq!(agent.odeon(&["ask", "probe.board/€", "Score", SCORE, "--timeout", "3s"]).json()["scores"], 2);
}

#[test]
#[ignore = "needs Postgres"]
fn metrics_count_the_states_in_the_database() {
    let server = Postgres::new();
    let address = free_address("127.0.0.1");
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url(), "--http", &address]);
    score(&convention.agents[0], "probe.board/a", 0);
    // These are more rows than one step of the count reads. Every third one is a deleted state.
    server.sql(
        "INSERT INTO odeon_states (name, promised, type, state) \
         SELECT 'many/' || key, 1, 'many', CASE WHEN key % 3 > 0 THEN 'four'::bytea END FROM generate_series(1, 4500) AS key",
    );
    let expected = [
        "odeon_states{type=\"probe.board\"} 1\n",
        "odeon_states{type=\"many\"} 3000\n",
        "odeon_state_bytes{type=\"many\"} 12000\n",
    ];
    wait_for("the states to be counted", || {
        let (_, metrics) = http(&address, "GET /metrics", "");
        expected.iter().all(|line| metrics.contains(line)).then_some(())
    });
}

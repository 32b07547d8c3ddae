//! Backups of a cluster that uses Postgres, and the tables of an earlier release.

use super::server::Postgres;
use crate::{
    harness::{Convention, copy_of_data},
    storage::{backups::restore, format_2, format_3, format_4, load, raise, text, value, worker},
};

pub(super) fn with_state(url: &str) -> Vec<&str> {
    [&worker()[..], &["--state", url]].concat()
}

#[test]
#[ignore = "needs Postgres"]
fn a_restore_fills_an_empty_database_and_never_overwrites_states() {
    let server = Postgres::new();
    server.sql("CREATE DATABASE postgres2");
    let used = server.url();
    let empty = format!("{}2", server.url());
    let mut convention = Convention::one(&with_state(&used));
    let agent = &convention.agents[0];
    let backup = convention.agents[0].data.with_extension("backup");
    let large = load::fill(agent, 3);
    raise(agent, "a", 100);
    assert_eq!(agent.json(&["backup", text(&backup)])["states"], large + 1);
    raise(agent, "a", 1);

    assert!(restore(&mut convention, &backup, &["--state", &used], &with_state(&used)).contains("stay as they are"));
    assert_eq!(value(&convention.agents[1], "a"), 101);
    let restored = restore(&mut convention, &backup, &["--state", &empty], &with_state(&empty));
    assert!(restored.contains(&format!("Wrote {} states to", large + 1)), "{restored}");
    assert_eq!(value(&convention.agents[2], "a"), 100);
    load::assert_filled(&convention.agents[2], large);
}

#[test]
#[ignore = "needs Postgres"]
fn the_tables_of_format_2_open() {
    let server = Postgres::new();
    let data = copy_of_data("2");
    server.sql(&std::fs::read_to_string(data.path().join("postgres.sql")).expect("it is there"));
    format_2::assert_complete(&format_2::start(&data.path().join("postgres-h1"), &with_state(&server.url())));
}

#[test]
#[ignore = "needs Postgres"]
fn the_tables_of_format_3_open() {
    let server = Postgres::new();
    let data = copy_of_data("3");
    server.sql(&std::fs::read_to_string(data.path().join("postgres.sql")).expect("it is there"));
    format_3::assert_complete(&format_3::start(&data.path().join("postgres-h1"), &["--state", &server.url()]), 1);
}

#[test]
#[ignore = "needs Postgres"]
fn the_tables_of_format_4_open() {
    let server = Postgres::new();
    let data = copy_of_data("4");
    server.sql(&std::fs::read_to_string(data.path().join("postgres.sql")).expect("it is there"));
    format_4::assert_complete(&format_4::start(&data.path().join("postgres-h1"), &["--state", &server.url()]), 1);
}

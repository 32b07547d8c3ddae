//! States in Postgres. `.ci/long postgres` installs the server and runs these tests.

mod backups;
mod clients;
mod connecting;
mod pooler;
pub(crate) mod server;
mod slow;
mod storing;
mod tables;
mod tls;

use crate::{
    boards::{score, worker},
    harness::{Agent, Convention, executable, wait_for},
    storage::tiers,
    workflows,
};
use server::Postgres;

#[track_caller]
fn doctor_says(agent: &Agent, text: &str) {
    wait_for(text, || agent.odeon(&["doctor"]).out.contains(text).then_some(()));
}

#[test]
#[ignore = "needs Postgres"]
fn states_are_exported_and_imported() {
    let server = Postgres::new();
    let probe = executable("probe");
    crate::storage::failover::export_and_import(&Convention::start(
        3,
        &["--worker", probe.to_str().expect("UTF-8"), "--state", &server.url()],
    ));
}

#[test]
#[ignore = "needs Postgres"]
fn reminders_and_deliveries_survive_kills() {
    let server = Postgres::new();
    workflows::reminders_survive_an_outage(&["--state", &server.url()]);
    let server = Postgres::new();
    workflows::transfers::under_faults(workflows::transfers::SHORT, &["--state", &server.url()]);
}

#[test]
#[ignore = "needs Postgres"]
fn tasks_survive_kills() {
    let server = Postgres::new();
    workflows::tasks::orders_pay_once(600, 2, &["--state", &server.url()]);
}

#[test]
#[ignore = "needs Postgres"]
fn a_failed_first_message_leaves_only_its_key() {
    let server = Postgres::new();
    workflows::tasks::a_failed_first_message_leaves_only_its_key(&["--state", &server.url()]);
}

#[test]
#[ignore = "needs Postgres"]
fn tombstones_are_purged_after_a_day() {
    let server = Postgres::new();
    let convention = workflows::start(1, &["--state", &server.url()]);
    let h1 = &convention.agents[0];
    let raise = |key| h1.ask(&format!("probe.careful/{key}"), "Raise", r#"{"by": 1}"#);
    for key in ["kept", "old", "recent"] {
        raise(key);
    }
    ["probe.careful/old", "probe.careful/recent"].into_iter().for_each(|name| drop(h1.json(&["delete", name])));
    server.sql("UPDATE odeon_states SET saved = saved - 90000 WHERE name <> 'probe.careful/recent'");
    let names = || server.query("SELECT string_agg(name, ' ' ORDER BY name) FROM odeon_states");
    wait_for("the purge", || (names().trim() == "probe.careful/kept probe.careful/recent").then_some(()));
    assert_eq!(raise("old"), raise("new"));
}

#[test]
#[ignore = "needs Postgres"]
fn idle_actors_pass_through_all_tiers() {
    for scenario in [tiers::deactivate_and_wake, tiers::archive_and_find, tiers::deploy_without_an_archived_type] {
        let server = Postgres::new();
        scenario(&["--state", &server.url()]);
    }
}

#[test]
#[ignore = "needs Postgres"]
fn wrong_settings_and_another_conventions_database_are_refused_at_start() {
    let server = Postgres::new();
    let url = server.url();
    let args = ["--worker", &worker(1), "--state", &url];
    let first = Convention::one(&args);
    for board in ["probe.board/other", "probe.board/a"] {
        score(&first.agents[0], board, 0);
    }
    drop(first);
    let key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "data/server.key"];
    server.run("openssl", &[&["req", "-x509", "-subj", "/CN=db", "-out", "data/server.crt"], &key[..]].concat());
    server.set("ssl = on");
    for (url, text) in [
        (url.replace("hush", "wrong"), "Check the user and password"),
        (format!("{url}2"), "createdb"),
        (format!("{url}?sslmode=verify-full"), "certificate"),
        (format!("{url}?sslmode=require"), "odeon state adopt"),
    ] {
        let data = tempfile::tempdir().expect("a folder");
        let ran = Agent::fails("h1", "127.0.0.1", data.path(), &["--bootstrap", "--state", &url]);
        assert!(ran.code == 6 && ran.err.contains(text), "{ran:?}");
    }
    assert_eq!(crate::harness::odeon(&["state", "adopt", &url]).code, 0);
    assert_eq!(score(&Convention::one(&args).agents[0], "probe.board/a", 0)["scores"], 2);
}

#[test]
#[ignore = "needs Postgres"]
fn actors_wait_for_a_database_that_is_down_read_only_rewound_or_without_tables() {
    let server = Postgres::new();
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url()]);
    let agent = &convention.agents[0];
    let board = "probe.board.lazy/a";
    let mut scores = 0;
    let mut survives = |breaks: &dyn Fn(), text: &str, repairs: &dyn Fn()| {
        score(agent, board, 0);
        breaks();
        scores += 2;
        assert_eq!(score(agent, board, 0)["scores"], scores, "the actor must keep running");
        doctor_says(agent, text);
        repairs();
        wait_for("it to be saved", || {
            let shown = agent.odeon(&["state", "show", board]);
            (shown.code == 0 && shown.json()["scores"] == scores).then_some(())
        });
    };
    let adopt = || assert_eq!(agent.odeon(&["state", "adopt", &server.url()]).code, 0);
    let restart = || {
        assert!(agent.odeon(&["status"]).out.contains("UNAVAILABLE"));
        server.start();
    };
    survives(&|| server.crash(), "1 actor of type probe.board.lazy not saved", &restart);
    assert_eq!(agent.json(&["status"])["states"]["available"], true);
    let read_only = |is: bool| server.set(&format!("default_transaction_read_only = {is}"));
    survives(&|| read_only(true), "the server is read-only", &|| read_only(false));
    survives(&|| server.sql("UPDATE odeon_store SET mark = 0"), "was restored to an older point", &adopt);
    survives(&|| server.sql("DROP TABLE odeon_states"), "restore the tables", &adopt);
    // This simulates a load by a newer instance.
    score(agent, "probe.board/b", 0);
    server.sql("UPDATE odeon_states SET promised = 1000");
    let refused = agent.odeon(&["ask", "probe.board/b", "Score", r#"{"player": "ann", "points": 1}"#]);
    assert!(refused.err.contains("a newer instance (epoch 1000)"), "{refused:?}");
}

#[test]
#[ignore = "needs Postgres"]
fn a_build_whose_review_waits_for_the_database_saves_nothing_before_its_verdict() {
    let server = Postgres::new();
    let build = |version| format!("{} account {version}", executable("probe").display());
    let mut convention = Convention::one(&["--worker", &build("first"), "--state", &server.url()]);
    let agent = &mut convention.agents[0];
    agent.ask("probe.account/ann", "Pay", r#"{"cents": 500}"#);
    assert!(agent.stop());
    std::fs::remove_file(agent.data.join("schemas.json")).expect("the schema was recorded");
    server.crash();
    agent.again(&["--worker", &build("renamed"), "--state", &server.url()]);
    wait_for("the review to be postponed", || agent.log().contains("cannot be reviewed yet").then_some(()));
    server.start();
    wait_for("the refusal", || {
        let paid = agent.odeon(&["ask", "probe.account/bob", "Pay", r#"{"cents": 1}"#]);
        assert_ne!(paid.code, 0, "{}", agent.log());
        paid.err.contains("--allow-data-loss").then_some(())
    });
}

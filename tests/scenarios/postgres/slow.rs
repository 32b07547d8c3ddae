//! Failovers, and other cases that mostly wait for the agent's deadlines.

use super::{
    connecting::{agent_with_credentials, worker_variables},
    doctor_says,
    server::Postgres,
};
use crate::{
    boards::{self, Game, score, worker},
    deploying::{deploy, says},
    harness::{Agent, Convention, Ran, odeon, wait_for},
};
use rustix::process::Signal;
use std::thread;

const WAITING_FOR_STANDBY: &str = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

fn try_score(agent: &Agent, board: &str) -> Ran {
    agent.odeon(&["ask", board, "Score", r#"{"player": "ann", "points": 1}"#, "--timeout", "6s"])
}

#[test]
#[ignore = "needs Postgres"]
fn states_outlive_a_host_and_a_server_that_fails_over() {
    let primary = Postgres::new();
    let second = primary.standby();
    let url = format!("postgres://odeon:hush@{},{}/postgres", second.address, primary.address);
    let args = ["--worker", &worker(1), "--state", &url];
    let mut convention = boards::start(&args);
    boards::survive(&mut convention, "kill on Postgres", |convention| boards::kill_fullest(convention, &args));
    let game = Game::begin(&convention, "probe.board", 20, 200);
    primary.crash();
    second.run("pg_ctl", &["-D", "data", "promote"]);
    boards::kill_fullest(&mut convention, &args);
    assert_eq!(game.finish(&convention, "failover of Postgres")["lost"], 0);
    assert!(!convention.agents[0].data.join("states.redb").exists() && !convention.agents[0].log().contains("hush"));
    doctor_says(boards::host(&convention), "Start the agent on h4 with --state");
}

#[test]
#[ignore = "needs Postgres"]
fn the_agent_leaves_a_frozen_primary_for_the_promoted_standby() {
    let primary = Postgres::new();
    let standby = primary.standby();
    let url = format!("postgres://odeon:hush@{},{}/postgres", primary.address, standby.address);
    let convention = Convention::one(&["--worker", &worker(1), "--state", &url]);
    let agent = &convention.agents[0];
    assert_eq!(score(agent, "probe.board/before", 0)["scores"], 1);

    primary.signal(Signal::STOP);
    standby.run("pg_ctl", &["-D", "data", "promote"]);
    wait_for("a save on the standby", || (try_score(agent, "probe.board/after").code == 0).then_some(()));
    assert_eq!(agent.odeon(&["state", "show", "probe.board/before"]).json()["scores"], 1);
}

#[test]
#[ignore = "needs Postgres"]
fn an_absent_synchronous_standby_blocks_only_one_backend() {
    let server = Postgres::new();
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url()]);
    let agent = &convention.agents[0];
    let boards = ["a", "b", "c", "d"].map(|key| format!("probe.board/{key}"));
    score(agent, "probe.board/first", 0);

    server.set("synchronous_standby_names = 'absent'");
    // Each name has its own row, so no row lock holds the later commits back.
    for board in &boards {
        assert_ne!(try_score(agent, board).code, 0, "a save was acknowledged without the standby");
    }
    assert_eq!(server.query(&format!("SELECT count(*) {WAITING_FOR_STANDBY}")), "1");
    doctor_says(agent, "synchronous standby");

    server.set("synchronous_standby_names = ''");
    wait_for("saves to resume", || (try_score(agent, "probe.board/first").code == 0).then_some(()));
}

#[test]
#[ignore = "needs Postgres"]
fn a_commit_whose_wait_for_the_standby_is_cancelled_is_not_acknowledged() {
    let server = Postgres::new();
    let convention = Convention::one(&["--worker", &worker(1), "--state", &server.url()]);
    let agent = &convention.agents[0];
    score(agent, "probe.board/a", 0);

    server.set("synchronous_standby_names = 'absent'");
    thread::scope(|scope| {
        let ask = scope.spawn(|| try_score(agent, "probe.board/a"));
        let mut cancelled = 0;
        wait_for("the ask to finish", || {
            cancelled += server.query(&format!("SELECT pg_cancel_backend(pid) {WAITING_FOR_STANDBY}")).lines().count();
            ask.is_finished().then_some(())
        });
        let asked = ask.join().expect("the thread does not panic");
        assert!(cancelled > 0 && asked.code != 0, "{cancelled} commits were cancelled: {asked:?}");
    });
}

#[test]
#[ignore = "needs Postgres"]
fn taking_over_a_locked_table_times_out_and_is_retried() {
    let server = Postgres::new();
    let args = ["--worker", &worker(1), "--state", &server.url()];
    score(&Convention::one(&args).agents[0], "probe.board/a", 0);
    assert_eq!(odeon(&["state", "adopt", &server.url()]).code, 0);
    server.sql("BEGIN; SELECT FROM odeon_states FOR UPDATE; PREPARE TRANSACTION 'held'");

    let convention = Convention::one(&args);
    let agent = &convention.agents[0];
    doctor_says(agent, "locks odeon_states");
    server.sql("ROLLBACK PREPARED 'held'");
    assert_eq!(score(agent, "probe.board/a", 0)["scores"], 2);
}

#[test]
#[ignore = "needs Postgres"]
fn a_deployment_can_have_credentials_of_its_own() {
    let server = Postgres::new();
    let agent = agent_with_credentials(&server, &[]);
    says(&deploy(&agent, "--env PGPASSWORD=own"), true, "version 1");
    let variables = worker_variables(&agent);
    assert!(variables.iter().any(|variable| variable == "PGPASSWORD=own"));
    assert_eq!(variables.iter().find(|variable| variable.ends_with("=hush")), None);
}

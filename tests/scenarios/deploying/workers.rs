//! New builds that arrive with `--worker`, host by host. `python/tests/test_new_code.py` has every kind of change on one host.

use super::{balance, deploy_account, pay, probe, says};
use crate::harness::{Agent, Convention, wait_for};

fn worker(version: &str) -> String {
    format!("{} account {version}", probe())
}

fn restart(agent: &mut Agent, version: &str, flags: &[&str]) {
    assert!(agent.stop());
    agent.again(&[&["--worker", &*worker(version)], flags].concat());
}

#[track_caller]
fn wait_for_refusal(agent: &Agent) {
    wait_for("the refusal", || {
        let health = agent.odeon(&["health"]);
        assert_ne!(health.code, 0, "{}", agent.log());
        health.err.contains("--allow-data-loss").then_some(())
    });
}

#[test]
fn a_host_with_a_renamed_field_gets_no_actors_while_the_others_serve() {
    let mut convention = Convention::start(3, &["--worker", &worker("first")]);
    let [h1, h2, h3] = &mut convention.agents[..] else { unreachable!() };
    pay(h1, "ann", 500);
    restart(h3, "renamed", &[]);
    wait_for_refusal(h3);
    says(&h3.odeon(&["doctor"]), false, "field `cents` is removed and `balance` is added");
    says(&h1.odeon(&["doctor"]), false, "the build of a worker on h3 is refused");
    says(&h1.odeon(&["--json", "events"]), true, "build_refused");
    says(&h1.odeon(&["move", "probe.account/ann", "h3"]), false, "was not moved");
    assert_eq!(pay(h3, "ann", 1), 501);
    // The corrected build runs beside the old one, and a host can go back.
    for (version, expected) in [("declared", 502), ("first", 503)] {
        restart(h3, version, &[]);
        h3.ready();
        wait_for("the move", || (h3.odeon(&["move", "probe.account/ann", "h3"]).code == 0).then_some(()));
        assert_eq!(pay(h2, "ann", 1), expected);
    }
    // One host accepts a loss for the whole cluster.
    restart(h3, "renamed", &["--allow-data-loss"]);
    h3.ready();
    restart(h2, "renamed", &[]);
    h2.ready();
    says(&h2.odeon(&["doctor"]), false, "field `cents` is removed");
}

#[test]
fn neither_a_damaged_record_nor_a_deploy_lets_a_refused_build_in() {
    let mut convention = Convention::one(&["--worker", &worker("first")]);
    let h1 = &mut convention.agents[0];
    pay(h1, "ann", 500);
    std::fs::write(h1.data.join("schemas.json"), "{\"probe.acc").expect("it is written");
    restart(h1, "renamed", &[]);
    wait_for_refusal(h1);
    says(&deploy_account(h1, "renamed"), false, "field `cents` is removed");
    says(&deploy_account(h1, "declared"), true, "version 1 is running");
    h1.ready();
    assert_eq!(balance(h1, "ann"), 500);
}

#[test]
fn a_first_deploy_onto_stored_states_lists_a_field_that_was_replaced_by_another_type() {
    let mut convention = Convention::one(&["--worker", &worker("notes")]);
    let h1 = &mut convention.agents[0];
    pay(h1, "ann", 500);
    assert!(h1.stop());
    h1.again(&[]);
    h1.ready();
    says(&deploy_account(h1, "visits"), true, "field `notes` is removed and `visits` is added");
    assert_eq!(balance(h1, "ann"), 500);
}

#[test]
fn an_import_is_refused_if_the_current_build_would_reset_a_field() {
    let [from, to] = ["first", "renamed"].map(|version| Convention::one(&["--worker", &worker(version)]));
    let from = &from.agents[0];
    let to = &to.agents[0];
    pay(from, "ann", 500);
    let file = from.data.join("export").display().to_string();
    from.json(&["state", "export", &file]);
    says(&to.odeon(&["state", "import", &file]), false, "probe.account/ann: the current build has no field `cents`");
    to.json(&["state", "import", "--allow-data-loss", &file]);
}

#[test]
fn the_command_that_runs_a_refused_build_fails() {
    let mut convention = Convention::one(&["--worker", &worker("first")]);
    let h1 = &mut convention.agents[0];
    pay(h1, "ann", 500);
    let ran = h1.odeon(&["run", &probe(), "--", "account", "renamed"]);
    assert!(ran.code == 6 && ran.err.contains("field `cents` is removed"), "{ran:?}");
    h1.ready();
    assert_eq!(balance(h1, "ann"), 500);
}

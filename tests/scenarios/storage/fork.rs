//! Two of three voters form a quorum without changes that only the third one still has.

use super::*;
use std::{fs, process::Command};

/// Runs `change` and revokes a token while h3 is down. Then kills the others, and gives h2 its data directory from before that.
fn lose_from_h2(convention: &mut Convention, args: &[&str], change: impl FnOnce(&Agent)) {
    let [h1, h2, h3] = &mut convention.agents[..] else { panic!("there are three hosts") };
    h3.kill();
    h2.kill();
    let copy = h2.data.with_extension("old");
    assert!(Command::new("cp").arg("-a").args([&h2.data, &copy]).status().expect("cp runs").success());
    h2.again(args);
    h2.ready();
    change(h1);
    h1.json(&["token", "revoke", tokens(h1)[0]["id"].as_str().expect("an id")]);
    wait_for("h1 to apply the revocation", || (tokens(h1) == json!([])).then_some(()));
    h1.kill();
    h2.kill();
    fs::remove_dir_all(&h2.data).expect("it is there");
    fs::rename(&copy, &h2.data).expect("it is there");
}

fn tokens(agent: &Agent) -> Value {
    agent.json(&["token", "list"])
}

fn start_h2_and_h3(convention: &mut Convention, args: &[&str]) {
    convention.agents[1..].iter_mut().for_each(|agent| agent.again(args));
    convention.agents[1..].iter_mut().for_each(Agent::ready);
}

#[track_caller]
fn assert_stops(h1: &mut Agent, args: &[&str]) {
    h1.again(args);
    let ended = h1.ends();
    assert!(
        ended.code == 6 && ended.err.contains("history has forked") && ended.err.contains("odeon recover"),
        "{ended:?}"
    );
}

#[test]
fn the_voter_with_the_lost_changes_stops_and_can_be_recovered() {
    let mut convention = three_with_a_counter();
    lose_from_h2(&mut convention, &worker(), |h1| {
        assert_eq!(value(h1, "a"), 100);
        assert_eq!([raise(h1, "a", 1), raise(h1, "b", 500)], [101, 500]);
    });
    start_h2_and_h3(&mut convention, &worker());
    assert_stops(&mut convention.agents[0], &worker());
    assert_stops(&mut convention.agents[0], &worker());

    convention.agents[2].kill();
    convention.restart(2, &worker());
    for other in &convention.agents[1..] {
        let report = other.odeon(&["doctor"]).out;
        assert!(report.contains("`odeon recover` on h1") && !report.contains("evict h1"), "{report}");
    }
    recover_on(&mut convention, 0);
    assert_eq!(["a", "b"].map(|key| value(&convention.agents[0], key)), [101, 500]);
    assert_eq!(tokens(&convention.agents[0]), json!([]));
}

/// A cluster that uses Postgres has no state replicas either.
#[test]
fn a_fork_is_detected_without_replicas_and_after_the_other_log_has_grown_longer() {
    let mut convention = Convention::start(3, &[]);
    lose_from_h2(&mut convention, &[], |_| {});
    start_h2_and_h3(&mut convention, &[]);
    (0..20).for_each(|_| drop(convention.agents[1].json(&["token", "create", "--role", "member"])));
    assert_stops(&mut convention.agents[0], &[]);
    recover_on(&mut convention, 0);
    assert_eq!(tokens(&convention.agents[0]), json!([]));
}

#[test]
fn nothing_forks_if_the_voter_with_the_changes_is_in_the_first_quorum() {
    let mut convention = Convention::start(3, &[]);
    lose_from_h2(&mut convention, &[], |_| {});
    convention.agents[0].again(&[]);
    convention.restart(1, &[]);
    convention.restart(2, &[]);
    for agent in &mut convention.agents {
        agent.ready();
        assert_eq!(tokens(agent), json!([]));
    }
}

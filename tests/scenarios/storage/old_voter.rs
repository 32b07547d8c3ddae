//! The voter of two hosts is started from an old copy of its whole data directory.

use super::*;
use std::{fs, process::Command};

/// Two hosts, of which h1 is stopped and has a data directory in which the counter `a` is 100. On h2 it is 101.
fn two_with_an_old_voter() -> Convention {
    let mut convention = Convention::start(2, &worker());
    raise(&convention.agents[0], "a", 100);
    until_replicated(&convention.agents[0], 2);
    convention.agents.iter_mut().rev().for_each(Agent::kill);
    let data = convention.agents[0].data.clone();
    let copy = convention.agents[0].data.with_extension("old");
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp runs").success());
    convention.agents.iter_mut().for_each(|agent| agent.again(&worker()));
    convention.agents.iter_mut().for_each(Agent::ready);
    until_replicated(&convention.agents[0], 2);
    assert_eq!(value(&convention.agents[0], "a"), 100);
    assert_eq!(raise(&convention.agents[0], "a", 1), 101);
    convention.agents[0].kill();
    fs::remove_dir_all(&data).expect("it is there");
    fs::rename(&copy, &data).expect("it is there");
    convention
}

#[test]
fn the_old_copy_does_not_start_while_its_standby_is_up() {
    let mut convention = two_with_an_old_voter();
    convention.agents[0].again(&worker());
    let ended = convention.agents[0].ends();
    assert!(ended.code == 6 && ended.err.contains("this data directory is an old copy"), "{ended:?}");
    recover_on(&mut convention, 1);
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

#[test]
fn a_standby_that_returns_later_keeps_its_states() {
    let mut convention = two_with_an_old_voter();
    convention.agents[1].kill();
    convention.restart(0, &worker());
    // The voter's log outgrows the standby's, and its save of `a` gets the higher epoch.
    (0..50).for_each(|key| assert_eq!(value(&convention.agents[0], key), 0));
    assert_eq!(raise(&convention.agents[0], "a", 7), 107);
    convention.agents[1].again(&worker());
    let ended = convention.agents[1].ends();
    assert!(ended.code == 6 && ended.err.contains("the only voter was started from an old copy"), "{ended:?}");
    recover_on(&mut convention, 1);
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

//! Hosts leave, are evicted or are drained, and the states stay available.

use super::{load::Load, *};
use std::fs;

#[test]
fn the_first_of_two_hosts_hands_its_states_over_and_the_last_one_is_refused() {
    let mut convention = Convention::start(2, &worker());
    (0..4).for_each(|key| assert_eq!(raise(&convention.agents[0], key, 10 + key), 10 + key));
    convention.agents[0].json(&["leave"]);
    assert_eq!(convention.agents[0].ends().code, 0);
    let last = &mut convention.agents[1];
    (0..4).for_each(|key| assert_eq!(value(last, key), 10 + key));

    let refused = last.odeon(&["leave"]);
    assert!(refused.code == 6 && refused.err.contains("--force"), "{refused:?}");
    assert_eq!(raise(last, 0, 1), 11);
    last.json(&["leave", "--force"]);
    assert!(last.ends().code == 0 && last.data.join("states.redb").exists());
}

#[test]
fn a_host_can_be_switched_off_as_soon_as_its_removal_has_returned() {
    for (hosts, removed, asked, command) in
        [(2, 0, 0, &["leave"][..]), (2, 0, 1, &["evict", "h1"]), (3, 1, 1, &["leave"]), (3, 1, 0, &["evict", "h2"])]
    {
        let mut convention = Convention::start(hosts, &worker());
        raise(&convention.agents[0], "a", 5);
        until_replicated(&convention.agents[0], hosts.into());
        // The removed host's vote is needed until it has moved.
        convention.agents[2..].iter_mut().for_each(Agent::kill);
        convention.agents[asked].json(command);
        convention.agents[removed].kill();
        assert_eq!(value(&convention.agents[1 - removed], "a"), 5, "{command:?} of {hosts} hosts");
    }
}

#[test]
fn hosts_that_leave_when_they_are_stopped_take_no_states_with_them() {
    let mut convention = Convention::start(3, &[&worker()[..], &["--leave-on-stop"]].concat());
    raise(&convention.agents[0], "a", 5);
    assert!(convention.agents[0].stop() && convention.agents[1].stop());
    assert_eq!(value(&convention.agents[2], "a"), 5);
    assert!(convention.agents[2].stop());
    convention.restart(2, &worker());
    assert_eq!(value(&convention.agents[2], "a"), 5, "the last host stayed a member");
}

#[test]
fn a_new_replica_keeps_the_states_when_the_original_host_dies_during_the_move() {
    let mut convention = Convention::one(&worker());
    raise(&convention.agents[0], "a", 101);
    let token = convention.token("voter");
    convention.spawn(&token, &worker());
    // A folder in the place of its file keeps h3 from being filled.
    let obstacle = convention.next_place().2.join("states.redb");
    fs::create_dir_all(&obstacle).expect("a folder");
    convention.spawn(&token, &worker());
    convention.agents[1].ready();
    wait_for("h2 to have read the states and h3 to vote", || {
        let has_read = convention.agents[1].log().contains("states were read from another host");
        let status = convention.agents[1].json(&["status"]);
        let wants_h3 = ["hosts", "moving_to"].iter().any(|set| status["states"][set].to_string().contains("h3"));
        (has_read && wants_h3).then_some(())
    });
    convention.agents[0].kill();
    let evict = || convention.agents[1].odeon(&["evict", "h1"]);
    wait_for("the eviction to be refused", || evict().err.contains("too few complete replicas are up").then_some(()));
    fs::remove_dir(&obstacle).expect("it is there");
    wait_for("h1 to be evicted", || (evict().code == 0).then_some(()));
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

#[test]
fn both_survivors_of_an_eviction_keep_the_states() {
    let mut convention = three_with_a_counter();
    convention.agents[2].kill();
    convention.agents[0].json(&["evict", "h3"]);
    // The counter may have run on h3. A message that is sent before it has restarted is reported as lost.
    assert_eq!(value(&convention.agents[0], "a"), 100);
    assert_eq!(raise(&convention.agents[0], "a", 1), 101);
    let token = convention.token("voter");
    convention.spawn(&token, &worker());
    wait_for("h4 to join", || convention.agents[3].log().contains("admitted to the cluster").then_some(()));
    recover_on(&mut convention, 1);
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

#[test]
fn the_second_of_two_hosts_has_every_save_and_its_death_does_not_stop_saves() {
    let mut convention = Convention::start(2, &worker());
    let load = Load::start(&convention.agents[0]);
    until_replicated(&convention.agents[0], 2);
    let status = convention.agents[1].json(&["status"]);
    assert_eq!((&status["states"]["may_lose"], &status["failover"]), (&json!(1), &json!(false)));
    convention.agents[1].kill();
    load.continues();
    assert_eq!(states(&convention.agents[0])["may_lose"], 0);

    convention.agents[1].again(&worker());
    kill_the_voter_of_a_pair(&mut convention, &load);
    let acknowledged = load.acknowledged();
    drop(load);
    let printed = recover_on(&mut convention, 1);
    load::assert_at_least(&convention.agents[1], acknowledged);
    assert!(printed.contains("It acknowledged every save"), "{printed}\n{}", convention.agents[0].log());
}

/// Kills h1 under load, at a moment when h2 is its second replica.
///
/// If h2 stalls for a second, as it can on an overloaded machine, h1 continues without it by design. Its log shows whether it did.
fn kill_the_voter_of_a_pair(convention: &mut Convention, load: &Load) {
    let voter = &mut convention.agents[0];
    for _ in 0..3 {
        until_replicated(voter, 2);
        load.continues();
        voter.kill();
        let log = voter.log();
        let last_move = log.lines().rfind(|line| line.contains("moving the state replicas")).expect("h1 logs moves");
        if last_move.contains("h2") {
            return;
        }
        voter.again(&worker());
        voter.ready();
    }
    panic!("h1 keeps dropping its second replica:\n{}", voter.log());
}

#[test]
fn a_host_is_not_drained_while_its_actors_would_lose_changes() {
    let convention = Convention::start(2, &worker());
    let agent = &convention.agents[0];
    let name = "probe.saved/large";
    agent.ask(name, "Fill", r#"{"bytes": 2000000}"#);
    let host = agent.ask(name, "Look", "")["host"].as_str().expect("a name").to_owned();
    let holder = convention.agents.iter().find(|agent| agent.name == host).expect("its host");
    wait_for("the failed save to be noticed", || holder.odeon(&["doctor"]).out.contains("not saved").then_some(()));
    let other = if host == "h1" { "h2" } else { "h1" };
    for command in [&["drain", &host, "--timeout", "1s"][..], &["move", name, other], &["leave"]] {
        let refused = holder.odeon(command);
        assert!(refused.code == 6 && refused.err.contains("cannot be saved"), "{command:?}: {refused:?}");
    }
    assert_eq!(agent.ask(name, "Look", "")["host"], host.as_str());
    let forced = agent.odeon(&["drain", &host, "--timeout", "1s", "--force"]);
    assert!(forced.code == 0 && forced.out.contains("will lose changes"), "{forced:?}");
}

//! Replicas miss saves or lose data. They repair themselves, and the status says so.

use super::*;
use crate::harness::{free_address, http};
use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

#[test]
fn a_restarted_replica_catches_up_and_is_enough_for_a_recovery() {
    let mut convention = three_with_a_counter();
    assert!(convention.agents[2].stop());
    (0..20).for_each(|key| drop(raise(&convention.agents[0], key, 50)));
    // Clients retry a replica for a while. These hosts forget those saves when they restart.
    for index in [0, 1] {
        (0..20).for_each(|key| assert_eq!(convention.agents[index].odeon(&["stop", &counter(key)]).code, 0));
    }
    wait_for("the counters to be dormant", || {
        let names = convention.agents[0].json(&["names"]);
        (names.as_array()?.iter().filter(|name| name["state"] == "dormant").count() >= 20).then_some(())
    });
    convention.agents.iter_mut().for_each(Agent::kill);
    convention.agents.iter_mut().for_each(|agent| agent.again(&worker()));
    convention.agents.iter_mut().for_each(Agent::ready);
    until_replicated(&convention.agents[0], 3);
    let explained = recover_on(&mut convention, 2);
    (0..20).for_each(|key| assert_eq!(value(&convention.agents[2], key), 50));
    assert!(explained.contains("a complete replica with 21 states, the newest saved"), "{explained}");
}

#[test]
fn an_old_copy_of_a_data_directory_is_detected_and_repaired() {
    let mut convention = three_with_a_counter();
    let data = convention.agents[1].data.clone();
    let copy = convention.agents[1].data.with_extension("old");
    assert!(convention.agents[1].stop());
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp runs").success());
    convention.restart(1, &worker());
    // Only h1 and h2 have this save.
    assert!(convention.agents[2].stop());
    wait_for("the counter to answer", || (value(&convention.agents[0], "a") == 100).then_some(()));
    assert_eq!(raise(&convention.agents[0], "a", 1), 101);
    convention.agents[..2].iter_mut().for_each(Agent::kill);

    fs::remove_dir_all(&data).expect("it is there");
    fs::rename(&copy, &data).expect("it is there");
    convention.agents.iter_mut().for_each(|agent| agent.again(&worker()));
    convention.agents.iter_mut().for_each(Agent::ready);
    assert!(convention.agents[1].log().contains("its files are an old copy"), "{}", convention.agents[1].log());
    convention.agents[0].kill();
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

#[test]
fn a_follower_starts_from_an_old_copy_while_its_leader_runs() {
    let mut convention = three_with_a_counter();
    let data = convention.agents[2].data.clone();
    let copy = convention.agents[2].data.with_extension("old");
    assert!(convention.agents[2].stop());
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp runs").success());
    convention.restart(2, &worker());
    assert_eq!(raise(&convention.agents[0], "a", 1), 101);
    assert!(convention.agents[2].stop());
    fs::remove_dir_all(&data).expect("it is there");
    fs::rename(&copy, &data).expect("it is there");
    convention.restart(2, &worker());
    until_replicated(&convention.agents[0], 3);
    convention.agents[0].kill();
    assert_eq!(value(&convention.agents[2], "a"), 101);
}

#[test]
fn every_host_reports_a_dead_replica_and_no_command_waits_for_it() {
    let mut convention = three_with_a_counter();
    let token = convention.token("member");
    let address = free_address("127.0.0.1");
    convention.spawn(&token, &["--http", &address]).ready();
    convention.agents[2].kill();
    let member = &convention.agents[3];
    wait_for("h3 to be down", || (member.json(&["status"])["up"] == 3).then_some(()));
    let states = states(member);
    assert_eq!(states["may_lose"], 0, "{states}");
    let dead =
        states["replicas"].as_array().and_then(|replicas| replicas.iter().find(|replica| replica["host"] == "h3"));
    assert_eq!(dead.map(|dead| (&dead["up"], &dead["complete"])), Some((&json!(false), &json!(false))));
    assert!(member.odeon(&["status"]).out.contains("no further host may be lost"));
    assert!(member.odeon(&["doctor"]).out.contains("LOOK  replica             h3 does not respond"));
    let metrics = http(&address, "GET /metrics", "").1;
    for line in ["odeon_states_may_lose 0", "odeon_states_available 1", r#"odeon_state_replica_up{host="h3"} 0"#] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
}

#[test]
fn lists_do_not_wait_for_the_timeout_of_a_dead_host() {
    /// The commands take milliseconds, and the timeout is five seconds for each page.
    const TIMEOUT: Duration = Duration::from_secs(4);
    let mut convention = three_with_a_counter();
    convention.agents[2].kill();
    let agent = &convention.agents[0];
    wait_for("h3 to be down", || (agent.json(&["status"])["up"] == 2).then_some(()));
    for command in [&["state", "list"][..], &["state", "export", "-"], &["actors"]] {
        let began = Instant::now();
        assert_eq!(agent.odeon(command).code, 0);
        assert!(began.elapsed() < TIMEOUT, "{command:?} took {:?}", began.elapsed());
    }
}

#[test]
fn a_host_is_ready_only_after_its_lost_replica_was_refilled() {
    let mut convention = three_with_a_counter();
    let large = load::fill(&convention.agents[0], 10);
    for index in [1, 2, 0] {
        convention.agents[index].kill();
        let file = convention.agents[index].data.join("states.redb");
        match index {
            1 => fs::write(file, vec![7; 10_000]).expect("it is written"),
            _ => fs::remove_file(file).expect("it is there"),
        }
        convention.restart(index, &worker());
    }
    load::assert_filled(&convention.agents[0], large);
    assert!(convention.agents[1].data.join("damaged-states.redb").exists());
}

#[test]
fn an_adoption_keeps_the_last_complete_replica_after_the_others_were_wiped() {
    let mut convention = three_with_a_counter();
    convention.agents[1..].iter_mut().for_each(Agent::kill);
    for agent in &mut convention.agents[1..] {
        fs::remove_file(agent.data.join("states.redb")).expect("it is there");
        agent.again(&worker());
    }
    let first = &convention.agents[0];
    let second = &convention.agents[1];
    wait_for("doctor to explain", || first.odeon(&["doctor"]).out.contains("`odeon state adopt h1`").then_some(()));
    wait_for("h2 to know", || second.odeon(&["health"]).err.contains("has lost data").then_some(()));
    assert!(second.odeon(&["status"]).out.contains("UNAVAILABLE"));
    assert_eq!(first.odeon(&["leave"]).code, 6);
    // The wiped replica gets the states of the others first.
    assert_eq!(second.json(&["state", "adopt", "h2"])["states"], 1);
    assert_eq!(value(second, "a"), 100);
    until_replicated(first, 3);
    assert_eq!(second.json(&["state", "adopt", "h1"])["changed"], false);
}

#[test]
fn an_adoption_keeps_a_save_that_only_a_damaged_replica_has() {
    let mut convention = three_with_a_counter();
    assert!(convention.agents[1].stop());
    wait_for("the counter to answer", || (value(&convention.agents[0], "a") == 100).then_some(()));
    assert_eq!(raise(&convention.agents[0], "a", 1), 101);
    let [wiped, _, old] = [0, 1, 2].map(|index| convention.agents[index].data.join("states.redb"));
    assert!(convention.agents[2].stop());
    let copy = fs::read(&old).expect("it is there");
    convention.restart(2, &worker());
    convention.agents.iter_mut().for_each(Agent::kill);
    fs::remove_file(wiped).expect("it is there");
    fs::write(old, copy).expect("it is written");
    let files = fs::read_dir(&convention.agents[2].data).expect("a folder").flatten();
    for log in files.filter(|file| file.file_name().to_string_lossy().starts_with("states-")) {
        fs::remove_file(log.path()).expect("it is there");
    }

    convention.agents.iter_mut().for_each(|agent| agent.again(&worker()));
    let agent = &convention.agents[1];
    let advice = "Put their files back, restore a backup, or continue with the 1 state on h2";
    wait_for("doctor to explain", || agent.odeon(&["doctor"]).out.contains(advice).then_some(()));
    assert_eq!(agent.json(&["state", "adopt", "h2"])["changed"], true);
    assert_eq!(value(agent, "a"), 101);
}

#[test]
fn a_single_host_that_lost_its_states_does_not_start_its_actors_empty() {
    let mut convention = Convention::one(&worker());
    let agent = &mut convention.agents[0];
    raise(agent, "a", 100);
    assert!(agent.stop());
    let file = agent.data.join("states.redb");
    let aside = agent.data.join("aside");
    fs::rename(&file, &aside).expect("it is there");
    agent.again(&worker());
    wait_for("the loss to be reported", || agent.odeon(&["health"]).err.contains("has lost data").then_some(()));
    assert_ne!(agent.odeon(&["ask", &counter("a"), "Look", "--timeout", "1s"]).code, 0);
    assert!(agent.stop());
    fs::rename(&aside, &file).expect("it is there");
    agent.again(&worker());
    assert_eq!(value(agent, "a"), 100);
}

#[test]
fn failover_is_reported_only_once_the_states_are_replicated() {
    let mut convention = Convention::one(&worker());
    let large = load::fill(&convention.agents[0], 20);
    let token = convention.token("voter");
    (0..2).for_each(|_| _ = convention.spawn(&token, &worker()));
    wait_for("failover", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
    convention.agents[0].kill();
    load::assert_filled(&convention.agents[1], large);
}

#[test]
fn the_first_durable_actor_starts_while_a_voter_is_down() {
    let mut convention = Convention::start(3, &worker());
    wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
    assert!(convention.agents[2].stop());
    assert_eq!(raise(&convention.agents[0], "a", 3), 3);
    convention.restart(2, &worker());
    until_replicated(&convention.agents[0], 3);
}

#[test]
fn many_large_actors_wake_at_once() {
    let mut convention = Convention::start(3, &[]);
    let token = convention.token("member");
    convention.spawn(&token, &worker()).ready();
    let agent = &convention.agents[3];
    let large = load::fill(agent, 50);
    (0..large).for_each(|key| assert_eq!(agent.odeon(&["stop", &counter(format!("large{key}"))]).code, 0));
    wait_for("them to be dormant", || {
        agent.json(&["names"]).as_array()?.iter().all(|name| name["state"] == "dormant").then_some(())
    });
    let replies = std::thread::scope(|scope| {
        let waking = scope.spawn(|| load::ask_large(agent, large, large, "Raise", r#"{"by": 0}"#));
        assert_eq!(raise(agent, "small", 1), 1);
        waking.join().expect("no panic")
    });
    assert!(replies.iter().all(|reply| reply.as_deref() == Ok("7")), "{replies:?}");
}

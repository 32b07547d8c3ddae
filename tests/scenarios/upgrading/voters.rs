//! A host migrates the data of an earlier release only when a majority of the voters are upgraded.

use super::{is_marked, until_it_awaits_voters};
use crate::{
    harness::{Agent, copy_of_data, free_address, http, odeon, wait_for},
    storage::{format_4::assert_has_deployment, text, until_replicated},
};
use std::{fs, net::TcpStream};

#[test]
fn a_killed_cluster_waits_for_its_second_voter_and_then_opens_whole() {
    let data = copy_of_data("4");
    let addresses = ["127.0.9.4", "127.0.9.5", "127.0.9.6"].map(free_address);
    let spawn = |number: usize, args: &[&str]| {
        let name = format!("h{number}");
        let joins = addresses.iter().flat_map(|address| ["--join", address]);
        let args = Vec::from_iter(joins.chain(args.iter().copied()));
        Agent::spawn_at(&name, &addresses[number - 1], &data.path().join("three").join(&name), &args)
    };
    let replica = || fs::read(data.path().join("three/h1/states.redb")).expect("it is there");
    let before = replica();
    let port = free_address("127.0.9.4");
    let mut h1 = spawn(1, &["--http", &port]);
    until_it_awaits_voters(&h1, &addresses[1]);
    wait_for("the HTTP port", || TcpStream::connect(&port).ok());
    assert_eq!(http(&port, "GET /healthz", "").0, 200);
    let (status, body) = http(&port, "GET /readyz", "");
    assert!(status == 503 && body.contains("a majority of the voters"), "{status}: {body}");
    assert!(h1.stop(), "{}", h1.log());
    assert!(!is_marked(&h1) && replica() == before);

    let mut agents = vec![spawn(1, &[]), spawn(2, &[])];
    agents.iter_mut().for_each(Agent::ready);
    agents.push(spawn(3, &[]));
    agents[2].ready();
    assert!(agents.iter().all(is_marked));
    until_replicated(&agents[0], 3);
    assert_has_deployment(&agents[2], 2);
}

#[test]
fn a_recovery_does_not_wait_for_the_lost_voters() {
    let data = copy_of_data("4");
    let survivor = data.path().join("three/h2");
    let recovered = odeon(&["recover", "--yes", "--data", text(&survivor)]);
    assert_eq!(recovered.code, 0, "{recovered:?}");
    let mut agent = Agent::spawn_at("h2", &free_address("127.0.9.7"), &survivor, &[]);
    assert!(is_marked(&agent));
    agent.ready();
    assert_has_deployment(&agent, 2);
}

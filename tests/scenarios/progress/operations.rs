//! Deployments, removals of hosts and new troupes (pools) leave no work behind.

use super::*;
use odeon::{Address, client::Admin};
use std::{fs, time::Duration};
use tokio::task::JoinSet;

/// The host has no record of the failure, because the worker that had it was not deployed.
#[test]
fn a_delivery_that_was_poisoned_before_does_not_fail_a_deploy() {
    let probe = executable("probe");
    let convention = Convention::one(&["--worker", &format!("{} pressure", text(&probe))]);
    let h1 = &convention.agents[0];
    let flaw = convention.agents[0].data.join("flaw");
    fs::write(&flaw, "").unwrap();
    fan(h1, "poisoner", &json!({ "count": 1, "route": [hub("victim")], "poison": flaw }));
    wait_for("the delivery to be stuck", || h1.json(&["deliveries", "--stuck"]).get(0).map(drop));
    h1.json(&["deploy", "pressure", text(&probe), "--trial", "5s", "--", "pressure"]);
    fs::remove_file(flaw).unwrap();
    until_tally(h1, "victim", "arrived", 1);
}

#[test]
fn dormant_actors_that_are_pinned_to_a_removed_host_are_named() {
    let mut convention = start();
    let [h1, h2, _] = &convention.agents[..] else { panic!("three agents") };
    for (host, agent, removal) in [("h3", h1, &["evict", "h3"][..]), ("h2", h2, &["leave"])] {
        let name = format!("pinned-to-{host}");
        h1.json(&["create", "probe.saver", "--name", &name, "--on", host]);
        h1.ask(&name, "Pad", r#"{"bytes": 1}"#);
        h1.json(&["stop", &name]);
        assert!(h1.odeon(&["drain", host, "--dry-run"]).out.contains(&name));
        let removed = agent.odeon(removal);
        assert!(removed.code == 0 && removed.err.contains(&name), "{removed:?}");
        wait_for("doctor to name the actor", || h1.odeon(&["doctor"]).out.contains(&name).then_some(()));
        h1.json(&["delete", &name]);
        wait_for("the problem to end", || (!h1.odeon(&["status"]).out.contains(&name)).then_some(()));
    }
    convention.agents[1..].iter_mut().for_each(assert_vote_has_moved);
}

#[test]
fn creating_a_dormant_actor_again_unpins_it_and_loses_no_delivery() {
    let convention = start();
    let h1 = &convention.agents[0];
    let name = hub("pinned");
    h1.json(&["create", "probe.hub", "--name", &name, "--on", "h3"]);
    h1.ask(&name, "Toil", r#"{"millis": 0}"#);
    h1.json(&["stop", &name]);
    convention.agents[2].json(&["leave"]);
    fan(h1, "sender", &json!({ "count": 2, "route": [name] }));
    wait_for("the delivery to fail", || (h1.json(&["deliveries"])[0]["failures"].as_u64() > Some(0)).then_some(()));
    h1.json(&["create", "probe.hub", "--name", &name]);
    until_tally(h1, "pinned", "arrived", 2);
    until_tally(h1, "pinned", "toiled", 1);
}

#[test]
fn stopping_an_actor_that_waits_for_a_host_reports_that_nothing_was_stopped() {
    let mut convention = start();
    convention.agents[0].json(&["create", "probe.saver", "--name", "pinned", "--on", "h3"]);
    convention.agents[0].ask("pinned", "Pad", r#"{"bytes": 1}"#);
    convention.agents[2].kill();
    let h1 = &convention.agents[0];
    wait_for("the actor to lose its host", || h1.odeon(&["names"]).out.contains("unplaced").then_some(()));
    for command in [&["stop", "pinned"][..], &["stop", "pinned", "--kill"]] {
        let stopped = h1.odeon(command);
        assert!(stopped.code == 0 && stopped.err.contains("nothing was stopped"), "{stopped:?}");
        assert_eq!(h1.json(command), json!({ "stopping": "pinned", "unplaced": true }));
    }
}

#[track_caller]
fn assert_vote_has_moved(agent: &mut Agent) {
    let log = agent.ends().err;
    assert!(!log.contains("this host's vote"), "{log}");
}

#[test]
fn an_evicted_voter_learns_that_it_was_replaced() {
    let mut convention = Convention::start(3, &[]);
    for evicted in 0..4 {
        let address = convention.agents[evicted + 1].quic.clone();
        let token = convention.agents[evicted].odeon(&["token", "create", "--role", "voter"]);
        let (name, quic, data) = convention.next_place();
        convention.agents.push(Agent::spawn_at(
            &name,
            &quic,
            &data,
            &["--join", &address, "--token", token.out.trim()],
        ));
        convention.agents[evicted + 3].ready();
        convention.agents[evicted + 1].json(&["evict", &convention.agents[evicted].name]);
        assert_vote_has_moved(&mut convention.agents[evicted]);
    }
}

/// Most of these troupes are kept by another host than the sender's, and some by the same.
#[tokio::test]
async fn a_burst_that_creates_a_troupe_is_spread_over_its_members() {
    let convention = start();
    let admin = Admin::connect(&convention.agents[0].data.join("agent.sock")).await.unwrap();
    for key in 0..9 {
        let ask = |_| {
            let admin = admin.clone();
            let crew = Address::named(format!("probe.crew/{key}"), true);
            async move { admin.ask_json(&crew, "Roll", "", Duration::from_secs(20)).await.unwrap() }
        };
        let rolls = JoinSet::from_iter((0..16).map(ask)).join_all().await;
        assert!(rolls.iter().filter(|roll| **roll == "1").count() > 2, "troupe {key}: {rolls:?}");
    }
}

//! Isolates a host from all others. Its anonymous actors keep running, and its named actors fail over. Also tests a flapping link.

use crate::{
    figures, full,
    harness::{Agent, wait_for, wait_within},
    world::{World, pass, pass_until, worker},
};
use serde_json::Value;
use std::time::{Duration, Instant};

/// Long enough for the lease to expire, its names to be lost, and workers that do not pause to be killed.
const SHORT: Duration = Duration::from_secs(8);
/// The timeout for the host to be declared dead. That happens 30 s after it fell silent, or after the last election
/// since then.
const DEATH_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a flapping link is down, and how long it is up.
const FLAP: Duration = Duration::from_secs(2);
/// The number of flaps. Together they take longer than declaring a silent host dead.
const FLAPS: u32 = 10;

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn an_isolated_host_keeps_its_anonymous_actors_and_its_names_move() {
    let world = World::start();
    let isolated = world.receiver();
    let other = world.sender();
    let nameless = world.create(isolated, "probe.counter", None);
    let named = name_on(isolated);
    for actor in [&nameless, &named] {
        assert_eq!(isolated.odeon(&["tell", actor, "Add", r#"{"by": 3}"#]).code, 0);
    }
    let before = get(isolated, &named).expect("it answers");
    assert_eq!((&before["value"], &before["host"]), (&3.into(), &isolated.name.as_str().into()));
    let pid = worker(isolated);
    let boot = boot(other, isolated);

    let began = Instant::now();
    let isolation = world.isolate();
    let elsewhere = wait_for("the name to live elsewhere", || {
        get(other, &named).filter(|now| now["epoch"].as_u64() > before["epoch"].as_u64())
    });
    let moved = began.elapsed();
    assert_ne!(elsewhere["host"], isolated.name, "{elsewhere}");
    assert_eq!(get(isolated, &nameless).expect("it answers")["value"], 3);
    let refused = isolated.odeon(&["create", "probe.counter", "--name", "probe.counter/refused"]);
    assert!(refused.code != 0 && refused.err.contains("cannot reach a quorum of voters"), "{refused:?}");
    pass_until(began + SHORT);
    isolation.heal();
    let reconnected = Instant::now();

    let healed = wait_for("the name to be found from the host that was isolated", || get(isolated, &named));
    let found = reconnected.elapsed();
    assert_eq!((&healed["host"], &healed["epoch"]), (&elsewhere["host"], &elsewhere["epoch"]));
    let nameless_from_outside = wait_for("the nameless actor to be reached", || get(other, &nameless));
    assert_eq!(nameless_from_outside["value"], 3);
    let again = wait_for("the host to take names again", || {
        let ran = isolated.odeon(&[
            "--json",
            "create",
            "probe.counter",
            "--name",
            "probe.counter/again",
            "--on",
            &isolated.name,
        ]);
        (ran.code == 0).then(|| ran.json())
    });
    assert_eq!(again["host"], isolated.name);
    assert_eq!((worker(isolated), self::boot(other, isolated)), (pid, boot), "nothing was restarted");
    figures(&format!(
        "isolated for {SHORT:?}: the name lives elsewhere after {moved:.2?}, is found after reconnecting within \
         {found:.2?}; the worker and the nameless actors live on"
    ));
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_host_that_was_isolated_for_long_rejoins_as_a_new_incarnation() {
    if !full() {
        return figures("a host that is given up: in the full form only, for the time that it takes");
    }
    let world = World::start();
    let isolated = world.receiver();
    let other = world.sender();
    let nameless = world.create(isolated, "probe.counter", None);
    let before = boot(other, isolated);
    let began = Instant::now();
    let isolation = world.isolate();
    wait_within(DEATH_TIMEOUT, "the host to be given up", || {
        // Only the current leader logs this.
        [0, 2].into_iter().any(|host: usize| world.agents[host].log().contains("host declared dead")).then_some(())
    });
    let given_up = began.elapsed();
    assert_eq!(get(isolated, &nameless).expect("it answers")["value"], 0, "it does not know yet that it was given up");
    isolation.heal();
    let reconnected = Instant::now();
    wait_for("a new start", || (boot(other, isolated) != before).then_some(()));
    let again = wait_for("the host to take names again", || {
        let ran = isolated.odeon(&[
            "--json",
            "create",
            "probe.counter",
            "--name",
            "probe.counter/again",
            "--on",
            &isolated.name,
        ]);
        (ran.code == 0).then(|| ran.json())
    });
    let took = reconnected.elapsed();
    assert_eq!(again["host"], isolated.name);
    let log = isolated.log();
    for line in [
        "stopping the agent: the cluster declared this agent dead because it was unreachable for too long",
        "restarting as a new incarnation",
    ] {
        assert!(log.contains(line), "{line:?} is missing in its log:\n{log}");
    }
    assert!(get(other, &nameless).is_none(), "its actors ended with the start that was given up");
    figures(&format!("isolated, given up after {given_up:.2?}: takes names again {took:.2?} after reconnecting"));
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_link_that_flaps_evicts_no_host() {
    let world = World::start();
    let before = incarnations(&world);
    let workers = world.agents.iter().map(worker).collect::<Vec<u64>>();
    for _ in 0..FLAPS {
        // The link to the leader flaps, because the leader declares hosts dead.
        let cut = world.network.cut(&[(1, 2)]);
        pass(FLAP);
        assert!(cut.dropped(1) > 0 && cut.dropped(2) > 0, "they did not speak to each other");
        cut.heal();
        pass(FLAP);
    }
    assert_eq!(incarnations(&world), before, "a host was given up");
    assert_eq!(world.agents.iter().map(worker).collect::<Vec<u64>>(), workers, "a worker was killed");
}

/// Returns a name whose holder runs on this host, but may run anywhere.
fn name_on(host: &Agent) -> String {
    let names = (0..30).map(|number| format!("probe.counter/{number}"));
    let lives_there = |name: &String| {
        let made = host.odeon(&["--json", "create", "probe.counter", "--name", name]).json();
        made["host"] == host.name
    };
    names.into_iter().find(lives_there).expect("one of thirty is placed there")
}

/// Returns a counter's reply, if it arrives soon.
fn get(from: &Agent, target: &str) -> Option<Value> {
    let ran = from.odeon(&["ask", target, "Get", "--timeout", "2s"]);
    (ran.code == 0).then(|| ran.json())
}

/// Returns the incarnations of all hosts as each host knows them, once it sees all hosts as up.
fn incarnations(world: &World) -> Vec<Vec<Value>> {
    let known = |from: &Agent| {
        wait_for("every host to be up", || {
            let hosts = from.json(&["hosts"]);
            let up = hosts.as_array()?.iter().filter(|host| host["state"] == "up");
            let incarnations: Vec<Value> = up.map(|host| host["boot"].clone()).collect();
            (incarnations.len() == world.agents.len()).then_some(incarnations)
        })
    };
    world.agents.iter().map(known).collect()
}

/// Returns the incarnation of a host, as another host knows it.
fn boot(from: &Agent, of: &Agent) -> String {
    let hosts = from.json(&["hosts"]);
    let host = hosts.as_array().and_then(|hosts| hosts.iter().find(|host| host["name"] == of.name.as_str()));
    host.and_then(|host| host["boot"].as_str()).expect("the host has a start").to_owned()
}

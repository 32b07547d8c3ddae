//! Tests `odeon doctor` behind a firewall, on a blocked link and behind NAT. Also tests hosts that cannot determine their own public
//! address.

use crate::{
    harness::{Agent, wait_for},
    network::{HOSTS, INSIDE, address},
    world::World,
};
use serde_json::{Value, json};

/// Returns the problem that `odeon doctor` reports on `host` for the check named `what`, if any.
fn wrong(host: &Agent, what: &str) -> Option<String> {
    let ran = host.odeon(&["--json", "doctor"]);
    let findings: Value = serde_json::from_str(&ran.out).unwrap_or_else(|error| panic!("{error}: {ran:?}"));
    let findings = findings.as_array().expect("a list");
    let wrong: Vec<&Value> = findings.iter().filter(|finding| finding["ok"] == false).collect();
    assert_eq!(ran.code, i32::from(!wrong.is_empty()), "{ran:?}");
    wrong
        .iter()
        .find(|finding| finding["what"] == what)
        .map(|finding| finding["text"].as_str().expect("a text").to_owned())
}

#[track_caller]
fn is_well(host: &Agent) {
    wait_for("nothing of the network to be wrong", || {
        ["host", "udp", "advertised address"].iter().all(|what| wrong(host, what).is_none()).then_some(())
    });
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_firewall_is_reported_although_established_connections_work() {
    let world = World::start();
    is_well(world.sender());
    let wall = world.wall_in();
    let text = wait_for("the wall to be seen", || wrong(world.sender(), "advertised address"));
    let parts = ["not reachable at 10.77.0.1:7400 (", "h2 dialled", "h3 dialled", "Allow incoming UDP"];
    assert_eq!(parts.iter().find(|part| !text.contains(**part)), None, "{text}");
    // Traffic on the established connections still passes, so only the doctor can notice the firewall.
    wait_for("the others to answer all the same", || wrong(world.sender(), "udp").is_none().then_some(()));
    is_well(world.receiver());
    wall.heal();
    is_well(world.sender());
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_blocked_path_is_reported_at_both_ends() {
    let world = World::start();
    is_well(world.sender());
    let cut = world.part();
    for (host, other) in [(world.sender(), "h2 at 10.77.0.2:7400"), (world.receiver(), "h1 at 10.77.0.1:7400")] {
        let text = wait_for("the block to be seen", || wrong(host, "udp"));
        let parts = [other, "reported as up", "UDP is blocked between the two hosts"];
        assert_eq!(parts.iter().find(|part| !text.contains(**part)), None, "{text}");
    }
    let third = &world.agents[2];
    is_well(third);
    // The third host reaches both others, but still reports the problem.
    let links = |of: &Value| of["missing_links"].as_array().map_or(0, Vec::len);
    wait_for("both ends to be known to the third", || (links(&third.json(&["status"])) == 2).then_some(()));
    assert!(wrong(third, "links").is_some_and(|text| text.contains("h1 cannot reach h2")));
    let hosts = third.json(&["hosts"]);
    assert_eq!((&hosts[0]["unreached"], &hosts[1]["unreached"]), (&json!(["h2"]), &json!(["h1"])), "{hosts}");
    cut.heal();
    is_well(world.sender());
    wait_for("nothing to be missing", || (links(&third.json(&["status"])) == 0).then_some(()));
}

/// Neither host is given `--advertise`. Each learns its address from the host that it joins through.
#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_host_with_two_networks_and_one_behind_nat_are_known_by_the_address_that_others_see() {
    let hosts = 5;
    let fourth = 3;
    let router = 4;
    let mut world = World::empty(hosts).form(3);
    world.network.add_network(fourth);
    world.network.add_nat(router);
    [HOSTS[fourth], INSIDE].into_iter().for_each(|name| world.join(name));
    world.agents.iter_mut().for_each(Agent::ready);
    let [one, _, _, two_networks, inside] = &world.agents[..] else { panic!("five agents") };
    for (host, seen_at) in [(two_networks, address(fourth)), (inside, address(router))] {
        wait_for(&format!("{} to be known by {seen_at}", host.name), || {
            let hosts = one.json(&["hosts"]);
            let host = hosts.as_array()?.iter().find(|listed| listed["name"] == host.name)?;
            (host["address"] == format!("{seen_at}:7400")).then_some(())
        });
        let echo = world.create(host, "probe.echo", None);
        for from in &world.agents {
            wait_for("its actor to be reached from everywhere", || {
                let ran = from.odeon(&["ask", &echo, "Echo", r#"{"text": "x"}"#, "--timeout", "2s"]);
                (ran.code == 0).then(|| assert_eq!(ran.json()["host"], host.name))
            });
        }
    }
    is_well(two_networks);
    let text = wait_for("the NAT to be seen", || wrong(inside, "advertised address"));
    let parts = ["not reachable at 10.77.0.5:7400", " dialled 10.77.0.5:7400: ", "--advertise"];
    assert_eq!(parts.iter().find(|part| !text.contains(**part)), None, "{text}");
}

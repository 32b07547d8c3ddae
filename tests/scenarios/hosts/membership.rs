//! Hosts leave and are evicted, and the cluster recovers after it loses its quorum or all of its hosts.

use crate::harness::{Agent, Convention, executable, free_address, wait_for};
use serde_json::Value;
use std::{collections::BTreeSet, net::UdpSocket};

fn probe() -> String {
    executable("probe").to_str().expect("UTF-8").to_owned()
}

/// Collects one field of every entry of a list.
fn all(list: &Value, field: &str) -> BTreeSet<String> {
    list.as_array().expect("a list").iter().map(|entry| entry[field].to_string()).collect()
}

/// Waits for an agent to exit, and returns its exit code and its last log line.
#[track_caller]
fn last_line(agent: &mut Agent) -> (i32, String) {
    let ended = agent.ends();
    let last = ended.err.lines().rev().find(|line| line.starts_with("odeon: ")).unwrap_or_default();
    (ended.code, last.to_owned())
}

/// Waits until a new name is granted.
#[track_caller]
fn grants(agent: &Agent, name: &str) {
    let made = wait_for("a name to be granted", || {
        let ran = agent.odeon(&["create", "probe.counter", "--name", name]);
        (ran.code == 0).then_some(ran)
    });
    assert_eq!(made.out.trim(), format!("odeon:name/{name}"));
}

#[test]
fn a_host_that_left_or_was_evicted_cannot_rejoin() {
    let mut convention = Convention::start(3, &[]);
    assert_eq!(convention.agents[1].odeon(&["leave"]).code, 0);
    let left = convention.agents[1].ends();
    assert_eq!(left.code, 0, "{left:?}");
    convention.agents[1].again(&[]);
    let (code, said) = last_line(&mut convention.agents[1]);
    assert!(code != 0 && said.contains("--join"), "{code}: {said}");

    assert_eq!(convention.agents[0].odeon(&["evict", "h3"]).code, 0);
    for again in [false, true] {
        if again {
            convention.agents[2].again(&[]);
        }
        let (code, said) = last_line(&mut convention.agents[2]);
        assert!(code == 6 && said.contains("no longer a member") && said.contains("a join token"), "{code}: {said}");
    }
    let unknown = convention.agents[0].odeon(&["evict", "h9"]);
    assert!(unknown.code != 0 && unknown.err.contains("h9"), "{unknown:?}");
    let hosts = wait_for("one host to be left", || {
        let hosts = convention.agents[0].json(&["hosts"]);
        let up = hosts.as_array()?.iter().filter(|host| host["state"] == "up").count();
        (up == 1).then_some(hosts)
    });
    // Only current members vote on grants.
    assert_eq!(convention.agents[0].json(&["status"])["voters"].as_array().map(Vec::len), Some(1), "{hosts}");

    // If former hosts had the same name, the name refers to the current one.
    let way_in = convention.agents[0].quic.clone();
    let token = convention.token("member");
    for _ in 0..4 {
        std::fs::remove_dir_all(&convention.agents[2].data).expect("its own directory");
        convention.agents[2].again(&["--join", &way_in, "--token", &token]);
        convention.agents[2].ready();
        assert_eq!(convention.agents[0].odeon(&["evict", "h3"]).code, 0);
        let (code, said) = last_line(&mut convention.agents[2]);
        assert!(code == 6 && said.contains("no longer a member"), "{code}: {said}");
    }
}

#[test]
fn the_only_voter_cannot_leave_until_another_host_may_vote() {
    let mut convention = Convention::one(&[]);
    let token = convention.token("member");
    convention.spawn(&token, &[]).ready();
    for way_out in [&["leave"][..], &["evict", "h1"]] {
        let refused = convention.agents[0].odeon(way_out);
        assert!(refused.code == 6 && refused.err.contains("--role voter"), "{refused:?}");
    }
    let token = convention.token("voter");
    convention.spawn(&token, &[]).ready();
    let left = convention.agents[0].odeon(&["leave"]);
    assert!(left.code == 0 && left.out.contains("has left"), "{left:?}");
    assert_eq!(convention.agents[0].ends().code, 0);
    let status = wait_for("the other one to lead", || {
        Some(convention.agents[1].json(&["status"])).filter(|now| now["leader"] == "h3")
    });
    assert_eq!(status["hosts"], 2, "{status}");
    assert_eq!(convention.agents[2].odeon(&["token", "create"]).code, 0, "the directory takes changes");
    let refused = convention.agents[1].odeon(&["token", "create", "--role", "voter"]);
    assert!(refused.code == 6 && refused.err.contains("h2 joined with a member token"), "{refused:?}");
    assert_eq!(convention.agents[1].odeon(&["token", "create", "--role", "member"]).code, 0);
    convention.agents[1].kill();
    convention.agents[1].again(&["--witness"]);
    let (code, said) = last_line(&mut convention.agents[1]);
    assert!(code == 6 && said.contains("a witness must be able to vote"), "{code}: {said}");
}

#[test]
fn a_witness_votes_and_hosts_no_actors() {
    let probe = probe();
    let worker = ["--worker", probe.as_str()];
    let mut convention = Convention::start(2, &worker);
    let token = convention.token("voter");
    convention.spawn(&token, &["--witness"]).ready();
    let hosts = convention.agents[2].json(&["hosts"]);
    assert!(all(&hosts, "role").contains("\"witness\""), "{hosts}");
    let runs = convention.agents[2].odeon(&["run", &probe]);
    assert!(runs.code == 6 && runs.err.contains("witness"), "{runs:?}");
    let made = convention.agents[0].odeon(&["create", "probe.counter", "--on", "h3"]);
    assert!(made.code == 6 && made.err.contains("h3"), "{made:?}");
    // The witness and the remaining voter are a majority of three.
    convention.agents[1].kill();
    grants(&convention.agents[0], "after");
}

/// The leaving host's vote is needed until another voter replaces it, or a smaller set of voters has a majority without
/// it.
#[test]
fn leaving_while_another_voter_is_down_preserves_the_quorum() {
    let probe = probe();
    for leader_leaves in [false, true] {
        let mut convention = Convention::start(3, &["--worker", probe.as_str()]);
        let status = convention.agents[0].json(&["status"]);
        assert_eq!(status["voters"].as_array().map(Vec::len), Some(3), "{status}");
        // The leader is usually the first host, but on a busy machine another one may have been elected.
        let leader = convention.agents.iter().position(|agent| status["leader"] == agent.name.as_str());
        let leader = leader.expect("a leader by name");
        let next = (leader + 1) % 3;
        let lost = (leader + 2) % 3;
        let (leaves, stays) = if leader_leaves { (leader, next) } else { (next, leader) };
        convention.agents[lost].kill();
        assert_eq!(convention.agents[leaves].odeon(&["leave"]).code, 0);
        let left = convention.agents[leaves].ends();
        assert!(left.code == 0 && !left.err.contains("took over this host's vote"), "{left:?}");
        grants(&convention.agents[stays], "after");
    }
}

#[test]
fn a_token_kept_in_a_file_is_replaced_when_it_was_revoked() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("voter");
    let convention = Convention::one(&["--token-out", &format!("voter={}", file.display())]);
    let kept = || std::fs::read_to_string(&file).ok().filter(|token| !token.is_empty());
    let first = wait_for("a token to be in the file", kept);
    let listed = convention.agents[0].json(&["token", "list"]);
    let id = listed[0]["id"].as_str().expect("an id");
    assert_eq!(convention.agents[0].odeon(&["token", "revoke", id]).code, 0);
    wait_for("another one", || kept().filter(|token| *token != first));
    for unknown in [id, "nonsense"] {
        let refused = convention.agents[0].odeon(&["token", "revoke", unknown]);
        assert!(refused.code == 4 && refused.err.contains("odeon token list"), "{refused:?}");
    }
}

#[test]
fn a_founder_with_join_addresses_forms_no_second_cluster() {
    let convention = Convention::one(&[]);
    let status = convention.agents[0].json(&["status"]);
    let id = status["convention"].as_str().expect("its id");
    let there = convention.agents[0].quic.clone();
    let (name, ip, data) = convention.next_place();
    let refused = Agent::fails(&name, &ip, &data, &["--bootstrap", "--join", &there]);
    assert!(refused.code == 6 && refused.err.contains(id) && refused.err.contains(&there), "{refused:?}");

    // If no join address is reachable, the agent bootstraps a cluster. It restarts with the same arguments.
    let nobody = free_address(&ip);
    let flags = ["--bootstrap", "--join", &nobody];
    let mut founder = Agent::spawn_at(&name, &format!("{ip}:0"), &data, &flags);
    founder.ready();
    let formed = founder.json(&["status"])["convention"].clone();
    assert!(founder.stop(), "{}", founder.log());
    founder.again(&flags);
    founder.ready();
    assert!(formed != id && founder.json(&["status"])["convention"] == formed, "{formed}");
}

#[test]
fn a_token_that_cannot_be_written_yet_is_made_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let place = directory.path().join("later");
    let convention = Convention::one(&["--token-out", &format!("voter={}", place.join("voter").display())]);
    let agent = &convention.agents[0];
    let refusals = || agent.log().matches("failed to write the join token").count();
    wait_for("it to be said", || (refusals() > 0).then_some(()));
    std::fs::create_dir(&place).expect("it can be made");
    wait_for("a token to be in the file", || place.join("voter").exists().then_some(()));
    let listed = agent.json(&["token", "list"]);
    assert_eq!((listed.as_array().map(Vec::len), refusals()), (Some(1), 1), "{listed}");
}

#[test]
fn without_a_quorum_names_are_refused_and_everything_else_continues() {
    let probe = probe();
    let worker = ["--worker", probe.as_str()];
    let mut convention = Convention::start(3, &worker);
    let made = convention.agents[0].json(&["create", "probe.counter", "--on", "h1"]);
    let nameless = made["address"].as_str().expect("an address").to_owned();
    [1, 2].into_iter().for_each(|lost: usize| convention.agents[lost].kill());
    for words in [&["evict", "h2"][..], &["create", "probe.counter", "--name", "too-early"]] {
        let refused = convention.agents[0].odeon(words);
        assert!(refused.code == 6 && refused.err.contains("cannot reach a quorum of voters"), "{words:?}: {refused:?}");
    }
    wait_for("nobody to lead", || convention.agents[0].json(&["status"])["leader"].is_null().then_some(()));
    wait_for("the status to say what that means", || {
        convention.agents[0].odeon(&["status"]).out.contains("1 of 3 voters are up, so no global name").then_some(())
    });
    let roles = all(&convention.agents[0].json(&["hosts"]), "role");
    assert_eq!(roles, ["\"voter\"".to_owned()].into(), "as the status has it");
    assert_eq!(convention.agents[0].ask(&nameless, "Get", "")["value"], 0);
    let another = convention.agents[0].json(&["create", "probe.counter"]);
    assert_eq!(another["host"], "h1", "{another}");

    convention.agents[1].again(&worker);
    grants(&convention.agents[0], "now");
    // A refused request is not carried out later.
    let hosts = convention.agents[0].json(&["hosts"]);
    let names = convention.agents[0].json(&["names"]);
    assert!(
        !all(&hosts, "state").contains("\"left\"") && !all(&names, "name").contains("\"too-early\""),
        "{hosts} {names}"
    );
}

#[test]
fn a_cluster_restarts_after_all_hosts_are_killed() {
    let probe = probe();
    let worker = ["--worker", probe.as_str()];
    let mut convention = Convention::start(3, &worker);
    let names: Vec<String> = (0..10).map(|number| format!("probe.counter/n{number}")).collect();
    let before: Vec<u64> = names
        .iter()
        .map(|name| convention.agents[0].ask(name, "Get", "")["epoch"].as_u64().expect("an epoch"))
        .collect();
    convention.token("member");
    let [tokens, known] = ["token list", "names"].map(|list| {
        let words: Vec<&str> = list.split(' ').collect();
        convention.agents[0].json(&words)
    });
    convention.agents.iter_mut().for_each(Agent::kill);
    (0..3).for_each(|index| convention.agents[index].again(&worker));
    convention.agents.iter_mut().for_each(Agent::ready);

    let [tokens_now, known_now] =
        [&["token", "list"][..], &["names"]].map(|words: &[&str]| convention.agents[2].json(words));
    assert_eq!(all(&tokens_now, "id"), all(&tokens, "id"));
    assert_eq!(all(&known_now, "name"), all(&known, "name"));
    let hosts = convention.agents[1].json(&["hosts"]);
    assert_eq!(all(&hosts, "name").len(), 3, "{hosts}");
    for (name, epoch) in names.iter().zip(before) {
        let now = wait_for("a name to be back", || {
            let ran = convention.agents[1].odeon(&["ask", name, "Get", "--timeout", "2s"]);
            (ran.code == 0).then(|| ran.json())
        });
        assert!(now["epoch"].as_u64() > Some(epoch), "{name} was granted under {epoch}: {now}");
    }
}

#[test]
fn an_agent_awaiting_admission_keeps_its_port_and_stops_on_eof() {
    let mut convention = Convention::one(&[]);
    let token = convention.token("voter");
    convention.agents[0].kill();
    let joiner = convention.spawn(&token, &[]);
    wait_for("it to say that it waits", || joiner.log().contains("waiting to join the cluster").then_some(()));
    let taken = UdpSocket::bind(&joiner.quic).expect_err("the port is the agent's already");
    assert_eq!(taken.kind(), std::io::ErrorKind::AddrInUse);
    assert!(joiner.stop(), "{}", joiner.log());
}

/// Asks do not wait for a host that has lost its lease. Even an ask to an anonymous actor fails as soon as the host's
/// names are moved.
#[test]
fn an_ask_of_a_killed_host_fails_when_its_names_leave() {
    let mut convention = Convention::start(3, &["--worker", executable("probe").to_str().expect("UTF-8")]);
    assert_eq!(convention.agents[2].odeon(&["create", "probe.counter", "--on", "h3", "--name", "board"]).code, 0);
    let created = convention.agents[2].odeon(&["create", "probe.counter", "--on", "h3"]);
    let address = created.out.trim().to_owned();
    assert_eq!(convention.agents[0].ask(&address, "Get", "")["host"], "h3", "{created:?}");
    convention.agents[2].kill();
    // This timeout is shorter than the time for which messages wait for other unreachable hosts.
    let ran = convention.agents[0].odeon(&["ask", &address, "Get", "--timeout", "9s"]);
    assert!(ran.code != 0 && ran.err.contains("cannot be reached"), "{ran:?}");
}

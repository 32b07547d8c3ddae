//! Tests with variants of the current build: one has another protocol version, and one has certificates that are valid for a minute.

use crate::harness::{Agent, Convention, executable, wait_for, wait_within};
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

/// The lifetime of certificates in a build with the `brief-certificates` feature.
const BRIEF: Duration = Duration::from_secs(60);

/// Returns the executable that the environment variable points to. It must have been built with `features`.
fn build(variable: &str, features: &str) -> PathBuf {
    let path = std::env::var_os(variable);
    let path = path.unwrap_or_else(|| panic!("{variable} names no odeon that was built with --features {features}"));
    std::path::absolute(path).expect("a path")
}

/// Waits until the agent has logged `text`.
fn says(agent: &Agent, text: &str) {
    wait_within(2 * BRIEF, text, || agent.log().contains(text).then_some(()));
}

#[test]
#[ignore = "needs an executable of another protocol version: .ci/long mixed-builds"]
fn a_host_of_another_protocol_version_gets_a_clear_error() {
    let apart = build("ODEON_APART", "next-protocol");
    let mut convention = Convention::start(2, &[]);
    let peer = convention.agents[0].quic.clone();
    let token = convention.token("voter");

    let (name, ip, data) = convention.next_place();
    let args = ["--join", &peer, "--token", &token];
    let mut joiner = Agent::spawn_of(&apart, &name, &format!("{ip}:0"), &data, &args);
    let ended = joiner.ends();
    assert_ne!(ended.code, 0, "{ended:?}");
    let wanted = "the remote agent uses protocol version 2, but this one uses version 3. \
                  Run the same Odeon version on both sides";
    assert!(ended.err.contains(wanted), "{ended:?}");

    // A member whose host was upgraded.
    let member = &mut convention.agents[1];
    assert!(member.stop(), "{}", member.log());
    member.again_as(&apart, &[]);
    let wanted = "cannot run in one cluster. Stop all agents, and start them with the same release";
    says(&convention.agents[1], wanted);
    wait_for("the other side to say so, too", || {
        let found = convention.agents[0].odeon(&["doctor"]).out;
        found.lines().any(|line| line.contains("h2") && line.contains(wanted)).then_some(())
    });
}

#[test]
#[ignore = "needs an executable with short-lived certificates: .ci/long mixed-builds"]
fn a_cluster_with_expired_certificates_forms_again() {
    let brief = build("ODEON_BRIEF", "brief-certificates");
    let probe = executable("probe");
    let worker = ["--worker", probe.to_str().expect("UTF-8")];
    let mut convention = Convention::of(&brief, 3, &worker);
    assert_eq!(convention.agents[0].odeon(&["tell", "probe.counter/kept", "Add", r#"{"by": 2}"#]).code, 0);
    // Renewing a certificate must not disturb the running cluster.
    let renewed = "renewed this host's certificate";
    convention.agents.iter().for_each(|agent| says(agent, renewed));
    for agent in &convention.agents {
        assert_eq!(agent.ask("probe.counter/kept", "Get", "")["value"], 2);
        let log = agent.log();
        assert!(!log.contains("failed to renew") && !log.contains("expired"), "{log}");
    }

    convention.agents.iter_mut().for_each(Agent::kill);
    let killed = Instant::now();
    wait_within(2 * BRIEF, "all certificates to run out", || (killed.elapsed() > BRIEF).then_some(()));
    convention.agents.iter_mut().for_each(|agent| agent.again(&worker));
    convention.agents.iter_mut().for_each(Agent::ready);
    for agent in &convention.agents {
        wait_for("all to be up", || {
            let hosts = agent.json(&["hosts"]);
            let up = hosts.as_array()?.iter().filter(|host| host["state"] == "up").count();
            (up == 3).then_some(())
        });
        // The name is still declared, and its actor restarted with empty state.
        assert_eq!(agent.ask("probe.counter/kept", "Get", "")["value"], 0);
    }
}

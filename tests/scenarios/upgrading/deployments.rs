//! Processes and deployments of an earlier protocol version. A script imitates them by sending a recorded handshake.

use super::{VERSION, until_needs_rebuilding};
use crate::{
    deploying::says,
    harness::{Convention, PATIENCE, executable, wait_for},
    storage::{raise, text, value},
    workflows::{read, set_alarm, unix_millis},
};
use std::{
    fs,
    io::{Read, Write},
    os::unix::net::UnixStream,
};

const HELLO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/4/hello");

#[test]
fn a_client_of_an_earlier_release_is_refused_with_both_versions() {
    let convention = Convention::one(&[]);
    let mut socket = UnixStream::connect(convention.agents[0].data.join("agent.sock")).expect("the agent listens");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    socket.write_all(&fs::read(HELLO).expect("it is there")).expect("the agent reads");
    let mut answer = Vec::new();
    socket.take(4096).read_to_end(&mut answer).expect("the agent closes the socket");
    let answer = String::from_utf8_lossy(&answer);
    assert!(["Odeon 0.1.3", VERSION, "Rebuild it"].iter().all(|part| answer.contains(part)), "{answer}");
}

#[test]
fn a_deployment_of_an_earlier_release_waits_for_one_deploy() {
    let mut convention = Convention::one(&[]);
    let [script, is_old, starts] =
        ["worker", "is-old", "starts"].map(|name| convention.agents[0].data.with_extension(name));
    let probe = executable("probe");
    let imitation = format!("echo >>{}; cat {HELLO} >&3; exec cat <&3 >/dev/null", text(&starts));
    let source = format!("if [ -e {} ]; then {imitation}; fi\nexec {} \"$@\"\n", text(&is_old), text(&probe));
    fs::write(&script, source).expect("a file");
    let agent = &mut convention.agents[0];
    agent.json(&["deploy", "app", "/bin/sh", "--", text(&script), "workflows", "v1"]);
    raise(agent, "a", 7);
    set_alarm(agent, "a", unix_millis() + 2000);
    agent.kill();

    fs::write(&is_old, "").expect("a file");
    agent.again(&[]);
    until_needs_rebuilding(&convention.agents, "app");
    let agent = &convention.agents[0];
    says(&agent.odeon(&["deployments"]), true, "version 1 needs rebuilding: it was built with Odeon 0.1.3");
    says(&agent.odeon(&["doctor"]), false, "the deployment app needs rebuilding");
    says(&agent.odeon(&["deploy", "app", "/bin/sh"]), false, "needs rebuilding");

    says(&agent.odeon(&["deploy", "app", text(&probe), "--", "board-v1"]), false, "probe.careful");
    says(&agent.odeon(&["deploy", "app", "/bin/false"]), false, "version 1 still needs rebuilding");
    until_needs_rebuilding(&convention.agents, "app");
    assert_eq!(fs::read(&starts).expect("it has started").len(), 1, "the old version must not be restarted");

    says(
        &agent.odeon(&["deploy", "app", text(&probe), "--", "workflows", "v1"]),
        true,
        "a later rollback is impossible",
    );
    assert_eq!(value(agent, "a"), 7);
    wait_for("the reminder", || (read(agent, "probe.alarm/a", "Rings")["rings"] == 1).then_some(()));
    assert!(!agent.odeon(&["doctor"]).out.contains("needs rebuilding"));
    for rollback in [&["rollback", "app"][..], &["rollback", "app", "--force"]] {
        says(&agent.odeon(rollback), false, "needs rebuilding");
    }
    assert_eq!(raise(agent, "a", 1), 8);
}

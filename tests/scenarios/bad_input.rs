//! Invalid input is rejected with a one-line error that explains what to do, and nothing crashes.

use crate::harness::{Agent, Convention, executable, wait_for};
use std::{
    io::{Read, Write},
    net::UdpSocket,
    os::unix::net::UnixStream,
    process::{Command, Stdio},
};

#[track_caller]
fn refused(convention: &Convention, args: &[&str], says: &[&str]) {
    let (name, ip, data) = convention.next_place();
    let ran = Agent::fails(&name, &ip, &data, args);
    assert!(ran.code == 1 || ran.code == 6 || ran.code == 2, "{ran:?}");
    let last = ran.err.lines().rev().find(|line| line.starts_with("odeon: ")).unwrap_or_default();
    assert!(says.iter().all(|word| last.contains(word)), "{says:?} in {last:?}; all: {}", ran.err);
    assert!(!ran.err.contains("panicked"), "{}", ran.err);
    let _ = std::fs::remove_dir_all(data);
}

#[test]
fn invalid_tokens_are_refused() {
    let convention = Convention::one(&[]);
    let other = Convention::one(&[]);
    let here = convention.agents[0].quic.as_str();
    let foreign = other.token("member");
    let good = convention.token("member");
    let wrong_secret = format!("{}aaaa", &good[..good.len() - 4]);
    refused(&convention, &["--join", here, "--token", "nonsense"], &["token"]);
    refused(&convention, &["--join", here, "--token", &foreign], &["different cluster"]);
    refused(&convention, &["--join", here, "--token", &wrong_secret], &["token"]);
    let list = convention.agents[0].json(&["token", "list"]);
    for token in list.as_array().expect("tokens") {
        let id = token["id"].as_str().expect("an id");
        assert_eq!(convention.agents[0].odeon(&["token", "revoke", id]).code, 0);
    }
    refused(&convention, &["--join", here, "--token", &good], &["token"]);
    assert_eq!(convention.agents[0].odeon(&["status"]).code, 0);
}

/// Covers each way in which a token of this cluster becomes invalid, and an address that belongs to another cluster.
#[test]
fn spent_tokens_and_an_address_of_another_cluster_are_refused() {
    let mut convention = Convention::one(&[]);
    let other = Convention::one(&[]);
    let here = convention.agents[0].quic.clone();
    let foreign = other.agents[0].quic.clone();
    let made = |more: &[&str]| {
        let made = convention.agents[0].json(&[&["token", "create"], more].concat());
        made["token"].as_str().expect("a token").to_owned()
    };
    // The order matters, because creating a token removes the expired ones.
    let once = made(&["--uses", "1"]);
    let brief = made(&["--ttl", "1s"]);
    // The first address leads to another cluster, as after a host was bootstrapped again. The agent still tries the next one.
    let both = format!("{foreign},{here}");
    let (name, ip, data) = convention.next_place();
    let quic = format!("{ip}:0");
    let mut joined = Agent::spawn_at(&name, &quic, &data, &["--join", &both, "--token", &once]);
    joined.ready();
    joined.kill();
    joined.again(&["--join", &both]);
    joined.ready();
    convention.agents.push(joined);
    refused(&convention, &["--join", &here, "--token", &once], &["has no uses left"]);
    let list = || convention.agents[0].odeon(&["token", "list"]).out;
    wait_for("the brief token to be over", || list().contains("expired").then_some(()));
    refused(&convention, &["--join", &here, "--token", &brief], &["has expired"]);
}

#[test]
fn flags_override_the_environment() {
    let convention = Convention::one(&[]);
    let directory = tempfile::tempdir().expect("a directory");
    let odeon = |variable: &str, args: &[&str]| {
        let mut command = Command::new(executable("odeon"));
        command.args(args).env(variable, "nothing of use").env("XDG_STATE_HOME", directory.path());
        let ran = command.stdin(Stdio::null()).output().expect("it starts");
        (ran.status.code(), String::from_utf8_lossy(&ran.stderr).into_owned())
    };
    let (code, said) = odeon("ODEON_AGENT", &["--host", "h9", "hosts"]);
    assert!(code == Some(3) && said.contains("h9"), "{code:?}: {said}");
    let socket = convention.agents[0].data.join("agent.sock");
    let (code, said) = odeon("ODEON_AGENT", &["--agent", socket.to_str().expect("UTF-8"), "hosts"]);
    assert_eq!(code, Some(0), "{said}");
    let data = directory.path().to_str().expect("UTF-8");
    let join =
        ["agent", "--join", &convention.agents[0].quic, "--listen", "127.0.0.1:0", "--http", "off", "--data", data];
    let (code, said) = odeon("ODEON_TOKEN", &[&join[..], &["--token-file", data]].concat());
    assert!(code == Some(6) && said.contains("the token file"), "{code:?}: {said}");
}

#[test]
fn an_empty_variable_is_ignored() {
    let help = crate::harness::odeon(&["agent", "--help"]).out;
    let variables: Vec<_> = help.split("env: ").skip(1).filter_map(|rest| rest.split(['=', ']', ',']).next()).collect();
    assert!(variables.contains(&"ODEON_HTTP") && variables.len() > 10, "{variables:?}");
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(executable("odeon"));
    command.arg("agent").envs(variables.iter().map(|variable| (variable, ""))).env("XDG_STATE_HOME", directory.path());
    let ran = command.stdin(Stdio::null()).output().expect("it starts");
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(said.contains("--bootstrap") && said.contains("--join"), "{:?}: {said}", ran.status);
}

#[test]
fn an_unreadable_http_token_is_reported() {
    let convention = Convention::one(&[]);
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("token");
    std::fs::write(&file, "").expect("it can be written");
    let file = file.to_str().expect("UTF-8");
    refused(&convention, &["--bootstrap", "--http", "127.0.0.1:0", "--http-token-file", file], &[file, "empty"]);
}

#[test]
fn a_port_in_use_and_a_foreign_data_directory() {
    let convention = Convention::one(&[]);
    let held = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let port = held.local_addr().expect("its address").to_string();
    // Repeating a flag is a separate error, so these agents are started without the harness.
    let run = |args: &[&str]| crate::harness::odeon(args);
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().to_str().expect("UTF-8");
    let in_use = run(&["agent", "--bootstrap", "--http", "off", "--listen", &port, "--data", data, "--name", "x"]);
    assert_eq!(in_use.code, 1, "{in_use:?}");
    assert!(in_use.err.contains(&port), "{in_use:?}");
    let other = tempfile::tempdir().expect("a directory");
    let fresh = other.path().to_str().expect("UTF-8");
    let token = convention.token("voter");
    let join = ["--join", &convention.agents[0].quic, "--token", &token];
    let joiner =
        run(&[&["agent", "--http", "off", "--listen", &port, "--data", fresh, "--name", "y"], &join[..]].concat());
    assert!(joiner.code == 1 && joiner.err.contains(&port), "{joiner:?}");
    let hosts = convention.agents[0].json(&["hosts"]);
    assert_eq!(hosts.as_array().map(Vec::len), Some(1), "it has not become a member: {hosts}");
    let taken = convention.agents[0].data.to_str().expect("UTF-8");
    let running =
        run(&["agent", "--bootstrap", "--http", "off", "--listen", "127.0.0.1:0", "--data", taken, "--name", "h1"]);
    assert_ne!(running.code, 0, "{running:?}");
    assert!(running.err.contains(taken), "{running:?}");
    assert_eq!(convention.agents[0].odeon(&["status"]).code, 0);
}

#[test]
fn an_agent_without_data_or_bootstrap_forms_no_cluster() {
    let convention = Convention::one(&[]);
    refused(&convention, &[], &["--bootstrap", "--join"]);
}

#[test]
fn a_host_that_lost_its_data_forms_no_second_cluster() {
    let convention = Convention::one(&[]);
    let directory = tempfile::tempdir().expect("a directory");
    let kept = directory.path().join("voter");
    std::fs::write(&kept, convention.token("voter") + "\n").expect("it can be written");
    let out = format!("voter={}", kept.display());
    refused(
        &convention,
        &["--bootstrap", "--token-out", &out],
        &[kept.to_str().expect("UTF-8"), "--join", "--bootstrap"],
    );
    let file = kept.to_str().expect("UTF-8");
    refused(&convention, &["--bootstrap", "--token-file", file], &[file, "--join"]);
    refused(&convention, &["--bootstrap", "--token", &convention.token("voter")], &["--token", "--join"]);
    // An unreadable token file does not permit the agent to bootstrap another cluster.
    std::fs::write(&kept, "odeon1-voter-torn").expect("it can be written");
    refused(&convention, &["--bootstrap", "--token-out", &out], &[kept.to_str().expect("UTF-8"), "remove it"]);
}

#[test]
fn workers_that_cannot_run() {
    let convention = Convention::one(&[]);
    let host = &convention.agents[0];
    let directory = tempfile::tempdir().expect("a directory");
    let unreadable = directory.path().join("not-executable");
    std::fs::write(&unreadable, "just text").expect("it can be written");
    let ran = host.odeon(&["run", unreadable.to_str().expect("UTF-8")]);
    assert_ne!(ran.code, 0, "{ran:?}");
    assert!(ran.err.contains("not-executable"), "{ran:?}");
    assert_eq!(host.odeon(&["run", "/does/not/exist"]).code, 1);
    for program in ["/bin/true", "/bin/false"] {
        let ran = host.odeon(&["run", program]);
        assert!(ran.code == 1 && ran.err.contains("is not running") && ran.err.contains("workers stop w"), "{ran:?}");
    }
    assert_eq!(host.odeon(&["status"]).code, 0);
}

#[test]
fn an_oversized_message_is_refused_as_not_run() {
    let convention = Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8")]);
    let host = &convention.agents[0];
    let file = host.data.join("large.json");
    std::fs::write(&file, format!(r#"{{"text": "{}"}}"#, "x".repeat(65 << 20))).expect("it can be written");
    for verb in ["ask", "tell"] {
        let ran = host.odeon(&[verb, "probe.counter/a", "Add", &format!("@{}", file.display())]);
        assert!(ran.code == 1 && ran.err.contains("but the limit is") && !ran.err.contains("may have run"), "{ran:?}");
    }
}

#[test]
fn garbage_on_the_sockets_is_harmless() {
    let convention = Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8")]);
    let host = &convention.agents[0];
    host.odeon(&["create", "probe.counter", "--name", "c1"]);
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 4096], &[0; 64], &[9, 0, 0, 0, 1, 8]] {
        let mut socket = UnixStream::connect(host.data.join("agent.sock")).expect("it listens");
        // The agent may close the socket before everything is written.
        let _ = socket.write_all(garbage);
        let _ = socket.shutdown(std::net::Shutdown::Write);
        let mut rest = Vec::new();
        let _ = socket.read_to_end(&mut rest);
    }
    let udp = UdpSocket::bind("127.0.0.1:0").expect("a port");
    for length in [1usize, 20, 1200, 1400] {
        udp.send_to(&vec![0xc3; length], &host.quic).expect("it is sent");
    }
    assert_eq!(host.ask("c1", "Get", "")["value"], 0);
    wait_for("the agent to be ready still", || (host.odeon(&["health"]).code == 0).then_some(()));
}

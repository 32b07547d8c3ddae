//! URLs, environment variables and password files.

use super::{clients::Clients, server::Postgres};
use crate::{
    boards::{score, worker},
    harness::{Agent, executable, free_address},
};
use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt};

#[test]
#[ignore = "needs Postgres"]
fn urls_and_variables_select_the_same_server_as_in_psql() {
    let server = Postgres::new();
    let url = server.url();
    let address = &server.address;
    let port = server.port();
    let folder = server.path("");
    server.sql("CREATE ROLE \"me@corp\" SUPERUSER LOGIN PASSWORD 'hush?&'");
    let mut clients = Clients::of(&server);

    clients.connect(&format!("postgres://{address}/postgres?user=me@corp&password=hush?%26"), &[]);
    clients.connect(&format!("postgres://me%40corp:hush?&@{address}/postgres"), &[]);
    clients.are_refused(&format!("postgres://{address}/postgres?user=me@corp&password=hush"), &[], "password");
    clients.connect(&format!("{url}?target_session_attrs=primary&keepalives_count=3&sslcompression=0"), &[]);
    clients.connect(&format!("postgres://odeon:hush@db.invalid:{port}/postgres?hostaddr=127.0.0.1"), &[]);
    clients.are_refused(&format!("{url}?sslmod=require"), &[], "sslmod");

    let login = [("PGPORT", port), ("PGUSER", "odeon"), ("PGPASSWORD", "hush"), ("PGDATABASE", "postgres")];
    clients.connect("postgres://", &[&login[..], &[("PGHOST", "127.0.0.1")]].concat());
    clients.connect("postgres:///postgres", &[&login[..], &[("PGHOST", &folder)]].concat());
    clients.connect(&url, &[("PGPORT", "x"), ("PGUSER", "x"), ("PGPASSWORD", "x"), ("PGDATABASE", "x")]);
    let socket = format!("postgres://{}/postgres", folder.replace('/', "%2F"));
    clients.connect(&format!("{socket}?sslmode=verify-full"), &login);
    clients.are_refused(&format!("{socket}?requirepeer=someone-else"), &login, "requirepeer");

    let service = format!("[states]\nhost=127.0.0.1\nport={port}\nuser=odeon\npassword=hush\n");
    server.write(".pg_service.conf", &service);
    clients.connect("postgres:///postgres", &[("PGSERVICE", "states"), ("PGUSER", "x")]);

    let without_password = url.replace(":hush", "");
    server.write(".pgpass", &format!("*:*:other:*:wrong\n127.0.0.1:{port}:*:odeon:hu\\sh\n"));
    clients.connect(&without_password, &[]);
    clients.are_refused(&without_password, &[("PGPASSFILE", "missing")], "password");
    fs::set_permissions(server.path(".pgpass"), fs::Permissions::from_mode(0o644)).expect("the mode can be set");
    clients.are_refused(&without_password, &[], "0600");
}

#[test]
#[ignore = "needs Postgres"]
fn a_server_that_never_replies_does_not_hide_the_next_one() {
    let server = Postgres::new();
    // The kernel completes the TCP handshake, as it does for a frozen server.
    let frozen = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let hosts = format!("{},{}", frozen.local_addr().expect("an address"), server.address);
    Clients::of(&server).connect(&format!("postgres://odeon:hush@{hosts}/postgres?connect_timeout=2"), &[]);
}

#[test]
#[ignore = "needs Postgres"]
fn workers_do_not_inherit_the_agents_credentials() {
    let server = Postgres::new();
    let agent = agent_with_credentials(&server, &["--worker", &worker(1)]);
    score(&agent, "probe.board/a", 0);
    assert_eq!(worker_variables(&agent).into_iter().find(|variable| variable.ends_with("=hush")), None);
    assert!(!agent.log().contains("hush"));
}

/// Starts an agent that gets its password from the environment.
pub(super) fn agent_with_credentials(server: &Postgres, args: &[&str]) -> Agent {
    let odeon = executable("odeon");
    server.write("script", &format!("#!/bin/sh\nPGPASSWORD=hush PGPASSFILE=hush exec '{}' \"$@\"\n", odeon.display()));
    // A program that this process has written could still be open in a child of another test, and fail to start.
    server.run("install", &["script", "odeon"]);
    let program = server.path("odeon");
    let data = server.path("agent");
    let url = server.url().replace(":hush", "");
    let args = [&["--bootstrap", "--state", &url], args].concat();
    let mut agent = Agent::spawn_of(program.as_ref(), "h1", &free_address("127.0.0.1"), data.as_ref(), &args);
    agent.ready();
    agent
}

/// Returns the `NAME=VALUE` pairs in the environments of the agent's workers.
pub(super) fn worker_variables(agent: &Agent) -> Vec<String> {
    let environment = |pid| fs::read_to_string(format!("/proc/{pid}/environ")).expect("the worker runs");
    let environments: String = agent.children().into_iter().map(environment).collect();
    assert!(environments.contains("ODEON_WORKER_FD="), "no worker runs");
    environments.split('\0').map(str::to_owned).collect()
}

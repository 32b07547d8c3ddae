//! Who may use the HTTP interface, and what it answers while the agent joins and stops.

mod proxies;

use crate::harness::{
    Agent, Convention, executable, free_address, http, http_client::Request, http_with, terminate, wait_for,
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader},
};
use tempfile::TempDir;

/// The weakest token that opens each route: none, `read` or `full`.
const ROUTES: [(&str, &str); 37] = [
    ("", "GET /"),
    ("", "GET /ui/"),
    ("", "GET /healthz"),
    ("", "GET /readyz"),
    ("read", "GET /metrics"),
    ("read", "GET /openapi.json"),
    ("read", "GET /v1/status"),
    ("read", "GET /v1/stats"),
    ("read", "GET /v1/hosts"),
    ("read", "GET /v1/names"),
    ("read", "GET /v1/actors"),
    ("read", "GET /v1/actors/{target}"),
    ("read", "GET /v1/troupes"),
    ("read", "GET /v1/workers"),
    ("read", "GET /v1/types"),
    ("read", "GET /v1/types/{name}"),
    ("read", "GET /v1/reminders"),
    ("read", "GET /v1/tasks"),
    ("read", "GET /v1/deliveries"),
    ("read", "GET /v1/events"),
    ("read", "GET /v1/deployments"),
    ("full", "GET /v1/rows/{target}"),
    ("full", "GET /v1/logs"),
    ("full", "GET /v1/dead-letters"),
    ("full", "GET /v1/topics/{topic}"),
    ("full", "GET /v1/deployments/{name}/history"),
    ("full", "DELETE /v1/actors/{target}"),
    ("full", "POST /v1/actors"),
    ("full", "POST /v1/ask/{target}/{message}"),
    ("full", "POST /v1/tell/{target}/{message}"),
    ("full", "POST /v1/reminders/retry"),
    ("full", "POST /v1/reminders/cancel"),
    ("full", "POST /v1/tasks/retry"),
    ("full", "POST /v1/tasks/cancel"),
    ("full", "POST /v1/deliveries/retry"),
    ("full", "POST /v1/deliveries/return"),
    ("full", "POST /v1/deliveries/discard"),
];

/// An agent whose tokens are `read` and `full`, in files of those names.
struct Guarded {
    convention: Convention,
    address: String,
    files: TempDir,
}

impl Guarded {
    fn start(more: &[&str]) -> Self {
        let files = tempfile::tempdir().expect("a folder");
        let address = free_address("127.0.0.1");
        let [full, read] = ["full", "read"].map(|token| {
            fs::write(files.path().join(token), token).expect("it can be written");
            files.path().join(token).display().to_string()
        });
        let probe = executable("probe").display().to_string();
        let args =
            ["--http", &address, "--http-token-file", &full, "--http-read-token-file", &read, "--worker", &probe];
        Self { convention: Convention::one(&[&args, more].concat()), address, files }
    }

    /// Returns the head of the response in lower case. It does not wait for the body, because a topic never ends.
    fn head(&self, token: &str, request: &str) -> String {
        let line = format!("{request} HTTP/1.1");
        let headers = format!("authorization: Bearer {token}\r\n");
        let stream = Request { line: &line, headers: &headers, ..Request::default() }.open(&self.address);
        let lines = BufReader::new(stream.expect("it connects")).lines().map_while(Result::ok);
        Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n").to_lowercase()
    }

    fn json(&self, token: &str, request: &str) -> Value {
        let (_, _, body) = http_with(&self.address, request, &format!("authorization: Bearer {token}\r\n"), "");
        serde_json::from_str(&body).expect("JSON")
    }
}

#[test]
fn each_token_opens_exactly_its_routes() {
    let agent = Guarded::start(&[]);
    // A unit test checks that this document has all routes except those that are added here.
    let mut served = BTreeSet::from(["GET /", "GET /ui/", "GET /openapi.json"].map(str::to_owned));
    for (path, methods) in agent.json("read", "GET /openapi.json")["paths"].as_object().expect("paths") {
        let fixed = methods.as_object().into_iter().flatten().filter(|(_, operation)| operation["tags"][0] == "Odeon");
        served.extend(fixed.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    assert_eq!(served, ROUTES.map(|(_, route)| route.to_owned()).into());
    for (needed, route) in ROUTES {
        for token in ["", "wrong", "read", "full"] {
            let head = agent.head(token, &route.replace(['{', '}'], ""));
            let expected = match (needed, token) {
                ("", _) | (_, "full") | ("read", "read") => None,
                (_, "read") => Some("403"),
                _ => Some("401"),
            };
            let status = head.split(' ').nth(1).expect("a status");
            assert_eq!(["401", "403"].contains(&status).then_some(status), expected, "{route} with {token:?}");
            assert_eq!(head.contains("www-authenticate: bearer"), status == "401", "{head}");
        }
    }
}

#[test]
fn states_are_hidden_from_the_read_only_token_and_an_export_leaves_an_event() {
    let agent = Guarded::start(&[]);
    let h1 = &agent.convention.agents[0];
    h1.ask("probe.careful/a", "Raise", r#"{"by": 7}"#);
    let [full, read] = ["full", "read"].map(|token| agent.json(token, "GET /v1/actors/probe.careful/a"));
    assert!(full["state"].is_object() && read["state"].is_null() && read["type"] == "probe.careful", "{full} {read}");
    assert_eq!(agent.json("full", "POST /v1/ask/probe.careful/a/odeon.Workflow")["error"]["kind"], "unsupported");
    h1.json(&["state", "list"]);
    h1.json(&["state", "export", &agent.files.path().join("export").display().to_string()]);
    assert_eq!(h1.odeon(&["events"]).out.matches("state export").count(), 1);
}

#[test]
fn a_changed_token_file_replaces_the_token() {
    let agent = Guarded::start(&[]);
    for token in ["full", "read"] {
        let new = format!("new-{token}");
        fs::write(agent.files.path().join(token), &new).expect("it can be written");
        wait_for("the new token", || agent.json(&new, "GET /v1/hosts").is_array().then_some(()));
        assert_eq!(agent.json(token, "GET /v1/hosts")["error"]["kind"], "token");
    }
}

#[test]
fn an_agent_is_alive_but_not_ready_while_it_joins_and_before_it_stops() {
    let convention = Convention::one(&[]);
    let address = free_address("127.0.0.1");
    let (name, ip, data) = convention.next_place();
    let file = data.with_extension("token").display().to_string();
    let args = ["--join", &convention.agents[0].quic, "--token-file", &file, "--http", &address, "--stop-delay", "1h"];
    let mut agent = Agent::spawn_at(&name, &format!("{ip}:0"), &data, &args);
    let statuses = || ["GET /healthz", "GET /readyz", "GET /v1/hosts"].map(|request| http(&address, request, "").0);
    wait_for("the port", || std::net::TcpStream::connect(&address).ok());
    assert_eq!(statuses(), [200, 503, 503]);
    fs::write(&file, convention.token("member")).expect("it can be written");
    agent.ready();
    assert_eq!(statuses(), [200; 3]);
    terminate(agent.pid());
    wait_for("the announcement", || (statuses() == [200, 503, 200]).then_some(()));
}

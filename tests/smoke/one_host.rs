//! Tests one agent with the probe worker: the command line, worker crashes, and actors in their own processes.

use crate::harness::{Convention, alive, executable, free_address, http, kill, terminate, wait_for};
use serde_json::json;
use std::io::{BufRead, BufReader};

fn probe_on_one() -> Convention {
    Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8")])
}

#[test]
fn create_tell_ask_stop() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    let address = host.odeon(&["create", "probe.counter", "--name", "c1"]);
    assert_eq!(address.code, 0, "{address:?}");
    assert_eq!(address.out.trim(), "odeon:name/c1");
    for _ in 0..3 {
        assert_eq!(host.odeon(&["tell", "c1", "Add", r#"{"by": 2}"#]).code, 0);
    }
    let got = host.ask("c1", "Get", "");
    assert_eq!((&got["value"], &got["host"]), (&json!(6), &json!("h1")), "{got}");
    // The creator gets its reply before the name directory has recorded that the actor started.
    wait_for("the name to live", || {
        let names = host.json(&["names"]);
        (names[0]["name"] == "c1" && names[0]["state"] == "live").then_some(())
    });
    let actors = host.json(&["actors"]);
    assert!(actors.as_array().unwrap().iter().any(|actor| actor["name"] == "c1"), "{actors}");
    assert_eq!(host.odeon(&["stop", "c1"]).code, 0);
    wait_for("the name to be free", || host.json(&["names"]).as_array().unwrap().is_empty().then_some(()));
}

#[test]
fn invalid_commands_have_specific_exit_codes() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    let cases: [(&[&str], i32); 9] = [
        (&["ask", "nobody", "Get"], 4),
        (&["create", "probe.nonsense"], 4),
        (&["ask", "probe.counter/x", "Nonsense"], 1),
        (&["ask", "probe.counter/x", "Add", r#"{"by": "text"}"#], 1),
        (&["ask", "probe.counter/x", "Add", "{not json"], 2),
        (&["create", "probe.echo", "--requires", "gpu >="], 2),
        (&["create", "probe.echo", "--requires", "gpu >= 1"], 6),
        (&["create", "probe.echo", "--on", "h9"], 4),
        (&["frobnicate"], 2),
    ];
    for (args, code) in cases {
        let ran = host.odeon(args);
        assert_eq!(ran.code, code, "{args:?}: {ran:?}");
        assert!(!ran.err.is_empty() && !ran.err.contains("panicked"), "{args:?}: {ran:?}");
        assert!(ran.code == 2 || ran.err.lines().count() == 1, "{args:?}: {ran:?}");
    }
    host.odeon(&["create", "probe.crasher", "--name", "crasher"]);
    let told = host.odeon(&["tell", "crasher", "Panic", r#"{"text": "on purpose"}"#]);
    assert!(told.code == 1 && told.err.contains("panicked: on purpose"), "{told:?}");
    assert_eq!(host.odeon(&["tell", "probe.counter/x", "Add", r#"{"by": 1}"#, "--settled"]).code, 0);
    let timed_out = {
        host.odeon(&["create", "probe.echo", "--name", "sleeper"]);
        host.odeon(&["ask", "sleeper", "Sleep", r#"{"ms": 5000}"#, "--timeout", "200ms"])
    };
    assert_eq!(timed_out.code, 5, "{timed_out:?}");
    assert_eq!(crate::harness::odeon(&["--agent", "/does/not/exist.sock", "status"]).code, 3);
    let nobody = crate::harness::odeon(&["--host", "h99", "status"]);
    assert!(nobody.code == 3 && nobody.err.contains("cannot reach host h99"), "{nobody:?}");
}

#[test]
fn a_watching_command_exits_when_its_reader_closes() {
    let convention = probe_on_one();
    let socket = convention.agents[0].data.join("agent.sock");
    let mut command = std::process::Command::new(executable("odeon"));
    command.arg("--agent").arg(socket).args(["hosts", "--watch"]).stdout(std::process::Stdio::piped());
    let mut watching = command.spawn().expect("odeon starts");
    let mut first = String::new();
    // The reader is dropped at the end of the statement, as with `| head -1`.
    BufReader::new(watching.stdout.take().expect("a pipe")).read_line(&mut first).expect("it prints");
    assert!(first.contains("here"), "{first}");
    assert!(wait_for("it to end", || watching.try_wait().expect("it can be waited for")).success());
}

#[test]
fn a_killed_worker_restarts_with_its_names() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    host.odeon(&["create", "probe.counter", "--name", "c1"]);
    let before = host.ask("c1", "Get", "");
    kill(before["pid"].as_u64().unwrap());
    let after = wait_for("the counter to answer again", || {
        let ran = host.odeon(&["ask", "c1", "Get", "--timeout", "1s"]);
        (ran.code == 0).then(|| ran.json())
    });
    assert_ne!(after["pid"], before["pid"]);
    assert!(after["epoch"].as_u64() > before["epoch"].as_u64(), "{before} {after}");
}

#[test]
fn an_externally_terminated_worker_leaves_its_names_to_its_successor() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    // The second has its process to itself.
    for type_name in ["probe.echo", "probe.alone"] {
        host.odeon(&["create", type_name, "--name", type_name]);
        let pid = || host.ask(type_name, "Echo", r#"{"text": "x"}"#)["pid"].as_u64().expect("a pid");
        let epoch = || {
            let names = host.json(&["names"]);
            let name = names.as_array()?.iter().find(|name| name["name"] == type_name)?;
            (name["state"] == "live").then(|| name["epoch"].as_u64())?
        };
        let before = (pid(), wait_for("the name to live", epoch));
        terminate(before.0);
        wait_for("the actor to live again, though nobody asks for it", || (epoch()? > before.1).then_some(()));
        assert_ne!(pid(), before.0);
    }
}

#[test]
fn a_crash_is_reported_to_the_parent_and_affects_no_other_actor() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    host.odeon(&["run", executable("probe").to_str().expect("UTF-8")]);
    host.odeon(&["create", "probe.parent", "--name", "p"]);
    let children = host.ask("p", "Spawn", r#"{"n": 2, "type": "probe.crasher"}"#);
    let child = children[0].as_str().expect("an address").to_owned();
    host.odeon(&["tell", &child, "Panic", r#"{"text": "on purpose"}"#]);
    let exits = wait_for("the parent to be told", || {
        let exits = host.ask("p", "Exits", "");
        (exits.as_array()?.len() == 1).then_some(exits)
    });
    assert_eq!(exits[0]["address"], json!(child), "{exits}");
    assert!(exits[0]["cause"].as_str().is_some_and(|cause| cause.contains("on purpose")), "{exits}");
    assert_eq!(host.ask(children[1].as_str().unwrap(), "Alive", ""), json!({}));
}

#[test]
fn a_reply_that_is_too_big_fails_its_ask_and_nothing_else() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    host.odeon(&["create", "probe.echo", "--name", "e"]);
    let before = host.ask("e", "Echo", r#"{"text": "x"}"#);
    let refused = host.odeon(&["ask", "e", "Blob", r#"{"bytes": 67200000}"#, "--timeout", "20s"]);
    assert_eq!(refused.code, 1, "{refused:?}");
    assert!(
        refused.err.contains("but the limit is") && refused.err.contains("The handler may have run"),
        "{refused:?}"
    );
    assert_eq!(host.ask("e", "Echo", r#"{"text": "x"}"#), before, "the worker is the same");
}

#[test]
fn an_actor_in_its_own_process_crashes_alone() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    host.odeon(&["create", "probe.parent", "--name", "p"]);
    let children = host.ask("p", "Spawn", r#"{"n": 2, "type": "probe.alone"}"#);
    let [first, second] = [0, 1].map(|index| children[index].as_str().expect("an address").to_owned());
    let pid_of = |target: &str| host.ask(target, "Echo", r#"{"text": "x"}"#)["pid"].as_u64().expect("a pid");
    let victim = pid_of(&first);
    let other = pid_of(&second);
    host.odeon(&["create", "probe.echo", "--name", "e"]);
    let shared = pid_of("e");
    assert!(victim != other && victim != shared && other != shared, "{victim} {other} {shared}");
    kill(victim);
    let exits = wait_for("the parent to be told", || {
        let exits = host.ask("p", "Exits", "");
        (!exits.as_array()?.is_empty()).then_some(exits)
    });
    assert_eq!((exits.as_array().unwrap().len(), &exits[0]["address"]), (1, &json!(first)), "{exits}");
    assert!(exits[0]["cause"].as_str().is_some_and(|cause| cause.contains("signal 9")), "{exits}");
    assert_eq!((pid_of(&second), pid_of("e")), (other, shared));
}

#[test]
fn workers_exit_with_their_agent() {
    let mut convention = probe_on_one();
    convention.agents[0].odeon(&["create", "probe.counter", "--name", "c1"]);
    let pid = convention.agents[0].ask("c1", "Get", "")["pid"].as_u64().unwrap();
    convention.agents[0].kill();
    wait_for("the worker to end", || (!alive(pid)).then_some(()));
}

#[test]
fn a_graceful_stop_leaves_nothing_behind() {
    let mut convention = probe_on_one();
    convention.agents[0].odeon(&["create", "probe.counter", "--name", "c1"]);
    let pid = convention.agents[0].ask("c1", "Get", "")["pid"].as_u64().unwrap();
    assert!(convention.agents[0].stop(), "{}", convention.agents[0].log());
    assert!(!alive(pid));
}

#[test]
fn a_single_host_restarts_from_its_data() {
    let probe = executable("probe");
    let args = ["--worker", probe.to_str().expect("UTF-8")];
    let mut convention = probe_on_one();
    let id = convention.agents[0].json(&["status"])["convention"].clone();
    convention.agents[0].odeon(&["create", "probe.counter", "--name", "c1"]);
    assert!(convention.agents[0].stop());
    convention.restart(0, &args);
    assert_eq!(convention.agents[0].json(&["status"])["convention"], id);
    wait_for("its named actor to live again", || {
        (convention.agents[0].json(&["names"])[0]["state"] == "live").then_some(())
    });
}

#[test]
fn dead_letters_are_printed_as_they_come() {
    let convention = probe_on_one();
    let host = &convention.agents[0];
    let (_shows, lines) = host.follow(&["dead-letters", "--json"]);
    let line = wait_for("a dead letter", || {
        // The exit code is 0 if the message is not returned within half a second.
        assert!([0, 4].contains(&host.odeon(&["tell", "nobody", "Add", r#"{"by": 2}"#]).code));
        lines.try_recv().ok()
    });
    let letter: serde_json::Value = serde_json::from_str(&line).expect("a JSON document a line");
    let wanted = json!(["h1", "odeon:name/nobody", "Add", "no such actor", false, {"by": 2}]);
    let got = ["host", "to", "message", "reason", "may_have_run", "body"].map(|field| &letter[field]);
    assert_eq!(json!(got), wanted, "{letter}");
}

#[test]
fn a_settled_tell_reports_its_outcome() {
    let (convention, address) = probe_over_http();
    let host = &convention.agents[0];
    for (type_name, name) in [("counter", "c1"), ("echo", "e1"), ("crasher", "x1"), ("crasher", "x2")] {
        assert_eq!(host.odeon(&["create", &format!("probe.{type_name}"), "--name", name]).code, 0);
    }
    let tell = |path: &str, body: &str| {
        let (status, body) = http(&address, &format!("POST /v1/tell/{path}"), body);
        let body: serde_json::Value =
            if body.is_empty() { json!(null) } else { serde_json::from_str(&body).expect("JSON") };
        (status, body["error"]["kind"].as_str().unwrap_or_default().to_owned(), body)
    };
    assert_eq!(tell("c1/Add?settled=0", r#"{"by": 2}"#).0, 202);
    for n in 1..=20 {
        assert_eq!(tell("c1/Add?settled=1", r#"{"by": 2}"#), (200, String::new(), json!({})));
        assert_eq!(counted(&address), 2 + 2 * n, "it was handled before the answer came");
    }
    let cases = [
        ("nobody/Add?settled=1", r#"{"by": 2}"#, (404, "no_such_actor", false)),
        ("c1/Add?settled=1", r#"{"by": "two"}"#, (422, "decode", false)),
        ("c1/Nonsense?settled=1", "", (422, "unsupported", false)),
        ("x1/Panic?settled=1", r#"{"text": "on purpose"}"#, (500, "handler_failed", true)),
        ("e1/Sleep?settled=1&timeout=200ms", r#"{"ms": 2000}"#, (504, "deadline", true)),
        ("x2/Exit?settled=1&timeout=20s", r#"{"code": 3}"#, (503, "worker_lost", true)),
        ("c1/Add?timeout=1s", r#"{"by": 2}"#, (400, "settled", false)),
        ("c1/Add?settled=1&timeout=soon", r#"{"by": 2}"#, (400, "timeout", false)),
        ("c1%FF/Add", "", (400, "request", false)),
        ("c1", "", (404, "no_such_page", false)),
    ];
    for (path, body, wanted) in cases {
        let (status, kind, answer) = tell(path, body);
        assert_eq!((status, &*kind, answer["error"]["may_have_run"] == true), wanted, "{path}: {answer}");
    }
}

#[test]
fn a_tell_over_http_returns_the_error_of_a_handler_that_fails_at_once() {
    let (convention, address) = probe_over_http();
    assert_eq!(convention.agents[0].odeon(&["create", "probe.crasher", "--name", "x1"]).code, 0);
    // A tell is accepted if the handler needs more than a quarter of a second, which happens on a busy machine.
    let tell = || http(&address, "POST /v1/tell/x1/Panic", r#"{"text": "on purpose"}"#);
    let body = wait_for("the handler's error", || Some(tell()).filter(|(status, _)| *status == 500)).1;
    assert!(body.contains("handler_failed") && body.contains("on purpose"), "{body}");
    let (status, body) = http(&address, "PUT /v1/tell/x1/Panic", "");
    assert!(status == 405 && body.contains(r#""kind":"method""#), "{status}: {body}");
}

/// Starts one host with the probe worker, and returns it with its HTTP address.
fn probe_over_http() -> (Convention, String) {
    let address = free_address("127.0.0.1");
    let convention = Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8"), "--http", &address]);
    (convention, address)
}

/// Asks the counter `c1` for its value over HTTP.
fn counted(address: &str) -> i64 {
    let (status, body) = http(address, "POST /v1/ask/c1/Get", "");
    assert_eq!(status, 200, "{body}");
    serde_json::from_str::<serde_json::Value>(&body).expect("JSON")["value"].as_i64().expect("a number")
}

//! Checks that the binary starts, identifies itself and rejects invalid input.
//!
//! The scenarios in `tests/` test its behavior, using the executable that is built for this test.

use std::process::{Command, Output};

fn odeon(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_odeon"));
    // No agent of this machine, and none of its settings.
    command.env_clear().args(["--agent", "/nonexistent/agent.sock"]).args(args);
    command.output().expect("odeon starts")
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("UTF-8")
}

#[test]
fn the_version_is_printed() {
    let said = odeon(&["--version"]);
    assert!(said.status.success());
    assert_eq!(text(&said.stdout), format!("odeon {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn wrong_usage_exits_with_2_and_names_the_mistake() {
    let cases: [(&[&str], &str); 6] = [
        (&[], "Usage"),
        (&["frobnicate"], "frobnicate"),
        (&["ask", "c1"], "MESSAGE"),
        (&["ask", "c1", "Get", "--timeout", "5 apples"], "5 apples"),
        (&["token", "create", "--role", "king"], "king"),
        (&["agent", "--token", "a", "--token-file", "b"], "--token-file"),
    ];
    for (args, says) in cases {
        let wrong = odeon(args);
        let err = text(&wrong.stderr);
        assert_eq!(wrong.status.code(), Some(2), "{args:?}: {err}");
        assert!(err.contains(says) && wrong.stdout.is_empty(), "{args:?}: {err}");
    }
}

#[test]
fn switches_and_lists_are_read_from_the_environment() {
    let mut agent = Command::new(env!("CARGO_BIN_EXE_odeon"));
    // The last of them is wrong, and named, once all the others were read.
    agent.env_clear().arg("agent").env("ODEON_BOOTSTRAP", "1").env("ODEON_WITNESS", "no");
    let homeless = agent.output().expect("odeon starts");
    assert!(text(&homeless.stderr).contains("HOME is not set") && homeless.status.code() == Some(2), "{homeless:?}");
    agent.env("HOME", "/tmp");
    let wrong = agent.env("ODEON_CAPABILITY", "gpu=2,=eu-1").output().expect("odeon starts");
    let err = text(&wrong.stderr);
    assert!(wrong.status.code() == Some(2) && err.contains("--capability =eu-1: "), "{err}");
}

#[test]
fn commands_exit_with_3_without_an_agent() {
    for args in
        [["status"].as_slice(), &["ask", "c1", "Get"], &["--json", "hosts"], &["dead-letters"], &["token", "create"]]
    {
        let lost = odeon(args);
        let err = text(&lost.stderr);
        assert_eq!(lost.status.code(), Some(3), "{args:?}: {err}");
        assert!(err.starts_with("odeon: ") && err.lines().count() == 1, "{args:?}: {err}");
        assert!(lost.stdout.is_empty(), "{args:?}");
    }
}

//! Connects with `psql` and with Odeon under the same settings, so that libpq itself confirms each expectation.

use super::server::{Postgres, installed};
use crate::harness::executable;
use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

pub(super) type Variables<'a> = &'a [(&'a str, &'a str)];

/// Collects wrong outcomes and fails when it is dropped, so that one run shows all of them.
pub(super) struct Clients<'a> {
    server: &'a Postgres,
    wrong: Vec<String>,
}

impl<'a> Clients<'a> {
    /// The server's folder is the clients' working directory and home directory.
    pub(super) fn of(server: &'a Postgres) -> Self {
        Self { server, wrong: Vec::new() }
    }

    #[track_caller]
    pub(super) fn connect(&mut self, url: &str, variables: Variables<'_>) {
        self.compare(url, variables, true, None);
    }

    /// Both clients must fail, and Odeon's error must contain `reason`.
    #[track_caller]
    pub(super) fn are_refused(&mut self, url: &str, variables: Variables<'_>, reason: &str) {
        self.compare(url, variables, false, Some(reason));
    }

    /// Odeon must be stricter than libpq.
    #[track_caller]
    pub(super) fn only_psql_connects(&mut self, url: &str, reason: &str) {
        self.compare(url, &[], true, Some(reason));
    }

    #[track_caller]
    fn compare(&mut self, url: &str, variables: Variables<'_>, psql_connects: bool, reason: Option<&str>) {
        let run = |program: PathBuf, args: &[&str]| {
            let mut command = Command::new(program);
            command.args(args).current_dir(self.server.path("")).stdin(Stdio::null());
            // With these defaults, no mistake in a URL can lead to a server that the test has not started.
            command.env_clear().env("HOME", self.server.path("")).env("PGHOST", self.server.path("nowhere"));
            let output = command.envs(variables.iter().copied()).output().expect("the client starts");
            (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).trim().to_owned())
        };
        let psql = run(installed("psql"), &[url, "-Xwc", "SELECT"]);
        let odeon = run(executable("odeon"), &["state", "adopt", url]);
        let is_expected = match (reason, &odeon) {
            (None, None) => true,
            (Some(reason), Some(error)) => error.contains(reason) && !error.contains("hush"),
            _ => false,
        };
        if !is_expected || psql.is_none() != psql_connects {
            let line = std::panic::Location::caller().line();
            self.wrong.push(format!("line {line}: {url} {variables:?}\n  psql: {psql:?}\n  odeon: {odeon:?}"));
        }
    }
}

impl Drop for Clients<'_> {
    fn drop(&mut self) {
        assert!(self.wrong.is_empty() || std::thread::panicking(), "\n{}", self.wrong.join("\n"));
    }
}

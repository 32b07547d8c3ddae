//! A Postgres server of a test's own, on loopback.

use crate::harness::free_address;
use std::{
    os::unix::{fs::chown, process::CommandExt},
    path::PathBuf,
    process::{Command, Output},
};
use tempfile::TempDir;

/// Postgres does not run as root.
const NOBODY: u32 = 65534;

pub(crate) struct Postgres {
    pub(crate) address: String,
    folder: TempDir,
}

impl Postgres {
    fn empty() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        if rustix::process::geteuid().is_root() {
            chown(folder.path(), Some(NOBODY), Some(NOBODY)).expect("it is given away");
        }
        Self { address: free_address("127.0.0.1"), folder }
    }

    pub(crate) fn new() -> Self {
        let server = Self::empty();
        std::fs::write(server.folder.path().join("password"), "hush").expect("it is written");
        server.run(
            "initdb",
            &["-D", "data", "-U", "odeon", "-E", "UTF8", "-A", "scram-sha-256", "--pwfile=password", "--no-sync"],
        );
        server.start();
        server
    }

    /// A synchronous stand-by of this one.
    pub(crate) fn stand_by(&self) -> Self {
        let other = Self::empty();
        other.run("pg_basebackup", &["-D", "data", "-R", "--checkpoint=fast", "--no-sync", "-d", &self.url()]);
        other.start();
        self.set("synchronous_standby_names = '*'");
        other
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres://odeon:hush@{}/postgres", self.address)
    }

    pub(crate) fn start(&self) {
        let (host, port) = self.address.split_once(':').expect("a port");
        self.run("pg_ctl", &["-D", "data", "-l", "log", "-o", &format!("-h {host} -p {port} -k ''"), "start"]);
    }

    pub(crate) fn crash(&self) {
        self.run("pg_ctl", &["-D", "data", "-m", "immediate", "stop"]);
    }

    pub(crate) fn sql(&self, statement: &str) {
        self.run("psql", &[&self.url(), "-c", statement]);
    }

    pub(crate) fn set(&self, setting: &str) {
        self.sql(&format!("ALTER SYSTEM SET {setting}"));
        self.sql("SELECT pg_reload_conf()");
    }

    #[track_caller]
    pub(crate) fn run(&self, program: &str, args: &[&str]) {
        let output = self.output(program, args).expect("Postgres is installed");
        assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn output(&self, program: &str, args: &[&str]) -> std::io::Result<Output> {
        // Debian has the server's programs outside the PATH.
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let found = versions.map(|version| version.path().join("bin").join(program)).filter(|path| path.exists()).max();
        let mut command = Command::new(found.unwrap_or_else(|| PathBuf::from(program)));
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.args(args).current_dir(self.folder.path()).env("LC_ALL", "C").env("HOME", self.folder.path()).output()
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // It may not run.
        drop(self.output("pg_ctl", &["-D", "data", "-m", "immediate", "stop"]));
    }
}

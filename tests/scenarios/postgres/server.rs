//! Runs a private Postgres server for one test, on loopback.

use crate::harness::{free_address, status_of};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    os::unix::{
        fs::{PermissionsExt, chown},
        process::CommandExt,
    },
    path::PathBuf,
    process::Command,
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
        server.write("password", "hush");
        server.run(
            "initdb",
            &["-D", "data", "-U", "odeon", "-E", "UTF8", "-A", "scram-sha-256", "--pwfile=password", "--no-sync"],
        );
        server.start();
        server
    }

    /// Starts a synchronous standby of this server.
    pub(crate) fn standby(&self) -> Self {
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
        let options = format!("-h {host} -p {port} -k {} -c max_prepared_transactions=1", self.path(""));
        self.run("pg_ctl", &["-D", "data", "-l", "log", "-o", &options, "start"]);
    }

    pub(crate) fn port(&self) -> &str {
        self.address.split_once(':').expect("a port").1
    }

    /// Returns the path of a file in the server's folder, which also holds its Unix socket.
    pub(crate) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().expect("UTF-8").trim_end_matches('/').to_owned()
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect("the file is readable")
    }

    /// Writes a file that only the server's user can access.
    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("the file is writable");
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600)).expect("the mode can be set");
        if rustix::process::geteuid().is_root() {
            chown(self.path(name), Some(NOBODY), Some(NOBODY)).expect("the owner can be set");
        }
    }

    /// Sends a signal to the server's main process and its children, if the server runs.
    pub(crate) fn signal(&self, signal: Signal) {
        let file = fs::read_to_string(self.path("data/postmaster.pid")).unwrap_or_default();
        let Some(main) = file.lines().next().and_then(|line| line.parse::<u64>().ok()) else { return };
        let send = |pid: u64| {
            // The process may have exited meanwhile.
            let _ = kill_process(Pid::from_raw(pid as i32).expect("a process id"), signal);
        };
        send(main);
        let all = fs::read_dir("/proc").expect("Linux").flatten();
        let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| status_of(*pid, "PPid:") == Some(main)).for_each(send);
    }

    pub(crate) fn crash(&self) {
        self.run("pg_ctl", &["-D", "data", "-m", "immediate", "stop"]);
    }

    pub(crate) fn sql(&self, statement: &str) {
        self.query(statement);
    }

    /// Returns the rows as text. It uses the Unix socket, so it works with any TLS settings.
    #[track_caller]
    pub(crate) fn query(&self, statement: &str) -> String {
        let url = format!("postgres://odeon:hush@/postgres?host={}&port={}", self.path(""), self.port());
        self.run("psql", &[&url, "-XAtc", statement])
    }

    pub(crate) fn set(&self, setting: &str) {
        self.sql(&format!("ALTER SYSTEM SET {setting}"));
        self.sql("SELECT pg_reload_conf()");
    }

    /// Runs a program that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn run(&self, program: &str, args: &[&str]) -> String {
        let output = self.command(program).args(args).output().expect("Postgres is installed");
        assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Prepares a command that runs as the server's user, in the server's folder.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(installed(program));
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.current_dir(self.folder.path()).env("LC_ALL", "C").env("HOME", self.folder.path());
        command
    }
}

/// Finds a program. Debian installs those of Postgres and PgBouncer outside a normal user's `PATH`.
pub(crate) fn installed(program: &str) -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let folders = versions.map(|version| version.path().join("bin")).chain(["/usr/sbin".into()]);
    folders.map(|folder| folder.join(program)).filter(|path| path.exists()).max().unwrap_or_else(|| program.into())
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // The server may be frozen, or may not run at all.
        self.signal(Signal::CONT);
        drop(self.command("pg_ctl").args(["-D", "data", "-m", "immediate", "stop"]).output());
    }
}

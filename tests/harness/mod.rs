//! Starts real agents and workers for the scenarios. Each host is a process with its own loopback address.
//!
//! No process outlives its test, because agents exit when their standard input closes, and workers exit with their
//! agent.

pub(crate) mod http_client;

use http_client::Request;
use serde_json::Value;
use std::{
    fs::File,
    io::{BufRead, BufReader},
    net::{TcpListener, UdpSocket},
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicU8, Ordering},
        mpsc::{Receiver, channel},
    },
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// How long a condition may take before the test fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Returns the path of a program that was built with the same profile as this test, or of the one in the folder
/// `ODEON_BUILT`.
pub(crate) fn executable(name: &str) -> PathBuf {
    // target/PROFILE/build/odeon-tests/HASH/out/scenarios-… → target/PROFILE
    let own = std::env::current_exe().expect("the test has a path");
    let beside =
        own.ancestors().find(|folder| folder.ends_with("build")).and_then(Path::parent).expect("target/PROFILE");
    let path = std::env::var_os("ODEON_BUILT").map_or_else(|| beside.to_owned(), PathBuf::from).join(name);
    assert!(path.exists(), "{} is missing. Run `cargo build --bins` with the profile of this test", path.display());
    path
}

/// Copies a folder of `tests/data` to a temporary one.
pub(crate) fn copy_of_data(version: &str) -> TempDir {
    let from = format!("{}/data/{version}/.", env!("CARGO_MANIFEST_DIR"));
    let to = tempfile::tempdir().expect("a folder");
    assert!(Command::new("cp").args(["-R", &from]).arg(to.path()).status().expect("cp runs").success());
    to
}

/// Polls `condition` until it returns `Some`, and returns the value.
///
/// # Panics
/// Panics if that takes longer than [`PATIENCE`].
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    wait_within(PATIENCE, what, condition)
}

/// Polls `condition` until it returns `Some`, and returns the value.
///
/// # Panics
/// Panics if that takes longer than `patience`.
#[track_caller]
pub(crate) fn wait_within<T>(patience: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        pause();
    }
}

#[expect(clippy::disallowed_methods, reason = "it polls a condition on a thread without a runtime")]
fn pause() {
    std::thread::sleep(Duration::from_millis(25));
}

/// The output and exit code of an `odeon` command.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Ran {
    pub(crate) fn new(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Checks that the command succeeded, and parses its output as JSON.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.code, 0, "{self:?}");
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Runs `odeon` with these arguments, without selecting an agent.
pub(crate) fn odeon(args: &[&str]) -> Ran {
    let mut command = Command::new(executable("odeon"));
    command.args(args).env_remove("ODEON_AGENT").stdin(Stdio::null());
    Ran::new(command.output().expect("odeon starts"))
}

/// Returns an address that is free for UDP and TCP, for a process that is started later.
///
/// The port is below the range that Linux assigns by itself (from 32768), so no socket bound to port 0 can take it meanwhile.
/// An abstract Unix socket reserves it against other test processes until this one exits.
pub(crate) fn free_address(ip: &str) -> String {
    static RESERVED: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    let reserve = |port: u32| {
        let name = SocketAddr::from_abstract_name(format!("odeon-test-port-{port}")).ok()?;
        let reservation = UnixDatagram::bind_addr(&name).ok()?;
        let address = format!("{ip}:{port}");
        let is_free = UdpSocket::bind(&address).is_ok() && TcpListener::bind(&address).is_ok();
        is_free.then_some((address, reservation))
    };
    let mut ports = (0..20_000).map(|step| 10_000 + (std::process::id() + step) % 20_000);
    let (address, reservation) = ports.find_map(reserve).expect("a free port");
    RESERVED.lock().expect("no thread panics with this lock").push(reservation);
    address
}

/// Sends one HTTP request on a new connection, and returns the status and the body.
pub(crate) fn http(address: &str, request: &str, body: &str) -> (u16, String) {
    let (status, _, body) = http_with(address, request, "", body);
    (status, body)
}

/// Like [`http`], with further header lines. It also returns the head of the response.
pub(crate) fn http_with(address: &str, request: &str, headers: &str, body: &str) -> (u16, String, String) {
    let line = format!("{request} HTTP/1.1");
    let headers = format!("content-type: application/json\r\nconnection: close\r\n{headers}");
    let response = Request { line: &line, headers: &headers, body, timeout: None }.send(address).expect("a response");
    (response.status, response.head, response.body)
}

/// An agent's process.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) name: String,
    pub(crate) ip: String,
    pub(crate) quic: String,
    pub(crate) data: PathBuf,
    /// The executable that runs commands against this agent.
    program: PathBuf,
    child: Child,
}

impl Agent {
    /// Starts an agent and does not wait for it.
    fn spawn(program: &Path, (name, ip): (&str, &str), data: &Path, args: &[&str]) -> Self {
        Self::spawn_of(program, name, &free_address(ip), data, args)
    }

    /// Starts an agent at a given address, for example that of an earlier agent, and does not wait for it.
    pub(crate) fn spawn_at(name: &str, quic: &str, data: &Path, args: &[&str]) -> Self {
        Self::begin(Command::new(executable("odeon")), name, quic, data, args)
    }

    /// Like [`Self::spawn_at`], with another build. Commands against the agent also use that build.
    pub(crate) fn spawn_of(program: &Path, name: &str, quic: &str, data: &Path, args: &[&str]) -> Self {
        let mut agent = Self::begin(Command::new(program), name, quic, data, args);
        program.clone_into(&mut agent.program);
        agent
    }

    /// Restarts the agent with the same address and data directory, and does not wait for it.
    pub(crate) fn again(&mut self, args: &[&str]) {
        self.again_as(&self.program.clone(), args);
    }

    /// Does the same as [`Self::again`] with another build.
    pub(crate) fn again_as(&mut self, program: &Path, args: &[&str]) {
        let name = self.name.clone();
        let quic = self.quic.clone();
        let data = self.data.clone();
        *self = Self::spawn_of(program, &name, &quic, &data, args);
    }

    /// Waits for the agent to exit by itself, and returns its exit code and log.
    pub(crate) fn ends(&mut self) -> Ran {
        let status = wait_for("the agent to end", || self.child.try_wait().expect("it can be waited for"));
        Ran { code: status.code().unwrap_or(-1), out: String::new(), err: self.log() }
    }

    /// Waits until a command succeeds against the agent. Returns `false` if the agent exits instead.
    #[track_caller]
    pub(crate) fn answers_or_ends(&mut self, command: &str) -> bool {
        wait_for("the agent to answer or to end", || match self.child.try_wait().expect("it can be waited for") {
            Some(_) => Some(false),
            None => (self.odeon(&[command]).code == 0).then_some(true),
        })
    }

    /// Runs `work` while the agent's process is suspended.
    pub(crate) fn while_frozen<T>(&self, work: impl FnOnce() -> T) -> T {
        signal(self.pid(), rustix::process::Signal::STOP);
        let outcome = work();
        signal(self.pid(), rustix::process::Signal::CONT);
        outcome
    }

    /// Starts an agent in a network namespace that has that address, and does not wait for it.
    pub(crate) fn spawn_within(namespace: &str, name: &str, quic: &str, data: &Path, args: &[&str]) -> Self {
        let mut command = Command::new("ip");
        let log = data.join("probe");
        std::fs::create_dir_all(&log).expect("a directory for the probe's logs");
        command.args(["netns", "exec", namespace]).arg(executable("odeon")).env("PROBE_LOG", log);
        Self::begin(command, name, quic, data, args)
    }

    fn begin(mut command: Command, name: &str, quic: &str, data: &Path, args: &[&str]) -> Self {
        std::fs::create_dir_all(data).expect("a data directory");
        let log = File::options().create(true).append(true).open(data.join("agent.log")).expect("a log");
        command.args(["agent", "--stop-on-eof", "--name", name, "--listen", quic]).arg("--data").arg(data).args(args);
        if !args.contains(&"--http") {
            command.args(["--http", "off"]);
        }
        // The capabilities must not depend on the interpreters of this machine. `--python` overrides the variable.
        let child = command
            .env("ODEON_PYTHON", "off")
            // A panic is reported after its backtrace is printed, which in a debug build can take longer than `odeon tell` waits.
            .env("RUST_BACKTRACE", "0")
            .env_remove("ODEON_AGENT")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("the agent starts");
        let ip = quic.rsplit_once(':').map_or(quic, |(ip, _)| ip).to_owned();
        Self {
            name: name.to_owned(),
            ip,
            quic: quic.to_owned(),
            data: data.to_owned(),
            program: executable("odeon"),
            child,
        }
    }

    /// Starts an agent that is expected to fail, and returns its exit code and log.
    pub(crate) fn fails(name: &str, ip: &str, data: &Path, args: &[&str]) -> Ran {
        Self::spawn(&executable("odeon"), (name, ip), data, args).ends()
    }

    /// Runs a command against this agent.
    pub(crate) fn odeon(&self, args: &[&str]) -> Ran {
        let socket = self.data.join("agent.sock");
        let mut command = Command::new(&self.program);
        command.arg("--agent").arg(socket).args(args).stdin(Stdio::null());
        Ran::new(command.output().expect("odeon starts"))
    }

    /// Runs a command against this agent with `--json`, and parses the output.
    #[track_caller]
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let mut with_flag = vec!["--json"];
        with_flag.extend_from_slice(args);
        self.odeon(&with_flag).json()
    }

    /// Starts a command against this agent that runs until it is dropped, and returns its output line by line.
    pub(crate) fn follow(&self, args: &[&str]) -> (Following, Receiver<String>) {
        let mut command = Command::new(&self.program);
        command.arg("--agent").arg(self.data.join("agent.sock")).args(args).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("odeon starts");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (sender, lines) = channel();
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        (Following(child), lines)
    }

    /// Asks an actor. `fields` is JSON, or empty.
    #[track_caller]
    pub(crate) fn ask(&self, target: &str, message: &str, fields: &str) -> Value {
        let mut args = vec!["ask", target, message, "--timeout", "20s"];
        args.extend((!fields.is_empty()).then_some(fields));
        self.odeon(&args).json()
    }

    /// Waits until the agent is ready.
    #[track_caller]
    pub(crate) fn ready(&mut self) {
        let name = self.name.clone();
        wait_for(&format!("{name} to be ready"), || {
            if let Some(status) = self.child.try_wait().expect("it can be waited for") {
                panic!("{name} ended ({status}): {}", self.log());
            }
            (self.odeon(&["health"]).code == 0).then_some(())
        });
    }

    /// Returns the agent's whole log.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.data.join("agent.log")).unwrap_or_default()
    }

    /// Returns the agent's process id.
    pub(crate) fn pid(&self) -> u64 {
        self.child.id().into()
    }

    /// Returns the ids of its worker processes, including those that have not completed their handshake.
    pub(crate) fn children(&self) -> Vec<u64> {
        let pids = std::fs::read_dir("/proc")
            .expect("Linux")
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| status_of(*pid, "PPid:") == Some(self.pid())).collect()
    }

    /// Kills the agent, as in a crash.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("it can be killed");
        self.child.wait().expect("it can be waited for");
    }

    /// Stops the agent gracefully, and returns whether it exited successfully.
    pub(crate) fn stop(&mut self) -> bool {
        drop(self.child.stdin.take());
        wait_for("the agent to stop", || self.child.try_wait().expect("it can be waited for")).success()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A command that runs until this is dropped.
#[derive(Debug)]
pub(crate) struct Following(Child);

impl Following {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.stdin(Stdio::null()).spawn().expect("the program starts"))
    }

    /// Stops the process with `SIGSTOP`.
    pub(crate) fn suspend(&self) {
        let pid = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(pid, rustix::process::Signal::STOP).expect("it is running");
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A convention (cluster) of real processes.
#[derive(Debug)]
pub(crate) struct Convention {
    pub(crate) agents: Vec<Agent>,
    program: PathBuf,
    root: TempDir,
    third_byte: u8,
}

static NEXT: AtomicU8 = AtomicU8::new(10);

impl Convention {
    /// Bootstraps a single agent with these arguments.
    pub(crate) fn one(args: &[&str]) -> Self {
        Self::one_of(&executable("odeon"), args)
    }

    fn one_of(program: &Path, args: &[&str]) -> Self {
        // Each cluster has its own loopback network, so that concurrent tests never share a listener's address.
        let third_byte = NEXT.fetch_add(1, Ordering::Relaxed);
        let root = tempfile::tempdir().expect("a temporary directory");
        let mut all = vec!["--bootstrap"];
        all.extend_from_slice(args);
        let ip = format!("127.0.{third_byte}.1");
        let mut first = Agent::spawn(program, ("h1", &ip), &root.path().join("h1"), &all);
        first.ready();
        Self { agents: vec![first], program: program.to_owned(), root, third_byte }
    }

    /// Starts this number of agents with the same arguments. They join with a voter's token.
    pub(crate) fn start(hosts: u8, args: &[&str]) -> Self {
        Self::of(&executable("odeon"), hosts, args)
    }

    /// Like [`Self::start`], with another build.
    pub(crate) fn of(program: &Path, hosts: u8, args: &[&str]) -> Self {
        let mut convention = Self::one_of(program, args);
        let token = convention.token("voter");
        for _ in 1..hosts {
            convention.spawn(&token, args);
        }
        convention.agents.iter_mut().for_each(Agent::ready);
        convention
    }

    /// Creates a join token on the first agent.
    #[track_caller]
    pub(crate) fn token(&self, role: &str) -> String {
        let made = self.agents[0].json(&["token", "create", "--role", role]);
        made["token"].as_str().expect("a token").to_owned()
    }

    /// Starts another agent, and does not wait for it.
    pub(crate) fn spawn(&mut self, token: &str, args: &[&str]) -> &mut Agent {
        let (name, ip, data) = self.next_place();
        let peer = self.agents[0].quic.clone();
        let mut all = vec!["--join", &peer, "--token", token];
        all.extend_from_slice(args);
        self.agents.push(Agent::spawn(&self.program, (&name, &ip), &data, &all));
        self.agents.last_mut().expect("it was pushed")
    }

    /// Returns the name, the address and the data directory for the next host.
    pub(crate) fn next_place(&self) -> (String, String, PathBuf) {
        let number = self.agents.len() + 1;
        let name = format!("h{number}");
        let data = self.root.path().join(&name);
        (name, format!("127.0.{}.{number}", self.third_byte), data)
    }

    /// Restarts an agent with its data directory, and without a token or a join address.
    pub(crate) fn restart(&mut self, index: usize, args: &[&str]) {
        let (name, ip, data) = {
            let old = &self.agents[index];
            (old.name.clone(), old.ip.clone(), old.data.clone())
        };
        self.agents[index] = Agent::spawn(&self.program, (&name, &ip), &data, args);
        self.agents[index].ready();
    }
}

/// Compiles a C file of this crate, and returns a script in `folder` that runs `odeon` with it preloaded and with a variable set.
pub(crate) fn odeon_with_library(source: &str, variable: &str, folder: &Path) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(source);
    let library = folder.join("library.so");
    let odeon = executable("odeon");
    let script = format!("#!/bin/sh\n{variable} LD_PRELOAD={} exec {} \"$@\"\n", library.display(), odeon.display());
    let build = r#"cc -shared -fPIC -o library.so "$1" && printf %s "$2" >odeon && chmod 755 odeon"#;
    let built = Command::new("sh").args(["-c", build, "sh"]).arg(source).arg(script).current_dir(folder).status();
    assert!(built.expect("a shell").success());
    folder.join("odeon")
}

/// Returns whether a process is running.
pub(crate) fn alive(pid: u64) -> bool {
    // A zombie has exited, and only waits to be reaped.
    let state = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    state.rsplit(')').next().is_some_and(|rest| !rest.trim_start().starts_with('Z') && !rest.is_empty())
}

/// Sends `SIGKILL` to a process that a scenario started.
pub(crate) fn kill(pid: u64) {
    signal(pid, rustix::process::Signal::KILL);
}

/// Sends `SIGTERM` to a process that a scenario started.
pub(crate) fn terminate(pid: u64) {
    signal(pid, rustix::process::Signal::TERM);
}

/// Sends `SIGHUP` to a process that a scenario started, so that it reloads its settings.
pub(crate) fn hang_up(pid: u64) {
    signal(pid, rustix::process::Signal::HUP);
}

pub(crate) fn signal(pid: u64, signal: rustix::process::Signal) {
    let pid = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw).expect("a process id");
    rustix::process::kill_process(pid, signal).expect("it can be sent");
}

/// Returns a numeric field of `/proc/PID/status`.
pub(crate) fn status_of(pid: u64, field: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok())
}

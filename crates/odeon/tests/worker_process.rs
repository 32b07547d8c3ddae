//! Tests a worker in its own process, which inherits its agent socket and is passed its listening socket.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[expect(dead_code, reason = "each test uses its part of the agent")]
mod agent;

use agent::{Agent, until};
use command_fds::{CommandFdExt, FdMapping};
use odeon::{System, client::Admin, prelude::*};
use odeon_protocol::control::{FromAgent, ToAgent};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::{
        fd::OwnedFd,
        unix::{fs::PermissionsExt, process::ExitStatusExt},
    },
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const LONG: Duration = Duration::from_secs(20);

#[message(reply = u32)]
struct Pid;

#[derive(Default)]
struct Echo;
#[actor("child.echo")]
impl Echo {
    fn pid(&mut self, _: Pid) -> u32 {
        std::process::id()
    }
    fn stopping(&mut self) {
        eprintln!("the echo stops");
        log::warn!("a warning of a dependency");
        log::debug!("a detail of a dependency");
    }
}

async fn serve(system: System) -> odeon::Result {
    let listener = system.listener("echo")?;
    assert!(system.listener("echo").is_err(), "a listening socket is taken once");
    let stopping = system.stopping();
    tokio::pin!(stopping);
    loop {
        let (mut stream, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            () = &mut stopping => return Ok(()),
        };
        let mut bytes = [0; 5];
        stream.read_exact(&mut bytes).await?;
        stream.write_all(&bytes).await?;
    }
}

/// Not a test: what the children of the others run.
#[test]
#[ignore = "runs as a child of the other tests"]
fn child() {
    odeon::worker![Echo].listen("echo", "127.0.0.1:0").serve(serve).run().unwrap();
}

#[message(reply = u32)]
struct Visit;

#[odeon::data]
#[derive(Default)]
struct Visits {
    count: u32,
}

#[actor("child.visits", durable = "always")]
impl Visits {
    fn visit(&mut self, _: Visit) -> u32 {
        self.count += 1;
        self.count
    }
}

#[test]
#[ignore = "runs as a child of the other tests"]
fn child_that_counts() {
    let visit = |system: System| async move {
        eprintln!("visit {}", system.named::<Visits>("a").ask(Visit).await?);
        odeon::Result::Ok(())
    };
    let worker = odeon::worker![Visits].serve(visit);
    let worker = if std::env::var_os("IN_MEMORY").is_some() { worker.in_memory_if_alone() } else { worker };
    worker.run().unwrap();
}

/// Runs a child standalone in a working directory, and returns its log.
fn log_in(directory: &Path, child: &str, variables: &[(&str, &str)]) -> String {
    let mut command = command_of(child);
    command.current_dir(directory).env_remove("ODEON_DATA").envs(variables.iter().copied());
    Worker(command.spawn().unwrap()).end().1
}

#[test]
fn alone_it_keeps_its_states_in_the_working_directory() {
    let directory = tempfile::tempdir().unwrap();
    let program = std::env::current_exe().unwrap();
    let data = directory.path().canonicalize().unwrap().join(".odeon").join(program.file_name().unwrap());
    for visit in ["visit 1", "visit 2"] {
        let log = log_in(directory.path(), "child_that_counts", &[]);
        assert!(log.contains(visit) && log.contains(&format!("states are kept in {}", data.display())), "{log}");
    }
    assert_eq!(fs::read_to_string(data.join(".gitignore")).unwrap(), "*\n");
    assert_eq!(fs::metadata(data).unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn alone_it_creates_no_default_folder_that_it_does_not_need() {
    let directory = tempfile::tempdir().unwrap();
    assert!(log_in(directory.path(), "child_that_logs", &[]).contains("running standalone"));
    for (variables, visit) in [
        (&[("IN_MEMORY", "1")][..], "visit 1"),
        (&[("IN_MEMORY", "1")], "visit 1"),
        (&[("ODEON_DATA", "data")], "visit 1"),
        (&[("ODEON_DATA", "data"), ("IN_MEMORY", "1")], "visit 2"),
    ] {
        let log = log_in(directory.path(), "child_that_counts", variables);
        assert!(log.contains(visit), "{variables:?}: {log}");
    }
    assert!(!directory.path().join(".odeon").exists());
}

#[test]
fn alone_it_refuses_the_data_directory_of_an_agent() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("identity.json"), "{}").unwrap();
    let log = log_in(directory.path(), "child_that_counts", &[("ODEON_DATA", ".")]);
    assert!(log.contains("is the data directory of an agent") && !log.contains("visit 1"), "{log}");
}

#[test]
fn alone_it_fails_if_it_cannot_create_its_folder() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join(".odeon"), "").unwrap();
    let log = log_in(directory.path(), "child_that_counts", &[]);
    assert!(log.contains("Set ODEON_DATA to a folder") && !log.contains("visit 1"), "{log}");
}

/// Stands in for a logger such as `env_logger`.
struct OwnLogger;

impl log::Log for OwnLogger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }
    fn log(&self, record: &log::Record<'_>) {
        eprintln!("own logger: {}", record.args());
    }
    fn flush(&self) {}
}

#[test]
#[ignore = "runs as a child of the other tests"]
fn child_that_logs() {
    let install = |place: &str| {
        let is_here = std::env::var("LOGGER").is_ok_and(|wanted| wanted == place);
        is_here.then(|| log::set_logger(&OwnLogger).map(|()| log::set_max_level(log::LevelFilter::Warn)).unwrap())
    };
    if install("main").is_some() {
        tracing_subscriber::fmt().init();
    }
    let serve = move |_| async move {
        install("serve");
        log::warn!(target: "library", "a warning");
        odeon::log::filter(Some("info,library=debug"));
        log::debug!(target: "library", "a detail");
        log::debug!(target: "other", "noise");
        odeon::Result::Ok(())
    };
    odeon::worker![Echo].serve(serve).run().unwrap();
}

fn log_of(variables: &[(&str, &str)]) -> String {
    let (status, text) = Worker(command_of("child_that_logs").envs(variables.iter().copied()).spawn().unwrap()).end();
    assert!(status.success(), "{text}");
    text
}

#[test]
fn a_program_can_install_a_logger_and_then_a_subscriber() {
    assert!(log_of(&[("LOGGER", "main")]).contains("own logger: a warning"));
}

#[test]
fn a_program_can_install_a_logger_in_serve_if_the_bridge_is_off() {
    assert!(log_of(&[("LOGGER", "serve"), ("ODEON_LOG_BRIDGE", "off")]).contains("own logger: a warning"));
}

#[test]
fn records_of_the_log_crate_keep_their_target_and_follow_the_filter() {
    let text = log_of(&[]);
    assert!(text.contains("WARN library: a warning\n") && text.contains("DEBUG library: a detail\n"), "{text}");
    assert!(!text.contains("noise"), "{text}");
}

struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn command() -> Command {
    command_of("child")
}

fn command_of(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .env_remove("ODEON_WORKER_FD")
        .env_remove("RUST_LOG")
        .args(["--exact", test, "--ignored", "--nocapture"])
        .stderr(Stdio::piped())
        .stdout(Stdio::null());
    command
}

fn spawn(socket: OwnedFd) -> Worker {
    let mut command = command();
    command.env("ODEON_WORKER_FD", "3");
    command.fd_mappings(vec![FdMapping { parent_fd: socket, child_fd: 3 }]).unwrap();
    Worker(command.spawn().unwrap())
}

impl Worker {
    /// Its end, and what it wrote to standard error.
    fn end(mut self) -> (ExitStatus, String) {
        let mut text = String::new();
        self.0.stderr.take().unwrap().read_to_string(&mut text).unwrap();
        (self.0.wait().unwrap(), text)
    }

    fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.0), signal).unwrap();
    }
}

async fn worker() -> (Agent, Worker) {
    let agent = Agent::new();
    let worker = spawn(agent.descriptor());
    until("the worker is ready", || agent.was_told(|_, message| matches!(message, ToAgent::Listening))).await;
    (agent, worker)
}

fn echoes(agent: &Agent) {
    let mut stream = TcpStream::connect(agent.listens_at().unwrap()).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(b"hello").unwrap();
    let mut back = [0; 5];
    stream.read_exact(&mut back).unwrap();
    assert_eq!(&back, b"hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_the_log_crate_are_filtered_and_keep_their_level() {
    let (agent, worker) = worker().await;
    let admin = Admin::over(agent.socket()).await.unwrap();
    admin.ask_json(&"child.echo/one".parse().unwrap(), "Pid", "", LONG).await.unwrap();
    agent.say(0, &FromAgent::Stop);
    let (_, text) = tokio::task::spawn_blocking(move || worker.end()).await.unwrap();
    let lines: Vec<_> = text.lines().filter(|line| line.contains("of a dependency")).collect();
    assert_eq!(lines, ["<4>a warning of a dependency actor=child.echo/one"], "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_serves_runs_actors_and_stops_when_told() {
    let (agent, worker) = worker().await;
    echoes(&agent);
    let admin = Admin::over(agent.socket()).await.unwrap();
    let target = "child.echo/one".parse().unwrap();
    let pid = admin.ask_json(&target, "Pid", "", LONG).await.unwrap();
    assert_eq!(pid, worker.0.id().to_string());
    agent.say(0, &FromAgent::Stop);
    let (status, text) = tokio::task::spawn_blocking(move || worker.end()).await.unwrap();
    assert!(status.success(), "{status}: {text}");
    assert!(text.contains("running as a worker") && text.contains("the echo stops"), "{text}");
    until("it said goodbye", || agent.was_told(|_, message| matches!(message, ToAgent::Stopped))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_ends_at_once_without_its_agent() {
    let (agent, worker) = worker().await;
    agent.cut(0);
    let (status, text) = tokio::task::spawn_blocking(move || worker.end()).await.unwrap();
    assert_eq!((status.code(), status.signal()), (Some(70), None), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_ends_it_with_a_line_that_names_the_peer() {
    let (agent, worker) = worker().await;
    agent.push_raw(0, &[0xff; 64]);
    let (status, text) = tokio::task::spawn_blocking(move || worker.end()).await.unwrap();
    assert_eq!(status.code(), Some(70), "{text}");
    assert!(text.contains("agent") && text.contains("protocol version"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_minds_sigterm_and_leaves_ctrl_c_to_the_agent() {
    let (_agent, mut worker) = worker().await;
    worker.signal(rustix::process::Signal::INT);
    worker.signal(rustix::process::Signal::TERM);
    let status = tokio::task::spawn_blocking(move || {
        let status = worker.0.wait().unwrap();
        drop(worker);
        status
    });
    assert!(status.await.unwrap().success());
}

#[test]
fn alone_it_says_so_and_stops_on_ctrl_c() {
    let mut worker = Worker(command().spawn().unwrap());
    let mut stderr = worker.0.stderr.take().unwrap();
    let mut text = String::new();
    let mut bytes = [0; 512];
    while !text.contains("running standalone") {
        let read = stderr.read(&mut bytes).unwrap();
        assert!(read > 0, "{text}");
        text += &String::from_utf8_lossy(&bytes[..read]);
    }
    assert!(text.contains("echo at 127.0.0.1:"), "{text}");
    worker.signal(rustix::process::Signal::INT);
    assert!(worker.0.wait().unwrap().success());
}

#[test]
fn without_its_socket_it_says_what_is_missing() {
    let mut command = command();
    command.env("ODEON_WORKER_FD", "3");
    let (status, text) = Worker(command.spawn().unwrap()).end();
    assert!(!status.success());
    assert!(text.contains("descriptor 3"), "{text}");
}

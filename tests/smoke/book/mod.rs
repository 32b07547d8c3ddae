//! Runs the commands of the README and the manual with the built executables.
//!
//! Every command line is read from its page. Each machine of the manual is simulated by a loopback address, a home
//! directory and an environment, so that the commands need no more flags than on a real machine.

mod doctor;
mod page;
mod tutorial;

use crate::harness::{Convention, executable, free_address, wait_for};
use page::{Page, curl, words};
use serde_json::json;
use std::{
    fs::File,
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::Duration,
};
use tempfile::TempDir;
use tutorial::counter;

/// A simulated machine. Its processes are killed when it is dropped.
struct Machine {
    ip: String,
    home: PathBuf,
    /// The working directory of its commands.
    directory: PathBuf,
    environment: Vec<(&'static str, String)>,
    /// The page's placeholders, such as `10.0.0.1:7400` and `odeon1-voter-…`, and their values in this test.
    spelling: Vec<(String, String)>,
    running: Vec<Child>,
}

impl Machine {
    fn new(ip: &str, home: &Path) -> Self {
        std::fs::create_dir_all(home).expect("a home directory");
        let programs = executable("odeon").parent().expect("target/PROFILE").display().to_string();
        Self {
            ip: ip.to_owned(),
            home: home.to_owned(),
            directory: home.to_owned(),
            environment: vec![("XDG_STATE_HOME", home.display().to_string()), ("ODEON_PYTHON", "off".to_owned())],
            spelling: vec![("target/release".to_owned(), programs)],
            running: Vec::new(),
        }
    }

    /// Creates a machine whose environment supplies the addresses and the host name that a real one has by default.
    fn on_its_own(ip: &str, home: &Path, name: &str) -> Self {
        let mut machine = Self::new(ip, home);
        let settings =
            [("ODEON_NAME", name.to_owned()), ("ODEON_LISTEN", free_address(ip)), ("ODEON_HTTP", free_address(ip))];
        machine.environment.extend(settings);
        machine
    }

    fn command(&self, line: &str) -> Command {
        let mut words: Vec<String> = words(line).iter().map(|word| self.spell(word)).collect();
        let assignments = words.iter().take_while(|word| word.starts_with("ODEON_")).count();
        let assignments: Vec<String> = words.drain(..assignments).collect();
        let program = match words.remove(0) {
            name if name == "odeon" => executable("odeon"),
            name if name == "cargo" => env!("CARGO").into(),
            path => path.into(),
        };
        let mut command = Command::new(program);
        command.args(words).current_dir(&self.directory).env_remove("ODEON_AGENT");
        command.envs(self.environment.iter().map(|(key, value)| (key, value)));
        command.envs(assignments.iter().filter_map(|assignment| assignment.split_once('=')));
        command
    }

    fn spell(&self, word: &str) -> String {
        self.spelling.iter().fold(word.to_owned(), |word, (book, here)| word.replace(book, here))
    }

    /// Runs a command line, which has to succeed, and returns its standard output.
    #[track_caller]
    fn types(&self, line: &str) -> String {
        self.typed(line).0
    }

    /// Like `types`, but appends the standard error.
    #[track_caller]
    fn sees(&self, line: &str) -> String {
        let (out, err) = self.typed(line);
        out + &err
    }

    #[track_caller]
    fn typed(&self, line: &str) -> (String, String) {
        let Output { status, stdout, stderr } = self.command(line).stdin(Stdio::null()).output().expect("it starts");
        let out = String::from_utf8_lossy(&stdout);
        let err = String::from_utf8_lossy(&stderr);
        assert!(status.success(), "{line}: {status}\n{out}\n{err}");
        (out.into_owned(), err.into_owned())
    }

    /// Starts a command line in the background, and returns the file with its output.
    fn runs(&mut self, line: &str, more: &[&str]) -> PathBuf {
        let log_path = self.home.join(format!("{}.log", self.running.len()));
        let log = File::create(&log_path).expect("a log");
        let mut command = self.command(line);
        command.args(more).stdin(Stdio::piped()).stdout(log.try_clone().expect("a log")).stderr(log);
        self.running.push(command.spawn().expect("it starts"));
        log_path
    }

    /// Starts an agent with this command line, and waits until it is ready.
    #[track_caller]
    fn runs_agent(&mut self, line: &str) {
        let socket = words(line)
            .iter()
            .position(|word| word == "--data")
            .map(|at| format!("--agent {}/agent.sock ", words(line)[at + 1]));
        // No agent outlives this test, however it ends.
        let log = self.runs(line, &["--stop-on-eof"]);
        let health = format!("odeon {}health", socket.unwrap_or_default());
        wait_for("the agent to be ready", || {
            if let Some(status) = self.last().try_wait().expect("it can be waited for") {
                panic!("{line}: {status}: {}", std::fs::read_to_string(&log).unwrap_or_default());
            }
            self.command(&health).output().is_ok_and(|ran| ran.status.success()).then_some(())
        });
    }

    /// Starts `odeon dev`, and waits until its hosts are ready. Returns the file with its output.
    #[track_caller]
    fn runs_dev(&mut self, line: &str) -> PathBuf {
        let log = self.runs(line, &[]);
        wait_for("dev to be ready", || {
            let printed = std::fs::read_to_string(&log).unwrap_or_default();
            assert!(self.last().try_wait().expect("it can be waited for").is_none(), "dev exited: {printed}");
            printed.contains("Ctrl-C stops everything").then_some(())
        });
        log
    }

    fn last(&mut self) -> &mut Child {
        self.running.last_mut().expect("something runs")
    }

    /// Sends Ctrl-C to the process that was started last, and returns whether it exited successfully.
    fn interrupts(&mut self) -> bool {
        let mut child = self.running.pop().expect("something runs");
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it runs");
        wait_for("it to end", || child.try_wait().expect("it can be waited for")).success()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for child in &mut self.running {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn home() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

#[test]
fn getting_started_one_agent_at_a_time() {
    let home = home();
    let mut page = Page::open("docs/start.md");
    // The module `tutorial` follows these lines.
    (0..23).for_each(|_| drop(page.take("")));
    let mut machine = Machine::new("127.0.9.1", home.path());
    for host in 1..=3 {
        let ip = format!("127.0.9.{host}");
        let book = format!("127.0.0.{host}");
        machine.spelling.push((format!("{book}:7400"), free_address(&ip)));
        machine.spelling.push((format!("{book}:7480"), free_address(&ip)));
        // Replace only these paths, because the sources may be under /tmp too.
        machine.spelling.push((format!("/tmp/h{host}"), format!("{}/h{host}", home.path().display())));
    }
    machine.runs_agent(&page.take("odeon agent --name h1 --bootstrap"));
    let made = machine.sees(&page.take("odeon --agent /tmp/h1/agent.sock token create"));
    let token = made.lines().next().expect("a token").to_owned();
    assert!(
        made.contains(&format!("ODEON_TOKEN={token} odeon agent --join {}\n", machine.spell("127.0.0.1:7400"))),
        "{made}"
    );
    machine.spelling.push(("odeon1-voter-…".to_owned(), token));
    let second = page.take("ODEON_TOKEN=odeon1-voter-… odeon agent --name h2 --join");
    machine.runs_agent(&second);
    machine.runs_agent(&page.take("ODEON_TOKEN=odeon1-voter-… odeon agent --name h3 --join"));
    let status = page.take("odeon --agent /tmp/h2/agent.sock status");
    // The second host may learn a moment later that the third has become a voter.
    wait_for("failover to be possible", || {
        let status = machine.types(&status);
        status.lines().any(|line| line.starts_with("failover") && line.ends_with("yes")).then_some(())
    });
    page.end();

    // "After a restart it rejoins automatically, and needs neither `--bootstrap` nor `--join`."
    let mut child = machine.running.remove(1);
    child.kill().and_then(|()| child.wait()).expect("h2 ran");
    let (_, addresses) = second.split_once("--join 127.0.0.1:7400 ").expect("h2 joined");
    machine.runs_agent(&format!("odeon agent --name h2 {addresses}"));
    machine.types("odeon --agent /tmp/h2/agent.sock token create");
}

/// Starts a cluster of two machines that run the counter.
fn two_machines(home: &Path, third_byte: u8, page: &mut Page) -> (Machine, Machine) {
    let ips = [1, 2].map(|host| format!("127.0.{third_byte}.{host}"));
    let [mut first, mut second] =
        [0, 1].map(|at| Machine::on_its_own(&ips[at], &home.join(format!("m{at}")), ["one", "two"][at]));
    for machine in [&mut first, &mut second] {
        machine.spelling = vec![("target/release".to_owned(), counter().display().to_string())];
    }
    first.runs_agent(&page.take("odeon agent --bootstrap"));
    let made = first.sees(&page.take("odeon token create"));
    let (token, join) = made.split_once('\n').expect("a token and a line for people");
    let address = join.split(' ').skip_while(|word| *word != "--join").nth(1).expect("the address to join").trim_end();
    assert!(address.starts_with(&first.ip), "{join}");
    second.spelling.push(("10.0.0.1:7400".to_owned(), address.to_owned()));
    second.spelling.push(("odeon1-voter-…".to_owned(), token.to_owned()));
    second.runs_agent(&page.take("ODEON_TOKEN=odeon1-voter-… odeon agent --join 10.0.0.1:7400"));
    (first, second)
}

#[test]
fn running_on_several_machines() {
    let home = home();
    let mut page = Page::open("docs/hosts.md");
    let (first, second) = two_machines(home.path(), 8, &mut page);
    let hosts = first.types(&page.take("odeon hosts"));
    assert!(hosts.contains("one") && hosts.contains("two"), "{hosts}");
    let create = page.take("odeon create counter.counter");
    assert_eq!(first.types(&create), second.types(&create), "create it twice and you get one actor");
    second.types(&page.take("odeon tell visits"));
    let ask = page.take("odeon ask visits");
    wait_for("the count", || (first.types(&ask).trim() == "3").then_some(()));
    assert_eq!(second.types(&ask).trim(), "3");
    page.end();

    let status = first.types("odeon status");
    let failover: Vec<&str> = status.lines().filter(|line| line.starts_with("failover")).collect();
    assert!(matches!(failover[..], [line] if line.ends_with("no (1 voter)")), "{status}");
}

#[test]
fn the_readme() {
    let home = home();
    let mut page = Page::open("README.md");
    page.take("cargo run -- demo");
    page.take("cargo test --workspace");
    // `tests/packages.sh` and `python/tests/wheel.sh` install Odeon.
    page.take("cargo install --locked --git ADDRESS odeon-cli");
    page.take("pip install");
    let mut machine = Machine::new("127.0.0.1", home.path());
    machine.spelling = vec![("target/debug".to_owned(), counter().display().to_string())];
    machine.runs_dev(&page.take("odeon dev"));
    machine.types(&page.take("odeon --host h1 deploy counter"));
    assert_eq!(machine.types(&page.take("odeon --host h2 ask")).trim(), "0");
    page.end();
    assert!(machine.interrupts(), "Ctrl-C stops it");
}

#[test]
fn disaster_recovery() {
    let home = home();
    let mut page = Page::open("docs/recovery.md");
    let backup = page.take("odeon backup /backup/");
    let restore = page.take("odeon restore /backup/");
    let restored_agent = page.take("odeon agent --name h1 --data");
    let mut machine = Machine::on_its_own("127.0.5.1", home.path(), "h1");
    for (book, here) in [("/var/lib/odeon-new", "new"), ("/backup", "backup")] {
        machine.spelling.push((book.to_owned(), home.path().join(here).display().to_string()));
    }
    std::fs::create_dir(home.path().join("backup")).expect("a directory");
    machine.runs_agent("odeon agent --bootstrap");
    assert!(machine.interrupts());
    // There is no terminal for the confirmation.
    let recovered = machine.types(&format!("{} --yes", page.take("odeon recover")));
    assert!(
        recovered.contains("only the lost voters had logged will be lost") && recovered.contains("ends in term "),
        "{recovered}"
    );
    machine.runs_agent(&page.take("odeon agent --name h1"));
    assert!(machine.types(&page.take("odeon token create")).starts_with("odeon1-voter-"));
    machine.types(&backup);
    assert!(machine.interrupts());
    machine.types(&restore);
    machine.runs_agent(&restored_agent);
    page.end();
    assert_eq!(machine.types("odeon --agent /var/lib/odeon-new/agent.sock token list").lines().count(), 2);
}

#[test]
fn capabilities() {
    let home = home();
    let mut page = Page::open("docs/placement.md");
    let mut machine = Machine::on_its_own("127.0.3.1", home.path(), "one");
    machine.runs_agent(&format!("odeon agent --bootstrap --worker {}", executable("probe").display()));
    machine.types(&page.take("odeon capability set gpu=2 zone=eu-1"));
    let listed = machine.types(&page.take("odeon capability list"));
    let rows: Vec<Vec<&str>> = listed.lines().skip(1).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows, [["gpu", "2", "set"], ["zone", "eu-1", "set"]], "{listed}");
    machine.types(&page.take("odeon create probe.echo --requires"));
    let left = machine.types(&page.take("odeon capability unset zone"));
    assert!(left.contains("gpu") && !left.contains("zone"), "{left}");
    page.end();
}

#[test]
fn http_api() {
    let http = free_address("127.0.6.1");
    let mut page = Page::open("docs/http.md");
    let worker = executable("probe").display().to_string();
    let convention = Convention::one(&["--http", &http, "--worker", &worker]);
    let created = curl(&page.take("curl -X POST localhost:7480/v1/actors"), &http);
    assert_eq!((created.status, &created.body["created"]), (201, &json!(true)), "{created:?}");
    let told = curl(&page.take("curl -X POST localhost:7480/v1/tell/c1/Add"), &http);
    assert_eq!(told.status, 202, "{told:?}");
    let asked = curl(&page.take("curl -X POST localhost:7480/v1/ask/c1/Get"), &http);
    assert_eq!((asked.status, &asked.body["value"]), (200, &json!(5)), "{asked:?}");
    let settled = curl(&page.take("curl -X POST 'localhost:7480/v1/tell/c1/Add?settled=1"), &http);
    assert_eq!((settled.status, &settled.body), (200, &json!({})), "{settled:?}");
    page.end();

    let nobody = curl(&format!("curl -X POST {http}/v1/ask/nobody/Get"), &http);
    assert_eq!((nobody.status, &nobody.body["error"]["may_have_run"]), (404, &json!(false)), "{nobody:?}");
    assert_eq!(convention.agents[0].ask("c1", "Get", "")["value"], 10);
}

#[test]
fn operations() {
    let home = home();
    let mut page = Page::open("docs/monitoring.md");
    let convention = Convention::one(&[]);
    let token = home.path().join("token");
    let file = home.path().join("odeon.toml");
    // The same contents as after `odeon token create > FILE`.
    std::fs::write(&token, convention.agents[0].odeon(&["token", "create"]).out).expect("it can be written");
    let mut settings = Page::open("docs/hosts.md").block("toml").to_owned();
    for (book, here) in [
        ("10.0.0.1:7400", convention.agents[0].quic.clone()),
        ("/etc/odeon.token", token.display().to_string()),
        ("/usr/local/bin/counter", executable("probe").display().to_string()),
    ] {
        assert!(settings.contains(book), "{settings}");
        settings = settings.replace(book, &here);
    }
    std::fs::write(&file, settings).expect("it can be written");

    let systemd = UnixDatagram::bind(home.path().join("notify")).expect("a socket");
    systemd.set_read_timeout(Some(Duration::from_secs(30))).expect("a time-out");
    let says = || {
        let mut said = [0; 128];
        let bytes = systemd.recv(&mut said).expect("the agent says how it is");
        String::from_utf8_lossy(&said[..bytes]).into_owned()
    };
    let mut machine = Machine::on_its_own("127.0.4.1", home.path(), "h2");
    machine.environment.push(("NOTIFY_SOCKET", home.path().join("notify").display().to_string()));
    machine.runs_agent(&format!("odeon agent --config {}", file.display()));
    assert!(says().ends_with("READY=1\n"));
    assert_eq!(says(), "STATUS=ready\n");
    assert!(machine.types(&page.take("odeon status")).contains("failover"));
    let hosts = machine.types(&page.take("odeon hosts"));
    assert!(hosts.contains("h1") && hosts.contains("h2"), "{hosts}");
    assert!(machine.types(&page.take("odeon workers")).contains("probe.counter"));
    let http = machine.environment.iter().find(|(key, _)| *key == "ODEON_HTTP").expect("an address").1.clone();
    assert_eq!(curl(&page.take("curl localhost:7480/metrics"), &http).status, 200);
    // The module `doctor` tests this command.
    page.take("odeon doctor");
    page.end();
    assert!(machine.interrupts());
    assert_eq!(says(), "STOPPING=1\n");
}

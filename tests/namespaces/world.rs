//! Agents, each in its namespace and with the probe as its worker.

use crate::{
    harness::{Agent, executable, wait_for},
    network::{Cut, HOSTS, Network, address},
};
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    thread::{self, ScopedJoinHandle},
    time::{Duration, Instant},
};
use tempfile::TempDir;

const SENDER: usize = 0;
const RECEIVER: usize = 1;
const LEADER: usize = 2;

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct World {
    // The agents end before their namespaces do.
    pub(crate) agents: Vec<Agent>,
    pub(crate) network: Network,
    root: TempDir,
}

impl World {
    /// A sender, a receiver, and a third host that leads.
    pub(crate) fn start() -> Self {
        Self::of(LEADER + 1)
    }

    /// So many hosts that may all vote, of which the last one leads.
    pub(crate) fn of(hosts: usize) -> Self {
        Self::empty(hosts).form(hosts)
    }

    /// So many hosts without agents.
    pub(crate) fn empty(hosts: usize) -> Self {
        Self { agents: Vec::new(), network: Network::new(hosts), root: tempfile::tempdir().expect("a place") }
    }

    /// Starts agents on the first so many hosts. All may vote, the last one leads.
    pub(crate) fn form(mut self, hosts: usize) -> Self {
        let last = hosts - 1;
        let mut leader = self.spawn(last, &["--bootstrap"]);
        leader.ready();
        let made = leader.json(&["token", "create", "--role", "voter"]);
        let joins = ["--join", &leader.quic.clone(), "--token", made["token"].as_str().expect("a token")];
        let joining: Vec<Agent> = (0..last).map(|host| self.spawn(host, &joins)).collect();
        self.agents = joining.into_iter().chain([leader]).collect();
        self.agents.iter_mut().for_each(Agent::ready);
        let status = self.agents[last].json(&["status"]);
        assert_eq!((&status["leader"], &status["failover"]), (&json!(HOSTS[last]), &json!(true)), "{status}");
        self
    }

    /// Starts an agent on the first host, which forms a convention by itself.
    pub(crate) fn start_first(mut self) -> Self {
        self.agents = vec![self.spawn(0, &["--bootstrap"])];
        self.agents[0].ready();
        self
    }

    /// Has an agent join through the third host, as a member, from the namespace of that name; does not wait for it. It
    /// listens on every interface, as agents do unless they are told an address.
    pub(crate) fn join(&mut self, name: &str) {
        let way_in = &self.agents[LEADER];
        let made = way_in.json(&["token", "create", "--role", "member"]);
        let joins = ["--join", &way_in.quic, "--token", made["token"].as_str().expect("a token")];
        let agent = self.spawn_in(name, "0.0.0.0:7400", &joins);
        self.agents.push(agent);
    }

    /// Starts the agent of a host, whose last one has ended, with its data directory; does not wait for it.
    pub(crate) fn restart(&mut self, host: usize) {
        self.agents[host] = self.spawn(host, &[]);
    }

    /// Leaves the data directories where they are, for debugging a failure.
    pub(crate) fn keep(&mut self) -> &Path {
        self.root.disable_cleanup(true);
        self.root.path()
    }

    /// Where a host's agent keeps its data.
    pub(crate) fn data(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn spawn(&self, host: usize, args: &[&str]) -> Agent {
        self.spawn_in(HOSTS[host], &format!("{}:7400", address(host)), args)
    }

    fn spawn_in(&self, name: &str, listens_on: &str, args: &[&str]) -> Agent {
        let worker = executable("probe").display().to_string();
        let place = format!("place={name}");
        let mut all = vec!["--worker", &worker, "--capability", &place];
        all.extend_from_slice(args);
        Agent::spawn_within(name, name, listens_on, &self.data(name), &all)
    }

    pub(crate) fn sender(&self) -> &Agent {
        &self.agents[SENDER]
    }

    pub(crate) fn receiver(&self) -> &Agent {
        &self.agents[RECEIVER]
    }

    /// Creates an actor on that host, with a global name if there is one; its address.
    pub(crate) fn create(&self, on: &Agent, type_name: &str, name: Option<&str>) -> String {
        let place = format!("place == {:?}", on.name);
        let mut args = vec!["create", type_name, "--requires", &place];
        args.extend(name.map(|name| ["--name", name]).iter().flatten());
        let made = wait_for("the hosts' capabilities to be known", || {
            let ran = on.odeon(&[&["--json"], &args[..]].concat());
            (ran.code == 0).then(|| ran.json())
        });
        assert_eq!(made["host"], on.name, "{made}");
        made["address"].as_str().expect("an address").to_owned()
    }

    /// The sender's host has a slow line: many packets are on their way at a time.
    pub(crate) fn slow_down(&self) {
        self.network.slow_down(SENDER);
    }

    /// Cuts the two hosts off from each other for so long; how many packets each would have got.
    pub(crate) fn cut(&self, lasts: Duration) -> [u64; 2] {
        let cut = self.network.cut(&[(SENDER, RECEIVER)]);
        pass(lasts);
        let [at_sender, at_receiver] = [SENDER, RECEIVER].map(|host| cut.dropped(host));
        cut.heal();
        [at_sender, at_receiver]
    }

    /// Cuts the receiver's host off from both others, until the cut is healed.
    pub(crate) fn isolate(&self) -> Cut<'_> {
        self.network.cut(&[(RECEIVER, SENDER), (RECEIVER, LEADER)])
    }

    /// Cuts the sender's and the receiver's host off from each other, until the cut is healed.
    pub(crate) fn part(&self) -> Cut<'_> {
        self.network.cut(&[(SENDER, RECEIVER)])
    }

    /// The sender's host is behind a firewall, until the cut is healed.
    pub(crate) fn wall_in(&self) -> Cut<'_> {
        self.network.wall_in(SENDER)
    }

    /// Closes the data connection between the two hosts as soon as there is one.
    pub(crate) fn close(&self) {
        wait_for("a data connection to close", || {
            (self.sender().odeon(&["links", "close", &self.receiver().name]).code == 0).then_some(())
        });
    }

    /// What the agents logged, for debugging a failure.
    pub(crate) fn logs(&self) -> String {
        self.agents.iter().map(|agent| format!("--- {}\n{}", agent.name, tail(&agent.log()))).collect()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if thread::panicking() {
            let logs = self.logs();
            eprintln!("{logs}\n--- all of it: {}", self.keep().display());
        }
    }
}

fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(60)..].join("\n") + "\n"
}

/// The worker process of a host.
pub(crate) fn worker(agent: &Agent) -> u64 {
    wait_for("the worker to run", || agent.json(&["workers"])[0]["pid"].as_u64())
}

/// What a host's worker counts of its messages to and from other processes. It tells of a change within about two seconds.
pub(crate) fn counted(agent: &Agent, what: &str) -> u64 {
    agent.json(&["workers"])[0]["messages"][what].as_u64().unwrap_or_default()
}

/// An ask that goes on while the scenario does something else.
pub(crate) type Asking<'scope> = ScopedJoinHandle<'scope, Value>;

/// Asks, in the background, and allows so long for the answer.
pub(crate) fn ask_meanwhile<'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    agent: &'scope Agent,
    (target, message): (&'scope str, &'scope str),
    fields: Value,
    within: Duration,
) -> Asking<'scope> {
    scope.spawn(move || {
        let timeout = format!("{}s", within.as_secs());
        agent.odeon(&["ask", target, message, &fields.to_string(), "--timeout", &timeout]).json()
    })
}

/// Lets time pass: what a scenario does for so long, not what it waits for.
#[expect(clippy::disallowed_methods, reason = "a cut or a measurement lasts as long as it is to last")]
pub(crate) fn pass(time: Duration) {
    thread::sleep(time);
}

/// Lets time pass until that moment.
pub(crate) fn pass_until(moment: Instant) {
    pass(moment.saturating_duration_since(Instant::now()));
}

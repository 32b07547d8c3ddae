//! Runs several hosts on this machine for `odeon dev` and `odeon demo`.
//!
//! Each agent is a child process with its own loopback address (127.0.0.1, .2, .3, …) and data directory. It exits when its standard input
//! closes (`--stop-on-eof`), so it never outlives this process, even after a crash.

use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    logs::Logs,
};
use odeon::client::state_directory;
use odeon_node::identity;
use odeon_protocol::{
    api::{NewToken, request},
    limits::STOP_GRACE,
};
use odeon_transport::os::create_private_folder;
use rustix::{
    io::Errno,
    process::{Pid, Signal, kill_process},
};
use std::{
    fs::File,
    io::ErrorKind::AddrInUse,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep, timeout},
};

const READY_WAIT: Duration = Duration::from_secs(30);
const START_WAIT: Duration = Duration::from_secs(2);
const STOP_WAIT: Duration = STOP_GRACE.saturating_add(Duration::from_secs(5));
const POLL: Duration = Duration::from_millis(50);
const RESPAWNS_MAX: u8 = 3;
const QUIC_PORT: u16 = 7400;
const HTTP_PORT: u16 = 7480;

/// What to start on each host.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    /// How many hosts.
    pub(crate) hosts: u8,
    /// `PATH ARGS` of each worker that every host runs.
    pub(crate) workers: Vec<String>,
    /// The workers of a single host, by its number starting at 1.
    pub(crate) workers_of: Vec<(u8, String)>,
    /// Built-in workers inside the agent of one host, by its number.
    pub(crate) embedded: Vec<(u8, String)>,
    /// Listening sockets by name, with the port that is tried first.
    pub(crate) listeners: Vec<(String, u16)>,
    /// Environment of the agents, inherited by their workers.
    pub(crate) environment: Vec<(String, String)>,
    /// Capabilities as `K=V`, for the host with that number or for all hosts.
    pub(crate) capabilities: Vec<(Option<u8>, String)>,
    /// Whether to print the agents' logs.
    pub(crate) shows_logs: bool,
    /// Whether to print only problems and the output of workers.
    pub(crate) hides_routine_logs: bool,
    /// Whether the agents ignore `ODEON_STATE` and `ODEON_CONFIG`, either of which could select a database.
    pub(crate) forces_built_in_store: bool,
}

/// One running agent.
#[derive(Debug)]
pub(crate) struct LocalHost {
    pub(crate) name: String,
    pub(crate) http: SocketAddr,
    /// Listening sockets by name.
    pub(crate) listeners: Vec<(String, SocketAddr)>,
    directory: PathBuf,
    /// The agent's command line, which is kept for a restart.
    command: Command,
    child: Child,
}

/// How an agent gets into the cluster.
#[derive(Clone, Copy)]
enum Entry<'a> {
    Bootstrap,
    Join {
        peer: &'a str,
        token: &'a str,
    },
    /// It is already a member. It needs the addresses of the others, because their ports may have changed.
    Rejoin {
        own: SocketAddr,
        all: &'a [SocketAddr],
    },
}

/// The ports that the hosts try first. With 0, they take any.
#[derive(Clone, Copy)]
struct Ports {
    quic: u16,
    http: u16,
}

impl Ports {
    /// Avoids the ports of other local hosts on all addresses, because one of those hosts may be down and need its port again.
    fn choose() -> Self {
        Self { quic: unless_in_use(QUIC_PORT, UdpSocket::bind), http: unless_in_use(HTTP_PORT, TcpListener::bind) }
    }
}

fn unless_in_use<S>(port: u16, bind: impl Fn(SocketAddr) -> std::io::Result<S>) -> u16 {
    let is_in_use = |number| bind((address_of(number), port).into()).is_err_and(|error| error.kind() == AddrInUse);
    if (1..=9).any(is_in_use) { 0 } else { port }
}

fn address_of(number: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 0, number).into()
}

/// Returns the numbers of the hosts below `root` that are members of a cluster, in order.
pub(crate) fn members_in(root: &Path) -> Vec<u8> {
    (1..=u8::MAX).filter(|number| identity::is_member(&root.join(format!("h{number}")))).collect()
}

impl LocalHost {
    fn spawn(plan: &Plan, ports: Ports, number: u8, root: &Path, entry: Entry<'_>) -> Result<Self, CommandFailure> {
        let name = format!("h{number}");
        let address = address_of(number);
        let directory = root.join(&name);
        create_private_folder(&directory).map_err(|error| cannot("create", &directory, &error))?;
        let log_path = directory.join("agent.log");
        let log = File::options().create(true).append(true).open(&log_path);
        let log = log.map_err(|error| cannot("write", &log_path, &error))?;
        let http = free_tcp(address, ports.http)?;
        let listeners = plan
            .listeners
            .iter()
            .map(|(name, port)| Ok((name.clone(), free_tcp(address, *port)?)))
            .collect::<Result<Vec<_>, CommandFailure>>()?;

        let executable = std::env::current_exe().map_err(CommandFailure::failed)?;
        let mut command = Command::new(executable);
        command.arg("agent").arg("--stop-on-eof").args(["--name", &name]);
        let quic = if let Entry::Rejoin { own, .. } = entry { own } else { free_udp(address, ports.quic)? };
        command.arg("--listen").arg(quic.to_string()).arg("--http").arg(http.to_string());
        command.arg("--data").arg(&directory).arg("--worker-host").arg(address.to_string());
        let of_this = |of: &&(u8, String)| of.0 == number;
        for worker in plan.workers.iter().chain(plan.workers_of.iter().filter(of_this).map(|(_, worker)| worker)) {
            command.arg("--worker").arg(worker);
        }
        for (_, name) in plan.embedded.iter().filter(of_this) {
            command.arg("--embed").arg(name);
        }
        for (name, address) in &listeners {
            command.arg("--worker-listen").arg(format!("{name}={address}"));
        }
        for (_, capability) in plan.capabilities.iter().filter(|(of, _)| of.is_none_or(|of| of == number)) {
            command.arg("--capability").arg(capability);
        }
        match entry {
            Entry::Bootstrap => command.arg("--bootstrap"),
            Entry::Join { peer, token } => command.args(["--join", peer]).env("ODEON_TOKEN", token),
            Entry::Rejoin { own, all } => {
                command.args(all.iter().filter(|peer| **peer != own).map(|peer| format!("--join={peer}")))
            }
        };
        if plan.forces_built_in_store {
            command.env_remove("ODEON_STATE").env_remove("ODEON_CONFIG");
        }
        command.envs(plan.environment.iter().map(|(key, value)| (key, value)));
        command.env_remove("ODEON_AGENT").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
        // Use a separate process group, so that Ctrl-C reaches only this process, which then stops the agents gracefully.
        command.process_group(0);
        let child = command
            .spawn()
            .map_err(|error| CommandFailure::failed(format!("{name}: cannot start its agent: {error}")))?;
        Ok(Self { name, http, listeners, directory, command, child })
    }

    /// A connection to this host's agent.
    pub(crate) async fn client(&self) -> Result<AgentClient, CommandFailure> {
        AgentClient::connect(&self.directory.join("agent.sock")).await
    }

    /// Returns the path of the agent's log file.
    fn log(&self) -> PathBuf {
        self.directory.join("agent.log")
    }

    /// Where the socket called `name` listens.
    pub(crate) fn listener(&self, name: &str) -> Option<SocketAddr> {
        self.listeners.iter().find(|(each, _)| each == name).map(|(_, address)| *address)
    }

    /// Returns the agent's process id, or `None` if it has exited.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// Returns the URL of its dashboard.
    pub(crate) fn dashboard(&self) -> String {
        format!("http://{}/ui/", self.http)
    }

    /// Waits until a new host is ready. Another program can take a free port before the agent listens on it, so this replaces such a host.
    async fn first_ready(&mut self, spawn: impl Fn() -> Result<Self, CommandFailure>) -> CommandOutcome {
        let in_use = std::io::Error::from(Errno::ADDRINUSE).to_string();
        for _ in 0..RESPAWNS_MAX {
            match self.ready(READY_WAIT).await {
                Err(failure) if self.pid().is_none() && failure.text.contains(&in_use) => *self = spawn()?,
                outcome => return outcome,
            }
        }
        self.ready(READY_WAIT).await
    }

    async fn ready(&mut self, within: Duration) -> CommandOutcome {
        let deadline = Instant::now() + within;
        let mut waiting_for = "its agent does not respond".to_owned();
        loop {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(CommandFailure::failed(format!(
                    "{}: its agent exited ({status}): {}",
                    self.name,
                    self.last_log_line()
                )));
            }
            if let Ok(client) = self.client().await
                && let Ok(health) = client.call(request::Health).await
            {
                if health.ready {
                    return Ok(());
                }
                waiting_for = health.waiting_for.unwrap_or_default();
                let workers: Vec<_> = client.call(request::Workers).await.unwrap_or_default();
                workers.iter().try_for_each(|worker| crate::commands::membership::check_build(&self.name, worker))?;
            }
            if Instant::now() > deadline {
                let log = self.log();
                let text =
                    format!("{}: timed out while it was not ready: {waiting_for}. See {}", self.name, log.display());
                return Err(CommandFailure::new(crate::failure::ExitStatus::TimedOut, text));
            }
            sleep(POLL).await;
        }
    }

    fn last_log_line(&self) -> String {
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        log.lines()
            .rev()
            .find(|line| !line.trim().is_empty())
            .unwrap_or("its log is empty. Check whether the disk is full")
            .to_owned()
    }

    /// Kills the agent, as a crash would, and waits until the process has exited.
    pub(crate) async fn kill(&mut self) {
        if let Err(error) = self.child.start_kill() {
            tracing::debug!(%error, host = %self.name, "the agent has already exited");
        }
        let _ = self.child.wait().await;
    }

    /// Stops the agent if it is running, starts it with the same addresses and data directory, and waits until it is ready.
    /// Without a quorum it cannot become ready, so this then only checks that it does not exit immediately.
    pub(crate) async fn restart(&mut self, has_quorum: bool) -> CommandOutcome {
        self.ask_to_stop();
        if timeout(STOP_WAIT, self.child.wait()).await.is_err() {
            self.kill().await;
        }
        let spawned = self.command.spawn();
        self.child = spawned
            .map_err(|error| CommandFailure::failed(format!("{}: cannot start its agent: {error}", self.name)))?;
        match self.ready(if has_quorum { READY_WAIT } else { START_WAIT }).await {
            Err(failure) if !has_quorum && failure.code == crate::failure::ExitStatus::TimedOut => Ok(()),
            outcome => outcome,
        }
    }

    /// Returns the agent's exit status if it has exited and no method has noticed that before.
    pub(crate) fn take_exit(&mut self) -> Option<std::process::ExitStatus> {
        self.child.id()?;
        self.child.try_wait().ok()?
    }

    fn ask_to_stop(&self) {
        let pid = self.child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // The agent may have just exited.
            let _ = kill_process(pid, Signal::TERM);
        }
    }
}

/// The hosts of one `dev` or `demo`.
#[derive(Debug)]
pub(crate) struct LocalHosts {
    pub(crate) all: Vec<LocalHost>,
}

impl LocalHosts {
    /// Starts the hosts that are already members, or else forms a cluster on the first one. The others then join with a token. Returns
    /// when all are ready.
    pub(crate) async fn start(plan: &Plan, root: &Path) -> Result<Self, CommandFailure> {
        for number in 1..=plan.hosts {
            // Otherwise the log of an earlier run would be shown again. It may not exist.
            let _ = std::fs::remove_file(root.join(format!("h{number}/agent.log")));
        }
        let logs = plan.shows_logs.then(|| Logs::new(plan.hides_routine_logs));
        let ports = Ports::choose();
        let start_together = async |entries: &[(u8, Entry<'_>)]| {
            let mut hosts = Vec::new();
            for (number, entry) in entries {
                let host = LocalHost::spawn(plan, ports, *number, root, *entry)?;
                logs.iter().for_each(|logs| logs.follow(&host.name, host.log()));
                hosts.push((*number, host));
            }
            for ((number, entry), (_, host)) in entries.iter().zip(&mut hosts) {
                host.first_ready(|| LocalHost::spawn(plan, ports, *number, root, *entry)).await?;
            }
            Ok::<_, CommandFailure>(hosts)
        };
        let members = members_in(root);
        let addresses = members.iter().map(|number| free_udp(address_of(*number), ports.quic));
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        let rejoin = |(number, own): (&u8, &SocketAddr)| (*number, Entry::Rejoin { own: *own, all: &addresses });
        let mut hosts = match members.is_empty() {
            true => start_together(&[(1, Entry::Bootstrap)]).await?,
            false => start_together(&Vec::from_iter(members.iter().zip(&addresses).map(rejoin))).await?,
        };
        let new = Vec::from_iter((1..=plan.hosts).filter(|number| hosts.iter().all(|(started, _)| started != number)));
        if !new.is_empty() {
            let request = request::CreateToken { role: None, ttl_ms: Some(3_600_000), uses: None };
            let NewToken { token, join, .. } = hosts[0].1.client().await?.call(request).await?;
            let entry = Entry::Join { peer: &join, token: &token };
            hosts.extend(start_together(&Vec::from_iter(new.into_iter().map(|number| (number, entry)))).await?);
        }
        logs.iter().for_each(Logs::show_all);
        hosts.sort_by_key(|(number, _)| *number);
        Ok(Self { all: hosts.into_iter().map(|(_, host)| host).collect() })
    }

    /// Stops every agent gracefully; one that does not stop in time is killed.
    pub(crate) async fn stop(mut self) {
        self.all.iter().for_each(LocalHost::ask_to_stop);
        let deadline = Instant::now() + STOP_WAIT;
        for host in &mut self.all {
            let left = deadline.saturating_duration_since(Instant::now());
            if timeout(left, host.child.wait()).await.is_err() {
                tracing::warn!(host = %host.name, "the agent did not stop in time; killing it");
                host.kill().await;
            }
        }
    }
}

/// A free TCP address: the wanted port, else any.
fn free_tcp(address: IpAddr, wanted: u16) -> Result<SocketAddr, CommandFailure> {
    TcpListener::bind((address, wanted))
        .or_else(|_| TcpListener::bind((address, 0)))
        .and_then(|socket| socket.local_addr())
        .map_err(|error| no_port(address, &error))
}

fn free_udp(address: IpAddr, wanted: u16) -> Result<SocketAddr, CommandFailure> {
    UdpSocket::bind((address, wanted))
        .or_else(|_| UdpSocket::bind((address, 0)))
        .and_then(|socket| socket.local_addr())
        .map_err(|error| no_port(address, &error))
}

fn no_port(address: IpAddr, error: &std::io::Error) -> CommandFailure {
    CommandFailure::failed(format!(
        "cannot bind a port on {address}: {error}. The loopback addresses 127.0.0.1 to 127.0.0.9 must be available"
    ))
}

fn cannot(verb: &str, path: &Path, error: &std::io::Error) -> CommandFailure {
    CommandFailure::failed(format!("cannot {verb} {}: {error}", path.display()))
}

/// Returns the link to the hosts of the latest `odeon dev`, through which `--host NAME` finds them.
pub(crate) fn dev_directory() -> PathBuf {
    state_directory().unwrap_or_else(|| std::env::temp_dir().join("odeon")).join("dev")
}

/// Where a host of `odeon dev` listens.
pub(crate) fn socket_of(host: &str) -> PathBuf {
    dev_directory().join(host).join("agent.sock")
}

/// Whether `odeon dev` runs.
pub(crate) fn dev_runs() -> bool {
    // The agents of one that was killed need a moment to stop.
    [dev_socket(), socket_of("h1")].iter().any(|socket| UnixStream::connect(socket).is_ok())
}

/// Returns the socket on which `odeon dev` accepts requests to kill or restart a host.
pub(crate) fn dev_socket() -> PathBuf {
    dev_directory().join("control.sock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_avoided_while_any_local_host_has_it() {
        let of_h2 = UdpSocket::bind((address_of(2), 0)).unwrap();
        assert_eq!(unless_in_use(of_h2.local_addr().unwrap().port(), UdpSocket::bind), 0);
        assert_eq!(unless_in_use(QUIC_PORT, |_| Ok(())), QUIC_PORT);
    }
}

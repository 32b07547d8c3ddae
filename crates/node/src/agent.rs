//! The lifecycle of an agent, from startup to shutdown.

use crate::{
    builds::{BuildStore, Interpreters},
    clients,
    config::{AgentConfig, ConfigError},
    controller::{AgentPeerService, Controller, ControllerHandle, Parts},
    deployments::schemas::SchemaFile,
    end::AgentEnd,
    http::{self, CredentialError, HttpPort, PortError},
    links::Backlog,
    observe::{
        events::{self, EventLog},
        metrics::Metrics,
        traces::Tracer,
    },
    workers::{Kit, Spawner},
    workflows::Workflows,
};
use futures_util::future::BoxFuture;
use odeon_cluster::{capability, lease::TIMING};
use odeon_convention::{ConventionHandle, ConventionStartError};
use odeon_protocol::{Reason, api::LeaveReply, control::Refusal, operator::OperatorCommand};
use odeon_router::{RouterHandle, RouterThread};
use odeon_store::{StateKeeper, StoreError};
use odeon_sys::task::boxed;
use odeon_transport::socket::Socket;
use parking_lot::Mutex;
use std::{
    future::pending,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    thread::available_parallelism,
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// An agent that has not joined after this long opens its HTTP port. In an ordinary start, an open port means that all routes work.
const PROBES_AFTER: Duration = Duration::from_secs(2);

/// The reason why an agent failed to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The agent could not form, join or rejoin its convention (cluster).
    #[error(transparent)]
    Convention(#[from] ConventionStartError),
    /// The Unix socket for clients could not be opened.
    #[error("cannot open the client socket: {0}")]
    Socket(io::Error),
    /// The HTTP interface could not be started.
    #[error("cannot serve HTTP on {address}: {why}. Choose another address with --http, or use `--http off`")]
    Http {
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        why: io::Error,
    },
    /// The file with a token, the certificate or the key for HTTP is unusable.
    #[error(transparent)]
    HttpCredentials(CredentialError),
    /// The database for the states of durable actors is unusable.
    #[error("--state {0}")]
    States(StoreError),
    /// An operating system call failed.
    #[error("cannot start the agent: {0}")]
    System(#[from] io::Error),
}

impl From<PortError> for StartError {
    fn from(error: PortError) -> Self {
        match error {
            PortError::Credentials(error) => Self::HttpCredentials(error),
            PortError::Bind(address, why) => Self::Http { address, why },
        }
    }
}

/// A running agent. Dropping it asks it to stop.
#[derive(Debug)]
pub struct Agent {
    handle: EmbeddedHandle,
    ready: watch::Receiver<bool>,
    ended: watch::Receiver<Option<Result<(), AgentEnd>>>,
    stop: CancellationToken,
    metrics: Arc<Metrics>,
    http: Option<SocketAddr>,
    socket: PathBuf,
    waits_for: watch::Receiver<Option<String>>,
    log_levels: Mutex<watch::Receiver<Option<String>>>,
}

/// The parts that are needed to open an in-process link to the agent.
#[derive(Clone)]
struct EmbeddedHandle {
    kit: Kit,
    controller: ControllerHandle,
    convention: ConventionHandle,
}

impl std::fmt::Debug for EmbeddedHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("node", &self.convention.me()).finish_non_exhaustive()
    }
}

impl Agent {
    /// Starts an agent, and returns as soon as it serves requests. Use [`Agent::ready`] to wait until it has joined the cluster.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: AgentConfig) -> Result<Self, StartError> {
        Self::start_with_interpreters(config, Interpreters::default()).await
    }

    /// Does the same as [`Agent::start`] for a host that can run deployed Python programs.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_with_interpreters(config: AgentConfig, interpreters: Interpreters) -> Result<Self, StartError> {
        config.validate()?;
        let thread = RouterThread::start()?;
        let (convention, http) = join(&thread, &config).await?;
        let spawner = Spawner::start(config.data.clone(), convention.me())?;
        let cores = available_parallelism().map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(u32::MAX));
        Self::assemble(config, thread, convention, AgentMachine { spawner, cores, interpreters, has_files: true, http })
            .await
    }

    /// Starts a simulated agent, which runs entirely on the current runtime.
    ///
    /// # Errors
    /// See [`ConventionStartError`].
    #[cfg(feature = "simulation")]
    #[doc(hidden)]
    pub async fn start_simulated(
        config: AgentConfig,
        simulated: odeon_convention::SimulatedMachine,
        spawn: crate::workers::SpawnSimulated,
    ) -> Result<Self, StartError> {
        let convention = odeon_convention::start_simulated(&config.convention(), simulated).await?;
        let spawner = Spawner::Simulated(spawn);
        let interpreters = Interpreters::default();
        let machine = AgentMachine { spawner, cores: 2, interpreters, has_files: false, http: None };
        Self::assemble(config, RouterThread::current(), convention, machine).await
    }

    /// Boxes the startup future. An async function is compiled by the crate that polls it, so each caller would otherwise compile the
    /// controller's loop and the HTTP server again, at its own optimization level.
    fn assemble(
        config: AgentConfig,
        thread: RouterThread,
        convention: ConventionHandle,
        machine: AgentMachine,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        boxed(Self::start_parts(config, thread, convention, machine))
    }

    async fn start_parts(
        config: AgentConfig,
        thread: RouterThread,
        convention: ConventionHandle,
        machine: AgentMachine,
    ) -> Result<Self, StartError> {
        let controller_handle = ControllerHandle::default();
        let metrics = Arc::new(Metrics::default());
        let router = RouterHandle::new(
            &thread,
            convention.me(),
            convention.boot(),
            Arc::new(Backlog::new(convention.clone(), thread.runtime().clone())),
            controller_handle.router_events(),
            metrics.router.clone(),
        );
        let kit = Kit::new(machine.spawner, router.clone(), controller_handle.worker_events());
        let stop = CancellationToken::new();
        let (registered, waits_for) = watch::channel(None);
        let (log_level, log_levels) = watch::channel(None);
        let config = Arc::new(config);
        let states = keep_states(&convention, &router, &metrics, &config).await?;
        let tracer = Tracer::start(config.otlp_endpoint.clone(), config.trace_sample, &config.name);
        let parts = Parts {
            tracer: tracer.clone(),
            states: states.clone(),
            workflows: Workflows::new(&convention, &states, &kit, &metrics),
            event_log: EventLog::open(&config.name, machine.has_files.then(|| config.data.join(events::FILE))),
            schemas: SchemaFile::open(machine.has_files.then_some(&config.data)),
            builds: BuildStore::new(&config.data, !machine.has_files),
            config: config.clone(),
            convention: convention.clone(),
            router: router.clone(),
            kit: kit.clone(),
            metrics: metrics.clone(),
            cores: machine.cores,
            interpreters: Arc::new(machine.interpreters),
            stop: stop.clone(),
            registered,
            log_level,
        };
        let controller = Controller::new(parts, &controller_handle);
        convention.serve(Arc::new(AgentPeerService {
            controller: controller_handle.clone(),
            router,
            states: states.clone(),
            kit: kit.clone(),
        }));
        let handle = EmbeddedHandle { kit, convention, controller: controller_handle };
        let outside = LocalInterfaces {
            config: &config,
            thread: &thread,
            handle: &handle,
            metrics: &metrics,
            tracer: &tracer,
            stop: &stop,
        };
        let opened =
            if machine.has_files { outside.open(machine.http).await } else { Ok((config.socket_path(), None)) };
        let (socket, http) = match opened {
            Ok(open) => open,
            Err(error) => {
                stop.cancel();
                // Report the original error instead of the result of the shutdown.
                let _ = finish(controller, handle.convention, &states, config.socket_path()).await;
                return Err(error);
            }
        };
        let (over, ended) = watch::channel(None);
        let ready = watch_ready(&handle.convention, states.clone(), waits_for.clone(), metrics.clone());
        let convention = handle.convention.clone();
        let path = socket.clone();
        tokio::spawn(boxed(async move {
            let how = finish(controller, convention, &states, path).await;
            drop(thread);
            // There may be no receiver.
            let _ = over.send(Some(how));
        }));
        Ok(Self { handle, ready, ended, stop, metrics, http, socket, waits_for, log_levels: Mutex::new(log_levels) })
    }

    /// Waits until the agent has joined the cluster and its workers are registered. Returns `false` if the agent stops first.
    pub async fn ready(&self) -> bool {
        let mut ready = self.ready.clone();
        let mut ended = self.ended.clone();
        tokio::select! {
            is = ready.wait_for(|ready| *ready) => is.is_ok(),
            _ = ended.wait_for(Option::is_some) => false,
        }
    }

    /// Reports the host as not ready from now on. It keeps serving, so that load balancers have time to notice.
    pub fn announce_stop(&self) {
        self.metrics.will_stop.store(true, Ordering::Relaxed);
    }

    /// Stops the agent gracefully. Its names move to other hosts, its workers stop, and then its links to other agents close.
    pub async fn stop(&self) {
        self.stop.cancel();
        // Callers get the outcome from `wait`.
        let _ = self.wait().await;
    }

    /// Waits until the agent has stopped, whether through [`Agent::stop`], because its host leaves the cluster, or on its own.
    ///
    /// # Errors
    /// Returns an `AgentEnd` if the agent stopped without being asked to.
    pub async fn wait(&self) -> Result<(), AgentEnd> {
        let mut ended = self.ended.clone();
        ended.wait_for(Option::is_some).await.ok().and_then(|how| *how).unwrap_or(Err(AgentEnd::Failed))
    }

    /// Returns the result of [`Agent::wait`] without waiting, or `None` if the agent is still running.
    #[must_use]
    pub fn ended(&self) -> Option<Result<(), AgentEnd>> {
        *self.ended.borrow()
    }

    /// Waits until an operator changes the log filter, and returns the new filter. `None` restores the original one. Only one task may call
    /// this.
    pub async fn log_level(&self) -> Option<String> {
        let mut levels = self.log_levels.lock().clone();
        if levels.changed().await.is_err() {
            return pending().await;
        }
        let level = levels.borrow_and_update().clone();
        *self.log_levels.lock() = levels;
        level
    }

    /// Applies the capabilities of a reloaded configuration.
    ///
    /// Capabilities that were set at runtime are kept, unless the configuration has changed the same key. If the combined capabilities
    /// exceed the limits, the change is rejected and logged.
    pub fn configure_capabilities(&self, configured: capability::Map) {
        self.handle.controller.configure_capabilities(configured);
    }

    /// Executes an operator command, and returns the JSON that `odeon --json` would print.
    ///
    /// # Errors
    /// Returns a `Refusal` with the reason if the command fails.
    pub async fn operate(&self, command: OperatorCommand) -> Result<serde_json::Value, Refusal> {
        let answer = self.handle.controller.operate(command, "the program that embeds the agent".to_owned());
        answer.await.unwrap_or_else(|_| Err(Refusal::new(Reason::Unreachable, "the agent has stopped")))
    }

    /// Stores an executable, and returns the id of the upload for a request to deploy it.
    ///
    /// # Errors
    /// Returns a `Refusal` if this host may not deploy, or cannot store the file.
    pub async fn upload(&self, executable: Vec<u8>) -> Result<u32, Refusal> {
        let answer = self.handle.controller.upload(None, executable.into());
        answer.await.unwrap_or_else(|_| Err(Refusal::new(Reason::Unreachable, "the agent has stopped")))
    }

    /// Opens a link for a client that runs in this process.
    #[must_use]
    pub fn connect(&self) -> Socket {
        self.handle.kit.connect()
    }

    /// Returns the handle to the convention (cluster), for programs that embed an agent.
    #[must_use]
    pub fn convention(&self) -> &ConventionHandle {
        &self.handle.convention
    }

    /// Returns the address of the HTTP interface, or `None` if it is disabled.
    #[must_use]
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http
    }

    /// Returns the path of the Unix socket for clients.
    #[must_use]
    pub fn socket_path(&self) -> &Path {
        &self.socket
    }

    /// Returns the number of open asks that the router tracks, and the number of messages that wait for their name to be resolved.
    #[doc(hidden)]
    #[must_use]
    pub fn waiting(&self) -> (usize, usize) {
        self.handle.kit.router.waiting()
    }

    /// Returns the reason why the agent's workers are not registered yet, if there is one.
    #[must_use]
    pub fn waits_for(&self) -> Option<String> {
        self.waits_for.borrow().clone()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// The resources of the agent's machine, which may be simulated.
struct AgentMachine {
    spawner: Spawner,
    cores: u32,
    interpreters: Interpreters,
    /// Whether the machine has real files and sockets. It is `false` in a simulation.
    has_files: bool,
    /// The HTTP port, if it was opened while the host waited to join.
    http: Option<HttpPort>,
}

/// The parts that are needed to open the client socket and the HTTP interface.
struct LocalInterfaces<'a> {
    config: &'a Arc<AgentConfig>,
    thread: &'a RouterThread,
    handle: &'a EmbeddedHandle,
    metrics: &'a Arc<Metrics>,
    tracer: &'a Tracer,
    stop: &'a CancellationToken,
}

impl LocalInterfaces<'_> {
    async fn open(&self, port: Option<HttpPort>) -> Result<(PathBuf, Option<SocketAddr>), StartError> {
        let path = self.config.socket_path();
        let listener = {
            let _router = self.thread.runtime().enter();
            clients::listen(&path).map_err(StartError::Socket)?
        };
        self.handle.kit.router.spawn(clients::accept(self.handle.kit.clone(), listener));
        let port = match port {
            None => HttpPort::open(self.config).await?,
            open => open,
        };
        let Some(port) = port else { return Ok((path, None)) };
        let bound = port.address;
        let socket = self.handle.kit.connect();
        let parts = http::HttpParts {
            controller: self.handle.controller.clone(),
            convention: self.handle.convention.clone(),
            metrics: self.metrics.clone(),
            tracer: self.tracer.clone(),
            router: self.thread.runtime().clone(),
            cores: available_parallelism().map_or(1, usize::from),
            stop: self.stop.clone(),
        };
        tokio::spawn(boxed(async move {
            if let Err(error) = http::serve(port, socket, parts).await {
                warn!("the HTTP server failed: {error}");
            }
        }));
        Ok((path, Some(bound)))
    }
}

async fn keep_states(
    convention: &ConventionHandle,
    router: &RouterHandle,
    metrics: &Arc<Metrics>,
    config: &AgentConfig,
) -> Result<StateKeeper, StartError> {
    let started = StateKeeper::start(convention, router, &metrics.store, config.state.as_ref()).await;
    if started.is_err() {
        convention.stop().await;
    }
    started.map_err(StartError::States)
}

/// Joins the cluster on the router's thread, because that thread must own the data connections. If that takes a while, it opens the HTTP port
/// for probes. The future is boxed for the same reason as in [`Agent::assemble`].
fn join<'a>(
    thread: &RouterThread,
    config: &'a AgentConfig,
) -> BoxFuture<'a, Result<(ConventionHandle, Option<HttpPort>), StartError>> {
    let settings = config.convention();
    let large = thread.large().clone();
    let started = thread.runtime().spawn(boxed(async move { odeon_convention::start(&settings, large).await }));
    Box::pin(async move {
        let mut port = None;
        let answer_probes = async {
            sleep(PROBES_AFTER).await;
            port = HttpPort::open(config).await?;
            if let Some(port) = &port {
                port.serve_while_joining(config.data.clone()).await;
            }
            pending::<Result<(), StartError>>().await
        };
        let convention = tokio::select! {
            started = started => started.map_err(io::Error::other)??,
            Err(error) = answer_probes => return Err(error),
        };
        Ok((convention, port))
    })
}

/// Runs the controller until it exits, and then shuts down the rest of the agent.
async fn finish(
    controller: Controller,
    convention: ConventionHandle,
    states: &StateKeeper,
    socket: PathBuf,
) -> Result<(), AgentEnd> {
    let begun = odeon_sys::clock::now();
    let how = controller.run().await;
    crate::observe::losses::hand_over(&how.event_log, &convention).await;
    states.stop().await;
    if let Some(reply) = how.leaves {
        let pinned = convention.directory(|directory| directory.pinned_to(convention.name()));
        reply(leave(&convention).await.map(|()| LeaveReply { left: convention.name().to_owned(), pinned }));
    }
    convention.stop().await;
    // It may be gone already.
    let _ = std::fs::remove_file(socket);
    info!("stopped");
    match how.ended {
        // It is too early to have been declared dead for being unreachable, so another agent has replaced this one.
        Err(AgentEnd::BootOver) if odeon_sys::clock::now().since(begun) < TIMING.dead => Err(AgentEnd::Replaced),
        ended => ended,
    }
}

/// Leaves the cluster, and returns when the host can be switched off.
async fn leave(convention: &ConventionHandle) -> Result<(), Refusal> {
    convention.leave().await.inspect_err(|error| {
        warn!(%error, "failed to notify the cluster that this host is leaving; evict it from another host");
    })?;
    if convention.hand_over().await {
        return Ok(());
    }
    let text = "this host has left, but no other host has replaced it as a voter. Run `odeon doctor` on another host";
    Err(Refusal { reason: odeon_protocol::Reason::NoQuorum, text: text.to_owned() })
}

/// Reports `ready` once the host has joined the cluster, its workers are registered and its state replica has caught up.
fn watch_ready(
    convention: &ConventionHandle,
    states: StateKeeper,
    mut waits_for: watch::Receiver<Option<String>>,
    metrics: Arc<Metrics>,
) -> watch::Receiver<bool> {
    let (sender, ready) = watch::channel(false);
    let convention = convention.clone();
    tokio::spawn(boxed(async move {
        convention.ready().await;
        // It may be stopping instead.
        if !convention.is_ready() || waits_for.wait_for(Option::is_none).await.is_err() {
            return;
        }
        states.ready().await;
        drop(states);
        metrics.has_started.store(true, Ordering::Relaxed);
        info!(host = convention.name(), address = %convention.listens_on(), "ready");
        // There may be no receiver.
        let _ = sender.send(true);
        sender.closed().await;
    }));
    ready
}

#[cfg(test)]
mod tests;

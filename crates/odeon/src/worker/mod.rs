//! Programs that run actors, either as a worker of an agent or standalone.
//!
//! An agent starts a worker with one end of a socket pair as file descriptor 3 and sets `ODEON_WORKER_FD=3`. If the same program is
//! started in any other way, it runs as a standalone system and binds its listening sockets itself.

mod autostart;
mod hosted;
mod job;
mod storage;

pub use hosted::Interpreter;

use crate::{
    clock,
    error::{Error, Result},
    link::{
        Link, LinkState,
        backend::LinkBackend,
        handshake::{Introduction, hello},
        system_of,
        thread::{AgentDial, greet},
    },
    log,
    runtime::{
        actor::Actor,
        core::ActorType,
        system::{Capability, ServicePhase, System, SystemConfig, end_all},
    },
};
use odeon_protocol::{
    Reason,
    control::{Hello, Role, ToAgent, Value},
    erase::boxed,
    limits::STOP_GRACE,
    program::{PROCESSES_VARIABLE, ProcessCount, ProgramInfo},
};
use odeon_transport::socket::Socket;
use std::{
    fmt,
    future::Future,
    net::TcpListener,
    os::fd::{AsFd, FromRawFd, OwnedFd},
    path::PathBuf,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    thread,
    time::{Duration, SystemTime},
};
use storage::Storage;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{sleep, timeout},
};

/// Set by an agent for its workers.
const ENVIRONMENT: &str = "ODEON_WORKER_FD";
/// The descriptor at which a worker finds its socket.
const DESCRIPTOR: i32 = 3;
/// The exit code of a worker that lost its agent.
const EXIT_WITHOUT_AGENT: i32 = 70;

type ServeFn = Box<dyn FnOnce(System) -> Pin<Box<dyn Future<Output = Result> + Send>> + Send>;

/// A builder for a program that runs actors. Create one with [`worker!`](macro@crate::worker).
///
/// The same executable runs as a worker when an agent starts it, and as a standalone system otherwise. A standalone program keeps the
/// states of its durable actors in `.odeon/PROGRAM` in the working directory, unless `ODEON_DATA` names another folder.
///
/// # Examples
///
/// ```no_run
/// use odeon::prelude::*;
/// # #[derive(Default)] pub struct Counter;
/// # #[actor("counter.counter")] impl Counter {}
///
/// fn main() -> odeon::Result {
///     odeon::worker![Counter].capability("counts", true).run()
/// }
/// ```
#[must_use = "call `run()`"]
#[derive(Default)]
pub struct Worker {
    kinds: Vec<&'static ActorType>,
    listeners: Vec<(String, String)>,
    capabilities: Vec<(String, Value)>,
    /// Additional capabilities that apply only when running standalone.
    alone: Vec<(String, Value)>,
    /// Where states are kept when running standalone.
    storage: Storage,
    serve: Option<ServeFn>,
    /// The global names of the actors that start with the worker.
    autostart: Vec<String>,
    restless: Option<bool>,
    hosting: hosted::Hosting,
    /// The worker's name, if it is not that of the executable.
    name: Option<String>,
    pub(crate) program: ProgramInfo,
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("types", &self.kinds).field("listeners", &self.listeners).finish_non_exhaustive()
    }
}

/// Creates a worker that runs actors of the given types, as in `odeon::worker![Question, Cast].run()`.
///
/// In this example, the macro expands to `odeon::Worker::new().register::<Question>().register::<Cast>()`.
#[macro_export]
macro_rules! worker {
    ($($actor:ty),* $(,)?) => { $crate::Worker::new()$(.register::<$actor>())* };
}

impl Worker {
    /// Creates a worker with no actor types.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers an actor type that this worker can run.
    pub fn register<A: Actor>(mut self) -> Self {
        let kind = ActorType::of::<A>();
        if !self.types().any(|known| std::ptr::eq(known, kind)) {
            self.kinds.push(kind);
        }
        self
    }

    /// Starts the actor of type `A` with this key whenever the worker starts, and after each deployment. It also registers the type.
    ///
    /// The cluster still has one such actor, on any suitable host. Use it for an actor that sets a schedule in `started`.
    pub fn start<A: Actor>(self, key: impl AsRef<str>) -> Self {
        self.register::<A>().start_name(format!("{}/{}", A::TYPE, key.as_ref()))
    }

    /// Does the same as [`Self::start`] for a global name whose type is registered.
    #[doc(hidden)]
    pub fn start_name(mut self, name: String) -> Self {
        self.autostart.push(name);
        self
    }

    /// Declares a listening socket. The function passed to [`Worker::serve`] takes it with `system.listener(name)`.
    ///
    /// Under an agent, the agent binds the socket to `address` unless the operator has configured a different one. A standalone program
    /// binds `address` itself.
    pub fn listen(mut self, name: impl Into<String>, address: impl Into<String>) -> Self {
        self.listeners.push((name.into(), address.into()));
        self
    }

    /// Adds a capability to the host for as long as this worker runs.
    pub fn capability(mut self, key: impl Into<String>, value: impl Into<Capability>) -> Self {
        self.capabilities.push((key.into(), value.into().0));
        self
    }

    /// Adds a capability to the host only when running standalone. Under an agent, the operator configures the host's capabilities.
    pub fn capability_if_alone(mut self, key: impl Into<String>, value: impl Into<Capability>) -> Self {
        self.alone.push((key.into(), value.into().0));
        self
    }

    /// Persists the states of durable actors in `folder` when running standalone. This takes precedence over `ODEON_DATA`.
    pub fn keep_states_if_alone(mut self, folder: impl Into<PathBuf>) -> Self {
        self.storage = Storage::Folder(folder.into());
        self
    }

    /// Keeps the states of durable actors in memory when running standalone, unless `ODEON_DATA` names a folder.
    ///
    /// The states are then lost when the program exits. Use it for a tool whose actors are durable only to survive a failover.
    pub fn in_memory_if_alone(mut self) -> Self {
        self.storage = Storage::Memory;
        self
    }

    /// Asks the agent to run `count` processes of this worker, from 1 to 256. The default is 1, because one process uses every core.
    ///
    /// The agent spreads named actors and troupe members over the processes. Each process runs the [`serve`](Worker::serve) function,
    /// and they share the listening sockets. The environment variable `ODEON_PROCESSES`, a number or `cores`, overrides this setting.
    /// A standalone program always has one process.
    ///
    /// A new named actor starts in the process that has the fewest actors, and a new troupe member in the one with the fewest members of that
    /// troupe. Anonymous children stay in the process of their creator, unless it uses [`Creation::spread`](crate::Creation::spread). Messages
    /// between the processes pass through the agent. A connection stays with the process that accepted it.
    ///
    /// The agent starts one process, learns the number from it, and starts the others. They begin to serve and to take actors when all of them
    /// run, because the first one would otherwise get every name. If one fails to start, the others begin without it. A starting agent is ready
    /// only when all of them run.
    ///
    /// The named actors of a process that has crashed do not move back, because rebalancing works only between hosts. The restarted process gets
    /// the new actors until it has caught up.
    pub fn processes(mut self, count: usize) -> Self {
        self.program.processes = ProcessCount::Fixed(count);
        self
    }

    /// Asks the agent to run one process of this worker for each core of its host. See [`Worker::processes`].
    pub fn process_per_core(mut self) -> Self {
        self.program.processes = ProcessCount::PerCore;
        self
    }

    /// Sets the worker's name and the time at which its code last changed, if the executable is only an interpreter.
    ///
    /// All processes of the same code must give the same time, because only the newest build on a host gets new actors.
    #[doc(hidden)]
    pub fn program(mut self, name: String, built: SystemTime) -> Self {
        let nanos = built.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
        self.name = Some(name);
        self.program.built = Some(i64::try_from(nanos).unwrap_or(i64::MAX));
        self
    }

    /// Returns `true` if an agent started this program.
    ///
    /// The agent restarts a worker that exits, so use [`Worker::run_job`] for work that has an end.
    #[must_use]
    pub fn is_under_agent() -> bool {
        std::env::var_os(ENVIRONMENT).is_some_and(|value| value == "3")
    }

    /// Sets an async function that runs alongside the actors, such as a web server. If it returns an error, the worker exits.
    pub fn serve<F, S>(mut self, serve: S) -> Self
    where
        S: FnOnce(System) -> F + Send + 'static,
        F: Future<Output = Result> + Send + 'static,
    {
        self.serve = Some(Box::new(|system| Box::pin(serve(system))));
        self
    }

    /// Sets whether every message is serialized and deserialized on delivery, even within this process. This is intended for tests.
    pub fn restless(mut self, restless: bool) -> Self {
        self.restless = Some(restless);
        self
    }

    /// Runs the worker until the agent or a signal stops it.
    ///
    /// Logs are written to standard error. The level is `info` unless `RUST_LOG` sets a different filter.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the worker, a socket cannot be bound, the state folder of a standalone program cannot be used, or the
    /// `serve` function returns an error.
    pub fn run(self) -> Result {
        if tokio::runtime::Handle::try_current().is_err() {
            return self.run_here();
        }
        // Tokio runtimes cannot be nested, so use a separate thread.
        let thread = thread::Builder::new().name("odeon-main".to_owned()).spawn(|| self.run_here())?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn run_here(self) -> Result {
        let is_under_agent = Self::is_under_agent();
        log::start(None, "info", if is_under_agent { log::Format::Prefixed } else { log::Format::Text });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let ended = match is_under_agent {
            true => runtime.block_on(self.run_under_agent(inherited_socket()?)),
            false => runtime.block_on(self.run_alone()),
        };
        log::flush();
        ended
    }

    /// Runs the worker inside this process, connected to the agent at the other end of `socket`, until either of them stops.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Worker::run`]. Also returns [`Error::Unreachable`] if the connection to the agent is lost.
    pub async fn run_in(self, socket: Socket) -> Result {
        let (system, link, mut served) = self.attached(AgentDial::Given(socket)).await?;
        let state = link.watch();
        match until_end(&system, state, &mut served).await {
            WorkerEnd::Stop => {
                stop(&system, &link, served).await;
                Ok(())
            }
            WorkerEnd::Served(result) => {
                stop(&system, &link, served).await;
                result
            }
            WorkerEnd::Lost(why) => {
                abandon(&system).await;
                Err(Error::new(Reason::Unreachable, why))
            }
        }
    }

    /// Connects to the agent at the other end of `socket`, runs the worker in the background and returns its system.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the worker.
    pub async fn attach(self, socket: Socket) -> Result<System> {
        let (system, link, mut served) = self.attached(AgentDial::Given(socket)).await?;
        let running = system.clone();
        let state = link.watch();
        tokio::spawn(boxed(async move {
            match until_end(&running, state, &mut served).await {
                WorkerEnd::Stop => stop(&running, &link, served).await,
                WorkerEnd::Served(result) => {
                    if let Err(error) = result {
                        tracing::error!(error = %crate::chain(&error), "the worker's service failed");
                    }
                    stop(&running, &link, served).await;
                }
                WorkerEnd::Lost(_) => abandon(&running).await,
            }
        }));
        Ok(system)
    }

    async fn run_under_agent(mut self, socket: OwnedFd) -> Result {
        // Install the signal handler first, because the worker can be stopped as soon as it is known to be running.
        // Ignore Ctrl-C. It goes to the whole process group, so the agent receives it too and coordinates the shutdown.
        let (mut terminate, _interrupt) = self.hosting.stop_requests()?;
        let (system, link, mut served) = tokio::select! {
            attached = self.attached(AgentDial::Inherited(socket)) => attached?,
            _ = terminate.recv() => return Ok(()),
        };
        tracing::info!(host = system.host(), "running as a worker of the agent");
        let end = tokio::select! {
            end = until_end(&system, link.watch(), &mut served) => end,
            _ = terminate.recv() => WorkerEnd::Stop,
        };
        match end {
            WorkerEnd::Stop => {
                stop(&system, &link, served).await;
                Ok(())
            }
            WorkerEnd::Served(result) => {
                stop(&system, &link, served).await;
                result
            }
            WorkerEnd::Lost(why) => {
                tracing::error!("the worker is exiting: {why}");
                log::flush();
                std::process::exit(EXIT_WITHOUT_AGENT);
            }
        }
    }

    pub(crate) async fn attached(mut self, dial: AgentDial) -> Result<(System, Arc<Link>, Option<JoinHandle<Result>>)> {
        self.types().try_for_each(ActorType::check)?;
        let program = ProgramInfo { processes: self.process_count()?, ..self.program };
        let greeted = greet(dial, Introduction { hello: self.hello(), program }).await?;
        let restless = self.restless.unwrap_or(false);
        let event_loop = self.hosting.event_loop.take();
        let config = SystemConfig { restless, event_loop, ..SystemConfig::default() };
        let system = system_of(Arc::new(LinkBackend(greeted.link.clone())), &greeted.admitted.welcome, config)?;
        self.kinds.iter().for_each(|kind| system.inner.register_type(kind));
        system.inner.capabilities.write().extend(std::mem::take(&mut self.capabilities));
        let names = greeted.admitted.welcome.listeners.clone();
        let dedicated = greeted.admitted.welcome.dedicated;
        let mut greeted = greeted;
        for (name, descriptor) in names.into_iter().zip(std::mem::take(&mut greeted.admitted.listeners)) {
            system.add_listener(&name, TcpListener::from(descriptor));
        }
        let link = greeted.link.clone();
        link.declare_types(self.types());
        if greeted.admitted.is_staged {
            system.inner.service.send_replace(ServicePhase::Staged);
        }
        greeted.begin(&system.inner);
        self.hosting.announce(&system);
        let served =
            self.serve.filter(|_| !dedicated).map(|serve| system.spawn(serve_when_told(serve, system.clone())));
        link.say(&ToAgent::Listening);
        if !dedicated {
            autostart::spawn(&system, self.autostart);
        }
        Ok((system, link, served))
    }

    /// Returns the number of processes that the environment or else the program asks for.
    fn process_count(&self) -> Result<ProcessCount> {
        let count = match std::env::var_os(PROCESSES_VARIABLE).filter(|value| !value.is_empty()) {
            Some(value) => value.to_string_lossy().parse(),
            None => self.program.processes.checked(),
        };
        count.map_err(Error::other)
    }

    /// Returns the registered actor types.
    pub(crate) fn types(&self) -> impl Iterator<Item = &'static ActorType> {
        self.kinds.iter().copied()
    }

    /// Returns the handshake message that describes this worker to an agent.
    pub(crate) fn hello(&self) -> Hello {
        let plain = hello(Role::Worker);
        Hello {
            name: self.name.clone().unwrap_or(plain.name),
            types: self.kinds.iter().map(|kind| kind.info()).collect(),
            listeners: self.listeners.clone(),
            capabilities: self.capabilities.clone(),
            ..plain
        }
    }

    async fn run_alone(mut self) -> Result {
        // Install the signal handlers first, because a signal can arrive as soon as the program logs that it is running.
        let (mut terminate, mut interrupt) = self.hosting.stop_requests()?;
        self.types().try_for_each(ActorType::check)?;
        let mut system = System::local_on(self.hosting.event_loop.take());
        if let Some(restless) = self.restless {
            system = system.restless(restless);
        }
        self.kinds.iter().for_each(|kind| system.inner.register_type(kind));
        let program = self.hello().name;
        system.inner.types_are_listed.store(true, Ordering::Relaxed);
        system.inner.capabilities.write().extend(self.capabilities.into_iter().chain(self.alone));
        let mut bound = Vec::new();
        for (name, address) in &self.listeners {
            let listener = TcpListener::bind(address)
                .map_err(|error| Error::other(format!("cannot listen on {address} for {name}: {error}")))?;
            bound.push(format!("{name} at {}", listener.local_addr()?));
            system.add_listener(name, listener);
        }
        let listens = if bound.is_empty() { String::new() } else { format!(", {}", bound.join(", ")) };
        tracing::info!("running standalone, without an agent{listens}");
        let system = self.storage.open(system, &program)?;
        self.hosting.announce(&system);
        autostart::spawn(&system, self.autostart);
        let mut served = self.serve.map(|serve| system.spawn(serve(system.clone())));
        let result = tokio::select! {
            result = finished(&mut served) => result,
            _ = terminate.recv() => Ok(()),
            _ = interrupt.recv() => Ok(()),
        };
        let stopped = async {
            if let Some(served) =
                served.filter(|served| !served.is_finished() && system.inner.service.receiver_count() > 0)
            {
                // The requests in flight still need their actors.
                system.inner.service.send_replace(ServicePhase::Retired);
                drop(timeout(STOP_GRACE / 2, served).await);
            }
            system.try_stop().await
        };
        tokio::select! {
            stopped = stopped => result.and(stopped).and_then(|()| system.inner.unsaved.check_nothing_lost()),
            // A second interrupt exits immediately.
            _ = interrupt.recv() => std::process::exit(130),
        }
    }
}

async fn serve_when_told(serve: ServeFn, system: System) -> Result {
    let phase =
        system.inner.service.subscribe().wait_for(|phase| *phase != ServicePhase::Staged).await.map(|phase| *phase);
    if !matches!(phase, Ok(ServicePhase::Serving)) {
        return Ok(());
    }
    system.inner.grace.is_serving.store(true, Ordering::Relaxed);
    let served = serve(system.clone()).await;
    system.inner.grace.is_serving.store(false, Ordering::Relaxed);
    served
}

/// The reason why a worker exits.
enum WorkerEnd {
    Stop,
    Served(Result),
    Lost(String),
}

async fn until_end(
    system: &System,
    mut state: watch::Receiver<LinkState>,
    served: &mut Option<JoinHandle<Result>>,
) -> WorkerEnd {
    let told = async {
        match state.wait_for(|state| !matches!(state, LinkState::Up)).await.as_deref() {
            Ok(LinkState::Lost(why)) => WorkerEnd::Lost(why.clone()),
            Ok(LinkState::Up | LinkState::Stop) => WorkerEnd::Stop,
            Err(_) => WorkerEnd::Lost("the connection to the agent was lost".to_owned()),
        }
    };
    let served = async {
        let result = finished(served).await;
        if *system.inner.service.borrow() == ServicePhase::Retired {
            // The actors keep running until the agent stops the worker.
            std::future::pending::<()>().await;
        }
        result
    };
    tokio::select! {
        end = told => end,
        result = served => WorkerEnd::Served(result),
    }
}

/// Waits for the result of `serve`. Never completes if there is no such task or it was cancelled.
async fn finished(served: &mut Option<JoinHandle<Result>>) -> Result {
    let Some(served) = served else { return std::future::pending().await };
    match served.await {
        Ok(result) => result,
        Err(error) if error.is_panic() => Err(Error::other(format!("the worker's service panicked: {error}"))),
        Err(_) => std::future::pending().await,
    }
}

/// Stops gracefully. A service that waits for [`System::stopping`] first finishes its requests in flight. Then the actors run
/// `stopping`, and finally the agent is notified.
async fn stop(system: &System, link: &Arc<Link>, served: Option<JoinHandle<Result>>) {
    let inner = &system.inner;
    let killed_at = clock::fine() + clock::nanos(STOP_GRACE);
    // A retired worker can wait longer, because its named actors have already moved.
    let is_draining = *inner.service.borrow() == ServicePhase::Retired && inner.ends_service.load(Ordering::Relaxed);
    let grace = if is_draining { STOP_GRACE / 2 } else { STOP_GRACE / 5 };
    if let Some(served) =
        served.filter(|served| !served.is_finished() && (is_draining || inner.service.receiver_count() > 0))
    {
        link.say(&ToAgent::Leaving);
        inner.service.send_replace(ServicePhase::Retired);
        drop(timeout(grace, served).await);
    }
    inner.stop_and_log(Some(killed_at)).await;
    // Wait until the link's thread has sent the last frame.
    let mut state = link.watch();
    let _ = timeout(STOP_GRACE, state.wait_for(|state| matches!(state, LinkState::Lost(_)))).await;
}

/// Kills all actors immediately, because the agent that decides what happens to them is gone.
pub(crate) async fn abandon(system: &System) {
    const PATIENCE: Duration = Duration::from_secs(1);
    system.inner.mark_stopping();
    end_all(&system.inner, true);
    let emptied = async {
        while system.inner.registry.len() > 0 {
            sleep(Duration::from_millis(2)).await;
        }
    };
    let _ = timeout(PATIENCE, emptied).await;
    system.inner.shut_down();
}

/// Returns the socket that the agent passed as descriptor 3.
#[expect(unsafe_code, reason = "an inherited descriptor is known by its number alone")]
fn inherited_socket() -> Result<OwnedFd> {
    // SAFETY: `ODEON_WORKER_FD=3` is the agent's word that descriptor 3 is open and this process's to own; `run` is called
    // once, and it is checked below that it is a socket.
    let socket = unsafe { OwnedFd::from_raw_fd(DESCRIPTOR) };
    if let Err(error) = rustix::net::sockopt::socket_type(socket.as_fd()) {
        // Not ours to close.
        std::mem::forget(socket);
        let text = format!(
            "{ENVIRONMENT}=3 is set, but file descriptor {DESCRIPTOR} is not a socket ({error}). Let an agent \
             start this worker"
        );
        return Err(Error::new(Reason::Unreachable, text));
    }
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC).map_err(std::io::Error::from)?;
    Ok(socket)
}

//! Starts, admits, monitors and restarts the worker processes of this host.
//!
//! A *unit* is a worker executable that the agent keeps running. Each launch of a unit is a process with its own worker id. One task per
//! unit manages that process. The controller decides which processes to admit, and tells the task when to stop or restart.

mod admission;
mod backoff;
mod causes;
mod event;
mod handshake;
mod launch;
mod leftovers;
pub(crate) mod listeners;
pub(crate) mod output;
mod process;
mod spawner;

pub(crate) use admission::AdmissionError;
use backoff::RestartDelay;
use causes::oom_kills;
pub(crate) use event::{HelloAnswer, ProcessGreeting, ProcessHello, WorkerEvent};
use handshake::HandshakeError;
pub(crate) use handshake::greet;
pub(crate) use launch::{BundleLaunch, WorkerLaunch};
use odeon_protocol::{ExitCause, WorkerId, control::FromAgent, limits::STOP_GRACE};
use odeon_router::RouterHandle;
use odeon_sys::{queue::Sender, task::boxed};
use odeon_transport::socket::Socket;
use output::Tail;
use process::WatchedProcess;
pub use process::{SimulatedProcess, SpawnSimulated};
pub(crate) use spawner::Spawner;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{self, Instant},
};
use tracing::{info, warn};

/// The interval for checking whether a signal has suspended a process.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A process that is suspended for this long is killed and restarted.
const STOPPED_FOR: Duration = Duration::from_secs(10);

/// The time for a process that closes its socket before the handshake to print its error and exit.
const EXIT_WAIT: Duration = Duration::from_secs(2);

/// The parts of the agent that a unit's task uses.
#[derive(Clone)]
pub(crate) struct Kit {
    pub(crate) spawner: Spawner,
    pub(crate) router: RouterHandle,
    pub(crate) events: Sender<WorkerEvent>,
    pub(crate) ids: Arc<AtomicU32>,
    /// Set once the agent admits no more processes, so that remote clients try another host.
    pub(crate) is_closed: Arc<AtomicBool>,
}

impl Kit {
    pub(crate) fn new(spawner: Spawner, router: RouterHandle, events: Sender<WorkerEvent>) -> Self {
        Self { spawner, router, events, ids: Arc::new(AtomicU32::new(1)), is_closed: Arc::default() }
    }

    /// Returns a process id that has not been used before.
    pub(crate) fn next_id(&self) -> WorkerId {
        WorkerId(self.ids.fetch_add(1, Ordering::Relaxed))
    }

    /// Opens a link for a client or worker that runs in this process.
    pub(crate) fn connect(&self) -> Socket {
        self.connect_as(ProcessGreeting::Embedded)
    }

    /// Does the same as [`Self::connect`] for any kind of process.
    pub(crate) fn connect_as(&self, greeting: ProcessGreeting) -> Socket {
        let (ours, theirs) = self.router.link_inside();
        let kit = self.clone();
        let id = self.next_id();
        self.router.spawn(async move {
            if let Err(why) = greet(&kit, id, greeting, ours).await {
                warn!(process = %id, "link closed: {why}");
            }
        });
        theirs
    }
}

/// Identifies a worker's build by the modification time and inode number of its executable. A greater value is a newer build.
pub(crate) type Build = (i64, u64);

/// The build of every deployed worker. Its rollout decides which version is the newest, and a repeated upload replaces its file.
pub(crate) const DEPLOYED_BUILD: Build = (i64::MAX, 0);

/// An order for a unit's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnitOrder {
    /// Stop the process gracefully and do not start it again.
    Stop,
    /// Stop it gracefully and start it again.
    Restart,
    /// Kill it immediately and start it again.
    Kill,
}

/// How a process ended.
#[derive(Clone, Debug)]
pub(crate) struct ProcessEnd {
    /// The cause that is reported to the parents of its actors.
    pub(crate) cause: ExitCause,
    /// Whether it was asked to stop.
    pub(crate) asked: bool,
}

/// Why the process of a unit was not admitted.
#[derive(Debug, thiserror::Error)]
enum StartupError {
    #[error("it has no socket")]
    NoSocket,
    #[error(transparent)]
    Socket(std::io::Error),
    #[error(transparent)]
    Handshake(HandshakeError),
    #[error(
        "it terminated before the handshake: {0}. Run it manually to see why. A worker has to call `Worker::run`, or in \
         Python `odeon.run`"
    )]
    Terminated(ExitCause),
    #[error("it did not complete the handshake within {} s. Check that it is an Odeon worker", .0.as_secs())]
    Late(Duration),
    #[error("it was stopped during startup")]
    Stopped,
}

/// Starts a unit's task, and returns the channel for its orders.
pub(crate) fn start(kit: &Kit, unit: u32, launch: WorkerLaunch) -> mpsc::Sender<UnitOrder> {
    let (orders, queue) = mpsc::channel(16);
    let task = UnitTask { kit: kit.clone(), unit, launch, orders: queue, after: None, admitted: None };
    tokio::spawn(boxed(task.run()));
    orders
}

struct UnitTask {
    kit: Kit,
    unit: u32,
    launch: WorkerLaunch,
    orders: mpsc::Receiver<UnitOrder>,
    /// The order that determines what happens after the process exits, if there was one.
    after: Option<UnitOrder>,
    /// When the process was admitted, if it was.
    admitted: Option<Instant>,
}

impl UnitTask {
    async fn run(mut self) {
        let mut backoff = RestartDelay::default();
        loop {
            self.after = None;
            self.admitted = None;
            let why = self.run_once().await.err();
            if let Some(why) = &why {
                warn!(worker = self.launch.name, "worker {}: {why}", self.launch.program().display());
            }
            let is_final = matches!(self.after, Some(UnitOrder::Stop));
            let ran = self.admitted.map_or(Duration::ZERO, |admitted| admitted.elapsed());
            let wait = if self.after == Some(UnitOrder::Restart) { Duration::ZERO } else { backoff.after(ran) };
            if is_final || !self.back_off(why, wait).await {
                self.kit.events.push(WorkerEvent::UnitEnded { unit: self.unit });
                return;
            }
        }
    }

    /// Waits before the next launch. Returns `false` if the unit has to stop instead.
    async fn back_off(&mut self, why: Option<String>, wait: Duration) -> bool {
        if !wait.is_zero() {
            info!(worker = self.launch.name, "restarting the worker in {} ms", wait.as_millis());
        }
        self.kit.events.push(WorkerEvent::UnitWaits { unit: self.unit, why });
        let until = Instant::now() + wait;
        loop {
            tokio::select! {
                () = time::sleep_until(until) => return true,
                order = self.orders.recv() => match order {
                    Some(UnitOrder::Restart) => return true,
                    Some(UnitOrder::Kill) => {}
                    Some(UnitOrder::Stop) | None => return false,
                },
            }
        }
    }

    /// Runs one process from launch to exit. An error is one line with the cause and any advice.
    async fn run_once(&mut self) -> Result<(), String> {
        let id = self.kit.next_id();
        let tail = Tail::default();
        let earlier_kills = oom_kills();
        let started = self.kit.spawner.start_process(&self.launch, &tail).await;
        let mut process = started.map_err(|error| match self.launch.interpreter() {
            Some(python) => format!("its interpreter {} cannot be started: {error}", python.display()),
            None => causes::of_spawn(&self.launch.command.path, &error),
        })?;
        let pid = process.pid();
        let build = process.build();
        self.kit.events.push(WorkerEvent::UnitStarted { unit: self.unit, worker: id, pid, build });
        let admitted = self.admit(id, &mut process).await;
        let end = match &admitted {
            Ok(()) => {
                self.admitted = Some(Instant::now());
                self.watch(id, &mut process).await
            }
            Err(_) => {
                process.kill();
                ProcessEnd { cause: process.wait().await, asked: false }
            }
        };
        process.rest_of_output().await;
        let asked = end.asked;
        let cause = end.cause.clone();
        self.kit.events.push(WorkerEvent::ProcessEnded {
            unit: self.unit,
            worker: id,
            admitted: admitted.is_ok(),
            end,
        });
        if let Err(StartupError::Handshake(HandshakeError::OtherProtocol(other))) = &admitted
            && self.launch.version.is_some()
        {
            self.kit.events.push(WorkerEvent::OtherProtocol { unit: self.unit, why: other.to_string() });
            self.after = Some(UnitOrder::Stop);
        }
        let last = tail.last(3).join(" | ");
        let advice = causes::of_end(&self.launch, &cause, admitted.is_ok(), oom_kills() > earlier_kills);
        let ended = match admitted {
            Err(why) if last.is_empty() => Err(why.to_string()),
            Err(why) => Err(format!("{why} (last output: {last})")),
            Ok(()) if asked => Ok(()),
            Ok(()) => Err(format!(
                "{} (pid {pid}) terminated: {cause}{}",
                WorkerId(self.unit),
                if last.is_empty() { last } else { format!(" (last output: {last})") }
            )),
        };
        ended.map_err(|why| why + &advice)
    }

    /// Performs the handshake, and then hands the process's link to the router.
    async fn admit(&mut self, id: WorkerId, process: &mut WatchedProcess) -> Result<(), StartupError> {
        let socket = process.take_socket().ok_or(StartupError::NoSocket)?;
        let (done, mut result) = oneshot::channel();
        let unit = self.unit;
        let kit = self.kit.clone();
        let pid = process.pid();
        self.kit.router.spawn(async move {
            let admitted = match socket.open() {
                Ok(socket) => greet(&kit, id, ProcessGreeting::Worker { unit, pid }, socket)
                    .await
                    .map_err(StartupError::Handshake),
                Err(error) => Err(StartupError::Socket(error)),
            };
            // The unit may have stopped waiting in the meantime.
            let _ = done.send(admitted);
        });
        let started = Instant::now();
        tokio::select! {
            result = &mut result => match result.map_err(|_| StartupError::Handshake(AdmissionError::Stopping.into()))? {
                Err(why @ StartupError::Handshake(HandshakeError::ClosedEarly)) => {
                    Err(time::timeout(EXIT_WAIT, process.wait()).await.map_or(why, StartupError::Terminated))
                }
                result => result,
            },
            // A process exits when it is refused, and its exit may be reported before the refusal.
            cause = process.wait() => match time::timeout(EXIT_WAIT, &mut result).await {
                Ok(Ok(Err(why @ StartupError::Handshake(HandshakeError::OtherProtocol(_) | HandshakeError::Refused(_))))) => Err(why),
                _ => Err(StartupError::Terminated(cause)),
            },
            () = time::sleep_until(started + self.launch.start_wait()) => Err(StartupError::Late(self.launch.start_wait())),
            () = ordered_to_end(&mut self.orders, &mut self.after) => Err(StartupError::Stopped),
        }
    }

    async fn watch(&mut self, id: WorkerId, process: &mut WatchedProcess) -> ProcessEnd {
        let mut grace = None;
        let mut stopped = None;
        let mut checks = time::interval(POLL_INTERVAL);
        loop {
            let deadline = async {
                match grace {
                    Some(at) => time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                cause = process.wait() => return ProcessEnd { cause, asked: self.after.is_some_and(|order| order != UnitOrder::Kill) },
                () = deadline => {
                    let seconds = STOP_GRACE.as_secs();
                    warn!(worker = self.launch.name, "killing a worker that did not stop within {seconds} s");
                    process.kill();
                    grace = None;
                }
                _ = checks.tick() => self.check_suspended(process, &mut stopped),
                order = self.orders.recv() => {
                    let order = order.unwrap_or(UnitOrder::Stop);
                    // A kill does not override an earlier order to stop or restart.
                    if order != UnitOrder::Kill || self.after.is_none() {
                        self.after = Some(order);
                    }
                    match order {
                        UnitOrder::Stop | UnitOrder::Restart => {
                            self.kit.router.control(id, &FromAgent::Stop);
                            grace.get_or_insert(Instant::now() + STOP_GRACE);
                        }
                        UnitOrder::Kill => process.kill(),
                    }
                }
            }
        }
    }
}

impl UnitTask {
    /// Detects a suspended process, for example after `kill -STOP`. It does not respond, although its actors appear to be alive.
    fn check_suspended(&self, process: &WatchedProcess, since: &mut Option<Instant>) {
        if !process.is_stopped() {
            if since.take().is_some() {
                info!(worker = self.launch.name, "worker resumed");
                self.kit.events.push(WorkerEvent::UnitStopped { unit: self.unit, why: None });
            }
        } else if let Some(since) = since {
            if since.elapsed() >= STOPPED_FOR {
                warn!(
                    worker = self.launch.name,
                    "killing a worker that a signal has suspended for {} s",
                    STOPPED_FOR.as_secs()
                );
                process.kill();
            }
        } else {
            *since = Some(Instant::now());
            let why = format!(
                "a signal has suspended the worker, so it cannot respond. Run `kill -CONT {}`, or it will be killed \
                 after {} s",
                process.pid(),
                STOPPED_FOR.as_secs()
            );
            warn!(worker = self.launch.name, "{why}");
            self.kit.events.push(WorkerEvent::UnitStopped { unit: self.unit, why: Some(why) });
        }
    }
}

/// Waits for an order that ends a process which is not admitted yet.
async fn ordered_to_end(orders: &mut mpsc::Receiver<UnitOrder>, after: &mut Option<UnitOrder>) {
    let order = orders.recv().await.unwrap_or(UnitOrder::Stop);
    *after = Some(order);
}

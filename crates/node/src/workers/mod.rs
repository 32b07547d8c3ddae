//! Starts, admits, monitors and restarts the worker processes of this host.
//!
//! A *unit* is a worker executable that the agent keeps running. Each launch of a unit is a process with its own worker id. One task per
//! unit manages that process. The controller decides which processes to admit, and tells the task when to stop or restart.

mod backoff;
mod causes;
mod event;
mod launch;
pub(crate) mod listeners;
pub(crate) mod output;
mod process;
mod spawner;

use backoff::Backoff;
use causes::oom_kills;
pub(crate) use event::{HelloAnswer, ProcessGreeting, ProcessHello, WorkerEvent};
pub(crate) use launch::{BundleLaunch, WorkerLaunch};
use odeon_protocol::{
    ExitCause, PROTOCOL_VERSION, WorkerId,
    control::{FromAgent, ToAgent, decode, encode},
    frame::{Class, Extension, Frame, Header, Kind, flags},
    limits::{HELLO_WAIT, STOP_GRACE},
    program::ProgramInfo,
};
use odeon_router::{LinkedProcess, RouterHandle};
use odeon_sys::{queue::Sender, task::boxed};
use odeon_transport::{shared::SharedMemory, socket::Socket, unix};
use output::Tail;
use process::WatchedProcess;
pub use process::{SimulatedProcess, SpawnSimulated};
pub(crate) use spawner::Spawner;
use std::{
    os::fd::{AsFd, OwnedFd},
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

/// The error of a process that closes its socket without a `Hello`.
const CLOSED_EARLY: &str = "it closed its socket before the handshake";
/// The time for such a process to print its error and exit.
const EXIT_WAIT: Duration = Duration::from_secs(2);

/// Everything a unit's task needs of the agent.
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
        let (kit, id) = (self.clone(), self.next_id());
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
        let mut backoff = Backoff::default();
        loop {
            (self.after, self.admitted) = (None, None);
            let why = self.run_once().await.err();
            if let Some(why) = &why {
                warn!(worker = self.launch.name, "worker {}: {why}", self.launch.program().display());
            }
            let for_good = matches!(self.after, Some(UnitOrder::Stop));
            let ran = self.admitted.map_or(Duration::ZERO, |admitted| admitted.elapsed());
            let wait = if self.after == Some(UnitOrder::Restart) { Duration::ZERO } else { backoff.after(ran) };
            if for_good || !self.rest(why, wait).await {
                self.kit.events.push(WorkerEvent::UnitEnded { unit: self.unit });
                return;
            }
        }
    }

    /// Waits before the next launch. Returns `false` if the unit has to stop instead.
    async fn rest(&mut self, why: Option<String>, wait: Duration) -> bool {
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
        let (tail, earlier_kills) = (Tail::default(), oom_kills());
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
        let (asked, cause) = (end.asked, end.cause.clone());
        self.kit.events.push(WorkerEvent::ProcessEnded {
            unit: self.unit,
            worker: id,
            admitted: admitted.is_ok(),
            end,
        });
        let last = tail.last(3).join(" | ");
        let advice = causes::of_end(&self.launch, &cause, admitted.is_ok(), oom_kills() > earlier_kills);
        let ended = match admitted {
            Err(why) if last.is_empty() => Err(why),
            Err(why) => Err(format!("{why} (last output: {last})")),
            Ok(()) if asked => Ok(()),
            Ok(()) => Err(format!(
                "{id} (pid {pid}) terminated: {cause}{}",
                if last.is_empty() { last } else { format!(" (last output: {last})") }
            )),
        };
        ended.map_err(|why| why + &advice)
    }

    /// Performs the handshake, and then hands the process's link to the router.
    async fn admit(&mut self, id: WorkerId, process: &mut WatchedProcess) -> Result<(), String> {
        let socket = process.take_socket().ok_or("it has no socket")?;
        let (done, mut result) = oneshot::channel();
        let (unit, kit, pid) = (self.unit, self.kit.clone(), process.pid());
        self.kit.router.spawn(async move {
            let admitted = match socket.open() {
                Ok(socket) => greet(&kit, id, ProcessGreeting::Worker { unit, pid }, socket).await,
                Err(error) => Err(error.to_string()),
            };
            // The unit may have stopped waiting in the meantime.
            let _ = done.send(admitted);
        });
        let started = Instant::now();
        let terminated = |cause| {
            format!(
                "it terminated before the handshake: {cause}. Run it manually to see why. A worker has to call \
                 `Worker::run`, or in Python `odeon.run`"
            )
        };
        tokio::select! {
            result = &mut result => match result.map_err(|_| "the agent is stopping".to_owned())? {
                Err(why) if why == CLOSED_EARLY => {
                    Err(time::timeout(EXIT_WAIT, process.wait()).await.map_or(why, terminated))
                }
                result => result,
            },
            cause = process.wait() => Err(terminated(cause)),
            () = time::sleep_until(started + self.launch.start_wait()) => {
                let seconds = self.launch.start_wait().as_secs();
                Err(format!("it did not complete the handshake within {seconds} s. Check that it is an Odeon worker"))
            }
            () = ordered_to_end(&mut self.orders, &mut self.after) => Err("it was stopped during startup".to_owned()),
        }
    }

    async fn watch(&mut self, id: WorkerId, process: &mut WatchedProcess) -> ProcessEnd {
        let (mut grace, mut stopped) = (None, None);
        let mut looks = time::interval(POLL_INTERVAL);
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
                _ = looks.tick() => self.look_at(process, &mut stopped),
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
    fn look_at(&self, process: &WatchedProcess, since: &mut Option<Instant>) {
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

/// Reads a process's `Hello`, asks the controller to admit it, replies, and hands the link to the router. Runs on the router's thread,
/// which owns the socket. An error is one line with the cause and any advice.
pub(crate) async fn greet(
    kit: &Kit,
    id: WorkerId,
    greeting: ProcessGreeting,
    mut socket: Socket,
) -> Result<(), String> {
    let wait = match greeting {
        // The unit has its own deadline.
        ProcessGreeting::Worker { .. } => launch::START_WAIT_MAX,
        _ => HELLO_WAIT,
    };
    let hello = match time::timeout(wait, hello(&mut socket)).await {
        Ok(Ok(hello)) => hello,
        Ok(Err(why)) => {
            refuse(&mut socket, &why).await;
            return Err(why);
        }
        Err(_) => return Err(format!("no handshake was received within {} s", wait.as_secs())),
    };
    admit(kit, id, greeting, hello, socket).await
}

async fn admit(
    kit: &Kit,
    id: WorkerId,
    greeting: ProcessGreeting,
    (hello, memory): (ProcessHello, Option<OwnedFd>),
    mut socket: Socket,
) -> Result<(), String> {
    let process = LinkedProcess { id, is_remote: matches!(greeting, ProcessGreeting::Remote(_)) };
    let (reply, answer) = oneshot::channel();
    kit.events.push(WorkerEvent::Hello { process: id, greeting, hello: Box::new(hello), reply });
    let admission = answer.await.unwrap_or_else(|_| Err("the agent is stopping".to_owned()));
    let HelloAnswer { welcome, name, descriptors, is_staged } = match admission {
        Ok(admission) => admission,
        Err(why) => {
            refuse(&mut socket, &why).await;
            return Err(why);
        }
    };
    let blocks = [welcome.block, welcome.placed_block];
    let frame = control_frame(&FromAgent::Welcome(*welcome));
    let staged = if is_staged { flags::STAGED } else { 0 };
    let has_room = descriptors.len() < unix::DESCRIPTORS_MAX;
    let bell = memory.filter(|_| has_room).and_then(|memory| share_memory(&mut socket, &memory, &name));
    let shares = if bell.is_some() { flags::SHARES_MEMORY } else { 0 };
    let frame = frame.with_header(Header { flags: frame.header.flags | staged | shares, ..frame.header });
    let passed: Vec<_> = descriptors.iter().map(AsFd::as_fd).chain(bell.iter().map(AsFd::as_fd)).collect();
    let sent = match time::timeout(HELLO_WAIT, socket.send_first(frame.bytes(), &passed)).await {
        Ok(sent) => sent.map_err(|error| format!("socket error: {error}")),
        Err(_) => Err("it is not reading from its socket".to_owned()),
    };
    // The controller has already admitted the process, and there is no link that would report its exit.
    sent.inspect_err(|_| kit.events.push(WorkerEvent::NotWelcomed { process: id }))?;
    kit.router.attach((process, &name), socket, &blocks, || kit.events.push(WorkerEvent::Admitted { process: id }));
    Ok(())
}

/// Switches the link to the shared memory that its process offers. Returns the descriptor that the process needs for it.
fn share_memory(socket: &mut Socket, offered: &OwnedFd, process: &str) -> Option<OwnedFd> {
    let accepted = SharedMemory::accept(offered);
    let (memory, bell) = accepted
        .inspect_err(|error| info!(process, %error, "cannot share memory with the process; its link will be slower"))
        .ok()?;
    socket.share(memory);
    Some(bell)
}

/// Reads a process's `Hello` and the shared memory that it offers.
async fn hello(socket: &mut Socket) -> Result<(ProcessHello, Option<OwnedFd>), String> {
    let (bytes, mut descriptors) = socket.receive_first().await.map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => CLOSED_EARLY.to_owned(),
        _ => format!("failed to read its handshake: {error}"),
    })?;
    let frame = Frame::read(bytes.freeze()).map_err(|error| error.to_string())?;
    match decode::<ToAgent>(&frame.body()) {
        Ok(ToAgent::Hello(hello)) if hello.protocol == PROTOCOL_VERSION => {
            let memory = descriptors.pop().filter(|_| frame.header.has(flags::SHARES_MEMORY));
            let [keeps_states, may_decline, reports_activity, has_workflows] =
                [flags::KEEPS_STATES, flags::DEACTIVATES, flags::REPORTS_ACTIVITY, flags::WORKFLOWS]
                    .map(|flag| frame.header.has(flag));
            let program = ProgramInfo::of_frame(&frame).map_err(|error| error.to_string())?;
            Ok((ProcessHello { hello, program, keeps_states, may_decline, reports_activity, has_workflows }, memory))
        }
        Ok(ToAgent::Hello(hello)) => Err(format!(
            "it uses protocol version {} (Odeon {}), but this agent uses version {PROTOCOL_VERSION} (Odeon {}). \
             Rebuild it with the agent's version of Odeon",
            hello.protocol,
            hello.version,
            env!("CARGO_PKG_VERSION")
        )),
        Ok(_) => Err("its first message is not a handshake".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

async fn refuse(socket: &mut Socket, why: &str) {
    let frame = control_frame(&FromAgent::Refused { text: why.to_owned() });
    // A process that sent garbage may not read either.
    let _ = time::timeout(Duration::from_secs(1), socket.send_first(frame.bytes(), &[])).await;
}

fn control_frame(message: &FromAgent) -> Frame {
    Frame::new(
        Header {
            class: Class::Urgent,
            flags: flags::WIDE
                | flags::KEEPS_STATES
                | flags::DEACTIVATES
                | flags::REPORTS_ACTIVITY
                | flags::WORKFLOWS
                | flags::TOPICS,
            ..Header::new(Kind::Control)
        },
        &[Extension::Program(&[])],
        &encode(message),
    )
}

//! The worker processes of one host. Each runs the production runtime and link, and has a pipe to its agent.

use super::{
    actors::{Attempt, Child, Holder, Member, User},
    journals::{Courier, LazyJournal, StrictJournal},
    relays::Relay,
    savers::{CarefulSaver, LazySaver, RetiringSaver},
    stage::{self, StageEvent},
    traffic::receivers::Receiver,
};
use bytes::BytesMut;
use odeon::{ActorRef, simulation::SimulatedWorker};
use odeon_node::{SimulatedProcess, SpawnSimulated};
use odeon_protocol::balance::{self, Life};
use odeon_protocol::{ExitCause, Serial, Time, erase::boxed, frame::Splitter};
use odeon_transport::socket::{Socket, SocketReader, SocketWriter};
use parking_lot::Mutex;
use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Handle,
    sync::{Notify, watch},
    task::JoinSet,
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// The time from the launch of a process to its handshake.
const START: Duration = Duration::from_millis(60);
/// The size of a socket's buffer.
const SOCKET_BYTES: usize = 64 << 10;
/// The maximum time for which a report waits to be batched.
const LAZY: Duration = Duration::from_millis(2);
/// The number of users in each process.
const USERS: usize = 4;
/// `SIGKILL`.
const KILLED: ExitCause = ExitCause::WorkerKilled { signal: 9 };

/// The processes of one host.
pub(super) type Programs = Arc<Mutex<Vec<WorkerProgram>>>;

/// Selects the actor types and the processes of a host's workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    /// The agent's own worker runs all actors in one process.
    Standard,
    /// The durable actors come from a deployment.
    Deployed,
    /// The agent's own worker has two processes, which also run the receivers of the message scenario.
    Traffic,
}

/// A simulated worker process.
#[derive(Debug)]
pub(super) struct WorkerProgram {
    pub(super) pid: u32,
    /// The arguments of its version, if it is deployed.
    pub(super) args: Vec<String>,
    process: Arc<SimulatedWorker>,
    pipe: Arc<ProgramPipe>,
    users: Arc<Mutex<Vec<ActorRef<User>>>>,
    kill: CancellationToken,
    ended: watch::Sender<Option<ExitCause>>,
    /// The tasks that copy the pipe's bytes, and that stop the process at its agent's request.
    tasks: JoinSet<()>,
    report_at: Option<Time>,
    /// How long it has run together with its agent since it was last frozen alone.
    beside: Duration,
    /// Whether it was killed by a fault, and not by its agent.
    by_fault: bool,
    /// The time until which only this process is frozen.
    pub(super) frozen_until: Time,
}

/// The bytes in transit between a process and its agent's tasks.
#[derive(Debug, Default)]
struct ProgramPipe {
    incoming: Mutex<Vec<BytesMut>>,
    outgoing: Mutex<BytesMut>,
    more: Notify,
    /// Whether all its actors have stopped at the agent's request.
    stopped: AtomicBool,
    /// Whether the agent has closed the link.
    closed: AtomicBool,
}

/// Returns a function that launches processes and adds them to `programs`. A process with arguments belongs to a
/// deployment. The arguments are the number of the version, and optionally the number of its processes.
pub(super) fn spawn(programs: &Programs, workload: Workload) -> SpawnSimulated {
    let deploys = workload == Workload::Deployed;
    let programs = programs.clone();
    SpawnSimulated(Arc::new(move |command| {
        let processes = command.args.get(1).map_or(1, |count| count.parse().expect("a number of processes"));
        let mut worker = odeon::Worker::new().processes(processes);
        if command.args.is_empty() {
            worker = worker.register::<Holder>().register::<Member>().register::<User>().register::<Child>();
        }
        if command.args.is_empty() != deploys {
            worker = worker.register::<CarefulSaver>().register::<LazySaver>().register::<RetiringSaver>();
            worker =
                worker.register::<StrictJournal>().register::<LazyJournal>().register::<Courier>().register::<Relay>();
        }
        if workload == Workload::Traffic {
            worker = worker.processes(2).register::<Receiver>();
        }
        let (socket, theirs) = Socket::memory();
        let kill = CancellationToken::new();
        let (ended, end) = watch::channel(None);
        let pid = stage::number() as u32;
        let killed = kill.clone();
        tokio::spawn(boxed(join(programs.clone(), theirs, (worker, command.args.clone()), (pid, kill.clone(), ended))));
        SimulatedProcess { pid, socket, kill: killed, ended: end }
    }))
}

async fn join(
    programs: Programs,
    mut socket: Socket,
    (worker, args): (odeon::Worker, Vec<String>),
    (pid, kill, ended): (u32, CancellationToken, watch::Sender<Option<ExitCause>>),
) {
    let joining = async {
        sleep(START).await;
        SimulatedWorker::join(&mut socket, worker, Handle::current()).await
    };
    let joined = tokio::select! {
        joined = joining => joined,
        () = kill.cancelled() => return,
    };
    // If the process was refused, the agent sees it exit.
    let Ok(process) = joined.map(Arc::new) else { return };
    let pipe = Arc::<ProgramPipe>::default();
    let users = Arc::<Mutex<Vec<_>>>::default();
    let (reader, writer) = socket.split().expect("two halves");
    let mut tasks = JoinSet::new();
    tasks.spawn(boxed(read(reader, pipe.clone())));
    tasks.spawn(boxed(write(writer, pipe.clone())));
    if args.is_empty() {
        tasks.spawn(boxed(create_users(process.clone(), users.clone())));
    }
    let stopping = process.clone();
    let told = pipe.clone();
    tasks.spawn(boxed(async move {
        stopping.stop_when_told().await;
        told.stopped.store(true, Ordering::Relaxed);
    }));
    programs.lock().push(WorkerProgram {
        pid,
        args,
        process,
        pipe,
        users,
        kill,
        ended,
        tasks,
        report_at: None,
        beside: Duration::ZERO,
        by_fault: false,
        frozen_until: Time::ZERO,
    });
    // The agent's own worker comes first.
    programs.lock().sort_by_key(|program| !program.args.is_empty());
}

async fn read(mut reader: SocketReader, pipe: Arc<ProgramPipe>) {
    let mut splitter = Splitter::default();
    while reader.read_buf(splitter.buffer()).await.is_ok_and(|bytes| bytes > 0) {
        while let Some(frame) = splitter.next_frame().expect("an agent writes frames") {
            pipe.incoming.lock().push(frame);
        }
    }
    pipe.closed.store(true, Ordering::Relaxed);
}

async fn write(mut writer: SocketWriter, pipe: Arc<ProgramPipe>) {
    loop {
        pipe.more.notified().await;
        let bytes = mem::take(&mut *pipe.outgoing.lock());
        if writer.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

async fn create_users(process: Arc<SimulatedWorker>, users: Arc<Mutex<Vec<ActorRef<User>>>>) {
    for _ in 0..USERS {
        if let Ok(user) = process.system().create::<User>(()).await {
            users.lock().push(user);
        }
    }
}

impl WorkerProgram {
    /// Runs the actors until all are waiting. It returns false once the process has exited.
    pub(super) fn run(&mut self, now: Time) -> bool {
        if self.kill.is_cancelled() {
            return false;
        }
        let frames = mem::take(&mut *self.pipe.incoming.lock());
        if !frames.is_empty() {
            self.process.take(frames);
        }
        self.process.turn();
        self.process.run();
        if self.report_at.is_some_and(|at| at <= now) {
            self.report_at = None;
            self.process.report();
        }
        if self.report_at.is_none() && self.process.has_reports() {
            self.report_at = Some(now + LAZY);
        }
        let mut outgoing = self.pipe.outgoing.lock();
        let bytes = self.process.outgoing(SOCKET_BYTES.saturating_sub(outgoing.len()));
        if !bytes.is_empty() {
            outgoing.extend_from_slice(&bytes);
            self.pipe.more.notify_one();
        }
        !(outgoing.is_empty() && self.pipe.stopped.load(Ordering::Relaxed))
    }

    /// Returns whether its agent has closed its link.
    pub(super) fn is_disconnected(&self) -> bool {
        self.pipe.closed.load(Ordering::Relaxed)
    }

    /// Returns whether the process was killed, which can also happen while it is frozen.
    pub(super) fn is_killed(&self) -> bool {
        self.kill.is_cancelled()
    }

    /// Kills the process as an injected fault.
    pub(super) fn kill(&mut self) {
        self.by_fault = true;
        self.kill.cancel();
    }

    /// Records that the agent has run for `span`, and whether this process was frozen meanwhile.
    pub(super) fn run_beside(&mut self, span: Duration, frozen: bool) {
        self.beside = if frozen { Duration::ZERO } else { self.beside + span };
    }

    /// If its agent killed it, returns how long the two had been running together.
    pub(super) fn killed_after(&self) -> Option<Duration> {
        (self.is_killed() && !self.by_fault).then_some(self.beside)
    }

    /// Returns its counters.
    pub(super) fn account(&self, life: Life) -> balance::CountedProcess {
        balance::CountedProcess { name: format!("process {}", self.pid), life, counts: self.process.counts() }
    }

    /// Ends the process, and reports the cause to its agent.
    pub(super) fn end(&self) {
        let cause = if self.kill.is_cancelled() { KILLED } else { ExitCause::WorkerExited { code: 0 } };
        stage::ended(self.account(Life::Ended));
        self.process.end();
        // The agent may have exited.
        let _ = self.ended.send(Some(cause));
    }

    /// Gives an attempt to a user. It returns false if the user is not available.
    pub(super) fn attempt(&self, user: u64, attempt: Attempt) -> bool {
        let users = self.users.lock();
        let number = attempt.number;
        let user = users.get(user as usize % USERS);
        let is_told = user.is_some_and(|user| user.try_tell(attempt).is_ok());
        if is_told {
            stage::saw(StageEvent::Wanted(number));
        }
        is_told
    }

    /// Runs a task in the process.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(&mut self, task: impl FnOnce(odeon::System) -> F) {
        self.tasks.spawn(boxed(task(self.process.system().clone())));
    }

    /// Returns whether all its users are running.
    pub(super) fn has_users(&self) -> bool {
        !self.is_killed() && self.users.lock().len() == USERS
    }

    /// Returns whether this actor runs in the process.
    pub(super) fn has_actor(&self, serial: Serial) -> bool {
        self.process.has_actor(serial)
    }

    /// Returns whether any of its messages to other processes has no outcome yet.
    pub(super) fn has_outstanding(&self) -> bool {
        self.process.system().stats().outstanding > 0
    }

    /// Returns whether one of its flows waits to learn which messages were lost.
    pub(super) fn is_fencing(&self) -> bool {
        self.process.is_fencing()
    }

    /// Returns whether it has received a part of a large frame.
    pub(super) fn receives_large_frame(&self) -> bool {
        self.process.has_begun()
    }

    /// Describes its flows that have outstanding messages.
    pub(super) fn open_flows(&self) -> Vec<String> {
        self.process.open_flows()
    }

    /// Returns the number of its open flows and of the asks that it has not replied to.
    pub(super) fn flows(&self) -> u64 {
        self.process.system().stats().flows
    }
}

//! The interface through which the rest of the agent uses the router, and the tasks that serve the links of processes.

use crate::{
    NamePlace, PeerFrames, RouterEvent, RouterMetrics, RouterThread, SaveSink, Why,
    forward::Router,
    pace::{Pace, Paced},
    table,
};
use bytes::BytesMut;
use odeon_cluster::topics::TopicTable;
use odeon_protocol::{
    Boot, Direct, NodeId, Serial, Time, WorkerId,
    control::FromAgent,
    frame::{Class, Extension, Header, Kind, write},
    limits::{HELD_BYTES, STOP_GRACE, UNREAD_BYTES},
    simulated::RandomState,
};
use odeon_sys::{queue::Sender, task::boxed};
use odeon_transport::{
    busy_poll,
    frame_io::{FrameGate, Inlet, Outbox, read_frames, write_frames},
    lending::LendingRuntime,
    quic::Undelivered,
    socket::{Socket, SocketReader},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashSet},
    future::Future,
    io,
    sync::Arc,
    time::Duration,
};
use tokio::{runtime, sync::Notify, time};

/// How long the router keeps reading from a process that still runs, after writing to it has ended.
const FINAL_READ_WAIT: Duration = Duration::from_secs(1);

/// How long the link of a worker that is being killed stays open at most.
const KILL_WAIT: Duration = Duration::from_secs(5);

/// A handle through which any thread can use the router.
#[derive(Clone)]
pub struct RouterHandle {
    state: Arc<Mutex<Router>>,
    runtime: runtime::Handle,
    /// The same runtime as `runtime`, or `None` in a simulation.
    lender: Option<LendingRuntime>,
    events: Sender<RouterEvent>,
    me: Direct,
}

/// The process at the other end of a link.
#[derive(Clone, Copy, Debug)]
pub struct LinkedProcess {
    /// Its id.
    pub id: WorkerId,
    /// How it is connected to the agent.
    pub kind: LinkedKind,
    /// Whether it remembers the addresses of names. The command line and the HTTP gateway do not.
    pub caches_names: bool,
}

/// How a process is connected to the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkedKind {
    /// It is a worker that the agent has started and can kill.
    Supervised,
    /// It is any other process of this host.
    Local,
    /// It has connected with a token, instead of the agent's socket.
    Remote,
}

impl RouterHandle {
    /// Creates an in-process link that is served on the router's thread. The first socket is the router's end.
    pub fn link_inside(&self) -> (Socket, Socket) {
        Socket::memory_on(self.runtime.clone(), self.lender.clone())
    }

    /// Creates a router that runs on `thread`.
    pub fn new(
        thread: &RouterThread,
        node: NodeId,
        boot: Boot,
        peers: Arc<dyn PeerFrames>,
        events: Sender<RouterEvent>,
        metrics: Arc<RouterMetrics>,
    ) -> Self {
        let me = Direct { node, boot, serial: Serial(0) };
        let state = Arc::new(Mutex::new(Router::new(me, peers, events.clone(), metrics)));
        let handle = Self { state, runtime: thread.runtime.clone(), lender: thread.lender.clone(), events, me };
        let ticking = handle.clone();
        handle.spawn(async move { ticking.tick().await });
        handle
    }

    /// Spawns a task on the router's thread. Sockets must be created on that thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(boxed(task));
    }

    /// Attaches an admitted process. Frames can be queued for it before `then` runs, but its own frames are read only afterwards.
    pub fn attach(&self, process: LinkedProcess, name: &str, socket: Socket, blocks: &[u64], then: impl FnOnce()) {
        let id = process.id;
        let outbox = Outbox::with_urgent_limit(HELD_BYTES, UNREAD_BYTES);
        let (pace, not_reading) = self.with(|router| router.attach(id, name.to_owned(), outbox.clone(), blocks));
        if !process.caches_names {
            self.with(|router| router.announce_no_names_to(id));
        }
        let gate = self.with(|router| router.budget.processes.clone());
        then();
        let state = self.state.clone();
        let events = self.events.clone();
        self.spawn(async move {
            let stalled = wait_for_stall(process, &not_reading, &outbox, &events);
            let why = serve(&state, process, pace, socket, &outbox, gate, stalled).await;
            let mut router = state.lock();
            router.now = odeon_sys::clock::now();
            router.lost(id, outbox.take_unsent());
            drop(router);
            events.push(RouterEvent::Closed { process: id, why });
        });
    }

    /// Closes a process's link after its queued frames have been written. The router briefly continues to read from the process.
    pub fn detach(&self, id: WorkerId) {
        if let Some(outbox) = self.with(|router| router.outbox(id).cloned()) {
            outbox.close();
        }
    }

    /// Stops sending tells and asks to a process that is about to close its link, and confirms that behind the last one.
    pub fn seal(&self, id: WorkerId, request: u64) {
        self.with(|router| router.seal(id, request));
    }

    /// Leases a block to a process. Returns `false` if the process already has the maximum number of blocks.
    pub fn lease(&self, block: u64, process: WorkerId) -> bool {
        self.with(|router| router.lease(block, process))
    }

    /// Passes the saves of running actors to `sink` instead of the controller.
    pub fn pass_saves_to(&self, sink: SaveSink) {
        self.with(|router| router.saves = Some(sink));
    }

    /// Sets the time until which the router accepts frames from this host's holders of global names.
    pub fn names_until(&self, pause_at: Time) {
        self.with(|router| router.names_until = Some(pause_at));
    }

    /// Sends a control message to a process, in order with the other frames for it.
    pub fn control(&self, to: WorkerId, message: &FromAgent) {
        self.with(|router| router.control(to, message));
    }

    /// Like [`RouterHandle::control`], but returns whether the process is attached.
    pub fn try_send_control(&self, to: WorkerId, message: &FromAgent) -> bool {
        self.with(|router| {
            router.control(to, message);
            router.outbox(to).is_some()
        })
    }

    /// Returns the bytes that are queued for a process, without its large messages, which delay nothing else.
    pub fn unread_bytes(&self, process: WorkerId) -> usize {
        let unread = |outbox: &Outbox| outbox.queued().saturating_sub(outbox.large().0);
        self.with(|router| router.outbox(process).map_or(0, unread))
    }

    /// Sends a control message to every process.
    pub fn control_all(&self, message: &FromAgent) {
        self.with(|router| router.control_all(message));
    }

    /// Sets whether any host has a listener for dead letters. See [`RouterEvent::CameBack`].
    pub fn want_letters(&self, wanted: bool) {
        self.with(|router| router.want_letters(wanted));
    }

    /// Sends a control message to a process unless its queue is full. Returns whether the message was queued.
    pub fn control_if_room(&self, to: WorkerId, message: &FromAgent) -> bool {
        self.with(|router| router.control_if_room(to, message))
    }

    /// Sends a lifecycle signal along the same route as messages.
    pub fn signal(&self, to: Direct, name: Option<&str>, body: &[u8]) {
        self.signal_behind(Direct::NONE, 0, to, name, body);
    }

    /// Sends a lifecycle signal that arrives after everything that a local actor or process has sent in a flow.
    pub fn signal_behind(&self, sender: Direct, flow: u32, to: Direct, name: Option<&str>, body: &[u8]) {
        let (from, flow) = if sender.node == self.me.node { (sender, flow) } else { (self.me, 0) };
        // The bulk class keeps the signal behind large messages that are in flight to the actor's process.
        let header = Header { to, from, flow, class: Class::Bulk, ..Header::new(Kind::Signal) };
        let extension = name.map(Extension::To);
        let mut frame = BytesMut::new();
        write(&mut frame, &header, extension.as_slice(), body);
        self.with(|router| router.send(frame));
    }

    /// Routes frames that were received from another agent.
    pub fn take_from_peer(&self, peer: NodeId, frames: Vec<BytesMut>) {
        busy_poll::runtime_worked();
        self.with(|router| router.take_from_peer(peer, frames));
    }

    /// Handles frames that could not be delivered to another agent.
    pub fn undelivered(&self, frames: Undelivered, why: &Why) {
        self.with(|router| router.undelivered(frames, why));
    }

    /// Marks another agent as reachable or unreachable. Troupe members on unreachable hosts are avoided.
    pub fn set_reachable(&self, node: NodeId, reachable: bool) {
        self.with(|router| router.troupes.set_reachable(node, reachable));
    }

    /// Returns the messages for an agent that has been unreachable for too long, and fails the asks to it. Replies stay queued.
    pub fn peer_unreachable(&self, node: NodeId, why: &Why) {
        self.with(|router| router.peer_unreachable(node, why));
    }

    /// Marks the actors at these addresses as lost, and fails the open asks to them.
    pub fn places_lost(&self, places: &BTreeSet<Direct>, why: &Why) {
        self.with(|router| router.places_lost(places, why));
    }

    /// Marks an incarnation of another agent as dead.
    pub fn host_dead(&self, node: NodeId, boot: Boot, why: &Why) {
        self.with(|router| router.host_dead(node, boot, why));
    }

    /// Makes `boot` the latest dead incarnation of another agent, after later ones were wrongly considered dead.
    pub fn host_back(&self, node: NodeId, boot: Boot) {
        self.with(|router| router.table.host_back(node, boot));
    }

    /// Records the address of a name and releases its held frames. Returns the previous address if the router still had one.
    pub fn resolved(&self, name: &Arc<str>, known: NamePlace) -> Option<NamePlace> {
        self.with(|router| router.resolved(name, known))
    }

    /// Returns the held frames of a name that has no holder to their senders.
    pub fn missing(&self, name: &str, was_start: bool, why: &Why) {
        self.with(|router| router.missing(name, was_start, why));
    }

    /// Returns whether the first frame that waits for the name is a signal.
    pub fn signal_waits(&self, name: &str) -> bool {
        self.with(|router| router.signal_waits(name))
    }

    /// Drops the signals at the front of a dormant name's queue.
    pub fn drop_signals(&self, name: &str) {
        self.with(|router| router.drop_signals(name));
    }

    /// Forgets the address of a name because its grant with this epoch has ended.
    pub fn unresolved(&self, name: &Arc<str>, epoch: u64) {
        self.with(|router| router.unresolved(name, epoch));
    }

    /// Holds new messages for a name because its actor is stopping.
    pub fn stopping(&self, name: &Arc<str>, epoch: u64, serial: Serial) {
        self.with(|router| {
            router.table.hold(serial);
            router.unresolved(name, epoch);
        });
    }

    /// Holds messages for an actor whose name is still being claimed. This is needed because other agents may learn its address before this
    /// agent learns of the grant.
    pub fn hold(&self, serial: Serial) {
        self.with(|router| router.table.hold(serial));
    }

    /// Stops holding messages for an actor. Called when its process has been told to start it, when it will never start, or when it has
    /// stopped.
    pub fn release(&self, serial: Serial) {
        self.with(|router| router.table.release(serial));
    }

    /// Returns the address and epoch of each of these names that the router knows.
    pub fn names(&self, of: &HashSet<Arc<str>, RandomState>) -> Vec<(Arc<str>, NamePlace)> {
        let known = |router: &Router, name: &Arc<str>| Some((name.clone(), router.table.name(name)?));
        self.with(|router| of.iter().filter_map(|name| known(router, name)).collect())
    }

    /// Returns the known names whose address and epoch match `is`.
    pub fn names_where(&self, is: impl Fn(NamePlace) -> bool) -> Vec<Arc<str>> {
        self.with(|router| {
            let names = router.table.names().filter(|(_, known)| is(*known));
            names.map(|(name, _)| name.clone()).collect()
        })
    }

    /// Sets the members of a troupe. `room` is whether the troupe may still grow.
    pub fn troupe(&self, troupe: Direct, members: &[Direct], room: bool) {
        self.with(|router| router.troupe(troupe, members, room));
    }

    /// Handles an unreachable keeper. The troupe's known members continue to receive messages.
    pub fn keeper_unreached(&self, troupe: Direct, why: &Why) {
        self.with(|router| router.keeper_unreached(troupe, why));
    }

    /// Forgets a troupe that does not exist, and reroutes or returns the messages held for it.
    pub fn troupe_missing(&self, troupe: Direct, why: &Why) {
        self.with(|router| router.troupe_missing(troupe, why));
    }

    /// Returns the members of a troupe that this host has used since the last call, or that have outstanding messages.
    pub fn troupe_used(&self, troupe: Direct) -> Vec<Direct> {
        self.with(|router| router.troupes.take_used(troupe))
    }

    /// Returns the number of messages that wait for a name to be resolved.
    pub fn held_for_name(&self, name: &str) -> usize {
        self.with(|router| router.held_for_name(name))
    }

    /// Returns the number of messages that wait for the list of a troupe's members.
    pub fn held_for_troupe(&self, troupe: Direct) -> usize {
        self.with(|router| router.held_for_troupe(troupe))
    }

    /// Returns the troupes that this host uses, and forgets the others.
    pub fn troupes_in_use(&self) -> Vec<Direct> {
        self.with(|router| router.troupes.in_use(router.now))
    }

    /// Changes the subscribers of topics.
    pub fn topics<T>(&self, change: impl FnOnce(&mut TopicTable) -> T) -> T {
        self.with(|router| change(&mut router.topics))
    }

    /// Returns the process that owns a local address.
    pub fn process_of(&self, place: Direct) -> Option<WorkerId> {
        self.with(|router| match router.table.route(place) {
            table::Route::Process(process) | table::Route::Held(process) => Some(process),
            _ => None,
        })
    }

    /// Returns the number of tracked open asks and the number of held messages.
    pub fn waiting(&self) -> (usize, usize) {
        self.with(|router| router.waiting())
    }

    /// Forgets the blocks of a client that is gone.
    pub fn forget_blocks(&self, blocks: &[u64]) {
        self.with(|router| router.table.forget_blocks(blocks));
    }

    /// Handles the loss of the processes of another agent that owned these blocks.
    pub fn blocks_lost(&self, node: NodeId, boot: Boot, blocks: Vec<u64>) {
        self.with(|router| router.blocks_lost(node, boot, blocks));
    }

    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Router) -> T) -> T {
        let mut router = self.state.lock();
        router.now = odeon_sys::clock::now();
        change(&mut router)
    }

    /// Returns the gate that applies backpressure to large frames from other agents.
    pub fn gate_of_peers(&self) -> FrameGate {
        self.with(|router| router.budget.peers.clone())
    }

    async fn tick(&self) {
        let gate_closed = self.with(|router| router.budget.gate_closed.clone());
        loop {
            let pause = self.with(|router| {
                router.tick();
                router.budget.pause()
            });
            tokio::select! {
                () = time::sleep(pause) => {}
                () = gate_closed.notified() => {}
            }
        }
    }
}

/// Waits until a link has to be closed because its process does not read it. Returns the cause.
///
/// Closing a link reports the process's messages as lost, but a frozen process may resume and handle them. A supervised worker is
/// therefore killed first, and its exit closes the link.
async fn wait_for_stall(
    process: LinkedProcess,
    not_reading: &Notify,
    outbox: &Outbox,
    events: &Sender<RouterEvent>,
) -> String {
    not_reading.notified().await;
    let why = format!("the process is not reading its messages ({} MiB are queued)", outbox.queued() >> 20);
    if process.kind == LinkedKind::Supervised {
        events.push(RouterEvent::NotReading { process: process.id, why: why.clone() });
        time::sleep(KILL_WAIT).await;
    }
    why
}

/// Reads and writes a process's link until it closes. Returns the cause if the link failed.
async fn serve(
    state: &Mutex<Router>,
    process: LinkedProcess,
    pace: Arc<Pace>,
    socket: Socket,
    outbox: &Outbox,
    gate: FrameGate,
    stalled: impl Future<Output = String>,
) -> Option<String> {
    let (reader, writer) = match socket.split() {
        Ok(halves) => halves,
        Err(error) => return Some(format!("socket error: {error}")),
    };
    let inlet = Inlet::new(outbox.clone(), gate);
    let mut reading = Box::pin(read(state, process, Paced { reader, pace }, inlet));
    let written = tokio::select! {
        why = &mut reading => return why,
        why = stalled => return Some(why),
        // The process may have exited while its last frames are still in flight, so continue to read below.
        written = write_frames(outbox, writer) => written,
    };
    // The last messages of a process that has exited may wait behind its requests to a busy controller.
    let has_exited = written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe);
    let wait = if has_exited { STOP_GRACE } else { FINAL_READ_WAIT };
    let write_failure = |_| written.err().map(|error| format!("cannot write to the process: {error}"));
    time::timeout(wait, reading).await.unwrap_or_else(write_failure)
}

async fn read(
    state: &Mutex<Router>,
    process: LinkedProcess,
    reader: Paced<SocketReader>,
    inlet: Inlet,
) -> Option<String> {
    let fault = Mutex::new(None);
    let stop = Notify::new();
    let reading = read_frames(reader, inlet, |mut frames| {
        busy_poll::runtime_worked();
        let mut router = state.lock();
        router.now = odeon_sys::clock::now();
        if process.kind == LinkedKind::Remote {
            router.refuse_pickles(process.id, &mut frames);
        }
        if let Err(why) = router.take(process.id, frames) {
            *fault.lock() = Some(why);
            stop.notify_one();
        }
    });
    let ended = tokio::select! {
        ended = reading => ended.err().map(|error| error.to_string()),
        () = stop.notified() => None,
    };
    fault.into_inner().or(ended)
}

//! The state that all parts of a system share.

use super::{Stats, blocks::OwnBlocks, hosts::SeenHosts, letters::LetterListeners, returns::Returns};
use crate::{
    clock,
    data::shape::WrittenAs,
    error::Error,
    runtime::{
        backend::{Backend, OutgoingAnswer},
        binding::Binding,
        core::{
            ActorType,
            activity::ActivityLog,
            deadlocks::SlowAsks,
            gate::Gate,
            grace::Grace,
            recent_cells::RecentCells,
            registry::Registry,
            replies::Replies,
            reply::{AskFacts, chain_places},
            saves::SavingBytes,
            scheduler::Scheduler,
            system_clock::SystemClock,
            timers::Timers,
            unsaved::UnsavedActors,
        },
        live::TopicHub,
        table::TableResources,
        task::TaskPool,
    },
};
use odeon_protocol::{
    Boot, Direct, NodeId, Serial,
    control::{Value, Welcome},
};
use parking_lot::{Mutex, RwLock};
use std::{
    any::TypeId,
    collections::{BTreeMap, HashMap},
    net::TcpListener,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::Waker,
    time::SystemTime,
};
use tokio::sync::{Notify, watch};

/// The configuration of a system.
pub(crate) struct SystemConfig {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) host: String,
    /// Threads that run actors.
    pub(crate) runners: usize,
    /// Whether handlers may block their threads, which takes a monitor and seats for spare runners.
    pub(crate) may_block: bool,
    /// Wakes the event loop that runs the actors in place of those threads.
    pub(crate) event_loop: Option<Waker>,
    /// Threads for I/O.
    pub(crate) io_threads: usize,
    pub(crate) restless: bool,
    /// The first block of serials. More are added by [`SystemInner::add_block`].
    pub(crate) block: u64,
    /// Whether only a test moves the actors' clock.
    pub(crate) is_clock_paused: bool,
}

impl Default for SystemConfig {
    fn default() -> Self {
        Self::with_runners(std::thread::available_parallelism().map_or(2, usize::from))
    }
}

impl SystemConfig {
    /// Configures a client whose only actors are inboxes. It starts quickly, and hundreds of them can share a host.
    pub(crate) fn light() -> Self {
        Self { may_block: false, io_threads: 1, ..Self::with_runners(1) }
    }

    /// Configures a standalone process, with a node id and a boot number that are unlikely to collide with any other.
    fn with_runners(runners: usize) -> Self {
        let nanos = SystemTime::UNIX_EPOCH.elapsed().map_or(1, |since| since.as_nanos() as u64);
        let salt = u64::from(std::process::id()) << 32 ^ clock::fine();
        Self {
            node: NodeId((nanos ^ salt.rotate_left(17)).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            boot: Boot(nanos),
            host: host_name(),
            runners,
            may_block: true,
            event_loop: None,
            io_threads: 2,
            restless: false,
            block: 1,
            is_clock_paused: false,
        }
    }
}

/// Returns the host name that the operating system reports.
fn host_name() -> String {
    odeon_transport::os::host_name().unwrap_or_else(|| "localhost".to_owned())
}

/// The event counters of a system.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) failed: AtomicU64,
    pub(crate) panics: AtomicU64,
    pub(crate) restarts: AtomicU64,
    pub(crate) late: AtomicU64,
    pub(crate) dead_letters: AtomicU64,
    pub(crate) unheard: AtomicU64,
}

/// The state that all parts of a system share. It is aligned so that its reference count, which changes with each new actor, has its
/// own cache lines.
#[repr(align(128))]
pub(crate) struct SystemInner {
    /// The agent's node id and incarnation. They can change in a client that reconnects.
    node: AtomicU64,
    boot: AtomicU64,
    pub(crate) host: String,
    pub(crate) registry: Registry,
    pub(crate) recent_cells: RecentCells,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) timers: Arc<Timers>,
    pub(crate) clock: SystemClock,
    pub(crate) replies: Replies,
    pub(crate) slow_asks: SlowAsks,
    pub(crate) gate: Gate,
    pub(crate) counters: Counters,
    pub(crate) activity: ActivityLog,
    pub(crate) tokio: tokio::runtime::Handle,
    pub(crate) restless: AtomicBool,
    pub(crate) capabilities: RwLock<BTreeMap<String, Value>>,
    pub(crate) listeners: Mutex<HashMap<String, TcpListener>>,
    pub(super) stopping: watch::Sender<bool>,
    /// A lock-free copy of `stopping`, because it is read whenever an actor starts or exits.
    is_stopping: AtomicBool,
    pub(crate) service: watch::Sender<ServicePhase>,
    /// Whether the program has called `System::stopping`, so that its service is expected to end by itself.
    pub(crate) ends_service: AtomicBool,
    pub(crate) returns: Returns,
    pub(crate) letters: LetterListeners,
    pub(crate) hosts: SeenHosts,
    pub(crate) topics: TopicHub,
    pub(crate) tasks: TaskPool,
    pub(crate) binding: OnceLock<Box<dyn Binding>>,
    pub(crate) grace: Grace,
    /// Is notified when the version that this worker has replaced stops.
    pub(crate) predecessor_stopped: Notify,
    /// Bytes of states that are being saved.
    pub(crate) saving_bytes: SavingBytes,
    pub(crate) tables: TableResources,
    /// The average latency of the recent saves.
    pub(crate) commit_nanos: AtomicU64,
    pub(crate) unsaved: UnsavedActors,
    types: RwLock<HashMap<&'static str, &'static ActorType>>,
    /// The fingerprints of the reply types of the known actor types.
    replied: RwLock<HashMap<TypeId, u64>>,
    pub(super) backend: OnceLock<Arc<dyn Backend>>,
    blocks: OwnBlocks,
    serials: Mutex<Serials>,
    pub(super) runtime: Mutex<Option<tokio::runtime::Runtime>>,
    pub(super) emptied: Notify,
    /// During shutdown, the number of actors that may remain when the next step begins.
    pub(super) staying: AtomicUsize,
    has_rejoined: AtomicBool,
    /// Held for writing while a reconnection changes this process's addresses.
    pub(crate) readdressing: RwLock<()>,
    /// Whether only the types that were registered in advance can be started by name, as under an agent.
    pub(crate) types_are_listed: AtomicBool,
}

/// Whether a worker's `serve` function should run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServicePhase {
    /// It must not run yet, because the worker is a new version that is being checked.
    Staged,
    Serving,
    /// It must stop, because another version has taken over or the worker is about to stop. The actors keep running.
    Retired,
}

/// Allocates serials for new actors. It has its own cache lines, because runners read the neighbouring fields.
#[repr(align(128))]
struct Serials {
    /// The next serial and the end of its block.
    now: (u64, u64),
    /// The ranges of the blocks that will be used next.
    blocks: Vec<(u64, u64)>,
    /// Whether a request for another block is pending.
    leasing: bool,
}

/// Returns the serial of the process itself, given its first block. Zero is never a valid serial.
pub(crate) fn own_serial(block: u64) -> Serial {
    Serial(Serial::first_of(block).0.max(1))
}

impl Serials {
    fn new(block: u64) -> Self {
        let first = own_serial(block).0 + 1;
        Self { now: (first, Serial::first_of(block + 1).0), blocks: Vec::new(), leasing: false }
    }

    fn next(&mut self) -> Option<Serial> {
        while self.now.0 == self.now.1 {
            self.now = self.blocks.pop()?;
        }
        self.now.0 += 1;
        Some(Serial(self.now.0 - 1))
    }

    /// Returns `true` if another block should be requested now.
    fn run_low(&mut self) -> bool {
        let low = self.now.1 - self.now.0 < Serial::BLOCK / 2 && self.blocks.is_empty();
        low && !std::mem::replace(&mut self.leasing, true)
    }
}

impl SystemInner {
    /// Creates a system and starts its threads. Call [`SystemInner::set_backend`] before creating the first actor.
    pub(crate) fn start(config: SystemConfig) -> std::io::Result<Arc<Self>> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(config.io_threads)
            .thread_name("odeon-io")
            .enable_all()
            .build()?;
        let inner = Self::new(config, runtime.handle().clone(), Timers::start()?);
        *inner.runtime.lock() = Some(runtime);
        let weak = Arc::downgrade(&inner);
        inner.scheduler.start(inner.tokio.clone(), move |serial| {
            weak.upgrade()?.registry.get(Serial(serial)).map(|cell| cell.head().label())
        })?;
        Ok(inner)
    }

    /// A system without threads of its own: its actors run when [`Scheduler::run_ready`] is called.
    pub(crate) fn new(config: SystemConfig, tokio: tokio::runtime::Handle, timers: Arc<Timers>) -> Arc<Self> {
        // The environment variable takes precedence, so that test suites can run in both modes.
        let restless = std::env::var("ODEON_RESTLESS").map_or(config.restless, |value| value != "0");
        Arc::new(Self {
            node: AtomicU64::new(config.node.0),
            boot: AtomicU64::new(config.boot.0),
            host: config.host,
            registry: Registry::new(),
            scheduler: Scheduler::new(config.runners, config.may_block, config.event_loop),
            clock: if config.is_clock_paused { SystemClock::paused() } else { SystemClock::running(timers.clone()) },
            timers,
            replies: Replies::default(),
            slow_asks: SlowAsks::default(),
            gate: Gate::default(),
            counters: Counters::default(),
            activity: ActivityLog::default(),
            tokio,
            recent_cells: RecentCells::new(config.is_clock_paused),
            restless: AtomicBool::new(restless),
            capabilities: RwLock::default(),
            listeners: Mutex::default(),
            stopping: watch::Sender::new(false),
            is_stopping: AtomicBool::new(false),
            service: watch::Sender::new(ServicePhase::Serving),
            ends_service: AtomicBool::new(false),
            returns: Returns::default(),
            letters: LetterListeners::default(),
            hosts: SeenHosts::default(),
            topics: TopicHub::default(),
            tasks: TaskPool::default(),
            binding: OnceLock::new(),
            grace: Grace::default(),
            predecessor_stopped: Notify::new(),
            saving_bytes: SavingBytes::default(),
            tables: TableResources::default(),
            commit_nanos: AtomicU64::new(0),
            unsaved: UnsavedActors::default(),
            types: RwLock::default(),
            replied: RwLock::default(),
            backend: OnceLock::new(),
            blocks: OwnBlocks::new(config.block),
            serials: Mutex::new(Serials::new(config.block)),
            runtime: Mutex::default(),
            emptied: Notify::new(),
            staying: AtomicUsize::new(usize::MAX),
            has_rejoined: AtomicBool::new(false),
            readdressing: RwLock::new(()),
            types_are_listed: AtomicBool::new(false),
        })
    }

    /// Sets the `Backend` implementation. Only the first call has an effect.
    pub(crate) fn set_backend(&self, backend: Arc<dyn Backend>) {
        let _ = self.backend.set(backend);
    }

    pub(crate) fn backend(&self) -> &Arc<dyn Backend> {
        self.backend.get().expect("the backend should be set before any actor or reference is created")
    }

    /// Returns the address of the process itself, which is the sender of messages from outside any actor.
    pub(crate) fn me(&self) -> Direct {
        self.place(own_serial(self.blocks.first()))
    }

    /// Returns the direct address for a serial of this system.
    pub(crate) fn place(&self, serial: Serial) -> Direct {
        let (node, boot) = self.agent();
        Direct { node, boot, serial }
    }

    fn agent(&self) -> (NodeId, Boot) {
        (NodeId(self.node.load(Ordering::Relaxed)), Boot(self.boot.load(Ordering::Relaxed)))
    }

    /// Returns `true` if the address has this process's agent and incarnation and lies in one of its serial blocks.
    #[inline]
    pub(crate) fn is_mine(&self, place: Direct) -> bool {
        (place.node, place.boot) == self.agent() && self.blocks.contains(place.serial.block())
    }

    /// Records that a block whose serials the agent allocates belongs to this process.
    pub(crate) fn own_block(&self, block: u64) {
        self.blocks.add(block);
    }

    pub(crate) fn restless(&self) -> bool {
        self.restless.load(Ordering::Relaxed)
    }

    /// Registers an actor type by name, unless the worker has a fixed list of types.
    pub(crate) fn register_type(&self, kind: &'static ActorType) {
        if !self.types_are_listed.load(Ordering::Relaxed) && !self.types.read().contains_key(kind.name) {
            self.types.write().insert(kind.name, kind);
            self.replied.write().extend(kind.handlers().filter_map(|entry| Some((entry.reply_type, entry.reply?))));
        }
    }

    /// Makes the names of one actor type start actors of another type.
    pub(crate) fn replace_type(&self, name: &'static str, kind: &'static ActorType) {
        self.types.write().insert(name, kind);
    }

    /// Returns the fingerprint of a reply type of a known actor type, or 0 if there is none.
    pub(crate) fn reply_fingerprint(&self, reply: TypeId) -> u64 {
        self.replied.read().get(&reply).copied().unwrap_or(0)
    }

    /// Returns all known actor types, sorted by name.
    pub(crate) fn kinds(&self) -> Vec<&'static ActorType> {
        let mut kinds: Vec<_> = self.types.read().values().copied().collect();
        kinds.sort_by_key(|kind| kind.name);
        kinds
    }

    /// Returns the actor type with this name.
    pub(crate) fn kind(&self, name: &str) -> Option<&'static ActorType> {
        self.types.read().get(name).copied()
    }

    /// Allocates a serial for a new actor.
    pub(crate) fn next_serial(&self) -> Result<Serial, Error> {
        let (serial, low) = {
            let mut serials = self.serials.lock();
            (serials.next(), serials.run_low())
        };
        if low {
            self.backend().lease();
        }
        serial.ok_or_else(|| {
            Error::Full(
                "no serial numbers are left for new actors. More have been requested from the agent, so retry shortly"
                    .to_owned(),
            )
        })
    }

    /// Adds a block of serials.
    pub(crate) fn add_block(&self, block: u64) {
        self.own_block(block);
        let numbers = (self.free_from(block), Serial::first_of(block + 1).0);
        let mut serials = self.serials.lock();
        serials.blocks.push(numbers);
        serials.leasing = false;
    }

    /// Returns the first serial in a block after those in use. Serials can be in use only if the agent restarted and began to allocate
    /// blocks from the beginning.
    fn free_from(&self, block: u64) -> u64 {
        let first = Serial::first_of(block).0;
        if !self.has_rejoined.load(Ordering::Relaxed) {
            return first;
        }
        let used =
            self.registry.all().into_iter().map(|cell| cell.head().serial).filter(|serial| serial.block() == block);
        used.max().map_or(first, |last| last.0 + 1)
    }

    /// Adopts the identity and serial block that a new incarnation of the agent assigned to this process.
    pub(crate) fn rejoin(&self, welcome: &Welcome) {
        let _readdressing = self.readdressing.write();
        self.has_rejoined.store(true, Ordering::Relaxed);
        let mut serials = Serials::new(welcome.block);
        serials.now.0 = serials.now.0.max(self.free_from(welcome.block));
        *self.serials.lock() = serials;
        self.blocks.replace(&[welcome.block, welcome.placed_block]);
        self.node.store(welcome.node.0, Ordering::Relaxed);
        self.boot.store(welcome.boot.0, Ordering::Relaxed);
    }

    /// Sends the reply to an ask from another process, or completes the ask directly if its caller is in this process.
    pub(crate) fn answer(&self, answer: OutgoingAnswer) {
        if self.is_mine(answer.to)
            && let Some(slot) = self.replies.take(answer.correlation)
        {
            match answer.result {
                Ok(bytes) => slot.answer_wire(
                    &WrittenAs { fingerprint: answer.fingerprint, ..WrittenAs::own(answer.codec) },
                    &bytes,
                ),
                Err(error) => slot.fail(error),
            }
            return;
        }
        self.backend().answer(answer);
    }

    /// Describes an ask cycle for an error message.
    pub(crate) fn cycle(&self, facts: &AskFacts, target: Direct) -> String {
        let mut names: Vec<_> = facts.asker.some().into_iter().chain(chain_places(facts.chain.as_deref())).collect();
        // Actors that merely wait for the target are not part of the cycle.
        if let Some(end) = names.iter().position(|place| *place == target) {
            names.truncate(end + 1);
        }
        names.reverse();
        let mut text = String::new();
        for place in &names {
            text += &self.label(*place);
            text += " → ";
        }
        text + &self.label(target)
    }

    fn label(&self, place: Direct) -> String {
        let cell = self.is_mine(place).then(|| self.registry.get(place.serial)).flatten();
        cell.map_or_else(|| format!("odeon:{place}"), |cell| cell.head().label())
    }

    /// Marks the system as stopping, which prevents new actors and wakes the tasks that wait for the shutdown.
    pub(crate) fn mark_stopping(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.stopping.send_replace(true);
    }

    /// Waits until the system begins to stop.
    pub(crate) async fn until_stopping(&self) {
        // The sender lives as long as `self`.
        drop(self.stopping.subscribe().wait_for(|stopping| *stopping).await);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Records that an actor has exited.
    pub(crate) fn ended(&self) {
        if self.is_stopping() && self.registry.len() <= self.staying.load(Ordering::SeqCst) {
            self.emptied.notify_waiters();
        }
    }

    pub(crate) fn stats(&self) -> Stats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let cells = self.registry.all();
        let beyond = self.backend().figures();
        let counts = &beyond.counts;
        Stats {
            flows: beyond.flows,
            accepted: counts.accepted,
            settled: counts.settled,
            returned: counts.all_returned(),
            unsettled: counts.unsettled,
            outstanding: counts.outstanding,
            taken: counts.taken,
            handled: counts.handled,
            given_back: counts.given_back,
            actors: cells.len() as u64,
            waiting: cells.iter().map(|cell| cell.head().load().0 as u64).sum(),
            failed: load(&self.counters.failed),
            panics: load(&self.counters.panics),
            restarts: load(&self.counters.restarts),
            late: load(&self.counters.late),
            dead_letters: load(&self.counters.dead_letters),
            unheard: load(&self.counters.unheard),
            blocking: load(&self.scheduler.blocking_seen),
        }
    }
}

//! What the parts of a system share.

use super::{Stats, blocks::OwnBlocks, hosts::SeenHosts, letters::LetterListeners, returns::Returns};
use crate::{
    core::{
        ActorType, AnyCell, cell, clock,
        gate::Gate,
        registry::Registry,
        replies::Replies,
        reply::{AskFacts, ReplyRoute, chain_places},
        scheduler::Scheduler,
        timers::Timers,
        unsaved::UnsavedActors,
    },
    error::Error,
    outside::{OutgoingAnswer, Outside},
    shape::WrittenAs,
};
use odeon_protocol::{
    Boot, Direct, NodeId, Serial,
    control::{Value, Welcome},
    limits::{MOVE_OWED_WAIT, STOP_GRACE},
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
    time::{Duration, SystemTime},
};
use tokio::sync::{Notify, watch};

/// How a system is to be.
pub(crate) struct SystemConfig {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) host: String,
    /// Threads that run actors.
    pub(crate) runners: usize,
    /// Threads for I/O.
    pub(crate) io_threads: usize,
    pub(crate) restless: bool,
    /// The first block of serials; more come by [`SystemInner::add_block`].
    pub(crate) block: u64,
}

impl Default for SystemConfig {
    /// A process on its own: a node id and a boot that nobody else is likely to have.
    fn default() -> Self {
        let nanos = SystemTime::UNIX_EPOCH.elapsed().map_or(1, |since| since.as_nanos() as u64);
        let salt = u64::from(std::process::id()) << 32 ^ clock::fine();
        Self {
            node: NodeId((nanos ^ salt.rotate_left(17)).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            boot: Boot(nanos),
            host: host_name(),
            runners: std::thread::available_parallelism().map_or(2, usize::from),
            io_threads: 2,
            restless: false,
            block: 1,
        }
    }
}

/// What the operating system calls this machine.
fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = name.trim();
    if name.is_empty() { "localhost".to_owned() } else { name.to_owned() }
}

/// What has happened so far.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) failed: AtomicU64,
    pub(crate) panics: AtomicU64,
    pub(crate) restarts: AtomicU64,
    pub(crate) late: AtomicU64,
    pub(crate) dead_letters: AtomicU64,
    pub(crate) unheard: AtomicU64,
}

/// What the parts of a system share. Aligned, so that its reference count, which each new actor changes, has cache lines of its own.
#[repr(align(128))]
pub(crate) struct SystemInner {
    /// The agent's node and start; a program that only talks to actors may see several.
    node: AtomicU64,
    boot: AtomicU64,
    pub(crate) host: String,
    pub(crate) registry: Registry,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) timers: Arc<Timers>,
    pub(crate) replies: Replies,
    pub(crate) gate: Gate,
    pub(crate) counters: Counters,
    pub(crate) tokio: tokio::runtime::Handle,
    pub(crate) restless: AtomicBool,
    pub(crate) capabilities: RwLock<BTreeMap<String, Value>>,
    pub(crate) listeners: Mutex<HashMap<String, TcpListener>>,
    pub(super) stopping: watch::Sender<bool>,
    /// The same without a lock: read at the start and the end of each actor.
    is_stopping: AtomicBool,
    pub(crate) service: watch::Sender<ServicePhase>,
    pub(crate) returns: Returns,
    pub(crate) letters: LetterListeners,
    pub(crate) hosts: SeenHosts,
    /// Bytes of states that are being saved.
    pub(crate) saving_bytes: AtomicUsize,
    pub(crate) unsaved: UnsavedActors,
    types: RwLock<HashMap<&'static str, &'static ActorType>>,
    /// The fingerprints of what these types reply.
    replied: RwLock<HashMap<TypeId, u64>>,
    outside: OnceLock<Arc<dyn Outside>>,
    blocks: OwnBlocks,
    serials: Mutex<Serials>,
    runtime: Mutex<Option<tokio::runtime::Runtime>>,
    emptied: Notify,
    /// While the system stops: how many actors may be left before the next step.
    staying: AtomicUsize,
    has_rejoined: AtomicBool,
    /// Only types that were listed before may be started by their names, as under an agent.
    pub(crate) types_are_listed: AtomicBool,
}

/// Whether what a worker serves beside its actors is to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServicePhase {
    /// Not yet: the worker is a new version that is being checked.
    Staged,
    Serving,
    /// No more: another version serves, or the worker is about to stop. Its actors go on.
    Retired,
}

/// Numbers for new actors. On cache lines of their own: runners read what lies beside them.
#[repr(align(128))]
struct Serials {
    /// The next number and the end of its block.
    now: (u64, u64),
    /// The same of the blocks that come after.
    blocks: Vec<(u64, u64)>,
    /// Whether more were asked for and have not come.
    leasing: bool,
}

/// The number of a process whose first block this is. Zero is nobody's number.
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

    /// Whether more should be asked for now.
    fn run_low(&mut self) -> bool {
        let low = self.now.1 - self.now.0 < Serial::BLOCK / 2 && self.blocks.is_empty();
        low && !std::mem::replace(&mut self.leasing, true)
    }
}

impl SystemInner {
    /// Makes a system and starts its threads. [`SystemInner::set_outside`] comes before its first actor.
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
        // Set, the variable decides, so that suites can be run both ways.
        let restless = std::env::var("ODEON_RESTLESS").map_or(config.restless, |value| value != "0");
        Arc::new(Self {
            node: AtomicU64::new(config.node.0),
            boot: AtomicU64::new(config.boot.0),
            host: config.host,
            registry: Registry::new(),
            scheduler: Scheduler::new(config.runners),
            timers,
            replies: Replies::default(),
            gate: Gate::default(),
            counters: Counters::default(),
            tokio,
            restless: AtomicBool::new(restless),
            capabilities: RwLock::default(),
            listeners: Mutex::default(),
            stopping: watch::Sender::new(false),
            is_stopping: AtomicBool::new(false),
            service: watch::Sender::new(ServicePhase::Serving),
            returns: Returns::default(),
            letters: LetterListeners::default(),
            hosts: SeenHosts::default(),
            saving_bytes: AtomicUsize::new(0),
            unsaved: UnsavedActors::default(),
            types: RwLock::default(),
            replied: RwLock::default(),
            outside: OnceLock::new(),
            blocks: OwnBlocks::new(config.block),
            serials: Mutex::new(Serials::new(config.block)),
            runtime: Mutex::default(),
            emptied: Notify::new(),
            staying: AtomicUsize::new(usize::MAX),
            has_rejoined: AtomicBool::new(false),
            types_are_listed: AtomicBool::new(false),
        })
    }

    /// Says who does what this process cannot; once.
    pub(crate) fn set_outside(&self, outside: Arc<dyn Outside>) {
        let _ = self.outside.set(outside);
    }

    pub(crate) fn outside(&self) -> &Arc<dyn Outside> {
        self.outside.get().expect("set before the first actor and the first reference")
    }

    /// The process itself, as whoever sends what no actor sends: the first number of its first block.
    pub(crate) fn me(&self) -> Direct {
        self.place(own_serial(self.blocks.first()))
    }

    /// The place of a serial of this system.
    pub(crate) fn place(&self, serial: Serial) -> Direct {
        let (node, boot) = self.agent();
        Direct { node, boot, serial }
    }

    fn agent(&self) -> (NodeId, Boot) {
        (NodeId(self.node.load(Ordering::Relaxed)), Boot(self.boot.load(Ordering::Relaxed)))
    }

    /// Whether a place is of this process: of its agent and boot, and of a block that this process has.
    pub(crate) fn is_mine(&self, place: Direct) -> bool {
        (place.node, place.boot) == self.agent() && self.blocks.contains(place.serial.block())
    }

    /// Another block's serials are of this process, and given out by its agent.
    pub(crate) fn own_block(&self, block: u64) {
        self.blocks.add(block);
    }

    pub(crate) fn restless(&self) -> bool {
        self.restless.load(Ordering::Relaxed)
    }

    /// Makes an actor type known by its name; not where a worker's list says which there are.
    pub(crate) fn know(&self, kind: &'static ActorType) {
        if !self.types_are_listed.load(Ordering::Relaxed) && !self.types.read().contains_key(kind.name) {
            self.types.write().insert(kind.name, kind);
            self.replied.write().extend(kind.handlers().filter_map(|entry| Some((entry.reply_type, entry.reply?))));
        }
    }

    /// The fingerprint of a type that a known actor type replies; else 0.
    pub(crate) fn reply_fingerprint(&self, reply: TypeId) -> u64 {
        self.replied.read().get(&reply).copied().unwrap_or(0)
    }

    /// All that are known, by name.
    pub(crate) fn kinds(&self) -> Vec<&'static ActorType> {
        let mut kinds: Vec<_> = self.types.read().values().copied().collect();
        kinds.sort_by_key(|kind| kind.name);
        kinds
    }

    /// The actor type of that name.
    pub(crate) fn kind(&self, name: &str) -> Option<&'static ActorType> {
        self.types.read().get(name).copied()
    }

    /// A number for a new actor.
    pub(crate) fn next_serial(&self) -> Result<Serial, Error> {
        let (serial, low) = {
            let mut serials = self.serials.lock();
            (serials.next(), serials.run_low())
        };
        if low {
            self.outside().lease();
        }
        serial.ok_or_else(|| Error::Full("no numbers for new actors are left; the agent leases more".to_owned()))
    }

    /// Takes another block of serials.
    pub(crate) fn add_block(&self, block: u64) {
        self.own_block(block);
        let numbers = (self.free_from(block), Serial::first_of(block + 1).0);
        let mut serials = self.serials.lock();
        serials.blocks.push(numbers);
        serials.leasing = false;
    }

    /// The first number of a block behind those that actors have. None have any, but where the agent has started anew and begun
    /// to count again.
    fn free_from(&self, block: u64) -> u64 {
        let first = Serial::first_of(block).0;
        if !self.has_rejoined.load(Ordering::Relaxed) {
            return first;
        }
        let used =
            self.registry.all().into_iter().map(|cell| cell.head().serial).filter(|serial| serial.block() == block);
        used.max().map_or(first, |last| last.0 + 1)
    }

    /// Another start of the agent has let this process in.
    pub(crate) fn rejoin(&self, welcome: &Welcome) {
        self.has_rejoined.store(true, Ordering::Relaxed);
        let mut serials = Serials::new(welcome.block);
        serials.now.0 = serials.now.0.max(self.free_from(welcome.block));
        *self.serials.lock() = serials;
        self.blocks.replace(&[welcome.block, welcome.placed_block]);
        self.node.store(welcome.node.0, Ordering::Relaxed);
        self.boot.store(welcome.boot.0, Ordering::Relaxed);
    }

    /// Sends the answer to an ask from elsewhere, or answers it here if its asker is here.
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
        self.outside().answer(answer);
    }

    /// A circle of asks in words.
    pub(crate) fn cycle(&self, facts: &AskFacts, target: Direct) -> String {
        let mut names: Vec<_> = facts.asker.some().into_iter().chain(chain_places(facts.chain.as_deref())).collect();
        // Those that wait for the target have nothing to do with the circle.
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

    /// No actor is created from now on, and who waits for the system's stop goes on.
    pub(crate) fn say_stopping(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.stopping.send_replace(true);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// An actor has ended.
    pub(crate) fn ended(&self) {
        if self.is_stopping() && self.registry.len() <= self.staying.load(Ordering::SeqCst) {
            self.emptied.notify_waiters();
        }
    }

    pub(crate) fn stats(&self) -> Stats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let cells = self.registry.all();
        let beyond = self.outside().figures();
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

    /// Stops all actors, those that stop last after the others, then the threads.
    pub(crate) async fn stop(self: &Arc<Self>) {
        self.say_stopping();
        self.outside().close().await;
        let waves = [(Wave::Most, STOP_GRACE / 4 * 3), (Wave::All, STOP_GRACE / 4), (Wave::Killed, STOP_GRACE / 10)];
        for (wave, span) in waves {
            within(span, self.end_wave(wave), &self.tokio).await;
            if self.registry.len() == 0 {
                break;
            }
        }
        self.await_relayed_replies().await;
        self.end_threads();
        if let Some(sent) = self.outside().sent() {
            // A program may end right after this.
            within(STOP_GRACE / 10, sent, &self.tokio).await;
        }
        self.end_rest();
    }

    /// Waits for replies that other processes send to their askers by way of this one. The actor that forwarded such an ask may
    /// have moved already, so only the process has to stay.
    async fn await_relayed_replies(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        let mut slots = [self.outside().pending_asks(), self.replies.slots()].concat();
        slots.retain(|slot| matches!(slot.route(), ReplyRoute::Relayed(_)) && slot.is_open());
        for _ in 0..MOVE_OWED_WAIT.as_millis() / POLL_INTERVAL.as_millis() {
            if slots.is_empty() {
                return;
            }
            slots.retain(|slot| slot.is_open());
            // Also after the last one, because a slot closes just before its reply is queued.
            within(POLL_INTERVAL, std::future::pending(), &self.tokio).await;
        }
    }

    async fn end_wave(&self, wave: Wave) {
        loop {
            let ended = self.emptied.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            let stays = |cell: &Arc<dyn AnyCell>| wave == Wave::Most && cell.head().kind.options.stops_last;
            let (staying, going): (Vec<_>, Vec<_>) = self.registry.all().into_iter().partition(stays);
            self.staying.store(staying.len(), Ordering::SeqCst);
            if going.is_empty() {
                return;
            }
            going.iter().for_each(|cell| cell::end(cell, wave == Wave::Killed));
            ended.await;
        }
    }

    /// Ends the threads; actors that still live are forgotten.
    pub(crate) fn shut_down(&self) {
        self.end_threads();
        self.end_rest();
    }

    fn end_threads(&self) {
        self.scheduler.stop();
        self.timers.stop();
        if let Some(outside) = self.outside.get() {
            outside.closed();
        }
    }

    fn end_rest(&self) {
        self.returns.close();
        self.letters.close();
        self.hosts.close();
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}

/// The steps in which a system ends its actors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wave {
    /// All but those that stop last.
    Most,
    All,
    /// What has not stopped by itself.
    Killed,
}

impl Drop for SystemInner {
    fn drop(&mut self) {
        // Nobody can stop it any more.
        self.end_threads();
        // Dropped plainly, a runtime waits for its threads, which is not allowed on another runtime's.
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// Waits for a future, on whatever runtime, by the clock of `tokio`.
async fn within(span: Duration, future: impl Future<Output = ()>, tokio: &tokio::runtime::Handle) -> bool {
    let (done, over) = tokio::sync::oneshot::channel();
    let alarm = tokio.spawn(async move {
        tokio::time::sleep(span).await;
        let _ = done.send(());
    });
    let in_time = tokio::select! {
        () = future => true,
        _ = over => false,
    };
    alarm.abort();
    in_time
}

//! One simulated host: its clocks, its disk, and its agent's process while that runs.

use super::{
    actors::Attempt,
    programs::{self, Programs, WorkerProgram, Workload},
    stage::{self, StageEvent},
};
use odeon_node::{
    Agent, AgentConfig, Bind, StartError, WorkerCommand,
    convention::{ConventionHandle, Lease, SimulatedDisk, SimulatedMachine},
    identity::{Belonging, DataDir},
    recovery::{RestoreRequest, recover_simulated, restore_simulated},
};
use odeon_protocol::balance::{self, Life};
use odeon_protocol::{
    Direct, Time,
    control::Refusal,
    erase::boxed,
    operator::OperatorCommand,
    planted::{self, Fault},
    simulated::{Clocks, set_clocks},
};
use odeon_transport::{quic::simulated::SimulatedNetwork, tls::NodeKey};
use parking_lot::Mutex;
use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    sync::watch,
    time::{Instant, advance, sleep_until},
};

/// The time of day at which every run begins: 2026-01-01.
const DAY: Duration = Duration::from_secs(1_767_225_600);

/// The result of an operator's command, once there is one.
pub(super) type CommandResult = Arc<Mutex<Option<Result<serde_json::Value, Refusal>>>>;

/// See the module documentation.
#[derive(Debug)]
pub(super) struct SimulatedHost {
    pub(super) number: u64,
    pub(super) address: SocketAddr,
    pub(super) disk: SimulatedDisk,
    /// The disk with the states of durable actors.
    pub(super) states: SimulatedDisk,
    /// How much too fast its clocks run, in parts per million.
    pub(super) fast: i64,
    pub(super) process: Option<SimulatedHostProcess>,
    /// Whether the agent is frozen, by `SIGSTOP` or because the machine is suspended.
    pub(super) frozen: bool,
    /// Whether the worker processes are frozen.
    pub(super) workers_frozen: bool,
    /// Whether the agent was asked to stop.
    pub(super) stops: bool,
    /// It is no member of the convention at present.
    pub(super) is_spare: bool,
    /// An operator is taking it out of the convention.
    pub(super) is_leaving: bool,
    pub(super) programs: Programs,
    pub(super) workload: Workload,
    data: PathBuf,
    /// The number of times that it has lost its disk. It gets a new key each time.
    wiped: u64,
    monotonic: Time,
    suspended: Duration,
    /// The time of day at which `CLOCK_BOOTTIME` was zero. It is the same for all hosts at first, so their times of day differ.
    booted_at: Duration,
    pub(super) has_wrong_clock: bool,
}

/// The agent's process.
#[derive(Debug)]
pub(super) struct SimulatedHostProcess {
    pub(super) agent: Arc<Agent>,
    pub(super) handle: ConventionHandle,
    pub(super) lease: watch::Receiver<Lease>,
    /// The time at which the process started, on tokio's clock and on the machine's.
    origin: (Instant, Time),
    // This field is dropped last, because the runtime's tasks refer to the other fields.
    runtime: Runtime,
}

/// The memory that an agent uses for messages in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeptMessages {
    /// Asks without a reply.
    pub(super) asks: usize,
    /// Messages that wait for names.
    pub(super) held: usize,
    /// Bytes queued for other agents.
    pub(super) bytes: usize,
}

/// Returns a host's key: an Ed25519 seed in PKCS #8, encoded as PEM.
fn key(number: u64) -> String {
    const HEAD: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let bytes: Vec<u8> = HEAD.into_iter().chain([number as u8; 32]).collect();
    let quads = bytes.chunks(3).map(|three| three.iter().fold(0, |all, byte| all << 8 | usize::from(*byte)));
    let letters = quads.flat_map(|quad| [18, 12, 6, 0].map(|shift| char::from(LETTERS[quad >> shift & 63])));
    format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", letters.collect::<String>())
}

impl SimulatedHost {
    pub(super) fn new(number: u64, data: PathBuf, fast: i64) -> Self {
        Self {
            number,
            address: SocketAddr::from(([10, 0, 0, number as u8], 7400)),
            disk: SimulatedDisk::default(),
            states: SimulatedDisk::default(),
            fast,
            process: None,
            frozen: false,
            workers_frozen: false,
            stops: false,
            is_spare: false,
            is_leaving: false,
            programs: Programs::default(),
            workload: Workload::Standard,
            data,
            wiped: 0,
            monotonic: Time::ZERO + Duration::from_secs(1000 * number),
            suspended: Duration::ZERO,
            booted_at: DAY,
            has_wrong_clock: false,
        }
    }

    /// Sets the time of day of a host that has not run yet. Hosts with the same `error_secs` then show the same time.
    pub(super) fn set_time_of_day(&mut self, error_secs: i64) {
        let time_of_day = Duration::from_secs(DAY.as_secs().saturating_add_signed(error_secs));
        self.booted_at = time_of_day.saturating_sub(self.monotonic.since(Time::ZERO));
        self.has_wrong_clock = error_secs != 0;
    }

    pub(super) fn name(&self) -> String {
        format!("h{}", self.number)
    }

    pub(super) fn key(&self) -> NodeKey {
        NodeKey::from_pem(&self.key_pem()).expect("a key")
    }

    fn key_pem(&self) -> String {
        key(self.number + 16 * self.wiped)
    }

    /// Erases the host's disks.
    pub(super) fn wipe(&mut self) {
        self.disk = SimulatedDisk::default();
        self.states = SimulatedDisk::default();
        self.wiped += 1;
        // A host that has never started has no data directory.
        let _ = std::fs::remove_dir_all(&self.data);
    }

    /// Prepares its data directory as joining does.
    pub(super) fn join(&self, belonging: Belonging) {
        // The id of its first incarnation is derived from its clock.
        self.use_fixed_clocks();
        let data = DataDir::open(&self.data, &self.name(), || Ok(self.key_pem())).expect("an own directory");
        data.update(|kept| *kept = Some(belonging)).expect("a directory that takes it");
        data.close();
    }

    /// Starts the agent.
    pub(super) fn start(&mut self, now: Time, network: &SimulatedNetwork, bootstrap: bool) -> Result<(), StartError> {
        let seed = [now.as_nanos(), self.number].map(u64::to_le_bytes).concat();
        let runtime = seeded(&seed).enable_time().start_paused(true).build().expect("a runtime");
        let mut config = AgentConfig::new(self.name(), &self.data);
        config.listen = Bind::asked(self.address);
        config.bootstrap = bootstrap;
        config.http = None;
        config.advertise = Some(self.address.to_string());
        config.workers = vec![WorkerCommand { path: "sim".into(), args: Vec::new() }];
        // The hosts differ, so that every run has actors in all tiers.
        match self.number % 3 {
            1 => config.tiers.dormant_max = 1,
            2 => config.tiers.archive_after = Duration::from_millis(700),
            _ => {}
        }
        let simulated = SimulatedMachine {
            network: network.clone(),
            disk: self.disk.clone(),
            states: self.states.clone(),
            key: self.key_pem(),
        };
        let origin = (runtime.block_on(async { Instant::now() }), self.monotonic);
        self.use_running_clocks(origin);
        let spawn = programs::spawn(&self.programs, self.workload);
        let agent = Arc::new(runtime.block_on(Agent::start_simulated(config, simulated, spawn))?);
        self.mark_log();
        let handle = agent.convention().clone();
        let lease = handle.lease();
        self.process = Some(SimulatedHostProcess { agent, handle, lease, origin, runtime });
        Ok(())
    }

    /// Makes this thread read the host's clocks, which advance while its agent runs.
    fn use_running_clocks(&self, (origin, began): (Instant, Time)) {
        let suspended = self.suspended;
        let booted_at = self.booted_at;
        set_clocks(Some(Box::new(move || {
            let monotonic = began + Instant::now().duration_since(origin);
            let boot = monotonic + suspended;
            let wall = booted_at + boot.since(Time::ZERO);
            Clocks { boot, monotonic, wall }
        })));
    }

    /// Reads the clock that leases use.
    pub(super) fn lease_clock(&self) -> Time {
        if planted::is(Fault::ClockStandsInSuspend) { self.monotonic } else { self.monotonic + self.suspended }
    }

    /// Returns whether the agent is running and not frozen.
    pub(super) fn runs(&self) -> bool {
        self.process.is_some() && !self.frozen
    }

    /// Advances the clocks without running anything. The monotonic clock of a suspended machine does not advance.
    pub(super) fn stand(&mut self, span: Duration, suspended: bool) {
        let span = self.own(span);
        if suspended {
            self.suspended += span;
        } else {
            self.monotonic = self.monotonic + span;
        }
    }

    fn own(&self, span: Duration) -> Duration {
        let nanos = span.as_nanos() as i64;
        Duration::from_nanos((nanos + nanos / 1_000_000 * self.fast) as u64)
    }

    /// Runs the agent for `span`.
    pub(super) fn run(&mut self, span: Duration) {
        self.stand(span, false);
        let Some(process) = &self.process else { return };
        let _host = tracing::info_span!("host", number = self.number).entered();
        self.use_running_clocks(process.origin);
        let began = process.origin.0;
        let until = self.monotonic.since(process.origin.1);
        process.runtime.block_on(async move {
            // After a freeze, all overdue timers fire at once.
            let late = until.saturating_sub(began.elapsed());
            if late > span * 3 {
                advance(late.saturating_sub(span)).await;
            }
            sleep_until(began + until).await;
        });
    }

    /// Makes this thread read the host's clocks, which are fixed while its workers run.
    fn use_fixed_clocks(&self) {
        let monotonic = self.monotonic;
        let suspended = self.suspended;
        let booted_at = self.booted_at;
        set_clocks(Some(Box::new(move || {
            let boot = monotonic + suspended;
            Clocks { boot, monotonic, wall: booted_at + boot.since(Time::ZERO) }
        })));
    }

    /// Runs the actors of the worker processes until all are waiting. `span` is the time since they last ran.
    pub(super) fn run_programs(&self, now: Time, span: Duration) {
        let Some(process) = &self.process else { return };
        let _host = tracing::info_span!("host", number = self.number).entered();
        self.use_fixed_clocks();
        let _runtime = process.runtime.enter();
        let number = self.number;
        self.programs.lock().retain_mut(|program| {
            stage::set_turn((number, program.pid));
            let stand = self.workers_frozen || now < program.frozen_until;
            if !self.frozen {
                program.run_beside(span, stand);
            }
            let lives = if stand { !program.is_killed() } else { program.run(now) };
            // A worker exits when it finds its link closed. The agent closes the link of a worker that does not read its large messages.
            let exits = self.workload == Workload::Traffic && !stand && program.is_disconnected();
            if lives && !exits {
                return true;
            }
            // A worker that does not stop is killed when its agent exits.
            let ends_too = self.stops || self.is_leaving || process.handle.over().borrow().is_some();
            if let Some(beside) = program.killed_after().filter(|_| !ends_too) {
                stage::saw(StageEvent::Killed { beside });
            }
            program.end();
            false
        });
    }

    /// Calls a function with the clocks and the runtime of the agent's process.
    pub(super) fn within<T>(&self, what: impl FnOnce(&ConventionHandle) -> T) -> Option<T> {
        let process = self.process.as_ref()?;
        let _host = tracing::info_span!("host", number = self.number).entered();
        self.use_running_clocks(process.origin);
        let _runtime = process.runtime.enter();
        Some(what(&process.handle))
    }

    /// Gives an attempt to one of the host's users. It returns false if none is available.
    pub(super) fn attempt(&self, user: u64, attempt: Attempt) -> bool {
        let Some(process) = self.process.as_ref().filter(|_| !self.workers_frozen) else { return false };
        self.use_fixed_clocks();
        let _runtime = process.runtime.enter();
        let programs = self.programs.lock();
        programs.first().is_some_and(|program| {
            stage::set_turn((self.number, program.pid));
            program.attempt(user, attempt)
        })
    }

    /// Returns whether the host's users are available.
    pub(super) fn has_users(&self) -> bool {
        !self.workers_frozen && self.programs.lock().first().is_some_and(WorkerProgram::has_users)
    }

    /// Returns whether an actor is running at this address on the host.
    pub(super) fn has_actor(&self, place: Direct) -> bool {
        self.within(ConventionHandle::boot) == Some(place.boot)
            && self.programs.lock().iter().any(|program| program.has_actor(place.serial))
    }

    /// Returns the ids of the worker processes.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.programs.lock().iter().map(|program| program.pid).collect()
    }

    /// Returns the counters of the worker processes.
    pub(super) fn accounts(&self) -> Vec<balance::CountedProcess> {
        self.programs.lock().iter().map(|program| program.account(Life::Running)).collect()
    }

    /// Returns the agent's pending asks, the messages that wait for names, and the bytes queued for other agents.
    pub(super) fn kept(&self) -> KeptMessages {
        let Some(agent) = self.process.as_ref().map(|process| &process.agent) else { return KeptMessages::default() };
        let kept = self.within(|handle| (agent.waiting(), handle.queued()));
        kept.map_or(KeptMessages::default(), |((asks, held), bytes)| KeptMessages { asks, held, bytes })
    }

    /// Returns the number of open flows in the worker processes.
    pub(super) fn flows(&self) -> u64 {
        self.programs.lock().iter().map(WorkerProgram::flows).sum()
    }

    /// Describes the links to other agents that have queued data.
    pub(super) fn full_links(&self) -> Vec<String> {
        let links = self.within(|handle| handle.links()).unwrap_or_default().into_iter();
        links.filter(|link| link.queued > 0).map(|link| format!("{} has {link:?}", self.name())).collect()
    }

    /// Describes the outstanding messages of the worker processes.
    pub(super) fn open_flows(&self) -> Vec<String> {
        self.programs.lock().iter().flat_map(WorkerProgram::open_flows).collect()
    }

    /// Gives the agent an operator's command, and ignores the result.
    pub(super) fn operate(&self, command: OperatorCommand) {
        if let Some(agent) = self.process.as_ref().map(|process| process.agent.clone()) {
            self.within(|_| tokio::spawn(boxed(async move { drop(agent.operate(command).await) })));
        }
    }

    /// Gives its agent an operator's command. The result appears in the returned place.
    pub(super) fn command(&self, command: OperatorCommand) -> CommandResult {
        let result = CommandResult::default();
        if let Some(agent) = self.process.as_ref().map(|process| process.agent.clone()) {
            let place = result.clone();
            self.within(|_| {
                tokio::spawn(boxed(async move {
                    let outcome = agent.operate(command).await;
                    *place.lock() = Some(outcome);
                }))
            });
        }
        result
    }

    /// Runs `odeon recover` on the stopped host. Returns whether its replica was complete.
    pub(super) fn recover(&self) -> Result<bool, String> {
        self.use_fixed_clocks();
        recover_simulated(&self.data, &self.disk, &self.states)
    }

    /// Runs `odeon restore` on the wiped host.
    pub(super) fn restore(&self, file: PathBuf) -> Result<(), String> {
        self.use_fixed_clocks();
        let request = RestoreRequest { file, data: self.data.clone(), name: self.name(), ..RestoreRequest::default() };
        let runtime = Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(restore_simulated(&request, &self.key(), &self.disk, &self.states))?;
        self.mark_log();
        Ok(())
    }

    /// Writes a file where the log would be, because a voter does not start again without one.
    fn mark_log(&self) {
        std::fs::write(self.data.join("directory.redb"), "is on the simulated disk").expect("an own directory");
    }

    /// Asks its agent to stop.
    pub(super) fn stop(&mut self) {
        if let Some(agent) = self.process.as_ref().map(|process| process.agent.clone()) {
            self.stops = true;
            self.within(|_| tokio::spawn(boxed(async move { agent.stop().await })));
        }
    }

    /// Kills the agent and its worker processes without warning.
    pub(super) fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            self.use_running_clocks(process.origin);
            let programs = std::mem::take(&mut *self.programs.lock());
            programs.iter().for_each(WorkerProgram::end);
            process.handle.abandon();
            drop(programs);
            drop(process);
        }
        self.frozen = false;
        self.workers_frozen = false;
        self.stops = false;
    }
}

/// Returns a builder for a runtime whose scheduling is determined by the seed. This needs `--cfg tokio_unstable`, which
/// this repository's Cargo configuration sets. Without it, a seed is not exactly reproducible.
fn seeded(seed: &[u8]) -> Builder {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(seed));
    #[cfg(not(tokio_unstable))]
    let _ = (&mut builder, seed);
    builder
}

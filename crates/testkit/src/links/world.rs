//! One simulation run: its hosts, pipes and directory, and the schedule of events.

use super::{
    LinksBroken, LinksReport,
    actors::{Go, Sink, Source},
    directory::{LinksDirectory, ReceiverName, ReceiverPlace},
    faults::{self, FAULTS, FaultPhase, LinksFault, PHASES},
    host::{LinksHost, LinksWorker},
    pipe::{AgentPipe, IDLE, PipeConnection, PipeItem},
    stage::{self, LinksStage},
};
use crate::{balance, random::Random, sleepers};
use odeon_node::simulation::{DOWN_MAX, RouterRequest};
use odeon_protocol::{Address, Boot, Direct, NodeId, Time, WorkerId, control::ToAgent};
use std::{
    collections::BTreeMap,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

const HOSTS: u64 = 3;
const WORKERS: u64 = 2;
/// The number of receivers with a global name. They come before the anonymous ones.
const NAMED: u32 = 3;
const RECEIVERS: u32 = 5;
/// The period in which faults are injected.
const FAULT_PERIOD: Duration = Duration::from_secs(60);
/// The time allowed for the simulation to become quiescent afterwards.
const PATIENCE: Duration = Duration::from_secs(120);
/// The minimum number of messages in a run.
const MESSAGES: u64 = 2_200;
/// How long a fault waits for its phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which a lost host's names are freed. `DEAD` is the time after which the host is declared dead.
const LEASE: Duration = Duration::from_secs(3);
const DEAD: Duration = Duration::from_secs(6);

/// A scheduled action.
#[derive(Clone, Debug)]
enum LinksAction {
    /// Injects a fault as soon as the phase occurs, and at the given time at the latest.
    Inject(LinksFault, FaultPhase, Time),
    /// The controller of this incarnation resolves a name.
    Resolve(NodeId, Boot, Arc<str>, bool),
    /// A host learns that a grant has ended.
    Unresolved(NodeId, Arc<str>, u64),
    /// A host learns that processes on another host were lost.
    BlocksLost(NodeId, NodeId, Boot, Vec<u64>),
    /// A host learns that a name was lost with its host.
    PlaceLost(NodeId, Arc<str>, Direct, u64),
    HostDead(NodeId, NodeId, Boot),
    /// The directory revokes a grant.
    Free(Arc<str>, u64),
    AddWorker(NodeId, Boot),
    /// A sender that was started at this address begins its task.
    Begin(NodeId, WorkerId, Direct, SendOrder),
    Return(NodeId),
    Quick(u32),
    Tick,
}

/// See the module documentation.
pub(super) struct LinksWorld {
    seed: u64,
    random: Random,
    now: Time,
    tokio: tokio::runtime::Runtime,
    hosts: BTreeMap<NodeId, LinksHost>,
    pipes: BTreeMap<(NodeId, NodeId), AgentPipe>,
    directory: LinksDirectory,
    actions: BTreeMap<(Time, u64), LinksAction>,
    scheduled: u64,
    boots: u64,
    /// The task of every sender. `orphans` has the remaining tasks of lost senders.
    orders: BTreeMap<u32, SendOrder>,
    orphans: Vec<SendOrder>,
    /// The final counters of the processes that have exited.
    ended: Vec<balance::CountedProcess>,
    report: LinksReport,
    story: Vec<String>,
}

impl LinksWorld {
    pub(super) fn new(seed: u64) -> Self {
        stage::with(|stage| *stage = LinksStage::default());
        sleepers::clear();
        let tokio = tokio::runtime::Builder::new_current_thread().build().expect("a runtime without drivers");
        let mut world = Self {
            seed,
            random: Random::new(seed),
            now: Time::from_nanos(1_000_000_000),
            tokio,
            hosts: BTreeMap::new(),
            pipes: BTreeMap::new(),
            directory: LinksDirectory::default(),
            actions: BTreeMap::new(),
            scheduled: 0,
            boots: 0,
            orders: BTreeMap::new(),
            orphans: Vec::new(),
            ended: Vec::new(),
            report: LinksReport::default(),
            story: Vec::new(),
        };
        sleepers::advance(world.now);
        for number in 1..=HOSTS {
            world.boots += 1;
            world.hosts.insert(NodeId(number), LinksHost::new(NodeId(number), Boot(world.boots)));
        }
        for node in world.nodes() {
            for other in world.nodes() {
                world.introduce(node, other);
                if node < other {
                    world.pipes.insert((node, other), AgentPipe { dial_at: world.now, ..AgentPipe::default() });
                }
            }
            for _ in 0..WORKERS {
                world.add_worker(node);
            }
        }
        world.create_actors();
        world
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().collect()
    }

    fn introduce(&mut self, node: NodeId, other: NodeId) {
        if node != other
            && let Some(boot) = self.hosts.get(&other).map(|host| host.boot)
            && let Some(host) = self.hosts.get_mut(&node)
        {
            host.link(other, boot);
        }
    }

    fn add_worker(&mut self, node: NodeId) -> Option<WorkerId> {
        let tokio = self.tokio.handle().clone();
        self.hosts.get_mut(&node).map(|host| host.add_worker(&tokio))
    }

    fn later(&mut self, span: Duration, action: LinksAction) {
        self.scheduled += 1;
        self.actions.insert((self.now + span, self.scheduled), action);
    }

    /// Returns a short random delay.
    fn soon(&mut self) -> Duration {
        Duration::from_micros(200 + self.random.below(8_000))
    }

    fn tell_story(&mut self, what: String) {
        self.story.push(format!("{:9.3} s  {what}", self.now.as_nanos() as f64 / 1e9 - 1.0));
    }

    /// Runs the simulation to its end, and returns the result.
    pub(super) fn run(mut self) -> Result<LinksReport, LinksBroken> {
        let begun = self.now;
        let end = self.now + FAULT_PERIOD + PATIENCE;
        while self.now < end && !self.is_over(begun) && stage::with(|stage| stage.log.faults.is_empty()) {
            let next = self.next();
            self.now = next.max(Time::from_nanos(self.now.as_nanos() + 1));
            sleepers::advance(self.now);
            self.settle();
        }
        let at_rest = self.is_quiescent();
        let faults = stage::with(|stage| {
            if stage.log.faults.is_empty() {
                stage.log.check();
            }
            std::mem::take(&mut stage.log.faults)
        });
        let faults = if faults.is_empty() && at_rest { self.unbalanced() } else { faults };
        let mut report = std::mem::take(&mut self.report);
        report.seconds = self.now.since(begun).as_secs();
        (report.messages, report.sum) = stage::with(|stage| (stage.log.messages(), stage.log.sum()));
        report.large = stage::with(|stage| stage.log.large);
        (report.handled, report.returned, report.lost) = stage::with(|stage| stage.log.ends());
        self.end();
        if !faults.is_empty() || !at_rest {
            let mut faults = faults;
            if !at_rest && faults.is_empty() {
                faults.push(format!("something is still outstanding after {} s", report.seconds));
            }
            return Err(LinksBroken { seed: self.seed, faults, story: std::mem::take(&mut self.story) });
        }
        Ok(report)
    }

    /// Frees the memory of the processes.
    fn end(&mut self) {
        let hosts = self.hosts.values_mut();
        hosts.for_each(|host| std::mem::take(&mut host.workers).values().for_each(|worker| worker.process.end()));
    }

    /// Returns whether the simulation is quiescent. No actor may be sleeping in a handler, because its mailbox may
    /// still have messages.
    fn is_quiescent(&self) -> bool {
        let rests = |host: &LinksHost| host.is_quiescent(self.now);
        sleepers::next().is_none() && self.hosts.values().all(rests) && stage::with(|stage| stage.log.is_finished())
    }

    fn is_over(&self, begun: Time) -> bool {
        self.now.since(begun) >= FAULT_PERIOD && self.actions.len() == 1 && self.is_quiescent()
    }

    /// Returns the time of the next event.
    fn next(&self) -> Time {
        let actions = self.actions.first_key_value().map(|((at, _), _)| *at);
        let hosts = self.hosts.values().filter_map(|host| host.next(self.now)).min();
        let pipes = self.pipes.values().filter_map(AgentPipe::next).min();
        let all = [actions, hosts, pipes, sleepers::next()];
        // An overdue event is waiting for a frozen process.
        let overdue = self.now + Duration::from_millis(1);
        let later = |at: Time| if at <= self.now { overdue } else { at };
        all.into_iter().flatten().map(later).min().expect("the next tick is known")
    }

    /// Processes all events that are due.
    fn settle(&mut self) {
        while let Some(entry) = self.actions.first_entry()
            && entry.key().0 <= self.now
        {
            let action = entry.remove();
            self.act(action);
        }
        let mut rounds = 0;
        let mut moved = true;
        while moved {
            moved = false;
            rounds += 1;
            assert!(rounds < 10_000, "seed {}: no rest at {:?}", self.seed, self.now);
            for node in self.nodes() {
                let now = self.now;
                moved |= self.host(node).step(now);
                self.reap_workers(node);
                self.listen(node);
            }
            self.maintain_pipes();
            moved |= self.carry();
        }
    }

    /// Processes the requests of a host's router.
    fn listen(&mut self, node: NodeId) {
        let host = self.host(node);
        let boot = host.boot;
        let wanted = host.agent.wants();
        for wanted in wanted {
            match wanted {
                RouterRequest::Name(name, starts) => {
                    let soon = self.soon();
                    self.later(soon, LinksAction::Resolve(node, boot, name, starts));
                }
                RouterRequest::Said(_, ToAgent::Started { serial }) => self.started(Direct { node, boot, serial }),
                RouterRequest::Said(_, ToAgent::Stopping { serial, .. }) => {
                    self.stopping(Direct { node, boot, serial })
                }
                RouterRequest::Said(_, ToAgent::Ended { serial, .. }) => self.ended(Direct { node, boot, serial }),
                RouterRequest::Said(..) | RouterRequest::Lost(_) => {}
            }
        }
    }

    fn started(&mut self, at: Direct) {
        let Some((key, mut name)) = self.directory.name_held_by(at) else { return };
        if let ReceiverPlace::Starting(node, worker, place) = name.place {
            name.place = ReceiverPlace::Live(node, worker, place);
            self.directory.names.insert(key, name);
        }
    }

    fn stopping(&mut self, at: Direct) {
        let Some((key, mut name)) = self.directory.name_held_by(at) else { return };
        let Some((node, worker, place)) = name.place.at() else { return };
        name.place = ReceiverPlace::Stopping(node, worker, place);
        self.host(node).agent.stopping(&key, name.epoch, place.serial);
        self.directory.names.insert(key, name);
    }

    fn ended(&mut self, at: Direct) {
        self.host(at.node).agent.stopped(at.serial);
        let Some((key, name)) = self.directory.name_held_by(at) else { return };
        let epoch = name.epoch;
        self.directory.names.insert(key.clone(), ReceiverName { place: ReceiverPlace::Dormant, ..name });
        for node in self.nodes() {
            let soon = self.soon();
            self.later(soon, LinksAction::Unresolved(node, key.clone(), epoch));
        }
    }

    /// Handles the exits of workers that a host's agent notices now.
    fn reap_workers(&mut self, node: NodeId) {
        let now = self.now;
        let host = self.host(node);
        if !host.up || host.paused_until > now {
            return;
        }
        let boot = host.boot;
        for (id, worker) in host.reap_workers() {
            let blocks = worker.blocks;
            self.note_counts((node, boot), id, &worker);
            worker.process.end();
            self.host(node).agent.say_lost(node, boot, &blocks);
            self.free_names(node, &blocks);
            for other in self.nodes().into_iter().filter(|other| *other != node) {
                let soon = self.soon();
                self.later(soon, LinksAction::BlocksLost(other, node, boot, blocks.to_vec()));
            }
            self.later(Duration::from_millis(40), LinksAction::AddWorker(node, boot));
        }
    }

    /// Frees the names that a lost worker held.
    fn free_names(&mut self, node: NodeId, blocks: &[u64]) {
        let gone = |name: &ReceiverName| {
            let at = name.place.at();
            at.is_some_and(|(at, _, place)| at == node && blocks.contains(&place.serial.block()))
        };
        let gone: Vec<_> = self
            .directory
            .names
            .iter()
            .filter(|(_, name)| gone(name))
            .map(|(key, name)| (key.clone(), name.epoch))
            .collect();
        for (key, epoch) in gone {
            self.free(&key, epoch);
            for other in self.nodes() {
                let soon = self.soon();
                self.later(soon, LinksAction::Unresolved(other, key.clone(), epoch));
            }
        }
    }
}

mod acts;
mod carrying;
mod casting;
mod counting;

use casting::SendOrder;

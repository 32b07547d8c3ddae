//! The simulated state store: its hosts, the messages between them, and their faults.

use super::{StatesBroken, StatesReport};
use crate::random::Random;
use odeon_cluster::{
    directory::{Answer, Applied, Command, Convention, Directory, Joiner, Role, Secret, Token, TokenId},
    states::{
        Cleanup, ClientAction, ClientEvent, Condition, CopyRecord, Duty, Opening, ReplicaCommand, ReplicaMark,
        ReplicaPlanner, ReplicaView, StateAnswers, StateClient, StateCopies, StateOutcome, StateRecord, StateRequest,
        StateSave, StateTable, sources_needed,
    },
};
use odeon_protocol::{Boot, ConventionId, NodeId, Time, control::Refusal};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    mem,
    sync::Arc,
    time::Duration,
};

pub(crate) const HOSTS: u64 = 5;
/// The interval of every host's periodic tasks.
const TICK: Duration = Duration::from_millis(20);
/// The period in which faults are injected. Everything must be quiescent by `REST_AFTER`.
const FAULTS_FOR: Duration = Duration::from_secs(40);
const REST_AFTER: Duration = Duration::from_secs(70);

/// The latest saves of some replicas, without tombstones.
pub(crate) type Backup = BTreeMap<Arc<str>, StateSave>;

/// The disk of a replica.
#[derive(Clone, Debug, Default)]
struct Disk {
    mark: ReplicaMark,
    records: BTreeMap<Arc<str>, StateRecord>,
}

impl StateTable for Disk {
    type Error = Infallible;

    fn record(&mut self, name: &str) -> Result<CopyRecord, Infallible> {
        Ok(self.records.get(name).map(CopyRecord::from).unwrap_or_default())
    }

    fn last(&mut self, name: &str) -> Result<Option<StateSave>, Infallible> {
        Ok(self.records.get(name).and_then(|record| record.save.clone()))
    }

    fn promise(&mut self, name: &str, epoch: u64) -> Result<(), Infallible> {
        self.records.entry(name.into()).or_default().promised = epoch;
        Ok(())
    }

    fn save(&mut self, save: &StateSave) -> Result<(), Infallible> {
        self.records.entry(save.name.clone()).or_default().save = Some(save.clone());
        Ok(())
    }
}

impl Host {
    /// Returns whether its replica answers under this number, and then whether it counts toward a quorum.
    fn admits(&self, me: NodeId, number: u64) -> Option<bool> {
        let (view, opening) = self.replica.as_ref()?;
        let serves = view.copies.number == number && self.disk.mark.serves(view, me, *opening);
        serves.then(|| self.disk.mark.counts(view, me))
    }
}

#[derive(Debug, Default)]
struct Host {
    is_up: bool,
    disk: Disk,
    client: StateClient<usize>,
    /// What its client knows of the directory.
    view: StateCopies,
    /// What its replica knows, once the directory lists this boot.
    replica: Option<(ReplicaView, Opening)>,
    /// A copy of its disk from the end of an earlier boot.
    old_disk: Option<Disk>,
    /// The number of a replica set, and the replicas that this host has read for it.
    read: (u64, BTreeSet<NodeId>),
}

#[derive(Debug)]
enum Message {
    Ask { number: u64, turn: u64, requests: Vec<StateRequest> },
    Answer { turn: u64, answer: Result<StateAnswers, String> },
    Read { number: u64 },
    Page { number: u64, records: Option<BTreeMap<Arc<str>, StateRecord>> },
}

/// Something that the users of the store observe.
#[derive(Debug)]
pub(crate) enum StoreEvent {
    /// The request with this number has ended.
    Replied(usize, Result<StateOutcome, Refusal>),
    /// This host has crashed, together with its actors.
    Crashed(usize),
}

#[derive(Debug)]
pub(crate) struct SimulatedStore {
    seed: u64,
    pub(crate) random: Random,
    pub(crate) now: Time,
    directory: Directory,
    /// The replica sets that the directory has had, oldest first.
    said: Vec<StateCopies>,
    hosts: Vec<Host>,
    /// The messages in flight, by arrival time.
    messages: BTreeMap<(Time, u64), (usize, usize, Message)>,
    sent: u64,
    /// Until when the messages from one host to another are lost.
    partitions: BTreeMap<(usize, usize), Time>,
    pub(crate) events: Vec<StoreEvent>,
    pub(crate) report: StatesReport,
    story: Vec<String>,
}

fn node(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

fn host_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn five() -> Directory {
    let joiner = |host: usize| Joiner {
        node: node(host),
        key_hash: [host as u8; 32],
        name: format!("h{host}"),
        address: format!("h{host}:7400"),
        boot: Boot(1),
        role: Role::Voter,
        witness: false,
        revision: odeon_protocol::migrate::Revision::CURRENT,
    };
    let mut directory = Directory::default();
    let convention = Convention { id: ConventionId(1), ca_cert: Vec::new() };
    directory.apply(&Command::Found { convention, ca_key: Secret(vec![1]), founder: joiner(0) });
    let token = Token { id: TokenId(1), role: Role::Voter, admin: false, expires: u64::MAX, uses: None };
    directory.apply(&Command::CreateToken { token, secret: Secret(vec![1]), now: 0 });
    for host in 1..HOSTS as usize {
        directory.apply(&Command::Admit { token: TokenId(1), joiner: joiner(host), now: 0 });
    }
    directory
}

impl SimulatedStore {
    pub(crate) fn new(seed: u64) -> Self {
        let mut store = Self {
            seed,
            random: Random::new(seed),
            now: Time::ZERO,
            directory: five(),
            said: vec![StateCopies::default()],
            hosts: (0..HOSTS).map(|_| Host { is_up: true, ..Host::default() }).collect(),
            messages: BTreeMap::new(),
            sent: 0,
            partitions: BTreeMap::new(),
            events: Vec::new(),
            report: StatesReport::default(),
            story: Vec::new(),
        };
        store.propose(Command::KeepStates { number: 0, on: Vec::new() });
        store.move_copies(&[0, 1, 2]);
        store
    }

    /// Advances the clock, delivers the messages that are due, and injects faults. Returns `false` when the run is over.
    pub(crate) fn begin_tick(&mut self) -> bool {
        let had_faults = self.has_faults();
        self.now = self.now + TICK;
        while let Some(entry) = self.messages.first_entry().filter(|entry| entry.key().0 <= self.now) {
            let (from, to, message) = entry.remove();
            self.arrive(from, to, message);
        }
        if self.has_faults() {
            self.break_something();
        } else if had_faults {
            self.story(|| "the faults end".to_owned());
            (0..HOSTS as usize).for_each(|host| self.start(host));
        }
        self.now <= Time::ZERO + REST_AFTER
    }

    /// Runs the periodic tasks of all hosts.
    pub(crate) fn end_tick(&mut self) {
        (0..HOSTS as usize).for_each(|host| self.look(host));
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.now < Time::ZERO + FAULTS_FOR
    }

    pub(crate) fn is_up(&self, host: usize) -> bool {
        self.hosts[host].is_up
    }

    pub(crate) fn replica_set(&self) -> &StateCopies {
        self.directory.state_copies()
    }

    /// Passes a request to a host's store client. `reply` identifies its [`StoreEvent::Replied`].
    pub(crate) fn ask(&mut self, host: usize, request: StateRequest, reply: usize) {
        self.tell(host, Some(ClientEvent::Ask { request, reply }));
    }

    /// Ends the run with a violated invariant.
    pub(crate) fn broken(&mut self, fault: String) -> StatesBroken {
        StatesBroken { seed: self.seed, fault, story: mem::take(&mut self.story) }
    }

    pub(crate) fn story(&mut self, line: impl FnOnce() -> String) {
        self.story.push(format!("{:?}: {}", self.now, line()));
    }

    fn propose(&mut self, command: Command) -> bool {
        let Applied { answer, delta } = self.directory.apply(&command);
        if delta.is_some() && self.said.last() != Some(self.directory.state_copies()) {
            let copies = self.directory.state_copies().clone();
            self.report.moves += u64::from(copies.next.is_empty() && !copies.now.is_empty());
            self.story(|| format!("the directory: {copies:?}"));
            self.said.push(copies);
        }
        answer == Answer::Done
    }

    /// Proposes the replica set that the leader would choose for these voters.
    fn move_copies(&mut self, voters: &[usize]) {
        let voters: BTreeSet<NodeId> = voters.iter().copied().map(node).collect();
        let command =
            ReplicaPlanner::command(&self.directory.replicas(), voters.into_iter().collect()).map(Command::Replicas);
        command.into_iter().for_each(|command| _ = self.propose(command));
    }

    /// Sends a message, which may be lost or delayed.
    fn send(&mut self, (from, to): (usize, usize), message: Message) {
        let has_faults = self.has_faults();
        let is_partitioned = self.partitions.get(&(from, to)).is_some_and(|until| self.now < *until);
        if has_faults && (is_partitioned || self.random.chance(3)) {
            return;
        }
        let millis = if has_faults && self.random.chance(5) { self.random.below(2000) } else { self.random.below(15) };
        self.sent += 1;
        self.messages.insert((self.now + Duration::from_millis(millis), self.sent), (from, to, message));
    }

    fn break_something(&mut self) {
        let host = self.random.below(HOSTS) as usize;
        match self.random.below(400) {
            0..=2 if self.hosts.iter().filter(|host| !host.is_up).count() < 2 => self.end(host),
            3..=14 => self.start(host),
            15..=16 => {
                let count = [1, 2, 3, 3, 3, 5][self.random.below(6) as usize];
                let first = self.random.below(HOSTS) as usize;
                let voters: Vec<usize> = (first..first + count).map(|host| host % HOSTS as usize).collect();
                self.move_copies(&voters);
            }
            17..=19 => self.wipe(host),
            _ => {}
        }
    }

    /// Crashes a host's process. Its pending work is lost, but its disk is kept.
    fn end(&mut self, host: usize) {
        if mem::replace(&mut self.hosts[host].is_up, false) {
            self.report.ended += 1;
            self.story(|| format!("h{host} ends"));
            self.events.push(StoreEvent::Crashed(host));
        }
    }

    /// Starts a host. Its view of the directory is only as recent as its log.
    fn start(&mut self, host: usize) {
        if !self.hosts[host].is_up {
            let age = self.random.below(4).min(self.said.len() as u64 - 1) as usize;
            let view = self.said[self.said.len() - 1 - age].clone();
            let disk = mem::take(&mut self.hosts[host].disk);
            let old_disk =
                self.hosts[host].old_disk.take().filter(|_| self.random.chance(70)).or_else(|| Some(disk.clone()));
            self.hosts[host] = Host { is_up: true, disk, view, old_disk, ..Host::default() };
            self.story(|| format!("h{host} starts"));
        }
    }

    /// A disk is lost or replaced by an old copy, if the states tolerate that.
    fn wipe(&mut self, host: usize) {
        let view = self.directory.replicas();
        let is_complete = |node: &NodeId| {
            let host = &self.hosts[host_of(*node)];
            host.admits(*node, view.copies.number) == Some(true) && host.is_up
        };
        let copies = &view.copies;
        let is_tolerated = copies.now.len() > sources_needed(copies.now.len()) && copies.next.is_empty();
        if is_tolerated && copies.now.iter().all(is_complete) && copies.now.contains(&node(host)) {
            let old_disk = self.hosts[host].old_disk.take().filter(|_| self.random.chance(50));
            self.hosts[host].disk = old_disk.unwrap_or_default();
            self.report.wiped += 1;
            self.end(host);
            self.story(|| format!("h{host} has lost its disk"));
        }
    }

    /// Passes an event to a host's store client, and carries out the client's actions.
    fn tell(&mut self, host: usize, event: Option<ClientEvent<usize>>) {
        let now = self.now;
        let Host { is_up: true, client, view, .. } = &mut self.hosts[host] else { return };
        for action in client.handle(view, now, event) {
            match action {
                ClientAction::Ask { copy, turn, number, requests } => {
                    self.send((host, host_of(copy)), Message::Ask { number, turn, requests });
                    // If no reply arrives, the agent eventually reports a timeout.
                    let answer = Err("no answer".to_owned());
                    self.sent += 1;
                    let late = (self.now + Duration::from_millis(700), self.sent);
                    self.messages.insert(late, (host_of(copy), host, Message::Answer { turn, answer }));
                }
                ClientAction::Missed { .. } => {}
                ClientAction::Want => _ = self.propose(Command::KeepStates { number: 0, on: Vec::new() }),
                ClientAction::Reply { reply, outcome } => self.events.push(StoreEvent::Replied(reply, outcome)),
            }
        }
    }

    fn arrive(&mut self, from: usize, to: usize, message: Message) {
        let host = &mut self.hosts[to];
        if !host.is_up {
            return;
        }
        match message {
            Message::Ask { number, turn, requests } => {
                let answer = match host.admits(node(to), number) {
                    None => StateAnswers::Elsewhere { number: host.view.number },
                    Some(is_whole) => {
                        let disk = &mut host.disk;
                        let replies =
                            requests.iter().map(|request| disk.answer(request).unwrap_or_else(|never| match never {}));
                        StateAnswers::Replies { is_whole, replies: replies.collect() }
                    }
                };
                self.send((to, from), Message::Answer { turn, answer: Ok(answer) });
            }
            Message::Answer { turn, answer } => {
                self.tell(to, Some(ClientEvent::Answered { copy: node(from), turn, answer }))
            }
            Message::Read { number } => {
                let is_source = host.admits(node(to), number).is_some() && host.disk.mark.condition.is_intact();
                let records = is_source.then(|| host.disk.records.clone());
                self.send((to, from), Message::Page { number, records });
            }
            Message::Page { number, records } => {
                if let (Some(records), Some(_)) = (records, host.admits(node(to), number)) {
                    for (name, record) in &records {
                        host.disk.take_over(name, record).unwrap_or_else(|never| match never {});
                    }
                    if host.read.0 != number {
                        host.read = (number, BTreeSet::new());
                    }
                    host.read.1.insert(node(from));
                }
            }
        }
    }

    /// Runs an agent's periodic tasks: it updates its view of the directory and maintains its replica.
    fn look(&mut self, at: usize) {
        if !self.hosts[at].is_up {
            return;
        }
        if self.random.chance(30) {
            let view = self.directory.replicas();
            let host = &mut self.hosts[at];
            let (mark, cleanup) = host.disk.mark.follow(&view, node(at));
            if cleanup == Cleanup::SetAside {
                host.disk.records.clear();
            }
            let first = Opening { number: view.copies.number, watermark: mark.watermark };
            // As in an agent, the files are opened when the host first is a member.
            if view.has(node(at)) || host.replica.is_some() {
                let opening = host.replica.take().map_or(first, |(_, opening)| opening);
                host.disk.mark = mark;
                host.replica = Some((view.clone(), opening));
            }
            host.view = view.copies;
        }
        if let Some((view, opening)) = self.hosts[at].replica.clone() {
            self.perform_duty(at, &view, opening);
        }
        self.tell(at, None);
    }

    fn perform_duty(&mut self, at: usize, view: &ReplicaView, opening: Opening) {
        let Host { disk, read, .. } = &mut self.hosts[at];
        let me = node(at);
        let number = view.copies.number;
        match disk.mark.duty(view, me, opening) {
            Duty::None | Duty::Wait => {}
            Duty::Propose(command) => _ = self.propose(command),
            // Waiting for sources only delays a registration, so registering at once covers more cases.
            Duty::Register(_) => {
                disk.mark.watermark += 1;
                let ReplicaMark { generation, watermark, .. } = disk.mark;
                self.propose(Command::Replicas(ReplicaCommand::Watermark { node: me, generation, watermark }));
            }
            Duty::Fill(count) if count > 0 && (read.0 != number || read.1.len() < count) => {
                let others: Vec<NodeId> = view.copies.now.iter().copied().filter(|other| *other != me).collect();
                if let Some(source) = self.random.one(&others).filter(|_| self.random.chance(20)) {
                    self.send((at, host_of(source)), Message::Read { number });
                }
            }
            Duty::Fill(_) => {
                disk.mark.condition = Condition::Complete;
                if view.copies.next.contains(&me) {
                    self.propose(view.filled(me));
                }
            }
        }
    }
}

/// Direct access to the disks and the network.
impl SimulatedStore {
    /// Lets a host reach only one replica for a while, so that its saves stay uncommitted.
    pub(crate) fn isolate(&mut self, host: usize, duration: Duration) {
        let reached = self.random.one(&self.directory.state_copies().now).map(host_of);
        let others = (0..HOSTS as usize).filter(|other| Some(*other) != reached);
        self.partitions.extend(others.map(|other| ((host, other), self.now + duration)));
        self.story(|| format!("h{host} reaches only {reached:?} for {duration:?}"));
    }

    /// Returns the save that a host's disk has of a name, however old it is.
    pub(crate) fn local(&self, host: usize, name: &str) -> Option<&StateSave> {
        self.hosts[host].disk.records.get(name)?.save.as_ref()
    }

    /// Takes a consistent cut from a random quorum, if there is one.
    pub(crate) fn cut(&mut self) -> Option<Backup> {
        let StateCopies { number, now, .. } = self.directory.state_copies();
        let is_source =
            |host: &usize| self.is_up(*host) && self.hosts[*host].admits(node(*host), *number) == Some(true);
        let mut sources = Vec::from_iter(now.iter().copied().map(host_of).filter(is_source));
        sources.sort_by_cached_key(|_| self.random.number());
        Some(self.merge(sources.get(..sources_needed(now.len()).max(1))?))
    }

    /// Returns the records that every replica would have after catching up, which includes the uncommitted saves of a minority.
    pub(crate) fn converged(&self) -> Backup {
        self.merge(&Vec::from_iter(self.replica_set().now.iter().copied().map(host_of)))
    }

    /// Merges the disks of these hosts.
    pub(crate) fn merge(&self, hosts: &[usize]) -> Backup {
        let records = hosts.iter().flat_map(|host| self.hosts[*host].disk.records.values());
        let saves = records.filter_map(|record| record.save.as_ref()).filter(|save| save.state.is_some());
        let is_latest = |save: &&StateSave| {
            hosts.iter().filter_map(|host| self.local(*host, &save.name)).all(|other| other.id <= save.id)
        };
        saves.filter(is_latest).map(|save| (save.name.clone(), save.clone())).collect()
    }

    /// Restarts all hosts with only the records of a backup.
    pub(crate) fn restore(&mut self, backup: &Backup) {
        let record =
            |save: &StateSave| (save.name.clone(), StateRecord { save: Some(save.clone()), ..StateRecord::default() });
        self.messages.clear();
        for host in 0..HOSTS as usize {
            self.end(host);
            self.hosts[host].disk.records = backup.values().map(record).collect();
            self.hosts[host].old_disk = None;
            self.start(host);
        }
    }
}

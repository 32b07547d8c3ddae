//! The simulated hosts, the messages between them, and the observed events.

use super::{StatesBroken, StatesReport};
use crate::random::Random;
use odeon_cluster::{
    directory::{Answer, Applied, Command, Convention, Directory, Joiner, Role, Secret, Token, TokenId},
    states::{
        Cleanup, ClientAction, ClientEvent, Condition, CopyRecord, Duty, Opening, ReplicaCommand, ReplicaMark,
        ReplicaPlanner, ReplicaView, SaveId, StateAnswers, StateBytes, StateClient, StateCopies, StateOutcome,
        StateRecord, StateRequest, StateSave, StateTable, sources_needed,
    },
};
use odeon_protocol::{Boot, ConventionId, NodeId, Time, level::REPLICAS_LEVEL};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    mem,
    sync::Arc,
    time::Duration,
};

const HOSTS: u64 = 5;
const NAMES: u64 = 3;
/// The interval of every host's periodic tasks.
const TICK: Duration = Duration::from_millis(20);
/// The period in which faults are injected. Everything must be quiescent by `REST_AFTER`.
const FAULTS_FOR: Duration = Duration::from_secs(40);
const REST_AFTER: Duration = Duration::from_secs(70);

/// The saves that led to a state, as the last save of each instance.
type History = BTreeMap<u64, u64>;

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

/// An actor that holds, or held, a name.
#[derive(Clone, Debug)]
struct Instance {
    name: u64,
    epoch: u64,
    host: usize,
    number: u64,
    /// `None` until the state is loaded.
    history: Option<History>,
    is_over: bool,
}

#[derive(Debug)]
enum Message {
    Ask { number: u64, turn: u64, requests: Vec<StateRequest> },
    Answer { turn: u64, answer: Result<StateAnswers, String> },
    Read { number: u64 },
    Page { number: u64, records: Option<BTreeMap<Arc<str>, StateRecord>> },
}

#[derive(Debug)]
pub(super) struct StatesWorld {
    seed: u64,
    random: Random,
    now: Time,
    directory: Directory,
    /// The replica sets that the directory has had, oldest first.
    said: Vec<StateCopies>,
    hosts: Vec<Host>,
    /// The messages in flight, by arrival time.
    messages: BTreeMap<(Time, u64), (usize, usize, Message)>,
    sent: u64,
    epoch: u64,
    instances: Vec<Instance>,
    /// The instance and the save that each client request belongs to.
    asked: Vec<(usize, Option<u64>)>,
    /// The committed saves, each as a name, an epoch and a number.
    kept: Vec<(u64, u64, u64)>,
    report: StatesReport,
    story: Vec<String>,
    fault: Option<String>,
}

fn node(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

fn host_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn name_of(name: u64) -> Arc<str> {
    format!("n{name}").into()
}

fn write(history: &History) -> StateBytes {
    let words = history.iter().flat_map(|(epoch, number)| [*epoch, *number]);
    words.flat_map(u64::to_le_bytes).collect::<Vec<u8>>().into()
}

fn read(state: &StateBytes) -> History {
    let word = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("eight bytes"));
    state.0.chunks(16).map(|pair| (word(&pair[..8]), word(&pair[8..]))).collect()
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
        level: REPLICAS_LEVEL,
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

impl StatesWorld {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            random: Random::new(seed),
            now: Time::ZERO,
            directory: five(),
            said: vec![StateCopies::default()],
            hosts: (0..HOSTS).map(|_| Host { is_up: true, ..Host::default() }).collect(),
            messages: BTreeMap::new(),
            sent: 0,
            epoch: 0,
            instances: Vec::new(),
            asked: Vec::new(),
            kept: Vec::new(),
            report: StatesReport::default(),
            story: Vec::new(),
            fault: None,
        }
    }

    pub(super) fn run(mut self) -> Result<StatesReport, StatesBroken> {
        self.propose(Command::KeepStates { number: 0, on: Vec::new() });
        self.move_copies(&[0, 1, 2]);
        let mut last: Vec<usize> = Vec::new();
        while self.fault.is_none() && self.now < Time::ZERO + REST_AFTER {
            self.now = self.now + TICK;
            while let Some(entry) = self.messages.first_entry().filter(|entry| entry.key().0 <= self.now) {
                let (from, to, message) = entry.remove();
                self.arrive(from, to, message);
            }
            if self.now < Time::ZERO + FAULTS_FOR {
                self.break_something();
                self.act();
            } else if last.is_empty() {
                self.story(|| "the faults end".to_owned());
                (0..HOSTS as usize).for_each(|host| self.start(host));
                last = (0..NAMES).map(|name| self.grant(name, 0)).collect();
            }
            (0..HOSTS as usize).for_each(|host| self.look(host));
        }
        let is_loaded = |instance: &usize| self.instances[*instance].history.is_some();
        if self.fault.is_none() && !(self.directory.state_copies().next.is_empty() && last.iter().all(is_loaded)) {
            self.fault = Some(format!("nothing comes to rest: {:?}", self.directory.state_copies()));
        }
        match self.fault {
            None => Ok(self.report),
            Some(fault) => Err(StatesBroken { seed: self.seed, fault, story: self.story }),
        }
    }

    fn story(&mut self, line: impl FnOnce() -> String) {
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
        let has_faults = self.now < Time::ZERO + FAULTS_FOR;
        if has_faults && self.random.chance(3) {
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
            self.instances
                .iter_mut()
                .filter(|instance| instance.host == host)
                .for_each(|instance| instance.is_over = true);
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

    /// Grants names to new holders, and makes current and former holders save.
    fn act(&mut self) {
        if self.random.chance(6) {
            let (name, host) = (self.random.below(NAMES), self.random.below(HOSTS) as usize);
            self.grant(name, host);
        }
        for _ in 0..3 {
            let live = |instance: &Instance| instance.history.is_some() && !instance.is_over;
            let late = self.instances.len().saturating_sub(12);
            let live: Vec<usize> = (late..self.instances.len()).filter(|at| live(&self.instances[*at])).collect();
            if let Some(at) = self.random.one(&live) {
                self.save(at);
            }
        }
    }

    fn grant(&mut self, name: u64, host: usize) -> usize {
        self.epoch += 1;
        let epoch = self.epoch;
        self.instances.push(Instance { name, epoch, host, number: 0, history: None, is_over: !self.hosts[host].is_up });
        let at = self.instances.len() - 1;
        self.story(|| format!("n{name} is granted to h{host}, epoch {epoch}"));
        self.ask(at, None, StateRequest::Load { name: name_of(name), epoch });
        at
    }

    fn save(&mut self, at: usize) {
        let Some(instance) = self.instances.get_mut(at) else { return };
        let Some(history) = &mut instance.history else { return };
        instance.number += 1;
        history.insert(instance.epoch, instance.number);
        let id = SaveId { epoch: instance.epoch, number: instance.number };
        let state = Some(write(history));
        let save = StateSave { name: name_of(instance.name), id, type_name: "t".into(), at: 0, state };
        self.ask(at, Some(id.number), StateRequest::Save(save));
    }

    fn ask(&mut self, at: usize, save: Option<u64>, request: StateRequest) {
        let host = self.instances[at].host;
        self.asked.push((at, save));
        let reply = self.asked.len() - 1;
        self.tell(host, Some(ClientEvent::Ask { request, reply }));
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
                ClientAction::Reply { reply, outcome } => {
                    let (at, save) = self.asked[reply];
                    match (outcome, save) {
                        (Ok(StateOutcome::Saved), Some(number)) => self.saved(at, number),
                        (Ok(StateOutcome::Loaded(state)), None) => self.loaded(at, state.as_ref().map(read)),
                        _ => {}
                    }
                }
            }
        }
    }

    /// Checks ST-2 for a committed save.
    fn saved(&mut self, at: usize, number: u64) {
        let Instance { name, epoch, .. } = self.instances[at];
        self.report.saves += 1;
        self.kept.push((name, epoch, number));
        let is_missed = |later: &&Instance| {
            let began = later.history.as_ref().filter(|_| later.name == name && later.epoch > epoch);
            began.is_some_and(|history| history.get(&epoch).is_none_or(|has| *has < number))
        };
        if let Some(later) = self.instances.iter().find(is_missed) {
            let later = later.epoch;
            self.fault =
                Some(format!("n{name}: save {number} of epoch {epoch} is kept, and epoch {later} began without it"));
        }
    }

    /// Checks ST-1 for a loaded state.
    fn loaded(&mut self, at: usize, history: Option<History>) {
        let Instance { name, epoch, host, .. } = self.instances[at];
        let history = history.unwrap_or_default();
        self.report.loads += 1;
        self.story(|| format!("n{name} begins on h{host}, epoch {epoch}, with {history:?}"));
        let is_missed = |(of, by, number): &&(u64, u64, u64)| {
            *of == name && *by < epoch && history.get(by).is_none_or(|has| has < number)
        };
        if let Some((_, by, number)) = self.kept.iter().find(is_missed) {
            self.fault =
                Some(format!("n{name}: epoch {epoch} began without save {number} of epoch {by}, which was kept"));
        }
        self.instances[at].history = Some(history);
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
            let (view, host) = (self.directory.replicas(), &mut self.hosts[at]);
            let (mark, cleanup) = host.disk.mark.follow(&view, node(at));
            if cleanup == Cleanup::SetAside {
                host.disk.records.clear();
            }
            let first = Opening { number: view.copies.number, watermark: mark.watermark };
            // As in an agent, the files are opened when the host first is a member.
            if view.has(node(at)) || host.replica.is_some() {
                let opening = host.replica.take().map_or(first, |(_, opening)| opening);
                (host.disk.mark, host.replica) = (mark, Some((view.clone(), opening)));
            }
            host.view = view.copies;
        }
        if let Some((view, opening)) = self.hosts[at].replica.clone() {
            self.perform_duty(at, &view, opening);
        }
        self.tell(at, None);
    }

    fn perform_duty(&mut self, at: usize, view: &ReplicaView, opening: Opening) {
        let (Host { disk, read, .. }, me, number) = (&mut self.hosts[at], node(at), view.copies.number);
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

//! One simulated host, with its lease, named actors, local view of the directory and facts.
//!
//! It behaves like an agent and uses the same state machines. It claims names, starts and stops their actors, renews its lease, and pauses
//! its actors when the lease is lost. It also takes over names, and reclaims names that the directory assigns to it but that have no
//! running actor.

use crate::{
    leader::Lead,
    message::{DirectoryMessage, Letter},
};
use odeon_cluster::{
    Directory, Load,
    anti_entropy::Facts,
    capability,
    directory::{Answer, Claim, Command, Declaration, Denied, RequestId},
    lease::{LeaseHolder, LeasePhase, RenewalAnswer, Timing},
};
use odeon_protocol::{
    Boot, Direct, NodeId, Serial, Time,
    control::{OnStop, Policy, WireCodec},
    level::FEATURE_LEVEL,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const PROPOSE_FOR: Duration = Duration::from_secs(5);
const REPEAT_AFTER: Duration = Duration::from_millis(400);
const FOLLOW_EVERY: Duration = Duration::from_millis(200);
const RECONCILE_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct DirectoryHost {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) timing: Timing,
    /// The offset of its clock from the simulation's.
    pub(crate) ahead: Duration,
    /// The time until which it is frozen, as by `SIGSTOP`.
    pub(crate) frozen: Option<Time>,
    pub(crate) copy: Directory,
    pub(crate) facts: Facts,
    pub(crate) holder: Option<LeaseHolder>,
    /// The named actors that it runs, with their epochs.
    pub(crate) actors: BTreeMap<Arc<str>, u64>,
    pub(crate) lead: Option<Lead>,
    /// The time at which the actors of a lost lease generation will have paused.
    pub(crate) rests_at: Option<Time>,
    /// The leader, as far as this host knows.
    pub(crate) leader: NodeId,
    pub(crate) out: Vec<Letter>,
    proposals: BTreeMap<u64, HostProposal>,
    next_number: u64,
    follow_at: Time,
    reconcile_at: Time,
}

#[derive(Debug)]
struct HostProposal {
    command: Command,
    first: Time,
    last: Option<Time>,
}

/// Returns the declaration of a simulated named actor.
fn declaration(name: &str) -> Declaration {
    Declaration {
        type_name: "sim.actor".into(),
        args: name.as_bytes().to_vec(),
        codec: WireCodec::Key,
        policy: Policy { on_stop: OnStop::Dormant, ..Policy::default() },
        on: None,
        parent: Direct::NONE,
    }
}

impl DirectoryHost {
    pub(crate) fn new(node: NodeId, timing: Timing, ahead: Duration) -> Self {
        let boot = Boot(1);
        let mut host = Self {
            node,
            boot,
            timing,
            ahead,
            frozen: None,
            copy: Directory::default(),
            facts: Facts::new(node, boot),
            holder: None,
            actors: BTreeMap::new(),
            lead: None,
            rests_at: None,
            leader: NodeId(1),
            out: Vec::new(),
            proposals: BTreeMap::new(),
            next_number: 1,
            follow_at: Time::ZERO,
            reconcile_at: Time::ZERO,
        };
        host.describe();
        host
    }

    /// Ends the incarnation: the host stops its actors and begins a new one. This does not affect whether it is the leader.
    fn begin_boot(&mut self) {
        let (lead, copy) = (self.lead.take(), std::mem::take(&mut self.copy));
        self.restart();
        (self.lead, self.copy) = (lead, copy);
        self.know_members();
    }

    /// Restarts the process. Only its identity survives.
    pub(crate) fn restart(&mut self) {
        let (boot, leader) = (Boot(self.boot.0 + 1), self.leader);
        *self =
            Self { boot, leader, facts: Facts::new(self.node, boot), ..Self::new(self.node, self.timing, self.ahead) };
        self.describe();
    }

    fn describe(&mut self) {
        let number = format!("number={}", self.node.0);
        let capabilities = capability::collect(capability::parse(&number)).unwrap_or_default();
        self.facts.set_capabilities(&capabilities);
        self.facts.set_types(["sim.actor".into()]);
    }

    pub(crate) fn clock(&self, now: Time) -> Time {
        now + self.ahead
    }

    /// Whether a handler of a named actor may start now.
    pub(crate) fn gate_is_open(&self, now: Time) -> bool {
        let phase = self.holder.as_ref().map(|holder| holder.phase(self.clock(now)));
        self.frozen.is_none() && phase == Some(LeasePhase::Running)
    }

    pub(crate) fn send(&mut self, to: NodeId, message: DirectoryMessage) {
        self.out.push(Letter { from: self.node, boot: self.boot, to, requester: None, message });
    }

    pub(crate) fn reply(&mut self, to: NodeId, requester: Boot, message: DirectoryMessage) {
        self.out.push(Letter { from: self.node, boot: self.boot, to, requester: Some(requester), message });
    }

    pub(crate) fn propose(&mut self, command: Command, now: Time) {
        let number = self.next_number;
        self.next_number += 1;
        self.proposals.insert(number, HostProposal { command, first: self.clock(now), last: None });
    }

    /// Claims a name, unless a claim is already pending.
    pub(crate) fn claim(&mut self, name: Arc<str>, epoch_seen: u64, now: Time) {
        let Some(generation) = self.holder.as_ref().map(LeaseHolder::generation) else { return };
        if self.claims(&name) || self.actors.contains_key(&name) {
            return;
        }
        let number = self.next_number;
        let declaration = declaration(&name);
        let holder = Direct { node: self.node, boot: self.boot, serial: Serial(number) };
        let request = RequestId { node: self.node, boot: self.boot, number };
        self.propose(
            Command::Claim(Claim { request, name, declaration: declaration.into(), holder, generation, epoch_seen }),
            now,
        );
    }

    fn claims(&self, name: &str) -> bool {
        self.proposals
            .values()
            .any(|proposal| matches!(&proposal.command, Command::Claim(claim) if &*claim.name == name))
    }

    /// Stops an actor at its own request.
    pub(crate) fn stop(&mut self, name: &Arc<str>, dormant: bool, now: Time) {
        if let Some(epoch) = self.actors.remove(name) {
            self.propose(Command::Released { name: name.clone(), epoch, dormant }, now);
        }
    }

    /// Runs the periodic tasks that are due.
    pub(crate) fn tick(&mut self, now: Time) {
        let clock = self.clock(now);
        if self.holder.is_none() && self.proposals.is_empty() {
            let (node, boot, address) = (self.node, self.boot, "sim".to_owned());
            let command = Command::BootStarted { node, boot, address, level: FEATURE_LEVEL, witness: false };
            self.propose(command, now);
        }
        self.renew(clock);
        self.repeat_proposals(clock);
        if clock >= self.follow_at {
            self.follow_at = clock + FOLLOW_EVERY;
            self.send(self.leader, DirectoryMessage::Follow { version: self.copy.version() });
        }
        if clock >= self.reconcile_at && self.gate_is_open(now) {
            self.reconcile_at = clock + RECONCILE_EVERY;
            self.reconcile(now);
        }
    }

    fn renew(&mut self, clock: Time) {
        let Some(holder) = &mut self.holder else { return };
        if holder.phase(clock) == LeasePhase::Over {
            self.actors.clear();
        }
        if self.rests_at.is_some_and(|at| clock >= at) {
            self.rests_at = None;
            self.actors.clear();
            holder.rested();
        }
        if holder.renew_at().is_some_and(|at| clock >= at) {
            let renewal = holder.renew(clock);
            self.send(self.leader, DirectoryMessage::Renew(renewal));
        }
    }

    fn repeat_proposals(&mut self, clock: Time) {
        self.proposals.retain(|_, proposal| clock < proposal.first + PROPOSE_FOR);
        let mut letters = Vec::new();
        for (number, proposal) in &mut self.proposals {
            if proposal.last.is_none_or(|last| clock >= last + REPEAT_AFTER) {
                proposal.last = Some(clock);
                letters.push(DirectoryMessage::Propose { number: *number, command: proposal.command.clone() });
            }
        }
        for message in letters {
            self.send(self.leader, message);
        }
    }

    /// Claims again the names that the directory places here but that are not running, because their worker or a reply
    /// was lost.
    fn reconcile(&mut self, now: Time) {
        let lost: Vec<(Arc<str>, u64)> = self
            .copy
            .names_of(self.node)
            .filter(|record| record.holder.is_some_and(|holder| holder.boot == self.boot))
            .filter(|record| !self.actors.contains_key(&record.name))
            .map(|record| (record.name.clone(), record.epoch))
            .collect();
        for (name, epoch) in lost {
            self.claim(name, epoch, now);
        }
        let load = Load { actors: self.actors.len() as u64, ..Load::default() };
        self.facts.set_load(load);
    }

    /// Processes a message that is not addressed to a leader. `rest_for` is the time that the host's actors need to
    /// pause.
    pub(crate) fn receive(&mut self, letter: Letter, now: Time, rest_for: Duration) {
        match letter.message {
            DirectoryMessage::Answer { number, answer } => self.answered(number, answer, now),
            DirectoryMessage::NotLeader if letter.from == self.leader => self.leader = NodeId(self.leader.0 % 3 + 1),
            DirectoryMessage::Renewed(renewed) => {
                let clock = self.clock(now);
                let Some(holder) = &mut self.holder else { return };
                match holder.answered(renewed, clock) {
                    RenewalAnswer::Lost => self.rests_at = Some(clock + rest_for),
                    RenewalAnswer::BootOver => self.begin_boot(),
                    _ => {}
                }
            }
            DirectoryMessage::Steps(steps) => {
                for step in steps {
                    // A gap is filled by the next request.
                    let _ = self.copy.follow(&step);
                }
                self.know_members();
            }
            DirectoryMessage::Snapshot(directory) if directory.version() > self.copy.version() => {
                self.copy = *directory;
                self.know_members();
            }
            DirectoryMessage::Digest(digest) => {
                let delta = self.facts.answer(&digest);
                self.reply(letter.from, letter.boot, DirectoryMessage::Facts(delta));
            }
            DirectoryMessage::Facts(delta) => {
                self.facts.take(delta);
            }
            DirectoryMessage::Adopt { name, epoch } => self.claim(name, epoch, now),
            _ => {}
        }
    }

    pub(crate) fn know_members(&mut self) {
        self.facts.set_members(self.copy.hosts().map(|member| member.node));
    }

    fn answered(&mut self, number: u64, answer: Answer, now: Time) {
        let Some(proposal) = self.proposals.remove(&number) else { return };
        match (proposal.command, answer) {
            (Command::BootStarted { .. }, Answer::Booted { generation }) if self.holder.is_none() => {
                self.holder = Some(LeaseHolder::new(self.timing, self.node, self.boot, generation));
            }
            (Command::BootStarted { .. }, Answer::Denied(Denied::BootOver { .. })) => self.begin_boot(),
            (Command::Claim(claim), Answer::Granted { epoch }) => {
                // A grant under a lost generation is void, because the name is unplaced or has another holder by now.
                let holds = self.holder.as_ref().is_some_and(|holder| holder.generation() == claim.generation);
                if holds && self.rests_at.is_none() {
                    self.actors.insert(claim.name.clone(), epoch);
                    self.propose(Command::Started { name: claim.name, epoch }, now);
                }
            }
            _ => {}
        }
    }
}

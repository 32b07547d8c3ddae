//! The invariants of the simulation, checked with a global view of all hosts.
//!
//! These must hold at every instant:
//!
//! | module | invariant |
//! |---|---|
//! | `leases` | a host runs named actors under a lease only until a voter logs the lease's end |
//! | `copies` | views of the directory with the same version are equal, and epochs increase |
//! | `given_up` | no reachable agent is declared dead |
//! | `agents` | an agent exits only if it is asked to or is declared dead |
//! | `workers` | an agent kills only unresponsive workers |
//! | `bearers` | a name's handlers run only under its newest epoch |
//! | `former` | no message from a name's former holder is accepted |
//! | `order` | a name handles each sender's messages in order |
//! | `ledger` | every message has exactly one outcome |
//! | `children` | a parent is notified once of a child's exit |
//! | `live` | a watcher is notified once and never too early, and a subscriber learns of every gap |
//! | `saved` | durable actors meet their guarantees |
//! | `memory` | the memory use of agents is bounded |
//!
//! These must hold after all faults have healed:
//!
//! | module | invariant |
//! |---|---|
//! | `agreement` | all hosts hold their leases and have the same view |
//! | `relays` | every accepted delivery finishes |
//! | `journals` | every delivery and reminder has taken effect once, and in order |
//! | `traffic` | replies are whole, and messages are reported as lost only if something was lost |
//! | `running` | every name has a running actor |

pub mod agents;
mod agreement;
mod bearers;
mod children;
mod copies;
pub mod former;
mod given_up;
pub mod journals;
mod leases;
pub mod ledger;
mod live;
mod memory;
mod order;
mod relays;
mod running;
mod saved;
mod traffic;
pub mod workers;

pub(super) use agreement::disagreement;
pub(super) use leases::may_run;
pub(super) use running::without_holder;
pub(super) use saved::Trouble;

use super::{
    actors::key_of,
    machine::SimulatedHost,
    observers::LiveEvent,
    savers::SaverEvent,
    stage::{StageEvent, StageTurn},
    traffic::TrafficEvent,
};
use bearers::Holders;
use children::ChildrenCheck;
use copies::CopiesCheck;
use former::Former;
use leases::LeasesCheck;
use ledger::LedgerCheck;
use memory::Memory;
use odeon_cluster::directory::Directory;
use odeon_protocol::{Boot, NodeId, Time};
use order::OrderCheck;
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

/// The state that the checks inspect.
#[derive(Clone, Copy)]
pub(super) struct Scene<'a> {
    pub(super) now: Time,
    pub(super) machines: &'a [SimulatedHost],
    /// Returns the length of a host's current or recent absence.
    pub(super) absence: &'a dyn Fn(usize) -> Duration,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Checks {
    leases: LeasesCheck,
    copies: CopiesCheck,
    /// The directory versions that were checked, by host, incarnation, and whether the view is the log's or the one
    /// that readers see.
    looked: BTreeMap<(u64, Boot, bool), u64>,
    bearers: Holders,
    former: Former,
    order: OrderCheck,
    pub(super) ledger: LedgerCheck,
    pub(super) children: ChildrenCheck,
    pub(super) live: live::LiveCheck,
    memory: Memory,
    pub(super) saved: saved::SavedCheck,
    pub(super) journals: journals::JournalsCheck,
    pub(super) relays: relays::RelaysCheck,
    pub(super) traffic: traffic::TrafficCheck,
    pub(super) granted: u64,
    pub(super) leases_lost: u64,
    pub(super) boots_over: u64,
    pub(super) sum: u64,
}

fn hashed(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}

impl Checks {
    /// Adds an observation to the checksum of the run.
    pub(super) fn note(&mut self, what: impl Hash) {
        self.sum = hashed((self.sum, what));
    }

    /// Lets the agents track asks that are repeated for as long as necessary, as those of a watch are.
    pub(super) fn allow_repeated_asks(&mut self, count: usize) {
        (0..count).for_each(|_| self.memory.watch_began());
    }

    /// Checks an event of an actor. `start` returns the current incarnation of a host.
    pub(super) fn saw(
        &mut self,
        (turn, seen): &(StageTurn, StageEvent),
        now: Time,
        start: impl FnOnce(u64) -> Result<(NodeId, Boot), &'static str>,
    ) -> Result<(), String> {
        self.note((turn, seen));
        tracing::debug!(?turn, ?seen, "seen");
        let (host, process) = *turn;
        match seen {
            StageEvent::Handles { holding, instance, begins } => {
                self.bearers.handles((*holding, *instance), start(host)?)?;
                if let Some((id, by)) = *begins {
                    self.order.handled(id, (holding.name, by))?;
                    self.former.accepted(id)?;
                    self.ledger.handled(id)?;
                }
            }
            StageEvent::Saver(_, SaverEvent::Asked) => self.memory.sent(true, now),
            StageEvent::Saver(key, event) => {
                self.saved.saw(*key, event, now).map_err(|why| format!("saver {key} {why}"))?
            }
            StageEvent::Journal(key, event) => {
                // Each step of a workflow can cause an ask, and a restart repeats those that are open.
                self.memory.sent(true, now);
                self.journals.saw(*key, event);
            }
            StageEvent::Relay(event) => self.relays.saw(event),
            StageEvent::Live(event) => {
                match event {
                    LiveEvent::Watches { .. } => self.memory.watch_began(),
                    LiveEvent::Terminated { .. } => self.memory.watch_ended(now),
                    _ => {}
                }
                self.live.saw(event, process)?;
            }
            StageEvent::Traffic(event) => {
                if let TrafficEvent::Receives { id, by, key, .. } = *event {
                    self.ledger.handled(id)?;
                    self.order.handled(id, (key, by))?;
                }
                self.traffic.saw(event, process)?;
            }
            StageEvent::Takes(id) => self.ledger.handled(*id)?,
            StageEvent::Answers { id, holding } => {
                if self.ledger.sent_by(*id) != Some(process) {
                    self.former.sends(*id, host, *holding);
                }
            }
            StageEvent::Tells { id, by, to, holding } => {
                self.memory.sent(false, now);
                self.ledger.tells(*id, process, ((*by, *to), holding.is_some()));
                if let Some(holding) = holding
                    && !self.bearers.is_at(*to, start(host)?)
                {
                    self.former.sends(*id, host, *holding);
                }
            }
            StageEvent::Asks(id) => {
                self.memory.sent(true, now);
                self.ledger.asks(*id, process);
            }
            StageEvent::Answered { id, failed } => {
                if failed.is_none() {
                    self.former.accepted(*id)?;
                }
                self.ledger.ended(*id, failed.as_ref())?;
            }
            StageEvent::Accepted { id, at } => self.ledger.accepted(*id, *at),
            StageEvent::Returned { id, why } => self.ledger.returned(*id, why)?,
            StageEvent::Lost { by, to, count, since } => self.ledger.lost((*by, *to), (*count, *since))?,
            StageEvent::Wanted(number) => self.ledger.wanted(*number, process),
            StageEvent::Done(number) => self.ledger.done(*number),
            StageEvent::Born(child) => self.children.born(child, process),
            StageEvent::Ended(child) => self.children.ended(child, process)?,
            StageEvent::Killed { beside } => workers::killed(*turn, *beside)?,
        }
        Ok(())
    }

    /// Records that a host's agent is about to run and to accept its worker's messages.
    pub(super) fn agent_runs(&mut self, host: u64) {
        let bearers = &self.bearers;
        self.former.taken(host, |name| bearers.epoch(name));
    }

    /// Records the grants that a view of the directory shows.
    fn record_grants(&mut self, names: Vec<(u64, bearers::HolderGrant)>) {
        for (name, grant) in names {
            if self.bearers.granted(name, grant) {
                self.granted += 1;
                self.note((name, grant.epoch, grant.node));
            }
        }
    }

    /// Checks the invariants that must hold at every instant.
    pub(super) fn check(&mut self, scene: &Scene<'_>) -> Result<(), String> {
        let machines = scene.machines;
        for index in 0..machines.len() {
            self.check_view(scene, index, true)?;
            self.check_view(scene, index, false)?;
        }
        self.memory.check(machines, scene.now)?;
        self.leases.check(machines)
    }

    fn check_view(&mut self, scene: &Scene<'_>, index: usize, is_log: bool) -> Result<(), String> {
        let Scene { now, machines, .. } = *scene;
        let machine = &machines[index];
        let Some(process) = machine.process.as_ref().filter(|_| machine.runs()) else { return Ok(()) };
        let before = self.looked.entry((machine.number, process.handle.boot(), is_log)).or_default();
        let check = |directory: &Directory| {
            let version = directory.version();
            if version == *before {
                return (version, 0, 0, Vec::new(), Vec::new());
            }
            let of =
                |member: &odeon_cluster::directory::Member| (member.node, member.boot, member.generation, member.dead);
            let members: Vec<_> = directory.members().map(of).collect();
            let names = directory.names().map(|name| (&name.name, name.state, name.holder, name.epoch));
            let content = hashed((&members, names.collect::<Vec<_>>(), directory.epoch()));
            let granted = directory.names().filter_map(|name| {
                let holder = name.holder?;
                Some((
                    key_of(&name.name),
                    bearers::HolderGrant { epoch: name.epoch, node: holder.node, boot: holder.boot },
                ))
            });
            let granted = granted.collect();
            (version, directory.epoch(), content, members, granted)
        };
        let found = if is_log { process.handle.logged(check) } else { process.handle.directory(check) };
        let (version, epoch, content, members, granted) = found;
        if version == *before {
            return Ok(());
        }
        if version < *before {
            return Err(format!("the copy of {} went from version {before} to {version}", machine.name()));
        }
        *before = version;
        self.record_grants(granted);
        self.note((now.as_nanos(), index, version, content));
        for (node, boot, generation, dead) in members {
            let (lost, is_given_up) = self.leases.logged(node, boot, generation, dead);
            self.leases_lost += lost;
            if is_given_up {
                self.boots_over += 1;
                given_up::check(scene, node, boot)?;
            }
        }
        self.copies.check(version, epoch, content, &machine.name())
    }
}

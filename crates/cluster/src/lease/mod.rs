//! Leases, which determine how long a host may run named actors and when their names may be granted to another host.
//!
//! The holder measures its lease from the time when it *sent* the last confirmed renewal. The leader measures from the time when a renewal
//! *arrived*. The holder starts earlier and uses shorter durations. By the time a name is granted again, the old holder's actors have
//! therefore been paused, or killed if they did not pause. The two clocks are never compared with each other.
//!
//! ```text
//! holder   sent ───────────────── pause ──── kill
//! leader      arrived ───────────────────────────── lease ─ re-grant
//! ```
//!
//! Leases exist only in the leader's memory. A new leader therefore treats every lease as renewed at the time of its election.
//!
//! The leader acknowledges a renewal only after a quorum has confirmed its leadership in a round that began after the renewal arrived.
//! Otherwise a leader that was deposed without knowing it could extend a lease that its successor has let expire.

use crate::directory::{Command, Directory, Standing};
use odeon_protocol::{
    Boot, NodeId, Time,
    limits::HOSTS_MAX,
    peer::{Renewal, Renewed},
    planted::{self, Fault},
};
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    time::Duration,
};

/// The durations that the lease guarantee depends on. A test checks their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The shortest wait for a heartbeat before an election, after openraft has waited for the longest once.
    pub election_min: Duration,
    /// The longest such wait.
    pub election_max: Duration,
    /// The interval between a holder's renewals.
    pub renew: Duration,
    /// The time from sending the last confirmed renewal until named actors pause.
    pub pause: Duration,
    /// The time from the same point until workers whose named actors have not paused are killed.
    pub kill: Duration,
    /// The duration of the lease itself.
    pub lease: Duration,
    /// The time from the last renewal's arrival, or from the election, until names are granted again.
    pub regrant: Duration,
    /// The time from the last renewal's arrival, or from the election, until the incarnation is declared dead.
    pub dead: Duration,
}

/// The durations that every cluster uses.
pub const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(300),
    election_max: Duration::from_millis(400),
    renew: Duration::from_millis(250),
    pause: Duration::from_millis(2000),
    kill: Duration::from_millis(2400),
    lease: Duration::from_millis(2700),
    regrant: Duration::from_millis(2750),
    dead: Duration::from_secs(30),
};

/// The maximum number of renewals that wait for a round.
const WAITING_MAX: usize = 4 * HOSTS_MAX;
/// The maximum number of renewals that a holder has in flight.
const SENT_MAX: usize = 64;

/// The leader's table of leases.
#[derive(Clone, Debug)]
pub struct LeaseTable {
    timing: Timing,
    elected: Time,
    entries: BTreeMap<NodeId, LeaseEntry>,
    waiting: Vec<Renewal>,
    in_round: Option<Vec<Renewal>>,
}

#[derive(Clone, Copy, Debug)]
struct LeaseEntry {
    boot: Boot,
    generation: u64,
    /// When this generation was first seen here.
    since: Time,
    /// When this incarnation's last renewal arrived. Before the first one, the time of the election or when it was first seen.
    renewed: Time,
    /// Since when this incarnation's renewals have arrived without a gap. `None` before the first one.
    steady: Option<Time>,
    /// Whether this generation is ending. If so, it is no longer renewed.
    lost: LeaseEnding,
    /// Whether this incarnation is ending.
    dead: LeaseEnding,
}

/// The progress of ending a lease or an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LeaseEnding {
    No,
    /// The end has not been proposed yet.
    Due,
    /// The proposal may be committed at any time from now on, however long the log takes.
    Proposed,
}

impl LeaseEntry {
    fn ends(&self) -> bool {
        self.lost != LeaseEnding::No || self.dead != LeaseEnding::No
    }
}

/// How an incoming renewal is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrived {
    /// It is answered when a round ends.
    Waits,
    /// Send this reply at once.
    Answer(Renewed),
    /// Send no reply. The holder retries.
    Dropped,
}

impl LeaseTable {
    /// The table of a leader elected at `elected`, with its directory up to date.
    #[must_use]
    pub fn new(timing: Timing, elected: Time) -> Self {
        Self { timing, elected, entries: BTreeMap::new(), waiting: Vec::new(), in_round: None }
    }

    /// Handles an incoming renewal.
    pub fn arrived(&mut self, renewal: Renewal, directory: &Directory, now: Time) -> Arrived {
        let Some(member) = directory.member(renewal.node).filter(|member| member.standing == Standing::In) else {
            return Arrived::Answer(Renewed::NotMember);
        };
        if renewal.boot < member.boot || (renewal.boot == member.boot && member.dead) {
            return Arrived::Answer(Renewed::BootOver);
        }
        let gap = self.timing.pause;
        let entry = self.entry(renewal.node, member.boot, member.generation, now);
        if renewal.boot > member.boot {
            return Arrived::Dropped;
        }
        // The incarnation is alive, whatever its generation.
        entry.steady = entry.steady.filter(|_| now.since(entry.renewed) < gap).or(Some(now));
        entry.renewed = now;
        if renewal.generation < member.generation {
            return Arrived::Answer(Renewed::Lost { generation: member.generation });
        }
        if renewal.generation > member.generation || entry.ends() || self.waiting.len() >= WAITING_MAX {
            return Arrived::Dropped;
        }
        self.waiting.push(renewal);
        Arrived::Waits
    }

    /// Starts a round for the waiting renewals, unless one is in flight. If it returns `true`, ask a quorum and then call
    /// [`LeaseTable::end_round`].
    pub fn begin_round(&mut self) -> bool {
        if self.in_round.is_some() || self.waiting.is_empty() {
            return false;
        }
        self.in_round = Some(mem::take(&mut self.waiting));
        true
    }

    /// Ends the round, and returns the renewals to answer with [`Renewed::Held`]. Returns none if the quorum was not reached.
    pub fn end_round(&mut self, confirmed: bool) -> Vec<Renewal> {
        let round = self.in_round.take().unwrap_or_default();
        if !confirmed {
            return Vec::new();
        }
        let holds = |renewal: &Renewal| {
            self.entries.get(&renewal.node).is_some_and(|entry| {
                entry.boot == renewal.boot && entry.generation == renewal.generation && !entry.ends()
            })
        };
        round.into_iter().filter(holds).collect()
    }

    /// Returns the commands to propose now. From here on, a lost generation is no longer renewed.
    ///
    /// Each call repeats the proposals until the name directory shows them, because a proposal can be lost. A renewal that arrives
    /// meanwhile does not withdraw them.
    pub fn expired(&mut self, directory: &Directory, now: Time) -> Vec<Command> {
        let Timing { pause, regrant, dead, .. } = self.timing;
        let regrant = if planted::is(Fault::RegrantBeforePause) { pause * 3 / 5 } else { regrant };
        let mut commands = Vec::new();
        self.entries.retain(|node, _| directory.member(*node).is_some());
        for member in directory.members().filter(|member| !member.dead && member.role.is_host()) {
            let node = member.node;
            let entry = self.entry(node, member.boot, member.generation, now);
            let lapsed = now >= entry.renewed.max(entry.since) + regrant;
            if lapsed && directory.names_held(node) > 0 {
                entry.lost = entry.lost.max(LeaseEnding::Due);
            }
            if now >= entry.renewed + dead || (lapsed && member.standing == Standing::Evicted) {
                entry.dead = entry.dead.max(LeaseEnding::Due);
            }
            if entry.lost != LeaseEnding::No {
                commands.push(Command::LeaseLost { node, generation: member.generation });
            }
            if entry.dead != LeaseEnding::No {
                commands.push(Command::HostDead { node, boot: member.boot });
            }
        }
        commands
    }

    /// Records that these commands are about to be proposed.
    pub fn proposed(&mut self, commands: &[Command]) {
        for command in commands {
            match command {
                Command::LeaseLost { node, generation } => {
                    if let Some(entry) = self.entries.get_mut(node).filter(|entry| entry.generation == *generation) {
                        entry.lost = LeaseEnding::Proposed;
                    }
                }
                Command::HostDead { node, boot } => {
                    if let Some(entry) = self.entries.get_mut(node).filter(|entry| entry.boot == *boot) {
                        entry.dead = LeaseEnding::Proposed;
                    }
                }
                _ => {}
            }
        }
    }

    /// Resets the table after this leader itself was stalled. Every member counts as renewed now, as after an election, and endings that
    /// were only due are cancelled. Proposed endings remain, because they may still be committed.
    pub fn begin_anew(&mut self, now: Time) {
        self.elected = now;
        self.in_round = None;
        self.waiting.clear();
        for entry in self.entries.values_mut() {
            entry.since = now;
            entry.renewed = now;
            entry.steady = None;
            for ending in [&mut entry.lost, &mut entry.dead] {
                if *ending == LeaseEnding::Due {
                    *ending = LeaseEnding::No;
                }
            }
        }
    }

    /// How long ago a member's last renewal arrived, as far as this leader knows.
    #[must_use]
    pub fn silent_for(&self, node: NodeId, now: Time) -> Duration {
        now.since(self.entries.get(&node).map_or(self.elected, |entry| entry.renewed))
    }

    /// Returns how long a member's incarnation has renewed without a gap, or `None` if this leader has not heard from it yet.
    #[must_use]
    pub fn heard_for(&self, node: NodeId, now: Time) -> Option<Duration> {
        self.entries.get(&node)?.steady.map(|steady| now.since(steady))
    }

    fn entry(&mut self, node: NodeId, boot: Boot, generation: u64, now: Time) -> &mut LeaseEntry {
        // A member that is first seen soon after the election may hold a lease from the previous leader.
        let since = if planted::is(Fault::LeadWithoutWaiting) { now - self.timing.regrant } else { now };
        let lost = LeaseEnding::No;
        let dead = LeaseEnding::No;
        let fresh = LeaseEntry { boot, generation, since, renewed: since, steady: None, lost, dead };
        let entry = self.entries.entry(node).or_insert(fresh);
        if entry.boot != boot {
            *entry = fresh;
        } else if entry.generation != generation {
            *entry = LeaseEntry { generation, since: now, lost: LeaseEnding::No, ..*entry };
        }
        entry
    }
}

/// The holder's side of a lease. Each incarnation of an agent has one.
#[derive(Clone, Debug)]
pub struct LeaseHolder {
    timing: Timing,
    node: NodeId,
    boot: Boot,
    generation: u64,
    next: u64,
    last_sent: Option<Time>,
    sent: VecDeque<(u64, Time)>,
    /// When the newest confirmed renewal was sent.
    held_from: Option<Time>,
    /// The time since which named actors must be paused, and the generation to continue with once they are.
    lost: Option<(Time, u64)>,
}

/// Whether named actors may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeasePhase {
    /// Named actors may run.
    Running,
    /// No handler of a named actor may start, and no message to or from one is forwarded.
    Paused,
    /// Workers that have not paused their named actors are killed.
    Over,
}

/// The meaning of a reply to a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalAnswer {
    /// The lease is valid until the times that [`LeaseHolder::pause_at`] and [`LeaseHolder::kill_at`] return.
    Extended,
    /// The reply changes nothing.
    Nothing,
    /// The names are lost. Halt every named actor, then call [`LeaseHolder::rested`].
    Lost,
    /// Stop every worker and start a new incarnation.
    BootOver,
    /// This host is no longer a member.
    NotMember,
}

impl LeaseHolder {
    /// A holder without a lease yet.
    #[must_use]
    pub fn new(timing: Timing, node: NodeId, boot: Boot, generation: u64) -> Self {
        Self {
            timing,
            node,
            boot,
            generation,
            next: 1,
            last_sent: None,
            sent: VecDeque::new(),
            held_from: None,
            lost: None,
        }
    }

    /// Returns the generation that claims must carry.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns when the next renewal is due, or `None` while named actors of a lost generation are still running.
    #[must_use]
    pub fn renew_at(&self) -> Option<Time> {
        if self.lost.is_some() {
            return None;
        }
        Some(self.last_sent.map_or(Time::ZERO, |sent| sent + self.timing.renew))
    }

    /// Creates a renewal. It must not be sent before `now`.
    pub fn renew(&mut self, now: Time) -> Renewal {
        let number = self.next;
        self.next += 1;
        self.last_sent = Some(now);
        self.sent.push_back((number, now));
        if self.sent.len() > SENT_MAX {
            self.sent.pop_front();
        }
        Renewal { node: self.node, boot: self.boot, generation: self.generation, number }
    }

    /// Handles the leader's reply.
    pub fn answered(&mut self, answer: Renewed, now: Time) -> RenewalAnswer {
        match answer {
            Renewed::Held { number } => {
                let Some(&(_, sent)) = self.sent.iter().find(|(known, _)| *known == number) else {
                    return RenewalAnswer::Nothing;
                };
                self.sent.retain(|(known, _)| *known > number);
                if self.lost.is_some() || self.held_from.is_some_and(|held| held >= sent) {
                    return RenewalAnswer::Nothing;
                }
                self.held_from = Some(sent);
                RenewalAnswer::Extended
            }
            Renewed::Lost { generation } if generation <= self.generation => RenewalAnswer::Nothing,
            Renewed::Lost { generation } => {
                self.lose(generation, now);
                RenewalAnswer::Lost
            }
            Renewed::BootOver => RenewalAnswer::BootOver,
            _ => RenewalAnswer::NotMember,
        }
    }

    /// Handles a newer generation in the local view of the name directory. This has the same effect as a [`Renewed::Lost`] reply.
    pub fn lose(&mut self, generation: u64, now: Time) {
        if generation > self.generation {
            let since = self.lost.map_or(now, |(since, _)| since);
            self.lost = Some((since, generation));
        }
    }

    /// Continues under the new generation, without a lease yet. Call this once every named actor of the lost one is halted or killed.
    pub fn rested(&mut self) {
        if let Some((_, generation)) = self.lost.take() {
            self.generation = generation;
            self.held_from = None;
            self.last_sent = None;
            // A reply to a renewal of the old generation must not extend the new one.
            self.sent.clear();
        }
    }

    /// Returns the time from which no handler of a named actor may start, or [`Time::ZERO`] without a lease.
    #[must_use]
    pub fn pause_at(&self) -> Time {
        match (self.lost, self.held_from) {
            (Some((since, _)), Some(held)) => since.min(held + self.timing.pause),
            (None, Some(held)) => held + self.timing.pause,
            (_, None) => Time::ZERO,
        }
    }

    /// Returns the time from which workers that have not paused their named actors are killed, or [`Time::ZERO`] without a lease.
    #[must_use]
    pub fn kill_at(&self) -> Time {
        match self.held_from {
            Some(_) => self.pause_at() + (self.timing.kill - self.timing.pause),
            None => Time::ZERO,
        }
    }

    /// Returns the current phase.
    #[must_use]
    pub fn phase(&self, now: Time) -> LeasePhase {
        if now < self.pause_at() {
            LeasePhase::Running
        } else if now < self.kill_at() {
            LeasePhase::Paused
        } else {
            LeasePhase::Over
        }
    }
}

#[cfg(test)]
mod tests;

//! Failure detection with SWIM (Das, Gupta, Motivala, 2002), implemented by `foca`. This module has no I/O and reads no clock.
//!
//! The driver passes in datagrams and the current time, sends the datagrams that [`Gossip::take_datagrams`] returns, and calls
//! [`Gossip::tick`] at the time given by [`Gossip::due`]. This module manages the timers.
//!
//! Membership comes only from the directory ([`Gossip::set_members`]). A datagram from or about a non-member is dropped and counted, and
//! piggybacked updates about non-members are ignored. The result is only a hint. It never causes anything to be freed, moved or evicted.
//!
//! `foca` waits a fixed time before it declares a suspect dead. If this agent itself was stalled, all other hosts would appear dead. When
//! the timers fire late, the pending verdicts are therefore postponed by the same amount.

mod misses;
mod redirect;

use crate::{anti_entropy::Hint, host::Liveness};
use foca::{
    Codec, Config, Foca, Header, Identity, Incarnation, Member, Message, NoCustomBroadcast, Notification,
    PostcardCodec, Runtime, State, Timer,
};
use misses::MissedProbes;
use odeon_protocol::{Boot, NodeId, Time, control, erase::CollectTree};
use rand::{SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt, mem,
    num::{NonZeroU32, NonZeroUsize},
    ops::Bound,
    time::Duration,
};

/// The maximum size of a SWIM datagram. It leaves one byte for the kind of [`Datagram`].
const SWIM_BYTES_MAX: usize = 1150;
/// If timers fire later than this, this agent was stalled.
const LATE: Duration = Duration::from_millis(500);
/// The time from a suspicion until the suspect is marked down.
const VERDICT: Duration = Duration::from_secs(4);
/// The host that raised a suspicion gives the verdict. It first probes the suspect directly, because the refutation may have been lost.
/// Other hosts probe once the verdict is overdue, because the refutation does not reach every host.
const ASKED_AFTER: Duration = Duration::from_secs(1);
const ASKED_BY_OTHERS_AFTER: Duration = Duration::from_secs(5);
const ASKED_EVERY: Duration = Duration::from_millis(300);
/// A suspect that has not replied within this time is marked down.
const FORGOTTEN: Duration = Duration::from_secs(10);
/// While no host is known to be alive, this agent calls `CALLED` hosts at this interval.
const CALL: Duration = Duration::from_secs(1);
const CALLED: usize = 16;
/// Smaller clusters retransmit updates as often as a cluster of this size.
const HOSTS_MIN: usize = 10;

const KIND_SWIM: u8 = 0;
const KIND_HINT: u8 = 1;

/// A gossip datagram between agents. Its first byte gives the kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Datagram {
    /// For [`Gossip::received`].
    Swim(Vec<u8>),
    /// For [`crate::anti_entropy::Facts::wants`].
    Hint(Hint),
}

impl Datagram {
    /// The bytes to send.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (kind, body) = match self {
            Self::Swim(body) => (KIND_SWIM, body.clone()),
            Self::Hint(hint) => (KIND_HINT, control::encode(hint)),
        };
        [&[kind], &body[..]].concat()
    }

    /// Decodes a received datagram. Returns `None` if it is invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (&KIND_SWIM, body) => Some(Self::Swim(body.to_vec())),
            (&KIND_HINT, body) => control::decode(body).ok().map(Self::Hint),
            _ => None,
        }
    }
}

/// A host's identity in gossip. The host increases `refutation` when it learns that others consider it dead. Only gossip uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Id {
    node: NodeId,
    boot: Boot,
    refutation: u32,
}

impl Identity for Id {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        Some(Self { refutation: self.refutation.wrapping_add(1), ..*self })
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.boot, self.refutation) > (adversary.boot, adversary.refutation)
    }
}

/// One agent's part in the gossip.
pub struct Gossip {
    me: Id,
    foca: Foca<Id, PostcardCodec, StdRng, NoCustomBroadcast>,
    members: BTreeMap<NodeId, Boot>,
    out: Out,
    timers: BTreeMap<(Time, u64), Timer<Id>>,
    timer_count: u64,
    /// When the next hosts are called, and the last host that the previous round called.
    call_at: Option<Time>,
    called: Option<NodeId>,
    /// The suspects, keyed by identity and SWIM incarnation number.
    suspects: BTreeMap<(Id, Incarnation), Suspicion>,
    misses: MissedProbes,
    dropped: u64,
}

impl fmt::Debug for Gossip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gossip").field("me", &self.me).field("members", &self.members).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    since: Time,
    /// When the suspect is asked next.
    ask_at: Time,
}

/// Why a datagram was dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GossipError {
    /// It is not a valid gossip datagram.
    #[error("cannot decode a gossip datagram: {0}")]
    Decode(String),
    /// It refers to a node that is not a member.
    #[error("a gossip datagram refers to node {0}, which is not a cluster member")]
    Stranger(NodeId),
}

/// The actions that `foca` requests during one call.
#[derive(Default)]
struct Out {
    datagrams: Vec<(NodeId, Vec<u8>)>,
    timers: Vec<(Timer<Id>, Duration)>,
    suspicions: u64,
    found_down: u64,
    /// Whether `foca` is idle, because all hosts seem down or because no other host knows its new identity.
    idle: bool,
}

impl Runtime<Id> for &mut Out {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        self.found_down += u64::from(matches!(notification, Notification::Rejoin(_)));
        match notification {
            Notification::Idle | Notification::Rejoin(_) => self.idle = true,
            Notification::Active => self.idle = false,
            _ => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.datagrams.push((to.node, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Id>, after: Duration) {
        // `foca` sets this timer whenever one of this agent's probes fails.
        self.suspicions += u64::from(matches!(event, Timer::ChangeSuspectToDown { .. }));
        self.timers.push((event, after));
    }
}

impl Gossip {
    /// Creates the state with no known members. `seed` is any random number.
    #[must_use]
    pub fn new(me: NodeId, boot: Boot, seed: u64) -> Self {
        let me = Id { node: me, boot, refutation: 0 };
        Self {
            me,
            foca: Foca::new(me, config(HOSTS_MIN), StdRng::seed_from_u64(seed), PostcardCodec),
            members: BTreeMap::new(),
            out: Out::default(),
            timers: BTreeMap::new(),
            timer_count: 0,
            call_at: None,
            called: None,
            suspects: BTreeMap::new(),
            misses: MissedProbes::default(),
            dropped: 0,
        }
    }

    /// Sets the members and their latest incarnations. The list may include this agent.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = (NodeId, Boot)>, now: Time) {
        let members: BTreeMap<NodeId, Boot> =
            members.into_iter().filter(|(node, _)| *node != self.me.node).collect_tree();
        let mut updates: Vec<Member<Id>> = Vec::new();
        for (&node, &boot) in &members {
            if self.members.get(&node) != Some(&boot) {
                updates.push(Member::alive(Id { node, boot, refutation: 0 }));
            }
        }
        let gone = self.foca.iter_membership_state().filter(|member| !members.contains_key(&member.id().node));
        let gone: Vec<Id> = gone.map(|member| *member.id()).collect();
        updates.extend(gone.iter().copied().map(Member::down));
        self.members = members;
        if !updates.is_empty() {
            // Only encoding an identity could fail here, and an identity always fits.
            let _ = self.foca.apply_many(updates.into_iter(), false, &mut self.out);
            // This cannot fail either, because no immutable setting changes.
            let _ = self.foca.set_config(config(self.members.len() + 1));
        }
        for id in gone {
            // Otherwise `foca` would keep calling this host instead of hosts that may return.
            let _ = self.foca.handle_timer(Timer::RemoveDown(id), &mut self.out);
        }
        self.keep_timers(now);
    }

    /// Handles a received datagram.
    ///
    /// # Errors
    /// Returns the reason if the datagram was dropped.
    pub fn received(&mut self, data: &[u8], now: Time) -> Result<(), GossipError> {
        let taken = self.without_strangers(data).and_then(|data| {
            let handled = self.foca.handle_data(&data, &mut self.out);
            handled.map_err(|error| GossipError::Decode(error.to_string()))
        });
        self.dropped += u64::from(taken.is_err());
        self.keep_timers(now);
        taken
    }

    /// Checks that a datagram is between members, and strips its updates about non-members. The sender's view of the name directory may be
    /// newer.
    fn without_strangers(&self, data: &[u8]) -> Result<Vec<u8>, GossipError> {
        let decode = |error: &dyn fmt::Display| GossipError::Decode(error.to_string());
        if data.len() > SWIM_BYTES_MAX {
            return Err(decode(&"it is too long"));
        }
        let mut rest = data;
        let header = PostcardCodec.decode_header(&mut rest).map_err(|error| decode(&error))?;
        self.check_node(&header.src)?;
        if let Message::PingReq { target: of, .. }
        | Message::IndirectPing { origin: of, .. }
        | Message::IndirectAck { target: of, .. }
        | Message::ForwardedAck { origin: of, .. } = &header.message
        {
            self.check_node(of)?;
        }
        let Some((count, mut rest)) = rest.split_first_chunk::<2>() else { return Ok(data.to_vec()) };
        let head = data.len() - rest.len() - count.len();
        let mut kept = 0u16;
        let mut updates = Vec::new();
        for _ in 0..u16::from_be_bytes(*count) {
            let before = rest;
            let member: Member<Id> = PostcardCodec.decode_member(&mut rest).map_err(|error| decode(&error))?;
            if self.check_node(member.id()).is_ok() {
                kept += 1;
                updates.extend_from_slice(&before[..before.len() - rest.len()]);
            }
        }
        Ok([&data[..head], &kept.to_be_bytes(), &updates, rest].concat())
    }

    fn check_node(&self, id: &Id) -> Result<(), GossipError> {
        let known = id.node == self.me.node || self.members.contains_key(&id.node);
        if known { Ok(()) } else { Err(GossipError::Stranger(id.node)) }
    }

    /// Returns when [`Gossip::tick`] must be called, or `None` while there are no other hosts.
    #[must_use]
    pub fn due(&self) -> Option<Time> {
        let timer = self.timers.first_key_value().map(|((at, _), _)| *at);
        timer.into_iter().chain(self.call_at).min()
    }

    /// Returns whether an incarnation has recently missed several of this host's direct probes.
    #[must_use]
    pub fn is_unsteady(&self, node: NodeId, boot: Boot, now: Time) -> bool {
        self.misses.is_unsteady(node, boot, now)
    }

    /// Returns whether this agent has recently stalled several times. The other hosts cannot rely on their probes for that, because
    /// these are rare in a large cluster, and can all fall between periodic stalls.
    #[must_use]
    pub fn is_stalling(&self, now: Time) -> bool {
        self.is_unsteady(self.me.node, self.me.boot, now)
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now: Time) {
        let late = self.due().map_or(Duration::ZERO, |due| now.since(due));
        if late >= LATE {
            self.misses.add(self.me.node, self.me.boot, now);
            self.put_off_verdicts(now, late);
            // Suspects are probed at once, because their replies or verdicts may have been missed during the stall.
            self.suspects.values_mut().for_each(|suspicion| *suspicion = Suspicion { since: now, ask_at: now });
        }
        let later = self.timers.split_off(&(now, u64::MAX));
        let mut due: Vec<Timer<Id>> = mem::replace(&mut self.timers, later).into_values().collect();
        // `foca` requires this order if several timers are due at once.
        due.sort();
        for timer in due {
            if self.is_refuted(&timer) {
                continue;
            }
            let probed = if let Timer::SendIndirectProbe { probed_id, .. } = &timer { Some(*probed_id) } else { None };
            let sent = self.out.datagrams.len();
            // An error means that a timer fired too late to matter, which happens after a suspension.
            let _ = self.foca.handle_timer(timer, &mut self.out);
            // `foca` asks other hosts for help only if the direct probe has no answer.
            if let Some(Id { node, boot, .. }) = probed.filter(|_| self.out.datagrams.len() > sent && late < LATE) {
                self.misses.add(node, boot, now);
            }
        }
        if self.call_at.is_some_and(|at| at <= now) {
            self.call();
            self.call_at = None;
        }
        self.look_at_suspicions(now);
        self.keep_timers(now);
    }

    /// Returns whether the timer is the verdict on a suspicion that has ended. `foca` would give no verdict, but would still tell the
    /// suspect that it was marked down, and the suspect would rejoin under a new identity.
    fn is_refuted(&self, timer: &Timer<Id>) -> bool {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return false };
        let suspected = |member: &Member<Id>| {
            member.id() == member_id && member.incarnation() == *incarnation && member.state() == State::Suspect
        };
        !self.foca.iter_membership_state().any(suspected)
    }

    /// Probes suspects, and marks them down if they do not reply. Without this, a host could stay suspect permanently: `foca` drops
    /// pending verdicts when its own identity changes or no host seems alive, and it repeats a suspicion or a refutation only a few
    /// times. A host that is down gets a reply to its next datagram, and rejoins under a new identity.
    fn look_at_suspicions(&mut self, now: Time) {
        let suspected = self.foca.iter_membership_state().filter(|member| member.state() == State::Suspect);
        let before = mem::take(&mut self.suspects);
        let fresh = Suspicion { since: now, ask_at: now + ASKED_BY_OTHERS_AFTER };
        let keys = suspected.map(|member| (*member.id(), member.incarnation()));
        self.suspects = keys.map(|key| (key, *before.get(&key).unwrap_or(&fresh))).collect_tree();
        let mut forgotten = Vec::new();
        let mut asked = Vec::new();
        for ((id, incarnation), suspicion) in &mut self.suspects {
            if now.since(suspicion.since) >= FORGOTTEN {
                forgotten.push(*id);
            } else if suspicion.ask_at <= now {
                suspicion.ask_at = now + ASKED_EVERY;
                asked.push((*id, *incarnation));
            }
        }
        asked.into_iter().for_each(|(id, incarnation)| self.ask(id, incarnation));
        if !forgotten.is_empty() {
            // Only encoding an identity could fail here, and an identity always fits.
            let _ = self.foca.apply_many(forgotten.into_iter().map(Member::down), true, &mut self.out);
        }
    }

    /// Notifies a suspect of the suspicion and prompts it to send a datagram, which carries its refutation.
    fn ask(&mut self, suspect: Id, incarnation: Incarnation) {
        // The lowest incarnation number carries no new information about this agent.
        let header = Header {
            src: *self.foca.identity(),
            src_incarnation: Incarnation::default(),
            dst: suspect,
            message: Message::Gossip,
        };
        let mut datagram = Vec::new();
        let suspicion = Member::new(suspect, incarnation, State::Suspect);
        // Only encoding an identity could fail here, and an identity always fits.
        let _ = PostcardCodec.encode_header(&header, &mut datagram);
        datagram.extend_from_slice(&1u16.to_be_bytes());
        let _ = PostcardCodec.encode_member(&suspicion, &mut datagram);
        self.out.datagrams.push((suspect.node, datagram));
        let _ = self.foca.announce(suspect, &mut self.out);
    }

    /// If every host has marked all others down, for example after a network outage, none would send first, because `foca` is idle
    /// until it hears from a host. A host that considers the caller down replies to the call. The caller then takes a new identity,
    /// and its next call reconnects the two.
    fn call(&mut self) {
        let after = self.called.map_or(Bound::Unbounded, Bound::Excluded);
        let mut next: Vec<_> =
            self.members.range((after, Bound::Unbounded)).take(CALLED).map(|(&n, &b)| (n, b)).collect();
        if next.is_empty() {
            next = self.members.iter().take(CALLED).map(|(&node, &boot)| (node, boot)).collect();
        }
        for (node, boot) in next {
            self.called = Some(node);
            // Only encoding an identity could fail here, and an identity always fits.
            let _ = self.foca.announce(Id { node, boot, refutation: 0 }, &mut self.out);
        }
    }

    fn put_off_verdicts(&mut self, now: Time, late: Duration) {
        let (verdicts, others) = mem::take(&mut self.timers)
            .into_iter()
            .partition(|(_, timer)| matches!(timer, Timer::ChangeSuspectToDown { .. }));
        self.timers = others;
        let verdicts: BTreeMap<_, Timer<Id>> = verdicts;
        for ((at, number), timer) in verdicts {
            self.timers.insert(((at + late).max(now + Duration::from_secs(1)), number), timer);
        }
    }

    fn keep_timers(&mut self, now: Time) {
        for (timer, after) in mem::take(&mut self.out.timers) {
            if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = &timer {
                let own = Suspicion { since: now, ask_at: now + ASKED_AFTER };
                let known = self.suspects.entry((*member_id, *incarnation)).or_insert(own);
                known.ask_at = known.ask_at.min(own.ask_at);
            }
            self.timer_count += 1;
            self.timers.insert((now + after, self.timer_count), timer);
        }
        let calls = self.out.idle && !self.members.is_empty();
        self.call_at = if calls { self.call_at.or(Some(now + CALL)) } else { None };
    }

    /// Returns the recipients and the bodies to send as [`Datagram::Swim`].
    pub fn take_datagrams(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        let mut datagrams = mem::take(&mut self.out.datagrams);
        // A datagram may ask us to probe ourselves for its sender.
        datagrams.retain(|(to, _)| *to != self.me.node);
        datagrams
    }

    /// Notifies the others that this agent is leaving.
    pub fn leave(&mut self, now: Time) {
        let _ = self.foca.leave_cluster(&mut self.out);
        self.out.idle = false;
        self.keep_timers(now);
    }

    /// Returns the liveness of every member, including this agent.
    #[must_use]
    pub fn states(&self) -> BTreeMap<NodeId, Liveness> {
        let seen = self.foca.iter_membership_state().filter(|member| self.members.contains_key(&member.id().node));
        let state = |member: &Member<Id>| match member.state() {
            State::Alive => Liveness::Up,
            State::Suspect => Liveness::Suspect,
            State::Down => Liveness::Down,
        };
        seen.map(|member| (member.id().node, state(member))).chain([(self.me.node, Liveness::Up)]).collect_tree()
    }

    /// Returns whether fewer than half of `among` appear to be up, which suggests that this agent is the one that is cut off.
    #[must_use]
    pub fn seems_cut_off(&self, among: &[NodeId]) -> bool {
        let states = self.states();
        let up = among.iter().filter(|node| states.get(node) == Some(&Liveness::Up)).count();
        up * 2 <= among.len() && among.len() > 1
    }

    /// Returns how many of this agent's own probes have failed.
    #[must_use]
    pub fn suspicions(&self) -> u64 {
        self.out.suspicions
    }

    /// Returns how often this agent has learned that others considered it down.
    #[must_use]
    pub fn found_down(&self) -> u64 {
        self.out.found_down
    }

    /// Datagrams dropped so far.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

/// Updates are retransmitted more often in a larger cluster, so that they reach every host.
fn config(hosts: usize) -> Config {
    let hosts = u32::try_from(hosts.max(HOSTS_MIN)).unwrap_or(u32::MAX);
    let mut config = Config::new_lan(NonZeroU32::new(hosts).unwrap_or(NonZeroU32::MIN));
    config.max_packet_size = NonZeroUsize::new(SWIM_BYTES_MAX).unwrap_or(NonZeroUsize::MIN);
    config.probe_rtt = Duration::from_millis(300);
    config.suspect_to_down_after = VERDICT;
    config.remove_down_after = None;
    if let Some(announce) = &mut config.periodic_announce_to_down_members {
        announce.frequency = Duration::from_secs(5);
    }
    config
}

#[cfg(test)]
mod tests;

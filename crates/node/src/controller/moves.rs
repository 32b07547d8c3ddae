//! Planned moves of global names, some at a time: the actor is told `Next`, ends, and its name is claimed by its next host.
//!
//! - **MV-1.** An actor is told only once a host is chosen for it. If none fits, it goes on where it is.
//! - **MV-2.** One that has not ended by its time is killed, and goes on from its last save.

use super::{ActorRecord, Controller, StopCause, choosing::Wish, go_on, refusal};
use odeon_cluster::{
    HostView,
    names::{NameEvent, RestartCause},
};
use odeon_protocol::{
    ExitCause, NodeId, Reason, Serial,
    control::{Refusal, Signal, encode},
    limits::{MOVES_AT_ONCE, STOP_GRACE},
    peer::{Adoption, PeerReply, PeerRequest},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tracing::warn;

/// Between two looks at the moves that are under way.
const LOOK: Duration = Duration::from_millis(5);
/// An actor that has not begun to stop after this waits for something of its own, and keeps no other from moving.
const SLOW: Duration = Duration::from_millis(100);
/// For the next host to start the actors. After that the directory says whether it has their names.
const OFFER: Duration = Duration::from_secs(2);
/// A host that took none of what it was offered is not chosen for so long.
const AVOIDED: Duration = Duration::from_secs(2);

/// All moves from this host.
#[derive(Default)]
pub(super) struct Moves {
    planned: BTreeMap<Serial, MovePlan>,
    under_way: BTreeMap<Serial, RunningMove>,
    /// Names that were handed over, and go to their hosts in one request.
    offers: BTreeMap<NodeId, Vec<Adoption>>,
    avoided: BTreeMap<NodeId, Instant>,
    is_looked_after: bool,
    /// Actors without a name that were told to stop: they cannot move.
    pub(super) drained: BTreeSet<Serial>,
    /// Moves that have ended.
    pub(super) ended: u64,
}

/// Where an actor is to go, and by when.
#[derive(Clone, Copy)]
pub(super) struct MovePlan {
    /// Any other host that fits, without this.
    pub(super) to: Option<NodeId>,
    pub(super) within: Duration,
}

struct RunningMove {
    name: Arc<str>,
    to: NodeId,
    told: Signal,
    told_at: Instant,
    within: Duration,
    silent_since: Option<Instant>,
}

impl Moves {
    pub(super) fn len(&self) -> usize {
        self.planned.len() + self.under_way.len()
    }

    pub(super) fn has(&self, serial: Serial) -> bool {
        self.planned.contains_key(&serial) || self.under_way.contains_key(&serial)
    }

    /// Those that would go to any host stay, unless they are on their way.
    pub(super) fn call_off_drain(&mut self) {
        self.planned.retain(|_, plan| plan.to.is_some());
    }

    /// An actor takes no more messages. Whether it was told to move.
    pub(super) fn begins_silence(&mut self, serial: Serial) -> bool {
        self.under_way.get_mut(&serial).map(|running| running.silent_since = Some(Instant::now())).is_some()
    }

    /// Where an actor that has ended goes on; nowhere if somebody else has stopped or killed it meanwhile.
    pub(super) fn next_host(&self, serial: Serial, cause: &ExitCause, told_to_stop: bool) -> Option<NodeId> {
        let running = self.under_way.get(&serial)?;
        let by_another = match running.told {
            Signal::Next => told_to_stop || *cause == ExitCause::Killed,
            _ => false,
        };
        (!by_another).then_some(running.to)
    }
}

impl Controller {
    pub(super) fn is_durable(&self, record: &ActorRecord) -> bool {
        self.workers.get(&record.worker).is_some_and(|worker| worker.durable.iter().any(|of| **of == *record.type_name))
    }

    /// Whether a move loses nothing of the actor.
    pub(super) fn is_movable(&self, record: &ActorRecord) -> bool {
        let stateless = self.workers.get(&record.worker).map_or(&[][..], |worker| &worker.stateless);
        record.policy.troupe.is_some()
            || self.is_durable(record)
            || stateless.iter().any(|of| **of == *record.type_name)
    }

    /// Has actors with a global name move. Those that start or stop just now are left out.
    pub(super) fn plan_moves(&mut self, serials: impl IntoIterator<Item = Serial>, plan: MovePlan) {
        for serial in serials {
            if !self.moves.has(serial) {
                self.moves.planned.insert(serial, plan);
            }
        }
        if !self.moves.is_looked_after {
            self.look_after_moves();
        }
    }

    /// Stops such actors that have no name: members of troupes now, others at that time.
    pub(super) fn end_nameless(&mut self, such: impl Fn(&ActorRecord) -> bool, at: Instant) {
        let now = Instant::now();
        for (serial, record) in self.records.iter().filter(|(_, record)| record.name.is_none() && such(record)) {
            if (record.troupe().is_some() || now >= at) && self.moves.drained.insert(*serial) {
                self.parts.router.signal(self.place(*serial), None, &encode(&Signal::Stop));
            } else if now >= at + STOP_GRACE {
                self.parts.router.signal(self.place(*serial), None, &encode(&Signal::Kill));
            }
        }
    }

    /// The host for an actor that leaves this one: that one, or any.
    pub(super) fn next_host(
        &mut self,
        serial: Serial,
        to: Option<NodeId>,
        hosts: &[HostView],
    ) -> Result<NodeId, Refusal> {
        let bid = self.records.get(&serial).and_then(ActorRecord::bid);
        let mut spec = bid.ok_or_else(|| refusal(Reason::NoSuchActor, "it ended just now"))?.spec();
        if let Some(on) = &spec.on {
            return Err(refusal(Reason::NoHost, format!("it was created to run on {on} only")));
        }
        spec.on = to.map(|to| self.host_name(to));
        self.moves.avoided.retain(|_, since| since.elapsed() < AVOIDED);
        let mut not: BTreeSet<_> = self.moves.avoided.keys().copied().filter(|_| to.is_none()).collect();
        not.insert(self.me());
        self.choose(&Wish::new(spec, not), hosts)
    }

    fn look_after_moves(&mut self) {
        let mut room = MOVES_AT_ONCE.saturating_sub(self.follow_moves());
        let hosts = if room > 0 && !self.moves.planned.is_empty() { self.hosts() } else { Vec::new() };
        while room > 0
            && let Some((serial, plan)) = self.moves.planned.pop_first()
        {
            room -= usize::from(self.begin_move(serial, plan, &hosts).is_some());
        }
        self.moves.is_looked_after = self.moves.len() > 0;
        if self.moves.is_looked_after {
            self.later(LOOK, Self::look_after_moves);
        }
    }

    /// Forgets the moves that are over, and kills actors that are late. Answers how many are in full swing.
    fn follow_moves(&mut self) -> usize {
        let (mut under_way, mut active, now) = (mem::take(&mut self.moves.under_way), 0, Instant::now());
        under_way.retain(|serial, running| {
            let lives = self.records.get(serial).is_some();
            if !lives && !self.names.is_busy(&running.name) {
                self.moves.ended += 1;
                if let Some(since) = running.silent_since {
                    self.note_silence(&running.name, now - since);
                }
                self.parts.metrics.names_moved.add(1);
                return false;
            }
            if lives && running.told != Signal::Kill && now - running.told_at >= running.within {
                warn!(name = &*running.name, "has not made way in time: it is ended, and goes on from its last save");
                running.told = Signal::Kill;
                self.parts.router.signal(self.place(*serial), None, &encode(&Signal::Kill));
            }
            active += usize::from(running.silent_since.is_some() || now - running.told_at < SLOW);
            true
        });
        self.moves.under_way = under_way;
        active
    }

    fn begin_move(&mut self, serial: Serial, plan: MovePlan, hosts: &[HostView]) -> Option<()> {
        let record = self.records.get(&serial).filter(|record| record.stops == StopCause::No && !self.stopping)?;
        let name = record.name.clone().filter(|name| !self.names.is_busy(name))?;
        let knows_next = self.workers.get(&record.worker).is_some_and(|worker| worker.keeps_states);
        let told = if knows_next { Signal::Next } else { Signal::Stop };
        let to = match plan.to.filter(|to| *to == self.me()) {
            // To another version: not while that is down.
            Some(here) => self.runs_type(&record.type_name).then_some(here)?,
            None => self.next_host(serial, plan.to, hosts).ok()?,
        };
        if serial.is_troupe() {
            self.move_troupe(serial, to);
        } else {
            self.parts.router.signal(self.place(serial), None, &encode(&told));
        }
        let running = RunningMove { name, to, told, told_at: Instant::now(), within: plan.within, silent_since: None };
        self.moves.under_way.insert(serial, running);
        Some(())
    }

    /// An actor has made way: its next instance is to start on that host.
    pub(super) fn go_on_at(&mut self, record: &ActorRecord, to: NodeId) {
        match record.bid().filter(|_| to != self.me()) {
            Some(bid) => self.on_name(NameEvent::Leaves { bid, to }),
            None => self.name_again(record, RestartCause::Order),
        }
    }

    /// Asks a host to adopt a name, together with those that follow in this turn of the loop.
    pub(super) fn offer(&mut self, to: NodeId, adoption: Adoption) {
        if self.moves.offers.is_empty() {
            go_on(&self.events, |controller, ()| controller.send_offers(), ());
        }
        self.moves.offers.entry(to).or_default().push(adoption);
    }

    fn send_offers(&mut self) {
        for (to, adoptions) in mem::take(&mut self.moves.offers) {
            let (convention, request) = (self.parts.convention.clone(), PeerRequest::Adopt(adoptions.clone()));
            self.begin(async move { convention.call(to, request, OFFER).await }, move |controller, answer| {
                let refused = match answer {
                    Ok(PeerReply::Adopted { refused }) => {
                        for (name, why) in &refused {
                            warn!(
                                name = &**name,
                                host = controller.host_name(to),
                                "does not start on its next host: {why}"
                            );
                        }
                        refused.len()
                    }
                    _ => adoptions.len(),
                };
                if refused == adoptions.len() {
                    controller.moves.avoided.insert(to, Instant::now());
                }
                for Adoption { name, epoch, .. } in adoptions {
                    controller.on_name(NameEvent::Offered { name, epoch });
                }
            });
        }
    }
}

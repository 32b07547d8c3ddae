//! The state machine for the troupes that this agent keeps. It does no I/O.

use super::events::{KeeperReply, MembersReply, Purpose, TroupeAction, TroupeEvent, Waiter};
use crate::controller::{Here, Placement};
use odeon_cluster::troupe::{Growth, IDLE_MEMBERS_WAIT, Keeper, KeptTroupe, Lookups, Replacements, START_BACKOFF};
use odeon_protocol::{
    Address, Direct, NodeId, Reason, Serial, Time,
    api::TroupeRow,
    control::{Placed, Refusal, Signal},
    erase::CollectTree,
    order::MemberSwap,
    peer::PeerReply,
};
use std::{collections::BTreeSet, mem, time::Duration};
use tokio::time::Instant;
use tracing::{info, warn};

/// The delay before a retired member is stopped, so that other agents first learn that it is no longer a member.
pub(super) const RETIRE_AFTER: Duration = Duration::from_secs(3);

/// The troupes that this agent keeps, and its requests for those of other agents.
pub(in crate::controller) struct Troupes {
    here: Here,
    host_name: String,
    kept: Keeper,
    pub(super) lookups: Lookups,
    /// The members on this host that a deployment replaces, whichever agent keeps their troupes.
    pub(super) replacements: Replacements,
    /// The origin of the clock of `kept` and `lookups`.
    started: Instant,
    /// The actions of the event that is being handled.
    actions: Vec<TroupeAction>,
}

pub(super) fn no_such_troupe(troupe: Direct) -> Refusal {
    Refusal::new(Reason::NoSuchActor, format!("odeon:troupe/{troupe}: there is no such troupe"))
}

fn stopped(reason: Reason) -> Refusal {
    Refusal::new(reason, "the troupe was stopped")
}

/// Queries.
impl Troupes {
    pub(in crate::controller) fn new(here: Here, host_name: String) -> Self {
        Self {
            here,
            host_name,
            kept: Keeper::default(),
            lookups: Lookups::default(),
            replacements: Replacements::default(),
            started: Instant::now(),
            actions: Vec::new(),
        }
    }

    /// Returns the time by the clock of the timers, so that a backoff has ended when its timer fires.
    pub(super) fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    /// Returns whether this agent keeps a troupe at this address.
    pub(in crate::controller) fn keeps(&self, place: Direct) -> bool {
        self.here.contains(place) && self.kept.get(place.serial).is_some()
    }

    /// Returns whether a troupe's members are spread over the hosts, instead of preferring this one.
    pub(in crate::controller) fn is_spread(&self, serial: Serial) -> bool {
        self.kept.get(serial).is_some_and(KeptTroupe::is_spread)
    }

    pub(super) fn serials(&self) -> Vec<Serial> {
        self.kept.iter().map(|(serial, _)| serial).collect()
    }

    /// Returns the troupes that have a global name.
    pub(in crate::controller) fn named(&self) -> Vec<Serial> {
        self.kept.iter().filter(|(_, kept)| kept.name.is_some()).map(|(serial, _)| serial).collect()
    }

    /// Returns the troupes whose parents are lost.
    pub(in crate::controller) fn orphans(&self, lost: &dyn Fn(Direct) -> bool) -> Vec<Serial> {
        self.kept.orphans(lost)
    }

    /// Returns the members on this host and on the hosts that are not down.
    pub(super) fn reachable_members(
        &self,
        serial: Serial,
        is_down: &dyn Fn(NodeId) -> bool,
    ) -> Result<Vec<Direct>, Refusal> {
        let troupe = self.here.place(serial);
        let kept = self.kept.get(serial).ok_or_else(|| no_such_troupe(troupe))?;
        let mut members = kept.places();
        members.retain(|member| member.node == self.here.node || !is_down(member.node));
        let none = || Refusal::new(Reason::Unreachable, format!("odeon:troupe/{troupe} has no reachable member"));
        if members.is_empty() { Err(kept.backoff(self.now()).unwrap_or_else(none)) } else { Ok(members) }
    }

    /// Lists the troupes that this agent keeps.
    pub(in crate::controller) fn rows(&self) -> Vec<TroupeRow> {
        let rows = self.kept.iter().map(|(serial, troupe)| {
            let members: BTreeSet<_> =
                troupe.places().into_iter().map(|place| Address::Direct(place).to_string()).collect_tree();
            TroupeRow {
                address: Address::Troupe(self.here.place(serial)).to_string(),
                type_name: troupe.spec.type_name.to_string(),
                name: troupe.name.as_deref().map(str::to_owned),
                host: self.host_name.clone(),
                max: troupe.max(),
                idle: troupe.idle(),
                members: members.into_iter().collect(),
            }
        });
        rows.collect()
    }
}

/// Changes.
impl Troupes {
    /// Returns an unused serial for a troupe.
    pub(in crate::controller) fn next_serial(&mut self) -> Serial {
        self.kept.next_id()
    }

    /// Makes a troupe anonymous, because its name moves to another host.
    pub(super) fn forget_name(&mut self, serial: Serial) {
        if let Some(kept) = self.kept.get_mut(serial) {
            kept.name = None;
        }
    }

    /// Adds a member to each troupe whose members are all on hosts that are down. They count as lost only when those are declared dead.
    pub(super) fn grow_stranded(&mut self, is_down: &dyn Fn(NodeId) -> bool) -> Vec<TroupeAction> {
        for serial in self.kept.stranded(|member| member.node != self.here.node && is_down(member.node)) {
            self.grow(serial, Purpose::Spare);
        }
        mem::take(&mut self.actions)
    }

    /// Removes the members that were lost with their host or process.
    pub(super) fn members_lost(&mut self, lost: &dyn Fn(Direct) -> bool) -> Vec<TroupeAction> {
        self.kept.members_lost(lost).into_iter().for_each(|serial| self.publish(serial));
        mem::take(&mut self.actions)
    }

    /// Gives a member's place to its successor. Returns `None` if there is no room for it.
    pub(super) fn swap(&mut self, MemberSwap { troupe, member, successor }: MemberSwap) -> Option<Vec<TroupeAction>> {
        let now = self.now();
        self.own_mut(troupe)?.replace(member, successor, now).then(|| self.handle(TroupeEvent::Publish(troupe.serial)))
    }

    pub(super) fn handle(&mut self, event: TroupeEvent) -> Vec<TroupeAction> {
        match event {
            TroupeEvent::Create { spec, policy, reply } => {
                let serial = self.kept.next_id();
                self.kept.keep(self.here.place(serial), *spec, &policy, None);
                self.grow(serial, Purpose::Creation(reply));
            }
            TroupeEvent::Start { serial, spec, policy, name } => {
                self.kept.keep(self.here.place(serial), *spec, &policy, Some(name.name.clone()));
                self.grow(serial, Purpose::Name(name));
            }
            TroupeEvent::Counted { serial, name, waiting } => {
                self.add_first_members(serial, waiting, Waiter::Name(name))
            }
            TroupeEvent::MemberPlaced { serial, purpose, result } => {
                let result = self.add_member(serial, result);
                self.finish_growth(serial, purpose, result);
            }
            TroupeEvent::MemberEnded { troupe, member } => {
                if self.own_mut(troupe).is_some_and(|kept| kept.forget(member)) {
                    self.publish(troupe.serial);
                }
            }
            TroupeEvent::MemberFailed { troupe, why } => self.back_off(troupe, &why),
            TroupeEvent::Resize { serial, size } => {
                if let Some(troupe) = self.kept.get_mut(serial)
                    && troupe.resize(size)
                {
                    info!(name = troupe.name.as_deref(), max = troupe.max(), idle = troupe.idle(), "troupe resized");
                    self.publish(serial);
                }
            }
            TroupeEvent::RouterAsks { serial, .. } if self.kept.get(serial).is_none() => {
                self.return_messages(serial, no_such_troupe(self.here.place(serial)));
            }
            TroupeEvent::RouterAsks { serial, grow: true } => self.grow(serial, Purpose::Router),
            TroupeEvent::RouterAsks { serial, grow: false } | TroupeEvent::Publish(serial) => self.publish(serial),
            TroupeEvent::PeerAsks { troupe, grow, used, reply } => self.answer_peer(troupe, grow, &used, reply),
            TroupeEvent::ListMembers { troupe, reply } => self.list_members(troupe, reply),
            TroupeEvent::CheckGrowth { serial, until, waiter } => self.await_growth(serial, until, waiter),
            TroupeEvent::Used { serial, used, idle_for } => {
                self.retire(serial, &used, idle_for);
                self.refill(serial);
            }
            TroupeEvent::StopRetired(members) => {
                self.actions.push(TroupeAction::Signal { members, signal: Signal::Stop })
            }
            TroupeEvent::Stop { serial, kill } => {
                let signal = if kill { Signal::Kill } else { Signal::Stop };
                if let Some(KeptTroupe { name, .. }) = self.remove(serial, signal, stopped(Reason::ActorStopped)) {
                    self.actions.push(TroupeAction::Stopped { serial, name });
                }
            }
            TroupeEvent::LeaseLost(serial) => {
                let why = Refusal::new(Reason::Fenced, "the troupe's host lost its lease");
                if let Some(KeptTroupe { name, .. }) = self.remove(serial, Signal::Stop, why) {
                    self.actions.push(TroupeAction::Dropped { serial, name });
                }
            }
        }
        mem::take(&mut self.actions)
    }

    /// Returns the troupe at this address, if this agent keeps it.
    fn own_mut(&mut self, troupe: Direct) -> Option<&mut KeptTroupe> {
        self.kept.get_mut(troupe.serial).filter(|_| self.here.contains(troupe))
    }

    /// Adds a member if there is room.
    fn grow(&mut self, serial: Serial, purpose: Purpose) {
        let now = self.now();
        match self.kept.get_mut(serial).map(|troupe| troupe.grow(now)) {
            Some(Growth::Create(spec)) => self.actions.push(TroupeAction::AddMember { spec, purpose }),
            Some(Growth::Enough) => self.finish_growth(serial, purpose, Ok(())),
            Some(Growth::Refused(why)) => self.finish_growth(serial, purpose, Err(why)),
            None => self.finish_growth(serial, purpose, Err(stopped(Reason::NoSuchActor))),
        }
    }

    fn add_member(&mut self, serial: Serial, placed: Result<Direct, Refusal>) -> Result<(), Refusal> {
        let now = self.now();
        let Some(troupe) = self.kept.get_mut(serial) else {
            // The troupe was stopped in the meantime.
            if let Ok(member) = placed {
                self.actions.push(TroupeAction::Signal { members: vec![member], signal: Signal::Stop });
            }
            return Err(stopped(Reason::ActorStopped));
        };
        troupe.created(placed, now)?;
        self.publish(serial);
        Ok(())
    }

    /// Resumes the operation that requested the member.
    fn finish_growth(&mut self, serial: Serial, purpose: Purpose, result: Result<(), Refusal>) {
        let troupe = self.here.place(serial);
        match (purpose, result) {
            (Purpose::Spare, _) => {}
            (Purpose::Creation(reply), result) => {
                if result.is_err() {
                    self.kept.remove(serial);
                }
                let placed = Placed { address: Address::Troupe(troupe), created: true, host: self.host_name.clone() };
                let created = result.map(|()| Placement { placed, place: Direct::NONE, epoch: 0 });
                self.add_first_members(serial, 0, Waiter::Creator(Box::new(|| reply(created))));
            }
            (Purpose::Name(name), Ok(())) => self.actions.push(TroupeAction::CountWaiting { serial, name }),
            (Purpose::Name(name), Err(why)) => {
                self.kept.remove(serial);
                self.actions.push(TroupeAction::StartFailed { serial, name, why });
            }
            (Purpose::Router, Ok(())) => self.publish(serial),
            (Purpose::Router, Err(why)) if self.kept.get(serial).is_none_or(KeptTroupe::is_empty) => {
                self.return_messages(serial, why)
            }
            (Purpose::Router, Err(why)) => {
                warn!(%troupe, "failed to add a member to the troupe: {why}");
                self.publish(serial);
            }
            (Purpose::Peer(reply), result) => {
                let answer = match (self.kept.get(serial), result) {
                    (None, _) => PeerReply::Refused(stopped(Reason::ActorStopped)),
                    (Some(kept), Err(why)) if kept.is_empty() => PeerReply::Refused(why),
                    (Some(kept), _) => PeerReply::Troupe { members: kept.places(), room: kept.has_room(self.now()) },
                };
                self.actions.push(TroupeAction::Reply(Box::new(|| reply(answer))));
            }
        }
    }

    /// Starts the idle members up front, or one for each waiting message, because a burst is shared only among the existing members.
    fn add_first_members(&mut self, serial: Serial, waiting: usize, waiter: Waiter) {
        for _ in 1..self.kept.get(serial).map_or(0, |troupe| waiting.clamp(troupe.idle(), troupe.max())) {
            self.grow(serial, Purpose::Spare);
        }
        self.await_growth(serial, Instant::now() + IDLE_MEMBERS_WAIT, waiter);
    }

    fn await_growth(&mut self, serial: Serial, until: Instant, waiter: Waiter) {
        let waits = Instant::now() < until && self.kept.get(serial).is_some_and(KeptTroupe::is_growing);
        self.actions.push(match waits {
            true => TroupeAction::After(IDLE_MEMBERS_WAIT / 100, TroupeEvent::CheckGrowth { serial, until, waiter }),
            false => TroupeAction::Wake { serial, waiter },
        });
    }

    fn back_off(&mut self, troupe: Direct, why: &str) {
        let now = self.now();
        let Some(kept) = self.own_mut(troupe) else { return };
        kept.start_failed(why, now);
        self.publish(troupe.serial);
        self.actions.push(TroupeAction::After(START_BACKOFF, TroupeEvent::Publish(troupe.serial)));
    }

    fn answer_peer(&mut self, troupe: Direct, grow: bool, used: &[Direct], reply: KeeperReply) {
        self.note_used(troupe.serial, used);
        if !self.keeps(troupe) {
            self.actions.push(TroupeAction::Reply(Box::new(move || reply(PeerReply::Refused(no_such_troupe(troupe))))));
        } else if grow {
            self.grow(troupe.serial, Purpose::Peer(reply));
        } else {
            self.finish_growth(troupe.serial, Purpose::Peer(reply), Ok(()));
        }
    }

    fn list_members(&mut self, troupe: Direct, reply: MembersReply) {
        let Some((members, missing)) = self.own_mut(troupe).map(|kept| (kept.places(), kept.missing())) else {
            return self.actions.push(TroupeAction::Reply(Box::new(move || reply(Err(no_such_troupe(troupe))))));
        };
        self.note_used(troupe.serial, &members);
        (0..missing).for_each(|_| self.grow(troupe.serial, Purpose::Spare));
        self.await_growth(troupe.serial, Instant::now() + IDLE_MEMBERS_WAIT, Waiter::Listing(reply));
    }

    fn note_used(&mut self, serial: Serial, used: &[Direct]) {
        let now = self.now();
        self.kept.get_mut(serial).into_iter().for_each(|troupe| troupe.note_used(used, now));
    }

    fn refill(&mut self, serial: Serial) {
        let now = self.now();
        let missing = self.kept.get_mut(serial).map_or(0, |troupe| troupe.refill(now));
        (0..missing).for_each(|_| self.grow(serial, Purpose::Spare));
    }

    fn retire(&mut self, serial: Serial, used: &[Direct], idle_for: Duration) {
        let now = self.now();
        self.note_used(serial, used);
        let retired = self.kept.get_mut(serial).map(|troupe| troupe.retire(idle_for, now)).unwrap_or_default();
        if !retired.is_empty() {
            self.publish(serial);
            self.actions.push(TroupeAction::After(RETIRE_AFTER, TroupeEvent::StopRetired(retired)));
        }
    }

    /// Removes a troupe, signals its members, and returns the messages that wait for it.
    fn remove(&mut self, serial: Serial, signal: Signal, why: Refusal) -> Option<KeptTroupe> {
        let kept = self.kept.remove(serial)?;
        self.actions.push(TroupeAction::Signal { members: kept.places(), signal });
        self.return_messages(serial, why);
        Some(kept)
    }

    fn return_messages(&mut self, serial: Serial, why: Refusal) {
        self.actions.push(TroupeAction::ReturnMessages { troupe: self.here.place(serial), why });
    }

    fn publish(&mut self, serial: Serial) {
        if let Some(kept) = self.kept.get(serial) {
            let troupe = self.here.place(serial);
            let has_room = kept.has_room(self.now());
            self.actions.push(TroupeAction::Publish { troupe, members: kept.places(), has_room });
        }
    }
}

//! Manages the troupes (pools) that this agent keeps. It adds members while all members are busy, and retires idle members.

mod members;
mod routing;

use super::{ActorRecord, Controller, CreationReply, Placement, RETRY_DELAY, placer::Wish};
use odeon_cluster::names::NameEvent;
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, Direct, NodeId, Reason, Serial, WorkerId,
    api::TroupeRow,
    control::{Placed, Policy, Refusal, Signal, Spec, decode, encode},
    limits::TROUPE_MEMBERS_MAX,
    peer::PeerRequest,
};
use odeon_router::Why;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tracing::{info, warn};

/// The delay before a retired member is stopped, so that other agents first learn that it is no longer a member.
const RETIRE_AFTER: Duration = Duration::from_secs(3);
/// The backoff after a member has failed to start.
const START_REST: Duration = Duration::from_secs(1);
/// The maximum time that a creation waits for the members after the first.
const IDLE_MEMBERS_WAIT: Duration = Duration::from_millis(500);
/// How often agents that use a troupe of another host ask for its members.
const REFRESH: Duration = Duration::from_secs(1);

/// All troupes of this agent.
#[derive(Default)]
pub(super) struct Troupes {
    kept: BTreeMap<Serial, TroupeRecord>,
    next: Serial,
    /// The remote troupes with a request in flight, and whether to ask for another member afterwards.
    asking: BTreeMap<Direct, bool>,
    asked_at: Option<Instant>,
}

struct TroupeRecord {
    spec: Spec,
    max: usize,
    idle: usize,
    members: Vec<MemberRecord>,
    creating: usize,
    /// Unknown members that exited while creations were in flight, whose addresses are not known yet.
    early: Vec<Direct>,
    name: Option<Arc<str>>,
    /// An anonymous troupe stops when this parent exits.
    parent: Direct,
    /// After a member has failed to start, the end of the backoff and the cause.
    rests: Option<(Instant, Refusal)>,
}

struct MemberRecord {
    place: Direct,
    used: Instant,
}

impl Troupes {
    /// Sets the first serial for troupes.
    pub(super) fn number_from(&mut self, first: Serial) {
        self.next = Serial(first.0.max(1));
    }

    /// Returns an unused serial from the block for troupes, wrapping around at its end.
    pub(super) fn next_id(&mut self) -> Serial {
        loop {
            let serial = self.next;
            self.next = Serial(serial.0 + 1);
            if !self.next.is_troupe() {
                self.next = Serial(Serial::first_of(Serial::TROUPES).0.max(1));
            }
            if !self.kept.contains_key(&serial) {
                return serial;
            }
        }
    }
}

/// Called after an attempt to add a member.
type Grown = Box<dyn FnOnce(&mut Controller, Result<(), Refusal>) + Send>;

/// Managing local troupes.
impl Controller {
    pub(super) fn is_troupe_here(&self, place: Direct) -> bool {
        self.is_here(place) && self.troupes.kept.contains_key(&place.serial)
    }

    /// Creates an anonymous troupe. Replies once the first member is placed, after a short wait for the other idle members.
    pub(super) fn create_troupe(&mut self, spec: Spec, reply: CreationReply) {
        let serial = self.troupes.next_id();
        let policy = self.types.policy_of(&spec);
        self.keep(serial, spec, &policy, None);
        let place = self.place(serial);
        let host = self.parts.config.name.clone();
        self.grow(
            serial,
            Box::new(move |controller, first| {
                let placed = Placed { address: Address::Troupe(place), created: true, host };
                if first.is_err() {
                    controller.troupes.kept.remove(&serial);
                }
                controller.add_first_members(serial, 0);
                let created = first.map(|()| Placement { placed, place: Direct::NONE, epoch: 0 });
                controller.once_grown(serial, Instant::now() + IDLE_MEMBERS_WAIT, Box::new(|| reply(created)));
            }),
        );
    }

    /// Starts a troupe under a global name that was granted to this host.
    pub(super) fn start_named_troupe(&mut self, name: &Arc<str>, serial: Serial, record: ActorRecord) {
        let spec = Spec {
            type_name: record.type_name.clone(),
            args: record.args.clone(),
            codec: record.codec,
            global_name: None,
            on: record.on.clone(),
            near: None,
            policy: Some(record.policy.clone()),
            parent: Direct::NONE,
            remaining_ms: 0,
        };
        self.keep(serial, spec, &record.policy, Some(name.clone()));
        let (name, epoch) = (name.clone(), record.epoch);
        // The troupe lives in the agent, not in a worker.
        self.records.insert(serial, ActorRecord { worker: WorkerId(0), ..record });
        self.grow(
            serial,
            Box::new(move |controller, first| match first {
                Ok(()) => {
                    controller.add_first_members(serial, controller.parts.router.held_for_name(&name));
                    let events = controller.events.clone();
                    let started = move |controller: &mut Self, ()| {
                        if controller.troupes.kept.contains_key(&serial) {
                            controller.on_name(NameEvent::Started { name, serial, epoch });
                        }
                    };
                    let until = Instant::now() + IDLE_MEMBERS_WAIT;
                    controller.once_grown(serial, until, Box::new(move || super::go_on(&events, started, ())));
                }
                Err(why) => {
                    controller.troupes.kept.remove(&serial);
                    // If the record is gone, the troupe was stopped in the meantime, and the name may have a new holder.
                    if controller.records.remove(serial).is_some() {
                        controller.on_name(NameEvent::StartFailed { name, epoch, why });
                    }
                }
            }),
        );
    }

    fn keep(&mut self, serial: Serial, spec: Spec, policy: &Policy, name: Option<Arc<str>>) {
        let size = policy.troupe.unwrap_or(odeon_protocol::control::Troupe { max: 1, idle: 1 });
        let (member, parent) = (Policy { troupe: None, ..policy.clone() }, spec.parent);
        let spec = Spec { policy: Some(member), parent: self.place(serial), global_name: None, ..spec };
        let (max, idle) = sizes_of(size);
        let (members, early) = (Vec::new(), Vec::new());
        self.troupes
            .kept
            .insert(serial, TroupeRecord { spec, max, idle, members, creating: 0, early, name, parent, rests: None });
    }

    /// Resizes a running troupe that was created again with other sizes. If its host is lost, it restarts with its original sizes.
    pub(super) fn resize_troupe(&mut self, serial: Serial, size: odeon_protocol::control::Troupe) {
        let Some(troupe) = self.troupes.kept.get_mut(&serial) else { return };
        let before = (troupe.max, troupe.idle);
        (troupe.max, troupe.idle) = sizes_of(size);
        if (troupe.max, troupe.idle) != before {
            info!(name = troupe.name.as_deref(), max = troupe.max, idle = troupe.idle, "troupe resized");
            self.publish_troupe(serial);
        }
    }

    /// Starts the idle members up front, or one for each waiting message, because a burst is shared only among the existing members.
    fn add_first_members(&mut self, serial: Serial, waiting: usize) {
        for _ in 1..self.troupes.kept.get(&serial).map_or(0, |troupe| waiting.clamp(troupe.idle, troupe.max)) {
            self.grow(serial, Box::new(|_, _| {}));
        }
    }

    fn once_grown(&self, serial: Serial, until: Instant, then: Box<dyn FnOnce() + Send>) {
        if Instant::now() >= until || self.troupes.kept.get(&serial).is_none_or(|troupe| troupe.creating == 0) {
            return then();
        }
        self.later(IDLE_MEMBERS_WAIT / 100, move |controller| controller.once_grown(serial, until, then));
    }

    /// Adds a member if there is room, and calls `then`.
    fn grow(&mut self, serial: Serial, then: Grown) {
        let Some(troupe) = self.troupes.kept.get_mut(&serial) else {
            return then(self, Err(Refusal::new(Reason::NoSuchActor, "the troupe was stopped")));
        };
        if let Some(why) = troupe.rests() {
            let outcome = if troupe.members.is_empty() { Err(why) } else { Ok(()) };
            return then(self, outcome);
        }
        if troupe.members.len() + troupe.creating >= troupe.max {
            return then(self, Ok(()));
        }
        troupe.creating += 1;
        let spec = troupe.spec.clone();
        let events = self.events.clone();
        let reply: CreationReply = Box::new(move |result| {
            let go_on = move |controller: &mut Self| {
                let added = controller.member_added(serial, result);
                then(controller, added);
            };
            events.push(crate::controller::event::ControllerEvent::Done(crate::controller::event::Continuation(
                Box::new(go_on),
            )));
        });
        let reply = self.notice_away(&spec, reply);
        self.place_member(spec, BTreeSet::new(), reply);
    }

    fn place_member(&mut self, spec: Spec, not: BTreeSet<NodeId>, reply: CreationReply) {
        // A troupe of constant size cannot grow onto other hosts later, so it is spread from the start.
        let is_constant =
            self.troupes.kept.get(&spec.parent.serial).is_some_and(|kept| kept.max > 1 && kept.idle >= kept.max);
        let wish = Wish { own: Some(self.me()).filter(|_| !is_constant), ..Wish::new(spec, not) };
        self.choose_host(
            wish,
            Box::new(move |controller, chosen| match chosen {
                Ok((host, wish)) if host == controller.me() => controller.place_here(wish.spec, reply),
                Ok((host, wish)) => controller.place_on(host, (wish.spec, wish.not), reply, Self::place_member),
                Err(why) => reply(Err(why)),
            }),
        );
    }

    fn member_added(&mut self, serial: Serial, result: Result<Placement, Refusal>) -> Result<(), Refusal> {
        let Some(troupe) = self.troupes.kept.get_mut(&serial) else {
            // The troupe was stopped in the meantime.
            if let Ok(placement) = result {
                self.parts.router.signal(placement.place, None, &encode(&Signal::Stop));
            }
            return Err(Refusal::new(Reason::ActorStopped, "the troupe was stopped"));
        };
        let placement = troupe.created(result)?;
        troupe.members.push(MemberRecord { place: placement.place, used: Instant::now() });
        self.publish_troupe(serial);
        Ok(())
    }

    /// Removes a member that has exited or is stopping.
    pub(super) fn member_ended(&mut self, troupe: Direct, member: Direct) {
        if !self.is_here(troupe) {
            return;
        }
        let Some(kept) = self.troupes.kept.get_mut(&troupe.serial) else { return };
        if kept.forget(member) {
            self.publish_troupe(troupe.serial);
        }
    }

    /// Backs off after a member has failed to start, because the next one would probably fail too. Messages go to the existing members, or
    /// are returned.
    pub(super) fn member_failed(&mut self, troupe: Direct, why: &str) {
        let is_here = self.is_here(troupe);
        let Some(kept) = self.troupes.kept.get_mut(&troupe.serial).filter(|_| is_here) else { return };
        kept.rests = Some((Instant::now() + START_REST, Refusal::new(Reason::StartFailed, why)));
        self.publish_troupe(troupe.serial);
        self.later(START_REST, move |controller| controller.publish_troupe(troupe.serial));
    }

    /// Removes the members that were lost with their host or process.
    pub(super) fn members_lost(&mut self, lost: impl Fn(Direct) -> bool) {
        let mut changed = Vec::new();
        for (serial, troupe) in &mut self.troupes.kept {
            let before = troupe.members.len();
            troupe.members.retain(|member| !lost(member.place));
            if troupe.members.len() != before {
                changed.push(*serial);
            }
        }
        changed.into_iter().for_each(|serial| self.publish_troupe(serial));
    }

    /// Applies a signal for the troupe's name or address to all its members.
    pub(super) fn on_troupe_signal(&mut self, troupe: Direct, body: &[u8]) {
        match decode(body) {
            Ok(signal) => self.end_troupe(troupe, matches!(signal, Signal::Kill)),
            Err(error) => warn!(%troupe, "failed to decode a signal for the troupe: {error}"),
        }
    }

    /// Stops the anonymous troupes whose parents are gone.
    pub(super) fn troupes_orphaned(&mut self, lost: impl Fn(Direct) -> bool) {
        let troupes = self.troupes.kept.iter().filter(|(_, troupe)| lost(troupe.parent));
        for serial in troupes.map(|(serial, _)| *serial).collect::<Vec<_>>() {
            self.end_troupe(self.place(serial), false);
        }
    }

    pub(super) fn end_troupe(&mut self, troupe: Direct, kill: bool) {
        if troupe.node == self.me() && !self.is_here(troupe) {
            // The troupe belonged to an earlier incarnation and is gone.
            return;
        }
        if !self.is_here(troupe) {
            let (convention, request) =
                (self.parts.convention.clone(), PeerRequest::End { target: Address::Troupe(troupe), kill });
            let asked = async move { convention.call(troupe.node, request, CALL_WAIT).await };
            return self.begin(asked, move |controller, answer| {
                let is_host = controller.parts.convention.directory(|all| all.member(troupe.node).is_some());
                if answer.is_err() && is_host && !controller.is_dead(troupe.node, troupe.boot) {
                    controller.later(RETRY_DELAY, move |controller| controller.end_troupe(troupe, kill));
                }
            });
        }
        let Some(kept) = self.troupes.kept.remove(&troupe.serial) else { return };
        let body = encode(&if kill { Signal::Kill } else { Signal::Stop });
        kept.members.iter().for_each(|member| self.parts.router.signal(member.place, None, &body));
        self.parts.router.troupe_missing(troupe, &Why::not_run(Reason::ActorStopped, "the troupe was stopped"));
        if let (Some(name), Some(record)) = (kept.name, self.records.remove(troupe.serial)) {
            self.on_name(NameEvent::Stopped { name, epoch: record.epoch, dormant: false });
        }
    }

    /// Moves a troupe's name to another host, which starts new members. The old members handle the messages that are in flight to them.
    pub(super) fn move_troupe(&mut self, serial: Serial, to: NodeId) {
        let Some(kept) = self.troupes.kept.get_mut(&serial) else { return };
        let Some(record) = self.records.remove(serial) else { return };
        kept.name = None;
        self.go_on_at(&record, to);
        self.later(RETIRE_AFTER, move |controller| controller.end_troupe(controller.place(serial), false));
    }

    /// Drops the troupes whose names this host may no longer hold. The next holder of each name starts new members.
    pub(super) fn drop_named_troupes(&mut self) {
        let named: Vec<_> =
            self.troupes.kept.iter().filter(|(_, kept)| kept.name.is_some()).map(|(serial, _)| *serial).collect();
        for serial in named {
            let Some(kept) = self.troupes.kept.remove(&serial) else { continue };
            self.records.remove(serial);
            let body = encode(&Signal::Stop);
            kept.members.iter().for_each(|member| self.parts.router.signal(member.place, None, &body));
            let why = Why::not_run(Reason::Fenced, "the troupe's host lost its lease");
            self.parts.router.troupe_missing(self.place(serial), &why);
            if let Some(name) = kept.name {
                let why = Refusal::new(Reason::Fenced, format!("{name}: this host lost its lease"));
                self.on_name(NameEvent::TroupeDropped { name, why });
            }
        }
    }

    fn publish_troupe(&self, serial: Serial) {
        if let Some(troupe) = self.troupes.kept.get(&serial) {
            self.parts.router.troupe(self.place(serial), &troupe.places(), troupe.has_room());
        }
    }
}

/// Returns the maximum number of members, and the number that are kept when idle.
fn sizes_of(size: odeon_protocol::control::Troupe) -> (usize, usize) {
    let max = (size.max as usize).clamp(1, TROUPE_MEMBERS_MAX);
    (max, (size.idle as usize).min(max))
}

impl TroupeRecord {
    fn places(&self) -> Vec<Direct> {
        self.members.iter().map(|member| member.place).collect()
    }

    /// Handles the reply to a creation. Fails if the new member has already exited.
    fn created(&mut self, result: Result<Placement, Refusal>) -> Result<Placement, Refusal> {
        self.creating = self.creating.saturating_sub(1);
        let has_ended = |placement: &Placement| self.early.contains(&placement.place);
        let result = match result {
            Ok(placement) if has_ended(&placement) => {
                Err(Refusal::new(Reason::StartFailed, "the new member exited immediately. See its worker's output"))
            }
            result => result,
        };
        if self.creating == 0 {
            self.early.clear();
        }
        result
    }

    /// Removes a member that has exited or is stopping. Returns whether it was known.
    fn forget(&mut self, member: Direct) -> bool {
        let at = self.members.iter().position(|known| known.place == member);
        if at.is_none() && self.creating > 0 {
            self.early.push(member);
        }
        at.map(|at| self.members.remove(at)).is_some()
    }

    fn has_room(&self) -> bool {
        self.members.len() + self.creating < self.max && self.rests().is_none()
    }

    /// Returns the cause of the current backoff, if there is one.
    fn rests(&self) -> Option<Refusal> {
        self.rests.as_ref().filter(|(until, _)| Instant::now() < *until).map(|(_, why)| why.clone())
    }

    /// Removes and returns the surplus members that have been idle for `idle_for`.
    fn retire(&mut self, idle_for: Duration) -> Vec<Direct> {
        let mut retired = Vec::new();
        while self.members.len() > self.idle.max(1) {
            let Some(at) = self.members.iter().position(|member| member.used.elapsed() >= idle_for) else { break };
            retired.push(self.members.swap_remove(at).place);
        }
        retired
    }
}

/// Periodic work and listings.
impl Controller {
    fn note_used(&mut self, serial: Serial, used: &[Direct]) {
        let Some(troupe) = self.troupes.kept.get_mut(&serial) else { return };
        let now = Instant::now();
        troupe.members.iter_mut().filter(|member| used.contains(&member.place)).for_each(|member| member.used = now);
    }

    /// Retires idle members, and refreshes the member lists of remote troupes.
    pub(super) fn reconcile_troupes(&mut self) {
        let idle_for = self.parts.config.troupe_idle;
        for serial in self.troupes.kept.keys().copied().collect::<Vec<_>>() {
            let used = self.parts.router.troupe_used(self.place(serial));
            self.note_used(serial, &used);
            let retired = self.troupes.kept.get_mut(&serial).map(|troupe| troupe.retire(idle_for)).unwrap_or_default();
            if retired.is_empty() {
                continue;
            }
            self.publish_troupe(serial);
            self.later(RETIRE_AFTER, move |controller| {
                let body = encode(&Signal::Stop);
                retired.iter().for_each(|member| controller.parts.router.signal(*member, None, &body));
            });
        }
        if self.troupes.asked_at.is_none_or(|at| at.elapsed() >= REFRESH) {
            self.troupes.asked_at = Some(Instant::now());
            for troupe in self.parts.router.troupes_in_use() {
                if !self.is_here(troupe) {
                    self.refresh(troupe, false);
                }
            }
        }
    }

    /// Lists the troupes that this agent keeps.
    pub(super) fn troupe_list(&self) -> Vec<TroupeRow> {
        let entries = self.troupes.kept.iter().map(|(serial, troupe)| {
            let members: BTreeSet<_> =
                troupe.places().into_iter().map(|place| Address::Direct(place).to_string()).collect();
            TroupeRow {
                address: Address::Troupe(self.place(*serial)).to_string(),
                type_name: troupe.spec.type_name.to_string(),
                name: troupe.name.as_deref().map(str::to_owned),
                host: self.parts.config.name.clone(),
                max: troupe.max,
                idle: troupe.idle,
                members: members.into_iter().collect(),
            }
        });
        entries.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, control::WireCodec};

    fn placed(serial: u64) -> Placement {
        let place = Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) };
        let placed = Placed { address: Address::Direct(place), created: true, host: "h".into() };
        Placement { placed, place, epoch: 0 }
    }

    /// Otherwise messages would be routed to it, and each would be returned.
    #[test]
    fn a_member_that_ended_before_its_creation_was_answered_is_none() {
        let spec = Spec {
            type_name: "t".into(),
            args: Vec::new(),
            codec: WireCodec::Key,
            global_name: None,
            on: None,
            near: None,
            policy: None,
            parent: Direct::NONE,
            remaining_ms: 0,
        };
        let (members, early) = (Vec::new(), Vec::new());
        let parent = Direct::NONE;
        let mut troupe =
            TroupeRecord { spec, max: 4, idle: 1, members, creating: 2, early, name: None, parent, rests: None };
        assert!(!troupe.forget(placed(1).place));
        assert_eq!(troupe.created(Ok(placed(1))).unwrap_err().reason, Reason::StartFailed);
        assert!(troupe.created(Ok(placed(2))).is_ok() && troupe.early.is_empty());
        troupe.members.push(MemberRecord { place: placed(2).place, used: Instant::now() });
        assert!(troupe.forget(placed(2).place) && !troupe.forget(placed(2).place) && troupe.early.is_empty());
    }
}

//! Manages the troupes (pools) that this agent keeps. It adds members while all members are busy, and retires idle members.

mod members;
mod routing;

use super::{ActorRecord, Controller, CreationReply, Placement, RETRY_DELAY, placer::HostRequest};
use odeon_cluster::{
    names::NameEvent,
    troupe::{Growth, Keeper, KeptTroupe, START_BACKOFF},
};
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Address, Direct, NodeId, Reason, Serial, Time, WorkerId,
    api::TroupeRow,
    control::{Placed, Refusal, Signal, Spec, decode, encode},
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
/// The maximum time that a creation waits for the members after the first.
const IDLE_MEMBERS_WAIT: Duration = Duration::from_millis(500);
/// How often agents that use a troupe of another host ask for its members.
const REFRESH: Duration = Duration::from_secs(1);

/// The troupes that this agent keeps, and its requests for those of other agents.
pub(super) struct Troupes {
    pub(super) kept: Keeper,
    /// The zero of the keeper's clock.
    started: Instant,
    /// The remote troupes with a request in flight, and whether to ask for another member afterwards.
    asking: BTreeMap<Direct, bool>,
    asked_at: Option<Instant>,
}

impl Default for Troupes {
    fn default() -> Self {
        Self { kept: Keeper::default(), started: Instant::now(), asking: BTreeMap::new(), asked_at: None }
    }
}

impl Troupes {
    /// Returns the time by the clock of the timers, so that a backoff has ended when its timer fires.
    fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    fn note_used(&mut self, serial: Serial, used: &[Direct]) {
        let now = self.now();
        self.kept.get_mut(serial).into_iter().for_each(|troupe| troupe.note_used(used, now));
    }
}

/// Called after an attempt to add a member.
type Grown = Box<dyn FnOnce(&mut Controller, Result<(), Refusal>) + Send>;

/// Managing local troupes.
impl Controller {
    pub(super) fn is_troupe_here(&self, place: Direct) -> bool {
        self.here.contains(place) && self.troupes.kept.get(place.serial).is_some()
    }

    /// Creates an anonymous troupe. Replies once the first member is placed, after a short wait for the other idle members.
    pub(super) fn create_troupe(&mut self, spec: Spec, reply: CreationReply) {
        let serial = self.troupes.kept.next_id();
        let policy = self.processes.types.policy_of(&spec);
        self.troupes.kept.keep(self.here.place(serial), spec, &policy, None);
        let place = self.here.place(serial);
        let host = self.parts.config.name.clone();
        self.grow(
            serial,
            Box::new(move |controller, first| {
                let placed = Placed { address: Address::Troupe(place), created: true, host };
                if first.is_err() {
                    controller.troupes.kept.remove(serial);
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
        self.troupes.kept.keep(self.here.place(serial), spec, &record.policy, Some(name.clone()));
        let (name, epoch) = (name.clone(), record.epoch);
        // The troupe lives in the agent, not in a worker.
        self.records.insert(serial, ActorRecord { worker: WorkerId(0), ..record });
        self.grow(
            serial,
            Box::new(move |controller, first| match first {
                Ok(()) => {
                    controller.add_first_members(serial, controller.parts.router.held_for_name(&name));
                    let events = controller.events.clone();
                    let started = move |controller: &mut Self| {
                        if controller.troupes.kept.get(serial).is_some() {
                            controller.on_name(NameEvent::Started { name, serial, epoch });
                        }
                    };
                    let until = Instant::now() + IDLE_MEMBERS_WAIT;
                    controller.once_grown(serial, until, Box::new(move || super::enqueue(&events, started)));
                }
                Err(why) => {
                    controller.troupes.kept.remove(serial);
                    // If the record is gone, the troupe was stopped in the meantime, and the name may have a new holder.
                    if controller.records.remove(serial).is_some() {
                        controller.on_name(NameEvent::StartFailed { name, epoch, why });
                    }
                }
            }),
        );
    }

    /// Resizes a running troupe that was created again with other sizes. If its host is lost, it restarts with its original sizes.
    pub(super) fn resize_troupe(&mut self, serial: Serial, size: odeon_protocol::control::Troupe) {
        let Some(troupe) = self.troupes.kept.get_mut(serial) else { return };
        if troupe.resize(size) {
            info!(name = troupe.name.as_deref(), max = troupe.max(), idle = troupe.idle(), "troupe resized");
            self.publish_troupe(serial);
        }
    }

    /// Starts the idle members up front, or one for each waiting message, because a burst is shared only among the existing members.
    fn add_first_members(&mut self, serial: Serial, waiting: usize) {
        for _ in 1..self.troupes.kept.get(serial).map_or(0, |troupe| waiting.clamp(troupe.idle(), troupe.max())) {
            self.grow(serial, Box::new(|_, _| {}));
        }
    }

    fn once_grown(&self, serial: Serial, until: Instant, then: Box<dyn FnOnce() + Send>) {
        if Instant::now() >= until || self.troupes.kept.get(serial).is_none_or(|troupe| !troupe.is_growing()) {
            return then();
        }
        self.later(IDLE_MEMBERS_WAIT / 100, move |controller| controller.once_grown(serial, until, then));
    }

    /// Adds a member if there is room, and calls `then`.
    fn grow(&mut self, serial: Serial, then: Grown) {
        let now = self.troupes.now();
        let spec = match self.troupes.kept.get_mut(serial).map(|troupe| troupe.grow(now)) {
            Some(Growth::Create(spec)) => *spec,
            Some(Growth::Enough) => return then(self, Ok(())),
            Some(Growth::Refused(why)) => return then(self, Err(why)),
            None => return then(self, Err(Refusal::new(Reason::NoSuchActor, "the troupe was stopped"))),
        };
        let events = self.events.clone();
        let added = move |controller: &mut Self, result| {
            let added = controller.member_added(serial, result);
            then(controller, added);
        };
        let reply: CreationReply =
            Box::new(move |result| super::enqueue(&events, |controller| added(controller, result)));
        let reply = self.track_remote_child(&spec, reply);
        self.place_member(spec, BTreeSet::new(), reply);
    }

    fn place_member(&mut self, spec: Spec, not: BTreeSet<NodeId>, reply: CreationReply) {
        let is_spread = self.troupes.kept.get(spec.parent.serial).is_some_and(KeptTroupe::is_spread);
        let wish = HostRequest { own: Some(self.here.node).filter(|_| !is_spread), ..HostRequest::new(spec, not) };
        self.choose_host(
            wish,
            Box::new(move |controller, chosen| match chosen {
                Ok((host, wish)) if host == controller.here.node => controller.place_here(wish.spec, reply),
                Ok((host, wish)) => controller.place_on(host, (wish.spec, wish.not), reply, Self::place_member),
                Err(why) => reply(Err(why)),
            }),
        );
    }

    fn member_added(&mut self, serial: Serial, result: Result<Placement, Refusal>) -> Result<(), Refusal> {
        let now = self.troupes.now();
        let Some(troupe) = self.troupes.kept.get_mut(serial) else {
            // The troupe was stopped in the meantime.
            if let Ok(placement) = result {
                self.parts.router.signal(placement.place, None, &encode(&Signal::Stop));
            }
            return Err(Refusal::new(Reason::ActorStopped, "the troupe was stopped"));
        };
        troupe.created(result.map(|placement| placement.place), now)?;
        self.publish_troupe(serial);
        Ok(())
    }

    /// Removes a member that has exited or is stopping.
    pub(super) fn member_ended(&mut self, troupe: Direct, member: Direct) {
        if !self.here.contains(troupe) {
            return;
        }
        let Some(kept) = self.troupes.kept.get_mut(troupe.serial) else { return };
        if kept.forget(member) {
            self.publish_troupe(troupe.serial);
        }
    }

    /// Backs off after a member has failed to start. Messages go to the existing members, or are returned.
    pub(super) fn member_failed(&mut self, troupe: Direct, why: &str) {
        let (is_here, now) = (self.here.contains(troupe), self.troupes.now());
        let Some(kept) = self.troupes.kept.get_mut(troupe.serial).filter(|_| is_here) else { return };
        kept.start_failed(why, now);
        self.publish_troupe(troupe.serial);
        self.later(START_BACKOFF, move |controller| controller.publish_troupe(troupe.serial));
    }

    /// Removes the members that were lost with their host or process.
    pub(super) fn members_lost(&mut self, lost: impl Fn(Direct) -> bool) {
        self.troupes.kept.members_lost(lost).into_iter().for_each(|serial| self.publish_troupe(serial));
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
        for serial in self.troupes.kept.orphans(lost) {
            self.end_troupe(self.here.place(serial), false);
        }
    }

    pub(super) fn end_troupe(&mut self, troupe: Direct, kill: bool) {
        if troupe.node == self.here.node && !self.here.contains(troupe) {
            // The troupe belonged to an earlier incarnation and is gone.
            return;
        }
        if !self.here.contains(troupe) {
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
        let Some(kept) = self.troupes.kept.remove(troupe.serial) else { return };
        let body = encode(&if kill { Signal::Kill } else { Signal::Stop });
        kept.places().into_iter().for_each(|member| self.parts.router.signal(member, None, &body));
        self.parts.router.troupe_missing(troupe, &Why::not_run(Reason::ActorStopped, "the troupe was stopped"));
        if let (Some(name), Some(record)) = (kept.name, self.records.remove(troupe.serial)) {
            self.on_name(NameEvent::Stopped { name, epoch: record.epoch, dormant: false });
        }
    }

    /// Moves a troupe's name to another host, which starts new members. The old members handle the messages that are in flight to them.
    pub(super) fn move_troupe(&mut self, serial: Serial, to: NodeId) {
        let Some(kept) = self.troupes.kept.get_mut(serial) else { return };
        let Some(record) = self.records.remove(serial) else { return };
        kept.name = None;
        self.restart_on(&record, to);
        self.later(RETIRE_AFTER, move |controller| controller.end_troupe(controller.here.place(serial), false));
    }

    /// Drops the troupes whose names this host may no longer hold. The next holder of each name starts new members.
    pub(super) fn drop_named_troupes(&mut self) {
        let named: Vec<_> =
            self.troupes.kept.iter().filter(|(_, kept)| kept.name.is_some()).map(|(serial, _)| serial).collect();
        for serial in named {
            let Some(kept) = self.troupes.kept.remove(serial) else { continue };
            self.records.remove(serial);
            let body = encode(&Signal::Stop);
            kept.places().into_iter().for_each(|member| self.parts.router.signal(member, None, &body));
            let why = Why::not_run(Reason::Fenced, "the troupe's host lost its lease");
            self.parts.router.troupe_missing(self.here.place(serial), &why);
            if let Some(name) = kept.name {
                let why = Refusal::new(Reason::Fenced, format!("{name}: this host lost its lease"));
                self.on_name(NameEvent::TroupeDropped { name, why });
            }
        }
    }

    fn publish_troupe(&self, serial: Serial) {
        if let Some(troupe) = self.troupes.kept.get(serial) {
            self.parts.router.troupe(self.here.place(serial), &troupe.places(), troupe.has_room(self.troupes.now()));
        }
    }
}

/// Periodic work and listings.
impl Controller {
    /// Retires idle members, and refreshes the member lists of remote troupes.
    pub(super) fn reconcile_troupes(&mut self) {
        let (idle_for, now) = (self.parts.config.troupe_idle, self.troupes.now());
        for serial in self.troupes.kept.iter().map(|(serial, _)| serial).collect::<Vec<_>>() {
            let used = self.parts.router.troupe_used(self.here.place(serial));
            self.troupes.note_used(serial, &used);
            let retired =
                self.troupes.kept.get_mut(serial).map(|troupe| troupe.retire(idle_for, now)).unwrap_or_default();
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
                if !self.here.contains(troupe) {
                    self.refresh_troupe(troupe, false);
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
                address: Address::Troupe(self.here.place(serial)).to_string(),
                type_name: troupe.spec.type_name.to_string(),
                name: troupe.name.as_deref().map(str::to_owned),
                host: self.parts.config.name.clone(),
                max: troupe.max(),
                idle: troupe.idle(),
                members: members.into_iter().collect(),
            }
        });
        entries.collect()
    }
}

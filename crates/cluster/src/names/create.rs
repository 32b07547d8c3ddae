//! Creates the actor for a global name.
//!
//! The host reads the name's record, chooses a host, claims the name, starts the actor and replies to all waiting callers. The code below
//! is in that order.

use super::{
    Bid, NameAction, NameContext, NameStep, NameTurn, NameWork, Placement, Then, Waiter, Wake, WorkerPlace, address_of,
    by_key, no_such, refusal, taken, wait_of,
};
use crate::directory::{Answer, Command, Declaration, NameRecord, NameState};
use odeon_protocol::{
    Direct, NodeId, Reason, Serial,
    control::{Placed, Policy, Refusal, Spec},
    limits::HELD_FOR,
    peer::Intent,
};
use std::{mem, sync::Arc, time::Duration};

/// The maximum number of attempts to claim a name whose record keeps changing.
const TRIES: u32 = 10;
/// The delay between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The delay between two attempts while there is no quorum.
pub(super) const QUORUM_PAUSE: Duration = Duration::from_secs(1);

/// The details of a request for a name.
pub(super) struct Want {
    pub(super) spec: Option<Spec>,
    pub(super) intent: Intent,
    /// The local view of the name directory was wrong about the name.
    pub(super) stale: bool,
    /// Another agent chose this host.
    pub(super) here: bool,
}

/// Requesting a name.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    pub(super) fn create(&mut self, name: &Arc<str>, spec: Spec, reply: R) {
        let creator = self.creator(&spec, reply, false);
        self.want(name, Want { spec: Some(spec), intent: Intent::Create, stale: false, here: false }, creator);
    }

    pub(super) fn place_here(&mut self, name: &Arc<str>, spec: Spec, intent: Intent, reply: R) {
        let creator = self.creator(&spec, reply, true);
        self.want(name, Want { spec: Some(spec), intent, stale: true, here: true }, creator);
    }

    pub(super) fn missed(&mut self, name: &Arc<str>, starts: bool, stale: bool) {
        let intent = if starts { Intent::Start } else { Intent::Reach };
        self.want(name, Want { spec: None, intent, stale, here: false }, Waiter::Messages { was_start: starts });
    }

    pub(super) fn creator(&self, spec: &Spec, reply: R, from_afar: bool) -> Waiter<R> {
        Waiter::Creator { type_name: spec.type_name.clone(), until: self.now + wait_of(spec), reply, from_afar }
    }

    /// Replies at once if the name's actor runs here. Otherwise joins the operation on the name, or starts one.
    pub(super) fn want(&mut self, name: &Arc<str>, want: Want, waiter: Waiter<R>) {
        if let Some(serial) = self.names.held(name)
            && !self.names.work.contains_key(name)
        {
            if !self.host.is_ending(serial) {
                if let Some(size) = want.spec.and_then(|spec| spec.policy?.troupe) {
                    self.act(NameAction::Resize { serial, size });
                }
                let outcome = self.host.placement(serial);
                return self.answer(name, waiter, &outcome.ok_or_else(ended_just_now));
            }
            // The name's next status will be known shortly.
            self.step_or_new(name, NameStep::Stopping);
        }
        let Some(work) = self.work(name) else {
            let Want { spec, intent, stale, here } = want;
            let work =
                NameWork { waiters: vec![waiter], spec, intent, here, ..NameWork::new(NameStep::Reading, self.now) };
            self.names.work.insert(name.clone(), Box::new(work));
            return self.read(name, stale);
        };
        work.here |= want.here;
        let is_first_creator = want.intent == Intent::Create && work.intent != Intent::Create;
        if work.spec.is_none() || is_first_creator {
            work.spec = want.spec;
        }
        work.intent = work.intent.max(want.intent);
        work.waiters.push(waiter);
        if want.here && matches!(work.step, NameStep::Choosing(_) | NameStep::Elsewhere | NameStep::LeftToLeader) {
            // The host that was asked, or one that it asked in turn, may be waiting for this host. This host therefore claims the name now,
            // and the name directory decides.
            self.read(name, true);
        } else if is_first_creator && matches!(work.step, NameStep::Choosing(_)) {
            // The search is for a declaration that this creation may override, for example one that is pinned to a missing host.
            self.read(name, false);
        }
    }
}

/// Reading the record and deciding on the next step.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    /// Uses the local view of the name directory, and asks the leader if the view lacks the name or was wrong about it. A name that is free
    /// in the local view is claimed at once and the name directory decides, because a lost host can free thousands of names.
    pub(super) fn read(&mut self, name: &Arc<str>, stale: bool) {
        let record = self.host.record(name);
        let epoch = self.host.epoch();
        // The copy may be behind, and a signal must not be dropped if the actor has started in the meantime.
        let would_drop = self.is_signal_for_dormant(name, record.as_ref());
        let is_current = self.names.heard.is_in(epoch);
        let has_archive = self.host.has_archive();
        let Some(work) = self.work(name) else { return };
        work.step = NameStep::Reading;
        let has_other_type = |spec: &Spec| name.split_once('/').is_some_and(|(prefix, _)| *prefix != *spec.type_name);
        let is_enough = match &record {
            Some(record) => is_current && (!stale || record.holder.is_none()),
            None if work.intent == Intent::Reach => false,
            // Only the store knows whether an archived actor of another type has this name.
            None if has_archive && work.spec.as_ref().is_some_and(has_other_type) => false,
            // The claim finds a holder that the local view lacks.
            None if work.here && !work.revives => true,
            None => !stale && (is_current || work.intent == Intent::Start),
        };
        if is_enough && !would_drop {
            return self.decide(name, record);
        }
        self.act(NameAction::Read { name: name.clone() });
    }

    fn is_signal_for_dormant(&self, name: &str, record: Option<&NameRecord>) -> bool {
        record.is_some_and(|record| record.state == NameState::Dormant) && self.host.signal_waits(name)
    }

    pub(super) fn decide(&mut self, name: &Arc<str>, record: Option<NameRecord>) {
        if self.names.work.contains_key(name) && self.is_signal_for_dormant(name, record.as_ref()) {
            // Stopping a dormant actor has no effect. Messages behind the signal ask for the name again.
            self.act(NameAction::DropSignals { name: name.clone() });
            let is_creator = |waiter: &Waiter<R>| matches!(waiter, Waiter::Creator { .. });
            if !self.names.work.get(name).is_some_and(|work| work.waiters.iter().any(is_creator)) {
                self.names.work.remove(name);
            }
        }
        let Some(work) = self.names.work.get(name) else { return };
        let &NameWork { here, intent, revives, ref waiters, .. } = &**work;
        let holder = record.as_ref().and_then(|record| record.holder);
        let is_here = holder.is_some_and(|holder| self.host.is_here(holder));
        if revives && waiters.is_empty() && !is_here {
            // This host does not hold the name, and there are no waiters.
            self.names.work.remove(name);
            return;
        }
        match (record, holder) {
            // An evicted host keeps its names until its lease has expired.
            (Some(_), Some(holder)) if self.host.is_over(holder) => {
                let text = format!("{name}: the actor's host was lost, and the name has not been released yet");
                self.try_later(name, refusal(Reason::HostLost, text));
            }
            (Some(record), Some(_)) if is_here => {
                // This incarnation holds the grant but the actor is gone, so a new grant succeeds it.
                self.revives(name);
                self.claim(Bid { name: name.clone(), declaration: record.declaration, follows: record.epoch });
            }
            (Some(record), Some(holder)) if here && record.host == self.host.node() && holder.node != record.host => {
                // It was handed over to this host.
                self.claim(Bid { name: name.clone(), declaration: record.declaration, follows: record.epoch });
            }
            (Some(record), Some(holder)) => self.is_elsewhere(name, holder, &record),
            (Some(record), None) if record.state == NameState::Unplaced && !here && self.leader_places() => {
                self.step(name, NameStep::LeftToLeader);
            }
            (Some(record), None) => {
                let declaration = self.declared(name, &record);
                self.begin_claim(Bid { name: name.clone(), declaration, follows: record.epoch });
            }
            (None, _) if intent >= Intent::Start => match self.declaration(name) {
                Ok(declaration) => self.begin_claim(Bid { name: name.clone(), declaration, follows: 0 }),
                Err(why) => self.fail(name, why),
            },
            (None, _) => self.fail(name, no_such(name)),
        }
    }

    fn is_elsewhere(&mut self, name: &Arc<str>, holder: Direct, record: &NameRecord) {
        if self.has_to_ask(name, record) {
            return self.ask_host(name, holder.node);
        }
        self.refuse_other_types(name, &record.declaration.type_name);
        let placed = Placed {
            address: address_of(name, holder, record.epoch),
            created: false,
            host: self.host.name_of(holder.node),
        };
        let mut placement = Placement { placed, place: holder, epoch: record.epoch };
        if self.await_elsewhere(name, &placement) {
            return;
        }
        placement.placed.created = self.names.work.get(name).is_some_and(|work| work.made);
        self.finish(name, &Ok(placement));
    }

    /// Returns whether local creators must contact the holder's host, either to learn whether the actor's start succeeds or to resize an
    /// existing troupe.
    fn has_to_ask(&self, name: &str, record: &NameRecord) -> bool {
        let Some(work) = self.names.work.get(name).filter(|work| !work.here) else { return false };
        let Some(spec) = &work.spec else { return false };
        let has_creators = work.waiters.iter().any(|waiter| matches!(waiter, Waiter::Creator { .. }));
        let has = record.declaration.policy.troupe;
        let wants = spec.policy.as_ref().and_then(|policy| policy.troupe);
        let resizes = work.intent == Intent::Create && has.is_some() && wants.is_some() && has != wants;
        record.state == NameState::Starting && has_creators || resizes
    }

    /// Returns whether local creators keep waiting for the host that was asked on their behalf, because its reply tells which of them
    /// created the actor. All other waiters get the location now. Two hosts may have asked each other while a third was faster.
    fn await_elsewhere(&mut self, name: &Arc<str>, placement: &Placement) -> bool {
        let Some(work) = self.work(name).filter(|work| work.request.is_some()) else { return false };
        let is_own = |waiter: &Waiter<R>| matches!(waiter, Waiter::Creator { from_afar: false, .. });
        let (own, others): (Vec<_>, Vec<_>) = mem::take(&mut work.waiters).into_iter().partition(is_own);
        let waits = !own.is_empty();
        work.waiters = own;
        work.step = NameStep::Elsewhere;
        others.into_iter().for_each(|waiter| self.answer(name, waiter, &Ok(placement.clone())));
        waits
    }

    /// Returns the actor to start for a name that has a record. A new creation overrides the declaration of a dormant actor.
    fn declared(&self, name: &Arc<str>, record: &NameRecord) -> Arc<Declaration> {
        let known = &record.declaration;
        let creates = |work: &&NameWork<R>| work.intent == Intent::Create && record.state == NameState::Dormant;
        let work = self.names.work.get(name).map(|work| &**work).filter(creates);
        let Some(mut asked) = work.and_then(|_| self.declaration(name).ok()) else {
            return self.completed(name, record);
        };
        if work.and_then(|work| work.spec.as_ref()).is_some_and(|spec| self.host.knows_no_policy(spec)) {
            Arc::make_mut(&mut asked).policy = known.policy.clone();
        }
        let is_other = asked.type_name == known.type_name && !asked.same_actor(known);
        if is_other { asked } else { known.clone() }
    }

    /// Returns a record's declaration. The default policy stands for the type's, which an import may not have known.
    fn completed(&self, name: &Arc<str>, record: &NameRecord) -> Arc<Declaration> {
        let mut declaration = record.declaration.clone();
        if record.state == NameState::Dormant && declaration.policy == Policy::default() {
            let bid = Bid { name: name.clone(), declaration: declaration.clone(), follows: record.epoch };
            Arc::make_mut(&mut declaration).policy = self.host.policy(&Spec { policy: None, ..bid.spec() });
        }
        declaration
    }

    /// Returns the actor to start for a name that has no declaration.
    fn declaration(&self, name: &Arc<str>) -> Result<Arc<Declaration>, Refusal> {
        let spec = match self.names.work.get(name).and_then(|work| work.spec.clone()) {
            Some(spec) => spec,
            None => by_key(name).ok_or_else(|| no_such(name))?,
        };
        let policy = self.host.policy(&spec);
        let Spec { type_name, args, codec, on, parent, .. } = spec;
        Ok(Arc::new(Declaration { type_name, args, codec, policy, on, parent }))
    }
}

/// Choosing a host, and asking it to claim the name.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    fn begin_claim(&mut self, bid: Bid) {
        let search = self.names.next_number();
        let now = self.now;
        let Some(work) = self.work(&bid.name) else { return };
        if work.here {
            return self.claim(bid);
        }
        work.step = NameStep::Choosing(search);
        let mut spec = bid.spec();
        spec.near = work.spec.as_ref().and_then(|spec| spec.near);
        spec.remaining_ms = spec.remaining_ms.max(work.creators_wait(now));
        let not = work.not.clone();
        self.act(NameAction::ChooseHost { search, bid, spec, not });
    }

    pub(super) fn host_chosen(&mut self, search: u64, bid: Bid, chosen: Result<(NodeId, Spec), Refusal>) {
        let me = self.host.node();
        let Some(work) = self.work(&bid.name) else { return };
        if !matches!(work.step, NameStep::Choosing(of) if of == search) {
            return;
        }
        match chosen {
            // Another agent may have chosen this host during the search.
            Ok((host, _)) if host == me || work.here => self.claim(bid),
            Ok((host, spec)) => {
                work.spec.get_or_insert(spec);
                self.ask_host(&bid.name, host);
            }
            Err(why) => self.fail(&bid.name, why),
        }
    }

    fn ask_host(&mut self, name: &Arc<str>, host: NodeId) {
        let request = self.names.next_number();
        let Some(work) = self.work(name) else { return };
        work.step = NameStep::Elsewhere;
        work.request = Some(request);
        let spec = work.spec.clone();
        let intent = work.intent;
        match spec {
            Some(spec) => self.act(NameAction::AskHost { name: name.clone(), request, host, spec, intent }),
            None => self.fail(name, no_such(name)),
        }
    }

    pub(super) fn host_answered(
        &mut self,
        name: &Arc<str>,
        host: NodeId,
        request: u64,
        answer: Result<Placement, Refusal>,
    ) {
        let now = self.now;
        let Some(work) = self.work(name).filter(|work| work.request == Some(request)) else { return };
        work.request = None;
        if !matches!(work.step, NameStep::Elsewhere) {
            // This host has begun to claim the name in the meantime.
            work.made = answer.is_ok_and(|placement| placement.placed.created);
            return;
        }
        let why = match answer {
            Ok(placement) => return self.finish(name, &Ok(placement)),
            Err(why) => why,
        };
        // The host may have started the actor anyway. Only the name directory knows.
        let other_may =
            matches!(why.reason, Reason::NoHost | Reason::NoSuchType | Reason::Unreachable | Reason::WorkerLost);
        work.not.insert(host);
        work.tries += 1;
        if other_may && work.tries < TRIES && now.since(work.since) < HELD_FOR {
            return self.read(name, true);
        }
        self.fail(name, why);
    }
}

/// Claiming the name for this host, and starting its actor.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    pub(super) fn claim(&mut self, bid: Bid) {
        if let Err(why) = self.host.fits(&bid.spec()) {
            return self.not_here(bid, why);
        }
        let type_name = &bid.declaration.type_name;
        if !self.host.runs(type_name) {
            if bid.follows != 0 && !self.host.is_stopping() && self.host.awaits(type_name) {
                return self.step(&bid.name.clone(), NameStep::AwaitingWorker(bid));
            }
            let text = format!("no worker on host {} runs the type {type_name}", self.host.name_of(self.host.node()));
            return self.not_here(bid, refusal(Reason::NoSuchType, text));
        }
        self.step(&bid.name, NameStep::Claiming);
        self.act(NameAction::Claim(bid));
    }

    /// Handles an actor that this host cannot run. If this host holds the grant, it releases it.
    pub(super) fn not_here(&mut self, bid: Bid, why: Refusal) {
        let is_mine = self.names.work.get(&bid.name).is_some_and(|work| work.revives);
        if is_mine { self.give_up(bid) } else { self.fail(&bid.name, why) }
    }

    pub(super) fn claimed(&mut self, bid: Bid, seat: WorkerPlace, answer: Result<Answer, Refusal>) {
        let name = &bid.name.clone();
        match answer {
            Ok(Answer::Granted { epoch, is_first }) => self.granted(bid, seat, epoch, is_first),
            Ok(Answer::Held(record)) => self.read_another(name, Some(*record)),
            Ok(Answer::Changed { record }) => self.read_another(name, record.map(|record| *record)),
            Ok(Answer::TypeMismatch { has, .. }) => self.fail(name, taken(name, &has)),
            Ok(Answer::Denied(denied)) => self.denied(name, denied.into()),
            Ok(other) => self
                .fail(name, refusal(Reason::Protocol, format!("unexpected reply from the name directory: {other:?}"))),
            Err(why) => {
                if bid.follows != 0 && why.reason == Reason::NoQuorum {
                    // The claim may still be granted once there is a quorum.
                    self.revives(name);
                }
                self.denied(name, why);
            }
        }
    }

    /// Retries a fenced claim, because the lease may be about to be renewed under a new generation.
    fn denied(&mut self, name: &Arc<str>, why: Refusal) {
        if why.reason == Reason::Fenced { self.try_later(name, why) } else { self.fail(name, why) }
    }

    /// Handles a record that differs from the expected one.
    fn read_another(&mut self, name: &Arc<str>, record: Option<NameRecord>) {
        let Some(work) = self.work(name) else { return };
        work.tries += 1;
        if work.tries > TRIES {
            let text = format!("{name}: its record in the name directory keeps changing. Try again");
            return self.fail(name, refusal(Reason::Unreachable, text));
        }
        self.decide(name, record);
    }

    fn granted(&mut self, bid: Bid, seat: WorkerPlace, epoch: u64, is_first: bool) {
        let name = bid.name.clone();
        let type_name = bid.declaration.type_name.clone();
        self.names.heard.of(epoch);
        let granted = Bid { follows: epoch, ..bid };
        if !self.host.takes_actors(seat.worker) {
            // The worker was lost while the claim was in flight, so another grant must succeed this one.
            self.revives(&name);
            return self.claim(granted);
        }
        if self.host.fits(&granted.spec()).is_err() {
            // The host still met the requirements when the name was claimed.
            return self.give_up(granted);
        }
        self.refuse_other_types(&name, &type_name);
        self.step(&name, NameStep::Starting(seat.serial));
        self.names.held.insert(name, seat.serial);
        self.act(NameAction::Start { bid: granted, seat, epoch, is_first });
    }

    pub(super) fn started(&mut self, name: &Arc<str>, serial: Serial, epoch: u64) {
        let starts =
            self.names.work.get(name).is_some_and(|work| matches!(work.step, NameStep::Starting(of) if of == serial));
        if !starts {
            return;
        }
        self.tell(Command::Started { name: name.clone(), epoch }, Then::Nothing);
        let outcome = self.host.placement(serial).map(|mut placement| {
            placement.placed.created = true;
            placement
        });
        self.finish(name, &outcome.ok_or_else(ended_just_now));
    }
}

/// Replying to the waiters.
impl<R, H: NameContext> NameTurn<'_, R, H> {
    pub(super) fn finish(&mut self, name: &Arc<str>, outcome: &Result<Placement, Refusal>) {
        let Some(work) = self.names.work.remove(name) else { return };
        if let Ok(placement) = outcome {
            self.names.heard.of(placement.epoch);
        }
        let mut outcome = outcome.clone();
        for waiter in work.waiters {
            let is_creator = matches!(waiter, Waiter::Creator { .. });
            self.answer(name, waiter, &outcome);
            if let (true, Ok(placement)) = (is_creator, &mut outcome) {
                // Only the first creator created the actor. The others found it running.
                placement.placed.created = false;
            }
        }
        if let Ok(placement) = &outcome
            && self.host.is_here(placement.place)
        {
            // Messages that arrived during the start may not have a waiter yet.
            self.resolved(name, placement);
        }
    }

    pub(super) fn fail(&mut self, name: &Arc<str>, why: Refusal) {
        let is_unheard = why.reason == Reason::NoQuorum && !self.host.is_stopping();
        let revives = is_unheard && self.names.work.get(name).is_some_and(|work| work.revives);
        self.finish(name, &Err(why));
        if revives {
            // Either this host still holds the name, or the leader reassigns it. The record is read again until that is known.
            self.step_or_new(name, NameStep::Reading);
            self.revives(name);
            self.wake(name, QUORUM_PAUSE, Wake::Read);
        }
    }

    /// Reads the record again after a short delay. Fails with `why` once the time for which messages are held has passed.
    pub(super) fn try_later(&mut self, name: &Arc<str>, why: Refusal) {
        let now = self.now;
        let Some(work) = self.work(name) else { return };
        work.tries += 1;
        if now.since(work.since) > HELD_FOR {
            return self.fail(name, why);
        }
        self.wake(name, PAUSE, Wake::Read);
    }

    pub(super) fn answer(&mut self, name: &Arc<str>, waiter: Waiter<R>, outcome: &Result<Placement, Refusal>) {
        match (waiter, outcome) {
            (Waiter::Creator { type_name, reply, .. }, Ok(placement)) => {
                let is_here = self.host.is_here(placement.place);
                let has = is_here.then(|| self.host.type_of(placement.place.serial)).flatten();
                let outcome = match has.filter(|has| *has != type_name) {
                    Some(has) => Err(taken(name, &has)),
                    None => Ok(placement.clone()),
                };
                self.act(NameAction::Reply { reply, outcome });
            }
            (Waiter::Creator { reply, .. }, Err(why)) => {
                self.act(NameAction::Reply { reply, outcome: Err(why.clone()) })
            }
            (Waiter::Messages { .. }, Ok(placement)) => self.resolved(name, placement),
            (Waiter::Messages { was_start }, Err(why)) => {
                self.act(NameAction::Missing { name: name.clone(), was_start, why: why.clone() });
            }
        }
    }

    fn resolved(&mut self, name: &Arc<str>, placement: &Placement) {
        let place = placement.place;
        let epoch = placement.epoch;
        self.act(NameAction::Resolved { name: name.clone(), place, epoch });
    }

    /// Refuses the creators that requested a different type than the holder's.
    fn refuse_other_types(&mut self, name: &str, has: &str) {
        let Some(work) = self.work(name) else { return };
        let is_other = |waiter: &Waiter<R>| matches!(waiter, Waiter::Creator { type_name, .. } if **type_name != *has);
        let (wrong, right): (Vec<_>, Vec<_>) = mem::take(&mut work.waiters).into_iter().partition(is_other);
        work.waiters = right;
        for waiter in wrong {
            if let Waiter::Creator { reply, .. } = waiter {
                self.act(NameAction::Reply { reply, outcome: Err(taken(name, has)) });
            }
        }
    }

    /// Fails the creators whose deadline has passed. The operation on the name continues.
    pub(super) fn expire_creators(&mut self) {
        let now = self.now;
        let is_alone = self.host.is_alone();
        let mut late = Vec::new();
        for (name, work) in &mut self.names.work {
            let is_late = |waiter: &Waiter<R>| matches!(waiter, Waiter::Creator { until, .. } if *until <= now);
            if work.waiters.iter().any(is_late) {
                let (over, waiters): (Vec<_>, Vec<_>) = mem::take(&mut work.waiters).into_iter().partition(is_late);
                work.waiters = waiters;
                late.extend(over.into_iter().map(|waiter| (name.clone(), waiter)));
            }
        }
        for (name, waiter) in late {
            let why = match is_alone {
                true => refusal(Reason::NoQuorum, format!("{name}: {}", Reason::NoQuorum)),
                false => refusal(
                    Reason::Deadline,
                    format!("{name}: the actor did not start in time. See `odeon names` and the worker's output"),
                ),
            };
            self.answer(&name, waiter, &Err(why));
        }
    }
}

fn ended_just_now() -> Refusal {
    refusal(Reason::NoSuchActor, "the actor has just stopped")
}

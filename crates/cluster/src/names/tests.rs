//! Tests with three hosts and one directory, but no agents. Actions are executed in arbitrary order and with delays.

use super::{Bid, NameAction, NameContext, NameEvent, Names, Placement, RestartCause, Then, WorkerPlace, address_of};
use crate::{
    directory::{Answer, Claim, Command, Directory, NameRecord, NameState, RequestId, Role, Secret, Token, TokenId},
    testing::{founded, joiner, named},
};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, Serial, Time, WorkerId,
    control::{OnStop, Placed, Policy, Refusal, Spec, WireCodec},
};
use proptest::prelude::*;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const WORKER: WorkerId = WorkerId(1);
const TYPE: &str = "t.actor";

/// The recipient of a reply.
#[derive(Clone, Debug)]
enum To {
    Creator(usize),
    /// Another host that sent a request to this one.
    Asker {
        at: usize,
        name: Arc<str>,
        request: u64,
        host: NodeId,
    },
}

/// An action or an event in flight.
#[derive(Debug)]
enum Pending {
    Act(usize, NameAction<To>),
    Happens(usize, NameEvent<To>),
}

#[derive(Clone, Debug)]
struct Actor {
    bid: Bid,
    epoch: u64,
    lives: bool,
}

/// A host's state, as the state machine sees it.
#[derive(Debug)]
struct Site {
    node: NodeId,
    /// The local view of the directory, which may lag.
    copy: Directory,
    actors: BTreeMap<Serial, Actor>,
    next: u64,
}

fn spec(name: &str) -> Spec {
    Spec {
        type_name: TYPE.into(),
        args: Vec::new(),
        codec: WireCodec::Postcard,
        global_name: Some(name.into()),
        on: None,
        near: None,
        policy: None,
        parent: Direct::NONE,
        remaining_ms: 0,
    }
}

impl Site {
    fn place(&self, serial: Serial) -> Direct {
        Direct { node: self.node, boot: Boot(1), serial }
    }
}

impl NameContext for Site {
    fn node(&self) -> NodeId {
        self.node
    }
    fn name_of(&self, node: NodeId) -> String {
        format!("h{}", node.0)
    }
    fn is_here(&self, place: Direct) -> bool {
        place.node == self.node
    }
    fn is_over(&self, _: Direct) -> bool {
        false
    }
    fn record(&self, name: &str) -> Option<NameRecord> {
        self.copy.name(name).cloned()
    }
    fn holder(&self, name: &str) -> Option<Direct> {
        self.copy.name(name)?.holder
    }
    fn epoch(&self) -> u64 {
        self.copy.epoch()
    }
    fn has_archive(&self) -> bool {
        self.copy.has_archive()
    }
    fn signal_waits(&self, _: &str) -> bool {
        false
    }
    fn placement(&self, serial: Serial) -> Option<Placement> {
        let actor = self.actors.get(&serial)?;
        let place = self.place(serial);
        let address = address_of(&actor.bid.name, place, actor.epoch);
        let placed = Placed { address, created: false, host: self.name_of(self.node) };
        Some(Placement { placed, place, epoch: actor.epoch })
    }
    fn type_of(&self, serial: Serial) -> Option<Arc<str>> {
        self.actors.get(&serial).map(|actor| actor.bid.declaration.type_name.clone())
    }
    fn is_ending(&self, serial: Serial) -> bool {
        !self.actors.contains_key(&serial)
    }
    fn takes_actors(&self, _: WorkerId) -> bool {
        true
    }
    fn runs(&self, type_name: &str) -> bool {
        type_name == TYPE
    }
    fn awaits(&self, _: &str) -> bool {
        false
    }
    fn fits(&self, _: &Spec) -> Result<(), Refusal> {
        Ok(())
    }
    fn policy(&self, spec: &Spec) -> Policy {
        spec.policy.clone().unwrap_or(Policy { on_stop: OnStop::Dormant, ..Policy::default() })
    }
    fn knows_no_policy(&self, _: &Spec) -> bool {
        false
    }
    fn is_stopping(&self) -> bool {
        false
    }
    fn is_fenced(&self) -> bool {
        false
    }
    fn is_alone(&self) -> bool {
        false
    }
}

/// See the module documentation.
struct World {
    directory: Directory,
    sites: Vec<(Names<To>, Site)>,
    now: Time,
    pending: Vec<Pending>,
    /// How often each creation was answered.
    answers: Vec<u32>,
    requests: u64,
    random: u64,
}

impl World {
    fn new(random: u64) -> Self {
        let mut directory = founded();
        let token = Token { id: TokenId(1), role: Role::Voter, admin: false, expires: 1_000, uses: None };
        directory.apply(&Command::CreateToken { token, secret: Secret(vec![7; 32]), now: 0 });
        for host in 2..=3 {
            directory.apply(&Command::Admit { token: TokenId(1), joiner: joiner(host), now: 10 });
        }
        let site = |node| Site { node: NodeId(node), copy: directory.clone(), actors: BTreeMap::new(), next: 1 };
        let sites = (1..=3).map(|node| (Names::default(), site(node))).collect();
        let now = Time::ZERO + Duration::from_secs(9);
        let pending = Vec::new();
        let answers = Vec::new();
        Self { directory, sites, now, pending, answers, requests: 0, random }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % end
    }

    fn happens(&mut self, at: usize, event: NameEvent<To>) {
        let (names, site) = &mut self.sites[at];
        let actions = names.handle(site, self.now, event);
        self.pending.extend(actions.into_iter().map(|action| Pending::Act(at, action)));
    }

    /// Starts a random event: a name is requested, an actor stops, a worker is lost, or a local view is updated.
    fn begin(&mut self) {
        let at = self.below(3);
        let name = named(["t.actor/a", "t.actor/b", "c"][self.below(3)]);
        let now = self.now;
        let actors = &mut self.sites[at].1.actors;
        let living = actors.iter().find(|(_, actor)| actor.lives).map(|(serial, _)| *serial);
        match (self.random >> 40) % 11 {
            0..=4 => {
                self.answers.push(0);
                let reply = To::Creator(self.answers.len() - 1);
                self.happens(at, NameEvent::Create { spec: spec(&name), name, reply });
            }
            5 => self.happens(at, NameEvent::Missed { name, starts: true, stale: false }),
            6 => {
                if let Some((serial, actor)) = living.and_then(|serial| actors.remove_entry(&serial)) {
                    let name = actor.bid.name;
                    let epoch = actor.epoch;
                    self.happens(at, NameEvent::Stopping { name: name.clone(), serial, epoch });
                    self.pending.push(Pending::Happens(
                        at,
                        NameEvent::Stopped { name, epoch, dormant: now.as_nanos().is_multiple_of(2) },
                    ));
                }
            }
            7 => {
                for actor in std::mem::take(actors).into_values() {
                    let bid = Bid { follows: actor.epoch, ..actor.bid };
                    self.happens(at, NameEvent::Again { bid, after: RestartCause::Loss });
                }
            }
            8 => {
                if let Some((serial, actor)) = living.and_then(|serial| actors.remove_entry(&serial)) {
                    let bid = Bid { follows: actor.epoch, ..actor.bid };
                    let to = NodeId((at as u64 + 1) % 3 + 1);
                    self.happens(at, NameEvent::Stopping { name: bid.name.clone(), serial, epoch: bid.follows });
                    self.happens(at, NameEvent::Leaves { bid, to });
                }
            }
            _ => self.hears(at),
        }
    }

    fn offer(&mut self, at: usize, to: NodeId, adoption: odeon_protocol::peer::Adoption) -> Option<NameEvent<To>> {
        // The offer may time out before the other host has seen it.
        self.pending
            .push(Pending::Happens(at, NameEvent::Offered { name: adoption.name.clone(), epoch: adoption.epoch }));
        self.answers.push(0);
        let reply = To::Creator(self.answers.len() - 1);
        self.pending.push(Pending::Happens(to.0 as usize - 1, NameEvent::Adopt { adoption, reply }));
        None
    }

    fn hears(&mut self, at: usize) {
        self.sites[at].1.copy = self.directory.clone();
        let names = self.directory.names().map(|record| record.name.clone()).collect();
        self.happens(at, NameEvent::News { names });
    }

    /// Executes one pending action, or delivers one pending event.
    fn go_on(&mut self) {
        let next = self.below(self.pending.len());
        match self.pending.swap_remove(next) {
            Pending::Happens(at, event) => self.happens(at, event),
            Pending::Act(at, action) => {
                if let Some(event) = self.act(at, action) {
                    self.pending.push(Pending::Happens(at, event));
                }
            }
        }
    }

    fn act(&mut self, at: usize, action: NameAction<To>) -> Option<NameEvent<To>> {
        match action {
            NameAction::Read { name } => {
                Some(NameEvent::Read { record: Ok(self.directory.name(&name).cloned()), name })
            }
            NameAction::ChooseHost { search, bid, spec, not } => {
                let host = NodeId(1 + self.below(3) as u64);
                let none = || Refusal { reason: Reason::NoHost, text: "it refused before".to_owned() };
                let chosen = if not.contains(&host) { Err(none()) } else { Ok((host, spec)) };
                Some(NameEvent::HostChosen { search, bid, chosen })
            }
            NameAction::AskHost { name, request, host, spec, intent } => {
                let reply = To::Asker { at, name: name.clone(), request, host };
                let asked = NameEvent::PlaceHere { name, spec, intent, reply };
                self.pending.push(Pending::Happens(host.0 as usize - 1, asked));
                None
            }
            NameAction::Claim(bid) => {
                let site = &mut self.sites[at].1;
                let serial = Serial(site.next);
                site.next += 1;
                self.requests += 1;
                let claim = Claim {
                    request: RequestId { node: site.node, boot: Boot(1), number: self.requests },
                    name: bid.name.clone(),
                    declaration: bid.declaration.clone(),
                    holder: site.place(serial),
                    generation: 1,
                    epoch_seen: bid.follows,
                };
                let answer = Ok(self.directory.apply(&Command::Claim(claim)).answer);
                Some(NameEvent::Claimed { bid, seat: WorkerPlace { worker: WORKER, serial, spare_epochs: 0 }, answer })
            }
            NameAction::Start { bid, seat, epoch, .. } => {
                let name = bid.name.clone();
                let starts = self.below(5) > 0;
                if !starts {
                    let why = Refusal { reason: Reason::StartFailed, text: "no".to_owned() };
                    return Some(NameEvent::StartFailed { name, epoch, why });
                }
                self.sites[at].1.actors.insert(seat.serial, Actor { bid, epoch, lives: true });
                Some(NameEvent::Started { name, serial: seat.serial, epoch })
            }
            NameAction::Tell { command, then } => {
                let answer = Ok(self.directory.apply(&command).answer);
                Some(NameEvent::Told { command, then, answer })
            }
            NameAction::Offer { to, adoption } => self.offer(at, to, adoption),
            NameAction::Wake { name, after, wake } => {
                self.now = self.now + after;
                Some(NameEvent::Woken { name, wake })
            }
            NameAction::Reply { reply: To::Creator(number), .. } => {
                self.answers[number] += 1;
                None
            }
            NameAction::Reply { reply: To::Asker { at, name, request, host }, outcome } => {
                let answered = NameEvent::HostAnswered { name, request, host, answer: outcome };
                self.pending.push(Pending::Happens(at, answered));
                None
            }
            NameAction::LookAgain { .. } => {
                self.hears(at);
                None
            }
            NameAction::Resolved { .. }
            | NameAction::Unresolved { .. }
            | NameAction::Missing { .. }
            | NameAction::DropSignals { .. }
            | NameAction::Hold { .. }
            | NameAction::Resize { .. } => None,
        }
    }

    /// Finishes everything in flight, without starting new operations.
    fn settle(&mut self) -> Result<(), TestCaseError> {
        for round in 0..20_000 {
            if self.pending.is_empty() {
                (0..3).for_each(|at| self.hears(at));
                if self.pending.is_empty() {
                    return Ok(());
                }
            }
            self.go_on();
            if round % 500 == 499 {
                self.now = self.now + Duration::from_secs(6);
                (0..3).for_each(|at| self.happens(at, NameEvent::Tick));
            }
        }
        Err(TestCaseError::fail(format!("it does not settle: {:?}", self.pending)))
    }

    fn check(&self) -> Result<(), TestCaseError> {
        prop_assert!(self.answers.iter().all(|times| *times == 1), "answered so often: {:?}", self.answers);
        for (names, site) in &self.sites {
            for (serial, actor) in &site.actors {
                let record = self.directory.name(&actor.bid.name);
                let holder = record.and_then(|record| record.holder);
                prop_assert_eq!(holder, Some(site.place(*serial)), "{:?} lives and does not hold its name", actor);
                prop_assert_eq!(names.held(&actor.bid.name), Some(*serial));
            }
            prop_assert!(names.work.is_empty() && names.telling.is_empty(), "{:?}", names.work);
        }
        for record in self.directory.names().filter(|record| record.state == NameState::Live) {
            let at = record.holder.map_or(0, |holder| holder.node.0 as usize - 1);
            prop_assert!(self.sites[at].0.held(&record.name).is_some(), "nobody lives as {}", record.name);
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn names_settle_with_one_holder_each_and_every_creator_answered_once(seed: u64, length in 1usize..120) {
        let mut world = World::new(seed);
        for _ in 0..length {
            if world.pending.is_empty() || world.below(3) == 0 {
                world.begin();
            } else {
                world.go_on();
            }
        }
        world.settle()?;
        world.check()?;
    }
}

/// Follows one creation from its first event to its last action.
#[test]
fn a_free_name_is_claimed_and_started_and_its_creator_answered() {
    let mut world = World::new(1);
    let (names, site) = &mut world.sites[0];
    let now = world.now;
    let name = named("n");
    let mut handle = |site: &Site, event| names.handle(site, now, event);
    let reply = To::Creator(0);
    let chooses = handle(site, NameEvent::Create { name: name.clone(), spec: spec("n"), reply });
    let [NameAction::ChooseHost { search, bid, spec, .. }] = &chooses[..] else { panic!("{chooses:?}") };
    let chosen = NameEvent::HostChosen { search: *search, bid: bid.clone(), chosen: Ok((site.node, spec.clone())) };
    let claims = handle(site, chosen);
    let [NameAction::Claim(bid)] = &claims[..] else { panic!("{claims:?}") };
    let seat = WorkerPlace { worker: WORKER, serial: Serial(7), spare_epochs: 0 };
    let answer = Ok(Answer::Granted { epoch: 4, is_first: false });
    let starts = handle(site, NameEvent::Claimed { bid: bid.clone(), seat, answer });
    let [NameAction::Start { bid, epoch: 4, .. }] = &starts[..] else { panic!("{starts:?}") };
    site.actors.insert(seat.serial, Actor { bid: bid.clone(), epoch: 4, lives: true });
    let done = handle(site, NameEvent::Started { name, serial: seat.serial, epoch: 4 });
    let [NameAction::Tell { command: Command::Started { .. }, then: Then::Nothing }, answered, resolved] = &done[..]
    else {
        panic!("{done:?}")
    };
    assert!(matches!(answered, NameAction::Reply { outcome: Ok(placement), .. } if placement.placed.created));
    assert!(matches!(resolved, NameAction::Resolved { epoch: 4, .. }));
}

#[test]
fn names_of_a_lost_host_are_left_to_the_leader_for_a_second() {
    let mut world = World::new(1);
    world.directory.apply(&crate::testing::claim(1, "t.actor/a", 2, 0));
    world.directory.apply(&Command::Evict { node: NodeId(2) });
    world.directory.apply(&Command::LeaseLost { node: NodeId(2), generation: 1 });
    let (names, site) = &mut world.sites[0];
    site.copy = world.directory.clone();
    assert_eq!(site.copy.name("t.actor/a").map(|record| record.state), Some(NameState::Unplaced));
    let name = named("t.actor/a");
    let missed = || NameEvent::Missed { name: name.clone(), starts: true, stale: false };
    assert!(names.handle(site, world.now, NameEvent::HostsLost).is_empty());
    assert!(names.handle(site, world.now, missed()).is_empty(), "the leader finds a host");
    assert!(names.handle(site, world.now + Duration::from_millis(500), NameEvent::Tick).is_empty());
    let sought = names.handle(site, world.now + Duration::from_millis(1500), NameEvent::Tick);
    assert!(matches!(&sought[..], [NameAction::ChooseHost { .. }]), "{sought:?}");
}

//! The state machine that decides how one host acquires, holds and releases global names. It performs no I/O.
//!
//! The agent passes in every [`NameEvent`] that concerns a name and executes the [`NameAction`]s that are returned. Their results are
//! passed in as further events. `create` contains the whole creation of a name, from the first event to the last action. `life` handles the
//! lifecycle of the actor that holds a name, `moves` moves it to a chosen host, and `follow` reacts to changes in the directory.
//! `exit` decides which event the exit of an actor becomes.
//!
//! Each name with an operation in progress has one `NameWork`. Further requests for the name wait for that same operation:
//!
//! ```text
//!   Reading ──▶ Elsewhere (another host places it, or holds it)
//!    │  ▲ │
//!    │  └─┴ LeftToLeader (its host is lost: the leader finds another)
//!    │
//!    └▶ Choosing ──▶ Claiming ──▶ Starting ──▶ (live: no work)
//!                       ▲   ▲                    │
//!        AwaitingWorker ┘   └──── Releasing ◀─── Stopping
//! ```
//!
//! - **N-1.** An event that responds to an obsolete step is ignored. Grants are the exception, because a grant takes effect even if its
//!   requester has stopped waiting.
//! - **N-2.** The local view of the directory is used only if it has caught up with the grants that this host has heard of (`Heard`).
//! - **N-3.** A host that another host has chosen for a name claims the name itself and never passes it to a third host. Hosts therefore
//!   never wait for each other in a cycle.
//! - **N-4.** Every [`Reply`](NameAction::Reply) that arrived with an event is used exactly once.

mod create;
mod exit;
mod follow;
mod heard;
mod life;
mod moves;
#[cfg(test)]
mod tests;

use crate::directory::{Answer, Command, Declaration, NameRecord};
use create::Want;
pub use exit::{NameFate, NamedExit, StopCause};
use heard::Heard;
pub use life::{RestartCause, allows};
use odeon_protocol::{
    Address, Direct, NodeId, Reason, Serial, Time, WorkerId,
    control::{Placed, Policy, Refusal, Spec, WireCodec},
    peer::{Adoption, Intent},
    simulated::RandomState,
};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

/// The default timeout of a request to another host.
const CALL_WAIT: Duration = Duration::from_secs(5);

/// Where an actor was placed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The reply for its creator.
    pub placed: Placed,
    /// Its current location.
    pub place: Direct,
    /// The epoch of its name, or 0 if it is anonymous.
    pub epoch: u64,
}

/// An input of the state machine. `R` is the handle through which a creation is answered.
#[derive(Debug)]
#[expect(missing_docs, reason = "fields are what their types say, or the variant does")]
pub enum NameEvent<R> {
    /// A process of this host creates an actor under a name.
    Create { name: Arc<str>, spec: Spec, reply: R },
    /// Another agent chose this host for a name, and passes on the requester's intent.
    PlaceHere { name: Arc<str>, spec: Spec, intent: Intent, reply: R },
    /// The leader gives this host a name whose own host is lost, or its holder hands it over.
    Adopt { adoption: Adoption, reply: R },
    /// Messages for a name are waiting in the router. `stale` is set if the name's presumed location refused them.
    Missed { name: Arc<str>, starts: bool, stale: bool },
    /// Answers [`NameAction::Read`].
    Read { name: Arc<str>, record: Result<Option<NameRecord>, Refusal> },
    /// Answers [`NameAction::ChooseHost`] with the host and the creator's remaining time.
    HostChosen { search: u64, bid: Bid, chosen: Result<(NodeId, Spec), Refusal> },
    /// Answers [`NameAction::AskHost`].
    HostAnswered { name: Arc<str>, request: u64, host: NodeId, answer: Result<Placement, Refusal> },
    /// Answers [`NameAction::Claim`]: there is no worker for the actor.
    NoWorker { bid: Bid, why: Refusal },
    /// Answers [`NameAction::Claim`] with the name directory's reply.
    Claimed { bid: Bid, seat: WorkerPlace, answer: Result<Answer, Refusal> },
    /// Answers [`NameAction::Tell`].
    Told { command: Command, then: Then, answer: Result<Answer, Refusal> },
    /// The delay of a [`NameAction::Wake`] has elapsed.
    Woken { name: Arc<str>, wake: Wake },
    /// An actor's start has succeeded.
    Started { name: Arc<str>, serial: Serial, epoch: u64 },
    /// An actor's start has failed.
    StartFailed { name: Arc<str>, epoch: u64, why: Refusal },
    /// An actor has begun to stop.
    Stopping { name: Arc<str>, serial: Serial, epoch: u64 },
    /// An actor has stopped. `dormant` is set if the next message should start it again.
    Stopped { name: Arc<str>, epoch: u64, dormant: bool },
    /// A deactivated actor has stopped so that it can be archived.
    Archived { name: Arc<str>, epoch: u64 },
    /// An actor is gone and must be restarted from its declaration.
    Again { bid: Bid, after: RestartCause },
    /// An actor was stopped because this host no longer meets its requirements.
    Unfit { bid: Bid },
    /// An actor was stopped so that it can move to the host `to`.
    Leaves { bid: Bid, to: NodeId },
    /// Answers [`NameAction::Offer`], regardless of the outcome.
    Offered { name: Arc<str>, epoch: u64 },
    /// The members of a named troupe were dropped with the host's lease.
    TroupeDropped { name: Arc<str>, why: Refusal },
    /// A worker has registered, has exited permanently, or fails to start.
    WorkersChanged,
    /// Other hosts have lost their names.
    HostsLost,
    /// The name directory or another local source has new information about these names.
    News { names: Vec<Arc<str>> },
    /// Occurs every 500 ms.
    Tick,
}

/// An action for the agent to execute.
#[derive(Debug)]
#[expect(missing_docs, reason = "fields are what their types say, or the variant does")]
pub enum NameAction<R> {
    /// Ask the leader for a name's record: [`NameEvent::Read`]. An archived actor is reported as dormant, with the epoch 0.
    Read { name: Arc<str> },
    /// Choose a host that is not in `not`: [`NameEvent::HostChosen`].
    ChooseHost { search: u64, bid: Bid, spec: Spec, not: BTreeSet<NodeId> },
    /// Ask another host to place the actor: [`NameEvent::HostAnswered`].
    AskHost { name: Arc<str>, request: u64, host: NodeId, spec: Spec, intent: Intent },
    /// Find a worker and a serial for the actor, and claim the name in the name directory: [`NameEvent::NoWorker`] or
    /// [`NameEvent::Claimed`].
    Claim(Bid),
    /// Start the actor, whose name was granted under that epoch: [`NameEvent::Started`] or [`NameEvent::StartFailed`].
    /// `is_first` is set if the name has certainly had no earlier grant.
    Start { bid: Bid, seat: WorkerPlace, epoch: u64, is_first: bool },
    /// Ask a host to adopt a name that was handed over to it: [`NameEvent::Offered`].
    Offer { to: NodeId, adoption: Adoption },
    /// Report a name's new status to the name directory: [`NameEvent::Told`].
    Tell { command: Command, then: Then },
    /// Pass in [`NameEvent::Woken`] after a delay.
    Wake { name: Arc<str>, after: Duration, wake: Wake },
    /// Answer a creation.
    Reply { reply: R, outcome: Result<Placement, Refusal> },
    /// Route the name's messages to `place`.
    Resolved { name: Arc<str>, place: Direct, epoch: u64 },
    /// Remove the name's route for this epoch.
    Unresolved { name: Arc<str>, epoch: u64 },
    /// Return the waiting messages to their senders: either all of them, or only those that would not have started the actor.
    Missing { name: Arc<str>, was_start: bool, why: Refusal },
    /// The name is dormant: drop the stop and kill signals at the front of its queue. If messages remain, pass in
    /// [`NameEvent::Missed`] again.
    DropSignals { name: Arc<str> },
    /// Messages for the name wait for its next instance.
    Hold { name: Arc<str>, epoch: u64, serial: Serial },
    /// A running troupe was created again with different sizes.
    Resize { serial: Serial, size: odeon_protocol::control::Troupe },
    /// Pass the name in again with [`NameEvent::News`] once the local view of the name directory has advanced.
    LookAgain { name: Arc<str> },
}

/// A request to start an actor under a name, together with the grant that it succeeds.
#[derive(Clone, Debug)]
pub struct Bid {
    /// The name.
    pub name: Arc<str>,
    /// The actor to start.
    pub declaration: Arc<Declaration>,
    /// The epoch of the previous grant, or 0 if there is none.
    pub follows: u64,
}

/// A place for an actor in a worker of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerPlace {
    /// The worker.
    pub worker: WorkerId,
    /// The actor's serial.
    pub serial: Serial,
    /// How many epochs the grant reserves for reactivations.
    pub spare_epochs: u8,
}

/// The next step after a report to the name directory.
#[derive(Clone, Debug)]
pub enum Then {
    /// Nothing.
    Nothing,
    /// The requests that wait for the name fail with the reason why its actor could not start.
    Fail(Refusal),
    /// The name is free or dormant, so the requests that wait for it start over.
    Released,
    /// The name was released for another host to claim.
    GivenUp(Arc<Declaration>),
    /// The target host is asked to claim the name.
    HandedOver {
        /// The actor that the target host should start.
        bid: Bid,
        /// The host.
        to: NodeId,
    },
}

/// The reason for a delayed wake-up.
#[derive(Clone, Debug)]
pub enum Wake {
    /// The name's record is read again.
    Read,
    /// The backoff of an actor that failed or lost its process has elapsed.
    Rested(Bid),
    /// A failed report to the name directory is retried.
    Tell,
}

/// The current state that decisions depend on. Its methods have no side effects.
pub trait NameContext {
    /// This host.
    fn node(&self) -> NodeId;
    /// Returns the name of a host.
    fn name_of(&self, node: NodeId) -> String;
    /// Returns whether a location belongs to this agent's current incarnation.
    fn is_here(&self, place: Direct) -> bool;
    /// Returns whether the incarnation that a location belongs to has ended permanently.
    fn is_over(&self, place: Direct) -> bool;
    /// Returns a name's record in the local view of the name directory.
    fn record(&self, name: &str) -> Option<NameRecord>;
    /// Returns a name's holder in the local view.
    fn holder(&self, name: &str) -> Option<Direct>;
    /// Returns the latest epoch in the local view.
    fn epoch(&self) -> u64;
    /// Returns whether any actor has ever been archived, according to the local view.
    fn has_archive(&self) -> bool;
    /// Returns whether the first frame that waits for the name is a stop or kill signal.
    fn signal_waits(&self, name: &str) -> bool;
    /// Returns the placement of a local actor, or `None` once it has stopped.
    fn placement(&self, serial: Serial) -> Option<Placement>;
    /// Returns the type of a local actor.
    fn type_of(&self, serial: Serial) -> Option<Arc<str>>;
    /// Returns whether the actor's process has exited, or the actor has begun to stop.
    fn is_ending(&self, serial: Serial) -> bool;
    /// Returns whether a worker accepts new actors.
    fn takes_actors(&self, worker: WorkerId) -> bool;
    /// Returns whether a worker currently runs the type.
    fn runs(&self, type_name: &str) -> bool;
    /// Returns whether a worker that runs the type is expected soon.
    fn awaits(&self, type_name: &str) -> bool;
    /// Checks that this host may run the actor. The error names the unmet requirement.
    fn fits(&self, spec: &Spec) -> Result<(), Refusal>;
    /// Returns the actor's policy, combined from the creation and its type.
    fn policy(&self, spec: &Spec) -> Policy;
    /// Returns whether the policy is unknown here, because the type has never run on this host.
    fn knows_no_policy(&self, spec: &Spec) -> bool;
    /// Returns whether the agent is stopping, so that its names move to other hosts.
    fn is_stopping(&self) -> bool;
    /// Returns whether this host has lost its names, and their actors are being stopped.
    fn is_fenced(&self) -> bool;
    /// Returns whether no leader has renewed this host's lease recently.
    fn is_alone(&self) -> bool;
}

/// The global names of one host. See the module documentation.
#[derive(Debug)]
pub struct Names<R> {
    /// Names whose actors live here.
    held: HashMap<Arc<str>, Serial, RandomState>,
    /// Names with an operation in progress.
    work: HashMap<Arc<str>, Box<NameWork<R>>, RandomState>,
    /// For each name, the number of reports to the name directory that are in flight.
    telling: HashMap<Arc<str>, u32, RandomState>,
    /// The latest report for each name that must be retried once there is a quorum.
    unreported: HashMap<Arc<str>, Command, RandomState>,
    /// The times at which actors were restarted after a failure.
    restarts: HashMap<Arc<str>, Vec<Time>>,
    /// For actors with their own process, how often they have lost it and when they last did.
    losses: HashMap<Arc<str>, (u32, Time)>,
    heard: Heard,
    /// When another host was last seen to have lost its names.
    lost: Option<Time>,
    /// The last number that was assigned to a search or a request.
    number: u64,
}

impl<R> Default for Names<R> {
    fn default() -> Self {
        Self {
            held: HashMap::default(),
            work: HashMap::default(),
            telling: HashMap::default(),
            unreported: HashMap::default(),
            restarts: HashMap::new(),
            losses: HashMap::new(),
            heard: Heard::default(),
            lost: None,
            number: 0,
        }
    }
}

/// The operation in progress on a name, and the requests that wait for it.
#[derive(Debug)]
struct NameWork<R> {
    step: NameStep,
    waiters: Vec<Waiter<R>>,
    /// The actor to start if the name has no declaration yet.
    spec: Option<Spec>,
    /// The strongest intent of any waiter.
    intent: Intent,
    /// Whether the actor must be placed on this host.
    here: bool,
    /// Hosts that refused it.
    not: BTreeSet<NodeId>,
    /// The request to another host that is in flight.
    request: Option<u64>,
    /// Whether that request created the actor, and no creator has been notified yet.
    made: bool,
    tries: u32,
    lost_starts: u32,
    /// This host holds the grant but the actor is gone, so it is restarted even if there are no waiters.
    revives: bool,
    since: Time,
}

impl<R> NameWork<R> {
    /// Creates an operation without waiters.
    fn new(step: NameStep, now: Time) -> Self {
        Self {
            step,
            waiters: Vec::new(),
            spec: None,
            intent: Intent::Reach,
            here: false,
            not: BTreeSet::new(),
            request: None,
            made: false,
            tries: 0,
            lost_starts: 0,
            revives: false,
            since: now,
        }
    }

    /// Returns the milliseconds until the latest deadline of any creator.
    fn creators_wait(&self, now: Time) -> u32 {
        let until = self.waiters.iter().filter_map(|waiter| match waiter {
            Waiter::Creator { until, .. } => Some(*until),
            Waiter::Messages { .. } => None,
        });
        let left = until.max().map(|until| until.since(now)).unwrap_or_default();
        u32::try_from(left.as_millis()).unwrap_or(u32::MAX)
    }
}

#[derive(Clone, Debug)]
enum NameStep {
    /// The name's record is being read.
    Reading,
    /// The search with this number is looking for a host. That can take minutes, and another host may claim the name meanwhile.
    Choosing(u64),
    /// Another host was asked to place it.
    Elsewhere,
    /// Its host is lost, and the leader finds another one for it.
    LeftToLeader,
    Claiming,
    Starting(Serial),
    Stopping,
    Releasing,
    /// The grant with this epoch was handed over, and the target host was asked to claim the name.
    Offering(u64),
    /// No worker runs the type at the moment, but one is expected.
    AwaitingWorker(Bid),
}

/// A request that waits for a name.
#[derive(Debug)]
enum Waiter<R> {
    /// `from_afar` is set if another agent sent the request on behalf of its own creator.
    Creator { type_name: Arc<str>, until: Time, reply: R, from_afar: bool },
    /// Messages in the router. `was_start` is set if they start the actor when it is not running.
    Messages { was_start: bool },
}

impl<R> Names<R> {
    /// Handles an event, and returns the actions to execute in order.
    pub fn handle(&mut self, host: &impl NameContext, now: Time, event: NameEvent<R>) -> Vec<NameAction<R>> {
        let mut turn = NameTurn { names: self, host, now, actions: Vec::new() };
        turn.handle(event);
        turn.actions
    }

    /// The actor of this host that holds the name.
    #[must_use]
    pub fn held(&self, name: &str) -> Option<Serial> {
        self.held.get(name).copied()
    }

    /// Returns whether an operation on the name is in progress: a lookup, a start, a stop or a move.
    #[must_use]
    pub fn is_busy(&self, name: &str) -> bool {
        self.work.contains_key(name)
    }

    /// Returns the number of names whose reports to the name directory have not been committed.
    #[must_use]
    pub fn pending_reports(&self) -> usize {
        self.telling.len() + self.unreported.len()
    }

    /// Returns whether no name is held and no operation or report is pending.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.telling.is_empty() && self.unreported.is_empty() && self.held.is_empty() && self.work.is_empty()
    }

    /// Returns whether a local actor holds the name, or an operation or a report for it is pending.
    fn is_cared_for(&self, name: &str) -> bool {
        let is_told_of = self.telling.contains_key(name) || self.unreported.contains_key(name);
        is_told_of || self.held.contains_key(name) || self.work.contains_key(name)
    }

    const fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

/// One event being handled.
struct NameTurn<'a, R, H> {
    names: &'a mut Names<R>,
    host: &'a H,
    now: Time,
    actions: Vec<NameAction<R>>,
}

impl<R, H: NameContext> NameTurn<'_, R, H> {
    fn handle(&mut self, event: NameEvent<R>) {
        match event {
            NameEvent::Create { name, spec, reply } => self.create(&name, spec, reply),
            NameEvent::PlaceHere { name, spec, intent, reply } => self.place_here(&name, spec, intent, reply),
            NameEvent::Adopt { adoption, reply } => self.adopt(adoption, reply),
            NameEvent::Missed { name, starts, stale } => self.missed(&name, starts, stale),
            NameEvent::Read { name, record: Ok(record) } => self.decide(&name, record),
            NameEvent::Read { name, record: Err(why) } => self.fail(&name, why),
            NameEvent::HostChosen { search, bid, chosen } => self.host_chosen(search, bid, chosen),
            NameEvent::HostAnswered { name, request, host, answer } => self.host_answered(&name, host, request, answer),
            NameEvent::NoWorker { bid, why } => self.not_here(bid, why),
            NameEvent::Claimed { bid, seat, answer } => self.claimed(bid, seat, answer),
            NameEvent::Told { command, then, answer } => self.on_reported(command, then, answer),
            NameEvent::Woken { name, wake } => self.woken(&name, wake),
            NameEvent::Started { name, serial, epoch } => self.started(&name, serial, epoch),
            NameEvent::StartFailed { name, epoch, why } => self.start_failed(&name, epoch, why),
            NameEvent::Stopping { name, serial, epoch } => self.stopping(&name, serial, epoch),
            NameEvent::Stopped { name, epoch, dormant } => {
                self.stopped(&name, epoch, Command::Released { name: name.clone(), epoch, dormant });
            }
            NameEvent::Archived { name, epoch } => {
                self.stopped(&name, epoch, Command::Archive { name: name.clone(), epoch });
            }
            NameEvent::Again { bid, after } => self.again(bid, after),
            NameEvent::Unfit { bid } => self.unfit(bid),
            NameEvent::Leaves { bid, to } => self.leaves(bid, to),
            NameEvent::Offered { name, epoch } => self.offered(&name, epoch),
            NameEvent::TroupeDropped { name, why } => {
                self.names.held.remove(&name);
                // If the first member was still starting, requests may be waiting for the name.
                self.try_later(&name, why);
            }
            NameEvent::WorkersChanged => self.workers_changed(),
            NameEvent::HostsLost => self.names.lost = Some(self.now),
            NameEvent::News { names } => self.news(&names),
            NameEvent::Tick => self.tick(),
        }
    }

    fn work(&mut self, name: &str) -> Option<&mut NameWork<R>> {
        self.names.work.get_mut(name).map(|work| &mut **work)
    }

    fn step(&mut self, name: &str, step: NameStep) {
        if let Some(work) = self.work(name) {
            work.step = step;
        }
    }

    fn step_or_new(&mut self, name: &Arc<str>, step: NameStep) {
        match self.names.work.get_mut(name) {
            Some(work) => work.step = step,
            None => drop(self.names.work.insert(name.clone(), Box::new(NameWork::new(step, self.now)))),
        }
    }

    /// Marks the actor to be restarted even if there are no waiters.
    fn revives(&mut self, name: &str) {
        if let Some(work) = self.work(name) {
            work.revives = true;
        }
    }

    fn act(&mut self, action: NameAction<R>) {
        self.actions.push(action);
    }

    fn wake(&mut self, name: &Arc<str>, after: Duration, wake: Wake) {
        self.act(NameAction::Wake { name: name.clone(), after, wake });
    }
}

/// Creates a refusal.
fn refusal(reason: Reason, text: impl Into<String>) -> Refusal {
    Refusal { reason, text: text.into() }
}

fn no_such(name: &str) -> Refusal {
    refusal(Reason::NoSuchActor, format!("no actor holds the global name {name}"))
}

fn taken(name: &str, has: &str) -> Refusal {
    refusal(Reason::Taken, format!("the global name {name} is held by an actor of type {has}"))
}

impl Bid {
    /// Returns the spec that creates the actor again.
    #[must_use]
    pub fn spec(&self) -> Spec {
        let Declaration { type_name, args, codec, policy, on, parent } = &*self.declaration;
        Spec {
            type_name: type_name.clone(),
            args: args.clone(),
            codec: *codec,
            global_name: Some(self.name.clone()),
            on: on.clone(),
            near: None,
            policy: Some(policy.clone()),
            parent: *parent,
            remaining_ms: u32::try_from(CALL_WAIT.as_millis()).unwrap_or(u32::MAX),
        }
    }
}

/// Returns the actor that the first message to a name of the form `type/key` starts.
#[must_use]
pub fn by_key(name: &str) -> Option<Spec> {
    let (type_name, key) = name.split_once('/')?;
    Some(Spec {
        type_name: type_name.into(),
        args: key.as_bytes().to_vec(),
        codec: WireCodec::Key,
        global_name: Some(name.into()),
        on: None,
        near: None,
        policy: None,
        parent: Direct::NONE,
        remaining_ms: u32::try_from(CALL_WAIT.as_millis()).unwrap_or(u32::MAX),
    })
}

/// Returns how long a creator waits.
#[must_use]
pub fn wait_of(spec: &Spec) -> Duration {
    if spec.remaining_ms == 0 { CALL_WAIT } else { Duration::from_millis(u64::from(spec.remaining_ms)) }
}

/// The address of an actor that holds a name.
fn address_of(name: &Arc<str>, place: Direct, epoch: u64) -> Address {
    Address::Named { name: name.clone(), starts: false, hint: place, epoch }
}

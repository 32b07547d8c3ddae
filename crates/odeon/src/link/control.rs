//! Control traffic: requests to the agent, their responses, and the notifications that the agent sends unprompted.

use super::{
    Link, LinkState,
    flow::{FlowKey, FlowRoute, FlowTarget, SentEnd, Via},
    names::NameCache,
};
use crate::{
    error::Error,
    runtime::{
        core::{
            ActorType, AnyCell, MessageOrigin,
            cell::{self, Birth, Extra, HeldName},
            handoff,
            run::{self, RELEASE, Reactivation},
            saves::SaveReceipt,
        },
        supervision::{ChildExited, Returned, ReturnedBody},
        system::{ServicePhase, SystemInner},
    },
};
use odeon_protocol::{
    Address, Direct, ExitCause, Reason, Serial,
    control::{self, ActorInfo, FromAgent, Placed, Refusal, Restart, Signal, ToAgent, WireCodec},
    fast_hash::FastHash,
    frame::Frame,
    limits::{ACTORS_LISTED_MAX, MOVABLE_LISTED_MAX},
    planted::{self, Fault},
    simulated::RandomState,
    state::StateSave,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};
use tokio::sync::oneshot;

/// Requests that have no response yet.
#[derive(Default)]
pub(super) struct ControlRequests {
    next: AtomicU64,
    /// The waiting callers by request number. A request that creates a child also stores the parent's serial.
    open: Mutex<HashMap<u64, (Serial, oneshot::Sender<FromAgent>), RandomState>>,
    /// Saves that are in flight.
    saves: Mutex<HashMap<u64, SaveReceipt, FastHash>>,
}

impl ControlRequests {
    /// Fails all pending requests, because no more responses will arrive.
    pub(super) fn lose(&self) {
        self.open.lock().clear();
        // Drop the receipts outside the lock, because each one notifies its actor.
        let saves = std::mem::take(&mut *self.saves.lock());
        drop(saves);
    }
}

impl Link {
    /// Sends a request, and returns a future for the matching response.
    pub(super) fn request<F: FnOnce(u64) -> ToAgent>(
        self: &Arc<Self>,
        make: F,
    ) -> impl Future<Output = Result<FromAgent, Refusal>> + Send + 'static + use<F> {
        self.request_for(Serial::default(), make)
    }

    /// Sends a request on behalf of an actor that is creating a child.
    pub(super) fn request_for<F: FnOnce(u64) -> ToAgent>(
        self: &Arc<Self>,
        parent: Serial,
        make: F,
    ) -> impl Future<Output = Result<FromAgent, Refusal>> + Send + 'static + use<F> {
        let number = self.requests.next.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        self.requests.open.lock().insert(number, (parent, sender));
        self.say(&make(number));
        let link = self.clone();
        if self.outbox.is_closed() {
            // The link may have been lost before the request was registered, in which case nothing else would fail it.
            self.requests.lose();
        }
        async move {
            let mut waiting = WaitingRequest { link: &link, number, parent, answer };
            (&mut waiting.answer).await.map_err(|_| {
                let error = link.gone();
                Refusal { reason: Reason::Unreachable, text: error.to_string() }
            })
        }
    }

    /// Asks the agent to persist a state.
    pub(super) fn save_state(&self, save: StateSave, receipt: SaveReceipt) {
        let request = self.requests.next.fetch_add(1, Ordering::Relaxed);
        self.requests.saves.lock().insert(request, receipt);
        let bytes = save.bytes();
        self.say_encoded(&control::encode_with_capacity(&ToAgent::SaveState { request, save: Box::new(save) }, bytes));
        if self.outbox.is_closed() {
            // The link may have been lost before the save was registered.
            self.requests.lose();
        }
    }

    /// Handles a response. A new child is registered with its parent right away, because the agent's next message may report its exit.
    fn answered_request(&self, request: u64, message: FromAgent) {
        let open = self.requests.open.lock().remove(&request);
        let (parent, unheard) = match open {
            Some((parent, waiting)) => {
                if let (FromAgent::Created { result: Ok(placed), .. }, Some(system)) = (&message, self.system()) {
                    system.record_remote_child(parent, &placed.address);
                }
                (parent, waiting.send(message).err())
            }
            None => (Serial::default(), Some(message)),
        };
        if let Some(unheard) = unheard {
            self.undo_creation(parent, unheard);
        }
    }

    /// Stops an anonymous actor whose creator has stopped waiting, because no reference to that actor exists.
    fn undo_creation(&self, parent: Serial, unheard: FromAgent) {
        if let FromAgent::Created { result: Ok(Placed { address, created: true, .. }), .. } = unheard
            && address.name().is_none()
        {
            if let (Address::Direct(place), true) = (&address, parent != Serial::default()) {
                self.disowned.lock().insert((parent, *place));
            }
            self.say_in_order(&ToAgent::End { target: address, kill: false, sender: Direct::NONE, flow: 0 });
        }
    }

    /// Handles a control frame.
    pub(super) fn control(self: &Arc<Self>, frame: &Frame) {
        match control::decode(&frame.body()) {
            Ok(message) => self.on_control(message),
            Err(error) => self.close_with_error(&error.to_string()),
        }
    }

    fn on_control(self: &Arc<Self>, message: FromAgent) {
        match message {
            FromAgent::Created { request, .. }
            | FromAgent::Found { request, .. }
            | FromAgent::Leased { request, .. }
            | FromAgent::Pages { request, .. }
            | FromAgent::Sealed { request }
            | FromAgent::Subscribed { request, .. }
            | FromAgent::Uploaded { request, .. }
            | FromAgent::Admin { request, .. } => self.answered_request(request, message),
            FromAgent::StateLoaded { request, .. } => self.answered_request(request, message),
            FromAgent::StateSaved { requests, result } => {
                for request in requests {
                    let receipt = self.requests.saves.lock().remove(&request);
                    receipt.into_iter().for_each(|receipt| receipt.answer(result.clone()));
                }
            }
            FromAgent::Shape { fingerprint, shape } => self.shape_found(fingerprint, shape.as_deref()),
            FromAgent::Start(start) => self.start(start, 0),
            FromAgent::StartWithEpochs { start, spare_epochs } => self.start(start, spare_epochs),
            FromAgent::Resolved { name, place, epoch } => {
                let woken = self.names.write().resolved(&name, place, epoch);
                woken.into_iter().for_each(Waker::wake);
            }
            FromAgent::Unresolved { name, epoch } => {
                let woken = self.names.write().unresolved(&name, epoch);
                woken.into_iter().for_each(Waker::wake);
            }
            FromAgent::List { request } => self.list(request),
            FromAgent::Query { request, json } => self.answer_query(request, &json),
            FromAgent::Stop => {
                self.state.send_if_modified(|state| {
                    let up = matches!(state, LinkState::Up);
                    if up {
                        *state = LinkState::Stop;
                    }
                    up
                });
            }
            FromAgent::ChildExited { parent, child, cause } => self.child_exited(parent, child, cause),
            FromAgent::Lost { node, boot, blocks, .. } => {
                let gone = |place: Direct| {
                    let whole = blocks.is_empty() && place.boot <= boot;
                    place.node == node && (whole || place.boot == boot && blocks.contains(&place.serial.block()))
                };
                self.lost(&gone, blocks.is_empty());
            }
            FromAgent::Lease { pause_at, .. } => self.run_until(pause_at),
            FromAgent::PlacesLost { places, .. } => {
                let places = BTreeSet::from_iter(places);
                self.lost(&|at| places.contains(&at), true);
            }
            FromAgent::Refused { text } => self.close_with_error(&text),
            other => {
                if let Some(system) = self.system() {
                    self.on_system_control(&system, other);
                }
            }
        }
    }

    fn on_system_control(self: &Arc<Self>, system: &SystemInner, message: FromAgent) {
        match message {
            FromAgent::DeadLettersWanted { wanted } => system.letters.want(wanted),
            FromAgent::DeadLetter(letter) => system.letters.notify_subscribers(&letter),
            FromAgent::Host(host) => system.hosts.known(*host),
            FromAgent::HostGone { node } => system.hosts.gone(node),
            FromAgent::Describe { request } => {
                let description = ActorType::describe_all(&system.kinds());
                self.say(&ToAgent::Described { request, description });
            }
            FromAgent::TryStates { request, type_name, states } => {
                let link = self.clone();
                let kind = system.kind(&type_name);
                drop(system.tokio.spawn_blocking(move || {
                    let trials = kind.and_then(ActorType::state).map(|state| state.try_states(&states));
                    link.say(&ToAgent::TriedStates { request, trials: trials.unwrap_or_default() });
                }));
            }
            FromAgent::Reloaded { serial, state } => {
                if let Some(cell) = system.registry.get(serial) {
                    run::reloaded(&cell, state);
                }
            }
            FromAgent::ListMovable { request } => {
                self.say(&ToAgent::ListedMovable { request, actors: movable(system) })
            }
            FromAgent::Clock(clock) => system.clock.follow(clock),
            FromAgent::Serve => _ = system.service.send_replace(ServicePhase::Serving),
            FromAgent::Retire => _ = system.service.send_replace(ServicePhase::Retired),
            other => tracing::debug!(?other, "ignoring an unexpected control message from the agent"),
        }
    }

    fn child_exited(&self, parent: Direct, child: Address, cause: ExitCause) {
        let cell = self.system().and_then(|system| system.registry.get(parent.serial));
        // Hold the lock until the exit is queued, because a restarting parent discards the exits that were queued before.
        let mut extra = cell.as_ref().map(|cell| cell.head().extra.lock());
        if let Address::Direct(place) = child {
            if let Some(Some(extra)) = extra.as_deref_mut() {
                extra.away.remove(&place);
            }
            if self.disowned.lock().remove(&(parent.serial, place)) {
                return;
            }
        }
        if let Some(cell) = &cell {
            // The error is ignored because a parent that has stopped does not need the notification.
            let _ = cell::push(
                cell,
                crate::runtime::core::MailboxEntry::ChildExited(Box::new(ChildExited { child, cause })),
                true,
            );
        }
    }

    /// Handles a signal for an actor.
    pub(super) fn signal(&self, frame: &Frame) {
        let signal: Signal = match control::decode(&frame.body()) {
            Ok(signal) => signal,
            Err(error) => return self.close_with_error(&error.to_string()),
        };
        let Some(cell) = self.system().and_then(|system| system.registry.get(frame.header.to.serial)) else { return };
        match signal {
            Signal::Next => handoff::order(&cell),
            Signal::NextIfFree => cell::signal(&cell, handoff::HANDS_OFF_IF_FREE),
            Signal::Release => cell::signal(&cell, RELEASE),
            other => cell::end(&cell, other == Signal::Kill),
        }
    }

    fn start(self: &Arc<Self>, start: control::Start, spare_epochs: u8) {
        let Some(system) = self.system() else { return };
        if !system.is_mine(system.place(start.serial)) {
            // The agent has started a new block of serials for the actors that it places in this process.
            system.own_block(start.serial.block());
        }
        if let Some(name) = &start.global_name {
            let woken = self.names.write().begin(name, start.serial, start.epoch);
            woken.into_iter().for_each(Waker::wake);
        }
        let serial = start.serial;
        let name = start.global_name.clone();
        let epoch = start.epoch;
        let is_unobserved = name.is_none() && start.parent == Direct::NONE;
        let Err(error) = start_placed(&system, start, spare_epochs) else { return };
        if is_unobserved {
            tracing::warn!(%error, "an anonymous actor could not be created");
        }
        if let Some(name) = &name {
            let mut names = self.names.write();
            names.ending(name, serial);
            let woken = names.ended(name, epoch);
            drop(names);
            woken.into_iter().for_each(Waker::wake);
        }
        let not_found = matches!(error, Error::NotFound);
        let cause = error.to_start_failure(name.as_deref());
        self.say(&ToAgent::Ended { serial, cause, not_found, told_to_stop: false });
    }

    fn list(&self, request: u64) {
        let Some(system) = self.system() else { return };
        let mut all = system.registry.all();
        all.sort_unstable_by_key(|cell| cell.head().serial);
        let actors = match self.external.get() {
            Some(external) => external.lock().infos().take(ACTORS_LISTED_MAX).collect(),
            None => all.iter().take(ACTORS_LISTED_MAX).map(info).collect(),
        };
        self.say(&ToAgent::Listed { request, actors });
    }

    /// Handles the loss of actors in other processes.
    ///
    /// The messages that those actors had are lost. Barriers distinguish them from messages that are being returned or passed to a
    /// successor. `taken_back` is set if the agent has already taken back the messages that were in flight to those actors.
    fn lost(&self, gone: &dyn Fn(Direct) -> bool, taken_back: bool) {
        for shard in &self.sending {
            let _nobody_writes = shard.writing.write();
            let names = self.names.read();
            let fences = shard.lock().fence_where(|key, route| routes_to_lost(key, route, &names, gone, taken_back));
            drop(names);
            for fence in &fences {
                if planted::is(Fault::NoFence) {
                    self.settle(fence.numbers.flow, fence.numbers.sequence, 1, SentEnd::Settled);
                } else {
                    self.send_fence(fence);
                }
            }
        }
        self.names.write().lose(gone);
    }

    /// Reports messages as lost, because their outcome will never be known.
    pub(super) fn report_lost(&self, flow: u32, key: &FlowKey, numbers: &[u32]) {
        let to = match &key.to {
            FlowTarget::Name(name) => Address::named(&**name, false),
            FlowTarget::Direct(place) => Address::Direct(*place),
            FlowTarget::Troupe(place) => Address::Troupe(*place),
        };
        let text = format!("{to} was lost with its process or host, along with its in-flight messages");
        // Match the sequence numbers, because other asks of this flow were forwarded and can still get a reply.
        let asks = self.asks.take_where(|ask| ask.flow == flow && numbers.contains(&ask.sequence));
        let count = numbers.len().saturating_sub(asks.len()) as u32;
        for ask in asks {
            ask.slot.fail(Error::from_wire(Reason::WorkerLost, text.as_str(), true));
        }
        if let (Some(system), 1..) = (self.system(), count) {
            self.count_lost(&system, key.from, to, count, text);
        }
    }

    /// Notifies a sender that `count` of its messages are lost.
    pub(super) fn count_lost(&self, system: &Arc<SystemInner>, sender: Serial, to: Address, count: u32, text: String) {
        let body = ReturnedBody::Lost { count };
        let lost = Returned { body, reason: Reason::WorkerLost, text, to, may_have_run: true };
        let sender = MessageOrigin::of(system.sender(sender), false);
        system.give_back_to(sender, lost);
    }
}

/// Returns the routes on which a flow needs barriers, with the first barrier's route last. The list is empty if none of the flow's
/// messages can have reached a lost actor.
fn routes_to_lost(
    key: &FlowKey,
    route: FlowRoute,
    names: &NameCache,
    gone: &dyn Fn(Direct) -> bool,
    taken_back: bool,
) -> Vec<Via> {
    let first = match route {
        FlowRoute::Place(first, _) => Some(first),
        FlowRoute::Agent => None,
    };
    let FlowTarget::Name(name) = &key.to else {
        // A troupe needs no barrier, because the agent that picked the members reports their lost messages.
        return first.filter(|place| gone(*place)).map(Via::Place).into_iter().collect();
    };
    // The agent may have sent or redirected messages to any location that it announced for the name. Check all of these locations in
    // turn, because messages may be on their way back from any of them.
    let others = names.recent(name).into_iter().filter(|place| Some(*place) != first);
    let places: Vec<_> = others.chain(first).collect();
    let forgotten = names.has_forgotten_places(name);
    if !forgotten && !places.iter().any(|place| gone(*place)) {
        return Vec::new();
    }
    let left = places.into_iter().filter(|place| !(taken_back && gone(*place)));
    [Via::Agent].into_iter().chain(left.map(Via::Place)).collect()
}

fn start_placed(system: &Arc<SystemInner>, start: control::Start, spare_epochs: u8) -> Result<(), Error> {
    let kind = system.kind(&start.type_name).ok_or_else(|| {
        Error::new(Reason::NoSuchType, format!("this worker does not have the actor type {}", start.type_name))
    })?;
    let here = system.is_mine(start.parent);
    // An anonymous actor outside a troupe restarts in place and keeps its mailbox, so its arguments are stored here.
    let starts_again = start.policy.restart != Restart::Never && start.codec == WireCodec::Postcard;
    let is_alone = start.global_name.is_none() && start.troupe.is_none();
    let extra = Extra {
        args: (starts_again && is_alone).then(|| start.args.as_slice().into()),
        policy: Some(Box::new(start.policy)),
        troupe: start.troupe,
        remote_parent: start.parent.some().filter(|_| !here),
        reactivation: (spare_epochs > 0).then(|| Box::new(Reactivation::new(start.codec, &start.args, spare_epochs))),
        ..Extra::default()
    };
    let birth = Birth {
        serial: start.serial,
        parent: if here { start.parent.serial } else { Serial::default() },
        identity: start.global_name.map(|name| Box::new(HeldName { name, epoch: start.epoch })),
        recorded: true,
        is_started_by_key: start.codec == WireCodec::Key,
        extra: Some(Box::new(extra)),
    };
    let cell = kind.make(system, start.codec, &start.args, birth)?;
    system.admit(cell)
}

/// Returns the actors that would lose nothing by a move. If there are too many, those with the fewest messages are listed.
fn movable(system: &SystemInner) -> Vec<(Serial, u64)> {
    let cells = system.registry.all();
    let heads = cells.iter().map(|cell| cell.head()).filter(|head| head.is_movable());
    let mut actors: Vec<_> = heads.map(|head| (head.serial, head.handled.load(Ordering::Relaxed))).collect();
    actors.sort_unstable_by_key(|(serial, handled)| (*handled, *serial));
    actors.truncate(MOVABLE_LISTED_MAX);
    actors
}

fn info(cell: &Arc<dyn AnyCell>) -> ActorInfo {
    let head = cell.head();
    let remote = head.with_extra(|extra| extra.remote_parent);
    let local = (head.parent != Serial::default()).then(|| head.system.place(head.parent));
    ActorInfo {
        serial: head.serial,
        type_name: head.kind.name.to_owned(),
        global_name: head.identity.as_ref().map(|identity| identity.name.to_string()),
        epoch: head.instance_epoch(),
        parent: local.or(remote).unwrap_or(Direct::NONE),
        mailbox: head.load().0 as u64,
        handled: head.handled.load(Ordering::Relaxed),
    }
}

/// A caller that is waiting for a response. Dropping it removes the pending request, unless the request creates a child.
struct WaitingRequest<'a> {
    link: &'a Link,
    number: u64,
    parent: Serial,
    answer: oneshot::Receiver<FromAgent>,
}

impl Drop for WaitingRequest<'_> {
    fn drop(&mut self) {
        // Keep a request that creates a child, because its response identifies the child whose exit the parent must not receive.
        if self.parent == Serial::default() {
            self.link.requests.open.lock().remove(&self.number);
        }
        self.answer.close();
        if let Ok(unheard) = self.answer.try_recv() {
            self.link.undo_creation(self.parent, unheard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId};

    #[test]
    fn fences_cover_every_route_of_messages_returned_from_a_lost_location() {
        let at = |serial| Direct { node: NodeId(serial), boot: Boot(1), serial: Serial(serial) };
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        let key = FlowKey { from: Serial(9), to: FlowTarget::Name(name.clone()), lane: 0 };
        let ways = |names: &NameCache, lost, taken_back| {
            let mut ways =
                routes_to_lost(&key, FlowRoute::Place(at(1), 1), names, &|place| place == at(lost), taken_back);
            ways.reverse();
            ways
        };
        drop(names.resolved(&name, at(1), 1));
        assert_eq!(ways(&names, 1, false), [Via::Place(at(1)), Via::Agent]);
        assert_eq!(ways(&names, 1, true), [Via::Agent]);
        assert_eq!(ways(&names, 2, true), []);
        drop(names.resolved(&name, at(2), 2));
        assert_eq!(ways(&names, 1, false), [Via::Place(at(1)), Via::Place(at(2)), Via::Agent]);
        assert_eq!(ways(&names, 1, true), [Via::Place(at(2)), Via::Agent]);
        assert_eq!(ways(&names, 2, true), [Via::Place(at(1)), Via::Agent]);
    }
}

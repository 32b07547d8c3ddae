//! The routing logic, which forwards, holds or returns each frame. It does no I/O and only appends to queues.
//!
//! - **R-1 (order).** Frames of the same class from one sender to one receiver stay in order.
//! - **R-2 (closed bodies).** The router does not decode message bodies. It reads the header, and the name if the address is not known.
//! - **R-3 (no silence).** Every message is forwarded, held for a bounded time, or returned with a reason.
//! - **R-4 (no waiting).** The router never waits for the controller or for a receiver.
//! - **R-5 (no disguise).** A frame is accepted only from the process or agent that owns its sender address.
//! - **R-6 (one chooser).** Only the sender's agent chooses the destination of a message for a name. If another agent finds that the
//!   receiver is gone, it bounces the message, even if the name has a new holder on its own host. The sender's process therefore knows
//!   every address where its messages may be when it learns that an address is lost.
//! - **R-7 (no holder without a lease).** If this host's lease was not renewed in time, messages and replies from its holders of global
//!   names are refused, because another host may hold the name by then.

mod lease_gate;
mod letters;
mod loss;
mod members;
mod names;
mod remote;
mod runs;
mod saves;
mod topics;
mod way_back;

use super::{
    PeerFrames,
    asks::{AskKey, AskTable, LostAsk, Towards},
    back::{self, Why},
    bounced::Bounced,
    budget::Budget,
    holds::{HoldTurn, Holds},
    pace::Pace,
    table::{NamePlace, Route, RoutingTable},
    troupes::TroupeRoutes,
    written_off::{MessageKey, WrittenOff},
};
use crate::{RouterEvent, RouterMetrics};
use bytes::{Bytes, BytesMut};
use odeon_cluster::{RateLimit, topics::TopicTable};
use odeon_protocol::{
    Direct, NodeId, Reason, Time, WorkerId,
    control::{FromAgent, encode},
    fast_hash::FastHash,
    frame::{self, Class, Frame, Header, Kind, flags},
    limits::{AGENT_BYTES_MAX, BLOCKS_MAX, HELD_BYTES, LARGE_FRAME_BYTES, LARGE_UNREAD_FOR},
    planted::{self, Fault},
    simulated::RandomState,
};
use odeon_sys::queue::Sender;
use odeon_transport::frame_io::{Outbox, PushError, share};
pub use saves::{SaveSink, WorkerSave};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::Notify;
use tracing::debug;

/// Where a frame came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameOrigin {
    /// A process of this host, which owns the frame's sender.
    Process(WorkerId),
    /// Another agent.
    Peer(NodeId),
    /// This agent itself.
    Agent,
}

/// A process of this host.
#[derive(Debug)]
struct LocalProcess {
    outbox: Outbox,
    /// The messages that have arrived since the link was sealed. They are never written.
    withheld: Option<Outbox>,
    name: String,
    /// Whether a warning about this process has been logged. Only one is logged.
    warned: bool,
    caches_names: bool,
    blocks: usize,
    pace: Arc<Pace>,
    /// Notified to close the link when the process has stopped reading.
    not_reading: Arc<Notify>,
    /// How many chunks of large frames the process has read, and for how long that number has not changed.
    taken: (u64, Duration),
}

impl LocalProcess {
    /// Returns the queue for tells, asks and signals.
    fn messages(&self) -> &Outbox {
        self.withheld.as_ref().unwrap_or(&self.outbox)
    }

    /// Queues an urgent frame. If the urgent queue is full, the process does not read, and its link is closed.
    fn push_urgent(&self, write: impl FnOnce(&mut BytesMut)) {
        // A closed link needs no handling here, because its reader detects that.
        if self.outbox.try_push(Class::Urgent, write) == Err(PushError::Full) {
            self.not_reading.notify_one();
        }
    }

    /// Queues an encoded frame as urgent.
    fn push_answer(&self, frame: BytesMut) {
        if frame.len() > LARGE_FRAME_BYTES {
            // Errors can be ignored: `Budget` bounds large frames, and the reader detects a closed link.
            let _ = self.outbox.try_push_large(Class::Urgent, share(frame));
        } else {
            self.push_urgent(|out| out.extend_from_slice(&frame));
        }
    }

    /// Closes the link if the process has made no progress on its queued large frames for `LARGE_UNREAD_FOR`. `elapsed` is the time
    /// since the previous call.
    fn look_at_large(&mut self, elapsed: Duration) {
        let (waiting, taken) = self.outbox.large();
        if waiting == 0 || taken != self.taken.0 {
            self.taken = (taken, Duration::ZERO);
            return;
        }
        // A long gap means that the agent itself was frozen, so the process still needs time to catch up.
        self.taken.1 += elapsed.min(LARGE_UNREAD_FOR / 2);
        if self.taken.1 >= LARGE_UNREAD_FOR {
            self.not_reading.notify_one();
        }
    }
}

/// The router's state. The module documentation lists its invariants.
pub(crate) struct Router {
    pub(crate) table: RoutingTable,
    pub(crate) troupes: TroupeRoutes,
    pub(crate) topics: TopicTable,
    pub(crate) now: Time,
    /// The time of the latest tick.
    ticked: Time,
    holds: Holds,
    asks: AskTable,
    pub(crate) budget: Budget,
    written_off: WrittenOff,
    bounced: Bounced,
    processes: HashMap<WorkerId, LocalProcess, FastHash>,
    /// The peers about which a warning has been logged. Only one is logged per peer.
    warned: HashSet<NodeId, RandomState>,
    /// The peers for which replies have been dropped.
    overfull: HashSet<NodeId, RandomState>,
    /// For each name, the epoch of its grant and the processes that have been sent its address.
    told: HashMap<Arc<str>, (u64, Vec<WorkerId>), RandomState>,
    me: Direct,
    peers: Arc<dyn PeerFrames>,
    /// The time until which holders of global names may send, or `None` before this agent's first lease.
    pub(crate) names_until: Option<Time>,
    /// The rate limit for dead letters, or `None` while no host has a listener.
    letters: Option<RateLimit>,
    /// Takes saves directly, once the state client has started.
    pub(crate) saves: Option<SaveSink>,
    events: Sender<RouterEvent>,
    metrics: Arc<RouterMetrics>,
}

impl Router {
    pub(crate) fn new(
        me: Direct,
        peers: Arc<dyn PeerFrames>,
        events: Sender<RouterEvent>,
        metrics: Arc<RouterMetrics>,
    ) -> Self {
        Self {
            table: RoutingTable::new(me.node, me.boot),
            troupes: TroupeRoutes::default(),
            topics: TopicTable::default(),
            now: Time::ZERO,
            ticked: Time::ZERO,
            holds: Holds::default(),
            asks: AskTable::default(),
            budget: Budget::default(),
            written_off: WrittenOff::default(),
            bounced: Bounced::default(),
            processes: HashMap::default(),
            warned: HashSet::default(),
            overfull: HashSet::default(),
            told: HashMap::default(),
            me,
            peers,
            names_until: None,
            letters: None,
            saves: None,
            events,
            metrics,
        }
    }

    /// Registers an admitted process. Returns the backpressure state for its link, and a notification that requests closing the link.
    pub(crate) fn attach(
        &mut self,
        id: WorkerId,
        name: String,
        outbox: Outbox,
        blocks: &[u64],
    ) -> (Arc<Pace>, Arc<Notify>) {
        blocks.iter().for_each(|block| self.table.lease(*block, id));
        let (pace, not_reading) = <(Arc<Pace>, Arc<Notify>)>::default();
        let blocks = blocks.len();
        let kept = (pace.clone(), not_reading.clone());
        let taken = (0, Duration::ZERO);
        let process = LocalProcess {
            outbox,
            withheld: None,
            name,
            warned: false,
            caches_names: true,
            blocks,
            pace,
            not_reading,
            taken,
        };
        self.processes.insert(id, process);
        kept
    }

    /// Leases a block to a process. Returns `false` if the process already has the maximum number of blocks.
    pub(super) fn lease(&mut self, block: u64, id: WorkerId) -> bool {
        if let Some(process) = self.processes.get_mut(&id) {
            if process.blocks >= BLOCKS_MAX {
                return false;
            }
            process.blocks += 1;
        }
        self.table.lease(block, id);
        true
    }

    /// Returns the outgoing queue for a process.
    pub(super) fn outbox(&self, id: WorkerId) -> Option<&Outbox> {
        self.processes.get(&id).map(|process| &process.outbox)
    }

    /// Routes frames from a local process. On an error, the caller must close the process's link.
    pub(crate) fn take(&mut self, from: WorkerId, frames: Vec<BytesMut>) -> Result<(), String> {
        self.weigh();
        let mut frames = frames.into_iter();
        while let Some(frame) = self.next_behind_runs(FrameOrigin::Process(from), &mut frames) {
            let (header, _) = Header::read(&frame).map_err(|error| error.to_string())?;
            if header.kind == Kind::Control {
                let bytes = frame.len();
                let body = body_of(frame)?;
                if !self.pass_save(from, &body) {
                    let waits = self.processes.get(&from).map(|process| process.pace.one_more(bytes));
                    self.events.push(RouterEvent::Control { process: from, body, waits });
                }
            } else if self.table.owns(from, header.from) {
                self.count_from_process(&header, 1);
                if self.is_too_late(&header) {
                    self.refuse_late(&header, &frame);
                } else {
                    if matches!(header.kind, Kind::Tell | Kind::Ask) {
                        self.written_off.begins(&header);
                    }
                    self.forward(FrameOrigin::Process(from), header, frame);
                }
            } else {
                self.warn_disguise(from, &header);
            }
        }
        Ok(())
    }

    fn count_from_process(&self, like: &Header, frames: u64) {
        self.metrics.frames_from_processes.add(frames);
        if is_of_light_client(like) {
            self.metrics.client_messages.add(frames);
        }
    }

    fn ask_ended(&mut self, answer: &Header) {
        self.forget_ask(&(answer.to, answer.correlation));
    }

    /// Stops tracking an ask whose reply is no longer awaited.
    pub(super) fn forget_ask(&mut self, key: &AskKey) {
        if let Some(ask) = self.asks.remove(key) {
            self.ask_over(&ask);
        }
    }

    /// Stops tracking an ask that its receiver returned or never received. If the ask has been forwarded in the meantime, the entry stays,
    /// because it now belongs to the forwarded message.
    pub(super) fn ask_not_there(&mut self, key: &AskKey, message: MessageKey) {
        if let Some(ask) = self.asks.remove_message(key, message) {
            self.ask_over(&ask);
        }
    }

    /// Updates the load of a troupe member after an ask has closed. Asks in a flow are counted by sequence number instead.
    pub(super) fn ask_over(&mut self, ask: &LostAsk) {
        let MessageKey { sender, flow, .. } = ask.message;
        if flow == 0 && sender.node == self.me.node {
            self.troupes.ask_ended(ask.of);
        }
    }

    /// Routes frames from another agent.
    pub(crate) fn take_from_peer(&mut self, peer: NodeId, frames: Vec<BytesMut>) {
        self.weigh();
        let mut frames = frames.into_iter();
        while let Some(frame) = self.next_behind_runs(FrameOrigin::Peer(peer), &mut frames) {
            match Header::read(&frame) {
                Ok((header, _)) if self.may_come_from(peer, &header) => {
                    self.metrics.frames_from_peers.add(1);
                    self.forward(FrameOrigin::Peer(peer), header, frame);
                }
                // The process of the name's former holder is still running, so it has to learn that its message was refused.
                Ok((header, _)) if self.is_of_former_holder(peer, &header) => {
                    let text = format!("{}: its name was granted to another host", header.from);
                    if matches!(header.kind, Kind::Reply | Kind::Failure) {
                        let why = Why { reason: Reason::Fenced, text, may_have_run: true };
                        self.fail((header.to, header.correlation), header.from, &why);
                    } else {
                        self.give_back(&frame, &Why::not_run(Reason::Fenced, text));
                    }
                }
                Ok((header, _)) => self
                    .warn_peer(peer, &format!("the peer may not send {:?} frames from {}", header.kind, header.from)),
                Err(error) => self.warn_peer(peer, &error.to_string()),
            }
        }
    }

    /// Returns whether to accept a frame from another agent.
    ///
    /// The sender must be on that agent's host, in a live incarnation. From an address that has lost its name, only signals and returned
    /// messages whose handler never started are accepted.
    fn may_come_from(&self, peer: NodeId, header: &Header) -> bool {
        let may_say = || match self.table.route(header.from) {
            Route::Nobody(Reason::HostLost) => {
                let has_not_begun = header.kind == Kind::Returned && !header.has(flags::MAY_HAVE_RUN);
                // Accept signals, because actors that the former holder told to stop must still stop.
                (has_not_begun || header.kind == Kind::Signal) && !self.table.is_over(peer, header.from.boot)
            }
            _ => true,
        };
        header.from.node == peer && header.kind != Kind::Control && may_say()
    }

    /// Returns whether this is a message or reply from an actor that has lost its name, on a peer whose incarnation is still alive.
    fn is_of_former_holder(&self, peer: NodeId, header: &Header) -> bool {
        let is_said = matches!(header.kind, Kind::Tell | Kind::Ask | Kind::Reply | Kind::Failure);
        header.from.node == peer && self.is_on_living_host(header.from) && is_said
    }

    /// Routes a frame that this agent created.
    pub(crate) fn send(&mut self, frame: BytesMut) {
        if let Ok((header, _)) = Header::read(&frame) {
            self.forward(FrameOrigin::Agent, header, frame);
        }
    }

    /// Sends a control message to a process, in order with the other frames for it.
    pub(crate) fn control(&self, to: WorkerId, message: &FromAgent) {
        let Some(process) = self.processes.get(&to) else { return };
        let header = Header { class: Class::Urgent, ..Header::new(Kind::Control) };
        process.push_urgent(|out| {
            frame::write(out, &header, &[], &encode(message));
        });
    }

    /// Returns the number of tracked open asks and the number of held messages.
    pub(super) fn waiting(&self) -> (usize, usize) {
        (self.asks.len(), self.holds.len())
    }

    /// Returns the total size of the held frames in bytes.
    #[cfg(test)]
    pub(crate) fn held_bytes(&self) -> usize {
        self.holds.bytes()
    }

    /// Measures the queued bytes and updates the backpressure, if a measurement is due.
    fn weigh(&mut self) {
        if self.budget.is_due(self.now) {
            let local =
                self.processes.values().map(|process| process.outbox.queued()).sum::<usize>() + self.holds.bytes();
            self.budget.look(self.now, local, self.peers.queued());
        }
    }

    /// Sends a control message to every process.
    pub(crate) fn control_all(&self, message: &FromAgent) {
        self.processes.keys().for_each(|process| self.control(*process, message));
    }

    fn forward(&mut self, origin: FrameOrigin, header: Header, frame: BytesMut) {
        match header.kind {
            Kind::Tell | Kind::Ask | Kind::Signal => self.message(origin, header, frame),
            Kind::Reply | Kind::Failure => {
                self.ask_ended(&header);
                self.troupes.came_back(header.from, header.to, header.flow, header.sequence);
                self.answer(&header, frame);
            }
            Kind::Settled => {
                self.troupes.settled(&header);
                self.answer(&header, frame);
            }
            Kind::Returned => self.returned(origin, &header, frame),
            Kind::Publish => self.publish(origin, frame),
            Kind::Control | Kind::Void | Kind::Chunk | Kind::Credit => {}
        }
    }

    fn message(&mut self, origin: FrameOrigin, mut header: Header, mut frame: BytesMut) {
        if self.budget.is_spent() && header.kind != Kind::Signal && header.class != Class::Urgent {
            let text =
                format!("this host's agent has reached its limit of {} MiB of queued messages", AGENT_BYTES_MAX >> 20);
            return self.give_back(&frame, &Why::not_run(Reason::Full, text));
        }
        if header.has(flags::TROUPE) && !header.to.is_none() || self.table.route(header.to) == Route::Troupe {
            return self.pass_to_troupe(origin, header.to, frame);
        }
        if header.to.is_none() {
            let Some(name) = frame::extensions_of(&frame).to_name() else {
                return self.give_back(
                    &frame,
                    &Why::not_run(Reason::NoSuchActor, "the message has neither an address nor a name"),
                );
            };
            // A process sends to its own actor this way when that is stopping, which the controller may not have recorded yet. The
            // message would come back, and could then be overtaken. The controller answers a held message after that report.
            let is_in_origin = |known: &NamePlace| match origin {
                FrameOrigin::Process(process) => self.table.route(known.place) == Route::Process(process),
                _ => false,
            };
            let Some(known) = self.table.name(name).filter(|known| !self.holds.has(name) && !is_in_origin(known))
            else {
                let name = name.to_owned();
                return self.hold(&name, frame);
            };
            if self.table.route(known.place) == Route::Troupe {
                return self.pass_to_troupe(origin, known.place, frame);
            }
            self.follow(&header, Direct::NONE, HoldTurn::Last, known.place);
            header.to = known.place;
            header.to_epoch = known.epoch;
            if let FrameOrigin::Process(process) = origin {
                self.tell_where(process, name, known);
            }
            frame::set_to(&mut frame, known.place, known.epoch);
        }
        if matches!(origin, FrameOrigin::Peer(_)) && self.bounced.has(header.from, header.flow, header.to) {
            return self.bounce(frame, "the name has moved in the meantime");
        }
        self.deliver(origin, &header, frame);
    }

    fn deliver(&mut self, origin: FrameOrigin, header: &Header, frame: BytesMut) {
        if self.goes_behind_others(origin, header, &frame) {
            let name = name_of(&frame).unwrap_or_default();
            return self.hold(&name, frame);
        }
        match self.table.route(header.to) {
            Route::Process(process) => self.push_process(process, header, frame),
            Route::Held(process) => match name_of(&frame) {
                Some(name) => self.hold(&name, frame),
                None => self.push_process(process, header, frame),
            },
            Route::Peer(node)
                if matches!(origin, FrameOrigin::Peer(_)) && !planted::is(Fault::ForwardInsteadOfBounce) =>
            {
                self.moved(header, frame, &format!("now on node {node}"));
            }
            Route::Peer(node) => self.push_peer(node, header, frame),
            // The message is for an earlier incarnation of this agent. Bounce it, so that the sender's agent resolves the name again.
            Route::Nobody(Reason::HostLost)
                if matches!(origin, FrameOrigin::Peer(_))
                    && header.to.node == self.me.node
                    && name_of(&frame).is_some() =>
            {
                self.moved(header, frame, "gone because its agent has restarted");
            }
            Route::Troupe => self.pass_to_troupe(origin, header.to, frame),
            Route::Nobody(reason) => self.undeliverable(header, frame, reason, HoldTurn::Last),
        }
    }

    /// Returns whether a message must queue behind the messages held for its name, to preserve the order. There are two cases:
    ///
    /// - The receiver is the name's former holder on this host. It would return the message, which would then be mistaken for one that
    ///   precedes the held messages.
    /// - The receiver is on another host, and a local process addressed it directly. Its sender's held messages may have been taken
    ///   back on their way to that address. It must not wait behind other senders, because it would then go to the name's next address
    ///   and overtake its own predecessors. For the same reason it does not wait behind bounced messages: its predecessors may still be
    ///   on their way to the old address, so it follows them there.
    ///
    /// In the second case a fence is not held, because it has to follow the messages that went to its address.
    fn goes_behind_others(&self, origin: FrameOrigin, header: &Header, frame: &[u8]) -> bool {
        if self.holds.is_empty() || !matches!(header.kind, Kind::Tell | Kind::Ask) {
            return false;
        }
        let name = frame::extensions_of(frame).to_name().filter(|name| self.holds.has(name));
        let Some(name) = name.filter(|_| frame::extensions_of(frame).troupe().is_none()) else { return false };
        match self.table.route(header.to) {
            Route::Process(_) => self.table.name(name).is_none_or(|known| known.place != header.to),
            Route::Peer(_) => {
                matches!(origin, FrameOrigin::Process(_))
                    && !header.has(flags::FENCE)
                    && self.holds.has_from(name, header.from)
            }
            Route::Held(_) | Route::Troupe | Route::Nobody(_) => false,
        }
    }

    fn push_process(&mut self, process: WorkerId, header: &Header, frame: BytesMut) {
        let Some(state) = self.processes.get(&process) else {
            return self.undeliverable(header, frame, Reason::WorkerLost, HoldTurn::Last);
        };
        let class = if matches!(header.kind, Kind::Tell | Kind::Ask) { header.class } else { Class::Urgent };
        let frame = share(frame);
        let pushed = if frame.len() > LARGE_FRAME_BYTES {
            state.messages().try_push_large(class, frame.clone())
        } else {
            state.messages().try_push_bytes(class, &frame)
        };
        match pushed {
            Ok(()) => self.sent(Towards::Process(process), header, &frame),
            Err(PushError::Full) => {
                if class == Class::Urgent {
                    state.not_reading.notify_one();
                }
                let text =
                    format!("{} is reading its messages too slowly ({} MiB are queued)", state.name, HELD_BYTES >> 20);
                // Record the ask as sent first, so that returning it also removes it from the troupe member's load.
                self.sent(Towards::Process(process), header, &frame);
                self.give_back(&frame, &Why::not_run(Reason::Full, text));
            }
            Err(PushError::Closed) => self.undeliverable(header, mutable(frame), Reason::WorkerLost, HoldTurn::Last),
        }
    }

    fn push_peer(&mut self, node: NodeId, header: &Header, frame: BytesMut) {
        self.sent(Towards::Peer(node), header, &frame);
        self.metrics.frames_to_peers.add(1);
        let frame = share(frame);
        if let Err(reason) = self.peers.send(node, frame.clone()) {
            let text = match reason {
                Reason::Full => format!("the queue for the host of {} is full", header.to),
                _ => format!("this agent knows no host with the address {}", header.to),
            };
            self.give_back(&frame, &Why::not_run(reason, text));
        }
    }

    /// Records the destination of an ask, so that its asker gets an error if that destination is lost.
    fn sent(&mut self, towards: Towards, header: &Header, frame: &[u8]) {
        if header.kind != Kind::Ask {
            return;
        }
        let key = ask_key(header, frame);
        if let Some(before) = self.asks.insert(key, towards, header, self.now) {
            self.ask_over(&before);
        }
    }

    /// Returns whether an address belongs to an incarnation of another agent that is not known to be dead.
    fn is_on_living_host(&self, place: Direct) -> bool {
        place.node != self.me.node && !self.table.is_over(place.node, place.boot)
    }

    /// Sends a reply, failure, report or returned message. Its sender is not notified if it cannot be delivered.
    fn answer(&mut self, header: &Header, mut frame: BytesMut) {
        let route = match self.table.route(header.to) {
            // The address may have lost its name, but its process is still running and needs this frame.
            Route::Nobody(Reason::HostLost) if self.is_on_living_host(header.to) => Route::Peer(header.to.node),
            route => route,
        };
        if !matches!(route, Route::Peer(_)) {
            self.note_letter(header, &frame);
        }
        match route {
            Route::Process(process) | Route::Held(process) => {
                if let Some(state) = self.processes.get(&process) {
                    state.push_answer(frame);
                }
            }
            Route::Peer(node) => {
                if header.from.node != self.me.node {
                    // The frame is returned on behalf of an actor on another host, but peers accept only this agent's own addresses as
                    // senders.
                    back::set_from(&mut frame, self.me);
                }
                self.metrics.frames_to_peers.add(1);
                let frame = share(frame);
                if self.peers.send(node, frame.clone()).is_err() {
                    self.note_letter(header, &frame);
                    self.answer_dropped(node);
                }
            }
            Route::Troupe | Route::Nobody(_) => {
                if !header.has(flags::FENCE) {
                    self.metrics.dead_letters.add(1);
                }
                debug!(to = %header.to, kind = ?header.kind, "dropped a frame whose receiver is gone");
            }
        }
    }
}

/// Makes a frame mutable, copying it if its buffer is shared.
fn mutable(frame: Bytes) -> BytesMut {
    frame.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}

fn body_of(frame: BytesMut) -> Result<Bytes, String> {
    Frame::read(frame.freeze()).map(|frame| frame.body()).map_err(|error| error.to_string())
}

fn ask_key(header: &Header, frame: &[u8]) -> (Direct, u64) {
    frame::extensions_of(frame).reply_to().unwrap_or((header.from, header.correlation))
}

/// Returns whether a frame is a tell from a client without a runtime, such as the command line or HTTP. Only these clients identify message
/// types by name. The tell must be in a flow, because its receiver then counts it.
fn is_of_light_client(header: &Header) -> bool {
    header.kind == Kind::Tell && header.type_id == 0 && header.flow != 0 && !header.has(flags::FENCE)
}

fn name_of(frame: &[u8]) -> Option<String> {
    frame::extensions_of(frame).to_name().map(str::to_owned)
}

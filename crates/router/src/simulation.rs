//! A simulated agent, which runs the production router without threads or sockets. The simulation acts as the controller, and delivers the
//! frames that are queued in lanes and in links to processes.

use crate::{NamePlace, PeerFrames, RouterEvent, RouterMetrics, Why, forward::Router};
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, Serial, Time, WorkerId,
    control::{self, FromAgent, Signal, ToAgent, decode},
    frame::{self, Class, Header, Kind, order_of},
    limits::HELD_BYTES,
};
use odeon_sys::queue::{Queue, Sender};
use odeon_transport::{
    frame_io::{Inlet, Outbox},
    quic::{Lanes, Undelivered},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

/// How long a link must be down before the simulation calls [`SimulatedAgent::unreachable`].
pub const DOWN_MAX: Duration = odeon_convention::DOWN_MAX;

/// A request from the router to its controller.
#[derive(Clone, Debug)]
pub enum RouterRequest {
    /// A process sent a control message.
    Said(WorkerId, ToAgent),
    /// Frames are held for a name. Reply with [`SimulatedAgent::resolved`] or [`SimulatedAgent::missing`]. The flag is whether to start the
    /// actor if the name has no holder.
    Name(Arc<str>, bool),
    /// These blocks of serial numbers were lost with their process.
    Lost(Vec<u64>),
}

#[derive(Default)]
struct SimulatedLinks(Mutex<BTreeMap<NodeId, Lanes>>);

impl PeerFrames for SimulatedLinks {
    fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Reason> {
        let lanes = self.0.lock().get(&node).cloned().ok_or(Reason::Unreachable)?;
        lanes.send(order_of(&frame), frame).map_err(|_| Reason::Full)
    }

    fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool {
        self.0.lock().get(&node).zip(run.first()).is_some_and(|(lanes, first)| lanes.send_run(order_of(first), run))
    }

    fn queued(&self) -> usize {
        self.0.lock().values().map(Lanes::queued).sum()
    }

    fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered {
        let lanes = self.0.lock().get(&node).cloned();
        lanes.map(|lanes| lanes.take_back(fits)).unwrap_or_default()
    }
}

/// The production router without threads or sockets, driven by a simulation.
pub struct SimulatedAgent {
    router: Router,
    events: Arc<Queue<RouterEvent>>,
    links: Arc<SimulatedLinks>,
    outboxes: BTreeMap<WorkerId, (Outbox, Inlet)>,
}

impl fmt::Debug for SimulatedAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").field("processes", &self.outboxes.keys()).finish_non_exhaustive()
    }
}

impl SimulatedAgent {
    /// Creates an agent without processes.
    #[must_use]
    pub fn new(node: NodeId, boot: Boot) -> Self {
        let events = Arc::new(Queue::default());
        let links = Arc::new(SimulatedLinks::default());
        let me = Direct { node, boot, serial: Serial(0) };
        let router = Router::new(me, links.clone(), Sender::new(&events), Arc::new(RouterMetrics::default()));
        Self { router, events, links, outboxes: BTreeMap::new() }
    }

    /// Sets the current time.
    pub fn at(&mut self, now: Time) {
        self.router.now = now;
    }

    /// Sets the lanes to another agent. Frames that were queued for its previous incarnation are returned.
    pub fn link(&mut self, lanes: Lanes) {
        let node = lanes.node();
        let older = self.links.0.lock().insert(node, lanes.clone());
        if let Some(older) = older {
            let back = odeon_convention::replaced(&older, &lanes);
            self.router.undelivered(back, &unreachable(Reason::Unreachable));
        }
    }

    /// Attaches an admitted process.
    pub fn attach(&mut self, id: WorkerId, blocks: &[u64]) {
        let outbox = Outbox::new(HELD_BYTES);
        let inlet = Inlet::new(outbox.clone(), self.router.budget.processes.clone());
        self.outboxes.insert(id, (outbox.clone(), inlet));
        self.router.attach(id, id.to_string(), outbox, blocks);
    }

    /// Routes frames from a process.
    ///
    /// # Errors
    /// Returns the reason why the process's link must be closed.
    pub fn take(&mut self, from: WorkerId, mut frames: Vec<BytesMut>) -> Result<(), String> {
        if let Some((_, inlet)) = self.outboxes.get_mut(&from) {
            inlet.take(&mut frames).map_err(|error| error.to_string())?;
        }
        self.router.take(from, frames)
    }

    /// Routes frames from another agent.
    pub fn take_from_peer(&mut self, peer: NodeId, frames: Vec<BytesMut>) {
        self.router.take_from_peer(peer, frames);
    }

    /// Removes and returns whole frames that are queued for a process, up to about `limit` bytes.
    #[must_use]
    pub fn outgoing(&self, to: WorkerId, limit: usize) -> BytesMut {
        self.outboxes.get(&to).map(|(outbox, _)| outbox.take_queued(limit)).unwrap_or_default()
    }

    /// Returns whether a part of a large frame has arrived from a process.
    pub fn has_begun(&mut self) -> bool {
        self.outboxes.values_mut().any(|(_, inlet)| inlet.begun() > 0)
    }

    /// Sends a control message to a process.
    pub fn say(&self, to: WorkerId, message: &FromAgent) {
        self.router.control(to, message);
    }

    /// Returns the router's pending requests.
    #[must_use]
    pub fn wants(&self) -> Vec<RouterRequest> {
        let wanted = |event| match event {
            RouterEvent::Control { process, body, .. } => Some(RouterRequest::Said(process, decode(&body).ok()?)),
            RouterEvent::Missed { name, starts, .. } => Some(RouterRequest::Name(name, starts)),
            RouterEvent::Lost { blocks, .. } => Some(RouterRequest::Lost(blocks)),
            _ => None,
        };
        self.events.take_now().into_iter().filter_map(wanted).collect()
    }

    /// Records the address of a name.
    pub fn resolved(&mut self, name: &Arc<str>, place: Direct, epoch: u64) {
        self.router.resolved(name, NamePlace { place, epoch });
    }

    /// Ends the grant of a name with this epoch.
    pub fn unresolved(&mut self, name: &Arc<str>, epoch: u64) {
        self.router.unresolved(name, epoch);
    }

    /// Reports that a name has no holder.
    pub fn missing(&mut self, name: &str, was_start: bool) {
        self.router.missing(name, was_start, &Why::not_run(Reason::NoSuchActor, name));
    }

    /// Reports that a local actor is stopping.
    pub fn stopping(&mut self, name: &Arc<str>, epoch: u64, serial: Serial) {
        self.router.table.hold(serial);
        self.router.unresolved(name, epoch);
    }

    /// Reports that a local actor has stopped.
    pub fn stopped(&mut self, serial: Serial) {
        self.router.table.release(serial);
    }

    /// Sends a stop signal to a local actor.
    pub fn stop(&mut self, node: NodeId, boot: Boot, to: Direct) {
        let from = Direct { node, boot, serial: Serial(0) };
        let header = Header { to, from, class: Class::Bulk, ..Header::new(Kind::Signal) };
        let mut frame = BytesMut::new();
        frame::write(&mut frame, &header, &[], &control::encode(&Signal::Stop));
        self.router.send(frame);
    }

    /// Reports the loss of a process, after all of its frames have been routed.
    pub fn lost(&mut self, id: WorkerId) {
        if let Some((outbox, _)) = self.outboxes.remove(&id) {
            outbox.abandon();
            self.router.lost(id, outbox.take_unsent());
        }
    }

    /// Notifies all processes that these blocks of this agent are lost.
    pub fn say_lost(&self, node: NodeId, boot: Boot, blocks: &[u64]) {
        let message = FromAgent::Lost { node, boot, blocks: blocks.to_vec(), reason: Reason::WorkerLost };
        self.router.control_all(&message);
    }

    /// Reports the loss of processes of another agent.
    pub fn blocks_lost(&mut self, node: NodeId, boot: Boot, blocks: Vec<u64>) {
        self.router.blocks_lost(node, boot, blocks);
    }

    /// Reports that the actor at this address is lost.
    pub fn place_lost(&mut self, place: Direct) {
        self.router.places_lost(&BTreeSet::from([place]), &unreachable(Reason::Unreachable));
    }

    /// Reports that an incarnation of another agent is dead.
    pub fn host_dead(&mut self, node: NodeId, boot: Boot) {
        self.router.host_dead(node, boot, &unreachable(Reason::HostLost));
    }

    /// Reports that the link to another agent has been down for [`DOWN_MAX`].
    pub fn unreachable(&mut self, node: NodeId) {
        self.router.peer_unreachable(node, &unreachable(Reason::Unreachable));
    }

    /// Runs the router's periodic timeout checks.
    pub fn tick(&mut self) {
        self.router.tick();
    }

    /// Returns the total size of the frames that are held for names.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.router.held_bytes()
    }
}

fn unreachable(reason: Reason) -> Why {
    Why::not_run(reason, "simulated")
}

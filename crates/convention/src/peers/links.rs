//! Data links, which carry frames between agents. Each incarnation of a peer has one set of lanes and up to two connections. One connection
//! is opened on demand for large frames, and the other carries all remaining frames.
//!
//! - **LI-1.** A broken connection is redialled until it is up or the peer's incarnation is dead. After [`DOWN_MAX`], every check notifies
//!   the router, which takes the queued messages back. Replies stay queued. The router is notified immediately if the peer has lost its
//!   lease in the meantime, because its names have moved and senders to its other actors should not wait for it.
//! - **LI-2.** A new incarnation of a peer gets new lanes. Frames queued for the old one are returned, unless they are addressed to the new
//!   one. Such frames were sent before this agent learned of the restart.
//! - **LI-3.** A dead incarnation never gets another connection, because its lanes and their record of received frames are discarded.
//! - **LI-4.** Frames that arrive before the router has started wait for it.

use crate::peers::{
    connections::PeerConnections,
    link_calls::{self, IncomingCall, LinkCalls, OpenCall, ReplyTo},
    service::PeerService,
};
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    Boot, NodeId,
    frame::{order_of, to_of},
    peer::{PeerReply, PeerRequest},
    planted::{self, Fault},
};
use odeon_sys::{clock::wall, task::boxed};
use odeon_transport::{
    frame_io::FrameGate,
    quic::{CloseCode, Connection, ConnectionClosed, ConnectionPurpose, Lanes, Receive, Undelivered, stays},
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long frames wait for a link that is down.
const DOWN_MAX: Duration = Duration::from_secs(10);
/// The interval for checking the links.
const TICK: Duration = Duration::from_millis(250);

/// Requests use the control connection while this many bytes are queued on the link, so that they do not wait behind messages.
const CALLS_BACKLOG_BYTES: usize = 1 << 20;

const OVER: &str = "this incarnation of the agent has ended";

/// The reason why a frame was not queued.
#[derive(Debug, thiserror::Error)]
pub enum Unsent {
    /// The queue is full. Wait for room and retry.
    #[error("the send queue for the host is full")]
    Full(Bytes),
    /// The host is unknown.
    #[error("unknown host")]
    NoSuchHost(Bytes),
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct PeerLinks {
    links: Mutex<BTreeMap<NodeId, PeerLink>>,
    early: Mutex<Vec<(NodeId, Vec<BytesMut>)>>,
    calls: LinkCalls,
    peers: Weak<PeerConnections>,
}

/// The status of the data link to one host, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// The host.
    pub node: NodeId,
    /// The host's incarnation.
    pub boot: Boot,
    /// Whether the link is connected.
    pub connected: bool,
    /// Bytes that the host has not acknowledged.
    pub queued: usize,
}

#[derive(Debug)]
struct PeerLink {
    lanes: Lanes,
    data: Absence,
    large: Absence,
    /// The host's lease generation when it was last connected.
    lease: u64,
}

/// The reconnection state of one of a link's connections.
#[derive(Debug, Default)]
struct Absence {
    /// Since when the connection has been needed but down.
    since: Option<Instant>,
    dialling: bool,
}

impl PeerLink {
    fn new(lanes: Lanes, lease: u64) -> Self {
        let data = Absence { since: Some(Instant::now()), dialling: false };
        Self { lanes, data, large: Absence::default(), lease }
    }

    fn absence(&mut self, kind: ConnectionPurpose) -> &mut Absence {
        if kind == ConnectionPurpose::Large { &mut self.large } else { &mut self.data }
    }

    /// Returns the open connections.
    fn connections(&self) -> impl Iterator<Item = Connection> {
        [ConnectionPurpose::Data, ConnectionPurpose::Large].into_iter().filter_map(|kind| self.lanes.connection(kind))
    }
}

impl PeerLinks {
    pub(crate) fn new(me: NodeId, boot: Boot, peers: Weak<PeerConnections>) -> Self {
        Self { links: Mutex::default(), early: Mutex::default(), calls: LinkCalls::new(me, boot), peers }
    }

    /// Sends a request to this incarnation of a peer. Returns `None` if the request or the link is not suitable now. A missing link is
    /// opened for later requests.
    pub(crate) fn call(&self, node: NodeId, boot: Boot, request: &PeerRequest, then: ReplyTo) -> Option<OpenCall> {
        let is_ready = |lanes: &Lanes| lanes.is_connected() && lanes.queued() < CALLS_BACKLOG_BYTES;
        let lanes = self.lanes(node).filter(|lanes| lanes.boot() == boot && is_ready(lanes))?;
        let (call, frame) = self.calls.begin(node, request, then)?;
        lanes.send(order_of(&frame), frame).ok()?;
        // If the link broke before the call was registered, nothing else would end its wait.
        if !self.links.lock().get(&node).is_some_and(|link| link.lanes.boot() == boot && link.lanes.is_connected()) {
            self.abandon_calls(node);
        }
        Some(call)
    }

    /// Takes the queued requests back, so that they do not arrive long after their callers have repeated them.
    fn abandon_calls(&self, node: NodeId) {
        self.take_back(node, &link_calls::is_request);
        self.calls.abandon(node);
    }

    /// Queues a frame on the lane of its flow.
    pub(crate) fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Unsent> {
        let mut links = self.links.lock();
        if !links.contains_key(&node) {
            drop(links);
            if self.lanes(node).is_none() {
                return Err(Unsent::NoSuchHost(frame));
            }
            links = self.links.lock();
        }
        // Hold the lock until the frame is queued. Otherwise the lanes could be replaced meanwhile, and the frame would be stuck in the old
        // ones.
        let Some(PeerLink { lanes, .. }) = links.get(&node) else { return Err(Unsent::NoSuchHost(frame)) };
        lanes.send(order_of(&frame), frame).map_err(|full| Unsent::Full(full.0))?;
        let connected = lanes.is_connected();
        let wants_large = lanes.wants_large();
        drop(links);
        if !connected {
            self.want(node, ConnectionPurpose::Data);
        }
        if wants_large {
            self.want(node, ConnectionPurpose::Large);
        }
        Ok(())
    }

    /// Queues all of these small frames of one flow, or none if they need the slow path in [`PeerLinks::send`].
    pub(crate) fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool {
        let links = self.links.lock();
        let lanes = links.get(&node).map(|link| &link.lanes).filter(|lanes| lanes.is_connected());
        lanes.zip(run.first()).is_some_and(|(lanes, first)| lanes.send_run(order_of(first), run))
    }

    /// Waits until the queue has room for a frame like this one.
    pub(crate) async fn room(&self, node: NodeId, like: &[u8]) {
        if let Some(lanes) = self.lanes(node) {
            lanes.room(order_of(like), like).await;
        }
    }

    /// Returns the number of bytes that other agents have not acknowledged.
    pub(crate) fn queued(&self) -> usize {
        self.links.lock().values().map(|link| link.lanes.queued()).sum()
    }

    /// Removes and returns the unacknowledged frames that match `fits`.
    pub(crate) fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered {
        let lanes = self.links.lock().get(&node).map(|link| link.lanes.clone());
        lanes.map(|lanes| lanes.take_back(fits)).unwrap_or_default()
    }

    fn lanes(&self, node: NodeId) -> Option<Lanes> {
        if let Some(link) = self.links.lock().get(&node) {
            return Some(link.lanes.clone());
        }
        let (_, boot) = self.peers.upgrade()?.home()?.way_to(node)?;
        Some(self.lanes_of(node, boot))
    }

    /// Returns the lanes to this incarnation, and abandons those to an older one.
    fn lanes_of(&self, node: NodeId, boot: Boot) -> Lanes {
        let lease = self.lease_of(node);
        let mut links = self.links.lock();
        if let Some(link) = links.get(&node).filter(|link| link.lanes.boot() >= boot) {
            return link.lanes.clone();
        }
        let receiver = Arc::new(Receiver { peers: self.peers.clone() });
        let lanes = Lanes::new(node, boot, receiver);
        let old = links.insert(node, PeerLink::new(lanes.clone(), lease));
        // Move the frames while the lock is held, so that they stay ahead of new ones.
        let back = old.as_ref().map(|old| replaced(&old.lanes, &lanes));
        drop(links);
        if let Some(back) = back {
            self.calls.abandon(node);
            self.give_back(node, back);
        }
        lanes
    }

    fn lease_of(&self, node: NodeId) -> u64 {
        self.peers.upgrade().and_then(|peers| Some(peers.home()?.lease_of(node))).unwrap_or_default()
    }

    /// Dials the peer unless a dial is in flight.
    fn want(&self, node: NodeId, kind: ConnectionPurpose) {
        {
            let mut links = self.links.lock();
            let Some(link) = links.get_mut(&node).filter(|link| link.lanes.connection(kind).is_none()) else { return };
            let absence = link.absence(kind);
            absence.since.get_or_insert_with(Instant::now);
            if std::mem::replace(&mut absence.dialling, true) {
                return;
            }
        }
        let Some(peers) = self.peers.upgrade() else { return };
        peers.runtime_of(kind).clone().spawn(boxed(async move {
            match peers.dial(node, kind).await {
                Ok(connection) => peers.links.take(connection),
                Err(error) => {
                    tracing::debug!(%kind, %error, "failed to connect a data link");
                    sleep(TICK).await;
                }
            }
            if let Some(link) = peers.links.links.lock().get_mut(&node) {
                link.absence(kind).dialling = false;
            }
        }));
    }

    /// Starts to use a new connection of a link. Must be called on the connection's runtime.
    pub(crate) fn take(&self, connection: Connection) {
        let Some(peers) = self.peers.upgrade() else { return };
        let node = connection.peer().node;
        let boot = connection.peer().boot;
        let kind = connection.kind();
        let lanes = self.lanes_of(node, boot);
        if lanes.boot() > boot {
            return connection.close(CloseCode::Refused, "a newer incarnation of this agent is known");
        }
        // These may not be the lanes that the dead incarnation used, so frames that were already received could be accepted again.
        if peers.home().is_some_and(|home| !home.may_live(node, boot)) {
            return connection.close(CloseCode::Refused, OVER);
        }
        if let Some(held) = lanes.connection(kind)
            && stays(peers.me, node, held.seen(), connection.seen())
        {
            return connection.close(CloseCode::Duplicate, "another connection is already in use");
        }
        lanes.attach(connection);
        let lease = self.lease_of(node);
        if let Some(link) = self.links.lock().get_mut(&node) {
            link.absence(kind).since = None;
            link.lease = lease;
        }
        if kind == ConnectionPurpose::Data
            && let Some(service) = peers.service()
        {
            service.reachable(node, true);
        }
    }

    fn detached(&self, node: NodeId, kind: ConnectionPurpose, why: &ConnectionClosed) {
        tracing::debug!(%node, %kind, %why, "data link connection closed");
        if kind == ConnectionPurpose::Large {
            // Redial only if large frames are queued. Otherwise the next large frame triggers the dial.
            let lanes = self.links.lock().get(&node).map(|link| link.lanes.clone());
            if lanes.is_some_and(|lanes| lanes.wants_large()) {
                self.want(node, kind);
            }
            return;
        }
        self.abandon_calls(node);
        // The link was removed because its incarnation is dead, so do not reconnect.
        if !self.links.lock().contains_key(&node) {
            return;
        }
        if let Some(service) = self.peers.upgrade().and_then(|peers| peers.service()) {
            service.reachable(node, false);
        }
        self.want(node, kind);
    }

    fn give_back(&self, node: NodeId, frames: Undelivered) {
        let Some(service) = self.peers.upgrade().and_then(|peers| peers.service()) else { return };
        if frames != Undelivered::default() {
            service.undelivered(node, frames);
        }
    }

    fn received(&self, from: NodeId, frames: Vec<BytesMut>) {
        let Some(peers) = self.peers.upgrade() else { return };
        match peers.service() {
            Some(service) => self.dispatch(&*service, from, frames),
            None => {
                self.early.lock().push((from, frames));
                // The service may have been registered in the meantime.
                if let Some(service) = peers.service() {
                    self.flush_early(&*service);
                }
            }
        }
    }

    pub(crate) fn flush_early(&self, service: &dyn PeerService) {
        let early = std::mem::take(&mut *self.early.lock());
        early.into_iter().for_each(|(from, frames)| self.dispatch(service, from, frames));
    }

    /// Handles the requests and replies among a peer's frames, and passes the other frames to the router.
    fn dispatch(&self, service: &dyn PeerService, from: NodeId, mut frames: Vec<BytesMut>) {
        for frame in frames.extract_if(.., |frame| link_calls::is_call(frame)) {
            if let Some(call) = self.calls.receive(from, frame.freeze()) {
                self.serve(service, from, call);
            }
        }
        service.frames(from, frames);
    }

    fn serve(&self, service: &dyn PeerService, from: NodeId, IncomingCall { request, reply_to }: IncomingCall) {
        let peers = self.peers.clone();
        // If the lane is full, the caller times out.
        let send = move |reply| drop(peers.upgrade().map(|peers| peers.links.send(from, reply_to.frame(&reply))));
        match request {
            Ok((request, place)) => {
                let then = move |reply| {
                    drop(place);
                    send(reply);
                };
                service.call_then(from, request, Box::new(then));
            }
            Err(refusal) => send(PeerReply::Refused(refusal)),
        }
    }

    /// Maintains the links until the agent stops. It redials, returns undeliverable frames, and drops the links to dead incarnations.
    pub(crate) async fn tend(&self, lives: impl Fn(NodeId, Boot) -> bool) {
        loop {
            sleep(TICK).await;
            self.look(&lives);
        }
    }

    /// See [`PeerLinks::tend`].
    pub(crate) fn look(&self, lives: &impl Fn(NodeId, Boot) -> bool) {
        self.replace_over(lives);
        let mut back = Vec::new();
        let mut wanted = Vec::new();
        let mut unreachable = Vec::new();
        let now = wall();
        self.links.lock().retain(|node, link| {
            let expired = |connection: &Connection| connection.peer().not_after < now;
            link.connections().filter(expired).for_each(|connection| {
                connection.close(CloseCode::Expired, "the certificate has expired");
            });
            if !lives(*node, link.lanes.boot()) {
                link.connections().for_each(|connection| {
                    connection.close(CloseCode::Refused, OVER);
                });
                back.push((*node, link.lanes.give_up()));
                self.calls.forget(*node);
                return false;
            }
            if link.lanes.wants_large() {
                wanted.push((*node, ConnectionPurpose::Large));
            } else {
                link.large.since = None;
            }
            if link.data.since.is_some() {
                wanted.push((*node, ConnectionPurpose::Data));
            }
            // Notify at every check, so that frames that were queued since the last one do not wait either.
            let long = |absence: &Absence| absence.since.is_some_and(|since| since.elapsed() >= DOWN_MAX);
            let has_lost_its_lease = || link.data.since.is_some() && self.lease_of(*node) != link.lease;
            if long(&link.data) || long(&link.large) || has_lost_its_lease() {
                unreachable.push(*node);
            }
            true
        });
        wanted.into_iter().for_each(|(node, kind)| self.want(node, kind));
        if let Some(service) = self.peers.upgrade().and_then(|peers| peers.service()) {
            unreachable.into_iter().for_each(|node| service.unreachable(node));
        }
        back.into_iter().for_each(|(node, frames)| self.give_back(node, frames));
    }

    /// If frames are queued for a dead incarnation, creates the lanes of its successor now, because they may be addressed to it.
    fn replace_over(&self, lives: &impl Fn(NodeId, Boot) -> bool) {
        let is_over =
            |(node, link): &(&NodeId, &PeerLink)| !lives(**node, link.lanes.boot()) && link.lanes.queued() > 0;
        let over: Vec<NodeId> = self.links.lock().iter().filter(is_over).map(|(node, _)| *node).collect();
        for node in over {
            let way = self.peers.upgrade().and_then(|peers| peers.home()?.way_to(node));
            if let Some((_, boot)) = way {
                self.lanes_of(node, boot);
            }
        }
    }

    /// Returns the status of every link that has been opened.
    pub(crate) fn list(&self) -> Vec<LinkStatus> {
        let links = self.links.lock();
        let status = |(node, link): (&NodeId, &PeerLink)| LinkStatus {
            node: *node,
            boot: link.lanes.boot(),
            connected: link.lanes.is_connected(),
            queued: link.lanes.queued(),
        };
        links.iter().map(status).collect()
    }

    /// Closes the connections to a peer, and returns whether there were any. Unacknowledged frames are resent on the next connections.
    pub(crate) fn close(&self, node: NodeId) -> bool {
        let open: Vec<_> = self.links.lock().get(&node).into_iter().flat_map(PeerLink::connections).collect();
        open.iter().for_each(|connection| connection.close(CloseCode::Done, "closed by an operator"));
        !open.is_empty()
    }

    /// Waits up to `at_most` until all connected peers have received the queued frames.
    pub(crate) async fn drain(&self, at_most: Duration) {
        let lanes: Vec<Lanes> = self.links.lock().values().map(|link| link.lanes.clone()).collect();
        let connected = lanes.iter().filter(|lanes| lanes.is_connected());
        let all = async {
            for lanes in connected {
                lanes.drained().await;
            }
        };
        drop(tokio::time::timeout(at_most, all).await);
    }
}

/// Moves the frames that are addressed to a peer's newer incarnation to its lanes, which is safe because the older incarnation cannot have
/// handled them. Returns all other frames.
fn replaced(older: &Lanes, newer: &Lanes) -> Undelivered {
    let resends = planted::is(Fault::ResendToNewerBoot);
    let is_for_newer = |frame: &[u8]| resends || to_of(frame).is_some_and(|to| to.boot >= newer.boot());
    let goes_on = older.take_back(is_for_newer);
    let mut back = older.give_up();
    for frame in goes_on.unknown.into_iter().chain(goes_on.unsent) {
        if let Err(full) = newer.send(order_of(&frame), frame) {
            back.unsent.push(full.0);
        }
    }
    back
}

/// Passes a peer's frames to the router.
struct Receiver {
    peers: Weak<PeerConnections>,
}

impl Receive for Receiver {
    fn frames(&self, from: NodeId, frames: Vec<BytesMut>) {
        if let Some(peers) = self.peers.upgrade() {
            peers.links.received(from, frames);
        }
    }

    fn detached(&self, from: NodeId, kind: ConnectionPurpose, why: ConnectionClosed) {
        if let Some(peers) = self.peers.upgrade() {
            peers.links.detached(from, kind, &why);
        }
    }

    fn gate(&self) -> FrameGate {
        self.peers.upgrade().and_then(|peers| peers.service()).map(|service| service.gate()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{
        Direct, Serial,
        frame::{Frame, Header, Kind},
    };

    #[test]
    fn frames_for_a_newer_incarnation_move_to_its_lanes() {
        let lanes = |boot| Lanes::new(NodeId(2), Boot(boot), Arc::new(Receiver { peers: Weak::new() }));
        let older = lanes(6);
        let newer = lanes(7);
        for boot in [6, 7, 6, 7] {
            let to = Direct { node: NodeId(2), boot: Boot(boot), serial: Serial(9) };
            let frame = Frame::new(Header { to, ..Header::new(Kind::Reply) }, &[], b"answer").into_bytes();
            older.send(order_of(&frame), frame).expect("there is room");
        }
        let boots = |frames: &[Bytes]| frames.iter().map(|frame| to_of(frame).unwrap().boot.0).collect::<Vec<_>>();
        let back = replaced(&older, &newer);
        assert_eq!((boots(&back.unsent), boots(&back.unknown)), (vec![6, 6], vec![]));
        assert_eq!(boots(&newer.give_up().unsent), [7, 7]);
        assert_eq!(older.queued(), 0);
    }
}

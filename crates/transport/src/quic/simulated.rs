//! Simulated connections, on which the simulator carries the same dials, requests, subscriptions, datagrams and frames as QUIC would.
//!
//! A sent packet stays in the [`SimulatedNetwork`] until the simulator takes it. The simulator decides whether and when it is delivered.
//!
//! - **SQ-1.** This module uses no timers. Its code runs only in response to a delivery or a call.
//! - **SQ-2.** [`SimulatedNetwork::deliver`] must be called on the runtime of the agent that receives the packet.

mod end;

use super::{
    connection::{CloseCode, Connection, ConnectionClosed, ConnectionPurpose, Peer},
    endpoint::{Acceptor, DialError},
};
use crate::tls::Identity;
use bytes::Bytes;
use end::StreamInbox;
pub(super) use end::{ConnectionEnd, HeldEnd, Subscribed};
use odeon_protocol::{Boot, NodeId, simulated::wall_time};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::SystemTime,
};
use tokio::sync::{oneshot, watch};

/// The size limit of a datagram.
pub(super) const DATAGRAM_MAX: usize = 1160;

/// The network that carries the packets of all agents. Clones share the same network.
#[derive(Clone, Default)]
pub struct SimulatedNetwork(Arc<Mutex<NetworkState>>);

#[derive(Default)]
struct NetworkState {
    ports: BTreeMap<SocketAddr, Weak<SimulatedPort>>,
    sent: VecDeque<Packet>,
    lines: u64,
}

/// A packet in flight.
#[derive(Clone, Debug)]
pub struct Packet {
    /// The sender's address.
    pub from: SocketAddr,
    /// The receiver's address.
    pub to: SocketAddr,
    line: u64,
    body: PacketBody,
}

#[derive(Clone, Debug)]
enum PacketBody {
    Dial { kind: ConnectionPurpose, wants: NodeId, peer: Peer },
    Accepted { peer: Peer },
    Request { id: u64, subscribes: bool, body: Bytes },
    Answer { id: u64, body: Bytes },
    Published { id: u64, body: Bytes },
    Finished { id: u64 },
    Gone { id: u64 },
    Datagram(Bytes),
    Carried { stream: u64, body: Bytes },
    Close { code: CloseCode, text: String },
}

impl Packet {
    /// Returns whether the packet is retransmitted until it arrives.
    #[must_use]
    pub const fn is_reliable(&self) -> bool {
        !matches!(self.body, PacketBody::Datagram(_))
    }

    /// Returns the packet's stream. Packets of one stream arrive in order, and all others may be reordered.
    #[must_use]
    pub fn stream(&self) -> Option<(u64, u64)> {
        match &self.body {
            PacketBody::Request { id, .. } | PacketBody::Answer { id, .. } | PacketBody::Published { id, .. } => {
                Some((self.line, *id))
            }
            PacketBody::Finished { id } | PacketBody::Gone { id } => Some((self.line, *id)),
            // Lanes use the highest numbers, because requests count up from the lowest.
            PacketBody::Carried { stream, .. } => Some((self.line, u64::MAX - stream)),
            _ => None,
        }
    }
}

impl fmt::Debug for SimulatedNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

impl SimulatedNetwork {
    /// Takes the packets that were sent since the last call, in order.
    #[must_use]
    pub fn take_sent(&self) -> VecDeque<Packet> {
        std::mem::take(&mut self.0.lock().sent)
    }

    /// Delivers a packet, or drops it if its receiver no longer exists.
    pub fn deliver(&self, packet: Packet) {
        let port = self.0.lock().ports.get(&packet.to).and_then(Weak::upgrade);
        if let Some(port) = port {
            port.take(packet);
        }
    }

    /// Lists the open connections at an address. Each entry has the connection's id, the peer's address, and whether the other end is still
    /// open.
    #[must_use]
    pub fn ends(&self, at: SocketAddr) -> Vec<(u64, SocketAddr, bool)> {
        let port = |address| self.0.lock().ports.get(&address).and_then(Weak::upgrade);
        let Some(here) = port(at) else { return Vec::new() };
        let ends: Vec<_> = here.ends.lock().iter().map(|(line, end)| (*line, end.peer.address)).collect();
        let other = |line, of| port(of).is_some_and(|there: Arc<SimulatedPort>| there.ends.lock().contains_key(&line));
        ends.into_iter().map(|(line, of)| (line, of, other(line, of))).collect()
    }

    /// Closes the connection's end at this address, as an idle timeout would.
    pub fn time_out(&self, at: SocketAddr, line: u64) {
        let port = self.0.lock().ports.get(&at).and_then(Weak::upgrade);
        let end = port.and_then(|port| port.ends.lock().get(&line).cloned());
        if let Some(end) = end {
            end.end(ConnectionClosed { code: None, by_peer: false, text: "the connection timed out".into() });
        }
    }

    /// Simulates the death of the process at an address. Packets from its remaining tasks are dropped.
    pub fn silence(&self, address: SocketAddr) {
        self.0.lock().ports.remove(&address);
    }

    fn send(&self, by: &Weak<SimulatedPort>, packet: Packet) {
        let mut state = self.0.lock();
        if state.ports.get(&packet.from).is_some_and(|port| port.ptr_eq(by)) {
            state.sent.push_back(packet);
        }
    }

    fn new_connection_id(&self) -> u64 {
        let mut state = self.0.lock();
        state.lines += 1;
        state.lines
    }
}

/// An agent's port. Dropping the last clone simulates the exit of its process, after which the address no longer replies.
#[derive(Clone)]
pub struct Port(Arc<SimulatedPort>);

struct SimulatedPort {
    address: SocketAddr,
    network: SimulatedNetwork,
    identity: Arc<Identity>,
    boot: Boot,
    acceptor: Mutex<Option<Arc<dyn Acceptor>>>,
    ends: Mutex<BTreeMap<u64, Arc<ConnectionEnd>>>,
    dials: Mutex<BTreeMap<u64, PendingDial>>,
    this: Weak<Self>,
}

/// A dial in progress.
struct PendingDial {
    /// The channel to the dialler, or `None` once the reply has arrived.
    done: Option<oneshot::Sender<Result<Peer, ConnectionClosed>>>,
    /// The packets that arrived before the dialler had set up its end of the connection.
    early: Vec<PacketBody>,
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Port({})", self.0.address)
    }
}

impl Port {
    /// Opens a port. Any previous port at the address is disconnected from the network.
    #[must_use]
    pub fn open(network: &SimulatedNetwork, address: SocketAddr, identity: Arc<Identity>, boot: Boot) -> Self {
        let port = Arc::new_cyclic(|this| SimulatedPort {
            address,
            network: network.clone(),
            identity,
            boot,
            acceptor: Mutex::default(),
            ends: Mutex::default(),
            dials: Mutex::default(),
            this: this.clone(),
        });
        network.0.lock().ports.insert(address, Arc::downgrade(&port));
        Self(port)
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.0.address
    }

    pub(super) fn identity(&self) -> &Arc<Identity> {
        &self.0.identity
    }

    pub(super) fn listen(&self, acceptor: Arc<dyn Acceptor>) {
        *self.0.acceptor.lock() = Some(acceptor);
    }

    pub(super) fn connections(&self) -> usize {
        self.0.ends.lock().len()
    }

    pub(super) fn close(&self, text: &str) {
        *self.0.acceptor.lock() = None;
        let ends: Vec<_> = self.0.ends.lock().values().cloned().collect();
        ends.iter().for_each(|end| end.close(CloseCode::Done, text));
    }

    pub(super) async fn dial(
        &self,
        address: SocketAddr,
        node: NodeId,
        kind: ConnectionPurpose,
    ) -> Result<Connection, DialError> {
        let port = &self.0;
        let line = port.network.new_connection_id();
        let (done, answer) = oneshot::channel();
        port.dials.lock().insert(line, PendingDial { done: Some(done), early: Vec::new() });
        port.send(address, line, PacketBody::Dial { kind, wants: node, peer: port.me() });
        let answer = answer.await;
        let early = port.dials.lock().remove(&line).map(|dial| dial.early);
        let unreachable = |why: String| DialError::Unreachable { address, why };
        let peer = match answer {
            Ok(Ok(peer)) => peer,
            Ok(Err(ConnectionClosed { code: Some(code), text, .. })) => {
                return Err(DialError::Refused { address, code: Some(code), why: text });
            }
            Ok(Err(ConnectionClosed { text, .. })) => return Err(unreachable(text)),
            Err(_) => return Err(unreachable("the agent is stopping".into())),
        };
        let convention = port.identity.convention();
        let me = peer.node;
        if peer.convention != convention {
            return Err(DialError::OtherConvention { address, has: peer.convention, wants: convention });
        }
        if me != node {
            return Err(DialError::OtherNode { address, has: me, wants: node });
        }
        let end = port.begin(line, peer);
        let early = early.into_iter().flatten();
        early.for_each(|body| port.take(Packet { from: address, to: port.address, line, body }));
        Ok(Connection::simulated(end, kind, true))
    }
}

impl SimulatedPort {
    fn me(&self) -> Peer {
        Peer {
            node: self.identity.node(),
            convention: self.identity.convention(),
            role: self.identity.role(),
            boot: self.boot,
            address: self.address,
            recovery: 0,
            not_after: self.identity.not_after(),
        }
    }

    fn send(&self, to: SocketAddr, line: u64, body: PacketBody) {
        self.network.send(&self.this, Packet { from: self.address, to, line, body });
    }

    fn begin(&self, line: u64, peer: Peer) -> Arc<ConnectionEnd> {
        let end = Arc::new(ConnectionEnd {
            line,
            port: self.this.clone(),
            peer,
            closed: watch::Sender::new(None),
            streams: Mutex::default(),
            next: Mutex::new(0),
            serve: Mutex::default(),
            early: Mutex::default(),
            carried: StreamInbox::default(),
        });
        self.ends.lock().insert(line, end.clone());
        end
    }

    fn take(&self, Packet { from, line, body, .. }: Packet) {
        match body {
            PacketBody::Dial { kind, wants, peer } => self.accept(line, kind, wants, peer),
            PacketBody::Accepted { peer } => {
                let dial = self.answered(line);
                let to = peer.address;
                if dial.is_none_or(|dial| dial.send(Ok(peer)).is_err()) {
                    // The dial was cancelled.
                    self.send(
                        to,
                        line,
                        PacketBody::Close { code: CloseCode::Done, text: "the dial was cancelled".into() },
                    );
                }
            }
            PacketBody::Close { code, text } => {
                let closed = ConnectionClosed { code: Some(code), by_peer: true, text };
                if let Some(dial) = self.answered(line) {
                    drop(dial.send(Err(closed)));
                    return;
                }
                if let Some(dial) = self.dials.lock().get_mut(&line) {
                    return dial.early.push(PacketBody::Close { code, text: closed.text });
                }
                let end = self.ends.lock().get(&line).cloned();
                if let Some(end) = end {
                    end.end(closed);
                }
            }
            // An unknown connection belonged to a previous port at this address.
            body => {
                if let Some(dial) = self.dials.lock().get_mut(&line) {
                    return dial.early.push(body);
                }
                let end = self.ends.lock().get(&line).filter(|end| end.peer.address == from).cloned();
                if let Some(end) = end {
                    end.take(body);
                }
            }
        }
    }

    /// Takes the channel on which the dialler waits for the result.
    fn answered(&self, line: u64) -> Option<oneshot::Sender<Result<Peer, ConnectionClosed>>> {
        self.dials.lock().get_mut(&line)?.done.take()
    }

    fn accept(&self, line: u64, kind: ConnectionPurpose, wants: NodeId, peer: Peer) {
        let to = peer.address;
        let refuse = |code, text: String| self.send(to, line, PacketBody::Close { code, text });
        let Some(acceptor) = self.acceptor.lock().clone() else { return };
        let me = self.me();
        if peer.convention != me.convention || wants != me.node {
            // The dialler will check the certificate and disconnect.
            return self.send(to, line, PacketBody::Accepted { peer: me });
        }
        if wall_time().is_some_and(|since| SystemTime::UNIX_EPOCH + since > peer.not_after) {
            return refuse(CloseCode::Expired, "the certificate has expired".into());
        }
        if let Err(why) = acceptor.admits(&peer, kind) {
            return refuse(CloseCode::Refused, why);
        }
        self.send(to, line, PacketBody::Accepted { peer: me });
        let end = self.begin(line, peer);
        acceptor.accepted(Connection::simulated(end, kind, false));
    }
}

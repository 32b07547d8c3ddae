//! One end of a simulated connection, with the replies that it awaits and the requests that it serves.

use super::{PacketBody, SimulatedPort};
use crate::quic::{CloseCode, ConnectionClosed, Peer, Publisher, RequestError, ServePeer};
use bytes::Bytes;
use odeon_protocol::{NodeId, erase::boxed};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    fmt, io,
    sync::{Arc, Weak},
};
use tokio::sync::{Notify, oneshot, watch};

/// One end of a connection.
pub(in crate::quic) struct ConnectionEnd {
    pub(super) line: u64,
    pub(super) port: Weak<SimulatedPort>,
    pub(super) peer: Peer,
    pub(super) closed: watch::Sender<Option<ConnectionClosed>>,
    pub(super) streams: Mutex<BTreeMap<u64, EndStream>>,
    pub(super) next: Mutex<u64>,
    pub(super) serve: Mutex<Option<Arc<dyn ServePeer>>>,
    pub(super) early: Mutex<Vec<PacketBody>>,
    /// The data received from lanes, with the number of each piece's stream.
    pub(super) carried: StreamInbox<(u64, Bytes)>,
}

/// A request that this end waits for or serves.
pub(super) enum EndStream {
    Answer(oneshot::Sender<Bytes>),
    Subscription(Arc<StreamInbox>),
    Served(Arc<Notify>),
}

pub(super) struct StreamInbox<T = Bytes> {
    arrived: Notify,
    bodies: Mutex<(VecDeque<T>, bool)>,
}

impl<T> Default for StreamInbox<T> {
    fn default() -> Self {
        Self { arrived: Notify::new(), bodies: Mutex::default() }
    }
}

impl fmt::Debug for ConnectionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "End({} to {})", self.line, self.peer.node)
    }
}

/// Closes the connection when its last handle is dropped, unless it is being served.
#[derive(Debug)]
pub(in crate::quic) struct HeldEnd(pub(in crate::quic) Arc<ConnectionEnd>);

impl Drop for HeldEnd {
    fn drop(&mut self) {
        if self.0.serve.lock().is_none() {
            self.0.close(CloseCode::Done, "the connection was dropped");
        }
    }
}

impl ConnectionEnd {
    pub(in crate::quic) const fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(in crate::quic) fn is_open(&self) -> bool {
        self.closed.borrow().is_none()
    }

    pub(in crate::quic) async fn closed(&self) -> ConnectionClosed {
        let mut closed = self.closed.subscribe();
        let ended = closed.wait_for(Option::is_some).await.ok().and_then(|closed| closed.clone());
        ended.unwrap_or_else(|| ConnectionClosed { code: None, by_peer: false, text: "the agent is stopping".into() })
    }

    pub(in crate::quic) fn close(&self, code: CloseCode, text: &str) {
        if self.is_open() {
            self.send(PacketBody::Close { code, text: text.into() });
            self.end(ConnectionClosed { code: Some(code), by_peer: false, text: text.into() });
        }
    }

    fn send(&self, body: PacketBody) {
        if let Some(port) = self.port.upgrade().filter(|_| self.is_open()) {
            port.send(self.peer.address, self.line, body);
        }
    }

    /// Marks the connection as closed, and fails all pending operations.
    pub(super) fn end(&self, why: ConnectionClosed) {
        self.closed.send_if_modified(|closed| {
            let first = closed.is_none();
            closed.get_or_insert(why);
            first
        });
        for stream in std::mem::take(&mut *self.streams.lock()).into_values() {
            match stream {
                EndStream::Answer(_) => {}
                EndStream::Subscription(inbox) => inbox.arrived.notify_one(),
                EndStream::Served(gone) => gone.notify_one(),
            }
        }
        self.carried.arrived.notify_one();
        *self.serve.lock() = None;
        if let Some(port) = self.port.upgrade() {
            port.ends.lock().remove(&self.line);
        }
    }

    /// Starts to serve the peer, beginning with the requests that have already arrived.
    pub(in crate::quic) fn serve(self: &Arc<Self>, serve: Arc<dyn ServePeer>) {
        if self.is_open() {
            *self.serve.lock() = Some(serve);
            let early = std::mem::take(&mut *self.early.lock());
            early.into_iter().for_each(|body| self.take(body));
        }
    }

    pub(super) fn take(self: &Arc<Self>, body: PacketBody) {
        match body {
            PacketBody::Request { .. } | PacketBody::Datagram(_) => {
                let serve = self.serve.lock().clone();
                match serve {
                    Some(serve) => self.answer(&serve, body),
                    None => self.early.lock().push(body),
                }
            }
            PacketBody::Answer { id, body } => {
                if let Some(EndStream::Answer(wait)) = self.streams.lock().remove(&id) {
                    // The caller may have stopped waiting.
                    drop(wait.send(body));
                }
            }
            PacketBody::Published { id, body } => self.published(id, Some(body)),
            PacketBody::Finished { id } => self.published(id, None),
            PacketBody::Gone { id } => {
                if let Some(EndStream::Served(gone)) = self.streams.lock().remove(&id) {
                    gone.notify_one();
                }
            }
            PacketBody::Carried { stream, body } => {
                self.carried.bodies.lock().0.push_back((stream, body));
                self.carried.arrived.notify_one();
            }
            PacketBody::Dial { .. } | PacketBody::Accepted { .. } | PacketBody::Close { .. } => {}
        }
    }

    fn published(&self, id: u64, body: Option<Bytes>) {
        if let Some(EndStream::Subscription(inbox)) = self.streams.lock().get(&id) {
            {
                let mut bodies = inbox.bodies.lock();
                bodies.1 |= body.is_none();
                bodies.0.extend(body);
            }
            inbox.arrived.notify_one();
        }
    }

    fn answer(self: &Arc<Self>, serve: &Arc<dyn ServePeer>, body: PacketBody) {
        let end = self.clone();
        match body {
            PacketBody::Datagram(body) => serve.datagram(&self.peer, body),
            PacketBody::Request { id, subscribes: false, body } => {
                let answering = serve.request(&self.peer, body);
                tokio::spawn(boxed(async move {
                    let body = answering.await;
                    end.send(PacketBody::Answer { id, body });
                }));
            }
            PacketBody::Request { id, body, .. } => {
                let gone = Arc::new(Notify::new());
                // The peer chose this id. It cannot collide with this end's ids, which have the other parity.
                self.streams.lock().insert(id, EndStream::Served(gone.clone()));
                let serving = serve.subscribe(&self.peer, body, Publisher::simulated(end.clone(), id));
                tokio::spawn(boxed(async move {
                    tokio::select! {
                        () = serving => {}
                        () = gone.notified() => {}
                    }
                    end.streams.lock().remove(&id);
                    end.send(PacketBody::Finished { id });
                }));
            }
            _ => {}
        }
    }

    fn ask(&self, subscribes: bool, body: Bytes, stream: EndStream) -> u64 {
        let id = {
            let mut next = self.next.lock();
            *next += 1;
            // Both ends number streams. The lower node uses the odd numbers.
            let me = self.port.upgrade().map_or(NodeId(0), |port| port.identity.node());
            *next * 2 + u64::from(me < self.peer.node)
        };
        self.streams.lock().insert(id, stream);
        self.send(PacketBody::Request { id, subscribes, body });
        id
    }

    fn lost(&self, may_have_run: bool) -> RequestError {
        let why = self.closed.borrow().as_ref().map_or_else(|| "the request was aborted".into(), ToString::to_string);
        RequestError::Lost { why, may_have_run }
    }

    pub(in crate::quic) async fn request(&self, body: Bytes) -> Result<Bytes, RequestError> {
        if !self.is_open() {
            return Err(self.lost(false));
        }
        let (answer, wait) = oneshot::channel();
        self.ask(false, body, EndStream::Answer(answer));
        wait.await.map_err(|_| self.lost(true))
    }

    pub(in crate::quic) fn subscribe(self: &Arc<Self>, body: Bytes) -> Result<Subscribed, RequestError> {
        if !self.is_open() {
            return Err(self.lost(false));
        }
        let inbox = Arc::<StreamInbox>::default();
        let id = self.ask(true, body, EndStream::Subscription(inbox.clone()));
        Ok(Subscribed { end: self.clone(), id, inbox })
    }

    pub(in crate::quic) fn publish(&self, id: u64, body: Bytes) -> io::Result<()> {
        if !self.is_open() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        self.send(PacketBody::Published { id, body });
        Ok(())
    }

    /// Sends a piece of a lane's stream. The pieces of one stream arrive in order.
    pub(in crate::quic) fn carry(&self, stream: usize, body: Bytes) {
        self.send(PacketBody::Carried { stream: stream as u64, body });
    }

    /// Waits for the peer's next piece on any stream.
    pub(in crate::quic) async fn carried(&self) -> io::Result<(usize, Bytes)> {
        loop {
            if let Some((stream, body)) = self.carried.bodies.lock().0.pop_front() {
                return Ok((stream as usize, body));
            }
            if !self.is_open() {
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the connection was lost"));
            }
            self.carried.arrived.notified().await;
        }
    }

    pub(in crate::quic) fn datagram(&self, body: Bytes) -> bool {
        self.send(PacketBody::Datagram(body));
        self.is_open()
    }
}

/// The receiving end of a subscription.
pub(in crate::quic) struct Subscribed {
    end: Arc<ConnectionEnd>,
    id: u64,
    inbox: Arc<StreamInbox>,
}

impl fmt::Debug for Subscribed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subscribed({})", self.id)
    }
}

impl Subscribed {
    pub(in crate::quic) async fn next(&self) -> io::Result<Option<Bytes>> {
        loop {
            {
                let mut bodies = self.inbox.bodies.lock();
                if let Some(body) = bodies.0.pop_front() {
                    return Ok(Some(body));
                }
                if bodies.1 {
                    return Ok(None);
                }
            }
            if !self.end.is_open() {
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the connection was lost"));
            }
            self.inbox.arrived.notified().await;
        }
    }
}

impl Drop for Subscribed {
    fn drop(&mut self) {
        self.end.streams.lock().remove(&self.id);
        self.end.send(PacketBody::Gone { id: self.id });
    }
}

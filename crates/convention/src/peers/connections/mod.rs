//! Manages the control connections to other agents. It dials them on demand and dispatches their requests.
//!
//! - **PE-2.** If there are two control connections to a peer, the redundant one is closed only after its requests have had time to finish.
//!   A connection to an earlier incarnation is closed at once, because Raft sends a peer nothing while a request to it is in flight.
//! - **PE-3.** Outgoing control connections run on the convention's runtime. Accepted control connections and data connections run on the
//!   router's runtime, except that connections for large frames have their own. Control requests are always handled on the convention's
//!   runtime.

mod dials;

use crate::{
    error::CallError,
    peers::{
        facts::HostFacts,
        links::PeerLinks,
        service::{Answering, PeerService},
    },
    wire::{ConventionReply, Request},
};
use bytes::Bytes;
use odeon_protocol::{
    Boot, NodeId,
    appended::decode_known,
    control::encode,
    directory::Role,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::{clock::wall, task::boxed};
use odeon_transport::{
    quic::{
        CloseCode, Connection, ConnectionPurpose, Control, Endpoint, Peer, Publisher, RequestError, ServePeer, stays,
    },
    tls::{GoesBy, Recovery},
};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::{
    runtime,
    sync::{Notify, Semaphore},
    time::{Instant, sleep, timeout, timeout_at},
};

/// How long a replaced connection stays open for its requests in flight.
const LINGER: Duration = Duration::from_secs(2);

/// The callbacks from the connections to the rest of the cluster layer.
pub(crate) trait Home: Send + Sync + 'static {
    /// Handles a request from another agent, or from this agent itself. `address` is the sender's address.
    fn answer(&self, from: NodeId, address: SocketAddr, request: Request) -> Answering<ConventionReply>;

    /// Serves a request whose reply is a stream.
    fn subscribe(&self, from: NodeId, request: Request, publisher: Publisher) -> Answering<()>;

    /// Handles a datagram.
    fn datagram(&self, from: NodeId, body: &[u8]);

    /// Called when an agent has proven that it belongs to a later recovery of the name directory.
    fn recovered(&self, later: Recovery);

    /// Returns whether the leader renews this host's lease. If so, the host is a member even if some peers refuse it.
    fn is_leased(&self) -> bool;

    /// Called after several consecutive dials were refused.
    fn kept_out(&self, why: &str);

    /// Returns whether the incarnation may be alive, as far as this agent knows. Once it is dead, it stays dead.
    fn may_live(&self, node: NodeId, boot: Boot) -> bool;

    /// Returns a host's current lease generation.
    fn lease_of(&self, node: NodeId) -> u64;

    /// Returns a host's address and its newest known incarnation, or `None` for an unknown host.
    fn way_to(&self, node: NodeId) -> Option<(String, Boot)>;

    /// Returns whether the control connection to this host should be quiet, because it is one of many that are rarely used.
    fn is_rarely_called(&self, node: NodeId) -> bool;
}

/// See the module documentation.
pub(crate) struct PeerConnections {
    pub(crate) me: NodeId,
    pub(crate) endpoint: Endpoint,
    listens_on: SocketAddr,
    /// The recovery of the name directory that this agent belongs to.
    pub(crate) recovery: GoesBy,
    /// The number of consecutive refused dials.
    refusals: AtomicU32,
    home: OnceLock<Arc<dyn Home>>,
    service: RwLock<Option<Arc<dyn PeerService>>>,
    facts: HostFacts,
    controls: Mutex<BTreeMap<NodeId, Arc<PeerConnection>>>,
    /// Limits the dials of [`Self::try_to_tell`].
    tried_dials: Arc<Semaphore>,
    pub(crate) links: PeerLinks,
    /// The convention's runtime.
    runtime: runtime::Handle,
    /// The router's runtime, and that of large frames.
    router: runtime::Handle,
    large: runtime::Handle,
    this: Weak<Self>,
}

/// The control connection to one peer.
#[derive(Default)]
struct PeerConnection {
    control: Mutex<Option<Control>>,
    /// Notified when a connection is put to use.
    taken: Notify,
    /// Locked by the dial in flight. Holds the time of the last failed dial.
    dialling: Arc<tokio::sync::Mutex<Option<Instant>>>,
    failing: Mutex<Option<Failing>>,
    /// Whether the peer refused this agent.
    refuses: AtomicBool,
}

/// The failed dials to a peer since it was last connected.
#[derive(Clone, Debug)]
pub(crate) struct Failing {
    /// The time of the first failure.
    pub(crate) since: Instant,
    pub(crate) dials: u32,
    /// Why the last one failed.
    pub(crate) why: String,
}

impl PeerConnection {
    fn fails(&self, error: &CallError) {
        let why = error.why();
        let mut failing = self.failing.lock();
        match &mut *failing {
            Some(failing) => (failing.dials, failing.why) = (failing.dials.saturating_add(1), why),
            None => *failing = Some(Failing { since: Instant::now(), dials: 1, why }),
        }
    }

    fn open(&self) -> Option<Control> {
        self.control.lock().clone().filter(|control| control.connection().is_open())
    }

    /// Waits until a connection is open, regardless of which side dialled.
    async fn opened(&self) -> Control {
        loop {
            let taken = self.taken.notified();
            if let Some(control) = self.open() {
                return control;
            }
            taken.await;
        }
    }
}

impl fmt::Debug for PeerConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("me", &self.me).field("listens_on", &self.listens_on).finish_non_exhaustive()
    }
}

impl PeerConnections {
    /// Must be called on the convention's runtime.
    pub(crate) fn new(
        endpoint: Endpoint,
        boot: Boot,
        listens_on: SocketAddr,
        [router, large]: [runtime::Handle; 2],
        recovery: GoesBy,
    ) -> Arc<Self> {
        let me = endpoint.identity().node();
        Arc::new_cyclic(|this| Self {
            me,
            endpoint,
            listens_on,
            recovery,
            refusals: AtomicU32::new(0),
            home: OnceLock::new(),
            service: RwLock::default(),
            facts: HostFacts::new(me, boot),
            controls: Mutex::default(),
            tried_dials: Arc::new(Semaphore::new(dials::TRIED_DIALS_MAX)),
            links: PeerLinks::new(me, boot, this.clone()),
            runtime: runtime::Handle::current(),
            router,
            large,
            this: this.clone(),
        })
    }

    pub(crate) fn listens_on(&self) -> SocketAddr {
        self.listens_on
    }

    pub(crate) fn facts(&self) -> &HostFacts {
        &self.facts
    }

    pub(crate) fn serve(&self, service: Arc<dyn PeerService>) {
        *self.service.write() = Some(service.clone());
        self.links.flush_early(&*service);
    }

    pub(crate) fn service(&self) -> Option<Arc<dyn PeerService>> {
        self.service.read().clone()
    }

    /// Drops the service, because it holds handles to this convention.
    pub(crate) fn forget_service(&self) {
        *self.service.write() = None;
    }

    /// Must be called once, before the first request.
    pub(crate) fn live_in(&self, home: Arc<dyn Home>) {
        drop(self.home.set(home));
    }

    pub(crate) fn home(&self) -> Option<&Arc<dyn Home>> {
        self.home.get()
    }

    /// Sends a request to another agent, and dials it first if necessary.
    pub(crate) async fn ask(
        &self,
        node: NodeId,
        request: Request,
        within: Duration,
    ) -> Result<ConventionReply, CallError> {
        if node == self.me {
            return self.ask_myself(request, within).await;
        }
        let until = Instant::now() + within;
        let body = Bytes::from(encode(&request));
        loop {
            let control = match timeout_at(until, self.control(node)).await {
                Ok(control) => control?,
                Err(_) => return Err(CallError::Unreachable { node, why: format!("no connection within {within:?}") }),
            };
            let left = until.saturating_duration_since(Instant::now());
            match control.request(body.clone(), left, request.urgency()).await {
                // The connection was lost before the request was sent, and a new one may already exist.
                Err(RequestError::Lost { may_have_run: false, .. }) if Instant::now() < until => {
                    self.forget(node, &control);
                }
                answer => return read(node, answer),
            }
        }
    }

    /// Sends a request over the existing connection. If there is none, this fails and dials in the background.
    pub(crate) async fn ask_connected(
        &self,
        node: NodeId,
        request: &Request,
        within: Duration,
    ) -> Result<ConventionReply, CallError> {
        let Some(control) = self.way(node).open() else {
            self.want(node);
            return Err(CallError::Unreachable { node, why: "there is no open connection".into() });
        };
        read(node, control.request(encode(request).into(), within, request.urgency()).await)
    }

    async fn ask_myself(&self, request: Request, within: Duration) -> Result<ConventionReply, CallError> {
        let node = self.me;
        let unanswered = |why: &str| CallError::Unanswered { node, why: why.into() };
        let home = self.home().ok_or_else(|| unanswered("the agent is still starting"))?;
        let answer = home.answer(node, self.listens_on, request);
        timeout(within, answer).await.map_err(|_| unanswered("the request timed out"))
    }

    pub(crate) async fn call(
        &self,
        node: NodeId,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerReply, CallError> {
        peer_reply(node, self.ask(node, Request::Peer(request), within).await?)
    }

    /// Like [`Self::call`], but uses the data link to this incarnation if it can. See [`super::link_calls`].
    pub(crate) async fn call_over_link(
        &self,
        node: NodeId,
        boot: Boot,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerReply, CallError> {
        let (sender, reply) = tokio::sync::oneshot::channel();
        let Some(call) = self.links.call(node, boot, &request, Box::new(|reply| drop(sender.send(reply)))) else {
            return self.call(node, request, within).await;
        };
        let until = Instant::now() + within;
        let reply = match timeout_at(until, reply).await.map(Result::unwrap_or_default) {
            Ok(Some(reply)) => ConventionReply::Peer(reply),
            // Do not dial, because the link has probably broken together with its host.
            Ok(None) => {
                let left = until.saturating_duration_since(Instant::now());
                let repeated = self.ask_connected(node, &Request::Peer(request), left).await;
                repeated.map_err(|error| CallError::Unanswered { node, why: error.why() })?
            }
            Err(_) => {
                call.timed_out();
                return Err(CallError::Unanswered { node, why: RequestError::Timeout(within).to_string() });
            }
        };
        peer_reply(node, reply)
    }

    /// Returns the open control connection to a peer.
    pub(crate) fn connected_to(&self, node: NodeId) -> Option<Control> {
        let way = self.controls.lock().get(&node).cloned();
        way?.open()
    }

    /// Returns the peers that have an open control connection.
    pub(crate) fn connected(&self) -> Vec<(NodeId, Control)> {
        let ways = self.controls.lock();
        ways.iter().filter_map(|(node, way)| Some((*node, way.open()?))).collect()
    }

    /// Returns the failed dials to a peer, if it is not connected.
    pub(crate) fn failing(&self, node: NodeId) -> Option<Failing> {
        let way = self.controls.lock().get(&node).cloned()?;
        let failing = way.failing.lock().clone();
        failing.filter(|_| way.open().is_none())
    }

    /// Returns the peers that are not connected, and whose dials have been failing for at least this long.
    pub(crate) fn failing_for(&self, time: Duration) -> Vec<NodeId> {
        let ways = self.controls.lock();
        let has_failed =
            |way: &PeerConnection| way.failing.lock().as_ref().is_some_and(|of| of.since.elapsed() >= time);
        ways.iter().filter(|(_, way)| has_failed(way) && way.open().is_none()).map(|(node, _)| *node).collect()
    }

    /// Returns whether a peer has refused this agent and is not connected.
    pub(crate) fn is_refused_by(&self, node: NodeId) -> bool {
        let way = self.way(node);
        way.refuses.load(Ordering::Relaxed) && way.open().is_none()
    }

    /// Spawns a task on the convention's runtime.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(boxed(task));
    }

    /// Closes all control connections. They are redialled on demand.
    pub(crate) fn close_controls(&self, why: &str) {
        for (_, control) in self.connected() {
            control.close(CloseCode::Done, why);
        }
    }

    /// Returns the runtime that runs connections of this kind.
    pub(crate) fn runtime_of(&self, kind: ConnectionPurpose) -> &runtime::Handle {
        match kind {
            ConnectionPurpose::Control => &self.runtime,
            ConnectionPurpose::Data => &self.router,
            ConnectionPurpose::Large => &self.large,
        }
    }

    /// Registers a new control connection. Returns the connection to use, which may be an existing one.
    pub(crate) fn take_control(&self, connection: Connection) -> Control {
        let node = connection.peer().node;
        let way = self.way(node);
        self.refusals.store(0, Ordering::Relaxed);
        *way.failing.lock() = None;
        way.refuses.store(false, Ordering::Relaxed);
        let serving = Arc::new(Serving { peers: self.this.clone() });
        let _runtime = self.runtime.enter();
        let seen = connection.seen();
        let new = Control::start(connection, serving);
        let mut held = way.control.lock();
        let kept = match held.take().filter(|held| held.connection().is_open()) {
            Some(old) if stays(self.me, node, old.connection().seen(), seen) => {
                linger(new);
                old
            }
            Some(old) if old.connection().seen().boot < seen.boot => {
                old.close(CloseCode::Duplicate, "the peer has restarted");
                new
            }
            Some(old) => {
                linger(old);
                new
            }
            None => new,
        };
        *held = Some(kept.clone());
        way.taken.notify_waiters();
        kept
    }

    fn forget(&self, node: NodeId, lost: &Control) {
        let way = self.way(node);
        let mut held = way.control.lock();
        if held.as_ref().is_some_and(|held| !held.connection().is_open()) {
            *held = None;
        }
        drop(held);
        lost.close(CloseCode::Done, "lost");
    }

    fn way(&self, node: NodeId) -> Arc<PeerConnection> {
        self.controls.lock().entry(node).or_default().clone()
    }

    /// Closes connections to former members and to peers with an expired certificate, and discards closed connections.
    pub(crate) fn weed(&self, belongs: impl Fn(NodeId) -> bool) {
        let now = wall();
        // A quiet connection would notice that only when it is used, and the request would fail.
        let has_restarted =
            |peer: &Peer| self.home().and_then(|home| home.way_to(peer.node)).is_some_and(|(_, boot)| boot > peer.boot);
        for (node, control) in self.connected() {
            if !belongs(node) {
                control.close(CloseCode::Refused, "this host is not a member of the cluster");
            } else if control.connection().peer().not_after < now {
                control.close(CloseCode::Expired, "the certificate has expired");
            } else if control.connection().is_quiet() && has_restarted(control.connection().peer()) {
                control.close(CloseCode::Duplicate, "the peer has restarted");
            }
        }
        let ways: Vec<_> = self.controls.lock().iter().map(|(node, way)| (*node, way.clone())).collect();
        for (node, way) in ways {
            let closed = way.control.lock().take_if(|control| !control.connection().is_open());
            let is_idle = || way.control.lock().is_none() && way.dialling.try_lock().is_ok();
            if !belongs(node) && is_idle() {
                self.controls.lock().remove(&node);
            }
            drop(closed);
        }
    }
}

/// Returns whether a host's certificate allows it to act as a voter. This also works for hosts that this agent does not know yet. A
/// certificate without a role is accepted until it is renewed.
fn may_vote(certified: Option<Role>) -> bool {
    certified.is_none_or(|role| role == Role::Voter)
}

fn linger(control: Control) {
    tokio::spawn(boxed(async move {
        tokio::select! {
            () = sleep(LINGER) => control.close(CloseCode::Duplicate, "replaced by another connection"),
            _ = control.closed() => {}
        }
    }));
}

fn peer_reply(node: NodeId, reply: ConventionReply) -> Result<PeerReply, CallError> {
    match reply {
        ConventionReply::Peer(PeerReply::Refused(refusal)) => Err(CallError::Refused(refusal)),
        ConventionReply::Peer(reply) => Ok(reply),
        other => Err(other.unexpected(node)),
    }
}

fn read(node: NodeId, answer: Result<Bytes, RequestError>) -> Result<ConventionReply, CallError> {
    let body = answer.map_err(|error| match error.may_have_run() {
        true => CallError::Unanswered { node, why: error.to_string() },
        false => CallError::Unreachable { node, why: error.to_string() },
    })?;
    decode_known(&body).map_err(|error| CallError::Unanswered { node, why: error.to_string() })
}

/// Handles the requests on a control connection.
struct Serving {
    peers: Weak<PeerConnections>,
}

impl Serving {
    fn home(&self) -> Option<Arc<dyn Home>> {
        self.peers.upgrade()?.home().cloned()
    }
}

impl ServePeer for Serving {
    fn request(&self, from: &Peer, body: Bytes) -> Answering<Bytes> {
        let home = self.home();
        let node = from.node;
        let address = from.address;
        let same = self.peers.upgrade().is_some_and(|peers| peers.recovery.number() == from.recovery);
        let is_voter = may_vote(from.role);
        Box::pin(async move {
            let reply = match (home, decode_known::<Request>(&body)) {
                (_, Ok(request)) if request.is_of_the_log() && !same => {
                    ConventionReply::Refused("the name directory was recovered after this connection was opened".into())
                }
                (_, Ok(request)) if request.is_of_the_log() && !is_voter => {
                    tracing::warn!(from = %node, "refused a Raft request from a host without a voter certificate");
                    ConventionReply::Refused("only voters may send this request".into())
                }
                (Some(home), Ok(request)) => home.answer(node, address, request).await,
                (None, _) => ConventionReply::Refused("the agent is starting or stopping".into()),
                (_, Err(error)) => ConventionReply::Refused(error.to_string()),
            };
            encode(&reply).into()
        })
    }

    fn subscribe(&self, from: &Peer, body: Bytes, publisher: Publisher) -> Answering<()> {
        let home = self.home();
        let node = from.node;
        Box::pin(async move {
            if let (Some(home), Ok(request)) = (home, decode_known::<Request>(&body)) {
                home.subscribe(node, request, publisher).await;
            }
        })
    }

    fn datagram(&self, from: &Peer, body: Bytes) {
        if let Some(home) = self.home() {
            home.datagram(from.node, &body);
        }
    }
}

#[cfg(test)]
#[cfg(feature = "simulation")]
mod tests;

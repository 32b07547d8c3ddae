//! The agent's UDP endpoint, which dials and accepts connections, authenticates the peers and exchanges greetings.

#[cfg(feature = "simulation")]
use super::simulated;
use super::{
    connection::{CloseCode, Connection, ConnectionClosed, ConnectionPurpose, Peer},
    greeting::{self, ConnectionGreeting},
    migrate::{explain_refusal, other_protocol},
    places::HandshakeSlots,
    settings::{EndpointError, RECEIVE_WINDOW, Settings, no_common_protocol},
    socket::{SocketFacts, SocketView, endpoint_on},
};
use crate::{
    join::{self, Admit},
    remote::{self, AdmitClient},
    seed::{self, ServeSeed},
    tls::{self, Identity, PeerCertificate, PeerVerifier, Recovery, TlsError},
};
use odeon_protocol::{
    ConventionId, NodeId, PROTOCOL_VERSION,
    erase::boxed,
    limits::{HANDSHAKES_MAX, JOINS_MAX},
};
use parking_lot::Mutex;
use quinn::ConnectionId;
use rustls::pki_types::CertificateDer;
use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};
use tokio::{runtime, task::JoinHandle, time::timeout};

/// The time limit for an incoming connection's handshake, and again for its greeting.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);
/// How long a closing endpoint waits for its peers to be notified, and how long a refused dialler has to close its connection.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// The prefixes of the initial ids of a connection for large frames and of a quiet one. The peer later chooses another id.
const LARGE_ID: [u8; 8] = *b"od-large";
const QUIET_ID: [u8; 8] = *b"od-quiet";

/// Decides whether to admit incoming connections, and receives the admitted ones.
pub trait Acceptor: Send + Sync + 'static {
    /// Decides whether to admit a peer whose certificate is valid.
    ///
    /// # Errors
    /// Returns the text of the refusal, which is sent to the peer. It should give the cause and the remedy.
    fn admits(&self, peer: &Peer, kind: ConnectionPurpose) -> Result<(), String>;

    /// Called when a peer has proven a later recovery of the name directory than this agent's. The connection is accepted only if the
    /// implementation raises [`Settings::recovery`] before it returns. It must not block.
    fn recovered(&self, recovery: Recovery);

    /// Receives an admitted connection. Must not block.
    fn accepted(&self, connection: Connection);

    /// Returns the handler of join requests, or `None` if this agent accepts none.
    fn join(&self) -> Option<Arc<dyn Admit>>;

    /// Returns whether this agent refuses all peers with [`CloseCode::AwaitsUpgrade`].
    fn awaits_upgrade(&self) -> bool {
        false
    }

    /// Returns the handler of remote clients, or `None` if this agent accepts none.
    fn clients(&self) -> Option<Arc<dyn AdmitClient>> {
        None
    }

    /// Returns the handler of requests that prove the cluster's secret, or `None` if this agent has no secret.
    fn seed(&self) -> Option<Arc<dyn ServeSeed>> {
        None
    }
}

/// An agent's end of all its connections. Clones share the same endpoint.
#[derive(Clone, Debug)]
pub struct Endpoint {
    inner: EndpointInner,
}

#[derive(Clone, Debug)]
enum EndpointInner {
    Quic(quinn::Endpoint, Arc<EndpointState>),
    #[cfg(feature = "simulation")]
    Simulated(simulated::Port),
}

#[derive(Debug)]
struct EndpointState {
    identity: Arc<Identity>,
    settings: Settings,
    socket: SocketView,
    accepting: Mutex<Option<JoinHandle<()>>>,
    joins: HandshakeSlots,
    quiet_server: Arc<quinn::ServerConfig>,
}

/// The reason why connecting to an agent failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DialError {
    /// No agent replied, or the greeting was interrupted.
    #[error("the agent at {address} cannot be reached: {why}")]
    Unreachable {
        /// The address that was dialled.
        address: SocketAddr,
        /// The cause.
        why: String,
    },
    /// The agent at the address belongs to another cluster.
    #[error("the agent at {address} belongs to cluster {has}, but this agent belongs to cluster {wants}")]
    OtherConvention {
        /// The address that was dialled.
        address: SocketAddr,
        /// The remote agent's cluster.
        has: ConventionId,
        /// This agent's cluster.
        wants: ConventionId,
    },
    /// A different agent of this cluster is at the address.
    #[error("the agent at {address} is node {has}, not node {wants}. The address now belongs to another host")]
    OtherNode {
        /// The address that was dialled.
        address: SocketAddr,
        /// The node that replied.
        has: NodeId,
        /// The node that was dialled.
        wants: NodeId,
    },
    /// The agents have no protocol version in common.
    #[error("the agent at {address} uses a different protocol version. Run the same Odeon version on both sides")]
    OtherVersion {
        /// The address that was dialled.
        address: SocketAddr,
    },
    /// One of the two agents still uses the name directory from before a recovery.
    #[error("{}", other_recovery(*address, has.number, *wants))]
    OtherRecovery {
        /// The address that was dialled.
        address: SocketAddr,
        /// The remote agent's recovery. If it is the later one, its proof was verified.
        has: Recovery,
        /// The number of this agent's recovery.
        wants: u64,
    },
    /// The remote agent refused the connection.
    #[error("the agent at {address} refused the connection: {why}")]
    Refused {
        /// The address that was dialled.
        address: SocketAddr,
        /// The close code, if the peer is an Odeon agent.
        code: Option<CloseCode>,
        /// The peer's reason for refusing.
        why: String,
    },
    /// A local error prevented dialling.
    #[error("cannot connect to {address}: {why}")]
    Local {
        /// The address that was dialled.
        address: SocketAddr,
        /// The cause.
        why: String,
    },
}

fn other_recovery(address: SocketAddr, has: u64, wants: u64) -> String {
    if has > wants {
        return format!(
            "the agent at {address} uses recovery {has} of the name directory, which this agent does not know about yet"
        );
    }
    format!("the agent at {address} still uses the name directory from before recovery {wants}")
}

impl Endpoint {
    /// Creates an endpoint on a bound UDP socket. Must be called within the tokio runtime that will carry the traffic.
    ///
    /// # Errors
    /// Fails if the socket or the certificate is unusable. The socket is closed in that case.
    pub fn on(socket: UdpSocket, identity: Arc<Identity>, settings: Settings) -> Result<Self, EndpointError> {
        let [control, data, large] = ConnectionPurpose::PROTOCOLS;
        let protocols = [control, data, large, join::PROTOCOL, remote::PROTOCOL, seed::PROTOCOL];
        let crypto = tls::server(&identity, &protocols)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        server.transport_config(settings.unauthenticated_transport()).max_incoming(4 * HANDSHAKES_MAX);
        let mut quiet_server = server.clone();
        quiet_server.transport_config(settings.quiet_transport(false));
        let (endpoint, socket) = endpoint_on(socket, &settings, Some(server))?;
        let accepting = Mutex::default();
        let joins = HandshakeSlots::new(JOINS_MAX);
        let shared =
            EndpointState { identity, settings, socket, accepting, joins, quiet_server: Arc::new(quiet_server) };
        Ok(Self { inner: EndpointInner::Quic(endpoint, Arc::new(shared)) })
    }

    /// Creates an endpoint on a simulated port.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub const fn simulated(port: simulated::Port) -> Self {
        Self { inner: EndpointInner::Simulated(port) }
    }

    /// Returns the address on which the endpoint listens.
    ///
    /// # Errors
    /// Fails if the operating system cannot report the address.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        match &self.inner {
            EndpointInner::Quic(endpoint, _) => endpoint.local_addr(),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => Ok(port.address()),
        }
    }

    /// Returns the endpoint's identity.
    #[must_use]
    pub fn identity(&self) -> &Arc<Identity> {
        match &self.inner {
            EndpointInner::Quic(_, shared) => &shared.identity,
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => port.identity(),
        }
    }

    /// Returns the resources that the operating system granted to the socket, or `None` in a simulation.
    #[must_use]
    pub fn socket(&self) -> Option<SocketFacts> {
        match &self.inner {
            EndpointInner::Quic(_, shared) => shared.socket.facts(),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(_) => None,
        }
    }

    /// Returns the number of open connections.
    #[must_use]
    pub fn connections(&self) -> usize {
        match &self.inner {
            EndpointInner::Quic(endpoint, _) => endpoint.open_connections(),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => port.connections(),
        }
    }

    /// Spawns a task on the current runtime that accepts connections until the endpoint is closed.
    pub fn listen(&self, acceptor: Arc<dyn Acceptor>) {
        let (endpoint, shared) = match &self.inner {
            EndpointInner::Quic(endpoint, shared) => (endpoint, shared),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => return port.listen(acceptor),
        };
        let task = tokio::spawn(boxed(accept_all(endpoint.clone(), shared.clone(), acceptor)));
        if let Some(before) = shared.accepting.lock().replace(task) {
            before.abort();
        }
    }

    /// Dials a node and greets it.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn dial(
        &self,
        address: SocketAddr,
        node: NodeId,
        kind: ConnectionPurpose,
    ) -> Result<Connection, DialError> {
        self.dial_as(address, node, kind, false).await
    }

    /// Dials a control connection that costs almost nothing while it is unused. It notices a lost peer only when it is used.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn dial_quiet(&self, address: SocketAddr, node: NodeId) -> Result<Connection, DialError> {
        self.dial_as(address, node, ConnectionPurpose::Control, true).await
    }

    async fn dial_as(
        &self,
        address: SocketAddr,
        node: NodeId,
        kind: ConnectionPurpose,
        is_quiet: bool,
    ) -> Result<Connection, DialError> {
        let (within, outcome) = match &self.inner {
            EndpointInner::Quic(endpoint, shared) => {
                let within = shared.settings.dial_within;
                (within, timeout(within, connect(endpoint, shared, address, node, kind, is_quiet)).await)
            }
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => {
                let within = Settings::new(odeon_protocol::Boot(0)).dial_within;
                (within, timeout(within, port.dial(address, node, kind)).await)
            }
        };
        outcome.unwrap_or_else(|_| Err(unanswered(address, within)))
    }

    /// Checks whether an unknown host could reach the node at this address. It dials from a new port, because firewalls and NAT admit
    /// packets that look like replies. It disconnects before the greeting, so that the node's existing connections are unaffected.
    ///
    /// # Errors
    /// Fails if no port can be opened, which is always the case in a simulation.
    pub async fn knock(
        &self,
        address: SocketAddr,
        node: NodeId,
        within: Duration,
    ) -> io::Result<Result<(), DialError>> {
        let (endpoint, shared) = match &self.inner {
            EndpointInner::Quic(endpoint, shared) => (endpoint, shared),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let stranger = quinn::Endpoint::client((endpoint.local_addr()?.ip(), 0).into())?;
        let reached =
            timeout(within, handshake(&stranger, shared, address, node, ConnectionPurpose::Control, false)).await;
        let reached = reached.unwrap_or_else(|_| Err(unanswered(address, within)));
        Ok(reached.map(|connection| connection.close(CloseCode::Done.into(), b"reachability check only")))
    }

    /// Closes every connection, stops accepting, and waits up to a second for the peers to be notified.
    pub async fn close(&self, text: &str) {
        let (endpoint, shared) = match &self.inner {
            EndpointInner::Quic(endpoint, shared) => (endpoint, shared),
            #[cfg(feature = "simulation")]
            EndpointInner::Simulated(port) => return port.close(text),
        };
        endpoint.close(CloseCode::Done.into(), text.as_bytes());
        let accepting = shared.accepting.lock().take();
        if let Some(task) = accepting {
            let _ = task.await;
        }
        let _ = timeout(CLOSE_WITHIN, endpoint.wait_idle()).await;
    }
}

fn unanswered(address: SocketAddr, within: Duration) -> DialError {
    DialError::Unreachable { address, why: format!("no reply within {within:?}") }
}

async fn connect(
    endpoint: &quinn::Endpoint,
    shared: &EndpointState,
    address: SocketAddr,
    node: NodeId,
    kind: ConnectionPurpose,
    is_quiet: bool,
) -> Result<Connection, DialError> {
    let own = shared.settings.greeting();
    let connection = handshake(endpoint, shared, address, node, kind, is_quiet).await?;
    let greeting = match greeting::greet(&connection, &own).await {
        Ok(greeting) => greeting,
        // A refusal closes the connection, and only the close reason explains it.
        Err(error) => {
            return Err(match timeout(Duration::from_millis(200), connection.closed()).await {
                Ok(closed) => dial_error(address, closed),
                Err(_) => DialError::Unreachable { address, why: error.to_string() },
            });
        }
    };
    if greeting.protocol != PROTOCOL_VERSION {
        connection
            .close(CloseCode::OtherProtocol.into(), other_protocol(&greeting.version, greeting.protocol).as_bytes());
        return Err(DialError::OtherVersion { address });
    }
    let has = &greeting.recovery;
    let wants = own.recovery.number;
    if has.number != wants {
        connection.close(CloseCode::OtherRecovery.into(), b"name directory recovery mismatch");
        if has.number > wants && !has.is_proven(&shared.identity) {
            return Err(DialError::Unreachable { address, why: unproven(has.number) });
        }
        return Err(DialError::OtherRecovery { address, has: has.clone(), wants });
    }
    let certificate = certificate(&connection).map_err(|why| DialError::Unreachable { address, why })?;
    let connection = Connection::new(connection, peer(certificate, &greeting, address), kind, true);
    Ok(if is_quiet { connection.into_quiet(shared.settings.idle) } else { connection })
}

fn unproven(recovery: u64) -> String {
    format!(
        "the peer uses recovery {recovery} of the name directory, which the cluster's certificate authority has not \
         signed"
    )
}

/// Connects and verifies that the peer's certificate is that of `node`. It does not exchange greetings.
async fn handshake(
    endpoint: &quinn::Endpoint,
    shared: &EndpointState,
    address: SocketAddr,
    node: NodeId,
    kind: ConnectionPurpose,
    is_quiet: bool,
) -> Result<quinn::Connection, DialError> {
    let local = |why: &dyn std::fmt::Display| DialError::Local { address, why: why.to_string() };
    let EndpointState { identity, settings, .. } = shared;
    let verifier = PeerVerifier::for_dial(identity.clone(), node);
    let crypto = tls::client(identity, verifier.clone(), kind.protocol()).map_err(|error| local(&error))?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(if is_quiet { settings.quiet_transport(true) } else { settings.transport() });
    if let Some(mark) = is_quiet.then_some(QUIET_ID).or((kind == ConnectionPurpose::Large).then_some(LARGE_ID)) {
        config.initial_dst_cid_provider(Arc::new(move || marked_id(mark)));
    }
    let name = tls::dns_name(identity.convention(), node);
    let connecting = endpoint.connect_with(config, address, &name).map_err(|error| local(&error))?;
    connecting.await.map_err(|error| match verifier.found() {
        Some(TlsError::OtherConvention { has, wants }) => DialError::OtherConvention { address, has, wants },
        Some(TlsError::OtherKey { has, wants }) => DialError::OtherNode { address, has, wants },
        _ => dial_error(address, error),
    })
}

fn dial_error(address: SocketAddr, error: quinn::ConnectionError) -> DialError {
    if no_common_protocol(&error) {
        return DialError::OtherVersion { address };
    }
    match ConnectionClosed::from(error) {
        ConnectionClosed { code, by_peer: true, text } => {
            DialError::Refused { address, code, why: explain_refusal(code, text) }
        }
        ConnectionClosed { text, .. } => DialError::Unreachable { address, why: text },
    }
}

/// Returns an initial connection id with a prefix. The other end chooses the runtime and the timeouts by it, because it has to do so
/// before the handshake.
fn marked_id(mark: [u8; 8]) -> ConnectionId {
    ConnectionId::new([mark, rand::random()].as_flattened())
}

fn has_mark(id: &[u8], mark: [u8; 8]) -> bool {
    id.len() == 2 * mark.len() && id.starts_with(&mark)
}

/// Accepts connections until the endpoint closes. Handshakes run concurrently, so that a slow peer delays no others.
async fn accept_all(endpoint: quinn::Endpoint, shared: Arc<EndpointState>, acceptor: Arc<dyn Acceptor>) {
    let places = HandshakeSlots::new(HANDSHAKES_MAX);
    while let Some(incoming) = endpoint.accept().await {
        let from = incoming.remote_address().ip();
        if places.are_scarce(from) && !incoming.remote_address_validated() && incoming.may_retry() {
            // Under load, a sender must first prove that it owns its address.
            let _ = incoming.retry();
            continue;
        }
        let Some(slot) = places.take(from) else {
            incoming.refuse();
            continue;
        };
        // The runtime of a connection must be chosen at its first packet, before the handshake has confirmed its kind.
        let large = shared.settings.large.as_ref().filter(|_| has_mark(&incoming.orig_dst_cid(), LARGE_ID));
        let runtime = large.cloned().unwrap_or_else(runtime::Handle::current);
        let shared = shared.clone();
        let acceptor = acceptor.clone();
        runtime.spawn(boxed(async move {
            let from = incoming.remote_address();
            if let Err(why) = accept_one(&shared, incoming, &*acceptor).await {
                tracing::debug!(%from, why, "refused an incoming connection");
            }
            drop(slot);
        }));
    }
}

async fn accept_one(
    endpoint: &EndpointState,
    incoming: quinn::Incoming,
    acceptor: &dyn Acceptor,
) -> Result<(), String> {
    let late = |_| "the handshake timed out".to_owned();
    let is_quiet = has_mark(&incoming.orig_dst_cid(), QUIET_ID);
    let connecting = if is_quiet { incoming.accept_with(endpoint.quiet_server.clone()) } else { incoming.accept() };
    let connecting = connecting.map_err(|error| error.to_string())?;
    let connection = timeout(ACCEPT_WITHIN, connecting).await.map_err(late)?.map_err(|error| error.to_string())?;
    let protocol = protocol(&connection);
    if is_quiet && protocol != ConnectionPurpose::Control.protocol() {
        connection.close(CloseCode::Garbage.into(), b"only a control connection can be quiet");
        return Err("only a control connection can be quiet".into());
    }
    let Some(kind) = ConnectionPurpose::of_protocol(&protocol) else {
        let Some(_slot) = endpoint.joins.take(connection.remote_address().ip()) else {
            connection.close(CloseCode::Refused.into(), b"too many hosts are joining at once. Try again");
            return Err("too many hosts are joining at once".into());
        };
        match &protocol[..] {
            seed::PROTOCOL => seed::answer(&connection, acceptor.seed()).await,
            remote::PROTOCOL => remote::admit(connection, acceptor.clients()).await,
            _ => join::answer(&connection, acceptor.join()).await,
        }
        return Ok(());
    };
    let certificate = member(&connection)?;
    match timeout(ACCEPT_WITHIN, answer_greeting(endpoint, &connection, certificate, kind, acceptor)).await {
        Ok(Ok(peer)) => {
            let connection = Connection::new(connection, peer, kind, false);
            acceptor.accepted(if is_quiet { connection.into_quiet(endpoint.settings.idle) } else { connection });
            Ok(())
        }
        Ok(Err((code, why))) => {
            connection.close(code.into(), why.as_bytes());
            Err(why)
        }
        Err(_) => {
            connection.close(CloseCode::Garbage.into(), b"timed out waiting for the greeting");
            Err("timed out waiting for the greeting".into())
        }
    }
}

/// Returns the name of the protocol that was negotiated.
fn protocol(connection: &quinn::Connection) -> Vec<u8> {
    let data =
        connection.handshake_data().and_then(|data| data.downcast::<quinn::crypto::rustls::HandshakeData>().ok());
    data.and_then(|data| data.protocol).unwrap_or_default()
}

/// Returns the peer's certificate, and closes the connection if there is none. This is the only check that keeps such peers from the
/// protocols between agents.
///
/// TLS accepts a peer without a certificate, because joining hosts do not have one yet.
fn member(connection: &quinn::Connection) -> Result<PeerCertificate, String> {
    certificate(connection).inspect_err(|why| connection.close(CloseCode::NoCertificate.into(), why.as_bytes()))
}

pub(crate) fn certificate(connection: &quinn::Connection) -> Result<PeerCertificate, String> {
    let chain = connection.peer_identity().and_then(|identity| identity.downcast::<Vec<CertificateDer<'_>>>().ok());
    let leaf = chain.as_ref().and_then(|chain| chain.first());
    let leaf = leaf.ok_or("a member certificate is required. Join the cluster first")?;
    PeerCertificate::read(leaf).map_err(|error| error.to_string())
}

fn peer(certificate: PeerCertificate, greeting: &ConnectionGreeting, address: SocketAddr) -> Peer {
    let PeerCertificate { node, convention, role, not_after, .. } = certificate;
    Peer { node, convention, role, boot: greeting.boot, address, recovery: greeting.recovery.number, not_after }
}

async fn answer_greeting(
    endpoint: &EndpointState,
    connection: &quinn::Connection,
    certificate: PeerCertificate,
    kind: ConnectionPurpose,
    acceptor: &dyn Acceptor,
) -> Result<Peer, (CloseCode, String)> {
    let garbage = |error: io::Error| (CloseCode::Garbage, format!("the greeting failed: {error}"));
    // The verifier has already checked this. The check is repeated so that a change to the verifier cannot admit another cluster.
    let wants = endpoint.identity.convention();
    if certificate.convention != wants {
        let has = certificate.convention;
        return Err((CloseCode::OtherConvention, TlsError::OtherConvention { has, wants }.to_string()));
    }
    let (greeting, send) = greeting::await_greeting(connection).await.map_err(garbage)?;
    if greeting.protocol != PROTOCOL_VERSION {
        return Err((CloseCode::OtherProtocol, other_protocol(&greeting.version, greeting.protocol)));
    }
    if acceptor.awaits_upgrade() {
        return Err((CloseCode::AwaitsUpgrade, "it waits for a majority of the voters to be upgraded".to_owned()));
    }
    let peer = peer(certificate, &greeting, connection.remote_address());
    // An evicted peer must not make this agent adopt its recovery.
    let later = peer.recovery > endpoint.settings.recovery.number() && greeting.recovery != Recovery::ASKS;
    if later && acceptor.admits(&peer, kind).is_ok() {
        match greeting.recovery.is_proven(&endpoint.identity) {
            true => acceptor.recovered(greeting.recovery),
            false => tracing::warn!(from = %peer.node, "{}", unproven(peer.recovery)),
        }
    }
    let own = endpoint.settings.greeting();
    if peer.recovery != own.recovery.number {
        // The welcome tells the connecting peer which recovery this agent uses. The peer then closes the connection.
        greeting::welcome(send, &own).await.map_err(garbage)?;
        let _ = timeout(CLOSE_WITHIN, connection.closed()).await;
        let why = format!("name directory recovery {} does not match recovery {}", peer.recovery, own.recovery.number);
        return Err((CloseCode::OtherRecovery, why));
    }
    acceptor.admits(&peer, kind).map_err(|why| (CloseCode::Refused, why))?;
    connection.set_receive_window(RECEIVE_WINDOW);
    greeting::welcome(send, &own).await.map_err(garbage)?;
    Ok(peer)
}

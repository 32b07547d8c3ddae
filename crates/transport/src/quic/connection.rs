//! A connection that has completed the greeting, and the information about its peer.

use super::quiet::{InUse, QuietWatch};
#[cfg(feature = "simulation")]
use super::simulated;
use odeon_protocol::{Boot, ConventionId, NodeId, directory::Role};
use quinn::{ConnectionError, VarInt};
#[cfg(feature = "simulation")]
use std::sync::Arc;
use std::{
    fmt,
    net::SocketAddr,
    time::{Duration, SystemTime},
};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConnectionPurpose {
    /// Requests, subscriptions, datagrams.
    Control,
    /// Frames that are not large.
    Data,
    /// Large frames, which are carried in parallel on their own thread.
    Large,
}

impl ConnectionPurpose {
    const ALL: [Self; 3] = [Self::Control, Self::Data, Self::Large];
    /// The ALPN names of all kinds.
    pub(super) const PROTOCOLS: [&'static [u8]; 3] = [b"odeon/1", b"odeon-data/1", b"odeon-large/1"];

    pub(super) const fn protocol(self) -> &'static [u8] {
        match self {
            Self::Control => Self::PROTOCOLS[0],
            Self::Data => Self::PROTOCOLS[1],
            Self::Large => Self::PROTOCOLS[2],
        }
    }

    pub(super) fn of_protocol(protocol: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.protocol() == protocol)
    }
}

impl fmt::Display for ConnectionPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Control => "control",
            Self::Data => "data",
            Self::Large => "large",
        })
    }
}

/// The other end of a connection, as described by its certificate and its greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node id from its certificate.
    pub node: NodeId,
    /// The cluster id from its certificate, which always equals this agent's.
    pub convention: ConventionId,
    /// Its certified role in the cluster, or `None` if the certificate states no role.
    pub role: Option<Role>,
    /// The incarnation that the peer reports in its greeting.
    pub boot: Boot,
    /// The source address of its packets. It does not identify the peer.
    pub address: SocketAddr,
    /// The recovery of the name directory that both ends used during the greeting.
    pub recovery: u64,
    /// When its certificate expires. The connection does not close by itself, so its owner must close it then.
    pub not_after: SystemTime,
}

/// The reason for closing a connection, as sent on the wire. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u32)]
#[non_exhaustive]
pub enum CloseCode {
    /// The connection is no longer needed, or the agent is stopping.
    Done = 0,
    /// The peer violated the protocol.
    Garbage = 400,
    /// The peer used a protocol for members without presenting a certificate.
    NoCertificate = 401,
    /// The certificate belongs to another cluster.
    OtherConvention = 402,
    /// The host is not admitted, because it was evicted or is not a member.
    Refused = 403,
    /// Another connection between the same agents is kept instead.
    Duplicate = 409,
    /// The certificate has expired.
    Expired = 410,
    /// The peer uses a different recovery of the name directory.
    OtherRecovery = 412,
    /// The peer has refused this agent's protocol version. This code is only received.
    Version = 426,
    /// The agent has not migrated its data directory yet, because it waits for the upgrade of other hosts.
    AwaitsUpgrade = 503,
    /// The agents use different protocol versions. The text names both.
    OtherProtocol = 505,
}

impl CloseCode {
    const ALL: [Self; 11] = [
        Self::Done,
        Self::Garbage,
        Self::NoCertificate,
        Self::OtherConvention,
        Self::Refused,
        Self::Duplicate,
        Self::Expired,
        Self::OtherRecovery,
        Self::Version,
        Self::AwaitsUpgrade,
        Self::OtherProtocol,
    ];

    fn of(number: VarInt) -> Option<Self> {
        Self::ALL.into_iter().find(|code| VarInt::from(*code) == number)
    }
}

impl From<CloseCode> for VarInt {
    fn from(code: CloseCode) -> Self {
        Self::from_u32(code as u32)
    }
}

/// How a connection ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionClosed {
    /// The code, if one of the two ends closed it.
    pub code: Option<CloseCode>,
    /// Whether the peer closed it.
    pub by_peer: bool,
    /// A description of the reason.
    pub text: String,
}

impl From<ConnectionError> for ConnectionClosed {
    fn from(error: ConnectionError) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => Self {
                code: CloseCode::of(close.error_code),
                by_peer: true,
                text: String::from_utf8_lossy(&close.reason).into_owned(),
            },
            ConnectionError::ConnectionClosed(close) => {
                let text = strip_rustls_prefix(&String::from_utf8_lossy(&close.reason));
                Self { code: None, by_peer: true, text: if text.is_empty() { close.to_string() } else { text } }
            }
            ConnectionError::TransportError(error) => {
                Self { code: None, by_peer: false, text: strip_rustls_prefix(&error.reason) }
            }
            ConnectionError::LocallyClosed => {
                Self { code: Some(CloseCode::Done), by_peer: false, text: "closed by this agent".into() }
            }
            ConnectionError::TimedOut => Self { code: None, by_peer: false, text: "the connection timed out".into() },
            other => Self { code: None, by_peer: false, text: other.to_string() },
        }
    }
}

/// Removes the prefix that rustls adds to the messages of our own verifiers.
fn strip_rustls_prefix(reason: &str) -> String {
    reason.strip_prefix("unexpected error: ").unwrap_or(reason).to_owned()
}

impl fmt::Display for ConnectionClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A connection to an authenticated peer that has sent its greeting. Clones share the connection, and dropping the last one closes it.
#[derive(Clone, Debug)]
pub struct Connection {
    inner: ConnectionInner,
    peer: Peer,
    kind: ConnectionPurpose,
    dialled: bool,
    quiet: Option<QuietWatch>,
}

/// The transport beneath a connection.
#[derive(Clone, Debug)]
pub(super) enum ConnectionInner {
    Quic(quinn::Connection),
    #[cfg(feature = "simulation")]
    Simulated(Arc<simulated::HeldEnd>),
}

impl Connection {
    pub(super) const fn new(inner: quinn::Connection, peer: Peer, kind: ConnectionPurpose, dialled: bool) -> Self {
        Self { inner: ConnectionInner::Quic(inner), peer, kind, dialled, quiet: None }
    }

    /// Marks a connection as [quiet](super::quiet).
    pub(super) fn into_quiet(self, idle: Duration) -> Self {
        Self { quiet: self.quic().map(|quic| QuietWatch::start(quic.clone(), idle)), ..self }
    }

    /// Returns whether the connection notices a lost peer only when it is used.
    #[must_use]
    pub const fn is_quiet(&self) -> bool {
        self.quiet.is_some()
    }

    /// Makes a quiet connection expect packets from its peer.
    pub(super) fn begin_use(&self) -> Option<InUse> {
        Some(self.quiet.as_ref()?.begin_use(self.quic()?))
    }

    /// Returns whether a quiet connection was closed because its peer was silent.
    pub(super) fn has_timed_out(&self) -> bool {
        self.quiet.as_ref().is_some_and(QuietWatch::has_timed_out)
    }

    const fn quic(&self) -> Option<&quinn::Connection> {
        match &self.inner {
            ConnectionInner::Quic(quic) => Some(quic),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(_) => None,
        }
    }

    #[cfg(feature = "simulation")]
    pub(super) fn simulated(end: Arc<simulated::ConnectionEnd>, kind: ConnectionPurpose, dialled: bool) -> Self {
        let peer = end.peer().clone();
        Self { inner: ConnectionInner::Simulated(Arc::new(simulated::HeldEnd(end))), peer, kind, dialled, quiet: None }
    }

    /// Returns the peer.
    #[must_use]
    pub const fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the purpose of the connection.
    #[must_use]
    pub const fn kind(&self) -> ConnectionPurpose {
        self.kind
    }

    /// Returns whether this agent dialled the connection.
    #[must_use]
    pub const fn dialled(&self) -> bool {
        self.dialled
    }

    /// Returns the facts that [`stays`] compares.
    #[must_use]
    pub const fn seen(&self) -> ConnectionRank {
        ConnectionRank { boot: self.peer.boot, dialled: self.dialled }
    }

    /// Returns whether the connection is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        match &self.inner {
            ConnectionInner::Quic(connection) => connection.close_reason().is_none(),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => held.0.is_open(),
        }
    }

    /// Waits until the connection closes.
    pub async fn closed(&self) -> ConnectionClosed {
        match &self.inner {
            ConnectionInner::Quic(connection) => connection.closed().await.into(),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => held.0.closed().await,
        }
    }

    /// Closes the connection immediately, and sends the code and the text to the peer. Data in flight may be lost, so on a data connection
    /// wait for [`super::Lanes::drained`] first.
    pub fn close(&self, code: CloseCode, text: &str) {
        match &self.inner {
            // Closing it again would overwrite the original reason.
            ConnectionInner::Quic(connection) if self.is_open() => connection.close(code.into(), text.as_bytes()),
            ConnectionInner::Quic(_) => {}
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => held.0.close(code, text),
        }
    }

    /// Returns the current round-trip time.
    #[must_use]
    pub fn rtt(&self) -> Duration {
        match &self.inner {
            ConnectionInner::Quic(connection) => connection.rtt(),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(_) => Duration::ZERO,
        }
    }

    pub(super) const fn inner(&self) -> &ConnectionInner {
        &self.inner
    }
}

/// The facts that decide which of two connections between the same agents is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionRank {
    /// The peer's boot in its greeting.
    pub boot: Boot,
    /// Whether this agent dialled.
    pub dialled: bool,
}

/// Returns whether to keep `held` when `new` arrives with the same purpose and peer. Otherwise `new` replaces it.
///
/// A newer incarnation of the peer wins. If one side dialled both, the later connection wins, because that side has lost the earlier one.
/// If both sides dialled at once, the connection from the lower node id wins, so that both ends make the same choice.
#[must_use]
pub fn stays(me: NodeId, peer: NodeId, held: ConnectionRank, new: ConnectionRank) -> bool {
    if held.boot != new.boot {
        return held.boot > new.boot;
    }
    held.dialled != new.dialled && held.dialled == (me < peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOW: NodeId = NodeId(1);
    const HIGH: NodeId = NodeId(2);

    fn seen(boot: u64, dialled: bool) -> ConnectionRank {
        ConnectionRank { boot: Boot(boot), dialled }
    }

    #[test]
    fn both_ends_keep_the_lower_nodes_connection_after_simultaneous_dials() {
        for order in [[true, false], [false, true]] {
            // Each end may see the two connections in either order. The one that it dialled is the one that its peer accepted.
            let [low_first, high_first] = order;
            let low_keeps_first = stays(LOW, HIGH, seen(1, low_first), seen(1, !low_first));
            let kept_by_low = if low_keeps_first { low_first } else { !low_first };
            let high_keeps_first = stays(HIGH, LOW, seen(1, high_first), seen(1, !high_first));
            let kept_by_high = if high_keeps_first { high_first } else { !high_first };
            assert!(kept_by_low, "the low node keeps what it dialled");
            assert!(!kept_by_high, "the high node keeps what it accepted");
        }
    }

    #[test]
    fn a_redial_and_a_newer_boot_win() {
        for dialled in [true, false] {
            assert!(!stays(LOW, HIGH, seen(1, dialled), seen(1, dialled)));
            assert!(!stays(LOW, HIGH, seen(1, dialled), seen(2, !dialled)));
            assert!(stays(LOW, HIGH, seen(2, dialled), seen(1, !dialled)));
        }
    }

    #[test]
    fn close_codes_round_trip() {
        for code in CloseCode::ALL {
            assert_eq!(CloseCode::of(code.into()), Some(code));
        }
        assert_eq!(CloseCode::of(VarInt::from_u32(999)), None);
    }
}

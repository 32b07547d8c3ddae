//! The transport's settings.

use super::greeting::ConnectionGreeting;
use crate::tls::GoesBy;
use odeon_protocol::{Boot, limits::JOIN_REQUEST_BYTES_MAX};
use quinn::{AckFrequencyConfig, ConnectionError, MtuDiscoveryConfig, TransportConfig, VarInt};
use std::{io, sync::Arc, time::Duration};
use tokio::runtime;

/// TLS's alert for "no protocol in common", as a QUIC error code.
const NO_APPLICATION_PROTOCOL: u8 = 120;

/// The maximum number of unread bytes on a member's connection.
pub(crate) const RECEIVE_WINDOW: VarInt = VarInt::from_u32(32 << 20);
/// The same limit for a peer without a certificate, which only needs to send a join request.
const UNAUTHENTICATED_WINDOW: VarInt = VarInt::from_u32(2 * JOIN_REQUEST_BYTES_MAX as u32);

/// The number of streams of each kind that a peer may have open, and the number with which a quiet connection begins.
pub(super) const STREAMS: VarInt = VarInt::from_u32(1024);
pub(super) const QUIET_STREAMS: VarInt = VarInt::from_u32(16);
/// The keep-alive interval of a [quiet](super::quiet) connection. Firewalls commonly forget a UDP flow after 30 s.
const QUIET_KEEP_ALIVE: Duration = Duration::from_secs(25);
const QUIET_IDLE: Duration = Duration::from_secs(60);

/// The peer may leave this many packets unacknowledged for its acknowledgement delay. The acknowledgement then usually travels with a
/// reply, instead of in a packet of its own. More could make a sender wait for that delay when losses have shrunk its window.
const UNACKNOWLEDGED_PACKETS: VarInt = VarInt::from_u32(3);

/// The largest UDP payload that a connection tries. A connection starts with 1,200 bytes, and then probes the path's MTU. One system call
/// sends ten packets, and is limited to less than 64 KiB.
pub(super) const PACKET_BYTES_MAX: u16 = 6400;

/// The settings of an endpoint. The defaults suit a data centre.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This incarnation of the agent, which the greeting reports to the peer.
    pub boot: Boot,
    /// A connection is considered broken after this long without a packet from the peer.
    pub idle: Duration,
    /// The interval between keep-alive packets on an idle connection.
    pub keep_alive: Duration,
    /// The time limit for dialling, including the greeting.
    pub dial_within: Duration,
    /// The requested size of the socket's send buffer and of its receive buffer.
    pub socket_buffer_bytes: usize,
    /// The runtime for connections of large frames. If it is `None`, they use the runtime that dials or accepts them.
    pub large: Option<runtime::Handle>,
    /// The recovery of the name directory that this agent uses. Agents connect only if they use the same one.
    pub recovery: GoesBy,
}

impl Settings {
    /// Returns the default settings.
    #[must_use]
    pub fn new(boot: Boot) -> Self {
        Self {
            boot,
            idle: Duration::from_secs(3),
            keep_alive: Duration::from_secs(1),
            dial_within: Duration::from_secs(5),
            socket_buffer_bytes: 4 << 20,
            large: None,
            recovery: GoesBy::default(),
        }
    }

    /// Returns this end's greeting.
    pub(super) fn greeting(&self) -> ConnectionGreeting {
        ConnectionGreeting::new(self.boot, self.recovery.get())
    }

    /// Returns the configuration for outgoing connections.
    pub(crate) fn transport(&self) -> Arc<TransportConfig> {
        Arc::new(self.transport_receiving(RECEIVE_WINDOW))
    }

    /// Returns the configuration for incoming connections. The receive window stays small until the peer has presented a certificate.
    pub(crate) fn unauthenticated_transport(&self) -> Arc<TransportConfig> {
        Arc::new(self.transport_receiving(UNAUTHENTICATED_WINDOW))
    }

    /// Returns the configuration for quiet connections, for the end that dials or for the other one.
    pub(super) fn quiet_transport(&self, dials: bool) -> Arc<TransportConfig> {
        let mut transport = self.transport_receiving(if dials { RECEIVE_WINDOW } else { UNAUTHENTICATED_WINDOW });
        transport.keep_alive_interval(dials.then_some(QUIET_KEEP_ALIVE)).max_idle_timeout(QUIET_IDLE.try_into().ok());
        // The probes for larger packets would cost more than the handshake, and control messages are mostly small.
        transport.mtu_discovery_config(None);
        // So would the table entries that quinn creates in advance for each stream that may be opened.
        transport.max_concurrent_bidi_streams(QUIET_STREAMS).max_concurrent_uni_streams(VarInt::from_u32(0));
        Arc::new(transport)
    }

    fn transport_receiving(&self, window: VarInt) -> TransportConfig {
        let mut acks = AckFrequencyConfig::default();
        // The tail-loss timer includes the peer's acknowledgement delay, which is 25 ms by default.
        acks.max_ack_delay(Some(Duration::from_millis(5)));
        acks.ack_eliciting_threshold(UNACKNOWLEDGED_PACKETS);
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(PACKET_BYTES_MAX);
        let mut transport = TransportConfig::default();
        transport
            // A lost first packet costs three times this.
            .initial_rtt(Duration::from_millis(20))
            .keep_alive_interval(Some(self.keep_alive))
            .max_idle_timeout(self.idle.try_into().ok())
            .max_concurrent_bidi_streams(STREAMS)
            .max_concurrent_uni_streams(STREAMS)
            .stream_receive_window(VarInt::from_u32(4 << 20))
            .receive_window(window)
            .datagram_receive_buffer_size(Some(256 << 10))
            .send_window(16 << 20)
            .ack_frequency_config(Some(acks))
            .mtu_discovery_config(Some(discovery))
            .congestion_controller_factory(Arc::new(quinn::congestion::CubicConfig::default()))
            .enable_segmentation_offload(true);
        transport
    }
}

/// Why an endpoint could not be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EndpointError {
    /// The operating system reported an error.
    #[error("the UDP socket cannot be used: {0}")]
    Socket(#[from] io::Error),
    /// The certificate is unusable.
    #[error(transparent)]
    Tls(#[from] crate::tls::TlsError),
}

/// Returns whether a handshake failed because the two sides have no protocol in common.
pub(crate) fn no_common_protocol(error: &ConnectionError) -> bool {
    let code = match error {
        ConnectionError::TransportError(error) => error.code,
        ConnectionError::ConnectionClosed(close) => close.error_code,
        ConnectionError::VersionMismatch => return true,
        _ => return false,
    };
    code == quinn::TransportErrorCode::crypto(NO_APPLICATION_PROTOCOL)
}

//! The UDP socket of an endpoint, and the resources that the operating system granted to it.

use super::{
    datagrams::DatagramSocket,
    settings::{PACKET_BYTES_MAX, Settings},
};
use crate::os;
use odeon_protocol::Boot;
use quinn::{AsyncUdpSocket, EndpointConfig};
use std::{
    io,
    net::{SocketAddr, UdpSocket},
    os::fd::AsFd,
    sync::{Arc, Weak},
};

/// The resources that the operating system granted to a UDP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketFacts {
    /// The size of the send buffer.
    pub send_bytes: usize,
    /// The size of the receive buffer.
    pub receive_bytes: usize,
    /// The size that was requested for each buffer.
    pub wanted_bytes: usize,
    /// The number of datagrams that one system call can send. It is 1 without segmentation offload.
    pub segments: usize,
}

/// A view of an endpoint's socket that does not keep the socket open.
#[derive(Debug)]
pub(crate) struct SocketView {
    granted: SocketFacts,
    socket: Weak<dyn AsyncUdpSocket>,
}

impl SocketView {
    /// Returns `None` once the endpoint is gone.
    pub(crate) fn facts(&self) -> Option<SocketFacts> {
        // Segmentation offload can be disabled while the socket is in use.
        let segments = self.socket.upgrade()?.max_transmit_segments();
        Some(SocketFacts { segments, ..self.granted })
    }
}

/// Returns the resources that an agent's socket at this address would get. Must be called within a tokio runtime.
///
/// # Errors
/// Fails if the address is in use or does not belong to this host.
pub fn try_socket(address: SocketAddr) -> io::Result<SocketFacts> {
    open(UdpSocket::bind(address)?, &Settings::new(Boot(0))).map(|(_, granted)| granted)
}

/// Creates an endpoint on the socket, and enlarges the socket's buffers. Must be called within a tokio runtime.
pub(crate) fn endpoint_on(
    socket: UdpSocket,
    settings: &Settings,
    server: Option<quinn::ServerConfig>,
) -> io::Result<(quinn::Endpoint, SocketView)> {
    let (socket, granted) = open(socket, settings)?;
    log_buffers(granted);
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(PACKET_BYTES_MAX).map_err(io::Error::other)?;
    let view = SocketView { granted, socket: Arc::downgrade(&socket) };
    let endpoint = quinn::Endpoint::new_with_abstract_socket(config, server, socket, runtime()?)?;
    Ok((endpoint, view))
}

fn runtime() -> io::Result<Arc<dyn quinn::Runtime>> {
    quinn::default_runtime().ok_or_else(|| io::Error::other("not within a tokio runtime"))
}

fn open(socket: UdpSocket, settings: &Settings) -> io::Result<(Arc<dyn AsyncUdpSocket>, SocketFacts)> {
    let wanted_bytes = settings.socket_buffer_bytes;
    let (send_bytes, receive_bytes) = os::grow_socket_buffers(socket.as_fd(), wanted_bytes)?;
    let socket: Arc<dyn AsyncUdpSocket> = Arc::new(DatagramSocket::new(socket)?);
    let segments = socket.max_transmit_segments();
    Ok((socket, SocketFacts { send_bytes, receive_bytes, wanted_bytes, segments }))
}

fn log_buffers(granted: SocketFacts) {
    let SocketFacts { send_bytes: send, receive_bytes: receive, wanted_bytes: wanted, .. } = granted;
    if send.min(receive) < wanted {
        tracing::info!(
            wanted,
            send,
            receive,
            "UDP socket buffers are smaller than requested. Raise net.core.rmem_max and net.core.wmem_max for higher \
             throughput"
        );
    } else {
        tracing::debug!(send, receive, "UDP socket buffer sizes");
    }
}

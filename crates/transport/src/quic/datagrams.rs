//! Sends and receives datagrams on an endpoint's socket. It works like quinn's implementation, but saves one system call for each packet
//! that arrives alone.

use super::{settings::PACKET_BYTES_MAX, yielding};
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState},
};
use std::{
    fmt,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::{io::Interest, net::UdpSocket};

/// The most bytes that one receive returns for one sender, which is the limit of a UDP datagram.
const JOINED_BYTES_MAX: usize = 64 << 10;

/// See the module documentation.
#[derive(Debug)]
pub(super) struct DatagramSocket {
    socket: UdpSocket,
    state: UdpSocketState,
}

impl DatagramSocket {
    /// Must be called within a tokio runtime.
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { state: UdpSocketState::new((&socket).into())?, socket: UdpSocket::from_std(socket)? })
    }
}

impl AsyncUdpSocket for DatagramSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(WritablePoller { socket: self, waiting: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let sent = self.socket.try_io(Interest::WRITABLE, || self.state.send((&self.socket).into(), transmit));
        yielding::sent();
        sent
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        about: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut received = 0;
        while received == 0 {
            ready!(self.socket.poll_recv_ready(cx))?;
            // An error affects only single datagrams, which QUIC treats as lost.
            let _ = self.socket.try_io(Interest::READABLE, || {
                received = self.state.recv((&self.socket).into(), buffers, about)?;
                // A partial batch means that the socket is empty. Epoll reports the next datagram.
                if received < buffers.len().min(BATCH_SIZE) { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
        }
        Poll::Ready(Ok(received))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        // Quinn multiplies this by the largest packet to size each of its 32 buffers, but the kernel never joins more than 64 KiB.
        self.state.gro_segments().min(JOINED_BYTES_MAX.div_ceil(PACKET_BYTES_MAX.into()))
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// Lets one connection wait until the socket is writable.
struct WritablePoller {
    socket: Arc<DatagramSocket>,
    waiting: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl UdpPoller for WritablePoller {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, waiting } = &mut *self;
        if waiting.is_none() && socket.socket.try_io(Interest::WRITABLE, || Ok(())).is_ok() {
            return Poll::Ready(Ok(()));
        }
        // Use a future, because `poll_send_ready` would wake only the last of several connections.
        let socket = socket.clone();
        let room = waiting.get_or_insert_with(|| Box::pin(async move { socket.socket.writable().await }));
        let room = ready!(room.as_mut().poll(cx));
        *waiting = None;
        Poll::Ready(room)
    }
}

impl fmt::Debug for WritablePoller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatagramRoom").field("waits", &self.waiting.is_some()).finish_non_exhaustive()
    }
}

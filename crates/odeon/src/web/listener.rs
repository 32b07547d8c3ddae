//! A listener that leaves new connections to the next version, and connections that can be closed when a handler will not close them.

use super::{Phase, until};
use crate::runtime::backend::BoxFuture;
use axum::{
    extract::connect_info::Connected,
    serve::{IncomingStream, Listener},
};
use std::{
    future::pending,
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::watch,
};

pub(super) struct HandoverListener {
    pub(super) socket: TcpListener,
    pub(super) phases: watch::Receiver<Phase>,
}

impl Listener for HandoverListener {
    type Io = ClosableStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (ClosableStream, SocketAddr) {
        let (stream, peer) = tokio::select! {
            biased;
            () = until(self.phases.clone(), Phase::HandingOver) => pending().await,
            accepted = Listener::accept(&mut self.socket) => accepted,
        };
        // A failure only delays small messages.
        drop(stream.set_nodelay(true));
        let closing = || Some(Box::pin(until(self.phases.clone(), Phase::Closing)) as BoxFuture<'static, ()>);
        (ClosableStream { stream, is_long_lived: Arc::default(), closing: [closing(), closing()] }, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// What a request knows about its connection.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) peer: SocketAddr,
    is_long_lived: Arc<AtomicBool>,
}

impl Connection {
    pub(super) fn set_long_lived(&self) {
        self.is_long_lived.store(true, Ordering::Relaxed);
    }
}

impl Connected<IncomingStream<'_, HandoverListener>> for Connection {
    fn connect_info(incoming: IncomingStream<'_, HandoverListener>) -> Self {
        Self { peer: *incoming.remote_addr(), is_long_lived: incoming.io().is_long_lived.clone() }
    }
}

/// A connection whose reads and writes fail after the grace period if it is long-lived.
pub(super) struct ClosableStream {
    stream: TcpStream,
    is_long_lived: Arc<AtomicBool>,
    /// One future for each direction, because different tasks may read and write. It is `None` once it has completed.
    closing: [Option<BoxFuture<'static, ()>>; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

impl ClosableStream {
    fn check(&mut self, direction: Direction, cx: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        if self.is_long_lived.load(Ordering::Relaxed) {
            let closing = &mut self.closing[direction as usize];
            closing.take_if(|closing| closing.as_mut().poll(cx).is_ready());
            if closing.is_none() {
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "this worker no longer serves"));
            }
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for ClosableStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check(Direction::Read, cx)?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for ClosableStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check(Direction::Write, cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(Direction::Write, cx)?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

//! Limits the number of concurrent HTTP connections, and closes connections that stay silent.
//!
//! Without these limits, a thousand clients that each send half a request would use up the agent's file descriptors. The agent could then
//! neither serve its operator nor start a worker.
//!
//! A connection above the limit is served one request. A health probe gets its answer, and any other request is refused.

use super::{
    HttpError, bad_query,
    guard::Peer,
    pipeline::RequestPipeline,
    routes::{Access, has_access},
    threads::{ConnectionThreads, Seat, run_on},
};
use crate::doctor::open_files;
use axum::{
    http::{Request, StatusCode},
    response::{IntoResponse, Response},
};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use odeon_protocol::limits::{HTTP_CONNECTIONS_MAX, HTTP_HEAD_WAIT, HTTP_UNREAD_FOR};
use odeon_sys::task::boxed;
use rustix::net::sockopt::set_tcp_user_timeout;
use std::{collections::VecDeque, convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{self, AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinHandle,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

/// The delay after a failed `accept`, for example when there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a connection may take to finish its response when the agent stops.
const LAST_RESPONSE: Duration = Duration::from_secs(60);
/// The number of connections above the limit that are open at once.
const SURPLUS_MAX: usize = 64;
/// A connection above the limit has at least this long for its request, before a newer one may replace it.
const SURPLUS_GRACE: Duration = Duration::from_millis(100);

/// Which requests a connection may make.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admitted {
    Fully,
    ForOneProbe,
}

/// The connections above the limit, oldest first, with the times at which they were accepted.
#[derive(Default)]
struct Surplus(VecDeque<(Instant, JoinHandle<()>)>);

impl Surplus {
    /// Closes the oldest connection if there are too many, so that silent clients cannot keep probes out.
    async fn make_room(&mut self) {
        self.0.retain(|(_, task)| !task.is_finished());
        if self.0.len() >= SURPLUS_MAX
            && let Some((accepted_at, task)) = self.0.front()
        {
            sleep_until(*accepted_at + SURPLUS_GRACE).await;
            task.abort();
            self.0.pop_front();
        }
    }
}

/// Returns the connection limit, which is a quarter of the limit on open files and at most `HTTP_CONNECTIONS_MAX`.
pub(super) fn most() -> usize {
    open_files()
        .and_then(|files| usize::try_from(files / 4).ok())
        .map_or(HTTP_CONNECTIONS_MAX, |files| files.clamp(1, HTTP_CONNECTIONS_MAX))
}

/// Serves until `stop` is cancelled, and then finishes the requests that are in flight.
pub(super) async fn serve(
    listener: &TcpListener,
    pipeline: Arc<RequestPipeline>,
    threads: ConnectionThreads,
    stop: CancellationToken,
) {
    let most = most();
    let room = Arc::new(Semaphore::new(most));
    let mut surplus = Surplus::default();
    loop {
        let accepted = async {
            surplus.make_room().await;
            listener.accept().await
        };
        let Some(accepted) = stop.run_until_cancelled(accepted).await else { break };
        match accepted {
            Ok((stream, from)) => {
                let place = room.clone().try_acquire_owned().ok();
                let admitted = if place.is_some() { Admitted::Fully } else { Admitted::ForOneProbe };
                let connection = one(stream, from, admitted, pipeline.clone(), threads.seat(), stop.child_token());
                let task = tokio::spawn(boxed(async move {
                    let _place = place;
                    connection.await;
                }));
                if admitted == Admitted::ForOneProbe {
                    surplus.0.push_back((Instant::now(), task));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept an HTTP connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    // The semaphore is never closed, so this waits for all connections to finish.
    let _ = room.acquire_many(u32::try_from(most).unwrap_or(u32::MAX)).await;
}

/// Prepares a connection on the current runtime, because a TLS handshake would delay frames, and then serves it on its seat.
async fn one(
    stream: TcpStream,
    from: SocketAddr,
    admitted: Admitted,
    pipeline: Arc<RequestPipeline>,
    seat: Seat,
    stop: CancellationToken,
) {
    let peer = pipeline.rules.identify(&stream, from);
    // A failure only increases latency.
    let _ = stream.set_nodelay(true);
    // Otherwise a client that stops reading would keep its place permanently.
    let _ = set_tcp_user_timeout(&stream, HTTP_UNREAD_FOR.as_millis() as u32);
    let Ok(stream) = register(stream, &seat) else { return };
    let Some(tls) = pipeline.rules.credentials.tls.as_ref().map(|tls| tls.get().clone()) else {
        run_on(&seat.runtime, serve_requests(stream, peer, admitted, pipeline, stop)).await;
        return;
    };
    match stop.run_until_cancelled(timeout(HTTP_HEAD_WAIT, accept_tls(&tls, stream))).await {
        Some(Ok(Ok(stream))) => _ = run_on(&seat.runtime, serve_requests(stream, peer, admitted, pipeline, stop)).await,
        Some(Ok(Err(error))) => tracing::debug!(ip = %peer.ip, %error, "the TLS handshake of an HTTP client failed"),
        Some(Err(_)) | None => {}
    }
}

/// Lets the seat's runtime watch the socket, so that a request wakes no other thread.
fn register(stream: TcpStream, seat: &Seat) -> io::Result<TcpStream> {
    let stream = stream.into_std()?;
    let _seated = seat.runtime.enter();
    TcpStream::from_std(stream)
}

fn too_many_connections() -> Response {
    let text =
        format!("the agent has reached its limit of {} HTTP connections. Use fewer connections, or retry", most());
    HttpError::new(StatusCode::TOO_MANY_REQUESTS, "full", text).into_response()
}

async fn accept_tls(tls: &TlsAcceptor, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    // A plain request begins with its method.
    if !first[0].is_ascii_uppercase() {
        return tls.accept(stream).await;
    }
    let error = bad_query("this port serves only HTTPS. Use a URL that begins with https://".to_owned()).body();
    let response =
        format!("HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n{error}");
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread data would reset the connection, and the client might miss the response.
    io::copy(&mut stream, &mut io::sink()).await?;
    Err(io::Error::other("the client has sent plain HTTP"))
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: Peer,
    admitted: Admitted,
    pipeline: Arc<RequestPipeline>,
    stop: CancellationToken,
) {
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HTTP_HEAD_WAIT).keep_alive(admitted == Admitted::Fully);
    let service = service_fn(move |request: Request<Incoming>| {
        let pipeline = pipeline.clone();
        async move {
            if admitted == Admitted::ForOneProbe && !has_access(request.uri().path(), Access::Open) {
                return Ok::<_, Infallible>(too_many_connections());
            }
            Ok(pipeline.respond(request, peer).await)
        }
    });
    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        // The client sees the outcome, so there is nothing to report.
        _ = &mut connection => return,
        () = stop.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    // A client that has stopped reading a stream of events must not keep its connection forever.
    let _ = timeout(LAST_RESPONSE, connection).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn above_the_limit_a_probe_is_answered_and_other_requests_are_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let routes = axum::Router::new().route("/healthz", axum::routing::get(|| async { "alive" }));
        let pipeline = RequestPipeline::new(Arc::default(), Arc::default(), routes.into());
        tokio::spawn(async move {
            serve(&listener, Arc::new(pipeline), ConnectionThreads::current(), CancellationToken::new()).await
        });
        let request = async |path: &str| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).await.unwrap();
            let mut status = [0; 12];
            timeout(HTTP_HEAD_WAIT / 2, stream.read_exact(&mut status)).await.unwrap().unwrap();
            (stream, String::from_utf8_lossy(&status[9..]).into_owned())
        };
        let mut open = Vec::new();
        for _ in 0..most() {
            open.push(request("/healthz").await.0);
        }
        for _ in 0..2 * SURPLUS_MAX {
            open.push(TcpStream::connect(address).await.unwrap());
        }
        assert_eq!([request("/healthz").await.1, request("/").await.1], ["200", "429"]);
        open.swap_remove(0);
        let until_served = async { while request("/").await.1 == "429" {} };
        timeout(HTTP_HEAD_WAIT / 2, until_served).await.unwrap();
    }
}

//! Limits the number of concurrent HTTP connections, and closes connections that stay silent.
//!
//! Without these limits, a thousand clients that each send half a request would use up the agent's file descriptors. The agent could then
//! neither serve its operator nor start a worker.

use super::{bad_query, pipeline::RequestPipeline};
use crate::doctor::open_files;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use odeon_protocol::limits::{HTTP_CONNECTIONS_MAX, HTTP_HEAD_WAIT, HTTP_UNREAD_FOR};
use odeon_sys::task::boxed;
use rustix::net::sockopt::set_tcp_user_timeout;
use std::{convert::Infallible, net::IpAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{self, AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

/// The delay after a failed `accept`, for example when there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a connection may take to finish its response when the agent stops.
const LAST_RESPONSE: Duration = Duration::from_secs(60);

/// Returns the connection limit, which is a quarter of the limit on open files and at most `HTTP_CONNECTIONS_MAX`.
pub(super) fn most() -> usize {
    open_files()
        .and_then(|files| usize::try_from(files / 4).ok())
        .map_or(HTTP_CONNECTIONS_MAX, |files| files.clamp(1, HTTP_CONNECTIONS_MAX))
}

/// Serves until `stop` is cancelled, and then finishes the requests that are in flight.
pub(super) async fn serve(listener: &TcpListener, pipeline: Arc<RequestPipeline>, stop: CancellationToken) {
    let most = most();
    let room = Arc::new(Semaphore::new(most));
    loop {
        // Further connections wait in the kernel's backlog. Silent connections time out and make room for them.
        let accepted = async {
            let place = room.clone().acquire_owned().await;
            (place, listener.accept().await)
        };
        let (place, accepted) = tokio::select! {
            accepted = accepted => accepted,
            () = stop.cancelled() => break,
        };
        match accepted {
            Ok((stream, from)) => {
                let (pipeline, stop) = (pipeline.clone(), stop.clone());
                tokio::spawn(boxed(async move {
                    let _place = place;
                    one(stream, from.ip().to_canonical(), pipeline, stop).await;
                }));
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

async fn one(stream: TcpStream, ip: IpAddr, pipeline: Arc<RequestPipeline>, stop: CancellationToken) {
    // A failure only increases latency.
    let _ = stream.set_nodelay(true);
    // Otherwise a client that stops reading would keep its place permanently.
    let _ = set_tcp_user_timeout(&stream, HTTP_UNREAD_FOR.as_millis() as u32);
    let Some(tls) = pipeline.rules.credentials.tls.as_ref().map(|tls| tls.get().clone()) else {
        return serve_requests(stream, ip, pipeline, stop).await;
    };
    match stop.run_until_cancelled(timeout(HTTP_HEAD_WAIT, accept_tls(&tls, stream))).await {
        Some(Ok(Ok(stream))) => Box::pin(serve_requests(stream, ip, pipeline, stop)).await,
        Some(Ok(Err(error))) => tracing::debug!(%ip, %error, "the TLS handshake of an HTTP client failed"),
        Some(Err(_)) | None => {}
    }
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
    ip: IpAddr,
    pipeline: Arc<RequestPipeline>,
    stop: CancellationToken,
) {
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HTTP_HEAD_WAIT);
    let service = service_fn(move |request| {
        let pipeline = pipeline.clone();
        async move { Ok::<_, Infallible>(pipeline.respond(request, ip).await) }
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
    async fn a_connection_above_the_limit_is_served_when_another_closes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let pipeline = RequestPipeline::new(Arc::default(), Arc::default(), axum::Router::new());
        tokio::spawn(async move { serve(&listener, Arc::new(pipeline), CancellationToken::new()).await });
        let request = async || {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
            stream
        };
        let mut served = Vec::new();
        for _ in 0..most() {
            let mut stream = request().await;
            stream.read_u8().await.unwrap();
            served.push(stream);
        }
        let mut waiting = request().await;
        assert!(timeout(Duration::from_millis(50), waiting.read_u8()).await.is_err());
        served.pop();
        assert_eq!(timeout(HTTP_HEAD_WAIT / 2, waiting.read_u8()).await.unwrap().unwrap(), b'H');
    }
}

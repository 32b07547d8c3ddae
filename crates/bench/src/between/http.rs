//! The load generator of `host.http`.

use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode, body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use odeon_protocol::erase::boxed;
use serde_json::json;
use std::{net::SocketAddr, pin::Pin, time::Duration};
use tokio::{net::TcpStream, time::Instant};

type Latencies = Result<Vec<Duration>, Box<dyn std::error::Error + Send + Sync>>;

/// Sends `Ping` to `path` over one connection, one request at a time, and returns the latencies.
///
/// The future is boxed so that this crate compiles it. The commands are optimized for size, which would slow down the load generator.
pub fn ask_by_http(agent: SocketAddr, path: String, until: Instant) -> Pin<Box<dyn Future<Output = Latencies> + Send>> {
    boxed(ask(agent, path, until))
}

async fn ask(agent: SocketAddr, path: String, until: Instant) -> Latencies {
    let stream = TcpStream::connect(agent).await?;
    stream.set_nodelay(true)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The task finishes when `sender` is dropped.
    tokio::spawn(connection);
    let body = Bytes::from(json!({ "item": { "a": vec![1; 8] } }).to_string());
    let mut times = Vec::new();
    while times.is_empty() || Instant::now() < until {
        let request = Request::post(&path)
            .header("host", agent.to_string())
            .header("content-type", "application/json")
            .body(Full::new(body.clone()))?;
        let start = Instant::now();
        let response = sender.send_request(request).await?;
        let status = response.status();
        let text = response.into_body().collect().await?.to_bytes();
        if status != StatusCode::OK {
            return Err(format!("the agent responded with {status}: {}", String::from_utf8_lossy(&text)).into());
        }
        times.push(start.elapsed());
    }
    Ok(times)
}

//! Benchmarks asks over HTTP, as a web server or a script would send them to an agent.

use super::between::anonymous;
use crate::{client::AgentClient, failure::CommandFailure};
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode, body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use odeon_protocol::api::request;
use serde_json::{Value, json};
use std::{net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, task::JoinSet, time::Instant};

/// The number of persistent connections. Each has one ask in flight.
const CONNECTIONS: usize = 32;

/// Asks an echo through the HTTP interface at `agent` for `length`.
pub(super) async fn run(client: &AgentClient, agent: SocketAddr, length: Duration) -> Result<Value, CommandFailure> {
    let echo = client.create(&anonymous("bench.echo"), None).await?.address;
    let path = format!("/v1/ask/{}/Ping", echo.replace(':', "%3A"));
    let from = Instant::now();
    let mut asking = JoinSet::new();
    for _ in 0..CONNECTIONS {
        asking.spawn(ask(agent, path.clone(), from + length));
    }
    let mut times = Vec::new();
    while let Some(asked) = asking.join_next().await {
        times.extend(
            asked
                .map_err(CommandFailure::failed)?
                .map_err(|error| CommandFailure::failed(format!("bench: {error}")))?,
        );
    }
    let rate = times.len() as f64 / from.elapsed().as_secs_f64();
    client.call(request::Stop { target: echo, discard_unsaved: false }).await?;
    times.sort_unstable();
    let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e6;
    Ok(json!({ "rate": rate, "p50": at(0.5), "p99": at(0.99) }))
}

type HttpFailure = Box<dyn std::error::Error + Send + Sync>;

async fn ask(agent: SocketAddr, path: String, until: Instant) -> Result<Vec<Duration>, HttpFailure> {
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
        let answer = sender.send_request(request).await?;
        let status = answer.status();
        let said = answer.into_body().collect().await?.to_bytes();
        if status != StatusCode::OK {
            return Err(format!("the agent responded with {status}: {}", String::from_utf8_lossy(&said)).into());
        }
        times.push(start.elapsed());
    }
    Ok(times)
}
